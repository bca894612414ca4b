/*
 * etcd rejects a transaction that changes a key twice: that puts it twice, or puts and deletes it, in operations that
 * can both execute. The two branches of a transaction are exclusive, so both may put the same key. Deletes may overlap.
 */
#ifndef CORACLE_API_ETCD_TXN_KEYS_H
#define CORACLE_API_ETCD_TXN_KEYS_H

#include "base/arena.h"
#include "store/store_request.h"

enum etcd_txn_keys {
    ETCD_TXN_KEYS_DISTINCT,
    ETCD_TXN_KEYS_CHANGED_TWICE,
    ETCD_TXN_KEYS_TOO_MANY, /* too many keys in nested transactions to check within the work limit */
};
/* Takes O(n log n) for a list, and O(n) for each transaction nested in it. */
enum etcd_txn_keys etcd_txn_keys(const struct txn *txn, struct arena *arena);

#endif
