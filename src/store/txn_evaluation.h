/*
 * txn_evaluation.h - evaluates transactions (store/store_request.h) against the store, by etcd's rules, the same on
 * every member.
 *
 * The order is as follows. First all compares, also nested ones, look at the state before the transaction. Then the
 * operations that they select are checked: leases exist, kept values exist, revisions can be read. If a check fails,
 * nothing is changed and the error is the answer. Otherwise the operations are executed one after the other, and each
 * sees the changes of the earlier ones. All changes have the same revision.
 *
 * The API checks the rules that concern only the request (limits, no key twice, nothing empty). This module doesn't
 * check them.
 */
#ifndef CORACLE_STORE_TXN_EVALUATION_H
#define CORACLE_STORE_TXN_EVALUATION_H

#include "base/arena.h"
#include "store/range_evaluation.h"
#include "store/txn_cost.h"

/* The answer to one operation. Answers form a tree in an arena. The records are borrowed until the next change of the
   store, unless txn_response_ref is called. */
struct txn_response {
    enum txn_op_kind kind;
    store_revision revision; /* the store's revision after the operation */
    uint64_t count;          /* range: keys in the range; delete: deleted keys */
    bool more;               /* range: the limit cut off at least one record */
    bool keys_only;          /* range: values weren't requested */
    bool succeeded;          /* nested: its compares held */
    /* Only in the outermost answer: the answer is larger than TXN_RESPONSE_BYTES_MAX, so records are missing. All changes
       were made. */
    bool too_large;
    /* range: the requested records; put: the previous version, if there is one; delete: the deleted records */
    const struct store_record **records;
    uint32_t record_count;
    struct txn_response *responses; /* nested: one for each executed operation */
    uint32_t response_count;
};

/*
 * Executes the transaction between its own store_begin and store_end. *out is then of kind TXN_NESTED. If `arena` is
 * NULL, nothing is collected and `out` isn't touched; members use this for requests of other members' clients. Errors,
 * with nothing changed: ERR_LEASE_NOT_FOUND, ERR_KEY_MISSING, ERR_COMPACTED, ERR_FUTURE_REVISION, ERR_TOO_LARGE.
 */
enum error txn_apply(struct store *store, const struct txn *txn, struct arena *arena, struct txn_response *out);
enum error txn_apply_put(struct store *store, const struct put_request *request, struct arena *arena,
                         struct txn_response *out);
enum error txn_apply_delete(struct store *store, const struct delete_request *request, struct arena *arena,
                            struct txn_response *out);

/* Returns the answer to a single range. The records belong to `found`, so the answer is valid as long as that. */
struct txn_response txn_response_of_range(const struct range_request *request, const struct range_result *found);

/* Returns true if the transaction, with its nested ones, has only ranges. Such a transaction needs no place in the log,
   and txn_read answers it. */
bool txn_is_read_only(const struct txn *txn);
/* Returns true if there is a put in either branch, or in a nested transaction. */
bool txn_may_put(const struct txn *txn);
enum error txn_read(const struct store *store, const struct txn *txn, struct arena *arena, struct txn_response *out);

/* txn_response_ref takes a reference to each record of the tree, so that the records stay valid when the store changes.
   txn_response_unref gives the references back. */
void txn_response_ref(struct txn_response *response);
void txn_response_unref(struct txn_response *response);

#endif
