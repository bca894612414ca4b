/* Linearizable reads: several reads share one barrier, and are served when this member has applied its index. */

#include "../harness/requests.h"
#include "../unit.h"
#include "base/mem.h"

#define MS TIME_NS_PER_MS

static struct harness *new_harness(uint32_t count)
{
    struct harness_options options = {.count = count, .seed = 11};
    return harness_new(&options);
}

/* Checks that the read returned the value of request `writer`. 0 means no value. */
static void assert_saw(const struct harness *harness, uint64_t number, uint64_t writer)
{
    requests_assert_done(harness, number, ERR_OK);
    assert_int_equal(harness_request(harness, number)->value, writer);
}

TEST(test_alone)
{
    struct harness *harness = new_harness(1);
    harness_elect(harness);
    uint64_t before = harness_read(harness, 1, 0);
    harness_flush(harness, 1);
    assert_saw(harness, before, 0);
    uint64_t put = harness_put(harness, 1, 0), early = harness_read(harness, 1, 0);
    harness_stabilize(harness);
    requests_assert_done(harness, early, ERR_OK); /* sent during the write, so it may see it or not */
    uint64_t after = harness_read(harness, 1, 0);
    harness_stabilize(harness);
    assert_saw(harness, after, put);
    requests_end(harness);
}

/* A read on any member returns all writes that were acknowledged before it began, without any time passing. */
TEST(test_sees_what_was_acknowledged)
{
    struct harness *harness = new_harness(5);
    harness_elect(harness);
    time_ns now = harness->now;
    for (member_id writer = 1; writer <= 5; writer++) {
        uint64_t put = harness_put(harness, writer, 4), reads[5];
        harness_stabilize(harness);
        requests_assert_done(harness, put, ERR_OK);
        for (member_id id = 1; id <= 5; id++) reads[id - 1] = harness_read(harness, id, 4);
        harness_stabilize(harness);
        for (int i = 0; i < 5; i++) assert_saw(harness, reads[i], put);
        uint64_t erase = harness_delete(harness, writer, 4);
        harness_stabilize(harness);
        requests_assert_done(harness, erase, ERR_OK);
        for (member_id id = 1; id <= 5; id++) reads[id - 1] = harness_read(harness, id, 4);
        harness_stabilize(harness);
        for (int i = 0; i < 5; i++) assert_saw(harness, reads[i], 0);
    }
    assert_int_equal(harness->now, now);
    requests_end(harness);
}

/* A follower that hasn't applied enough entries delays the response. */
TEST(test_follower_waits_until_applied)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    uint64_t put = harness_put(harness, leader, 4);
    harness_flush(harness, leader);
    uint32_t append = harness_find(harness, PEER_APPEND, leader, follower);
    struct harness_frame held = harness_take(harness, append);
    harness_stabilize(harness);
    requests_assert_done(harness, put, ERR_OK);
    uint64_t read = harness_read(harness, follower, 4);
    harness_stabilize(harness);
    assert_false(requests_done(harness, read));
    harness_add(harness, &held);
    harness_run(harness, 2 * HARNESS_HEARTBEAT);
    assert_saw(harness, read, put);
    requests_end(harness);
}

TEST(test_leader_waits_for_a_quorum)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    uint64_t read = harness_read(harness, leader, 4);
    harness_flush(harness, leader);
    assert_false(requests_done(harness, read));
    assert_int_equal(harness_drop_all(harness, PEER_APPEND, leader, requests_third(leader, follower)), 1);
    requests_deliver_first(harness, PEER_APPEND, leader, follower);
    harness_flush(harness, follower);
    assert_false(requests_done(harness, read));
    requests_deliver_first(harness, PEER_APPEND_REPLY, follower, leader);
    harness_flush(harness, leader);
    assert_saw(harness, read, 0);
    requests_end(harness);
}

TEST(test_one_barrier_for_many)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    for (int side = 0; side < 2; side++) {
        member_id id = side == 0 ? leader : follower;
        struct replog_status before, after;
        before = replog_status(harness->members[id].replog);
        uint64_t first = 0, last = 0;
        for (int i = 0; i < 500; i++) {
            last = harness_read(harness, id, 1);
            if (first == 0) first = last;
        }
        harness_stabilize(harness);
        for (uint64_t number = first; number <= last; number++) assert_saw(harness, number, 0);
        after = replog_status(harness->members[id].replog);
        assert_int_equal(after.reads - before.reads, 500);
        assert_int_equal(after.read_rounds - before.read_rounds, 1);
    }
    requests_end(harness);
}

