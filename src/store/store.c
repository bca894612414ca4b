#include "store/store.h"

#include <sys/param.h>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "base/random.h"
#include "base/work.h"
#include "store/store_internal.h"

/* store_cursor_next visits at most this many keys for each record requested. The limit is needed because a key that
   doesn't exist at the cursor's revision takes time to visit, but yields no record. */
#define CURSOR_KEYS_PER_RECORD 8u
/* The cost of finding a key in the index. */
#define CURSOR_SEEK_VISITS 4u
/* A cursor compares each key with the end of its range. This many bytes of that cost as much as a key visit. */
#define END_BYTES_PER_VISIT 1024u
/* The cost of lazily deleting a leaf, in key visits (base/work.h). */
#define LEAF_DELETION_VISITS 8u
/* A new value is compressed against the bases of at most this many similar records, and one successor. */
#define BASES_TRIED_MAX 2u

/* ---- records ---- */

/* Charges for a new record. The cost is the same with compression, because it counts against TXN_WORK_MAX. */
static void charge_new_record(struct bytes key, size_t value_bytes)
{
    CHECK(key.size >= 1);
    work_add_key_visits(1);
    work_add_bytes(key.size + value_bytes);
}

struct value_base *store_candidate_base(struct bytes key, const struct store_record *record)
{
    if (record != NULL && store_record_is_tombstone(record)) record = store_record_previous(record);
    if (record == NULL) return NULL;
    return bytes_equal(value_base_scope(key), value_base_scope(store_record_key(record))) ? store_record_base(record)
                                                                                          : NULL;
}

/* Returns the first base that the value fits, with the result in `block`. Otherwise returns a new base, and leaves
   `block` empty. similar[0] is the key's previous version, and the others are its neighbors; each may be NULL. */
static struct value_base *choose_base(struct store *store, struct bytes key, struct bytes value,
                                      const struct store_record *const *similar, size_t similar_count,
                                      struct buffer *block)
{
    struct value_compressor *compressor = &store->compressor;
    struct value_base *previous = store_candidate_base(key, similar[0]);
    struct value_base *successor = previous != NULL ? previous->successor : NULL;
    if (successor != NULL && value_compress(compressor, value, successor, block)) return successor;
    if (previous != NULL && value_compress(compressor, value, previous, block)) return previous;

    struct value_base *neighbors[BASES_TRIED_MAX];
    size_t count = 0, count_max = BASES_TRIED_MAX - (previous != NULL ? 1 : 0);
    for (size_t i = 1; i < similar_count && count < count_max; i++) {
        struct value_base *base = store_candidate_base(key, similar[i]);
        bool is_new = base != NULL && base != previous && base != successor;
        for (size_t j = 0; j < count; j++) is_new = is_new && neighbors[j] != base;
        if (is_new) neighbors[count++] = base;
    }
    if (count > 0 && !value_skips_neighbors(compressor)) {
        size_t i = 0;
        while (i < count && !value_compress(compressor, value, neighbors[i], block)) i++;
        value_report_neighbors(compressor, i < count);
        if (i < count) return neighbors[i];
    }

    struct value_base *base = value_base_new(value);
    if (previous != NULL) value_base_set_successor(previous, base);
    return base;
}

static uint64_t base_memory_bytes(const struct value_base *base)
{
    return sizeof *base + base->size;
}

struct store_record *store_adopt_record(struct store *store, struct store_record *record)
{
    store->record_bytes += store_record_bytes(record);
    store->record_count++;
    if (!record->is_compressed) return record;

    struct value_base *base = store_record_base(record);
    store->compressed_value_bytes += record->value_bytes;
    store->compressed_memory_bytes += store_record_stored_value_bytes(record);
    if (base != NULL && base->stored_count++ == 0) store->compressed_memory_bytes += base_memory_bytes(base);
    return record;
}

struct store_record *store_record_new(struct store *store, struct bytes key, struct bytes value,
                                      const struct store_record_numbers *numbers,
                                      const struct store_record *const *similar, size_t similar_count)
{
    charge_new_record(key, value.size);
    struct store_record *record = NULL;
    if (store->compresses && value_may_compress(value)) {
        struct buffer block = {0};
        struct value_base *base = NULL;
        if (value.size <= VALUE_BASE_BYTES_MAX) base = choose_base(store, key, value, similar, similar_count, &block);
        if (base != NULL || value_compress(&store->compressor, value, NULL, &block))
            record = store_record_alloc_compressed(key, (uint32_t)value.size, base, buffer_bytes(&block), numbers);
        buffer_free(&block);
    }
    return store_adopt_record(store, record != NULL ? record : store_record_alloc(key, value, numbers));
}

