/* Leases under one leader: expiry, renewals, and requests that travel between members. */

#include "../quick.h"
#include "../unit.h"
#include "base/mem.h"
#include "kv/lessor.h"
#include "lease_steps.h"

#define MS TIME_NS_PER_MS
#define S TIME_NS_PER_S

TEST(test_ttl_min)
{
    assert_int_equal(lessor_ttl_min_s(1000 * MS), 2);
    assert_int_equal(lessor_ttl_min_s(1 * MS), 1);
    assert_int_equal(lessor_ttl_min_s(2000 * MS), 3);
    assert_int_equal(lessor_ttl_min_s(2001 * MS), 4);
}

/* ---- expiry ---- */

TEST(test_expiry)
{
    for (uint32_t count = 1; count <= 3; count += 2) {
        struct harness *harness = lease_harness(count);
        member_id leader = harness_elect(harness);
        lease_grant(harness, leader, 1, 3);
        lease_grant(harness, leader, 2, 5);
        lease_put(harness, leader, 0, 1);
        lease_put(harness, leader, 7, 1);
        lease_put(harness, leader, 3, 1);
        lease_put(harness, leader, 4, 2);
        lease_put(harness, leader, 5, 0);
        store_revision before = harness->revision;
        harness_run(harness, 2990 * MS);
        assert_true(lease_is_there(harness, 1));
        harness_run(harness, 20 * MS);
        assert_false(lease_is_there(harness, 1));
        /* All keys are deleted in one revision, which is the same on all members (the harness compares contents and
           revisions). */
        assert_int_equal(harness->revision, before + 1);
        harness_run(harness, 1980 * MS);
        assert_true(lease_is_there(harness, 2));
        harness_run(harness, 20 * MS);
        assert_false(lease_is_there(harness, 2));
        assert_int_equal(harness->expired, 2);
        harness_run(harness, 2 * HARNESS_HEARTBEAT);
        for (member_id id = 1; id <= count; id++) {
            struct kv_status status = kv_status(harness->members[id].kv);
            assert_int_equal(status.leases_expired, id == leader ? 2 : 0);
            assert_int_equal(store_key_count(kv_store(harness->members[id].kv)), 1);
        }
        requests_end(harness);
    }
}

/* While no lease is due, the lessor writes nothing to the log. */
TEST(test_quiet)
{
    struct harness *harness = lease_harness(1);
    harness_elect(harness);
    lease_grant(harness, 1, 1, 3600);
    raft_index before = lease_last_index(harness, 1);
    harness_run(harness, 59 * S);
    assert_int_equal(lease_last_index(harness, 1), before);
    requests_end(harness);
}

TEST(test_revoked_by_a_client)
{
    struct harness *harness = lease_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    lease_grant(harness, leader, 1, 2);
    lease_put(harness, follower, 1, 1);
    lease_await(harness, harness_revoke(harness, follower, 1), ERR_OK);
    assert_false(lease_is_there(harness, 1));
    lease_await(harness, harness_revoke(harness, leader, 1), ERR_LEASE_NOT_FOUND);
    /* A new lease with the same ID has its own deadline. */
    lease_grant(harness, leader, 1, 20);
    raft_index before = lease_last_index(harness, leader);
    harness_run(harness, 2500 * MS);
    assert_true(lease_is_there(harness, 1));
    assert_int_equal(lease_last_index(harness, leader), before);
    requests_end(harness);
}

TEST(test_leases_expire_and_are_renewed_on_a_full_disk)
{
    struct harness *harness = lease_harness(3);
    member_id leader = harness_elect(harness);
    lease_keep_leadership(harness, harness_follower(harness));
    lease_grant(harness, leader, 1, 40);
    lease_grant(harness, leader, 2, 80);
    harness_run(harness, 30 * S);
    assert_int_not_equal(lease_at(harness, leader, 2)->remaining_s, 0);

    harness_step(harness, leader, &(struct replog_event){.type = REPLOG_DISK_FULL, .full = true});
    lease_await(harness, harness_renew(harness, leader, 2), ERR_OK);
    harness_run(harness, 40 * S);
    assert_false(lease_is_there(harness, 1));
    assert_int_equal(lease_at(harness, leader, 2)->remaining_s, 0); /* no checkpoint has used up space */
    requests_end(harness);
}

