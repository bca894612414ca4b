/* Writes that must find a leader: they are forwarded, rejected, sent again, and held until there is a leader. */

#include "../harness/requests.h"
#include "../unit.h"
#include "base/mem.h"

#define MS TIME_NS_PER_MS

static struct harness *new_harness(uint32_t count)
{
    struct harness_options options = {.count = count, .seed = 7};
    return harness_new(&options);
}

/* ---- forwarding ---- */

TEST(test_duplicates_in_flight)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    uint64_t put = harness_put(harness, follower, 1);
    harness_flush(harness, follower);
    uint32_t position = harness_find(harness, PEER_FORWARD, follower, leader);
    harness_duplicate(harness, position);
    harness_duplicate(harness, position);
    harness_stabilize(harness);
    harness_run(harness, 300 * MS);
    requests_assert_done(harness, put, ERR_OK);
    assert_int_equal(harness->revision, 2);
    /* The duplicates were in the log, but had no effect. */
    assert_int_equal(harness->members[leader].status.proposals_applied, 3);
    requests_end(harness);
}

TEST(test_duplicate_after_it_was_applied)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    uint64_t put = harness_put(harness, follower, 1);
    harness_flush(harness, follower);
    harness_duplicate(harness, harness_find(harness, PEER_FORWARD, follower, leader));
    struct harness_frame late = harness_take(harness, harness_find(harness, PEER_FORWARD, follower, leader));
    harness_stabilize(harness);
    requests_assert_done(harness, put, ERR_OK);
    raft_index last = harness->members[leader].status.raft.last_index;
    harness_add(harness, &late);
    harness_stabilize(harness);
    harness_run(harness, 300 * MS);
    assert_int_equal(harness->members[leader].status.raft.last_index, last); /* the duplicate wasn't even proposed */
    assert_int_equal(harness->revision, 2);
    requests_end(harness);
}

/* Makes `to` the leader, which only `voter` knows. The empty entry of the new term isn't committed yet. */
static void begin_to_lead(struct harness *harness, member_id from, member_id to, member_id voter)
{
    struct replog_event event = {REPLOG_RAFT, .raft = {RAFT_TRANSFER, .target = to}};
    harness_step(harness, from, &event);
    harness_flush(harness, from);
    requests_deliver_first(harness, PEER_TIMEOUT_NOW, from, to);
    harness_complete_save(harness, to, true);
    harness_flush(harness, to);
    assert_true(harness_complete_save(harness, to, true));
    harness_flush(harness, to);
    requests_deliver_first(harness, PEER_VOTE, to, voter);
    harness_flush(harness, voter);
    assert_true(harness_complete_save(harness, voter, true));
    harness_flush(harness, voter);
    requests_deliver_first(harness, PEER_VOTE_REPLY, voter, to);
    harness_flush(harness, to);
    requests_deliver_first(harness, PEER_APPEND, to, voter);
    harness_flush(harness, voter);
    assert_int_equal(harness_leader(harness), to);
    assert_int_equal(harness->members[voter].status.raft.leader, to);
}

/* If the old leader responds that it didn't propose the write, the follower sends it to the new leader. This may be the
   follower itself. */
static void sent_again(bool to_self)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness),
              other = requests_third(leader, follower);
    uint64_t put = harness_put(harness, follower, 1);
    harness_flush(harness, follower);
    struct harness_frame held = harness_take(harness, harness_find(harness, PEER_FORWARD, follower, leader));
    begin_to_lead(harness, leader, to_self ? follower : other, to_self ? other : follower);
    harness_add(harness, &held);
    requests_deliver_first(harness, PEER_FORWARD, follower, leader);
    harness_flush(harness, leader);
    requests_deliver_first(harness, PEER_FORWARD_REPLY, leader, follower);
    harness_flush(harness, follower);
    assert_false(requests_done(harness, put));
    assert_int_equal(harness_find(harness, PEER_FORWARD, follower, other) < harness->network_count, !to_self);
    harness_stabilize(harness);
    requests_assert_done(harness, put, ERR_OK);
    assert_int_equal(harness->revision, 2);
    requests_end(harness);
}

/* The message arrives twice. The leader has proposed the first copy, and must not reject the second one because it no
   longer leads. Otherwise the sender would report the write as not done. */
