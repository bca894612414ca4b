#include "store/range_evaluation.h"

#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "store/prefix_usage.h"
#include "store/store_internal.h"

/* The number of records that are read from a cursor at a time. */
#define BATCH_RECORDS 256u
/* One step of range_scan_prepare visits about 32 batches. */
#define SCAN_STEP_WORK (32u * BATCH_RECORDS * WORK_KEY_VISIT)

struct range_span range_span_of(struct bytes key, struct bytes range_end)
{
    if (range_end.size == 0) return (struct range_span){.first = key, .one = true};
    bool from_the_first = key.size == 1 && key.data[0] == 0;
    return (struct range_span){.first = from_the_first ? bytes_of(NULL, 0) : key,
                               .end = range_is_endless(range_end) ? bytes_of(NULL, 0) : range_end};
}

bool range_has_bounds(const struct range_request *request)
{
    return request->mod_min != 0 || request->mod_max != 0 || request->create_min != 0 || request->create_max != 0;
}

/* Returns the sort order to apply. If the request sorts by a field other than the key but gives no order, the order is
   ascending. */
static enum range_order range_effective_order(const struct range_request *request)
{
    if (request->order != RANGE_ORDER_NONE) return request->order;
    return request->target == RANGE_BY_KEY ? RANGE_ORDER_NONE : RANGE_ASCENDING;
}

static bool range_is_in_key_order(const struct range_request *request)
{
    enum range_order order = range_effective_order(request);
    return order == RANGE_ORDER_NONE || (order == RANGE_ASCENDING && request->target == RANGE_BY_KEY);
}

static bool range_is_in_reverse_key_order(const struct range_request *request)
{
    return request->order == RANGE_DESCENDING && request->target == RANGE_BY_KEY;
}

bool range_is_plain(const struct range_request *request)
{
    return range_is_in_key_order(request) && !range_has_bounds(request);
}

static uint64_t range_limit(const struct range_request *request)
{
    return request->limit > 0 ? (uint64_t)request->limit : UINT64_MAX;
}

/* Returns the limit plus one; the extra record shows whether `more` must be set. */
static uint64_t range_records_needed(const struct range_request *request)
{
    return request->limit > 0 ? (uint64_t)request->limit + 1 : UINT64_MAX;
}

/* Returns true if any key of the range may sort first. As in etcd 3.7, a request that names a field, but has neither an
   order nor filters, is limited before it is sorted. */
static bool range_sorts_all_keys(const struct range_request *request)
{
    return request->target != RANGE_BY_KEY && (request->order != RANGE_ORDER_NONE || range_has_bounds(request));
}

bool range_may_stop_early(const struct range_request *request)
{
    return request->limit > 0 && !range_sorts_all_keys(request);
}

static bool range_filter_accepts(const struct range_request *request, const struct store_record *record)
{
    if (request->mod_min != 0 && record->mod_revision < request->mod_min) return false;
    if (request->mod_max != 0 && record->mod_revision > request->mod_max) return false;
    if (request->create_min != 0 && store_record_create_revision(record) < request->create_min) return false;
    return request->create_max == 0 || store_record_create_revision(record) <= request->create_max;
}

/* ---- sorting ---- */

static int compare_field_values(int64_t a, int64_t b)
{
    return a < b ? -1 : a > b;
}

static int range_compare_by(enum range_target target, const struct store_record *a, const struct store_record *b)
{
    switch (target) {
    case RANGE_BY_VERSION:
        return compare_field_values(store_record_version(a), store_record_version(b));
    case RANGE_BY_CREATE:
        return compare_field_values(store_record_create_revision(a), store_record_create_revision(b));
    case RANGE_BY_MOD:
        return compare_field_values(a->mod_revision, b->mod_revision);
    case RANGE_BY_VALUE:
        return store_record_compare_values(a, b);
    case RANGE_BY_KEY:
        break;
    }
    return bytes_compare(store_record_key(a), store_record_key(b));
}

