#include "store/store_snapshot.h"

#include "base/check.h"
#include "base/mem.h"
#include "store/backup_items.h"
#include "store/item_sequence.h"
#include "store/store_internal.h"

/* One call of store_snapshot_next visits at most KEYS_MIN + target_bytes / TARGET_BYTES_PER_KEY keys. Limiting only its
   output wouldn't bound its time, because a visited key might produce no output. */
#define TARGET_BYTES_PER_KEY 64u
#define KEYS_MIN 64u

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

/* While memory overflows, each key may take a read from the disk. */
#define OVERFLOW_STEP_KEYS_MAX 256u

/* Bounds the time of a backup's step. A lower limit makes backups larger, since each chunk has its own bases. */
#define STEP_RECOMPRESSED_BYTES_MAX (4u * 1024 * 1024)

/* The output of one store_snapshot_next. */
struct snapshot_step {
    struct buffer *out;
    size_t limit_bytes; /* the size of `out` at which the step ends */
    uint64_t decompressed_bytes;
    bool is_backup;
    struct snapshot_written_bases bases; /* unless is_backup */
    struct backup_items backup;          /* if is_backup */
};

static bool snapshot_step_is_full(const struct snapshot_step *step)
{
    return step->out->size >= step->limit_bytes || step->backup.recompressed_bytes >= STEP_RECOMPRESSED_BYTES_MAX ||
           step->decompressed_bytes > SNAPSHOT_DECOMPRESSED_BYTES_MAX - VALUE_COMPRESSED_MAX;
}

