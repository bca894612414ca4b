#include <stddef.h>

#include "api/etcd/kv_codec.h"

#include <sys/param.h>

#include "base/check.h"
#include "base/protobuf_wire.h"
#include "base/sort.h"
#include "base/work.h"

/* The field numbers of KeyValue. */
enum { KV_KEY = 1, KV_CREATE = 2, KV_MOD = 3, KV_VERSION = 4, KV_VALUE = 5, KV_LEASE = 6 };

static size_t kv_body_size(const struct store_record *record, bool keys_only)
{
    return protobuf_size_bytes(KV_KEY, record->key_bytes) +
           protobuf_size_number(KV_CREATE, (uint64_t)store_record_create_revision(record)) +
           protobuf_size_number(KV_MOD, (uint64_t)record->mod_revision) +
           protobuf_size_number(KV_VERSION, (uint64_t)store_record_version(record)) +
           (keys_only ? 0 : protobuf_size_bytes(KV_VALUE, record->value_bytes)) +
           protobuf_size_number(KV_LEASE, store_record_lease(record));
}

size_t etcd_kv_size(uint32_t number, const struct store_record *record, bool keys_only)
{
    return protobuf_size_message(number, kv_body_size(record, keys_only));
}

uint8_t *etcd_put_kv(uint8_t *at, uint32_t number, const struct store_record *record, bool keys_only)
{
    at = protobuf_put_message_header(at, number, kv_body_size(record, keys_only));
    at = protobuf_put_bytes(at, KV_KEY, store_record_key(record));
    at = protobuf_put_number(at, KV_CREATE, (uint64_t)store_record_create_revision(record));
    at = protobuf_put_number(at, KV_MOD, (uint64_t)record->mod_revision);
    at = protobuf_put_number(at, KV_VERSION, (uint64_t)store_record_version(record));
    if (!keys_only && record->value_bytes > 0) {
        at = protobuf_put_message_header(at, KV_VALUE, record->value_bytes);
        store_record_copy_value(record, at);
        at += record->value_bytes;
    }
    return protobuf_put_number(at, KV_LEASE, store_record_lease(record));
}

void etcd_append_kv(struct buffer *out, uint32_t number, const struct store_record *record)
{
    buffer_reserve(out, etcd_kv_size(number, record, false));
    uint8_t *at = etcd_put_kv(out->data + out->size, number, record, false);
    out->size = (size_t)(at - out->data);
}

static size_t header_body_size(const struct etcd_header *header)
{
    return protobuf_size_number(1, header->cluster_id) + protobuf_size_number(2, header->member) +
           protobuf_size_number(3, (uint64_t)header->revision) + protobuf_size_number(4, header->term);
}

size_t etcd_header_size(const struct etcd_header *header)
{
    return protobuf_size_message(1, header_body_size(header));
}

static uint8_t *put_header(uint8_t *at, const struct etcd_header *header)
{
    at = protobuf_put_message_header(at, 1, header_body_size(header));
    at = protobuf_put_number(at, 1, header->cluster_id);
    at = protobuf_put_number(at, 2, header->member);
    at = protobuf_put_number(at, 3, (uint64_t)header->revision);
    return protobuf_put_number(at, 4, header->term);
}

void etcd_append_header(struct buffer *out, const struct etcd_header *header)
{
    buffer_reserve(out, etcd_header_size(header));
    uint8_t *at = put_header(out->data + out->size, header);
    out->size = (size_t)(at - out->data);
}

/* ---- encoding responses ---- */

/* Returns the field number for a response's records: kvs of a range, prev_kv of a put, prev_kvs of a delete. */
static uint32_t records_field(const struct txn_response *response)
{
    return response->kind == TXN_DELETE ? 3 : 2;
}

/* The header of an operation within a transaction has only a revision. The header of a nested transaction is empty. */
static struct etcd_header inner_header(const struct txn_response *response)
{
    return (struct etcd_header){.revision = response->kind == TXN_NESTED ? 0 : response->revision};
}

/* Returns the field number in a ResponseOp for this kind of operation. */
static uint32_t response_field(enum txn_op_kind kind)
{
    return (uint32_t)kind;
}
_Static_assert(TXN_RANGE == 1 && TXN_PUT == 2 && TXN_DELETE == 3 && TXN_NESTED == 4, "as ResponseOp numbers them");

static size_t kv_response_size(const struct etcd_header *header, const struct txn_response *response);

