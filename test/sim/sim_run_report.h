/*
 * sim_run_report.h - the outcome of one seed, and what happened in it.
 */
#ifndef CORACLE_SIM_RUN_REPORT_H
#define CORACLE_SIM_RUN_REPORT_H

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

#endif
