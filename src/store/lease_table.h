/*
 * lease_table.h - the leases of a store, by their ids, and the keys that are attached to them. For the files of this
 * folder only.
 */
#ifndef CORACLE_STORE_LEASE_TABLE_H
#define CORACLE_STORE_LEASE_TABLE_H

#include "base/bytes.h"
#include "store/lease.h"

/*
 * Clients choose ids and keys, so hashes are seeded, and nothing may depend on the order of `slots`. Code that visits
 * all leases uses `leases`, whose order depends only on the changes that were made.
 */
struct lease_table {
    uint64_t seed;
    struct lease **slots;  /* open addressing by id with linear probing, at most half full */
    size_t capacity;       /* of `slots`: 0 or a power of two; `leases` has room for half as many */
    struct lease **leases; /* all leases, each at its `place` */
    size_t count;
    uint64_t key_memory_bytes; /* memory for the keys of all leases */
    uint64_t key_count;        /* total for all leases */
    /* The u64 ids of key-bound leases that have lost their last key. Some of them may have got another key since
       then. */
    struct buffer keyless;
};

/* The number of leases that a walk through all of them fetches ahead, so that cache misses overlap. */
#define LEASES_PREFETCHED 16u

void lease_table_free(struct lease_table *table);
struct lease *lease_table_find(const struct lease_table *table, uint64_t id);
/* Adds a lease. The id must be free. */
struct lease *lease_table_add(struct lease_table *table, uint64_t id, int64_t ttl_s);
/* Removes and frees the lease. */
void lease_table_remove(struct lease_table *table, struct lease *lease);
/* Detaches all keys of the lease at once. */
void lease_table_detach_all(struct lease_table *table, struct lease *lease);

/*
 * Tells the table that the key's newest version changes from `before` to `after`; either is NULL if there is no such
 * version. Either may have a lease or not. If a command makes the change, the lease of `after` must exist.
 */
void lease_table_key_changed(struct lease_table *table, struct store_record *before, struct store_record *after);

uint64_t lease_table_memory_bytes(const struct lease_table *table);
/* CHECKs that exactly the newest live records with a lease are attached. `attached` is the number that the caller
   found. */
void lease_table_verify(const struct lease_table *table, uint64_t attached);
bool lease_table_has_key(const struct lease_table *table, const struct store_record *record);

#endif
