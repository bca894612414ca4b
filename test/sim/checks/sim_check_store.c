#include "test/sim/checks/sim_check_store.h"

#include "base/check.h"
#include "store/store_internal.h"
#include "store/watch_cursor.h"

/* ---- the store ---- */

struct store_verify_totals {
    uint64_t live_bytes;
    uint64_t record_bytes;
    uint64_t record_count;
    uint64_t compressed_value_bytes;
    uint64_t slots; /* number of records that must have a slot in the history */
    uint64_t skip_index;
    uint64_t attached; /* number of keys on leases */
};

static void store_verify_record(const struct store *store, const struct store_record *record)
{
    CHECK(record->refs > 0);
    CHECK(record->key_bytes >= 1 && record->key_bytes <= STORE_KEY_BYTES_MAX);
    CHECK(record->mod_revision >= 2 && record->mod_revision <= store->revision + (store->in_transaction ? 1 : 0));
    if (store_record_is_tombstone(record)) {
        CHECK(store_record_create_revision(record) == 0 && store_record_lease(record) == 0 && record->value_bytes == 0);
    } else {
        CHECK(store_record_version(record) >= 1 && store_record_create_revision(record) <= record->mod_revision);
        CHECK(store_record_version(record) > 1 || store_record_create_revision(record) == record->mod_revision);
    }
    const struct value_base *base = store_record_base(record);
    CHECK(base == NULL || (base->stored_count > 0 && base->stored_count <= base->refs));
    const struct store_record *previous = store_record_previous(record);
    if (!previous) return;
    CHECK(store_record_is_older(previous, record));
    CHECK(bytes_equal(store_record_key(previous), store_record_key(record)));
    if (store_record_is_tombstone(record)) {
        CHECK(!store_record_is_tombstone(previous));
    } else if (store_record_is_tombstone(previous)) {
        CHECK(store_record_version(record) == 1);
    } else {
        CHECK(store_record_version(record) == store_record_version(previous) + 1 &&
              store_record_create_revision(record) == store_record_create_revision(previous));
    }
}

static bool lease_table_has_key(const struct lease_table *table, const struct store_record *record)
{
    if (store_record_lease(record) == 0) return false;
    const struct lease *lease = lease_table_find(table, store_record_lease(record));
    if (lease == NULL) return false;
    if (lease->key_tree != NULL) return index_find(lease->key_tree, store_record_key(record)) == record;
    uint32_t at = 0;
    while (at < lease->key_count && lease->keys[at] != record) at++;
    return at < lease->key_count;
}

void store_verify(const struct store *store)
{
    store_check_invariants(store);
    index_verify(&store->index);
    history_verify(&store->history);
    const struct history *history = &store->history;
    const struct store_record *oldest = history->begin < history->end ? history_record(history, history->begin) : NULL;

    struct store_verify_totals totals = {.slots = 0};
    struct index_path path;
    struct store_record *newest;
    index_seek(&store->index, bytes_of(NULL, 0), &path);
    for (; (newest = index_path_record(&store->index, &path)) != NULL; index_path_next(&path)) {
        if (!store_record_is_tombstone(newest)) totals.live_bytes += store_payload_bytes(newest);
        totals.attached += lease_table_has_key(&store->leases, newest);
        for (const struct store_record *record = newest; record; record = store_record_previous(record)) {
            store_verify_record(store, record);
            totals.record_bytes += store_record_bytes(record);
            totals.record_count++;
            if (record->is_compressed) totals.compressed_value_bytes += record->value_bytes;
            bool has_slot = oldest && !store_record_is_older(record, oldest);
            totals.slots += has_slot;
            totals.skip_index += has_slot && skip_index_selects(&store->skip_index, record);
            /* A record whose slot was popped has no older version, and can't be a key's final tombstone. */
            if (!has_slot)
                CHECK(!store_record_previous(record) && (record != newest || !store_record_is_tombstone(record)));
        }
    }
    CHECK(totals.live_bytes == store->live_bytes);
    CHECK(totals.record_bytes == store->record_bytes);
    CHECK(totals.record_count == store->record_count);
    CHECK(totals.compressed_value_bytes == store->compressed_value_bytes);
    CHECK(totals.slots == history->end - history->begin);
    CHECK(totals.skip_index == store->skip_index.count);
    lease_table_verify(&store->leases, totals.attached);

    if (history->compacted > history->begin) {
        CHECK(history_record(history, history->compacted - 1)->mod_revision <= store->compacted_revision);
    }
    if (history->compacted < history->end) {
        CHECK(history_record(history, history->compacted)->mod_revision > store->compacted_revision);
    }
}