/* Ties are broken by key, so that all members return the same order. */
static int range_compare_records(const void *a, const void *b, const void *user)
{
    const struct range_request *request = user;
    int order = range_compare_by(request->target, a, b);
    if (order == 0) return range_compare_by(RANGE_BY_KEY, a, b);
    return range_effective_order(request) == RANGE_DESCENDING ? -order : order;
}

/*
 * A sort with a limit keeps its best records in a binary heap, whose root is the one that sorts last. Most other records
 * are dropped after one comparison with the root.
 */

static void range_heap_push(const struct range_request *request, const void **heap, size_t count, const void *record)
{
    size_t at = count;
    for (; at > 0 && range_compare_records(heap[(at - 1) / 2], record, request) < 0; at = (at - 1) / 2) {
        heap[at] = heap[(at - 1) / 2];
        work_add(WORK_COMPARE);
    }
    heap[at] = record;
}

static void range_heap_replace_root(const struct range_request *request, const void **heap, size_t count,
                                    const void *record)
{
    size_t at = 0;
    for (size_t child = 1; child < count; at = child, child = 2 * at + 1) {
        if (child + 1 < count && range_compare_records(heap[child], heap[child + 1], request) < 0) child++;
        work_add(2 * WORK_COMPARE);
        if (range_compare_records(heap[child], record, request) < 0) break;
        heap[at] = heap[child];
    }
    heap[at] = record;
}

/* ---- the phases of a scan ---- */

/* Points the cursor at the keys before the previous segment. */
static void range_scan_open_segment(struct range_scan *scan, const struct store *store, struct bytes end)
{
    struct bytes first = scan->span.first;
    uint64_t live = store_count(store, first, end);
    if (live > scan->segment_keys) {
        struct key_totals skipped = {.keys = live - scan->segment_keys, .bytes = UINT64_MAX};
        first = store_record_key(store_skip(store, first, skipped));
        scan->segment_keys *= 2;
    }
    store_cursor_close(&scan->cursor);
    store_cursor_open(&scan->cursor, first, end, scan->request.revision);
    buffer_set(&scan->segment_first, first);
}

static void range_scan_start_reading(struct range_scan *scan)
{
    scan->at = 0;
    if (scan->gathers) return;
    store_cursor_close(&scan->cursor);
    /* The number of records to read is known, so the cursor needs no end key. */
    store_cursor_open(&scan->cursor, scan->span.first, bytes_of(NULL, 0), scan->request.revision);
}

static void range_scan_become_ready(struct range_scan *scan)
{
    scan->phase = RANGE_READY;
    uint64_t limit = range_limit(&scan->request), found = scan->gathers ? scan->found.count : scan->count;
    if (scan->request.count_only) found = 0;
    scan->more = found > limit;
    scan->record_count = scan->more ? limit : found;
    range_scan_start_reading(scan);
}

static void range_scan_start_gathering(struct range_scan *scan, const struct store *store)
{
    if (!scan->gathers || scan->request.count_only) {
        range_scan_become_ready(scan);
        return;
    }
    scan->phase = RANGE_GATHERING;
    if (range_is_in_reverse_key_order(&scan->request)) {
        scan->segment_keys = range_records_needed(&scan->request);
        range_scan_open_segment(scan, store, scan->span.end);
    } else {
        store_cursor_open(&scan->cursor, scan->span.first, scan->span.end, scan->request.revision);
    }
}

/* The span must have an end, and the request's revision must be readable. */
static void range_scan_start(struct range_scan *scan, const struct store *store)
{
    const struct range_request *request = &scan->request;
    if (range_span_is_empty(&scan->span)) {
        range_scan_become_ready(scan);
        return;
    }
    if (!range_count_from_changes(store, &scan->span, request->revision, &scan->count)) {
        scan->counts_gathered = scan->gathers && !request->count_only && !range_may_stop_early(request);
        if (!scan->counts_gathered) {
            scan->phase = RANGE_COUNTING;
            range_counter_open(&scan->counter, store, &scan->span, request->revision);
            return;
        }
    }
    range_scan_start_gathering(scan, store);
}

