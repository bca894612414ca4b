/*
 * histogram.h - durations, counted in buckets that are at most 1.6 % wide. So percentiles need no list of all
 * durations.
 *
 * Below 64 ns, each nanosecond has its own bucket. Above, each power of two is divided into 64 buckets.
 */
#ifndef CORACLE_CLI_BENCH_HISTOGRAM_H
#define CORACLE_CLI_BENCH_HISTOGRAM_H

#include "base/types.h"

#define HISTOGRAM_SUB_BITS 6u
#define HISTOGRAM_BUCKETS ((64u - HISTOGRAM_SUB_BITS + 1) << HISTOGRAM_SUB_BITS)

/* A histogram that is all zero is empty. */
struct histogram {
    uint64_t buckets[HISTOGRAM_BUCKETS];
    uint64_t count;
    uint64_t sum_ns;
    uint64_t max_ns;
};

void histogram_add(struct histogram *histogram, uint64_t duration_ns);

/* Returns the quantile per_million / 1,000,000, in nanoseconds. It overestimates by at most one bucket's width, and is
   0 if the histogram is empty. */
uint64_t histogram_percentile(const struct histogram *histogram, uint32_t per_million);

#endif
