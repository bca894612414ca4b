/* What a cluster does when memory is short: it compacts, then rejects new data, and a member that can't hold the data
   stops. The test sets each member's limit and resident memory. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "../harness/harness.h"
#include "../harness/requests.h"
#include "base/work.h"
#include "kv/memory_guard.h"

#define SMALL 1000000u
#define LARGE (100u * SMALL)
#define VALUE_BYTES 10000u /* a hundredth of SMALL */

static struct host {
    struct memory_measurement measurement;
    unsigned release_count;
} hosts[MEMBERS_MAX + 1];

static struct memory_measurement host_measure(void *user)
{
    return ((struct host *)user)->measurement;
}

static void host_release(void *user)
{
    ((struct host *)user)->release_count++;
}

/* Starts a cluster in which member 1 leads, and member N has limits[N - 1]. */
static struct harness *start(struct harness_options options, const uint64_t *limits)
{
    options.any_commands = true;
    options.history_bytes_budget = LARGE;
    struct harness *harness = harness_new(&options);
    for (member_id id = 1; id <= options.count; id++) {
        hosts[id] = (struct host){.measurement.limit_bytes = limits[id - 1]};
        harness->members[id].kv_config.memory = (struct kv_memory_host){host_measure, host_release, &hosts[id]};
    }
    harness_elect(harness);
    harness_run(harness, 3 * HARNESS_ELECTION_TIMEOUT);
    if (harness_leader(harness) != 1) requests_transfer(harness, harness_leader(harness), 1);
    harness_run(harness, 3 * HARNESS_ELECTION_TIMEOUT);
    return harness;
}

static const struct store *store_of(const struct harness *harness, member_id id)
{
    return kv_store(harness->members[id].kv);
}

static uint64_t percent_used(const struct harness *harness, member_id id)
{
    return store_memory_bytes(store_of(harness, id)) * 100 / hosts[id].measurement.limit_bytes;
}

static enum memory_action action_of(const struct harness *harness, member_id id)
{
    return replog_current(harness->members[id].replog)->memory.action;
}

/* The result is valid until the next call. */
static struct bytes key_of(unsigned number)
{
    static char text[16];
    snprintf(text, sizeof text, "k%06u", number);
    return bytes_of_string(text);
}

static struct bytes value_of(size_t size)
{
    static const uint8_t zeros[2 * VALUE_BYTES]; /* the harness's members don't compress */
    return bytes_of(zeros, size);
}

static enum error run(struct harness *harness, member_id id, struct entry *command)
{
    uint64_t number = harness_command(harness, id, command);
    harness_stabilize(harness);
    harness_run(harness, HARNESS_HEARTBEAT / 10);
    assert_true(requests_done(harness, number));
    return harness_request(harness, number)->error;
}

static enum error put(struct harness *harness, member_id id, unsigned key, size_t value_bytes)
{
    return run(harness, id, command_put(key_of(key), value_of(value_bytes), 0));
}

static enum error delete_below(struct harness *harness, unsigned end)
{
    return run(harness, 1, command_delete_request(&(struct delete_request){bytes_of_string("k"), key_of(end), false}));
}

/* Puts new keys until one is rejected, or until there are `count_max`. Returns their number. */
static unsigned fill(struct harness *harness, member_id id, size_t value_bytes, unsigned count_max)
{
    for (unsigned key = 0; key < count_max; key++) {
        enum error error = put(harness, id, key, value_bytes);
        if (error == ERR_OK) continue;
        assert_int_equal(error, ERR_NO_MEMORY);
        return key;
    }
    return count_max;
}

