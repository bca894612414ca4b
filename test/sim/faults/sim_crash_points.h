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

struct sim_crash_points;

struct sim_pending_crash {
    struct sim_event event;
    struct sim_crash_points *crash_points;
    unsigned node;
    bool power_loss;
};

struct sim_crash_points {
    struct sim_cluster *cluster;
    struct random random;
    uint32_t armed; /* bit mask of the moments that it waits for */
    struct sim_pending_crash crashes[SIM_NODES_MAX];
    uint64_t crash_count;
};

void sim_crash_points_init(struct sim_crash_points *crash_points, struct sim_cluster *cluster);
/* Waits for a random moment on any node. The first node that reaches it crashes. */
void sim_crash_points_arm(struct sim_crash_points *crash_points);
/* Waits for a member that starts recovering. The crash must not make it forget that it has to recover. */
void sim_crash_points_arm_recovery(struct sim_crash_points *crash_points);
/* Must be called when a node logged a line, within an event of its process. */
void sim_crash_points_on_log(struct sim_crash_points *crash_points, unsigned node, const char *event);
/* Stops waiting for any moment. */
void sim_crash_points_disarm(struct sim_crash_points *crash_points);

#endif
