/* connection_http1.c - an HTTP/1.1 client connection. It runs one call at a time. Pipelined requests wait in the
   parser's bounded buffer, and are executed in order. */
#include "api/routes.h"
#include "base/check.h"
#include "base/mem.h"
#include "server/connection.h"

/* A buffer above this capacity is freed after use, because a connection may stay idle for a long time. */
#define SPARE_BYTES_MAX 4096u

bool connection_http1_is_endless(const struct client_connection *client)
{
    const struct client_http1 *http1 = client->http1;
    return http1->body.in_progress && !http1->body.finished && !api_stream_ends(&http1->call.api);
}

/* ---- streamed responses ---- */

static struct client_connection *http1_connection_of(void *user)
{
    return ((struct client_http1 *)user)->call.client;
}

static struct buffer *http1_on_begin_piece(void *user)
{
    return &((struct client_http1 *)user)->body.piece;
}

static void http1_begin_streamed_body(struct client_http1 *http1)
{
    struct client_connection *client = http1_connection_of(http1);
    const struct api_call *call = &http1->call.api;
    struct http_response head = {.status = call->status,
                                 .content_type = call->content_type,
                                 .date = connection_date(client),
                                 .body_bytes = http1->body.piece.size,
                                 .retry_after_s = api_retry_after_s(call->status),
                                 .closes = !call->keep_alive};
    if (call->has_one_piece) {
        http1->accepts_chunked = false;
        http1_response_head(&client->out, &head);
    } else {
        http1_response_head_open(&client->out, &head, http1->accepts_chunked);
    }
}

static void http1_on_piece_sent(void *user)
{
    struct client_http1 *http1 = user;
    struct client_connection *client = http1_connection_of(user);
    struct buffer *piece = &http1->body.piece;
    if (connection_is_dead(client)) {
        buffer_free(piece);
        return;
    }
    if (!http1->body.begun) http1_begin_streamed_body(http1);
    http1->body.begun = true;
    if (http1->accepts_chunked) {
        http1_chunk(&client->out, buffer_bytes(piece));
    } else {
        buffer_append(&client->out, piece->data, piece->size);
    }
    connection_count_sent(client, &http1->call.load, piece->size);
    buffer_clear(piece);
    if (piece->capacity > SPARE_BYTES_MAX) buffer_free(piece);
    connection_notify_message(client);
}

/* Ends a streamed response. The streaming method is still on the call stack, so the stream is only freed at the next
   flush. */
static void http1_on_finish(void *user, int status, struct bytes text)
{
    (void)text;
    struct client_http1 *http1 = user;
    struct client_connection *client = http1_connection_of(user);
    if (status != GRPC_OK) client->clients->failed++;
    if (http1->accepts_chunked) http1_last_chunk(&client->out);
    http1->body.in_progress = true;
    http1->body.finished = true;
    connection_mark_dirty(client);
}

static void http1_on_submit(void *user, const struct awaited_request *request)
{
    request_group_submit(&((struct client_http1 *)user)->requests, request);
}

static void http1_on_stream_result(void *user, uint64_t tag, const struct kv_result *result)
{
    if (!connection_is_dead(http1_connection_of(user)))
        api_stream_result(&((struct client_http1 *)user)->call.api, tag, result);
}

static size_t http1_on_waiting_bytes(const void *user)
{
    const struct client_connection *client = ((const struct client_http1 *)user)->call.client;
    if (connection_is_dead(client)) return 0;
    return client->out.size + net_queued_bytes(client->clients->ports->net, client->stream);
}

static void http1_on_await_drain(void *user, size_t bytes)
{
    struct client_http1 *http1 = user;
    struct client_connection *client = http1_connection_of(user);
    /* Starts the timeout for a client that doesn't read. */
    if (!http1->body.wants_drain) client->active = connection_now(client);
    http1->body.wants_drain = true;
    http1->body.low_water_bytes = bytes;
    connection_mark_dirty(client);
}

