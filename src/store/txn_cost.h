/*
 * txn_cost.h - the limits on transactions, and estimates of a transaction's cost before it is executed. Cost is
 * measured in *key visits* (base/work.h), each about 30 ns.
 */
#ifndef CORACLE_STORE_TXN_COST_H
#define CORACLE_STORE_TXN_COST_H

#include "base/work.h"
#include "store/store.h"
#include "store/store_request.h"

/* The maximum size of a transaction's response. It is limited because the whole response is held in memory at once. A
   transaction also blocks the event loop, so its cost is limited as well (TXN_VISITS_MAX). */
#define TXN_RESPONSE_BYTES_MAX (16u * 1024 * 1024)
/* When a response is checked against TXN_RESPONSE_BYTES_MAX, each value counts as at most this many bytes. Twice this
   cap is below that limit, so a response can hold two values, however large they are. Values above the cap exist only
   if --max-request-bytes was raised. */
#define TXN_RESPONSE_VALUE_BYTES_COUNTED (7u * 1024 * 1024)
static inline uint64_t txn_response_value_bytes(uint64_t value_bytes)
{
    return value_bytes < TXN_RESPONSE_VALUE_BYTES_COUNTED ? value_bytes : TXN_RESPONSE_VALUE_BYTES_COUNTED;
}
/* A transaction whose compares need more than this many key visits (txn_compare_visits) is rejected when it is
   applied. All members must reach the same decision, so this value can't change without breaking compatibility
   between releases. */
#define TXN_VISITS_MAX 200000u
/* The limit on the work (base/work.h) that a transaction's range operations may do. Exceeding it only makes the
   response fail, and the writes are still applied. So unlike TXN_VISITS_MAX, this value may differ between releases. */
#define TXN_WORK_MAX ((uint64_t)TXN_VISITS_MAX * WORK_KEY_VISIT)

/*
 * Estimates the size of the transaction's response in the store's current state. Returns TXN_OVER_LIMITS if it would
 * exceed TXN_RESPONSE_BYTES_MAX or TXN_VISITS_MAX. It must then be rejected before it is proposed.
 *
 * Key visits are summed over both branches. The response size is that of the larger branch, and excludes values that
 * weren't requested. A sorted or filtered range with a limit is charged for all its keys, because any of them may end
 * up in the result, but not for their values. The transaction's own puts count in every range that may return them.
 */
uint64_t txn_estimate_response(const struct store *store, const struct txn *txn);
#define TXN_OVER_LIMITS UINT64_MAX
/* Estimates the stored bytes that the transaction processes, although neither its request nor its response has them: the
   values that its puts keep, and the keys and values that its compares scan. Takes O(log n) per operation. */
uint64_t txn_stored_bytes(const struct store *store, const struct txn *txn);
/* Estimates the cost of executing the transaction, in key visits. Takes O(log n) per range. */
uint64_t txn_visits(const struct store *store, const struct txn *txn);
/* How the cost of a transaction depends on the store. Both branches count. Both fields are 0 if it doesn't. */
struct txn_reach {
    uint64_t copy_count;     /* puts that keep a value */
    uint64_t visits_per_key; /* what one more key in the store may add to txn_visits */
};
/* Adds the transaction's reach to *reach. */
void txn_add_reach(const struct txn *txn, struct txn_reach *reach);
#define TXN_CHANGE_VISITS 16u /* the cost of changing one key */
/* txn_compare_visits returns an upper bound on the key visits of a compare. Comparing values costs one more visit per
   key for every TXN_BYTES_PER_VISIT bytes of compare->value. The result decides whether a transaction is applied
   (TXN_VISITS_MAX), so all releases must use the same formula. */
#define TXN_BYTES_PER_VISIT 256u
uint64_t txn_compare_visits(const struct store *store, const struct txn_compare *compare);

#endif
