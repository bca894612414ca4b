/*
 * sim_run.h - runs one seed from start to verdict.
 *
 * The seed determines everything that the options leave open: the nodes' timeouts and limits, the load, and the faults.
 * A run has four phases:
 * 1. Faults. Nodes start on empty disks, and clients run while faults are injected, until the write or time limit is
 *    reached. Now and then the faults pause, and an intact majority must serve by itself (sim_liveness.h).
 * 2. Healing. Faults stop, though a minority may stay down. A data member must become leader within a deadline.
 * 3. Convergence. Every key is read, and all nodes must reach the same applied index and apply hash. A witness must
 *    compact its log, unless a data member stays down.
 * 4. The history is checked for linearizability.
 *
 * If the faults have left no intact majority, the cluster may halt instead. It must then serve again once the operator
 * has followed the guide. If an operator has forked the cluster, the other nodes join the fork, and all four phases are
 * repeated there, with a new history that begins with the fork's contents.
 */
#ifndef CORACLE_SIM_RUN_H
#define CORACLE_SIM_RUN_H

#include "test/sim/sim_draw.h"

/* sim_run never returns the last one. The caller uses it if the process of a run crashed. */
enum sim_run_outcome { SIM_RUN_CLEAN, SIM_RUN_VIOLATED, SIM_RUN_STUCK, SIM_RUN_CRASHED };

struct sim_run_report {
    enum sim_run_outcome outcome;
    enum sim_failure_class failure_class; /* unless the run is clean */
    char text[2560];                      /* describes the violation */
    char drawn[320];                      /* describes the configuration drawn from the seed */
    unsigned node_count;
    uint64_t trace_hash;
    uint64_t events;
    time_ns simulated;
    uint64_t writes, reads, unknown, rejected, keys;
    uint64_t keys_undecided;    /* keys whose linearizability search hit its limit; should be 0 */
    uint64_t contents_compared; /* number of keys and changes compared between stores */
    uint64_t elections, checks, crashes, power_losses, stops, failed_starts;
    uint64_t faults[SIM_FAULT_COUNT];
    uint64_t exemptions[SIM_EXEMPTION_COUNT];
    uint64_t seeds_without_exemption;
    uint64_t majorities_served;     /* checks of sim_liveness.h in which a write succeeded */
    uint64_t recoveries;            /* how often `coracle recover` brought a cluster back */
    struct sim_disk_counters disks; /* sums over all nodes */
};

/* `logged` counts the nodes' log events over several seeds. May be NULL. */
void sim_run(const struct sim_run_options *options, struct sim_log_counts *logged, struct sim_run_report *report);

#endif
