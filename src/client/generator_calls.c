#include "client/generator_calls.h"

#include "base/mem.h"
#include "base/protobuf_wire.h"
#include "http/http2_client.h"

#define MESSAGE_BYTES_MAX (64u * 1024 * 1024)
/* The maximum number of bytes that one call of generator_calls_out produces. The load generator sends them before it
   calls that function again. */
#define OUT_BYTES_MAX (256u * 1024)

struct generator_calls {
    struct http2 *http2;
    const char *token; /* NULL if there is none */
    generator_response_callback *on_response;
    void *user;
    bool closing;
};

/* ---- requests ---- */

static void generator_open_call(struct generator_calls *calls, struct generator_caller *caller,
                                enum client_method method)
{
    struct bytes path = bytes_of_string(client_method_row(method)->path);
    caller->method = method;
    struct http2_field token = {.name = bytes_of_string("token"), .constant = true};
    if (calls->token != NULL) token.value = bytes_of_string(calls->token);
    caller->call = http2_client_open(calls->http2, path, TIME_NS_NEVER, &token, calls->token != NULL, caller);
}

/* Sends a message on the caller's gRPC stream. Opens the stream if necessary, and leaves it open for further
   messages. */
static void send_on_stream(struct generator_calls *calls, struct generator_caller *caller, enum client_method method,
                           const ProtobufCMessage *request)
{
    if (caller->call == NULL) generator_open_call(calls, caller, method);
    protobuf_pack(request, grpc_message_begin(caller->call));
    grpc_message_end(caller->call);
}

static void send_unary(struct generator_calls *calls, struct generator_caller *caller, enum client_method method,
                       const ProtobufCMessage *request)
{
    generator_open_call(calls, caller, method);
    send_on_stream(calls, caller, method, request);
    http2_finish(caller->call, NULL, 0);
}

void generator_call_put(struct generator_calls *calls, struct generator_caller *caller, struct bytes key,
                        struct bytes value)
{
    Etcdserverpb__PutRequest request = ETCDSERVERPB__PUT_REQUEST__INIT;
    request.key = proto_binary(key);
    request.value = proto_binary(value);
    send_unary(calls, caller, ETCD_PUT, &request.base);
}

void generator_call_get(struct generator_calls *calls, struct generator_caller *caller, struct bytes key,
                        bool serializable)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = proto_binary(key);
    request.serializable = serializable;
    send_unary(calls, caller, ETCD_RANGE, &request.base);
}

void generator_call_update(struct generator_calls *calls, struct generator_caller *caller, struct bytes key,
                           struct bytes value, uint64_t expected_revision)
{
    Etcdserverpb__Compare compare = ETCDSERVERPB__COMPARE__INIT;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    compare.key = put.key = range.key = proto_binary(key);
    compare.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
    compare.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
    compare.mod_revision = (int64_t)expected_revision;
    put.value = proto_binary(value);

    Etcdserverpb__RequestOp success = ETCDSERVERPB__REQUEST_OP__INIT, failure = ETCDSERVERPB__REQUEST_OP__INIT;
    success.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    success.request_put = &put;
    failure.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
    failure.request_range = &range;

    Etcdserverpb__TxnRequest request = ETCDSERVERPB__TXN_REQUEST__INIT;
    request.n_compare = request.n_success = request.n_failure = 1;
    request.compare = (Etcdserverpb__Compare *[]){&compare};
    request.success = (Etcdserverpb__RequestOp *[]){&success};
    request.failure = (Etcdserverpb__RequestOp *[]){&failure};
    send_unary(calls, caller, ETCD_TXN, &request.base);
}

void generator_call_lease(struct generator_calls *calls, struct generator_caller *caller, uint64_t ttl_s)
{
    if (caller->lease == 0) {
        Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
        grant.ttl = (int64_t)ttl_s;
        send_unary(calls, caller, ETCD_LEASE_GRANT, &grant.base);
        return;
    }
    Etcdserverpb__LeaseKeepAliveRequest renewal = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    renewal.id = (int64_t)caller->lease;
    send_on_stream(calls, caller, ETCD_LEASE_KEEP_ALIVE, &renewal.base);
}

void generator_call_watch(struct generator_calls *calls, struct generator_caller *caller, struct bytes key,
                          uint64_t from_revision)
{
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    create.key = proto_binary(key);
    create.start_revision = (int64_t)from_revision;

    Etcdserverpb__WatchRequest request = client_watch_request(&create);
    send_on_stream(calls, caller, ETCD_WATCH, &request.base);
}

/* ---- responses ---- */

/* Returns the value in a RangeResponse with one key, or NULL data if there is no key. */
static struct bytes value_in(struct bytes message)
{
    struct bytes kv = protobuf_bytes_in(message, 2);
    if (kv.data == NULL) return kv;
    struct bytes value = protobuf_bytes_in(kv, 5);
    return value.data != NULL ? value : bytes_of("", 0);
}

