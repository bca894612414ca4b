/*
 * key_index.h - the ordered index: a counted B+tree over the newest record of every key.
 *
 * A key is *live* if its newest record isn't a tombstone. Inner nodes store the number and the size of the live keys in
 * each subtree, so measuring a range takes O(log n). The index doesn't own the records, and ignores older versions.
 *
 *     inner:  child 0 │ separator 1 │ child 1 │ separator 2 │ child 2 …   and the live keys and bytes of each child
 *     leaf:   hint 0, hint 1, …  record 0, record 1, …
 *
 * A leaf slot points to the record instead of copying the key, so reading a key costs a cache miss. To avoid most of
 * these misses, each slot also has a four-byte *hint*. Every key in a node is bounded by the two separators around the
 * node, and thus shares their common prefix. The hint is the four bytes after that prefix. Full keys are compared only
 * when their hints are equal.
 *
 * Deleting all live keys of a leaf is lazy: the leaf records the deletion (struct leaf_deletion), and materializes the
 * tombstones on its next access. Deleting a million keys thus touches only about ten thousand leaves.
 *
 * Invariants (index_verify):
 *
 * - Separator i is <= every key of child i, and > every key of child i - 1.
 * - All leaves are at the same depth. An inner node has at least 2 children, and a leaf other than the root at least 1
 *   record.
 * - A leaf with a live key has no pending tombstones, so functions that visit only live keys can ignore them. Functions
 *   that may visit a deleted key materialize the leaf first: index_find, index_seek, index_path_record, and all that
 *   move records.
 */
#ifndef CORACLE_STORE_KEY_INDEX_H
#define CORACLE_STORE_KEY_INDEX_H

#include "store/store_record.h"

#define CACHE_LINE_BYTES 64u

#define INDEX_LEAF_SLOTS 128u
#define INDEX_INNER_SLOTS 64u
/* The maximum height of the tree. Every node is at least a quarter full, except the rightmost one of each level, so 12
   levels hold more keys than fit into memory. */
#define INDEX_HEIGHT_MAX 12u

struct index_leaf;
struct index_inner;

/* Totals over the live keys of a leaf. */
struct leaf_sum {
    uint64_t value_bytes;
    uint32_t key_bytes;
    uint16_t count;
    uint16_t leased; /* keys with a lease */
};

struct leaf_deletion;

/* Callback that materializes the tombstones of a lazily deleted leaf. */
struct tombstone_factory {
    /* Creates the tombstone that supersedes `record`. Also advances sub_revision, sequence and cost in `deletion`, so
       that they describe the next tombstone. */
    struct store_record *(*create)(struct leaf_deletion *deletion, struct store_record *record);
};

/* Records that all live keys of a leaf were deleted in one revision, but their tombstones haven't been created yet. The
   tombstones get consecutive sub revisions, in key order. */
struct leaf_deletion {
    struct tombstone_factory *factory;
    store_revision revision; /* 0 if no tombstones are pending */
    uint32_t sub_revision;   /* sub revision of the next tombstone */
    uint64_t sequence;       /* history slot of the next tombstone */
    uint64_t cost;           /* total cost of the history slots before `sequence` */
};

struct index {
    void *root;
    unsigned height;       /* inner levels above the leaves */
    uint64_t live;         /* keys whose record isn't a tombstone */
    uint64_t live_bytes;   /* their keys and values */
    uint64_t keys;         /* all keys */
    uint64_t memory_bytes; /* memory of nodes and separators */
};

/* A position in the index. Any change of the index other than index_replace invalidates it. */
struct index_path {
    struct index_leaf *leaf;
    unsigned slot;
    bool found; /* set by index_seek on an exact match */
    struct {
        struct index_inner *inner;
        unsigned child;
    } levels[INDEX_HEIGHT_MAX]; /* the root first */
};

void index_init(struct index *index);
/* Frees the nodes, not the records. */
void index_free(struct index *index);

/* Returns the key's record, or NULL. */
struct store_record *index_find(const struct index *index, struct bytes key);

/* Prefetches the nodes and records that lookups of `keys` will touch (see store_prefetch). `count` must not exceed
   INDEX_PREFETCH_MAX. */
#define INDEX_PREFETCH_MAX 16u
void index_prefetch(const struct index *index, const struct bytes *keys, unsigned count);

/* Positions the path at the first key at or after `key`. */
void index_seek(const struct index *index, struct bytes key, struct index_path *path);
/* Returns the record at the path, or NULL at the end. */
struct store_record *index_path_record(const struct index *index, struct index_path *path);
/* Returns the record `distance` slots after the path, or before it if `distance` is negative. Returns NULL if that slot
   isn't in the path's leaf. The path must come from index_seek. */
struct store_record *index_path_neighbor(const struct index_path *path, int distance);
/* Moves to the next slot. Call it only after index_path_record has returned a record. */
void index_path_next(struct index_path *path);
/* Advances to the first live record at or after the path, and returns it. Returns NULL and invalidates the path if
   there is none. A subtree without live keys is skipped in one step, regardless of its number of tombstones. */
struct store_record *index_path_seek_live(const struct index *index, struct index_path *path);

/* Checks whether all live keys of the path's leaf are in the range from the path's position up to, but excluding,
   `end`. If so, returns the leaf's totals. If not, returns totals with a count of 0. An empty `end` means no upper
   bound. */
struct leaf_sum index_path_leaf_sum(const struct index_path *path, struct bytes end);
/* Deletes all live keys of the path's leaf. The path stays valid. */
void index_delete_leaf(struct index *index, const struct index_path *path, const struct leaf_deletion *deletion);
/* Creates the leaf's pending tombstones, if any. */
void index_materialize_tombstones(struct index_leaf *leaf);
/* Returns the revision of the leaf's pending tombstones, or 0 if there are none. */
store_revision index_pending_revision(const struct index_leaf *leaf);

/* Prefetches the record a few slots ahead, for scans that modify each key. */
void index_path_prefetch(const struct index_path *path);
/* Prefetches the record a few slots ahead and the start of its value, for scans that copy each value. */
void index_path_prefetch_value(const struct index_path *path);

/* Replaces the record at the path by one with the same key. The path stays valid. */
void index_replace(struct index *index, const struct index_path *path, struct store_record *record);
/* Inserts a record. `path` must be the result of an index_seek for its key that found no match. */
void index_insert(struct index *index, struct index_path *path, struct store_record *record);
/* Adds a record whose key is greater than all keys in the index. Repeated appends leave the leaves nearly full. */
void index_append(struct index *index, struct store_record *record);
/* Removes the record at the path. */
void index_remove(struct index *index, struct index_path *path);

/* Stores pointers to the first `max` records, in key order, in `out`. Returns the number stored, which is less than
   `max` if the index has fewer records. */
uint32_t index_first(const struct index *index, const struct store_record **out, uint32_t max);

/* Returns the number of live keys below `key`. */
uint64_t index_count_below(const struct index *index, struct bytes key);
/* Returns the totals of the live keys below `key`. Unlike index_count_below, it always reads records of one leaf. */
struct key_totals index_totals_below(const struct index *index, struct bytes key);
/* Returns the first live record that brings the totals, counted from the first key on, above `offset` in keys or in
   bytes. Returns NULL if there is none. */
struct store_record *index_select(const struct index *index, struct key_totals offset);

/* CHECKs all invariants. O(n). */
void index_verify(const struct index *index);

#endif
