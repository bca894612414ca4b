#include "test/sim/clients/sim_kv_client.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "test/sim/clients/sim_caller.h"

struct sim_kv_client {
    struct client *etcd; /* NULL if it speaks REST, or uses call.go */
    struct sim_rest rest;
    enum sim_operation_kind kind;
    bool conditional;
    struct sim_call call; /* for the etcd interface */
    sim_response_callback *callback;
    void *user;
    char problem[512];
};

/* Sets the response's `problem` to the formatted text. */
__attribute__((format(printf, 3, 4))) static void
report_bad_response(struct sim_kv_client *kv_client, struct sim_response *response, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(kv_client->problem, sizeof kv_client->problem, format, arguments);
    va_end(arguments);
    response->problem = kv_client->problem;
}

static int excerpt_bytes(struct bytes text)
{
    return (int)(text.size < 200 ? text.size : 200);
}

bool sim_outcome_of_error(enum error error, enum sim_operation_outcome *outcome)
{
    *outcome = SIM_UNKNOWN;
    if (error == ERR_OK) *outcome = SIM_DONE;
    if (error_may_retry(error) || error == ERR_NO_MEMORY) *outcome = SIM_REJECTED;
    return *outcome != SIM_UNKNOWN || error == ERR_TIMEOUT || error == ERR_LEADER_CHANGED;
}

/* ---- REST ---- */

bool sim_read_json_number(struct bytes body, const char *name, int64_t *out)
{
    size_t size = strlen(name);
    for (size_t i = 0; i + size < body.size; i++) {
        if (memcmp(body.data + i, name, size) != 0) continue;
        int64_t value = 0;
        size_t at = i + size, digits = 0;
        for (; at < body.size && body.data[at] >= '0' && body.data[at] <= '9'; at++, digits++) {
            value = value * 10 + (body.data[at] - '0');
        }
        *out = value;
        return digits > 0;
    }
    return false;
}

static bool contains(struct bytes body, const char *text)
{
    return memmem(body.data, body.size, text, strlen(text)) != NULL;
}

/* Returns the value in the response to a get, or NULL data if there is none. Simulated values need no escapes. */
static struct bytes value_in(struct bytes body)
{
    static const char name[] = "\"v\":\"";
    const uint8_t *at = memmem(body.data, body.size, name, strlen(name));
    if (at == NULL) return bytes_of(NULL, 0);
    at += strlen(name);
    const uint8_t *end = memchr(at, '"', body.size - (size_t)(at - body.data));
    return end != NULL ? bytes_of(at, (size_t)(end - at)) : bytes_of(NULL, 0);
}

static void read_rest(struct sim_kv_client *kv_client, struct bytes body, struct sim_response *response)
{
    bool good;
    if (kv_client->kind == SIM_GET) {
        response->value = value_in(body);
        good = response->existed = response->value.data != NULL;
    } else {
        response->existed = kv_client->kind == SIM_DELETE && contains(body, "\"deleted\":true");
        good = sim_read_json_number(body, "\"revision\":", &response->revision);
        if (kv_client->kind == SIM_DELETE && !response->existed) good = good && contains(body, "\"deleted\":false");
    }
    if (!good)
        report_bad_response(kv_client, response, "malformed REST response: %.*s", excerpt_bytes(body),
                            (const char *)body.data);
}

static void on_rest_response(void *user, const struct sim_rest_response *rest)
{
    struct sim_kv_client *kv_client = user;
    struct sim_response response = {.status = rest->status, .error = rest->error, .endpoint = rest->endpoint};
    if (kv_client->kind == SIM_GET && rest->error == ERR_NOT_FOUND) {
        response.outcome = SIM_DONE;
    } else if (!sim_outcome_of_error(rest->error, &response.outcome)) {
        report_bad_response(kv_client, &response, "a client got status %d: %.*s", rest->status,
                            excerpt_bytes(rest->body), (const char *)rest->body.data);
    } else if (response.outcome == SIM_DONE) {
        read_rest(kv_client, rest->body, &response);
    }
    kv_client->callback(kv_client->user, &response);
}

/* Quotes are the only characters in simulated keys and values that must be escaped. */
static void append_json(struct bytes text, struct buffer *out)
{
    buffer_append_byte(out, '"');
    for (size_t i = 0; i < text.size; i++) {
        if (text.data[i] == '"') buffer_append_byte(out, '\\');
        buffer_append_byte(out, text.data[i]);
    }
    buffer_append_byte(out, '"');
}

