#include "store/count_cache.h"

#include "base/mem.h"

/* So many clients can page at once before they displace each other's counts. */
#define COUNT_CACHE_ENTRIES 256u
/* A range with longer bounds isn't remembered, which limits the memory to a few MiB. */
#define COUNT_CACHE_BOUNDS_BYTES_MAX 16384u

struct cached_count {
    store_revision revision; /* 0 if the entry is unused */
    struct buffer first, end;
    uint64_t count;
};

struct count_cache {
    struct cached_count entries[COUNT_CACHE_ENTRIES];
    uint32_t oldest;
};

void count_cache_add(struct count_cache **cache, const struct range_span *span, store_revision revision, uint64_t count)
{
    if (span->first.size + span->end.size > COUNT_CACHE_BOUNDS_BYTES_MAX) return;
    if (*cache == NULL) *cache = mem_alloc_zero(sizeof **cache);

    struct cached_count *entry = &(*cache)->entries[(*cache)->oldest];
    (*cache)->oldest = ((*cache)->oldest + 1) % COUNT_CACHE_ENTRIES;
    entry->revision = revision;
    entry->count = count;
    buffer_set(&entry->first, span->first);
    buffer_set(&entry->end, span->end);
}

static bool cached_count_extends(const struct cached_count *entry, const struct range_span *span,
                                 struct range_span *surplus)
{
    struct bytes first = buffer_bytes(&entry->first), end = buffer_bytes(&entry->end);
    if (bytes_equal(end, span->end)) {
        *surplus = (struct range_span){.first = first, .end = span->first};
        return bytes_compare(first, span->first) <= 0;
    }
    *surplus = (struct range_span){.first = span->end, .end = end};
    return bytes_equal(first, span->first) && span->end.size > 0 &&
           (end.size == 0 || bytes_compare(span->end, end) < 0);
}

bool count_cache_find(const struct count_cache *cache, const struct range_span *span, store_revision revision,
                      uint64_t *count, struct range_span *surplus)
{
    bool is_found = false;
    for (uint32_t i = 0; cache != NULL && i < COUNT_CACHE_ENTRIES; i++) {
        const struct cached_count *entry = &cache->entries[i];
        struct range_span outside;
        if (entry->revision != revision || (is_found && entry->count >= *count)) continue;
        if (!cached_count_extends(entry, span, &outside)) continue;
        is_found = true;
        *count = entry->count;
        *surplus = outside;
    }
    return is_found;
}

void count_cache_free(struct count_cache *cache)
{
    for (uint32_t i = 0; cache != NULL && i < COUNT_CACHE_ENTRIES; i++) {
        buffer_free(&cache->entries[i].first);
        buffer_free(&cache->entries[i].end);
    }
    mem_free(cache);
}
