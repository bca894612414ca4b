#include "api/etcd/request.h"

#include <stddef.h>

#include "api/etcd/txn_keys.h"
#include "base/protobuf_wire.h"
#include "base/work.h"

/* ---- validating requests ---- */

/* Rejects keys that the log format doesn't allow, because every member must be able to decode every entry. */
static enum etcd_error validate_key(struct bytes key)
{
    if (key.size == 0) return ETCD_ERROR_EMPTY_KEY;
    return key.size <= STORE_KEY_BYTES_MAX ? ETCD_ERROR_NONE : ETCD_ERROR_REQUEST_TOO_LARGE;
}

static enum etcd_error validate_range(const struct range_request *range)
{
    if (range->key.size == 0) return ETCD_ERROR_EMPTY_KEY;
    bool is_known = (unsigned)range->order <= RANGE_DESCENDING && (unsigned)range->target <= RANGE_BY_VALUE;
    return is_known ? ETCD_ERROR_NONE : ETCD_ERROR_INVALID_SORT_OPTION;
}

static enum etcd_error validate_put(const struct put_request *put)
{
    enum etcd_error error = validate_key(put->key);
    if (error != ETCD_ERROR_NONE) return error;
    if (put->keep_value && put->value.size != 0) return ETCD_ERROR_VALUE_PROVIDED;
    return put->keep_lease && put->lease != 0 ? ETCD_ERROR_LEASE_PROVIDED : ETCD_ERROR_NONE;
}

static enum etcd_error validate_txn(const struct txn *txn, size_t ops_max, uint32_t depth);

/* `ops_max` is for a nested transaction. */
static enum etcd_error validate_op(const struct txn_op *op, size_t ops_max, uint32_t depth)
{
    enum etcd_error error;
    switch (op->kind) {
    case TXN_RANGE:
        error = validate_range(&op->range);
        return error != ETCD_ERROR_NONE ? error : validate_key(op->range.key);
    case TXN_PUT:
        return validate_put(&op->put);
    case TXN_DELETE:
        return validate_key(op->delete.key);
    case TXN_NESTED:
        /* Each level uses up one operation, so the depth limit only matters if --max-txn-ops is above etcd's
           default. */
        return depth + 1 < TXN_DEPTH_MAX ? validate_txn(&op->nested, ops_max, depth + 1) : ETCD_ERROR_TOO_MANY_OPS;
    default:
        return ETCD_ERROR_KEY_NOT_FOUND;
    }
}

/* A nested transaction's limit is its parent's limit minus the length of the parent's longest list. Errors are checked
   in etcd's order, so that a request with several errors gets the same one as from etcd. */
static enum etcd_error validate_txn(const struct txn *txn, size_t ops_max, uint32_t depth)
{
    size_t largest = txn->compare_count;
    if (txn->success_count > largest) largest = txn->success_count;
    if (txn->failure_count > largest) largest = txn->failure_count;
    if (largest > ops_max) return ETCD_ERROR_TOO_MANY_OPS;
    enum etcd_error error = ETCD_ERROR_NONE;
    for (uint32_t i = 0; i < txn->compare_count && error == ETCD_ERROR_NONE; i++) {
        error = validate_key(txn->compares[i].key);
    }
    for (uint32_t i = 0; i < txn->success_count && error == ETCD_ERROR_NONE; i++) {
        error = validate_op(&txn->success[i], ops_max - largest, depth);
    }
    for (uint32_t i = 0; i < txn->failure_count && error == ETCD_ERROR_NONE; i++) {
        error = validate_op(&txn->failure[i], ops_max - largest, depth);
    }
    return error;
}

/* ---- decoding requests ---- */

/* Maps a protobuf field to a struct member. */
struct field_slot {
    enum { FIELD_NONE, FIELD_BYTES, FIELD_NUMBER, FIELD_ENUM, FIELD_FLAG } kind;
    size_t offset;
};