static void test_full_and_back(void **state)
{
    (void)state;
    struct harness *harness = start((struct harness_options){.count = 3}, (uint64_t[]){SMALL, SMALL, SMALL});
    unsigned count = fill(harness, 2, VALUE_BYTES, 100);
    assert_in_range(count, 67, 76);
    harness_run(harness, 10 * HARNESS_ELECTION_TIMEOUT);
    assert_int_equal(harness_leader(harness), 1);

    /* Rejected commands don't reach the log, whichever member receives them. */
    raft_index last_index = harness->members[1].status.raft.last_index;
    for (member_id id = 1; id <= 3; id++) assert_int_equal(put(harness, id, count, 1), ERR_NO_MEMORY);
    assert_int_equal(run(harness, 1, command_lease_grant(1, 60)), ERR_NO_MEMORY);
    assert_int_equal(put(harness, 1, 0, VALUE_BYTES + MEMORY_UPDATE_BYTES_MAX + 1), ERR_NO_MEMORY);
    struct txn_op create = {.kind = TXN_PUT, .put = {.key = bytes_of_string("new")}};
    struct txn_op nested = {.kind = TXN_NESTED, .nested = {.success = &create, .success_count = 1}};
    assert_int_equal(run(harness, 1, command_txn(&(struct txn){.failure = &nested, .failure_count = 1})),
                     ERR_NO_MEMORY);
    assert_int_equal(harness->members[1].status.raft.last_index, last_index);

    /* Kubernetes deletes an object with two transactions. The first one marks it. */
    struct txn_op mark = {.kind = TXN_PUT, .put = {.key = key_of(0), .value = value_of(VALUE_BYTES + 100)}};
    struct txn_op remove = {.kind = TXN_DELETE, .delete = {.key = key_of(0)}};
    assert_int_equal(run(harness, 2, command_txn(&(struct txn){.success = &mark, .success_count = 1})), ERR_OK);
    assert_int_equal(run(harness, 2, command_txn(&(struct txn){.success = &remove, .success_count = 1})), ERR_OK);

    /* Writes resume only well below the threshold, and nobody has to compact or to disarm an alarm. */
    assert_int_equal(delete_below(harness, 2), ERR_OK);
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    assert_in_range(percent_used(harness, 1), 72, 74);
    assert_int_equal(put(harness, 1, count, 1), ERR_NO_MEMORY);
    assert_int_equal(delete_below(harness, 10), ERR_OK);
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    assert_int_equal(put(harness, 3, count, VALUE_BYTES), ERR_OK);
    requests_end(harness);
}

static void test_small_updates_are_limited_too(void **state)
{
    (void)state;
    struct harness *harness = start((struct harness_options){.count = 1}, (uint64_t[]){SMALL});
    assert_int_equal(run(harness, 1, command_lease_grant(1, 600)), ERR_OK);
    unsigned count = fill(harness, 1, VALUE_BYTES, 100), key = 0;
    while (key < count && put(harness, 1, key, VALUE_BYTES + MEMORY_UPDATE_BYTES_MAX) == ERR_OK) key++;
    assert_in_range(key, 5, count - 1);
    assert_in_range(percent_used(harness, 1), 77, 80);

    assert_int_equal(run(harness, 1, command_lease_revoke(1)), ERR_OK);
    assert_int_equal(delete_below(harness, 1), ERR_OK);
    requests_end(harness);
}

static void test_history_gives_way_first(void **state)
{
    (void)state;
    struct harness *harness = start((struct harness_options){.count = 3}, (uint64_t[]){LARGE, SMALL, SMALL});
    for (unsigned i = 0; i < 300; i++) {
        assert_int_equal(put(harness, 1, i % 10, VALUE_BYTES), ERR_OK);
        if (i == 65) assert_int_equal(store_compacted_revision(store_of(harness, 1)), 0);
        if (i > 70) assert_in_range(percent_used(harness, 2), 65, 73);
    }
    assert_in_range(harness->members[1].kv_status.early_compactions, 20, 120);
    requests_end(harness);
}

static void test_tombstones_fit(void **state)
{
    (void)state;
    struct harness *harness = start((struct harness_options){.count = 1}, (uint64_t[]){SMALL / 5});
    unsigned count = fill(harness, 1, 1, 10000);
    assert_in_range(count, 500, 9999);
    assert_int_equal(delete_below(harness, count), ERR_OK);
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    assert_in_range(fill(harness, 1, VALUE_BYTES / 5, 100), 55, 75);
    requests_end(harness);
}