TEST(test_exhausted_disk)
{
    struct harness *harness = lease_harness(3);
    member_id leader = harness_elect(harness);
    lease_keep_leadership(harness, harness_follower(harness));
    lease_grant(harness, leader, 1, 2);
    lease_grant(harness, leader, 2, 80);
    harness_run(harness, 1 * S);
    lease_set_disk_full(harness, leader, true);
    harness_run(harness, 29 * S);
    assert_true(lease_is_there(harness, 1));
    lease_set_disk_full(harness, leader, false);
    harness_run(harness, 1 * S);
    assert_false(lease_is_there(harness, 1));
    /* The remaining time of the other lease is in the log now, so a renewal has to reset it. */
    assert_int_not_equal(lease_at(harness, leader, 2)->remaining_s, 0);
    lease_set_disk_full(harness, leader, true);
    lease_await(harness, harness_renew(harness, leader, 2), ERR_NO_SPACE);
    lease_set_disk_full(harness, leader, false);
    lease_await(harness, harness_renew(harness, leader, 2), ERR_OK);
    assert_int_equal(lease_at(harness, leader, 2)->remaining_s, 0);
    requests_end(harness);
}

/* ---- renewals and times ---- */

TEST(test_renewal)
{
    struct harness *harness = lease_harness(3);
    member_id leader = harness_elect(harness);
    lease_grant(harness, leader, 1, 3);
    lease_put(harness, leader, 1, 1);
    raft_index before = lease_last_index(harness, leader);
    for (int i = 0; i < 20; i++) {
        harness_run(harness, 1 * S);
        /* Renews through each member in turn. */
        const struct harness_request *response =
            lease_await(harness, harness_renew(harness, 1 + (member_id)i % 3, 1), ERR_OK);
        assert_int_equal(response->ttl_s, 3);
        assert_int_equal(response->granted_ttl_s, 3);
        assert_int_equal(response->revision, harness->revision);
    }
    assert_int_equal(lease_last_index(harness, leader), before); /* renewals write nothing to the log */
    assert_true(lease_is_there(harness, 1));
    harness_run(harness, 3010 * MS);
    assert_false(lease_is_there(harness, 1));
    for (member_id id = 1; id <= 3; id++) {
        const struct harness_request *response =
            lease_await(harness, harness_renew(harness, id, 1), ERR_LEASE_NOT_FOUND);
        assert_int_equal(response->ttl_s, 0);
    }
    requests_end(harness);
}

TEST(test_time)
{
    struct harness *harness = lease_harness(3);
    member_id leader = harness_elect(harness);
    lease_grant(harness, leader, 1, 9);
    for (int passed = 0; passed < 9; passed++) {
        for (member_id id = 1; id <= 3; id++) {
            const struct harness_request *response = lease_await(harness, harness_time(harness, id, 1), ERR_OK);
            assert_int_equal(response->ttl_s, 9 - passed);
            assert_int_equal(response->granted_ttl_s, 9);
        }
        harness_run(harness, 1 * MS);
        assert_int_equal(lease_await(harness, harness_time(harness, leader, 1), ERR_OK)->ttl_s,
                         8 - passed); /* rounded */
        harness_run(harness, 999 * MS);
    }
    harness_run(harness, 1 * MS);
    assert_false(lease_is_there(harness, 1));
    for (member_id id = 1; id <= 3; id++) lease_await(harness, harness_time(harness, id, 1), ERR_LEASE_NOT_FOUND);
    requests_end(harness);
}

