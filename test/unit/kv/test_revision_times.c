/* The times of revisions: the marks by themselves, and how a leader puts its clock into the log. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "../harness/harness.h"
#include "../harness/requests.h"
#include "base/random.h"
#include "kv/revision_times.h"

#define NOON 1798200000

static void marks_agree_with_a_time_for_each_revision(void **state)
{
    (void)state;
    static int64_t made[3000];
    struct revision_times times = {.marks = {0}};
    store_revision current = 1, compacted = 0;
    int64_t now = NOON;
    for (uint64_t step = 1; current + 1 < (store_revision)ARRAY_COUNT(made); step++) {
        uint64_t drawn = random_mix(step);
        now += drawn % 4 == 0 ? (int64_t)(drawn >> 8) % 3 : 0;
        revision_times_note(&times, now, compacted, current);
        if ((drawn >> 16) % 3 != 0) made[++current] = now; /* otherwise the command has changed nothing */
        if ((drawn >> 24) % 200 == 0) {
            compacted += (store_revision)((drawn >> 32) % (uint64_t)(current - compacted + 1));
            revision_times_compact(&times, compacted);
        }
        int64_t reach = revision_times_reach(&times, compacted, current);
        assert_int_equal(reach, compacted > 1 ? made[compacted] + 1 : 0);
        store_revision expected = compacted > 1 ? compacted : 1;
        for (int64_t second = reach > 0 ? reach : NOON - 1; second <= now + 1; second++) {
            while (expected < current && made[expected + 1] < second) expected++;
            assert_int_equal(revision_times_at(&times, second, current), expected);
            if (expected > 1) assert_int_equal(revision_times_of(&times, expected), made[expected]);
        }
    }
    assert_true(compacted > 1000 && times.marks.size < (size_t)(now - made[compacted] + 2) * REVISION_TIMES_MARK_BYTES);
    buffer_free(&times.marks);
}

static void marks_are_limited_and_checked_when_loaded(void **state)
{
    (void)state;
    struct revision_times times = {.marks = {0}}, loaded = {.marks = {0}};
    store_revision current = 5; /* older revisions were made without times */
    assert_int_equal(revision_times_reach(&times, 0, current), REVISION_TIMES_UNKNOWN);
    for (; current < REVISION_TIMES_MARKS_MAX + 10; current++) revision_times_note(&times, NOON + current, 0, current);
    assert_int_equal(revision_times_reach(&times, 0, current), NOON + 5 + REVISION_TIMES_MARKS_MAX / 8);
    assert_int_equal(revision_times_of(&times, 6), REVISION_TIMES_UNKNOWN);
    assert_int_equal(revision_times_decode(&loaded, buffer_bytes(&times.marks)), ERR_OK);
    assert_true(bytes_equal(buffer_bytes(&loaded.marks), buffer_bytes(&times.marks)));
    assert_int_equal(revision_times_decode(&loaded, buffer_bytes(&times.marks)), ERR_DAMAGED); /* goes back */
    buffer_clear(&loaded.marks);
    assert_int_equal(revision_times_decode(&loaded, bytes_of(times.marks.data, 17)), ERR_DAMAGED);
    buffer_free(&times.marks);
    buffer_free(&loaded.marks);
}

static void times_begin_anew_once_those_of_a_wrong_clock_are_compacted(void **state)
{
    (void)state;
    struct revision_times times = {.marks = {0}};
    revision_times_note(&times, NOON, 0, 1);
    revision_times_note(&times, 2 * (int64_t)NOON, 0, 5);
    assert_false(revision_times_accept(&times, NOON + 9, 5));
    assert_false(revision_times_accept(&times, 2 * (int64_t)NOON - REVISION_TIMES_SLACK_S, 6));
    revision_times_compact(&times, 6);
    revision_times_note(&times, NOON + 9, 6, 8);
    assert_int_equal(revision_times_of(&times, 8), REVISION_TIMES_UNKNOWN);
    assert_int_equal(revision_times_of(&times, 9), NOON + 9);
    assert_int_equal(revision_times_reach(&times, 6, 9), NOON + 9);
    buffer_free(&times.marks);
}

/* Puts `count` keys at once, and returns the number of entries that this took. */
static raft_index put(struct harness *harness, int64_t second, uint32_t count)
{
    member_id leader = harness_leader(harness);
    const struct replog_moment *moment = replog_moment(harness->members[leader].replog);
    raft_index before = moment->applied;
    kv_set_clock(harness->members[leader].kv, second * TIME_NS_PER_S + TIME_NS_PER_MS, moment->now);
    for (uint32_t i = 0; i < count; i++) harness_put(harness, leader, i);
    harness_run(harness, 2 * HARNESS_ELECTION_TIMEOUT);
    return moment->applied - before;
}

static void the_clock_is_logged_once_a_second_and_never_goes_back(void **state)
{
    (void)state;
    struct harness *harness = harness_new(&(struct harness_options){.count = 3, .seed = 7});
    member_id first = harness_elect(harness);
    harness_run(harness, 2 * HARNESS_ELECTION_TIMEOUT);
    assert_int_equal(put(harness, NOON, 3), 4);
    assert_int_equal(put(harness, NOON, 1), 1);
    assert_int_equal(put(harness, NOON + 5, 0), 0);
    assert_int_equal(put(harness, NOON + 9, 1), 2);

    harness_crash(harness, first, true);
    harness_run(harness, 5 * HARNESS_ELECTION_TIMEOUT);
    assert_int_equal(put(harness, NOON - 60, 1), 1);
    assert_int_equal(put(harness, NOON + 10, 1), 2);
    static const int64_t made[] = {[2] = 0, 0, 0, 0, 9, 9, 10};
    for (member_id id = 1; id <= 3; id++) {
        for (store_revision revision = 2; id != first && revision <= 8; revision++) {
            assert_int_equal(revision_times_of(kv_times(harness->members[id].kv), revision), NOON + made[revision]);
        }
    }
    harness_free(harness);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(marks_agree_with_a_time_for_each_revision),
        cmocka_unit_test(marks_are_limited_and_checked_when_loaded),
        cmocka_unit_test(times_begin_anew_once_those_of_a_wrong_clock_are_compacted),
        cmocka_unit_test(the_clock_is_logged_once_a_second_and_never_goes_back),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