/* Drops the store's reference. The record must already be unlinked from its version chain. */
static void record_drop(struct store *store, struct store_record *record)
{
    CHECK(!store_record_previous(record) && store->record_count > 0);
    store->record_bytes -= store_record_bytes(record);
    store->record_count--;
    if (record->is_compressed) {
        struct value_base *base = store_record_base(record);
        store->compressed_value_bytes -= record->value_bytes;
        store->compressed_memory_bytes -= store_record_stored_value_bytes(record);
        if (base != NULL && --base->stored_count == 0) store->compressed_memory_bytes -= base_memory_bytes(base);
    }
    store_record_unref(record);
}

/* How many links of a version chain are followed before the skip index is consulted. */
#define STEPS_BEFORE_SKIP SKIP_INDEX_INTERVAL

struct store_record *store_version_at(const struct store *store, struct store_record *record, store_revision revision)
{
    if (revision <= 0) return record;
    for (uint32_t steps = 1; record && record->mod_revision > revision; steps++) {
        work_add_key_visits(1);
        if (steps == STEPS_BEFORE_SKIP) {
            struct store_record *skip_entry = skip_index_above(&store->skip_index, store_record_key(record), revision);
            if (skip_entry && skip_entry->mod_revision < record->mod_revision) record = skip_entry;
        }
        record = store_record_previous(record);
    }
    return record;
}

store_revision store_first_change_from(const struct store *store, struct bytes key, store_revision revision)
{
    const struct store_record *record = skip_index_above(&store->skip_index, key, revision - 1);
    if (record == NULL) record = index_find(&store->index, key);
    store_revision next = INT64_MAX;
    for (; record != NULL && record->mod_revision >= revision; record = store_record_previous(record)) {
        work_add_key_visits(1);
        next = record->mod_revision;
    }
    return next;
}

/* Creates a tombstone that store_delete_leaf deferred. The store's totals aren't updated, because store_delete_leaf has
   already counted the tombstone. */
static struct store_record *store_create_tombstone(struct leaf_deletion *deletion, struct store_record *record)
{
    struct store *store = CONTAINER_OF(deletion->factory, struct store, factory);
    struct store_record_numbers numbers = {.mod_revision = deletion->revision,
                                           .sub_revision = deletion->sub_revision++};
    charge_new_record(store_record_key(record), 0);
    struct store_record *tombstone = store_record_alloc(store_record_key(record), bytes_of(NULL, 0), &numbers);
    work_add(record->key_bytes / 2); /* the extra cost of copying the key into newly allocated memory */
    store_record_set_previous(tombstone, record);
    skip_index_add(&store->skip_index, tombstone);
    history_fill_lazy(&store->history, deletion->sequence++, tombstone, &deletion->cost);
    return tombstone;
}

/* ---- creation and destruction ---- */

struct store *store_new_seeded(uint64_t seed)
{
    struct store *store = mem_alloc_zero(sizeof *store);
    store->factory.create = store_create_tombstone;
    index_init(&store->index);
    store->leases.seed = seed;
    store->skip_index.seed = random_mix(seed);
    store->revision = 1;
    store->compresses = true;
    return store;
}

void store_set_compression(struct store *store, bool compresses)
{
    store->compresses = compresses;
}

struct store *store_new_placeholder(const struct store *store)
{
    struct store *placeholder = store_new_seeded(store->leases.seed);
    placeholder->revision = store->revision;
    placeholder->compacted_revision = store->compacted_revision;
    return placeholder;
}

/* Visits one key or drops one record. Returns false if no record is left. */
static bool store_drop_next(struct store *store)
{
    struct index_path *path = &store->free_path;
    if (store->free_phase == STORE_IN_USE) {
        index_seek(&store->index, bytes_of(NULL, 0), path);
        store->free_phase = STORE_CREATING_TOMBSTONES;
    }
    /* Visit every key once, so that all deferred tombstones (key_index.h) are created. That must happen first, because
       creating them updates the history and the skip index. */
    if (store->free_phase == STORE_CREATING_TOMBSTONES) {
        if (index_path_record(&store->index, path) != NULL) {
            index_path_next(path);
            return true;
        }
        index_seek(&store->index, bytes_of(NULL, 0), path);
        store->free_phase = STORE_DROPPING_RECORDS;
    }

    struct store_record *record = store->free_next;
    if (record == NULL) {
        record = index_path_record(&store->index, path);
        if (record == NULL) return false;
        index_path_next(path);
    }
    store->free_next = store_record_previous(record);
    /* Clear the link to the previous version, which is about to be dropped. Another reference might keep this record
       alive. */
    store_record_set_previous(record, NULL);
    record_drop(store, record);
    return true;
}