static void test_a_minority_stops(void **state)
{
    (void)state;
    for (uint32_t learners = 0; learners <= 1; learners++) {
        struct harness_options options = {.count = 3, .learners = learners};
        struct harness *harness = start(options, (uint64_t[]){LARGE, LARGE, SMALL});
        assert_int_equal(fill(harness, 1, VALUE_BYTES, 120), 120);
        assert_int_equal(store_compacted_revision(store_of(harness, 1)), 0);
        assert_int_equal(action_of(harness, 3), MEMORY_STOP);
        assert_in_range(percent_used(harness, 3), 95, 98);

        /* It has lost nothing. */
        harness_crash(harness, 3, true);
        hosts[3].measurement.limit_bytes = LARGE;
        harness_start(harness, 3);
        harness_run(harness, HARNESS_ELECTION_TIMEOUT);
        assert_int_equal(store_key_count(store_of(harness, 3)), 120);
        requests_end(harness);
    }
}

static void test_a_member_stops_before_an_append_that_does_not_fit(void **state)
{
    (void)state;
    struct harness *harness = start((struct harness_options){.count = 3}, (uint64_t[]){LARGE, LARGE, SMALL / 2});
    hosts[3].measurement.resident_bytes = SMALL / 200 * 93;
    assert_int_equal(put(harness, 1, 0, VALUE_BYTES), ERR_OK);
    assert_int_equal(action_of(harness, 3), MEMORY_APPLY);

    raft_index last_index = harness->members[3].status.raft.last_index;
    assert_int_equal(put(harness, 1, 1, 2 * VALUE_BYTES), ERR_OK);
    assert_int_equal(action_of(harness, 3), MEMORY_STOP);
    assert_int_equal(harness->members[3].status.raft.last_index, last_index);
    harness_crash(harness, 3, true); /* requests_end compares the stores */
    requests_end(harness);
}

static void test_a_member_that_the_quorum_needs(void **state)
{
    (void)state;
    for (member_id witness = 0; witness <= 3; witness += 3) {
        struct harness_options options = {.count = 3, .witness = witness};
        struct harness *harness = start(options, (uint64_t[]){LARGE, SMALL, LARGE});
        if (witness == 0) harness_crash(harness, 3, true);
        harness_run(harness, 3 * HARNESS_ELECTION_TIMEOUT);
        assert_in_range(fill(harness, 1, VALUE_BYTES, 100), 67, 78);
        assert_int_equal(action_of(harness, 2), MEMORY_APPLY);
        if (witness != 0) harness_crash(harness, witness, true); /* requests_end compares the stores */
        requests_end(harness);
    }
}

static void test_a_small_leader_hands_over(void **state)
{
    (void)state;
    struct harness *harness = start((struct harness_options){.count = 3}, (uint64_t[]){LARGE, LARGE, LARGE});
    assert_int_equal(fill(harness, 1, VALUE_BYTES, 76), 76);
    hosts[1].measurement.limit_bytes = SMALL;
    harness_run(harness, 3 * HARNESS_ELECTION_TIMEOUT);
    assert_in_range(harness_leader(harness), 2, 3);
    assert_int_equal(put(harness, 1, 76, VALUE_BYTES), ERR_OK);
    requests_end(harness);
}

