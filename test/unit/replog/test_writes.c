/* The path of a write: proposed locally or forwarded, committed, applied locally, and given exactly one response. */

#include "../harness/requests.h"
#include "../unit.h"

#define MS TIME_NS_PER_MS

static struct harness *new_harness(uint32_t count)
{
    struct harness_options options = {.count = count, .seed = 7};
    return harness_new(&options);
}

/* ---- durability rule 4 ---- */

TEST(test_alone)
{
    struct harness *harness = new_harness(1);
    assert_int_equal(harness_elect(harness), 1);
    uint64_t put = harness_put(harness, 1, 0);
    harness_flush(harness, 1);
    assert_false(requests_done(harness, put)); /* not durable yet */
    assert_true(harness_complete_write(harness, 1, true));
    harness_flush(harness, 1);
    requests_assert_done(harness, put, ERR_OK);
    assert_int_equal(harness_request(harness, put)->revision, 2);
    requests_end(harness);
}

TEST(test_leader_responds_when_committed_and_applied)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    uint64_t put = harness_put(harness, leader, 3);
    assert_false(requests_done(harness, put));
    harness_flush(harness, leader);
    harness_complete_write(harness, leader, true); /* only one of three members */
    harness_flush(harness, leader);
    assert_false(requests_done(harness, put));
    requests_deliver_first(harness, PEER_APPEND, leader, follower);
    harness_flush(harness, follower);
    assert_true(harness_find(harness, PEER_APPEND_REPLY, follower, leader) == harness->network_count);
    harness_complete_write(harness, follower, true);
    harness_flush(harness, follower);
    assert_false(requests_done(harness, put));
    requests_deliver_first(harness, PEER_APPEND_REPLY, follower, leader);
    harness_flush(harness, leader);
    requests_assert_done(harness, put, ERR_OK);
    assert_int_equal(harness_request(harness, put)->revision, 2);
    assert_false(harness_request(harness, put)->existed);
    harness_run(harness, 300 * MS);
    requests_end(harness);
}

/* The leader's own write may complete last. Two followers are a quorum, so the leader needn't have the entry on
   disk. */
TEST(test_leader_counts_itself_last)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness);
    uint64_t put = harness_put(harness, leader, 3);
    harness_flush(harness, leader);
    for (member_id id = 1; id <= 3; id++) {
        if (id == leader) continue;
        assert_false(requests_done(harness, put));
        requests_deliver_first(harness, PEER_APPEND, leader, id);
        harness_flush(harness, id);
        harness_complete_write(harness, id, true);
        harness_flush(harness, id);
        requests_deliver_first(harness, PEER_APPEND_REPLY, id, leader);
        harness_flush(harness, leader);
    }
    requests_assert_done(harness, put, ERR_OK);
    /* The entry is committed and applied, so a snapshot can begin with it. */
    assert_int_equal(harness_snapshot_begin(harness, leader), ERR_OK);
    harness_snapshot_fail(harness, leader);
    requests_end(harness);
}

TEST(test_follower_responds_when_applied_locally)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness),
              other = requests_third(leader, follower);
    uint64_t put = harness_put(harness, follower, 1);
    harness_flush(harness, follower);
    requests_deliver_first(harness, PEER_FORWARD, follower, leader);
    harness_flush(harness, leader);
    harness_complete_write(harness, leader, true);
    requests_deliver_first(harness, PEER_APPEND, leader, other);
    harness_flush(harness, other);
    harness_complete_write(harness, other, true);
    harness_flush(harness, other);
    requests_deliver_first(harness, PEER_APPEND_REPLY, other, leader);
    harness_flush(harness, leader);
    /* The leader has committed and applied the entry. The follower doesn't even have it. */
    assert_true(requests_is_applied(harness, put));
    assert_false(requests_done(harness, put));
    requests_deliver_first(harness, PEER_FORWARD_REPLY, leader, follower);
    harness_flush(harness, follower);
    assert_false(requests_done(harness, put));
    requests_deliver_first(harness, PEER_APPEND, leader, follower);
    harness_flush(harness, follower);
    harness_stabilize(harness);
    /* The follower learns of the commit from the reply, or from the next heartbeat. */
    harness_run(harness, 2 * HARNESS_HEARTBEAT);
    requests_assert_done(harness, put, ERR_OK);
    requests_end(harness);
}

