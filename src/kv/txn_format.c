#include "kv/txn_format.h"

#include "base/check.h"
#include "store/store.h"

#define TXN_HEADER_BYTES 6u
#define COMPARE_HEADER_BYTES 22u
#define COMPARE_KEY_BYTES_OFFSET 10u
#define RANGE_HEADER_BYTES 60u
#define PUT_HEADER_BYTES 18u
#define DELETE_HEADER_BYTES 10u

#define FLAG_KEYS_ONLY 1u
#define FLAG_COUNT_ONLY 2u
#define FLAG_WANT_PREVIOUS 1u
#define FLAG_KEEP_VALUE 2u
#define FLAG_KEEP_LEASE 4u

/* ---- size ---- */

static size_t txn_op_bytes(const struct txn_op *op)
{
    switch (op->kind) {
    case TXN_RANGE:
        return RANGE_HEADER_BYTES + op->range.key.size + op->range.range_end.size;
    case TXN_PUT:
        return PUT_HEADER_BYTES + op->put.key.size + op->put.value.size;
    case TXN_DELETE:
        return DELETE_HEADER_BYTES + op->delete.key.size + op->delete.range_end.size;
    case TXN_NESTED:
        return 1 + txn_format_bytes(&op->nested);
    }
    CHECK(false);
}

size_t txn_format_bytes(const struct txn *txn)
{
    size_t size = TXN_HEADER_BYTES;
    for (uint32_t i = 0; i < txn->compare_count; i++) {
        const struct txn_compare *compare = &txn->compares[i];
        size += COMPARE_HEADER_BYTES + compare->key.size + compare->range_end.size + compare->value.size;
    }
    for (uint32_t i = 0; i < txn->success_count; i++) size += txn_op_bytes(&txn->success[i]);
    for (uint32_t i = 0; i < txn->failure_count; i++) size += txn_op_bytes(&txn->failure[i]);
    return size;
}

/* ---- encoding ---- */

static uint8_t *txn_put_u8(uint8_t *at, unsigned value)
{
    *at = (uint8_t)value;
    return at + 1;
}

static uint8_t *txn_put_u16(uint8_t *at, uint32_t value)
{
    CHECK(value <= UINT16_MAX);
    put_u16(at, (uint16_t)value);
    return at + 2;
}

static uint8_t *txn_put_size(uint8_t *at, size_t value)
{
    CHECK(value <= UINT32_MAX);
    put_u32(at, (uint32_t)value);
    return at + 4;
}

static uint8_t *txn_put_i64(uint8_t *at, int64_t value)
{
    put_u64(at, (uint64_t)value);
    return at + 8;
}

static uint8_t *txn_put_bytes(uint8_t *at, struct bytes bytes)
{
    if (bytes.size > 0) memcpy(at, bytes.data, bytes.size);
    return at + bytes.size;
}

static uint8_t *txn_encode_nested(const struct txn *txn, uint8_t *at);

static uint8_t *txn_encode_compare(const struct txn_compare *compare, uint8_t *at)
{
    at = txn_put_u8(at, compare->result);
    at = txn_put_u8(at, compare->target);
    at = txn_put_i64(at, compare->number);
    at = txn_put_size(at, compare->key.size);
    at = txn_put_size(at, compare->range_end.size);
    at = txn_put_size(at, compare->value.size);
    at = txn_put_bytes(at, compare->key);
    at = txn_put_bytes(at, compare->range_end);
    return txn_put_bytes(at, compare->value);
}

static uint8_t *txn_encode_range(const struct range_request *range, uint8_t *at)
{
    at = txn_put_u8(at, (range->keys_only ? FLAG_KEYS_ONLY : 0) | (range->count_only ? FLAG_COUNT_ONLY : 0));
    at = txn_put_u8(at, range->order);
    at = txn_put_u8(at, range->target);
    at = txn_put_i64(at, range->revision);
    at = txn_put_i64(at, range->limit);
    at = txn_put_i64(at, range->mod_min);
    at = txn_put_i64(at, range->mod_max);
    at = txn_put_i64(at, range->create_min);
    at = txn_put_i64(at, range->create_max);
    at = txn_put_size(at, range->key.size);
    at = txn_put_size(at, range->range_end.size);
    at = txn_put_bytes(at, range->key);
    return txn_put_bytes(at, range->range_end);
}

static uint8_t *txn_encode_put(const struct put_request *put, uint8_t *at)
{
    at = txn_put_u8(at, (put->want_previous ? FLAG_WANT_PREVIOUS : 0) | (put->keep_value ? FLAG_KEEP_VALUE : 0) |
                            (put->keep_lease ? FLAG_KEEP_LEASE : 0));
    at = txn_put_i64(at, (int64_t)put->lease);
    at = txn_put_size(at, put->key.size);
    at = txn_put_size(at, put->value.size);
    at = txn_put_bytes(at, put->key);
    return txn_put_bytes(at, put->value);
}

