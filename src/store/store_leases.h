/*
 * store_leases.h - the leases of a store, and the keys that are attached to them. Part of struct store; deterministic,
 * without a clock.
 *
 * Commands grant and revoke leases. When a lease has expired, the leader proposes to revoke it (kv/lessor.h). Puts and
 * deletes attach and detach keys automatically (store.h).
 *
 * A key is attached to the lease that its newest version names, if that lease existed at the time of the put (commands
 * ensure this).
 *
 * A lease may be key-bound, which means that it ends with its last key. Such a lease must be revoked when its last key
 * has left it, because the key was deleted, or was put with another lease or none.
 */
#ifndef CORACLE_STORE_STORE_LEASES_H
#define CORACLE_STORE_STORE_LEASES_H

#include "store/lease_table.h"
#include "store/store.h"

/* A lease with more keys is revoked in parts, since deleting all keys at once would make all clients wait. */
#define LEASE_REVOKED_KEYS_MAX 16384u

/* Returns ERR_LEASE_EXISTS if the id is taken. `id` must not be 0. */
enum error store_lease_grant(struct store *store, uint64_t id, int64_t ttl_s);
/* Makes a lease that was just granted key-bound. */
void store_lease_bind(struct store *store, uint64_t id);
/* Returns the id of a key-bound lease that has lost its last key and must be revoked, or 0. Call this after each
   command, until it returns 0. */
uint64_t store_lease_next_keyless(struct store *store);
/* Deletes the lease and its keys, in one revision and in key order. If there are more than LEASE_REVOKED_KEYS_MAX keys,
   deletes only the first ones. Then the lease is ending and takes no more keys, and must be revoked again until it is
   gone. Don't call this within a transaction. Returns ERR_LEASE_NOT_FOUND if there is no such lease. */
enum error store_lease_revoke(struct store *store, uint64_t id, uint64_t *deleted);
/* Does nothing if the lease doesn't exist. */
void store_lease_checkpoint(struct store *store, uint64_t id, int64_t remaining_s);

/* Returns NULL if there is none. The lease is borrowed until it is revoked. */
struct lease *store_lease_find(const struct store *store, uint64_t id);
uint64_t store_lease_count(const struct store *store);
/* Returns the number of keys on all leases. */
uint64_t store_leased_key_count(const struct store *store);
/* Returns the lease at a place from 0 to store_lease_count - 1. The order has no meaning. */
struct lease *store_lease_at(const struct store *store, size_t position);

/*
 * For snapshots. The payload of KV_CHUNK_LEASES has 24 bytes for each lease, in an order without meaning: u64 id, i64
 * TTL, i64 remaining time. The highest bit of the TTL is set if the lease is key-bound. The highest bit of the
 * remaining time is set if the lease is ending. The keys follow from the records.
 */
#define STORE_LEASE_ITEM_BYTES 24u
/* Appends all leases. */
void store_leases_encode(const struct store *store, struct buffer *out);
/* Adds the leases to a store whose keys aren't loaded yet. After ERR_CORRUPT_FILE, the store must be thrown away. */
enum error store_leases_decode(struct store *store, struct bytes payload);

#endif
