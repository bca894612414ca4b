#define _GNU_SOURCE 1
#include "test/sim/clients/sim_kv_client.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "test/sim/clients/sim_caller.h"

struct sim_asker {
    struct client *etcd; /* NULL if it speaks REST */
    struct sim_rest rest;
    enum sim_operation_kind kind;
    bool conditional;
    struct sim_call call; /* for the etcd interface */
    sim_answered *answered;
    void *user;
    char problem[512];
};

/* Sets the answer's `problem`, with the beginning of the received data. */
__attribute__((format(printf, 3, 4))) static void complain(struct sim_asker *asker, struct sim_response *response,
                                                           const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(asker->problem, sizeof asker->problem, format, arguments);
    va_end(arguments);
    response->problem = asker->problem;
}

static int shown(struct bytes text)
{
    return (int)(text.size < 200 ? text.size : 200);
}

bool sim_asker_outcome(enum error error, enum sim_operation_outcome *outcome)
{
    *outcome = SIM_UNKNOWN;
    if (error == ERR_OK) *outcome = SIM_DONE;
    if (error_may_retry(error)) *outcome = SIM_NOTHING_DONE;
    return *outcome != SIM_UNKNOWN || error == ERR_TIMEOUT || error == ERR_LEADER_CHANGED;
}

/* ---- REST ---- */

bool sim_asker_read_number(struct bytes body, const char *name, int64_t *out)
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

/* Returns the value in the answer to a get, or NULL data if there is none. Simulated values need no escapes. */
static struct bytes value_in(struct bytes body)
{
    static const char name[] = "\"v\":\"";
    const uint8_t *at = memmem(body.data, body.size, name, strlen(name));
    if (at == NULL) return bytes_of(NULL, 0);
    at += strlen(name);
    const uint8_t *end = memchr(at, '"', body.size - (size_t)(at - body.data));
    return end != NULL ? bytes_of(at, (size_t)(end - at)) : bytes_of(NULL, 0);
}

static void read_rest(struct sim_asker *asker, struct bytes body, struct sim_response *response)
{
    bool good;
    if (asker->kind == SIM_GET) {
        response->value = value_in(body);
        good = response->existed = response->value.data != NULL;
    } else {
        response->existed = asker->kind == SIM_DELETE && contains(body, "\"deleted\":true");
        good = sim_asker_read_number(body, "\"revision\":", &response->revision);
        if (asker->kind == SIM_DELETE && !response->existed) good = good && contains(body, "\"deleted\":false");
    }
    if (!good) complain(asker, response, "an answer can't be read: %.*s", shown(body), (const char *)body.data);
}