bool store_free_step(struct store *store, uint64_t visits_max)
{
    for (uint64_t i = 0; i < visits_max; i++) {
        if (store_drop_next(store)) continue;
        store_free(store);
        return true;
    }
    return false;
}

void store_free(struct store *store)
{
    if (!store) return;
    while (store_drop_next(store)) continue;
    CHECK(store->record_bytes == 0 && store->record_count == 0 && store->compressed_memory_bytes == 0);
    index_free(&store->index);
    skip_index_free(&store->skip_index);
    history_free(&store->history);
    lease_table_free(&store->leases);
    value_compressor_free(&store->compressor);
    count_cache_free(store->counts);
    mem_free(store->pins);
    mem_free(store);
}

/* ---- changes ---- */

void store_raise_revisions(struct store *store, store_revision revision, store_revision compacted_revision)
{
    CHECK(!store->in_transaction);
    CHECK(revision >= store->revision);
    CHECK(compacted_revision >= store->compacted_revision && compacted_revision <= revision);
    store->revision = revision;
    store->compacted_revision = compacted_revision;
}

void store_begin(struct store *store)
{
    CHECK(!store->in_transaction);
    store->in_transaction = true;
    store->sub_revision = 0;
}

store_revision store_end(struct store *store)
{
    CHECK(store->in_transaction);
    store->in_transaction = false;
    if (store->sub_revision > 0) store_raise_revisions(store, store->revision + 1, store->compacted_revision);
    return store->revision;
}

/* Returns the revision and the sub revision for the next change of the open transaction. */
static struct store_record_numbers store_next_change(struct store *store)
{
    CHECK(store->in_transaction && store->sub_revision < UINT32_MAX);
    return (struct store_record_numbers){.mod_revision = store->revision + 1, .sub_revision = store->sub_revision++};
}

/* Makes `record` the head of its key's version chain, ahead of `previous` (may be NULL), and appends it to the
   history. */
static void store_link_newest(struct store *store, struct store_record *record, struct store_record *previous)
{
    store_record_set_previous(record, previous);
    history_append(&store->history, record);
    skip_index_add(&store->skip_index, record);
    if (previous && !store_record_is_tombstone(previous)) store->live_bytes -= store_payload_bytes(previous);
    if (!store_record_is_tombstone(record)) store->live_bytes += store_payload_bytes(record);
}

/* Allocates an unlinked record with the value of `source` in its stored form, and adopts it. */
static struct store_record *store_record_copy(struct store *store, const struct store_record *source,
                                              const struct store_record_numbers *numbers)
{
    struct bytes key = store_record_key(source);
    charge_new_record(key, source->value_bytes);
    if (!source->is_compressed)
        return store_adopt_record(store, store_record_alloc(key, store_record_value(source, NULL), numbers));
    struct bytes block = store_record_compressed_value(source).block;
    return store_adopt_record(
        store, store_record_alloc_compressed(key, source->value_bytes, store_record_base(source), block, numbers));
}

/* With `keeps_value`, `value` is used only if the key doesn't exist. */
static void store_write_key(struct store *store, struct bytes key, struct bytes value, bool keeps_value, uint64_t lease,
                            const struct store_record **previous)
{
    struct index_path path;
    index_seek(&store->index, key, &path);
    struct store_record *newest = path.found ? index_path_record(&store->index, &path) : NULL;
    bool was_live = newest && !store_record_is_tombstone(newest);

    struct store_record_numbers numbers = store_next_change(store);
    numbers.lease = lease;
    numbers.version = was_live ? store_record_version(newest) + 1 : 1;
    numbers.create_revision = was_live ? store_record_create_revision(newest) : numbers.mod_revision;
    int next = path.found ? 1 : 0; /* if the key is new, the path is at the following key */
    const struct store_record *similar[] = {newest, index_path_neighbor(&path, -1), index_path_neighbor(&path, next),
                                            index_path_neighbor(&path, -2), index_path_neighbor(&path, next + 1)};
    struct store_record *record = keeps_value && was_live
                                      ? store_record_copy(store, newest, &numbers)
                                      : store_record_new(store, key, value, &numbers, similar, ARRAY_COUNT(similar));
    store_link_newest(store, record, newest);
    if (newest) {
        index_replace(&store->index, &path, record);
    } else {
        index_insert(&store->index, &path, record);
    }
    lease_table_key_changed(&store->leases, was_live ? newest : NULL, record);
    store->put_count++;
    if (previous) *previous = was_live ? newest : NULL;
}

void store_put(struct store *store, struct bytes key, struct bytes value, uint64_t lease,
               const struct store_record **previous)
{
    store_write_key(store, key, value, false, lease, previous);
}

