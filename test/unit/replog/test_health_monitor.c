/* Members that measure each other, and move leadership. test_health.c has the judgment by itself. */

#include "../harness/harness.h"
#include "../harness/requests.h"
#include "../unit.h"
#include "replog/core/health_statement.h"

#define MS TIME_NS_PER_MS
#define SECOND TIME_NS_PER_S
#define DELAY (200 * MS)

/* Returns three members that have forgotten their start. Member 1 leads. */
static struct harness *begin(void)
{
    struct harness *harness = harness_new(&(struct harness_options){.count = 3, .compares_health = true});
    member_id first = harness_elect(harness);
    if (first != 1) requests_transfer(harness, first, 1);
    harness_run(harness, 25 * SECOND);
    return harness;
}

static raft_term term_of(const struct harness *harness)
{
    return harness->members[harness_leader(harness)].status.raft.term;
}

static struct slow_members slow_members(const struct harness *harness, member_id observer)
{
    struct slow_members slow;
    replog_slow_members(harness->members[observer].replog, &slow);
    return slow;
}

static void fill_disk(struct harness *harness, member_id id)
{
    harness_step(harness, id, &(struct replog_event){.type = REPLOG_DISK_FULL, .full = true});
}

/* Writes for 12 s, while each sync takes this long on all members. */
static void write_slowly(struct harness *harness, time_ns sync_time)
{
    for (time_ns end = harness->now + 12 * SECOND; harness->now < end;) {
        for (member_id id = 1; id <= 3; id++) harness->members[id].disk_hangs = true;
        harness_put(harness, 1, 1);
        harness_run(harness, sync_time);
        for (member_id id = 1; id <= 3; id++) harness->members[id].disk_hangs = false;
        harness_stabilize(harness);
        assert_int_equal(slow_members(harness, 2).count, 0);
    }
}

TEST(the_first_member_to_finish_its_snapshot_is_not_slow)
{
    struct harness *harness = begin();
    for (member_id id = 2; id <= 3; id++) assert_int_equal(harness_snapshot_begin(harness, id), ERR_OK);
    write_slowly(harness, 150 * MS);
    requests_end(harness);
}

TEST(a_leader_does_not_lag_because_all_disks_write_snapshots)
{
    struct harness *harness = begin();
    for (member_id id = 1; id <= 3; id++) assert_int_equal(harness_snapshot_begin(harness, id), ERR_OK);
    write_slowly(harness, 1800 * MS);
    requests_end(harness);
}

/* ---- the successor ---- */

static void assert_member_3_succeeds_the_slow_leader(struct harness *harness)
{
    raft_term term = term_of(harness);
    harness->members[1].ping_delay = DELAY;
    harness_run(harness, 30 * SECOND);
    assert_int_equal(harness_leader(harness), 3);
    assert_int_equal(term_of(harness), term + 1);
}

TEST(followers_do_not_elect_a_member_whose_disk_is_full)
{
    struct harness *harness = begin();
    fill_disk(harness, 2);
    assert_member_3_succeeds_the_slow_leader(harness);
    requests_end(harness);
}

TEST(a_full_leader_does_not_hand_over_to_a_slow_member)
{
    struct harness *harness = begin();
    harness->members[2].ping_delay = DELAY;
    harness_run(harness, 5 * SECOND);
    raft_term term = term_of(harness);
    fill_disk(harness, 1);
    harness_run(harness, SECOND);
    assert_int_equal(harness_leader(harness), 3);
    assert_int_equal(term_of(harness), term + 1);
    requests_end(harness);
}

/* Only the leader and the witness have the last entry, so the witness wins the election. */
TEST(a_witness_does_not_hand_back_to_the_deposed_leader)
{
    struct harness *harness = harness_new(&(struct harness_options){.count = 3, .witness = 3, .compares_health = true});
    member_id slow = harness_elect(harness), other = requests_third(slow, 3);
    harness_run(harness, 10 * SECOND);
    raft_term term = term_of(harness);
    harness->members[slow].ping_delay = DELAY;
    harness_run(harness, 1200 * MS);
    harness->members[slow].cuts[other] = true;
    harness_put(harness, slow, 1);
    harness_run(harness, 2 * SECOND);
    assert_int_equal(harness_leader(harness), other);
    assert_int_equal(term_of(harness), term + 2);
    uint64_t put = harness_put(harness, other, 2);
    harness_run(harness, SECOND);
    assert_true(requests_done(harness, put));
    assert_int_equal(harness_request(harness, put)->error, ERR_OK);
    harness_heal(harness);
    requests_end(harness);
}

static member_id hand_over(struct harness *harness)
{
    harness_put(harness, 1, 1);
    harness_run(harness, 5 * SECOND);
    harness_step(harness, 1, &(struct replog_event){REPLOG_RAFT, .raft = {.type = RAFT_TRANSFER}});
    harness_stabilize(harness);
    return harness_leader(harness);
}

