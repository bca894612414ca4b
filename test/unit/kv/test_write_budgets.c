/* Writes wait for their turn, and the leader bounds what its unapplied entries may cost (replog/core/write_budgets.c). */
#include "../harness/harness.h"
#include "../harness/requests.h"
#include "../unit.h"
#include "kv/kv_internal.h"
#include "replog/core/dedup.h"

#define BACKLOG_BYTES 100000u
#define VALUE_BYTES 20000u
#define COPIES_MAX (BACKLOG_BYTES / VALUE_BYTES + 1)
#define MEMORY_BYTES 1000000u
#define TIMEOUT (10 * TIME_NS_PER_MS)

enum { ALICE = 1001, BOB = 1002 };

static struct harness *harness;
static member_id leader, follower;

static struct memory_measurement measure(void *user)
{
    (void)user;
    return (struct memory_measurement){.limit_bytes = MEMORY_BYTES};
}

static void start(struct harness_options options)
{
    options.count = 3;
    options.any_commands = true;
    if (options.unapplied_bytes_max == 0) options.unapplied_bytes_max = BACKLOG_BYTES;
    harness = harness_new(&options);
    for (member_id id = 1; id <= 3; id++) harness->members[id].kv_config.memory.measure = measure;
    leader = harness_elect(harness);
    follower = harness_follower(harness);
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
}

static uint64_t submit(member_id id, uint64_t owner, const struct command *command)
{
    harness->owner = harness->requester = owner;
    return harness_command(harness, id, command_encode(command));
}

static uint64_t put(member_id id, uint64_t owner, const char *key, size_t value_bytes)
{
    static const uint8_t zeros[VALUE_BYTES];
    return submit(id, owner,
                  &(struct command){COMMAND_PUT, .put = {bytes_of_string(key), bytes_of(zeros, value_bytes)}});
}

/* Rewrites the key "large" `count` times. Returns the last request. */
static uint64_t copy(member_id id, uint64_t owner, unsigned count)
{
    uint64_t last = 0;
    while (count-- > 0)
        last = submit(id, owner, &(struct command){COMMAND_PUT, .put = {bytes_of_string("large"), .keep_value = true}});
    return last;
}

static void put_large(void)
{
    put(leader, ALICE, "large", VALUE_BYTES);
    harness_stabilize(harness);
}

static void hang_disks(bool hang)
{
    for (member_id id = 1; id <= 3; id++) harness->members[id].disk_hangs = hang;
}

static uint64_t unapplied_count(member_id id)
{
    const struct raft_status *status = &harness->members[id].status.raft;
    return status->last_index - status->applied;
}

static void end_with_all_served(void)
{
    hang_disks(false);
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    for (uint64_t number = 1; number <= harness->request_count; number++) requests_assert_done(harness, number, ERR_OK);
    requests_end(harness);
}

/* ---- the backlog ---- */

TEST(test_expired_writes_of_many_owners_stay_charged)
{
    start((struct harness_options){.request_timeout = TIMEOUT});
    put_large();
    hang_disks(true);
    for (unsigned round = 0; round < 12; round++) {
        uint64_t last = copy(1 + round % 3, ALICE + round, 3);
        harness_run(harness, 2 * TIMEOUT);
        assert_true(requests_done(harness, last));
    }
    assert_in_range(unapplied_count(leader), 1, COPIES_MAX);
    hang_disks(false);
    requests_end(harness);
}

TEST(test_copies_of_a_value_that_is_not_applied_yet)
{
    start((struct harness_options){0});
    hang_disks(true);
    put(leader, ALICE, "large", VALUE_BYTES);
    copy(leader, ALICE, 30);
    copy(follower, ALICE, 30);
    harness_stabilize(harness);
    assert_in_range(unapplied_count(leader), 2, 1 + COPIES_MAX);
    end_with_all_served();
}

TEST(test_ranges_of_keys_that_are_not_applied_yet)
{
    start((struct harness_options){.apply_cost_max = 1000});
    hang_disks(true);
    put(leader, ALICE, "large", VALUE_BYTES); /* an entry of this size could add a thousand keys */
    for (int i = 0; i < 30; i++)
        submit(leader, ALICE,
               &(struct command){COMMAND_DELETE, .delete = {bytes_of_string("a"), bytes_of_string("z")}});
    harness_stabilize(harness);
    assert_int_equal(unapplied_count(leader), 2);
    end_with_all_served();
}

