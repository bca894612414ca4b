/*
 * wait_queue.h - the keys of a lock or an election, which are compatible with etcd's Go package `concurrency`.
 *
 *      name/7f01   created at 5    the first waiter: holds the lock, or is the leader
 *      name/7f09   created at 8    waits until its predecessor is deleted
 *      name/6b22   created at 9    waits, too
 *
 * A waiter's key is the name, a slash, and the ID of its lease in hexadecimal. The Go package uses the same keys, so
 * its clients, those of the Lock and Election services, and those of REST share one queue.
 *
 * These functions ignore other keys below the name, such as those of a lock "name/other", while the Go package waits for
 * those keys, too. Mutual exclusion still holds, because a waiter that is the oldest of all keys is also the oldest
 * waiter.
 *
 * queue_index.h finds a call's position in the queue, and may have to scan it. That never happens while a watch event is
 * delivered: one event may wake thousands of calls, and the events of all other watchers would wait for them. A call that
 * is woken yields instead, so that the work counts against its own client's share of the time (server/scheduler.h).
 */
#ifndef CORACLE_API_ETCD_WAIT_QUEUE_H
#define CORACLE_API_ETCD_WAIT_QUEUE_H

#include "api/api.h"

/* The most that follows the prefix in a waiter's key: a minus sign, and 16 digits. */
#define WAIT_QUEUE_LEASE_BYTES_MAX 17u

/* Appends "name/", the prefix of all keys in the queue. */
void wait_queue_prefix(struct bytes name, struct buffer *out);
/* Appends the key of the waiter with this lease. Like etcd, formats the lease as a signed number. */
void wait_queue_key(struct bytes prefix, uint64_t lease, struct buffer *out);
/* Appends the end of the range of keys that begin with the prefix. */
void wait_queue_end(struct bytes prefix, struct buffer *out);
/* Returns true if the prefix, with which the key must begin, is followed by a lease ID as wait_queue_key formats it. */
bool wait_queue_is_waiter(struct bytes prefix, struct bytes key);

/* Returns ERR_OK if the caller may read the entire queue, which waiting requires. Otherwise returns an error from
   kv/users.h. */
enum error wait_queue_check(const struct api *api, const struct caller *caller, struct bytes prefix);

/* Appends a clause that names the first waiter to a client that gives up: `another client holds it (key "jobs/1da3",
   lease 7587, value "host-a")`. `lease` is in that client's notation, or NULL if the key has none. Such a key never
   expires, so the text then says what to do. */
void wait_queue_describe_holder(struct bytes key, const char *lease, struct bytes value, struct buffer *out);

/* Returns a command that executes `op` only if the key's create revision is still `created`. */
struct entry *wait_queue_change(struct bytes key, store_revision created, struct txn_op *op);

#endif