TEST(test_second_copy_is_not_rejected)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness),
              other = requests_third(leader, follower);
    uint64_t put = harness_put(harness, follower, 1);
    harness_flush(harness, follower);
    harness_duplicate(harness, harness_find(harness, PEER_FORWARD, follower, leader));
    struct harness_frame second = harness_take(harness, harness_find(harness, PEER_FORWARD, follower, leader));
    harness_isolate(harness, other);
    requests_deliver_first(harness, PEER_FORWARD, follower, leader);
    struct replog_event event = {REPLOG_RAFT, .raft = {RAFT_TRANSFER, .target = other}};
    /* The target lacks the entry, so the transfer waits, and nothing is proposed. */
    harness_step(harness, leader, &event);
    harness_add(harness, &second);
    requests_deliver_first(harness, PEER_FORWARD, follower, leader);
    harness_flush(harness, leader);
    assert_int_equal(harness_find(harness, PEER_FORWARD_REPLY, leader, follower), harness->network_count);
    harness_stabilize(harness);
    requests_assert_done(harness, put, ERR_OK);
    assert_int_equal(harness->revision, 2);
    harness_heal(harness);
    harness_run(harness, 3000 * MS);
    requests_end(harness);
}

/* The leader rejected the first copy, and the write continued as another command. So the leader must reject the second
   copy as well, even if it could propose it now. */
TEST(test_second_copy_of_what_was_rejected_is_rejected)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness),
              other = requests_third(leader, follower);
    uint64_t put = harness_put(harness, follower, 1);
    harness_flush(harness, follower);
    harness_duplicate(harness, harness_find(harness, PEER_FORWARD, follower, leader));
    struct harness_frame second = harness_take(harness, harness_find(harness, PEER_FORWARD, follower, leader));
    harness_isolate(harness, other);
    struct replog_event event = {REPLOG_RAFT, .raft = {RAFT_TRANSFER, .target = other}};
    harness_step(harness, leader, &event); /* the target can't be reached, so nothing is proposed for a while */
    requests_deliver_first(harness, PEER_FORWARD, follower, leader);
    harness_flush(harness, leader);
    requests_deliver_first(harness, PEER_FORWARD_REPLY, leader, follower);
    harness_flush(harness, follower);
    assert_false(requests_done(harness, put));
    harness_run(harness, 3000 * MS);
    requests_assert_done(harness, put, ERR_OK);
    assert_int_equal(harness_leader(harness), leader);
    raft_index last = harness->members[leader].status.raft.last_index;
    harness_add(harness, &second);
    harness_stabilize(harness);
    assert_int_equal(harness->members[leader].status.raft.last_index, last);
    uint64_t next = harness_put(harness, follower, 1);
    harness_stabilize(harness);
    requests_assert_done(harness, next, ERR_OK);
    harness_heal(harness);
    harness_run(harness, 3000 * MS);
    requests_end(harness);
}

TEST(test_sent_again_to_the_new_leader)
{
    sent_again(false);
}

TEST(test_sent_again_to_self)
{
    sent_again(true);
}

TEST(test_lost_with_its_connection)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    uint64_t put = harness_put(harness, follower, 1);
    harness_flush(harness, follower);
    for (int i = 0; i < 2; i++) {
        harness_connect(harness, follower, leader); /* messages in transit are lost */
        harness_flush_all(harness);
    }
    harness_stabilize(harness);
    requests_assert_done(harness, put, ERR_OK);
    assert_int_equal(harness->revision, 2);
    requests_end(harness);
}

TEST(test_arrived_before_its_connection_was_lost)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    uint64_t put = harness_put(harness, follower, 1);
    harness_flush(harness, follower);
    requests_deliver_first(harness, PEER_FORWARD, follower, leader);
    harness_connect(harness, follower, leader);
    harness_flush(harness, follower);
    requests_deliver_first(harness, PEER_FORWARD, follower, leader);
    harness_run(harness, 300 * MS);
    requests_assert_done(harness, put, ERR_OK);
    assert_int_equal(harness->revision, 2);
    requests_end(harness);
}

/* The restarted leader has forgotten that it appended the write, and rejects the second copy. A retry under a new
   identity would apply the write twice. */
