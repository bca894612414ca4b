/*
 * search.h - visits every world within the bounds, breadth first, on several threads.
 *
 * A visited world costs about 20 bytes: its 64-bit hash, and the step that first led to it. Two worlds with the same
 * hash count as one, which among N worlds happens with a probability of N * N / 2^65. Whole worlds are kept only for
 * the frontier, which goes to a temporary file when it grows beyond its budget.
 */
#ifndef CORACLE_TEST_EXPLORE_SEARCH_H
#define CORACLE_TEST_EXPLORE_SEARCH_H

#include <stdio.h>

#include "world.h"

struct search_options {
    rule_set rules; /* the ones that are checked */
    bool symmetric; /* see world_hash */
    uint32_t threads;
    uint64_t frontier_bytes; /* in memory */
    uint64_t states_max;     /* the search aborts after more worlds than this; 0 means no limit */
    FILE *progress;          /* gets a line every ten seconds; NULL for none */
};

#define SEARCH_DEPTH_MAX 400u

struct search_report {
    uint64_t states, steps;
    uint64_t spilled_bytes; /* frontier bytes written to disk */
    uint32_t depth;         /* all histories with at most this number of steps were tried */
    double seconds;
    bool is_complete; /* longer histories lead to no other worlds */
    rule_set broken;
    /* If a rule is broken: a shortest counterexample, as positions for world_step. It has depth + 1 steps. */
    uint32_t path[SEARCH_DEPTH_MAX + 1];
};

/* Exits with a message if the frontier can't be written. */
void search(const struct bounds *bounds, struct catalog *catalog, const struct search_options *options,
            struct search_report *out);

#endif
