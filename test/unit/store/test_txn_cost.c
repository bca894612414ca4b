/* Limits on the keys that a transaction may visit, and on the size of its response. Transactions above them are
   rejected before they are proposed, or by all members alike when they are applied. */
#include "store/txn_evaluation.h"

#include <stdio.h>

#include "../unit.h"
#include "base/mem.h"

#define TEXT(text) bytes_of_string(text)
#define ZERO bytes_of("\0", 1)
#define GET_ALL(...) ((struct txn_op){.kind = TXN_RANGE, .range = {.key = ZERO, .range_end = ZERO, __VA_ARGS__}})
#define OPS(...) ((struct txn_op[]){__VA_ARGS__})
#define COUNT(array) (sizeof(array) / sizeof(array)[0])
#define DO(...) ((struct txn){.success = OPS(__VA_ARGS__), .success_count = COUNT(OPS(__VA_ARGS__))})

#define MANY_KEYS 1000u

static bool exceeds_limits(const struct store *store, const struct txn *txn)
{
    return txn_estimate_response(store, txn) == TXN_OVER_LIMITS;
}

static struct store *store_of_many_keys(size_t value_bytes)
{
    struct store *store = store_new();
    struct buffer value = {.data = NULL};
    buffer_reserve(&value, value_bytes);
    memset(value.data, 'v', value.size = value_bytes);
    store_begin(store);
    for (unsigned i = 0; i < MANY_KEYS; i++) {
        char key[16];
        snprintf(key, sizeof key, "%04u", i);
        store_put(store, TEXT(key), buffer_bytes(&value), 0, NULL);
    }
    store_end(store);
    buffer_free(&value);
    return store;
}

TEST(key_visits_of_compares_are_limited)
{
    struct store *store = store_of_many_keys(1);
    struct txn_compare all = {
        .key = ZERO, .range_end = ZERO, .target = COMPARE_VERSION, .result = COMPARE_GREATER, .number = 0};
    static struct txn_compare compares[TXN_VISITS_MAX / MANY_KEYS];
    for (size_t i = 0; i < COUNT(compares); i++) compares[i] = all;
    struct txn txn = DO((struct txn_op){.kind = TXN_PUT, .put = {.key = TEXT("k"), .value = TEXT("v")}});
    txn.compares = compares;
    txn.compare_count = COUNT(compares) - 1;
    assert_false(exceeds_limits(store, &txn));
    assert_int_equal(txn_apply(store, &txn, NULL, NULL), ERR_OK);
    txn.compare_count = COUNT(compares);
    assert_true(exceeds_limits(store, &txn));
    assert_int_equal(txn_apply(store, &txn, NULL, NULL), ERR_TOO_LARGE);
    /* Compares after one that doesn't hold aren't evaluated. The compares of a nested transaction count together with
       the others. */
    compares[0].number = 1000;
    assert_int_equal(txn_apply(store, &txn, NULL, NULL), ERR_OK);
    compares[0].number = 0;
    struct txn inner = txn;
    inner.compare_count = txn.compare_count = COUNT(compares) / 2 + 1;
    struct txn outer = DO((struct txn_op){.kind = TXN_NESTED, .nested = inner});
    outer.compares = compares;
    outer.compare_count = txn.compare_count;
    assert_true(exceeds_limits(store, &outer));
    assert_int_equal(txn_apply(store, &outer, NULL, NULL), ERR_TOO_LARGE);
    assert_int_equal(store_current_revision(store), 3);
    store_free(store);
}

/* A long operand is compared with many values, which may be just as long. All members count the same cost, which
   depends on the stored data and not on the actual comparisons. */
