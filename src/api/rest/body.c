/* body.c - parses JSON request bodies, and reads and writes keys and values as JSON fields. */
#include "api/rest/rest.h"

enum error rest_body_parse(struct bytes text, struct arena *arena, json_t **out, struct buffer *why)
{
    struct buffer problem = {0};
    *out = json_parse_request(text, NULL, arena, &problem);
    if (text.size == 0) {
        buffer_append_string(why, "the body is empty; a JSON object is expected");
    } else if (*out == NULL) {
        buffer_append_format(why, "the body is not valid JSON: %.*s", (int)problem.size, (const char *)problem.data);
    } else if (!json_is_object(*out)) {
        buffer_append_string(why, "the body must be a JSON object");
    }
    buffer_free(&problem);
    return json_is_object(*out) ? ERR_OK : ERR_BAD_JSON;
}

enum error rest_body_check_names(json_t *object, const char *const *names, struct buffer *why)
{
    const char *name;
    json_t *value;
    json_object_foreach (object, name, value) {
        size_t index = 0;
        while (names[index] != NULL && strcmp(name, names[index]) != 0) index++;
        if (names[index] == NULL) {
            rest_explain_name("field", bytes_of_string(name), names, why);
            return ERR_BAD_REQUEST;
        }
    }
    return ERR_OK;
}

enum error rest_body_reject(const char *name, const char *what, struct buffer *why)
{
    buffer_append_format(why, "\"%s\" must be %s", name, what);
    return ERR_BAD_REQUEST;
}

enum error rest_body_number(const json_t *value, const char *name, int64_t *out, struct buffer *why)
{
    *out = json_integer_value(value);
    return json_is_integer(value) && *out >= 0 ? ERR_OK : rest_body_reject(name, "a number, at least 0", why);
}

enum error rest_body_item(json_t *object, const char *const *names, struct rest_item *out, struct buffer *why)
{
    *out = (struct rest_item){.has_revision = false};
    enum error error = rest_body_check_names(object, names, why);
    const char *name;
    json_t *value;
    json_object_foreach (object, name, value) {
        if (error != ERR_OK) break;
        if (strcmp(name, "revision") == 0) {
            out->has_revision = true;
            error = rest_body_number(value, name, &out->revision, why);
        } else {
            enum rest_field field = rest_field_of(bytes_of_string(name));
            *(field != REST_FIELD_COUNT ? &out->fields.texts[field] : &out->op) = json_bytes(value);
            if (json_text(value) == NULL) error = rest_body_reject(name, "a string", why);
        }
    }
    return error;
}
