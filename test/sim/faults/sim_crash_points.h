/*
 * sim_crash_points.h - crashes at critical moments: a node loses power, or is killed, right after it did something that a
 * crash must not undo or leave half done.
 *
 * A moment is a line that nodes log (a snapshot begins, the log is cut), so it is the same in every build. The crash
 * comes a few disk operations or milliseconds later.
 */
#ifndef CORACLE_SIM_FAULTS_SIM_CRASH_POINTS_H
#define CORACLE_SIM_FAULTS_SIM_CRASH_POINTS_H

#include "test/sim/sim_cluster.h"

struct sim_ambush;

struct sim_strike {
    struct sim_event event;
    struct sim_ambush *ambush;
    unsigned node;
    bool power_loss;
};

struct sim_ambush {
    struct sim_cluster *cluster;
    struct random random;
    uint32_t waiting; /* bit mask of the moments that it waits for */
    struct sim_strike strikes[SIM_NODES_MAX];
    uint64_t struck;
};

void sim_ambush_init(struct sim_ambush *ambush, struct sim_cluster *cluster);
/* Waits for a random moment on any node. The first node that reaches it crashes. */
void sim_ambush_lay(struct sim_ambush *ambush);
/* Waits for a member that starts recovering. The crash must not make it forget that it has to recover. */
void sim_ambush_lay_for_recovering(struct sim_ambush *ambush);
/* Must be called when a node logged a line, within an event of its process. */
void sim_ambush_logged(struct sim_ambush *ambush, unsigned node, const char *event);
/* Stops waiting for any moment. */
void sim_ambush_end(struct sim_ambush *ambush);

#endif
