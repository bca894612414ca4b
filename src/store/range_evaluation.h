/*
 * range_evaluation.h - evaluates a range request (store_request.h) with the semantics of etcd's KV.Range.
 *
 * The keys of the range are read at one revision, filtered by mod and create revision, sorted, and then limited.
 * `count` is the number of keys in the range before filters and limit.
 *
 * There is one exception, as in etcd. With a sort target other than the key, RANGE_ORDER_NONE and no filters, only the
 * first `limit` + 1 keys are read. They are sorted in ascending order, and the limit drops the last one.
 */
#ifndef CORACLE_STORE_RANGE_EVALUATION_H
#define CORACLE_STORE_RANGE_EVALUATION_H

#include "base/sort.h"
#include "base/work.h"
#include "store/range_count.h"
#include "store/store.h"
#include "store/store_leases.h"
#include "store/store_request.h"

struct range_span range_span_of(struct bytes key, struct bytes range_end);
/* Returns true if the end isn't above the first key, so that the range has no keys. */
static inline bool range_span_is_empty(const struct range_span *span)
{
    return span->end.size > 0 && bytes_compare(span->first, span->end) >= 0;
}

struct range_result {
    /* The array is freed by range_result_free. The records are borrowed until the store changes. */
    const struct store_record **records;
    /* Storage for the result of a single-key request. `records` then points to this field, so the struct must not be
       copied. */
    const struct store_record *one;
    size_t record_count;
    uint64_t count;
    bool more; /* the limit dropped at least one record */
};

bool range_has_bounds(const struct range_request *request);
/* Returns ERR_COMPACTED or ERR_FUTURE_REVISION if the revision can't be read. */
enum error range_check_revision(const struct store *store, store_revision revision);

/* Returns true if the request is *plain*: in key order and unfiltered, so that its response can be streamed from a
   cursor. */
bool range_is_plain(const struct range_request *request);
/* Returns true if the limit may end the search for records. If keys must be visited for the count, that is then a pass
   of its own. */
bool range_may_stop_early(const struct range_request *request);

/*
 * Evaluates a range request. A revision of 0 or less reads the current state, including the open transaction's changes.
 * The caller frees *out with range_result_free. Errors, which leave *out empty: ERR_COMPACTED, ERR_FUTURE_REVISION.
 *
 * An unfiltered request in ascending or descending key order takes O(log n + limit). A sort by another field visits
 * each key, and takes O(n log limit). range_count.h has the cost of counting at an old revision.
 * There, a descending request also gathers all keys at the range's end that have been deleted since.
 */
enum error range_collect(const struct store *store, const struct range_request *request, struct range_result *out);
/* Like range_collect, but fails with ERR_TOO_LARGE after about `work_max` units of work (base/work.h). This bounds how
   long the event loop is blocked. */
enum error range_collect_limited(const struct store *store, const struct range_request *request, uint64_t work_max,
                                 struct range_result *out);
void range_result_free(struct range_result *result);

/* One level of a tree: keys that are equal up to the first `separator` after `prefix_bytes` have a *common prefix*. */
struct range_level {
    struct bytes separator;
    uint64_t prefix_bytes;
};
/* Like range_collect_limited for a plain request with a range_end, but returns only the first key of each common prefix.
   It may return fewer keys than the limit, and set `more`. `count` is the number of returned keys. */
enum error range_collect_level(const struct store *store, const struct range_request *request,
                               const struct range_level *level, uint64_t work_max, struct range_result *out);

/* ---- incremental scans ---- */

/*
 * Produces the same result as range_collect in bounded steps, for ranges of any size. The store may change between
 * steps, so the caller must pin the scan's revision (store_pin) from range_scan_begin to range_scan_end. Once
 * range_scan_prepare has returned true, the result can be read any number of times.
 *
 * An unfiltered request in key order needs constant memory. Any other request needs two pointers for each record that
 * it gathers.
 */
enum range_phase { RANGE_COUNTING, RANGE_GATHERING, RANGE_SORTING, RANGE_READY };
struct range_scan {
    struct range_request request; /* its revision is always above 0 */
    struct range_span span;
    uint64_t count;        /* as in range_result; valid once prepared */
    uint64_t record_count; /* records that will be read; valid once prepared */
    bool more;

    enum range_phase phase;
    bool gathers;         /* the records are collected in `found`; otherwise they are read from the cursor */
    bool counts_gathered; /* every key is visited anyway, so there is no phase for counting */
    struct range_counter counter;
    struct store_cursor cursor;
    struct sort_steps found;
    size_t capacity;
    /* The first records of `found`, which are already in order, or a heap if the request sorts by another field. */
    size_t settled_count;
    /* A cursor moves only forward, so descending keys are read in segments from the end, each twice as long. */
    struct buffer segment_first;
    uint64_t segment_keys;
    uint64_t at; /* number of records read so far */
};

/* Begins a scan. The request's key and range_end are borrowed until range_scan_end. Its revision must be readable, or 0
   or less for the current revision. No transaction may be open. */
void range_scan_begin(struct range_scan *scan, const struct store *store, const struct range_request *request);
/* Begins a scan of the lease's current keys, in key order. */
void range_scan_begin_lease(struct range_scan *scan, const struct store *store, const struct lease *lease);
/* Runs one step of counting, filtering and sorting, which is about WORK_STEP_MAX units of work. Returns true once
   the scan is ready for range_scan_next. An unfiltered request in key order at the current revision is ready
   immediately. */
bool range_scan_prepare(struct range_scan *scan, const struct store *store);
/* Stores up to `max` (at least 1) further records in `records`, and returns their number. They stay valid while the
   revision is pinned. A result of 0 doesn't mean the end; use range_scan_done. */
size_t range_scan_next(struct range_scan *scan, const struct store *store, const struct store_record **records,
                       size_t max);
bool range_scan_done(const struct range_scan *scan);
/* Starts again from the first record. */
void range_scan_rewind(struct range_scan *scan);
void range_scan_end(struct range_scan *scan);

#endif
