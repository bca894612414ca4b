#include "dump/settings_output.h"

bool settings_fail_at_line(struct settings_output *out, size_t line, const char *why)
{
    return buffer_fail(out->problem, "line %zu: %s", line, why);
}

bool settings_add(struct settings_output *out, struct bytes value, const char *place)
{
    out->total_bytes += out->key.size + value.size + strlen(place);
    if (++out->count > SETTINGS_COUNT_MAX)
        return buffer_fail(out->problem, "it has more than %u settings", SETTINGS_COUNT_MAX);
    if (out->total_bytes > SETTINGS_BYTES_MAX)
        return buffer_fail(out->problem, "its keys and values would take more than %zu MiB", SETTINGS_BYTES_MAX >> 20);

    struct dump_entry *entry = dump_add(out->dump, buffer_bytes(&out->key), value);
    entry->place = arena_copy(&out->dump->arena, place, strlen(place));
    entry->is_leaf = out->is_nested;
    return true;
}

bool settings_add_at_line(struct settings_output *out, struct bytes value, size_t line)
{
    char place[32];
    text_format(place, sizeof place, "line %zu", line);
    return settings_add(out, value, place);
}

bool settings_add_document(struct settings_output *out, struct bytes value)
{
    if (out->key.size == out->stem_bytes) {
        return buffer_fail(out->problem,
                           "it is a list or a single value, which has no name for a key. To store it, use "
                           "`coracle put KEY --file=PATH`");
    }
    buffer_truncate(&out->key, out->stem_bytes);
    return settings_add(out, value, "the top level");
}
