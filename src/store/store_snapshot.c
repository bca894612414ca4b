#include "store/store_snapshot.h"

#include "base/check.h"
#include "base/mem.h"
#include "store/store_internal.h"

/* One call of store_snapshot_next visits at most KEYS_MIN + target_bytes / TARGET_BYTES_PER_KEY keys. Limiting only its
   output wouldn't bound its time, because a visited key might produce no output. */
#define TARGET_BYTES_PER_KEY 64u
#define KEYS_MIN 64u

/* ---- items ---- */

#define FLAG_SAME_KEY 1u
#define FLAG_DELETION 2u

#define FIXED_BYTES_MAX (1u + 4u + 4u + 4u * 8u + 4u)
#define ABSENT_KEY_BYTES 5u

bool snapshot_item_next(struct reader *chunk, struct snapshot_item *out)
{
    if (chunk->failed || reader_left(chunk) == 0) return false;
    const uint8_t *begin = chunk->at;
    uint8_t flags = reader_u8(chunk);
    *out = (struct snapshot_item){.same_key = flags & FLAG_SAME_KEY, .is_deletion = flags & FLAG_DELETION};
    uint32_t key_bytes = out->same_key ? 0 : reader_u32(chunk);
    uint32_t value_bytes = out->is_deletion ? 0 : reader_u32(chunk);
    if (!out->is_deletion) out->create_revision = (store_revision)reader_u64(chunk);
    out->mod_revision = (store_revision)reader_u64(chunk);
    if (!out->is_deletion) {
        out->version = (int64_t)reader_u64(chunk);
        out->lease = reader_u64(chunk);
    }
    out->sub_revision = reader_u32(chunk);
    out->key = reader_bytes(chunk, key_bytes);
    out->value = reader_bytes(chunk, value_bytes);
    /* Version 0 denotes a tombstone in the store, so it is invalid in a put. */
    bool valid = (flags & ~(FLAG_SAME_KEY | FLAG_DELETION)) == 0 && (out->is_deletion || out->version != 0);
    chunk->failed = chunk->failed || !valid;
    out->bytes = bytes_of(begin, (size_t)(chunk->at - begin));
    return !chunk->failed;
}

void snapshot_item_append(struct buffer *chunk, const struct snapshot_item *item)
{
    buffer_reserve(chunk, FIXED_BYTES_MAX + item->key.size + item->value.size);
    uint8_t *at = chunk->data + chunk->size;
    *at++ = (uint8_t)((item->same_key ? FLAG_SAME_KEY : 0) | (item->is_deletion ? FLAG_DELETION : 0));
    if (!item->same_key) {
        put_u32(at, (uint32_t)item->key.size);
        at += 4;
    }
    if (!item->is_deletion) {
        put_u32(at, (uint32_t)item->value.size);
        put_u64(at + 4, (uint64_t)item->create_revision);
        at += 12;
    }
    put_u64(at, (uint64_t)item->mod_revision);
    at += 8;
    if (!item->is_deletion) {
        put_u64(at, (uint64_t)item->version);
        put_u64(at + 8, item->lease);
        at += 16;
    }
    put_u32(at, item->sub_revision);
    at += 4;
    chunk->size = (size_t)(at - chunk->data);
    buffer_append(chunk, item->key.data, item->key.size);
    buffer_append(chunk, item->value.data, item->value.size);
}

/* Builds a placeholder key, whose deletion stands in for a lost change (see snapshot_absent_key_is_next). The key is a
   zero byte followed by `number` in big-endian order, so that placeholders sort by number. It is kept short because a
   snapshot may have a million placeholders. */
static struct bytes absent_key(uint32_t number, uint8_t key[static ABSENT_KEY_BYTES])
{
    key[0] = 0;
    put_u32(key + 1, __builtin_bswap32(number));
    return bytes_of(key, ABSENT_KEY_BYTES);
}

bool snapshot_absent_key_is_next(uint32_t *number, struct bytes next)
{
    uint8_t key[ABSENT_KEY_BYTES];
    int order = bytes_compare(absent_key(*number, key), next);
    if (order == 0) *number += 1;
    return order < 0;
}

void snapshot_append_absent_key(struct buffer *chunk, uint32_t number, store_revision revision, uint32_t sub_revision)
{
    uint8_t key[ABSENT_KEY_BYTES];
    struct snapshot_item deletion = {
        .is_deletion = true,
        .key = absent_key(number, key),
        .mod_revision = revision,
        .sub_revision = sub_revision,
    };
    snapshot_item_append(chunk, &deletion);
}

