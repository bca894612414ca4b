/*
 * sim_report.h - aggregates the stats of many seeds, and formats progress, the final report and failures.
 */
#ifndef CORACLE_SIM_PROGRAM_SIM_REPORT_H
#define CORACLE_SIM_PROGRAM_SIM_REPORT_H

#include <stdio.h>

#include "test/sim/mutant.h"
#include "test/sim/program/sim_jobs.h"

struct sim_totals {
    uint64_t seeds;
    struct sim_run_report sum; /* of all seeds, also the failed ones */
    struct sim_log_counts logged;
    uint64_t probes[PROBE_COUNT];      /* how often each was reached */
    uint64_t probe_seeds[PROBE_COUNT]; /* in how many seeds */
    uint64_t hash;                     /* of all trace hashes, in any order */
    double seconds;                    /* of real time */
    double cpu_seconds;                /* of all workers that have exited */
};

void sim_totals_add(struct sim_totals *totals, const struct sim_result *result);
/* Returns the number of probes that no seed reached. */
unsigned sim_totals_probes_missed(const struct sim_totals *totals);
/* Appends the names of those probes, separated by ", ": at most `limit` names, then "and 3 more". */
void sim_totals_missed(const struct sim_totals *totals, unsigned limit, struct buffer *out);

/* Returns the commit that the binary was built from, or "unknown" if there was none. */
const char *sim_report_commit(void);

/* Appends a few lines about the progress, each ended by a newline. Returns the number of lines. */
unsigned sim_report_progress(const struct sim_totals *totals, uint64_t seeds_of, unsigned jobs, uint64_t failures,
                             struct buffer *out);
/* Appends all stats. */
void sim_report_text(const struct sim_totals *totals, bool with_probes, struct buffer *out);

struct sim_failure {
    struct sim_job job;
    struct sim_run_report report;
    struct buffer trace; /* the relevant lines */
};

/* Appends what was violated, by which seed of which commit, how to run it again, and the end of its trace. */
void sim_report_failure(const struct sim_failure *failure, enum mutant mutant, struct buffer *out);
/* Appends a line with the number of failures in each class. */
void sim_report_classes(const struct sim_failure *failures, size_t failure_count, struct buffer *out);
/* Appends the whole report as one JSON object. */
void sim_report_json(const struct sim_totals *totals, const struct sim_failure *failures, size_t failure_count,
                     enum mutant mutant, struct buffer *out);

/* Returns "clean", "violated", "stuck" or "crashed". */
const char *sim_outcome_word(enum sim_run_outcome outcome);

#endif