static void http1_on_count_memory(void *user, int64_t change_bytes)
{
    connection_count_stream_memory(http1_connection_of(user), change_bytes);
}

static const struct api_transport transport = {.begin = http1_on_begin_piece,
                                               .sent = http1_on_piece_sent,
                                               .finish = http1_on_finish,
                                               .submit = http1_on_submit,
                                               .waiting_bytes = http1_on_waiting_bytes,
                                               .await_drain = http1_on_await_drain,
                                               .count_memory = http1_on_count_memory};

bool connection_http1_is_drained(const struct client_connection *client)
{
    const struct client_http1 *http1 = client->http1;
    return http1->body.wants_drain && http1_on_waiting_bytes(http1) <= http1->body.low_water_bytes;
}

/* Closes the streamed response, if there is one. */
static void http1_close_streamed_body(struct client_http1 *http1)
{
    api_stream_close(&http1->call.api);
    /* Cancel the stream's requests only now, because closing the stream might have submitted more. */
    request_group_cancel(&http1->requests);
    buffer_free(&http1->body.piece);
    memset(&http1->body, 0, sizeof http1->body);
}

/* ---- the call ---- */

static struct buffer *http1_on_out(struct http_call *call)
{
    struct client_http1 *http1 = call->client->http1;
    call->api.date = connection_date(call->client);
    return http1->large_body == LARGE_BODY_UNDECIDED ? &http1->rejection : &call->client->out;
}

/* Sends the response to a request whose body is discarded, unless it has already been sent. */
static void http1_send_rejection(struct client_connection *client)
{
    buffer_append(&client->out, client->http1->rejection.data, client->http1->rejection.size);
    buffer_free(&client->http1->rejection);
    connection_mark_dirty(client);
}

static void http1_on_response(struct http_call *call, struct buffer *out)
{
    (void)out;
    struct client_connection *client = call->client;
    struct client_http1 *http1 = client->http1;
    connection_end_load(client, &call->load);
    call->api.awaited_request.caller.load = NULL;
    client->active = connection_now(client);
    client->has_partial_request = false;
    upload_end(&http1->upload);
    if (!connection_is_dead(client)) connection_touch(client);

    /* The response waits for the end of the body, as etcd's does. Go's client and nginx give up a connection on which a
       response comes earlier. And if the connection were closed, many clients would see a reset instead of the error. */
    if (http1->large_body == LARGE_BODY_UNDECIDED) {
        http1->large_body = LARGE_BODY_DISCARDED;
        http1_parser_discard_body(http1->parser);
    } else if (!call->api.keep_alive) {
        connection_mark_closing(client);
    }
    connection_notify_output(client);
}

static void http1_on_open_stream(struct http_call *call)
{
    call->client->http1->body.in_progress = true; /* even if the method hasn't sent anything yet */
    upload_end(&call->client->http1->upload);
}

static void http1_on_wait(struct http_call *call, const struct awaited_request *request)
{
    awaited_requests_submit(&call->client->clients->awaited_requests, &call->client->http1->pending, request);
}

/* Saves a deferred request. A shallow copy is enough: the request points into the parser's buffer, which stays valid
   until the next request is parsed. */
static void http1_on_hold(struct http_call *call, const struct http1_request *request)
{
    call->held = mem_alloc(sizeof *call->held);
    *call->held = *request;
    connection_touch(call->client);
}

static void http1_on_admitted(struct upload *upload)
{
    struct client_connection *client = upload->client;
    client->http1->upload_wait = connection_now(client) - client->active;
    client->active = connection_now(client); /* the wait doesn't count toward the request's timeout */
    connection_mark_dirty(client);           /* the flush resumes reading */
}

static void http1_on_receive_body(struct http_call *call, size_t bytes)
{
    struct client_connection *client = call->client;
    struct client_http1 *http1 = client->http1;
    http1->large_body = LARGE_BODY_WANTED;
    upload_begin(&http1->upload, client, bytes, http1_on_admitted);
}

