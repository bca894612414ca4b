#include "store/range_count.h"

#include "base/work.h"
#include "store/store_internal.h"

#define COUNT_BATCH_RECORDS 256u
/* With more changes than this since a revision, keys are visited instead. */
#define COUNT_CHANGES_MAX 8192u

/* ---- from the changes ---- */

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

bool range_count_from_changes(const struct store *store, const struct range_span *span, store_revision revision,
                              uint64_t *out)
{
    const struct history *history = &store->history;
    uint64_t changes = range_count_changes(store, revision);
    if (changes == UINT64_MAX) return false;

    *out = store_count(store, span->first, span->end);
    for (uint64_t sequence = history->end - changes; sequence < history->end; sequence++) {
        const struct store_record *record = history_record(history, sequence);
        work_add_key_visits(1);
        if (store_record_version(record) > 1 || !range_span_contains(span, store_record_key(record))) continue;
        *out += store_record_is_tombstone(record) ? 1 : UINT64_MAX; /* undoes a deletion or a creation */
    }
    return true;
}

/* ---- by visiting keys ---- */

void range_counter_open(struct range_counter *counter, const struct store *store, const struct range_span *span,
                        store_revision revision)
{
    struct range_span surplus = {.one = false};
    uint64_t known = 0;
    bool is_known = count_cache_find(store->counts, span, revision, &known, &surplus);
    if (is_known && bytes_equal(surplus.first, surplus.end)) {
        *counter = (struct range_counter){.cursor.done = true, .count = known};
        return;
    }

    /* Either way gives the right count. The current keys only suggest which one is shorter. */
    bool subtracts =
        is_known && store_count(store, surplus.first, surplus.end) <= store_count(store, span->first, span->end);
    *counter = (struct range_counter){.subtracts = subtracts, .count = subtracts ? known : 0};
    const struct range_span *visited = subtracts ? &surplus : span;
    store_cursor_open(&counter->cursor, visited->first, visited->end, revision);
}

bool range_counter_step(struct range_counter *counter, const struct store *store, const struct range_span *span)
{
    if (counter->cursor.done) return true;
    const struct store_record *batch[COUNT_BATCH_RECORDS];
    uint64_t found = store_cursor_next(store, &counter->cursor, batch, COUNT_BATCH_RECORDS);
    counter->count += counter->subtracts ? -found : found;

    /* A small range is counted again quickly, and shouldn't displace a large one. Casting away const is safe: only the cache changes. */
    if (counter->cursor.done && counter->count > COUNT_BATCH_RECORDS)
        count_cache_add(&((struct store *)store)->counts, span, counter->cursor.revision, counter->count);
    return counter->cursor.done;
}

void range_counter_close(struct range_counter *counter)
{
    store_cursor_close(&counter->cursor);
}