/* Lets the follower begin a barrier. Takes the leader's reply out of the network, and returns it. */
static struct harness_frame hold_barrier_reply(struct harness *harness, member_id leader, member_id follower)
{
    harness_flush(harness, follower);
    requests_deliver_first(harness, PEER_READ, follower, leader);
    harness_flush(harness, leader);
    requests_deliver_first(harness, PEER_APPEND, leader, follower);
    harness_flush(harness, follower);
    requests_deliver_first(harness, PEER_APPEND_REPLY, follower, leader);
    harness_flush(harness, leader);
    return harness_take(harness, harness_find(harness, PEER_READ_REPLY, leader, follower));
}

TEST(test_a_slow_barrier_does_not_hold_up_the_next)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    uint64_t first = harness_read(harness, follower, 1);
    struct harness_frame late = hold_barrier_reply(harness, leader, follower);

    uint64_t second = harness_read(harness, follower, 1);
    harness_stabilize(harness);
    assert_false(requests_done(harness, second));
    harness_run(harness, 11 * MS);
    assert_saw(harness, second, 0);
    assert_saw(harness, first, 0);
    harness_add(harness, &late);
    requests_end(harness);
}

TEST(test_the_first_of_two_barriers_serves_only_its_own_reads)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    uint64_t first = harness_read(harness, follower, 1);
    struct harness_frame reply = hold_barrier_reply(harness, leader, follower);
    harness_run(harness, 11 * MS);

    uint64_t second = harness_read(harness, follower, 1);
    harness_flush(harness, follower);
    struct harness_frame request = harness_take(harness, harness_find(harness, PEER_READ, follower, leader));
    harness_add(harness, &reply);
    harness_stabilize(harness);
    assert_saw(harness, first, 0);
    assert_false(requests_done(harness, second));

    harness_add(harness, &request);
    harness_stabilize(harness);
    assert_saw(harness, second, 0);
    requests_end(harness);
}

/* A barrier is never used for a read that arrived after the barrier began. */
TEST(test_later_reads_get_a_barrier_of_their_own)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness),
              other = requests_third(leader, follower);
    struct replog_status before, after;
    before = replog_status(harness->members[follower].replog);
    uint64_t first = harness_read(harness, follower, 1);
    harness_flush(harness, follower);
    requests_deliver_first(harness, PEER_READ, follower, leader);
    harness_flush(harness, leader);
    /* A write is acknowledged while the first barrier is in progress. The second read must see it, the first one
       needn't. */
    uint64_t put = harness_put(harness, leader, 1);
    harness_flush(harness, leader);
    harness_complete_write(harness, leader, true);
    while (harness_find(harness, PEER_APPEND, leader, other) < harness->network_count) {
        requests_deliver_first(harness, PEER_APPEND, leader, other);
    }
    harness_flush(harness, other);
    harness_complete_write(harness, other, true);
    harness_flush(harness, other);
    /* This also confirms the barrier's round. */
    while (harness_find(harness, PEER_APPEND_REPLY, other, leader) < harness->network_count) {
        requests_deliver_first(harness, PEER_APPEND_REPLY, other, leader);
    }
    harness_flush(harness, leader);
    requests_assert_done(harness, put, ERR_OK);
    uint64_t second = harness_read(harness, follower, 1);
    harness_flush(harness, follower);
    assert_int_equal(harness_find(harness, PEER_READ, follower, leader), harness->network_count);
    requests_deliver_first(harness, PEER_READ_REPLY, leader, follower);
    harness_flush(harness, follower);
    assert_saw(harness, first, 0);
    assert_false(requests_done(harness, second));
    harness_stabilize(harness);
    assert_saw(harness, second, put);
    after = replog_status(harness->members[follower].replog);
    assert_int_equal(after.read_rounds - before.read_rounds, 2);
    requests_end(harness);
}

/* ---- leader changes ---- */

TEST(test_waits_for_the_first_leader)
{
    struct harness *harness = new_harness(3);
    harness_start(harness, 1);
    uint64_t read = harness_read(harness, 1, 0);
    harness_run(harness, 500 * MS);
    assert_false(requests_done(harness, read));
    harness_elect(harness);
    harness_stabilize(harness);
    assert_saw(harness, read, 0);
    requests_end(harness);
}

TEST(test_no_leader_comes)
{
    struct harness *harness = new_harness(3);
    harness_start(harness, 1);
    uint64_t read = harness_read(harness, 1, 0);
    harness_run(harness, 2100 * MS);
    requests_assert_done(harness, read, ERR_NO_LEADER);
    assert_true(harness_request(harness, read)->responded_at <= harness_request(harness, read)->sent_at + 2000 * MS);
    requests_end(harness);
}

