#include "dump/dump.h"

#include <stdlib.h>

#include "base/mem.h"

struct dump_entry *dump_add(struct dump *dump, struct bytes key, struct bytes value)
{
    struct dump_entry entry = {.key = bytes_of(arena_copy(&dump->arena, key.data, key.size), key.size),
                               .value = bytes_of(arena_copy(&dump->arena, value.data, value.size), value.size)};
    MEM_APPEND(dump->entries, dump->count, dump->capacity, entry);
    return &dump->entries[dump->count - 1];
}

static int compare_entries(const void *a, const void *b)
{
    return bytes_compare(((const struct dump_entry *)a)->key, ((const struct dump_entry *)b)->key);
}

static void append_origin(const char *before, const struct dump_entry *entry, struct buffer *out)
{
    if (entry->file != NULL || entry->place != NULL) buffer_append_string(out, before);
    if (entry->file != NULL) {
        buffer_append_string(out, " in ");
        buffer_append_quoted(out, bytes_of_string(entry->file));
    }
    if (entry->place != NULL) buffer_append_format(out, " at %s", entry->place);
}

bool dump_sort(struct dump *dump, struct buffer *problem)
{
    if (dump->count > 0) qsort(dump->entries, dump->count, sizeof *dump->entries, compare_entries);

    for (size_t i = 1; i < dump->count; i++) {
        if (!bytes_equal(dump->entries[i - 1].key, dump->entries[i].key)) continue;
        buffer_append_string(problem, "the key ");
        buffer_append_quoted(problem, dump->entries[i].key);
        buffer_append_string(problem, " occurs twice");
        append_origin(":", &dump->entries[i - 1], problem);
        append_origin(", and", &dump->entries[i], problem);
        return false;
    }
    return true;
}

bool dump_move(struct dump *dump, struct bytes from, struct bytes to, struct buffer *problem)
{
    for (size_t i = 0; i < dump->count; i++) {
        struct bytes *key = &dump->entries[i].key;
        if (!bytes_has_prefix(*key, from)) {
            buffer_append_string(problem, "the key ");
            buffer_append_quoted(problem, *key);
            buffer_append_string(problem, " doesn't begin with ");
            buffer_append_quoted(problem, from);
            return false;
        }
        if (bytes_equal(from, to)) continue;

        size_t rest_bytes = key->size - from.size;
        uint8_t *moved = arena_alloc(&dump->arena, to.size + rest_bytes);
        memcpy(moved, to.data, to.size);
        memcpy(moved + to.size, key->data + from.size, rest_bytes);
        *key = bytes_of(moved, to.size + rest_bytes);
    }
    return true;
}

