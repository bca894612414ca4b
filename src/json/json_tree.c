#include "json/json_tree.h"

#include "base/work.h"
#include "json/json.h"

static const char *copy(struct bytes text, struct arena *arena)
{
    char *out = arena_alloc(arena, text.size + 1);
    if (text.size > 0) memcpy(out, text.data, text.size);
    out[text.size] = '\0';
    return out;
}

static struct json_value *fail(struct json_reader *reader, const char *problem)
{
    if (reader->problem == NULL) reader->problem = problem;
    return NULL;
}

/* Reads the rest of a value whose first token was `token`. */
static struct json_value *read_value(struct json_reader *reader, enum json_token token, struct bytes text,
                                     struct arena *arena)
{
    if (token == JSON_TOKEN_BAD) return NULL;
    if (text.size > 0 && memchr(text.data, 0, text.size) != NULL) return fail(reader, "a string has a zero byte in it");
    const uint8_t *begin = reader->value;
    struct json_value *value = arena_alloc(arena, sizeof *value);
    *value = (struct json_value){.kind = token, .text = copy(text, arena)};
    bool is_object = token == JSON_TOKEN_OBJECT;
    struct json_value **end = &value->inside;
    size_t name_count = 0;
    while (is_object || value->kind == JSON_TOKEN_ARRAY) {
        token = json_reader_next(reader, &text);
        if (token == JSON_TOKEN_OBJECT_END || token == JSON_TOKEN_ARRAY_END) break;
        const char *name = token == JSON_TOKEN_NAME ? copy(text, arena) : NULL;
        if (name != NULL && strlen(name) != text.size) return fail(reader, "a name has a zero byte in it");
        if (name != NULL && ++name_count > JSON_TREE_NAMES_MAX) return fail(reader, "an object has too many names");
        work_add(name_count * WORK_JSON_BYTE);
        if (name != NULL && json_get(value, name) != NULL) return fail(reader, "a name comes twice in an object");
        if (name != NULL) token = json_reader_next(reader, &text);
        *end = read_value(reader, token, text, arena);
        if (*end == NULL) return NULL;
        (*end)->name = name;
        end = &(*end)->next;
    }
    value->source = bytes_of(begin, (size_t)(reader->at - begin));
    return value;
}

struct json_value *json_parse(struct bytes text, struct arena *arena, struct buffer *problem)
{
    struct json_reader reader;
    struct bytes first;
    json_reader_init(&reader, text);
    enum json_token token = json_reader_next(&reader, &first);
    struct json_value *value = read_value(&reader, token, first, arena);
    if (value != NULL && !json_reader_at_end(&reader)) value = fail(&reader, "something follows the value");
    if (value == NULL && problem != NULL) json_reader_append_error(&reader, reader.problem, problem);
    json_reader_free(&reader);
    return value;
}

const struct json_value *json_get(const struct json_value *object, const char *name)
{
    if (object == NULL || object->kind != JSON_TOKEN_OBJECT) return NULL;
    const struct json_value *value = object->inside;
    while (value != NULL && strcmp(value->name, name) != 0) value = value->next;
    return value;
}

const char *json_get_text(const struct json_value *object, const char *name)
{
    const struct json_value *value = json_get(object, name);
    return value != NULL && value->kind == JSON_TOKEN_STRING ? value->text : "";
}

bool json_to_integer(const struct json_value *value, int64_t *out)
{
    bool negative;
    uint64_t magnitude;
    if (value == NULL || value->kind != JSON_TOKEN_NUMBER) return false;
    if (!json_reader_integer(bytes_of_string(value->text), &negative, &magnitude)) return false;
    if (magnitude > INT64_MAX) return false;
    *out = negative ? -(int64_t)magnitude : (int64_t)magnitude;
    return true;
}

int64_t json_get_integer(const struct json_value *object, const char *name)
{
    int64_t value;
    return json_to_integer(json_get(object, name), &value) ? value : 0;
}

bool json_get_flag(const struct json_value *object, const char *name)
{
    const struct json_value *value = json_get(object, name);
    return value != NULL && value->kind == JSON_TOKEN_TRUE;
}

size_t json_count(const struct json_value *value)
{
    size_t count = 0;
    for (value = value != NULL ? value->inside : NULL; value != NULL; value = value->next) count++;
    return count;
}

void json_append_value(struct buffer *out, const struct json_value *value)
{
    bool is_object = value->kind == JSON_TOKEN_OBJECT;
    if (value->inside == NULL) {
        buffer_append(out, value->source.data, value->source.size);
        return;
    }
    buffer_append_byte(out, is_object ? '{' : '[');
    for (const struct json_value *inside = value->inside; inside != NULL; inside = inside->next) {
        if (is_object) json_append_format(out, "%s: ", inside->name);
        json_append_value(out, inside);
        buffer_append_string(out, inside->next != NULL ? ", " : is_object ? "}" : "]");
    }
}