/* Returns the size of the response as a ResponseOp. Sets *inner to the size of the message inside it. */
static size_t response_op_size(const struct txn_response *response, size_t *inner)
{
    struct etcd_header header = inner_header(response);
    *inner = kv_response_size(&header, response);
    return protobuf_size_message(response_field(response->kind), *inner);
}

static size_t kv_response_size(const struct etcd_header *header, const struct txn_response *response)
{
    size_t size = etcd_header_size(header);
    for (uint32_t i = 0; i < response->record_count; i++) {
        size += etcd_kv_size(records_field(response), response->records[i], response->keys_only);
    }
    switch (response->kind) {
    case TXN_RANGE:
        size += protobuf_size_number(3, response->more) + protobuf_size_number(4, response->count);
        break;
    case TXN_PUT:
        break;
    case TXN_DELETE:
        size += protobuf_size_number(2, response->count);
        break;
    case TXN_NESTED:
        size += protobuf_size_number(2, response->succeeded);
        for (uint32_t i = 0; i < response->response_count; i++) {
            size_t inner;
            size += protobuf_size_message(3, response_op_size(&response->responses[i], &inner));
        }
        break;
    }
    return size;
}

static uint8_t *put_kv_response(uint8_t *at, const struct etcd_header *header, const struct txn_response *response);

static uint8_t *put_responses(uint8_t *at, const struct txn_response *response)
{
    for (uint32_t i = 0; i < response->response_count; i++) {
        const struct txn_response *child = &response->responses[i];
        size_t inner, size = response_op_size(child, &inner);
        at = protobuf_put_message_header(at, 3, size);
        at = protobuf_put_message_header(at, response_field(child->kind), inner);
        struct etcd_header header = inner_header(child);
        at = put_kv_response(at, &header, child);
    }
    return at;
}

static uint8_t *put_kv_response(uint8_t *at, const struct etcd_header *header, const struct txn_response *response)
{
    at = put_header(at, header);
    if (response->kind == TXN_DELETE) at = protobuf_put_number(at, 2, response->count);
    for (uint32_t i = 0; i < response->record_count; i++) {
        at = etcd_put_kv(at, records_field(response), response->records[i], response->keys_only);
    }
    if (response->kind == TXN_RANGE) {
        at = protobuf_put_number(at, 3, response->more);
        at = protobuf_put_number(at, 4, response->count);
    }
    if (response->kind == TXN_NESTED) {
        at = protobuf_put_number(at, 2, response->succeeded);
        at = put_responses(at, response);
    }
    return at;
}

void etcd_append_response(struct buffer *out, const struct etcd_header *header, const struct txn_response *response)
{
    etcd_append_small_response(out, header, response, SIZE_MAX);
}

bool etcd_append_small_response(struct buffer *out, const struct etcd_header *header,
                                const struct txn_response *response, size_t bytes_max)
{
    size_t size = kv_response_size(header, response);
    if (size > bytes_max) return false;
    buffer_reserve(out, size);
    uint8_t *end = put_kv_response(out->data + out->size, header, response);
    CHECK((size_t)(end - out->data) == out->size + size);
    out->size += size;
    return true;
}

void etcd_append_range_part_head(struct buffer *out, size_t response_bytes)
{
    protobuf_append_message_header(out, 1, response_bytes);
}

/* ---- events ---- */

/* Field numbers of WatchResponse, and of the Event in it. */
enum { WATCH_ID = 2, WATCH_FRAGMENT = 7, WATCH_EVENT = 11 };
enum { EVENT_TYPE = 1, EVENT_KV = 2, EVENT_PREVIOUS = 3 };
enum { EVENT_IS_PUT = 0, EVENT_IS_DELETE = 1 };

static uint64_t event_type(const struct store_record *record)
{
    return store_record_is_tombstone(record) ? EVENT_IS_DELETE : EVENT_IS_PUT;
}

static size_t event_body_size(const struct store_record *record, const struct store_record *previous)
{
    return protobuf_size_number(EVENT_TYPE, event_type(record)) + etcd_kv_size(EVENT_KV, record, false) +
           (previous != NULL ? etcd_kv_size(EVENT_PREVIOUS, previous, false) : 0);
}

size_t etcd_event_size(const struct store_record *record, const struct store_record *previous)
{
    return protobuf_size_message(WATCH_EVENT, event_body_size(record, previous));
}