void store_put_same_value(struct store *store, struct bytes key, uint64_t lease, const struct store_record **previous)
{
    store_write_key(store, key, bytes_of(NULL, 0), true, lease, previous);
}

/* Replaces the live record at the path by a tombstone. */
static void store_delete_at(struct store *store, struct index_path *path, struct store_record *newest)
{
    struct store_record_numbers numbers = store_next_change(store);
    struct store_record *tombstone =
        store_record_new(store, store_record_key(newest), bytes_of(NULL, 0), &numbers, NULL, 0);
    store_link_newest(store, tombstone, newest);
    index_replace(&store->index, path, tombstone);
    lease_table_key_changed(&store->leases, newest, NULL);
    store->delete_count++;
}

bool store_delete(struct store *store, struct bytes key, const struct store_record **previous)
{
    CHECK(store->in_transaction);
    if (previous) *previous = NULL;
    struct index_path path;
    index_seek(&store->index, key, &path);
    if (!path.found) return false;
    struct store_record *newest = index_path_record(&store->index, &path);
    if (store_record_is_tombstone(newest)) return false;
    store_delete_at(store, &path, newest);
    if (previous) *previous = newest;
    return true;
}

/* Returns true if `key` is at or after the end of a range. */
static bool key_is_past_end(struct bytes key, struct bytes end)
{
    return end.size > 0 && bytes_compare(key, end) >= 0;
}

static void store_detach_leaf_leases(struct store *store, struct index_path path)
{
    const struct index_leaf *leaf = path.leaf;
    struct store_record *record;
    for (; (record = index_path_seek_live(&store->index, &path)) != NULL && path.leaf == leaf; index_path_next(&path)) {
        index_path_prefetch(&path);
        lease_table_key_changed(&store->leases, record, NULL);
    }
}

/* Deletes all live keys of the path's leaf at once, and defers creating their tombstones (key_index.h). Returns the
   number of deleted keys. Does nothing and returns 0 if some of the keys are outside the range. */
static uint32_t store_delete_leaf(struct store *store, const struct index_path *path, struct bytes end)
{
    struct leaf_sum keys = index_path_leaf_sum(path, end);
    if (keys.count == 0) return 0;
    CHECK(keys.count <= UINT32_MAX - store->sub_revision);
    if (keys.leased > 0) store_detach_leaf_leases(store, *path);
    struct leaf_deletion deletion = {.factory = &store->factory,
                                     .revision = store->revision + 1,
                                     .sub_revision = store->sub_revision,
                                     .sequence = store->history.end,
                                     .cost = store->history.cost_end};
    uint64_t tombstone_bytes = keys.count * STORE_RECORD_COST_BYTES + keys.key_bytes;
    history_append_lazy(&store->history, path->leaf, keys.count, 2 * tombstone_bytes + keys.value_bytes);
    index_delete_leaf(&store->index, path, &deletion);
    store->sub_revision += keys.count;
    store->live_bytes -= keys.key_bytes + keys.value_bytes;
    store->record_bytes += tombstone_bytes;
    store->record_count += keys.count;
    store->delete_count += keys.count;
    work_add_key_visits(LEAF_DELETION_VISITS);
    return keys.count;
}

uint64_t store_delete_range(struct store *store, struct bytes key, struct bytes end)
{
    CHECK(store->in_transaction);
    uint64_t deleted = 0;
    struct index_path path;
    struct store_record *record;
    index_seek(&store->index, key, &path);
    while ((record = index_path_seek_live(&store->index, &path)) != NULL &&
           !key_is_past_end(store_record_key(record), end)) {
        uint32_t with_leaf = store_delete_leaf(store, &path, end);
        deleted += with_leaf;
        if (with_leaf > 0) continue;
        index_path_prefetch(&path);
        store_delete_at(store, &path, record);
        index_path_next(&path);
        deleted++;
    }
    return deleted;
}

/* ---- reads ---- */

store_revision store_current_revision(const struct store *store)
{
    return store->revision;
}

store_revision store_compacted_revision(const struct store *store)
{
    return store->compacted_revision;
}

_Static_assert(STORE_PREFETCH_MAX <= INDEX_PREFETCH_MAX, "index_prefetch must accept as many keys as store_prefetch");

void store_prefetch(const struct store *store, const struct bytes *keys, unsigned count)
{
    index_prefetch(&store->index, keys, count);
}

enum error store_get(const struct store *store, struct bytes key, store_revision revision,
                     const struct store_record **out)
{
    if (revision > store->revision) return ERR_FUTURE_REVISION;
    if (revision > 0 && revision < store->compacted_revision) return ERR_COMPACTED;
    work_read_key_count++;
    const struct store_record *record = store_last_change(store, key, revision);
    if (!record || store_record_is_tombstone(record)) return ERR_NOT_FOUND;
    *out = record;
    return ERR_OK;
}