TEST(long_values_count_for_more)
{
    struct store *store = store_of_many_keys(10000);
    static uint8_t operand[TXN_BYTES_PER_VISIT * 100];
    memset(operand, 'w', sizeof operand);
    struct txn_compare compares[3];
    for (size_t i = 0; i < COUNT(compares); i++) {
        compares[i] = (struct txn_compare){.key = ZERO,
                                           .range_end = ZERO,
                                           .target = COMPARE_VALUE,
                                           .result = COMPARE_LESS,
                                           .value = bytes_of(operand, sizeof operand)};
    }
    struct txn txn = DO((struct txn_op){.kind = TXN_PUT, .put = {.key = TEXT("k"), .value = TEXT("v")}});
    txn.compares = compares;
    txn.compare_count = 1;
    assert_true(txn_compare_visits(store, &compares[0]) > MANY_KEYS * 100);
    assert_int_equal(txn_apply(store, &txn, NULL, NULL), ERR_OK);
    txn.compare_count = 2;
    assert_true(exceeds_limits(store, &txn));
    assert_int_equal(txn_apply(store, &txn, NULL, NULL), ERR_TOO_LARGE);
    compares[0].value.size = compares[1].value.size = 1;
    assert_int_equal(txn_apply(store, &txn, NULL, NULL), ERR_OK);
    store_free(store);
}

/* Ranges that are sorted by long and similar values. Such ranges are rejected before they are proposed, and never read
   more than they may. */
TEST(sorted_values_count_for_what_is_compared)
{
    struct store *store = store_of_many_keys(10000);
    struct txn_op op = GET_ALL(.target = RANGE_BY_VALUE, .order = RANGE_ASCENDING, .limit = 1, .keys_only = true);
    struct txn txn = {.success = &op, .success_count = 1};
    assert_false(exceeds_limits(store, &txn)); /* one comparison for each key */
    op.range.limit = MANY_KEYS / 2;
    uint64_t begun = work_done();
    assert_true(exceeds_limits(store, &txn));
    assert_true(work_done() - begun < 2 * TXN_WORK_MAX);
    struct arena arena = {.chunks = NULL};
    struct txn_response response;
    begun = work_done();
    assert_int_equal(txn_read(store, &txn, &arena, &response), ERR_OK);
    assert_true(response.too_large);
    assert_true(work_done() - begun < 2 * TXN_WORK_MAX);
    op.range.target = RANGE_BY_VERSION;
    assert_false(exceeds_limits(store, &txn));
    arena_free(&arena);
    store_free(store);
}

/* Otherwise the writes would be applied, and only the response would fail. */
TEST(a_range_at_an_old_revision_is_admitted_only_if_its_passes_fit)
{
    struct store *store = store_new();
    for (int revision = 2; revision <= 3; revision++) {
        store_begin(store);
        for (int i = 0; i < (revision == 2 ? 150000 : 9000); i++) {
            char key[16];
            snprintf(key, sizeof key, "%d/%06d", revision, i);
            store_put(store, TEXT(key), TEXT(""), 0, NULL);
        }
        store_end(store);
    }
    struct txn_op op = GET_ALL(.revision = 2, .limit = 10, .keys_only = true, .mod_min = 3);
    struct txn txn = {.success = &op, .success_count = 1};
    assert_true(exceeds_limits(store, &txn));

    op.range.mod_min = 0;
    assert_false(exceeds_limits(store, &txn));
    struct arena arena = {.chunks = NULL};
    struct txn_response response;
    assert_int_equal(txn_read(store, &txn, &arena, &response), ERR_OK);
    assert_false(response.too_large);
    arena_free(&arena);
    store_free(store);
}

TEST(response_size_is_limited)
{
    struct store *store = store_of_many_keys(10000); /* 10 MB */
    struct txn once = DO(GET_ALL()), twice = DO(GET_ALL(), GET_ALL());
    struct txn either = {.success = once.success, .success_count = 1, .failure = once.success, .failure_count = 1};
    assert_false(exceeds_limits(store, &once));
    assert_true(exceeds_limits(store, &twice));
    assert_false(exceeds_limits(store, &either));
    struct txn keys = DO(GET_ALL(.keys_only = true), GET_ALL(.keys_only = true), GET_ALL(.limit = 5));
    assert_false(exceeds_limits(store, &keys));

    /* The cost depends on the requested revision. */
    store_begin(store);
    store_delete_range(store, TEXT(""), TEXT(""));
    store_end(store);
    assert_false(exceeds_limits(store, &twice));
    struct txn past = DO(GET_ALL(.revision = 2), GET_ALL(.revision = 2));
    assert_true(exceeds_limits(store, &past));
    store_free(store);
}

