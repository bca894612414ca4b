#include "base/duration_histogram.h"

#include "../unit.h"

TEST(a_good_day_does_not_hide_slow_minutes)
{
    struct recent_durations recent = {0};
    time_ns now = 0;
    assert_int_equal(recent_durations_mean(&recent, now), 0);
    for (; now < 86400 * TIME_NS_PER_S; now += TIME_NS_PER_S) recent_durations_add(&recent, now, 1000);
    assert_int_equal(recent_durations_mean(&recent, now), 1000);
    for (int i = 0; i < 60; i++, now += TIME_NS_PER_S) recent_durations_add(&recent, now, 5000);
    assert_int_equal(recent_durations_mean(&recent, now), 3000);
    assert_int_equal(recent_durations_mean(&recent, now + 60 * TIME_NS_PER_S), 5000);
    assert_int_equal(recent_durations_mean(&recent, now + 120 * TIME_NS_PER_S), 0);
}
