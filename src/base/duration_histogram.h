/*
 * duration_histogram.h - a histogram of durations with fixed bounds, for /metrics, and the mean of recent ones.
 */
#ifndef CORACLE_BASE_DURATION_HISTOGRAM_H
#define CORACLE_BASE_DURATION_HISTOGRAM_H

#include "base/types.h"

#define DURATION_BUCKETS 14

/* All zero is a valid, empty histogram. */
struct duration_histogram {
    uint64_t buckets[DURATION_BUCKETS]; /* upper bounds 1, 2, 4, … 8192 ms, as etcd's; not cumulative */
    uint64_t above;
    uint64_t count;
    double sum_seconds;
};
void duration_histogram_add(struct duration_histogram *histogram, time_ns duration);

#define RECENT_MINUTES 3

/* The durations of this minute and of those just before it. All zero means that there are none. */
struct recent_durations {
    struct {
        int64_t minute, count;
        time_ns sum;
    } minutes[RECENT_MINUTES];
};
/* `now` is not negative, and never goes back. */
void recent_durations_add(struct recent_durations *recent, time_ns now, time_ns duration);
/* Returns 0 if there was none lately. */
time_ns recent_durations_mean(const struct recent_durations *recent, time_ns now);

#endif
