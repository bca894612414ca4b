/*
 * rest_txn.c - POST /v1/txn: atomically reads or changes several keys, depending on a condition.
 *
 *      {"if":[{"k":"a","revision":7},{"k":"b","v":"x"}],
 *       "then":[{"op":"put","k":"a","v":"2"},{"op":"delete","k":"b"}],
 *       "else":[{"op":"get","k":"a"}]}
 *
 *      {"succeeded":true,"revision":12,"results":[{"revision":12},{"deleted":true}]}
 *
 * A revision of 0 means that the key doesn't exist. The result of a get is {"k","v","revision"}, or null. POST
 * /v3/kv/txn has the other features of etcd's transactions.
 */
#include "api/etcd/kv_codec.h"

#include <inttypes.h>

#include "api/handlers.h"
#include "api/rest/rest.h"
#include "base/arena.h"
#include "codec/json.h"

struct txn_parser {
    const struct api_call *call;
    bool is_too_expensive;
    struct arena arena;
    struct buffer *why;
};

static enum error rest_txn_read_text(struct txn_parser *reading, const struct rest_item *item, enum rest_field plain,
                                     struct bytes *out)
{
    size_t size;
    struct buffer *why = reading->why;
    enum error error = plain == REST_K ? rest_key_bytes(&item->fields, &size, why)
                                       : rest_value_bytes(reading->call->api, &item->fields, &size, why);
    if (error != ERR_OK) return error;
    uint8_t *storage = arena_alloc(&reading->arena, size);
    *out = bytes_of(storage, size);
    return rest_field_fill(&item->fields, plain, storage, why);
}

static bool has_value(const struct rest_item *item)
{
    return item->fields.texts[REST_V].data != NULL || item->fields.texts[REST_V_BASE64].data != NULL;
}

static enum error rest_txn_read_compare(struct txn_parser *reading, const struct rest_item *item, void *out)
{
    struct txn_compare *compare = out;
    *compare = (struct txn_compare){.result = COMPARE_EQUAL, .target = COMPARE_MOD};
    enum error error = rest_txn_read_text(reading, item, REST_K, &compare->key);
    if (error != ERR_OK) return error;
    if (item->op.data != NULL || has_value(item) == item->has_revision) {
        return rest_reject(reading->why, ERR_BAD_REQUEST,
                           "a condition needs a key, and either a \"revision\" or a value to compare with");
    }
    if (item->has_revision) {
        compare->number = item->revision;
        return ERR_OK;
    }
    compare->target = COMPARE_VALUE;
    return rest_txn_read_text(reading, item, REST_V, &compare->value);
}

static enum error rest_txn_read_op(struct txn_parser *reading, const struct rest_item *item, void *out)
{
    struct txn_op *op = out;
    struct bytes key, value = {0};
    enum error error = rest_txn_read_text(reading, item, REST_K, &key);
    bool puts = bytes_equal(item->op, bytes_of_string("put"));
    if (error == ERR_OK && puts) error = rest_txn_read_text(reading, item, REST_V, &value);
    if (error != ERR_OK) return error;
    if (item->has_revision || has_value(item) != puts) {
        return rest_reject(reading->why, ERR_BAD_REQUEST,
                           "an operation needs a key; a put also needs a value, and no other fields are allowed");
    }
    if (puts) {
        *op = (struct txn_op){.kind = TXN_PUT, .put = {.key = key, .value = value}};
    } else if (bytes_equal(item->op, bytes_of_string("delete"))) {
        *op = (struct txn_op){.kind = TXN_DELETE, .delete = {.key = key}};
    } else if (bytes_equal(item->op, bytes_of_string("get"))) {
        *op = (struct txn_op){.kind = TXN_RANGE, .range = {.key = key}};
    } else {
        return rest_reject(reading->why, ERR_BAD_REQUEST, "\"op\" must be \"put\", \"delete\" or \"get\"");
    }
    return ERR_OK;
}

/* The "if", "then" or "else" array, with the parser for its items. */
struct txn_list {
    enum error (*read)(struct txn_parser *reading, const struct rest_item *item, void *out);
    size_t item_bytes;
    void *items;
    uint32_t count;
};

/* Parses the body's optional field `name`. */
static enum error rest_txn_read_list(struct txn_parser *reading, const json_t *body, const char *name,
                                     struct txn_list *list)
{
    static const char *const names[] = {"k", "k_base64", "v", "v_base64", "op", "revision", NULL};
    static const char what[] = "a list of objects";
    const json_t *array = json_object_get(body, name);
    if (array == NULL) return ERR_OK;
    if (!json_is_array(array)) return rest_body_reject(name, what, reading->why);
    uint32_t max = reading->call->api->host->txn_ops_max;
    if (json_array_size(array) > max) {
        api_count_rejection(reading->call->api, reading->call->awaited_request.caller.load, LIMIT_TXN_OPS);
        return rest_reject(reading->why, ERR_BAD_REQUEST, "\"%s\" has more than %u items (max-txn-ops)", name, max);
    }

