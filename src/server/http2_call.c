/*
 * http2_call.c - the calls of an HTTP/2 connection: gRPC calls and plain requests, any number at once.
 *
 * This file connects the gRPC framing (http/grpc.h) to the methods (api/etcd/etcd.h, api/etcd/stream.h), and to the
 * replog through awaited_requests.h.
 *
 * A connection has the limits of http2_limits_default. While more than response_bytes_max (2 MiB) are queued for a client,
 * its streams pause, and ranges are sent incrementally. Other responses can't be deferred, so only the backstop
 * (connection_memory.c) bounds them.
 *
 * A request is freed once its call has its result, because the client decides when the call closes.
 */
#include "api/etcd/stream.h"

#include "api/routes.h"
#include "base/check.h"
#include "base/mem.h"
#include "server/call_failover.h"
#include "server/connection.h"

/* A grpc-timeout above this value (146 years) counts as no timeout, so that arithmetic on a deadline can't overflow. */
#define TIMEOUT_MAX (TIME_NS_NEVER / 2)

/* The scratch buffer is freed if a large response has grown it beyond this size. */
#define SCRATCH_BYTES_KEPT (256u * 1024)
/* A pooled call struct keeps its message buffer up to this size. */
#define SPARE_MESSAGE_BYTES_MAX 256u

struct plain_request {
    struct http_call call;
    struct http2_call *owner;
    struct http_response response;
    enum {
        PLAIN_COMPLETE,
        PLAIN_AWAITS_BODY,
        PLAIN_DISCARDS_BODY, /* it was rejected, and its response waits in `response` and `rejection` */
    } phase;
    struct buffer rejection;
};

/* A gRPC call or plain request in flight. */
struct http2_call {
    struct pending pending;        /* the one operation that the call waits for (call_state_is_pending) */
    struct request_group requests; /* the operations that a streamed response waits for */
    struct client_connection *client;
    LIST_ENTRY(http2_call) in_list; /* in client->http2->listed */
    bool is_listed;
    struct http2_stream *http;
    struct plain_request *plain; /* NULL for a gRPC call; most fields below are only for gRPC */
    enum call_state state;       /* of a gRPC call; a plain request has its own, in plain->call */
    const struct etcd_method *method;
    struct etcd_stream *stream; /* NULL until the call reaches CALL_STREAMING */
    struct etcd_call etcd;
    time_ns began, deadline;
    struct api_method_calls *calls; /* the metrics of its method */
    bool is_counted;                /* the metrics count the call as started, but not yet as handled */
    bool is_read_only_txn;          /* the metrics keep its duration apart */
    struct buffer token;            /* the auth token, kept until the call is authenticated */
    struct login login;
    struct forwarded_client forwarded;
    enum request_source source;
    struct caller caller;
    client_traits traits;
    struct call_failover failover;
    size_t request_bytes; /* its part of that in struct client_http2 */
    struct upload upload;
    const struct buffer *piece; /* receives the next part of a streamed response, from piece_offset on */
    size_t piece_offset;
    struct load_call load; /* last, because load_call_begin clears it */
};

static struct http2 *http2_of(const struct client_connection *client)
{
    return client->http2->grpc;
}

static void notify_output(struct client_connection *client)
{
    if (!connection_is_dead(client)) connection_notify_output(client);
}

static struct buffer *scratch_buffer(struct connections *clients)
{
    if (clients->scratch.capacity > SCRATCH_BYTES_KEPT) buffer_free(&clients->scratch);
    buffer_clear(&clients->scratch);
    return &clients->scratch;
}

/* ---- waiting for the replog ---- */

static void count_request(struct http2_call *call, size_t bytes)
{
    call->client->http2->request_bytes += bytes - call->request_bytes;
    call->request_bytes = bytes;
}

static void call_submit_request(struct http2_call *call, struct awaited_request *request)
{
    request->deadline = call->deadline;
    if (request->wait == API_PROPOSE) call->failover.proposed = true;
    awaited_requests_submit(&call->client->clients->awaited_requests, &call->pending, request);
}

/* ---- metrics ---- */

/* Counts the call as handled in the metrics, unless that was already done. */
static void count_call_end(struct http2_call *call, enum grpc_status status)
{
    if (!call->is_counted) return;
    time_ns now = connection_now(call->client);
    call->is_counted = false;
    call->calls->handled[status]++;
    struct api_call_durations *durations =
        call->is_read_only_txn ? &call->client->clients->api->host->read_only_txns : &call->calls->durations;
    duration_histogram_add(status == GRPC_OK ? &durations->succeeded : &durations->failed, now - call->began);
    bool was_served = call->load.is_open_ended || call->load.phase == LOAD_IN_SENDING;
    bool is_normal_end = status == GRPC_OK || (status == GRPC_CANCELLED && was_served);
    if (!is_normal_end) load_count_error(&call->load, grpc_status_name(status));
}

/* ---- call lifecycle ---- */

