/*
 * range_count.h - counts the keys of a range at a revision, as every response of KV.Range must.
 *
 * The index knows only the current count. The count at an old revision follows from it and the changes since then, if
 * those are few. Otherwise keys have to be visited. A client that pages through a list asks for the rest of the range
 * each time, so visiting all of it would be quadratic. The store therefore remembers such counts (count_cache.h), and only the keys
 * between a remembered range and the new one are visited.
 */
#ifndef CORACLE_STORE_RANGE_COUNT_H
#define CORACLE_STORE_RANGE_COUNT_H

#include "store/store.h"
#include "store/store_request.h"

/* Counting the keys of a range at `revision` requires inspecting every change made after that revision. Returns the
   number of those changes, or UINT64_MAX if there are so many that keys are visited instead. */
uint64_t range_count_changes(const struct store *store, store_revision revision);

/* Counts without visiting keys, in O(log n + range_count_changes). Returns false if there are too many changes. The
   revision must be readable, or 0 or less for the current state. */
bool range_count_from_changes(const struct store *store, const struct range_span *span, store_revision revision,
                              uint64_t *out);

/* Counts by visiting keys, in steps. The revision must be above 0, and pinned if the store changes between steps. */
struct range_counter {
    struct store_cursor cursor;
    bool subtracts; /* the cursor visits the part of a remembered range that lies outside the span */
    uint64_t count; /* valid once range_counter_step has returned true */
};
void range_counter_open(struct range_counter *counter, const struct store *store, const struct range_span *span,
                        store_revision revision);
/* Visits one batch of keys. Returns true once the count is known. `span` is that of range_counter_open. */
bool range_counter_step(struct range_counter *counter, const struct store *store, const struct range_span *span);
/* The counter may also be all zeros. */
void range_counter_close(struct range_counter *counter);

#endif
