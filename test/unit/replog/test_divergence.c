/* Members compare their applied state. A member that differs from a majority stops serving, and reports it. */

#include "../harness/harness.h"
#include "../unit.h"

#define A_WHILE (10 * HARNESS_HEARTBEAT)
#define PATIENCE (2 * HARNESS_ELECTION_TIMEOUT)

/* Returns a cluster with a leader, in which every member has applied something. */
static struct harness *new_harness(uint32_t count, member_id *leader)
{
    struct harness_options options = {.count = count, .seed = 5};
    struct harness *harness = harness_new(&options);
    *leader = harness_elect(harness);
    for (uint32_t key = 0; key < 5; key++) harness_put(harness, *leader, key);
    harness_stabilize(harness);
    harness_run(harness, 3 * HARNESS_HEARTBEAT);
    return harness;
}

static void end(struct harness *harness)
{
    assert_string_equal(harness->violation, "");
    harness_free(harness);
}

/* Writes a key, so that members compute new hashes. */
static void put(struct harness *harness, member_id id)
{
    harness_put(harness, id, 1);
    harness_stabilize(harness);
}

static bool diverged(const struct harness *harness, member_id id)
{
    struct replog_status status = replog_status(harness->members[id].replog);
    return status.diverged;
}

static bool leads(const struct harness *harness, member_id id)
{
    if (harness->members[id].replog == NULL) return false;
    struct replog_status status = replog_status(harness->members[id].replog);
    return status.raft.role == RAFT_LEADER;
}

static uint32_t count_diverged(const struct harness *harness)
{
    uint32_t count = 0;
    for (member_id id = 1; id <= harness->options.count; id++) count += diverged(harness, id);
    return count;
}

static void assert_result(const struct harness *harness, uint64_t number, enum error error)
{
    const struct harness_request *request = harness_request(harness, number);
    assert_true(request->done);
    assert_string_equal(error_code(request->error), error_code(error));
}

/* Returns the n-th member after this one, wrapping around. */
static member_id after(const struct harness *harness, member_id id, uint32_t n)
{
    return (id - 1 + n) % harness->options.count + 1;
}

TEST(test_equal_members_keep_serving)
{
    for (uint32_t count = 1; count <= 5; count += 2) {
        member_id leader;
        struct harness *harness = new_harness(count, &leader);
        for (int i = 0; i < 50; i++) {
            harness_put(harness, after(harness, leader, (uint32_t)i), (uint32_t)i % HARNESS_KEYS);
            harness_run(harness, HARNESS_HEARTBEAT / 3);
        }
        harness_run(harness, A_WHILE + PATIENCE);
        assert_int_equal(count_diverged(harness), 0);
        harness_check_end(harness);
        end(harness);
    }
}

TEST(test_a_follower_that_differs_stops_serving)
{
    member_id leader;
    struct harness *harness = new_harness(3, &leader);
    member_id odd = after(harness, leader, 1), other = after(harness, leader, 2);
    harness_tamper(harness, odd, 1);
    put(harness, leader);
    harness_run(harness, A_WHILE);
    assert_true(diverged(harness, odd));
    assert_false(diverged(harness, leader));
    assert_false(diverged(harness, other));
    uint64_t write = harness_put(harness, odd, 3), read = harness_read(harness, odd, 3);
    uint64_t renewal = harness_renew(harness, odd, 1);
    uint64_t good_write = harness_put(harness, other, 3);
    harness_stabilize(harness);
    uint64_t good_read = harness_read(harness, leader, 3);
    harness_stabilize(harness);
    assert_result(harness, write, ERR_DIVERGED);
    assert_result(harness, read, ERR_DIVERGED);
    assert_result(harness, renewal, ERR_DIVERGED);
    assert_int_equal(harness_snapshot_begin(harness, odd), ERR_NOT_READY); /* it would make the wrong state durable */
    assert_result(harness, good_write, ERR_OK);
    assert_result(harness, good_read, ERR_OK);
    end(harness);
}