/* The leader is partitioned and doesn't know it, while the others continue. The old leader must not serve stale
   data. */
TEST(test_deposed_leader_serves_no_read)
{
    for (int early = 0; early < 2; early++) {
        struct harness *harness = new_harness(3);
        member_id old = harness_elect(harness);
        uint64_t first = harness_put(harness, old, 1), before = 0;
        harness_stabilize(harness);
        requests_assert_done(harness, first, ERR_OK);
        if (early) before = harness_read(harness, old, 1);
        if (early) harness_flush(harness, old); /* its barrier is in progress, and is lost */
        harness_isolate(harness, old);
        /* Makes sure that there is another leader before the old one steps down by itself. */
        member_id heir = old % 3 + 1;
        for (int i = 0; harness_leader(harness) == old && i < 50; i++) {
            struct replog_event lost = {REPLOG_RAFT, .raft = {RAFT_PEER_LOST, .lost = {.peer = old, .crashed = true}}};
            harness_step(harness, heir, &lost);
            harness_step(harness, requests_third(old, heir), &lost);
            harness_run(harness, 15 * MS);
        }
        member_id leader = harness_leader(harness);
        assert_int_not_equal(leader, old);
        assert_int_equal(harness->members[old].status.raft.role, RAFT_LEADER);
        uint64_t second = harness_put(harness, leader, 1);
        harness_stabilize(harness);
        requests_assert_done(harness, second, ERR_OK);
        uint64_t stale = harness_read(harness, old, 1), fresh = harness_read(harness, leader, 1);
        harness_stabilize(harness);
        assert_saw(harness, fresh, second);
        assert_false(requests_done(harness, stale));
        harness_heal(harness);
        harness_run(harness, 1000 * MS);
        /* When the old leader becomes a follower, it requests the read index from the new leader. */
        assert_saw(harness, stale, second);
        if (early) assert_saw(harness, before, second);
        requests_end(harness);
    }
}

TEST(test_deposed_leader_for_good)
{
    struct harness *harness = new_harness(3);
    member_id old = harness_elect(harness);
    harness_isolate(harness, old);
    uint64_t read = harness_read(harness, old, 1);
    harness_run(harness, 5000 * MS);
    assert_true(requests_done(harness, read));
    enum error error = harness_request(harness, read)->error;
    assert_true(error == ERR_NO_LEADER || error == ERR_TIMEOUT);
    uint64_t later = harness_read(harness, old, 1);
    harness_flush(harness, old);
    assert_false(requests_done(harness, later));
    harness_heal(harness);
    harness_run(harness, 1500 * MS);
    requests_assert_done(harness, later, ERR_OK);
    requests_end(harness);
}

/* The connection to the leader breaks, so the barrier is requested again over the next connection. */
TEST(test_failed_barrier_is_retried)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    uint64_t read = harness_read(harness, follower, 1);
    harness_flush(harness, follower);
    harness_disconnect(harness, follower, leader);
    harness_flush_all(harness);
    assert_false(requests_done(harness, read));
    harness_run(harness, 50 * MS);
    assert_false(requests_done(harness, read));
    uint64_t put = harness_put(harness, leader, 1);
    harness_stabilize(harness);
    requests_assert_done(harness, put, ERR_OK);
    harness_connect(harness, follower, leader);
    harness_run(harness, 2 * HARNESS_HEARTBEAT);
    assert_saw(harness, read, put);
    requests_end(harness);
}

TEST(test_leader_changes_under_a_barrier)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    uint64_t at_follower = harness_read(harness, follower, 1), at_leader = harness_read(harness, leader, 1);
    harness_flush_all(harness);
    harness_drop_all(harness, PEER_READ, follower, leader);
    harness_drop_all(harness, PEER_APPEND, leader, 0);
    struct replog_event event = {REPLOG_RAFT, .raft = {RAFT_TRANSFER, .target = requests_third(leader, follower)}};
    harness_step(harness, leader, &event);
    harness_run(harness, 100 * MS);
    assert_int_equal(harness_leader(harness), requests_third(leader, follower));
    /* Their barriers failed, so both members retried with the next leader. */
    requests_assert_done(harness, at_follower, ERR_OK);
    requests_assert_done(harness, at_leader, ERR_OK);
    requests_end(harness);
}

