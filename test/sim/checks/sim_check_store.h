/*
 * sim_check_store.h - checks the internal consistency of a store and of a watch registry. A violation aborts.
 */
#ifndef CORACLE_SIM_CHECK_STORE_H
#define CORACLE_SIM_CHECK_STORE_H

#include "store/store.h"
#include "store/watch_registry.h"
#include "store/watched_ranges.h"

/* Checks the key order, counts, version chains, history and byte totals. O(n). */
void store_verify(const struct store *store);

/* Checks the tree's order and subtree data, the counts, and that every target can be found. O(n). */
void watch_index_verify(const struct watch_index *index);

/* Checks the watch index, the catch-up cursors and the watcher counts. O(n). */
void watch_verify(const struct watch_registry *registry);

#endif
