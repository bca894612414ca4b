/*
 * Transactions as bytes: decoding returns what was encoded. Any other input is rejected, or encodes to exactly the same
 * bytes.
 */
#include "kv/command.h"

#include "../txn_maker.h"
#include "../unit.h"
#include "base/mem.h"
#include "store/store.h"

/* From the table in command.h. */
#define TXN_HEADER_BYTES 6u
#define COMPARE_HEADER_BYTES 22u

static struct buffer encoded(const struct txn *txn)
{
    struct buffer out = {.data = NULL};
    size_t size = txn_format_bytes(txn);
    buffer_reserve(&out, size);
    txn_format_encode(txn, out.data);
    out.size = size;
    return out;
}

/* Decodes a copy of exactly this size, so that the sanitizer notices a read past its end. */
static enum error decode(struct bytes bytes, struct arena *arena, struct txn *out)
{
    uint8_t *copy = arena_alloc(arena, bytes.size);
    if (bytes.size > 0) memcpy(copy, bytes.data, bytes.size);
    return txn_format_decode(bytes_of(copy, bytes.size), arena, out);
}

static bool is_rejected(struct bytes bytes)
{
    struct arena arena = {.chunks = NULL};
    struct txn txn;
    enum error error = decode(bytes, &arena, &txn);
    assert_true(error == ERR_OK || error == ERR_CORRUPT_FILE);
    arena_free(&arena);
    return error == ERR_CORRUPT_FILE;
}

/* ---- equality ---- */

static void assert_same_bytes(struct bytes a, struct bytes b)
{
    assert_true(bytes_equal(a, b));
}

static void assert_same_compare(const struct txn_compare *a, const struct txn_compare *b)
{
    assert_int_equal(a->result, b->result);
    assert_int_equal(a->target, b->target);
    assert_true(a->number == b->number);
    assert_same_bytes(a->key, b->key);
    assert_same_bytes(a->range_end, b->range_end);
    assert_same_bytes(a->value, b->value);
}

static void assert_same_range(const struct range_request *a, const struct range_request *b)
{
    assert_same_bytes(a->key, b->key);
    assert_same_bytes(a->range_end, b->range_end);
    assert_true(a->revision == b->revision && a->limit == b->limit);
    assert_true(a->order == b->order && a->target == b->target);
    assert_true(a->keys_only == b->keys_only && a->count_only == b->count_only);
    assert_true(a->mod_min == b->mod_min && a->mod_max == b->mod_max);
    assert_true(a->create_min == b->create_min && a->create_max == b->create_max);
}

static void assert_same_put(const struct put_request *a, const struct put_request *b)
{
    assert_same_bytes(a->key, b->key);
    assert_same_bytes(a->value, b->value);
    assert_true(a->lease == b->lease && a->want_previous == b->want_previous);
    assert_true(a->keep_value == b->keep_value && a->keep_lease == b->keep_lease);
}

static void assert_same_txn(const struct txn *a, const struct txn *b);

static void assert_same_op(const struct txn_op *a, const struct txn_op *b)
{
    assert_int_equal(a->kind, b->kind);
    switch (a->kind) {
    case TXN_RANGE:
        assert_same_range(&a->range, &b->range);
        break;
    case TXN_PUT:
        assert_same_put(&a->put, &b->put);
        break;
    case TXN_DELETE:
        assert_same_bytes(a->delete.key, b->delete.key);
        assert_same_bytes(a->delete.range_end, b->delete.range_end);
        assert_true(a->delete.want_previous == b->delete.want_previous);
        break;
    case TXN_NESTED:
        assert_same_txn(&a->nested, &b->nested);
        break;
    }
}

static void assert_same_txn(const struct txn *a, const struct txn *b)
{
    assert_int_equal(a->compare_count, b->compare_count);
    assert_int_equal(a->success_count, b->success_count);
    assert_int_equal(a->failure_count, b->failure_count);
    for (uint32_t i = 0; i < a->compare_count; i++) assert_same_compare(&a->compares[i], &b->compares[i]);
    for (uint32_t i = 0; i < a->success_count; i++) assert_same_op(&a->success[i], &b->success[i]);
    for (uint32_t i = 0; i < a->failure_count; i++) assert_same_op(&a->failure[i], &b->failure[i]);
}

/* ---- round trips ---- */

static const struct bytes keys[] = {
    {(const uint8_t *)"a", 1}, {(const uint8_t *)"\0", 1}, {(const uint8_t *)"ab", 2}, {(const uint8_t *)"a\0b", 3}};