TEST(test_retransmitted_to_a_leader_that_has_restarted)
{
    struct harness_options options = {
        .count = 3, .seed = 7, .request_timeout = 10000 * MS, .forward_timeout = 10000 * MS};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness), follower = harness_follower(harness),
              other = requests_third(leader, follower);
    uint64_t put = harness_put(harness, follower, 1);
    harness_flush(harness, follower);
    requests_deliver_first(harness, PEER_FORWARD, follower, leader);
    harness_flush(harness, leader);
    assert_true(harness_complete_write(harness, leader, true));
    requests_deliver_first(harness, PEER_APPEND, leader, other);

    harness_crash(harness, leader, true);
    harness_start(harness, leader);
    harness_flush_all(harness);
    requests_deliver_first(harness, PEER_FORWARD, follower, leader);
    harness_run(harness, 5000 * MS);
    requests_assert_done(harness, put, ERR_OK);
    assert_int_equal(harness->revision, 2);
    requests_end(harness);
}

/* Only a new connection to the leader shows that the message may be lost. */
TEST(test_lost_without_a_trace)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    uint64_t put = harness_put(harness, follower, 1);
    harness_flush(harness, follower);
    harness_drop_all(harness, PEER_FORWARD, follower, leader);
    harness_connect(harness, follower, requests_third(leader, follower));
    harness_flush_all(harness);
    assert_int_equal(harness_find(harness, PEER_FORWARD, follower, 0), harness->network_count);
    harness_run(harness, 1400 * MS);
    assert_false(requests_done(harness, put));
    harness_run(harness, 200 * MS);
    requests_assert_done(harness, put, ERR_TIMEOUT);
    assert_false(requests_is_applied(harness, put));
    requests_end(harness);
}

/* The first entry of a new leader decides: an older proposal that isn't in the log by then can't be committed any more.
   The write continues as another command. */
TEST(test_leader_changed)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness),
              other = requests_third(leader, follower);
    uint64_t put = harness_put(harness, follower, 1);
    harness_flush(harness, follower);
    struct harness_frame held = harness_take(harness, harness_find(harness, PEER_FORWARD, follower, leader));
    requests_transfer(harness, leader, other);
    requests_assert_done(harness, put, ERR_OK);
    /* The late rejection has no effect. */
    harness_add(harness, &held);
    requests_deliver_first(harness, PEER_FORWARD, follower, leader);
    harness_flush(harness, leader);
    assert_true(harness_find(harness, PEER_FORWARD_REPLY, leader, follower) < harness->network_count);
    harness_run(harness, 2500 * MS);
    assert_int_equal(harness->revision, 2);
    requests_end(harness);
}

/* The message was still in transit when the same member was elected again. This leader must not propose the write,
   because the message names an old term. */
TEST(test_late_message_to_a_leader_that_came_back)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness),
              other = requests_third(leader, follower);
    uint64_t put = harness_put(harness, follower, 1);
    harness_flush(harness, follower);
    struct harness_frame held = harness_take(harness, harness_find(harness, PEER_FORWARD, follower, leader));
    requests_transfer(harness, leader, other);
    requests_transfer(harness, other, leader);
    requests_assert_done(harness, put, ERR_OK);
    raft_index last = harness->members[leader].status.raft.last_index;
    harness_add(harness, &held);
    harness_run(harness, 2500 * MS);
    assert_int_equal(harness->members[leader].status.raft.last_index, last);
    assert_int_equal(harness->revision, 2);
    requests_end(harness);
}

/* The leader that proposed the write was partitioned, and the entry is lost. The follower finds the next leader. */
TEST(test_lost_with_its_leader)
{
    struct harness_options options = {.count = 3, .seed = 7, .request_timeout = 10000 * MS};
    struct harness *harness = harness_new(&options);
    member_id old = harness_elect(harness);
    harness_isolate(harness, old);
    uint64_t put = harness_put(harness, old, 1);
    harness_run(harness, 5000 * MS);
    assert_false(requests_done(harness, put));
    harness_heal(harness);
    harness_run(harness, 1000 * MS);
    requests_assert_done(harness, put, ERR_OK);
    assert_int_equal(harness->revision, 2);
    requests_end(harness);
}

TEST(test_rejected_with_no_other_leader)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    /* During a leadership transfer, the leader accepts no proposals. */
    harness_isolate(harness, requests_third(leader, follower));
    struct replog_event event = {REPLOG_RAFT, .raft = {RAFT_TRANSFER, .target = requests_third(leader, follower)}};
    harness_put(harness, leader, 0); /* the target lacks this entry, so the transfer waits */
    harness_step(harness, leader, &event);
    uint64_t here = harness_put(harness, leader, 2);
    uint64_t put = harness_put(harness, follower, 1);
    harness_stabilize(harness);
    assert_false(requests_done(harness, put));
    assert_false(requests_done(harness, here));
    harness_run(harness, 1400 * MS); /* the leader aborts the transfer, and stays the leader */
    assert_int_equal(harness_leader(harness), leader);
    requests_assert_done(harness, put, ERR_OK);
    requests_assert_done(harness, here, ERR_OK);
    harness_heal(harness);
    harness_run(harness, 3000 * MS);
    requests_end(harness);
}