static void send_rest(struct sim_kv_client *kv_client, const struct sim_request *request)
{
    struct buffer path = {0}, body = {0};
    const char *method = request->kind == SIM_PUT ? "POST" : request->kind == SIM_GET ? "GET" : "DELETE";
    buffer_append_string(&path, "/v1/data");
    if (request->kind == SIM_PUT) {
        buffer_append_string(&body, "{\"k\":");
        append_json(request->key, &body);
        buffer_append_string(&body, ",\"v\":");
        append_json(request->value, &body);
        buffer_append_byte(&body, '}');
    } else {
        buffer_append_byte(&path, '/');
        for (size_t i = 0; i < request->key.size; i++) buffer_append_format(&path, "%%%02X", request->key.data[i]);
    }
    sim_rest_send(&kv_client->rest, method, buffer_bytes(&path), buffer_bytes(&body), request->timeout,
                  on_rest_response, kv_client);
    buffer_free(&path);
    buffer_free(&body);
}

/* ---- the etcd interface ---- */

static void read_range(const Etcdserverpb__RangeResponse *range, struct sim_response *response)
{
    response->existed = range->n_kvs > 0;
    if (!response->existed) return;
    const Mvccpb__KeyValue *found = range->kvs[0];
    response->value = proto_bytes(found->value);
    response->mod_revision = found->mod_revision;
    response->create_revision = found->create_revision;
    response->version = found->version;
}

/* Returns the revision in the response's header, or 0 if the response is malformed. */
static store_revision read_etcd(struct sim_kv_client *kv_client, const ProtobufCMessage *message,
                                struct sim_response *response)
{
    const Etcdserverpb__ResponseHeader *header;
    if (kv_client->kind == SIM_GET) {
        const Etcdserverpb__RangeResponse *range = (const Etcdserverpb__RangeResponse *)message;
        read_range(range, response);
        header = range->header;
    } else if (kv_client->kind == SIM_DELETE) {
        const Etcdserverpb__DeleteRangeResponse *deleted = (const Etcdserverpb__DeleteRangeResponse *)message;
        response->existed = deleted->deleted > 0;
        header = deleted->header;
    } else if (!kv_client->conditional) {
        header = ((const Etcdserverpb__PutResponse *)message)->header;
    } else {
        const Etcdserverpb__TxnResponse *txn = (const Etcdserverpb__TxnResponse *)message;
        response->condition_failed = !txn->succeeded;
        if (txn->n_responses != 1) return 0;
        const Etcdserverpb__ResponseOp *op = txn->responses[0];
        if (op->response_case != (txn->succeeded ? ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_PUT
                                                 : ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE)) {
            return 0;
        }
        if (!txn->succeeded) read_range(op->response_range, response);
        header = txn->header;
    }
    return header != NULL ? header->revision : 0;
}

static void on_etcd_response(void *user, const ProtobufCMessage *message, const struct client_outcome *outcome)
{
    struct sim_kv_client *kv_client = user;
    struct sim_response response = {
        .status = (int)outcome->status, .error = outcome->error, .endpoint = outcome->endpoint};
    if (!sim_outcome_of_error(outcome->error, &response.outcome)) {
        report_bad_response(kv_client, &response, "a client got gRPC status %d: %.*s", (int)outcome->status,
                            excerpt_bytes(outcome->text), (const char *)outcome->text.data);
    } else if (response.outcome == SIM_DONE) {
        if (message != NULL) response.revision = read_etcd(kv_client, message, &response);
        if (response.revision <= 0) report_bad_response(kv_client, &response, "malformed etcd response");
    }
    kv_client->callback(kv_client->user, &response);
}

static void send_etcd_call(struct sim_kv_client *kv_client, const struct sim_request *request,
                           enum client_method method, const ProtobufCMessage *message)
{
    sim_call_send(&kv_client->call, kv_client->etcd, method, message, request->timeout, on_etcd_response, kv_client);
}

