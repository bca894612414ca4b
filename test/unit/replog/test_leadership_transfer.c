/* Transferring the leadership to a chosen member, away from a full disk, and to a higher priority. */

#include "../harness/harness.h"
#include "../harness/requests.h"
#include "../unit.h"

TEST(test_moves)
{
    struct harness_options options = {.count = 3, .seed = 21};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness), target = harness_follower(harness);
    uint64_t not_by_a_follower = harness_move_leader(harness, target, leader);
    harness_flush_all(harness);
    requests_assert_done(harness, not_by_a_follower, ERR_NO_LEADER);
    uint64_t to_itself = harness_move_leader(harness, leader, leader);
    harness_flush_all(harness);
    requests_assert_done(harness, to_itself, ERR_OK);

    uint64_t moved = harness_move_leader(harness, leader, target);
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    requests_assert_done(harness, moved, ERR_OK);
    assert_int_equal(harness_leader(harness), target);
    requests_end(harness);
}

/* The target can't be reached. The leader stays, and reports a timeout. */
TEST(test_unreachable_target)
{
    struct harness_options options = {.count = 3, .seed = 22};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness), target = harness_follower(harness);
    harness_isolate(harness, target);
    uint64_t moved = harness_move_leader(harness, leader, target);
    uint64_t second = harness_move_leader(harness, leader, requests_third(leader, target));
    harness_flush_all(harness);
    requests_assert_done(harness, second, ERR_OVERLOADED);
    assert_false(requests_done(harness, moved));
    harness_run(harness, harness->members[leader].config.request_timeout + HARNESS_HEARTBEAT);
    requests_assert_done(harness, moved, ERR_TIMEOUT);
    assert_int_equal(harness_leader(harness), leader);
    uint64_t put = harness_put(harness, leader, 1);
    harness_stabilize(harness);
    requests_assert_done(harness, put, ERR_OK);
    /* Once the target is known to be unreachable, a transfer to it is rejected at once, and delays nothing. */
    uint64_t rejected = harness_move_leader(harness, leader, target);
    harness_flush_all(harness);
    requests_assert_done(harness, rejected, ERR_NOT_READY);
    harness_heal(harness);
    requests_end(harness);
}

static void set_full(struct harness *harness, member_id id, bool full)
{
    struct replog_event event = {.type = REPLOG_DISK_FULL, .full = full};
    harness_step(harness, id, &event);
}

static void put_on_each(struct harness *harness, enum error expected)
{
    for (member_id id = 1; id <= harness->options.count; id++) {
        uint64_t put = harness_put(harness, id, 1);
        harness_stabilize(harness);
        requests_assert_done(harness, put, expected);
    }
}

/* The leadership moves to a member that can write, and stays if no member can. */
TEST(test_away_from_a_full_disk)
{
    struct harness_options options = {.count = 3, .seed = 23};
    struct harness *harness = harness_new(&options);
    member_id first = harness_elect(harness);
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    set_full(harness, first, true);
    harness_run(harness, 2 * HARNESS_HEARTBEAT);
    member_id second = harness_leader(harness), third = requests_third(first, second);
    assert_int_not_equal(second, first);
    put_on_each(harness, ERR_OK);

    /* A single member with free space is no quorum. */
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    raft_term term = harness->members[second].status.raft.term;
    set_full(harness, second, true);
    harness_run(harness, 30 * HARNESS_ELECTION_TIMEOUT);
    assert_int_equal(harness_leader(harness), second);
    assert_int_equal(harness->members[second].status.raft.term, term);
    put_on_each(harness, ERR_NO_SPACE);

    set_full(harness, first, false);
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    assert_int_not_equal(harness_leader(harness), second);
    put_on_each(harness, ERR_OK);

    /* If members have free space only from time to time, the leadership must not move constantly. */
    term = harness->members[third].status.raft.term;
    for (int i = 0; i < 100; i++) {
        for (member_id id = 1; id <= 3; id++) set_full(harness, id, id == harness_leader(harness));
        harness_run(harness, HARNESS_ELECTION_TIMEOUT / 2);
    }
    assert_in_range(harness->members[third].status.raft.term, term + 1, term + 3 * 11);
    requests_end(harness);
}

/* A follower with a full log couldn't apply the writes that it forwards, and so couldn't respond to them. */
TEST(test_a_full_follower_forwards_while_it_can)
{
    struct harness_options options = {.count = 3, .seed = 24};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness), full = harness_follower(harness);
    set_full(harness, full, true);
    put_on_each(harness, ERR_OK);
    harness_put(harness, leader, 2);
    harness_flush(harness, leader);
    requests_deliver_first(harness, PEER_APPEND, leader, full);
    harness_flush(harness, full); /* its write waits for free space */
    harness->now += HARNESS_ELECTION_TIMEOUT;
    uint64_t rejected = harness_put(harness, full, 3);
    harness_flush(harness, full);
    requests_assert_done(harness, rejected, ERR_NO_SPACE);
    harness_run(harness, 5 * HARNESS_ELECTION_TIMEOUT);
    put_on_each(harness, ERR_OK);
    requests_end(harness);
}