static uint8_t *txn_encode_delete(const struct delete_request *delete, uint8_t *at)
{
    at = txn_put_u8(at, delete->want_previous ? FLAG_WANT_PREVIOUS : 0);
    at = txn_put_size(at, delete->key.size);
    at = txn_put_size(at, delete->range_end.size);
    at = txn_put_bytes(at, delete->key);
    return txn_put_bytes(at, delete->range_end);
}

static uint8_t *txn_encode_op(const struct txn_op *op, uint8_t *at)
{
    at = txn_put_u8(at, op->kind);
    switch (op->kind) {
    case TXN_RANGE:
        return txn_encode_range(&op->range, at);
    case TXN_PUT:
        return txn_encode_put(&op->put, at);
    case TXN_DELETE:
        return txn_encode_delete(&op->delete, at);
    case TXN_NESTED:
        return txn_encode_nested(&op->nested, at);
    }
    CHECK(false);
}

static uint8_t *txn_encode_nested(const struct txn *txn, uint8_t *at)
{
    at = txn_put_u16(at, txn->compare_count);
    at = txn_put_u16(at, txn->success_count);
    at = txn_put_u16(at, txn->failure_count);
    for (uint32_t i = 0; i < txn->compare_count; i++) at = txn_encode_compare(&txn->compares[i], at);
    for (uint32_t i = 0; i < txn->success_count; i++) at = txn_encode_op(&txn->success[i], at);
    for (uint32_t i = 0; i < txn->failure_count; i++) at = txn_encode_op(&txn->failure[i], at);
    return at;
}

void txn_format_encode(const struct txn *txn, uint8_t *out)
{
    uint8_t *end = txn_encode_nested(txn, out);
    CHECK((size_t)(end - out) == txn_format_bytes(txn));
}

/* ---- decoding ---- */

struct txn_decoder {
    struct reader reader;
    struct arena *arena;
    size_t unclaimed_bytes; /* input bytes that no array has claimed yet; each element of an array claims some */
    bool invalid;           /* a value was read, but isn't valid */
};

static unsigned txn_read_u8(struct txn_decoder *decoder, unsigned max)
{
    unsigned value = reader_u8(&decoder->reader);
    if (value > max) decoder->invalid = true;
    return value;
}

static int64_t txn_read_i64(struct txn_decoder *decoder)
{
    return (int64_t)reader_u64(&decoder->reader);
}

static struct bytes txn_read_key(struct txn_decoder *decoder, uint32_t size)
{
    if (size == 0 || size > STORE_KEY_BYTES_MAX) decoder->invalid = true;
    return reader_bytes(&decoder->reader, size);
}

static bool txn_decoder_failed(const struct txn_decoder *decoder)
{
    return decoder->invalid || decoder->reader.failed;
}

/* Allocates an array. Each element takes at least `bytes_each` of the input. The call fails if the input is too short
   for all arrays so far, including those of nested transactions. So a wrong count can't cause a large allocation. */
static void *txn_alloc_array(struct txn_decoder *decoder, uint32_t count, size_t bytes_each, size_t element_bytes)
{
    if (count == 0) return NULL;
    if (count > decoder->unclaimed_bytes / bytes_each) {
        decoder->invalid = true;
        return NULL;
    }
    decoder->unclaimed_bytes -= count * bytes_each;
    return arena_alloc(decoder->arena, count * element_bytes);
}

static void txn_decode_compare(struct txn_decoder *decoder, struct txn_compare *out)
{
    struct reader *reader = &decoder->reader;
    *out = (struct txn_compare){.result = (enum compare_result)txn_read_u8(decoder, COMPARE_NOT_EQUAL)};
    out->target = (enum compare_target)txn_read_u8(decoder, COMPARE_LEASE);
    out->number = txn_read_i64(decoder);
    uint32_t key_bytes = reader_u32(reader), end_bytes = reader_u32(reader), value_bytes = reader_u32(reader);
    out->key = txn_read_key(decoder, key_bytes);
    out->range_end = reader_bytes(reader, end_bytes);
    out->value = reader_bytes(reader, value_bytes);
}

static void txn_decode_range(struct txn_decoder *decoder, struct range_request *out)
{
    struct reader *reader = &decoder->reader;
    unsigned flags = txn_read_u8(decoder, FLAG_KEYS_ONLY | FLAG_COUNT_ONLY);
    *out = (struct range_request){.keys_only = flags & FLAG_KEYS_ONLY, .count_only = flags & FLAG_COUNT_ONLY};
    out->order = (enum range_order)txn_read_u8(decoder, RANGE_DESCENDING);
    out->target = (enum range_target)txn_read_u8(decoder, RANGE_BY_VALUE);
    out->revision = txn_read_i64(decoder);
    out->limit = txn_read_i64(decoder);
    out->mod_min = txn_read_i64(decoder);
    out->mod_max = txn_read_i64(decoder);
    out->create_min = txn_read_i64(decoder);
    out->create_max = txn_read_i64(decoder);
    uint32_t key_bytes = reader_u32(reader), end_bytes = reader_u32(reader);
    out->key = txn_read_key(decoder, key_bytes);
    out->range_end = reader_bytes(reader, end_bytes);
}