/* The reply contains the commit index, so the follower needn't wait for a heartbeat. */
TEST(test_follower_needs_no_heartbeat)
{
    struct harness *harness = new_harness(3);
    harness_elect(harness);
    member_id follower = harness_follower(harness);
    uint64_t put = harness_put(harness, follower, 1), erase = harness_delete(harness, follower, 1);
    time_ns before = harness->now;
    harness_stabilize(harness);
    assert_int_equal(harness->now, before);
    requests_assert_done(harness, put, ERR_OK);
    requests_assert_done(harness, erase, ERR_OK);
    assert_true(harness_request(harness, erase)->existed);
    requests_end(harness);
}

TEST(test_results_say_what_happened)
{
    struct harness *harness = new_harness(3);
    harness_elect(harness);
    for (member_id id = 1; id <= 3; id++) {
        store_revision before = harness->revision;
        uint64_t nothing = harness_delete(harness, id, (uint32_t)id);
        harness_stabilize(harness);
        requests_assert_done(harness, nothing, ERR_OK);
        assert_false(harness_request(harness, nothing)->existed);
        assert_int_equal(harness_request(harness, nothing)->revision, before);
        uint64_t first = harness_put(harness, id, (uint32_t)id);
        harness_stabilize(harness);
        assert_false(harness_request(harness, first)->existed);
        assert_int_equal(harness_request(harness, first)->revision, before + 1);
        uint64_t second = harness_put(harness, id, (uint32_t)id);
        harness_stabilize(harness);
        assert_true(harness_request(harness, second)->existed);
        uint64_t erase = harness_delete(harness, id, (uint32_t)id);
        harness_stabilize(harness);
        assert_true(harness_request(harness, erase)->existed);
        assert_int_equal(harness_request(harness, erase)->revision, before + 3);
        requests_assert_done(harness, erase, ERR_OK);
    }
    requests_end(harness);
}

/* ---- unknown outcomes ---- */

TEST(test_forward_times_out_and_happens_later)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    uint64_t put = harness_put(harness, follower, 1);
    harness_flush(harness, follower);
    struct harness_frame held = harness_take(harness, harness_find(harness, PEER_FORWARD, follower, leader));
    harness_run(harness, 1400 * MS);
    assert_false(requests_done(harness, put));
    harness_run(harness, 200 * MS);
    requests_assert_done(harness, put, ERR_TIMEOUT);
    assert_true(harness_request(harness, put)->responded_at <= harness_request(harness, put)->sent_at + 1500 * MS);
    harness_add(harness, &held);
    harness_stabilize(harness);
    harness_run(harness, 300 * MS);
    assert_true(requests_is_applied(harness, put)); /* the late apply gave no second result */
    assert_int_equal(harness->members[follower].status.proposals_pending, 0);
    requests_end(harness);
}

static void set_full(struct harness *harness, member_id id, bool full)
{
    struct replog_event event = {.type = REPLOG_DISK_FULL, .full = full};
    harness_step(harness, id, &event);
}

/* A rejection after the timeout gives no second result. */
TEST(test_rejection_after_timeout)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    uint64_t put = harness_put(harness, follower, 1);
    harness_flush(harness, follower);
    struct harness_frame held = harness_take(harness, harness_find(harness, PEER_FORWARD, follower, leader));
    harness_run(harness, 1600 * MS);
    requests_assert_done(harness, put, ERR_TIMEOUT);
    set_full(harness, leader, true);
    harness_add(harness, &held);
    requests_deliver_first(harness, PEER_FORWARD, follower, leader);
    harness_flush(harness, leader);
    assert_true(harness_find(harness, PEER_FORWARD_REPLY, leader, follower) < harness->network_count);
    harness_run(harness, 300 * MS);
    assert_false(requests_is_applied(harness, put));
    requests_end(harness);
}

