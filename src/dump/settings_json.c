/* settings_json.c - makes a key of each member of nested JSON objects. */
#include "codec/json.h"
#include "dump/settings_formats.h"

/* The parser takes up to 350 bytes for each. */
#define JSON_VALUES_MAX (2 * SETTINGS_COUNT_MAX)

struct json_expander {
    struct settings_output *out;
    struct buffer place; /* jansson keeps no line numbers, so this has the names: "db"."host" */
    struct buffer text;
};

/* The result is valid until the next call. */
static struct bytes json_setting_value(struct json_expander *expander, const json_t *value)
{
    if (json_text(value) != NULL) return json_bytes(value);

    buffer_clear(&expander->text);
    if (!json_is_null(value)) json_append_value(&expander->text, value, "");
    return buffer_bytes(&expander->text);
}

static bool expand_json_object(struct json_expander *expander, json_t *object)
{
    struct settings_output *out = expander->out;
    size_t key_bytes = out->key.size, place_bytes = expander->place.size;
    bool good = true;
    for (void *at = json_object_iter(object); good && at != NULL; at = json_object_iter_next(object, at)) {
        struct bytes name = bytes_of_string(json_object_iter_key(at));
        json_t *value = json_object_iter_value(at);
        buffer_append(&out->key, name.data, name.size);
        if (place_bytes > 0) buffer_append_byte(&expander->place, '.');
        buffer_append_quoted(&expander->place, name);

        if (name.size == 0) {
            good = buffer_fail(out->problem, "%s: the name is empty", buffer_string(&expander->place));
        } else if (json_is_object(value)) {
            buffer_append_byte(&out->key, '/');
            good = expand_json_object(expander, value);
        } else {
            good = settings_add(out, json_setting_value(expander, value), buffer_string(&expander->place));
        }
        buffer_truncate(&out->key, key_bytes);
        buffer_truncate(&expander->place, place_bytes);
    }
    return good;
}

/* Recognizes the output of `coracle export` and of `etcdctl get -w json`, by the members that they always write. */
static bool is_dump(const json_t *root)
{
    const json_t *header = json_object_get(root, "header");
    if (json_object_get(header, "cluster_id") != NULL && json_object_get(header, "revision") != NULL) return true;

    bool has_prefix = json_object_get(root, "prefix") != NULL || json_object_get(root, "prefix_base64") != NULL;
    return has_prefix && json_is_array(json_object_get(root, "keys")) && json_object_get(root, "revision") != NULL &&
           json_object_get(root, "count") != NULL;
}

static const char *json_remedy(const char *reason)
{
    if (strstr(reason, "real number overflow") != NULL) return "put the number in quotes";
    return "JSON allows no comments, trailing commas or repeated names";
}

bool settings_read_json(const char *text, struct settings_output *out)
{
    struct bytes all = bytes_of_string(text);
    if (bytes_trim(all, " \t\n").size == 0) return buffer_fail(out->problem, "it is empty, which isn't valid JSON");
    if (json_count_values(all) > JSON_VALUES_MAX)
        return buffer_fail(out->problem, "it has more than %u JSON values", JSON_VALUES_MAX);

    struct arena arena = {0};
    struct json_expander expander = {.out = out};
    size_t reason_offset = out->problem->size;
    json_t *root = json_parse_verbatim(all, &arena, out->problem);
    bool good =
        root != NULL || buffer_fail(out->problem, "; %s", json_remedy(buffer_string(out->problem) + reason_offset));
    if (is_dump(root)) {
        good = buffer_fail(out->problem, "it is a dump of keys, not a file of settings; omit --expand. If other "
                                         "sources need that flag, pass the dump on stdin, as -");
    } else if (json_is_object(root)) {
        good = expand_json_object(&expander, root);
    } else if (good && !json_is_null(root)) {
        good = settings_add_document(out, json_setting_value(&expander, root));
    }
    buffer_free(&expander.place);
    buffer_free(&expander.text);
    arena_free(&arena);
    return good;
}