/* The new leader hasn't committed an entry of its own term, so it doesn't know the commit index yet. */
TEST(test_new_leader_waits_for_its_first_entry)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    uint64_t put = harness_put(harness, leader, 1);
    harness_stabilize(harness);
    requests_assert_done(harness, put, ERR_OK);
    struct replog_event event = {REPLOG_RAFT, .raft = {RAFT_TRANSFER, .target = follower}};
    harness_step(harness, leader, &event);
    harness_flush(harness, leader);
    for (int i = 0; i < 200 && harness_leader(harness) != follower; i++) {
        /* Delivers all messages except appends. */
        for (uint32_t j = 0; j < harness->network_count; j++) {
            if (harness->network[j].type == PEER_APPEND) continue;
            harness_deliver(harness, j);
            break;
        }
        for (member_id id = 1; id <= 3; id++) harness_complete_save(harness, id, true);
        harness_flush_all(harness);
    }
    assert_int_equal(harness_leader(harness), follower);
    uint64_t read = harness_read(harness, follower, 1);
    harness_flush(harness, follower);
    assert_false(requests_done(harness, read));
    assert_false(harness->members[follower].status.raft.may_serve);
    harness_stabilize(harness);
    assert_saw(harness, read, put);
    requests_end(harness);
}

/* ---- expiry and limits ---- */

TEST(test_expiry)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    uint64_t first = harness_read(harness, follower, 1);
    harness_flush(harness, follower);
    assert_int_equal(harness_drop_all(harness, PEER_READ, follower, leader), 1);
    harness_run(harness, 500 * MS);
    uint64_t second = harness_read(harness, follower, 1);
    harness_flush(harness, follower);
    assert_int_equal(harness_drop_all(harness, PEER_READ, follower, leader), 1);
    harness_run(harness, 1490 * MS);
    assert_false(requests_done(harness, first));
    harness_run(harness, 20 * MS);
    requests_assert_done(harness, first, ERR_TIMEOUT);
    assert_true(harness_request(harness, first)->responded_at <= harness_request(harness, first)->sent_at + 2000 * MS);
    assert_false(requests_done(harness, second));
    /* The next barrier makes up for the lost ones. */
    uint64_t third_read = harness_read(harness, follower, 1);
    harness_stabilize(harness);
    assert_saw(harness, second, 0);
    assert_saw(harness, third_read, 0);
    requests_end(harness);
}

/* The response to an abandoned barrier arrives late. The late response must not count for the reads of the next barrier. */
TEST(test_late_response)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    uint64_t first = harness_read(harness, follower, 1);
    harness_flush(harness, follower);
    requests_deliver_first(harness, PEER_READ, follower, leader);
    harness_flush(harness, leader);
    for (int i = 0; harness_find(harness, PEER_READ_REPLY, leader, follower) == harness->network_count && i < 9; i++) {
        requests_deliver_first(harness, PEER_APPEND, leader, 0);
        harness_flush_all(harness);
        while (harness_find(harness, PEER_APPEND_REPLY, 0, leader) < harness->network_count) {
            requests_deliver_first(harness, PEER_APPEND_REPLY, 0, leader);
        }
        harness_flush(harness, leader);
    }
    struct harness_frame held = harness_take(harness, harness_find(harness, PEER_READ_REPLY, leader, follower));
    harness_run(harness, 2100 * MS);
    requests_assert_done(harness, first, ERR_TIMEOUT);
    uint64_t put = harness_put(harness, leader, 1);
    harness_flush(harness, leader);
    /* The follower doesn't get this entry. */
    struct harness_frame append = harness_take(harness, harness_find(harness, PEER_APPEND, leader, follower));
    harness_stabilize(harness);
    requests_assert_done(harness, put, ERR_OK);
    uint64_t second = harness_read(harness, follower, 1);
    harness_flush(harness, follower);
    harness_add(harness, &held);
    requests_deliver_first(harness, PEER_READ_REPLY, leader, follower);
    harness_flush(harness, follower);
    assert_false(requests_done(harness, second));
    harness_add(harness, &append);
    harness_run(harness, 2 * HARNESS_HEARTBEAT);
    assert_saw(harness, second, put);
    requests_end(harness);
}

/* A read that waits for its index to be applied also times out. */
TEST(test_expiry_while_waiting_for_apply)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    uint64_t put = harness_put(harness, leader, 1);
    harness_flush(harness, leader);
    struct harness_frame held = harness_take(harness, harness_find(harness, PEER_APPEND, leader, follower));
    harness_stabilize(harness);
    requests_assert_done(harness, put, ERR_OK);
    uint64_t read = harness_read(harness, follower, 1);
    harness_stabilize(harness);
    harness_run(harness, 1900 * MS);
    /* The leader sends entries again if they aren't acknowledged for two election timeouts. */
    if (!requests_done(harness, read)) harness_run(harness, 200 * MS);
    requests_assert_done(harness, read, ERR_TIMEOUT);
    harness_add(harness, &held);
    harness_run(harness, 3000 * MS);
    requests_end(harness);
}

