/*
 * sim_sweep.h - runs the same short script again and again, with one thing changed each time
 * (docs/contributing/tests.md, 'Sweeps').
 *
 * The cases of a sweep are numbered from 0. Each is a run of its own (sim_script.h), so any case can be run alone.
 * `begin` runs the part that all cases start with, and returns the number of cases. `run` runs one case.
 */
#ifndef CORACLE_SIM_SWEEPS_SIM_SWEEP_H
#define CORACLE_SIM_SWEEPS_SIM_SWEEP_H

#include "test/sim/sweeps/sim_script.h"

struct sim_sweep_case {
    uint64_t number;
    struct sim_trace *trace; /* NULL if there is none */
    char what[512];          /* describes the case */
    char text[1200];         /* describes the failure; "" if there is none */
    bool halted;             /* the cluster stopped serving, as expected */
    bool noticed;            /* a node logged a warning, or exited */
};

struct sim_sweep {
    const char *name, *what;
    /* Sets *out to the sweep's state, which is passed to `run` and `end`. Returns the number of cases, or 0 with a text
       if it failed. */
    uint64_t (*begin)(bool full, void **out, char *text, size_t text_bytes);
    void (*run)(void *state, struct sim_sweep_case *one);
    void (*end)(void *state);
    unsigned stride; /* without `full`, only every stride-th case runs; 1: all cases */
};

extern const struct sim_sweep sim_sweep_torn_one, sim_sweep_torn_all, sim_sweep_torn_sectors, sim_sweep_torn_segment,
    sim_sweep_torn_used, sim_sweep_torn_used_segment;
extern const struct sim_sweep sim_sweep_flip_log, sim_sweep_flip_log_metadata, sim_sweep_flip_state,
    sim_sweep_flip_snapshot, sim_sweep_flip_snapshot_metadata, sim_sweep_flip_both, sim_sweep_flip_leader_dies,
    sim_sweep_flip_everywhere, sim_sweep_flip_large;
extern const struct sim_sweep sim_sweep_error_write, sim_sweep_error_read, sim_sweep_crash_one, sim_sweep_crash_all,
    sim_sweep_kill, sim_sweep_fork, sim_sweep_switch;

/* Starts all nodes that may run, waits until they agree, writes, and checks everything. */
void sim_sweep_recovers(struct sim_script *script, struct sim_sweep_case *one);
/* Ends the script, and copies its result to the case. */
void sim_sweep_done(struct sim_script *script, struct sim_sweep_case *one);

#endif
