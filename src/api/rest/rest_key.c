/*
 * rest_key.c - gets, puts or deletes one key: /v1/data/{key}, where the body of a put is the value, and POST /v1/data.
 *
 * The key's ETag is its modification revision, so If-Match and If-None-Match provide compare-and-swap.
 */
#include "api/handlers.h"

#include <inttypes.h>

#include "api/rest/rest.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/work.h"
#include "codec/json.h"

#define RAW "application/octet-stream"

/* A bit of api_call.flags: respond to a get with the raw value instead of JSON. */
#define IS_RAW 1u

/* Decodes the key in the path into call->key. On failure, responds with an error and returns false. */
static bool key_read_key(struct api_call *call, const struct http1_request *request, enum load_shape shape)
{
    struct buffer why = {0};
    enum error error = ERR_OK;
    buffer_clear(&call->key);
    if (!http1_percent_decode(api_path_below(request, "/v1/data/"), &call->key)) {
        buffer_append_string(&why, "invalid percent-encoding in the key; write a literal '%' as %25");
        error = ERR_BAD_REQUEST;
    } else if (call->key.size == 0) {
        error = ERR_EMPTY_KEY;
    } else if (call->key.size > STORE_KEY_BYTES_MAX) {
        error = ERR_KEY_TOO_LARGE;
    }
    load_describe(call->awaited_request.caller.load, shape, buffer_bytes(&call->key), bytes_of(NULL, 0));
    if (error != ERR_OK) api_fail(call, error, &why);
    return error == ERR_OK;
}

/*
 * Conditional writes, and puts with a TTL or a lease. A TTL is implemented by a lease that is revoked when the key is
 * deleted or overwritten.
 *
 *      [grant a lease] ──▶ transaction with the condition ──▶ response
 *                            └── rejected, or the condition is false ──▶ [revoke the lease] ──▶ error
 *
 * A lease that the client names is never revoked here. Instead of the grant, such a put has a read barrier if this
 * member doesn't know the lease (rest_check_shareable_lease).
 */

enum write_step { FIND_LEASE, GRANT, CHANGE, REVOKE };

struct rest_write {
    enum write_step step;
    bool deletes;
    struct buffer value; /* the value to put; kept while the lease is being found or granted */
    bool owns_lease;     /* api_call.lease is granted for this put's TTL */
    enum error rejected; /* the error to return after the lease is revoked */
    struct buffer why;   /* its message; may be empty */
};

void rest_write_free(struct rest_write *write)
{
    if (write == NULL) return;
    buffer_free(&write->value);
    buffer_free(&write->why);
    mem_free(write);
}

static enum api_wait propose_write_step(struct api_call *call, enum write_step step, const struct command *command)
{
    call->write->step = step;
    return api_propose(&call->awaited_request, command);
}

static struct txn_compare rest_write_compare_with(const struct api_etag *tag, bool match, struct bytes key)
{
    struct txn_compare compare = {.key = key, .target = COMPARE_MOD, .number = tag->revision};
    compare.result = match ? COMPARE_EQUAL : COMPARE_NOT_EQUAL;
    if (!tag->any) return compare;
    compare.target = COMPARE_CREATE; /* the create revision is 0 if the key doesn't exist */
    compare.result = match ? COMPARE_NOT_EQUAL : COMPARE_EQUAL;
    return compare;
}

static enum api_wait rest_write_propose_change(struct api_call *call, struct bytes value)
{
    const struct rest_write *write = call->write;
    struct bytes key = buffer_bytes(&call->key);
    struct txn_compare compares[2];
    uint32_t count = 0;
    if (call->condition.match.given) compares[count++] = rest_write_compare_with(&call->condition.match, true, key);
    if (call->condition.none_match.given)
        compares[count++] = rest_write_compare_with(&call->condition.none_match, false, key);
    struct txn_op op = {.kind = TXN_DELETE, .delete = {.key = key}};
    if (!write->deletes) {
        op = (struct txn_op){.kind = TXN_PUT, .put = {.key = key, .value = value, .lease = call->lease.id}};
    }
    struct txn txn = {.compares = compares, .compare_count = count, .success = &op, .success_count = 1};
    struct command command = {COMMAND_TXN, .txn = txn};
    if (command_bytes(&command) > ENTRY_PAYLOAD_BYTES_MAX) return api_fail(call, ERR_TOO_LARGE, NULL);
    return propose_write_step(call, CHANGE, &command);
}

static enum api_wait reply_changed(const struct api_call *call, const struct kv_result *result)
{
    const struct txn_response *change = &result->outcome->response.responses[0];
    if (change->kind == TXN_DELETE) return rest_reply_deleted(call, change->count > 0, result->revision);
    struct buffer body = {0};
    json_append_format(&body, "{'revision':%" PRId64, result->revision);
    if (call->write->owns_lease) {
        json_append_format(&body, ",'ttl':%" PRId64 ",'lease':'%" PRIu64 "'", call->lease.ttl_s, call->lease.id);
    }
    json_append_format(&body, "}");
    return api_reply_json(call, &body);
}

