/*
 * lease_table.h - leases by ID, and the keys attached to each lease. Other directories use store_leases.h, and need
 * only struct lease from here.
 *
 * A lease refers to each of its keys by the key's newest record. It holds neither copies nor references, because the
 * store owns the newest version anyway. Up to LEASE_ARRAY_KEYS_MAX keys are kept in an array, and more in a B+tree.
 *
 * Memory: about 120 bytes per lease, including its table entry, and 8 to 16 bytes per key. Keys cost somewhat more just
 * above the array's limit, where the tree is nearly empty.
 */
#ifndef CORACLE_STORE_LEASE_TABLE_H
#define CORACLE_STORE_LEASE_TABLE_H

#include "base/bytes.h"
#include "store/store_record.h"

struct lease {
    uint64_t id;
    int64_t ttl_s; /* as granted */
    /* The remaining TTL in seconds, as recorded by the last lease checkpoint in the Raft log. 0 means the full TTL:
       there has been no checkpoint since the lease was granted or last renewed. */
    int64_t remaining_s;
    struct store_record **keys; /* the keys' newest records, unordered; at most LEASE_ARRAY_KEYS_MAX */
    struct index *key_tree;     /* replaces the array `keys` once it overflows; NULL until then */
    uint32_t key_count;
    uint32_t key_capacity; /* capacity of `keys` */
    uint32_t position;     /* index in lease_table.leases */
    /* The following fields belong to the lessor (kv/lessor.h). They are valid only on the leader, and aren't
       replicated. */
    time_ns deadline;
    uint32_t heap_slot; /* position in the lessor's heap; 0 if not queued */
    bool revoke_proposed;
    bool checkpointed; /* a checkpoint with less than the full TTL has been proposed or applied */
    bool renewed : 1;  /* renewed since this member became leader */
    /* The lease was granted before this member became leader, and hasn't been renewed since then. If this is set,
       `deadline` includes a grace period. */
    bool inherited : 1;
    /* The next two fields are replicated. */
    bool is_key_bound; /* revoked automatically when its last key is detached */
    bool is_revoking;  /* revoked, but not all of its keys are deleted yet */
    /* Identifies the client whose lease quota (kv.lease_shares) this lease counts against; not replicated. */
    uint32_t owner;
};

#define LEASE_ARRAY_KEYS_MAX 16u

/* Stores the newest records of the lease's first `count` keys in `out`, in key order. `count` must not exceed
   key_count, and must equal it if the lease has no key_tree. The records are borrowed. */
void lease_first_keys(const struct lease *lease, uint32_t count, const struct store_record **out);
/* Returns the number of the lease's keys in [key, end). An empty end means all keys from `key` on. */
uint32_t lease_keys_between(const struct lease *lease, struct bytes key, struct bytes end);

/*
 * All leases, indexed by ID. Clients choose the IDs, so the hash function is seeded against collision attacks. The
 * order of `slots` depends on the seed, and must never affect a result. To iterate, use `leases`, whose order depends
 * only on the sequence of grants and revokes.
 */
struct lease_table {
    uint64_t seed;
    struct lease **slots;  /* open addressing by id with linear probing, at most half full */
    size_t capacity;       /* size of `slots`: 0 or a power of two; `leases` is half as large */
    struct lease **leases; /* dense array, indexed by lease->position */
    size_t count;
    uint64_t key_memory_bytes; /* memory of all leases' key arrays and trees */
    uint64_t key_count;        /* keys attached to any lease */
    /* The IDs, as u64 values, of leases with is_key_bound set that lost their last key and are due to be revoked. Some
       of them might have gained another key since. */
    struct buffer keyless;
};

/* Prefetch distance when iterating over all leases. */
#define LEASES_PREFETCHED 16u

void lease_table_free(struct lease_table *table);
struct lease *lease_table_find(const struct lease_table *table, uint64_t id);
/* Adds a lease, which the table owns. The ID must be unused. */
struct lease *lease_table_add(struct lease_table *table, uint64_t id, int64_t ttl_s);
/* Removes and frees the lease. */
void lease_table_remove(struct lease_table *table, struct lease *lease);
/* Detaches all keys of the lease at once. */
void lease_table_detach_all(struct lease_table *table, struct lease *lease);

/*
 * Updates which lease a key is attached to, when the key's newest version changes from `before` to `after`. `before` is
 * NULL if the key is created, and `after` is NULL if it is deleted. The key is attached to the lease that `after` names
 * only if that lease exists.
 */
void lease_table_key_changed(struct lease_table *table, struct store_record *before, struct store_record *after);

uint64_t lease_table_memory_bytes(const struct lease_table *table);

#endif