static struct txn_maker maker_of(struct random *random, struct arena *arena)
{
    return (struct txn_maker){.random = random,
                              .arena = arena,
                              .keys = keys,
                              .key_count = ARRAY_COUNT(keys),
                              .revision_max = 1000,
                              .lease_max = UINT64_MAX,
                              .list_max = 4,
                              .depth_max = 3,
                              .wild = true};
}

TEST(random_transactions_come_back)
{
    struct random random;
    struct arena arena = {.chunks = NULL};
    random_seed(&random, 1);
    for (unsigned i = 0; i < 3000; i++) {
        arena_reset(&arena);
        struct txn_maker maker = maker_of(&random, &arena);
        maker.list_max = i % 100 == 0 ? 200 : 4;
        maker.depth_max = i % 100 == 0 ? 1 : 1 + i % 6;
        struct txn txn = txn_maker_txn(&maker), back;
        struct buffer bytes = encoded(&txn);
        assert_int_equal(decode(buffer_bytes(&bytes), &arena, &back), ERR_OK);
        assert_same_txn(&txn, &back);
        struct buffer again = encoded(&back);
        assert_true(bytes_equal(buffer_bytes(&bytes), buffer_bytes(&again)));
        buffer_free(&bytes);
        buffer_free(&again);
    }
    arena_free(&arena);
}

/* Old logs contain this layout, so the test repeats it in full. */
TEST(the_layout_is_the_one_of_the_header)
{
    struct txn_compare compare = {.result = COMPARE_LESS,
                                  .target = COMPARE_VALUE,
                                  .key = bytes_of_string("k"),
                                  .range_end = bytes_of_string("l"),
                                  .number = 0x0102,
                                  .value = bytes_of_string("v")};
    struct txn_op put = {.kind = TXN_PUT,
                         .put = {.key = bytes_of_string("p"),
                                 .value = bytes_of_string("q"),
                                 .lease = 0x0304,
                                 .want_previous = true,
                                 .keep_lease = true}};
    struct txn_op failure[] = {
        {.kind = TXN_RANGE,
         .range = {.key = bytes_of_string("r"),
                   .range_end = bytes_of("\0", 1),
                   .revision = 1,
                   .limit = 2,
                   .order = RANGE_DESCENDING,
                   .target = RANGE_BY_MOD,
                   .keys_only = true,
                   .mod_min = 3,
                   .mod_max = 4,
                   .create_min = 5,
                   .create_max = -1}},
        {.kind = TXN_DELETE, .delete = {.key = bytes_of_string("d"), .want_previous = true}},
        {.kind = TXN_NESTED},
    };
    struct txn txn = {.compares = &compare,
                      .success = &put,
                      .failure = failure,
                      .compare_count = 1,
                      .success_count = 1,
                      .failure_count = 3};
    static const uint8_t
        expected[] =
            {
                1, 0, 1, 0, 3, 0, /* counts */
                2, 3, 2, 1, 0, 0, 0,   0, 0, 0, 1, 0, 0, 0, 1, 0, 0,   0,   1,   0,   0,   0,   'k', 'l', 'v', /* compare */
                2, 5, 4, 3, 0, 0, 0,   0, 0, 0, 1, 0, 0, 0, 1, 0, 0,   0,   'p', 'q',                          /* put */
                1, 1, 2, 3, 1, 0, 0,   0, 0, 0, 0, 0, 2, 0, 0, 0, 0,   0,   0,   0,   3,   0,   0,   0,   0,   0,
                0, 0, /* range */
                4, 0, 0, 0, 0, 0, 0,   0, 5, 0, 0, 0, 0, 0, 0, 0, 255, 255, 255, 255, 255, 255, 255, 255, 1,   0,
                0, 0, 1, 0, 0, 0, 'r', 0, 3, 1, 1, 0, 0, 0, 0, 0, 0,   0,   'd', /* delete */
                4, 0, 0, 0, 0, 0, 0,                                             /* nested */
            };
    struct buffer bytes = encoded(&txn);
    assert_int_equal(bytes.size, sizeof expected);
    assert_memory_equal(bytes.data, expected, sizeof expected);
    buffer_free(&bytes);
}

/* ---- corruption ---- */

