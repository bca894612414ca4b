/*
 * sim_nemesis.h - injects faults into a cluster at random times. Each seed draws its own weights for the kinds of
 * faults, some of them 0 (swarm testing).
 */
#ifndef CORACLE_SIM_FAULTS_SIM_NEMESIS_H
#define CORACLE_SIM_FAULTS_SIM_NEMESIS_H

#include "test/sim/clients/sim_backup.h"
#include "test/sim/clients/sim_workload.h"
#include "test/sim/faults/sim_clones.h"
#include "test/sim/faults/sim_crash_points.h"
#include "test/sim/faults/sim_fault_budget.h"
#include "test/sim/faults/sim_faults.h"
#include "test/sim/faults/sim_files.h"
#include "test/sim/faults/sim_relocation.h"
#include "test/sim/faults/sim_scenario.h"
#include "test/sim/faults/sim_slowness.h"

struct sim_nemesis {
    struct sim_cluster *cluster;
    struct sim_net *network;
    struct sim_workload *workload;
    struct sim_fault_budget budget;
    struct sim_crash_points crash_points;
    struct sim_scenario scenario;
    struct sim_clones clones;
    struct sim_relocation relocation;
    struct sim_slowness slowness;
    struct sim_backup backup;  /* the run initializes and frees it */
    const char *full_at_event; /* the disk of the node that next logs this becomes full; may be NULL */
    struct random random;
    struct sim_event next, second_outage, heal, disks_heal, versions_heal;
    sim_fault_set allowed;
    unsigned weights[SIM_FAULT_COUNT];
    time_ns interval; /* mean time between faults; 0: no faults */
    time_ns disk_latency_max;
    bool will_corrupt_all;            /* the last fault of the run corrupts all replicas */
    unsigned lost_majority_per_mille; /* otherwise, the chance that it destroys the disks of a majority */
    uint64_t counts[SIM_FAULT_COUNT];
};

/* Draws weights and intervals from the world's seed. Only kinds in `allowed` are injected. */
void sim_nemesis_init(struct sim_nemesis *nemesis, struct sim_cluster *cluster, struct sim_net *network,
                      struct sim_workload *workload, sim_fault_set allowed);
/* Draws again, for a narrow seed (sim_draw.h) whose faults last for `duration`: first the number of kinds, then the
   kinds. Also makes the rare endings of a run common, if `allowed` is a short list that has them. */
void sim_nemesis_narrow(struct sim_nemesis *nemesis, time_ns duration);
void sim_nemesis_free(struct sim_nemesis *nemesis);
/* Starts to inject faults, or continues after a pause. */
void sim_nemesis_start(struct sim_nemesis *nemesis);
/* Stops injecting faults and heals links, disks and processes, but not corrupt data. Clones keep running. */
void sim_nemesis_pause(struct sim_nemesis *nemesis);
/* Pauses for good, and starts the nodes that are down. With `minority_down`, a random minority within the fault budget
   stays down or partitioned. If all replicas are corrupt, the cluster need not recover (sim_fault_budget.h). */
void sim_nemesis_end(struct sim_nemesis *nemesis, bool minority_down);

#endif
