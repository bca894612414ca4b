/*
 * lease_table.h - the leases of a store, by their ids, and the keys that are attached to them. For the files of this
 * folder only.
 */
#ifndef CORACLE_STORE_LEASE_TABLE_H
#define CORACLE_STORE_LEASE_TABLE_H

#include "base/bytes.h"
#include "store/store_record.h"

struct lease {
    uint64_t id;
    int64_t ttl_s; /* as granted */
    /* The remaining time at the last checkpoint. 0 if there was none since the lease was granted or renewed. */
    int64_t remaining_s;
    struct store_record **keys; /* up to LEASE_ARRAY_KEYS_MAX, unordered */
    struct index *key_tree;     /* used instead of `keys` if there are more; otherwise NULL */
    uint32_t key_count;
    uint32_t key_capacity; /* of `keys` */
    uint32_t position;     /* in the table (lease_table.h) */
    /* The next fields belong to the lessor (kv/lessor.h) while this member leads. These fields aren't part of the
       replicated state. */
    time_ns deadline;
    uint32_t heap_slot; /* in the lessor's queue; 0 if it isn't there */
    bool revoke_proposed;
    bool checkpointed;  /* the log has, or may get, a remaining time below the TTL */
    bool renewed : 1;   /* since this member began to lead */
    bool inherited : 1; /* not renewed yet, so the deadline also includes a new leader's election timeout */
    /* The next two fields are replicated again. */
    bool is_key_bound; /* the lease ends with its last key */
    bool is_revoking;  /* the lease was revoked, but some of its keys are left */
    uint32_t owner;    /* see struct kv; not replicated */
};

#define LEASE_ARRAY_KEYS_MAX 16u

/* Copies the newest records of the lease's first `count` keys in key order. The lease must have as many keys, and if it
   has few, all of them must be copied. Only visits the keys if there are few of them. */
void lease_first_keys(const struct lease *lease, uint32_t count, const struct store_record **out);
/* Returns the number of the lease's keys in [key, end). An empty end means all keys from `key` on. */
uint32_t lease_keys_between(const struct lease *lease, struct bytes key, struct bytes end);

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
