/* Leases when the leader changes: the remaining time that a new leader assumes, and the checkpoints in the log. */

#include "../unit.h"
#include "base/mem.h"
#include "kv/lessor.h"
#include "lease_steps.h"

#define MS TIME_NS_PER_MS
#define S TIME_NS_PER_S

/* Isolates the leader until the others have elected a new one. The old leader doesn't know that it was deposed. */
static member_id depose(struct harness *harness, member_id old)
{
    harness_isolate(harness, old);
    member_id heir = old % 3 + 1;
    for (int i = 0; harness_leader(harness) == old && i < 50; i++) {
        struct replog_event lost = {REPLOG_RAFT, .raft = {RAFT_PEER_LOST, .lost = {.peer = old, .crashed = true}}};
        harness_step(harness, heir, &lost);
        harness_step(harness, requests_third(old, heir), &lost);
        harness_run(harness, 15 * MS);
    }
    assert_int_not_equal(harness_leader(harness), old);
    assert_int_equal(harness->members[old].status.raft.role, RAFT_LEADER);
    return harness_leader(harness);
}

/* ---- leader changes ---- */

/* A deposed leader can neither renew a lease nor revoke it. */
TEST(test_deposed_leader)
{
    struct harness *harness = lease_harness(3);
    member_id old = harness_elect(harness);
    lease_grant(harness, old, 1, 2);
    lease_grant(harness, old, 2, 2);
    lease_put(harness, old, 1, 1);
    lease_put(harness, old, 2, 2);
    harness_run(harness, 1900 * MS);
    uint64_t early = harness_renew(harness, old, 1);
    harness_flush(harness, old); /* its barrier is in progress, and is lost */
    member_id leader = depose(harness, old);
    uint64_t late = harness_renew(harness, old, 1), time = harness_time(harness, old, 1);
    harness_run(harness, 300 * MS);
    assert_false(requests_done(harness, early) || requests_done(harness, late) || requests_done(harness, time));
    /* By the old leader's clock, both leases have expired. Its revokes are never committed. */
    assert_int_equal(harness->members[old].status.raft.role, RAFT_LEADER);
    assert_true(lease_last_index(harness, old) > harness->members[old].status.raft.commit);
    assert_non_null(lease_at(harness, old, 2));
    assert_true(lease_is_there(harness, 1) && lease_is_there(harness, 2));
    lease_await(harness, harness_renew(harness, leader, 2), ERR_OK);
    harness_heal(harness);
    harness_run(harness, 1700 * MS);
    assert_true(lease_is_there(harness, 2));
    /* The old leader forwards the requests, or reports a timeout if that was too late. */
    uint64_t numbers[] = {early, late, time};
    for (int i = 0; i < 3; i++) {
        assert_true(requests_done(harness, numbers[i]));
        enum error error = harness_request(harness, numbers[i])->error;
        assert_true(error == ERR_OK || error == ERR_TIMEOUT);
    }
    harness_run(harness, 6 * S);
    assert_false(lease_is_there(harness, 1) || lease_is_there(harness, 2));
    assert_int_equal(harness->expired, 2);
    requests_end(harness);
}

/* A deposed leader forwards its pending requests to the new leader. */
TEST(test_forwarded_by_a_deposed_leader)
{
    struct harness *harness = lease_harness(3);
    member_id old = harness_elect(harness), next = old % 3 + 1;
    lease_keep_leadership(harness, next % 3 + 1);
    lease_grant(harness, old, 1, 2);
    lease_grant(harness, old, 2, 20);
    /* The first lease expires, and can't be revoked. */
    lease_set_disk_full(harness, old, true);
    harness_run(harness, 2100 * MS);
    uint64_t waits_for_revoke = harness_renew(harness, old, 1);
    harness_stabilize(harness);
    assert_false(requests_done(harness, waits_for_revoke));
    uint64_t waits_for_barrier = harness_renew(harness, old, 2);
    harness_flush(harness, old);
    harness_drop_all(harness, PEER_APPEND, old, 0);
    requests_transfer(harness, old, next);
    requests_assert_done(harness, waits_for_revoke, ERR_OK);
    requests_assert_done(harness, waits_for_barrier, ERR_OK);
    assert_true(lease_is_there(harness, 1));
    requests_end(harness);
}

