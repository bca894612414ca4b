/*
 * key_sort.h - sorts many items by their keys.
 *
 * A comparison sort reads two keys for each comparison. They are scattered over memory, and often begin with the
 * same hundred bytes. So this sort skips the prefix that all keys share, copies the next few bytes of each key into the
 * array, and sorts by those. It repeats that for each group of items that are still equal.
 */
#ifndef CORACLE_ETCD_FILES_KEY_SORT_H
#define CORACLE_ETCD_FILES_KEY_SORT_H

#include "base/bytes.h"

struct keyed_item {
    struct bytes key;
    const void *item;
    uint64_t digit; /* only for the sort */
};

/* Sorts in the order of bytes_compare. Items with equal keys keep their order. O(n log n) for each 7 bytes that it
   takes to tell the keys apart. */
void key_sort(struct keyed_item *items, size_t count);

#endif