/* The store is small, but the heap is fragmented, or clients hold memory. */
static void test_resident_memory_counts(void **state)
{
    (void)state;
    struct harness *harness = start((struct harness_options){.count = 1}, (uint64_t[]){SMALL});
    for (unsigned i = 0; i < 30; i++) assert_int_equal(put(harness, 1, 0, VALUE_BYTES), ERR_OK);

    /* Memory that stays resident after a compaction doesn't cost the rest of the history. */
    hosts[1].measurement.resident_bytes = SMALL / 100 * 82;
    harness_run(harness, 3 * HARNESS_ELECTION_TIMEOUT);
    assert_int_equal(harness->members[1].kv_status.early_compactions, 1);
    assert_true(hosts[1].release_count > 0);

    /* At this size, it doesn't help that the compacted history can be reused. */
    hosts[1].measurement.resident_bytes = SMALL / 100 * 89;
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    assert_int_equal(put(harness, 1, 1, 1), ERR_NO_MEMORY);
    hosts[1].measurement.resident_bytes = SMALL / 2;
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    assert_int_equal(put(harness, 1, 1, 1), ERR_OK);
    requests_end(harness);
}

static void test_freed_memory_is_reused(void **state)
{
    (void)state;
    struct harness *harness = start((struct harness_options){.count = 1}, (uint64_t[]){SMALL});
    assert_int_equal(fill(harness, 1, VALUE_BYTES, 66), 66);
    hosts[1].measurement.resident_bytes = SMALL / 100 * 87;
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    assert_int_equal(put(harness, 1, 66, 1), ERR_NO_MEMORY);

    /* The deleted values were scattered, so no page is returned. */
    assert_int_equal(delete_below(harness, 33), ERR_OK);
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    assert_int_equal(fill(harness, 1, VALUE_BYTES, 10), 10);

    /* Values that don't fit into the holes make the process grow, until they are rejected. */
    unsigned key = 100;
    for (; put(harness, 1, key, VALUE_BYTES) == ERR_OK; key++) hosts[1].measurement.resident_bytes += VALUE_BYTES;
    assert_in_range(key, 101, 104);

    /* Each further delete lets writes resume, although the process doesn't shrink. That ends where entries may wait. */
    hosts[1].measurement.resident_bytes = SMALL / 100 * 89;
    for (unsigned end = 43; end <= 53; end += 10) {
        assert_int_equal(delete_below(harness, end), ERR_OK);
        harness_run(harness, HARNESS_ELECTION_TIMEOUT);
        for (unsigned i = 0; i < 3; i++) assert_int_equal(put(harness, 1, key++, VALUE_BYTES / 10), ERR_OK);
        hosts[1].measurement.resident_bytes += VALUE_BYTES;
        harness_run(harness, HARNESS_ELECTION_TIMEOUT);
        assert_int_equal(put(harness, 1, key, 1), ERR_NO_MEMORY);
    }
    assert_int_equal(delete_below(harness, key), ERR_OK);
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    assert_int_equal(put(harness, 1, key, 1), ERR_NO_MEMORY);
    assert_int_equal(action_of(harness, 1), MEMORY_APPLY);
    requests_end(harness);
}

static void test_futile_releases_become_rare(void **state)
{
    (void)state;
    struct harness *harness = start((struct harness_options){.count = 1}, (uint64_t[]){SMALL});
    hosts[1].measurement.resident_bytes = SMALL / 100 * 82;
    harness_run(harness, 200 * TIME_NS_PER_S);
    assert_in_range(hosts[1].release_count, 6, 8); /* after 2, 4, 8, 16, 32, 64 and 64 seconds */
    requests_end(harness);
}

/* Returns a transaction that puts the first `count` keys, and keeps their values. */
static struct entry *keep_values(unsigned count)
{
    char keys[50][8];
    struct txn_op ops[50];
    for (unsigned i = 0; i < count; i++) {
        memcpy(keys[i], key_of(i).data, sizeof keys[i]);
        ops[i] = (struct txn_op){.kind = TXN_PUT, .put = {.key = bytes_of_string(keys[i]), .keep_value = true}};
    }
    struct txn_op nested = {.kind = TXN_NESTED, .nested = {.success = ops, .success_count = count}};
    return command_txn(&(struct txn){.success = &nested, .success_count = 1});
}

