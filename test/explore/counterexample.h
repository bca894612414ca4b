/*
 * counterexample.h - writes a way through the worlds as a script for test/unit/replog/scripts.
 */
#ifndef CORACLE_TEST_EXPLORE_COUNTEREXAMPLE_H
#define CORACLE_TEST_EXPLORE_COUNTEREXAMPLE_H

#include "world.h"

/* Appends the commands, and the trace that they lead to in test/unit/harness. The harness has whole replogs and checks
   of its own, so it is a second opinion: the script's last line says what it found. `way` has positions for
   world_step. */
void counterexample_write_script(const struct bounds *bounds, struct catalog *catalog, const uint32_t *path,
                                 uint32_t length, struct buffer *out);

#endif