/* ---- priorities ---- */

#define SECOND TIME_NS_PER_S
#define MINUTE HARNESS_PRIORITY_PAUSE
#define STEADY_TIME (5 * SECOND)

struct ranked {
    struct harness *harness;
    member_id first, high, low; /* the first leader, which has no priority, and the two others */
};

static void restart_with(struct harness *harness, member_id id, uint32_t priority)
{
    harness_crash(harness, id, true);
    harness->members[id].config.priority = priority;
    harness_start(harness, id);
}

static struct ranked begin_ranked(struct harness_options options, uint32_t high, uint32_t low)
{
    options.count = 3;
    struct ranked ranked = {.harness = harness_new(&options)};
    for (member_id id = 1; id <= 3; id++) ranked.harness->members[id].config.steady_time = STEADY_TIME;
    ranked.first = harness_elect(ranked.harness);
    ranked.high = harness_follower(ranked.harness);
    ranked.low = requests_third(ranked.first, ranked.high);
    restart_with(ranked.harness, ranked.high, high);
    restart_with(ranked.harness, ranked.low, low);
    return ranked;
}

/* Checks that the member is the leader, and that no election occurs for this duration. */
static void assert_keeps_leading(struct harness *harness, member_id id, time_ns duration)
{
    assert_int_equal(harness_leader(harness), id);
    raft_term term = harness->members[id].status.raft.term;
    harness_run(harness, duration);
    assert_int_equal(harness_leader(harness), id);
    assert_int_equal(harness->members[id].status.raft.term, term);
}

static void assert_leads_within(struct harness *harness, member_id id, time_ns duration)
{
    for (time_ns end = harness->now + duration; harness_leader(harness) != id && harness->now < end;) {
        harness_run(harness, HARNESS_HEARTBEAT);
    }
    assert_int_equal(harness_leader(harness), id);
}

TEST(test_the_highest_priority_leads_and_no_write_is_rejected)
{
    struct ranked ranked = begin_ranked((struct harness_options){.seed = 25}, 100, 50);
    struct harness *harness = ranked.harness;
    assert_keeps_leading(harness, ranked.first, STEADY_TIME - SECOND); /* the others have just connected */
    /* At each tick, all members have writes in flight, and more arrive before any message is delivered. */
    uint64_t first_put = harness_put(harness, ranked.first, 0), last_put = first_put;
    for (uint32_t round = 0; round < 30; round++) {
        harness->now += HARNESS_HEARTBEAT;
        for (member_id id = 1; id <= 3; id++) {
            harness_put(harness, id, round);
            harness_tick(harness, id);
            last_put = harness_put(harness, id, round);
        }
        harness_stabilize(harness);
    }
    assert_keeps_leading(harness, ranked.high, 3 * MINUTE);
    for (uint64_t put = first_put; put <= last_put; put++) requests_assert_done(harness, put, ERR_OK);
    requests_end(harness);
}

TEST(test_at_most_one_move_a_minute)
{
    struct ranked ranked = begin_ranked((struct harness_options){.seed = 26}, 0, 50);
    struct harness *harness = ranked.harness;
    assert_leads_within(harness, ranked.low, 2 * STEADY_TIME);
    restart_with(harness, ranked.high, 100);
    assert_keeps_leading(harness, ranked.low, MINUTE - SECOND);
    assert_leads_within(harness, ranked.high, 2 * SECOND);
    restart_with(harness, ranked.first, 100); /* an equal priority is no reason to move */
    assert_keeps_leading(harness, ranked.high, 3 * MINUTE);
    requests_end(harness);
}

TEST(test_no_move_to_a_member_in_trouble)
{
    struct ranked ranked = begin_ranked((struct harness_options){.seed = 27}, 100, 0);
    struct harness *harness = ranked.harness;
    set_full(harness, ranked.high, true);
    assert_keeps_leading(harness, ranked.first, MINUTE);

    set_full(harness, ranked.high, false);
    harness->members[ranked.high].disk_hangs = true; /* it falls behind */
    harness_put(harness, ranked.first, 1);
    assert_keeps_leading(harness, ranked.first, MINUTE);

    harness->members[ranked.high].disk_hangs = false;
    for (int i = 0; i < 20; i++) {
        harness_disconnect(harness, ranked.first, ranked.high);
        harness_connect(harness, ranked.first, ranked.high);
        assert_keeps_leading(harness, ranked.first, STEADY_TIME - SECOND);
    }

    /* A wiped member stays recovering until it has received the terms of all others. */
    harness_crash(harness, ranked.high, true);
    harness_disk_wipe(harness, ranked.high);
    harness->members[ranked.high].cuts[ranked.low] = harness->members[ranked.low].cuts[ranked.high] = true;
    harness_start(harness, ranked.high);
    assert_keeps_leading(harness, ranked.first, MINUTE);
    assert_true(harness->members[ranked.high].status.raft.recovering);

    /* No transfer was attempted. Otherwise the member would now back off for minutes. */
    harness_heal(harness);
    assert_leads_within(harness, ranked.high, 2 * STEADY_TIME);
    requests_end(harness);
}

