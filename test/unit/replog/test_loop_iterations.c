/* Entries that need several loop iterations to apply, and members that are paused. */

#include "../harness/harness.h"
#include "../harness/requests.h"
#include "../unit.h"

static struct raft_status status_of(const struct harness *harness, member_id id)
{
    struct replog_status status = replog_status(harness->members[id].replog);
    return status.raft;
}

/* Runs until the leader has learned that its write is committed. The leader isn't flushed afterward. */
static void commit_on_leader(struct harness *harness, member_id leader, member_id follower)
{
    harness_flush(harness, leader);
    harness_complete_write(harness, leader, true);
    requests_deliver_first(harness, PEER_APPEND, leader, follower);
    harness_flush(harness, follower);
    harness_complete_write(harness, follower, true);
    harness_flush(harness, follower);
    requests_deliver_first(harness, PEER_APPEND_REPLY, follower, leader);
}

/* A put costs 16 key visits, so two of them fit into the budget of an iteration. */
TEST(test_many_entries_span_iterations)
{
    struct harness_options options = {.count = 3, .seed = 31, .apply_cost_max = 40};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    harness_stabilize(harness);
    harness_tick(harness, leader);
    uint64_t puts[5];
    for (uint32_t i = 0; i < 5; i++) puts[i] = harness_put(harness, leader, i);
    raft_index before = status_of(harness, leader).applied;
    commit_on_leader(harness, leader, follower);
    assert_int_equal(status_of(harness, leader).commit, before + 5);
    assert_int_equal(status_of(harness, leader).applied, before + 2);
    harness_flush(harness, leader);
    assert_int_equal(status_of(harness, leader).applied, before + 2);
    requests_assert_done(harness, puts[1], ERR_OK);
    assert_false(requests_done(harness, puts[2]));
    /* The next iteration follows at once, without an event. */
    assert_true(replog_deadline(harness->members[leader].replog) <= harness->now);
    harness_tick(harness, leader);
    assert_int_equal(status_of(harness, leader).applied, before + 4);
    harness_stabilize(harness);
    requests_assert_done(harness, puts[4], ERR_OK);
    requests_end(harness);
}

/* An entry that exceeds the budget of an iteration is applied only after its commit index was sent to the followers. */
TEST(test_a_heavy_entry_is_announced)
{
    struct harness_options options = {.count = 3, .seed = 32, .apply_cost_max = 1};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    harness_stabilize(harness);
    harness_tick(harness, leader);
    uint64_t put = harness_put(harness, leader, 1);
    raft_index before = status_of(harness, leader).applied;
    commit_on_leader(harness, leader, follower);
    harness_tick(harness, leader);
    assert_int_equal(status_of(harness, leader).applied, before);
    harness_flush(harness, leader);
    assert_int_equal(status_of(harness, leader).applied, before);
    requests_deliver_first(harness, PEER_APPEND, leader, follower);
    assert_int_equal(status_of(harness, follower).commit, before + 1);
    harness_tick(harness, leader);
    assert_int_equal(status_of(harness, leader).applied, before + 1);
    harness_flush(harness, leader);
    requests_assert_done(harness, put, ERR_OK);
    requests_end(harness);
}

/* All members were busy, or their host was suspended. The first one that resumes must not treat the others as dead. */
TEST(test_all_members_pause_together)
{
    for (int first = 0; first < 2; first++) {
        struct harness_options options = {.count = 3, .seed = 33};
        struct harness *harness = harness_new(&options);
        member_id leader = harness_elect(harness), follower = harness_follower(harness);
        harness_run(harness, HARNESS_ELECTION_TIMEOUT);
        raft_term term = status_of(harness, leader).term;
        harness->now += 3 * HARNESS_ELECTION_TIMEOUT;
        member_id one = first == 0 ? leader : follower;
        harness_tick(harness, one);
        harness_flush(harness, one);
        assert_int_equal(status_of(harness, one).leader, leader);
        harness->now += HARNESS_ELECTION_TIMEOUT / 2;
        harness_run(harness, 3 * HARNESS_ELECTION_TIMEOUT);
        assert_int_equal(harness_leader(harness), leader);
        assert_int_equal(status_of(harness, leader).term, term);
        requests_end(harness);
    }
}
