#include "api/rest/rest.h"

#include "api/reply.h"
#include "base/work.h"
#include "codec/base64.h"

const char *const rest_field_names[REST_FIELD_COUNT + 1] = {"k", "k_base64", "v", "v_base64", NULL};

/* ---- reading ---- */

enum rest_field rest_field_of(struct bytes name)
{
    size_t field = 0;
    while (field < REST_FIELD_COUNT && !bytes_equal(name, bytes_of_string(rest_field_names[field]))) field++;
    return (enum rest_field)field;
}

static enum error decoded_field_size(const struct rest_fields *fields, enum rest_field plain, size_t *size,
                                     struct buffer *why)
{
    struct bytes text = fields->texts[plain], base64 = fields->texts[plain + 1];
    if (text.data != NULL && base64.data != NULL) {
        buffer_append_format(why, "\"%s\" and \"%s\" exclude each other", rest_field_names[plain],
                             rest_field_names[plain + 1]);
        return ERR_BAD_REQUEST;
    }
    *size = text.size;
    if (text.data != NULL) return ERR_OK;
    if (base64.data == NULL) return ERR_EMPTY_KEY;
    *size = base64_decoded_bytes(base64);
    if (*size != SIZE_MAX) return ERR_OK;
    buffer_append_format(why, "\"%s\" is not base64: its length must be a multiple of 4", rest_field_names[plain + 1]);
    return ERR_BAD_REQUEST;
}

enum error rest_key_bytes(const struct rest_fields *fields, size_t *size, struct buffer *why)
{
    enum error error = decoded_field_size(fields, REST_K, size, why);
    if (error == ERR_EMPTY_KEY || (error == ERR_OK && *size == 0)) {
        buffer_append_string(why, "the key is missing or empty: give it as \"k\", a string");
        return ERR_EMPTY_KEY;
    }
    if (error != ERR_OK || *size <= STORE_KEY_BYTES_MAX) return error;
    buffer_append_format(why, "the key has %zu bytes; the limit is %u", *size, STORE_KEY_BYTES_MAX);
    return ERR_KEY_TOO_LARGE;
}

enum error rest_value_bytes(const struct api *api, const struct rest_fields *fields, size_t *size, struct buffer *why)
{
    enum error error = decoded_field_size(fields, REST_V, size, why);
    if (error == ERR_EMPTY_KEY) {
        buffer_append_string(why, "the value is missing: give it as \"v\", a string (it may be empty)");
        return ERR_BAD_REQUEST;
    }
    return error == ERR_OK ? rest_check_value(api, *size, why) : error;
}

enum error rest_field_fill(const struct rest_fields *fields, enum rest_field plain, uint8_t *to, struct buffer *why)
{
    struct bytes text = fields->texts[plain];
    if (text.data != NULL) {
        memcpy(to, text.data, text.size);
        return ERR_OK;
    }
    if (base64_decode(fields->texts[plain + 1], to)) return ERR_OK;
    buffer_append_format(why, "\"%s\" is not base64 (RFC 4648, standard alphabet, padded)",
                         rest_field_names[plain + 1]);
    return ERR_BAD_REQUEST;
}

enum error rest_check_value(const struct api *api, size_t size, struct buffer *why)
{
    uint64_t max = ENTRY_PAYLOAD_BYTES_MAX - COMMAND_HEADER_BYTES - STORE_KEY_BYTES_MAX;
    if (api->host->value_bytes_max < max) max = api->host->value_bytes_max;
    if (size <= max) return ERR_OK;
    buffer_append_format(why, "the value has %zu bytes; the limit is %llu (max-request-bytes)", size,
                         (unsigned long long)max);
    return ERR_TOO_LARGE;
}

/* ---- writing ---- */

void rest_write_record(const struct store_record *record, bool without_value, struct buffer *out)
{
    work_add_key_visits(2);
    struct api_field key = api_field("{\"k\":", "{\"k_base64\":", store_record_key(record));
    api_write_field(&key, out);
    if (!without_value) {
        work_add(record->value_bytes * WORK_JSON_BYTE);
        struct api_field value = api_field(",\"v\":", ",\"v_base64\":", store_record_value(record));
        api_write_field(&value, out);
    } else {
        buffer_append_string(out, ",\"v_bytes\":");
        buffer_append_decimal(out, record->value_bytes);
    }
    buffer_append_string(out, ",\"revision\":");
    buffer_append_decimal(out, (uint64_t)record->mod_revision);
    buffer_append_byte(out, '}');
}