TEST(every_truncation_is_rejected_and_every_byte_more)
{
    struct random random;
    struct arena arena = {.chunks = NULL};
    random_seed(&random, 2);
    for (unsigned i = 0; i < 40; i++) {
        arena_reset(&arena);
        struct txn_maker maker = maker_of(&random, &arena);
        struct txn txn = txn_maker_txn(&maker);
        struct buffer bytes = encoded(&txn);
        for (size_t size = 0; size < bytes.size; size++) assert_true(is_rejected(bytes_of(bytes.data, size)));
        assert_false(is_rejected(buffer_bytes(&bytes)));
        buffer_append_byte(&bytes, 0);
        assert_true(is_rejected(buffer_bytes(&bytes)));
        buffer_free(&bytes);
    }
    arena_free(&arena);
}

/* Changed bytes are rejected, or encode to the same bytes again. The decoder neither ignores nor invents anything. */
TEST(flipped_bytes_are_rejected_or_round_trip)
{
    struct random random;
    struct arena arena = {.chunks = NULL};
    random_seed(&random, 3);
    unsigned rejected = 0, read = 0;
    for (unsigned i = 0; i < 300; i++) {
        arena_reset(&arena);
        struct txn_maker maker = maker_of(&random, &arena);
        struct txn txn = txn_maker_txn(&maker);
        struct buffer bytes = encoded(&txn);
        for (unsigned flips = 0; flips < 60; flips++) {
            arena_reset(&arena);
            size_t at = random_below(&random, bytes.size);
            uint8_t before = bytes.data[at];
            bytes.data[at] =
                (uint8_t)(random_chance(&random, 500) ? before ^ 1u << random_below(&random, 8) : random_u64(&random));
            struct txn back;
            if (decode(buffer_bytes(&bytes), &arena, &back) == ERR_OK) {
                read++;
                struct buffer again = encoded(&back);
                assert_true(bytes_equal(buffer_bytes(&bytes), buffer_bytes(&again)));
                buffer_free(&again);
            } else {
                rejected++;
            }
            if (random_chance(&random, 800)) bytes.data[at] = before;
        }
        buffer_free(&bytes);
    }
    assert_true(rejected > 1000 && read > 1000);
    arena_free(&arena);
}

/* ---- limits ---- */

static struct buffer encoded_op(const struct txn_op *op)
{
    struct txn txn = {.success = (struct txn_op *)op, .success_count = 1};
    return encoded(&txn);
}

/* Changes one byte of the only operation, which begins with its kind. Returns true if the result is rejected. */
static bool is_rejected_with(const struct txn_op *op, size_t at, uint8_t byte)
{
    struct buffer bytes = encoded_op(op);
    bytes.data[TXN_HEADER_BYTES + at] = byte;
    bool rejected = is_rejected(buffer_bytes(&bytes));
    buffer_free(&bytes);
    return rejected;
}

TEST(numbers_out_of_range_are_rejected)
{
    struct txn_op range = {.kind = TXN_RANGE, .range = {.key = bytes_of_string("k")}};
    struct txn_op put = {.kind = TXN_PUT, .put = {.key = bytes_of_string("k")}};
    struct txn_op delete = {.kind = TXN_DELETE, .delete = {.key = bytes_of_string("k")}};
    for (unsigned byte = 0; byte < 256; byte++) {
        uint8_t b = (uint8_t)byte;
        assert_int_equal(is_rejected_with(&range, 0, b), byte != TXN_RANGE);
        assert_int_equal(is_rejected_with(&range, 1, b), byte > 3); /* flags */
        assert_int_equal(is_rejected_with(&range, 2, b), byte > RANGE_DESCENDING);
        assert_int_equal(is_rejected_with(&range, 3, b), byte > RANGE_BY_VALUE);
        assert_int_equal(is_rejected_with(&put, 1, b), byte > 7);
        assert_int_equal(is_rejected_with(&delete, 1, b), byte > 1);
        struct txn_compare compare = {.key = bytes_of_string("k")};
        struct txn txn = {.compares = &compare, .compare_count = 1};
        struct buffer bytes = encoded(&txn);
        bytes.data[TXN_HEADER_BYTES] = b;
        assert_int_equal(is_rejected(buffer_bytes(&bytes)), byte > COMPARE_NOT_EQUAL);
        bytes.data[TXN_HEADER_BYTES] = 0;
        bytes.data[TXN_HEADER_BYTES + 1] = b;
        assert_int_equal(is_rejected(buffer_bytes(&bytes)), byte > COMPARE_LEASE);
        buffer_free(&bytes);
    }
}

