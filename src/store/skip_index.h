/*
 * skip_index.h - a sparse index into long version chains.
 *
 * A key's versions form a linked list, newest first. For a frequently updated key, an old version can be millions of
 * links away. The skip index therefore samples about one in SKIP_INDEX_INTERVAL changes, and keeps each key's samples
 * in a sorted array for binary search. A seeded hash selects the samples, so clients can't evade them. An entry is
 * added and removed together with its history slot.
 */
#ifndef CORACLE_STORE_SKIP_INDEX_H
#define CORACLE_STORE_SKIP_INDEX_H

#include "base/hash_table.h"
#include "store/store_record.h"

#define SKIP_INDEX_INTERVAL 64u

struct skip_index {
    uint64_t seed;
    struct hash_table keys; /* entries are struct skip_key, whose key bytes are borrowed from the records */
    uint64_t count;
    uint64_t memory_bytes; /* excluding the buckets of `keys` */
};

void skip_index_free(struct skip_index *skip_index);

/* Returns true if the record belongs in the skip index. About one in SKIP_INDEX_INTERVAL records does, as chosen by a
   seeded hash. */
bool skip_index_selects(const struct skip_index *skip_index, const struct store_record *record);
/* Adds the record if skip_index_selects returns true for it. A key's versions must be added in order: normally the
   record must be newer than all added versions of its key. While a snapshot is being loaded, it must be older than all
   of them. */
void skip_index_add(struct skip_index *skip_index, struct store_record *record);
/* Removes the record if skip_index_selects it. The record must be its key's oldest version in the history. */
void skip_index_remove(struct skip_index *skip_index, const struct store_record *record);
/* Returns the key's oldest indexed version after `revision`, or NULL if there is none. O(log n). */
struct store_record *skip_index_above(const struct skip_index *skip_index, struct bytes name, store_revision revision);

#endif