/* A follower responds only when it has applied as much as the leader had, so that the lease's keys can be read
   there. */
TEST(test_follower_responds_when_applied)
{
    struct harness *harness = lease_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    lease_grant(harness, leader, 1, 30);
    uint64_t written = harness_put_leased(harness, leader, 5, 1);
    harness_flush(harness, leader);
    struct harness_frame held = harness_take(harness, harness_find(harness, PEER_APPEND, leader, follower));
    harness_stabilize(harness);
    requests_assert_done(harness, written, ERR_OK);
    uint64_t time = harness_time(harness, follower, 1);
    harness_stabilize(harness);
    assert_false(requests_done(harness, time));
    assert_int_equal(lease_at(harness, follower, 1)->key_count, 0);
    harness_add(harness, &held);
    harness_run(harness, 2 * HARNESS_HEARTBEAT);
    requests_assert_done(harness, time, ERR_OK);
    assert_int_equal(lease_at(harness, follower, 1)->key_count, 1);
    requests_end(harness);
}

/* A renewal is acknowledged only after a quorum has confirmed the leader since the request arrived. */
TEST(test_renewal_waits_for_a_quorum)
{
    struct harness *harness = lease_harness(3);
    member_id leader = harness_elect(harness);
    lease_grant(harness, leader, 1, 30);
    uint64_t renewal = harness_renew(harness, leader, 1), time = harness_time(harness, leader, 1);
    harness_flush(harness, leader);
    assert_false(requests_done(harness, renewal) || requests_done(harness, time));
    assert_true(harness_drop_all(harness, PEER_APPEND, leader, 0) > 0);
    harness_stabilize(harness);
    assert_false(requests_done(harness, renewal) || requests_done(harness, time));
    harness_run(harness, 2 * HARNESS_HEARTBEAT);
    requests_assert_done(harness, renewal, ERR_OK);
    requests_assert_done(harness, time, ERR_OK);
    requests_end(harness);
}

/* The lease's deadline passes while the renewal waits for confirmation. The renewal came in time. */
TEST(test_renewal_just_before_the_deadline)
{
    struct harness *harness = lease_harness(3);
    member_id leader = harness_elect(harness);
    lease_grant(harness, leader, 1, 2);
    harness_run(harness, 1990 * MS);
    uint64_t renewal = harness_renew(harness, leader, 1);
    harness_flush(harness, leader);
    harness_drop_all(harness, PEER_APPEND, leader, 0);
    harness_run(harness, 200 * MS);
    requests_assert_done(harness, renewal, ERR_OK);
    assert_true(lease_is_there(harness, 1));
    requests_end(harness);
}

TEST(test_renewal_of_an_expired_lease)
{
    struct harness *harness = lease_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    lease_grant(harness, leader, 1, 2);
    lease_put(harness, leader, 1, 1);
    harness_run(harness, 1950 * MS);
    harness_isolate(harness, leader);
    harness_run(harness, 100 * MS);
    assert_true(lease_is_there(harness, 1));
    uint64_t here = harness_renew(harness, leader, 1), left = harness_time(harness, leader, 1);
    harness_run(harness, 50 * MS);
    assert_false(requests_done(harness, here));
    harness_heal(harness);
    uint64_t there = harness_renew(harness, follower, 1);
    /* The barrier completes before the followers have written the entries that are to be committed. */
    for (int i = 0; i < 200 && !requests_done(harness, left); i++) {
        for (member_id id = 1; id <= 3; id++) {
            uint32_t waiting = harness->network_count;
            for (uint32_t j = 0; j < waiting && harness->network_count > 0; j++) harness_deliver(harness, 0);
            harness_flush_all(harness);
        }
        harness->now += 10 * MS;
        for (member_id id = 1; id <= 3; id++) harness_tick(harness, id);
        harness_flush_all(harness);
    }
    requests_assert_done(harness, left, ERR_OK);
    assert_int_equal(harness_request(harness, left)->ttl_s, 0);
    assert_false(requests_done(harness, here) || requests_done(harness, there));
    assert_true(lease_is_there(harness, 1));
    harness_run(harness, 500 * MS);
    requests_assert_done(harness, here, ERR_LEASE_NOT_FOUND);
    requests_assert_done(harness, there, ERR_LEASE_NOT_FOUND);
    assert_false(lease_is_there(harness, 1));
    requests_end(harness);
}

