/*
 * store_snapshot.h - the store's part of a snapshot: all uncompacted versions at a pinned revision.
 *
 * The payload of KV_CHUNK_KEYS (replog/snapshot/snapshot_format.h) is a sequence of items. The keys are in order. Each key has
 * its versions from the newest one that isn't above the pinned revision to the oldest one. This is the order of the
 * chain in memory, so that writing can stop within a long chain, and loading needn't reverse it:
 *
 *          0  1   flags: 1 = same key as the item before (no key follows), 2 = tombstone
 *          1  4   key bytes (absent with flag 1)
 *          5  4   value bytes (absent with flag 2)
 *          …  8   create revision     (absent with flag 2)
 *          …  8   mod revision
 *          …  8   version             (absent with flag 2)
 *          …  8   lease               (absent with flag 2)
 *          …  4   sub revision
 *          …      key, value
 *
 * An item never spans two chunks. A chunk begins with flag 1 only if newer versions of the same key ended the chunk
 * before.
 *
 * Snapshots are written in slices while the store changes. Versions above the pinned revision are left out, and so is
 * everything that was compacted at the time of the pin, whether it was freed or not. Data that is compacted later is
 * kept until store_snapshot_end, since the loaded store must answer as this one did at the pin. So the items depend
 * only on the store's contents at the pin, and are the same on each member. The ends of the chunks may differ.
 *
 * Loading builds a new store from the slices. The loader accepts only what a store can contain, and returns ERR_CORRUPT_FILE
 * for anything else. Keys must increase, and the versions of a key must decrease. Versions and create revisions must
 * fit together. A key has either versions at the compacted revision, or at most one below it, which is live. From the
 * compacted revision on, the changes must number the revisions without a gap, and also the sub revisions within each
 * revision.
 */
#ifndef CORACLE_STORE_STORE_SNAPSHOT_H
#define CORACLE_STORE_STORE_SNAPSHOT_H

#include "base/bytes.h"
#include "base/types.h"
#include "store/store.h"

/* ---- items ---- */

struct snapshot_item {
    struct bytes bytes; /* the whole encoded item; only set by reading */
    bool same_key;      /* an older version of the same key as the item before; `key` is empty */
    bool is_deletion;   /* in that case only the revisions are set */
    struct bytes key, value;
    store_revision create_revision, mod_revision;
    int64_t version;
    uint64_t lease;
    uint32_t sub_revision;
};

/* Returns true if the key exists at the snapshot's revision: the item is its newest version, which comes first, and
   isn't a deletion. */
static inline bool snapshot_item_exists(const struct snapshot_item *item)
{
    return !item->same_key && !item->is_deletion;
}

/* Reads the next item. Returns false at the end, or if the reader failed or the data isn't a valid item; then
   chunk->failed is set. */
bool snapshot_item_next(struct reader *chunk, struct snapshot_item *out);

void snapshot_item_append(struct buffer *chunk, const struct snapshot_item *item);

/*
 * A snapshot must have each change, even if nothing is left of it. Such a change is written as the deletion of a key
 * that doesn't exist. This key is a zero byte and *number, which begins at 0. snapshot_absent_key_is_next returns true
 * if the key comes before `next`, the next existing key. If both keys are the same, it increases *number.
 */
bool snapshot_absent_key_is_next(uint32_t *number, struct bytes next);
void snapshot_append_absent_key(struct buffer *chunk, uint32_t number, store_revision revision, uint32_t sub_revision);

/* ---- writing and loading a store ---- */

struct store_snapshot_writer {
    store_revision revision;
    store_revision compacted_revision; /* at the time of the pin */
    uint32_t pin;
    /* The key to continue with, once the rest of `version`'s chain is written. */
    struct buffer next_key;
    /* The next version of a chain that didn't fit into one slice, or NULL. */
    const struct store_record *version;
    bool done;
};

/* Pins the current revision. No transaction may be open. */
void store_snapshot_begin(struct store *store, struct store_snapshot_writer *writer);
/* Appends items of about `target_bytes` to `out`, or more if a single item is longer. Sets writer->done at the end. May
   append less, even nothing, before the end, since the function looks at a limited number of keys. */
void store_snapshot_next(struct store *store, struct store_snapshot_writer *writer, size_t target_bytes,
                         struct buffer *out);
/* Removes the pin. Call this also to give up early. */
void store_snapshot_end(struct store *store, struct store_snapshot_writer *writer);

/* Begins to load a snapshot into `store`, which must be fresh from store_new. */
struct store_loader;
struct store_loader *store_loader_new(struct store *store, store_revision revision, store_revision compacted_revision);
/* Loads one payload. After ERR_CORRUPT_FILE, the store must be thrown away. */
enum error store_loader_feed(struct store_loader *loader, struct bytes payload);
/* Builds the rest (the order of the history), and frees the loader, also after an error. After ERR_CORRUPT_FILE, the store
   must be thrown away. */
enum error store_loader_finish(struct store_loader *loader);
/* Gives the load up. Don't call this after store_loader_finish. */
void store_loader_free(struct store_loader *loader);

#endif