TEST(test_partitioned_leader)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness);
    harness_isolate(harness, leader);
    uint64_t put = harness_put(harness, leader, 1);
    harness_run(harness, 1990 * MS);
    assert_false(requests_done(harness, put));
    harness_run(harness, 100 * MS);
    requests_assert_done(harness, put, ERR_TIMEOUT);
    assert_true(harness_request(harness, put)->responded_at <= harness_request(harness, put)->sent_at + 2000 * MS);
    /* The other members have continued, so the entry is lost. */
    member_id next = harness_leader(harness);
    assert_true(next != 0 && next != leader);
    uint64_t other = harness_put(harness, next, 1);
    harness_stabilize(harness);
    requests_assert_done(harness, other, ERR_OK);
    harness_heal(harness);
    harness_run(harness, 1000 * MS);
    assert_false(requests_is_applied(harness, put));
    requests_end(harness);
}

/* The followers have the entry, but the leader never learns this. The next leader commits it. */
TEST(test_committed_by_the_next_leader)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness);
    uint64_t put = harness_put(harness, leader, 1);
    harness_flush(harness, leader);
    for (member_id id = 1; id <= 3; id++) {
        if (id == leader) continue;
        requests_deliver_first(harness, PEER_APPEND, leader, id);
        harness_flush(harness, id);
    }
    harness_isolate(harness, leader);
    harness_run(harness, 2500 * MS);
    requests_assert_done(harness, put, ERR_TIMEOUT);
    assert_true(requests_is_applied(harness, put));
    harness_heal(harness);
    harness_run(harness, 1000 * MS);
    requests_end(harness);
}

/* The same, but the old leader returns while the request waits. The request completes when its own member applies the
   entry. */
TEST(test_response_from_a_deposed_leader)
{
    struct harness_options options = {.count = 3, .seed = 7, .request_timeout = 60 * TIME_NS_PER_S};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness);
    uint64_t put = harness_put(harness, leader, 1);
    harness_flush(harness, leader);
    for (member_id id = 1; id <= 3; id++) {
        if (id == leader) continue;
        requests_deliver_first(harness, PEER_APPEND, leader, id);
        harness_flush(harness, id);
    }
    harness_isolate(harness, leader);
    harness_run(harness, 5000 * MS);
    assert_true(requests_is_applied(harness, put));
    assert_false(requests_done(harness, put));
    harness_heal(harness);
    harness_run(harness, 1000 * MS);
    requests_assert_done(harness, put, ERR_OK);
    requests_end(harness);
}

/* Older requests with later deadlines don't delay younger ones beyond the request timeout. */
TEST(test_deadlines_of_both_kinds)
{
    struct harness_options options = {.count = 3, .seed = 7, .request_timeout = 4000 * MS, .forward_timeout = 500 * MS};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness), other = harness_follower(harness);
    harness_isolate(harness, leader);
    uint64_t numbers[10];
    for (int i = 0; i < 5; i++) numbers[i] = harness_put(harness, leader, (uint32_t)i);
    harness_run(harness, 100 * MS);
    /* The member learns of another leader, and forwards from now on. No message arrives. */
    struct peer_message heartbeat = {
        .type = PEER_APPEND, .from = other, .to = leader, .term = harness->members[leader].status.raft.term + 1};
    harness_receive(harness, &heartbeat);
    for (int i = 5; i < 10; i++) numbers[i] = harness_put(harness, leader, (uint32_t)i);
    harness_flush(harness, leader);
    for (int i = 0; i < 10; i++) assert_false(requests_done(harness, numbers[i]));
    harness_run(harness, 4100 * MS);
    for (int i = 0; i < 10; i++) {
        const struct harness_request *request = harness_request(harness, numbers[i]);
        requests_assert_done(harness, numbers[i], ERR_TIMEOUT);
        assert_true(request->responded_at <= request->sent_at + 4000 * MS);
        assert_true(request->responded_at >= request->sent_at + (i < 5 ? 4000 : 500) * MS);
    }
    harness_heal(harness);
    harness_run(harness, 2000 * MS);
    requests_end(harness);
}

/* ---- limits ---- */

