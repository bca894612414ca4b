/* Members whose disk is slower than those of the others, and followers that lag. */

#include "../harness/harness.h"
#include "../harness/requests.h"
#include "../unit.h"

static struct raft_status status_of(const struct harness *harness, member_id id)
{
    struct replog_status status = replog_status(harness->members[id].replog);
    return status.raft;
}

static void put_and_run(struct harness *harness, member_id id, time_ns duration, enum error expected)
{
    uint64_t put = harness_put(harness, id, 1);
    harness_run(harness, duration);
    requests_assert_done(harness, put, expected);
}

/* The others commit without the leader's disk. One of them becomes the leader before unwritten entries use too much of
   the old leader's memory. */
TEST(test_away_from_a_disk_that_hangs)
{
    struct harness_options options = {
        .count = 3, .release = 6, .seed = 71, .value_bytes = 1000, .unapplied_bytes_max = 20000};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness);
    harness->members[leader].disk_hangs = true;
    for (int i = 0; i < 5; i++) put_and_run(harness, leader, HARNESS_ELECTION_TIMEOUT, ERR_OK);
    assert_int_equal(harness_leader(harness), leader);
    for (int i = 0; i < 10; i++) put_and_run(harness, leader, HARNESS_ELECTION_TIMEOUT, ERR_OK);
    assert_int_not_equal(harness_leader(harness), leader);
    for (member_id id = 1; id <= 3; id++) put_and_run(harness, id, HARNESS_HEARTBEAT, ERR_OK);
    harness->members[leader].disk_hangs = false;
    requests_end(harness);
}

/* The leader stays, because the others have no quorum with free space. Entries that it hasn't written stay in memory,
   so their size is limited. */
TEST(test_what_is_not_durable_is_limited)
{
    struct harness_options options = {.count = 3, .seed = 73, .value_bytes = 1000, .unapplied_bytes_max = 20000};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness);
    harness_step(harness, harness_follower(harness), &(struct replog_event){.type = REPLOG_DISK_FULL, .full = true});
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    harness->members[leader].disk_hangs = true;
    for (int i = 0; i < 18; i++) put_and_run(harness, leader, HARNESS_HEARTBEAT, ERR_OK);
    for (int i = 0; i < 3; i++) harness_put(harness, leader, 1);
    put_and_run(harness, leader, HARNESS_HEARTBEAT, ERR_OVERLOADED);
    assert_true(status_of(harness, leader).undurable_bytes < 25000);
    harness->members[leader].disk_hangs = false;
    harness_stabilize(harness);
    assert_int_equal(status_of(harness, leader).undurable_bytes, 0);
    put_and_run(harness, leader, HARNESS_HEARTBEAT, ERR_OK);
    requests_end(harness);
}

/* Whenever a write of this member completes, the others have already committed newer entries. */
TEST(test_a_slow_disk_gets_its_snapshot)
{
    struct harness_options options = {
        .count = 3, .seed = 74, .value_bytes = 1000, .make_snapshots = true, .snapshot_log_bytes_min = 20000};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness);
    harness->members[leader].disk_hangs = true;
    for (int i = 0; i < 100; i++) {
        harness_put(harness, leader, 1);
        harness_flush(harness, leader); /* this begins the write */
        harness_put(harness, leader, 2);
        harness_stabilize(harness);
        harness_complete_write(harness, leader, true);
    }
    assert_true(harness->members[leader].snapshots_made > 0);

    /* If the disk hangs while a snapshot is due, requests don't wait for it. */
    for (int i = 0; i < 50; i++) put_and_run(harness, leader, HARNESS_ELECTION_TIMEOUT + HARNESS_HEARTBEAT, ERR_OK);
    harness->members[leader].disk_hangs = false;
    requests_end(harness);
}