TEST(keys_have_a_length)
{
    static const uint8_t zeros[STORE_KEY_BYTES_MAX + 1];
    static const size_t sizes[] = {0, 1, STORE_KEY_BYTES_MAX, STORE_KEY_BYTES_MAX + 1};
    for (size_t i = 0; i < ARRAY_COUNT(sizes); i++) {
        struct bytes key = bytes_of(zeros, sizes[i]);
        bool bad = sizes[i] == 0 || sizes[i] > STORE_KEY_BYTES_MAX;
        struct txn_op ops[] = {{.kind = TXN_RANGE, .range = {.key = key}},
                               {.kind = TXN_PUT, .put = {.key = key}},
                               {.kind = TXN_DELETE, .delete = {.key = key}}};
        for (size_t op = 0; op < ARRAY_COUNT(ops); op++) {
            struct buffer bytes = encoded_op(&ops[op]);
            assert_int_equal(is_rejected(buffer_bytes(&bytes)), bad);
            buffer_free(&bytes);
        }
        struct txn_compare compare = {.key = key};
        struct txn txn = {.compares = &compare, .compare_count = 1};
        struct buffer bytes = encoded(&txn);
        assert_int_equal(is_rejected(buffer_bytes(&bytes)), bad);
        buffer_free(&bytes);
    }
}

/* Returns nested transactions, alternately in the success and the failure branch. The innermost one is empty. */
static struct txn nested(unsigned depth, struct arena *arena)
{
    struct txn txn = {.compares = NULL};
    while (--depth > 0) {
        struct txn_op *op = arena_alloc(arena, sizeof *op);
        *op = (struct txn_op){.kind = TXN_NESTED, .nested = txn};
        txn = (struct txn){.success = depth % 2 == 0 ? op : NULL,
                           .failure = depth % 2 == 1 ? op : NULL,
                           .success_count = depth % 2 == 0,
                           .failure_count = depth % 2 == 1};
    }
    return txn;
}

TEST(nesting_has_a_depth)
{
    struct arena arena = {.chunks = NULL};
    for (unsigned depth = 1; depth <= TXN_DEPTH_MAX; depth++) {
        struct txn txn = nested(depth, &arena), back;
        struct buffer bytes = encoded(&txn);
        assert_int_equal(decode(buffer_bytes(&bytes), &arena, &back), ERR_OK);
        assert_same_txn(&txn, &back);
        buffer_free(&bytes);
    }
    /* Up to the depth that fits into a request of 1.5 MiB, which would overflow any stack. */
    for (unsigned depth = TXN_DEPTH_MAX + 1; depth < 200000; depth *= 3) {
        struct buffer bytes = {.data = NULL};
        for (unsigned i = 1; i < depth; i++) buffer_append(&bytes, "\0\0\1\0\0\0\4", 7);
        buffer_append(&bytes, "\0\0\0\0\0\0", 6);
        assert_true(is_rejected(buffer_bytes(&bytes)));
        buffer_free(&bytes);
    }
    arena_free(&arena);
}

/* Without a check, counts that are too large for the input would allocate large arrays at every level of nesting. */
TEST(counts_claim_no_more_memory_than_the_input_justifies)
{
    for (unsigned kind = 0; kind < 3; kind++) {
        struct buffer bytes = {.data = NULL};
        for (unsigned i = 0; i < TXN_DEPTH_MAX; i++) {
            uint8_t counts[TXN_HEADER_BYTES] = {0};
            if (kind == 1) put_u16(counts, UINT16_MAX);
            put_u16(counts + (kind == 2 ? 4 : 2), UINT16_MAX);
            buffer_append(&bytes, counts, sizeof counts);
            buffer_append_byte(&bytes, TXN_NESTED);
        }
        while (bytes.size < 1536u * 1024) buffer_append(&bytes, "\0\0\0\0\0\0\4", 7);
        struct arena arena = {.chunks = NULL};
        struct txn txn;
        assert_int_equal(txn_format_decode(buffer_bytes(&bytes), &arena, &txn), ERR_CORRUPT_FILE);
        assert_true(arena.used_bytes < 30 * bytes.size);
        arena_free(&arena);
        buffer_free(&bytes);
    }
    /* The maximum count is accepted if the input has enough bytes. */
    struct txn_compare *compares = mem_alloc(UINT16_MAX * sizeof compares[0]);
    for (uint32_t i = 0; i < UINT16_MAX; i++) compares[i] = (struct txn_compare){.key = bytes_of_string("k")};
    struct txn txn = {.compares = compares, .compare_count = UINT16_MAX};
    struct buffer bytes = encoded(&txn);
    assert_int_equal(bytes.size, TXN_HEADER_BYTES + UINT16_MAX * (COMPARE_HEADER_BYTES + 1));
    assert_false(is_rejected(buffer_bytes(&bytes)));
    buffer_free(&bytes);
    mem_free(compares);
}
