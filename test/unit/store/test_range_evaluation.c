/*
 * Ranges: etcd's rules one by one, and then random queries that are compared with a list of all versions.
 */
#include "store/range_evaluation.h"

#include <stdio.h>
#include <stdlib.h>

#include "../txn_maker.h"
#include "../unit.h"
#include "base/mem.h"
#include "store_model.h"
#include "test/sim/checks/sim_check_store.h"

#define TEXT(text) bytes_of_string(text)
#define ZERO bytes_of("\0", 1)

static void put(struct store *store, const char *key, const char *value)
{
    store_put(store, TEXT(key), TEXT(value), 0, NULL);
}

static store_revision put_alone(struct store *store, const char *key, const char *value)
{
    store_begin(store);
    put(store, key, value);
    return store_end(store);
}

/* Returns a store with revisions 2 to 6: c, b and a are put, then b again, and d is deleted. */
static struct store *small_store(void)
{
    struct store *store = store_new();
    put_alone(store, "c", "1");
    put_alone(store, "b", "9");
    put_alone(store, "a", "5");
    put_alone(store, "b", "3");
    put_alone(store, "d", "0");
    store_begin(store);
    store_delete(store, TEXT("d"), NULL);
    store_end(store);
    return store;
}

/* Returns the keys of the response in order, followed by its other fields. */
static const char *run_query(const struct store *store, struct range_request request)
{
    static char text[200];
    struct range_result result;
    enum error error = range_collect(store, &request, &result);
    text[0] = 0;
    if (error != ERR_OK) {
        assert_null(result.records);
        assert_int_equal(result.record_count, 0);
        assert_int_equal(result.count, 0);
        return error_code(error);
    }
    for (size_t i = 0; i < result.record_count; i++) {
        struct bytes key = store_record_key(result.records[i]);
        strncat(text, (const char *)key.data, key.size);
    }
    size_t used = strlen(text);
    snprintf(text + used, sizeof text - used, " of %d%s", (int)result.count, result.more ? ", more" : "");
    range_result_free(&result);
    assert_null(result.records);
    return text;
}

#define QUERY(store, ...) run_query(store, (struct range_request){__VA_ARGS__})
#define ALL .key = ZERO, .range_end = ZERO

/* A range end of one zero byte means all following keys. If the key is also a zero byte, the range has all keys. A
   range whose key isn't below its end is empty. */
TEST(spans_are_written_as_etcd_does)
{
    struct store *store = small_store();
    assert_string_equal(QUERY(store, .key = TEXT("b")), "b of 1");
    assert_string_equal(QUERY(store, .key = TEXT("d")), " of 0");
    assert_string_equal(QUERY(store, .key = TEXT("bb")), " of 0");
    assert_string_equal(QUERY(store, .key = ZERO), " of 0"); /* this is the key that consists of one zero byte */
    assert_string_equal(QUERY(store, .key = TEXT("a"), .range_end = TEXT("c")), "ab of 2");
    assert_string_equal(QUERY(store, .key = TEXT("b"), .range_end = ZERO), "bc of 2");
    assert_string_equal(QUERY(store, ALL), "abc of 3");
    assert_string_equal(QUERY(store, .key = ZERO, .range_end = TEXT("b")), "a of 1");
    assert_string_equal(QUERY(store, .key = TEXT("b"), .range_end = TEXT("b")), " of 0");
    assert_string_equal(QUERY(store, .key = TEXT("c"), .range_end = TEXT("a")), " of 0");
    assert_string_equal(QUERY(store, .key = TEXT("a"), .range_end = bytes_of("\0\0", 2)), " of 0");
    put_alone(store, "\1", "");
    store_begin(store);
    store_put(store, ZERO, TEXT(""), 0, NULL);
    store_end(store);
    struct range_request request = {.key = ZERO};
    struct range_result result;
    assert_int_equal(range_collect(store, &request, &result), ERR_OK);
    assert_int_equal(result.record_count, 1);
    range_result_free(&result);
    request.range_end = TEXT("\1");
    assert_int_equal(range_collect(store, &request, &result), ERR_OK);
    assert_int_equal(result.count, 1);
    range_result_free(&result);
    store_free(store);
}

/* The compacted revision can still be read, but no older or future one. As in etcd, an empty range also checks its
   revision. */
