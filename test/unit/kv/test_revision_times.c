/* The timestamps of revisions: the markers in isolation, and how a leader writes its clock to the log. */

#include "../harness/harness.h"
#include "../harness/requests.h"
#include "../unit.h"
#include "base/random.h"
#include "kv/revision_times.h"

#define NOON 1798200000
#define HOUR 3600
#define AMBIGUOUS (-1)

/* The queried member's clock shows the time of the newest marker. */
static const struct timeline *timeline_of(const struct revision_times *times, store_revision compacted,
                                          store_revision current)
{
    static struct timeline timeline;
    timeline_init(&timeline, times, (struct clock_reading){.change = CLOCK_CONTINUES}, compacted, current);
    return &timeline;
}

static int64_t reach_of(const struct revision_times *times, store_revision compacted, store_revision current)
{
    return timeline_oldest_second(timeline_of(times, compacted, current));
}

static int64_t second_of(const struct revision_times *times, store_revision revision)
{
    return timeline_second_of(timeline_of(times, 0, revision), revision);
}

static store_revision revision_at(const struct revision_times *times, int64_t second, store_revision current)
{
    struct revision_range range = timeline_revisions_at(timeline_of(times, 0, current), second);
    return range.first == range.last ? range.first : AMBIGUOUS;
}

TEST(markers_agree_with_a_time_for_each_revision)
{
    static int64_t made[3000];
    struct revision_times times = {.markers = {0}};
    store_revision current = 1, compacted = 0;
    int64_t now = NOON;
    for (uint64_t step = 1; current + 1 < (store_revision)ARRAY_COUNT(made); step++) {
        uint64_t drawn = random_mix(step);
        now += drawn % 4 == 0 ? (int64_t)(drawn >> 8) % 3 : 0;
        revision_times_record(&times, (struct clock_reading){.second = now}, compacted, current);
        if ((drawn >> 16) % 3 != 0) made[++current] = now; /* otherwise the command has changed nothing */
        if ((drawn >> 24) % 200 == 0) {
            compacted += (store_revision)((drawn >> 32) % (uint64_t)(current - compacted + 1));
            revision_times_compact(&times, compacted);
        }
        int64_t reach = reach_of(&times, compacted, current);
        assert_int_equal(reach, compacted > 1 ? made[compacted] + 1 : 0);
        store_revision expected = compacted > 1 ? compacted : 1;
        for (int64_t second = reach > 0 ? reach : NOON - 1; second <= now + 1; second++) {
            while (expected < current && made[expected + 1] < second) expected++;
            assert_int_equal(revision_at(&times, second, current), expected);
            if (expected > 1) assert_int_equal(second_of(&times, expected), made[expected]);
        }
    }
    assert_true(compacted > 1000 &&
                times.markers.size < (size_t)(now - made[compacted] + 2) * REVISION_TIMES_MARKER_BYTES);
    buffer_free(&times.markers);
}

TEST(markers_are_limited_and_checked_when_loaded)
{
    struct revision_times times = {.markers = {0}}, loaded = {.markers = {0}};
    store_revision current = 5; /* older revisions have no timestamps */
    assert_int_equal(reach_of(&times, 0, current), REVISION_TIMES_UNKNOWN);
    for (; current < REVISION_TIMES_MARKERS_MAX + 10; current++)
        revision_times_record(&times, (struct clock_reading){.second = NOON + current}, 0, current);
    assert_int_equal(reach_of(&times, 0, current), NOON + 5 + REVISION_TIMES_MARKERS_MAX / 8);
    assert_int_equal(second_of(&times, 6), REVISION_TIMES_UNKNOWN);
    assert_int_equal(revision_times_decode(&loaded, buffer_bytes(&times.markers)), ERR_OK);
    assert_true(bytes_equal(buffer_bytes(&loaded.markers), buffer_bytes(&times.markers)));
    assert_int_equal(revision_times_decode(&loaded, buffer_bytes(&times.markers)), ERR_CORRUPT_FILE); /* goes back */
    revision_times_truncate(&loaded, 0);
    assert_int_equal(revision_times_decode(&loaded, bytes_of(times.markers.data, 17)), ERR_CORRUPT_FILE);
    buffer_free(&times.markers);
    buffer_free(&loaded.markers);
}

