#include "api/etcd/queue_index.h"

#include "api/etcd/wait_queue.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/sort.h"
#include "base/work.h"

#define BATCH_RECORDS 64u
/* An index is built again once it has this many more deleted entries than live ones. */
#define DELETED_ENTRIES_SLACK 16u

struct queue_entry {
    store_revision created;
    /* 0 unless the key is known to be deleted. Then this entry begins a run of that many such entries, going backward. */
    uint32_t deleted_run;
    uint8_t lease_bytes;
    uint8_t lease[WAIT_QUEUE_LEASE_BYTES_MAX]; /* the key without the prefix */
};

struct queue_index {
    struct buffer prefix;    /* empty if the slot is unused */
    store_revision revision; /* 0 if the entries say nothing */
    struct queue_entry *entries;
    uint32_t count, capacity;
    uint32_t head;     /* all entries before it are deleted */
    uint64_t priority; /* the lowest is evicted */
};

struct queue_indexes {
    uint64_t store_number;
    /* That of the last evicted index. An index that is used gets this plus its length, so the cost of building it again is
       spread over as many evictions (GreedyDual; Young, 1994). */
    uint64_t priority;
    struct buffer key; /* scratch */
    struct queue_index slots[QUEUE_INDEXES_MAX];
};

/* ---- learning of waiters ---- */

struct arrivals {
    const void **records;
    size_t count, capacity;
};

static int compare_arrivals(const void *a, const void *b, const void *user)
{
    (void)user;
    store_revision left = store_record_create_revision(a), right = store_record_create_revision(b);
    return left != right ? (left < right ? -1 : 1) : bytes_compare(store_record_key(a), store_record_key(b));
}

static void scan_queue(const struct store *store, struct bytes prefix, struct bytes end, struct arrivals *out)
{
    struct store_cursor cursor;
    store_cursor_open(&cursor, prefix, end, 0);
    while (!cursor.done) {
        const struct store_record *batch[BATCH_RECORDS];
        size_t count = store_cursor_next(store, &cursor, batch, ARRAY_COUNT(batch));
        for (size_t i = 0; i < count; i++) {
            if (wait_queue_is_waiter(prefix, store_record_key(batch[i])))
                MEM_APPEND(out->records, out->count, out->capacity, batch[i]);
        }
    }
    store_cursor_close(&cursor);
}

static void read_changes(const struct store *store, struct bytes prefix, store_revision after, struct arrivals *out)
{
    const struct store_record *batch[BATCH_RECORDS];
    uint64_t position = 0;
    for (size_t count; (count = store_history_next(store, after, &position, batch, ARRAY_COUNT(batch))) > 0;) {
        work_add_key_visits(count);
        for (size_t i = 0; i < count; i++) {
            struct bytes key = store_record_key(batch[i]);
            bool is_created = store_record_create_revision(batch[i]) == batch[i]->mod_revision;
            if (is_created && bytes_has_prefix(key, prefix) && wait_queue_is_waiter(prefix, key))
                MEM_APPEND(out->records, out->count, out->capacity, batch[i]);
        }
    }
}

static void queue_index_clear(struct queue_index *index)
{
    mem_free(index->entries);
    *index = (struct queue_index){.prefix = index->prefix, .priority = index->priority};
}

static void queue_index_append(struct queue_index *index, const struct store_record *record)
{
    struct bytes key = store_record_key(record);
    size_t lease_bytes = key.size - index->prefix.size;
    CHECK(lease_bytes <= WAIT_QUEUE_LEASE_BYTES_MAX);
    struct queue_entry entry = {.created = store_record_create_revision(record), .lease_bytes = (uint8_t)lease_bytes};
    memcpy(entry.lease, key.data + index->prefix.size, lease_bytes);
    MEM_APPEND(index->entries, index->count, index->capacity, entry);
}

/* Brings the index to the store's revision. */
static void queue_index_update(struct queue_index *index, const struct store *store)
{
    if (index->revision == store_current_revision(store)) return;
    struct bytes prefix = buffer_bytes(&index->prefix);
    struct buffer end = {0};
    wait_queue_end(prefix, &end);

    uint64_t key_count = store_count(store, prefix, buffer_bytes(&end));
    bool has_changes = index->revision != 0 && index->revision >= store_compacted_revision(store);
    bool reads_changes = has_changes && index->count <= 2 * key_count + DELETED_ENTRIES_SLACK &&
                         store_change_count(store) - store_history_end(store, index->revision) <= key_count;
    struct arrivals arrivals = {0};
    if (reads_changes) {
        read_changes(store, prefix, index->revision, &arrivals);
    } else {
        queue_index_clear(index);
        scan_queue(store, prefix, buffer_bytes(&end), &arrivals);
    }

    sort_pointers(arrivals.records, arrivals.count, compare_arrivals, NULL);
    work_add(arrivals.count * WORK_COMPARE * (uint64_t)(64 - __builtin_clzll(arrivals.count | 1)));
    for (size_t i = 0; i < arrivals.count; i++) queue_index_append(index, arrivals.records[i]);
    index->revision = store_current_revision(store);
    mem_free(arrivals.records);
    buffer_free(&end);
}

