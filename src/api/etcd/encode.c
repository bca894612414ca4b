#include "api/etcd/encode.h"

#include "base/check.h"
#include "base/protobuf_wire.h"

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
    at = protobuf_put_message_head(at, number, kv_body_size(record, keys_only));
    at = protobuf_put_bytes(at, KV_KEY, store_record_key(record));
    at = protobuf_put_number(at, KV_CREATE, (uint64_t)store_record_create_revision(record));
    at = protobuf_put_number(at, KV_MOD, (uint64_t)record->mod_revision);
    at = protobuf_put_number(at, KV_VERSION, (uint64_t)store_record_version(record));
    if (!keys_only) at = protobuf_put_bytes(at, KV_VALUE, store_record_value(record));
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
    at = protobuf_put_message_head(at, 1, header_body_size(header));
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

/* Returns the field of ResponseOp for this kind. */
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
        at = protobuf_put_message_head(at, 3, size);
        at = protobuf_put_message_head(at, response_field(child->kind), inner);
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
    protobuf_append_message_head(out, 1, response_bytes);
}

/* ---- events ---- */

/* Field numbers of WatchResponse, and of the Event in it. */
enum { WATCH_ID = 2, WATCH_FRAGMENT = 7, WATCH_EVENT = 11 };
enum { EVENT_TYPE = 1, EVENT_KV = 2, EVENT_PREVIOUS = 3 };
enum { EVENT_IS_PUT = 0, EVENT_IS_DELETE = 1 };

void etcd_append_event(struct buffer *out, const struct store_record *record, const struct store_record *previous)
{
    uint64_t type = store_record_is_tombstone(record) ? EVENT_IS_DELETE : EVENT_IS_PUT;
    size_t size = protobuf_size_number(EVENT_TYPE, type) + etcd_kv_size(EVENT_KV, record, false);
    if (previous != NULL) size += etcd_kv_size(EVENT_PREVIOUS, previous, false);

    buffer_reserve(out, protobuf_size_message(WATCH_EVENT, size));
    uint8_t *at = protobuf_put_message_head(out->data + out->size, WATCH_EVENT, size);
    at = protobuf_put_number(at, EVENT_TYPE, type);
    at = etcd_put_kv(at, EVENT_KV, record, false);
    if (previous != NULL) at = etcd_put_kv(at, EVENT_PREVIOUS, previous, false);
    out->size = (size_t)(at - out->data);
}

size_t etcd_fragment_bytes(struct bytes events, uint64_t bytes_max)
{
    struct protobuf_reader reader = protobuf_reader_of(events);
    struct protobuf_field event;
    size_t size = 0;
    while (protobuf_next(&reader, &event)) {
        size_t end = (size_t)(reader.at - events.data);
        if (size > 0 && end > bytes_max) break;
        size = end;
    }
    return size;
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
