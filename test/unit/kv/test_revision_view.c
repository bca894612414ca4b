/* Views keep a revision readable between steps, but not for extremely slow readers. */

#include "../harness/harness.h"
#include "../harness/requests.h"
#include "../unit.h"

#define KEYS 8u
#define VALUE_BYTES 400000u

static const struct store_record *value_at(const struct store *store, uint32_t key, store_revision revision)
{
    char text[64];
    harness_key_text(key, text);
    const struct store_record *record;
    assert_int_equal(store_get(store, bytes_of_string(text), revision, &record), ERR_OK);
    return record;
}

/* All keys are overwritten repeatedly, while the history is compacted. */
TEST(test_lost_when_it_keeps_too_much)
{
    struct harness_options options = {
        .count = 1, .seed = 1, .value_bytes = VALUE_BYTES, .history_bytes_budget = 2 * VALUE_BYTES};
    struct harness *harness = harness_new(&options);
    harness_elect(harness);
    for (uint32_t key = 0; key < KEYS; key++) harness_put(harness, 1, key);
    harness_stabilize(harness);
    struct kv *kv = harness->members[1].kv;
    const struct store *store = kv_store(kv);
    store_revision revision = store_current_revision(store);
    struct kv_view view;
    kv_view_open(kv, revision, &view);
    const struct store_record *first = value_at(store, 0, revision);
    uint64_t before = store_logical_bytes(store), rounds = 0, kept = 0;
    while (kv_view_store(kv, &view) != NULL) {
        assert_ptr_equal(kv_view_store(kv, &view), store);
        if (store_compacted_revision(store) <= revision) assert_ptr_equal(value_at(store, 0, revision), first);
        assert_int_equal(first->value_bytes >= VALUE_BYTES, true); /* the record is still readable */
        kept = store_logical_bytes(store) - before;
        for (uint32_t key = 0; key < KEYS; key++) harness_put(harness, 1, key);
        harness_stabilize(harness);
        rounds++;
    }
    assert_true(store_compacted_revision(store) > revision);
    assert_in_range(kept, KV_VIEW_BYTES_MAX - KEYS * VALUE_BYTES, KV_VIEW_BYTES_MAX + KEYS * VALUE_BYTES);
    assert_in_range(rounds, KV_VIEW_BYTES_MAX / (KEYS * VALUE_BYTES), 30);
    /* The records that it kept are freed, although a stalled reader never closes the view. */
    harness_run(harness, HARNESS_HEARTBEAT);
    assert_true(store_logical_bytes(store) < before + 2 * KEYS * VALUE_BYTES);
    kv_view_close(kv, &view);
    requests_end(harness);
}

TEST(test_lost_with_the_state)
{
    struct harness_options options = {.count = 3, .seed = 2};
    struct harness *harness = harness_new(&options);
    member_id leader = harness_elect(harness), follower = harness_follower(harness);
    for (uint32_t key = 0; key < KEYS; key++) harness_put(harness, leader, key);
    harness_stabilize(harness);
    struct kv *kv = harness->members[follower].kv;
    struct kv_view view;
    kv_view_open(kv, store_current_revision(kv_store(kv)), &view);
    harness_isolate(harness, follower);
    for (uint32_t key = 0; key < KEYS; key++) harness_put(harness, leader, key);
    harness_stabilize(harness);
    assert_int_equal(harness_snapshot_begin(harness, leader), ERR_OK);
    while (!harness_snapshot_step(harness, leader)) continue;
    assert_non_null(kv_view_store(kv, &view));
    harness_heal(harness);
    harness_run(harness, 3 * HARNESS_ELECTION_TIMEOUT);
    assert_int_equal(harness->members[follower].snapshots_installed, 1);
    assert_null(kv_view_store(kv, &view));
    kv_view_close(kv, &view);
    requests_end(harness);
}
