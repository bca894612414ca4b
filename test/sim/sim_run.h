/*
 * sim_run.h - runs one seed from the start to the verdict.
 *
 * The seed decides everything that the options leave open: timeouts and limits of the nodes, load, faults.
 *
 *     1. the nodes start with empty disks, clients start, and faults happen until enough was written or the time is
 *        over
 *     2. faults end and are repaired, or a minority stays down; there must be a leader within a time limit, which
 *        isn't a witness
 *     3. every key is read through the nodes; all nodes must reach equal applied indexes and hashes; a witness
 *        must drop its log, unless a data member stays down
 *     4. the history is checked
 */
#ifndef CORACLE_SIM_RUN_H
#define CORACLE_SIM_RUN_H

#include "test/sim/clients/sim_workload.h"
#include "test/sim/faults/sim_nemesis.h"

#define SIM_LOAD_DRAWN UINT32_MAX
#define SIM_LOAD_DRAWN_MAX 200u

/* Says whether one of the founders is a witness. If this is drawn, a third of the clusters of three or more have one. */
enum sim_witness { SIM_WITNESS_DRAWN, SIM_WITNESS_YES, SIM_WITNESS_NO };

struct sim_run_options {
    uint64_t seed;
    unsigned node_count; /* 0: draws 1, 3 or 5 */
    enum sim_witness witness;
    time_ns duration;        /* limit for the first part */
    bool duration_is_mean;   /* draws a duration of up to twice `duration` */
    uint32_t load;           /* operations a second; SIM_LOAD_DRAWN: draws 0 to SIM_LOAD_DRAWN_MAX */
    uint64_t writes_max;     /* the first part ends after this many acknowledged writes; 0: no limit */
    sim_fault_set faults;    /* the allowed kinds; SIM_FAULTS_ALL: the seed decides */
    bool defaults;           /* uses the product's timeouts and limits instead of drawing them */
    struct sim_trace *trace; /* NULL if there is none */
};

/* sim_run never returns the last one. The caller uses it if the process of a run crashed. */
enum sim_run_outcome { SIM_RUN_CLEAN, SIM_RUN_VIOLATED, SIM_RUN_STUCK, SIM_RUN_CRASHED };

struct sim_run_report {
    enum sim_run_outcome outcome;
    char text[2560]; /* describes the violation */
    char drawn[320]; /* describes what the seed drew */
    unsigned node_count;
    uint64_t trace_hash;
    uint64_t events;
    time_ns simulated;
    uint64_t writes, reads, unknown, rejected, keys;
    uint64_t keys_undecided;    /* if it isn't 0, the run has proven less than it seems */
    uint64_t contents_compared; /* number of keys and changes compared between stores */
    uint64_t elections, checks, crashes, power_losses, stops, failed_starts;
    uint64_t faults[SIM_FAULT_COUNT];
    struct sim_disk_counters disks; /* sums over all nodes */
};

/* `logged` counts the nodes' log events over several seeds. May be NULL. */
void sim_run(const struct sim_run_options *options, struct sim_log_counts *logged, struct sim_run_report *report);

/* Adds the figures of `one` to `sum`. Leaves outcome, texts and trace hash unchanged. */
void sim_run_report_add(struct sim_run_report *sum, const struct sim_run_report *one);

#endif
