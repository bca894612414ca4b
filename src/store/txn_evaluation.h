/*
 * txn_evaluation.h - executes transactions (store_request.h) deterministically, with the semantics of etcd's KV.Txn.
 *
 * 1. All compares, including nested ones, are evaluated against the state before the transaction.
 * 2. The selected operations are validated: leases exist, keys with keep_value or keep_lease exist, and revisions are
 *    readable. On an error, nothing is changed.
 * 3. The operations are executed in order. Each sees the changes of earlier ones, and all changes share one revision.
 *
 * Rules that depend only on the request (size limits, duplicate keys, empty keys) are checked by the API, not here.
 */
#ifndef CORACLE_STORE_TXN_EVALUATION_H
#define CORACLE_STORE_TXN_EVALUATION_H

#include "base/arena.h"
#include "store/range_evaluation.h"
#include "store/txn_cost.h"

/* The response to one operation. Responses form a tree in an arena. Records are borrowed until the store changes,
   unless txn_response_ref is called. */
struct txn_response {
    enum txn_op_kind kind;
    store_revision revision; /* the store's revision after the operation */
    uint64_t count;          /* range: keys in the range; delete: deleted keys */
    bool more;               /* range: the limit dropped at least one record */
    bool keys_only;          /* range: values weren't requested */
    bool succeeded;          /* nested: its compares held */
    /* True if the response is incomplete, because collecting its records would exceed TXN_RESPONSE_BYTES_MAX or
       TXN_WORK_MAX. All writes were still applied. Only the outermost response has this flag set. */
    bool too_large;
    /* range: the requested records; put: the previous version, if there is one; delete: the deleted records */
    const struct store_record **records;
    uint32_t record_count;
    struct txn_response *responses; /* nested: one for each executed operation */
    uint32_t response_count;
};

/*
 * Executes the transaction within its own store_begin and store_end, and sets *out to a response of kind TXN_NESTED. If
 * `arena` is NULL, no response is built and `out` is ignored; members do that for requests proposed elsewhere.
 *
 * Errors, with nothing changed: ERR_LEASE_NOT_FOUND, ERR_KEY_MISSING, ERR_COMPACTED, ERR_FUTURE_REVISION,
 * ERR_TOO_LARGE.
 */
enum error txn_apply(struct store *store, const struct txn *txn, struct arena *arena, struct txn_response *out);
enum error txn_apply_put(struct store *store, const struct put_request *request, struct arena *arena,
                         struct txn_response *out);
enum error txn_apply_delete(struct store *store, const struct delete_request *request, struct arena *arena,
                            struct txn_response *out);

/* Calls `visit` for each put and delete that txn_apply would execute now, in order. Calls it for none if txn_apply
   would fail. */
typedef void txn_write_visitor(void *user, const struct txn_op *op);
void txn_visit_writes(const struct store *store, const struct txn *txn, txn_write_visitor *visit, void *user);

/* Wraps a range result as a response, which borrows the records array from `found`. */
struct txn_response txn_response_of_range(const struct range_request *request, const struct range_result *found);

/* Returns true if the transaction, including nested ones, contains only ranges. It then needs no log entry, and can be
   executed by txn_read. */
bool txn_is_read_only(const struct txn *txn);
/* Returns true if there is a put in either branch, or in a nested transaction. */
bool txn_may_put(const struct txn *txn);
enum error txn_read(const struct store *store, const struct txn *txn, struct arena *arena, struct txn_response *out);

/* These take and drop a reference to every record in the response tree, so that the response stays valid when the store
   changes. */
void txn_response_ref(struct txn_response *response);
void txn_response_unref(struct txn_response *response);

#endif
