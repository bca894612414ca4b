/* Which commands may use the log's last space while the disks are full. */
#include "../harness/harness.h"
#include "../harness/requests.h"
#include "../unit.h"
#include "lease_steps.h"

static enum error run(struct harness *harness, member_id id, struct entry *command)
{
    uint64_t number = harness_command(harness, id, command);
    harness_stabilize(harness);
    assert_true(requests_done(harness, number));
    return harness_request(harness, number)->error;
}

static struct entry *delete_of(const char *key, const char *end)
{
    return command_delete_request(&(struct delete_request){bytes_of_string(key), bytes_of_string(end), false});
}

static struct entry *compaction_at(store_revision revision)
{
    return command_encode(&(struct command){COMMAND_COMPACT, .compact = revision});
}

/* Only the followers' disks are full, so the leader can't tell how much space their logs have left. */
TEST(test_only_commands_that_free_space_reach_the_log)
{
    struct harness *harness = harness_new(&(struct harness_options){.count = 3, .any_commands = true});
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    for (const char *key = "abcd"; *key != '\0'; key++)
        assert_int_equal(run(harness, leader, command_put(bytes_of(key, 1), bytes_of_string("1"), 0)), ERR_OK);
    assert_int_equal(run(harness, leader, command_lease_grant(1, 600)), ERR_OK);
    assert_int_equal(run(harness, leader, compaction_at(2)), ERR_OK);
    for (member_id id = 1; id <= 3; id++) {
        if (id != leader) harness_step(harness, id, &(struct replog_event){.type = REPLOG_DISK_FULL, .full = true});
    }
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);

    static const uint8_t long_key[10000];
    struct txn_op deletes[] = {{.kind = TXN_DELETE, .delete.key = bytes_of_string("a")},
                               {.kind = TXN_DELETE, .delete.key = bytes_of(long_key, sizeof long_key)}};
    struct txn other_branch = {.failure = deletes, .failure_count = 1};
    struct txn padded = {.success = deletes, .success_count = 2};
    struct backup_event report = {BACKUP_EVENT_SAFE, bytes_of_string("archive"), .time_s = 1, .safe_s = 1};
    struct entry *useless[] = {
        delete_of("missing", ""),
        delete_of("x", "z"),
        delete_of("d", "a"),
        command_txn(&other_branch),
        command_txn(&padded),
        command_encode(&(struct command){COMMAND_LEASE_REVOKE, .revoke = 2}),
        command_encode(&(struct command){COMMAND_BACKUP_EVENT, .backup_event = report}),
        compaction_at(100),
    };
    raft_index last_index = lease_last_index(harness, leader);
    for (size_t i = 0; i < ARRAY_COUNT(useless); i++)
        assert_int_equal(run(harness, follower, useless[i]), ERR_NO_SPACE);
    assert_int_equal(run(harness, follower, compaction_at(2)), ERR_COMPACTED);
    assert_int_equal(lease_last_index(harness, leader), last_index);

    struct entry *useful[] = {
        command_txn(&(struct txn){.success = deletes, .success_count = 1}),   delete_of("b", ""), delete_of("a", "z"),
        command_encode(&(struct command){COMMAND_LEASE_REVOKE, .revoke = 1}), compaction_at(8),
    };
    for (size_t i = 0; i < ARRAY_COUNT(useful); i++) assert_int_equal(run(harness, follower, useful[i]), ERR_OK);
    assert_int_equal(store_key_count(kv_store(harness->members[leader].kv)), 0);
    requests_end(harness);
}
