/*
 * kv_codec.h - hand-written protobuf for the hot path: requests and responses of Range, Put, DeleteRange and Txn, and
 * watch events. test/fuzz/fuzz_kv_requests.c and fuzz_kv_responses.c compare this codec with protobuf-c.
 *
 * The encoders write directly from the store's records, and compute all sizes first, so that no bytes are moved. Other
 * responses use this codec only for their header or for a record, and protobuf-c for the rest.
 */
#ifndef CORACLE_API_ETCD_KV_CODEC_H
#define CORACLE_API_ETCD_KV_CODEC_H

#include "api/etcd/etcd_error.h"
#include "base/arena.h"
#include "base/bytes.h"
#include "kv/kv.h"
#include "store/range_evaluation.h"
#include "store/store_request.h"

struct etcd_header {
    uint64_t cluster_id;
    member_id member;
    store_revision revision;
    raft_term term;
};

/* These two functions measure and write a record as an mvccpb.KeyValue in field `number`. `keys_only` omits the value,
   but keeps the revisions and the lease. */
size_t etcd_kv_size(uint32_t number, const struct store_record *record, bool keys_only);
uint8_t *etcd_put_kv(uint8_t *at, uint32_t number, const struct store_record *record, bool keys_only);
/* Appends the record with all of its fields. */
void etcd_append_kv(struct buffer *out, uint32_t number, const struct store_record *record);

/* These two functions measure and append a ResponseHeader as field 1. */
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
/* Returns the number of bytes that etcd_append_event appends. */
size_t etcd_event_size(const struct store_record *record, const struct store_record *previous);
/* Appends a WatchResponse. Its header and events are encoded already, because many watchers share them. More
   events may be appended afterward. */
void etcd_append_watch_response(struct buffer *out, struct bytes header, int64_t watch_id, bool is_fragment,
                                struct bytes events);

/*
 * The decoders fill the structs of store/store_request.h, and validate them as etcd does. The results point into the
 * message or the arena. Invalid protobuf gives ETCD_ERROR_MALFORMED. Even after an error, the decoders for a range, put
 * or delete leave the fields that they could decode in *out.
 */

/* The default and the maximum of --max-txn-ops. The default is etcd's. The maximum follows from the log format, which
   has 16 bits for the number of operations. */
#define ETCD_TXN_OPS_MAX_DEFAULT 128u
#define ETCD_TXN_OPS_MAX_HIGH UINT16_MAX

enum etcd_error etcd_read_range(struct bytes message, struct range_request *out);
/* A RangeRequest with keys_only may have two fields of Coracle's own, which allow a node to omit all but the first key of
   each common prefix. An etcd ignores them, so the client must skip such keys, too. Reading returns false if the valid
   request names no separator. */
void etcd_append_range_level(struct buffer *request, const struct range_level *level);
bool etcd_read_range_level(struct bytes message, struct range_level *out);
enum etcd_error etcd_read_put(struct bytes message, struct put_request *out);
enum etcd_error etcd_read_delete(struct bytes message, struct delete_request *out);
/* `ops_max` is api_host.txn_ops_max. `total_max` limits the compares and operations of all levels together. */
enum etcd_error etcd_read_txn(struct bytes message, uint32_t ops_max, uint32_t total_max, struct arena *arena,
                              struct txn *out);
/* Returns true if the transaction has ranges, and all of them are serializable. Such a transaction needs no read
   barrier. */
bool etcd_txn_is_serializable(const struct txn *txn);

/*
 * etcd rejects a transaction that changes a key twice. That means two puts of the key, or a put and a delete, if both
 * operations can execute. Only one branch of a transaction executes, so both branches may put the same key. Deletes may
 * overlap.
 */

enum etcd_txn_keys {
    ETCD_TXN_KEYS_DISTINCT,
    ETCD_TXN_KEYS_CHANGED_TWICE,
    ETCD_TXN_KEYS_TOO_MANY, /* too many keys in nested transactions to check within the work limit */
};
/* Checks whether the transaction changes a key twice. Takes O(n log n) time for a list of n operations, plus O(n) for
   each transaction nested in the list; only O(n) in all if the keys ascend. */
enum etcd_txn_keys etcd_txn_keys(const struct txn *txn, struct arena *arena);

#endif
