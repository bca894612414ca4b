#include "backup/timestamp.h"

#include <stdlib.h>
#include <string.h>

#include "../unit.h"

#define BERLIN "CET-1CEST,M3.5.0,M10.5.0/3"
#define LORD_HOWE "<+1030>-10:30<+11>-11,M10.1.0,M4.1.0"
#define NOW 1798207337 /* 2026-12-25T14:02:17Z, which is 15:02:17 in the zone of this test */

static int64_t read_time(const char *text)
{
    int64_t seconds;
    struct buffer problem = {0};
    bool good = timestamp_parse(text, NOW, &seconds, &problem);
    assert_int_equal(good, problem.size == 0);
    buffer_free(&problem);
    return good ? seconds : -1;
}

TEST(times_are_local_unless_they_name_a_zone)
{
    char text[CALENDAR_TEXT_BYTES];
    assert_string_equal(timestamp_format(NOW, text), "2026-12-25T15:02:17+01:00");
    assert_int_equal(read_time(text), NOW);
    assert_int_equal(read_time("15:02"), NOW - 17);
    assert_int_equal(read_time("2026-12-24 15:02"), NOW - 17 - 86400);
    assert_int_equal(read_time("2026-12-24"), read_time("2026-12-23T23:00:00Z"));
    assert_int_equal(read_time("2026-12-25T14:02:17Z"), NOW);
    assert_int_equal(read_time("2026-07-01 02:00"), read_time("2026-07-01T00:00:00Z"));
}

TEST(a_future_time_of_day_means_yesterday_only_if_that_is_nearer)
{
    assert_int_equal(read_time("15:02:17"), NOW);
    assert_int_equal(read_time("15:03:17"), NOW + 60); /* tolerates clock skew */
    assert_int_equal(read_time("15:03:18"), -1);
    assert_int_equal(read_time("01:02:17"), NOW - 14 * 3600);
    assert_int_equal(read_time("2026-12-25 17:02:17"), NOW + 2 * 3600);
    int64_t seconds, after_midnight = NOW + 9 * 3600;
    struct buffer problem = {0};
    assert_true(timestamp_parse("23:02:17", after_midnight, &seconds, &problem));
    assert_int_equal(seconds, after_midnight - 3600);
}

TEST(times_that_do_not_exist_are_rejected)
{
    assert_int_equal(read_time("25:00"), -1);
    assert_int_equal(read_time("2026-02-30 10:00"), -1);
    assert_int_equal(read_time("2026-03-29 02:30"), -1); /* daylight saving time begins */
    assert_int_equal(read_time("noon"), -1);
    assert_int_equal(read_time("14:2"), -1);
    assert_int_equal(read_time("14:02 CST"), -1);
    assert_int_equal(read_time("2026-12-24T"), -1);
    assert_int_equal(read_time("2026-12-24 14:02:17 01:00"), -1);
    assert_int_equal(read_time(""), -1);
}

static void assert_rejected(const char *text, const char *now, const char *reason)
{
    int64_t seconds;
    struct buffer problem = {0};
    assert_false(timestamp_parse(text, read_time(now), &seconds, &problem));
    buffer_append_byte(&problem, 0);
    if (strstr((const char *)problem.data, reason) == NULL) fail_msg("%s: %s", text, (const char *)problem.data);
    buffer_free(&problem);
}

TEST(an_ambiguous_time_is_rejected_with_both_candidates)
{
    const char *both = "2026-10-25T02:30:00+02:00 for the first, or 2026-10-25T02:30:00+01:00 for the second";
    assert_rejected("2026-10-25 02:30", "-0s", both);
    assert_rejected("02:30", "2026-10-25T09:00Z", both);
    assert_rejected("02:30", "2026-10-25T02:40+02:00", both);
    assert_int_equal(read_time("2026-10-25 03:00") - read_time("2026-10-25 01:59:59"), 7201);

    setenv("TZ", LORD_HOWE, 1);
    assert_rejected("2026-04-05 01:45", "-0s", "01:45:00+11:00 for the first, or 2026-04-05T01:45:00+10:30");
    assert_rejected("2026-10-04 02:15", "-0s", "doesn't exist");
    assert_int_equal(read_time("2026-04-05 01:29"), read_time("2026-04-05 01:29+11:00"));

    setenv("TZ", "<-04>4<-03>,M9.1.6/24,M4.1.6/24", 1); /* Santiago changes at midnight */
    assert_rejected("23:30", "2026-04-05T01:00-04:00", "2026-04-04T23:30:00-03:00 for the first");
    assert_rejected("2026-09-06", "-0s", "doesn't exist");
    setenv("TZ", BERLIN, 1);
}

TEST(what_is_printed_reads_back_in_any_zone)
{
    static const char *const zones[] = {BERLIN, LORD_HOWE, "NST3:30NDT,M3.2.0,M11.1.0", "LMT0:44:30", "No/Where"};
    char text[CALENDAR_TEXT_BYTES];
    int64_t change = read_time("2026-10-25T01:00Z");
    for (size_t i = 0; i < sizeof zones / sizeof zones[0]; i++) {
        const int64_t samples[] = {0, change - 1800, change + 1800, NOW, CALENDAR_SECONDS_MAX};
        for (size_t j = 0; j < sizeof samples / sizeof samples[0]; j++) {
            setenv("TZ", zones[i], 1);
            timestamp_format(samples[j], text);
            setenv("TZ", BERLIN, 1);
            assert_int_equal(read_time(text), samples[j]);
        }
    }
    assert_int_equal(read_time("09:02:17.250-05:00"), NOW);
    assert_int_equal(read_time("2026-12-25 14:02 UTC"), NOW - 17);
    assert_int_equal(read_time("2026-12-25 19:32:17 +0530"), NOW);
}

TEST(a_zone_that_is_unknown_or_misleading_rejects_local_times)
{
    static const char *const zones[] = {"Europe/Berln", "CEST",  ":nowhere", "Europe",
                                        "CET-1CEST",    "UTC+2", "GMT-05:30"};
    for (size_t i = 0; i < sizeof zones / sizeof zones[0]; i++) {
        setenv("TZ", zones[i], 1);
        assert_rejected("2026-12-24 14:02", "-0s", zones[i]);
        assert_int_equal(read_time("14:02:17Z"), NOW);
    }
    static const char *const names_of_utc[] = {"", "UTC", "Etc/UTC", "UTC0"};
    for (size_t i = 0; i < sizeof names_of_utc / sizeof names_of_utc[0]; i++) {
        setenv("TZ", names_of_utc[i], 1);
        assert_int_equal(read_time("14:02:17"), NOW);
    }
    setenv("TZ", BERLIN, 1);
}

int main(void)
{
    setenv("TZ", BERLIN, 1);
    return unit_run(NULL, NULL);
}
