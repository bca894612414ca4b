/*
 * prefix_usage.h - reports what takes up space in the store, like du(1): counts keys, bytes and changes under a prefix,
 * and finds the largest items. An item is either a child prefix, which extends to the next separator, or a single key
 * without a further separator.
 *
 * A scan makes one pass over the index, in steps, so writes need no extra bookkeeping. Keys with the same prefix are
 * adjacent, so only the current item and the top N are kept in memory. A scan pins no revision and holds no pointer
 * into the store. The result is therefore not a consistent snapshot: each key is counted as it was when the scan
 * reached it.
 */
#ifndef CORACLE_STORE_PREFIX_USAGE_H
#define CORACLE_STORE_PREFIX_USAGE_H

#include "store/store.h"

/* Limit on the total length of the names in the top-N list. The list is shortened to stay within it. */
#define USAGE_NAMES_BYTES_MAX (256u * 1024)

/* Sizes count only keys and values, without per-record overhead. */
struct usage_counts {
    uint64_t keys, bytes;   /* the number and total size of the live keys */
    uint64_t history_bytes; /* uncompacted old versions and tombstones */
    uint64_t changes;       /* uncompacted puts and deletes after usage_scan.since */
};

struct usage_item {
    struct buffer name; /* includes the scanned prefix; a child prefix ends with the separator */
    bool is_prefix;
    struct usage_counts usage;
};

struct usage_scan {
    /* The caller sets these fields, and zeroes the others. The scan owns the buffers. */
    struct buffer prefix, separator; /* with an empty separator, every key is its own item */
    store_revision since;
    uint32_t limit;     /* maximum length of `largest`; at least 1 */
    bool only_prefixes; /* exclude single keys from `largest` */

    /* The result. `largest` is sorted by size including history, descending, and then by name. */
    struct usage_counts total;
    uint64_t item_count;
    struct usage_item *largest;
    uint32_t largest_count;

    struct usage_item item; /* the item being counted; its name is empty if there is none */
    struct buffer next;     /* the key to continue from; empty at the start */
    /* If not 0, the versions of key `next` at or below this revision are still to be counted. */
    store_revision next_older;
    uint64_t too_small_bytes; /* size of the last item evicted from `largest`; an item must be larger to be listed */
    size_t names_bytes;
};

/* Does about WORK_STEP_MAX units of work. Returns true once the result is complete; don't call it again after that. */
bool usage_scan_step(struct usage_scan *scan, const struct store *store);
/* Frees the buffers and zeroes the scan. */
void usage_scan_free(struct usage_scan *scan);

/* Returns `key` up to and including the first separator after its first `prefix_bytes` bytes, or an empty view if there
   is no such separator. */
struct bytes usage_child_prefix(struct bytes key, size_t prefix_bytes, struct bytes separator);

#endif
