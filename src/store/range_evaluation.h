/*
 * range_evaluation.h - evaluates a range request (store/store_request.h) against the store, by etcd's rules.
 *
 * The result has the keys of the range at one revision. Keys outside the bounds of mod and create revisions are
 * filtered out, then the keys are sorted, and then the limit applies. `count` is the number of all keys in the range,
 * whatever the limit and the bounds are.
 *
 * There is one exception, as in etcd: if the target isn't the key, the order is RANGE_ORDER_NONE and there are no
 * bounds, the first `limit` + 1 keys are taken and sorted (ascending), and then the limit cuts off the last one.
 */
#ifndef CORACLE_STORE_RANGE_EVALUATION_H
#define CORACLE_STORE_RANGE_EVALUATION_H

#include "base/sort.h"
#include "base/work.h"
#include "store/store.h"
#include "store/store_leases.h"
#include "store/store_request.h"

/* A range of store/store_request.h in the form that the store's functions take: [first, end). An empty end means up to
   the last key. */
struct range_span {
    struct bytes first, end;
    bool one; /* only the key `first` */
};
struct range_span range_span_of(struct bytes key, struct bytes range_end);
/* Returns true if the end isn't above the first key, so that the range has no keys. */
static inline bool range_span_is_empty(const struct range_span *span)
{
    return span->end.size > 0 && bytes_compare(span->first, span->end) >= 0;
}

struct range_result {
    /* Freed by range_result_free. The records are borrowed until the next change. */
    const struct store_record **records;
    /* `records` points here if only one key was requested, so this struct must not be copied. */
    const struct store_record *one;
    size_t record_count;
    uint64_t count;
    bool more; /* the limit cut off at least one record */
};

bool range_has_bounds(const struct range_request *request);
/* Returns ERR_COMPACTED or ERR_FUTURE_REVISION if the revision can't be read. */
enum error range_check_revision(const struct store *store, store_revision revision);

/* Returns the number of changes that a count at that revision has to look at. Returns UINT64_MAX if there are too many
   changes, so that the count looks at every key of the range instead. */
uint64_t range_count_changes(const struct store *store, store_revision revision);

/* Returns true if the answer is in key order and can be produced without looking at all keys first. Then a cursor can
   produce it in slices. */
bool range_is_plain(const struct range_request *request);

/*
 * Evaluates a request. Errors, with nothing in *out: ERR_COMPACTED, ERR_FUTURE_REVISION. A revision of 0 or less means
 * the present state, with the changes of the open transaction. Takes O(log n) for a count, O(log n + limit) for a plain
 * request with a limit. A count at an old revision takes one more step for each change since then, or, if there are thousands of changes, for each key.
 */
enum error range_collect(const struct store *store, const struct range_request *request, struct range_result *out);
/* Does the same, but returns ERR_TOO_LARGE if that takes more than about `work_max` (base/work.h), since other clients
   have to wait meanwhile. */
enum error range_collect_limited(const struct store *store, const struct range_request *request, uint64_t work_max,
                                 struct range_result *out);
void range_result_free(struct range_result *result);

/* ---- in slices ---- */

/*
 * Produces the same answer in slices, however large it is. The answer is that of one revision. The caller keeps this
 * revision readable (store_pin) from begin to end, while the store changes. The scan must first be prepared. Then its
 * records can be read in order, any number of times.
 *
 * Only a request that isn't plain needs memory: two pointers for each record within the bounds.
 */
struct range_scan {
    struct range_request request; /* its revision is always above 0 */
    struct range_span span;
    uint64_t count;        /* as in range_result; valid once prepared */
    uint64_t record_count; /* records that will be read; valid once prepared */
    bool more;
    bool counted, gathers, prepared;
    struct store_cursor cursor;
    struct sort_steps sort; /* for the gathered records */
    size_t capacity;
    uint64_t at; /* number of records read so far */
};

/* The views in the request are borrowed until range_scan_end. The request's revision is 0 or less for the store's
   current one, or otherwise one that can be read. No transaction may be open. */
void range_scan_begin(struct range_scan *scan, const struct store *store, const struct range_request *request);
/* Begins a scan of the lease's present keys, in key order. */
void range_scan_begin_lease(struct range_scan *scan, const struct store *store, const struct lease *lease);
/* Takes one step of bounded time (WORK_STEP_MAX). Returns true once the scan is prepared. The first call returns true
   if the request is plain and asks for the current revision. */
bool range_scan_prepare(struct range_scan *scan, const struct store *store);
/* Gives up to `max` (at least 1) of the next records, and returns their number. The records stay valid as long as the
   revision is readable. The number may be 0 before the end; only range_scan_done tells the end. */
size_t range_scan_next(struct range_scan *scan, const struct store *store, const struct store_record **records,
                       size_t max);
bool range_scan_done(const struct range_scan *scan);
/* Starts again from the first record. */
void range_scan_rewind(struct range_scan *scan);
size_t range_scan_memory_bytes(const struct range_scan *scan);
void range_scan_end(struct range_scan *scan);

#endif