TEST(test_too_many)
{
    struct harness_options options = {.count = 3, .seed = 11, .requests_max = 4};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness);
    lease_grant(harness, leader, 1, 100);
    for (member_id id = 1; id <= 3; id++) {
        uint64_t numbers[7];
        for (int i = 0; i < 7; i++) {
            numbers[i] = i % 2 == 0 ? harness_renew(harness, id, 1) : harness_time(harness, id, 1);
        }
        for (int i = 4; i < 7; i++) lease_await(harness, numbers[i], ERR_OVERLOADED);
        for (int i = 0; i < 4; i++) lease_await(harness, numbers[i], ERR_OK);
        lease_await(harness, harness_renew(harness, id, 1), ERR_OK);
    }
    requests_end(harness);
}

/* ---- forwarding to the leader ---- */

TEST(test_no_leader)
{
    struct harness *harness = lease_harness(3);
    harness_start(harness, 1);
    uint64_t early = harness_time(harness, 1, 1);
    harness_run(harness, 2100 * MS);
    requests_assert_done(harness, early, ERR_NO_LEADER);
    uint64_t renewal = harness_renew(harness, 1, 1), time = harness_time(harness, 1, 1);
    harness_stabilize(harness);
    assert_false(requests_done(harness, renewal) || requests_done(harness, time));
    harness_elect(harness);
    harness_run(harness, 2 * HARNESS_HEARTBEAT);
    requests_assert_done(harness, renewal, ERR_LEASE_NOT_FOUND);
    requests_assert_done(harness, time, ERR_LEASE_NOT_FOUND);
    requests_end(harness);
}

TEST(test_lost_in_transit)
{
    for (int variant = 0; variant < 2; variant++) {
        struct harness *harness = lease_harness(3);
        member_id leader = harness_elect(harness), follower = harness_follower(harness);
        lease_grant(harness, leader, 1, 10);
        uint64_t renewal = harness_renew(harness, follower, 1), later = 0;
        harness_flush(harness, follower);
        if (variant == 0) {
            /* The message is lost, but the connection stays. The sender can't notice this, and reports a timeout. */
            assert_int_equal(harness_drop_all(harness, PEER_MACHINE_REQUEST, follower, leader), 1);
            harness_run(harness, 1490 * MS);
            assert_false(requests_done(harness, renewal));
            harness_run(harness, 20 * MS);
            requests_assert_done(harness, renewal, ERR_TIMEOUT);
        } else {
            harness_disconnect(harness, follower, leader);
            harness_stabilize(harness);
            later = harness_time(harness, follower, 1); /* the connection is down at this point */
            harness_run(harness, 100 * MS);
            assert_false(requests_done(harness, renewal));
            harness_connect(harness, follower, leader);
            lease_await(harness, renewal, ERR_OK);
            lease_await(harness, later, ERR_OK);
        }
        requests_end(harness);
    }
}