/* Adds a long-running call to the list that the periodic sweep visits. */
static void list_call(struct http2_call *call)
{
    struct client_http2 *http2 = call->client->http2;
    if (call->is_listed) return;
    call->is_listed = true;
    LIST_INSERT_HEAD(&http2->listed, call, in_list);
}

static void unlist_call(struct http2_call *call)
{
    if (!call->is_listed) return;
    call->is_listed = false;
    LIST_REMOVE(call, in_list);
}

static void http2_on_stream_result(void *user, uint64_t tag, const struct kv_result *result);

static struct http2_call *http2_call_new(struct client_connection *client,
                                         void (*on_result)(struct pending *pending, const struct kv_result *result))
{
    struct connections *clients = client->clients;
    client->http2->had_request = true;
    struct http2_call *call = free_list_pop(&clients->spares);
    if (call == NULL) {
        call = mem_alloc_zero(sizeof *call);
    } else if (--clients->spare_count < clients->spare_low_water) {
        clients->spare_low_water = clients->spare_count;
    }
    call->client = client;
    call->began = connection_now(client);
    call->pending.on_result = on_result;
    call->pending.flow = &client->flow;
    call->requests = (struct request_group){.requests = &clients->awaited_requests,
                                            .flow = &client->flow,
                                            .on_result = http2_on_stream_result,
                                            .user = call};
    work_add(WORK_REQUEST);
    return call;
}

static void free_spare(struct http2_call *call)
{
    buffer_free(&call->etcd.message);
    mem_free(call);
}

/* Frees what a unary call has kept of its request. A small buffer stays, for the next call of the pooled struct. */
static void free_unary_request(struct http2_call *call)
{
    if (call->etcd.method == NULL) return; /* no request has arrived, or it was freed with the response */
    struct buffer message = call->etcd.message;
    call->etcd.message = (struct buffer){0};
    etcd_call_free(&call->etcd);
    if (message.capacity > SPARE_MESSAGE_BYTES_MAX) buffer_free(&message);
    buffer_clear(&message);
    call->etcd.message = message;
}

/* Returns the call struct to the pool that all connections share. */
static void recycle_call(struct http2_call *call)
{
    struct connections *clients = call->client->clients;
    struct buffer message = call->etcd.message;
    memset(call, 0, offsetof(struct http2_call, load));
    call->etcd.message = message;
    if (free_list_push(&clients->spares, call)) {
        clients->spare_count++;
    } else {
        free_spare(call);
    }
}

static void free_spares(struct connections *clients, uint32_t count)
{
    clients->spare_count -= count;
    for (; count > 0; count--) free_spare(free_list_pop(&clients->spares));
}

void http2_calls_trim(struct connections *clients)
{
    free_spares(clients, clients->spare_low_water);
    clients->spare_low_water = clients->spare_count;
}

void http2_calls_free_spares(struct connections *clients)
{
    free_spares(clients, clients->spare_count);
    clients->spare_low_water = 0;
    buffer_free(&clients->scratch);
}

static void http2_call_free(struct http2_call *call)
{
    /* If the call has no status yet, the client canceled it or its deadline expired. */
    count_call_end(call, connection_now(call->client) >= call->deadline ? GRPC_DEADLINE_EXCEEDED : GRPC_CANCELLED);
    unlist_call(call);
    awaited_requests_cancel(&call->client->clients->awaited_requests, &call->pending);
    /* Clear the deadline before freeing the stream. Freeing the stream of a Lock call might propose a command that
       deletes the lock's key, and that command must not inherit the call's deadline. */
    call->deadline = TIME_NS_NEVER;
    count_request(call, 0);
    upload_end(&call->upload);
    etcd_stream_free(call->stream);
    if (call->plain != NULL) {
        http_call_free(&call->plain->call);
        buffer_free(&call->plain->rejection);
    }
    mem_free(call->plain);
    /* Cancel the call's requests only now, because closing its stream might have submitted more. */
    request_group_cancel(&call->requests);
    free_unary_request(call);
    audit_call_free(call->caller.audit);
    connection_end_load(call->client, &call->load);
    buffer_free(&call->token);
    recycle_call(call);
}

/* ---- streamed responses ---- */

static bool is_streaming_call(const struct http2_call *call)
{
    return call->stream != NULL || (call->plain != NULL && call->plain->call.api.stream != NULL);
}

static void pause_call_stream(struct http2_call *call)
{
    if (http2_stream_finished(call->http)) return; /* its output is discarded */
    if (call->stream != NULL) {
        etcd_stream_full(call->stream);
    } else if (is_streaming_call(call)) {
        api_stream_full(&call->plain->call.api);
    }
}

/*
 * Called after a call has sent data. If the connection now has too much output queued, pauses all of its streams.
 * Pausing only this one isn't enough, because the same watch event might be about to go to each of them. Streams opened
 * later pause after their first send. The streams resume one at a time as the client reads (http2_on_drained).
 */
