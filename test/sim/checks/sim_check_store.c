#include "test/sim/checks/sim_check_store.h"

#include "base/check.h"
#include "base/mem.h"
#include "base/random.h"
#include "store/store_internal.h"
#include "store/watch_cursor.h"

/* ---- the history ---- */

static uint64_t record_cost(const struct store_record *record)
{
    uint64_t cost = store_record_is_tombstone(record) ? store_record_bytes(record) : 0;
    const struct store_record *previous = store_record_previous(record);
    /* Add the size of the superseded version, unless it is a tombstone. A tombstone's size was already counted in its
       own history slot. */
    if (previous && !store_record_is_tombstone(previous)) cost += store_record_bytes(previous);
    return cost;
}

/* Checks the costs, and that (mod_revision, sub_revision) increases. Only store_jump leaves a gap, and it compacts that. */
static void history_verify(const struct history *history, store_revision compacted_revision)
{
    CHECK(history->begin <= history->compacted && history->compacted <= history->end);
    if (history->compacted == history->end) CHECK(history->cost_compacted == history->cost_end);
    uint64_t cost = history->cost_compacted;
    const struct store_record *before = NULL;
    for (uint64_t sequence = history->begin; sequence < history->end; sequence++) {
        const struct store_record *record = history_record(history, sequence);
        if (before != NULL && record->mod_revision == before->mod_revision) {
            CHECK(store_record_sub_revision(record) == store_record_sub_revision(before) + 1);
        } else if (before != NULL) {
            CHECK(record->mod_revision > before->mod_revision && store_record_sub_revision(record) == 0);
            CHECK(record->mod_revision == before->mod_revision + 1 || record->mod_revision < compacted_revision);
        }
        before = record;
        if (sequence < history->compacted) continue;
        if (sequence % HISTORY_BLOCK_SLOTS == 0) CHECK(history_cost_before(history, sequence) == cost);
        cost += record_cost(record);
    }
    CHECK(cost == history->cost_end);
}

/* ---- leases ---- */

/* The longest linear-probing distance in the hash table that lease_table_verify accepts. A longer distance would
   suggest that clients can choose lease IDs that collide. */
#define SLOT_DISTANCE_MAX 256u

/* Checks that all attached keys are live and name this lease. */
static void lease_verify(const struct lease *lease)
{
    const struct store_record **keys = mem_alloc((lease->key_count + 1) * sizeof keys[0]);
    lease_first_keys(lease, lease->key_count, keys);
    for (uint32_t i = 0; i < lease->key_count; i++) {
        CHECK(store_record_lease(keys[i]) == lease->id && !store_record_is_tombstone(keys[i]));
    }
    mem_free(keys);
    if (lease->key_tree == NULL) return;
    index_verify(lease->key_tree);
    CHECK(lease->key_tree->keys == lease->key_count && lease->key_tree->live == lease->key_count);
}

/* `attached` is the number of attached keys that the caller counted in the index. */
static void lease_table_verify(const struct lease_table *table, uint64_t attached)
{
    size_t slots_taken = 0;
    for (size_t slot = 0; slot < table->capacity; slot++) slots_taken += table->slots[slot] != NULL;
    CHECK(slots_taken == table->count);
    uint64_t keys = 0, key_memory_bytes = 0;
    for (size_t position = 0; position < table->count; position++) {
        const struct lease *lease = table->leases[position];
        CHECK(lease->position == position && lease_table_find(table, lease->id) == lease);
        uint64_t home = random_mix(table->seed ^ lease->id);
        for (size_t distance = 0; table->slots[(home + distance) & (table->capacity - 1)] != lease; distance++)
            CHECK(distance < SLOT_DISTANCE_MAX);
        lease_verify(lease);
        keys += lease->key_count;
        key_memory_bytes += lease->key_capacity * sizeof lease->keys[0];
        if (lease->key_tree != NULL) key_memory_bytes += sizeof *lease->key_tree + lease->key_tree->memory_bytes;
    }
    CHECK(keys == attached && keys == table->key_count && key_memory_bytes == table->key_memory_bytes);
}