uint64_t store_count(const struct store *store, struct bytes key, struct bytes end)
{
    if (key_is_past_end(key, end)) return 0;
    uint64_t below_end = end.size > 0 ? index_count_below(&store->index, end) : store->index.live;
    return below_end - index_count_below(&store->index, key);
}

struct key_totals store_totals(const struct store *store, struct bytes key, struct bytes end)
{
    if (key_is_past_end(key, end)) return (struct key_totals){0};
    struct key_totals below_end = {store->index.live, store->index.live_bytes};
    if (end.size > 0) below_end = index_totals_below(&store->index, end);
    struct key_totals below_key = index_totals_below(&store->index, key);
    return (struct key_totals){below_end.keys - below_key.keys, below_end.bytes - below_key.bytes};
}

const struct store_record *store_skip(const struct store *store, struct bytes key, struct key_totals skipped)
{
    struct key_totals offset = index_totals_below(&store->index, key);
    offset.keys += min_u64(skipped.keys, store->index.live);
    offset.bytes += min_u64(skipped.bytes, store->index.live_bytes);
    return index_select(&store->index, offset);
}

void store_cursor_open(struct store_cursor *cursor, struct bytes key, struct bytes end, store_revision revision)
{
    *cursor = (struct store_cursor){.revision = revision};
    if (key.size > 0) buffer_append(&cursor->next, key.data, key.size);
    if (end.size > 0) buffer_append(&cursor->end, end.data, end.size);
}

void store_cursor_close(struct store_cursor *cursor)
{
    buffer_free(&cursor->next);
    buffer_free(&cursor->end);
    cursor->done = true;
}

void store_cursor_skip_prefix(struct store_cursor *cursor, struct bytes prefix)
{
    work_add_key_visits(CURSOR_SEEK_VISITS);
    buffer_clear(&cursor->next);
    range_append_prefix_end(prefix, &cursor->next);
    if (range_is_endless(buffer_bytes(&cursor->next))) cursor->done = true;
}

size_t store_cursor_next(const struct store *store, struct store_cursor *cursor, const struct store_record **records,
                         size_t max)
{
    CHECK(max > 0);
    if (cursor->done) return 0;
    uint64_t begun = work_done();
    size_t count = 0;
    size_t keys_left = max > SIZE_MAX / CURSOR_KEYS_PER_RECORD ? SIZE_MAX : max * CURSOR_KEYS_PER_RECORD;
    /* `now` is true if the cursor reads the current revision. A deleted key then yields no record, so index subtrees
       without live keys can be skipped. */
    bool now = cursor->revision <= 0 || (cursor->revision == store->revision && !store->in_transaction);
    struct index_path path;
    index_seek(&store->index, buffer_bytes(&cursor->next), &path);
    for (;; index_path_next(&path)) {
        struct store_record *record =
            now ? index_path_seek_live(&store->index, &path) : index_path_record(&store->index, &path);
        if (!record || key_is_past_end(store_record_key(record), buffer_bytes(&cursor->end))) {
            cursor->done = true;
            return count;
        }
        if (count == max || keys_left == 0 || work_done() - begun > WORK_STEP_MAX) {
            buffer_set(&cursor->next, store_record_key(record));
            return count;
        }
        keys_left--;
        work_read_key_count++;
        work_add_key_visits(1 + cursor->end.size / END_BYTES_PER_VISIT);
        /* When reading the current revision (`now`), the record is known to be live. Skip the tombstone check in that
           case, because reading the record would cost a cache miss. */
        const struct store_record *version = now ? record : store_version_at(store, record, cursor->revision);
        if (now || (version && !store_record_is_tombstone(version))) records[count++] = version;
    }
}

/* ---- history ---- */

size_t store_history_next(const struct store *store, store_revision revision, uint64_t *position,
                          const struct store_record **records, size_t max)
{
    /* The opaque position is the sequence number plus 1, so that callers can start with 0. */
    const struct history *history = &store->history;
    uint64_t sequence = *position > 0 ? *position - 1 : history_after(history, revision);
    if (sequence < history->compacted) sequence = history->compacted;
    size_t count = 0;
    for (; count < max && sequence < history->end; sequence++) {
        const struct store_record *record = history_record(history, sequence);
        if (record->mod_revision > store->revision) break; /* a change of the open transaction */
        records[count++] = record;
    }
    *position = sequence + 1;
    return count;
}

uint64_t store_history_end(const struct store *store, store_revision revision)
{
    return history_after(&store->history, revision);
}

