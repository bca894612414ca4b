/* What a cluster does when its store outgrows the memory limit: it compacts, and then rejects growth. */
#include <stdio.h>
#include <string.h>

#include "../harness/harness.h"
#include "../harness/requests.h"
#include "../unit.h"
#include "kv/memory_policy.h"

#define SMALL 1000000u
#define LARGE (100u * SMALL)
#define VALUE_BYTES 10000u /* a hundredth of SMALL */

static struct host {
    struct memory_measurement measurement;
} hosts[MEMBERS_MAX + 1];

static struct memory_measurement host_measure(void *user)
{
    return ((struct host *)user)->measurement;
}

/* Starts a cluster in which member 1 leads, and member N has limits[N - 1]. */
static struct harness *start(struct harness_options options, const uint64_t *limits)
{
    options.any_commands = true;
    options.history_bytes_budget = LARGE;
    struct harness *harness = harness_new(&options);
    for (member_id id = 1; id <= options.count; id++) {
        hosts[id] = (struct host){.measurement.limit_bytes = limits[id - 1]};
        harness->members[id].kv_config.memory = (struct kv_memory_host){host_measure, NULL, &hosts[id]};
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

TEST(test_full_and_back)
{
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

TEST(test_history_gives_way_first)
{
    struct harness *harness = start((struct harness_options){.count = 3}, (uint64_t[]){LARGE, SMALL, LARGE});
    for (unsigned i = 0; i < 300; i++) {
        assert_int_equal(put(harness, 1, i % 10, VALUE_BYTES), ERR_OK);
        if (i == 45) assert_int_equal(store_compacted_revision(store_of(harness, 1)), 0);
        if (i > 50) assert_in_range(percent_used(harness, 2), 41, 50);
    }
    assert_in_range(harness->members[2].kv_status.early_compactions, 20, 120);
    assert_int_equal(harness->members[2].kv_status.early_bound, HISTORY_BOUND_MEMORY);
    requests_end(harness);
}

/* Watchers need history however large the live data is, so its share shrinks gradually. */
TEST(test_history_beside_much_live_data)
{
    struct harness *harness = start((struct harness_options){.count = 1}, (uint64_t[]){SMALL});
    assert_int_equal(fill(harness, 1, VALUE_BYTES, 50), 50);
    for (unsigned i = 0; i < 50; i++) {
        assert_int_equal(put(harness, 1, 0, VALUE_BYTES), ERR_OK);
        if (i > 10) assert_in_range(percent_used(harness, 1), 56, 62);
    }
    requests_end(harness);
}

TEST(test_tombstones_are_freed)
{
    struct harness *harness = start((struct harness_options){.count = 1}, (uint64_t[]){SMALL / 5});
    unsigned count = fill(harness, 1, 1, 10000);
    assert_in_range(count, 500, 9999);
    assert_int_equal(delete_below(harness, count), ERR_OK);
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    assert_in_range(fill(harness, 1, VALUE_BYTES / 5, 100), 55, 75);
    requests_end(harness);
}

TEST(test_a_minority_blocks_no_write)
{
    for (uint32_t learners = 0; learners <= 1; learners++) {
        struct harness_options options = {.count = 3, .learners = learners};
        struct harness *harness = start(options, (uint64_t[]){LARGE, LARGE, SMALL});
        assert_int_equal(fill(harness, 1, VALUE_BYTES, 120), 120);
        assert_int_equal(store_compacted_revision(store_of(harness, 1)), 0);
        harness_run(harness, HARNESS_ELECTION_TIMEOUT);
        assert_int_equal(store_key_count(store_of(harness, 3)), 120);
        requests_end(harness);
    }
}

TEST(test_a_member_that_the_quorum_needs)
{
    for (member_id witness = 0; witness <= 3; witness += 3) {
        struct harness_options options = {.count = 3, .witness = witness};
        struct harness *harness = start(options, (uint64_t[]){LARGE, SMALL, LARGE});
        if (witness == 0) harness_crash(harness, 3, true);
        harness_run(harness, 3 * HARNESS_ELECTION_TIMEOUT);
        assert_in_range(fill(harness, 1, VALUE_BYTES, 100), 67, 78);
        if (witness != 0) harness_crash(harness, witness, true); /* requests_end compares the stores */
        requests_end(harness);
    }
}

TEST(test_a_small_leader_hands_over)
{
    struct harness *harness = start((struct harness_options){.count = 3}, (uint64_t[]){LARGE, LARGE, LARGE});
    assert_int_equal(fill(harness, 1, VALUE_BYTES, 76), 76);
    hosts[1].measurement.limit_bytes = SMALL;
    harness_run(harness, 3 * HARNESS_ELECTION_TIMEOUT);
    assert_in_range(harness_leader(harness), 2, 3);
    assert_int_equal(put(harness, 1, 76, VALUE_BYTES), ERR_OK);
    requests_end(harness);
}

static void report_archive(struct harness *harness, store_revision revision)
{
    struct backup_event event = {BACKUP_EVENT_SAFE, bytes_of_string("archive"), .time_s = 1, .safe_s = 1,
                                 .revision = (uint64_t)revision};
    assert_int_equal(run(harness, 1, command_encode(&(struct command){COMMAND_BACKUP_EVENT, .backup_event = event})),
                     ERR_OK);
}

TEST(test_history_that_an_archive_lacks_goes_last)
{
    struct harness *harness = start((struct harness_options){.count = 1}, (uint64_t[]){SMALL});
    const struct store *store = store_of(harness, 1);
    report_archive(harness, 10);
    for (unsigned i = 0; i < 90; i++) assert_int_equal(put(harness, 1, i % 10, VALUE_BYTES), ERR_OK);
    assert_int_equal(store_compacted_revision(store), 10);
    assert_int_equal(put(harness, 1, 10, VALUE_BYTES), ERR_OK); /* history doesn't make a member full */

    report_archive(harness, 90);
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    assert_in_range(percent_used(harness, 1), 41, 48);

    /* An archiver that stays away can't hold the history forever. */
    for (unsigned i = 0; i < 150; i++) {
        assert_int_equal(put(harness, 1, i % 10, VALUE_BYTES), ERR_OK);
        assert_in_range(percent_used(harness, 1), 40, 102);
    }
    assert_in_range(percent_used(harness, 1), 41, 49);
    requests_end(harness);
}

/* The server is too busy to deliver any event, while three times the memory is written. */
TEST(test_a_lagging_watcher_holds_up_no_write)
{
    struct harness *harness = start((struct harness_options){.count = 1}, (uint64_t[]){SMALL});
    struct watch_registry *registry = kv_watch_registry(harness->members[1].kv);
    struct watch_owner owner;
    struct watcher *watcher;
    watch_owner_init(&owner);
    assert_int_equal(watch_add(registry, &(struct watch_options){.key = key_of(0), .owner = &owner}, &watcher), ERR_OK);
    for (unsigned i = 0; i < 300; i++) assert_int_equal(put(harness, 1, 0, VALUE_BYTES), ERR_OK);

    struct watch_delivery delivery;
    assert_true(watch_next(registry, &delivery));
    assert_true(delivery.compact_revision > 0);
    watch_remove(registry, watcher);
    requests_end(harness);
}

TEST(test_an_overflow_neither_compacts_nor_rejects)
{
    struct harness *harness = start((struct harness_options){.count = 1}, (uint64_t[]){SMALL});
    hosts[1].measurement.overflow_bytes = LARGE;
    harness_run(harness, 2 * TIME_NS_PER_S);
    for (unsigned i = 0; i < 50; i++) assert_int_equal(put(harness, 1, i / 2, VALUE_BYTES), ERR_OK);
    assert_int_equal(store_compacted_revision(store_of(harness, 1)), 0);
    requests_end(harness);
}

/* Each update is small enough for a full cluster. The followers are the ones whose memory is too small. */
TEST(test_small_updates_stop_at_the_whole_limit)
{
    struct harness *harness = start((struct harness_options){.count = 3}, (uint64_t[]){LARGE, SMALL, SMALL});
    unsigned count = fill(harness, 1, VALUE_BYTES, 100), updates = 0;
    while (put(harness, 2, updates % count, VALUE_BYTES + (updates / count + 1) * MEMORY_UPDATE_BYTES_MAX) == ERR_OK)
        assert_true(++updates < 5 * count);
    assert_in_range(percent_used(harness, 2), 100, 104);
    for (member_id id = 1; id <= 3; id++) assert_int_equal(put(harness, id, 0, 1), ERR_NO_MEMORY);
    assert_true(harness->members[2].kv_status.memory_is_full);

    /* A delete needs no root. Afterward the cluster is merely full. */
    assert_int_equal(delete_below(harness, 10), ERR_OK);
    harness_run(harness, HARNESS_ELECTION_TIMEOUT);
    assert_int_equal(put(harness, 1, 10, VALUE_BYTES), ERR_OK);
    assert_int_equal(put(harness, 1, count, 1), ERR_NO_MEMORY);
    requests_end(harness);
}

/* The limit falls to a quarter of the data, and rises again. */
TEST(test_the_limit_may_change)
{
    struct harness *harness = start((struct harness_options){.count = 1}, (uint64_t[]){SMALL});
    assert_int_equal(fill(harness, 1, VALUE_BYTES, 50), 50);
    assert_int_equal(kv_capacity_bytes(harness->members[1].kv, 0), SMALL / 4 * 3);
    hosts[1].measurement.limit_bytes = SMALL / 8;
    harness_run(harness, 2 * TIME_NS_PER_S);
    assert_int_equal(put(harness, 1, 50, 1), ERR_NO_MEMORY);
    assert_int_equal(put(harness, 1, 0, VALUE_BYTES), ERR_NO_MEMORY);

    hosts[1].measurement.limit_bytes = SMALL / 5 * 3;
    harness_run(harness, 2 * TIME_NS_PER_S);
    assert_int_equal(put(harness, 1, 50, 1), ERR_NO_MEMORY);
    for (unsigned i = 0; i < 50; i++) assert_int_equal(put(harness, 1, i, VALUE_BYTES), ERR_OK);

    hosts[1].measurement.limit_bytes = SMALL;
    harness_run(harness, 2 * TIME_NS_PER_S);
    assert_int_equal(put(harness, 1, 50, 1), ERR_OK);
    requests_end(harness);
}
