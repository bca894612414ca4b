#include "store/store_leases.h"

#include "base/check.h"
#include "base/mem.h"
#include "store/store_internal.h"

/* In a snapshot, is_key_bound is stored in the top bit of the TTL, and is_revoking in the top bit of the remaining
   TTL. */
#define KEY_BOUND_BIT (1ull << 63)
#define REVOKING_BIT (1ull << 63)

enum error store_lease_grant(struct store *store, uint64_t id, int64_t ttl_s)
{
    CHECK(id != 0);
    if (lease_table_find(&store->leases, id) != NULL) return ERR_LEASE_EXISTS;
    lease_table_add(&store->leases, id, ttl_s);
    return ERR_OK;
}

void store_lease_bind(struct store *store, uint64_t id)
{
    struct lease *lease = lease_table_find(&store->leases, id);
    CHECK(lease != NULL && lease->key_count == 0);
    lease->is_key_bound = true;
}

uint64_t store_lease_next_keyless(struct store *store)
{
    struct buffer *keyless = &store->leases.keyless;
    while (keyless->size > 0) {
        keyless->size -= sizeof(uint64_t);
        const struct lease *lease = lease_table_find(&store->leases, get_u64(keyless->data + keyless->size));
        if (lease != NULL && lease->key_count == 0) return lease->id;
    }
    buffer_free(keyless);
    return 0;
}

enum error store_lease_revoke(struct store *store, uint64_t id, uint64_t *deleted)
{
    struct lease_table *table = &store->leases;
    struct lease *lease = lease_table_find(table, id);
    if (deleted != NULL) *deleted = 0;
    if (lease == NULL) return ERR_LEASE_NOT_FOUND;
    bool is_last_batch = lease->key_count <= LEASE_REVOKED_KEYS_MAX;
    uint32_t count = is_last_batch ? lease->key_count : LEASE_REVOKED_KEYS_MAX;
    const struct store_record **keys = mem_alloc((count + 1) * sizeof keys[0]);
    lease_first_keys(lease, count, keys);
    if (is_last_batch) {
        lease_table_detach_all(table, lease); /* faster than detaching the keys one by one */
    } else {
        lease->is_revoking = true;
    }
    store_begin(store);
    for (uint32_t i = 0; i < count; i++) CHECK(store_delete(store, store_record_key(keys[i]), NULL));
    store_end(store);
    mem_free(keys);
    if (is_last_batch) lease_table_remove(table, lease);
    if (deleted != NULL) *deleted = count;
    return ERR_OK;
}

void store_lease_checkpoint(struct store *store, uint64_t id, int64_t remaining_s)
{
    struct lease *lease = lease_table_find(&store->leases, id);
    if (lease != NULL) lease->remaining_s = remaining_s;
}

struct lease *store_lease_find(const struct store *store, uint64_t id)
{
    return lease_table_find(&store->leases, id);
}

uint64_t store_lease_count(const struct store *store)
{
    return store->leases.count;
}

uint64_t store_leased_key_count(const struct store *store)
{
    return store->leases.key_count;
}

struct lease *store_lease_at(const struct store *store, size_t position)
{
    CHECK(position < store->leases.count);
    return store->leases.leases[position];
}

/* ---- snapshots ---- */

void store_leases_encode(const struct store *store, struct buffer *out)
{
    const struct lease_table *table = &store->leases;
    buffer_reserve(out, table->count * STORE_LEASE_ITEM_BYTES);
    for (size_t position = 0; position < table->count; position++) {
        if (position + LEASES_PREFETCHED < table->count)
            __builtin_prefetch(table->leases[position + LEASES_PREFETCHED]);
        const struct lease *lease = table->leases[position];
        buffer_append_u64(out, lease->id);
        buffer_append_u64(out, (uint64_t)lease->ttl_s | (lease->is_key_bound ? KEY_BOUND_BIT : 0));
        buffer_append_u64(out, (uint64_t)lease->remaining_s | (lease->is_revoking ? REVOKING_BIT : 0));
    }
}

enum error store_leases_decode(struct store *store, struct bytes payload)
{
    /* Leases must be loaded before keys, because a loaded key is attached only to an existing lease. */
    if (payload.size % STORE_LEASE_ITEM_BYTES != 0 || store->index.keys > 0) return ERR_CORRUPT_FILE;
    struct reader reader = reader_of(payload);
    while (reader_left(&reader) > 0) {
        uint64_t id = reader_u64(&reader);
        uint64_t ttl = reader_u64(&reader);
        uint64_t remaining = reader_u64(&reader);
        if (id == 0 || lease_table_find(&store->leases, id) != NULL) return ERR_CORRUPT_FILE;
        struct lease *lease = lease_table_add(&store->leases, id, (int64_t)(ttl & ~KEY_BOUND_BIT));
        lease->is_key_bound = ttl & KEY_BOUND_BIT;
        lease->remaining_s = (int64_t)(remaining & ~REVOKING_BIT);
        lease->is_revoking = remaining & REVOKING_BIT;
    }
    return ERR_OK;
}
