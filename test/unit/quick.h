/*
 * quick.h - limits the number of cases in tests that have very many.
 *
 * `./dev test` sets CORACLE_TEST_QUICK, and these tests run only some of their cases, evenly spread. All cases run with
 * `./dev test --long`, and when a test program is started by hand.
 */
#ifndef CORACLE_TEST_QUICK_H
#define CORACLE_TEST_QUICK_H

#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>

static inline bool is_quick_run(void)
{
    return getenv("CORACLE_TEST_QUICK") != NULL;
}

/* Returns the distance from one case to the next: `step` in a quick run, otherwise 1. */
static inline uint64_t quick_step(uint64_t step)
{
    return is_quick_run() ? step : 1;
}

#endif