/* Ranges find the keys that the same transaction puts. Such a key doesn't exist before, but the response has its full
   size. */
TEST(put_keys_count_toward_the_response)
{
    struct store *store = store_new();
    struct buffer value = {.data = NULL};
    buffer_reserve(&value, 1000000);
    memset(value.data, 'v', value.size = 1000000);
    struct txn_op ops[21];
    ops[0] = (struct txn_op){.kind = TXN_PUT, .put = {.key = TEXT("k"), .value = buffer_bytes(&value)}};
    for (size_t i = 1; i < COUNT(ops); i++) ops[i] = (struct txn_op){.kind = TXN_RANGE, .range = {.key = TEXT("k")}};
    struct txn txn = {.success = ops, .success_count = COUNT(ops)};
    assert_true(exceeds_limits(store, &txn));
    txn.success_count = 17; /* 16 MB are a little less than 16 MiB */
    assert_false(exceeds_limits(store, &txn));
    txn.success_count = COUNT(ops);
    for (size_t i = 1; i < COUNT(ops); i++) ops[i] = GET_ALL(.limit = 0);
    assert_true(exceeds_limits(store, &txn));
    /* A nested transaction, and then ranges in the other branch or over other keys. */
    struct txn outer =
        DO(ops[0], (struct txn_op){.kind = TXN_NESTED, .nested = {.failure = ops + 1, .failure_count = 20}});
    assert_true(exceeds_limits(store, &outer));
    for (size_t i = 1; i < COUNT(ops); i++) ops[i].range = (struct range_request){.key = TEXT("l"), .range_end = ZERO};
    assert_false(exceeds_limits(store, &txn));
    for (size_t i = 1; i < COUNT(ops); i++)
        ops[i].range = (struct range_request){.key = TEXT("a"), .range_end = TEXT("k")};
    assert_false(exceeds_limits(store, &txn));
    for (size_t i = 1; i < COUNT(ops); i++) ops[i] = GET_ALL(.keys_only = true);
    assert_false(exceeds_limits(store, &txn));
    for (size_t i = 1; i < COUNT(ops); i++) ops[i] = GET_ALL(.count_only = true);
    assert_false(exceeds_limits(store, &txn));
    buffer_free(&value);
    store_free(store);
}

/* Other clients may have added keys between the check and the apply. The transaction is applied on all members, but its
   response is dropped. */
TEST(an_oversized_response_is_dropped)
{
    struct store *store = store_of_many_keys(10000), *other = store_of_many_keys(10000);
    struct txn txn = DO(
        GET_ALL(), (struct txn_op){.kind = TXN_PUT, .put = {.key = TEXT("k"), .value = TEXT("v")}}, GET_ALL(),
        GET_ALL(),
        (struct txn_op){.kind = TXN_DELETE,
                        .delete = {.key = TEXT("0"), .range_end = TEXT("00"), .want_previous = true}},
        (struct txn_op){.kind = TXN_DELETE, .delete = {.key = TEXT("01"), .range_end = ZERO, .want_previous = true}});
    struct arena arena = {.chunks = NULL};
    struct txn_response response;
    assert_int_equal(txn_apply(store, &txn, &arena, &response), ERR_OK);
    assert_true(response.too_large);
    assert_int_equal(response.responses[0].record_count, MANY_KEYS);
    assert_int_equal(response.responses[2].record_count, 0);
    assert_int_equal(response.responses[5].record_count, 0);
    assert_int_equal(txn_apply(other, &txn, NULL, NULL), ERR_OK);
    assert_int_equal(store_key_count(store), 100);
    assert_int_equal(store_key_count(other), 100);
    assert_int_equal(store_current_revision(store), store_current_revision(other));
    arena_reset(&arena);
    struct txn small = DO(GET_ALL());
    assert_int_equal(txn_read(store, &small, &arena, &response), ERR_OK);
    assert_false(response.too_large);
    arena_free(&arena);
    store_free(store);
    store_free(other);
}