TEST(test_too_many)
{
    struct harness_options options = {.count = 3, .seed = 7, .requests_max = 5};
    struct harness *harness = harness_new(&options);
    harness_elect(harness);
    for (member_id id = 1; id <= 3; id++) {
        uint64_t numbers[5];
        for (int i = 0; i < 5; i++) numbers[i] = harness_put(harness, id, (uint32_t)i);
        uint64_t rejected = harness_put(harness, id, 9);
        harness_flush(harness, id);
        requests_assert_done(harness, rejected, ERR_OVERLOADED);
        assert_int_equal(harness->members[id].status.proposals_pending, 5);
        harness_stabilize(harness);
        for (int i = 0; i < 5; i++) requests_assert_done(harness, numbers[i], ERR_OK);
        uint64_t after = harness_put(harness, id, 9);
        harness_stabilize(harness);
        requests_assert_done(harness, after, ERR_OK);
        assert_false(requests_is_applied(harness, rejected));
    }
    requests_end(harness);
}

/* Makes 10 requests for the owner. Returns how many of them were rejected. */
static int count_rejected(struct harness *harness, member_id id, uint64_t (*ask)(struct harness *, member_id, uint32_t),
                          uint64_t owner)
{
    int rejected = 0;
    uint64_t numbers[10];
    harness->owner = owner;
    for (int i = 0; i < 10; i++) numbers[i] = ask(harness, id, 1);
    harness_flush(harness, id);
    for (int i = 0; i < 10; i++) {
        if (!requests_done(harness, numbers[i])) continue;
        requests_assert_done(harness, numbers[i], ERR_OVERLOADED);
        rejected++;
    }
    return rejected;
}

static uint64_t renew(struct harness *harness, member_id id, uint32_t key)
{
    return harness_renew(harness, id, key);
}

/* One owner's requests leave capacity for those of others, on the leader and on the other members. */
TEST(test_a_greedy_owner)
{
    struct harness_options options = {.count = 3, .seed = 7, .requests_max = 12};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness);
    harness_grant(harness, leader, 1, 100);
    harness_stabilize(harness);
    for (int round = 0; round < 3; round++) {
        for (member_id id = 1; id <= 3; id++) {
            assert_int_equal(count_rejected(harness, id, harness_put, 5), 0); /* writes wait instead */
            assert_int_equal(count_rejected(harness, id, harness_put, 6), 0);
            assert_int_equal(count_rejected(harness, id, harness_read, 5), 0);
            assert_int_equal(count_rejected(harness, id, harness_read, 5), 10);
            assert_int_equal(count_rejected(harness, id, harness_read, 6), 9);
            assert_int_equal(count_rejected(harness, id, renew, 5), 0);
            assert_int_equal(count_rejected(harness, id, renew, 5), 10);
            assert_int_equal(count_rejected(harness, id, renew, 6), 9);
        }
        harness_run(harness, 3 * HARNESS_HEARTBEAT); /* renewals beyond the leader's limit are sent again */
    }
    requests_end(harness);
}

/* Makes 10 puts for the owner. Returns how many of them the leader has appended at once; the others wait. */
static uint64_t count_appended(struct harness *harness, member_id leader, uint64_t owner)
{
    raft_index before = harness->members[leader].status.raft.last_index;
    assert_int_equal(count_rejected(harness, leader, harness_put, owner), 0);
    return harness->members[leader].status.raft.last_index - before;
}

/* Expensive commands have a higher admission weight. One of them is always admitted. */
TEST(test_expensive_commands)
{
    struct harness_options options = {.count = 3, .seed = 7};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness);
    for (int round = 0; round < 3; round++) {
        harness->work = KV_APPLY_VISITS_MAX;
        assert_in_range(count_appended(harness, leader, 5), 2, REPLOG_QUEUE_ITERATIONS - 1);
        harness->work = KV_APPLY_VISITS_MAX * REPLOG_QUEUE_ITERATIONS;
        assert_int_equal(count_appended(harness, leader, 6), 1);
        harness->work = 0;
        assert_true(count_appended(harness, leader, 7) >= 1);
        harness_stabilize(harness);
        assert_int_equal(count_appended(harness, leader, 7), 10);
        harness_stabilize(harness);
    }
    requests_end(harness);
}

