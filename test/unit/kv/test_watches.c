/* Watchers of a member whose store is replaced by a snapshot of the leader, or compacted. */

#include "../harness/harness.h"
#include "../unit.h"
#include "test/sim/checks/sim_check_store.h"

static struct watch_owner owner;
static struct watcher *watcher;
static store_revision delivered; /* the watcher has all events up to this revision */
static store_revision compacted;

/* Watches all changes on the member from now on. */
static void watch(struct harness *harness, member_id id)
{
    const struct kv *kv = harness->members[id].kv;
    struct watch_options options = {.range_end = bytes_of("\0", 1), .owner = &owner};
    watch_owner_init(&owner);
    assert_int_equal(watch_add(kv_watch_registry(kv), &options, &watcher), ERR_OK);
    delivered = store_current_revision(kv_store(kv));
    compacted = 0;
}

/* Consumes the pending events. Each revision is one put, so every revision must have an event. */
static void pump(struct harness *harness, member_id id)
{
    struct watch_registry *registry = kv_watch_registry(harness->members[id].kv);
    struct watch_delivery delivery;
    do {
        watch_iteration_begin(registry);
        while (watch_next(registry, &delivery)) {
            if (delivery.compact_revision > 0) compacted = delivery.compact_revision;
            for (uint32_t i = 0; i < delivery.event_count; i++) {
                assert_int_equal(watch_event(registry, delivery.events[i])->record->mod_revision, ++delivered);
            }
        }
    } while (watch_has_work(registry));
    watch_verify(registry);
}

static void end(struct harness *harness, member_id id)
{
    watch_remove(kv_watch_registry(harness->members[id].kv), watcher);
    harness_run(harness, 3 * HARNESS_HEARTBEAT);
    harness_check_end(harness);
    assert_string_equal(harness->violation, "");
    harness_free(harness);
}

/* Isolates a follower until the log no longer has the entries that it needs. The follower then gets a snapshot while it
   serves. Returns its ID. */
static member_id live_through_a_snapshot(struct harness *harness)
{
    member_id leader = harness_elect(harness), away = harness_follower(harness);
    watch(harness, away);
    harness_put(harness, leader, 1);
    harness_run(harness, 2 * HARNESS_HEARTBEAT);
    pump(harness, away);
    assert_int_equal(delivered, store_current_revision(kv_store(harness->members[away].kv)));
    harness_isolate(harness, away);
    for (uint32_t i = 0; i < 200; i++) {
        harness_put(harness, leader, i % HARNESS_KEYS);
        harness_run(harness, HARNESS_HEARTBEAT / 10);
    }
    harness_heal(harness);
    for (uint32_t i = 0; i < 50; i++) {
        harness_put(harness, leader, i % HARNESS_KEYS);
        harness_run(harness, HARNESS_HEARTBEAT / 10);
        pump(harness, away);
    }
    harness_run(harness, 2 * HARNESS_HEARTBEAT);
    pump(harness, away);
    assert_true(harness->members[away].snapshots_installed > 0);
    return away;
}

TEST(test_over_a_snapshot)
{
    struct harness_options options = {.count = 3, .seed = 5, .snapshot_log_bytes_min = 2000, .make_snapshots = true};
    struct harness *harness = harness_new(&options);
    member_id away = live_through_a_snapshot(harness);
    assert_int_equal(compacted, 0);
    assert_int_equal(delivered, store_current_revision(kv_store(harness->members[away].kv)));
    assert_true(delivered > 200);
    end(harness, away);
}

/* The snapshot's history begins after the revision that the watcher needs next. */
TEST(test_a_snapshot_too_late)
{
    struct harness_options options = {
        .count = 3, .seed = 5, .snapshot_log_bytes_min = 2000, .make_snapshots = true, .history_bytes_budget = 2000};
    struct harness *harness = harness_new(&options);
    member_id away = live_through_a_snapshot(harness);
    assert_true(compacted > delivered + 1);
    end(harness, away);
}

/* Compacted revisions are kept until they have been delivered to the watchers, and then freed automatically. */
TEST(test_compacted_before_delivery)
{
    struct harness_options options = {.count = 1, .any_commands = true};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness);
    const struct store *store = kv_store(harness->members[leader].kv);
    watch(harness, leader);
    static uint8_t value[10000];
    for (int i = 0; i < 100; i++) {
        harness_command(harness, leader, command_put(bytes_of_string("a"), bytes_of(value, sizeof value), 0));
        harness_stabilize(harness);
    }
    harness_command(harness, leader, command_compact(store_current_revision(store)));
    harness_run(harness, 2 * HARNESS_HEARTBEAT);
    assert_true(store_logical_bytes(store) > 99 * sizeof value);
    pump(harness, leader);
    assert_int_equal(delivered, store_current_revision(store));
    harness_run(harness, 2 * HARNESS_HEARTBEAT);
    assert_true(store_logical_bytes(store) < 10 * sizeof value);
    end(harness, leader);
}
