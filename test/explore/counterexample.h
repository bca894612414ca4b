/*
 * counterexample.h - writes a path that breaks a rule as a script for test/unit/replog/scripts.
 */
#ifndef CORACLE_TEST_EXPLORE_COUNTEREXAMPLE_H
#define CORACLE_TEST_EXPLORE_COUNTEREXAMPLE_H

#include "world.h"

/* Appends the commands, and the trace that they produce in test/unit/harness. The harness runs complete replogs with
   its own checks, so it is an independent confirmation: the script's last line reports its verdict. `path` holds
   positions for world_step. */
void counterexample_write_script(const struct bounds *bounds, struct catalog *catalog, const uint32_t *path,
                                 uint32_t length, struct buffer *out);

#endif