/* Submits 200 puts at once that keep the first key's value. Returns how many succeed. */
static unsigned pipeline_kept_values(struct harness *harness)
{
    uint64_t numbers[200];
    struct command command = {COMMAND_PUT, .put = {.key = key_of(0), .keep_value = true}};
    for (size_t i = 0; i < ARRAY_COUNT(numbers); i++)
        numbers[i] = harness_command(harness, 1, command_encode(&command));
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);

    unsigned count = 0;
    for (size_t i = 0; i < ARRAY_COUNT(numbers); i++) {
        assert_true(requests_done(harness, numbers[i]));
        enum error error = harness_request(harness, numbers[i])->error;
        if (error != ERR_OK) assert_int_equal(error, ERR_OVERLOADED);
        count += error == ERR_OK;
    }
    return count;
}

static void test_kept_values_are_reserved(void **state)
{
    (void)state;
    struct harness *harness = start((struct harness_options){.count = 3}, (uint64_t[]){SMALL, SMALL, SMALL});
    /* The first value isn't applied yet when the puts that keep it are appended. */
    harness_command(harness, 1, command_put(key_of(0), value_of(VALUE_BYTES), 0));
    assert_in_range(pipeline_kept_values(harness), 65, 74);
    assert_in_range(pipeline_kept_values(harness), 1, 10);

    /* A single transaction can be too much. A smaller one passes. */
    assert_int_equal(fill(harness, 1, VALUE_BYTES, 50), 50);
    assert_int_equal(run(harness, 2, keep_values(50)), ERR_NO_MEMORY);
    assert_int_equal(run(harness, 2, keep_values(2)), ERR_OK);
    for (member_id id = 1; id <= 3; id++) assert_int_equal(action_of(harness, id), MEMORY_APPLY);
    requests_end(harness);
}

static void test_a_small_member_stops_before_it_copies(void **state)
{
    (void)state;
    struct harness *harness = start((struct harness_options){.count = 3}, (uint64_t[]){LARGE, LARGE, SMALL});
    assert_int_equal(fill(harness, 1, VALUE_BYTES, 50), 50);

    /* Only the branch that is executed counts. */
    struct txn_op ops[50];
    for (unsigned i = 0; i < 50; i++) ops[i] = (struct txn_op){TXN_PUT, .put = {.key = key_of(0), .keep_value = true}};
    assert_int_equal(run(harness, 1, command_txn(&(struct txn){.failure = ops, .failure_count = 50})), ERR_OK);
    assert_int_equal(run(harness, 1, keep_values(5)), ERR_OK);
    assert_int_equal(action_of(harness, 3), MEMORY_APPLY);

    assert_int_equal(run(harness, 1, keep_values(50)), ERR_OK);
    assert_int_equal(action_of(harness, 3), MEMORY_STOP);
    assert_in_range(percent_used(harness, 3), 55, 60);
    harness_crash(harness, 3, true); /* requests_end compares the stores */
    requests_end(harness);
}

static void test_copies_that_are_never_made_stop_nobody(void **state)
{
    (void)state;
    struct harness *harness = start((struct harness_options){.count = 3}, (uint64_t[]){LARGE, LARGE, SMALL});
    assert_int_equal(fill(harness, 1, VALUE_BYTES, 50), 50);

    struct command quota = {COMMAND_PREFIX_QUOTA, .prefix_quota = {bytes_of_string("n"), {.bytes = 1}}};
    assert_int_equal(run(harness, 1, command_encode(&quota)), ERR_OK);
    struct txn_op ops[51] = {[50] = {TXN_PUT, .put = {.key = bytes_of_string("new")}}};
    for (unsigned i = 0; i < 50; i++) ops[i] = (struct txn_op){TXN_PUT, .put = {.key = key_of(0), .keep_value = true}};
    assert_int_equal(run(harness, 1, command_txn(&(struct txn){.success = ops, .success_count = 51})),
                     ERR_PREFIX_QUOTA);
    assert_int_equal(action_of(harness, 3), MEMORY_APPLY);

    /* The leader appends a forwarded command twice. The small member has memory for one set of copies. */
    raft_index last_index = harness->members[1].status.raft.last_index;
    harness_command(harness, 2, keep_values(25));
    harness_flush(harness, 2);
    harness_duplicate(harness, harness_find(harness, PEER_FORWARD, 2, 1));
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    assert_true(harness->members[1].status.raft.last_index >= last_index + 2);
    assert_int_equal(action_of(harness, 3), MEMORY_APPLY);

    struct command alarm = {COMMAND_ALARM, .alarm_change = {.alarm = {1, ALARM_NO_SPACE}, .raised = true}};
    assert_int_equal(run(harness, 1, command_encode(&alarm)), ERR_OK);
    assert_int_not_equal(run(harness, 1, keep_values(50)), ERR_OK);
    assert_int_equal(action_of(harness, 3), MEMORY_APPLY);
    requests_end(harness);
}

