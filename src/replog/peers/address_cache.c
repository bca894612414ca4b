#include "replog/peers/address_cache.h"

#include "base/mem.h"

void address_cache_decode(struct address_cache *cache, struct bytes file)
{
    struct slot_content slot;
    char corruption[SLOT_CORRUPTION_BYTES];
    if (slot_choose(ADDRESS_CACHE_MAGIC, ADDRESS_CACHE_VERSION, file, &slot, corruption) != ERR_OK) return;
    if (slot.payload.size == sizeof cache->items) memcpy(cache->items, slot.payload.data, sizeof cache->items);
    for (size_t i = 0; i < ARRAY_COUNT(cache->items); i++) cache->items[i].address[NET_IP_TEXT_BYTES - 1] = 0;
}

void address_cache_load(struct address_cache *cache, struct disk *disk, const char *raft_state_file)
{
    struct buffer path = {0};
    buffer_append_format(&path, "%s.addresses", raft_state_file);
    slot_file_init(&cache->file, buffer_string(&path), ADDRESS_CACHE_MAGIC, ADDRESS_CACHE_VERSION);
    buffer_free(&path);
    cache->file_identity = disk_identity(disk, raft_state_file);

    uint8_t *data = slot_file_buffer();
    struct bytes file;
    char text[ERROR_TEXT_BYTES];
    if (slot_file_load(&cache->file, disk, data, &file, text) == ERR_OK) address_cache_decode(cache, file);
    mem_free(data);
}

void address_cache_free(struct address_cache *cache)
{
    slot_file_free(&cache->file);
}

/* A copy of the data directory has another file identity, and so finds no address. It would otherwise dial the original
   cluster. */
static uint64_t cached_name_of(const struct address_cache *cache, const struct member_url *url)
{
    return (name_hash(url->host) + url->port) ^ cache->file_identity;
}

const struct cached_address *address_cache_find(const struct address_cache *cache, const struct member_url *url)
{
    uint64_t name = cached_name_of(cache, url);
    for (size_t i = 0; i < ARRAY_COUNT(cache->items); i++) {
        if (get_u64(cache->items[i].name) == name) return &cache->items[i];
    }
    return NULL;
}

void address_cache_put(struct address_cache *cache, const struct member_url *url, const char *address,
                       const struct public_key *key)
{
    struct cached_address item = {.key = *key};
    put_u64(item.name, cached_name_of(cache, url));
    text_format(item.address, sizeof item.address, "%s", address);

    const struct cached_address *old = address_cache_find(cache, url);
    if (old == NULL) old = &cache->items[ARRAY_COUNT(cache->items) - 1];
    cache->has_changed |= memcmp(old, &item, sizeof item) != 0 || (!cache->is_saving && cache->save_error != ERR_OK);
    memmove(cache->items + 1, cache->items, (size_t)(old - cache->items) * sizeof item);
    cache->items[0] = item;
}

static void address_cache_save_job(struct disk_job *job, struct disk *disk)
{
    struct address_cache *cache = CONTAINER_OF(job, struct address_cache, job);
    cache->save_error = slot_save_run(&cache->save, disk);
}

static void address_cache_on_saved(struct disk_job *job)
{
    struct address_cache *cache = CONTAINER_OF(job, struct address_cache, job);
    cache->is_saving = false;
    if (cache->save_error == ERR_OK) slot_file_saved(&cache->file);
}

void address_cache_save(struct address_cache *cache, struct disk_queue *queue)
{
    if (!cache->has_changed || cache->is_saving || cache->file.path == NULL) return;
    cache->has_changed = false;
    cache->is_saving = true;
    slot_encode(ADDRESS_CACHE_MAGIC, ADDRESS_CACHE_VERSION, slot_file_begin(&cache->file, &cache->save),
                bytes_of(cache->items, sizeof cache->items), cache->save.slot);
    cache->job = (struct disk_job){.run = address_cache_save_job, .done = address_cache_on_saved};
    disk_submit(queue, &cache->job);
}
