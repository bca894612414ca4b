#include "store/lease_table.h"

#include "base/check.h"
#include "base/mem.h"
#include "base/random.h"
#include "base/sort.h"
#include "store/key_index.h"

#define KEYS_CAPACITY_MIN 2u
#define TABLE_CAPACITY_MIN 16u
/* Estimated allocator overhead of a lease and its key array. */
#define LEASE_OVERHEAD_BYTES 32u

/* ---- the keys of one lease ---- */

/* Returns the size in bytes of the lease's key array or tree. */
static uint64_t lease_key_memory_bytes(const struct lease *lease)
{
    uint64_t many = lease->key_tree == NULL ? 0 : sizeof *lease->key_tree + lease->key_tree->memory_bytes;
    return many + lease->key_capacity * sizeof lease->keys[0];
}

static void lease_tree_insert(struct index *index, struct store_record *record)
{
    struct index_path path;
    index_seek(index, store_record_key(record), &path);
    index_insert(index, &path, record);
}

static void lease_convert_to_tree(struct lease *lease)
{
    lease->key_tree = mem_alloc(sizeof *lease->key_tree);
    index_init(lease->key_tree);
    for (uint32_t i = 0; i < lease->key_count; i++) lease_tree_insert(lease->key_tree, lease->keys[i]);
    mem_free(lease->keys);
    lease->keys = NULL;
    lease->key_capacity = 0;
}

static void lease_attach(struct lease *lease, struct store_record *record)
{
    if (lease->key_tree == NULL && lease->key_count == LEASE_ARRAY_KEYS_MAX) lease_convert_to_tree(lease);
    if (lease->key_tree != NULL) {
        lease_tree_insert(lease->key_tree, record);
    } else {
        if (lease->key_count == lease->key_capacity) {
            lease->key_capacity = lease->key_capacity == 0 ? KEYS_CAPACITY_MIN : 2 * lease->key_capacity;
            lease->keys = mem_realloc(lease->keys, lease->key_capacity * sizeof lease->keys[0]);
        }
        lease->keys[lease->key_count] = record;
    }
    lease->key_count++;
}

/* Replaces the lease's record `before` by `after`, a newer version of the same key. If `after` is NULL, detaches the
   key instead. Returns false if `before` isn't attached to the lease. */
static bool lease_replace_key(struct lease *lease, const struct store_record *before, struct store_record *after)
{
    if (lease->key_tree != NULL) {
        struct index_path path;
        index_seek(lease->key_tree, store_record_key(before), &path);
        if (!path.found || index_path_record(lease->key_tree, &path) != before) return false;
        if (after != NULL) {
            index_replace(lease->key_tree, &path, after);
        } else {
            index_remove(lease->key_tree, &path);
        }
    } else {
        uint32_t at = 0;
        while (at < lease->key_count && lease->keys[at] != before) at++;
        if (at == lease->key_count) return false;
        lease->keys[at] = after != NULL ? after : lease->keys[lease->key_count - 1];
    }
    if (after == NULL) lease->key_count--;
    return true;
}

/* Detaches all keys. */
static void lease_detach_all(struct lease *lease)
{
    if (lease->key_tree != NULL) index_free(lease->key_tree);
    mem_free(lease->key_tree);
    mem_free(lease->keys);
    lease->key_tree = NULL;
    lease->keys = NULL;
    lease->key_count = lease->key_capacity = 0;
}

static int compare_record_keys(const void *a, const void *b, const void *user)
{
    (void)user;
    return bytes_compare(store_record_key(a), store_record_key(b));
}

void lease_first_keys(const struct lease *lease, uint32_t count, const struct store_record **out)
{
    if (lease->key_tree != NULL) {
        CHECK(index_first(lease->key_tree, out, count) == count);
        return;
    }
    CHECK(count == lease->key_count);
    for (uint32_t i = 0; i < count; i++) out[i] = lease->keys[i];
    sort_pointers((const void **)out, count, compare_record_keys, NULL);
}

uint32_t lease_keys_between(const struct lease *lease, struct bytes key, struct bytes end)
{
    if (lease->key_tree != NULL) {
        uint64_t below_end = end.size > 0 ? index_count_below(lease->key_tree, end) : lease->key_count;
        return (uint32_t)(below_end - index_count_below(lease->key_tree, key));
    }
    uint32_t count = 0;
    for (uint32_t i = 0; i < lease->key_count; i++) {
        struct bytes own = store_record_key(lease->keys[i]);
        count += bytes_compare(own, key) >= 0 && (end.size == 0 || bytes_compare(own, end) < 0);
    }
    return count;
}

static void lease_free(struct lease *lease)
{
    lease_detach_all(lease);
    mem_free(lease);
}

/* ---- the table ---- */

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

/* Returns the free hash slot at which to insert `id`, which must not be in the table. This is faster than lease_slot,
   because it doesn't read the leases in occupied slots. */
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
    /* Fill the gap in the dense array with the last lease. */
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

/* Attaches `after` to the lease if `before` is NULL, detaches `before` if `after` is NULL, and otherwise replaces
   `before` by `after`. Updates the table's totals. Returns false if `before` isn't attached to the lease. */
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
    struct lease *old = lease_of_record(table, before), *new = lease_of_record(table, after);
    /* Fast path for a key that is overwritten under the same lease, as a client's periodic heartbeat key is: replace
       the record in place, instead of detaching and reattaching the key. */
    if (old != NULL && new == old && lease_table_update_key(table, old, before, after)) return;
    /* Detach the key from its old lease. If the key named that lease ID before the lease was granted, the key was never
       attached, and this call does nothing. */
    if (old != NULL) lease_table_update_key(table, old, before, NULL);
    if (old != NULL && old->is_key_bound && old->key_count == 0) buffer_append_u64(&table->keyless, old->id);
    if (new != NULL) lease_table_update_key(table, new, NULL, after);
}

uint64_t lease_table_memory_bytes(const struct lease_table *table)
{
    return (table->capacity + table->capacity / 2) * sizeof table->slots[0] +
           table->count * (sizeof(struct lease) + LEASE_OVERHEAD_BYTES) + table->key_memory_bytes +
           table->keyless.capacity;
}

void lease_table_detach_all(struct lease_table *table, struct lease *lease)
{
    table->key_memory_bytes -= lease_key_memory_bytes(lease);
    table->key_count -= lease->key_count;
    lease_detach_all(lease);
}