static void call_apply_backpressure(struct http2_call *call)
{
    struct client_connection *client = call->client;
    connection_notify_message(client);
    if (!http2_is_full(http2_of(client))) return;
    pause_call_stream(call);
    uint64_t full_count = http2_full_count(http2_of(client));
    if (client->http2->stopped_at == full_count) return;
    client->http2->stopped_at = full_count;
    struct http2_call *other;
    LIST_FOREACH (other, &client->http2->listed, in_list) pause_call_stream(other);
}

static void http2_on_submit(void *user, const struct awaited_request *request)
{
    struct http2_call *call = user;
    struct awaited_request own = *request;
    own.deadline = own.ignores_deadline ? TIME_NS_NEVER : call->deadline;
    request_group_submit(&call->requests, &own);
}

static void http2_on_stream_result(void *user, uint64_t tag, const struct kv_result *result)
{
    struct http2_call *call = user;
    if (call->stream != NULL) {
        etcd_stream_result(call->stream, tag, result);
    } else {
        api_stream_result(&call->plain->call.api, tag, result);
    }
}

static void http2_on_count_memory(void *user, int64_t change_bytes)
{
    connection_count_stream_memory(((struct http2_call *)user)->client, change_bytes);
}

static struct buffer *remember_piece(struct http2_call *call, struct buffer *piece)
{
    call->piece = piece;
    call->piece_offset = piece->size;
    return piece;
}

static struct buffer *http2_on_begin_message(void *user)
{
    struct http2_call *call = user;
    return remember_piece(call, grpc_message_begin(call->http));
}

static void http2_on_message_sent(void *user)
{
    struct http2_call *call = user;
    connection_count_sent(call->client, &call->load, call->piece->size - call->piece_offset);
    if (grpc_message_end(call->http)) call->calls->messages_sent++;
    call_apply_backpressure(call);
}

static void http2_on_announce(void *user, uint64_t size_bytes)
{
    CHECK(size_bytes <= UINT32_MAX);
    grpc_begin_large_message(((struct http2_call *)user)->http, (uint32_t)size_bytes);
}

/* Records how the call has ended, and releases its upload. May replace the error with one that the client retries. */
static void record_grpc_status(struct http2_call *call, enum grpc_status *status, struct bytes *text)
{
    if (*status != GRPC_OK) {
        call_failover_adapt_error(&call->failover, status, text);
        call->client->clients->failed++;
        audit_rejected_grpc(call->caller.audit, *status, *text);
    }
    count_call_end(call, *status);
    upload_end(&call->upload);
}

static void finish_grpc_call(struct http2_call *call, enum grpc_status status, struct bytes text)
{
    call_state_set(&call->state, CALL_FINISHED);
    record_grpc_status(call, &status, &text);
    grpc_finish(call->http, status, text);
    notify_output(call->client);
}

/* Ends the response with an error that sends the client to another member, but lets the stream continue. */
static void begin_lingering(struct http2_call *call)
{
    enum grpc_status status = etcd_error_status(ETCD_ERROR_ELSEWHERE);
    struct bytes text = bytes_of_string(etcd_error_text(ETCD_ERROR_ELSEWHERE));
    call_state_set(&call->state, CALL_LINGERING);
    record_grpc_status(call, &status, &text);
    http2_stream_linger(call->http);
    grpc_finish(call->http, status, text);
    notify_output(call->client);

    etcd_stream_drained(call->stream); /* in case it waits for space in a full connection */
}

/* The stream of a lingering call has finished. The client already has a status, so it gets only a reset. */
static void end_lingering(struct http2_call *call, enum grpc_status status, struct bytes text)
{
    call_state_set(&call->state, CALL_FINISHED);
    record_grpc_status(call, &status, &text);
    http2_stream_stop_lingering(call->http);
    notify_output(call->client);
}

static void http2_on_finish(void *user, int status, struct bytes text)
{
    struct http2_call *call = user;
    if (call->state == CALL_LINGERING) {
        end_lingering(call, (enum grpc_status)status, text);
    } else {
        finish_grpc_call(call, (enum grpc_status)status, text);
    }
}

static size_t http2_on_waiting_bytes(const void *user)
{
    return http2_stream_waiting_bytes(((const struct http2_call *)user)->http);
}

static void http2_on_await_drain(void *user, size_t bytes)
{
    struct http2_call *call = user;
    http2_stream_set_low_water_mark(call->http, bytes);
    notify_output(call->client);
}

static void http2_on_hold(void *user, bool held)
{
    struct http2_stream *http = ((struct http2_call *)user)->http;
    if (held) {
        grpc_pause(http);
    } else {
        grpc_resume(http);
    }
}

