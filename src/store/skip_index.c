#include "store/skip_index.h"

#include "base/check.h"
#include "base/mem.h"
#include "base/random.h"

/* The indexed versions of one key, oldest first: items[first] to items[first + count - 1]. */
struct skip_key {
    struct hash_link in_keys;
    uint64_t hash;
    struct store_record **items;
    size_t first, count, capacity;
};

static uint64_t skip_key_hash(const struct hash_link *link, uint64_t seed)
{
    (void)seed;
    return CONTAINER_OF(link, struct skip_key, in_keys)->hash;
}

static struct skip_key *skip_key_find(const struct skip_index *skip_index, struct bytes name)
{
    if (skip_index->keys.count == 0) return NULL;
    uint64_t hash = bytes_hash(name, skip_index->seed);
    for (struct hash_link *link = hash_table_chain(&skip_index->keys, hash); link != NULL; link = link->next) {
        struct skip_key *key = CONTAINER_OF(link, struct skip_key, in_keys);
        if (key->hash == hash && bytes_equal(store_record_key(key->items[key->first]), name)) return key;
    }
    return NULL;
}

/* Reallocates the array with the items centered, so that it can grow at both ends. The first allocation has one slot,
   because most keys never need more. */
static void skip_key_resize(struct skip_index *skip_index, struct skip_key *key)
{
    size_t capacity = key->count == 0 ? 1 : 2 * key->count + 4, first = (capacity - key->count) / 2;
    struct store_record **items = mem_alloc(capacity * sizeof items[0]);
    if (key->count > 0) memcpy(items + first, key->items + key->first, key->count * sizeof items[0]);
    mem_free(key->items);
    skip_index->memory_bytes += capacity * sizeof items[0];
    skip_index->memory_bytes -= key->capacity * sizeof items[0];
    key->items = items;
    key->first = first;
    key->capacity = capacity;
}

void skip_index_free(struct skip_index *skip_index)
{
    struct hash_cursor cursor = {0};
    for (struct hash_link *link; (link = hash_table_next(&skip_index->keys, &cursor)) != NULL;) {
        struct skip_key *key = CONTAINER_OF(link, struct skip_key, in_keys);
        hash_table_remove(&skip_index->keys, link, key->hash);
        mem_free(key->items);
        mem_free(key);
    }
    hash_table_free(&skip_index->keys);
    *skip_index = (struct skip_index){.seed = skip_index->seed};
}

bool skip_index_selects(const struct skip_index *skip_index, const struct store_record *record)
{
    uint64_t change = (uint64_t)record->mod_revision ^ (uint64_t)store_record_sub_revision(record) << 40;
    return random_mix(change ^ skip_index->seed) % SKIP_INDEX_INTERVAL == 0;
}

void skip_index_add(struct skip_index *skip_index, struct store_record *record)
{
    if (!skip_index_selects(skip_index, record)) return;
    struct skip_key *key = skip_key_find(skip_index, store_record_key(record));
    if (key == NULL) {
        key = mem_alloc_zero(sizeof *key);
        key->hash = bytes_hash(store_record_key(record), skip_index->seed);
        hash_table_insert(&skip_index->keys, &key->in_keys, skip_key_hash, skip_index->seed);
        skip_index->memory_bytes += sizeof *key;
    }
    bool newest = key->count == 0 || store_record_is_older(key->items[key->first + key->count - 1], record);
    if (newest ? key->first + key->count == key->capacity : key->first == 0) skip_key_resize(skip_index, key);
    if (!newest) CHECK(store_record_is_older(record, key->items[key->first--]));
    key->items[newest ? key->first + key->count : key->first] = record;
    key->count++;
    skip_index->count++;
}

void skip_index_remove(struct skip_index *skip_index, const struct store_record *record)
{
    if (!skip_index_selects(skip_index, record)) return;
    struct skip_key *key = skip_key_find(skip_index, store_record_key(record));
    CHECK(key != NULL && key->items[key->first] == record);
    skip_index->count--;
    key->count--;
    if (key->count > 0) {
        key->first++;
        if (key->capacity > 8 * key->count + 32) skip_key_resize(skip_index, key);
        return;
    }
    hash_table_remove(&skip_index->keys, &key->in_keys, key->hash);
    hash_table_shrink(&skip_index->keys);
    skip_index->memory_bytes -= sizeof *key + key->capacity * sizeof key->items[0];
    mem_free(key->items);
    mem_free(key);
}

struct store_record *skip_index_above(const struct skip_index *skip_index, struct bytes name, store_revision revision)
{
    const struct skip_key *key = skip_key_find(skip_index, name);
    if (key == NULL) return NULL;
    size_t low = 0, high = key->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (key->items[key->first + middle]->mod_revision > revision) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    return low < key->count ? key->items[key->first + low] : NULL;
}