static void test_other_processes_never_stop_a_member(void **state)
{
    (void)state;
    struct harness *harness = start((struct harness_options){.count = 1}, (uint64_t[]){LARGE});
    for (unsigned i = 0; i < 30; i++) assert_int_equal(put(harness, 1, 0, VALUE_BYTES), ERR_OK);
    hosts[1].measurement.resident_bytes = SMALL;
    hosts[1].measurement.available_bytes = 1;
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    assert_true(store_compacted_revision(store_of(harness, 1)) > 0);
    assert_int_equal(put(harness, 1, 1, VALUE_BYTES), ERR_NO_MEMORY);
    assert_int_equal(put(harness, 1, 0, VALUE_BYTES), ERR_OK);

    hosts[1].measurement.available_bytes = SMALL / 2;
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    assert_int_equal(put(harness, 1, 1, VALUE_BYTES), ERR_OK);
    requests_end(harness);
}

/* A follower's snapshot retains what the others have freed. The follower falls behind instead of stopping. */
static void test_a_snapshot_retains_memory(void **state)
{
    (void)state;
    struct harness *harness = start((struct harness_options){.count = 3}, (uint64_t[]){SMALL, SMALL, SMALL});
    assert_int_equal(fill(harness, 1, VALUE_BYTES, 50), 50);
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    assert_int_equal(harness_snapshot_begin(harness, 3), ERR_OK);
    for (unsigned i = 0; i < 100; i++) assert_int_equal(put(harness, 1, i % 50, VALUE_BYTES), ERR_OK);
    assert_int_equal(action_of(harness, 3), MEMORY_WAIT);
    assert_in_range(percent_used(harness, 3), 90, 93);

    while (!harness_snapshot_step(harness, 3)) continue;
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    assert_int_equal(harness->members[3].revision, harness->members[1].revision);
    assert_in_range(percent_used(harness, 3), 50, 72);
    requests_end(harness);
}

static void test_a_slow_snapshot_is_aborted(void **state)
{
    (void)state;
    struct harness_options options = {.count = 3, .snapshot_log_bytes_min = SMALL / 2};
    struct harness *harness = start(options, (uint64_t[]){SMALL, SMALL, SMALL});
    const struct harness_member *slow = &harness->members[3];
    assert_int_equal(fill(harness, 1, VALUE_BYTES, 50), 50);
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);

    /* Its disk hangs. It catches up all the same, and the snapshot is due again. */
    assert_int_equal(harness_snapshot_begin(harness, 3), ERR_OK);
    for (unsigned i = 0; i < 60; i++) assert_int_equal(put(harness, 1, i % 50, VALUE_BYTES), ERR_OK);
    assert_int_equal(action_of(harness, 3), MEMORY_WAIT);
    harness_run(harness, 3 * HARNESS_ELECTION_TIMEOUT);
    assert_int_equal(slow->revision, harness->members[1].revision);
    assert_false(slow->making.active);
    assert_true(slow->due);

    /* The next attempt gets more time. */
    assert_int_equal(harness_snapshot_begin(harness, 3), ERR_OK);
    for (unsigned i = 0; i < 60; i++) assert_int_equal(put(harness, 1, i % 50, VALUE_BYTES), ERR_OK);
    harness_run(harness, 3 * HARNESS_ELECTION_TIMEOUT);
    assert_int_equal(action_of(harness, 3), MEMORY_WAIT);
    while (!harness_snapshot_step(harness, 3)) continue;
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    assert_int_equal(slow->revision, harness->members[1].revision);
    requests_end(harness);
}

