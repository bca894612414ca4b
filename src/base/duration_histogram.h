/*
 * duration_histogram.h - a latency histogram with fixed buckets for /metrics, and a moving average of recent durations.
 */
#ifndef CORACLE_BASE_DURATION_HISTOGRAM_H
#define CORACLE_BASE_DURATION_HISTOGRAM_H

#include "base/types.h"

#define DURATION_BUCKETS 14

/* A zeroed struct is a valid, empty histogram. */
struct duration_histogram {
    uint64_t buckets[DURATION_BUCKETS]; /* upper bounds 1, 2, 4, … 8192 ms, as in etcd; not cumulative */
    uint64_t above;
    uint64_t count;
    double sum_seconds;
};
void duration_histogram_add(struct duration_histogram *histogram, time_ns duration);
/* Adds all durations of `other`. */
void duration_histogram_merge(struct duration_histogram *histogram, const struct duration_histogram *other);

#define RECENT_MINUTES 3

/* Per-minute totals of the durations in the last RECENT_MINUTES minutes. A zeroed struct is empty. */
struct recent_durations {
    struct {
        int64_t minute, count;
        time_ns sum;
    } minutes[RECENT_MINUTES];
};
/* `now` must be nonnegative and monotonic. */
void recent_durations_add(struct recent_durations *recent, time_ns now, time_ns duration);
/* Returns the mean over the last RECENT_MINUTES minutes, or 0 if there are no samples. */
time_ns recent_durations_mean(const struct recent_durations *recent, time_ns now);

#endif
