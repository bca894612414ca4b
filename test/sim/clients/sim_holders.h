/*
 * sim_holders.h - simulated clients that hold leases, and locks that are attached to them.
 *
 * Each client obtains a lease and acquires a lock by creating the lock's keys on that lease, if they don't exist. It
 * renews the lease for a while. Then it either revokes the lease or silently stops, as if its process had died.
 *
 * These invariants are checked against true simulated time, not against any process's clock:
 * - a lease exists for at least its TTL after the client sent the grant request, or the last acknowledged renewal (see
 *   the guarantees in kv/lessor.h);
 * - therefore no two clients hold the same lock at the same time.
 *
 * In some runs, the clients use REST instead of the etcd API, and queue for their locks at /v1/locks. They often hang up
 * early and repeat the request at another node, and they release a lock and acquire it again with the same lease. Then
 * these invariants are checked, too:
 * - a key that was reported as held stays until its client releases it, or its lease may have expired;
 * - until then, a repeated request and a GET report the same create revision;
 * - the create revision rises from holder to holder.
 *
 * Once renewals stop, all leases and their keys must expire. The caller checks this (sim_contents.h).
 */
#ifndef CORACLE_SIM_CLIENTS_SIM_HOLDERS_H
#define CORACLE_SIM_CLIENTS_SIM_HOLDERS_H

#include "test/sim/checks/sim_changes.h"
#include "test/sim/checks/sim_checker.h"
#include "test/sim/clients/sim_caller.h"
#include "test/sim/clients/sim_rest.h"

#define SIM_HOLDERS_MAX 6u
/* The maximum number of renewals that one holder has in flight. */
#define SIM_RENEWALS_MAX 32u
#define SIM_HOLDERS_TTL_MAX_S 24
/* The prefix of all their keys. */
#define SIM_HOLDERS_PREFIX "lock/"

struct sim_holders;

struct sim_holder {
    struct sim_caller caller;
    struct sim_holders *all;
    bool in_flight;
    time_ns sent_at;
    uint64_t lease; /* 0 if there is none */
    int64_t ttl_s;
    time_ns protected_until; /* the lease must exist until then */
    time_ns ends_at;         /* when the holder revokes the lease or stops renewing it */
    bool silent;
    bool lazy; /* it renews late */
    unsigned lock;
    bool has_lock;
    struct client_call *renewing;
    bool switch_endpoint; /* the next renewal goes through another node */
    struct arena arena;
    time_ns renewals[SIM_RENEWALS_MAX]; /* ring of the times when each renewal was sent */
    uint32_t first_renewal, next_renewal;

    /* Only with REST. Renewals have their own connection, so that they continue while a request waits for the lock. */
    struct sim_rest requests, keepalives;
    uint64_t renewed_lease; /* the lease of the renewal in flight, which was sent at renewals[0] */
    store_revision fence;   /* the create revision of its key in the lock's queue, if has_lock */
    store_revision removed; /* the create revision of the lease's last key that was removed from the queue */
};

struct sim_holders {
    struct sim_world *world;
    struct sim_checker *checker; /* receives violations */
    struct sim_holder holders[SIM_HOLDERS_MAX];
    unsigned count, lock_count;
    bool active;
    bool use_rest;
    bool password_is_reset; /* their user's password is set again at times, so a REST request may be rejected */
    store_revision fences[SIM_HOLDERS_MAX]; /* for each lock, the highest create revision that a holder got */
    uint64_t granted, renewed, locks_taken;
};

/* The holders' processes are numbered from `process` on. */
void sim_holders_init(struct sim_holders *holders, struct sim_world *world, struct sim_net *network,
                      struct sim_checker *checker, unsigned process, unsigned count,
                      const struct client_endpoint *endpoints, uint32_t endpoint_count);
void sim_holders_free(struct sim_holders *holders);
/* Sets the user of all later requests. */
void sim_holders_set_user(struct sim_holders *holders, const char *name, const char *password);
void sim_holders_run(struct sim_holders *holders);
/* Makes the holders send no more requests. */
void sim_holders_quiet(struct sim_holders *holders);
/* Makes quiet holders forget their leases and locks, as a restart would. The guide demands that after a fork. */
void sim_holders_restart(struct sim_holders *holders);
/* Must be called for each change of the key space when the first node applies it. */
void sim_holders_check_change(struct sim_holders *holders, const struct sim_change *change);

#endif
