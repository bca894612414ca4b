/*
 * sim_setting_changes.h - the settings that change while a run injects faults: which nodes have the cluster secret, and
 * how much memory each node may use.
 */
#ifndef CORACLE_SIM_FAULTS_SIM_SETTING_CHANGES_H
#define CORACLE_SIM_FAULTS_SIM_SETTING_CHANGES_H

#include "test/sim/sim_draw.h"

/* Both draw functions must be called before the nodes start. */
struct sim_setting_changes {
    /* A scheduled change to the set of nodes that lack the cluster secret. */
    time_ns secret_change_at; /* TIME_NS_NEVER if none is scheduled */
    uint32_t without_secret_afterward;

    struct random memory_random;
    time_ns memory_change_at; /* when the memory limits are drawn again */
};

/* Draws the admission setup and returns its description. Without a cluster secret, enabling authentication changes the
   policy to CREDENTIALS. Unless every node has the secret, some need an operator who issues join tokens. */
const char *sim_setting_changes_draw_admission(struct sim_setting_changes *changes, struct sim_cluster *cluster,
                                               time_ns duration, bool has_operator);
/* Draws whether memory is short, and whether allocations overflow to the disk. The caller calls sim_overflow_end after
   the run. */
void sim_setting_changes_draw_memory(struct sim_setting_changes *changes, struct sim_cluster *cluster,
                                     const struct sim_run_options *options, bool has_users);

/* Makes the changes that are due. Call it after each step of the world. */
void sim_setting_changes_step(struct sim_setting_changes *changes, struct sim_nemesis *nemesis);

#endif