TEST(times_reset_once_those_of_a_wrong_clock_are_compacted)
{
    struct revision_times times = {.markers = {0}};
    revision_times_record(&times, (struct clock_reading){.second = NOON}, 0, 1);
    revision_times_record(&times, (struct clock_reading){.second = 2 * (int64_t)NOON}, 0, 5);
    assert_false(revision_times_accept(&times, NOON + 9, 5));
    assert_false(revision_times_accept(&times, 2 * (int64_t)NOON - REVISION_TIMES_SLACK_S, 6));
    revision_times_compact(&times, 6);
    revision_times_record(&times, (struct clock_reading){.second = NOON + 9}, 6, 8);
    assert_int_equal(second_of(&times, 8), REVISION_TIMES_UNKNOWN);
    assert_int_equal(second_of(&times, 9), NOON + 9);
    assert_int_equal(reach_of(&times, 6, 9), NOON + 9);
    buffer_free(&times.markers);
}

/* ---- wrong clocks ---- */

/* A leader changes a key every ten seconds, in periods of a hundred. Each period has its own clock. */
struct period {
    int64_t error_s;
    int64_t downtime_s; /* before this period; 0 if the leader keeps running */
    bool is_trusted;    /* what the test expects */
};

#define PERIOD_CHANGES 10

/* No second may map to a wrong revision. The trusted periods keep their timestamps, also in a snapshot. */
static void check_periods(const struct period *periods, size_t count)
{
    struct revision_times noted = {.markers = {0}}, times = {.markers = {0}};
    int64_t made[64], now = NOON;
    store_revision current = 1;
    for (size_t i = 0; i < count; i++) {
        now += periods[i].downtime_s;
        for (int change = 0; change < PERIOD_CHANGES; change++, now += 10) {
            struct clock_reading reading = {.second = now + periods[i].error_s};
            if (i > 0 && change == 0) {
                reading.change = periods[i].downtime_s > 0 ? CLOCK_RESTARTED : CLOCK_STEPPED;
                reading.step_s = periods[i].error_s - periods[i - 1].error_s;
            }
            revision_times_record(&noted, reading, 0, current);
            made[++current] = now;
        }
    }
    struct buffer encoded = {0};
    revision_times_encode(&noted, &encoded);
    for (size_t at = 0; at < encoded.size; at += REVISION_TIMES_MARKER_BYTES) {
        assert_int_equal(revision_times_decode(&times, bytes_of(encoded.data + at, REVISION_TIMES_MARKER_BYTES)),
                         ERR_OK);
    }

    store_revision expected = 1;
    for (int64_t second = NOON - 50; second <= now; second++) {
        while (expected < current && made[expected + 1] < second) expected++;
        store_revision found = revision_at(&times, second, current);
        if (found != AMBIGUOUS) assert_int_equal(found, expected);
    }
    for (store_revision revision = 2; revision <= current; revision++) {
        bool is_trusted = periods[(revision - 2) / PERIOD_CHANGES].is_trusted;
        assert_int_equal(second_of(&times, revision), is_trusted ? made[revision] : REVISION_TIMES_UNKNOWN);
        if ((revision - 2) % PERIOD_CHANGES != PERIOD_CHANGES / 2) continue;
        assert_int_equal(revision_at(&times, made[revision] + 1, current), is_trusted ? revision : AMBIGUOUS);
    }
    buffer_free(&encoded);
    buffer_free(&noted.markers);
    buffer_free(&times.markers);
}

#define CHECK_PERIODS(...)                                                                                             \
    check_periods((const struct period[]){__VA_ARGS__}, ARRAY_COUNT(((const struct period[]){__VA_ARGS__})))

TEST(a_clock_that_was_wrong_spoils_only_its_own_period)
{
    static const int64_t errors_s[] = {-1000 * HOUR, -HOUR, -30, 30, HOUR, 1000 * HOUR};
    for (size_t i = 0; i < ARRAY_COUNT(errors_s); i++) {
        int64_t error_s = errors_s[i];
        CHECK_PERIODS({0, 0, true}, {error_s, 0, false}, {0, 0, true});
        CHECK_PERIODS({error_s, 0, false}, {0, 0, true});
        CHECK_PERIODS({0, 0, true}, {error_s, 20, false}, {0, 0, true}); /* starting with a reboot */
    }
    CHECK_PERIODS({0, 0, true}, {-HOUR, 2 * HOUR, false}, {0, 0, true}); /* by less than the downtime */
    CHECK_PERIODS({0, 0, true}, {-HOUR, 0, false}, {HOUR, 0, false}, {0, 0, true});
}

TEST(a_restart_hides_no_wrong_clock_that_was_seen)
{
    CHECK_PERIODS({0, 0, true}, {0, 20, true}, {0, HOUR, true});
    CHECK_PERIODS({0, 0, true}, {-HOUR, 0, false}, {0, 20, true});
    CHECK_PERIODS({0, 0, true}, {-HOUR, 20, false}, {0, 20, true});
    CHECK_PERIODS({0, 0, true}, {-HOUR, 20, false}, {-HOUR, 20, false}, {0, 0, true});
    CHECK_PERIODS({0, 0, true}, {HOUR, 20, false}, {0, 20, true});
    CHECK_PERIODS({0, 0, true}, {HOUR, 0, false}, {0, 0, true}, {0, 2 * HOUR, true});
}