TEST(test_too_much_unapplied)
{
    struct harness_options options = {.count = 3, .seed = 7, .unapplied_bytes_max = 10000, .value_bytes = 3000};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    harness_isolate(harness, leader); /* no entry is committed from now on */
    uint64_t last = 0;
    int accepted = 0;
    for (int i = 0; i < 20; i++) {
        last = harness_put(harness, leader, 1);
        harness_flush(harness, leader);
        if (requests_done(harness, last)) break;
        accepted++;
    }
    requests_assert_done(harness, last, ERR_OVERLOADED);
    assert_in_range(accepted, 2, 6);
    harness_heal(harness);
    harness_run(harness, 500 * MS);
    assert_int_equal(harness_leader(harness), leader);

    /* A follower has the same limit for its own pending requests. If others have used up the leader's limit, the leader
       rejects the follower's. */
    for (int i = 0; i < 3; i++) harness_put(harness, leader, 1);
    harness_flush(harness, leader);
    uint64_t numbers[4];
    for (int i = 0; i < 4; i++) numbers[i] = harness_put(harness, follower, 2);
    uint64_t too_many = harness_put(harness, follower, 2);
    harness_flush(harness, follower);
    requests_assert_done(harness, too_many, ERR_OVERLOADED);
    while (harness_find(harness, PEER_FORWARD, follower, leader) < harness->network_count) {
        requests_deliver_first(harness, PEER_FORWARD, follower, leader);
    }
    harness_stabilize(harness);
    int rejected = 0;
    for (int i = 0; i < 4; i++) {
        assert_true(requests_done(harness, numbers[i]));
        if (harness_request(harness, numbers[i])->error == ERR_OVERLOADED)
            rejected++;
        else
            requests_assert_done(harness, numbers[i], ERR_OK);
    }
    assert_in_range(rejected, 2, 3);
    requests_end(harness);
}

TEST(test_disk_full)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness),
              other = requests_third(leader, follower);
    uint64_t before = harness_put(harness, leader, 1);
    harness_stabilize(harness);
    set_full(harness, follower, true); /* otherwise one of the others would soon lead, with a quorum that has space */
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    set_full(harness, leader, true);
    uint64_t here = harness_put(harness, leader, 1), there = harness_put(harness, follower, 1);
    uint64_t reads[3];
    for (member_id id = 1; id <= 3; id++) reads[id - 1] = harness_read(harness, id, 1);
    harness_stabilize(harness);
    requests_assert_done(harness, here, ERR_NO_SPACE);
    requests_assert_done(harness, there, ERR_NO_SPACE);
    for (int i = 0; i < 3; i++) {
        requests_assert_done(harness, reads[i], ERR_OK);
        assert_int_equal(harness_request(harness, reads[i])->value, before);
    }
    assert_true(harness->members[leader].status.disk_full);
    /* Votes also continue. The new leader has free space, but no quorum has. */
    requests_transfer(harness, leader, other);
    uint64_t without_quorum = harness_put(harness, other, 1);
    harness_stabilize(harness);
    requests_assert_done(harness, without_quorum, ERR_NO_SPACE);
    /* Now one has, and a follower needs no space to forward writes. */
    set_full(harness, follower, false);
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    uint64_t elsewhere = harness_put(harness, follower, 1), full = harness_put(harness, leader, 1);
    harness_stabilize(harness);
    requests_assert_done(harness, elsewhere, ERR_OK);
    requests_assert_done(harness, full, ERR_OK);
    set_full(harness, leader, false);
    uint64_t after = harness_put(harness, leader, 1);
    harness_stabilize(harness);
    requests_assert_done(harness, after, ERR_OK);
    assert_false(requests_is_applied(harness, here) || requests_is_applied(harness, there));
    requests_end(harness);
}

