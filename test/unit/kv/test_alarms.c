/* Alarms: every member rejects the same commands, alarms are replicated, and an exceeded quota raises one. */
#include <stdio.h>

#include "../harness/harness.h"
#include "../harness/requests.h"
#include "../txn_maker.h"
#include "../unit.h"

static struct bytes key(const char *text)
{
    return bytes_of_string(text);
}

static enum error outcome_of(struct harness *harness, struct entry *command)
{
    member_id leader = harness_leader(harness);
    uint64_t number = harness_command(harness, leader, command);
    harness_stabilize(harness);
    assert_true(requests_done(harness, number));
    return harness_request(harness, number)->error;
}

static uint64_t count_of(struct harness *harness, struct entry *command)
{
    uint64_t number = harness_command(harness, harness_leader(harness), command);
    harness_stabilize(harness);
    requests_assert_done(harness, number, ERR_OK);
    return harness_request(harness, number)->count;
}

static struct harness *three(void)
{
    struct harness_options options = {.count = 3, .seed = 11, .any_commands = true};
    struct harness *harness = harness_new(&options);
    harness_elect(harness);
    return harness;
}

/* Returns a transaction with a put hidden in a nested transaction of the failure branch. */
static struct entry *hidden_put(void)
{
    struct txn_op put = {.kind = TXN_PUT, .put = {.key = key("b"), .value = key("2")}};
    struct txn_op nested = {.kind = TXN_NESTED, .nested = {.success = &put, .success_count = 1}};
    return command_txn(&(struct txn){.failure = &nested, .failure_count = 1});
}

static struct entry *delete_in_txn(void)
{
    struct txn_op delete = {.kind = TXN_DELETE, .delete = {.key = key("a")}};
    return command_txn(&(struct txn){.success = &delete, .success_count = 1});
}

TEST(test_no_space)
{
    struct harness *harness = three();
    assert_int_equal(outcome_of(harness, command_put(key("a"), key("1"), 0)), ERR_OK);
    assert_int_equal(outcome_of(harness, command_lease_grant(7, 1000)), ERR_OK);
    assert_int_equal(count_of(harness, command_alarm(1, ALARM_NO_SPACE, true)), 1);
    assert_int_equal(count_of(harness, command_alarm(1, ALARM_NO_SPACE, true)), 1); /* the alarm is on, as requested */
    assert_int_equal(count_of(harness, command_alarm(2, ALARM_NO_SPACE, true)), 1);

    assert_int_equal(outcome_of(harness, command_put(key("a"), key("2"), 0)), ERR_QUOTA);
    assert_int_equal(outcome_of(harness, hidden_put()), ERR_QUOTA);
    assert_int_equal(outcome_of(harness, command_lease_grant(8, 1000)), ERR_QUOTA);
    assert_int_equal(outcome_of(harness, delete_in_txn()), ERR_OK);
    assert_int_equal(outcome_of(harness, command_delete(key("a"))), ERR_OK);
    assert_int_equal(outcome_of(harness, command_lease_revoke(7)), ERR_OK);
    assert_int_equal(outcome_of(harness, command_compact(2)), ERR_OK);

    /* One member's alarm is disarmed, while the other's stays. */
    assert_int_equal(count_of(harness, command_alarm(1, ALARM_NO_SPACE, false)), 1);
    assert_int_equal(count_of(harness, command_alarm(1, ALARM_NO_SPACE, false)), 0);
    assert_int_equal(outcome_of(harness, command_put(key("a"), key("2"), 0)), ERR_QUOTA);
    assert_int_equal(count_of(harness, command_alarm(2, ALARM_NO_SPACE, false)), 1);
    assert_int_equal(outcome_of(harness, command_put(key("a"), key("2"), 0)), ERR_OK);
    requests_end(harness);
}

TEST(test_corrupt)
{
    struct harness *harness = three();
    assert_int_equal(outcome_of(harness, command_put(key("a"), key("1"), 0)), ERR_OK);
    assert_int_equal(count_of(harness, command_alarm(0, ALARM_CORRUPT, true)), 1);
    assert_int_equal(outcome_of(harness, command_put(key("a"), key("2"), 0)), ERR_DIVERGED);
    assert_int_equal(outcome_of(harness, command_delete(key("a"))), ERR_DIVERGED);
    assert_int_equal(outcome_of(harness, delete_in_txn()), ERR_DIVERGED);
    assert_int_equal(outcome_of(harness, command_compact(2)), ERR_DIVERGED);
    assert_int_equal(outcome_of(harness, command_lease_revoke(7)), ERR_DIVERGED);
    assert_int_equal(count_of(harness, command_alarm(0, ALARM_CORRUPT, false)), 1);
    assert_int_equal(outcome_of(harness, command_delete(key("a"))), ERR_OK);
    requests_end(harness);
}

