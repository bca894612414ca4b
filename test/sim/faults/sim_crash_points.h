/*
 * sim_crash_points.h - kills a node or cuts its power right after a step that a crash must not undo or leave half done.
 *
 * A crash point is triggered by a log event, such as the start of a snapshot or a log truncation, so it is the same in
 * every build. The crash follows a few disk operations or milliseconds later.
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
    uint32_t armed; /* bit mask of the armed crash points */
    struct sim_pending_crash crashes[SIM_NODES_MAX];
    uint64_t crash_count;
};

void sim_crash_points_init(struct sim_crash_points *crash_points, struct sim_cluster *cluster);
/* Arms a random crash point. The first node that reaches it crashes. */
void sim_crash_points_arm(struct sim_crash_points *crash_points);
/* Arms the crash point at which a member enters recovery. The recovering state must survive the crash. */
void sim_crash_points_arm_recovery(struct sim_crash_points *crash_points);
/* Must be called when a node logged a line, within an event of its process. */
void sim_crash_points_on_log(struct sim_crash_points *crash_points, unsigned node, const char *event);
/* Disarms all crash points, and cancels pending crashes. */
void sim_crash_points_disarm(struct sim_crash_points *crash_points);

#endif
