/*
 * sim_liveness.h - checks that an intact majority serves, with no operator and with all other nodes down.
 *
 * A check goes by what the simulator has done to the disks, not by what the nodes believe. It pauses the faults and the
 * operators, and picks a random quorum of the voters that the fault budget knows to be intact. These run, and all other
 * nodes crash. Then a write must succeed within a bounded time.
 *
 * In some checks, every sync takes up to five election timeouts: 5 s with the default settings. The bound grows with
 * that. A request may then time out before it commits, so it is enough if a node applies the write.
 *
 * A membership change may be in flight. Raft then needs a quorum of the new configuration, so a check ends without a
 * verdict if the nodes that run turn out not to be one.
 */
#ifndef CORACLE_SIM_CHECKS_SIM_LIVENESS_H
#define CORACLE_SIM_CHECKS_SIM_LIVENESS_H

#include "test/sim/clients/sim_writer.h"
#include "test/sim/faults/sim_nemesis.h"

struct sim_liveness {
    struct sim_cluster *cluster;
    struct sim_nemesis *nemesis;
    struct sim_writer writer;
    struct random random;
    time_ns next_at;        /* when the next check is due; TIME_NS_NEVER if there are no checks */
    member_id last_removed; /* the member whose removal was seen last */
    uint64_t passed;        /* the number of checks in which a write succeeded */

    /* The current check. */
    uint32_t majority; /* the nodes that run, one bit each */
    time_ns sync_time; /* 0 if the disks are fast */
    time_ns bound;
    bool loses_dns; /* a second write must succeed without DNS */
};

/* The struct must not move until it is freed. */
void sim_liveness_init(struct sim_liveness *liveness, struct sim_nemesis *nemesis);
void sim_liveness_free(struct sim_liveness *liveness);

/* Returns true if a check should begin now. Call it after each event. */
bool sim_liveness_is_due(struct sim_liveness *liveness);
/* Begins a check. Returns false if there is no intact majority. */
bool sim_liveness_begin(struct sim_liveness *liveness);
/* Returns true if the write has succeeded, or need not. That must happen within `bound`. */
bool sim_liveness_is_satisfied(const struct sim_liveness *liveness);
/* Breaks the resolvers and all connections, restarts some nodes, and begins another write. Call it if `loses_dns`, once
   the majority has had SIM_LIVENESS_MEET_NS to meet. */
#define SIM_LIVENESS_MEET_NS (5 * TIME_NS_PER_S)
void sim_liveness_lose_dns(struct sim_liveness *liveness);
/* Ends a check that is satisfied: the other nodes start, and faults and operators continue. */
void sim_liveness_end(struct sim_liveness *liveness);

#endif
