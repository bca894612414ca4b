#include "base/calendar.h"

#include <time.h>

#include "../unit.h"
#include "base/types.h"

#define NOW 1798207337 /* 2026-12-25T14:02:17Z */

static int64_t read_time(const char *text)
{
    int64_t seconds;
    return calendar_parse(bytes_of_string(text), NOW, &seconds) ? seconds : -1;
}

TEST(http_dates_agree_with_the_c_library)
{
    for (time_t seconds = 0; seconds <= CALENDAR_SECONDS_MAX; seconds += seconds < 5000000000 ? 86399 : 86399 * 97) {
        char ours[CALENDAR_TEXT_BYTES], theirs[CALENDAR_TEXT_BYTES];
        struct tm parts;
        strftime(theirs, sizeof theirs, "%a, %d %b %Y %H:%M:%S GMT", gmtime_r(&seconds, &parts));
        assert_string_equal(calendar_format_http(seconds, ours), theirs);
    }
}

TEST(dates_agree_with_the_c_library)
{
    for (time_t seconds = 0; seconds <= CALENDAR_SECONDS_MAX; seconds += seconds < 5000000000 ? 86399 : 86399 * 97) {
        char ours[CALENDAR_TEXT_BYTES], theirs[CALENDAR_TEXT_BYTES];
        struct tm parts;
        strftime(theirs, sizeof theirs, "%Y-%m-%dT%H:%M:%SZ", gmtime_r(&seconds, &parts));
        assert_string_equal(calendar_format(seconds, ours), theirs);
        assert_int_equal(read_time(theirs), seconds);
    }
}

TEST(zones_fractions_and_durations_are_read)
{
    assert_int_equal(read_time("2026-12-25t14:02:17.999999999999z"), NOW);
    assert_int_equal(read_time("2026-12-25 15:02:17+01:00"), NOW);
    assert_int_equal(read_time("2026-12-25T10:32:17-03:30"), NOW);
    assert_int_equal(read_time("2026-12-25T10:32:17-0330"), NOW);
    assert_int_equal(read_time("2026-12-25T14:01:60Z"), NOW - 17);
    assert_int_equal(read_time("-0s"), NOW);
    assert_int_equal(read_time("-10m"), NOW - 600);
    assert_int_equal(read_time("-1d2h3m4s"), NOW - 93784);
}

TEST(times_out_of_range_are_clamped)
{
    char text[CALENDAR_TEXT_BYTES];
    assert_string_equal(calendar_format(INT64_MIN, text), "1970-01-01T00:00:00Z");
    assert_string_equal(calendar_format(INT64_MAX, text), "9999-12-31T23:59:59Z");
}

TEST(anything_else_is_rejected)
{
    static const char *const texts[] = {"",
                                        "-",
                                        "-10",
                                        "-m",
                                        "10m",
                                        "-10 m",
                                        "-10w",
                                        "-99999d",
                                        "-99999999999999999999999s",
                                        "14:02",
                                        "2026-12-25",
                                        "2026-12-25T14:02:17",
                                        "2026-12-25T14:02Z",
                                        "2026-02-29T00:00:00Z",
                                        "2026-13-01T00:00:00Z",
                                        "2026-12- 5T00:00:00Z",
                                        "2026-12-25T14:02:61Z",
                                        "1969-12-31T23:59:59-01:00",
                                        "2026-12-25T24:00:00Z",
                                        "2026-12-25T14:02:17.Z",
                                        "2026-12-25T14:02:17Zx",
                                        "1970-01-01T00:00:00+01:00"};
    for (size_t i = 0; i < ARRAY_COUNT(texts); i++) assert_int_equal(read_time(texts[i]), -1);
}