/* Returns true if the error guarantees that the write wasn't and won't be applied. Other errors leave that unknown. */
static bool is_definite_failure(enum error error)
{
    return error == ERR_PRECONDITION || error == ERR_DENIED || error == ERR_QUOTA || error == ERR_PREFIX_QUOTA ||
           error == ERR_TOO_LARGE || error == ERR_NO_MEMORY;
}

/* Proposes a put with the lease that the client has named, if any. Without a condition, it is the same command as
   etcd's Put. */
static enum api_wait rest_put_propose(struct api_call *call, struct bytes value)
{
    if (rest_has_condition(&call->condition)) return rest_write_propose_change(call, value);
    call->finish = rest_finish_put;
    struct put_request put = {.key = buffer_bytes(&call->key), .value = value, .lease = call->lease.id};
    return api_propose(&call->awaited_request, &(struct command){COMMAND_PUT, .put = put});
}

/* A lease that is still missing is left to the proposal, which checks the permissions first. */
static enum api_wait rest_put_after_barrier(struct api_call *call)
{
    struct rest_write *write = call->write;
    if (rest_check_shareable_lease(call->api, call->lease.id, &write->why) == ERR_BAD_REQUEST)
        return api_fail(call, ERR_BAD_REQUEST, &write->why);
    return rest_put_propose(call, buffer_bytes(&write->value));
}

static enum api_wait continue_write(struct api_call *call, const struct kv_result *result)
{
    struct rest_write *write = call->write;
    /* The write has failed, and its lease was to be revoked. Return the write's error even if the revoke failed, too:
       the lease will expire anyway. */
    if (write->step == REVOKE) return api_fail(call, write->rejected, &write->why);
    if (write->step == FIND_LEASE && result->error == ERR_OK) return rest_put_after_barrier(call);
    if (write->step == GRANT && result->error == ERR_OK)
        return rest_write_propose_change(call, buffer_bytes(&write->value));
    enum error error = result->error;
    if (error == ERR_OK && !result->outcome->response.succeeded) error = ERR_PRECONDITION;
    if (error == ERR_OK) return reply_changed(call, result);
    if (error == ERR_PREFIX_QUOTA && result->outcome != NULL) buffer_set(&write->why, result->outcome->text);
    if (write->step == GRANT || !write->owns_lease || !is_definite_failure(error))
        return api_fail(call, error, &write->why);
    write->rejected = error;
    return propose_write_step(call, REVOKE, &(struct command){COMMAND_LEASE_REVOKE, .revoke = call->lease.id});
}

static struct rest_write *new_rest_write(struct api_call *call)
{
    call->finish = continue_write;
    rest_write_free(call->write);
    return call->write = mem_alloc_zero(sizeof *call->write);
}

/* Deletes the call's key if its condition holds. */
static enum api_wait rest_delete_begin(struct api_call *call)
{
    new_rest_write(call)->deletes = true;
    return rest_write_propose_change(call, bytes_of(NULL, 0));
}

static bool rest_put_has_options(const struct api_call *call)
{
    return call->lease.id != 0 || call->lease.ttl_s != 0 || rest_has_condition(&call->condition);
}

/* Puts the call's key with the options from rest_read_put_options. `value` is borrowed. */
static enum api_wait rest_put_begin(struct api_call *call, struct bytes value)
{
    struct rest_write *write = new_rest_write(call);
    if (call->lease.ttl_s != 0) {
        buffer_set(&write->value, value);
        write->owns_lease = true;
        write->step = GRANT;
        return api_propose_grant(call->api, &call->awaited_request, &call->lease, true);
    }

    struct buffer why = {0};
    enum error error = call->lease.id != 0 ? rest_check_shareable_lease(call->api, call->lease.id, &why) : ERR_OK;
    if (error == ERR_OK) return rest_put_propose(call, value);
    if (error != ERR_LEASE_NOT_FOUND) return api_fail(call, error, &why);
    buffer_set(&write->value, value);
    write->step = FIND_LEASE;
    return API_READ;
}

/* ---- changes ---- */

enum api_wait rest_finish_delete(struct api_call *call, const struct kv_result *result)
{
    if (result->error != ERR_OK) return api_fail(call, result->error, NULL);
    return rest_reply_deleted(call, result->count > 0, result->revision);
}

enum api_wait api_delete_key(struct api_call *call, const struct http1_request *request)
{
    struct buffer why = {0};
    if (!key_read_key(call, request, LOAD_DELETE)) return API_DONE;
    if (!rest_read_condition(request, &call->condition, &why)) return api_fail(call, ERR_BAD_REQUEST, &why);
    if (rest_has_condition(&call->condition)) return rest_delete_begin(call);
    call->finish = rest_finish_delete;
    return api_propose(&call->awaited_request,
                       &(struct command){COMMAND_DELETE, .delete = {.key = buffer_bytes(&call->key)}});
}

