/*
 * rest_txn.c - POST /v1/txn: atomically reads or changes several keys, depending on a condition.
 *
 *      {"if":[{"k":"a","revision":7},{"k":"b","v":"x"}],
 *       "then":[{"op":"put","k":"a","v":"2"},{"op":"delete","k":"b"}],
 *       "else":[{"op":"get","k":"a"}]}
 *
 *      {"succeeded":true,"revision":12,"results":[{"revision":12},{"deleted":true}]}
 *
 * A revision of 0 means that the key doesn't exist. The result of a get is {"k","v","revision"}, or null. A put may
 * have a "lease", and a delete may have a "prefix" instead of a key. POST /v3/kv/txn has the other features of etcd's
 * transactions.
 *
 * A transaction without writes isn't proposed. It runs on this member's store after a read barrier, like a get.
 */
#include "api/etcd/kv_codec.h"

#include <inttypes.h>

#include "api/audit/audit.h"
#include "api/handlers.h"
#include "api/rest/rest.h"
#include "base/arena.h"
#include "codec/json.h"
#include "store/store_request.h"

struct txn_parser {
    const struct api_call *call;
    bool lacks_lease; /* a put names a lease that this member doesn't have */
    struct arena arena;
    struct buffer *why;
};

static enum error rest_txn_read_text(struct txn_parser *reading, const struct rest_item *item, enum rest_field plain,
                                     struct bytes *out)
{
    size_t size;
    struct buffer *why = reading->why;
    enum error error = plain == REST_K        ? rest_key_bytes(&item->fields, &size, why)
                       : plain == REST_PREFIX ? rest_prefix_bytes(&item->fields, &size, why)
                                              : rest_value_bytes(reading->call->api, &item->fields, &size, why);
    if (error != ERR_OK) return error;
    uint8_t *storage = arena_alloc(&reading->arena, size);
    *out = bytes_of(storage, size);
    return rest_field_fill(&item->fields, plain, storage, why);
}

static bool rest_item_has(const struct rest_item *item, enum rest_field plain)
{
    return item->fields.texts[plain].data != NULL || item->fields.texts[plain + 1].data != NULL;
}

static enum error rest_txn_read_compare(struct txn_parser *reading, const struct rest_item *item, void *out)
{
    struct txn_compare *compare = out;
    *compare = (struct txn_compare){.result = COMPARE_EQUAL, .target = COMPARE_MOD};
    enum error error = rest_txn_read_text(reading, item, REST_K, &compare->key);
    if (error != ERR_OK) return error;
    if (rest_item_has(item, REST_V) + item->has_revision + item->has_create_revision != 1) {
        return rest_reject(reading->why, ERR_BAD_REQUEST,
                           "a condition needs a key, and one of a \"revision\", a \"create_revision\" and a value");
    }
    if (item->has_create_revision) {
        compare->target = COMPARE_CREATE;
        compare->number = item->create_revision;
        return ERR_OK;
    }
    if (item->has_revision) {
        compare->number = item->revision;
        return ERR_OK;
    }
    compare->target = COMPARE_VALUE;
    return rest_txn_read_text(reading, item, REST_V, &compare->value);
}

static enum error rest_txn_read_prefix_delete(struct txn_parser *reading, const struct rest_item *item,
                                              struct txn_op *op)
{
    bool has_others = rest_item_has(item, REST_K) || rest_item_has(item, REST_V) || item->lease != 0;
    if (has_others || !bytes_equal(item->op, bytes_of_string("delete")))
        return rest_reject(reading->why, ERR_BAD_REQUEST, "only a delete can have a prefix, and then no other fields");

    struct bytes prefix;
    enum error error = rest_txn_read_text(reading, item, REST_PREFIX, &prefix);
    if (error != ERR_OK) return error;

    struct buffer end = {0};
    range_append_prefix_end(prefix, &end);
    uint8_t *kept = memcpy(arena_alloc(&reading->arena, end.size), end.data, end.size);
    *op = (struct txn_op){.kind = TXN_DELETE, .delete = {.key = prefix, .range_end = bytes_of(kept, end.size)}};
    buffer_free(&end);
    return ERR_OK;
}

static enum error rest_txn_check_lease(struct txn_parser *reading, uint64_t lease)
{
    enum error error = lease != 0 ? rest_check_shareable_lease(reading->call->api, lease, reading->why) : ERR_OK;
    if (error != ERR_LEASE_NOT_FOUND) return error;
    reading->lacks_lease = true;
    return ERR_OK;
}