/* These tables are indexed by the fields' numbers. */
static const struct field_slot range_slots[] = {
    [1] = {FIELD_BYTES, offsetof(struct range_request, key)},
    [2] = {FIELD_BYTES, offsetof(struct range_request, range_end)},
    [3] = {FIELD_NUMBER, offsetof(struct range_request, limit)},
    [4] = {FIELD_NUMBER, offsetof(struct range_request, revision)},
    [5] = {FIELD_ENUM, offsetof(struct range_request, order)},
    [6] = {FIELD_ENUM, offsetof(struct range_request, target)},
    [7] = {FIELD_FLAG, offsetof(struct range_request, serializable)},
    [8] = {FIELD_FLAG, offsetof(struct range_request, keys_only)},
    [9] = {FIELD_FLAG, offsetof(struct range_request, count_only)},
    [10] = {FIELD_NUMBER, offsetof(struct range_request, mod_min)},
    [11] = {FIELD_NUMBER, offsetof(struct range_request, mod_max)},
    [12] = {FIELD_NUMBER, offsetof(struct range_request, create_min)},
    [13] = {FIELD_NUMBER, offsetof(struct range_request, create_max)},
};

static const struct field_slot put_slots[] = {
    [1] = {FIELD_BYTES, offsetof(struct put_request, key)},
    [2] = {FIELD_BYTES, offsetof(struct put_request, value)},
    [3] = {FIELD_NUMBER, offsetof(struct put_request, lease)},
    [4] = {FIELD_FLAG, offsetof(struct put_request, want_previous)},
    [5] = {FIELD_FLAG, offsetof(struct put_request, keep_value)},
    [6] = {FIELD_FLAG, offsetof(struct put_request, keep_lease)},
};

static const struct field_slot delete_slots[] = {
    [1] = {FIELD_BYTES, offsetof(struct delete_request, key)},
    [2] = {FIELD_BYTES, offsetof(struct delete_request, range_end)},
    [3] = {FIELD_FLAG, offsetof(struct delete_request, want_previous)},
};

/* Sets the fields that the message has. Returns false if it is malformed. */
static bool decode_fields(struct bytes message, const struct field_slot *slots, size_t count, void *out)
{
    struct protobuf_reader reader = protobuf_reader_of(message);
    struct protobuf_field field;
    while (protobuf_next(&reader, &field)) {
        uint32_t number = protobuf_field_number(&field);
        const struct field_slot *slot = &slots[number < count ? number : 0];
        enum protobuf_wire_type expected = slot->kind == FIELD_BYTES ? PROTOBUF_BYTES : PROTOBUF_VARINT;
        if (protobuf_field_type(&field) != expected) continue;
        void *to = (char *)out + slot->offset;
        switch (slot->kind) {
        case FIELD_NONE:
            break;
        case FIELD_BYTES:
            *(struct bytes *)to = field.bytes;
            break;
        case FIELD_NUMBER:
            *(uint64_t *)to = field.value;
            break;
        case FIELD_ENUM:
            *(uint32_t *)to = (uint32_t)field.value;
            break;
        case FIELD_FLAG:
            *(bool *)to = field.value != 0;
            break;
        }
    }
    return !reader.failed;
}

static bool decode_range(struct bytes message, struct range_request *out)
{
    *out = (struct range_request){.limit = 0};
    return decode_fields(message, range_slots, ARRAY_COUNT(range_slots), out);
}

static bool decode_put(struct bytes message, struct put_request *out)
{
    *out = (struct put_request){.lease = 0};
    return decode_fields(message, put_slots, ARRAY_COUNT(put_slots), out);
}

static bool decode_delete(struct bytes message, struct delete_request *out)
{
    *out = (struct delete_request){.want_previous = false};
    return decode_fields(message, delete_slots, ARRAY_COUNT(delete_slots), out);
}

enum etcd_error etcd_read_range(struct bytes message, struct range_request *out)
{
    return decode_range(message, out) ? validate_range(out) : ETCD_ERROR_MALFORMED;
}

enum etcd_error etcd_read_put(struct bytes message, struct put_request *out)
{
    return decode_put(message, out) ? validate_put(out) : ETCD_ERROR_MALFORMED;
}

enum etcd_error etcd_read_delete(struct bytes message, struct delete_request *out)
{
    return decode_delete(message, out) ? validate_key(out->key) : ETCD_ERROR_MALFORMED;
}

