/*
 * lease.h - a lease, and the keys that are attached to it.
 *
 * A lease knows its keys by their newest records, but has neither copies of the keys nor references to the records,
 * since the store owns each newest version anyway. If a lease has many keys, they are in an index of their own.
 *
 * A lease needs 80 bytes and its entry in the table, about 120 bytes in all. Each of its keys needs 8 to 16 bytes, and
 * somewhat more if there are about twenty keys.
 */
#ifndef CORACLE_STORE_LEASE_H
#define CORACLE_STORE_LEASE_H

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

void lease_free(struct lease *lease);

void lease_attach(struct lease *lease, struct store_record *record);
/* Replaces `before` by `after`, which has the same key, or removes it if `after` is NULL. Returns false if `before`
   isn't attached. */
bool lease_replace_key(struct lease *lease, const struct store_record *before, struct store_record *after);
/* Detaches all keys. */
void lease_detach_all(struct lease *lease);
bool lease_has_key(const struct lease *lease, const struct store_record *record);

/* Copies the newest records of the lease's first `count` keys in key order. The lease must have as many keys, and if it
   has few, all of them must be copied. Only visits the keys if there are few of them. */
void lease_first_keys(const struct lease *lease, uint32_t count, const struct store_record **out);
/* Returns the number of the lease's keys in [key, end). An empty end means all keys from `key` on. */
uint32_t lease_keys_between(const struct lease *lease, struct bytes key, struct bytes end);
/* Returns the memory for the keys. */
uint64_t lease_key_memory_bytes(const struct lease *lease);

/* CHECKs that all attached keys are live and name this lease. */
void lease_verify(const struct lease *lease);

#endif
