/*
 * skip_index.h - short cuts into long chains of versions.
 *
 * The versions of a key are found by going back from the newest one. If a key changes all the time, an old version
 * would be millions of steps away. So about one in SKIP_INDEX_INTERVAL changes in the history is a landmark, chosen by a
 * hash that clients don't know. The landmarks of a key are found by bisection. Landmarks are added and removed together
 * with the history's slots.
 */
#ifndef CORACLE_STORE_SKIP_INDEX_H
#define CORACLE_STORE_SKIP_INDEX_H

#include "base/hash_table.h"
#include "store/store_record.h"

#define SKIP_INDEX_INTERVAL 64u

struct skip_index {
    uint64_t seed;
    struct hash_table keys; /* of struct skip_key; keys are borrowed from the records */
    uint64_t count;
    uint64_t memory_bytes; /* without the buckets of `keys` */
};

void skip_index_free(struct skip_index *skip_index);

bool skip_index_selects(const struct skip_index *skip_index, const struct store_record *record);
/* Adds the record if it is a landmark. The record must be the key's newest one, or its oldest one while a store is
   loaded. */
void skip_index_add(struct skip_index *skip_index, struct store_record *record);
/* Removes the record if it is a landmark. The record must be the key's oldest one. */
void skip_index_remove(struct skip_index *skip_index, const struct store_record *record);
/* Returns the key's oldest landmark above the revision, or NULL if there is none. O(log n). */
struct store_record *skip_index_above(const struct skip_index *skip_index, struct bytes key, store_revision revision);

#endif