TEST(revisions_that_can_be_read)
{
    struct store *store = small_store();
    assert_string_equal(QUERY(store, ALL, .revision = 2), "c of 1");
    assert_string_equal(QUERY(store, ALL, .revision = 1), " of 0");
    assert_string_equal(QUERY(store, ALL, .revision = 6), "abcd of 4");
    assert_string_equal(QUERY(store, .key = TEXT("d"), .revision = 6), "d of 1");
    assert_string_equal(QUERY(store, ALL, .revision = 7), "abc of 3");
    assert_string_equal(QUERY(store, ALL, .revision = -1), "abc of 3");
    assert_string_equal(QUERY(store, .key = TEXT("b"), .revision = INT64_MIN), "b of 1");
    assert_string_equal(QUERY(store, ALL, .revision = 8), error_code(ERR_FUTURE_REVISION));
    assert_string_equal(QUERY(store, .key = TEXT("b"), .revision = INT64_MAX), error_code(ERR_FUTURE_REVISION));
    assert_int_equal(store_compact(store, 4), ERR_OK);
    assert_string_equal(QUERY(store, ALL, .revision = 4), "abc of 3");
    assert_string_equal(QUERY(store, ALL, .revision = 3), error_code(ERR_COMPACTED));
    assert_string_equal(QUERY(store, .key = TEXT("x"), .revision = 3), error_code(ERR_COMPACTED));
    assert_string_equal(QUERY(store, .key = TEXT("b"), .range_end = TEXT("a"), .revision = 3),
                        error_code(ERR_COMPACTED));
    assert_string_equal(QUERY(store, .key = TEXT("b"), .range_end = TEXT("a"), .revision = 8),
                        error_code(ERR_FUTURE_REVISION));
    assert_string_equal(QUERY(store, ALL, .revision = 1, .count_only = true), error_code(ERR_COMPACTED));
    assert_string_equal(QUERY(store, ALL, .revision = -1), "abc of 3");
    store_free(store);
}

/* The count ignores the limit and the filters. `more` is set only if the limit truncated the result. */
TEST(the_limit_and_the_count)
{
    struct store *store = small_store();
    assert_string_equal(QUERY(store, ALL, .limit = 2), "ab of 3, more");
    assert_string_equal(QUERY(store, ALL, .limit = 3), "abc of 3");
    assert_string_equal(QUERY(store, ALL, .limit = INT64_MAX), "abc of 3");
    assert_string_equal(QUERY(store, ALL, .limit = -1), "abc of 3");
    assert_string_equal(QUERY(store, ALL, .limit = 1, .revision = 6), "a of 4, more");
    assert_string_equal(QUERY(store, ALL, .limit = 1, .count_only = true), " of 3");
    assert_string_equal(QUERY(store, ALL, .count_only = true, .revision = 6), " of 4");
    assert_string_equal(QUERY(store, .key = TEXT("b"), .count_only = true), " of 1");
    assert_string_equal(QUERY(store, .key = TEXT("b"), .limit = 1), "b of 1");
    /* Filters by revision don't change the count, and apply before the limit. */
    assert_string_equal(QUERY(store, ALL, .mod_min = 4), "ab of 3");
    assert_string_equal(QUERY(store, ALL, .mod_min = 4, .limit = 1), "a of 3, more");
    assert_string_equal(QUERY(store, ALL, .mod_max = 4), "ac of 3");
    assert_string_equal(QUERY(store, ALL, .create_max = 3), "bc of 3");
    assert_string_equal(QUERY(store, ALL, .create_min = 3, .create_max = 3), "b of 3");
    assert_string_equal(QUERY(store, ALL, .mod_max = -5), " of 3");
    assert_string_equal(QUERY(store, ALL, .mod_min = -5), "abc of 3");
    assert_string_equal(QUERY(store, .key = TEXT("b"), .mod_max = 4), " of 1");
    assert_string_equal(QUERY(store, .key = TEXT("b"), .mod_max = 4, .revision = 4), "b of 1");
    assert_string_equal(QUERY(store, ALL, .mod_min = 100, .count_only = true), " of 3");
    store_free(store);
}

