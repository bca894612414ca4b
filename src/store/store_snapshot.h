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
#include "store/store.h"

/* ---- items ---- */

#define SNAPSHOT_BASE_SLOTS 64u
/* The compressed values of one chunk may have at most this total size when decompressed. This bounds the time that a
   hostile chunk takes to read. */
#define SNAPSHOT_DECOMPRESSED_BYTES_MAX (16u * 1024 * 1024)

struct snapshot_item {
    struct bytes bytes;      /* the encoded item; set only by snapshot_item_next */
    bool same_key;           /* an older version of the previous item's key; `key` is empty */
    bool is_deletion;        /* a tombstone: only the key, mod_revision and sub_revision are set */
    struct bytes key, value; /* the value is always uncompressed */
    bool is_compressed;      /* the chunk stores the value as `compressed` */
    struct compressed_value compressed;
    uint8_t base_slot;  /* these two are set only by snapshot_item_next */
    bool contains_base; /* the item puts a new base into that slot */
    store_revision create_revision, mod_revision;
    int64_t version;
    uint64_t lease;
    uint32_t sub_revision;
};

/* Returns a record's item, without its key and its value. */
struct snapshot_item snapshot_item_of(const struct store_record *record);

/* Returns true if the item is a live key at the snapshot's revision: the key's newest version, and not a tombstone. */
static inline bool snapshot_item_exists(const struct snapshot_item *item)
{
    return !item->same_key && !item->is_deletion;
}

/* Reads the items of one chunk, whose payload it borrows. */
struct snapshot_item_reader {
    struct reader input;
    struct bytes bases[SNAPSHOT_BASE_SLOTS];
    struct buffer value; /* the last item's value, if it was decompressed */
    uint64_t decompressed_bytes;
    bool keeps_compressed; /* set it after opening to leave `value` empty in items that are compressed */
};

void snapshot_item_reader_open(struct snapshot_item_reader *reader, struct bytes payload);
/* Decodes and validates the next item. Its `value` is valid until the reader is used again, and its other views point
   into the chunk. Returns false at the end of the chunk, or on malformed input. */
bool snapshot_item_next(struct snapshot_item_reader *reader, struct snapshot_item *out);
/* Frees the reader's memory. Returns false if it has found malformed input. */
bool snapshot_item_reader_close(struct snapshot_item_reader *reader);

/* Appends an item with its uncompressed value. */
void snapshot_item_append(struct buffer *chunk, const struct snapshot_item *item);

/* The bases that a chunk already contains, identified by the addresses that they were copied from. Zero it for each
   chunk. The memory of those bases must stay unchanged until the chunk is complete. */
struct snapshot_written_bases {
    const uint8_t *sources[SNAPSHOT_BASE_SLOTS];
    uint8_t last_slot;
};
/* Appends an item, with its compressed value if it has one. */
void snapshot_item_append_compressed(struct buffer *chunk, struct snapshot_written_bases *bases,
                                     const struct snapshot_item *item);

/*
 * The snapshot loader rejects a history with missing changes. A tool that builds a snapshot therefore represents each
 * lost change as the deletion of a placeholder key. That key is a zero byte followed by a counter, *number, which
 * starts at 0.
 *
 * Items must be written in key order. snapshot_absent_key_is_next returns true if the placeholder must be written
 * before `next`, the next real key. If the placeholder equals that key, the function increments *number to avoid the
 * collision, and returns false.
 */
bool snapshot_absent_key_is_next(uint32_t *number, struct bytes next);
void snapshot_append_absent_key(struct buffer *chunk, uint32_t number, store_revision revision, uint32_t sub_revision);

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
/* Loads the payload of one chunk. Values are compressed or decompressed as the store's setting requires. After ERR_CORRUPT_FILE, the store must be discarded. */
enum error store_loader_feed(struct store_loader *loader, struct bytes payload);
/* Builds the history, and frees the loader, even on error. After ERR_CORRUPT_FILE, the store must be discarded. */
enum error store_loader_finish(struct store_loader *loader);
/* Aborts the load. Don't call it after store_loader_finish. */
void store_loader_free(struct store_loader *loader);

#endif