static const struct api_transport grpc_transport = {.begin = http2_on_begin_message,
                                                    .sent = http2_on_message_sent,
                                                    .announce = http2_on_announce,
                                                    .count_memory = http2_on_count_memory,
                                                    .finish = http2_on_finish,
                                                    .submit = http2_on_submit,
                                                    .waiting_bytes = http2_on_waiting_bytes,
                                                    .await_drain = http2_on_await_drain,
                                                    .hold = http2_on_hold};

static struct buffer *http2_on_begin_piece(void *user)
{
    struct http2_call *call = user;
    const struct api_call *api = &call->plain->call.api;
    if (!http2_stream_begun(call->http)) {
        struct http2_field fields[] = {
            {bytes_of_string("date"), bytes_of_string(connection_date(call->client)), false},
            {bytes_of_string("content-type"), bytes_of_string(api->content_type), true},
        };
        http2_begin(call->http, api->status, fields, ARRAY_COUNT(fields));
    }
    return remember_piece(call, http2_send_buffer(call->http));
}

static void http2_on_piece_sent(void *user)
{
    struct http2_call *call = user;
    connection_count_sent(call->client, &call->plain->call.load, call->piece->size - call->piece_offset);
    http2_send_commit(call->http);
    call_apply_backpressure(call);
}

static void http2_on_pieces_finished(void *user, int status, struct bytes text)
{
    (void)text;
    struct http2_call *call = user;
    if (status != GRPC_OK) call->client->clients->failed++;
    http2_finish(call->http, NULL, 0);
    notify_output(call->client);
}

static const struct api_transport body_transport = {.begin = http2_on_begin_piece,
                                                    .sent = http2_on_piece_sent,
                                                    .count_memory = http2_on_count_memory,
                                                    .finish = http2_on_pieces_finished,
                                                    .submit = http2_on_submit,
                                                    .waiting_bytes = http2_on_waiting_bytes,
                                                    .await_drain = http2_on_await_drain};

/* ---- gRPC calls ---- */

static void fail_grpc_call(struct http2_call *call, enum etcd_error error)
{
    finish_grpc_call(call, etcd_error_status(error), bytes_of_string(etcd_error_text(error)));
}

/* Sends the response to a unary call. */
static void send_unary_response(struct http2_call *call, struct buffer *out)
{
    if (call->etcd.status != GRPC_OK) {
        finish_grpc_call(call, call->etcd.status, bytes_of_string(call->etcd.text));
        return;
    }
    call_state_set(&call->state, CALL_FINISHED);
    audit_responded(call->caller.audit);
    call->calls->messages_sent++;
    count_call_end(call, GRPC_OK);
    connection_count_sent(call->client, &call->load, out->size);
    grpc_send(call->http, buffer_bytes(out));
    grpc_finish(call->http, GRPC_OK, (struct bytes){0});
    notify_output(call->client);
}

static void open_grpc_stream(struct http2_call *call)
{
    call_state_set(&call->state, CALL_STREAMING); /* first, because the stream may finish while it opens */
    etcd_stream_open(call->client->clients->api, call->method, &call->caller, &grpc_transport, call, &call->stream);
    list_call(call);
}

static void update_call_owner(const struct http2_call *call)
{
    if (etcd_is_check(call->method)) return;
    authenticator_set_owner(call->client->clients->authenticator, &call->caller, &call->client->flow);
}

/* Starts the call's audit record. Call it once, after authentication has finished or was skipped. */
static void begin_audit(struct http2_call *call, struct bytes token)
{
    struct audit *audit = call->client->clients->api->audit;
    call->caller.origin = connection_origin(call->client, &call->forwarded);
    if (audit == NULL || etcd_is_check(call->method)) return;
    struct audit_client from = connection_for_audit(call->client, &call->forwarded, token);
    audit_begin_grpc(audit, &from, call->method->path, &call->caller);
}

/* Authenticates the call, and opens its stream if the method has one. `result` is passed on to authenticator_identify.
   Returns false if the call's messages must wait until authentication has finished. */
static bool authenticate_grpc_call(struct http2_call *call, struct bytes token, const struct kv_result *result)
{
    struct client_connection *client = call->client;
    struct credentials credentials = credentials_of(token);
    credentials.connection_password = &client->flow.password;
    credentials.is_remote = call->source != REQUEST_LOCAL;
    struct awaited_request request = {.wait = API_DONE};
    struct load_step step = load_step_begin(client->clients->api->load);
    bool is_known = authenticator_identify(client->clients->authenticator, &credentials,
                                           remote_client_common_name(client, call->source), result, &call->login,
                                           &call->caller, &request);
    load_step_end(&call->load, step);
    if (!is_known) {
        request.caller.origin = connection_origin(client, &call->forwarded);
        request.caller.load = &call->load;
        connection_identify_user(client, &call->load, 0);
        call_submit_request(call, &request);
        return false;
    }
    begin_audit(call, token);
    call->caller.load = &call->load;
    call->caller.is_remote = credentials.is_remote;
    call->caller.needs_login = !etcd_is_check(call->method) && remote_client_needs_login(client, call->source);
    if (call->caller.needs_login) remote_client_log_if_closed(client, call->source);
    known_client_describe(call->traits, &call->caller);
    connection_identify_user(client, &call->load, call->caller.user);
    enum error problem = call->caller.problem;
    if (problem == ERR_TIMEOUT || error_may_retry(problem)) { /* a transient error prevented authentication */
        fail_grpc_call(call, etcd_error_of(problem));
        return true;
    }
    call->etcd.awaited_request.caller = call->caller;
    if (call->method->stream != NULL) {
        open_grpc_stream(call);
    } else {
        call_state_set(&call->state, CALL_AWAITS_REQUEST);
        update_call_owner(call);
    }
    return true;
}