static void range_scan_count_step(struct range_scan *scan, const struct store *store)
{
    if (!range_counter_step(&scan->counter, store, &scan->span)) return;
    scan->count = scan->counter.count;
    range_scan_start_gathering(scan, store);
}

/* Appends the matching records of the next batch to scan->found, but at most `max`. */
static void range_scan_read_batch(struct range_scan *scan, const struct store *store, uint64_t max)
{
    const struct store_record *batch[BATCH_RECORDS];
    bool filters = range_has_bounds(&scan->request);
    size_t count = store_cursor_next(store, &scan->cursor, batch, filters ? BATCH_RECORDS : MIN(max, BATCH_RECORDS));
    if (scan->counts_gathered) scan->count += count;

    struct sort_steps *found = &scan->found;
    if (found->count + count > scan->capacity) {
        scan->capacity = 2 * scan->capacity + count;
        found->array = mem_realloc(found->array, scan->capacity * sizeof found->array[0]);
    }
    for (size_t i = 0, before = found->count; i < count && found->count - before < max; i++) {
        if (!filters || range_filter_accepts(&scan->request, batch[i])) found->array[found->count++] = batch[i];
    }
}

/* These functions each do a part of the gathering, and return true once it is complete. */

static bool range_scan_gather_first(struct range_scan *scan, const struct store *store)
{
    uint64_t needed = range_records_needed(&scan->request);
    range_scan_read_batch(scan, store, needed - scan->found.count);
    return scan->cursor.done || scan->found.count == needed;
}

static bool range_scan_gather_last(struct range_scan *scan, const struct store *store)
{
    range_scan_read_batch(scan, store, UINT64_MAX);
    if (!scan->cursor.done) return false;

    struct sort_steps *found = &scan->found;
    for (size_t left = scan->settled_count, right = found->count; left + 1 < right; left++, right--) {
        const void *record = found->array[left];
        found->array[left] = found->array[right - 1];
        found->array[right - 1] = record;
    }
    scan->settled_count = found->count;

    struct bytes reached = buffer_bytes(&scan->segment_first);
    if (found->count >= range_records_needed(&scan->request) || bytes_equal(reached, scan->span.first)) return true;
    range_scan_open_segment(scan, store, reached);
    return false;
}

static bool range_scan_gather_best(struct range_scan *scan, const struct store *store, uint64_t work_end)
{
    const struct range_request *request = &scan->request;
    struct sort_steps *found = &scan->found;
    if (found->count == scan->settled_count) range_scan_read_batch(scan, store, UINT64_MAX);

    /* A comparison of values can be expensive, so the rest of a batch may have to wait for the next step. */
    while (found->count > scan->settled_count && work_done() < work_end) {
        if (scan->settled_count < range_records_needed(request)) {
            range_heap_push(request, found->array, scan->settled_count, found->array[scan->settled_count]);
            scan->settled_count++;
            continue;
        }
        const void *record = found->array[--found->count];
        if (range_compare_records(record, found->array[0], request) < 0)
            range_heap_replace_root(request, found->array, scan->settled_count, record);
    }
    return scan->cursor.done && found->count == scan->settled_count;
}

static void range_scan_gather_step(struct range_scan *scan, const struct store *store, uint64_t work_end)
{
    const struct range_request *request = &scan->request;
    bool is_complete;
    if (range_is_in_reverse_key_order(request)) {
        is_complete = range_scan_gather_last(scan, store);
    } else if (range_sorts_all_keys(request) && request->limit > 0) {
        is_complete = range_scan_gather_best(scan, store, work_end);
    } else {
        is_complete = range_scan_gather_first(scan, store);
    }
    if (!is_complete) return;

    if (request->target == RANGE_BY_KEY || scan->found.count < 2) {
        range_scan_become_ready(scan);
        return;
    }
    scan->phase = RANGE_SORTING;
    scan->found.scratch = mem_alloc(scan->found.count * sizeof scan->found.scratch[0]);
    scan->found.compare = range_compare_records;
}