/* ---- writing ---- */

void store_snapshot_begin(struct store *store, struct store_snapshot_writer *writer)
{
    CHECK(!store->in_transaction);
    *writer = (struct store_snapshot_writer){
        .revision = store->revision,
        .compacted_revision = store->compacted_revision,
        /* Pin the compacted revision, not the current one: the snapshot includes the history between the two. */
        .pin = store_pin(store, store->compacted_revision),
    };
}

void store_snapshot_end(struct store *store, struct store_snapshot_writer *writer)
{
    store_unpin(store, writer->pin);
    buffer_free(&writer->next_key);
    writer->version = NULL;
    writer->done = true;
}

static void snapshot_append_record(struct buffer *out, const struct store_record *record, bool same_key)
{
    struct snapshot_item item = {
        .same_key = same_key,
        .is_deletion = store_record_is_tombstone(record),
        .key = same_key ? bytes_of(NULL, 0) : store_record_key(record),
        .value = store_record_value(record),
        .create_revision = store_record_create_revision(record),
        .mod_revision = record->mod_revision,
        .version = store_record_version(record),
        .lease = store_record_lease(record),
        .sub_revision = store_record_sub_revision(record),
    };
    snapshot_item_append(out, &item);
}

/* Returns true unless the record is a tombstone below the compacted revision. No reader or watcher can see such a
   tombstone, so the snapshot omits it. */
static bool snapshot_includes(const struct store_snapshot_writer *writer, const struct store_record *record)
{
    return !store_record_is_tombstone(record) || record->mod_revision >= writer->compacted_revision;
}

/* Returns the older version to write after `record`, or NULL if there is none. Omits old versions that are compacted
   but not freed yet. */
static const struct store_record *snapshot_next_version(const struct store_snapshot_writer *writer,
                                                        const struct store_record *record)
{
    const struct store_record *previous = store_record_previous(record);
    if (!previous) return NULL;
    /* Omit a version that compaction has made invisible: it was written before the compacted revision, and superseded
       at or before that revision. */
    if (record->mod_revision <= writer->compacted_revision && previous->mod_revision < writer->compacted_revision) {
        return NULL;
    }
    return snapshot_includes(writer, previous) ? previous : NULL;
}

/* Appends versions, starting at writer->version, until the chain ends or `out` reaches `limit_bytes`. */
static void snapshot_append_versions(struct store_snapshot_writer *writer, bool same_key, size_t limit_bytes,
                                     struct buffer *out)
{
    while (writer->version && out->size < limit_bytes) {
        snapshot_append_record(out, writer->version, same_key);
        same_key = true;
        writer->version = snapshot_next_version(writer, writer->version);
    }
}

void store_snapshot_next(struct store *store, struct store_snapshot_writer *writer, size_t target_bytes,
                         struct buffer *out)
{
    CHECK(target_bytes > 0);
    if (writer->done) return;
    size_t limit_bytes = out->size + target_bytes;
    size_t keys_left = target_bytes / TARGET_BYTES_PER_KEY + KEYS_MIN;
    snapshot_append_versions(writer, true, limit_bytes, out);

    struct index_path path;
    const struct store_record *last = NULL;
    index_seek(&store->index, buffer_bytes(&writer->next_key), &path);
    for (; keys_left > 0 && !writer->version && out->size < limit_bytes; keys_left--) {
        struct store_record *newest = index_path_record(&store->index, &path);
        if (!newest) break;
        index_path_prefetch_value(&path);
        index_path_next(&path);
        last = newest;
        const struct store_record *version = store_version_at(store, newest, writer->revision);
        if (!version || !snapshot_includes(writer, version)) continue;
        writer->version = version;
        snapshot_append_versions(writer, false, limit_bytes, out);
    }
    if (!writer->version && !index_path_record(&store->index, &path)) {
        writer->done = true;
    } else if (last) {
        /* Resume after the last key visited. Appending a zero byte gives the smallest greater key, which works even if
           the visited key is removed before the next step. */
        buffer_set(&writer->next_key, store_record_key(last));
        buffer_append_byte(&writer->next_key, 0);
    }
}

/* ---- loading ---- */

struct store_loader {
    struct store *store;
    store_revision revision;
    store_revision compacted_revision;
    struct store_record *last; /* The last record loaded, or NULL. A key's versions are loaded newest first. */
    uint64_t slots;            /* number of loaded records that need a history slot */
    bool failed;
};