/* Runs until nothing changes, while one member's disk is stuck. */
static void settle_without_disk(struct harness *harness, member_id stuck)
{
    for (bool on = true; on;) {
        harness_flush_all(harness);
        on = harness->network_count > 0;
        while (harness->network_count > 0) harness_deliver(harness, 0);
        for (member_id id = 1; id <= harness->options.count; id++) {
            if (id == stuck) continue;
            on = harness_complete_save(harness, id, true) || on;
            on = harness_complete_write(harness, id, true) || on;
        }
    }
}

/* A member whose log is stalled has stale data. So it rejects reads at once, and clients try another member. */
TEST(test_reads_of_a_stalled_member)
{
    struct harness_options options = {
        .count = 3, .seed = 1, .append_bytes_max = 500, .inflight_bytes_max = 1000, .unapplied_bytes_max = 1000};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    for (int i = 0; i < 50; i++) { /* more than the follower keeps in memory */
        uint64_t put = harness_put(harness, leader, 1);
        settle_without_disk(harness, follower);
        requests_assert_done(harness, put, ERR_OK);
    }
    set_full(harness, follower, true);
    harness->now += HARNESS_ELECTION_TIMEOUT;
    uint64_t read = harness_read(harness, follower, 1);
    settle_without_disk(harness, follower);
    requests_assert_done(harness, read, ERR_NO_SPACE);
    set_full(harness, follower, false);
    harness_stabilize(harness);
    read = harness_read(harness, follower, 1);
    harness_stabilize(harness);
    requests_assert_done(harness, read, ERR_OK);
    requests_end(harness);
}

/* ---- the deduplication window and the request slots ---- */

/* One forwarded command is delayed while as many others as there are slots are completed. By then it is too old, and
   isn't applied. */
TEST(test_stuck_behind_a_window_of_others)
{
    struct harness_options options = {
        .count = 3, .seed = 7, .request_timeout = 1000 * TIME_NS_PER_S, .forward_timeout = 1000 * TIME_NS_PER_S};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    uint64_t first = harness_put(harness, follower, 0);
    harness_flush(harness, follower);
    struct harness_frame old = harness_take(harness, harness_find(harness, PEER_FORWARD, follower, leader));
    uint64_t second = harness_put(harness, follower, 0);
    harness_flush(harness, follower);
    struct harness_frame newer = harness_take(harness, harness_find(harness, PEER_FORWARD, follower, leader));
    uint64_t last = 0;
    for (uint32_t sent = 2; sent < 2 * REPLOG_REQUESTS_LIMIT;) {
        for (int i = 0; i < 900 && sent < 2 * REPLOG_REQUESTS_LIMIT; i++, sent++) {
            last = harness_put(harness, follower, 1 + sent % 8);
        }
        harness_stabilize(harness);
        requests_assert_done(harness, last, ERR_OK);
    }
    /* The next sequences would use the slots of the delayed commands, so they are skipped. */
    last = harness_put(harness, follower, 9);
    harness_stabilize(harness);
    requests_assert_done(harness, last, ERR_OK);
    harness_add(harness, &old);
    harness_add(harness, &newer);
    harness_stabilize(harness);
    harness_run(harness, 1000 * MS);
    assert_false(requests_is_applied(harness, first) || requests_is_applied(harness, second));
    assert_false(requests_done(harness, first) || requests_done(harness, second));
    assert_int_equal(harness->members[follower].status.proposals_pending, 2);
    harness_run(harness, 1001 * TIME_NS_PER_S);
    requests_assert_done(harness, first, ERR_TIMEOUT);
    requests_assert_done(harness, second, ERR_TIMEOUT);
    requests_end(harness);
}

/* ---- combinations ---- */

/* The leader crashes during many writes of all members. Each remaining member responds to each of its requests once, in
   time. */