/* Returns false if work_done() reaches `work_end` before the scan is ready. */
static bool range_scan_advance(struct range_scan *scan, const struct store *store, uint64_t work_end)
{
    while (scan->phase != RANGE_READY && work_done() < work_end) {
        if (scan->phase == RANGE_COUNTING) {
            range_scan_count_step(scan, store);
        } else if (scan->phase == RANGE_GATHERING) {
            range_scan_gather_step(scan, store, work_end);
        } else {
            scan->found.user = &scan->request;
            if (sort_step(&scan->found)) range_scan_become_ready(scan);
        }
    }
    return scan->phase == RANGE_READY;
}

/* ---- collecting ---- */

static enum error range_collect_key(const struct store *store, const struct range_request *request,
                                    struct range_result *out)
{
    const struct store_record *record;
    enum error error = store_get(store, request->key, request->revision, &record);
    if (error == ERR_NOT_FOUND) return ERR_OK;
    if (error != ERR_OK) return error;
    out->count = 1;
    if (request->count_only || !range_filter_accepts(request, record)) return ERR_OK;
    out->one = record;
    out->records = &out->one;
    out->record_count = 1;
    return ERR_OK;
}

enum error range_check_revision(const struct store *store, store_revision revision)
{
    /* Check against the last committed revision. An open transaction's changes belong to the next revision, and can
       only be read by passing revision 0, which means the current state. */
    if (revision > store_current_revision(store)) return ERR_FUTURE_REVISION;
    return revision > 0 && revision < store_compacted_revision(store) ? ERR_COMPACTED : ERR_OK;
}

enum error range_collect_limited(const struct store *store, const struct range_request *request, uint64_t work_max,
                                 struct range_result *out)
{
    *out = (struct range_result){.records = NULL};
    uint64_t begun = work_done(), work_end = work_max < UINT64_MAX - begun ? begun + work_max : UINT64_MAX;
    struct range_span span = range_span_of(request->key, request->range_end);
    if (span.one) return range_collect_key(store, request, out);
    enum error error = range_check_revision(store, request->revision);
    if (error != ERR_OK) return error;

    struct range_scan scan = {.request = *request, .span = span, .gathers = true};
    range_scan_start(&scan, store);
    uint64_t visits_min = range_sorts_all_keys(request) ? scan.count : MIN(range_records_needed(request), scan.count);
    bool may_fit = request->count_only || visits_min <= work_max / WORK_KEY_VISIT;
    if (may_fit && range_scan_advance(&scan, store, work_end)) {
        *out = (struct range_result){.records = (const struct store_record **)scan.found.array,
                                     .record_count = scan.record_count,
                                     .count = scan.count,
                                     .more = scan.more};
        scan.found.array = NULL;
    } else {
        error = ERR_TOO_LARGE;
    }
    range_scan_end(&scan);
    return error;
}

enum error range_collect(const struct store *store, const struct range_request *request, struct range_result *out)
{
    return range_collect_limited(store, request, UINT64_MAX, out);
}