void etcd_append_event(struct buffer *out, const struct store_record *record, const struct store_record *previous)
{
    size_t size = event_body_size(record, previous);
    buffer_reserve(out, protobuf_size_message(WATCH_EVENT, size));
    uint8_t *at = protobuf_put_message_header(out->data + out->size, WATCH_EVENT, size);
    at = protobuf_put_number(at, EVENT_TYPE, event_type(record));
    at = etcd_put_kv(at, EVENT_KV, record, false);
    if (previous != NULL) at = etcd_put_kv(at, EVENT_PREVIOUS, previous, false);
    out->size = (size_t)(at - out->data);
}

void etcd_append_watch_response(struct buffer *out, struct bytes header, int64_t watch_id, bool is_fragment,
                                struct bytes events)
{
    buffer_reserve(out, header.size + events.size + 2 * (1 + PROTOBUF_VARINT_BYTES_MAX));
    buffer_append(out, header.data, header.size);
    protobuf_append_number(out, WATCH_ID, (uint64_t)watch_id);
    protobuf_append_number(out, WATCH_FRAGMENT, is_fragment);
    buffer_append(out, events.data, events.size);
}

/* ---- validating requests ---- */

/* Rejects an empty or oversized key before it is proposed. The log format doesn't allow such keys, and every member
   must be able to decode every entry. */
static enum etcd_error validate_key(struct bytes key)
{
    if (key.size == 0) return ETCD_ERROR_EMPTY_KEY;
    return key.size <= STORE_KEY_BYTES_MAX ? ETCD_ERROR_NONE : ETCD_ERROR_KEY_TOO_LARGE;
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

/* `ops_max` is the operation limit that applies if `op` is a nested transaction. */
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
        /* Each level of nesting reduces the operation limit by at least one. With the default --max-txn-ops, that limit
           is therefore reached before TXN_DEPTH_MAX. */
        return depth + 1 < TXN_DEPTH_MAX ? validate_txn(&op->nested, ops_max, depth + 1) : ETCD_ERROR_TOO_MANY_OPS;
    default:
        return ETCD_ERROR_KEY_NOT_FOUND;
    }
}

/* Validates a transaction. A nested transaction gets what is left of `ops_max` after subtracting its parent's longest
   list (compares, success or failure). The checks are in etcd's order, so that a request with several errors gets the
   same error as from etcd. */