TEST(test_waits_for_the_first_leader)
{
    struct harness *harness = new_harness(3);
    harness_start(harness, 1);
    uint64_t put = harness_put(harness, 1, 0), erase = harness_delete(harness, 1, 0);
    harness_run(harness, 500 * MS);
    assert_false(requests_done(harness, put));
    assert_false(requests_done(harness, erase));
    harness_elect(harness);
    harness_stabilize(harness);
    requests_assert_done(harness, put, ERR_OK);
    requests_assert_done(harness, erase, ERR_OK);
    requests_end(harness);
}

/* The write wasn't applied, and the response reports that. */
TEST(test_no_leader_comes)
{
    struct harness *harness = new_harness(3);
    harness_start(harness, 1);
    uint64_t put = harness_put(harness, 1, 0);
    harness_run(harness, 1990 * MS);
    assert_false(requests_done(harness, put));
    harness_run(harness, 100 * MS);
    requests_assert_done(harness, put, ERR_NO_LEADER);
    assert_int_equal(harness->members[1].status.proposals_pending, 0);
    harness_elect(harness);
    harness_run(harness, 500 * MS);
    assert_false(requests_is_applied(harness, put));
    requests_end(harness);
}

static void put_until(struct harness *harness, member_id id, uint64_t request, size_t value_bytes, time_ns deadline)
{
    struct entry *entry = command_put(bytes_of_string("k"), bytes_of(NULL, 0), 0);
    if (value_bytes > 0) {
        uint8_t *value = mem_alloc_zero(value_bytes);
        entry_unref(entry);
        entry = command_put(bytes_of_string("k"), bytes_of(value, value_bytes), 0);
        mem_free(value);
    }
    struct replog_event event = {REPLOG_PROPOSE, .now = harness->now,
                                 .request = {.id = request, .deadline = deadline, .proposal.entry = entry}};
    replog_step(harness->members[id].replog, &event, &harness->members[id].effects);
}

/* Stores the errors of all results of the member. Requests without a response also get ERR_OK. */
static void take_errors(struct harness *harness, member_id id, enum error *errors)
{
    struct harness_member *member = &harness->members[id];
    struct replog_event tick = {.type = REPLOG_TICK, .now = harness->now};
    replog_step(member->replog, &tick, &member->effects);
    kv_drain_results(member->kv, &member->responses);
    for (uint32_t i = 0; i < member->responses.count; i++) {
        errors[member->responses.items[i].request] = member->responses.items[i].error;
    }
    replog_effects_clear(&member->effects);
}

/* Each request waits until its own deadline, whatever their order. */
TEST(test_deadlines_of_clients)
{
    struct harness *harness = new_harness(3);
    harness_start(harness, 1);
    static const time_ns deadlines[] = {9000 * MS, 300 * MS, 0, 100 * MS, 5000 * MS};
    for (uint64_t i = 0; i < ARRAY_COUNT(deadlines); i++) {
        put_until(harness, 1, i + 1, 0, deadlines[i] == 0 ? 0 : harness->now + deadlines[i]);
    }
    time_ns began = harness->now;
    enum error errors[ARRAY_COUNT(deadlines) + 1] = {ERR_OK};
    for (time_ns now = 0; now <= 9500 * MS; now += 50 * MS) {
        harness->now = began + now;
        take_errors(harness, 1, errors);
        for (uint64_t i = 0; i < ARRAY_COUNT(deadlines); i++) {
            time_ns deadline = deadlines[i] == 0 ? harness->members[1].config.request_timeout : deadlines[i];
            assert_int_equal(errors[i + 1], now >= deadline ? ERR_NO_LEADER : ERR_OK);
        }
    }
    harness_free(harness);
}

