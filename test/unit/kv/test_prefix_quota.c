/* Quotas by prefix: the rules, checked against what transactions really do; their encoding; and the reports. */
#include <stdio.h>

#include "../commands.h"
#include "../txn_maker.h"
#include "../unit.h"
#include "kv/prefix_quota.h"
#include "store/txn_evaluation.h"

static struct store *store;
static struct prefix_quotas quotas;
static struct prefix_quota_rejection rejection;
static const uint8_t zeros[1 << 20];

#define TEXT bytes_of_string
#define PUT(name, size) ((struct txn_op){TXN_PUT, .put = {.key = TEXT(name), .value = bytes_of(zeros, (size))}})
#define DELETE(name, end) ((struct txn_op){TXN_DELETE, .delete = {.key = TEXT(name), .range_end = TEXT(end)}})
#define TXN(...)                                                                                                       \
    (&(struct txn){.success = (struct txn_op[]){__VA_ARGS__},                                                          \
                   .success_count = ARRAY_COUNT(((struct txn_op[]){__VA_ARGS__}))})

static int begin(void **state)
{
    (void)state;
    store = store_new();
    return 0;
}

static int end(void **state)
{
    (void)state;
    store_free(store);
    prefix_quotas_free(&quotas);
    return 0;
}

static enum error change(const char *pattern, uint64_t keys, uint64_t bytes)
{
    struct prefix_quota quota = {TEXT(pattern), {keys, bytes}};
    assert_true(prefix_quota_is_valid(&quota));
    return prefix_quotas_change(&quotas, &quota);
}

/* Applies the transaction unless a quota rejects it. */
static bool passes(const struct txn *txn)
{
    if (prefix_quotas_reject(&quotas, store, txn, &rejection)) return false;
    assert_int_equal(txn_apply(store, txn, NULL, NULL), ERR_OK);
    return true;
}

TEST_WITH(test_a_full_prefix_gets_no_new_keys, begin, end)
{
    change("a/", 2, 0);
    assert_true(passes(TXN(PUT("a/1", 1))));
    assert_false(passes(TXN(PUT("a/2", 1), PUT("b", 1), PUT("a/3", 1))));
    assert_true(passes(TXN(PUT("a/2", 1))));
    assert_false(passes(TXN(PUT("a/3", 0))));
    struct buffer text = {0};
    prefix_quota_explain(&rejection, true, &text);
    assert_non_null(strstr(buffer_string(&text), "\"a/\" is limited to 2 keys and has 2;"));
    buffer_free(&text);

    assert_true(passes(TXN(PUT("a/1", 100000), PUT("a", 1), PUT("a0", 1))));
    assert_true(passes(TXN(PUT("a/3", 1), DELETE("a/1", ""))));
    assert_false(passes(TXN(PUT("a/4", 1), DELETE("a/1", ""), DELETE("a0", ""))));
    /* Overlapping deletes free one key, not two. */
    assert_false(passes(TXN(PUT("a/4", 1), PUT("a/5", 1), DELETE("a/2", ""), DELETE("a", "a/3"))));

    /* Below a lowered limit, keys may still be replaced one for one. */
    change("a/", 1, 0);
    assert_true(passes(TXN(DELETE("a/2", ""), PUT("a/4", 1))));
    assert_int_equal(change("a/", 0, 0), ERR_OK);
    assert_int_equal(change("a/", 0, 0), ERR_NOT_FOUND);
    assert_true(passes(TXN(PUT("a/5", 1))));
}

TEST_WITH(test_updates_have_headroom, begin, end)
{
    change("a/", 0, 100000);
    assert_false(passes(TXN(PUT("a/1", 100000 - 2))));
    assert_true(passes(TXN(PUT("a/1", 100000 - 3))));
    assert_false(passes(TXN(PUT("a/2", 0))));
    assert_false(passes(TXN(PUT("a/1", 110000 - 2))));
    assert_true(passes(TXN(PUT("a/1", 110000 - 3))));
    assert_false(passes(TXN(PUT("a/1", 110000 - 3 + 1025))));
    assert_true(passes(TXN(PUT("a/1", 110000 - 3 + 1024))));
    assert_true(passes(TXN(PUT("a/1", 110000))));
    assert_true(passes(TXN((struct txn_op){TXN_PUT, .put = {.key = TEXT("a/1"), .keep_value = true}})));
    /* A value that is kept frees nothing. */
    assert_false(passes(TXN((struct txn_op){TXN_PUT, .put = {.key = TEXT("a/1"), .keep_value = true}}, PUT("a/2", 1))));
    assert_true(passes(TXN(PUT("a/1", 100), PUT("a/2", 99000))));
}