/* ---- the watch index ---- */

static const struct watch_range_target *range_target_of(struct treap_link *link)
{
    return CONTAINER_OF(link, struct watch_range_target, link);
}

static struct bytes target_key(const struct watch_target *target)
{
    struct bytes key, end;
    watch_target_range(target, &key, &end);
    return key;
}

static int target_compare_ends(const struct watch_target *a, const struct watch_target *b)
{
    if (a->is_unbounded || b->is_unbounded) return (int)a->is_unbounded - (int)b->is_unbounded;
    struct bytes key, a_end, b_end;
    watch_target_range(a, &key, &a_end);
    watch_target_range(b, &key, &b_end);
    return bytes_compare(a_end, b_end);
}

static int target_compare(const struct watch_target *a, const struct watch_target *b)
{
    int order = bytes_compare(target_key(a), target_key(b));
    if (order == 0) order = target_compare_ends(a, b);
    return order != 0 ? order : (int)a->classes - (int)b->classes;
}

/* Returns the first target in the index that equals `wanted`, or NULL. */
static const struct watch_target *target_find(const struct watch_index *index, const struct watch_target *wanted)
{
    if (wanted->is_range) {
        for (struct treap_link *link = index->ranges; link != NULL;) {
            int order = target_compare(wanted, &range_target_of(link)->target);
            if (order == 0) return &range_target_of(link)->target;
            link = order < 0 ? link->left : link->right;
        }
        return NULL;
    }
    uint64_t hash = bytes_hash(target_key(wanted), index->seed);
    for (struct hash_link *link = hash_table_chain(&index->keys, hash); link != NULL; link = link->next) {
        const struct watch_target *target = CONTAINER_OF(link, struct watch_target, in_keys);
        if (target->classes == wanted->classes && bytes_equal(target_key(target), target_key(wanted))) return target;
    }
    return NULL;
}

static uint64_t target_bytes(const struct watch_target *target)
{
    return (target->is_range ? sizeof(struct watch_range_target) : sizeof *target) + target->key_bytes +
           target->end_bytes + WATCH_ALLOCATION_OVERHEAD_BYTES;
}

/* Verifies a subtree of the interval tree, and returns its number of nodes. */
static size_t target_verify_ranges(struct treap_link *link)
{
    if (!link) return 0;
    const struct watch_range_target *range = range_target_of(link);
    struct treap_link *below[] = {link->left, link->right};
    const struct watch_target *greatest = &range->target;
    for (size_t i = 0; i < 2; i++) {
        if (!below[i]) continue;
        CHECK(below[i]->priority <= link->priority);
        int order = target_compare(&range_target_of(below[i])->target, &range->target);
        CHECK(i == 0 ? order < 0 : order > 0);
        if (target_compare_ends(range_target_of(below[i])->greatest, greatest) > 0)
            greatest = range_target_of(below[i])->greatest;
    }
    CHECK(target_compare_ends(range->greatest, greatest) == 0);
    return 1 + target_verify_ranges(link->left) + target_verify_ranges(link->right);
}

void watch_index_verify(const struct watch_index *index)
{
    size_t ranges = target_verify_ranges(index->ranges);
    size_t keys = 0;
    uint64_t memory_bytes = 0;
    const struct watch_target *target;
    TAILQ_FOREACH (target, &index->targets, in_index) {
        CHECK(target->watcher_count > 0);
        memory_bytes += target_bytes(target);
        CHECK(target_find(index, target) == target);
        if (target->is_range) {
            CHECK(ranges-- > 0);
        } else {
            keys++;
        }
    }
    CHECK(ranges == 0 && keys == index->keys.count);
    CHECK(memory_bytes == index->memory_bytes);
}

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
    history_verify(&store->history, store->compacted_revision);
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
