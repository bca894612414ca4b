/*
 * txn_cost.h - the limits for transactions, and what a transaction will cost before it is executed.
 */
#ifndef CORACLE_STORE_TXN_COST_H
#define CORACLE_STORE_TXN_COST_H

#include "base/work.h"
#include "store/store.h"
#include "store/store_request.h"

/* While a transaction is executed, all other requests wait, and its whole answer is in memory at once. So both have
   limits. */
#define TXN_RESPONSE_BYTES_MAX (16u * 1024 * 1024)
/* A longer value counts only as this number of bytes, so that one or two values of the largest size can be answered.
   Such values exist only if --max-request-bytes was raised. */
#define TXN_RESPONSE_VALUE_BYTES_COUNTED (7u * 1024 * 1024)
static inline uint64_t txn_response_value_bytes(uint64_t value_bytes)
{
    return value_bytes < TXN_RESPONSE_VALUE_BYTES_COUNTED ? value_bytes : TXN_RESPONSE_VALUE_BYTES_COUNTED;
}
/* All members refuse a transaction if its compares take more looks than this (txn_compare_visits). All must do so at
   the same place in the log, so this number is part of the log's format. */
#define TXN_VISITS_MAX 200000u
/* The limit for the work of ranges. This one isn't part of the log's format, since it limits only the answer. */
#define TXN_WORK_MAX ((uint64_t)TXN_VISITS_MAX * WORK_KEY_VISIT)

/*
 * Returns true if the transaction would pass one of these limits in the present state of the store. Such a transaction
 * must be refused before it is proposed. Only the branch with more bytes counts for the size. Its records count with
 * everything except values that weren't requested. For a sorted or filtered range with a limit, only keys count, since
 * any of the records may be in the result. Looks count in both branches. The transaction's own puts count in each range
 * that may find them.
 */
bool txn_exceeds_limits(const struct store *store, const struct txn *txn);
/* Returns the approximate time to execute the transaction, or to read it, in looks at keys. A look takes about 30 ns.
   Takes O(log n) for each range in the transaction. */
uint64_t txn_visits(const struct store *store, const struct txn *txn);
#define TXN_CHANGE_VISITS 16u /* looks for the change of one key */
/* Returns the largest number of keys that the compare looks at. If it compares values, each key counts as one more look
   for every TXN_BYTES_PER_VISIT bytes of compare->value. This number is part of the log's format, too. */
#define TXN_BYTES_PER_VISIT 256u
uint64_t txn_compare_visits(const struct store *store, const struct txn_compare *compare);

#endif
