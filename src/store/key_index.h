/*
 * key_index.h - the ordered index: a counted B+tree over the newest records of all keys.
 *
 * The index orders records by key. For each subtree it knows the number of live keys (keys whose newest record isn't a
 * tombstone), so that a count takes O(log n). The index neither owns nor frees records, and doesn't look at older
 * versions.
 *
 *     inner:  child 0 │ separator 1 │ child 1 │ separator 2 │ child 2 …   and the number of live keys of each child
 *     leaf:   hint 0, hint 1, …  record 0, record 1, …
 *
 * Keys aren't copied into leaves: a leaf slot is a pointer to the record. Visiting a record costs a cache miss. To
 * avoid this at each step of a search, a slot also has a hint of four bytes. All keys that can be in a node lie between
 * the two separators around it, so they share the common prefix of these separators. A hint is the four bytes after
 * this prefix. Only keys with equal hints are compared in full.
 *
 * If all live keys of a leaf are deleted at once, the leaf only notes that (struct leaf_deletion). The tombstones are
 * made when the leaf is next visited. So deleting a million keys takes only as long as visiting some ten thousand
 * leaves.
 *
 * Invariants (index_verify): separator i <= every key of child i, > every key of child i - 1; all leaves are at one
 * depth; an inner node has at least 2 children; a leaf has at least 1 record unless it is the root; a leaf with a live
 * key lacks no tombstones. So functions that only visit live keys can ignore missing tombstones. Functions that may
 * visit a dead key first make the tombstones of its leaf: index_find, index_seek, index_path_record, and everything
 * that moves records.
 */
#ifndef CORACLE_STORE_KEY_INDEX_H
#define CORACLE_STORE_KEY_INDEX_H

#include "store/store_record.h"

#define CACHE_LINE_BYTES 64u

#define INDEX_LEAF_SLOTS 128u
#define INDEX_INNER_SLOTS 64u
/* Nodes that aren't on the right edge are at least a quarter full, so 12 levels hold more keys than fit into memory. */
#define INDEX_HEIGHT_MAX 12u

struct index_leaf;
struct index_inner;

/* The sums over the live keys of a leaf. */
struct leaf_sum {
    uint64_t value_bytes;
    uint32_t key_bytes;
    uint16_t count;
    uint16_t leased; /* keys with a lease */
};

struct leaf_deletion;

/* Makes the tombstones of keys that were deleted with a whole leaf. */
struct tombstone_factory {
    /* Returns the tombstone of the record, and moves `deletion` on to the next record. */
    struct store_record *(*create)(struct leaf_deletion *deletion, struct store_record *record);
};

/* The deletion of all live keys of a leaf, one after the other, in a single revision. */
struct leaf_deletion {
    struct tombstone_factory *factory;
    store_revision revision; /* 0 if there is no deletion, or if all tombstones were made */
    uint32_t sub_revision;   /* of the next tombstone to be made */
    uint64_t sequence;       /* slot of that tombstone in the history */
    uint64_t cost;           /* total cost of the slots before `sequence` */
};

struct index {
    void *root;
    unsigned height;       /* inner levels above the leaves */
    uint64_t live;         /* keys whose record isn't a tombstone */
    uint64_t keys;         /* all keys */
    uint64_t memory_bytes; /* nodes and separators */
};

/* A place in the index. Valid until the index changes, except by index_replace. */
struct index_path {
    struct index_leaf *leaf;
    unsigned slot;
    bool found; /* set by index_seek if the key itself is there */
    struct {
        struct index_inner *inner;
        unsigned child;
    } levels[INDEX_HEIGHT_MAX]; /* beginning with the root */
};

void index_init(struct index *index);
/* Frees the nodes, not the records. */
void index_free(struct index *index);

/* Returns the key's record, or NULL. */
struct store_record *index_find(const struct index *index, struct bytes key);

/* See store_prefetch. At most INDEX_PREFETCH_MAX keys. */
#define INDEX_PREFETCH_MAX 16u
void index_prefetch(const struct index *index, const struct bytes *keys, unsigned count);

/* Goes to the first key at or after `key`. */
void index_seek(const struct index *index, struct bytes key, struct index_path *path);
/* Returns the record at the path, or NULL at the end. */
struct store_record *index_path_record(const struct index *index, struct index_path *path);
/* Moves to the next slot. Call it only after index_path_record has returned a record. */
void index_path_next(struct index_path *path);
/* Moves to the first live record at or after the path, and returns it. Returns NULL if there is none; then the path
   isn't valid any more. A leaf or subtree without live keys takes only one step, however many dead keys it has. */
struct store_record *index_path_seek_live(const struct index *index, struct index_path *path);

/* Returns the sums over the live keys of the path's leaf. The count is 0 if one of these keys is before the path, or at
   or after `end`. An empty `end` means that there is no end. */
struct leaf_sum index_path_leaf_sum(const struct index_path *path, struct bytes end);
/* Deletes all live keys of the path's leaf. The path stays valid. */
void index_delete_leaf(struct index *index, const struct index_path *path, const struct leaf_deletion *deletion);
/* Makes the missing tombstones of the leaf. */
void index_materialize_tombstones(struct index_leaf *leaf);
/* Returns the revision of the leaf's missing tombstones, or 0 if none is missing. */
store_revision index_pending_revision(const struct index_leaf *leaf);

/* Prefetches a record that is a few slots ahead. For walks that change each key. */
void index_path_prefetch(const struct index_path *path);
/* Likewise, with the beginning of its value. For scans that copy each value. */
void index_path_prefetch_value(const struct index_path *path);

/* Replaces the record at the path by one with the same key. The path stays valid. */
void index_replace(struct index *index, const struct index_path *path, struct store_record *record);
/* Adds a record. index_seek must just have returned `path` for its key, without finding the key. */
void index_insert(struct index *index, struct index_path *path, struct store_record *record);
/* Adds a record whose key is above all others. This leaves the earlier leaves nearly full. */
void index_append(struct index *index, struct store_record *record);
/* Removes the record at the path. */
void index_remove(struct index *index, struct index_path *path);

/* Copies the first records in key order, at most `max`. Returns their number. */
uint32_t index_first(const struct index *index, const struct store_record **out, uint32_t max);

/* Returns the number of live keys below `key`. */
uint64_t index_count_below(const struct index *index, struct bytes key);

/* CHECKs all invariants. O(n). */
void index_verify(const struct index *index);

#endif
