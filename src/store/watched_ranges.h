/*
 * watched_ranges.h - the watched keys and ranges, found by a key that changed.
 *
 * A target is one key or one range, with one set of classes (watch_registry.h). Watchers that agree in all of these
 * share a target, since they get the same events. Targets with one key are in a hash table, and targets with a range
 * are in an interval tree:
 *
 *     treap by (first key, end, classes); each link knows the greatest end in its subtree
 *
 *                       [f, k)  ..m
 *                      /          \
 *             [b, m)  ..m        [h, i)  ..k     key "g": left, since its ends reach to m; not right of "h"
 *                                    \
 *                                   [h, k)  ..k
 *
 * A match costs O(log n + targets found), or O(1) for targets with one key. The hash table grows by one bucket at a
 * time, so that no watcher has to wait while a table is rebuilt. The order of the results depends neither on the table
 * nor on the tree.
 *
 * The index doesn't know watchers. watch_registry.c attaches them to a target.
 */
#ifndef CORACLE_STORE_WATCHED_RANGES_H
#define CORACLE_STORE_WATCHED_RANGES_H

#include "base/hash_table.h"
#include "store/treap.h"
#include "store/watch_event.h"

/* The bytes that the allocator is assumed to add to an allocation, in watch_memory_bytes. */
#define WATCH_ALLOCATION_OVERHEAD_BYTES 16u

#define WATCH_GROUP_NONE UINT32_MAX

struct watch_target {
    struct watcher_list live; /* watchers that have been handed everything, in the order in which they got there */
    TAILQ_ENTRY(watch_target) in_index; /* in the list of all targets, in order of creation */
    struct hash_link in_keys;           /* unused for ranges */
    /* During the slice of a walk: the last one in the ring of this target's watchers. */
    struct watcher *catch_up_ring;
    uint32_t watcher_count; /* in any state */
    /* While a batch is gathered: the number of the target's group in the batch, plus 1. Otherwise 0. */
    uint32_t group;
    uint32_t key_bytes;
    uint32_t end_bytes;
    uint8_t classes;
    bool is_range;
    bool is_unbounded; /* a range without an end */
    /* The key and the end follow, after the struct for ranges if this is one. */
};

struct watch_range_target {
    struct watch_target target;
    struct treap_link link;
    const struct watch_target *greatest; /* the target with the greatest end in this subtree */
};

struct watch_index {
    uint64_t seed;
    uint64_t drawn;         /* number of priorities drawn so far */
    struct hash_table keys; /* targets with one key */
    struct treap_link *ranges;
    TAILQ_HEAD(, watch_target) targets;
    uint64_t memory_bytes;
};

/* A growing array. */
struct watch_matches {
    struct watch_target **targets;
    size_t count;
    size_t capacity;
};

void watch_matches_append(struct watch_matches *matches, struct watch_target *target);

void watch_index_init(struct watch_index *index, uint64_t seed);
/* The index must be empty. */
void watch_index_free(struct watch_index *index);

/* Returns the target of this key or range, with one more watcher. Creates the target if needed. Both arguments are as
   in watch_options. The range must not be empty. */
struct watch_target *watch_index_acquire(struct watch_index *index, struct bytes key, struct bytes range_end,
                                         unsigned classes);
/* Removes one watcher from the target. Frees the target with its last watcher. */
void watch_index_release(struct watch_index *index, struct watch_target *target);
/* Returns key and range_end as they were given. Both are valid as long as the target. */
void watch_target_range(const struct watch_target *target, struct bytes *key, struct bytes *range_end);
/* Returns true if no key can be in the range. */
bool watch_range_is_empty(struct bytes key, struct bytes range_end);

/* Appends the targets that a change of this key concerns, except those of the class `unwanted`. */
void watch_index_match(const struct watch_index *index, struct bytes key, unsigned unwanted,
                       struct watch_matches *matches);
/* Returns true if a change of this key concerns the target, and the target isn't of the class `unwanted`. */
bool watch_target_matches(const struct watch_target *target, struct bytes key, unsigned unwanted);

/* CHECKs the order of the tree, the data about subtrees in its links, that every target can be found, and the counts.
   O(n). */
void watch_index_verify(const struct watch_index *index);

#endif