/* Pending requests fail as soon as the member stops serving, and not at their deadlines. */
TEST(test_requests_in_flight_fail_at_once)
{
    member_id leader;
    struct harness *harness = new_harness(3, &leader);
    member_id odd = after(harness, leader, 1);
    /* These requests were sent, and then lost. Only their deadlines would end them. */
    uint64_t write = harness_put(harness, odd, 3), read = harness_read(harness, odd, 3);
    harness_flush(harness, odd);
    harness_drop_all(harness, PEER_FORWARD, odd, 0);
    harness_drop_all(harness, PEER_READ, odd, 0);
    assert_false(harness_request(harness, write)->done || harness_request(harness, read)->done);
    time_ns sent_at = harness->now;
    harness_tamper(harness, odd, 1);
    put(harness, leader);
    while (!diverged(harness, odd)) harness_run(harness, HARNESS_HEARTBEAT / 2);
    assert_true(harness->now < sent_at + HARNESS_ELECTION_TIMEOUT);
    assert_result(harness, write, ERR_DIVERGED);
    assert_result(harness, read, ERR_DIVERGED);
    end(harness);
}

/* If the leader differs, it stops. Another member takes over, and the old leader never leads again. */
TEST(test_a_leader_that_differs_steps_down)
{
    for (uint32_t count = 3; count <= 5; count += 2) {
        member_id leader;
        struct harness *harness = new_harness(count, &leader);
        harness_tamper(harness, leader, 1);
        put(harness, leader);
        harness_run(harness, A_WHILE + 3 * HARNESS_ELECTION_TIMEOUT);
        assert_true(diverged(harness, leader));
        assert_int_equal(count_diverged(harness), 1);
        member_id next = harness_leader(harness);
        assert_true(next != 0 && next != leader);
        uint64_t write = harness_put(harness, next, 4);
        harness_stabilize(harness);
        assert_result(harness, write, ERR_OK);
        /* The old leader doesn't lead even if it is asked to, or if the next leader crashes. */
        struct replog_event transfer = {REPLOG_RAFT, .raft = {RAFT_TRANSFER, .target = leader}};
        harness_step(harness, next, &transfer);
        harness_flush(harness, next);
        harness_stabilize(harness);
        harness_run(harness, 3 * HARNESS_ELECTION_TIMEOUT);
        assert_false(leads(harness, leader));
        harness_crash(harness, next, true);
        harness_run(harness, 5 * HARNESS_ELECTION_TIMEOUT);
        assert_false(leads(harness, leader));
        end(harness);
    }
}

/* Two of five members diverge, each differently. The leader stops both. */
TEST(test_a_minority_of_two)
{
    member_id leader;
    struct harness *harness = new_harness(5, &leader);
    member_id one = after(harness, leader, 1), two = after(harness, leader, 3);
    harness_tamper(harness, one, 1);
    put(harness, leader);
    harness_tamper(harness, two, 2);
    put(harness, leader);
    harness_run(harness, A_WHILE);
    assert_true(diverged(harness, one) && diverged(harness, two));
    assert_int_equal(count_diverged(harness), 2);
    end(harness);
}

/* A member's earlier agreement doesn't support the leader after that member began to differ. */
TEST(test_an_old_agreement_is_no_witness)
{
    member_id leader;
    struct harness *harness = new_harness(3, &leader);
    member_id one = after(harness, leader, 1), two = after(harness, leader, 2);
    /* The leader's own state becomes wrong, so both others differ from it at the next index. At first, only one of them
       can report this. */
    harness_tamper(harness, leader, 1);
    harness->members[leader].cuts[two] = true;
    harness->members[two].cuts[leader] = true;
    put(harness, leader);
    harness_run(harness, 4 * HARNESS_HEARTBEAT);
    assert_false(diverged(harness, one));
    harness->members[leader].cuts[two] = false;
    harness->members[two].cuts[leader] = false;
    put(harness, leader);
    harness_run(harness, A_WHILE + 3 * HARNESS_ELECTION_TIMEOUT);
    assert_true(diverged(harness, leader));
    assert_false(diverged(harness, one) || diverged(harness, two));
    end(harness);
}

