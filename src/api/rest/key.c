/*
 * key.c - gets, puts or deletes one key: /v1/data/{key}, where the body of a put is the value, and POST /v1/data.
 *
 * The key's ETag is its modification revision, so If-Match and If-None-Match provide compare-and-swap.
 */
#include "api/reply.h"
#include "api/rest/rest.h"
#include "base/check.h"
#include "base/work.h"

#define RAW "application/octet-stream"
#define JSON_END "}\n"

/* api_call.flags: respond to a get with the raw value. */
#define IS_RAW 1u

/* Decodes the key in the path into call->key. On failure, responds with an error and returns false. */
static bool key_read_key(struct api_call *call, const struct http1_request *request)
{
    struct buffer why = {0};
    enum error error = ERR_OK;
    buffer_clear(&call->key);
    if (!http1_percent_decode(api_path_below(request, "/v1/data/"), &call->key)) {
        buffer_append_string(&why, "the key in the path has a '%' that two hexadecimal digits don't follow; "
                                   "write a '%' itself as %25");
        error = ERR_BAD_REQUEST;
    } else if (call->key.size == 0) {
        error = ERR_EMPTY_KEY;
    } else if (call->key.size > STORE_KEY_BYTES_MAX) {
        error = ERR_KEY_TOO_LARGE;
    }
    if (error != ERR_OK) api_fail(call, error, &why);
    return error == ERR_OK;
}

/* ---- changes ---- */

static enum api_wait key_finish_delete(struct api_call *call, const struct kv_result *result)
{
    if (result->error != ERR_OK) return api_fail(call, result->error, NULL);
    return rest_reply_deleted(call, result->count > 0, result->revision);
}

enum api_wait api_delete_key(struct api_call *call, const struct http1_request *request)
{
    struct buffer why = {0};
    if (!key_read_key(call, request)) return API_DONE;
    if (!rest_read_condition(request, &call->condition, &why)) return api_fail(call, ERR_BAD_REQUEST, &why);
    if (rest_has_condition(&call->condition)) return rest_delete_begin(call);
    call->finish = key_finish_delete;
    return api_propose(&call->awaited_request,
                       &(struct command){COMMAND_DELETE, .delete = {.key = buffer_bytes(&call->key)}});
}

enum api_wait api_put_key(struct api_call *call, const struct http1_request *request)
{
    struct buffer why = {0};
    int64_t ttl_s;
    if (!key_read_key(call, request)) return API_DONE;
    if (!rest_read_put_options(request, &call->condition, &ttl_s, &why)) {
        return api_fail(call, ERR_BAD_REQUEST, &why);
    }
    enum error error = rest_check_value(call->api, request->body.size, &why);
    if (error != ERR_OK) return api_fail(call, error, &why);
    if (ttl_s > 0 || rest_has_condition(&call->condition)) {
        return rest_put_begin(call, request->body, ttl_s);
    }
    call->finish = rest_finish_put;
    struct put_request put = {.key = buffer_bytes(&call->key), .value = request->body};
    return api_propose(&call->awaited_request, &(struct command){COMMAND_PUT, .put = put});
}

/* ---- gets ---- */

static bool etag_matches(const struct api_etag *tag, const struct store_record *record)
{
    return tag->given && (tag->any || tag->revision == record->mod_revision);
}

/*
 * Writes the value directly into the output buffer, since its size is known in advance. The response is not cacheable:
 * a cached read isn't linearizable, and the raw and JSON forms have the same ETag, so a cache could confuse them even
 * with Vary.
 */
static void reply_value(const struct api_call *call, const struct store_record *record)
{
    struct buffer *out = call->out;
    struct bytes value = store_record_value(record);
    struct http_response response = {.status = etag_matches(&call->condition.none_match, record) ? 304 : 200,
                                     .content_type = RAW,
                                     .body_bytes = value.size,
                                     .etag = (uint64_t)record->mod_revision,
                                     .no_store = true};
    bool is_head_only = call->head || response.status == 304;
    if (call->flags & IS_RAW) {
        api_reply_head(call, &response);
        if (!is_head_only) buffer_append(out, value.data, value.size);
        return;
    }
    struct api_field fields[2] = {
        api_field("{\"k\":", "{\"k_base64\":", buffer_bytes(&call->key)),
        api_field(",\"v\":", ",\"v_base64\":", value),
    };
    size_t body_bytes = api_field_bytes(&fields[0]) + api_field_bytes(&fields[1]) + strlen(JSON_END);
    response.content_type = API_JSON;
    response.body_bytes = body_bytes;
    api_reply_head(call, &response);
    if (is_head_only) return;
    work_add(value.size * WORK_JSON_BYTE);
    buffer_reserve(out, body_bytes);
    size_t begin = out->size;
    api_write_field(&fields[0], out);
    api_write_field(&fields[1], out);
    buffer_append_string(out, JSON_END);
    CHECK(out->size - begin == body_bytes);
}

static enum api_wait finish_get(struct api_call *call, const struct kv_result *result)
{
    const struct store_record *record;
    struct bytes key = buffer_bytes(&call->key);
    struct buffer why = {0};
    store_revision revision = 0;
    enum error error = result->error;
    if (error == ERR_OK) {
        error = users_check_read(kv_users(call->api->kv), &call->awaited_request.caller, key, bytes_of(NULL, 0));
    }
    bool is_past = call->past.has_time || call->past.revision != 0;
    if (error == ERR_OK && is_past) error = rest_resolve_read_point(call->api, &call->past, &revision, &why);
    if (error == ERR_OK) error = store_get(kv_store(call->api->kv), key, revision, &record);
    if (error == ERR_OK && call->condition.match.given && !etag_matches(&call->condition.match, record)) {
        error = ERR_PRECONDITION;
    }
    if (error != ERR_OK) return api_fail(call, error, &why);
    reply_value(call, record);
    return API_DONE;
}

enum api_wait api_get_key(struct api_call *call, const struct http1_request *request)
{
    struct buffer why = {0};
    if (!key_read_key(call, request)) return API_DONE;
    if (!rest_read_condition(request, &call->condition, &why) ||
        !rest_parse_read_point(call, request->query, &call->past, &why)) {
        return api_fail(call, ERR_BAD_REQUEST, &why);
    }
    call->flags = bytes_equal(http1_request_header(request, "accept"), bytes_of_string(RAW)) ? IS_RAW : 0;
    call->finish = finish_get;
    return rest_begin_read(call, request->query);
}
