/* ---- POST /v1/data: a put with the key and value in a JSON body ---- */
#include "api/reply.h"
#include "api/rest/rest.h"

/* An encoded put command, with views of its key and value. */
struct parsed_put {
    struct entry *command;
    struct bytes key, value;
};

static enum error build_put_command(const struct api *api, const struct rest_fields *fields, struct parsed_put *out,
                                    struct buffer *why)
{
    size_t key_bytes, value_bytes;
    enum error error = rest_key_bytes(fields, &key_bytes, why);
    if (error == ERR_OK) error = rest_value_bytes(api, fields, &value_bytes, why);
    if (error != ERR_OK) return error;
    uint8_t *key_at, *value_at;
    struct entry *entry = command_new_put(key_bytes, value_bytes, &key_at, &value_at);
    error = rest_field_fill(fields, REST_K, key_at, why);
    if (error == ERR_OK) error = rest_field_fill(fields, REST_V, value_at, why);
    if (error != ERR_OK) {
        entry_unref(entry);
        return error;
    }
    *out = (struct parsed_put){entry, bytes_of(key_at, key_bytes), bytes_of(value_at, value_bytes)};
    return ERR_OK;
}

static enum error rest_read_put(const struct api *api, struct bytes text, struct parsed_put *out, struct buffer *why)
{
    struct arena arena = {0};
    json_t *body;
    struct rest_item item;
    enum error error = rest_body_parse(text, &arena, &body, why);
    if (error == ERR_OK) error = rest_body_item(body, rest_field_names, &item, why);
    if (error == ERR_OK) error = build_put_command(api, &item.fields, out, why);
    arena_free(&arena);
    return error;
}

enum api_wait api_put(struct api_call *call, const struct http1_request *request)
{
    struct buffer why = {0};
    struct parsed_put put = {.command = NULL};
    int64_t ttl_s = 0;
    if (!rest_read_put_options(request, &call->condition, &ttl_s, &why)) {
        return api_fail(call, ERR_BAD_REQUEST, &why);
    }
    enum error error = rest_read_put(call->api, request->body, &put, &why);
    if (error != ERR_OK) return api_fail(call, error, &why);
    if (ttl_s == 0 && !rest_has_condition(&call->condition)) {
        call->awaited_request.command = put.command;
        call->finish = rest_finish_put;
        return API_PROPOSE;
    }
    buffer_clear(&call->key);
    buffer_append(&call->key, put.key.data, put.key.size);
    enum api_wait wait = rest_put_begin(call, put.value, ttl_s);
    entry_unref(put.command);
    return wait;
}