TEST(test_deposed_leader_for_good)
{
    struct harness *harness = lease_harness(3);
    member_id old = harness_elect(harness);
    lease_grant(harness, old, 1, 2);
    harness_isolate(harness, old);
    uint64_t renewal = harness_renew(harness, old, 1);
    harness_run(harness, 10 * S);
    requests_assert_done(harness, renewal, ERR_NO_LEADER);
    assert_non_null(lease_at(harness, old, 1));
    assert_false(lease_is_there(harness, 1));
    uint64_t late = harness_renew(harness, old, 1);
    harness_heal(harness);
    harness_run(harness, 1900 * MS);
    assert_null(lease_at(harness, old, 1));
    requests_assert_done(harness, late, ERR_LEASE_NOT_FOUND);
    requests_end(harness);
}

/* A new leader gives each lease its full TTL plus one election timeout, counted from when it may serve
   (kv/lessor.h). */
TEST(test_new_leader_extends)
{
    struct harness *harness = lease_harness(3);
    member_id leader = harness_elect(harness);
    lease_grant(harness, leader, 1, 5);
    harness_run(harness, 4 * S);
    member_id next = leader % 3 + 1;
    requests_transfer(harness, leader, next);
    time_ns since = harness->now;
    int64_t left = lease_await(harness, harness_time(harness, leader, 1), ERR_OK)->ttl_s;
    assert_in_range(left, 5, 6);
    harness_run(harness, 5 * S + HARNESS_ELECTION_TIMEOUT - 50 * MS);
    assert_true(lease_is_there(harness, 1));
    harness_run(harness, 100 * MS);
    assert_false(lease_is_there(harness, 1));
    assert_true(harness->now - since < 7 * S);
    struct kv_status status = kv_status(harness->members[next].kv);
    assert_int_equal(status.leases_expired, 1);
    requests_end(harness);
}

TEST(test_revoke_lost_with_its_leader)
{
    struct harness *harness = lease_harness(3);
    member_id leader = harness_elect(harness);
    lease_grant(harness, leader, 1, 2);
    harness_run(harness, 1990 * MS);
    raft_index before = lease_last_index(harness, leader);
    harness_isolate(harness, leader);
    harness_run(harness, 50 * MS);
    assert_int_equal(lease_last_index(harness, leader), before + 1);
    harness_crash(harness, leader, true);
    harness_run(harness, 3 * S);
    assert_int_not_equal(harness_leader(harness), 0);
    assert_true(lease_is_there(harness, 1));
    harness_run(harness, 3 * S);
    assert_false(lease_is_there(harness, 1));
    harness_heal(harness);
    harness_start(harness, leader);
    harness_run(harness, 1 * S);
    requests_end(harness);
}

/* A leader that was partitioned and replaced can't revoke a lease that the new leader has renewed. */
TEST(test_pause)
{
    struct harness *harness = lease_harness(3);
    member_id leader = harness_elect(harness);
    lease_grant(harness, leader, 1, 4);
    harness_run(harness, 3 * S);
    /* The leader is partitioned until another one is elected, and then reconnects. */
    harness_isolate(harness, leader);
    harness_run(harness, 4 * S);
    member_id next = harness_leader(harness);
    assert_int_not_equal(next, leader);
    lease_await(harness, harness_renew(harness, next, 1), ERR_OK);
    struct replog_event wake = {.type = REPLOG_TICK};
    harness_step(harness, leader, &wake);
    harness_heal(harness);
    harness_run(harness, 1 * S);
    assert_true(lease_is_there(harness, 1));
    harness_run(harness, 4 * S);
    assert_false(lease_is_there(harness, 1));
    requests_end(harness);
}

TEST(test_a_pause_of_all_members_extends_leases_by_its_length)
{
    for (uint32_t count = 1; count <= 3; count += 2) {
        struct harness *harness = lease_harness(count);
        lease_grant(harness, harness_elect(harness), 1, 10);
        for (int i = 0; i < 2; i++) {
            harness_run(harness, 3 * S);
            harness->now += 60 * S;
        }
        harness_run(harness, 3 * S);
        assert_true(lease_is_there(harness, 1));
        harness_run(harness, S + S / 2);
        assert_false(lease_is_there(harness, 1));
        requests_end(harness);
    }
}

TEST(test_all_restart)
{
    struct harness *harness = lease_harness(3);
    member_id leader = harness_elect(harness);
    lease_grant(harness, leader, 1, 5);
    lease_put(harness, leader, 1, 1);
    harness_run(harness, 4 * S);
    for (member_id id = 1; id <= 3; id++) harness_crash(harness, id, true);
    leader = harness_elect(harness);
    harness_run(harness, 5 * S);
    assert_true(lease_is_there(harness, 1));
    harness_run(harness, 2 * S);
    assert_false(lease_is_there(harness, 1));
    requests_end(harness);
}