/* ---- the watch registry ---- */

struct watch_verify_totals {
    uint32_t behind;
    uint32_t cursors;
    uint32_t catch_up_queue;
};

static void watch_verify_cursor(const struct watch_registry *registry, struct watch_cursor *cursor,
                                struct watch_verify_totals *totals)
{
    CHECK(!TAILQ_EMPTY(&cursor->watchers));
    CHECK(cursor->state == WATCHER_BEHIND || cursor->state == WATCHER_FUTURE);
    CHECK((cursor->revision <= watch_live_boundary(registry)) == (cursor->state == WATCHER_BEHIND));
    CHECK(registry->phase == WATCH_PHASE_LIVE || cursor->revision != registry->live_revision + 1);
    if (cursor->sequence != SEQUENCE_UNKNOWN && cursor->revision >= store_compacted_revision(registry->store)) {
        CHECK(cursor->sequence == history_after(&registry->store->history, cursor->revision - 1));
    }
    const struct watcher *watcher;
    TAILQ_FOREACH (watcher, &cursor->watchers, in_list) {
        CHECK(watcher->cursor == cursor);
        if (watcher->state == WATCHER_REMOVED) continue;
        CHECK(watcher->state == cursor->state);
        totals->behind += cursor->state == WATCHER_BEHIND;
    }
    totals->cursors++;
    totals->catch_up_queue += cursor->state == WATCHER_BEHIND;
}

void watch_verify(const struct watch_registry *registry)
{
    watch_index_verify(&registry->index);
    struct watch_verify_totals totals = {.cursors = 0};
    store_revision before = INT64_MIN;
    for (struct watch_cursor *cursor; (cursor = watch_cursor_from(registry, before + 1)) != NULL;
         before = cursor->revision) {
        CHECK(cursor->revision > before);
        watch_verify_cursor(registry, cursor, &totals);
    }
    const struct watch_cursor *behind;
    TAILQ_FOREACH (behind, &registry->catch_up_queue, in_queue) {
        CHECK(behind->state == WATCHER_BEHIND && watch_cursor_from(registry, behind->revision) == behind);
        CHECK(totals.catch_up_queue-- > 0);
    }
    CHECK(totals.catch_up_queue == 0);
    CHECK(registry->cursor_count == totals.cursors + (registry->cursor ? 1 : 0));
    CHECK(registry->behind_count >= totals.behind);

    uint32_t live = 0;
    uint32_t watchers = 0;
    struct watch_target *target;
    TAILQ_FOREACH (target, &registry->index.targets, in_index) {
        if (!registry->gathering) CHECK(target->group == WATCH_GROUP_NONE);
        if (registry->phase != WATCH_PHASE_CATCH_UP) CHECK(!target->catch_up_ring);
        watchers += target->watcher_count;
        struct watcher *watcher;
        TAILQ_FOREACH (watcher, &target->live, in_list) {
            CHECK(watcher->target == target);
            live += watcher->state == WATCHER_LIVE;
        }
    }
    CHECK(live == registry->live_count);
    for (const struct watcher *removed = registry->removed; removed; removed = removed->next_removed) watchers--;
    CHECK(watchers == registry->watcher_count);
    CHECK(registry->live_count == 0 || registry->pin != PIN_NONE);
    CHECK(registry->live_revision <= store_current_revision(registry->store));
    if (registry->phase == WATCH_PHASE_IDLE) CHECK(!registry->removed && registry->batch.event_count == 0);
}
