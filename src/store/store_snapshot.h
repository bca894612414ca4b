/*
 * store_snapshot.h - writes and loads the store's part of a snapshot: all uncompacted versions up to one revision.
 *
 * The payload of KV_CHUNK_KEYS (kv/kv_snapshot.h) is a sequence of *items*, one per version. Keys are in ascending
 * order, and the versions of a key go from newest to oldest. That is the order of the version chain in memory, so
 * writing can pause within a long chain, and loading needn't reverse it. An item is:
 *
 *     offset  size
 *          0  1   flags: 1 = same key as the previous item (no key follows), 2 = tombstone, 4 = compressed
 *          1  4   key length          (absent with flag 1)
 *          5  4   value length        (absent with flag 2); if compressed, the length when decompressed
 *          …  8   create revision     (absent with flag 2)
 *          …  8   mod revision
 *          …  8   version             (absent with flag 2)
 *          …  8   lease               (absent with flag 2)
 *          …  4   sub revision
 *          …      key
 *          …      value
 *
 * With flag 4, the value is replaced by its compressed form (value_compression.h):
 *
 *          0  1   the slot of its base, below SNAPSHOT_BASE_SLOTS; 0 if it has no base
 *          1  4   base length; 0 if an earlier item of this chunk has put the base into the slot
 *          5  4   block length
 *          9      base, block
 *
 * A chunk contains all the bases that it uses, so it can be read without the other chunks. Release 0.4 has no flag 4.
 *
 * An item never spans chunks, but the versions of a key may.
 *
 * A snapshot is written in steps while the store changes. It excludes versions that are written after
 * store_snapshot_begin, and everything that was compacted before it, whether freed or not. A pin retains what is
 * compacted later. The items thus depend only on the store's contents at store_snapshot_begin, and are the same on
 * every member. Chunk boundaries, and how values are compressed, may differ.
 *
 * The loader accepts only states that a store can reach, and returns ERR_CORRUPT_FILE for any other:
 *
 * - Keys ascend, the revisions of each key descend, and version numbers and create revisions are consistent.
 * - A key has either versions at the compacted revision, or at most one version below it, which isn't a tombstone.
 * - From the compacted revision on, revisions are consecutive, and so are the sub revisions of each revision.
 */
#ifndef CORACLE_STORE_STORE_SNAPSHOT_H
#define CORACLE_STORE_STORE_SNAPSHOT_H

#include "base/bytes.h"
#include "base/types.h"
#include "store/snapshot_item.h"
#include "store/store.h"

/* ---- writing and loading a store ---- */

struct store_snapshot_writer {
    store_revision revision;
    store_revision compacted_revision; /* as of store_snapshot_begin */
    uint32_t pin;
    /* The key at which writing continues. If `version` is set, the remaining versions of the previous key are written
       first. */
    struct buffer next_key;
    /* The next version to write, if the last step stopped partway through one key's versions. Otherwise NULL. */
    const struct store_record *version;
    bool overflows; /* set by the caller while records may be on the disk (base/mem.h); steps are then shorter */
    bool is_backup; /* set by the caller, so that no compacted value is written as a base (backup_items.h) */
    /* If the caller sets this, each version is passed to it instead of being encoded. The pin keeps the record valid. */
    void (*visit)(void *user, const struct store_record *record);
    void *user;
    bool done;
};

/* Starts a snapshot of the current revision, and pins its history. No transaction may be open. */
void store_snapshot_begin(struct store *store, struct store_snapshot_writer *writer);
/* Appends about `target_bytes` of items to `out`, or more if a single item is larger. Sets writer->done at the end. A
   step visits a limited number of keys and uncompressed bytes, so it may append less, or nothing, before the end. */
void store_snapshot_next(struct store *store, struct store_snapshot_writer *writer, size_t target_bytes,
                         struct buffer *out);
/* Releases the pin. Also call it to abort a snapshot. */
void store_snapshot_end(struct store *store, struct store_snapshot_writer *writer);

/* store_loader_new begins to load a snapshot into `store`, which must be fresh from store_new. */
struct store_loader;
struct store_loader *store_loader_new(struct store *store, store_revision revision, store_revision compacted_revision);
/* Makes the loader keep only the values of the keys with this prefix, which is borrowed until the load ends. All other
   versions are validated and loaded as usual, but with empty values. */
void store_loader_restrict_values(struct store_loader *loader, struct bytes prefix);
/* Loads the payload of one chunk. Values are compressed or decompressed as the store's setting requires. After ERR_CORRUPT_FILE, the store must be discarded. */
enum error store_loader_feed(struct store_loader *loader, struct bytes payload);
/* Builds the history, and frees the loader, even on error. After ERR_CORRUPT_FILE, the store must be discarded. */
enum error store_loader_finish(struct store_loader *loader);
/* Aborts the load. Don't call it after store_loader_finish. */
void store_loader_free(struct store_loader *loader);

#endif
