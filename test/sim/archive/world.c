#include "world.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <unistd.h>

struct world world;

bool world_chance(unsigned per_mille)
{
    return per_mille > 0 && random_chance(&world.random, per_mille);
}

uint64_t world_between(uint64_t low, uint64_t high)
{
    return random_between(&world.random, low, high);
}

uint64_t world_intervals_ms(uint64_t low, uint64_t high)
{
    return world_between(low * world.interval_ms, high * world.interval_ms);
}

void world_digest(uint64_t value)
{
    world.result->digest = random_mix(world.result->digest ^ random_mix(value + world.now_ms));
}

static double elapsed_s(void)
{
    return (double)(world.now_ms - WORLD_START_MS) / 1000;
}

void world_trace(const char *actor, const char *format, ...)
{
    if (!world.traces) return;
    va_list arguments;
    va_start(arguments, format);
    printf("%11.3f %-16s ", elapsed_s(), actor);
    vprintf(format, arguments);
    putchar('\n');
    va_end(arguments);
}

void world_fail(const char *invariant, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    printf("seed %" PRIu64 " violated \"%s\" at %.3f s: ", world.seed, invariant, elapsed_s());
    vprintf(format, arguments);
    putchar('\n');
    va_end(arguments);
    fflush(stdout);
    _exit(1);
}