enum api_wait api_put_key(struct api_call *call, const struct http1_request *request)
{
    struct buffer why = {0};
    if (!key_read_key(call, request, LOAD_PUT)) return API_DONE;
    if (!rest_read_put_options(request, &call->condition, &call->lease, &why)) {
        return api_fail(call, ERR_BAD_REQUEST, &why);
    }
    enum error error = rest_check_value(call->api, request->body.size, &why);
    if (error != ERR_OK) return api_fail(call, error, &why);
    return rest_put_has_options(call) ? rest_put_begin(call, request->body) : rest_put_propose(call, request->body);
}

/* ---- gets ---- */

static bool etag_matches(const struct api_etag *tag, const struct store_record *record)
{
    return tag->given && (tag->any || tag->revision == record->mod_revision);
}

static size_t lease_field_bytes(const struct store_record *record)
{
    struct buffer field = {0};
    buffer_append_string(&field, "0"); /* stands for the fields before it, so that the comma is written */
    rest_write_lease(record, &field);
    size_t size = field.size - 1;
    buffer_free(&field);
    return size;
}

/*
 * Responds with the key's value, which is written directly into the output buffer, since its size is known in advance.
 * The response is marked as not cacheable, for two reasons. A cached read isn't linearizable. Also, the raw and JSON
 * forms have the same ETag, so a cache could confuse them even with Vary.
 */
static void reply_value(const struct api_call *call, const struct store_record *record, struct bytes value)
{
    struct buffer *out = call->out;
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
    struct bytes key = buffer_bytes(&call->key);
    size_t body_bytes = json_data_bytes("k", key) + json_data_bytes("v", value) + strlen("{,}\n");
    if (record->has_lease) body_bytes += lease_field_bytes(record);
    response.content_type = API_JSON;
    response.body_bytes = body_bytes;
    api_reply_head(call, &response);
    if (is_head_only) return;
    work_add(value.size * WORK_JSON_BYTE);
    buffer_reserve(out, body_bytes);
    size_t begin = out->size;
    json_append_format(out, "{");
    json_append_data(out, "k", key);
    json_append_data(out, "v", value);
    rest_write_lease(record, out);
    json_append_format(out, "}\n");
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
        error = permissions_check_read(kv_users(call->api->kv), &call->awaited_request.caller, key, bytes_of(NULL, 0));
    }
    bool is_past = call->past.has_time || call->past.revision != 0;
    if (error == ERR_OK && is_past) error = rest_resolve_read_point(call->api, &call->past, &revision, &why);
    if (error == ERR_OK) error = store_get(kv_store(call->api->kv), key, revision, &record);
    if (error == ERR_OK && call->condition.match.given && !etag_matches(&call->condition.match, record)) {
        error = ERR_PRECONDITION;
    }
    if (error != ERR_OK) return api_fail(call, error, &why);
    load_count(call->awaited_request.caller.load, LOAD_KEYS_RETURNED, 1);
    struct buffer scratch = {0};
    reply_value(call, record, store_record_value(record, &scratch));
    buffer_free(&scratch);
    return API_DONE;
}

enum api_wait api_get_key(struct api_call *call, const struct http1_request *request)
{
    struct buffer why = {0};
    if (!key_read_key(call, request, LOAD_GET)) return API_DONE;
    if (!rest_read_condition(request, &call->condition, &why) ||
        !rest_parse_read_point(call, request->query, &call->past, &why)) {
        return api_fail(call, ERR_BAD_REQUEST, &why);
    }
    call->flags = bytes_equal(http1_request_header(request, "accept"), bytes_of_string(RAW)) ? IS_RAW : 0;
    call->finish = finish_get;
    return rest_begin_read(call, request->query);
}

/* ---- POST /v1/data: a put with the key and value in a JSON body ---- */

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

static enum error rest_read_put(const struct api_call *call, struct bytes text, struct parsed_put *out,
                                struct buffer *why)
{
    static const char *const names[] = {"k", "k_base64", "v", "v_base64", NULL};
    struct arena arena = {0};
    json_t *body;
    struct rest_item item;
    enum error error = rest_body_parse(call, text, &arena, &body, why);
    if (error == ERR_OK) error = rest_body_item(body, names, &item, why);
    if (error == ERR_OK) error = build_put_command(call->api, &item.fields, out, why);
    arena_free(&arena);
    return error;
}

enum api_wait api_put(struct api_call *call, const struct http1_request *request)
{
    struct buffer why = {0};
    struct parsed_put put = {.command = NULL};
    if (!rest_read_put_options(request, &call->condition, &call->lease, &why)) {
        return api_fail(call, ERR_BAD_REQUEST, &why);
    }
    enum error error = rest_read_put(call, request->body, &put, &why);
    if (error != ERR_OK) return api_fail(call, error, &why);
    load_describe(call->awaited_request.caller.load, LOAD_PUT, put.key, bytes_of(NULL, 0));
    if (!rest_put_has_options(call)) {
        call->awaited_request.propose.command = put.command;
        call->finish = rest_finish_put;
        return API_PROPOSE;
    }
    buffer_set(&call->key, put.key);
    enum api_wait wait = rest_put_begin(call, put.value);
    entry_unref(put.command);
    return wait;
}
