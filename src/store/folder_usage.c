#define _GNU_SOURCE 1 /* for memmem */
#include "store/folder_usage.h"

#include "base/mem.h"
#include "base/work.h"
#include "store/store_internal.h"

struct bytes folder_of_key(struct bytes key, size_t prefix_bytes, struct bytes separator)
{
    if (separator.size == 0 || key.size < prefix_bytes) return bytes_of(NULL, 0);
    const uint8_t *found = memmem(key.data + prefix_bytes, key.size - prefix_bytes, separator.data, separator.size);
    if (found == NULL) return bytes_of(NULL, 0);
    return bytes_of(key.data, (size_t)(found - key.data) + separator.size);
}

static bool begins_with(struct bytes key, const struct buffer *prefix)
{
    work_add_bytes(prefix->size);
    return key.size >= prefix->size && bytes_equal(bytes_of(key.data, prefix->size), buffer_bytes(prefix));
}

static uint64_t size_of(const struct usage_item *item)
{
    return item->usage.bytes + item->usage.history_bytes;
}

/* Gives a copy of the item its place among the largest, if it has one. */
static void rank(struct usage_scan *scan, const struct usage_item *item)
{
    if (size_of(item) <= scan->too_small_bytes) return;
    if (scan->largest == NULL) scan->largest = mem_alloc((scan->limit + 1) * sizeof *scan->largest);
    uint32_t place = scan->largest_count++;
    for (; place > 0 && size_of(&scan->largest[place - 1]) < size_of(item); place--) {
        scan->largest[place] = scan->largest[place - 1];
    }
    work_add((scan->largest_count - place) * WORK_COMPARE + 4 * WORK_KEY_VISIT);
    scan->largest[place] = (struct usage_item){.is_folder = item->is_folder, .usage = item->usage};
    buffer_append(&scan->largest[place].name, item->name.data, item->name.size);
    scan->names_bytes += item->name.size;
    while (scan->largest_count > scan->limit || scan->names_bytes > USAGE_NAMES_BYTES_MAX) {
        struct usage_item *last = &scan->largest[--scan->largest_count];
        scan->too_small_bytes = size_of(last);
        scan->names_bytes -= last->name.size;
        buffer_free(&last->name);
    }
}

static void end_item(struct usage_scan *scan)
{
    struct usage_item *item = &scan->item;
    scan->total.keys += item->usage.keys;
    scan->total.bytes += item->usage.bytes;
    scan->total.history_bytes += item->usage.history_bytes;
    scan->total.changes += item->usage.changes;
    /* An item has no size if all of it was deleted and compacted, and only waits to be freed. */
    scan->item_count += size_of(item) > 0;
    if (item->is_folder || !scan->only_folders) rank(scan, item);
    item->usage = (struct usage){0};
    buffer_clear(&item->name);
}

/* Makes scan->item the item of this key. */
static void enter_item(struct usage_scan *scan, struct bytes key)
{
    struct usage_item *item = &scan->item;
    if (item->name.size > 0 && begins_with(key, &item->name) && (item->is_folder || key.size == item->name.size))
        return;
    end_item(scan);
    struct bytes folder = folder_of_key(key, scan->prefix.size, buffer_bytes(&scan->separator));
    work_add(WORK_KEY_VISIT + key.size * (scan->separator.size > 1 ? WORK_JSON_BYTE : 1));
    item->is_folder = folder.size > 0;
    buffer_append(&item->name, key.data, item->is_folder ? folder.size : key.size);
}

/* Counts the changes of a key from `version` back, as store_history_bytes does. If the work reaches `work_end` before,
   returns the revision to go on with. Otherwise returns 0. */
static store_revision count_changes(struct usage_scan *scan, const struct store *store,
                                    const struct store_record *version, uint64_t work_end)
{
    struct usage *usage = &scan->item.usage;
    while (version != NULL && version->mod_revision > store->compacted_revision) {
        const struct store_record *older = store_record_previous(version);
        usage->changes += version->mod_revision > scan->since;
        if (store_record_is_tombstone(version)) usage->history_bytes += store_payload_bytes(version);
        if (older == NULL) break;
        if (!store_record_is_tombstone(older)) usage->history_bytes += store_payload_bytes(older);
        work_add_key_visits(3); /* nothing can be prefetched along a chain */
        if (work_done() >= work_end && older->mod_revision < version->mod_revision) return older->mod_revision;
        version = older;
    }
    return 0;
}

/* Counts what is left of a key. Returns false if the work has reached `work_end` before its oldest version. */
static bool count_key(struct usage_scan *scan, const struct store *store, struct store_record *record,
                      uint64_t work_end)
{
    enter_item(scan, store_record_key(record));
    if (scan->next_older != 0) {
        record =
            scan->next_older > store->compacted_revision ? store_version_at(store, record, scan->next_older) : NULL;
    } else if (!store_record_is_tombstone(record)) {
        scan->item.usage.keys++;
        scan->item.usage.bytes += store_payload_bytes(record);
    }
    scan->next_older = count_changes(scan, store, record, work_end);
    return scan->next_older == 0;
}

bool usage_scan_step(struct usage_scan *scan, const struct store *store)
{
    uint64_t work_end = work_done() + WORK_STEP_MAX;
    struct index_path path;
    index_seek(&store->index, buffer_bytes(scan->next.size > 0 ? &scan->next : &scan->prefix), &path);
    if (!path.found) scan->next_older = 0;
    for (struct store_record *record; (record = index_path_record(&store->index, &path)) != NULL;) {
        struct bytes key = store_record_key(record);
        if (!begins_with(key, &scan->prefix)) break;
        index_path_prefetch(&path);
        work_add_key_visits(2);
        /* The index may just have made this tombstone, with a copy of the key. */
        if (store_record_is_tombstone(record)) work_add(2 * WORK_KEY_VISIT + key.size);
        if (work_done() >= work_end || !count_key(scan, store, record, work_end)) {
            buffer_clear(&scan->next);
            buffer_append(&scan->next, key.data, key.size);
            return false;
        }
        index_path_next(&path);
    }
    end_item(scan);
    return true;
}

void usage_scan_free(struct usage_scan *scan)
{
    for (uint32_t i = 0; i < scan->largest_count; i++) buffer_free(&scan->largest[i].name);
    mem_free(scan->largest);
    buffer_free(&scan->prefix);
    buffer_free(&scan->separator);
    buffer_free(&scan->item.name);
    buffer_free(&scan->next);
    *scan = (struct usage_scan){0};
}

size_t usage_scan_memory_bytes(const struct usage_scan *scan)
{
    return scan->prefix.capacity + scan->separator.capacity + scan->item.name.capacity + scan->next.capacity +
           scan->names_bytes + scan->limit * sizeof *scan->largest;
}