/* The new leader got the leases from a snapshot. */
TEST(test_after_a_snapshot)
{
    struct harness *harness = lease_harness(3);
    member_id leader = harness_elect(harness), behind = harness_follower(harness);
    harness_crash(harness, behind, true);
    lease_grant(harness, leader, 1, 5);
    lease_grant(harness, leader, 2, 160);
    lease_put(harness, leader, 1, 1);
    harness_run(harness, 3 * S);
    lease_await(harness, harness_renew(harness, leader, 1), ERR_OK);
    harness_run(harness, 20 * S); /* the first lease expires, and the second one is checkpointed */
    assert_false(lease_is_there(harness, 1));
    int64_t remaining = lease_at(harness, leader, 2)->remaining_s;
    assert_in_range(remaining, 130, 145);
    assert_int_equal(harness_snapshot_begin(harness, leader), ERR_OK);
    while (!harness_snapshot_step(harness, leader)) continue;
    harness_start(harness, behind);
    harness_run(harness, 1 * S);
    assert_int_equal(harness->members[behind].snapshots_installed, 1);
    assert_int_equal(lease_at(harness, behind, 2)->remaining_s, remaining);
    requests_transfer(harness, leader, behind);
    int64_t left = lease_await(harness, harness_time(harness, leader, 2), ERR_OK)->ttl_s;
    assert_in_range(left, remaining, remaining + 1);
    harness_run(harness, (remaining + 2) * S);
    assert_false(lease_is_there(harness, 2));
    requests_end(harness);
}

/* ---- the remaining time in the log ---- */

TEST(test_remaining_time_survives)
{
    struct harness *harness = lease_harness(3);
    member_id leader = harness_elect(harness);
    lease_grant(harness, leader, 1, 80);
    for (int i = 1; i <= 3; i++) {
        harness_run(harness, 20 * S);
        leader = harness_leader(harness);
        harness_crash(harness, leader, true);
        harness_run(harness, 3 * S);
        member_id next = harness_leader(harness);
        assert_int_not_equal(next, 0);
        int64_t left = lease_await(harness, harness_time(harness, next, 1), ERR_OK)->ttl_s;
        /* Each leader change adds at most an eighth of the TTL, the time without a leader, and an election timeout. */
        assert_in_range(left, 80 - 23 * i, 80 - 23 * i + (10 + 3 + 1) * i);
        harness_start(harness, leader);
        harness_run(harness, 500 * MS);
    }
    harness_run(harness, 50 * S);
    assert_false(lease_is_there(harness, 1));
    requests_end(harness);
}

/* No leader stays long enough for the usual interval of checkpoints. */
TEST(test_leases_end_under_leaders_that_come_and_go)
{
    static const int64_t ttls[] = {5, 20, 60};
    static const time_ns reigns[] = {3 * S, 4 * S, 6 * S, 9 * S};
    for (size_t i = 0; i < ARRAY_COUNT(ttls) * ARRAY_COUNT(reigns); i++) {
        int64_t ttl_s = ttls[i % ARRAY_COUNT(ttls)];
        time_ns reign = reigns[i / ARRAY_COUNT(ttls)];
        struct harness *harness = lease_harness(3);
        lease_grant(harness, harness_elect(harness), 1, ttl_s);
        time_ns granted = harness->now;
        while (lease_is_there(harness, 1) && harness->now < granted + 10 * ttl_s * S) {
            member_id leader = harness_leader(harness);
            harness_move_leader(harness, leader, leader % 3 + 1);
            harness_run(harness, reign);
        }
        assert_false(lease_is_there(harness, 1));
        /* The harness checks that the lease doesn't expire early. The last leader must stay for the remaining time and
           the election timeout. */
        assert_in_range(harness->now - granted, ttl_s * S, 2 * ttl_s * S + 2 * reign);
        requests_end(harness);
    }
}