/* If a sort target other than the key is given without an order, the order is ascending. */
TEST(sorting)
{
    struct store *store = small_store();
    assert_string_equal(QUERY(store, ALL, .order = RANGE_DESCENDING), "cba of 3");
    assert_string_equal(QUERY(store, ALL, .order = RANGE_ASCENDING), "abc of 3");
    assert_string_equal(QUERY(store, ALL, .target = RANGE_BY_VERSION), "acb of 3");
    assert_string_equal(QUERY(store, ALL, .target = RANGE_BY_VERSION, .order = RANGE_DESCENDING), "bac of 3");
    assert_string_equal(QUERY(store, ALL, .target = RANGE_BY_CREATE), "cba of 3");
    assert_string_equal(QUERY(store, ALL, .target = RANGE_BY_CREATE, .order = RANGE_DESCENDING), "abc of 3");
    assert_string_equal(QUERY(store, ALL, .target = RANGE_BY_MOD), "cab of 3");
    assert_string_equal(QUERY(store, ALL, .target = RANGE_BY_MOD, .order = RANGE_DESCENDING), "bac of 3");
    assert_string_equal(QUERY(store, ALL, .target = RANGE_BY_VALUE), "cba of 3");
    assert_string_equal(QUERY(store, ALL, .target = RANGE_BY_VALUE, .order = RANGE_DESCENDING), "abc of 3");
    assert_string_equal(QUERY(store, ALL, .order = RANGE_DESCENDING, .limit = 1), "c of 3, more");
    assert_string_equal(QUERY(store, ALL, .target = RANGE_BY_MOD, .order = RANGE_ASCENDING, .limit = 1),
                        "c of 3, more");
    store_free(store);
}

/* etcd 3.7 does the same: without an explicit order, it first takes limit + 1 keys, and then sorts only these. With
   filters by revision, it sorts everything. */
TEST(a_limit_cuts_before_an_order_that_is_only_implied)
{
    struct store *store = small_store();
    assert_string_equal(QUERY(store, ALL, .target = RANGE_BY_CREATE, .limit = 1), "b of 3, more");
    assert_string_equal(QUERY(store, ALL, .target = RANGE_BY_CREATE, .limit = 1, .mod_min = 1), "c of 3, more");
    assert_string_equal(QUERY(store, ALL, .target = RANGE_BY_CREATE, .order = RANGE_ASCENDING, .limit = 1),
                        "c of 3, more");
    assert_string_equal(QUERY(store, ALL, .target = RANGE_BY_CREATE, .limit = 2), "cb of 3, more");
    assert_string_equal(QUERY(store, ALL, .target = RANGE_BY_CREATE, .limit = 3), "cba of 3");
    store_free(store);
}

TEST(which_queries_a_cursor_can_serve)
{
    for (unsigned order = 0; order < 3; order++) {
        for (unsigned target = 0; target < 5; target++) {
            struct range_request request = {ALL, .order = (enum range_order)order, .target = (enum range_target)target};
            bool plain = target == RANGE_BY_KEY && order != RANGE_DESCENDING;
            assert_int_equal(range_is_plain(&request), plain);
            store_revision *bounds[] = {&request.mod_min, &request.mod_max, &request.create_min, &request.create_max};
            for (size_t i = 0; i < ARRAY_COUNT(bounds); i++) {
                *bounds[i] = 1;
                assert_false(range_is_plain(&request));
                *bounds[i] = 0;
            }
        }
    }
}

/* A range at the current revision sees the open transaction's changes. A range at the previous revision doesn't. */
TEST(an_open_transactions_changes_are_seen_now_and_not_before)
{
    struct store *store = small_store();
    store_begin(store);
    put(store, "x", "");
    put(store, "y", "");
    store_delete(store, TEXT("c"), NULL);
    assert_string_equal(QUERY(store, ALL), "abxy of 4");
    assert_string_equal(QUERY(store, ALL, .count_only = true), " of 4");
    assert_string_equal(QUERY(store, ALL, .revision = 7), "abc of 3");
    assert_string_equal(QUERY(store, ALL, .revision = 7, .limit = 1), "a of 3, more");
    assert_string_equal(QUERY(store, ALL, .revision = 7, .count_only = true), " of 3");
    assert_string_equal(QUERY(store, .key = TEXT("c"), .revision = 7), "c of 1");
    assert_string_equal(QUERY(store, .key = TEXT("c")), " of 0");
    assert_string_equal(QUERY(store, ALL, .revision = 8), error_code(ERR_FUTURE_REVISION));
    store_end(store);
    assert_string_equal(QUERY(store, ALL, .revision = 8), "abxy of 4");
    store_free(store);
}

