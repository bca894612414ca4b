/*
 * place.h - places in a queue of keys, as in etcd's package concurrency. Locks and elections are made of them.
 *
 *     name/7f01   created at 5    the first place: holds the lock, or leads
 *     name/7f09   created at 8    waits until the place before it is gone
 *     name/6b22   created at 9    waits, too
 *
 * A place's key is the name, a slash, and the hexadecimal id of the key's lease. So clients of that package and clients
 * of the services Lock and Election share one queue.
 *
 * Other keys below the name, such as those of a lock "name/other", aren't places. But the package counts them as
 * places, so its clients also wait for them. Both agree on who is first, because a place that is the first of all keys
 * is also the first of the places.
 */
#ifndef CORACLE_API_ETCD_PLACE_H
#define CORACLE_API_ETCD_PLACE_H

#include "api/api.h"

/* Appends "name/", which all places of the queue begin with. */
void wait_queue_prefix(struct bytes name, struct buffer *out);
/* Appends the key of a lease's place in the queue with this prefix. */
void wait_queue_key(struct bytes prefix, uint64_t lease, struct buffer *out);
/* Appends the end of the range of keys that begin with the prefix. */
void wait_queue_end(struct bytes prefix, struct buffer *out);

/* Returns ERR_OK if the caller may read all places of the queue, and so may wait in it. Else returns an error from
   kv/users.h. */
enum error wait_queue_check(const struct api *api, const struct caller *caller, struct bytes prefix);

/* Returns the first place, or NULL if there is none. Borrowed until the store changes, as is the next function's
   result. */
const struct store_record *wait_queue_first(const struct store *store, struct bytes prefix);
/* Returns the last existing place that was created before `created`. */
const struct store_record *wait_queue_before(const struct store *store, struct bytes prefix, store_revision created);

/* Returns the command that does `op` if the key is still the one that was created at revision `created`. */
struct entry *wait_queue_change(struct bytes key, store_revision created, struct txn_op *op);

#endif