/* ---- transactions ---- */

/*
 * Rewrites a compare with an unknown target or operator, which the log format can't represent. In etcd, all values are
 * equal for an unknown target, and an unknown operator is always true. Versions are never negative, so a compare of
 * versions can give the same outcome.
 */
static void replace_unknown(struct txn_compare *compare)
{
    bool target_known = (unsigned)compare->target <= COMPARE_LEASE;
    bool result_known = (unsigned)compare->result <= COMPARE_NOT_EQUAL;
    if (target_known && result_known) return;
    bool holds = !result_known || compare->result == COMPARE_EQUAL;
    /* A compare with the value of a missing key is never true, whatever the result. */
    bool exists = !result_known && compare->target == COMPARE_VALUE;
    compare->target = COMPARE_VERSION;
    compare->result = holds ? COMPARE_GREATER : COMPARE_LESS;
    compare->number = exists ? 0 : -1;
    compare->value = (struct bytes){0};
}

/* The fields of a Compare. The operands have the order of enum compare_target, and the last one in the message
   counts. */
enum { COMPARE_FIELD_RESULT = 1, COMPARE_FIELD_TARGET = 2, COMPARE_FIELD_KEY = 3, COMPARE_FIELD_RANGE_END = 64 };
enum { FIRST_OPERAND = 4, VALUE_OPERAND = FIRST_OPERAND + COMPARE_VALUE, LAST_OPERAND = FIRST_OPERAND + COMPARE_LEASE };

static bool decode_compare(struct bytes message, struct txn_compare *out)
{
    *out = (struct txn_compare){.number = 0};
    struct protobuf_field field, operand = {.tag = 0};
    struct protobuf_reader reader = protobuf_reader_of(message);
    while (protobuf_next(&reader, &field)) {
        uint32_t number = protobuf_field_number(&field);
        bool is_number = protobuf_field_type(&field) == PROTOBUF_VARINT;
        bool is_bytes = protobuf_field_type(&field) == PROTOBUF_BYTES;
        if (number == COMPARE_FIELD_RESULT && is_number) out->result = (enum compare_result)(uint32_t)field.value;
        if (number == COMPARE_FIELD_TARGET && is_number) out->target = (enum compare_target)(uint32_t)field.value;
        if (number == COMPARE_FIELD_KEY && is_bytes) out->key = field.bytes;
        if (number == COMPARE_FIELD_RANGE_END && is_bytes) out->range_end = field.bytes;
        bool is_operand = number >= FIRST_OPERAND && number <= LAST_OPERAND;
        if (is_operand && (number == VALUE_OPERAND ? is_bytes : is_number)) operand = field;
    }
    /* A missing operand counts as zero, even if the operand of another target is given instead. */
    if (protobuf_field_number(&operand) == FIRST_OPERAND + (uint32_t)out->target) {
        out->number = (int64_t)operand.value;
        out->value = operand.bytes;
    }
    replace_unknown(out);
    return !reader.failed;
}

/* The state of decoding a transaction. Validation comes afterwards, because a malformed message takes precedence over
   other errors. */
struct txn_decoder {
    struct arena *arena;
    uint32_t ops_max;
    uint32_t depth;
};

static bool decode_txn(struct txn_decoder *decoder, struct bytes message, struct txn *out);

static bool decode_op(struct txn_decoder *decoder, struct bytes message, struct txn_op *out)
{
    struct protobuf_reader reader = protobuf_reader_of(message);
    struct protobuf_field field;
    struct bytes request = {0};
    *out = (struct txn_op){.kind = 0};
    while (protobuf_next(&reader, &field)) {
        uint32_t number = protobuf_field_number(&field);
        if (protobuf_field_type(&field) != PROTOBUF_BYTES || number < TXN_RANGE || number > TXN_NESTED) continue;
        if (out->kind == number) return false; /* protobuf would merge the two, but no encoder emits this */
        out->kind = (enum txn_op_kind)number;
        request = field.bytes;
    }
    if (reader.failed) return false;
    switch (out->kind) {
    case TXN_RANGE:
        return decode_range(request, &out->range);
    case TXN_PUT:
        return decode_put(request, &out->put);
    case TXN_DELETE:
        return decode_delete(request, &out->delete);
    case TXN_NESTED:
        if (decoder->depth + 1 == TXN_DEPTH_MAX) return true; /* validate_op rejects it */
        decoder->depth++;
        bool good = decode_txn(decoder, request, &out->nested);
        decoder->depth--;
        return good;
    }
    return true;
}

