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
 * Once renewals stop, all leases and their keys must expire. The caller checks this (sim_contents.h).
 */
#ifndef CORACLE_SIM_CLIENTS_SIM_HOLDERS_H
#define CORACLE_SIM_CLIENTS_SIM_HOLDERS_H

#include "test/sim/checks/sim_changes.h"
#include "test/sim/checks/sim_checker.h"
#include "test/sim/clients/sim_caller.h"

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
};

struct sim_holders {
    struct sim_world *world;
    struct sim_checker *checker; /* receives violations */
    struct sim_holder holders[SIM_HOLDERS_MAX];
    unsigned count, lock_count;
    bool active;
    uint64_t granted, renewed, locks_taken;
};

/* The holders' processes are numbered from `process` on. */
void sim_holders_init(struct sim_holders *holders, struct sim_world *world, struct sim_net *network,
                      struct sim_checker *checker, unsigned process, unsigned count,
                      const struct client_endpoint *endpoints, uint32_t endpoint_count);
void sim_holders_free(struct sim_holders *holders);
void sim_holders_run(struct sim_holders *holders);
/* Makes the holders send no more requests. */
void sim_holders_quiet(struct sim_holders *holders);
/* Makes quiet holders forget their leases and locks, as a restart would. The guide demands that after a fork. */
void sim_holders_restart(struct sim_holders *holders);
/* Must be called for each change of the key space when the first node applies it. */
void sim_holders_check_change(struct sim_holders *holders, const struct sim_change *change);

#endif