/* Commands that members propose themselves are deferred, too, and executed afterward. */
TEST(test_corrupt_alarm_defers_internal_commands)
{
    struct harness_options options = {.count = 3, .seed = 13, .any_commands = true, .history_bytes_budget = 2000};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness);
    assert_int_equal(outcome_of(harness, command_lease_grant(7, 2)), ERR_OK);
    /* The alarm follows the put that exceeds the history budget, so the compaction for the budget comes after both. */
    static uint8_t value[1500];
    for (int i = 0; i < 2; i++) outcome_of(harness, command_put(key("a"), bytes_of(value, sizeof value), 0));
    uint64_t put = harness_command(harness, leader, command_put(key("a"), bytes_of(value, sizeof value), 0));
    uint64_t alarm = harness_command(harness, leader, command_alarm(0, ALARM_CORRUPT, true));
    harness_stabilize(harness);
    requests_assert_done(harness, put, ERR_OK);
    requests_assert_done(harness, alarm, ERR_OK);
    raft_index before = harness->members[leader].status.raft.last_index;
    harness_run(harness, 10 * TIME_NS_PER_S);
    assert_in_range(harness->members[leader].status.raft.last_index, before, before + 3);

    count_of(harness, command_alarm(0, ALARM_CORRUPT, false));
    harness_run(harness, TIME_NS_PER_S);
    const struct store *store = kv_store(harness->members[leader].kv);
    assert_int_equal(store_lease_count(store), 0);
    assert_true(store_compacted_revision(store) > 0);
    requests_end(harness);
}

/* A member that lost the alarms would apply the next put differently, and the harness compares the results. The
   snapshot also holds users, because the types of chunks have a fixed order. */
TEST(test_in_a_snapshot)
{
    struct harness *harness = three();
    member_id leader = harness_leader(harness);
    struct users_change role = {.kind = ROLE_ADD, .name = key("reader")};
    outcome_of(harness, command_encode(&(struct command){COMMAND_USERS, .users = role}));
    count_of(harness, command_alarm(1, ALARM_NO_SPACE, true));
    count_of(harness, command_alarm(3, ALARM_CORRUPT, true));
    assert_int_equal(harness_snapshot_begin(harness, leader), ERR_OK);
    while (!harness_snapshot_step(harness, leader)) {}
    struct harness_member *member = &harness->members[leader];
    struct kv *kv = harness_kv(member);
    struct replog *loaded = replog_new(&member->config, &kv_machine, kv, NULL);
    assert_int_equal(harness_load(loaded, buffer_bytes(&member->disk.snapshot)), ERR_OK);
    assert_int_equal(replog_load_finish(loaded), ERR_OK);
    const struct alarms *alarms = kv_alarms(kv);
    assert_int_equal(alarms->count, 2);
    assert_true(alarms_has(alarms, (struct alarm){1, ALARM_NO_SPACE}));
    assert_true(alarms_has(alarms, (struct alarm){3, ALARM_CORRUPT}));
    assert_non_null(users_find_role(kv_users(kv), key("reader")));
    replog_free(loaded);
    kv_free(kv);
    requests_end(harness);
}

TEST(test_the_quota)
{
    struct harness_options options = {.count = 3, .seed = 12, .any_commands = true};
    struct harness *harness = harness_new(&options);
    for (member_id id = 1; id <= 3; id++) harness->members[id].kv_config.quota_bytes = 20000;
    member_id leader = harness_elect(harness);
    static uint8_t value[9000];
    uint32_t puts = 0;
    char name[16];
    while (puts < 10) {
        snprintf(name, sizeof name, "%u", puts);
        if (outcome_of(harness, command_put(key(name), bytes_of(value, sizeof value), 0)) != ERR_OK) break;
        puts++;
    }
    assert_int_equal(puts, 2); /* the second put exceeded the quota */
    assert_int_equal(outcome_of(harness, command_put(key("a"), key("1"), 0)), ERR_QUOTA);
    for (member_id id = 1; id <= 3; id++) {
        const struct alarms *alarms = kv_alarms(harness->members[id].kv);
        assert_int_equal(alarms->count, 1);
        assert_true(alarms_has(alarms, (struct alarm){leader, ALARM_NO_SPACE}));
    }
    /* If the alarm is disarmed too early, the next change raises it again. */
    count_of(harness, command_alarm(leader, ALARM_NO_SPACE, false));
    harness_run(harness, HARNESS_HEARTBEAT);
    assert_false(alarms_any(kv_alarms(harness->members[leader].kv), ALARM_NO_SPACE));
    assert_int_equal(outcome_of(harness, command_put(key("a"), key("1"), 0)), ERR_OK);
    harness_run(harness, HARNESS_HEARTBEAT);
    assert_true(alarms_any(kv_alarms(harness->members[leader].kv), ALARM_NO_SPACE));
    /* Deleted keys are only history, which is compacted when space is needed. */
    assert_int_equal(outcome_of(harness, command_delete(key("0"))), ERR_OK);
    count_of(harness, command_alarm(leader, ALARM_NO_SPACE, false));
    harness_run(harness, HARNESS_HEARTBEAT);
    assert_int_equal(outcome_of(harness, command_put(key("a"), key("1"), 0)), ERR_OK);
    requests_end(harness);
}

TEST(test_invalid_payloads)
{
    struct alarms alarms = {.count = 0};
    uint8_t payload[32] = {0};
    assert_int_equal(alarms_decode(&alarms, bytes_of(payload, 0)), ERR_OK);
    assert_int_equal(alarms_decode(&alarms, bytes_of(payload, 15)), ERR_CORRUPT_FILE);
    assert_int_equal(alarms_decode(&alarms, bytes_of(payload, 16)), ERR_CORRUPT_FILE); /* there is no such type */
    payload[8] = payload[24] = ALARM_CORRUPT;
    assert_int_equal(alarms_decode(&alarms, bytes_of(payload, 16)), ERR_OK);
    assert_int_equal(alarms_decode(&alarms, bytes_of(payload, 32)), ERR_CORRUPT_FILE); /* the same alarm twice */
    payload[24] = ALARM_NO_SPACE;
    assert_int_equal(alarms_decode(&alarms, bytes_of(payload, 32)), ERR_CORRUPT_FILE); /* in the wrong order */
}
