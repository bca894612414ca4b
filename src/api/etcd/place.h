/*
 * The Lock and Election services. Both use a wait queue of keys, compatible with etcd's Go package `concurrency`.
 *
 *      name/7f01   created at 5    the first waiter: holds the lock, or is the leader
 *      name/7f09   created at 8    waits until its predecessor is deleted
 *      name/6b22   created at 9    waits, too
 *
 * A waiter's key is the name, a slash, and the ID of its lease in hexadecimal. So clients of that package and clients
 * of these services share one queue.
 *
 * Other keys below the name, such as those of a lock "name/other", aren't waiters here, but the Go package waits for
 * them, too. Mutual exclusion still holds, because a waiter that is the oldest of all keys is also the oldest waiter.
 */
#ifndef CORACLE_API_ETCD_PLACE_H
#define CORACLE_API_ETCD_PLACE_H

#include "api/api.h"

/* Appends "name/", the prefix of all keys in the queue. */
void wait_queue_prefix(struct bytes name, struct buffer *out);
/* Appends the key of the waiter with this lease. Like etcd, formats the lease as a signed number. */
void wait_queue_key(struct bytes prefix, uint64_t lease, struct buffer *out);
/* Appends the end of the range of keys that begin with the prefix. */
void wait_queue_end(struct bytes prefix, struct buffer *out);

/* Returns ERR_OK if the caller may read the entire queue, which waiting requires. Otherwise returns an error from
   kv/users.h. */
enum error wait_queue_check(const struct api *api, const struct caller *caller, struct bytes prefix);

/* Returns the first waiter's record, or NULL. Borrowed until the store changes. */
const struct store_record *wait_queue_first(const struct store *store, struct bytes prefix);
/* Returns the record of the last waiter created before revision `created`, or NULL. Borrowed until the store
   changes. */
const struct store_record *wait_queue_before(const struct store *store, struct bytes prefix, store_revision created);

/* Returns a command that executes `op` only if the key's create revision is still `created`. */
struct entry *wait_queue_change(struct bytes key, store_revision created, struct txn_op *op);

#endif