TEST(test_no_move_to_a_diverged_member)
{
    struct ranked ranked = begin_ranked((struct harness_options){.seed = 28}, 100, 50);
    struct harness *harness = ranked.harness;
    harness_tamper(harness, ranked.high, 1);
    harness_put(harness, ranked.first, 1);
    assert_leads_within(harness, ranked.low, 2 * STEADY_TIME);
    assert_true(harness->members[ranked.high].status.diverged);
    assert_keeps_leading(harness, ranked.low, 3 * MINUTE);
    requests_end(harness);
}

TEST(test_an_operators_move_holds_for_ten_minutes)
{
    struct ranked ranked = begin_ranked((struct harness_options){.seed = 29}, 100, 0);
    struct harness *harness = ranked.harness;
    assert_leads_within(harness, ranked.high, 2 * STEADY_TIME);
    harness_move_leader(harness, ranked.high, ranked.low);
    assert_leads_within(harness, ranked.low, SECOND);
    assert_keeps_leading(harness, ranked.low, 10 * MINUTE);
    assert_leads_within(harness, ranked.high, 2 * STEADY_TIME);
    assert_keeps_leading(harness, ranked.high, 2 * MINUTE);

    /* A restart ends the maintenance for which the operator moved the leader. */
    harness_move_leader(harness, ranked.high, ranked.low);
    assert_leads_within(harness, ranked.low, SECOND);
    restart_with(harness, ranked.high, 100);
    assert_leads_within(harness, ranked.high, MINUTE + SECOND);
    requests_end(harness);
}

/* Writes until the leader, whose disk is stalled, has transferred leadership. */
static void outrun_disk(struct harness *harness, member_id leader)
{
    harness->members[leader].disk_hangs = true;
    for (uint32_t i = 0; i < 100 && harness_leader(harness) == leader; i++) {
        harness_put(harness, leader, i % HARNESS_KEYS);
        harness_run(harness, HARNESS_HEARTBEAT);
    }
    harness->members[leader].disk_hangs = false;
}

/* The disk is slow only while its member leads. */
TEST(test_a_bad_disk_gets_leadership_back_ever_later)
{
    struct harness_options options = {.seed = 30, .value_bytes = 1000, .unapplied_bytes_max = 20000};
    struct ranked ranked = begin_ranked(options, 100, 0);
    struct harness *harness = ranked.harness;
    assert_leads_within(harness, ranked.high, 2 * STEADY_TIME);
    harness_run(harness, SECOND);
    outrun_disk(harness, ranked.high);
    harness_run(harness, SECOND);
    assert_int_not_equal(harness_leader(harness), ranked.high);
    assert_keeps_leading(harness, harness_leader(harness), 10 * MINUTE - SECOND);
    assert_leads_within(harness, ranked.high, 2 * STEADY_TIME);

    set_full(harness, ranked.high, true);
    harness_run(harness, SECOND);
    set_full(harness, ranked.high, false);
    assert_int_not_equal(harness_leader(harness), ranked.high);
    assert_keeps_leading(harness, harness_leader(harness), 20 * MINUTE - SECOND);
    assert_leads_within(harness, ranked.high, 2 * STEADY_TIME);
    requests_end(harness);
}

/* Runs, and drops each message that would transfer leadership to the member. Returns their number. */
static uint32_t lose_handovers(struct harness *harness, member_id leader, member_id to, time_ns duration)
{
    uint32_t lost = 0;
    for (time_ns end = harness->now + duration; harness->now < end;) {
        harness->now += HARNESS_HEARTBEAT;
        harness_tick(harness, leader);
        harness_flush(harness, leader);
        lost += harness_drop_all(harness, PEER_TIMEOUT_NOW, leader, to);
        harness_stabilize(harness);
    }
    return lost;
}

TEST(test_a_failing_handover_is_tried_ever_less_often)
{
    struct ranked ranked = begin_ranked((struct harness_options){.seed = 31}, 100, 0);
    struct harness *harness = ranked.harness;
    assert_int_equal(lose_handovers(harness, ranked.first, ranked.high, 13 * MINUTE), 3); /* at minute 0, 2 and 6 */
    put_on_each(harness, ERR_OK);
    assert_leads_within(harness, ranked.high, 2 * MINUTE);
    requests_end(harness);

    /* Meanwhile, the member with the next highest priority becomes the leader. */
    ranked = begin_ranked((struct harness_options){.seed = 32}, 100, 50);
    assert_int_equal(lose_handovers(ranked.harness, ranked.first, ranked.high, MINUTE), 1);
    assert_int_equal(harness_leader(ranked.harness), ranked.first);
    assert_leads_within(ranked.harness, ranked.low, 2 * STEADY_TIME);
    requests_end(ranked.harness);
}

TEST(test_no_move_to_a_learner)
{
    struct harness *harness = harness_new(&(struct harness_options){.count = 3, .learners = 1, .seed = 33});
    harness->members[3].config.priority = 100;
    harness->members[2].config.priority = 1;
    harness_elect(harness);
    assert_leads_within(harness, 2, 2 * SECOND);
    assert_keeps_leading(harness, 2, 3 * MINUTE);
    requests_end(harness);
}