/* The checkpoint in the log has little time left. The renewal must reset it before being acknowledged. */
TEST(test_renewal_of_a_checkpointed_lease)
{
    struct harness *harness = lease_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    lease_grant(harness, leader, 1, 40);
    harness_run(harness, 30 * S);
    assert_in_range(lease_at(harness, leader, 1)->remaining_s, 8, 16);
    raft_index before = lease_last_index(harness, leader);
    uint64_t renewals[] = {harness_renew(harness, leader, 1), harness_renew(harness, follower, 1)};
    harness_flush_all(harness);
    /* The responses to the barrier arrive, but nothing can be committed, because no write completes. */
    for (int i = 0; i < 20; i++) {
        while (harness->network_count > 0) harness_deliver(harness, 0);
        harness_flush_all(harness);
    }
    assert_int_equal(lease_last_index(harness, leader), before + 1); /* one reset for both renewals */
    assert_false(requests_done(harness, renewals[0]) || requests_done(harness, renewals[1]));
    uint64_t third = harness_renew(harness, leader, 1); /* waits for the same reset */
    for (int i = 0; i < 20; i++) {
        harness_flush_all(harness);
        while (harness->network_count > 0) harness_deliver(harness, 0);
    }
    assert_int_equal(lease_last_index(harness, leader), before + 1);
    assert_false(requests_done(harness, third));
    lease_await(harness, renewals[0], ERR_OK);
    lease_await(harness, renewals[1], ERR_OK);
    lease_await(harness, third, ERR_OK);
    assert_int_equal(lease_at(harness, leader, 1)->remaining_s, 0);
    /* The leader crashes at once, and the next one gives the lease its full TTL. */
    harness_crash(harness, leader, true);
    harness_run(harness, 39 * S);
    assert_true(lease_is_there(harness, 1));
    harness_run(harness, 6 * S);
    assert_false(lease_is_there(harness, 1));
    harness_start(harness, leader);
    harness_run(harness, 1 * S);
    requests_end(harness);
}

/* Nothing can be proposed during a leadership transfer. The final leader responds. */
TEST(test_reset_during_a_leadership_transfer)
{
    struct harness *harness = lease_harness(3);
    member_id leader = harness_elect(harness), next = leader % 3 + 1;
    lease_grant(harness, leader, 1, 40);
    harness_run(harness, 30 * S);
    struct replog_event event = {REPLOG_RAFT, .raft = {RAFT_TRANSFER, .target = next}};
    harness_step(harness, leader, &event);
    harness_flush(harness, leader);
    assert_int_equal(harness_drop_all(harness, PEER_TIMEOUT_NOW, leader, next), 1);
    uint64_t renewals[] = {harness_renew(harness, leader, 1), harness_renew(harness, next, 1)};
    harness_stabilize(harness);
    assert_false(requests_done(harness, renewals[0]) || requests_done(harness, renewals[1]));
    harness_run(harness, 1300 * MS);
    requests_assert_done(harness, renewals[0], ERR_OK);
    requests_assert_done(harness, renewals[1], ERR_OK);
    assert_int_equal(lease_at(harness, leader, 1)->remaining_s, 0);
    requests_end(harness);
}

/* A renewal comes while a checkpoint is in progress. The leader treats the checkpoint as written. */
TEST(test_renewal_during_a_checkpoint)
{
    struct harness *harness = lease_harness(3);
    member_id leader = harness_elect(harness);
    lease_grant(harness, leader, 1, 40);
    harness_run(harness, 4500 * MS);
    raft_index before = lease_last_index(harness, leader);
    while (lease_last_index(harness, leader) == before) {
        harness->now += 100 * MS;
        for (member_id id = 1; id <= 3; id++) harness_tick(harness, id);
        harness_flush_all(harness);
        while (harness->network_count > 0) harness_deliver(harness, 0);
        harness_flush_all(harness);
        assert_string_equal(harness->violation, "");
    }
    assert_int_equal(lease_at(harness, leader, 1)->remaining_s, 0);
    uint64_t renewal = harness_renew(harness, leader, 1);
    harness_flush_all(harness);
    lease_await(harness, renewal, ERR_OK);
    assert_int_equal(lease_last_index(harness, leader), before + 2);
    assert_int_equal(lease_at(harness, leader, 1)->remaining_s, 0);
    harness_crash(harness, leader, true);
    harness_run(harness, 39 * S);
    assert_true(lease_is_there(harness, 1));
    harness_start(harness, leader);
    harness_run(harness, 6 * S);
    requests_end(harness);
}

/* If the holder renews in time, the log gets entries only once after each leader change. */
TEST(test_renewed_leases_stay_out_of_the_log)
{
    struct harness *harness = lease_harness(3);
    member_id leader = harness_elect(harness);
    lease_grant(harness, leader, 1, 30);
    uint32_t entries[2];
    for (int round = 0; round < 2; round++) {
        raft_index before = lease_last_index(harness, leader);
        for (int i = 0; i < 30; i++) {
            harness_run(harness, 10 * S);
            lease_await(harness, harness_renew(harness, leader, 1), ERR_OK);
        }
        entries[round] = (uint32_t)(lease_last_index(harness, leader) - before);
    }
    /* At first, the leader couldn't know that the lease would be renewed. */
    assert_in_range(entries[0], 1, 6);
    assert_int_equal(entries[1], 0);
    requests_end(harness);
}
