/* json_body.c - parses JSON request bodies, and reads and writes keys and values as JSON fields. */

#include <inttypes.h>

#include "api/rest/rest.h"
#include "base/work.h"
#include "codec/base64.h"
#include "codec/json.h"

static const char *const rest_field_names[REST_FIELD_COUNT] = {"k",        "k_base64", "v",
                                                               "v_base64", "prefix",   "prefix_base64"};

enum error rest_reject(struct buffer *why, enum error error, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    buffer_append_vformat(why, format, arguments);
    va_end(arguments);
    return error;
}

enum error rest_body_parse(const struct api_call *call, struct bytes text, struct arena *arena, json_t **out,
                           struct buffer *why)
{
    struct buffer problem = {0};
    bool fits = api_json_fits(call->api, &call->awaited_request.caller, text);
    if (!fits) buffer_append_string(&problem, API_JSON_UNFIT_TEXT);
    *out = fits ? json_parse_request(text, NULL, arena, &problem) : NULL;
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
    return rest_reject(why, ERR_BAD_REQUEST, "\"%s\" must be %s", name, what);
}

enum error rest_body_number(const json_t *value, const char *name, int64_t *out, struct buffer *why)
{
    *out = json_integer_value(value);
    return json_is_integer(value) && *out >= 0 ? ERR_OK : rest_body_reject(name, "a nonnegative integer", why);
}

/* Returns REST_FIELD_COUNT for any other name. */
static enum rest_field rest_field_of(struct bytes name)
{
    size_t field = 0;
    while (field < REST_FIELD_COUNT && !bytes_equal(name, bytes_of_string(rest_field_names[field]))) field++;
    return (enum rest_field)field;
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
        } else if (strcmp(name, "create_revision") == 0) {
            out->has_create_revision = true;
            error = rest_body_number(value, name, &out->create_revision, why);
        } else if (strcmp(name, "lease") == 0) {
            if (json_text(value) == NULL) return rest_body_reject(name, "a string, as a grant returns it", why);
            if (!rest_parse_lease_id(json_bytes(value), &out->lease, why)) return ERR_BAD_REQUEST;
        } else {
            enum rest_field field = rest_field_of(bytes_of_string(name));
            *(field != REST_FIELD_COUNT ? &out->fields.texts[field] : &out->op) = json_bytes(value);
            if (json_text(value) == NULL) error = rest_body_reject(name, "a string", why);
        }
    }
    return error;
}

/* ---- reading ---- */

static enum error decoded_field_size(const struct rest_fields *fields, enum rest_field plain, size_t *size,
                                     struct buffer *why)
{
    struct bytes text = fields->texts[plain], base64 = fields->texts[plain + 1];
    if (text.data != NULL && base64.data != NULL) {
        return rest_reject(why, ERR_BAD_REQUEST, "\"%s\" and \"%s\" are mutually exclusive", rest_field_names[plain],
                           rest_field_names[plain + 1]);
    }
    *size = text.size;
    if (text.data != NULL) return ERR_OK;
    if (base64.data == NULL) return ERR_EMPTY_KEY;
    *size = base64_decoded_bytes(base64);
    if (*size != SIZE_MAX) return ERR_OK;
    return rest_reject(why, ERR_BAD_REQUEST, "\"%s\" is not base64: its length must be a multiple of 4",
                       rest_field_names[plain + 1]);
}

enum error rest_key_bytes(const struct rest_fields *fields, size_t *size, struct buffer *why)
{
    enum error error = decoded_field_size(fields, REST_K, size, why);
    if (error == ERR_EMPTY_KEY || (error == ERR_OK && *size == 0)) {
        return rest_reject(why, ERR_EMPTY_KEY, "the key is missing or empty: set \"k\" to a string");
    }
    if (error != ERR_OK || *size <= STORE_KEY_BYTES_MAX) return error;
    return rest_reject(why, ERR_KEY_TOO_LARGE, "the key has %zu bytes; the limit is %u", *size, STORE_KEY_BYTES_MAX);
}

enum error rest_value_bytes(const struct api *api, const struct rest_fields *fields, size_t *size, struct buffer *why)
{
    enum error error = decoded_field_size(fields, REST_V, size, why);
    if (error == ERR_EMPTY_KEY) {
        return rest_reject(why, ERR_BAD_REQUEST, "the value is missing: set \"v\" to a string (it may be empty)");
    }
    return error == ERR_OK ? rest_check_value(api, *size, why) : error;
}

enum error rest_check_deleted_prefix(size_t size, struct buffer *why)
{
    /* Reject an empty prefix. Otherwise, a script with an unset variable would delete all keys. */
    if (size == 0)
        return rest_reject(why, ERR_BAD_REQUEST,
                           "\"prefix\" is missing or empty; `coracle del --all` deletes all keys");
    return size > STORE_KEY_BYTES_MAX ? ERR_KEY_TOO_LARGE : ERR_OK;
}

enum error rest_prefix_bytes(const struct rest_fields *fields, size_t *size, struct buffer *why)
{
    enum error error = decoded_field_size(fields, REST_PREFIX, size, why);
    return error == ERR_BAD_REQUEST ? error : rest_check_deleted_prefix(*size, why);
}

enum error rest_field_fill(const struct rest_fields *fields, enum rest_field plain, uint8_t *to, struct buffer *why)
{
    struct bytes text = fields->texts[plain];
    if (text.data != NULL) {
        memcpy(to, text.data, text.size);
        return ERR_OK;
    }
    if (base64_decode(fields->texts[plain + 1], to)) return ERR_OK;
    return rest_reject(why, ERR_BAD_REQUEST, "\"%s\" is not base64 (RFC 4648, standard alphabet, padded)",
                       rest_field_names[plain + 1]);
}

enum error rest_check_value(const struct api *api, size_t size, struct buffer *why)
{
    uint64_t max =
        min_u64(api->host->value_bytes_max, ENTRY_PAYLOAD_BYTES_MAX - COMMAND_HEADER_BYTES - STORE_KEY_BYTES_MAX);
    if (size <= max) return ERR_OK;
    return rest_reject(why, ERR_TOO_LARGE, "the value has %zu bytes; the limit is %" PRIu64 " (max-request-bytes)",
                       size, max);
}

/* ---- writing ---- */

void rest_write_lease(const struct store_record *record, struct buffer *out)
{
    uint64_t lease = store_record_lease(record);
    if (lease != 0) json_append_format(out, ",'lease':'%ld'", (int64_t)lease);
}

void rest_write_record(const struct store_record *record, bool without_value, struct buffer *out)
{
    work_add_key_visits(2);
    json_append_format(out, "{");
    json_append_data(out, "k", store_record_key(record));
    if (!without_value) {
        work_add(record->value_bytes * WORK_JSON_BYTE);
        struct buffer scratch = {0};
        json_append_data(out, "v", store_record_value(record, &scratch));
        buffer_free(&scratch);
    } else {
        json_append_format(out, ",'v_bytes':%lu", (uint64_t)record->value_bytes);
    }
    rest_write_lease(record, out);
    json_append_format(out, ",'revision':%lu}", (uint64_t)record->mod_revision);
}