static void txn_decode_put(struct txn_decoder *decoder, struct put_request *out)
{
    struct reader *reader = &decoder->reader;
    unsigned flags = txn_read_u8(decoder, FLAG_WANT_PREVIOUS | FLAG_KEEP_VALUE | FLAG_KEEP_LEASE);
    *out = (struct put_request){.want_previous = flags & FLAG_WANT_PREVIOUS,
                                .keep_value = flags & FLAG_KEEP_VALUE,
                                .keep_lease = flags & FLAG_KEEP_LEASE};
    out->lease = reader_u64(reader);
    uint32_t key_bytes = reader_u32(reader), value_bytes = reader_u32(reader);
    out->key = txn_read_key(decoder, key_bytes);
    out->value = reader_bytes(reader, value_bytes);
}

static void txn_decode_delete(struct txn_decoder *decoder, struct delete_request *out)
{
    struct reader *reader = &decoder->reader;
    *out = (struct delete_request){.want_previous = txn_read_u8(decoder, FLAG_WANT_PREVIOUS) != 0};
    uint32_t key_bytes = reader_u32(reader), end_bytes = reader_u32(reader);
    out->key = txn_read_key(decoder, key_bytes);
    out->range_end = reader_bytes(reader, end_bytes);
}

static void txn_decode_nested(struct txn_decoder *decoder, unsigned depth, struct txn *out);

static void txn_decode_op(struct txn_decoder *decoder, unsigned depth, struct txn_op *out)
{
    out->kind = (enum txn_op_kind)txn_read_u8(decoder, TXN_NESTED);
    switch (out->kind) {
    case TXN_RANGE:
        txn_decode_range(decoder, &out->range);
        return;
    case TXN_PUT:
        txn_decode_put(decoder, &out->put);
        return;
    case TXN_DELETE:
        txn_decode_delete(decoder, &out->delete);
        return;
    case TXN_NESTED:
        txn_decode_nested(decoder, depth + 1, &out->nested);
        return;
    }
    decoder->invalid = true;
}

static void txn_decode_nested(struct txn_decoder *decoder, unsigned depth, struct txn *out)
{
    struct reader *reader = &decoder->reader;
    *out = (struct txn){0};
    if (depth > TXN_DEPTH_MAX) decoder->invalid = true;
    if (txn_decoder_failed(decoder)) return;
    uint32_t compares = reader_u16(reader), success = reader_u16(reader), failure = reader_u16(reader);
    out->compares = txn_alloc_array(decoder, compares, COMPARE_HEADER_BYTES, sizeof out->compares[0]);
    for (; out->compare_count < compares && !txn_decoder_failed(decoder); out->compare_count++) {
        txn_decode_compare(decoder, &out->compares[out->compare_count]);
    }
    out->success = txn_alloc_array(decoder, success, 1 + TXN_HEADER_BYTES, sizeof out->success[0]);
    for (; out->success_count < success && !txn_decoder_failed(decoder); out->success_count++) {
        txn_decode_op(decoder, depth, &out->success[out->success_count]);
    }
    out->failure = txn_alloc_array(decoder, failure, 1 + TXN_HEADER_BYTES, sizeof out->failure[0]);
    for (; out->failure_count < failure && !txn_decoder_failed(decoder); out->failure_count++) {
        txn_decode_op(decoder, depth, &out->failure[out->failure_count]);
    }
}

enum error txn_format_decode(struct bytes bytes, struct arena *arena, struct txn *out)
{
    struct txn_decoder decoder = {.reader = reader_of(bytes), .arena = arena, .unclaimed_bytes = bytes.size};
    txn_decode_nested(&decoder, 1, out);
    return txn_decoder_failed(&decoder) || reader_left(&decoder.reader) > 0 ? ERR_CORRUPT_FILE : ERR_OK;
}

struct bytes txn_format_first_key(struct bytes bytes)
{
    struct bytes none = {0};
    if (bytes.size < TXN_HEADER_BYTES + COMPARE_HEADER_BYTES || get_u16(bytes.data) == 0) return none;
    uint32_t key_bytes = get_u32(bytes.data + TXN_HEADER_BYTES + COMPARE_KEY_BYTES_OFFSET);
    size_t rest = bytes.size - TXN_HEADER_BYTES - COMPARE_HEADER_BYTES;
    return key_bytes <= rest ? bytes_of(bytes.data + TXN_HEADER_BYTES + COMPARE_HEADER_BYTES, key_bytes) : none;
}
