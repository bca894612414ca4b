/*
 * request.h - reads etcd's requests for keys into the structs of store/store_request.h, with the checks that etcd makes
 * before anything else.
 *
 * The results are views into the message, or are allocated in the arena. A message that isn't valid protobuf is refused
 * with ETCD_ERROR_MALFORMED. After an error, a range, put or delete has the fields that could be read.
 *
 * These are the hot path, and are read by hand. test/fuzz/fuzz_kv_requests.c compares the results with protobuf-c's.
 */
#ifndef CORACLE_API_ETCD_REQUEST_H
#define CORACLE_API_ETCD_REQUEST_H

#include "api/etcd/error.h"
#include "base/arena.h"
#include "kv/kv.h"
#include "store/store_request.h"

/* The default for the operations in a transaction, as etcd's --max-txn-ops, and the highest limit. The log counts them
   in 16 bits. */
#define ETCD_TXN_OPS_MAX_DEFAULT 128u
#define ETCD_TXN_OPS_MAX_HIGH UINT16_MAX

enum etcd_error etcd_read_range(struct bytes message, struct range_request *out);
enum etcd_error etcd_read_put(struct bytes message, struct put_request *out);
enum etcd_error etcd_read_delete(struct bytes message, struct delete_request *out);
/* `ops_max` is api_host.txn_ops_max. */
enum etcd_error etcd_read_txn(struct bytes message, uint32_t ops_max, struct arena *arena, struct txn *out);
/* Returns true if the transaction has ranges, and all of them are serializable. Such a transaction needs no read
   barrier. */
bool etcd_txn_is_serializable(const struct txn *txn);

#endif
