#include "store/range_evaluation.h"

#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "store/store_internal.h"

/* The number of records that are read from a cursor at a time. */
#define BATCH_RECORDS 256u
/* The number of keys in a range at an old revision is derived from the current number and the changes since that
   revision. If there are more than this many changes, the range is scanned instead. */
#define COUNT_CHANGES_MAX 8192u
/* The maximum number of batches in one step of range_scan_prepare. */
#define SCAN_STEP_BATCHES 32u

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

bool range_is_plain(const struct range_request *request)
{
    return range_is_in_key_order(request) && !range_has_bounds(request);
}

/*
 * Returns true if the request's limit is applied before sorting. As in etcd 3.7, two conditions must hold:
 *
 * - The request has no revision filters.
 * - It asks for key order, or its order is RANGE_ORDER_NONE, even if it names a field to sort by.
 */
static bool range_limits_before_sort(const struct range_request *request)
{
    bool in_key_order = request->order == RANGE_ORDER_NONE || range_is_in_key_order(request);
    return in_key_order && !range_has_bounds(request);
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

/* Copies the record that sorts first to result->records[0], without sorting the rest. This speeds up requests with a
   limit of 1, which clients often send while they wait for a lock. */
static void range_select_first(const struct range_request *request, struct range_result *result)
{
    for (size_t i = 1; i < result->record_count; i++) {
        if (range_compare_records(result->records[i], result->records[0], request) < 0)
            result->records[0] = result->records[i];
    }
}

/* Sorts the result. Returns false if work_done() reaches `work_end` first. */
static bool range_sort(const struct range_request *request, uint64_t work_end, struct range_result *result)
{
    if (range_is_in_key_order(request) || result->record_count < 2) return true;
    if (request->limit == 1 && request->target != RANGE_BY_VALUE) {
        range_select_first(request, result);
        return true;
    }
    struct sort_steps steps = {.array = (const void **)result->records,
                               .scratch = mem_alloc(result->record_count * sizeof steps.scratch[0]),
                               .count = result->record_count,
                               .compare = range_compare_records,
                               .user = request};
    bool sorted = false;
    while (!sorted && work_done() < work_end) sorted = sort_step(&steps);
    result->records = (const struct store_record **)steps.array;
    mem_free(steps.scratch);
    return sorted;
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

static bool range_span_contains(const struct range_span *span, struct bytes key)
{
    return bytes_compare(key, span->first) >= 0 && (span->end.size == 0 || bytes_compare(key, span->end) < 0);
}

uint64_t range_count_changes(const struct store *store, store_revision revision)
{
    if (revision <= 0) return 0;
    uint64_t changes = store->history.end - history_after(&store->history, revision);
    return changes > COUNT_CHANGES_MAX ? UINT64_MAX : changes;
}

/* Sets *created to the number of keys created in the span after `revision`, minus the number deleted. A negative result
   wraps modulo 2^64. Returns false if there are too many changes to inspect. */
static bool range_count_created_since(const struct store *store, const struct range_span *span, store_revision revision,
                                      uint64_t *created)
{
    const struct history *history = &store->history;
    uint64_t changes = range_count_changes(store, revision);
    if (changes == UINT64_MAX) return false;
    *created = 0;
    for (uint64_t sequence = history->end - changes; sequence < history->end; sequence++) {
        const struct store_record *record = history_record(history, sequence);
        work_add_key_visits(1);
        if (store_record_version(record) > 1 || !range_span_contains(span, store_record_key(record))) continue;
        *created += store_record_is_tombstone(record) ? UINT64_MAX : 1; /* adds or subtracts 1 */
    }
    return true;
}

/* Counts the keys at a revision without a scan: the index's current count, minus the keys created since. Returns false
   if there are too many changes to inspect. */
static bool range_count_keys(const struct store *store, const struct range_span *span, store_revision revision,
                             uint64_t *out)
{
    uint64_t created = 0;
    if (revision > 0 && !range_count_created_since(store, span, revision, &created)) return false;
    *out = store_count(store, span->first, span->end) - created;
    return true;
}

static uint64_t range_limit(const struct range_request *request)
{
    return request->limit > 0 ? (uint64_t)request->limit : UINT64_MAX;
}

/* Returns how many matching records must be read. Normally that is the limit plus one; the extra record shows whether
   `more` must be set. Returns UINT64_MAX if there is no limit, or if the records must be sorted or filtered before the
   limit applies. */
static uint64_t range_records_needed(const struct range_request *request)
{
    uint64_t limit = range_limit(request);
    return range_limits_before_sort(request) && limit < UINT64_MAX ? limit + 1 : UINT64_MAX;
}

/* Scans the range and keeps up to `keep` records that pass the filters. If `count_all` is true, also counts all
   records. Returns false if work_done() reaches `work_end` first. */
static bool range_read_records(const struct store *store, const struct range_request *request,
                               const struct range_span *span, uint64_t keep, bool count_all, uint64_t work_end,
                               struct range_result *out)
{
    struct store_cursor cursor;
    store_cursor_open(&cursor, span->first, span->end, request->revision);
    size_t capacity = 0;
    while (!cursor.done && (count_all || out->record_count < keep) && work_done() < work_end) {
        const struct store_record *batch[BATCH_RECORDS];
        size_t max = !count_all && keep - out->record_count < BATCH_RECORDS ? keep - out->record_count : BATCH_RECORDS;
        size_t count = store_cursor_next(store, &cursor, batch, max);
        if (count_all) out->count += count;
        if (keep == 0) continue;
        if (out->record_count + count > capacity) {
            capacity = capacity == 0 ? count : 2 * capacity + count;
            out->records = mem_realloc(out->records, capacity * sizeof out->records[0]);
        }
        for (size_t i = 0; i < count && out->record_count < keep; i++) {
            if (range_filter_accepts(request, batch[i])) out->records[out->record_count++] = batch[i];
        }
    }
    bool complete = cursor.done || (!count_all && out->record_count >= keep);
    store_cursor_close(&cursor);
    return complete;
}

enum error range_collect_limited(const struct store *store, const struct range_request *request, uint64_t work_max,
                                 struct range_result *out)
{
    *out = (struct range_result){.records = NULL};
    uint64_t begun = work_done(), work_end = work_max < UINT64_MAX - begun ? begun + work_max : UINT64_MAX;
    struct range_span span = range_span_of(request->key, request->range_end);
    if (span.one) return range_collect_key(store, request, out);
    enum error error = range_check_revision(store, request->revision);
    if (error != ERR_OK || range_span_is_empty(&span)) return error;
    bool counted = range_count_keys(store, &span, request->revision, &out->count);
    if (counted && request->count_only) return ERR_OK;
    uint64_t keep = request->count_only ? 0 : range_records_needed(request);
    uint64_t records_min = MIN(keep, out->count);
    if (records_min > work_max / WORK_KEY_VISIT ||
        !range_read_records(store, request, &span, keep, !counted, work_end, out) ||
        !range_sort(request, work_end, out)) {
        range_result_free(out);
        return ERR_TOO_LARGE;
    }
    if (out->record_count > range_limit(request)) {
        out->record_count = range_limit(request);
        out->more = true;
    }
    return ERR_OK;
}

enum error range_collect(const struct store *store, const struct range_request *request, struct range_result *out)
{
    return range_collect_limited(store, request, UINT64_MAX, out);
}

void range_result_free(struct range_result *result)
{
    if (result->records != &result->one) mem_free(result->records);
    *result = (struct range_result){.records = NULL};
}

/* ---- incremental scans ---- */

static void range_scan_start_reading(struct range_scan *scan)
{
    store_cursor_close(&scan->cursor);
    /* The number of records to read is known, so the cursor needs no end key. */
    store_cursor_open(&scan->cursor, scan->span.first, bytes_of(NULL, 0), scan->request.revision);
    scan->at = 0;
}

static void range_scan_finish_preparing(struct range_scan *scan)
{
    scan->prepared = true;
    uint64_t limit = range_limit(&scan->request), found = scan->gathers ? scan->sort.count : scan->count;
    if (scan->request.count_only) found = 0;
    scan->more = found > limit;
    scan->record_count = scan->more ? limit : found;
    range_scan_start_reading(scan);
}

void range_scan_begin(struct range_scan *scan, const struct store *store, const struct range_request *request)
{
    *scan = (struct range_scan){.request = *request, .span = range_span_of(request->key, request->range_end)};
    if (request->revision <= 0) scan->request.revision = store_current_revision(store);
    CHECK(!store->in_transaction && range_check_revision(store, scan->request.revision) == ERR_OK);
    store_cursor_open(&scan->cursor, scan->span.first, scan->span.end, scan->request.revision);
    if (scan->span.one) {
        struct range_result found = {.records = NULL};
        CHECK(range_collect_key(store, &scan->request, &found) == ERR_OK);
        scan->count = found.count;
        scan->counted = scan->gathers = true;
        if (found.record_count > 0) {
            scan->sort = (struct sort_steps){.array = mem_alloc(sizeof scan->sort.array[0]), .count = 1};
            scan->sort.array[0] = found.one;
        }
        scan->request.limit = 0; /* the limit doesn't apply to a single key */
        range_scan_finish_preparing(scan);
        return;
    }
    scan->cursor.done = range_span_is_empty(&scan->span);
    scan->counted = scan->cursor.done || range_count_keys(store, &scan->span, scan->request.revision, &scan->count);
    scan->gathers = !scan->request.count_only && !range_is_plain(request);
    if (scan->counted && !scan->gathers) range_scan_finish_preparing(scan);
}

void range_scan_begin_lease(struct range_scan *scan, const struct store *store, const struct lease *lease)
{
    *scan = (struct range_scan){.request = {.revision = store_current_revision(store), .keys_only = true},
                                .count = lease->key_count,
                                .counted = true,
                                .gathers = true,
                                .capacity = lease->key_count,
                                .cursor.done = true};
    scan->sort.array = mem_alloc((lease->key_count + 1) * sizeof scan->sort.array[0]);
    scan->sort.count = lease->key_count;
    lease_first_keys(lease, lease->key_count, (const struct store_record **)scan->sort.array);
}

static void range_scan_gather(struct range_scan *scan, const struct store_record *const *records, size_t count)
{
    struct sort_steps *found = &scan->sort;
    if (found->count + count > scan->capacity) {
        scan->capacity = 2 * scan->capacity + count;
        found->array = mem_realloc(found->array, scan->capacity * sizeof found->array[0]);
    }
    for (size_t i = 0; i < count && found->count < range_records_needed(&scan->request); i++) {
        if (range_filter_accepts(&scan->request, records[i])) found->array[found->count++] = records[i];
    }
}

bool range_scan_prepare(struct range_scan *scan, const struct store *store)
{
    if (scan->prepared) return true;
    struct sort_steps *found = &scan->sort;
    uint64_t begun = work_done();
    for (size_t i = 0; i < SCAN_STEP_BATCHES && !scan->cursor.done && work_done() - begun < WORK_STEP_MAX; i++) {
        const struct store_record *batch[BATCH_RECORDS];
        size_t count = store_cursor_next(store, &scan->cursor, batch, BATCH_RECORDS);
        if (!scan->counted) scan->count += count;
        if (scan->gathers) range_scan_gather(scan, batch, count);
        if (scan->counted && found->count >= range_records_needed(&scan->request)) scan->cursor.done = true;
    }
    if (!scan->cursor.done) return false;
    if (scan->gathers && !range_is_in_key_order(&scan->request)) {
        if (found->scratch == NULL) {
            found->scratch = mem_alloc((found->count + 1) * sizeof found->scratch[0]);
            found->compare = range_compare_records;
        }
        found->user = &scan->request;
        if (!sort_step(found)) return false;
    }
    range_scan_finish_preparing(scan);
    return true;
}

size_t range_scan_next(struct range_scan *scan, const struct store *store, const struct store_record **records,
                       size_t max)
{
    CHECK(scan->prepared && max > 0);
    if (range_scan_done(scan)) return 0;
    uint64_t left = scan->record_count - scan->at;
    size_t count = MIN(left, max);
    if (scan->gathers) {
        memcpy(records, scan->sort.array + scan->at, count * sizeof records[0]);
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
    return scan->prepared && scan->at == scan->record_count;
}

void range_scan_rewind(struct range_scan *scan)
{
    CHECK(scan->prepared);
    range_scan_start_reading(scan);
}

void range_scan_end(struct range_scan *scan)
{
    store_cursor_close(&scan->cursor);
    mem_free(scan->sort.array);
    mem_free(scan->sort.scratch);
    *scan = (struct range_scan){.count = 0};
}