TEST(test_too_many)
{
    struct harness_options options = {.count = 3, .seed = 11, .requests_max = 4};
    struct harness *harness = harness_new(&options);
    harness_elect(harness);
    for (member_id id = 1; id <= 3; id++) {
        uint64_t numbers[6];
        for (int i = 0; i < 2; i++) numbers[i] = harness_read(harness, id, 1);
        harness_flush(harness, id); /* two reads are in the barrier, and the others wait */
        for (int i = 2; i < 6; i++) numbers[i] = harness_read(harness, id, 1);
        harness_flush(harness, id);
        for (int i = 0; i < 4; i++) assert_false(requests_done(harness, numbers[i]));
        for (int i = 4; i < 6; i++) requests_assert_done(harness, numbers[i], ERR_OVERLOADED);
        harness_stabilize(harness);
        for (int i = 0; i < 4; i++) assert_saw(harness, numbers[i], 0);
        uint64_t after = harness_read(harness, id, 1);
        harness_stabilize(harness);
        assert_saw(harness, after, 0);
    }
    requests_end(harness);
}

/* Writes and reads on all members. Messages are delivered in order on each link, but in random order between links. The
   harness checks each response. */
TEST(test_random_interleaving)
{
    for (uint64_t seed = 1; seed <= 20; seed++) {
        struct harness_options options = {.count = 3, .seed = seed};
        struct harness *harness = harness_new(&options);
        harness_elect(harness);
        struct random random;
        random_seed(&random, seed);
        for (int i = 0; i < 1500; i++) {
            member_id id = 1 + random_below(&random, 3);
            uint32_t key = (uint32_t)random_below(&random, 3);
            harness->owner = key;
            switch (random_below(&random, 8)) {
            case 0:
                harness_put(harness, id, key);
                break;
            case 1:
                harness_read(harness, id, key);
                break;
            case 2:
                harness_complete_write(harness, id, true);
                break;
            case 3:
                harness_flush(harness, id);
                break;
            case 4:
                harness_complete_save(harness, id, true);
                break;
            default:
                if (harness->network_count == 0) break;
                struct harness_frame *frame = &harness->network[random_below(&random, harness->network_count)];
                member_id from = frame->from, to = frame->to;
                for (uint32_t j = 0; j < harness->network_count; j++) {
                    if (harness->network[j].from != from || harness->network[j].to != to) continue;
                    harness_deliver(harness, j);
                    break;
                }
            }
        }
        harness_stabilize(harness);
        assert_int_equal(harness->open_reads + harness->open_writes, 0);
        for (uint64_t number = 1; number <= harness->request_count; number++)
            requests_assert_done(harness, number, ERR_OK);
        requests_end(harness);
    }
}

/* The leader is deposed before the barrier of a renewal begins. The next leader renews the lease. */
TEST(test_a_queued_leadership_check_fails)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness);
    harness_grant(harness, leader, 1, 60);
    harness_stabilize(harness);
    uint64_t renewal = harness_renew(harness, leader, 1);
    harness_step(harness, leader, &(struct replog_event){REPLOG_RAFT, .raft = {.type = RAFT_STEP_DOWN}});
    harness_flush(harness, leader);
    assert_false(requests_done(harness, renewal));
    harness_run(harness, 3 * HARNESS_ELECTION_TIMEOUT);
    requests_assert_done(harness, renewal, ERR_OK);
    requests_end(harness);
}

/* Its clients learn at once that they can safely try another member. */
TEST(test_a_stopped_member_rejects_requests)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness);
    harness_step(harness, leader, &(struct replog_event){.type = REPLOG_STOP});
    uint64_t read = harness_read(harness, leader, 0), put = harness_put(harness, leader, 0);
    uint64_t renewal = harness_renew(harness, leader, 1);
    harness_stabilize(harness);
    requests_assert_done(harness, read, ERR_SHUTTING_DOWN);
    requests_assert_done(harness, put, ERR_SHUTTING_DOWN);
    requests_assert_done(harness, renewal, ERR_SHUTTING_DOWN);
    assert_false(requests_is_applied(harness, put));
    requests_end(harness);
}