TEST(test_leader_dies_in_the_middle)
{
    for (uint64_t seed = 1; seed <= 8; seed++) {
        struct harness_options options = {.count = 5, .seed = seed};
        struct harness *harness = harness_new(&options);
        member_id leader = harness_elect(harness);
        struct random random;
        random_seed(&random, seed);
        for (int i = 0; i < 100; i++) {
            member_id id = 1 + random_below(&random, 5);
            harness_put(harness, id, (uint32_t)random_below(&random, 10));
            if (random_chance(&random, 300)) harness_flush_all(harness);
            if (random_chance(&random, 300) && harness->network_count > 0) {
                harness_deliver(harness, (uint32_t)random_below(&random, harness->network_count));
            }
            if (random_chance(&random, 300)) harness_complete_write(harness, id, true);
        }
        harness_crash(harness, leader, seed % 2 == 0);
        harness_run(harness, 2100 * MS);
        assert_int_equal(harness->open_writes, 0);
        assert_true(harness_leader(harness) != 0 && harness_leader(harness) != leader);
        harness_start(harness, leader);
        harness_run(harness, 2000 * MS);
        for (member_id id = 1; id <= 5; id++) {
            uint64_t put = harness_put(harness, id, 1);
            harness_stabilize(harness);
            requests_assert_done(harness, put, ERR_OK);
        }
        harness_run(harness, 500 * MS);
        requests_end(harness);
    }
}

/* A restarted member counts from 1 again. The sequences of its earlier incarnation don't interfere. */
TEST(test_restart_begins_a_new_incarnation)
{
    struct harness *harness = new_harness(3);
    harness_elect(harness);
    member_id follower = harness_follower(harness);
    for (int round = 0; round < 3; round++) {
        for (int i = 0; i < 3; i++) {
            uint64_t put = harness_put(harness, follower, 1);
            harness_stabilize(harness);
            requests_assert_done(harness, put, ERR_OK);
        }
        harness_crash(harness, follower, true);
        harness_run(harness, 100 * MS);
        harness_start(harness, follower);
        harness_run(harness, 500 * MS);
    }
    assert_int_equal(harness->revision, 10);
    assert_int_equal(harness->members[harness_leader(harness)].status.proposals_applied, 9);
    requests_end(harness);
}

/* A member whose disk was wiped, and whose clock was slow, starts with an incarnation that it had long ago. Its
   commands count as duplicates until it sees a later incarnation of itself in applied entries. The member then
   continues with a higher one, also after restarts. */
TEST(test_a_reused_incarnation_is_superseded)
{
    struct harness *harness = new_harness(3);
    for (member_id id = 1; id <= 3; id++) harness->members[id].incarnation = 5000;
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    uint64_t put = harness_put(harness, follower, 3);
    harness_run(harness, 30 * MS);
    requests_assert_done(harness, put, ERR_OK);
    harness_crash(harness, follower, true);
    harness->members[follower].incarnation = 7;
    harness_start(harness, follower);
    uint64_t lost = harness_put(harness, follower, 3);
    harness_run(harness, 3000 * MS);
    assert_true(requests_done(harness, lost) && harness_request(harness, lost)->error != ERR_OK);
    assert_true(harness->members[follower].incarnation > 5001);
    for (unsigned i = 0; i < 3; i++) {
        put = harness_put(harness, follower, 3);
        harness_run(harness, 30 * MS);
        requests_assert_done(harness, put, ERR_OK);
        harness_crash(harness, follower, true);
        harness_start(harness, follower);
        harness_run(harness, 30 * MS);
    }
    assert_int_equal(harness_leader(harness), leader);
    requests_end(harness);
}

/* Two processes that continue from the same incarnation must not reach the same new one. Otherwise the second would
   respond to its clients with the results of the first. */
TEST(test_two_processes_supersede_an_incarnation_differently)
{
    uint64_t reached[2];
    for (unsigned incarnation = 0; incarnation < 2; incarnation++) {
        struct harness *harness = new_harness(3);
        for (member_id id = 1; id <= 3; id++) harness->members[id].incarnation = 5000;
        harness_elect(harness);
        member_id follower = harness_follower(harness);
        harness_put(harness, follower, 3);
        harness_run(harness, 30 * MS);
        harness_crash(harness, follower, true);
        harness->members[follower].incarnation = 7 + incarnation;
        harness_start(harness, follower);
        harness_run(harness, 3000 * MS);
        reached[incarnation] = harness->members[follower].incarnation;
        requests_end(harness);
    }
    assert_true(reached[0] > 5001 && reached[1] > 5001);
    assert_true(reached[0] + 1000 < reached[1] || reached[1] + 1000 < reached[0]);
}
