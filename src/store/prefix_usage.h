/*
 * prefix_usage.h - what fills the store: counts keys, bytes and changes below a prefix, and finds the largest items there.
 * An item is a folder, or a key that is in no folder.
 *
 * A scan walks the index once, in slices, and writes pay nothing for it. The keys of a folder follow each other, so a
 * scan remembers only the largest items so far. A scan pins no revision and holds no pointer into the store: each key
 * counts as it was when the scan came by.
 */
#ifndef CORACLE_STORE_PREFIX_USAGE_H
#define CORACLE_STORE_PREFIX_USAGE_H

#include "store/store.h"

/* If the names of the largest items are longer than this together, a scan keeps fewer items. */
#define USAGE_NAMES_BYTES_MAX (256u * 1024)

/* Bytes are those of keys and values, without the memory around them. */
struct usage_counts {
    uint64_t keys, bytes;   /* that exist now */
    uint64_t history_bytes; /* of old versions and deletions that aren't compacted */
    uint64_t changes;       /* puts and deletions after usage_scan.since that aren't compacted */
};

struct usage_item {
    struct buffer name; /* with the prefix; a folder's name ends with the separator */
    bool is_prefix;
    struct usage_counts usage;
};

struct usage_scan {
    /* The caller sets these fields, and zeroes the others. The scan owns the buffers. */
    struct buffer prefix, separator; /* without a separator there are no folders */
    store_revision since;
    uint32_t limit;     /* of `largest`; at least 1 */
    bool only_prefixes; /* for `largest` */

    /* The result. Items are ordered by their bytes with history, and equal ones by name. */
    struct usage_counts total;
    uint64_t item_count;
    struct usage_item *largest;
    uint32_t largest_count;

    struct usage_item item;    /* that is being counted; its name is empty if there is none */
    struct buffer next;        /* the key to continue from; empty at the start */
    store_revision next_older; /* if not 0: only this key's versions up to this revision are left to count */
    uint64_t too_small_bytes;  /* an item of this size has lost its place */
    size_t names_bytes;
};

/* Does about WORK_STEP_MAX of work. Returns true if the result is complete; then it must not be called again. */
bool usage_scan_step(struct usage_scan *scan, const struct store *store);
/* Leaves the scan all zero. */
void usage_scan_free(struct usage_scan *scan);
size_t usage_scan_memory_bytes(const struct usage_scan *scan);

/* Returns the part of `key` that names its folder, up to the first separator after `prefix_bytes`. Returns an empty text
   if the key is in no folder. */
struct bytes usage_child_prefix(struct bytes key, size_t prefix_bytes, struct bytes separator);

#endif