const struct store_record *store_history_before(const struct store *store, uint64_t position)
{
    return position > store->history.compacted ? history_record(&store->history, position - 1) : NULL;
}

const struct store_record *store_last_change(const struct store *store, struct bytes key, store_revision revision)
{
    return store_version_at(store, index_find(&store->index, key), revision);
}

enum error store_compact(struct store *store, store_revision revision)
{
    CHECK(!store->in_transaction);
    if (revision <= store->compacted_revision) return ERR_COMPACTED;
    if (revision > store->revision) return ERR_FUTURE_REVISION;
    store_raise_revisions(store, store->revision, revision);
    history_compact(&store->history, revision);
    return ERR_OK;
}

#define START_OF_2020 (1577836800 * TIME_NS_PER_S)
#define JUMP_KEY_BYTES (1 + sizeof(uint32_t))

bool store_jump(struct store *store, time_ns wall_clock, store_revision distance)
{
    CHECK(wall_clock >= 0 && distance >= 2);
    store_revision by_clock = (wall_clock - START_OF_2020) / (TIME_NS_PER_S / STORE_JUMP_REVISIONS_PER_S);
    bool uses_clock = by_clock >= store->revision + 2;

    /* Every revision from the compacted one on needs a change (store_snapshot.h). As in a restore, the new revision
       deletes a key that nobody uses. The put before it is compacted at once. */
    uint8_t placeholder[JUMP_KEY_BYTES] = {0};
    struct bytes key = bytes_of(placeholder, sizeof placeholder);
    const struct store_record *record;
    for (uint32_t number = 1; store_get(store, key, 0, &record) == ERR_OK; number++) put_u32(placeholder + 1, number);

    store_revision target = uses_clock ? by_clock : store->revision + distance;
    store_raise_revisions(store, target - 2, store->compacted_revision);
    store_begin(store);
    store_put(store, key, bytes_of(NULL, 0), 0, NULL);
    store_end(store);
    store_begin(store);
    store_delete(store, key, NULL);
    CHECK(store_compact(store, store_end(store)) == ERR_OK);
    return uses_clock;
}

bool store_begins_at_jump(const struct store *store)
{
    /* The history of an imported etcd may begin with such a placeholder too, but not at so high a revision. */
    if (store->compacted_revision < STORE_RECOVERY_DISTANCE) return false;

    static const uint8_t placeholder[JUMP_KEY_BYTES] = {0};
    const struct store_record *record =
        store_last_change(store, bytes_of(placeholder, sizeof placeholder), store->compacted_revision);
    return record != NULL && store_record_is_tombstone(record) && record->mod_revision == store->compacted_revision;
}

/* Returns the revision up to which superseded versions may be freed: the compacted revision, or the oldest pin if that
   is lower. */
static store_revision compaction_limit(const struct store *store)
{
    store_revision limit = store->compacted_revision;
    for (uint32_t i = 0; i < store->pin_capacity; i++) {
        if (store->pins[i] != STORE_PIN_NONE && store->pins[i] < limit) limit = store->pins[i];
    }
    return limit;
}

bool store_pins_compacted(const struct store *store)
{
    return compaction_limit(store) < store->compacted_revision;
}

/* Returns true if the oldest history slot can be removed, because its revision is below `limit`. Slots at exactly
   `limit` stay in the history; only the versions that they superseded are freed. */
static bool compaction_can_pop(const struct store *store, store_revision limit)
{
    const struct history *history = &store->history;
    return history->begin < history->compacted && history_record(history, history->begin)->mod_revision < limit;
}

static bool compaction_can_release(const struct store *store, store_revision limit)
{
    const struct history *history = &store->history;
    uint64_t sequence = MAX(store->released, history->begin);
    return sequence < history->compacted && history_record(history, sequence)->mod_revision <= limit;
}

/* Frees the version that `record` superseded, if that version is older than revision `before`. The caller ensures that
   no readable revision still shows the superseded version. */
static void release_superseded(struct store *store, struct store_record *record, store_revision before)
{
    struct store_record *previous = store_record_previous(record);
    if (!previous || previous->mod_revision >= before) return;
    store_record_set_previous(record, NULL);
    record_drop(store, previous);
}

static void compaction_pop_slot(struct store *store)
{
    history_prefetch(&store->history);
    struct store_record *record = history_record(&store->history, store->history.begin);
    history_pop(&store->history);
    skip_index_remove(&store->skip_index, record);
    /* Free the version that this record superseded. That version's history slot has already been removed, so nothing
       else in the store refers to the version. */
    release_superseded(store, record, INT64_MAX);
    if (!store_record_is_tombstone(record)) return;
    /* If the tombstone is the key's newest record, free it now. Otherwise it is freed when the history slot of the
       key's next version is removed. */
    struct index_path path;
    index_seek(&store->index, store_record_key(record), &path);
    CHECK(path.found);
    if (index_path_record(&store->index, &path) != record) return;
    index_remove(&store->index, &path);
    record_drop(store, record);
}