struct store_loader *store_loader_new(struct store *store, store_revision revision, store_revision compacted_revision)
{
    CHECK(store->revision == 1 && store->index.keys == 0 && store->history.end == 0 && !store->in_transaction);
    struct store_loader *loader = mem_alloc(sizeof *loader);
    *loader = (struct store_loader){
        .store = store,
        .revision = revision,
        .compacted_revision = compacted_revision,
        .failed = revision < 1 || compacted_revision < 0 || compacted_revision > revision,
    };
    return loader;
}

void store_loader_free(struct store_loader *loader)
{
    mem_free(loader);
}

/* Returns true if this record is allowed to be its key's oldest version in the snapshot. The record must then be the
   key's first version, or its previous version must have been compacted. */
static bool loader_chain_may_end(const struct store_loader *loader, const struct store_record *record)
{
    return record->mod_revision <= loader->compacted_revision || store_record_version(record) == 1;
}

static bool record_may_supersede(const struct store_record *newer, const struct store_record *older)
{
    if (!store_record_is_older(older, newer)) return false;
    if (store_record_is_tombstone(newer)) return !store_record_is_tombstone(older);
    if (store_record_is_tombstone(older)) return store_record_version(newer) == 1;
    return store_record_version(newer) - 1 == store_record_version(older) &&
           store_record_create_revision(newer) == store_record_create_revision(older);
}

/* Validates an item on its own, without regard to its neighbors. */
static bool loader_item_is_valid(const struct store_loader *loader, const struct snapshot_item *item)
{
    if (item->mod_revision < 2 || item->mod_revision > loader->revision) return false;
    if (item->is_deletion) return item->mod_revision >= loader->compacted_revision;
    if (item->version < 1 || item->create_revision < 2) return false;
    return item->version == 1 ? item->create_revision == item->mod_revision
                              : item->create_revision <= item->mod_revision;
}

/* Adds an item to the index, or to the previous item's version chain. Returns false if it is invalid or out of
   order. */
static bool loader_add_item(struct store_loader *loader, const struct snapshot_item *item)
{
    struct store *store = loader->store;
    struct store_record *last = loader->last;
    if (!loader_item_is_valid(loader, item) || (item->same_key && last == NULL)) return false;
    struct bytes key = item->same_key ? store_record_key(last) : item->key;
    if (key.size < 1 || key.size > STORE_KEY_BYTES_MAX) return false;
    if (!item->same_key && last != NULL) {
        if (!loader_chain_may_end(loader, last) || bytes_compare(store_record_key(last), key) >= 0) return false;
    }
    struct store_record_numbers numbers = {.create_revision = item->create_revision,
                                           .mod_revision = item->mod_revision,
                                           .version = item->version,
                                           .lease = item->lease,
                                           .sub_revision = item->sub_revision};
    struct store_record *record = store_record_new(store, key, item->value, &numbers);
    if (item->same_key) {
        /* Reject a version that compaction would have removed: one that was written before the compacted revision, and
           superseded at or before that revision. */
        bool is_retained =
            last->mod_revision > loader->compacted_revision || record->mod_revision >= loader->compacted_revision;
        /* Link the record before validating it, so that store_free frees it after an error. */
        store_record_set_previous(last, record);
        if (!is_retained || !record_may_supersede(last, record)) return false;
    } else {
        index_append(&store->index, record);
        if (!item->is_deletion) store->live_bytes += store_payload_bytes(record);
        lease_table_key_changed(&store->leases, NULL, record);
    }
    if (record->mod_revision >= loader->compacted_revision) loader->slots++;
    loader->last = record;
    return true;
}

enum error store_loader_feed(struct store_loader *loader, struct bytes payload)
{
    struct reader reader = reader_of(payload);
    struct snapshot_item item;
    while (!loader->failed && snapshot_item_next(&reader, &item)) loader->failed = !loader_add_item(loader, &item);
    loader->failed = loader->failed || reader.failed;
    return loader->failed ? ERR_CORRUPT_FILE : ERR_OK;
}

/* Iterates over all changes from revision `first` on, in key order. */
struct change_iterator {
    const struct store *store;
    store_revision first;
    struct index_path path;
    struct store_record *next; /* next version of the current key */
};

static struct change_iterator change_iterator_of(const struct store *store, store_revision first)
{
    struct change_iterator changes = {.store = store, .first = first};
    index_seek(&store->index, bytes_of(NULL, 0), &changes.path);
    return changes;
}