TEST(a_kept_value_counts_and_is_copied_as_stored)
{
    enum { VALUE_BYTES = 50000 };
    struct store *store = store_of_many_keys(VALUE_BYTES);
    struct txn_op keep = {.kind = TXN_PUT, .put = {.key = TEXT("0007"), .keep_value = true}};
    struct txn txn = DO((struct txn_op){.kind = TXN_NESTED, .nested = {.failure = &keep, .failure_count = 1}});
    assert_int_equal(txn_stored_bytes(store, &txn), VALUE_BYTES);
    assert_true(txn_visits(store, &txn) > VALUE_BYTES / TXN_BYTES_PER_VISIT);

    store_set_compression(store, false); /* so only a copy of the stored form can be compressed */
    assert_int_equal(txn_apply_put(store, &keep.put, NULL, NULL), ERR_OK);
    const struct store_record *copy;
    assert_int_equal(store_get(store, TEXT("0007"), 0, &copy), ERR_OK);
    assert_int_equal(store_record_version(copy), 2);
    assert_non_null(store_record_base(copy));
    assert_ptr_equal(store_record_base(copy), store_record_base(store_record_previous(copy)));
    assert_int_equal(store_record_compare_values(copy, store_record_previous(copy)), 0);
    store_free(store);
}

TEST(long_keys_count_in_compares)
{
    static uint8_t key[60000];
    memset(key, 'k', sizeof key);
    struct store *store = store_of_many_keys(1);
    store_begin(store);
    for (key[sizeof key - 1] = 0; key[sizeof key - 1] < 100; key[sizeof key - 1]++)
        store_put(store, bytes_of(key, sizeof key), TEXT(""), 0, NULL);
    store_end(store);

    struct txn_compare compare = {.key = TEXT("k"), .range_end = bytes_of(key, sizeof key)};
    struct txn txn = {.compares = &compare, .compare_count = 1};
    assert_true(txn_stored_bytes(store, &txn) > 1000000);
    compare.range_end = TEXT("l");
    assert_true(txn_stored_bytes(store, &txn) < 1000);
    store_free(store);
}

/* Returns a store with two values of this size, which differ in their first byte, and then have only zeros. */
static struct store *store_of_two_runs(size_t value_bytes)
{
    struct store *store = store_new();
    uint8_t *value = mem_alloc_zero(value_bytes);
    store_begin(store);
    store_put(store, TEXT("a"), bytes_of(value, value_bytes), 0, NULL);
    value[0] = 1;
    store_put(store, TEXT("b"), bytes_of(value, value_bytes), 0, NULL);
    store_end(store);
    mem_free(value);
    return store;
}

TEST(a_large_value_counts_even_if_it_is_compared_with_a_short_one)
{
    enum { VALUE_BYTES = 1500000, LENGTH_BYTES = VALUE_BYTES / 255 };
    struct store *store = store_of_two_runs(VALUE_BYTES);
    struct txn_compare compare = {.target = COMPARE_VALUE, .key = TEXT("a"), .value = TEXT("short")};
    struct txn txn = {.compares = &compare, .compare_count = 1};
    assert_true(txn_visits(store, &txn) * WORK_KEY_VISIT >= LENGTH_BYTES);
    assert_in_range(txn_stored_bytes(store, &txn), LENGTH_BYTES * WORK_BYTES_PER_UNIT, VALUE_BYTES / 30);
    assert_int_equal(txn_compare_visits(store, &compare), 1); /* the formula that all releases share */

    compare.range_end = bytes_of("\0", 1);
    assert_in_range(txn_stored_bytes(store, &txn), 2 * LENGTH_BYTES * WORK_BYTES_PER_UNIT, 2 * VALUE_BYTES / 30);
    compare.target = COMPARE_MOD;
    assert_int_equal(txn_stored_bytes(store, &txn), 0);

    const struct store_record *a, *b;
    assert_int_equal(store_get(store, TEXT("a"), 0, &a), ERR_OK);
    assert_int_equal(store_get(store, TEXT("b"), 0, &b), ERR_OK);
    uint64_t begun = work_done();
    assert_true(store_record_compare_values(a, b) < 0); /* as in a sort by value */
    assert_true(work_done() - begun >= 2 * LENGTH_BYTES);
    store_free(store);
}