static void compaction_release_slot(struct store *store)
{
    if (store->released < store->history.begin) store->released = store->history.begin;
    struct store_record *record = history_record(&store->history, store->released++);
    /* Free the superseded version only if it is from an earlier revision. A version from the same revision must stay,
       because its history slot still exists. */
    release_superseded(store, record, record->mod_revision);
}

bool store_compact_step(struct store *store, size_t max)
{
    CHECK(!store->in_transaction);
    store_revision limit = compaction_limit(store);
    for (; max > 0; max--) {
        if (compaction_can_pop(store, limit)) {
            compaction_pop_slot(store);
        } else if (compaction_can_release(store, limit)) {
            compaction_release_slot(store);
        } else {
            return false;
        }
    }
    return compaction_can_pop(store, limit) || compaction_can_release(store, limit);
}

uint32_t store_pin(struct store *store, store_revision revision)
{
    CHECK(revision >= store->compacted_revision && revision <= store->revision);
    uint32_t pin = 0;
    while (pin < store->pin_capacity && store->pins[pin] != STORE_PIN_NONE) pin++;
    if (pin == store->pin_capacity) {
        uint32_t capacity = pin > 0 ? 2 * pin : 8;
        store->pins = mem_realloc(store->pins, capacity * sizeof store->pins[0]);
        for (uint32_t i = pin; i < capacity; i++) store->pins[i] = STORE_PIN_NONE;
        store->pin_capacity = capacity;
    }
    store->pins[pin] = revision;
    return pin;
}

void store_unpin(struct store *store, uint32_t pin)
{
    CHECK(pin < store->pin_capacity && store->pins[pin] != STORE_PIN_NONE);
    store->pins[pin] = STORE_PIN_NONE;
}

uint64_t store_history_bytes(const struct store *store)
{
    return history_cost(&store->history);
}

store_revision store_revision_within_budget(const struct store *store, uint64_t bytes)
{
    uint64_t sequence = history_first_within_budget(&store->history, bytes);
    if (sequence == store->history.compacted) return store->compacted_revision;
    return history_record(&store->history, sequence - 1)->mod_revision;
}

uint64_t store_compacted_bytes(const struct store *store)
{
    return store->history.cost_compacted;
}

uint64_t store_compacted_bytes_at(const struct store *store, store_revision revision)
{
    CHECK(revision >= store->compacted_revision);
    return history_cost_before(&store->history, history_after(&store->history, revision));
}

uint64_t store_live_bytes(const struct store *store)
{
    return store->live_bytes;
}

uint64_t store_change_count(const struct store *store)
{
    return store->history.end;
}

uint64_t store_version_count(const struct store *store)
{
    return store->record_count;
}

uint64_t store_key_count(const struct store *store)
{
    return store->index.live;
}

uint64_t store_put_count(const struct store *store)
{
    return store->put_count;
}

uint64_t store_delete_count(const struct store *store)
{
    return store->delete_count;
}

uint64_t store_logical_bytes(const struct store *store)
{
    return sizeof *store + store->record_bytes + store->index.memory_bytes + history_memory_bytes(&store->history) +
           store->skip_index.memory_bytes + hash_table_memory_bytes(&store->skip_index.keys) +
           lease_table_memory_bytes(&store->leases) + store->pin_capacity * sizeof store->pins[0];
}

uint64_t store_memory_bytes(const struct store *store)
{
    return store_logical_bytes(store) - store->compressed_value_bytes + store->compressed_memory_bytes;
}

uint64_t store_used_bytes(const struct store *store)
{
    uint64_t live_bytes = store->live_bytes + store->index.live * STORE_RECORD_COST_BYTES;
    uint64_t compacted_bytes = store->record_bytes - live_bytes - store_history_bytes(store);
    return store_logical_bytes(store) - compacted_bytes;
}

