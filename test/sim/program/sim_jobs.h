/*
 * sim_jobs.h - runs seeds in processes of their own, several at a time, so that a crash ends only one seed.
 *
 * Workers are forked. Each one gets jobs over a pipe, and returns results over another. If a worker dies while it has a
 * job, the job's result is SIM_RUN_CRASHED, with the worker's stderr as its text. If a job takes longer than the limit
 * of real time, its result is SIM_RUN_STUCK. Workers inherit the choice of a mutant.
 */
#ifndef CORACLE_SIM_PROGRAM_SIM_JOBS_H
#define CORACLE_SIM_PROGRAM_SIM_JOBS_H

#include "base/probe.h"
#include "test/sim/sim_run.h"

/* The beginning of a result's text if the two runs of a seed differ. */
#define SIM_RUNS_DIFFER "two runs of the seed differ"

struct sim_job {
    struct sim_run_options run; /* without a trace */
    bool twice;                 /* run it again, and compare trace hashes */
    uint64_t number;            /* for the caller */
};

struct sim_result {
    struct sim_run_report report;
    struct sim_log_counts logged; /* how often nodes logged each event */
    uint64_t probes[PROBE_COUNT];
};

struct sim_jobs_handler {
    /* Gives the next job to begin. Returns false if there are no more. */
    bool (*next)(void *user, struct sim_job *out);
    /* A job finished. Jobs may finish in any order. After this call, `next` may return false. */
    void (*done)(void *user, const struct sim_job *job, const struct sim_result *result);
    /* Called a few times a second. Returns false to stop at once. */
    bool (*tick)(void *user);
};

/* Returns false if `tick` stopped it. */
bool sim_jobs_run(unsigned workers, unsigned seed_timeout_s, const struct sim_jobs_handler *handler, void *user);

/*
 * Runs one job by itself, with a trace. Up to `limit_bytes` of the trace go to `out`. The newest lines go to `tail`,
 * even if the process crashes. Both may be NULL. *cut is true if the limit was reached.
 */
void sim_jobs_trace(const struct sim_job *job, unsigned seed_timeout_s, FILE *out, uint64_t limit_bytes,
                    struct buffer *tail, struct sim_result *result, bool *cut);

#endif