/* Sends a transaction: the put if `expected` is the key's mod revision, otherwise a get. */
static void send_conditional_put(struct sim_kv_client *kv_client, const struct sim_request *request,
                                 Etcdserverpb__PutRequest *put, Etcdserverpb__RangeRequest *range)
{
    Etcdserverpb__Compare compare = ETCDSERVERPB__COMPARE__INIT, *compares = &compare;
    compare.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
    compare.key = proto_binary(request->key);
    compare.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
    compare.mod_revision = request->expected;
    Etcdserverpb__RequestOp then = ETCDSERVERPB__REQUEST_OP__INIT, *success = &then;
    then.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    then.request_put = put;
    Etcdserverpb__RequestOp otherwise = ETCDSERVERPB__REQUEST_OP__INIT, *failure = &otherwise;
    otherwise.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
    otherwise.request_range = range;
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    txn.n_compare = txn.n_success = txn.n_failure = 1;
    txn.compare = &compares;
    txn.success = &success;
    txn.failure = &failure;
    send_etcd_call(kv_client, request, ETCD_TXN, &txn.base);
}

static void send_etcd(struct sim_kv_client *kv_client, const struct sim_request *request)
{
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__DeleteRangeRequest remove = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    range.key = put.key = remove.key = proto_binary(request->key);
    put.value = proto_binary(request->value);
    if (request->kind == SIM_GET) {
        send_etcd_call(kv_client, request, ETCD_RANGE, &range.base);
    } else if (request->kind == SIM_DELETE) {
        send_etcd_call(kv_client, request, ETCD_DELETE, &remove.base);
    } else if (request->conditional) {
        send_conditional_put(kv_client, request, &put, &range);
    } else {
        send_etcd_call(kv_client, request, ETCD_PUT, &put.base);
    }
}

/* ---- public functions ---- */

struct sim_kv_client *sim_kv_client_new(struct net *net, struct loop *loop, const struct client_endpoint *endpoints,
                                        uint32_t endpoint_count, uint32_t first, enum sim_client_kind kind)
{
    struct sim_kv_client *kv_client = mem_alloc_zero(sizeof *kv_client);
    if (kind == SIM_CLIENT_CORACLE) kv_client->etcd = client_new(net, loop, endpoints, endpoint_count, first);
    if (kind == SIM_CLIENT_GO) kv_client->call.go = sim_go_client_new(net, loop, endpoints, endpoint_count, first);
    sim_rest_init(&kv_client->rest, net, loop, endpoints, endpoint_count, first);
    return kv_client;
}

void sim_kv_client_set_user(struct sim_kv_client *kv_client, const char *name, const char *password)
{
    if (kv_client->etcd != NULL) client_set_user(kv_client->etcd, name, password);
    sim_rest_set_user(&kv_client->rest, name, password);
}

void sim_kv_client_free(struct sim_kv_client *kv_client)
{
    client_free(kv_client->etcd);
    sim_go_client_free(kv_client->call.go);
    sim_rest_free(&kv_client->rest);
    sim_call_free(&kv_client->call);
    mem_free(kv_client);
}

void sim_kv_client_send(struct sim_kv_client *kv_client, const struct sim_request *request,
                        sim_response_callback *callback, void *user)
{
    bool is_etcd = kv_client->etcd != NULL || kv_client->call.go != NULL;
    CHECK(!request->conditional || (is_etcd && request->kind == SIM_PUT));
    kv_client->kind = request->kind;
    kv_client->conditional = request->conditional;
    kv_client->callback = callback;
    kv_client->user = user;
    if (is_etcd) {
        send_etcd(kv_client, request);
    } else {
        send_rest(kv_client, request);
    }
}

void sim_kv_client_set_user_agent(struct sim_kv_client *kv_client, const char *user_agent)
{
    CHECK(kv_client->etcd == NULL);
    kv_client->rest.user_agent = user_agent;
}

void sim_kv_client_post(struct sim_kv_client *kv_client, const char *path, const char *body, time_ns timeout,
                        sim_rest_done *done, void *user)
{
    CHECK(kv_client->etcd == NULL);
    sim_rest_send(&kv_client->rest, "POST", bytes_of_string(path), bytes_of_string(body), timeout, done, user);
}

time_ns sim_kv_client_process(struct sim_kv_client *kv_client)
{
    if (kv_client->call.go != NULL) return sim_go_client_process(kv_client->call.go);
    return kv_client->etcd != NULL ? client_process(kv_client->etcd) : sim_rest_process(&kv_client->rest);
}