    list->count = (uint32_t)json_array_size(array);
    list->items = arena_alloc(&reading->arena, list->count * list->item_bytes);
    for (uint32_t i = 0; i < list->count; i++) {
        json_t *object = json_array_get(array, i);
        if (!json_is_object(object)) return rest_body_reject(name, what, reading->why);
        struct rest_item item;
        enum error error = rest_body_item(object, names, &item, reading->why);
        if (error == ERR_OK) error = list->read(reading, &item, (uint8_t *)list->items + i * list->item_bytes);
        if (error != ERR_OK) return error;
    }
    return ERR_OK;
}

static enum error rest_txn_read_txn(struct txn_parser *reading, struct bytes text, struct txn *txn)
{
    static const char *const names[] = {"if", "then", "else", NULL};
    struct txn_list compares = {.read = rest_txn_read_compare, .item_bytes = sizeof(struct txn_compare)};
    struct txn_list success = {.read = rest_txn_read_op, .item_bytes = sizeof(struct txn_op)}, failure = success;
    json_t *body;
    enum error error = rest_body_parse(reading->call, text, &reading->arena, &body, reading->why);
    if (error == ERR_OK) error = rest_body_check_names(body, names, reading->why);
    if (error == ERR_OK) error = rest_txn_read_list(reading, body, "if", &compares);
    if (error == ERR_OK) error = rest_txn_read_list(reading, body, "then", &success);
    if (error == ERR_OK) error = rest_txn_read_list(reading, body, "else", &failure);
    if (error != ERR_OK) return error;
    *txn = (struct txn){.compares = compares.items,
                        .compare_count = compares.count,
                        .success = success.items,
                        .success_count = success.count,
                        .failure = failure.items,
                        .failure_count = failure.count};
    if (etcd_txn_keys(txn, &reading->arena) != ETCD_TXN_KEYS_DISTINCT)
        return rest_reject(reading->why, ERR_BAD_REQUEST, "the transaction changes the same key twice");
    error = api_check_txn_limits(reading->call->api, &reading->call->awaited_request.caller, txn);
    reading->is_too_expensive = error != ERR_OK;
    if (error == ERR_NO_MEMORY) return rest_reject(reading->why, ERR_TOO_LARGE, "the " API_RESPONSE_UNFIT_TEXT);
    if (error != ERR_OK) return rest_reject(reading->why, ERR_TOO_LARGE, "the response would exceed 16 MiB");
    struct command command = {COMMAND_TXN, .txn = *txn};
    return command_bytes(&command) > api_command_bytes_max(reading->call->api->host) ? ERR_TOO_LARGE : ERR_OK;
}

/* ---- the response ---- */

static void write_result(const struct txn_response *response, store_revision revision, struct buffer *body)
{
    if (response->kind == TXN_PUT) {
        json_append_format(body, "{'revision':%" PRId64 "}", revision);
    } else if (response->kind == TXN_DELETE) {
        json_append_format(body, response->count > 0 ? "{'deleted':true}" : "{'deleted':false}");
    } else if (response->record_count == 0) {
        buffer_append_string(body, "null");
    } else {
        rest_write_record(response->records[0], false, body);
    }
}

static enum api_wait rest_txn_finish(struct api_call *call, const struct kv_result *result)
{
    if (result->error != ERR_OK) return api_fail_write(call, result);
    const struct txn_response *response = &result->outcome->response;
    struct buffer body = {0};
    if (response->too_large) {
        api_count_rejection(call->api, call->awaited_request.caller.load, LIMIT_COST);
        buffer_append_string(&body, "the transaction was executed, but its response would exceed 16 MiB");
        return api_fail(call, ERR_INTERNAL, &body);
    }
    if (!api_response_fits(call->api, response)) {
        api_count_rejection(call->api, call->awaited_request.caller.load, LIMIT_COST);
        buffer_append_string(&body, "the transaction was executed, but its " API_RESPONSE_UNFIT_TEXT);
        return api_fail(call, ERR_INTERNAL, &body);
    }
    load_count_response(call->awaited_request.caller.load, response);
    json_append_format(&body, "{'succeeded':%hhd,'revision':%" PRId64 ",'results':[", response->succeeded,
                       result->revision);
    for (uint32_t i = 0; i < response->response_count; i++) {
        json_append_format(&body, ",");
        write_result(&response->responses[i], result->revision, &body);
    }
    json_append_format(&body, "]}");
    return api_reply_json(call, &body);
}

enum api_wait api_txn(struct api_call *call, const struct http1_request *request)
{
    struct buffer why = {0};
    struct txn_parser reading = {.call = call, .why = &why};
    struct txn txn;
    enum error error = rest_txn_read_txn(&reading, request->body, &txn);
    if (error == ERR_OK) load_describe_txn(call->awaited_request.caller.load, &txn);
    if (error == ERR_OK) api_propose(&call->awaited_request, &(struct command){COMMAND_TXN, .txn = txn});
    arena_free(&reading.arena);
    if (reading.is_too_expensive) {
        api_count_rejection(call->api, call->awaited_request.caller.load, LIMIT_COST);
        return api_fail_uncounted(call, error, &why);
    }
    if (error != ERR_OK) return api_fail(call, error, &why);
    call->finish = rest_txn_finish;
    return API_PROPOSE;
}