TEST(a_leader_that_stops_passes_over_a_slow_full_or_diverged_member)
{
    for (int fault = 0; fault < 3; fault++) {
        struct harness *harness = begin();
        if (fault == 0) harness->members[2].ping_delay = DELAY;
        if (fault == 1) fill_disk(harness, 2);
        if (fault == 2) harness_tamper(harness, 2, 1);
        assert_int_equal(hand_over(harness), 3);
        requests_end(harness);
    }
}

TEST(a_repeated_request_does_not_abandon_the_transfer_in_progress)
{
    struct harness *harness = begin();
    fill_disk(harness, 2);
    harness->members[3].disk_hangs = true;
    harness_put(harness, 1, 1);
    for (int i = 0; i < 2; i++) {
        harness_run(harness, 200 * MS);
        harness_step(harness, 1, &(struct replog_event){REPLOG_RAFT, .raft = {.type = RAFT_TRANSFER}});
    }
    harness->members[3].disk_hangs = false;
    harness_stabilize(harness);
    assert_int_equal(harness_leader(harness), 3);
    requests_end(harness);
}

TEST(a_slow_successor_is_better_than_one_that_can_not_write)
{
    struct harness *harness = begin();
    fill_disk(harness, 2);
    harness->members[3].ping_delay = DELAY;
    assert_int_equal(hand_over(harness), 3);
    requests_end(harness);
}

/* Checks what each member would tell the operator. */
static void assert_leader_stays(const struct harness *harness, member_id leader, enum health_hold hold)
{
    assert_int_equal(harness_leader(harness), leader);
    for (member_id id = 1; id <= 3; id++) {
        struct slow_members slow = slow_members(harness, id);
        uint32_t i = 0;
        while (i < slow.count && slow.items[i].id != leader) i++;
        assert_true(i < slow.count);
        assert_int_equal(slow.items[i].hold, hold);
    }
}

TEST(a_slow_leader_stays_if_the_others_are_full_or_diverged_and_the_log_says_so)
{
    struct harness *harness = begin();
    harness_tamper(harness, 2, 1);
    harness_put(harness, 1, 1);
    fill_disk(harness, 3);
    struct buffer trace = {0};
    harness->trace = &trace;
    harness->members[1].logger.base.level = LOGGER_LEVEL_INFO;
    harness->members[1].ping_delay = DELAY;
    harness_run(harness, 10 * SECOND);
    assert_leader_stays(harness, 1, HOLD_NO_SUCCESSOR);
    const char *line = strstr(buffer_string(&trace), "a slow leader stays");
    assert_non_null(line);
    assert_null(strstr(line + 1, "a slow leader stays"));

    harness->members[1].ping_delay = 0;
    harness_run(harness, 5 * SECOND);
    assert_leader_stays(harness, 1, HOLD_WELL_AGAIN);
    requests_end(harness);
    buffer_free(&trace);
}

TEST(a_slow_leader_stays_if_another_member_is_slow_too)
{
    struct harness *harness = begin();
    harness->members[2].disk_hangs = true;
    harness_put(harness, 1, 1);
    harness_run(harness, 3 * SECOND);
    harness->members[1].ping_delay = DELAY;
    harness_run(harness, 5 * SECOND);
    assert_leader_stays(harness, 1, HOLD_NO_QUORUM);
    harness->members[2].disk_hangs = false;
    requests_end(harness);
}

/* ---- futile moves ---- */

/* Whoever leads has slow links, for five minutes, and then until the next move. */
static void slow_down_each_leader(struct harness *harness)
{
    raft_term first = term_of(harness), before = first;
    for (time_ns end = harness->now + 300 * SECOND; harness->now < end || term_of(harness) == before;) {
        before = term_of(harness);
        for (member_id id = 1; id <= 3; id++)
            harness->members[id].ping_delay = id == harness_leader(harness) ? DELAY : 0;
        harness_run(harness, SECOND);
        if (harness->now == end) assert_leader_stays(harness, harness_leader(harness), HOLD_PAUSED);
    }
    assert_in_range(term_of(harness) - first, 5, 9);
    for (member_id id = 1; id <= 3; id++) harness->members[id].ping_delay = 0;
}

TEST(futile_moves_do_not_delay_the_reaction_to_another_cause)
{
    struct harness *harness = begin();
    slow_down_each_leader(harness);
    member_id leader = harness_leader(harness);
    harness->members[leader].disk_hangs = true;
    harness_put(harness, leader, 1);
    harness_run(harness, 10 * SECOND);
    assert_int_not_equal(harness_leader(harness), leader);
    harness->members[leader].disk_hangs = false;
    requests_end(harness);
}

TEST(futile_moves_are_forgotten_a_minute_after_their_fault)
{
    struct harness *harness = begin();
    slow_down_each_leader(harness);
    harness_run(harness, 60 * SECOND);
    member_id leader = harness_leader(harness);
    harness->members[leader].ping_delay = DELAY;
    harness_run(harness, 4 * SECOND);
    assert_int_not_equal(harness_leader(harness), leader);
    requests_end(harness);
}

/* ---- faults that come and go ---- */