static enum error rest_txn_read_op(struct txn_parser *reading, const struct rest_item *item, void *out)
{
    struct txn_op *op = out;
    if (rest_item_has(item, REST_PREFIX)) return rest_txn_read_prefix_delete(reading, item, op);

    struct bytes key, value = {0};
    enum error error = rest_txn_read_text(reading, item, REST_K, &key);
    bool puts = bytes_equal(item->op, bytes_of_string("put"));
    if (error == ERR_OK && puts) error = rest_txn_read_text(reading, item, REST_V, &value);
    if (error != ERR_OK) return error;
    if (rest_item_has(item, REST_V) != puts || (item->lease != 0 && !puts)) {
        return rest_reject(
            reading->why, ERR_BAD_REQUEST,
            "an operation needs a key; a put also needs a value, and only a put can have a value or a lease");
    }
    if (puts) {
        *op = (struct txn_op){.kind = TXN_PUT, .put = {.key = key, .value = value, .lease = item->lease}};
    } else if (bytes_equal(item->op, bytes_of_string("delete"))) {
        *op = (struct txn_op){.kind = TXN_DELETE, .delete = {.key = key}};
    } else if (bytes_equal(item->op, bytes_of_string("get"))) {
        *op = (struct txn_op){.kind = TXN_RANGE, .range = {.key = key}};
    } else {
        return rest_reject(reading->why, ERR_BAD_REQUEST, "\"op\" must be \"put\", \"delete\" or \"get\"");
    }
    return rest_txn_check_lease(reading, item->lease);
}

/* The "if", "then" or "else" array, with the parser for its items. */
struct txn_list {
    enum error (*read)(struct txn_parser *reading, const struct rest_item *item, void *out);
    const char *const *names; /* the fields that an item may have */
    size_t item_bytes;
    void *items;
    uint32_t count;
};

/* Parses the body's optional field `name`. */
static enum error rest_txn_read_list(struct txn_parser *reading, const json_t *body, const char *name,
                                     struct txn_list *list)
{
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
        enum error error = rest_body_item(object, list->names, &item, reading->why);
        if (error == ERR_OK) error = list->read(reading, &item, (uint8_t *)list->items + i * list->item_bytes);
        if (error != ERR_OK) return error;
    }
    return ERR_OK;
}

static enum error rest_txn_read_txn(struct txn_parser *reading, struct bytes text, struct txn *txn)
{
    static const char *const names[] = {"if", "then", "else", NULL};
    static const char *const of_compare[] = {"k", "k_base64", "v", "v_base64", "revision", "create_revision", NULL};
    static const char *const of_op[] = {"op",    "k",      "k_base64",      "v", "v_base64",
                                        "lease", "prefix", "prefix_base64", NULL};
    struct txn_list compares = {
        .read = rest_txn_read_compare, .names = of_compare, .item_bytes = sizeof(struct txn_compare)};
    struct txn_list success = {.read = rest_txn_read_op, .names = of_op, .item_bytes = sizeof(struct txn_op)},
                    failure = success;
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
    if (etcd_txn_keys(txn, &reading->arena) == ETCD_TXN_KEYS_DISTINCT) return ERR_OK;
    return rest_reject(reading->why, ERR_BAD_REQUEST,
                       "the transaction changes the same key twice, or puts a key below a prefix that it deletes");
}

/* ---- the response ---- */

/* The store's response doesn't say whether a delete had a prefix. So while a proposal is in flight, call->key has one
   byte for each operation, which is 1 if it had. Those of "else" begin at the offset call->flags. */
static void rest_txn_note_prefixes(struct api_call *call, const struct txn *txn)
{
    buffer_clear(&call->key);
    call->flags = txn->success_count;
    for (uint32_t i = 0; i < txn->success_count + txn->failure_count; i++) {
        const struct txn_op *op = i < txn->success_count ? &txn->success[i] : &txn->failure[i - txn->success_count];
        buffer_append_byte(&call->key, op->kind == TXN_DELETE && op->delete.range_end.size > 0);
    }
}