static const struct http_call_functions functions = {.out = http1_on_out,
                                                     .response = http1_on_response,
                                                     .open_stream = http1_on_open_stream,
                                                     .submit = http1_on_wait,
                                                     .hold = http1_on_hold,
                                                     .receive_body = http1_on_receive_body};

static void http1_on_result(struct pending *pending, const struct kv_result *result)
{
    struct client_http1 *http1 = CONTAINER_OF(pending, struct client_http1, pending);
    struct client_connection *client = http1->call.client;
    if (connection_is_dead(client)) return;
    http_call_continue(&http1->call, result);
    connection_http1_process(client);
}

/* ---- requests ---- */

void connection_http1_reject(struct client_connection *client, enum error error)
{
    struct client_http1 *http1 = client->http1;
    upload_end(&http1->upload);
    connection_mark_closing(client);
    connection_mark_dirty(client);
    if (http1->large_body == LARGE_BODY_DISCARDED) {
        http1_send_rejection(client); /* a second response would seem to be the next request's */
        return;
    }

    connection_audit_unreadable(client, &(struct forwarded_client){0}, error);
    if (error == ERR_TOO_LARGE || error == ERR_HEADERS_TOO_LARGE || error == ERR_URI_TOO_LONG)
        connection_count_rejection(client, LIMIT_REQUEST_SIZE);
    http1->call.api.date = connection_date(client);
    api_reject(&http1->call.api, error, &client->out);
}

/* Responds to "Expect: 100-continue", with which a client asks whether to send its body (RFC 9110 §10.1.1). */
static void http1_respond_to_expectation(struct client_connection *client)
{
    if (client->http1->large_body == LARGE_BODY_DISCARDED) {
        http1_send_rejection(client);
        return;
    }
    buffer_append_string(&client->out, "HTTP/1.1 100 Continue\r\n\r\n");
    connection_mark_dirty(client);
}

/* Handles a partially received request. If its body is large, the call begins now, to check the credentials first. */
static void http1_on_partial_request(struct client_connection *client)
{
    struct client_http1 *http1 = client->http1;
    if (!client->has_partial_request) client->active = connection_now(client);

    struct http1_request head;
    if (http1_parser_large_head(http1->parser, SMALL_REQUEST_BYTES_MAX, &head)) {
        work_add(WORK_REQUEST);
        connection_touch(client);
        http1->large_body = LARGE_BODY_UNDECIDED;
        http1->large_body_bytes = head.pending_body_bytes;
        http_call_begin(&http1->call, &head);

        /* Reading makes the kernel's buffer grow. So a discarded body must not prepare a large one for the next body that
           waits. */
        if (http1->upload.phase != UPLOAD_ARRIVING && !connection_is_dead(client)) {
            net_limit_unread(client->clients->ports->net, client->stream, WAITING_UPLOAD_BYTES_MAX);
            connection_update_kernel_usage(client);
        }
    }
    client->has_partial_request = true;

    if (connection_http1_defers_body(client)) {
        connection_pause(client, true);
    } else if (http1_parser_wants_continue(http1->parser)) {
        http1_respond_to_expectation(client);
    }
}

static void http1_on_complete_request(struct client_connection *client, const struct http1_request *request)
{
    struct client_http1 *http1 = client->http1;
    work_add(WORK_REQUEST);
    connection_touch(client);
    client->active = connection_now(client);
    http1->accepts_chunked = request->accepts_chunked;
    http1->upload_wait = 0;

    enum large_body large_body = http1->large_body;
    http1->large_body = LARGE_BODY_NONE;
    if (large_body == LARGE_BODY_NONE) {
        http_call_begin(&http1->call, request);
    } else if (large_body == LARGE_BODY_WANTED) {
        upload_complete(&http1->upload);
        http_call_add_body(&http1->call, request);
    } else {
        CHECK(large_body == LARGE_BODY_DISCARDED);
        client->has_partial_request = false;
        if (!http1->call.api.keep_alive) connection_mark_closing(client);
        http1_send_rejection(client);
    }
}