static void rest_answered(void *user, const struct sim_rest_response *rest)
{
    struct sim_asker *asker = user;
    struct sim_response response = {.status = rest->status, .error = rest->error, .endpoint = rest->endpoint};
    if (asker->kind == SIM_GET && rest->error == ERR_NOT_FOUND) {
        response.outcome = SIM_DONE;
    } else if (!sim_asker_outcome(rest->error, &response.outcome)) {
        complain(asker, &response, "a client got status %d: %.*s", rest->status, shown(rest->body),
                 (const char *)rest->body.data);
    } else if (response.outcome == SIM_DONE) {
        read_rest(asker, rest->body, &response);
    }
    asker->answered(asker->user, &response);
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

static void ask_rest(struct sim_asker *asker, const struct sim_question *question)
{
    struct buffer path = {0}, body = {0};
    const char *method = question->kind == SIM_PUT ? "POST" : question->kind == SIM_GET ? "GET" : "DELETE";
    buffer_append_string(&path, "/v1/data");
    if (question->kind == SIM_PUT) {
        buffer_append_string(&body, "{\"k\":");
        append_json(question->key, &body);
        buffer_append_string(&body, ",\"v\":");
        append_json(question->value, &body);
        buffer_append_byte(&body, '}');
    } else {
        buffer_append_byte(&path, '/');
        for (size_t i = 0; i < question->key.size; i++) buffer_append_format(&path, "%%%02X", question->key.data[i]);
    }
    sim_rest_send(&asker->rest, method, buffer_bytes(&path), buffer_bytes(&body), question->timeout, rest_answered,
                  asker);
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

/* Returns the revision in the answer's header, or 0 if the answer is malformed. */
static store_revision read_etcd(struct sim_asker *asker, const ProtobufCMessage *message, struct sim_response *response)
{
    const Etcdserverpb__ResponseHeader *header;
    if (asker->kind == SIM_GET) {
        const Etcdserverpb__RangeResponse *range = (const Etcdserverpb__RangeResponse *)message;
        read_range(range, response);
        header = range->header;
    } else if (asker->kind == SIM_DELETE) {
        const Etcdserverpb__DeleteRangeResponse *deleted = (const Etcdserverpb__DeleteRangeResponse *)message;
        response->existed = deleted->deleted > 0;
        header = deleted->header;
    } else if (!asker->conditional) {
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

static void etcd_answered(void *user, const ProtobufCMessage *message, const struct client_outcome *outcome)
{
    struct sim_asker *asker = user;
    struct sim_response response = {
        .status = (int)outcome->status, .error = outcome->error, .endpoint = outcome->endpoint};
    if (!sim_asker_outcome(outcome->error, &response.outcome)) {
        complain(asker, &response, "a client got gRPC status %d: %.*s", (int)outcome->status, shown(outcome->text),
                 (const char *)outcome->text.data);
    } else if (response.outcome == SIM_DONE) {
        if (message != NULL) response.revision = read_etcd(asker, message, &response);
        if (response.revision <= 0) complain(asker, &response, "an answer of the etcd interface can't be read");
    }
    asker->answered(asker->user, &response);
}

static void ask_etcd_for(struct sim_asker *asker, const struct sim_question *question, enum client_method method,
                         const ProtobufCMessage *request)
{
    sim_call_ask(&asker->call, asker->etcd, method, request, question->timeout, etcd_answered, asker);
}

/* Sends a transaction: the put if `expected` is the key's mod revision, otherwise a get. */
static void ask_conditional(struct sim_asker *asker, const struct sim_question *question, Etcdserverpb__PutRequest *put,
                            Etcdserverpb__RangeRequest *range)
{
    Etcdserverpb__Compare compare = ETCDSERVERPB__COMPARE__INIT, *compares = &compare;
    compare.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
    compare.key = proto_binary(question->key);
    compare.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
    compare.mod_revision = question->expected;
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
    ask_etcd_for(asker, question, ETCD_TXN, &txn.base);
}

static void ask_etcd(struct sim_asker *asker, const struct sim_question *question)
{
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__DeleteRangeRequest remove = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    range.key = put.key = remove.key = proto_binary(question->key);
    put.value = proto_binary(question->value);
    if (question->kind == SIM_GET) {
        ask_etcd_for(asker, question, ETCD_RANGE, &range.base);
    } else if (question->kind == SIM_DELETE) {
        ask_etcd_for(asker, question, ETCD_DELETE, &remove.base);
    } else if (question->conditional) {
        ask_conditional(asker, question, &put, &range);
    } else {
        ask_etcd_for(asker, question, ETCD_PUT, &put.base);
    }
}

/* ---- both ---- */

struct sim_asker *sim_asker_new(struct net *net, struct loop *loop, const struct client_endpoint *endpoints,
                                uint32_t endpoint_count, uint32_t first, bool etcd)
{
    struct sim_asker *asker = mem_alloc_zero(sizeof *asker);
    if (etcd) asker->etcd = client_new(net, loop, endpoints, endpoint_count, first);
    sim_rest_init(&asker->rest, net, loop, endpoints, endpoint_count, first);
    return asker;
}

void sim_asker_set_user(struct sim_asker *asker, const char *name, const char *password)
{
    if (asker->etcd != NULL) client_set_user(asker->etcd, name, password);
    sim_rest_set_user(&asker->rest, name, password);
}

void sim_asker_free(struct sim_asker *asker)
{
    client_free(asker->etcd);
    sim_rest_free(&asker->rest);
    sim_call_free(&asker->call);
    mem_free(asker);
}

void sim_asker_ask(struct sim_asker *asker, const struct sim_question *question, sim_answered *answered, void *user)
{
    CHECK(!question->conditional || (asker->etcd != NULL && question->kind == SIM_PUT));
    asker->kind = question->kind;
    asker->conditional = question->conditional;
    asker->answered = answered;
    asker->user = user;
    if (asker->etcd != NULL) {
        ask_etcd(asker, question);
    } else {
        ask_rest(asker, question);
    }
}

void sim_asker_post(struct sim_asker *asker, const char *path, const char *body, time_ns timeout, sim_rest_done *done,
                    void *user)
{
    CHECK(asker->etcd == NULL);
    sim_rest_send(&asker->rest, "POST", bytes_of_string(path), bytes_of_string(body), timeout, done, user);
}

time_ns sim_asker_turn(struct sim_asker *asker)
{
    return asker->etcd != NULL ? client_process(asker->etcd) : sim_rest_turn(&asker->rest);
}