/* Starts a call, or rejects it if the node can't serve it. Returns the same values as authenticate_grpc_call. */
static bool begin_grpc_call(struct http2_call *call, struct bytes token)
{
    const struct connections *clients = call->client->clients;
    enum etcd_error rejection = ETCD_ERROR_NONE;
    etcd_rejects_for_state(clients->api, call->method, !(call->traits & CLIENT_RETRIES), &rejection);
    rejection = call_failover_check_headers(&call->failover, rejection);
    if (rejection != ETCD_ERROR_NONE) {
        begin_audit(call, token);
        fail_grpc_call(call, rejection);
        return true;
    }
    if (call->method->stream != NULL && !call->method->one_response) grpc_begin(call->http);
    call_state_set(&call->state, CALL_AUTHENTICATING);
    return authenticate_grpc_call(call, token, NULL);
}

/* Returns true if the call must be deferred until the node can serve it (connections_serve). */
static bool should_hold_call(const struct http2_call *call, time_ns now)
{
    const struct connections *clients = call->client->clients;
    time_ns hold_time =
        wait_for_ready_hold_time(clients->api, call->method, call->traits, clients->config->api_timeout);
    if (now - call->began < hold_time) return now < call->deadline;
    if (clients->stopped || !api_is_worth_waiting(clients->api, call->method->needs)) return false;
    /* The node has no replog yet, so defer the call indefinitely. The client hasn't received the HTTP/2 server preface,
       so it can still choose another node. */
    if (clients->api->kv == NULL) return true;
    if (call_failover_lacks_leader(&call->failover)) return false;

    bool has_deadline = call->deadline != TIME_NS_NEVER;
    if (has_deadline && now >= call->deadline) return false;
    return (has_deadline && !clients->config->api_timeout_is_limit) || now < call->began + clients->config->api_timeout;
}

static void http2_on_grpc_result(struct pending *pending, const struct kv_result *result);

static void http2_on_call(void *user, struct http2_stream *http, const struct grpc_request *request)
{
    struct client_connection *client = user;
    struct connections *clients = client->clients;
    struct http2_call *call = http2_call_new(client, http2_on_grpc_result);
    clients->requests_total++;
    call->http = http;
    call->deadline = request->timeout > TIMEOUT_MAX ? TIME_NS_NEVER : call->began + request->timeout;
    call->forwarded = connection_forwarded_client(client, request->http->headers, request->http->header_count);
    call->source = remote_client_source(client, request->http->headers, request->http->header_count);
    load_call_begin(
        &call->load, clients->api->load,
        connection_identify_program(client, &call->forwarded, request->http->headers, request->http->header_count),
        call->began);
    call->method = etcd_method_of(request->path);
    http2_stream_set_user(http, call);
    if (call->method == NULL) {
        connection_audit_unreadable(client, &call->forwarded, ERR_NO_ROUTE);
        load_count_error(&call->load, grpc_status_name(GRPC_UNIMPLEMENTED));
        struct buffer text = {0};
        etcd_describe_unknown(request->path, &text);
        finish_grpc_call(call, GRPC_UNIMPLEMENTED, buffer_bytes(&text));
        buffer_free(&text);
        return;
    }
    load_set_method(&call->load, call->method->path, true); /* it can't be slow without a request */
    call->traits = known_client_traits(request->http->headers, request->http->header_count);
    call_failover_init(&call->failover, client, call->method, request, call->traits, call->deadline);
    call->failover.is_forwarded = call->source == REQUEST_FORWARDED;
    call->is_counted = true;
    call->calls = &call->client->clients->api->host->calls[etcd_method_number(call->method)];
    call->calls->started++;
    if (call->traits & CLIENT_IS_GO)
        api_count_client_version(clients->api->host, call->method, request->http->headers, request->http->header_count);
    if (clients->api->host->is_witness && !call->method->for_witnesses) {
        begin_audit(call, request->token);
        /* The error of an etcd learner makes etcd's clients try another member. */
        fail_grpc_call(call, call->traits & CLIENT_IS_OWN ? ETCD_ERROR_WITNESS : ETCD_ERROR_LEARNER);
        return;
    }

    if (should_hold_call(call, call->began)) {
        call_state_set(&call->state, CALL_DEFERRED);
        list_call(call);
    } else if (begin_grpc_call(call, request->token)) {
        return;
    }

    /* The call's messages wait until it is authenticated. */
    count_request(call, request->token.size);
    buffer_append(&call->token, request->token.data, request->token.size);
    grpc_pause(http);
}