TEST_WITH(test_only_the_selected_branch_counts, begin, end)
{
    change("a/", 1, 0);
    assert_true(passes(TXN(PUT("a/1", 1))));
    struct txn_compare is_missing = {COMPARE_EQUAL, COMPARE_VERSION, .key = TEXT("a/1")};
    struct txn_op create = PUT("a/2", 1);
    struct txn_op nested = {TXN_NESTED,
                            .nested = {&is_missing, .success = &create, .compare_count = 1, .success_count = 1}};
    assert_true(passes(TXN(nested)));
    is_missing.key = TEXT("a/2");
    assert_false(passes(TXN(nested)));
}

TEST_WITH(test_wildcards_and_nesting, begin, end)
{
    change("r/*/", 1, 0);
    change("r/pods/", 3, 0);
    change("r/pods/*/", 2, 0);
    assert_true(passes(TXN(PUT("r/x/1", 0), PUT("r/y/1", 0), PUT("r/1", 0), PUT("r/2", 0), PUT("r/*/1", 0))));
    assert_false(passes(TXN(PUT("r/x/deep/2", 0))));
    assert_true(bytes_equal(rejection.use.prefix, TEXT("r/x/")));
    assert_false(passes(TXN(PUT("r/*/2", 0))));

    assert_true(passes(TXN(PUT("r/pods/a/1", 0), PUT("r/pods/a/2", 0))));
    assert_false(passes(TXN(PUT("r/pods/a/3", 0))));
    assert_true(bytes_equal(rejection.use.prefix, TEXT("r/pods/a/")));
    assert_false(passes(TXN(PUT("r/pods/b/1", 0), PUT("r/pods/c/1", 0))));
    assert_true(bytes_equal(rejection.use.prefix, TEXT("r/pods/")));

    assert_int_equal(prefix_quotas_find(&quotas, TEXT("r/pods/"))->limit.keys, 3);
    assert_int_equal(prefix_quotas_find(&quotas, TEXT("r/future/"))->limit.keys, 1);
    assert_null(prefix_quotas_find(&quotas, TEXT("r/")));
    assert_null(prefix_quotas_find(&quotas, TEXT("r/x/deep/")));
}

/* Counts by visiting each key. */
static struct key_totals scan_totals(const char *prefix)
{
    struct key_totals totals = {0};
    struct store_cursor cursor;
    store_cursor_open(&cursor, TEXT(prefix), TEXT(""), 0);
    const struct store_record *record;
    while (!cursor.done) {
        if (store_cursor_next(store, &cursor, &record, 1) == 0) continue;
        if (record->key_bytes < strlen(prefix) || memcmp(store_record_key(record).data, prefix, strlen(prefix)) != 0)
            break;
        totals = (struct key_totals){totals.keys + 1, totals.bytes + store_payload_bytes(record)};
    }
    store_cursor_close(&cursor);
    return totals;
}

TEST_WITH(test_no_transaction_gets_past_a_limit, begin, end)
{
    const struct bytes keys[] = {TEXT("a/1"),   TEXT("a/2"),   TEXT("a/x/1"), TEXT("a/x/2"),   TEXT("a/x/3"),
                                 TEXT("a/y/1"), TEXT("a/y/2"), TEXT("\xff"),  TEXT("\xff\xff")};
    change("a/", 3, 0);
    change("a/*/", 1, 0);
    change("\xff", 1, 0);
    struct random random;
    random_seed(&random, 1);
    struct arena arena = {0};
    struct txn_maker maker = {&random,           &arena,        keys,          ARRAY_COUNT(keys),
                              .revision_max = 3, .list_max = 4, .depth_max = 3};
    unsigned rejected = 0, at_limit = 0;
    for (unsigned i = 0; i < 20000; i++) {
        arena_reset(&arena);
        struct txn txn = txn_maker_txn(&maker);
        if (prefix_quotas_reject(&quotas, store, &txn, &rejection)) {
            rejected++;
            continue;
        }
        txn_apply(store, &txn, NULL, NULL);
        assert_true(scan_totals("a/x/").keys <= 1 && scan_totals("a/y/").keys <= 1 && scan_totals("\xff").keys <= 1);
        assert_true(scan_totals("a/").keys <= 3);
        at_limit += scan_totals("a/x/").keys == 1;
    }
    assert_true(rejected > 100 && at_limit > 100);
    arena_free(&arena);
}

static void put_many(const char *format, unsigned count, size_t value_bytes)
{
    store_begin(store);
    for (unsigned i = 0; i < count; i++) {
        char key[32];
        snprintf(key, sizeof key, format, i * 7919 % count);
        store_put(store, TEXT(key), bytes_of(zeros, value_bytes + i % 7), 0, NULL);
    }
    store_end(store);
}

