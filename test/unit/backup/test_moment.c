#include "backup/moment.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>

#include <cmocka.h>

#define NOW 1798207337 /* 2026-12-25T14:02:17Z, which is 15:02:17 in the zone of this test */

static int64_t read_time(const char *text)
{
    int64_t seconds;
    struct buffer problem = {0};
    bool good = moment_read(text, NOW, &seconds, &problem);
    assert_int_equal(good, problem.size == 0);
    buffer_free(&problem);
    return good ? seconds : -1;
}

static void times_are_local_unless_they_name_a_zone(void **state)
{
    (void)state;
    char text[CALENDAR_TEXT_BYTES];
    assert_string_equal(moment_format(NOW, text), "2026-12-25 15:02:17");
    assert_int_equal(read_time(text), NOW);
    assert_int_equal(read_time("15:02"), NOW - 17);
    assert_int_equal(read_time("2026-12-24 15:02"), NOW - 17 - 86400);
    assert_int_equal(read_time("2026-12-24"), read_time("2026-12-23T23:00:00Z"));
    assert_int_equal(read_time("2026-12-25T14:02:17Z"), NOW);
    assert_int_equal(read_time("2026-07-01 02:00"), read_time("2026-07-01T00:00:00Z"));
}

static void a_time_that_is_still_to_come_is_yesterdays_only_if_that_is_nearer(void **state)
{
    (void)state;
    assert_int_equal(read_time("15:02:17"), NOW);
    assert_int_equal(read_time("15:03:17"), NOW + 60); /* clocks differ */
    assert_int_equal(read_time("15:03:18"), -1);
    assert_int_equal(read_time("01:02:17"), NOW - 14 * 3600);
    assert_int_equal(read_time("2026-12-25 17:02:17"), NOW + 2 * 3600);
    int64_t seconds, after_midnight = NOW + 9 * 3600;
    struct buffer problem = {0};
    assert_true(moment_read("23:02:17", after_midnight, &seconds, &problem));
    assert_int_equal(seconds, after_midnight - 3600);
}

static void times_that_do_not_exist_are_refused(void **state)
{
    (void)state;
    assert_int_equal(read_time("25:00"), -1);
    assert_int_equal(read_time("2026-02-30 10:00"), -1);
    assert_int_equal(read_time("2026-03-29 02:30"), -1); /* summer time begins */
    assert_int_equal(read_time("noon"), -1);
    assert_int_equal(read_time(""), -1);
}

int main(void)
{
    setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3", 1);
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(times_are_local_unless_they_name_a_zone),
        cmocka_unit_test(a_time_that_is_still_to_come_is_yesterdays_only_if_that_is_nearer),
        cmocka_unit_test(times_that_do_not_exist_are_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
