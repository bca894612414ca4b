/*
 * encode.h - hand-written protobuf for the hot path: requests and responses of Range, Put, DeleteRange and Txn, and
 * watch events. test/fuzz/fuzz_kv_requests.c and fuzz_kv_responses.c compare it with protobuf-c.
 *
 * The encoders write directly from the store's records, and compute all sizes first, so that no bytes are moved. Other
 * responses take only their header or a record from here, and use protobuf-c for the rest.
 */
#ifndef CORACLE_API_ETCD_ENCODE_H
#define CORACLE_API_ETCD_ENCODE_H

#include "base/bytes.h"
#include "kv/kv.h"

struct etcd_header {
    uint64_t cluster_id;
    member_id member;
    store_revision revision;
    raft_term term;
};

/* Writes a record as an mvccpb.KeyValue in field `number`. `keys_only` leaves out only the value. */
size_t etcd_kv_size(uint32_t number, const struct store_record *record, bool keys_only);
uint8_t *etcd_put_kv(uint8_t *at, uint32_t number, const struct store_record *record, bool keys_only);
/* Appends the record with all of its fields. */
void etcd_append_kv(struct buffer *out, uint32_t number, const struct store_record *record);

/* Writes a ResponseHeader as field 1. */
size_t etcd_header_size(const struct etcd_header *header);
void etcd_append_header(struct buffer *out, const struct etcd_header *header);

/* Appends a RangeResponse, PutResponse, DeleteRangeResponse or TxnResponse, depending on response->kind. The response's
   records must still exist. */
void etcd_append_response(struct buffer *out, const struct etcd_header *header, const struct txn_response *response);
/* Like etcd_append_response, but appends nothing and returns false if the response exceeds `bytes_max`. */
bool etcd_append_small_response(struct buffer *out, const struct etcd_header *header,
                                const struct txn_response *response, size_t bytes_max);
/* Begins a RangeStreamResponse. The caller appends a RangeResponse of `response_bytes` next. */
void etcd_append_range_part_head(struct buffer *out, size_t response_bytes);

/* Appends one event of a WatchResponse: DELETE for a tombstone, otherwise PUT. `previous` may be NULL. */
void etcd_append_event(struct buffer *out, const struct store_record *record, const struct store_record *previous);
/* Returns the size of the longest run of complete events that fits into `bytes_max`. The first event is always
   included. */
size_t etcd_fragment_bytes(struct bytes events, uint64_t bytes_max);
/* Appends a WatchResponse. Its header and events are encoded already, because many watchers share them. */
void etcd_append_watch_response(struct buffer *out, struct bytes header, int64_t watch_id, bool is_fragment,
                                struct bytes events);

#endif
