/*
 * ---- the monotonic clock, for code that runs outside a loop ----
 */
#ifndef CORACLE_OS_CLOCK_H
#define CORACLE_OS_CLOCK_H

#include <time.h>

#include "base/types.h"

/* Returns CLOCK_MONOTONIC in nanoseconds. Within a loop, loop_now is cheaper. */
static inline time_ns clock_now(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (time_ns)now.tv_sec * TIME_NS_PER_S + now.tv_nsec;
}

#endif