/* The fields of a TxnRequest. */
enum { TXN_COMPARE = 1, TXN_SUCCESS = 2, TXN_FAILURE = 3 };

static void *decode_allocate(const struct txn_decoder *decoder, uint32_t count, size_t item_bytes)
{
    return count > 0 ? arena_alloc(decoder->arena, count * item_bytes) : NULL;
}

static bool decode_txn(struct txn_decoder *decoder, struct bytes message, struct txn *out)
{
    struct protobuf_reader reader = protobuf_reader_of(message);
    struct protobuf_field field;
    *out = (struct txn){.compare_count = 0};
    while (protobuf_next(&reader, &field)) {
        out->compare_count += field.tag == PROTOBUF_TAG(TXN_COMPARE, PROTOBUF_BYTES);
        out->success_count += field.tag == PROTOBUF_TAG(TXN_SUCCESS, PROTOBUF_BYTES);
        out->failure_count += field.tag == PROTOBUF_TAG(TXN_FAILURE, PROTOBUF_BYTES);
    }
    if (reader.failed) return false;
    uint32_t max = decoder->ops_max;
    /* validate_txn rejects it */
    if (out->compare_count > max || out->success_count > max || out->failure_count > max) return true;
    struct txn_compare *compare = out->compares = decode_allocate(decoder, out->compare_count, sizeof *compare);
    struct txn_op *success = out->success = decode_allocate(decoder, out->success_count, sizeof *success);
    struct txn_op *failure = out->failure = decode_allocate(decoder, out->failure_count, sizeof *failure);
    reader = protobuf_reader_of(message);
    bool good = true;
    while (good && protobuf_next(&reader, &field)) {
        if (field.tag == PROTOBUF_TAG(TXN_COMPARE, PROTOBUF_BYTES)) good = decode_compare(field.bytes, compare++);
        if (field.tag == PROTOBUF_TAG(TXN_SUCCESS, PROTOBUF_BYTES)) good = decode_op(decoder, field.bytes, success++);
        if (field.tag == PROTOBUF_TAG(TXN_FAILURE, PROTOBUF_BYTES)) good = decode_op(decoder, field.bytes, failure++);
    }
    return good;
}

enum etcd_error etcd_read_txn(struct bytes message, uint32_t ops_max, struct arena *arena, struct txn *out)
{
    struct txn_decoder decoder = {.arena = arena, .ops_max = ops_max};
    work_add(message.size * WORK_PROTOBUF_BYTE);
    if (!decode_txn(&decoder, message, out)) return ETCD_ERROR_MALFORMED;
    enum etcd_error error = validate_txn(out, ops_max, 0);
    if (error != ETCD_ERROR_NONE) return error;
    enum etcd_txn_keys keys = etcd_txn_keys(out, arena);
    if (keys == ETCD_TXN_KEYS_DISTINCT) return ETCD_ERROR_NONE;
    return keys == ETCD_TXN_KEYS_TOO_MANY ? ETCD_ERROR_TOO_MANY_OPS : ETCD_ERROR_DUPLICATE_KEY;
}

bool etcd_txn_is_serializable(const struct txn *txn)
{
    const struct txn_op *lists[] = {txn->success, txn->failure};
    const uint32_t counts[] = {txn->success_count, txn->failure_count};
    bool has_range = false;
    for (size_t i = 0; i < ARRAY_COUNT(lists); i++) {
        for (uint32_t j = 0; j < counts[i]; j++) {
            const struct txn_op *op = &lists[i][j];
            if (op->kind == TXN_NESTED || (op->kind == TXN_RANGE && !op->range.serializable)) return false;
            has_range |= op->kind == TXN_RANGE;
        }
    }
    return has_range;
}