/* Changes are returned in groups of this size, so that the caller can prefetch for a group and overlap its cache
   misses. */
#define CHANGES_GROUP 32u

/* Returns the number of changes in `out`, or 0 at the end. */
static uint32_t change_iterator_next(struct change_iterator *changes, struct store_record *out[static CHANGES_GROUP])
{
    uint32_t count = 0;
    while (count < CHANGES_GROUP) {
        if (changes->next == NULL || changes->next->mod_revision < changes->first) {
            changes->next = index_path_record(&changes->store->index, &changes->path);
            if (changes->next == NULL) break;
            index_path_next(&changes->path);
        } else {
            out[count++] = changes->next;
            changes->next = store_record_previous(changes->next);
        }
    }
    return count;
}

/* For each i, adds the number of changes in revision `first` + i to ends[i + 1]. */
static void loader_count_changes(const struct store *store, store_revision first, uint64_t *ends)
{
    struct store_record *group[CHANGES_GROUP];
    struct change_iterator changes = change_iterator_of(store, first);
    for (uint32_t count; (count = change_iterator_next(&changes, group)) > 0;) {
        for (uint32_t i = 0; i < count; i++) __builtin_prefetch(&ends[group[i]->mod_revision - first + 1], 1);
        for (uint32_t i = 0; i < count; i++) ends[group[i]->mod_revision - first + 1]++;
    }
}

/* Stores each record in its history slot. Revision `first` + i has the slots [ends[i], ends[i + 1]). Returns false if a
   revision's sub revisions have a gap or a duplicate. */
static bool loader_fill_history(struct store *store, store_revision first, const uint64_t *ends)
{
    struct store_record *group[CHANGES_GROUP];
    uint64_t slots[CHANGES_GROUP];
    struct change_iterator changes = change_iterator_of(store, first);
    for (uint32_t count; (count = change_iterator_next(&changes, group)) > 0;) {
        for (uint32_t i = 0; i < count; i++) __builtin_prefetch(&ends[group[i]->mod_revision - first]);
        for (uint32_t i = 0; i < count; i++) {
            const uint64_t *end = &ends[group[i]->mod_revision - first];
            slots[i] = end[0] + store_record_sub_revision(group[i]);
            if (slots[i] >= end[1]) return false;
        }
        if (!history_fill(&store->history, slots, group, count)) return false;
        for (uint32_t i = 0; i < count; i++) skip_index_add(&store->skip_index, group[i]);
    }
    return true;
}

/*
 * Builds the history, which orders the loaded records by revision, with a counting sort. From revision `first` on,
 * revisions are consecutive, and so are the sub revisions within each revision. Counting the changes of each revision
 * therefore gives every record's position in the history. Returns false if there is a gap or a duplicate.
 */
static bool loader_build_history(struct store_loader *loader, store_revision first)
{
    struct store *store = loader->store;
    if (loader->revision < first) return loader->slots == 0;
    uint64_t revisions = (uint64_t)(loader->revision - first) + 1;
    /* Every revision has at least one change. This check also bounds the allocation below for corrupt input. */
    if (revisions > loader->slots) return false;
    uint64_t *ends = mem_alloc_zero((revisions + 1) * sizeof ends[0]);
    loader_count_changes(store, first, ends);
    bool valid = true;
    for (uint64_t i = 0; i < revisions; i++) {
        valid = valid && ends[i + 1] > 0;
        ends[i + 1] += ends[i];
    }
    history_fill_begin(&store->history, loader->slots);
    valid = valid && loader_fill_history(store, first, ends);
    history_fill_end(&store->history);
    mem_free(ends);
    return valid;
}

enum error store_loader_finish(struct store_loader *loader)
{
    struct store *store = loader->store;
    /* The history starts at the compacted revision, or at 2 if nothing was compacted: revision 1 is the empty store and
       has no change. */
    store_revision first = loader->compacted_revision > 1 ? loader->compacted_revision : 2;
    bool valid = !loader->failed && (!loader->last || loader_chain_may_end(loader, loader->last)) &&
                 loader_build_history(loader, first);
    if (valid) {
        store->revision = loader->revision;
        store->compacted_revision = loader->compacted_revision;
        history_compact(&store->history, store->compacted_revision);
        store->released = store->history.compacted;
    }
    store_loader_free(loader);
    return valid ? ERR_OK : ERR_CORRUPT_FILE;
}