void store_check_invariants(const struct store *store)
{
    const struct history *history = &store->history;
    CHECK(store->free_phase == STORE_IN_USE);
    CHECK(store->revision >= 1 && store->compacted_revision >= 0 && store->compacted_revision <= store->revision);
    for (uint32_t i = 0; i < store->pin_capacity; i++) CHECK(store->pins[i] <= store->revision);

    /* Only what is compacted is freed. */
    CHECK(MAX(history->begin, store->released) <= history->compacted && history->compacted <= history->end);
    CHECK(history->cost_compacted <= history->cost_end);

    /* Each slot of the history has a record of its own, and so has each live key. Only live keys have a lease. */
    CHECK(history->end - history->begin <= store->record_count && store->index.live <= store->record_count);
    CHECK(store->skip_index.count <= history->end - history->begin);
    CHECK(store->leases.key_count <= store->index.live);

    /* A record is live, history, or compacted and not yet freed. Quotas rely on these sums. */
    CHECK(store->live_bytes == store->index.live_bytes);
    uint64_t live_record_bytes = store->live_bytes + store->index.live * STORE_RECORD_COST_BYTES;
    CHECK(live_record_bytes + history_cost(history) <= store->record_bytes);
    CHECK(store->compressed_value_bytes <= store->record_bytes);
    CHECK((store->compressed_value_bytes == 0) == (store->compressed_memory_bytes == 0));
}

/* ---- digests ---- */

#define DIGEST_FIELDS_BYTES (4u * 8u + 3u * 4u)
/* store_digest prefetches DIGEST_BATCH_RECORDS records at a time, and at most DIGEST_PREFETCH_BYTES_MAX of each. The
   hardware prefetcher handles the rest of a long record. */
#define DIGEST_BATCH_RECORDS 16u
#define DIGEST_PREFETCH_BYTES_MAX 512u

static uint64_t digest_add_lease(uint64_t digest, const struct lease *lease)
{
    if (lease == NULL) return random_mix(digest);
    digest = random_mix(digest ^ (uint64_t)lease->ttl_s);
    digest = random_mix(digest ^ (uint64_t)lease->remaining_s);
    return random_mix(digest ^ lease->key_count);
}

/* Mixes a record into the digest. The record is hashed with CRC-32C, which detects every single-bit error and runs at
   memory speed. */
static uint64_t digest_add_record(uint64_t digest, const struct store *store, const struct store_record *record)
{
    uint8_t fields[DIGEST_FIELDS_BYTES];
    put_u64(fields, (uint64_t)store_record_create_revision(record));
    put_u64(fields + 8, (uint64_t)record->mod_revision);
    put_u64(fields + 16, (uint64_t)store_record_version(record));
    put_u64(fields + 24, store_record_lease(record));
    put_u32(fields + 32, record->key_bytes);
    put_u32(fields + 36, record->value_bytes);
    put_u32(fields + 40, store_record_sub_revision(record));
    uint32_t crc = crc32c(0, fields, sizeof fields);
    digest = random_mix(digest ^ store_record_checksum(record, crc));
    return store_record_lease(record) == 0
               ? digest
               : digest_add_lease(digest, lease_table_find(&store->leases, store_record_lease(record)));
}

/* Reads and prefetches up to `max` live records, and advances the path past them. Returns their number. */
static uint32_t digest_read_batch(const struct store *store, struct index_path *path,
                                  const struct store_record **records, uint32_t max)
{
    uint32_t count = 0;
    while (count < max) {
        const struct store_record *record = index_path_seek_live(&store->index, path);
        if (record == NULL) break;
        __builtin_prefetch(record);
        records[count++] = record;
        index_path_next(path);
    }
    for (uint32_t i = 0; i < count; i++) {
        uint64_t bytes = min_u64(store_record_bytes(records[i]), DIGEST_PREFETCH_BYTES_MAX);
        for (uint64_t at = CACHE_LINE_BYTES; at < bytes; at += CACHE_LINE_BYTES) {
            __builtin_prefetch((const uint8_t *)records[i] + at);
        }
    }
    return count;
}

uint64_t store_digest(const struct store *store, struct buffer *next_key, uint32_t keys_max, uint64_t bytes_max)
{
    CHECK(!store->in_transaction && keys_max > 0 && bytes_max > 0);
    uint64_t digest = 0;
    uint64_t bytes = 0;
    uint32_t keys = 0;
    const struct store_record *records[DIGEST_BATCH_RECORDS];
    struct index_path path;
    index_seek(&store->index, buffer_bytes(next_key), &path);
    buffer_clear(next_key);
    for (uint32_t count = DIGEST_BATCH_RECORDS; count == DIGEST_BATCH_RECORDS;) {
        count = digest_read_batch(store, &path, records, DIGEST_BATCH_RECORDS);
        for (uint32_t i = 0; i < count; i++, keys++) {
            if (keys == keys_max || bytes >= bytes_max) {
                struct bytes key = store_record_key(records[i]);
                buffer_append(next_key, key.data, key.size);
                return digest;
            }
            digest = digest_add_record(digest, store, records[i]);
            bytes += store_payload_bytes(records[i]);
        }
    }
    return digest;
}