/* The range needs more than one step of the scan, for every kind of query. */
TEST(ranges_longer_than_a_step)
{
    struct store *store = store_new();
    store_begin(store);
    for (int i = 0; i < 3000; i++) {
        char key[16];
        snprintf(key, sizeof key, "%05d", i);
        put(store, key, "");
    }
    store_end(store);
    put_alone(store, "x", "");
    static const int64_t limits[] = {255, 256, 257, 511, 512, 2999, 3000, 3001, 3002};
    for (int kind = 0; kind < 4; kind++) {
        struct range_request request = {ALL, .revision = kind & 1 ? 2 : 0, .order = kind & 2 ? RANGE_DESCENDING : 0};
        uint64_t keys = kind & 1 ? 3000 : 3001;
        for (size_t i = 0; i < ARRAY_COUNT(limits); i++) {
            request.limit = limits[i];
            struct range_result result;
            assert_int_equal(range_collect(store, &request, &result), ERR_OK);
            assert_int_equal(result.count, keys);
            assert_int_equal(result.record_count, limits[i] < (int64_t)keys ? (uint64_t)limits[i] : keys);
            assert_int_equal(result.more, limits[i] < (int64_t)keys);
            for (size_t j = 1; j < result.record_count; j++) {
                int order = bytes_compare(store_record_key(result.records[j - 1]), store_record_key(result.records[j]));
                assert_true(kind & 2 ? order > 0 : order < 0);
            }
            range_result_free(&result);
        }
    }
    store_free(store);
}

/* A range that is too large to collect is rejected before the scan, or soon after its start. */
TEST(ranges_too_large_to_collect)
{
    struct store *store = store_new();
    store_begin(store);
    for (int i = 0; i < 3000; i++) {
        char key[16];
        snprintf(key, sizeof key, "%05d", i);
        put(store, key, "");
    }
    store_end(store);
    put_alone(store, "x", "");
    static const struct {
        struct range_request request;
        enum error error;
    } cases[] = {
        {{.limit = 0}, ERR_TOO_LARGE},
        {{.limit = 1000}, ERR_TOO_LARGE},
        {{.limit = 500}, ERR_OK},
        {{.count_only = true}, ERR_OK},
        {{.limit = 500, .order = RANGE_DESCENDING}, ERR_OK},
        {{.limit = 500, .order = RANGE_DESCENDING, .target = RANGE_BY_MOD}, ERR_TOO_LARGE},
        {{.limit = 500, .mod_min = 3}, ERR_TOO_LARGE},
        {{.limit = 500, .revision = 2}, ERR_OK},
        {{.limit = 500, .revision = 3}, ERR_OK},
        {{.count_only = true, .revision = 2}, ERR_OK},
        {{.count_only = true, .revision = 9}, ERR_FUTURE_REVISION},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct range_request request = cases[i].request;
        request.key = request.range_end = ZERO;
        struct range_result result;
        assert_int_equal(range_collect_limited(store, &request, 1000 * WORK_KEY_VISIT, &result), cases[i].error);
        if (cases[i].error != ERR_OK) assert_null(result.records);
        range_result_free(&result);
    }
    store_free(store);
}

/* Long values that differ only at their end. The sort is aborted, or exceeds the budget of a step by at most one
   comparison. */
TEST(sorting_costs_what_is_compared)
{
    enum { KEYS = 100, VALUE_BYTES = 100000 };
    struct store *store = store_new();
    static char value[VALUE_BYTES + 1], key[16];
    memset(value, 'v', VALUE_BYTES);
    for (int i = 0; i < KEYS; i++) {
        snprintf(key, sizeof key, "%05d", i);
        value[VALUE_BYTES - 1] = (char)(i * 37 % KEYS);
        if (value[VALUE_BYTES - 1] == 0) value[VALUE_BYTES - 1] = KEYS;
        put_alone(store, key, value);
    }
    struct range_request request = {ALL, .target = RANGE_BY_VALUE, .order = RANGE_ASCENDING, .limit = 1};
    struct range_result result;
    uint64_t begun = work_done();
    assert_int_equal(range_collect_limited(store, &request, WORK_STEP_MAX, &result), ERR_TOO_LARGE);
    assert_in_range(work_done() - begun, WORK_STEP_MAX, 3 * WORK_STEP_MAX);

    struct range_scan scan;
    range_scan_begin(&scan, store, &request);
    unsigned steps = 0;
    for (bool prepared = false; !prepared; steps++) {
        begun = work_done();
        prepared = range_scan_prepare(&scan, store);
        assert_true(work_done() - begun < WORK_STEP_MAX + VALUE_BYTES);
    }
    assert_true(steps > 5);
    const struct store_record *first;
    assert_int_equal(range_scan_next(&scan, store, &first, 1), 1);
    struct buffer scratch = {0};
    assert_int_equal(store_record_value(first, &scratch).data[VALUE_BYTES - 1], 1);
    buffer_free(&scratch);
    range_scan_end(&scan);
    store_free(store);
}