static enum etcd_error validate_txn(const struct txn *txn, size_t ops_max, uint32_t depth)
{
    size_t largest = MAX(txn->compare_count, MAX(txn->success_count, txn->failure_count));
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

/* These tables are indexed by protobuf field number. */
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

/* Decodes the message into the struct `out`, leaving absent fields unchanged. Returns false if the message is
   malformed. */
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

enum { RANGE_FIELD_SEPARATOR = 10001, RANGE_FIELD_PREFIX_BYTES = 10002 };

void etcd_append_range_level(struct buffer *request, const struct range_level *level)
{
    protobuf_append_bytes(request, RANGE_FIELD_SEPARATOR, level->separator);
    protobuf_append_number(request, RANGE_FIELD_PREFIX_BYTES, level->prefix_bytes);
}

bool etcd_read_range_level(struct bytes message, struct range_level *out)
{
    *out = (struct range_level){.prefix_bytes = 0};
    struct protobuf_reader reader = protobuf_reader_of(message);
    struct protobuf_field field;
    while (protobuf_next(&reader, &field)) {
        uint32_t number = protobuf_field_number(&field);
        enum protobuf_wire_type type = protobuf_field_type(&field);
        if (number == RANGE_FIELD_SEPARATOR && type == PROTOBUF_BYTES) out->separator = field.bytes;
        if (number == RANGE_FIELD_PREFIX_BYTES && type == PROTOBUF_VARINT) out->prefix_bytes = field.value;
    }
    return out->separator.size > 0;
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
 * Rewrites a compare with an unknown target or operator, which the log format can't represent. In etcd, the operands
 * count as equal if the target is unknown, and the compare is true if the operator is unknown. The replacement has the
 * same outcome: it compares the key's version, which is never negative, with a constant.
 */
static void replace_unknown(struct txn_compare *compare)
{
    bool target_known = (unsigned)compare->target <= COMPARE_LEASE;
    bool result_known = (unsigned)compare->result <= COMPARE_NOT_EQUAL;
    if (target_known && result_known) return;
    bool holds = !result_known || compare->result == COMPARE_EQUAL;
    /* A compare of a value is false if the key is missing, even if the operator is unknown. So a compare of a value
       with an unknown operator is replaced by a test that the key exists (version > 0). */
    bool exists = !result_known && compare->target == COMPARE_VALUE;
    compare->target = COMPARE_VERSION;
    compare->result = holds ? COMPARE_GREATER : COMPARE_LESS;
    compare->number = exists ? 0 : -1;
    compare->value = (struct bytes){0};
}

/* The field numbers of a Compare. The operand fields are numbered in the order of enum compare_target. If a message has
   several operands, the last one counts. */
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
    /* Use the operand only if it belongs to the compare's target (version, value and so on). Otherwise the operand
       counts as zero. */
    if (protobuf_field_number(&operand) == FIRST_OPERAND + (uint32_t)out->target) {
        out->number = (int64_t)operand.value;
        out->value = operand.bytes;
    }
    replace_unknown(out);
    return !reader.failed;
}

/* The state of decoding a transaction. The transaction is validated only after it is completely decoded, because the
   error for a malformed message takes precedence over validation errors. */
struct etcd_txn_decoder {
    struct arena *arena;
    uint32_t ops_max;
    uint32_t depth;
    uint64_t total, total_max; /* compares and operations at all levels */
};

static bool decode_txn(struct etcd_txn_decoder *decoder, struct bytes message, struct txn *out);

static bool decode_op(struct etcd_txn_decoder *decoder, struct bytes message, struct txn_op *out)
{
    struct protobuf_reader reader = protobuf_reader_of(message);
    struct protobuf_field field;
    struct bytes request = {0};
    *out = (struct txn_op){.kind = 0};
    while (protobuf_next(&reader, &field)) {
        uint32_t number = protobuf_field_number(&field);
        if (protobuf_field_type(&field) != PROTOBUF_BYTES || number < TXN_RANGE || number > TXN_NESTED) continue;
        /* Reject a message that has the same field twice. Protobuf would merge the two values, but no real encoder
           emits them. */
        if (out->kind == number) return false;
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
        if (decoder->depth + 1 == TXN_DEPTH_MAX) return true; /* nested too deeply; validate_op rejects it */
        decoder->depth++;
        bool good = decode_txn(decoder, request, &out->nested);
        decoder->depth--;
        return good;
    }
    return true;
}

/* The fields of a TxnRequest. */
enum { TXN_COMPARE = 1, TXN_SUCCESS = 2, TXN_FAILURE = 3 };

static void *decode_allocate(const struct etcd_txn_decoder *decoder, uint32_t count, size_t item_bytes)
{
    return count > 0 ? arena_alloc(decoder->arena, count * item_bytes) : NULL;
}

static bool decode_txn(struct etcd_txn_decoder *decoder, struct bytes message, struct txn *out)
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
    /* Don't decode a transaction with too many operations. validate_txn rejects it. */
    if (out->compare_count > max || out->success_count > max || out->failure_count > max) return true;
    decoder->total += (uint64_t)out->compare_count + out->success_count + out->failure_count;
    if (decoder->total > decoder->total_max) return false;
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

enum etcd_error etcd_read_txn(struct bytes message, uint32_t ops_max, uint32_t total_max, struct arena *arena,
                              struct txn *out)
{
    struct etcd_txn_decoder decoder = {.arena = arena, .ops_max = ops_max, .total_max = total_max};
    work_add(message.size * WORK_PROTOBUF_BYTE);
    if (!decode_txn(&decoder, message, out))
        return decoder.total > total_max ? ETCD_ERROR_TOO_MANY_OPS : ETCD_ERROR_MALFORMED;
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

/* The work limit for the duplicate key check. Realistic transactions stay far below it. */
#define DUPLICATE_CHECK_WORK_MAX (4u * WORK_STEP_MAX)

/* A set of keys: sorted, without duplicates. */
struct key_set {
    const struct bytes **keys;
    size_t count;
};

/* The keys that one delete covers: from `first` up to, but not including, `end`. In a span_set, the spans are sorted,
   and none contains another. */
struct delete_span {
    struct bytes first, end;
    bool one; /* the delete covers only the key `first` */
};

struct span_set {
    const struct delete_span **spans;
    size_t count;
};

struct touched {
    struct key_set puts;
    struct span_set deletes;
};

static int by_bytes(const void *a, const void *b, const void *user)
{
    (void)user;
    return bytes_compare(*(const struct bytes *)a, *(const struct bytes *)b);
}

static int by_first(const void *a, const void *b, const void *user)
{
    (void)user;
    return bytes_compare(((const struct delete_span *)a)->first, ((const struct delete_span *)b)->first);
}

static bool span_reaches(const struct delete_span *span, struct bytes key)
{
    return span->one ? bytes_compare(key, span->first) <= 0 : bytes_compare(key, span->end) < 0;
}

/* Returns true if the key is in one of the spans. */
static bool span_set_covers(const struct span_set *set, struct bytes key)
{
    size_t low = 0, high = set->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (bytes_compare(set->spans[middle]->first, key) <= 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low > 0 && span_reaches(set->spans[low - 1], key);
}

static bool key_set_contains(const struct key_set *set, const struct bytes *key)
{
    size_t low = 0, high = set->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        int order = bytes_compare(*set->keys[middle], *key);
        if (order == 0) return true;
        if (order < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return false;
}

/* Removes the spans that are contained in others. The set must be sorted. */
static void span_set_tidy(struct span_set *set)
{
    size_t kept = 0;
    for (size_t i = 0; i < set->count; i++) {
        const struct delete_span *span = set->spans[i], *last = kept > 0 ? set->spans[kept - 1] : NULL;
        bool begins_inside = last != NULL && span_reaches(last, span->first);
        if (begins_inside && (span->one || (!last->one && bytes_compare(span->end, last->end) <= 0))) continue;
        set->spans[kept++] = span;
    }
    set->count = kept;
}

/* Returns the union of two sets, either of which may be empty. */
static struct span_set span_set_union(struct arena *arena, const struct span_set *a, const struct span_set *b)
{
    if (b->count == 0) return *a;
    struct span_set both = {.spans = arena_alloc(arena, (a->count + b->count) * sizeof both.spans[0])};
    work_add((a->count + b->count) * WORK_COMPARE);
    size_t i = 0, j = 0;
    while (i < a->count || j < b->count) {
        bool takes_a = j == b->count || (i < a->count && by_first(a->spans[i], b->spans[j], NULL) <= 0);
        both.spans[both.count++] = takes_a ? a->spans[i++] : b->spans[j++];
    }
    span_set_tidy(&both);
    return both;
}

static struct key_set key_set_union(struct arena *arena, const struct key_set *a, const struct key_set *b)
{
    if (b->count == 0) return *a;
    struct key_set both = {.keys = arena_alloc(arena, (a->count + b->count) * sizeof both.keys[0])};
    work_add((a->count + b->count) * WORK_COMPARE);
    size_t i = 0, j = 0;
    while (i < a->count || j < b->count) {
        int order = i == a->count ? 1 : j == b->count ? -1 : bytes_compare(*a->keys[i], *b->keys[j]);
        both.keys[both.count++] = order <= 0 ? a->keys[i] : b->keys[j];
        i += order <= 0;
        j += order >= 0;
    }
    return both;
}

/* Returns true if one of `keys` is covered by touched->deletes, or is in touched->puts but not in `excused`. `excused`
   may be NULL. */
static bool keys_conflict(const struct key_set *keys, const struct touched *touched, const struct key_set *excused)
{
    for (size_t i = 0; i < keys->count; i++) {
        if (key_set_contains(&touched->puts, keys->keys[i]) &&
            (excused == NULL || !key_set_contains(excused, keys->keys[i])))
            return true;
        if (span_set_covers(&touched->deletes, *keys->keys[i])) return true;
    }
    return false;
}

static struct span_set own_deletes(struct arena *arena, const struct txn_op *ops, uint32_t count)
{
    struct span_set set = {.spans = arena_alloc(arena, (count + 1) * sizeof set.spans[0])};
    for (uint32_t i = 0; i < count; i++) {
        if (ops[i].kind != TXN_DELETE) continue;
        const struct delete_request *delete = &ops[i].delete;
        /* Skip a delete whose range is empty. As in etcd's duplicate check, that includes a range end of "\0", although
           it elsewhere means 'all keys from this one on'. Such a delete therefore conflicts with nothing. */
        if (delete->range_end.size > 0 && bytes_compare(delete->key, delete->range_end) >= 0) continue;
        struct delete_span *span = arena_alloc(arena, sizeof *span);
        *span =
            (struct delete_span){.first = delete->key, .end = delete->range_end, .one = delete->range_end.size == 0};
        set.spans[set.count++] = span;
    }
    sort_pointers((const void **)set.spans, set.count, by_first, NULL);
    span_set_tidy(&set);
    return set;
}

/* Collects the keys of the puts in `ops`, ignoring nested transactions. Returns false if there are duplicates. */
static bool own_puts(struct arena *arena, const struct txn_op *ops, uint32_t count, struct key_set *out)
{
    *out = (struct key_set){.keys = arena_alloc(arena, (count + 1) * sizeof out->keys[0])};
    for (uint32_t i = 0; i < count; i++) {
        if (ops[i].kind == TXN_PUT) out->keys[out->count++] = &ops[i].put.key;
    }
    sort_pointers((const void **)out->keys, out->count, by_bytes, NULL);
    for (size_t i = 1; i < out->count; i++) {
        if (bytes_equal(*out->keys[i - 1], *out->keys[i])) return false;
    }
    return true;
}

/* Collects the changed keys. Returns false if a key is changed twice, or if the work limit is reached. */
static bool collect_changed_keys(struct arena *arena, const struct txn_op *ops, uint32_t count, uint64_t work_end,
                                 struct touched *out)
{
    *out = (struct touched){.deletes = own_deletes(arena, ops, count)};
    for (uint32_t i = 0; i < count; i++) {
        if (ops[i].kind != TXN_NESTED) continue;
        if (work_done() >= work_end) return false;
        const struct txn *nested = &ops[i].nested;
        struct touched then, otherwise;
        if (!collect_changed_keys(arena, nested->success, nested->success_count, work_end, &then)) return false;
        if (!collect_changed_keys(arena, nested->failure, nested->failure_count, work_end, &otherwise)) return false;
        if (keys_conflict(&then.puts, out, NULL)) return false;
        out->puts = key_set_union(arena, &out->puts, &then.puts);
        if (keys_conflict(&otherwise.puts, out, &then.puts)) return false;
        out->puts = key_set_union(arena, &out->puts, &otherwise.puts);
        /* Add the nested transaction's deletes only after checking the puts of both its branches, because one branch
           may put a key that the other one deletes. As in etcd, these deletes aren't checked against the puts of
           earlier nested transactions. */
        out->deletes = span_set_union(arena, &out->deletes, &then.deletes);
        out->deletes = span_set_union(arena, &out->deletes, &otherwise.deletes);
    }
    struct key_set own;
    if (!own_puts(arena, ops, count, &own) || keys_conflict(&own, out, NULL)) return false;
    out->puts = key_set_union(arena, &out->puts, &own);
    return true;
}

/* Returns true if each put and delete changes one key, which comes after *last and all keys before it. A bulk load such as
   `coracle import` has that form, and more keys than collect_changed_keys can merge within its limit. */
static bool changed_keys_ascend(const struct txn *txn, struct bytes *last)
{
    for (uint32_t i = 0; i < txn->success_count + txn->failure_count; i++) {
        const struct txn_op *op = i < txn->success_count ? &txn->success[i] : &txn->failure[i - txn->success_count];
        if (op->kind == TXN_NESTED && !changed_keys_ascend(&op->nested, last)) return false;
        if (op->kind != TXN_PUT && op->kind != TXN_DELETE) continue;

        struct bytes key = op->kind == TXN_PUT ? op->put.key : op->delete.key;
        work_add(WORK_COMPARE);
        if ((op->kind == TXN_DELETE && op->delete.range_end.size > 0) || bytes_compare(*last, key) >= 0) return false;
        *last = key;
    }
    return true;
}

enum etcd_txn_keys etcd_txn_keys(const struct txn *txn, struct arena *arena)
{
    if (changed_keys_ascend(txn, &(struct bytes){0})) return ETCD_TXN_KEYS_DISTINCT;

    struct touched touched;
    uint64_t work_end = work_done() + DUPLICATE_CHECK_WORK_MAX;
    bool are_distinct = collect_changed_keys(arena, txn->success, txn->success_count, work_end, &touched) &&
                        collect_changed_keys(arena, txn->failure, txn->failure_count, work_end, &touched);
    if (are_distinct) return ETCD_TXN_KEYS_DISTINCT;
    return work_done() < work_end ? ETCD_TXN_KEYS_CHANGED_TWICE : ETCD_TXN_KEYS_TOO_MANY;
}