/* Closes the connection if the client has half-closed it and all of its requests are done. */
static void close_if_input_ended(struct client_connection *client)
{
    if (client->state != CONNECTION_HALF_CLOSED || client->is_reading_paused) return;
    if (connection_http1_is_waiting(client) || client->resume.number != 0) return;
    /* Buffered requests might remain; they run after the flush. */
    if (client->out.size > connection_window_bytes(client)) return;
    connection_mark_closing(client);
    connection_mark_dirty(client);
}

void connection_http1_process(struct client_connection *client)
{
    struct client_http1 *http1 = client->http1;
    while (connection_takes_requests(client) && !connection_http1_is_waiting(client) && !client->is_reading_paused) {
        /* Too much output; parse further requests after the flush. */
        if (client->out.size > connection_window_bytes(client)) break;
        if (!http1_parser_idle(http1->parser) && connection_budget(client) == 0) break;
        struct http1_request request;
        enum error error = http1_parser_next(http1->parser, &request);
        if (error == ERR_NOT_READY) break;
        if (error != ERR_OK) {
            client->clients->failed++;
            connection_http1_reject(client, error);
            return;
        }
        http1_on_complete_request(client, &request);
    }
    if (!connection_takes_requests(client)) return;
    if (!connection_http1_is_waiting(client) && !http1_parser_idle(http1->parser)) http1_on_partial_request(client);
    close_if_input_ended(client);
}

/* ---- the connection ---- */

void connection_http1_open(struct client_connection *client)
{
    struct connections *clients = client->clients;
    struct client_http1 *http1 = client->http1 = mem_alloc_zero(sizeof *http1);
    http1->pending = (struct pending){.flow = &client->flow, .on_result = http1_on_result};
    http1->requests = (struct request_group){.requests = &clients->awaited_requests,
                                             .flow = &client->flow,
                                             .on_result = http1_on_stream_result,
                                             .user = http1};
    http1->call = (struct http_call){
        .functions = &functions,
        .client = client,
        .api = {.only_checks = client->only_checks, .transport = &transport, .transport_user = http1},
    };
    http1->parser = http1_parser_new(api_body_bytes_max(clients->config->value_bytes_max));
}

void connection_http1_free(struct client_connection *client)
{
    struct client_http1 *http1 = client->http1;
    if (http1 == NULL) return;
    awaited_requests_cancel(&client->clients->awaited_requests, &http1->pending);
    upload_end(&http1->upload);
    http1_close_streamed_body(http1);
    http_call_free(&http1->call);
    http1_parser_free(http1->parser);
    buffer_free(&http1->rejection);
    mem_free(http1);
    client->http1 = NULL;
}

void connection_http1_flush(struct client_connection *client)
{
    struct client_http1 *http1 = client->http1;
    if (!http1->body.in_progress) return;
    if (!http1->body.finished && connection_http1_is_drained(client)) {
        http1->body.wants_drain = false;
        client->active = connection_now(client);
        api_stream_drained(&http1->call.api);
    }
    if (!http1->body.finished) return;
    http1_close_streamed_body(http1);
    call_state_set(&http1->call.state, CALL_FINISHED);
    http1_on_response(&http1->call, &client->out);
}

void connection_http1_sweep(struct client_connection *client, time_ns now)
{
    const struct connections *clients = client->clients;
    struct client_http1 *http1 = client->http1;
    if (http1->body.in_progress && !http1->body.finished) {
        api_stream_tick(&http1->call.api, now);
        /* Reset the connection if the client has stopped reading the response for idle_timeout. */
        if (http1->body.wants_drain && now >= client->active + clients->config->idle_timeout) connection_drop(client);
    }
    http_call_resume_held(&http1->call);
}

void connection_http1_stop(struct client_connection *client)
{
    struct http_call *call = &client->http1->call;
    http_call_resume_held(call);
    call->api.keep_alive = false; /* close the connection after the current response */
    if (!connection_is_dead(client) && connection_http1_is_endless(client)) api_stream_stop(&call->api);
}