/* A follower that receives the log faster than it applies it must not fill its memory with it. */
TEST(test_what_waits_to_be_applied_is_limited)
{
    struct harness_options options = {.count = 3,
                                      .seed = 75,
                                      .value_bytes = 1000,
                                      .apply_cost_max = 40,
                                      .append_bytes_max = 5000,
                                      .inflight_bytes_max = 10000,
                                      .unapplied_bytes_max = 20000,
                                      .manual_ticks = true};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    harness_isolate(harness, follower);
    for (uint32_t i = 0; i < 200; i++) put_and_run(harness, leader, HARNESS_HEARTBEAT, ERR_OK);
    harness_heal(harness);
    raft_index last = status_of(harness, leader).last_index;
    uint64_t most = 0;
    while (status_of(harness, follower).applied < last) {
        harness_stabilize(harness);
        harness_tick(harness, follower);
        uint64_t bytes = status_of(harness, follower).unapplied_bytes;
        if (bytes > most) most = bytes;
    }
    assert_in_range(most, 20000, 40000);
    requests_end(harness);
}

/* The leader can't read its log for a follower, perhaps because it has too many open files. The leader has no snapshot
   yet, so the follower can only wait for the log. */
TEST(test_the_log_is_read_again)
{
    struct harness_options options = {.count = 3, .seed = 76, .value_bytes = 1000, .cache_bytes_max = 1000};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    harness_isolate(harness, follower);
    for (int i = 0; i < 50; i++) put_and_run(harness, leader, HARNESS_HEARTBEAT, ERR_OK);
    harness_heal(harness);
    while (!harness_complete_log_read(harness, leader, true)) {
        harness_flush_all(harness);
        while (harness->network_count > 0) harness_deliver(harness, 0);
    }
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    assert_int_equal(status_of(harness, follower).applied, status_of(harness, leader).last_index);
    requests_end(harness);
}

/* The survivor must win the vote of the witness, which doesn't campaign. */
TEST(a_long_stall_does_not_postpone_the_next_election_as_long)
{
    struct harness *harness = harness_new(&(struct harness_options){.count = 3, .witness = 3, .seed = 77});
    member_id leader = harness_elect(harness), survivor = requests_third(leader, 3);
    harness->members[survivor].disk_hangs = true;
    harness_crash(harness, leader, true);
    harness_run(harness, 60 * HARNESS_ELECTION_TIMEOUT);
    assert_int_equal(status_of(harness, survivor).role, RAFT_CANDIDATE);

    harness_disconnect(harness, survivor, 3); /* the request for the vote is lost */
    harness->members[survivor].disk_hangs = false;
    harness_stabilize(harness);
    harness_connect(harness, survivor, 3);
    harness_run(harness, 11 * HARNESS_ELECTION_TIMEOUT);
    assert_int_equal(harness_leader(harness), survivor);
    requests_end(harness);
}

/* A leader serves no read before it has committed an entry, and keeps each read barrier until then. */
TEST(read_barriers_do_not_pile_up_while_a_new_leader_commits_nothing)
{
    struct harness *harness = harness_new(&(struct harness_options){.count = 3, .seed = 78});
    member_id old = harness_elect(harness), leader = harness_follower(harness);
    for (member_id id = 1; id <= 3; id++) harness->members[id].disk_hangs = true;
    harness_move_leader(harness, old, leader);
    for (member_id i = 0; i < 12; i++) {
        harness_stabilize(harness);
        harness_complete_save(harness, 1 + i % 3, true);
    }
    for (int i = 0; i < 2000; i++) {
        harness_read(harness, old, 1);
        harness_run(harness, 10 * TIME_NS_PER_MS);
    }
    assert_int_equal(harness_leader(harness), leader);
    assert_false(status_of(harness, leader).may_serve);
    assert_in_range(harness->members[old].status.read_rounds, 16, 70);

    uint64_t read = harness_read(harness, old, 1);
    for (member_id id = 1; id <= 3; id++) harness->members[id].disk_hangs = false;
    harness_run(harness, 20 * TIME_NS_PER_MS);
    requests_assert_done(harness, read, ERR_OK);
    requests_end(harness);
}