TEST(test_late_and_repeated_responses)
{
    struct harness_options options = {.count = 3, .seed = 3, .duplicates = true};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    lease_grant(harness, leader, 1, 10);
    uint64_t renewal = harness_renew(harness, follower, 1);
    harness_flush(harness, follower);
    harness_duplicate(harness, harness_find(harness, PEER_MACHINE_REQUEST, follower, leader));
    lease_await(harness, renewal, ERR_OK); /* a second result would be a violation */
    uint64_t second = harness_renew(harness, follower, 1);
    struct peer_message strange = {.type = PEER_MACHINE_REPLY,
                                   .from = leader,
                                   .to = follower,
                                   .term = harness->members[leader].status.raft.term,
                                   .machine_reply = {.incarnation = 77, .sequence = 2, .values = {5}}};
    harness_receive(harness, &strange);
    assert_false(requests_done(harness, second));
    strange.machine_reply.incarnation = harness->members[follower].incarnation;
    strange.machine_reply.sequence = 9;
    harness_receive(harness, &strange);
    harness_flush(harness, follower);
    assert_false(requests_done(harness, second));
    assert_int_equal(lease_await(harness, second, ERR_OK)->ttl_s, 10);
    requests_end(harness);
}

/* The leader has crashed. The request waits for the next leader, and is sent to it. */
TEST(test_next_leader_responds)
{
    for (int variant = 0; variant < 2; variant++) {
        struct harness_options options = {.count = 3, .seed = 5, .request_timeout = 20 * S, .forward_timeout = 15 * S};
        struct harness *harness = harness_new(&options);
        member_id leader = harness_elect(harness), follower = harness_follower(harness);
        lease_grant(harness, leader, 1, 30);
        uint64_t renewal = harness_renew(harness, follower, 1);
        harness_flush(harness, follower);
        if (variant == 1) requests_deliver_first(harness, PEER_MACHINE_REQUEST, follower, leader);
        harness_crash(harness, leader, true);
        harness_run(harness, 5 * S);
        assert_int_not_equal(harness_leader(harness), 0);
        requests_assert_done(harness, renewal, ERR_OK);
        harness_start(harness, leader);
        requests_end(harness);
    }
}

TEST(test_rejected_by_a_follower)
{
    struct harness *harness = lease_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    lease_grant(harness, leader, 1, 30);
    uint64_t renewal = harness_renew(harness, follower, 1);
    harness_flush(harness, follower);
    struct harness_frame held = harness_take(harness, harness_find(harness, PEER_MACHINE_REQUEST, follower, leader));
    requests_transfer(harness, leader, requests_third(leader, follower));
    harness_add(harness, &held);
    requests_deliver_first(harness, PEER_MACHINE_REQUEST, follower, leader);
    harness_flush(harness, leader);
    uint32_t rejection = harness_find(harness, PEER_MACHINE_REPLY, leader, follower);
    assert_true(rejection < harness->network_count && harness->network[rejection].rejected);
    harness_run(harness, 2 * HARNESS_HEARTBEAT);
    requests_assert_done(harness, renewal, ERR_OK);
    requests_end(harness);
}

/* The receiver responds that it isn't the leader, and no other leader is known. The request is retried a little
   later. */
TEST(test_rejected_temporarily)
{
    struct harness *harness = lease_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    lease_grant(harness, leader, 1, 30);
    uint64_t renewal = harness_renew(harness, follower, 1);
    harness_flush(harness, follower);
    harness_drop_all(harness, PEER_MACHINE_REQUEST, follower, leader);
    struct peer_message rejection = {.type = PEER_MACHINE_REPLY,
                                     .from = leader,
                                     .to = follower,
                                     .machine_reply = {.incarnation = harness->members[follower].incarnation,
                                                       .sequence = 1,
                                                       .rejected = true,
                                                       .error = ERR_NO_LEADER}};
    harness_receive(harness, &rejection);
    harness_stabilize(harness);
    assert_false(requests_done(harness, renewal));
    harness_run(harness, HARNESS_HEARTBEAT + 10 * MS);
    requests_assert_done(harness, renewal, ERR_OK);
    /* Any other rejection is final. */
    uint64_t second = harness_renew(harness, follower, 1);
    harness_flush(harness, follower);
    harness_drop_all(harness, PEER_MACHINE_REQUEST, follower, leader);
    rejection.machine_reply.sequence = 2;
    rejection.machine_reply.error = ERR_NO_SPACE;
    harness_receive(harness, &rejection);
    lease_await(harness, second, ERR_NO_SPACE);
    requests_end(harness);
}

