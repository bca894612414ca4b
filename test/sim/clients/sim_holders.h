/*
 * sim_holders.h - simulated clients that hold leases, and locks that are attached to them.
 *
 * Each client asks for a lease and takes a lock with it: it creates the lock's keys on the lease, if they don't exist.
 * Then it renews the lease for a while. At the end, it revokes the lease, or stops without a word, as if its process
 * had died. These rules are checked with the simulated time, which no clock shows:
 *
 *   - a lease exists until its TTL has passed since the client sent the request for it, or sent the last renewal that
 *     was acknowledged (kv/lessor.h, 'What a lease's holder can rely on');
 *   - so no two clients hold one lock at the same time.
 *
 * When no client renews its lease any more, all leases must expire, with their keys. The caller checks this
 * (sim_contents.h).
 */
#ifndef CORACLE_SIM_CLIENTS_SIM_HOLDERS_H
#define CORACLE_SIM_CLIENTS_SIM_HOLDERS_H

#include "test/sim/checks/sim_changes.h"
#include "test/sim/checks/sim_checker.h"
#include "test/sim/clients/sim_caller.h"

#define SIM_HOLDERS_MAX 6u
/* The number of one holder's renewals that wait for an answer. */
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
/* Must be called for each change of the key space when the first node applies it. */
void sim_holders_check_change(struct sim_holders *holders, const struct sim_change *change);

#endif
