/*
 * sim_options.h - parses and validates the flags of `./dev sim`.
 */
#ifndef CORACLE_SIM_PROGRAM_SIM_OPTIONS_H
#define CORACLE_SIM_PROGRAM_SIM_OPTIONS_H

#include "base/options.h"
#include "base/probe.h"
#include "test/sim/mutant.h"
#include "test/sim/sim_run.h"

struct sim_options {
    struct sim_run_options run; /* for every seed, except for `seed` and `trace` */
    uint64_t first, seeds;
    uint64_t jobs;
    uint64_t twice_every; /* every Nth seed runs twice; 0 means none */
    uint64_t trace_limit_bytes;
    uint64_t seed_timeout_s; /* of real time */
    enum mutant mutant;
    const char *seed_file; /* NULL if `first` and `seeds` are used; borrowed from the arguments, as the other texts
                              are */
    const char *state_file;
    const char *faults_text;
    bool one_seed; /* --seed */
    bool trace, probes, require_probes, keep_going, json, quiet, list_mutants;
};

/* Like options_parse. With OPTIONS_BAD, `problems` has a line for each mistake. */
enum options_outcome sim_options_read(int argument_count, char **arguments, struct sim_options *out,
                                      struct buffer *problems, struct buffer *help);

/* Appends the flags that run this seed again, for a command line. `run` may be a row of a seed file. */
void sim_options_replay(const struct sim_run_options *run, enum mutant mutant, struct buffer *out);

/* Reads "yes", "no" or "drawn". Returns false for any other text. */
bool sim_options_parse_witness(const char *text, enum sim_witness *out);
/* Reads "narrow", "wide" or "either". Returns false for any other text. */
bool sim_options_parse_draw(const char *text, enum sim_draw *out);

#endif
