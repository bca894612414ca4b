/*
 * snapshot_item.h - encodes and decodes one version of a key in a snapshot. The format is in store_snapshot.h.
 */
#ifndef CORACLE_STORE_SNAPSHOT_ITEM_H
#define CORACLE_STORE_SNAPSHOT_ITEM_H

#include "store/store_record.h"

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
#define SNAPSHOT_ABSENT_KEY_BYTES 5u
/* Returns the deletion of a placeholder, whose key it writes to `key`. */
struct snapshot_item snapshot_absent_item(uint32_t number, store_revision revision, uint32_t sub_revision,
                                          uint8_t key[static SNAPSHOT_ABSENT_KEY_BYTES]);
void snapshot_append_absent_key(struct buffer *chunk, uint32_t number, store_revision revision, uint32_t sub_revision);

#endif