/* Slows the links of the members from `first` to `last` for 0.9 s, once in each 4 s. */
static void run_bursts(struct harness *harness, member_id first, member_id last, int count)
{
    for (int i = 0; i < count; i++) {
        for (member_id id = first; id <= last; id++) harness->members[id].ping_delay = DELAY;
        harness_run(harness, 900 * MS);
        for (member_id id = first; id <= last; id++) harness->members[id].ping_delay = 0;
        harness_run(harness, 3100 * MS);
    }
}

TEST(a_leader_gives_way_at_its_third_burst_and_then_sheds_without_a_break)
{
    struct harness *harness = begin();
    raft_term term = term_of(harness);
    run_bursts(harness, 1, 1, 2);
    assert_int_equal(term_of(harness), term);
    for (int i = 0; i < 10; i++) {
        run_bursts(harness, 1, 1, 1);
        assert_int_equal(term_of(harness), term + 1);
        assert_true(replog_current(harness->members[1].replog)->sheds);
    }
    harness_run(harness, 20 * SECOND);
    assert_false(replog_current(harness->members[1].replog)->sheds);
    requests_end(harness);
}

TEST(bursts_on_all_members_change_nothing_and_do_not_hide_a_later_fault)
{
    struct harness *harness = begin();
    for (member_id i = 0; i < 20; i++) {
        run_bursts(harness, i < 10 ? 1 : 1 + i % 3, i < 10 ? 3 : 1 + i % 3, 1); /* together, and then in turn */
        assert_int_equal(slow_members(harness, 2).count, 0);
    }
    harness->members[1].ping_delay = DELAY;
    harness_run(harness, 3 * SECOND);
    assert_int_not_equal(harness_leader(harness), 1);
    requests_end(harness);
}

/* ---- priority ---- */

static struct harness *begin_with_preferred_leader(void)
{
    struct harness *harness = harness_new(&(struct harness_options){.count = 3, .compares_health = true});
    harness->members[1].config.priority = 100;
    harness_elect(harness);
    harness_run(harness, 25 * SECOND);
    assert_int_equal(harness_leader(harness), 1);
    return harness;
}

static void assert_priority_is_suspended(struct harness *harness)
{
    harness_run(harness, HARNESS_PRIORITY_PAUSE + 10 * SECOND);
    assert_in_range(harness_leader(harness), 2, 3);
}

TEST(priority_does_not_bring_back_a_leader_whose_network_was_slow)
{
    struct harness *harness = begin_with_preferred_leader();
    harness->members[1].ping_delay = DELAY;
    harness_run(harness, 5 * SECOND);
    harness->members[1].ping_delay = 0;
    assert_priority_is_suspended(harness);
    requests_end(harness);
}

TEST(priority_brings_back_a_leader_whose_disk_was_slow_only_after_ten_minutes)
{
    struct harness *harness = begin_with_preferred_leader();
    harness->members[1].disk_hangs = true;
    harness_put(harness, 1, 1);
    harness_run(harness, 5 * SECOND);
    harness->members[1].disk_hangs = false;
    assert_in_range(harness_leader(harness), 2, 3);

    raft_term term = term_of(harness);
    harness_run(harness, 10 * HARNESS_PRIORITY_PAUSE - 10 * SECOND);
    assert_int_equal(term_of(harness), term);
    harness_run(harness, 30 * SECOND);
    assert_int_equal(harness_leader(harness), 1);
    requests_end(harness);
}

TEST(a_leader_that_is_slow_again_during_its_wait_begins_the_same_wait_again)
{
    struct harness *harness = begin_with_preferred_leader();
    for (unsigned i = 0; i < 2; i++) {
        /* The second time, a transfer stands in for an election, which ignores priorities. */
        if (i > 0) requests_transfer(harness, harness_leader(harness), 1);
        harness->members[1].ping_delay = DELAY;
        harness_run(harness, 5 * SECOND);
        harness->members[1].ping_delay = 0;
        harness_run(harness, 9 * HARNESS_PRIORITY_PAUSE);
        assert_in_range(harness_leader(harness), 2, 3);
    }
    harness_run(harness, HARNESS_PRIORITY_PAUSE + 20 * SECOND);
    assert_int_equal(harness_leader(harness), 1);
    requests_end(harness);
}

TEST(priority_does_not_bring_back_a_leader_that_was_deposed_before_it_found_itself_slow)
{
    struct harness *harness = begin_with_preferred_leader();
    struct buffer report = {0};
    health_statement_encode(&(struct health_statement){.against = 1}, &report);
    for (member_id id = 2; id <= 3; id++) {
        harness_receive(harness,
                        &(struct peer_message){
                            .type = PEER_HEALTH, .from = id, .to = 1, .health = {.report = buffer_bytes(&report)}});
    }
    buffer_free(&report);

    /* A transfer stands in for their election. */
    harness_step(harness, 1, &(struct replog_event){REPLOG_RAFT, .raft = {.type = RAFT_TRANSFER, .target = 2}});
    harness_stabilize(harness);
    assert_int_equal(harness_leader(harness), 2);
    assert_int_equal(slow_members(harness, 1).count, 0);
    assert_priority_is_suspended(harness);
    requests_end(harness);
}