TEST(a_small_correction_leaves_old_times_alone)
{
    struct revision_times times = {.markers = {0}};
    revision_times_record(&times, (struct clock_reading){.second = NOON}, 0, 1);
    revision_times_record(&times, (struct clock_reading){.second = NOON + HOUR}, 0, 2);
    revision_times_record(&times, (struct clock_reading){NOON + HOUR + 20, CLOCK_STEPPED, 10}, 0, 3);
    assert_int_equal(revision_at(&times, NOON + 5, 3), 2);
    assert_int_equal(revision_at(&times, NOON + HOUR + 5, 3), AMBIGUOUS);
    buffer_free(&times.markers);
}

TEST(segments_are_limited)
{
    struct revision_times times = {.markers = {0}};
    store_revision current = 1;
    for (; current <= REVISION_TIMES_SEGMENTS_MAX + 2; current++) {
        revision_times_record(&times, (struct clock_reading){NOON + current, CLOCK_RESTARTED, 0}, 0, current);
    }
    assert_int_equal(reach_of(&times, 0, current), NOON + 3);

    struct buffer more = {0};
    buffer_append_u64(&more, (uint64_t)-CLOCK_STEPPED);
    buffer_append_u64(&more, HOUR);
    assert_int_equal(revision_times_decode(&times, buffer_bytes(&more)), ERR_CORRUPT_FILE);
    revision_times_compact(&times, current);
    assert_int_equal(times.segment_count, 1);
    assert_int_equal(revision_times_decode(&times, buffer_bytes(&more)), ERR_OK);
    assert_int_equal(revision_times_decode(&times, buffer_bytes(&more)),
                     ERR_CORRUPT_FILE); /* a segment without markers */
    buffer_free(&more);
    buffer_free(&times.markers);
}

/* ---- a cluster ---- */

static time_ns wall_clock_of(struct harness *harness, member_id id, int64_t error_s)
{
    return replog_current(harness->members[id].replog)->now + (NOON + error_s) * TIME_NS_PER_S;
}

/* Sets the leader's clock, waits, and puts `count` keys at once. Returns the number of entries that this took. */
static raft_index put(struct harness *harness, int64_t error_s, uint32_t count)
{
    member_id leader = harness_leader(harness);
    const struct replog_current *current = replog_current(harness->members[leader].replog);
    raft_index before = current->applied;
    kv_set_clock(harness->members[leader].kv, wall_clock_of(harness, leader, error_s), current->now);
    harness_run(harness, 2 * TIME_NS_PER_S);
    for (uint32_t i = 0; i < count; i++) harness_put(harness, leader, i);
    harness_run(harness, 2 * HARNESS_ELECTION_TIMEOUT);
    return current->applied - before;
}

/* `expected` has a '+' for each revision from 2 on that has a time, and a '-' for the others. */
static void assert_trusted(struct harness *harness, member_id id, int64_t error_s, const char *expected)
{
    struct timeline timeline;
    char found[16] = "";
    kv_timeline(harness->members[id].kv, wall_clock_of(harness, id, error_s), &timeline);
    for (store_revision revision = 2; revision <= timeline.current; revision++) {
        found[revision - 2] = timeline_second_of(&timeline, revision) != REVISION_TIMES_UNKNOWN ? '+' : '-';
    }
    assert_string_equal(found, expected);
}

TEST(leaders_log_their_clock_once_a_second_and_when_it_changes)
{
    struct harness *harness = harness_new(&(struct harness_options){.count = 3, .seed = 7});
    member_id first = harness_elect(harness), follower = first % 3 + 1;
    assert_int_equal(put(harness, 0, 3), 4);
    assert_int_equal(put(harness, 0, 0), 0);
    assert_int_equal(put(harness, 1, 1), 2); /* too small to count as a clock step */
    assert_int_equal(put(harness, -HOUR, 1), 3);
    assert_trusted(harness, follower, 0, "++++-");
    assert_int_equal(put(harness, 0, 0), 1);
    assert_trusted(harness, first, 0, "++++-");

    /* The next leader knows that its predecessor's clock was behind only from what it observed as a follower. */
    put(harness, -HOUR, 1);
    harness_crash(harness, first, true);
    harness_run(harness, 5 * HARNESS_ELECTION_TIMEOUT);
    assert_int_equal(put(harness, 0, 1), 3);
    for (member_id id = 1; id <= 3; id++) {
        if (id != first) assert_trusted(harness, id, 0, "++++--+");
    }
    harness_free(harness);
}