/* A scan of one revision, with as many changes and compactions between its steps as possible. */
TEST(a_scan_sees_one_revision)
{
    enum { KEYS = 5000 };
    for (int kind = 0; kind < 3; kind++) {
        struct store *store = store_new();
        for (int i = 0; i < KEYS; i++) {
            char key[16], value[16];
            snprintf(key, sizeof key, "%05d", i);
            snprintf(value, sizeof value, "%05d", (i * 7 + 3) % KEYS);
            put_alone(store, key, value);
        }
        store_revision revision = store_current_revision(store);
        uint32_t pin = store_pin(store, revision);
        struct range_request request = {ALL};
        if (kind == 1) request.target = RANGE_BY_VALUE, request.order = RANGE_DESCENDING;
        if (kind == 2) request.mod_max = revision - KEYS / 2;
        struct range_scan scan;
        range_scan_begin(&scan, store, &request);
        int seen = 0, step = 0;
        const struct store_record *last = NULL;
        do {
            /* Over time, every key is changed, deleted or created again. */
            for (int i = 0; i < 200; i++) {
                char key[16];
                snprintf(key, sizeof key, "%05d", (step * 200 + i) * 13 % (KEYS + 500));
                store_begin(store);
                if (i % 3 == 0) store_delete(store, TEXT(key), NULL);
                if (i % 3 != 0) put(store, key, "new");
                store_end(store);
            }
            store_compact(store, store_current_revision(store));
            while (store_compact_step(store, 1000)) continue;
            step++;
            if (!range_scan_prepare(&scan, store)) continue;
            const struct store_record *records[100];
            size_t count = range_scan_next(&scan, store, records, ARRAY_COUNT(records));
            for (size_t i = 0; i < count; last = records[i++]) {
                assert_in_range(records[i]->mod_revision, 2, revision);
                assert_int_equal(records[i]->value_bytes, 5);
                if (last == NULL) continue;
                int order = kind == 1 ? store_record_compare_values(records[i], last)
                                      : bytes_compare(store_record_key(last), store_record_key(records[i]));
                assert_true(order < 0);
            }
            seen += (int)count;
        } while (!range_scan_done(&scan));
        assert_int_equal(scan.count, KEYS);
        assert_int_equal(seen, kind == 2 ? KEYS / 2 : KEYS);
        assert_true(step > 20);
        range_scan_end(&scan);
        store_unpin(store, pin);
        while (store_compact_step(store, 1000)) continue;
        store_verify(store);
        store_free(store);
    }
}

/* ---- cost ---- */

enum { PAGED_KEYS = 40000, PAGE_KEYS = 100 };

static struct bytes paged_key(char key[static 16], int number)
{
    return bytes_of(key, (size_t)snprintf(key, 16, "%06d", number));
}

/* Revision 2 has the even numbers. Later, every third of them is deleted, and the odd ones are created. */
static struct store *paged_store(void)
{
    struct store *store = store_new();
    char key[16];
    store_begin(store);
    for (int i = 0; i < PAGED_KEYS; i++) store_put(store, paged_key(key, 2 * i), TEXT("v"), 0, NULL);
    store_end(store);
    store_begin(store);
    for (int i = 0; i < PAGED_KEYS; i++) {
        if (i % 3 == 0) store_delete(store, paged_key(key, 2 * i), NULL);
        store_put(store, paged_key(key, 2 * i + 1), TEXT("v"), 0, NULL);
    }
    store_end(store);
    return store;
}

/* Reads the page of revision 2 that follows `done` keys. */
static void check_page(const struct store *store, enum range_order order, int done)
{
    char bound[16], key[16];
    struct range_request request = {ALL, .revision = 2, .limit = PAGE_KEYS, .order = order};
    bool descends = order == RANGE_DESCENDING;
    if (descends) request.range_end = paged_key(bound, 2 * (PAGED_KEYS - done));
    if (!descends) request.key = paged_key(bound, 2 * done);

    struct range_result result;
    assert_int_equal(range_collect(store, &request, &result), ERR_OK);
    assert_int_equal(result.count, PAGED_KEYS - done);
    assert_int_equal(result.record_count, PAGE_KEYS);
    assert_int_equal(result.more, done + PAGE_KEYS < PAGED_KEYS);
    for (int i = 0; i < PAGE_KEYS; i++) {
        int number = descends ? PAGED_KEYS - 1 - done - i : done + i;
        assert_true(bytes_equal(store_record_key(result.records[i]), paged_key(key, 2 * number)));
    }
    range_result_free(&result);
}