static enum api_wait rest_txn_reply(const struct api_call *call, const struct txn_response *response,
                                    store_revision revision)
{
    struct buffer body = {0};
    json_append_format(&body, "{'succeeded':%hhd,'revision':%" PRId64 ",'results':[", response->succeeded, revision);
    for (uint32_t i = 0; i < response->response_count; i++) {
        const struct txn_response *result = &response->responses[i];
        json_append_format(&body, ",");
        if (result->kind == TXN_PUT) {
            json_append_format(&body, "{'revision':%" PRId64 "}", revision);
        } else if (result->kind == TXN_DELETE) {
            bool has_prefix = call->key.data[(response->succeeded ? 0 : call->flags) + i];
            json_append_format(&body, "{'deleted':%hhd", (bool)result->count);
            if (has_prefix) json_append_format(&body, ",'count':%" PRIu64, (uint64_t)result->count);
            json_append_format(&body, "}");
        } else if (result->record_count == 0) {
            buffer_append_string(&body, "null");
        } else {
            rest_write_record(result->records[0], false, &body);
        }
    }
    json_append_format(&body, "]}");
    return api_reply_json(call, &body);
}

/* `error` is from api_check_txn_limits or api_read_txn. */
static enum api_wait rest_txn_reject(const struct api_call *call, enum error error)
{
    const struct caller *caller = &call->awaited_request.caller;
    if (error != ERR_TOO_LARGE && error != ERR_NO_MEMORY)
        return api_fail(call, permissions_error_for(caller, error), NULL);

    struct buffer why = {0};
    buffer_append_string(
        &why, error == ERR_NO_MEMORY
                  ? "the " API_RESPONSE_UNFIT_TEXT
                  : "the transaction would visit too many keys, or the response would exceed 16 MiB; split it");
    api_count_rejection(call->api, caller->load, LIMIT_COST);
    return api_fail_uncounted(call, ERR_TOO_LARGE, &why);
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
    return rest_txn_reply(call, response, result->revision);
}

/* ---- running it ---- */

static enum api_wait rest_txn_run(struct api_call *call, const struct txn *txn, struct arena *arena)
{
    const struct api *api = call->api;
    const struct caller *caller = &call->awaited_request.caller;
    if (txn_is_read_only(txn)) {
        struct txn_response response;
        enum error error = api_read_txn(api, caller, txn, arena, &response);
        if (error != ERR_OK) return rest_txn_reject(call, error);
        return rest_txn_reply(call, &response, store_current_revision(kv_store(api->kv)));
    }

    enum error error = api_check_txn_limits(api, caller, txn);
    if (error != ERR_OK) return rest_txn_reject(call, error);
    struct command command = {COMMAND_TXN, .txn = *txn};
    if (command_bytes(&command) > api_command_bytes_max(api->host)) return api_fail(call, ERR_TOO_LARGE, NULL);
    rest_txn_note_prefixes(call, txn);
    call->finish = rest_txn_finish;
    return api_propose(&call->awaited_request, &command);
}

/* Parses the body again, since the parsed form is too large to keep while a call waits. A lease that is still missing is
   left to the proposal, which fails only if the put's branch is taken. */
static enum api_wait rest_txn_after_barrier(struct api_call *call, const struct kv_result *result)
{
    if (result->error != ERR_OK) return api_fail(call, result->error, NULL);

    struct buffer why = {0};
    struct txn_parser reading = {.call = call, .why = &why};
    struct txn txn;
    enum error error = rest_txn_read_txn(&reading, buffer_bytes(&call->key), &txn);
    enum api_wait wait = error == ERR_OK ? rest_txn_run(call, &txn, &reading.arena) : api_fail(call, error, &why);
    arena_free(&reading.arena);
    return wait;
}

static enum api_wait rest_txn_begin(struct api_call *call, struct txn_parser *reading, const struct txn *txn,
                                    struct bytes body)
{
    load_describe_txn(call->awaited_request.caller.load, txn);
    if (!txn_is_read_only(txn) && !reading->lacks_lease) return rest_txn_run(call, txn, &reading->arena);

    audit_note_txn(call->awaited_request.caller.audit, txn);
    buffer_set(&call->key, body);
    call->finish = rest_txn_after_barrier;
    return API_READ;
}

enum api_wait api_txn(struct api_call *call, const struct http1_request *request)
{
    struct buffer why = {0};
    struct txn_parser reading = {.call = call, .why = &why};
    struct txn txn;
    enum error error = rest_txn_read_txn(&reading, request->body, &txn);
    enum api_wait wait =
        error == ERR_OK ? rest_txn_begin(call, &reading, &txn, request->body) : api_fail(call, error, &why);
    arena_free(&reading.arena);
    return wait;
}
