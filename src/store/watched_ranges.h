/*
 * watched_ranges.h - an index of the watched keys and ranges, which finds those that a changed key matches.
 *
 * A *target* is a key or a range with a set of classes (watch_event.h). Watchers that agree in these receive the same
 * events, and share a target. Single keys are in a hash table, and ranges in an interval tree:
 *
 *     a treap ordered by (first key, end, classes); each node stores the greatest end in its subtree
 *
 *                       [f, k)  ..m
 *                      /          \
 *             [b, m)  ..m        [h, i)  ..k     key "g": descend left, whose ends reach "m"; stop at "h"
 *                                    \
 *                                   [h, k)  ..k
 *
 * Matching costs O(1) for single keys, and O(log n + matches) for ranges. The hash table grows one bucket at a time, so
 * there are no rehashing pauses. The order of the matches depends on neither the hash seed nor the shape of the tree.
 *
 * The index only counts watchers. watch_registry.c links them to their targets.
 */
#ifndef CORACLE_STORE_WATCHED_RANGES_H
#define CORACLE_STORE_WATCHED_RANGES_H

#include "base/hash_table.h"
#include "store/treap.h"
#include "store/watch_event.h"

/* Estimated allocator overhead per allocation, for watch_memory_bytes. */
#define WATCH_ALLOCATION_OVERHEAD_BYTES 16u

#define WATCH_GROUP_NONE UINT32_MAX

struct watch_target {
    struct watcher_list live;           /* its live watchers, in the order in which they went live */
    TAILQ_ENTRY(watch_target) in_index; /* in the list of all targets, in order of creation */
    struct hash_link in_keys;           /* unused for ranges */
    /* During a catch-up batch: the tail of the circular list of this target's watchers in that batch. */
    struct watcher *catch_up_ring;
    uint32_t watcher_count; /* watchers of this target, in any state */
    /* While events are being gathered into a batch: this target's index in watch_batch.groups, once an event has
       matched it. Otherwise WATCH_GROUP_NONE. */
    uint32_t group;
    uint32_t key_bytes;
    uint32_t end_bytes;
    uint8_t classes;
    bool is_range;
    bool is_unbounded; /* a range without an end */
    /* The bytes of the key and of the range end are stored directly after this struct or, for a range, after the
       enclosing struct watch_range_target. */
};

struct watch_range_target {
    struct watch_target target;
    struct treap_link link;
    const struct watch_target *greatest; /* the target with the greatest end in this subtree */
};

struct watch_index {
    uint64_t seed;
    uint64_t drawn;         /* the number of random treap priorities generated so far */
    struct hash_table keys; /* targets with one key */
    struct treap_link *ranges;
    TAILQ_HEAD(, watch_target) targets;
    uint64_t memory_bytes;
};

/* A growable array of matched targets. */
struct watch_matches {
    struct watch_target **targets;
    size_t count;
    size_t capacity;
};

void watch_matches_append(struct watch_matches *matches, struct watch_target *target);

void watch_index_init(struct watch_index *index, uint64_t seed);
/* The index must be empty. */
void watch_index_free(struct watch_index *index);

/* Returns the target for this key or range and these watch_class bits, creating it if necessary, and increments its
   watcher count. `key` and `range_end` are as in watch_options, and are copied. The range must not be empty. */
struct watch_target *watch_index_acquire(struct watch_index *index, struct bytes key, struct bytes range_end,
                                         unsigned classes);
/* Decrements the target's watcher count, and frees the target when it reaches 0. */
void watch_index_release(struct watch_index *index, struct watch_target *target);
/* Returns the target's key and range_end, in the form in which they were passed to watch_index_acquire. Both views are
   valid until the target is freed. */
void watch_target_range(const struct watch_target *target, struct bytes *key, struct bytes *range_end);
/* Returns true if no key can be in the range. */
bool watch_range_is_empty(struct bytes key, struct bytes range_end);

/* Appends to `matches` every watched key or range that contains `key`. Skips those that have one of the watch_class
   bits in `unwanted`. */
void watch_index_match(const struct watch_index *index, struct bytes key, unsigned unwanted,
                       struct watch_matches *matches);
/* Returns true if the target contains `key`, and has none of the watch_class bits in `unwanted`. */
bool watch_target_matches(const struct watch_target *target, struct bytes key, unsigned unwanted);

#endif
