/*
 * sim_state.h - keeps the progress of a long simulation in a file, so that it can continue after an interruption.
 *
 *     coracle-sim-state 1
 *     options --first=1 --seeds=100000 …
 *     commit 0123abcd
 *     finished 5000
 *     events 123…
 *
 * All seeds before `finished` (counted from the first) were clean, and the stats are those of these seeds. The file
 * is replaced atomically.
 */
#ifndef CORACLE_SIM_PROGRAM_SIM_STATE_H
#define CORACLE_SIM_PROGRAM_SIM_STATE_H

#include "test/sim/program/sim_report.h"

#define SIM_STATE_VERSION 1

/*
 * Reads the file, if there is one, into *finished and *totals. Returns false, with a line in `problems`, if the file
 * can't be read, has another version, or belongs to a simulation with other options.
 */
bool sim_state_read(const char *file, const char *options, uint64_t *finished, struct sim_totals *totals,
                    struct buffer *problems);
/* Returns false if it fails; errno says why. */
bool sim_state_write(const char *file, const char *options, uint64_t finished, const struct sim_totals *totals);

#endif