static void test_waiting_copies_abort_a_snapshot(void **state)
{
    (void)state;
    struct harness *harness = start((struct harness_options){.count = 3}, (uint64_t[]){LARGE, LARGE, SMALL});
    const struct harness_member *slow = &harness->members[3];
    assert_int_equal(fill(harness, 1, VALUE_BYTES, 65), 65);
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    assert_int_equal(harness_snapshot_begin(harness, 3), ERR_OK);
    for (unsigned key = 30; key < 65; key++) assert_int_equal(put(harness, 1, key, 1), ERR_OK);
    struct command compact = {COMMAND_COMPACT, .compact = store_current_revision(store_of(harness, 1))};
    assert_int_equal(run(harness, 1, command_encode(&compact)), ERR_OK);
    assert_int_equal(run(harness, 1, keep_values(30)), ERR_OK);
    assert_int_equal(action_of(harness, 3), MEMORY_WAIT);

    /* The transaction isn't evaluated again while it waits. */
    uint64_t work = work_done();
    harness_flush(harness, 3);
    assert_in_range(work_done() - work, 0, 29 * WORK_KEY_VISIT);

    harness_run(harness, 3 * HARNESS_ELECTION_TIMEOUT);
    assert_false(slow->making.active);
    assert_int_equal(slow->revision, harness->members[1].revision);
    requests_end(harness);
}

static void test_a_stalled_view_expires(void **state)
{
    (void)state;
    struct harness *harness = start((struct harness_options){.count = 1}, (uint64_t[]){SMALL});
    assert_int_equal(fill(harness, 1, VALUE_BYTES, 50), 50);
    struct kv *kv = harness->members[1].kv;
    struct kv_view view;
    kv_view_open(kv, store_current_revision(kv_store(kv)), &view);
    for (unsigned i = 0; i < 100; i++) {
        assert_int_equal(put(harness, 1, i % 50, VALUE_BYTES), ERR_OK);
        assert_in_range(percent_used(harness, 1), 50, 88);
    }
    assert_null(kv_view_store(kv, &view));
    kv_view_close(kv, &view);
    requests_end(harness);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_full_and_back),
        cmocka_unit_test(test_small_updates_are_limited_too),
        cmocka_unit_test(test_history_gives_way_first),
        cmocka_unit_test(test_tombstones_fit),
        cmocka_unit_test(test_a_minority_stops),
        cmocka_unit_test(test_a_member_stops_before_an_append_that_does_not_fit),
        cmocka_unit_test(test_a_member_that_the_quorum_needs),
        cmocka_unit_test(test_a_small_leader_hands_over),
        cmocka_unit_test(test_resident_memory_counts),
        cmocka_unit_test(test_freed_memory_is_reused),
        cmocka_unit_test(test_futile_releases_become_rare),
        cmocka_unit_test(test_kept_values_are_reserved),
        cmocka_unit_test(test_a_small_member_stops_before_it_copies),
        cmocka_unit_test(test_copies_that_are_never_made_stop_nobody),
        cmocka_unit_test(test_other_processes_never_stop_a_member),
        cmocka_unit_test(test_a_snapshot_retains_memory),
        cmocka_unit_test(test_a_slow_snapshot_is_aborted),
        cmocka_unit_test(test_waiting_copies_abort_a_snapshot),
        cmocka_unit_test(test_a_stalled_view_expires),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