static void resume_authenticated_call(struct http2_call *call)
{
    buffer_free(&call->token);
    count_request(call, 0);
    grpc_resume(call->http);
}

/* Continues a call after etcd_begin or etcd_finish returned `wait`. `message` is the call's request. */
static void continue_unary_call(struct http2_call *call, enum api_wait wait, struct bytes message, struct buffer *out)
{
    if (wait == API_DONE) {
        send_unary_response(call, out);
    } else if (wait == API_STREAM) { /* the response is too large to build in one step */
        open_grpc_stream(call);
        etcd_stream_message(call->stream, message);
    } else {
        call_state_set(&call->state, CALL_AWAITS_RESULT);
        struct awaited_request request = api_take_awaited_request(&call->etcd.awaited_request, wait);
        call_submit_request(call, &request);
        return;
    }
    upload_end(&call->upload);
    free_unary_request(call);
}

static void http2_on_admitted(struct upload *upload)
{
    struct http2_call *call = CONTAINER_OF(upload, struct http2_call, upload);
    http2_stream_grant(call->http, upload_progress_counter(upload));
    connection_mark_dirty(call->client); /* the flush sends the credit */
}

/* Returns true if the call wants a message of this size. It is authenticated by now, because its messages are paused
   until then. */
static bool http2_accepts_message(void *user, struct http2_stream *http, size_t size_bytes)
{
    struct client_connection *client = user;
    struct http2_call *call = http2_stream_user(http);
    if (call->state == CALL_AWAITS_RESULT) return false; /* a unary call has only one message */
    enum error error = api_check_request_size(client->clients->api, &call->caller, size_bytes);
    if (error == ERR_TOO_LARGE) api_count_rejection(client->clients->api, &call->load, LIMIT_REQUEST_SIZE);

    if (error != ERR_OK && call->stream != NULL) {
        etcd_stream_fail(call->stream, etcd_error_of(error));
    } else if (error != ERR_OK) {
        fail_grpc_call(call, etcd_error_of(error));
    }
    return error == ERR_OK;
}

static void http2_on_large_message(void *user, struct http2_stream *http, size_t size_bytes)
{
    if (!http2_accepts_message(user, http, size_bytes)) return;
    struct http2_call *call = http2_stream_user(http);
    update_call_owner(call);
    upload_begin(&call->upload, user, size_bytes, http2_on_admitted);
}

static void http2_on_message(void *user, struct http2_stream *http, struct bytes message)
{
    struct client_connection *client = user;
    struct connections *clients = client->clients;
    struct http2_call *call = http2_stream_user(http);
    if (!http2_stream_receives(http)) return;
    if (call->state == CALL_AWAITS_RESULT) return; /* a unary call has only one message */

    call->calls->messages_received++;
    call->load.is_open_ended = etcd_is_open_ended(call->method);
    load_count(&call->load, LOAD_BYTES_RECEIVED, message.size);
    if (call->stream == NULL || call->method->one_request) count_request(call, message.size);
    if (call->stream != NULL) {
        /* Charge the connection to the call's user only once a message arrives. Merely opening a stream is too cheap to
           count as a request. */
        update_call_owner(call);
        upload_end(&call->upload);
        etcd_stream_message(call->stream, message);
        return;
    }
    upload_complete(&call->upload);
    enum etcd_error rejection = call_failover_check_request(&call->failover, message);
    if (rejection != ETCD_ERROR_NONE) {
        fail_grpc_call(call, rejection);
        return;
    }

    struct buffer *out = scratch_buffer(clients);
    call->etcd.small_only = http2_is_full(http2_of(client));
    struct load_step step = load_step_begin(clients->api->load);
    enum api_wait wait = etcd_begin(clients->api, &call->etcd, call->method, message, out);
    call->is_read_only_txn = etcd_is_read_only_txn(&call->etcd);
    load_step_end(&call->load, step);
    continue_unary_call(call, wait, message, out);
}

static void http2_on_half_closed(void *user, struct http2_stream *http)
{
    (void)user;
    struct http2_call *call = http2_stream_user(http);
    if (call->stream != NULL) {
        etcd_stream_half_closed(call->stream);
        return;
    }
    /* The client half-closed a unary call without sending a request. */
    if (call->state == CALL_AWAITS_REQUEST) finish_grpc_call(call, GRPC_INTERNAL, bytes_of_string("EOF"));
}

static void http2_on_drained(void *user, struct http2_stream *http)
{
    (void)user;
    struct http2_call *call = http2_stream_user(http);
    if (call->stream != NULL) {
        etcd_stream_drained(call->stream);
    } else {
        api_stream_drained(&call->plain->call.api);
    }
}

