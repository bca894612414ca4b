#include "store/lease_table.h"

#include "base/check.h"
#include "base/mem.h"
#include "base/random.h"

#define TABLE_CAPACITY_MIN 16u
/* The bytes that the allocator is assumed to add to a lease and its keys. */
#define LEASE_OVERHEAD_BYTES 32u
/* The largest distance between a lease's home and its slot. A greater distance would mean that somebody chose colliding
   ids. */
#define PROBE_DISTANCE_MAX 256u

void lease_table_free(struct lease_table *table)
{
    for (size_t i = 0; i < table->count; i++) lease_free(table->leases[i]);
    mem_free(table->leases);
    mem_free(table->slots);
    buffer_free(&table->keyless);
    *table = (struct lease_table){0};
}

static size_t lease_home_slot(const struct lease_table *table, uint64_t id)
{
    return random_mix(table->seed ^ id) & (table->capacity - 1);
}

static size_t lease_slot(const struct lease_table *table, uint64_t id)
{
    size_t mask = table->capacity - 1, slot = lease_home_slot(table, id);
    while (table->slots[slot] != NULL && table->slots[slot]->id != id) slot = (slot + 1) & mask;
    return slot;
}

struct lease *lease_table_find(const struct lease_table *table, uint64_t id)
{
    return table->capacity == 0 ? NULL : table->slots[lease_slot(table, id)];
}

/* Returns the slot for an id that isn't in the table. Doesn't look at any lease. */
static size_t lease_free_slot(const struct lease_table *table, uint64_t id)
{
    size_t mask = table->capacity - 1, slot = lease_home_slot(table, id);
    while (table->slots[slot] != NULL) slot = (slot + 1) & mask;
    return slot;
}

static void lease_table_grow(struct lease_table *table)
{
    table->capacity = table->capacity == 0 ? TABLE_CAPACITY_MIN : 2 * table->capacity;
    CHECK(table->capacity / 2 <= UINT32_MAX);
    table->leases = mem_realloc(table->leases, table->capacity / 2 * sizeof table->leases[0]);
    mem_free(table->slots);
    table->slots = mem_alloc_zero(table->capacity * sizeof table->slots[0]);
    for (size_t i = 0; i < table->count; i++) {
        if (i + LEASES_PREFETCHED < table->count) __builtin_prefetch(table->leases[i + LEASES_PREFETCHED]);
        table->slots[lease_free_slot(table, table->leases[i]->id)] = table->leases[i];
    }
}

struct lease *lease_table_add(struct lease_table *table, uint64_t id, int64_t ttl_s)
{
    if (2 * (table->count + 1) > table->capacity) lease_table_grow(table);
    struct lease *lease = mem_alloc_zero(sizeof *lease);
    lease->id = id;
    lease->ttl_s = ttl_s;
    table->slots[lease_free_slot(table, id)] = lease;
    lease->position = (uint32_t)table->count;
    table->leases[table->count++] = lease;
    return lease;
}

void lease_table_remove(struct lease_table *table, struct lease *lease)
{
    /* The last lease moves to this place. */
    struct lease *last = table->leases[--table->count];
    last->position = lease->position;
    table->leases[last->position] = last;

    size_t mask = table->capacity - 1, slot = lease_slot(table, lease->id);
    for (size_t next = (slot + 1) & mask; table->slots[next] != NULL; next = (next + 1) & mask) {
        size_t home = lease_home_slot(table, table->slots[next]->id);
        if (((next - home) & mask) < ((next - slot) & mask)) continue;
        table->slots[slot] = table->slots[next];
        slot = next;
    }
    table->slots[slot] = NULL;
    lease_free(lease);
}

/* Changes a lease's keys, and the totals for all leases. */
static bool lease_table_update_key(struct lease_table *table, struct lease *lease, const struct store_record *before,
                                   struct store_record *after)
{
    table->key_memory_bytes -= lease_key_memory_bytes(lease);
    table->key_count -= lease->key_count;
    bool done = true;
    if (before != NULL) {
        done = lease_replace_key(lease, before, after);
    } else {
        lease_attach(lease, after);
    }
    table->key_memory_bytes += lease_key_memory_bytes(lease);
    table->key_count += lease->key_count;
    return done;
}

static struct lease *lease_of_record(const struct lease_table *table, const struct store_record *record)
{
    if (record == NULL || store_record_lease(record) == 0) return NULL;
    return lease_table_find(table, store_record_lease(record));
}

void lease_table_key_changed(struct lease_table *table, struct store_record *before, struct store_record *after)
{
    if ((before == NULL || store_record_lease(before) == 0) && (after == NULL || store_record_lease(after) == 0))
        return;
    struct lease *old = lease_of_record(table, before), *new = lease_of_record(table, after);
    /* If a key is renewed under the same lease, as heartbeats do, it keeps its place. */
    if (old != NULL && new == old && lease_table_update_key(table, old, before, after)) return;
    if (old != NULL)
        lease_table_update_key(table, old, before,
                               NULL); /* the key isn't there if it was put before the lease existed */
    if (old != NULL && old->is_key_bound && old->key_count == 0) buffer_append_u64(&table->keyless, old->id);
    if (new != NULL) lease_table_update_key(table, new, NULL, after);
}

uint64_t lease_table_memory_bytes(const struct lease_table *table)
{
    return (table->capacity + table->capacity / 2) * sizeof table->slots[0] +
           table->count * (sizeof(struct lease) + LEASE_OVERHEAD_BYTES) + table->key_memory_bytes +
           table->keyless.capacity;
}

bool lease_table_has_key(const struct lease_table *table, const struct store_record *record)
{
    const struct lease *lease = lease_of_record(table, record);
    return lease != NULL && lease_has_key(lease, record);
}

void lease_table_verify(const struct lease_table *table, uint64_t attached)
{
    size_t slots_taken = 0;
    for (size_t slot = 0; slot < table->capacity; slot++) slots_taken += table->slots[slot] != NULL;
    CHECK(slots_taken == table->count);
    uint64_t keys = 0, key_memory_bytes = 0;
    for (size_t position = 0; position < table->count; position++) {
        const struct lease *lease = table->leases[position];
        size_t slot = lease_slot(table, lease->id);
        CHECK(lease->position == position && table->slots[slot] == lease);
        CHECK(((slot - lease_home_slot(table, lease->id)) & (table->capacity - 1)) <= PROBE_DISTANCE_MAX);
        lease_verify(lease);
        keys += lease->key_count;
        key_memory_bytes += lease_key_memory_bytes(lease);
    }
    CHECK(keys == attached && keys == table->key_count && key_memory_bytes == table->key_memory_bytes);
}

void lease_table_detach_all(struct lease_table *table, struct lease *lease)
{
    table->key_memory_bytes -= lease_key_memory_bytes(lease);
    table->key_count -= lease->key_count;
    lease_detach_all(lease);
}