/* Returns the revision in a response's header. */
static uint64_t header_revision_in(struct bytes message)
{
    return protobuf_number_in(protobuf_bytes_in(message, 1), 3);
}

/* Returns the key's current revision from the TxnResponse of generator_call_update. If the put ran, that is the
   revision in the header. Otherwise it is the mod_revision that the transaction has read. */
static uint64_t revision_in(struct bytes message, bool updated)
{
    if (updated) return header_revision_in(message);
    struct bytes range = protobuf_bytes_in(protobuf_bytes_in(message, 3), 1);
    return protobuf_number_in(protobuf_bytes_in(range, 2), 3);
}

/* Returns the id in a LeaseGrantResponse, or 0 if it is malformed. */
static uint64_t lease_in(struct bytes message)
{
    struct arena arena = {0};
    const ProtobufCMessage *response = client_unpack(&etcdserverpb__lease_grant_response__descriptor, message, &arena);
    uint64_t id = response != NULL ? (uint64_t)((const Etcdserverpb__LeaseGrantResponse *)response)->id : 0;
    arena_free(&arena);
    return id;
}

/* Handles a WatchResponse, which reports a created or canceled watcher, or events. */
static void handle_watch_response(struct generator_caller *caller, struct bytes message,
                                  generator_response_callback *on_response, void *user)
{
    enum { CREATED = 3, CANCELED = 4, EVENTS = 11, EVENT_KV = 2 };
    struct protobuf_reader reader = protobuf_reader_of(message);
    struct protobuf_field field;
    while (protobuf_next(&reader, &field)) {
        struct generator_response response = {0};
        uint32_t number = protobuf_field_number(&field);
        if (number != CREATED && number != CANCELED && number != EVENTS) continue;
        if (number == CREATED) response.created = true;
        if (number == CANCELED) response.status = GRPC_CANCELLED;
        if (number == EVENTS) response.value = protobuf_bytes_in(protobuf_bytes_in(field.bytes, EVENT_KV), 5);
        on_response(user, caller, &response);
    }
}

void generator_caller_handle_response(struct generator_caller *caller, struct bytes message,
                                      generator_response_callback *on_response, void *user)
{
    if (caller->method == ETCD_WATCH) {
        handle_watch_response(caller, message, on_response, user);
        return;
    }
    struct generator_response response = {0};
    if (caller->method != ETCD_LEASE_KEEP_ALIVE) caller->call = NULL;
    if (caller->method == ETCD_PUT) response.revision = header_revision_in(message);
    if (caller->method == ETCD_RANGE) response.value = value_in(message);
    if (caller->method == ETCD_LEASE_GRANT) caller->lease = lease_in(message);
    if (caller->method == ETCD_TXN) {
        response.updated = protobuf_number_in(message, 2) != 0;
        response.revision = revision_in(message, response.updated);
    }
    on_response(user, caller, &response);
}

/* A unary call is completed as soon as its response message arrives, because the status that follows a message is
   always OK. */
static void generator_calls_on_message(void *user, struct http2_stream *call, struct bytes message)
{
    struct generator_calls *calls = user;
    struct generator_caller *caller = http2_stream_user(call);
    if (caller->call == call) generator_caller_handle_response(caller, message, calls->on_response, calls->user);
}

static void generator_calls_on_closed(void *user, struct http2_stream *call, const struct http2_client_outcome *outcome)
{
    struct generator_calls *calls = user;
    struct generator_caller *caller = http2_stream_user(call);
    if (caller->call != call) return;
    caller->call = NULL;
    struct generator_response response = {.status = outcome->status != GRPC_OK ? (int)outcome->status : GRPC_INTERNAL};
    if (!calls->closing) calls->on_response(calls->user, caller, &response);
}

/* ---- the connection ---- */

struct generator_calls *generator_calls_new(const char *authority, bool secured, const char *token,
                                            generator_response_callback *on_response, void *user)
{
    static const struct http2_client_handler handler = {.message = generator_calls_on_message,
                                                        .closed = generator_calls_on_closed};
    struct generator_calls *calls = mem_alloc_zero(sizeof *calls);
    calls->token = token;
    calls->on_response = on_response;
    calls->user = user;
    calls->http2 = http2_client_new(authority, secured, MESSAGE_BYTES_MAX, &handler, calls);
    return calls;
}

void generator_calls_free(struct generator_calls *calls)
{
    if (calls == NULL) return;
    calls->closing = true;
    http2_client_free(calls->http2);
    mem_free(calls);
}

bool generator_calls_feed(struct generator_calls *calls, struct bytes bytes)
{
    http2_feed(calls->http2, bytes, UINT64_MAX, 0);
    return !http2_client_done(calls->http2);
}

bool generator_calls_is_draining(const struct generator_calls *calls)
{
    return http2_client_is_draining(calls->http2);
}

void generator_calls_out(struct generator_calls *calls, struct buffer *out)
{
    http2_out(calls->http2, out, OUT_BYTES_MAX, 0);
}