TEST(test_what_waits_is_bounded)
{
    struct harness *harness = new_harness(3);
    harness_start(harness, 1);
    const size_t value_bytes = 1024 * 1024;
    enum error errors[48] = {ERR_OK};
    for (uint64_t i = 0; i < ARRAY_COUNT(errors); i++) put_until(harness, 1, i, value_bytes, 0);
    take_errors(harness, 1, errors);
    for (uint64_t i = 0; i < ARRAY_COUNT(errors); i++) {
        bool fits = (i + 1) * (value_bytes + 1024) <= 8 * harness->members[1].config.raft.unapplied_bytes_max;
        assert_int_equal(errors[i], fits ? ERR_OK : ERR_OVERLOADED);
    }
    harness_free(harness);
}

/* ---- invalid messages of a peer ---- */

TEST(test_invalid_forwards)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    raft_index last = harness->members[leader].status.raft.last_index;
    uint64_t incarnation = harness->members[follower].incarnation;
    for (int what = 0; what < 5; what++) {
        struct entry *entry = command_put(bytes_of_string("key-01"), bytes_of_string("1"), 0);
        member_id origin = what == 0 ? requests_third(leader, follower) : follower;
        entry_set_identity(
            entry, &(struct entry_identity){origin, what == 1 ? incarnation + 1 : incarnation, what == 2 ? 8 : 7});
        if (what == 3) entry_payload(entry)[24] = 77;            /* an unknown kind */
        if (what == 4) put_u32(entry_payload(entry) + 28, 1000); /* the key is longer than the command */
        struct peer_message message = {.type = PEER_FORWARD,
                                       .from = follower,
                                       .to = leader,
                                       .forward = {.entry = entry, .incarnation = incarnation, .sequence = 7}};
        harness_receive(harness, &message);
        harness_flush(harness, leader);
        assert_int_equal(harness->members[leader].status.raft.last_index, last);
        uint32_t position = harness_find(harness, PEER_FORWARD_REPLY, leader, follower);
        assert_true(position < harness->network_count && harness->network[position].rejected);
        harness_drop(harness, position);
        entry_unref(entry);
    }
    harness_stabilize(harness);
    assert_int_equal(harness->members[leader].status.raft.last_index, last);
    requests_end(harness);
}

TEST(test_strange_rejections)
{
    struct harness *harness = new_harness(3);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    uint64_t put = harness_put(harness, follower, 1), here = harness_put(harness, leader, 2);
    harness_flush_all(harness);
    struct harness_frame held = harness_take(harness, harness_find(harness, PEER_FORWARD, follower, leader));
    struct peer_message reply = {.type = PEER_FORWARD_REPLY,
                                 .from = leader,
                                 .to = follower,
                                 .forward_reply = {.incarnation = harness->members[follower].incarnation + 1,
                                                   .sequence = 1,
                                                   .rejected = true,
                                                   .reason = ERR_NO_LEADER}};
    harness_receive(harness, &reply); /* for an earlier incarnation */
    reply.forward_reply.incarnation = harness->members[follower].incarnation;
    reply.forward_reply.sequence = 99;
    harness_receive(harness, &reply); /* for a request that doesn't exist */
    reply.forward_reply.sequence = 0;
    harness_receive(harness, &reply);
    reply.forward_reply.sequence = 1 + 2 * REPLOG_REQUESTS_LIMIT; /* the same slot, but another sequence */
    harness_receive(harness, &reply);
    /* The leader's own request wasn't forwarded, so no peer can reject it. */
    struct peer_message to_leader = {.type = PEER_FORWARD_REPLY,
                                     .from = follower,
                                     .to = leader,
                                     .forward_reply = {.incarnation = harness->members[leader].incarnation,
                                                       .sequence = 1,
                                                       .rejected = true,
                                                       .reason = ERR_BAD_REQUEST}};
    harness_receive(harness, &to_leader);
    harness_flush_all(harness);
    assert_false(requests_done(harness, put));
    assert_false(requests_done(harness, here));
    harness_add(harness, &held);
    harness_stabilize(harness);
    requests_assert_done(harness, put, ERR_OK);
    requests_assert_done(harness, here, ERR_OK);
    /* A rejection without a valid reason counts as an internal error, never as a success. */
    uint64_t another = harness_put(harness, follower, 1);
    harness_flush(harness, follower);
    harness_drop_all(harness, PEER_FORWARD, follower, leader);
    reply.forward_reply.sequence = 2;
    reply.forward_reply.reason = 0;
    harness_receive(harness, &reply);
    harness_flush(harness, follower);
    requests_assert_done(harness, another, ERR_INTERNAL);
    requests_end(harness);
}