TEST(test_owners_take_turns)
{
    start((struct harness_options){0});
    put_large();
    store_revision before = harness->revision;
    copy(leader, ALICE, 100);
    uint64_t plain = put(follower, BOB, "small", 1), costly = copy(follower, BOB, 1);
    harness_stabilize(harness);
    assert_in_range(harness_request(harness, plain)->revision - before, 1, COPIES_MAX + 1);
    assert_in_range(harness_request(harness, costly)->revision - before, 1, COPIES_MAX + 3);
    end_with_all_served();
}

TEST(test_queued_commands_are_applied_once_after_a_change_of_leader)
{
    start((struct harness_options){.duplicates = true});
    put_large();
    store_revision before = harness->revision;
    copy(leader, ALICE, 20);
    copy(follower, BOB, 20);
    harness_flush_all(harness);
    for (uint32_t i = harness->network_count; i-- > 0;) harness_duplicate(harness, i);
    requests_transfer(harness, leader, requests_third(leader, follower));
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    assert_int_equal(harness->revision, before + 40);
    end_with_all_served();
}

/* ---- history that a snapshot retains ---- */

static void copy_during_snapshot(member_id id)
{
    put_large();
    assert_int_equal(harness_snapshot_begin(harness, id), ERR_OK);
    copy(requests_third(leader, follower), ALICE, 4 * MEMORY_BYTES / VALUE_BYTES);
    harness_stabilize(harness);
    assert_true(store_memory_bytes(kv_store(harness->members[id].kv)) < 2 * MEMORY_BYTES);
}

static unsigned hold_warning_count;

static void count_hold_warnings(struct logger *logger, enum logger_level level, const char *event, const char *fields)
{
    (void)logger, (void)level;
    hold_warning_count += strstr(event, "applying no writes") != NULL && strstr(fields, "waits_for=snapshot") != NULL;
}

TEST(test_a_follower_applies_no_faster_than_it_frees)
{
    static struct logger logger = {.level = LOGGER_LEVEL_WARN, .write = count_hold_warnings};
    start((struct harness_options){0});
    harness->members[follower].kv->logger = &logger;
    copy_during_snapshot(follower);
    assert_int_equal(hold_warning_count, 1);
    while (harness->members[follower].making.active) harness_snapshot_step(harness, follower);
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    assert_int_equal(harness->members[follower].revision, harness->revision);
    end_with_all_served();
}

/* So many pass that the waiting copies fall out of the window in which duplicates are detected. */
TEST(test_only_copies_wait_for_the_snapshot_of_the_leader)
{
    start((struct harness_options){0});
    copy_during_snapshot(leader);
    uint64_t last = 0;
    for (unsigned i = 0; i < DEDUP_WINDOW; i++)
        last = submit(requests_third(leader, follower), BOB,
                      &(struct command){COMMAND_DELETE, .delete.key = bytes_of_string("none")});
    harness_stabilize(harness);
    requests_assert_done(harness, last, ERR_OK);
    while (harness->members[leader].making.active) harness_snapshot_step(harness, leader);
    end_with_all_served();
}

/* ---- waiting ---- */

TEST(test_a_crowd_waits)
{
    start((struct harness_options){.requests_max = REPLOG_REQUESTS_LIMIT, .unapplied_bytes_max = 4 << 20});
    for (unsigned i = 0; i < 20000; i++) put(leader, i % 2 ? ALICE : BOB + i, "small", 1);
    end_with_all_served();
}

static bool is_rejected(uint64_t number)
{
    harness_flush(harness, leader);
    return requests_done(harness, number) && harness_request(harness, number)->error == ERR_OVERLOADED;
}

TEST(test_what_waits_is_limited_but_root_has_a_reserve)
{
    start((struct harness_options){0});
    submit(leader, 0,
           &(struct command){COMMAND_USERS, .users = {USERS_ENABLE_WITH_ROOT, .name = bytes_of_string(USERS_ROOT),
                                                      .secret = bytes_of_string("hash")}});
    harness_stabilize(harness);
    hang_disks(true);
    uint64_t count = 0;
    while (!is_rejected(put(leader, ALICE + count, "large", VALUE_BYTES))) count++;
    assert_in_range(count * VALUE_BYTES, REPLOG_WAITING_BYTES_MIN * 9 / 10, REPLOG_WAITING_BYTES_MIN + BACKLOG_BYTES);

    uint64_t root = users_root(kv_users(harness->members[leader].kv));
    for (int i = 0; i < 10; i++) assert_false(is_rejected(put(leader, root, "large", VALUE_BYTES)));
    hang_disks(false);
    requests_end(harness);
}