/* One pass costs up to 5 visits for each key, with the later keys and versions. Each of two clients needs three passes.
   Counting the rest of the range for each page would take 200. */
TEST(paging_at_an_old_revision_visits_each_key_a_few_times)
{
    struct store *store = paged_store();
    for (int all_deleted = 0; all_deleted <= 1; all_deleted++) {
        uint64_t begun = work_done();
        for (int done = 0; done < PAGED_KEYS; done += PAGE_KEYS) {
            check_page(store, RANGE_ORDER_NONE, done);
            check_page(store, RANGE_ASCENDING, (done + PAGED_KEYS / 2) % PAGED_KEYS); /* another client */
        }
        assert_in_range((work_done() - begun) / WORK_KEY_VISIT, 2 * PAGED_KEYS, 40 * PAGED_KEYS);

        store_begin(store);
        store_delete_range(store, TEXT("0"), bytes_of(NULL, 0));
        store_end(store);
    }
    store_free(store);
}

TEST(so_does_paging_backward)
{
    struct store *store = paged_store();
    uint64_t begun = work_done();
    for (int done = 0; done < PAGED_KEYS; done += PAGE_KEYS) check_page(store, RANGE_DESCENDING, done);
    assert_in_range((work_done() - begun) / WORK_KEY_VISIT, PAGED_KEYS, 16 * PAGED_KEYS);
    store_free(store);
}

/* Whichever counts are remembered, each result is that of a full count. */
TEST(remembered_counts_are_right_for_any_range)
{
    struct store *store = paged_store();
    struct random random;
    random_seed(&random, 1);
    for (int i = 0; i < 300; i++) {
        char first[16], end[16];
        int from = 500 * (int)random_below(&random, 8), to = PAGED_KEYS - 500 * (int)random_below(&random, 8);
        struct range_request request = {ALL, .revision = 1 + (int64_t)random_below(&random, 2), .count_only = true};
        if (from > 0) request.key = paged_key(first, 2 * from);
        if (to < PAGED_KEYS) request.range_end = paged_key(end, 2 * to);
        struct range_result result;
        assert_int_equal(range_collect(store, &request, &result), ERR_OK);
        assert_int_equal(result.count, request.revision == 2 ? to - from : 0);
        range_result_free(&result);
    }
    store_free(store);
}

TEST(a_sort_keeps_only_as_many_keys_as_its_limit)
{
    struct store *store = paged_store();
    struct range_request request = {ALL, .limit = 10, .order = RANGE_ASCENDING, .target = RANGE_BY_MOD};
    struct range_scan scan;
    uint64_t begun = work_done();
    range_scan_begin(&scan, store, &request);
    while (!range_scan_prepare(&scan, store)) continue;
    assert_in_range(scan.capacity, 10, 1000);
    assert_in_range((work_done() - begun) / WORK_KEY_VISIT, scan.count, scan.count * 11 / 10);
    range_scan_end(&scan);
    store_free(store);
}

TEST(the_last_key_needs_no_sort)
{
    struct store *store = paged_store();
    struct range_request request = {ALL, .limit = 1, .order = RANGE_DESCENDING};
    struct range_result result;
    char key[16];
    assert_int_equal(range_collect_limited(store, &request, 200 * WORK_KEY_VISIT, &result), ERR_OK);
    assert_true(bytes_equal(store_record_key(result.records[0]), paged_key(key, 2 * PAGED_KEYS - 1)));
    range_result_free(&result);
    store_free(store);
}

