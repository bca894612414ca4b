#include "store/prefix_usage.h"

#include "base/mem.h"
#include "base/work.h"
#include "store/store_internal.h"

struct bytes usage_child_prefix(struct bytes key, size_t prefix_bytes, struct bytes separator)
{
    if (separator.size == 0 || key.size < prefix_bytes) return bytes_of(NULL, 0);
    const uint8_t *found = memmem(key.data + prefix_bytes, key.size - prefix_bytes, separator.data, separator.size);

    /* Add memmem's worst-case cost to the work counter: a comparison of the separator at every offset. The separator's
       length counts as at most 256, because glibc uses a linear-time algorithm for longer separators. */
    size_t searched_bytes = (found != NULL ? (size_t)(found - key.data) : key.size) - prefix_bytes;
    work_add(searched_bytes * ((separator.size < 256 ? separator.size : 256) / WORK_BYTES_PER_UNIT));
    if (found == NULL) return bytes_of(NULL, 0);
    return bytes_of(key.data, (size_t)(found - key.data) + separator.size);
}

static bool usage_key_has_prefix(struct bytes key, const struct buffer *prefix)
{
    work_add_bytes(prefix->size);
    return bytes_has_prefix(key, buffer_bytes(prefix));
}

static uint64_t usage_item_bytes(const struct usage_item *item)
{
    return item->usage.bytes + item->usage.history_bytes;
}

/* Inserts a copy of the item into the top-N list if it qualifies. */
static void usage_rank_item(struct usage_scan *scan, const struct usage_item *item)
{
    if (usage_item_bytes(item) <= scan->too_small_bytes) return;
    if (scan->largest == NULL) scan->largest = mem_alloc((scan->limit + 1) * sizeof *scan->largest);
    uint32_t index = scan->largest_count++;
    for (; index > 0 && usage_item_bytes(&scan->largest[index - 1]) < usage_item_bytes(item); index--) {
        scan->largest[index] = scan->largest[index - 1];
    }
    work_add((scan->largest_count - index) * WORK_COMPARE + 4 * WORK_KEY_VISIT);
    scan->largest[index] = (struct usage_item){.is_prefix = item->is_prefix, .usage = item->usage};
    buffer_append(&scan->largest[index].name, item->name.data, item->name.size);
    scan->names_bytes += item->name.size;
    while (scan->largest_count > scan->limit || scan->names_bytes > USAGE_NAMES_BYTES_MAX) {
        struct usage_item *last = &scan->largest[--scan->largest_count];
        scan->too_small_bytes = usage_item_bytes(last);
        scan->names_bytes -= last->name.size;
        buffer_free(&last->name);
    }
}

static void usage_finish_item(struct usage_scan *scan)
{
    struct usage_item *item = &scan->item;
    scan->total.keys += item->usage.keys;
    scan->total.bytes += item->usage.bytes;
    scan->total.history_bytes += item->usage.history_bytes;
    scan->total.changes += item->usage.changes;
    /* Don't count an item of size 0. The index can contain such an item if all its keys are deleted and compacted, but
       not freed yet. */
    scan->item_count += usage_item_bytes(item) > 0;
    if (item->is_prefix || !scan->only_prefixes) usage_rank_item(scan, item);
    item->usage = (struct usage_counts){0};
    buffer_clear(&item->name);
}

/* Makes scan->item the item (child prefix or single key) that contains `key`. If the previous item is a different one,
   finishes that item first. */
static void usage_enter_item(struct usage_scan *scan, struct bytes key)
{
    struct usage_item *item = &scan->item;
    if (item->name.size > 0 && usage_key_has_prefix(key, &item->name) &&
        (item->is_prefix || key.size == item->name.size))
        return;
    usage_finish_item(scan);
    struct bytes child = usage_child_prefix(key, scan->prefix.size, buffer_bytes(&scan->separator));
    work_add(WORK_KEY_VISIT + key.size * (scan->separator.size > 1 ? WORK_JSON_BYTE : 1));
    item->is_prefix = child.size > 0;
    buffer_append(&item->name, key.data, item->is_prefix ? child.size : key.size);
}

/* Adds a key's uncompacted changes to the current item, from `version` back to the oldest. Their bytes are counted by
   the same rules as in store_history_bytes. Returns 0 when done. If work_done() reaches `work_end` first, returns the
   revision at which to resume. */
static store_revision usage_count_changes(struct usage_scan *scan, const struct store *store,
                                          const struct store_record *version, uint64_t work_end)
{
    struct usage_counts *usage = &scan->item.usage;
    while (version != NULL && version->mod_revision > store->compacted_revision) {
        const struct store_record *older = store_record_previous(version);
        usage->changes += version->mod_revision > scan->since;
        if (store_record_is_tombstone(version)) usage->history_bytes += store_payload_bytes(version);
        if (older == NULL) break;
        if (!store_record_is_tombstone(older)) usage->history_bytes += store_payload_bytes(older);
        work_add_key_visits(3); /* counts as 3 visits, because a version chain can't be prefetched */
        if (work_done() >= work_end && older->mod_revision < version->mod_revision) return older->mod_revision;
        version = older;
    }
    return 0;
}

/* Adds a key and its old versions to the current item, or resumes doing so. Returns false if work_done() reaches
   `work_end` before all versions are counted. */
static bool usage_count_key(struct usage_scan *scan, const struct store *store, struct store_record *record,
                            uint64_t work_end)
{
    usage_enter_item(scan, store_record_key(record));
    if (scan->next_older != 0) {
        record =
            scan->next_older > store->compacted_revision ? store_version_at(store, record, scan->next_older) : NULL;
    } else if (!store_record_is_tombstone(record)) {
        scan->item.usage.keys++;
        scan->item.usage.bytes += store_payload_bytes(record);
    }
    scan->next_older = usage_count_changes(scan, store, record, work_end);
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
        if (!usage_key_has_prefix(key, &scan->prefix)) break;
        index_path_prefetch(&path);
        work_add_key_visits(2);
        /* Tombstones can be created lazily on first access (key_index.h), which copies the key. That might just have
           happened, so add its cost to the work counter. */
        if (store_record_is_tombstone(record)) work_add(2 * WORK_KEY_VISIT + key.size);
        if (work_done() >= work_end || !usage_count_key(scan, store, record, work_end)) {
            buffer_set(&scan->next, key);
            return false;
        }
        index_path_next(&path);
    }
    usage_finish_item(scan);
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
