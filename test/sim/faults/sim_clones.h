/*
 * sim_clones.h - runs clones of one, several or all members beside the cluster, and checks that the two stay apart.
 *
 * The nodes are copied while they run or after a clean shutdown, by block or by file, at once or in small chunks
 * (sim_live_copy.h). Each clone has its own address. Its member list names the other clones, and the members that weren't
 * cloned. The clones run until the end, and one client keeps writing through them. After some time, the operator forks
 * the newest clone, and the others join it empty.
 *
 * A clone isn't a fault of the cluster: it costs no fault budget, and the originals stay under every check. Also,
 * - no original records a clone's incarnation, or applies a write that was sent to the clones;
 * - no clone applies a write that was sent to the originals after the copy;
 * - before the fork, only the clone of a sole voter has a leader;
 * - after it, clones of all members, if these were intact, serve, and have all that was committed before the copy;
 * - a clone of the only node starts, and has everything that was applied when the copy began.
 */
#ifndef CORACLE_SIM_FAULTS_SIM_CLONES_H
#define CORACLE_SIM_FAULTS_SIM_CLONES_H

#include "test/sim/clients/sim_writer.h"
#include "test/sim/faults/sim_fault_budget.h"
#include "test/sim/faults/sim_live_copy.h"

enum sim_clones_state {
    SIM_CLONES_NONE,
    SIM_CLONES_STOPPING, /* the originals are shutting down */
    SIM_CLONES_COPYING,  /* the originals are copied in chunks, one after another */
    SIM_CLONES_RUNNING,
};

struct sim_clones {
    struct sim_cluster *cluster;
    struct sim_fault_budget *budget;
    struct random random;
    struct sim_event poll;
    enum sim_clones_state state;
    uint32_t originals; /* the nodes that are being cloned, one bit each */
    time_ns stop_deadline, fork_at;
    struct sim_live_copy live_copy;

    raft_index copied_index;       /* the commit index when the copy began */
    uint32_t copied_chain;         /* the chain value at copied_index; 0 if unknown */
    const struct sim_node *newest; /* the clone to fork, even if it has exited because its original was removed */
    bool must_serve;
    struct sim_writer clones_writer, originals_writer;
    uint64_t count; /* how often clones were started */
};

/* The struct must not move until it is freed. */
void sim_clones_init(struct sim_clones *clones, struct sim_fault_budget *budget);
void sim_clones_free(struct sim_clones *clones);

/* Clones `node`, and maybe others. Has no effect if there are clones already, except in a single-node cluster, where
   the new clone replaces the old one. */
void sim_clones_begin(struct sim_clones *clones, unsigned node);
/* Makes no more clones, and stops writing to the originals. */
void sim_clones_quiet(struct sim_clones *clones);
/* Returns false if the clones must serve, and haven't yet. */
bool sim_clones_have_served(const struct sim_clones *clones);

#endif