static void http2_on_closed(void *user, struct http2_stream *http, uint32_t error)
{
    (void)user;
    (void)error;
    struct http2_call *call = http2_stream_user(http);
    enum error rejection = grpc_rejection(http);
    if (rejection != ERR_OK) audit_rejected(call->caller.audit, rejection);
    if (rejection != ERR_OK) load_count_error(&call->load, error_code(rejection));
    if (rejection == ERR_TOO_LARGE) api_count_rejection(call->client->clients->api, &call->load, LIMIT_REQUEST_SIZE);
    http2_call_free(call);
}

static void start_deferred_call(struct http2_call *call)
{
    if (should_hold_call(call, connection_now(call->client))) {
        call_state_set(&call->state, CALL_DEFERRED);
    } else if (begin_grpc_call(call, buffer_bytes(&call->token))) {
        resume_authenticated_call(call);
    }
}

static void deliver_unary_result(struct http2_call *call, const struct kv_result *result)
{
    struct connections *clients = call->client->clients;
    struct buffer *out = scratch_buffer(clients);
    call->etcd.small_only = http2_is_full(http2_of(call->client));
    struct load_step step = load_step_begin(clients->api->load);
    enum api_wait wait = etcd_finish(&call->etcd, result, out);
    load_step_end(&call->load, step);
    continue_unary_call(call, wait, buffer_bytes(&call->etcd.message), out);
}

static void http2_on_grpc_result(struct pending *pending, const struct kv_result *result)
{
    struct http2_call *call = CONTAINER_OF(pending, struct http2_call, pending);
    if (call->failover.proposed && result->error != ERR_NO_LEADER && result->error != ERR_NOT_READY)
        call->failover.has_effect = true;

    switch (call->state) {
    case CALL_AWAITS_SCHEDULER:
        start_deferred_call(call);
        break;
    case CALL_AUTHENTICATING:
        if (authenticate_grpc_call(call, buffer_bytes(&call->token), result)) resume_authenticated_call(call);
        break;
    case CALL_AWAITS_RESULT:
        deliver_unary_result(call, result);
        break;
    default:
        CHECK(false);
    }
}

/* ---- plain requests ---- */

static struct http2_call *call_of(struct http_call *http_call)
{
    return CONTAINER_OF(http_call, struct plain_request, call)->owner;
}

static struct buffer *http2_on_out(struct http_call *http_call)
{
    return scratch_buffer(http_call->client->clients);
}

static void http2_on_response(struct http_call *http_call, struct buffer *body)
{
    struct plain_request *plain = CONTAINER_OF(http_call, struct plain_request, call);
    struct client_connection *client = http_call->client;

    /* HTTP/2 allows an early response, but some clients can't handle one. curl 7.88 reports a stream error, or hangs. */
    if (plain->phase == PLAIN_AWAITS_BODY) {
        plain->phase = PLAIN_DISCARDS_BODY;
        buffer_set(&plain->rejection, buffer_bytes(body));
        grpc_discard_body(plain->owner->http);
        notify_output(client);
        return;
    }

    load_enter_phase(&http_call->load, LOAD_IN_SENDING, connection_now(client));
    http2_set_date(client->http2->grpc, connection_date(client));
    http2_respond(plain->owner->http, &plain->response, buffer_bytes(body));
    upload_end(&plain->owner->upload);
    api_call_free(&http_call->api);
    client->http2->preface_sent = true;
    notify_output(client);
}

static void http2_on_open_stream(struct http_call *http_call)
{
    struct http2_call *call = call_of(http_call);
    api_call_free(&http_call->api); /* the stream has its own copy of the request */
    upload_end(&call->upload);
    call->deadline = TIME_NS_NEVER;
    list_call(call);
}

static void http2_on_wait(struct http_call *http_call, const struct awaited_request *request)
{
    struct awaited_request own = *request;
    call_submit_request(call_of(http_call), &own);
}

static void http2_on_hold_request(struct http_call *http_call, const struct http1_request *request)
{
    http_call->held = http1_request_copy(request);
    list_call(call_of(http_call));
}

static void http2_on_receive_body(struct http_call *http_call, size_t bytes)
{
    struct http2_call *call = call_of(http_call);
    upload_begin(&call->upload, call->client, bytes, http2_on_admitted);
}

static const struct http_call_functions plain_functions = {.out = http2_on_out,
                                                           .response = http2_on_response,
                                                           .open_stream = http2_on_open_stream,
                                                           .submit = http2_on_wait,
                                                           .hold = http2_on_hold_request,
                                                           .receive_body = http2_on_receive_body};

static void http2_on_plain_result(struct pending *pending, const struct kv_result *result)
{
    http_call_continue(&CONTAINER_OF(pending, struct http2_call, pending)->plain->call, result);
}

