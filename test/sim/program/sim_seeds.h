/*
 * sim_seeds.h - files of seeds, such as those that catch the mutants.
 *
 * coracle-seeds 1 # A comment, or an empty line. seed=17 nodes=3 seconds=60 faults=crashes,disk commit=0123abcd  # what
 * it found
 *
 * The first line names the version of the format. Each other line is a seed, with fields in any order, separated by
 * spaces. `seed` is required. nodes, load (a number or "drawn"), seconds or seconds-mean, writes, faults, witness and
 * defaults=yes are the same as the flags of `./dev sim`, and have the same defaults. `commit` is the commit at which
 * the seed was found. `mutant` is the bug that the seed catches.
 *
 * `draw` is like the flag too, but its default is "wide", because the older seeds were found with that draw.
 */
#ifndef CORACLE_SIM_PROGRAM_SIM_SEEDS_H
#define CORACLE_SIM_PROGRAM_SIM_SEEDS_H

#include "base/bytes.h"
#include "test/sim/sim_run.h"

#define SIM_SEEDS_VERSION 1

struct sim_seed {
    struct sim_run_options run;
    char mutant[64]; /* "" if there is none */
    char commit[64]; /* "" if it isn't given */
};

struct sim_seeds {
    struct sim_seed *seeds;
    size_t count, capacity;
};

/* `file` is the file's name in messages. Returns false if there are mistakes, with a line for each in `problems`. */
bool sim_seeds_read(struct bytes text, const char *file, struct sim_seeds *out, struct buffer *problems);
void sim_seeds_free(struct sim_seeds *seeds);

#endif
