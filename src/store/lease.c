#include "store/lease.h"

#include "base/check.h"
#include "base/mem.h"
#include "base/sort.h"
#include "store/key_index.h"

#define KEYS_CAPACITY_MIN 2u

uint64_t lease_key_memory_bytes(const struct lease *lease)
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

void lease_attach(struct lease *lease, struct store_record *record)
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

bool lease_replace_key(struct lease *lease, const struct store_record *before, struct store_record *after)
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

void lease_detach_all(struct lease *lease)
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

bool lease_has_key(const struct lease *lease, const struct store_record *record)
{
    if (lease->key_tree != NULL) return index_find(lease->key_tree, store_record_key(record)) == record;
    uint32_t at = 0;
    while (at < lease->key_count && lease->keys[at] != record) at++;
    return at < lease->key_count;
}

void lease_free(struct lease *lease)
{
    lease_detach_all(lease);
    mem_free(lease);
}

void lease_verify(const struct lease *lease)
{
    const struct store_record **keys = mem_alloc((lease->key_count + 1) * sizeof keys[0]);
    lease_first_keys(lease, lease->key_count, keys);
    for (uint32_t i = 0; i < lease->key_count; i++) {
        CHECK(store_record_lease(keys[i]) == lease->id && !store_record_is_tombstone(keys[i]));
    }
    mem_free(keys);
    if (lease->key_tree == NULL) return;
    index_verify(lease->key_tree);
    CHECK(lease->key_tree->keys == lease->key_count && lease->key_tree->live == lease->key_count);
}