static void snapshot_append_record(struct snapshot_step *step, const struct store_record *record, bool same_key)
{
    struct snapshot_item item = snapshot_item_of(record);
    item.same_key = same_key;
    if (!same_key) item.key = store_record_key(record);
    if (record->is_compressed) {
        item.compressed = store_record_compressed_value(record);
        step->decompressed_bytes += record->value_bytes;
    } else {
        item.value = store_record_value(record, NULL);
    }
    if (step->is_backup) {
        backup_items_append(&step->backup, step->out, &item);
    } else {
        snapshot_item_append_compressed(step->out, &step->bases, &item);
    }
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

/* Appends versions, starting at writer->version, until the chain ends or the step is full. */
static void snapshot_append_versions(struct store_snapshot_writer *writer, bool same_key, struct snapshot_step *step)
{
    while (writer->version && !snapshot_step_is_full(step)) {
        if (writer->visit != NULL) {
            writer->visit(writer->user, writer->version);
            step->limit_bytes -= min_u64(step->limit_bytes, store_record_bytes(writer->version));
        } else {
            snapshot_append_record(step, writer->version, same_key);
        }
        same_key = true;
        writer->version = snapshot_next_version(writer, writer->version);
    }
}

/* Lets the disk fetch the next step's records, all at once, while the caller does other work. */
static void snapshot_read_ahead(struct store *store, struct index_path *path, size_t keys_max, size_t bytes_max)
{
    const struct store_record *record;
    for (size_t bytes = 0; keys_max-- > 0 && bytes < bytes_max && (record = index_path_record(&store->index, path));) {
        bytes += mem_read_ahead(record);
        index_path_next(path);
    }
}

void store_snapshot_next(struct store *store, struct store_snapshot_writer *writer, size_t target_bytes,
                         struct buffer *out)
{
    CHECK(target_bytes > 0);
    if (writer->done) return;
    struct snapshot_step step = {.out = out, .limit_bytes = out->size + target_bytes, .is_backup = writer->is_backup};
    size_t keys_left = target_bytes / TARGET_BYTES_PER_KEY + KEYS_MIN;
    if (writer->overflows) keys_left = min_u64(keys_left, OVERFLOW_STEP_KEYS_MAX);
    snapshot_append_versions(writer, true, &step);

    struct index_path path;
    const struct store_record *last = NULL;
    index_seek(&store->index, buffer_bytes(&writer->next_key), &path);
    for (; keys_left > 0 && !writer->version && !snapshot_step_is_full(&step); keys_left--) {
        struct store_record *newest = index_path_record(&store->index, &path);
        if (!newest) break;
        index_path_prefetch_value(&path);
        index_path_next(&path);
        last = newest;
        const struct store_record *version = store_version_at(store, newest, writer->revision);
        if (!version || !snapshot_includes(writer, version)) continue;
        writer->version = version;
        snapshot_append_versions(writer, false, &step);
    }
    backup_items_end(&step.backup);

    if (!writer->version && !index_path_record(&store->index, &path)) {
        writer->done = true;
    } else if (last) {
        /* Resume after the last key visited. Appending a zero byte gives the smallest greater key, which works even if
           the visited key is removed before the next step. */
        buffer_set(&writer->next_key, store_record_key(last));
        buffer_append_byte(&writer->next_key, 0);
        if (writer->overflows) snapshot_read_ahead(store, &path, OVERFLOW_STEP_KEYS_MAX, target_bytes);
    }
}

/* ---- loading ---- */

/* A base that has been loaded. Each chunk that uses a base has a copy of it, and the loader merges these copies.
   Otherwise every restart would increase the number of bases. */
struct loaded_base {
    struct hash_link link;
    uint64_t hash; /* of the content */
    const struct store_record *first_user;
};

struct store_loader {
    struct store *store;
    struct item_sequence items;
    struct store_record *last; /* The last record loaded, or NULL. A key's versions are loaded newest first. */
    uint64_t slots;            /* number of loaded records that need a history slot */
    struct hash_table bases;   /* of struct loaded_base */
    /* A record that uses each base of the current chunk, or NULL if only omitted values have used that base. */
    const struct store_record *base_users[SNAPSHOT_BASE_SLOTS];
    struct bytes value_prefix; /* the values of other keys are omitted */
    bool failed;
};

struct store_loader *store_loader_new(struct store *store, store_revision revision, store_revision compacted_revision)
{
    CHECK(store->revision == 1 && store->index.keys == 0 && store->history.end == 0 && !store->in_transaction);
    struct store_loader *loader = mem_alloc(sizeof *loader);
    *loader = (struct store_loader){
        .store = store,
        .items = {.revision = revision, .compacted_revision = compacted_revision},
        .failed = revision < 1 || compacted_revision < 0 || compacted_revision > revision,
    };
    return loader;
}

void store_loader_restrict_values(struct store_loader *loader, struct bytes prefix)
{
    loader->value_prefix = prefix;
}

void store_loader_free(struct store_loader *loader)
{
    struct hash_cursor cursor = {0};
    for (struct hash_link *link; (link = hash_table_next(&loader->bases, &cursor)) != NULL;)
        mem_free(CONTAINER_OF(link, struct loaded_base, link));
    hash_table_free(&loader->bases);
    mem_free(loader);
}

static uint64_t loaded_base_hash(const struct hash_link *link, uint64_t seed)
{
    (void)seed;
    return CONTAINER_OF(link, struct loaded_base, link)->hash;
}

/* Returns the base that an earlier chunk has loaded with this content, and that the key may use. Returns NULL if there
   is none. */
static struct value_base *loader_find_base(const struct store_loader *loader, struct bytes key, struct bytes content,
                                           uint64_t hash)
{
    for (struct hash_link *link = hash_table_chain(&loader->bases, hash); link != NULL; link = link->next) {
        const struct loaded_base *loaded = CONTAINER_OF(link, struct loaded_base, link);
        struct value_base *base = loaded->hash == hash ? store_candidate_base(key, loaded->first_user) : NULL;
        if (base != NULL && bytes_equal(value_base_bytes(base), content)) return base;
    }
    return NULL;
}

/* Creates the record for an item whose value is compressed, without compressing it again. */
static struct store_record *loader_compressed_record(struct store_loader *loader, struct bytes key,
                                                     const struct snapshot_item *item,
                                                     const struct store_record_numbers *numbers)
{
    const struct compressed_value *value = &item->compressed;
    struct value_base *base = NULL;
    struct loaded_base *loaded = NULL;
    if (item->base_slot > 0 && loader->base_users[item->base_slot] == NULL) {
        /* The scope is hashed, too, so that chains stay short when many scopes have equal bases. */
        uint64_t hash = bytes_hash(value->base, bytes_hash(value_base_scope(key), loader->store->leases.seed));
        base = loader_find_base(loader, key, value->base, hash);
        if (base == NULL) {
            base = value_base_new(value->base);
            loaded = mem_alloc(sizeof *loaded);
            loaded->hash = hash;
        }
    } else if (item->base_slot > 0) {
        base = store_record_base(loader->base_users[item->base_slot]);
    }

    struct store_record *record = store_record_alloc_compressed(key, value->size, base, value->block, numbers);
    loader->base_users[item->base_slot] = record;
    if (loaded != NULL) {
        loaded->first_user = record;
        hash_table_insert(&loader->bases, &loaded->link, loaded_base_hash, 0);
    }
    return store_adopt_record(loader->store, record);
}

static struct store_record *loader_new_record(struct store_loader *loader, struct bytes key,
                                              const struct snapshot_item *item)
{
    const struct store_record_numbers *numbers = &loader->items.last;
    if (item->contains_base) loader->base_users[item->base_slot] = NULL;

    bool keeps_value = bytes_has_prefix(key, loader->value_prefix);
    if (keeps_value && item->is_compressed && loader->store->compresses)
        return loader_compressed_record(loader, key, item, numbers);

    const struct store_record *similar = loader->last;
    return store_record_new(loader->store, key, keeps_value ? item->value : bytes_of(NULL, 0), numbers, &similar, 1);
}

/* Adds an item to the index, or to the previous item's version chain. Returns false if it is invalid or out of
   order. */
static bool loader_add_item(struct store_loader *loader, const struct snapshot_item *item)
{
    struct store *store = loader->store;
    struct store_record *last = loader->last;
    struct bytes last_key = last != NULL ? store_record_key(last) : bytes_of(NULL, 0);
    if (!item_sequence_add(&loader->items, last_key, item)) return false;

    struct store_record *record = loader_new_record(loader, item->same_key ? last_key : item->key, item);
    if (item->same_key) {
        store_record_set_previous(last, record);
    } else {
        index_append(&store->index, record);
        if (!item->is_deletion) {
            store->live_bytes += store_payload_bytes(record);
        }
        lease_table_key_changed(&store->leases, NULL, record);
    }
    if (record->mod_revision >= loader->items.compacted_revision) loader->slots++;
    loader->last = record;
    return true;
}

enum error store_loader_feed(struct store_loader *loader, struct bytes payload)
{
    struct snapshot_item_reader reader;
    snapshot_item_reader_open(&reader, payload);
    reader.keeps_compressed = loader->store->compresses;
    struct snapshot_item item;
    while (!loader->failed && snapshot_item_next(&reader, &item)) loader->failed = !loader_add_item(loader, &item);
    if (!snapshot_item_reader_close(&reader)) loader->failed = true;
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
    if (loader->items.revision < first) return loader->slots == 0;
    uint64_t revisions = (uint64_t)(loader->items.revision - first) + 1;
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
    store_revision first = loader->items.compacted_revision > 1 ? loader->items.compacted_revision : 2;
    bool valid = !loader->failed && item_sequence_may_end(&loader->items) && loader_build_history(loader, first);
    if (valid) {
        store_raise_revisions(store, loader->items.revision, loader->items.compacted_revision);
        history_compact(&store->history, store->compacted_revision);
        store->released = store->history.compacted;
    }
    store_loader_free(loader);
    return valid ? ERR_OK : ERR_CORRUPT_FILE;
}
