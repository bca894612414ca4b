/*
 * The decoders fill the structs of store/store_request.h, and validate them as etcd does. The results point into the
 * message or the arena. Invalid protobuf gives ETCD_ERROR_MALFORMED. After an error, a range, put or delete has the
 * fields that could be decoded.
 */
#ifndef CORACLE_API_ETCD_REQUEST_H
#define CORACLE_API_ETCD_REQUEST_H

#include "api/etcd/error.h"
#include "base/arena.h"
#include "kv/kv.h"
#include "store/store_request.h"

/* The default of --max-txn-ops, as in etcd, and its maximum. The log format has 16 bits for the count. */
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
