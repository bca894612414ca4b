/*
 * store_leases.h - the replicated part of leases: their TTLs, and the keys attached to them. It is deterministic, and
 * has no clock. kv/lessor.h has the overview of leases, and explains how they expire.
 *
 * Puts and deletes attach and detach keys automatically (store.h). A key is attached to the lease that its newest
 * version names, provided that the lease existed at the time of the put. Commands ensure that it did.
 *
 * A *key-bound* lease must be revoked as soon as its last key is detached, whether by a delete or by a put with another
 * lease or none.
 */
#ifndef CORACLE_STORE_STORE_LEASES_H
#define CORACLE_STORE_STORE_LEASES_H

#include "store/lease_table.h"
#include "store/store.h"

/* The most keys that one call of store_lease_revoke deletes. A lease with more keys is revoked in several calls, to
   avoid blocking the event loop. */
#define LEASE_REVOKED_KEYS_MAX 16384u

/* Creates a lease. `id` must not be 0. Returns ERR_LEASE_EXISTS if it is in use. */
enum error store_lease_grant(struct store *store, uint64_t id, int64_t ttl_s);
/* Marks a newly granted lease as key-bound: it must be revoked when its last key is detached. */
void store_lease_bind(struct store *store, uint64_t id);
/* Returns the ID of a lease that must be revoked because it is key-bound (store_lease_bind) and has lost its last key.
   Returns 0 if there is none. After applying each log command, call this function until it returns 0. */
uint64_t store_lease_next_keyless(struct store *store);
/*
 * Deletes the lease and its keys, in key order, in one revision. *deleted (may be NULL) is set to the number of deleted
 * keys. No transaction may be open. Errors: ERR_LEASE_NOT_FOUND.
 *
 * If the lease has more than LEASE_REVOKED_KEYS_MAX keys, only that many are deleted, and the lease remains with
 * is_revoking set. It then accepts no new keys, and the caller must repeat the revoke until the lease is gone.
 */
enum error store_lease_revoke(struct store *store, uint64_t id, uint64_t *deleted);
/* Records the lease's remaining TTL in seconds; 0 means the full TTL. Does nothing if the lease doesn't exist. */
void store_lease_checkpoint(struct store *store, uint64_t id, int64_t remaining_s);

/* Returns the lease with this ID, or NULL if there is none. The lease is borrowed until it is revoked. */
struct lease *store_lease_find(const struct store *store, uint64_t id);
uint64_t store_lease_count(const struct store *store);
/* Returns the number of keys on all leases. */
uint64_t store_leased_key_count(const struct store *store);
/* Returns the lease at a position from 0 to store_lease_count - 1. The order is unspecified. */
struct lease *store_lease_at(const struct store *store, size_t position);

/*
 * The payload of KV_CHUNK_LEASES has 24 bytes per lease, in unspecified order: u64 ID, i64 TTL, i64 remaining TTL. The
 * top bit of the TTL is is_key_bound, and that of the remaining TTL is is_revoking. Attached keys aren't listed,
 * because each record names its lease.
 */
#define STORE_LEASE_ITEM_BYTES 24u
/* Appends all leases. */
void store_leases_encode(const struct store *store, struct buffer *out);
/* Adds the leases to a store that has no keys yet. After ERR_CORRUPT_FILE, the store must be discarded. */
enum error store_leases_decode(struct store *store, struct bytes payload);

#endif