/* Three members have three different states. No state has a majority, so no member serves. */
TEST(test_without_a_majority_all_stop)
{
    member_id leader;
    struct harness *harness = new_harness(3, &leader);
    harness_tamper(harness, after(harness, leader, 1), 1);
    harness_tamper(harness, after(harness, leader, 2), 2);
    put(harness, leader);
    harness_run(harness, A_WHILE);
    assert_int_equal(count_diverged(harness), 0);
    harness_run(harness, PATIENCE + A_WHILE);
    assert_int_equal(count_diverged(harness), 3);
    for (member_id id = 1; id <= 3; id++) {
        uint64_t read = harness_read(harness, id, 1);
        harness_stabilize(harness);
        assert_result(harness, read, ERR_DIVERGED);
    }
    harness_run(harness, 5 * HARNESS_ELECTION_TIMEOUT);
    assert_int_equal(harness_leader(harness), 0);
    end(harness);
}

/* One member is down, and the other two differ. There is no majority either. */
TEST(test_two_that_differ_while_one_is_down)
{
    member_id leader;
    struct harness *harness = new_harness(3, &leader);
    member_id one = after(harness, leader, 1), two = after(harness, leader, 2);
    harness_crash(harness, two, true);
    harness_tamper(harness, one, 1);
    put(harness, leader);
    harness_run(harness, PATIENCE + A_WHILE);
    assert_true(diverged(harness, leader) && diverged(harness, one));
    end(harness);
}

/* The third member returns in time, and decides. */
TEST(test_a_third_decides_in_time)
{
    member_id leader;
    struct harness *harness = new_harness(3, &leader);
    member_id one = after(harness, leader, 1), two = after(harness, leader, 2);
    harness_crash(harness, two, true);
    harness_tamper(harness, one, 1);
    put(harness, leader);
    harness_run(harness, HARNESS_ELECTION_TIMEOUT / 2);
    harness_start(harness, two);
    harness_connect(harness, leader, two);
    harness_connect(harness, one, two);
    put(harness, leader);
    harness_run(harness, A_WHILE);
    assert_true(diverged(harness, one));
    assert_int_equal(count_diverged(harness), 1);
    harness_run(harness, 2 * PATIENCE);
    assert_int_equal(count_diverged(harness), 1);
    end(harness);
}

/* A stopped member that restarts with correct data serves again. If its data are wrong, it is stopped again. */
TEST(test_a_restarted_member_is_checked_again)
{
    for (int wrong = 0; wrong <= 1; wrong++) {
        member_id leader;
        struct harness *harness = new_harness(3, &leader);
        member_id odd = after(harness, leader, 1);
        harness_tamper(harness, odd, 1);
        put(harness, leader);
        harness_run(harness, A_WHILE);
        assert_true(diverged(harness, odd));
        harness_crash(harness, odd, true);
        harness_start(harness, odd);
        if (wrong == 1) harness_tamper(harness, odd, 1);
        for (member_id id = 1; id <= 3; id++) {
            if (id != odd) harness_connect(harness, odd, id);
        }
        put(harness, leader);
        harness_run(harness, A_WHILE);
        assert_int_equal(diverged(harness, odd), wrong);
        assert_int_equal(count_diverged(harness), wrong);
        end(harness);
    }
}

/* Only the leader can stop a member. */
TEST(test_a_follower_cant_stop_another)
{
    member_id leader;
    struct harness *harness = new_harness(3, &leader);
    member_id one = after(harness, leader, 1), two = after(harness, leader, 2);
    struct peer_message lie = {.type = PEER_DIVERGED, .from = one, .to = two, .diverged = {.index = 1}};
    harness_receive(harness, &lie);
    lie.to = leader;
    harness_receive(harness, &lie);
    assert_int_equal(count_diverged(harness), 0);
    end(harness);
}

/* A witness has no state, so it can't tell which of two data members is right. */
TEST(test_a_witness_breaks_no_tie)
{
    struct harness *harness = harness_new(&(struct harness_options){.count = 3, .witness = 3, .seed = 5});
    member_id leader = harness_elect(harness);
    put(harness, leader);
    harness_tamper(harness, leader == 1 ? 2 : 1, 1);
    put(harness, leader);
    harness_run(harness, A_WHILE + PATIENCE);
    assert_true(diverged(harness, 1) && diverged(harness, 2));
    assert_false(diverged(harness, 3));
    end(harness);
}