/* ---- the cache ---- */

void queue_indexes_free(struct api *api)
{
    struct queue_indexes *all = api->queue_indexes;
    if (all == NULL) return;
    for (size_t i = 0; i < QUEUE_INDEXES_MAX; i++) {
        queue_index_clear(&all->slots[i]);
        buffer_free(&all->slots[i].prefix);
    }
    buffer_free(&all->key);
    mem_free(all);
    api->queue_indexes = NULL;
}

/* Returns the queue's index, which may be new or behind the store. */
static struct queue_index *queue_index_of(struct api *api, struct bytes prefix)
{
    /* What was deleted in a store that has been replaced says nothing about its successor. */
    if (api->queue_indexes != NULL && api->queue_indexes->store_number != kv_store_number(api->kv))
        queue_indexes_free(api);
    if (api->queue_indexes == NULL) {
        api->queue_indexes = mem_alloc_zero(sizeof *api->queue_indexes);
        api->queue_indexes->store_number = kv_store_number(api->kv);
    }

    struct queue_indexes *all = api->queue_indexes;
    struct queue_index *victim = all->slots;
    for (struct queue_index *index = all->slots; index < all->slots + QUEUE_INDEXES_MAX; index++) {
        if (bytes_equal(buffer_bytes(&index->prefix), prefix)) return index;
        if (index->priority < victim->priority) victim = index;
    }
    all->priority = victim->priority;
    queue_index_clear(victim);
    buffer_free(&victim->prefix);
    buffer_set(&victim->prefix, prefix);
    return victim;
}

static void queue_index_note_use(const struct api *api, struct queue_index *index)
{
    index->priority = api->queue_indexes->priority + 1 + (index->count - index->head);
}

/* ---- queries ---- */

/* Returns NULL, and remembers that, if the entry's key was deleted. */
static const struct store_record *queue_entry_find(struct api *api, const struct queue_index *index,
                                                   struct queue_entry *entry)
{
    if (entry->deleted_run != 0) return NULL;
    struct buffer *key = &api->queue_indexes->key;
    buffer_set(key, buffer_bytes(&index->prefix));
    buffer_append(key, entry->lease, entry->lease_bytes);

    const struct store_record *record;
    bool exists = store_get(kv_store(api->kv), buffer_bytes(key), 0, &record) == ERR_OK &&
                  store_record_create_revision(record) == entry->created;
    entry->deleted_run = !exists;
    return exists ? record : NULL;
}

static const struct store_record *queue_index_find_head(struct api *api, struct queue_index *index)
{
    for (; index->head < index->count; index->head++) {
        const struct store_record *record = queue_entry_find(api, index, &index->entries[index->head]);
        if (record != NULL) return record;
    }
    return NULL;
}

const struct store_record *queue_index_first(struct api *api, struct bytes prefix)
{
    struct queue_index *index = queue_index_of(api, prefix);
    const struct store_record *first = queue_index_find_head(api, index);
    if (first == NULL) {
        queue_index_update(index, kv_store(api->kv));
        first = queue_index_find_head(api, index);
    }
    queue_index_note_use(api, index);
    return first;
}

/* Returns the position of the first entry from `created` on. */
static uint32_t queue_index_position(const struct queue_index *index, store_revision created)
{
    uint32_t low = index->head, high = index->count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (index->entries[middle].created < created) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

const struct store_record *queue_index_before(struct api *api, struct bytes prefix, store_revision created)
{
    struct queue_index *index = queue_index_of(api, prefix);
    if (index->revision < created - 1) queue_index_update(index, kv_store(api->kv));
    queue_index_note_use(api, index);

    const struct store_record *found = NULL;
    uint32_t end = queue_index_position(index, created), at = end;
    while (at > index->head && (found = queue_entry_find(api, index, &index->entries[at - 1])) == NULL) {
        at -= index->entries[at - 1].deleted_run;
        work_add(WORK_COMPARE);
    }

    /* Each run that was crossed now reaches as far as this search went. */
    while (end > at) {
        uint32_t run = index->entries[end - 1].deleted_run;
        index->entries[end - 1].deleted_run = end - at;
        end -= run;
    }
    return found;
}
