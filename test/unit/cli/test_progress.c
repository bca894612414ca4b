/*
 * The progress bar's line at every width, and when it is drawn.
 */
#include <stdio.h>

#include "../unit.h"
#include "cli/progress.h"

#define MS TIME_NS_PER_MS

static const char *line_of(struct observer_progress progress, double rate, size_t columns)
{
    static char line[256];
    struct buffer out = {0};
    progress_render(&progress, rate, columns, &out);
    snprintf(line, sizeof line, "%.*s", (int)out.size, (const char *)out.data);
    buffer_free(&out);
    return line;
}

TEST(a_narrow_terminal_loses_the_bar_then_the_rate_then_the_amount)
{
    struct observer_progress progress = {"downloading", PROGRESS_BYTES, 120000000, 268000000};
    assert_string_equal(line_of(progress, 31e6, 77),
                        "downloading [=====>       ]  44%  120 MB/268 MB  31 MB/s  0:05 left");
    assert_string_equal(line_of(progress, 31e6, 60), "downloading  44%  120 MB/268 MB  31 MB/s  0:05 left");
    assert_string_equal(line_of(progress, 31e6, 45), "downloading  44%  120 MB/268 MB  0:05 left");
    assert_string_equal(line_of(progress, 31e6, 30), "downloading  44%  0:05 left");
    assert_string_equal(line_of(progress, 31e6, 20), "downloading  44%");
    assert_string_equal(line_of(progress, 31e6, 4), "down");
}

TEST(what_is_unknown_is_left_out)
{
    assert_string_equal(line_of((struct observer_progress){"a", PROGRESS_KEYS, 1234567, 0}, 20500.5, 77),
                        "a  1.2M keys  21k keys/s");
    struct observer_progress progress = {"a", PROGRESS_KEYS, 10, 9000};
    assert_string_equal(line_of(progress, -1, 50), "a   0%  10/9000 keys");
    assert_string_equal(line_of(progress, 0, 50), "a   0%  10/9000 keys  0 keys/s");
    assert_string_equal(line_of(progress, 2, 50), "a   0%  10/9000 keys  2 keys/s  1:14:55 left");
    assert_string_equal(line_of(progress, 1e-9, 50), "a   0%  10/9000 keys  0 keys/s");
}

TEST(a_total_that_was_too_low_gives_100_percent)
{
    assert_string_equal(line_of((struct observer_progress){"a", PROGRESS_KEYS, 12, 10}, 5, 62),
                        "a [========] 100%  12/12 keys  5 keys/s  0:00 left");
}

TEST(no_numbers_make_the_line_too_long)
{
    const uint64_t amounts[] = {0, 1, 999, 999999, 1ull << 40, UINT64_MAX};
    const double rates[] = {-1, 0, 1e-300, 1, 1e30};
    for (size_t columns = 0; columns < 140; columns++) {
        for (size_t i = 0; i < 6 * 6 * 5 * 4; i++) {
            struct observer_progress progress = {"reading the log", (enum progress_unit)(i / 180), amounts[i % 6],
                                                 amounts[i / 6 % 6]};
            assert_in_range(strlen(line_of(progress, rates[i / 36 % 5], columns)), 0, columns);
        }
    }
}

TEST(the_bar_comes_after_a_delay_and_then_five_times_a_second)
{
    struct progress_meter meter = {.draw_at = 0};
    double rate = 0;
    unsigned draw_count = 0;
    for (time_ns ms = 0; ms < 2300; ms++) {
        struct observer_progress progress = {"a", PROGRESS_KEYS, (uint64_t)ms * 3, 0};
        bool draws = progress_meter_update(&meter, &progress, TIME_NS_PER_S + ms * MS, &rate);
        assert_int_equal(draws, ms >= 300 && (ms - 300) % 200 == 0);
        draw_count += draws;
    }
    assert_int_equal(draw_count, 10);
    assert_float_equal(rate, 3000, 0.01);
}

TEST(the_rate_follows_a_stall_and_restarts_with_a_phase)
{
    struct progress_meter meter = {.draw_at = 0};
    struct observer_progress progress = {"a", PROGRESS_KEYS, 0, 0};
    time_ns now = 1;
    double rate = 0;
    for (; now < 600 * TIME_NS_PER_S; now += 200 * MS, progress.done += 200)
        progress_meter_update(&meter, &progress, now, &rate);
    assert_float_equal(rate, 1000, 0.01);
    for (; now < 620 * TIME_NS_PER_S; now += 200 * MS) progress_meter_update(&meter, &progress, now, &rate);
    assert_true(rate < 50);

    progress.phase = "b";
    assert_true(progress_meter_update(&meter, &progress, now, &rate));
    assert_true(rate < 0);
    progress.done += 7;
    assert_true(progress_meter_update(&meter, &progress, now + TIME_NS_PER_S, &rate));
    assert_float_equal(rate, 7, 0.01);
}