TEST(a_level_has_the_first_key_of_each_common_prefix)
{
    struct store *store = store_new();
    static const char *const keys[] = {"r/0", "r/a/1", "r/a/2", "r/b", "r/c/1/1", "r/c/2", "s/1"};
    for (size_t i = 0; i < ARRAY_COUNT(keys); i++) put_alone(store, keys[i], "");
    struct range_request request = {.key = TEXT("r/"), .range_end = TEXT("r0"), .keys_only = true};
    struct range_level level = {.separator = TEXT("/"), .prefix_bytes = 2};
    static const size_t expected[] = {0, 1, 3, 4};
    for (request.limit = 1; request.limit <= 5; request.limit++) {
        struct range_result result;
        assert_int_equal(range_collect_level(store, &request, &level, UINT64_MAX, &result), ERR_OK);
        assert_int_equal(result.record_count, request.limit < 4 ? request.limit : 4);
        assert_true(request.limit == 4 || result.more == (request.limit < 4)); /* `more` may lead to an empty page */
        for (size_t i = 0; i < result.record_count; i++)
            assert_true(bytes_equal(store_record_key(result.records[i]), TEXT(keys[expected[i]])));
        range_result_free(&result);
    }
    store_free(store);
}

/* ---- compared with a list of all versions ---- */

#define MODEL_KEYS 60u
#define QUERIES 60u

struct naive {
    const struct model_version *versions[MODEL_KEYS];
    uint32_t version_count;
    uint64_t count;
    bool more;
};

static bool is_in_span(const struct range_request *request, struct bytes key)
{
    if (request->range_end.size == 0) return bytes_equal(key, request->key);
    if (bytes_compare(key, request->key) < 0) return false;
    return bytes_equal(request->range_end, ZERO) || bytes_compare(key, request->range_end) < 0;
}

static int64_t target_number(const struct model_version *version, enum range_target target)
{
    if (target == RANGE_BY_VERSION) return version->version;
    return target == RANGE_BY_CREATE ? version->create_revision : version->mod_revision;
}

static int naive_compare(const struct range_request *request, const struct model_version *a,
                         const struct model_version *b)
{
    int order = 0;
    if (request->target == RANGE_BY_KEY) {
        order = a->key < b->key ? -1 : a->key > b->key;
    } else if (request->target == RANGE_BY_VALUE) {
        uint8_t first[MODEL_VALUE_BYTES_MAX], second[MODEL_VALUE_BYTES_MAX];
        order = bytes_compare(model_value(a, first), model_value(b, second));
    } else {
        int64_t first = target_number(a, request->target), second = target_number(b, request->target);
        order = first < second ? -1 : first > second;
    }
    return request->order == RANGE_DESCENDING ? -order : order;
}

/* An insertion sort, which is stable: equal versions stay in key order. */
static void naive_sort(const struct range_request *request, struct naive *naive)
{
    for (uint32_t i = 1; i < naive->version_count; i++) {
        for (uint32_t j = i; j > 0 && naive_compare(request, naive->versions[j - 1], naive->versions[j]) > 0; j--) {
            const struct model_version *version = naive->versions[j];
            naive->versions[j] = naive->versions[j - 1];
            naive->versions[j - 1] = version;
        }
    }
}

static bool is_bounded(const struct range_request *request)
{
    return request->mod_min != 0 || request->mod_max != 0 || request->create_min != 0 || request->create_max != 0;
}

static bool is_outside(int64_t number, int64_t min, int64_t max)
{
    return (min != 0 && number < min) || (max != 0 && number > max);
}

static enum error naive_range(const struct model *model, const struct range_request *request, struct naive *out)
{
    *out = (struct naive){.count = 0};
    store_revision revision = request->revision > 0 ? request->revision : model->revision;
    if (revision > model->revision) return ERR_FUTURE_REVISION;
    if (revision < model->compacted_revision) return ERR_COMPACTED;
    for (uint32_t key = 0; key < model->key_count; key++) {
        const struct model_version *version = model_get(model, key, revision);
        if (version == NULL || !is_in_span(request, model->keys[key])) continue;
        out->count++;
        if (request->count_only || is_outside(version->mod_revision, request->mod_min, request->mod_max) ||
            is_outside(version->create_revision, request->create_min, request->create_max)) {
            continue;
        }
        out->versions[out->version_count++] = version;
    }
    uint64_t limit = request->limit > 0 ? (uint64_t)request->limit : UINT64_MAX;
    bool first = request->order == RANGE_ORDER_NONE && !is_bounded(request);
    if (first && limit < out->version_count) out->version_count = (uint32_t)limit + 1;
    naive_sort(request, out);
    if (limit < out->version_count) {
        out->version_count = (uint32_t)limit;
        out->more = true;
    }
    return ERR_OK;
}