TEST_WITH(test_totals_need_no_scan, begin, end)
{
    put_many("k/%05u", 30000, 10);
    put_many("k/%05u", 20000, 30);
    store_begin(store);
    store_delete_range(store, TEXT("k/105"), TEXT("k/137"));
    store_end(store);

    uint64_t before = work_done();
    change("k/1", 1, 0);
    assert_false(passes(TXN(PUT("k/1 new", 0))));
    assert_in_range(work_done() - before, 1, 1000 * WORK_KEY_VISIT);
    assert_int_equal(rejection.use.used.keys, 10000 - 3200);
    assert_int_equal(rejection.use.used.bytes, scan_totals("k/1").bytes);

    before = work_done();
    assert_false(prefix_quotas_reject(&quotas, store, TXN(PUT("k/2", 0)), &rejection));
    assert_int_equal(work_done(), before);
}

TEST_WITH(test_the_survey_finds_large_prefixes_among_many, begin, end)
{
    put_many("u/%05u/k", 10000, 0);
    put_many("u/07000/%u", 90, 0);
    put_many("u/09000/%u", 1, 8000);
    change("u/*/", 100, 10000);
    struct prefix_survey survey = prefix_survey_of(&quotas, store);
    assert_true(survey.is_sampled);
    assert_int_equal(survey.count, PREFIX_SURVEY_USES_MAX);
    assert_true(bytes_equal(survey.uses[0].prefix, TEXT("u/07000/")));
    assert_int_equal(survey.uses[0].used.keys, 91);
    assert_true(bytes_equal(survey.uses[1].prefix, TEXT("u/09000/")));
}

TEST_WITH(test_the_dominant_prefix, begin, end)
{
    assert_int_equal(prefix_find_dominant(&quotas, store).prefix.size, 0);
    put_many("r/pods/%u", 300, 10);
    put_many("r/events/%u/e", 10, 1000);
    assert_true(bytes_equal(prefix_find_dominant(&quotas, store).prefix, TEXT("r/events/")));
    change("r/pods/", 1, 0);
    assert_int_equal(prefix_find_dominant(&quotas, store).used.keys, 10);
    change("r/*/", 1, 0);
    assert_int_equal(prefix_find_dominant(&quotas, store).prefix.size, 0);
}

TEST_WITH(test_limits_and_encodings, begin, end)
{
    const char *const invalid[] = {"", "*", "a*/", "a/*", "a/*/b/", "*/*/"};
    for (size_t i = 0; i < ARRAY_COUNT(invalid); i++) {
        struct command command = {COMMAND_PREFIX_QUOTA, .prefix_quota = {TEXT(invalid[i]), {1, 1}}};
        struct entry *entry = command_encode(&command);
        assert_int_equal(command_decode(entry, NULL, &command), ERR_CORRUPT_FILE);
        entry_unref(entry);
    }
    assert_false(
        prefix_quota_is_valid(&(struct prefix_quota){bytes_of(zeros, PREFIX_QUOTA_PATTERN_BYTES_MAX + 1), {1, 1}}));
    assert_false(prefix_quota_is_valid(&(struct prefix_quota){TEXT("a"), {1, PREFIX_QUOTA_LIMIT_MAX + 1}}));

    for (unsigned i = 0; i < PREFIX_QUOTAS_MAX; i++) {
        char pattern[16];
        snprintf(pattern, sizeof pattern, i % 2 ? "%u/" : "%u/*/", i / 2);
        assert_int_equal(change(pattern, 1, i), ERR_OK);
    }
    assert_int_equal(change("*/", 1, 0), ERR_TOO_MANY_QUOTAS);
    assert_int_equal(change("0/", 1, 1), ERR_OK);
    assert_int_equal(quotas.revision, PREFIX_QUOTAS_MAX); /* the last two changed nothing */

    struct buffer payload = {0};
    prefix_quotas_encode(&quotas, &payload);
    assert_int_equal(prefix_quotas_decode(&quotas, buffer_bytes(&payload)), ERR_CORRUPT_FILE);
    prefix_quotas_free(&quotas);
    assert_int_equal(prefix_quotas_decode(&quotas, bytes_of(payload.data, payload.size - 1)), ERR_CORRUPT_FILE);
    prefix_quotas_free(&quotas);
    assert_int_equal(prefix_quotas_decode(&quotas, buffer_bytes(&payload)), ERR_OK);
    assert_false(passes(TXN(PUT("99/a", 0), PUT("99/b", 0))));
    buffer_free(&payload);
}