enum error range_collect_level(const struct store *store, const struct range_request *request,
                               const struct range_level *level, uint64_t work_max, struct range_result *out)
{
    *out = (struct range_result){.records = NULL};
    struct range_span span = range_span_of(request->key, request->range_end);
    enum error error = range_check_revision(store, request->revision);
    if (error != ERR_OK) return error;

    struct store_cursor cursor;
    store_cursor_open(&cursor, span.first, span.end, request->revision);
    size_t capacity = 0;
    for (uint64_t begun = work_done();
         !cursor.done && out->record_count < range_limit(request) && work_done() - begun < work_max;) {
        const struct store_record *record;
        if (store_cursor_next(store, &cursor, &record, 1) == 0) continue;
        MEM_APPEND(out->records, out->record_count, capacity, record);
        struct bytes common = usage_child_prefix(store_record_key(record), level->prefix_bytes, level->separator);
        if (common.size > 0) store_cursor_skip_prefix(&cursor, common);
    }
    out->count = out->record_count;
    out->more = !cursor.done;
    store_cursor_close(&cursor);
    return out->more && out->record_count == 0 ? ERR_TOO_LARGE : ERR_OK;
}

void range_result_free(struct range_result *result)
{
    if (result->records != &result->one) mem_free(result->records);
    *result = (struct range_result){.records = NULL};
}

/* ---- incremental scans ---- */

void range_scan_begin(struct range_scan *scan, const struct store *store, const struct range_request *request)
{
    *scan = (struct range_scan){.request = *request, .span = range_span_of(request->key, request->range_end)};
    if (request->revision <= 0) scan->request.revision = store_current_revision(store);
    CHECK(!store->in_transaction && range_check_revision(store, scan->request.revision) == ERR_OK);
    scan->gathers = scan->span.one || !range_is_plain(request);
    if (!scan->span.one) {
        range_scan_start(scan, store);
        return;
    }

    struct range_result found = {.records = NULL};
    CHECK(range_collect_key(store, &scan->request, &found) == ERR_OK);
    scan->count = found.count;
    if (found.record_count > 0) {
        scan->found = (struct sort_steps){.array = mem_alloc(sizeof scan->found.array[0]), .count = 1};
        scan->found.array[0] = found.one;
    }
    range_scan_become_ready(scan);
}

void range_scan_begin_lease(struct range_scan *scan, const struct store *store, const struct lease *lease)
{
    *scan = (struct range_scan){.request = {.revision = store_current_revision(store), .keys_only = true},
                                .count = lease->key_count,
                                .gathers = true};
    scan->found.array = mem_alloc((lease->key_count + 1) * sizeof scan->found.array[0]);
    scan->found.count = lease->key_count;
    lease_first_keys(lease, lease->key_count, (const struct store_record **)scan->found.array);
    range_scan_become_ready(scan);
}

bool range_scan_prepare(struct range_scan *scan, const struct store *store)
{
    return range_scan_advance(scan, store, work_done() + SCAN_STEP_WORK);
}

size_t range_scan_next(struct range_scan *scan, const struct store *store, const struct store_record **records,
                       size_t max)
{
    CHECK(scan->phase == RANGE_READY && max > 0);
    if (range_scan_done(scan)) return 0;
    uint64_t left = scan->record_count - scan->at;
    size_t count = MIN(left, max);
    if (scan->gathers) {
        memcpy(records, scan->found.array + scan->at, count * sizeof records[0]);
        for (size_t i = 0; i < count; i++) __builtin_prefetch(records[i]); /* the records are scattered */
    } else {
        count = store_cursor_next(store, &scan->cursor, records, count);
        CHECK(count > 0 || !scan->cursor.done); /* record_count records exist, so the cursor can't be exhausted yet */
    }
    scan->at += count;
    return count;
}

bool range_scan_done(const struct range_scan *scan)
{
    return scan->phase == RANGE_READY && scan->at == scan->record_count;
}

void range_scan_rewind(struct range_scan *scan)
{
    CHECK(scan->phase == RANGE_READY);
    range_scan_start_reading(scan);
}

void range_scan_end(struct range_scan *scan)
{
    store_cursor_close(&scan->cursor);
    range_counter_close(&scan->counter);
    buffer_free(&scan->segment_first);
    mem_free(scan->found.array);
    mem_free(scan->found.scratch);
    *scan = (struct range_scan){.count = 0};
}
