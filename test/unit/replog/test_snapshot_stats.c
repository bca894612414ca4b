/* The snapshot store: its statistics of the transfers to and from each peer. */
#include "transfer_fixture.h"

static struct snapshot_stats stats_of(const struct node *node)
{
    struct snapshot_stats stats;
    snapshot_store_get_stats(node->handler, &stats);
    return stats;
}

static void assert_transfers(struct snapshot_transfers transfers, member_id peer, bool is_in_flight,
                             uint64_t failure_count, uint64_t success_count)
{
    assert_int_equal(transfers.peer, peer);
    assert_int_equal(transfers.is_in_flight, is_in_flight);
    assert_int_equal(transfers.failure_count, failure_count);
    assert_int_equal(transfers.successes.count, success_count);
}

static void deliver_first_chunk(void)
{
    snapshot_store_send(a.handler, FOLLOWER, TERM);
    disk_fixture_run(&a.disk_fixture);
    assert_true(deliver_one(&a, &b));
}

TEST(test_stats_follow_an_interrupted_transfer)
{
    start_both(1);
    make(&a, 50, 300 * KIB);
    deliver_first_chunk();
    assert_transfers(stats_of(&a).sent[0], FOLLOWER, true, 0, 0);
    assert_transfers(stats_of(&b).received[0], LEADER, true, 0, 0);

    snapshot_store_peer_lost(a.handler, FOLLOWER);
    snapshot_store_peer_lost(b.handler, LEADER);
    assert_transfers(stats_of(&a).sent[0], FOLLOWER, false, 1, 0);
    assert_transfers(stats_of(&b).received[0], LEADER, false, 1, 0);

    /* The second attempt lasts from second 10 to second 12. */
    a.now = b.now = 10 * TIME_NS_PER_S;
    deliver_first_chunk();
    a.now = b.now = 12 * TIME_NS_PER_S;
    assert_false(stats_of(&b).is_installing);
    for (unsigned i = 0; i < 10; i++) {
        disk_fixture_run(&b.disk_fixture);
        deliver_one(&b, &a);
        disk_fixture_run(&a.disk_fixture);
        deliver_one(&a, &b);
    }
    assert_true(stats_of(&b).is_installing);
    assert_transfers(stats_of(&b).received[0], LEADER, false, 1, 1);

    run_both();
    assert_false(stats_of(&b).is_installing);
    assert_transfers(stats_of(&a).sent[0], FOLLOWER, false, 1, 1);
    assert_true(stats_of(&a).all_sent.sum_seconds == 2 && stats_of(&b).all_received.sum_seconds == 2);
    free_both();
}

/* Over time, a cluster can have any number of members. */
TEST(test_stats_forget_the_peer_that_was_idle_longest)
{
    start_both(1);
    make(&a, 50, 1000);
    snapshot_store_send(a.handler, FOLLOWER, TERM);
    for (member_id peer = 101; peer <= 100 + MEMBERS_MAX; peer++) {
        a.now++;
        snapshot_store_send(a.handler, peer, TERM);
        disk_fixture_run(&a.disk_fixture);
        snapshot_store_peer_lost(a.handler, peer);
    }
    assert_transfers(stats_of(&a).sent[0], FOLLOWER, true, 0, 0);
    assert_transfers(stats_of(&a).sent[1], 100 + MEMBERS_MAX, false, 1, 0);
    assert_transfers(stats_of(&a).sent[2], 102, false, 1, 0);
    free_both();
}