/* Runs the same query as an incremental scan, and reads its result twice. */
static void check_scan(const struct model *model, const struct store *store, const struct range_request *request,
                       const struct naive *expected)
{
    struct range_scan scan;
    range_scan_begin(&scan, store, request);
    while (!range_scan_prepare(&scan, store)) continue;
    assert_int_equal(scan.count, expected->count);
    assert_int_equal(scan.more, expected->more);
    assert_int_equal(scan.record_count, expected->version_count);
    for (int round = 0; round < 2; round++) {
        uint32_t at = 0;
        while (!range_scan_done(&scan)) {
            const struct store_record *records[7];
            size_t count = range_scan_next(&scan, store, records, ARRAY_COUNT(records));
            for (size_t i = 0; i < count; i++) model_check_record(model, expected->versions[at++], records[i]);
        }
        assert_int_equal(at, expected->version_count);
        range_scan_rewind(&scan);
    }
    range_scan_end(&scan);
}

static void check_query(const struct model *model, const struct store *store, const struct range_request *request)
{
    struct naive expected;
    struct range_result result;
    enum error error = naive_range(model, request, &expected);
    assert_int_equal(range_collect(store, request, &result), error);
    if (error != ERR_OK) return;
    assert_int_equal(result.count, expected.count);
    assert_int_equal(result.more, expected.more);
    assert_int_equal(result.record_count, expected.version_count);
    for (size_t i = 0; i < result.record_count; i++) {
        model_check_record(model, expected.versions[i], result.records[i]);
    }
    range_result_free(&result);
    check_scan(model, store, request, &expected);
}

/* Returns the model's keys, and some that no store contains. */
static struct bytes *query_keys(const struct model *model, uint32_t *count)
{
    static const struct bytes others[] = {{(const uint8_t *)"\0", 1},
                                          {(const uint8_t *)"\0\0", 2},
                                          {(const uint8_t *)"aa\1", 3},
                                          {(const uint8_t *)"\xff\xff\xff\xff\xff\xff\xff\xff", 8}};
    struct bytes *keys = mem_alloc((model->key_count + ARRAY_COUNT(others)) * sizeof keys[0]);
    memcpy(keys, model->keys, model->key_count * sizeof keys[0]);
    memcpy(keys + model->key_count, others, sizeof others);
    *count = model->key_count + ARRAY_COUNT(others);
    return keys;
}

/* Changes the request into one that the index can serve directly. */
static void make_single_key_query(const struct model *model, struct random *random, struct range_request *request)
{
    *request = (struct range_request){.key = request->key,
                                      .range_end = request->range_end,
                                      .target = RANGE_BY_CREATE,
                                      .order = random_chance(random, 500) ? RANGE_ASCENDING : RANGE_DESCENDING,
                                      .limit = 1};
    if (random_chance(random, 700)) request->create_max = (int64_t)random_below(random, (uint64_t)model->revision + 2);
}

TEST(random_queries)
{
    for (uint64_t seed = 1; seed <= 8; seed++) {
        struct random random;
        random_seed(&random, seed);
        struct model model;
        model_init(&model, &random, MODEL_KEYS);
        struct store *store = store_new();
        struct arena arena = {.chunks = NULL};
        uint32_t key_count;
        struct bytes *keys = query_keys(&model, &key_count);
        for (unsigned round = 0; round < 30; round++) {
            for (unsigned i = 0; i < 5; i++) model_change(&model, store, &random);
            if (random_chance(&random, 100)) {
                store_revision revision = (store_revision)random_between(
                    &random, (uint64_t)model.compacted_revision + 1, (uint64_t)model.revision);
                assert_int_equal(store_compact(store, revision), ERR_OK);
                model.compacted_revision = revision;
                while (store_compact_step(store, 20)) continue;
            }
            struct txn_maker maker = {.random = &random,
                                      .arena = &arena,
                                      .keys = keys,
                                      .key_count = key_count,
                                      .revision_max = model.revision + 1};
            for (unsigned i = 0; i < QUERIES; i++) {
                struct range_request request = txn_maker_range(&maker);
                /* Mostly large ranges. */
                if (random_chance(&random, 400)) request.range_end = ZERO;
                if (random_chance(&random, 400)) request.key = ZERO;
                if (random_chance(&random, 200)) make_single_key_query(&model, &random, &request);
                check_query(&model, store, &request);
            }
        }
        mem_free(keys);
        arena_free(&arena);
        store_free(store);
        model_free(&model);
    }
}
