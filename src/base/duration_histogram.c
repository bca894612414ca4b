#include "base/duration_histogram.h"

void duration_histogram_add(struct duration_histogram *histogram, time_ns duration)
{
    histogram->count++;
    histogram->sum_seconds += (double)duration / (double)TIME_NS_PER_S;
    time_ns bound = TIME_NS_PER_MS;
    for (size_t i = 0; i < DURATION_BUCKETS; i++, bound *= 2) {
        if (duration <= bound) {
            histogram->buckets[i]++;
            return;
        }
    }
    histogram->above++;
}

void duration_histogram_merge(struct duration_histogram *histogram, const struct duration_histogram *other)
{
    for (size_t i = 0; i < DURATION_BUCKETS; i++) histogram->buckets[i] += other->buckets[i];
    histogram->above += other->above;
    histogram->count += other->count;
    histogram->sum_seconds += other->sum_seconds;
}

#define MINUTE (60 * TIME_NS_PER_S)

void recent_durations_add(struct recent_durations *recent, time_ns now, time_ns duration)
{
    int64_t minute = now / MINUTE, i = minute % RECENT_MINUTES;
    if (recent->minutes[i].minute != minute) recent->minutes[i].count = recent->minutes[i].sum = 0;
    recent->minutes[i].minute = minute;
    recent->minutes[i].count++;
    recent->minutes[i].sum += duration;
}

time_ns recent_durations_mean(const struct recent_durations *recent, time_ns now)
{
    int64_t count = 0;
    time_ns sum = 0;
    for (size_t i = 0; i < RECENT_MINUTES; i++) {
        if (now / MINUTE - recent->minutes[i].minute >= RECENT_MINUTES) continue;
        count += recent->minutes[i].count;
        sum += recent->minutes[i].sum;
    }
    return count == 0 ? 0 : sum / count;
}