const struct dump_entry *dump_find_prefix(const struct dump *dump, struct bytes prefix)
{
    size_t low = 0, high = dump->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (bytes_compare(dump->entries[middle].key, prefix) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low < dump->count && bytes_has_prefix(dump->entries[low].key, prefix) ? &dump->entries[low] : NULL;
}

const struct dump_entry *dump_find(const struct dump *dump, struct bytes key)
{
    const struct dump_entry *entry = dump_find_prefix(dump, key);
    return entry != NULL && entry->key.size == key.size ? entry : NULL;
}

static int compare_with_dots_as_slashes(const void *a, const void *b)
{
    struct bytes left = ((const struct dump_entry *)a)->key, right = ((const struct dump_entry *)b)->key;
    for (size_t i = 0; i < left.size && i < right.size; i++) {
        int order = (left.data[i] == '.' ? '/' : left.data[i]) - (right.data[i] == '.' ? '/' : right.data[i]);
        if (order != 0) return order;
    }
    return (left.size > right.size) - (left.size < right.size);
}

static bool reject_setting(const struct dump_entry *above, const struct dump_entry *below, const char *remedy,
                           struct buffer *problem)
{
    buffer_append_quoted(problem, above->key);
    append_origin("", above, problem);
    buffer_append_string(problem, " wouldn't replace ");
    buffer_append_quoted(problem, below->key);
    append_origin("", below, problem);
    return buffer_fail(problem, " of an earlier source. %s", remedy);
}

/* Fails if `layer` is the first source with keys below a leaf of `dump`, and leaves that leaf in place. */
static bool check_earlier_leaves(const struct dump *dump, const struct dump *layer, struct buffer *problem)
{
    bool good = true;
    struct buffer prefix = {0};
    for (size_t i = 0; good && i < dump->count; i++) {
        const struct dump_entry *leaf = &dump->entries[i];
        if (!leaf->is_leaf || dump_find(layer, leaf->key) != NULL) continue;

        buffer_set(&prefix, leaf->key);
        buffer_append_byte(&prefix, '/');
        const struct dump_entry *child = dump_find_prefix(layer, buffer_bytes(&prefix));
        if (child == NULL || dump_find_prefix(dump, buffer_bytes(&prefix)) != NULL) continue;
        good = reject_setting(child, leaf,
                              "A layer can't remove keys; move that setting out of the earlier source. For a "
                              "placeholder, write an empty mapping, as in `db: {}`, which gives no key",
                              problem);
    }
    buffer_free(&prefix);
    return good;
}

bool dump_check_layer(const struct dump *dump, const struct dump *layer, struct buffer *problem)
{
    struct dump_entry *settings = NULL;
    size_t count = 0, capacity = 0;
    for (size_t i = 0; i < dump->count; i++) {
        if (dump->entries[i].place != NULL) MEM_APPEND(settings, count, capacity, dump->entries[i]);
    }
    if (count == 0) return true;
    qsort(settings, count, sizeof *settings, compare_with_dots_as_slashes);

    bool good = true;
    struct buffer prefix = {0};
    for (size_t i = 0; good && i < layer->count; i++) {
        const struct dump_entry *above = &layer->entries[i];
        if (above->place == NULL || dump_find(dump, above->key) != NULL) continue;

        buffer_set(&prefix, above->key);
        buffer_append_byte(&prefix, '/');
        const struct dump_entry *child = above->is_leaf ? dump_find_prefix(dump, buffer_bytes(&prefix)) : NULL;
        const struct dump_entry *twin = bsearch(above, settings, count, sizeof *settings, compare_with_dots_as_slashes);
        if (twin != NULL) {
            good = reject_setting(above, twin,
                                  "Only a .properties file turns dots into slashes; in YAML or JSON, nest the names, "
                                  "as in `server: {port: 80}`",
                                  problem);
        } else if (child != NULL) {
            good = reject_setting(
                above, child,
                "A layer can't remove keys; give each of them a value, or move them out of the earlier source",
                problem);
        }
    }
    buffer_free(&prefix);
    mem_free(settings);
    return good && check_earlier_leaves(dump, layer, problem);
}

static void release_layer(void *layer)
{
    arena_free(layer);
    mem_free(layer);
}

void dump_overlay(struct dump *dump, struct dump *layer)
{
    struct dump_entry *merged = NULL;
    size_t count = 0, capacity = 0;
    for (size_t below = 0, above = 0; below < dump->count || above < layer->count;) {
        int order = below == dump->count    ? 1
                    : above == layer->count ? -1
                                            : compare_entries(&dump->entries[below], &layer->entries[above]);
        MEM_APPEND(merged, count, capacity, order < 0 ? dump->entries[below] : layer->entries[above]);
        below += order <= 0;
        above += order >= 0;
    }
    mem_free(dump->entries);
    dump->entries = merged;
    dump->count = count;
    dump->capacity = capacity;

    for (size_t i = 0; i < layer->omission_count; i++)
        MEM_APPEND(dump->omissions, dump->omission_count, dump->omission_capacity, layer->omissions[i]);
    dump->leased_count += layer->leased_count;
    dump->lock_count += layer->lock_count;
    dump->folder_count += layer->folder_count;
    dump->flagged_count += layer->flagged_count;

    arena_adopt(&dump->arena, memcpy(mem_alloc(sizeof layer->arena), &layer->arena, sizeof layer->arena),
                release_layer);
    layer->arena = (struct arena){0};
    dump_free(layer);
    *layer = (struct dump){0};
}

void dump_free(struct dump *dump)
{
    mem_free(dump->omissions);
    mem_free(dump->entries);
    arena_free(&dump->arena);
}