/* `request` is complete, or is the head of a request with a large body. */
static void http2_begin_plain_request(void *user, struct http2_stream *stream, const struct http1_request *request)
{
    struct client_connection *client = user;
    struct http2_call *call = http2_call_new(client, http2_on_plain_result);
    struct plain_request *plain = call->plain = mem_alloc_zero(sizeof *plain);
    plain->owner = call;
    plain->phase = request->pending_body_bytes > 0 ? PLAIN_AWAITS_BODY : PLAIN_COMPLETE;
    call->http = stream;
    plain->call = (struct http_call){
        .functions = &plain_functions,
        .client = client,
        .api = {.transport = &body_transport, .transport_user = call, .response = &plain->response},
    };
    http2_stream_set_user(stream, call);
    count_request(call, http1_request_bytes(request));
    http_call_begin(&plain->call, request);
}

static void http2_on_http_request(void *user, struct http2_stream *stream, const struct http1_request *request)
{
    struct http2_call *call = http2_stream_user(stream);
    if (call == NULL) {
        http2_begin_plain_request(user, stream, request);
        return;
    }

    struct plain_request *plain = call->plain;
    bool was_rejected = plain->phase == PLAIN_DISCARDS_BODY;
    plain->phase = PLAIN_COMPLETE;
    if (was_rejected) {
        http2_on_response(&plain->call, &plain->rejection);
        return;
    }

    upload_complete(&call->upload);
    count_request(call, http1_request_bytes(request));
    http_call_add_body(&plain->call, request);
}

/* ---- all calls of a connection ---- */

static void http2_on_rejected(void *user, enum error error)
{
    if (error == ERR_TOO_LARGE) connection_count_rejection(user, LIMIT_REQUEST_SIZE);
    if (error == ERR_OVERLOADED) connection_count_rejection(user, LIMIT_STREAMS);
    connection_audit_unreadable(user, &(struct forwarded_client){0}, error);
}

const struct grpc_handler http2_calls_handler = {.call = http2_on_call,
                                                 .message = http2_on_message,
                                                 .large_message = http2_on_large_message,
                                                 .compressed_message = http2_accepts_message,
                                                 .half_closed = http2_on_half_closed,
                                                 .drained = http2_on_drained,
                                                 .closed = http2_on_closed,
                                                 .large_http_head = http2_begin_plain_request,
                                                 .http_request = http2_on_http_request,
                                                 .rejected = http2_on_rejected};

/* If the wait of a deferred call is over, asks the scheduler for a turn in which to start it. */
static void resume_held_call(struct http2_call *call, time_ns now)
{
    if (call->plain != NULL) {
        http_call_resume_held(&call->plain->call);
    } else if (call->state == CALL_DEFERRED && !should_hold_call(call, now)) {
        call_state_set(&call->state, CALL_AWAITS_SCHEDULER);
        call_submit_request(call, &(struct awaited_request){.wait = API_YIELD});
    }
}

static void sweep_call(struct http2_call *call, time_ns now)
{
    resume_held_call(call, now);
    if (call->plain != NULL) {
        if (is_streaming_call(call)) api_stream_tick(&call->plain->call.api, now);
    } else if (call->stream == NULL) {
        return; /* the call has no stream: it is unary, or still deferred */
    } else if (now >= call->deadline) {
        etcd_stream_finish(call->stream, GRPC_DEADLINE_EXCEEDED, "context deadline exceeded");
    } else if (!call_failover_end_leaderless_stream(&call->failover, call->stream)) {
        etcd_stream_tick(call->stream, now);
    }
}

void http2_calls_sweep(struct client_connection *client, time_ns now)
{
    struct http2_call *call;
    LIST_FOREACH (call, &client->http2->listed, in_list) sweep_call(call, now);
}

void http2_calls_shed_streams(struct client_connection *client, time_ns now)
{
    bool has_tried = false;
    struct http2_call *call;
    LIST_FOREACH (call, &client->http2->listed, in_list) {
        if (call->state != CALL_STREAMING || http2_stream_finished(call->http)) continue;
        enum stream_shedding shedding = call_failover_judge_stream(&call->failover, now - call->began);
        if (shedding == SHED_NOT) continue;

        has_tried |= shedding == SHED_AS_ATTEMPT;
        if (call->method->lingers) {
            begin_lingering(call);
        } else {
            etcd_stream_send_away(call->stream, ETCD_ERROR_ELSEWHERE);
        }
    }
    client->http2->stream_round_count += has_tried;
}

void http2_calls_resume_held(struct client_connection *client)
{
    struct http2_call *call;
    LIST_FOREACH (call, &client->http2->listed, in_list) resume_held_call(call, connection_now(client));
    notify_output(client);
}

void http2_calls_stop(struct client_connection *client)
{
    struct http2_call *call;
    LIST_FOREACH (call, &client->http2->listed, in_list) {
        if (call->plain != NULL && is_streaming_call(call)) api_stream_stop(&call->plain->call.api);
        if (call->stream != NULL) etcd_stream_stop(call->stream);
    }
}
