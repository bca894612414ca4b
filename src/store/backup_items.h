/*
 * backup_items.h - writes the items of a backup's chunk (store_snapshot.h), without the bytes of any other value.
 *
 * A base outlives the version that it came from (value_compression.h). Suppose that a password is removed from a
 * configuration, and the history is compacted. The old configuration is still the base of the new one, so a chunk that
 * copied the store's bases would have the password in clear text.
 *
 * In a backup, each base is therefore the value of the item that contains it. The first item of a chunk that needs a
 * base takes that base's place, and the base's other users are compressed again. If the two are equal, as they are when
 * a backup is rewritten, the blocks are only copied.
 */
#ifndef CORACLE_STORE_BACKUP_ITEMS_H
#define CORACLE_STORE_BACKUP_ITEMS_H

#include "store/snapshot_item.h"

/* The state for one chunk. It starts zeroed. */
struct backup_items {
    struct backup_base {
        const uint8_t *source;   /* the address of the base that this one replaces */
        struct value_base *base; /* NULL if the slot is unused */
        bool equals_source;
    } slots[SNAPSHOT_BASE_SLOTS];
    uint8_t last_slot;
    struct snapshot_written_bases written;
    struct value_compressor compressor;
    struct buffer value, block;
    uint64_t
        recompressed_bytes; /* the size of the values that were decompressed, which is a measure of the time spent */
};

/* Appends `item`. If it is compressed, its `value` isn't used, and its block must be valid. The memory of its base must
   stay unchanged until backup_items_end. */
void backup_items_append(struct backup_items *items, struct buffer *chunk, const struct snapshot_item *item);
/* Frees the memory, and zeroes `items` for the next chunk. */
void backup_items_end(struct backup_items *items);

#endif