/* ---- at random ---- */

/* The harness checks that no lease expires early, and that the responses are correct. */
static void random_run(uint64_t seed)
{
    struct harness_options options = {.count = 3, .seed = seed, .make_snapshots = true, .snapshot_log_bytes_min = 3000};
    struct harness *harness = harness_new(&options);
    harness_elect(harness);
    struct random random;
    random_seed(&random, seed);
    member_id down = 0;
    for (int i = 0; i < 600; i++) {
        member_id id = 1 + random_below(&random, 3);
        if (id == down) id = id % 3 + 1;
        uint64_t lease = 1 + random_below(&random, 6);
        switch (random_below(&random, 10)) {
        case 0:
            /* Two pending grants with the same ID would confuse the harness. */
            if (!lease_is_there(harness, lease)) harness_grant(harness, id, lease, random_between(&random, 2, 40));
            harness_run(harness, 100 * MS);
            break;
        case 1:
            harness_put_leased(harness, id, (uint32_t)random_below(&random, 8),
                               lease_is_there(harness, lease) ? lease : 0);
            break;
        case 2:
        case 3:
        case 4:
            harness_renew(harness, id, lease);
            break;
        case 5:
            harness_time(harness, id, lease);
            break;
        case 6:
            /* Revokes only this lease, because a late revoke may hit a later lease with the same ID. */
            if (lease == 6 && random_chance(&random, 400)) harness_revoke(harness, id, lease);
            break;
        case 7:
            if (!random_chance(&random, 150)) break;
            if (down != 0) {
                harness_start(harness, down);
                down = 0;
            } else {
                down = random_chance(&random, 700) ? harness_leader(harness) : id;
                if (down != 0) harness_crash(harness, down, random_chance(&random, 500));
            }
            break;
        case 8:
            if (random_chance(&random, 100) && down == 0) harness_isolate(harness, id);
            if (random_chance(&random, 200)) harness_heal(harness);
            break;
        default:
            harness_run(harness, (time_ns)random_below(&random, 1500) * MS);
            break;
        }
        assert_string_equal(harness->violation, "");
    }
    harness_start_all(harness);
    harness_heal(harness);
    harness_run(harness, 5 * S);
    assert_int_equal(harness->open_reads + harness->open_writes, 0);
    /* Every lease expires eventually. */
    harness_run(harness, 60 * S);
    for (uint64_t lease = 1; lease <= HARNESS_LEASES; lease++) assert_false(lease_is_there(harness, lease));
    requests_end(harness);
}

TEST(test_random)
{
    for (uint64_t seed = 1; seed <= 30; seed += quick_step(5)) random_run(seed);
}

/* An attacker who knows the seed could choose keys that collide. Also, no ID may be used twice. */
TEST(test_new_ids_do_not_reveal_the_seed)
{
    struct harness_options options = {.count = 1, .seed = 1}, others = {.count = 1, .seed = 2};
    struct harness *one = harness_new(&options), *other = harness_new(&others);
    harness_start_all(one);
    harness_start_all(other);
    const struct kv *kv = one->members[1].kv;
    uint64_t id = kv_new_lease_id(kv, 1);
    assert_true(id == kv_new_lease_id(other->members[1].kv, 1));
    assert_true(id != kv_new_lease_id(kv, 2));
    for (uint64_t count = 0; count < 20; count++) {
        assert_true(kv_new_lease_id(kv, count) >= 1000000000000000000 && kv_new_lease_id(kv, count) <= INT64_MAX);
    }
    harness_crash(one, 1, true);
    harness_start(one, 1);
    kv = one->members[1].kv;
    for (uint64_t count = 0; count < 3; count++) assert_true(id != kv_new_lease_id(kv, count));
    harness_free(one);
    harness_free(other);
}
