/* client_http1.c - a connection that speaks HTTP/1.1. It has one call at a time. Pipelined requests wait in the parser's
   limited buffer, and are answered in order. */
#include "api/routes.h"
#include "base/mem.h"
#include "server/client.h"

/* A connection keeps a buffer up to this size, and may be idle for long. */
#define SPARE_BYTES_MAX 4096u

bool client_http1_is_endless(const struct client_connection *client)
{
    const struct client_http1 *http1 = client->http1;
    return http1->body.under_way && !http1->body.finished && !api_stream_ends(&http1->call.api);
}

/* ---- answers in pieces ---- */

static struct client_connection *client_of(void *user)
{
    return ((struct client_http1 *)user)->call.client;
}

static struct buffer *client_http1_on_begin_piece(void *user)
{
    return &((struct client_http1 *)user)->body.piece;
}

static void client_http1_on_piece_sent(void *user)
{
    struct client_http1 *http1 = user;
    struct client_connection *client = client_of(user);
    const struct api_call *call = &http1->call.api;
    struct buffer *piece = &http1->body.piece;
    if (client->dead) {
        buffer_free(piece);
        return;
    }
    if (!http1->body.begun) {
        http1_response_head_open(&client->out, call->status, call->content_type, http1->takes_chunks, call->keep_alive);
        http1->body.begun = true;
    }
    if (http1->takes_chunks) {
        http1_chunk(&client->out, buffer_bytes(piece));
    } else {
        buffer_append(&client->out, piece->data, piece->size);
    }
    buffer_clear(piece);
    if (piece->capacity > SPARE_BYTES_MAX) buffer_free(piece);
    client_has_answers(client);
}

/* The method is still on the stack, so the answer ends at the flush. */
static void client_http1_on_finish(void *user, int status, struct bytes text)
{
    (void)text;
    struct client_http1 *http1 = user;
    struct client_connection *client = client_of(user);
    if (status != GRPC_OK) client->clients->failed++;
    if (http1->takes_chunks) http1_last_chunk(&client->out);
    http1->body.under_way = true;
    http1->body.finished = true;
    client_mark_dirty(client);
}

static void client_http1_on_submit(void *user, const struct awaited_request *request)
{
    request_group_submit(&((struct client_http1 *)user)->requests, request);
}

static void client_http1_on_stream_result(void *user, uint64_t tag, const struct kv_result *result)
{
    if (!client_of(user)->dead) api_stream_result(&((struct client_http1 *)user)->call.api, tag, result);
}

static size_t client_http1_on_waiting_bytes(const void *user)
{
    const struct client_connection *client = ((const struct client_http1 *)user)->call.client;
    return client->dead ? 0 : client->out.size + net_queued_bytes(client->clients->ports->net, client->stream);
}

static void client_http1_on_mark(void *user, size_t bytes)
{
    struct client_http1 *http1 = user;
    struct client_connection *client = client_of(user);
    if (!http1->body.marked) client->active = client_now(client); /* from now on, the client has to read */
    http1->body.marked = true;
    http1->body.mark_bytes = bytes;
    client_mark_dirty(client);
}

static void client_http1_on_report_memory(void *user, size_t bytes)
{
    ((struct client_http1 *)user)->body.kept_bytes = bytes;
    client_count_memory(client_of(user));
}

static const struct api_carrier carrier = {.begin = client_http1_on_begin_piece,
                                           .sent = client_http1_on_piece_sent,
                                           .finish = client_http1_on_finish,
                                           .submit = client_http1_on_submit,
                                           .waiting_bytes = client_http1_on_waiting_bytes,
                                           .mark = client_http1_on_mark,
                                           .report_memory = client_http1_on_report_memory};

bool client_http1_is_drained(const struct client_connection *client)
{
    const struct client_http1 *http1 = client->http1;
    return http1->body.marked && client_http1_on_waiting_bytes(http1) <= http1->body.mark_bytes;
}

/* Ends an answer in pieces, if there is one. */
static void end_body(struct client_http1 *http1)
{
    api_stream_close(&http1->call.api);
    request_group_forget(&http1->requests); /* also those that the method has just left */
    buffer_free(&http1->body.piece);
    memset(&http1->body, 0, sizeof http1->body);
}

/* ---- the call ---- */

static struct buffer *client_http1_on_out(struct http_call *call)
{
    return &call->client->out;
}

static void client_http1_on_answer(struct http_call *call, struct buffer *out)
{
    (void)out;
    struct client_connection *client = call->client;
    client->active = client_now(client);
    client->receiving = false;
    if (!client->dead) client_note_request(client);
    if (!call->api.keep_alive) client->closing = true;
    client_has_answers(client);
}

static void client_http1_on_open_stream(struct http_call *call)
{
    call->client->http1->body.under_way = true; /* even if the method hasn't sent anything yet */
}

static void client_http1_on_wait(struct http_call *call, const struct awaited_request *request)
{
    awaited_requests_submit(&call->client->clients->awaited_requests, &call->client->http1->pending, request);
}

/* The views of the request are the parser's, and last until the next request is taken from it. */
static bool client_http1_on_hold(struct http_call *call, const struct http1_request *request)
{
    call->held = mem_alloc(sizeof *call->held);
    *call->held = *request;
    client_note_request(call->client);
    return true;
}

static const struct http_call_functions functions = {.out = client_http1_on_out,
                                                     .response = client_http1_on_answer,
                                                     .open_stream = client_http1_on_open_stream,
                                                     .submit = client_http1_on_wait,
                                                     .hold = client_http1_on_hold};

static void client_http1_on_result(struct pending *pending, const struct kv_result *result)
{
    struct client_http1 *http1 = CONTAINER_OF(pending, struct client_http1, pending);
    struct client_connection *client = http1->call.client;
    if (client->dead) return;
    http_call_go_on(&http1->call, result);
    client_http1_go_on(client);
}

/* ---- requests ---- */

void client_http1_reject(struct client_connection *client, enum error error)
{
    client_audit_unreadable(client, error);
    api_reject(&client->http1->call.api, error, &client->out);
    client->closing = true;
    client_mark_dirty(client);
}

/* A part of a request has arrived. */
static void note_head(struct client_connection *client)
{
    struct client_http1 *http1 = client->http1;
    struct http1_request head;
    if (client->flow.owner == 0 && http1_parser_head(http1->parser, &head)) {
        identities_note_sender(client->clients->identities, &head, client_common_name(client), &client->flow);
        if (client->flow.owner != 0) client_mark_dirty(client); /* for client_note_owner */
    }
    if (!client->receiving) client->active = client_now(client);
    client->receiving = true;
    if (http1_parser_wants_continue(http1->parser)) {
        buffer_append_string(&client->out, "HTTP/1.1 100 Continue\r\n\r\n");
        client_mark_dirty(client);
    }
}

/* Closes the connection if the client has ended its side, and nothing is left to do for it. */
static void close_if_ended(struct client_connection *client)
{
    if (!client->ended || client->dead || client->closing || client->paused) return;
    if (client_http1_is_waiting(client) || client->resume.number != 0) return;
    if (client->out.size > CLIENT_QUEUE_BYTES_MAX) return; /* requests that came before the end wait for the flush */
    client->closing = true;
    client_mark_dirty(client);
}

void client_http1_go_on(struct client_connection *client)
{
    struct client_http1 *http1 = client->http1;
    while (!client->dead && !client->closing && !client_http1_is_waiting(client) && !client->paused) {
        if (client->out.size > CLIENT_QUEUE_BYTES_MAX) break; /* the rest comes after the flush */
        if (!http1_parser_idle(http1->parser) && client_budget(client) == 0) break;
        struct http1_request request;
        enum error error = http1_parser_next(http1->parser, &request);
        if (error == ERR_NOT_READY) break;
        if (error != ERR_OK) {
            client->clients->failed++;
            client_http1_reject(client, error);
            return;
        }
        work_add(WORK_REQUEST);
        client_note_request(client);
        client->active = client_now(client);
        http1->takes_chunks = request.takes_chunks;
        http_call_begin(&http1->call, &request);
    }
    if (client->dead || client->closing) return;
    if (!client_http1_is_waiting(client) && !http1_parser_idle(http1->parser)) note_head(client);
    close_if_ended(client);
}

/* ---- the connection ---- */

void client_http1_open(struct client_connection *client)
{
    struct clients *clients = client->clients;
    struct client_http1 *http1 = client->http1 = mem_alloc_zero(sizeof *http1);
    http1->pending = (struct pending){.flow = &client->flow, .answered = client_http1_on_result};
    http1->requests = (struct request_group){.requests = &clients->awaited_requests,
                                             .flow = &client->flow,
                                             .answered = client_http1_on_stream_result,
                                             .user = http1};
    http1->call = (struct http_call){
        .functions = &functions,
        .client = client,
        .api = {.only_checks = client->only_checks, .carrier = &carrier, .carrier_user = http1},
    };
    http1->parser = http1_parser_new(api_body_bytes_max(clients->config->value_bytes_max));
}

void client_http1_free(struct client_connection *client)
{
    struct client_http1 *http1 = client->http1;
    if (http1 == NULL) return;
    awaited_requests_forget(&client->clients->awaited_requests, &http1->pending);
    end_body(http1);
    http_call_free(&http1->call);
    http1_parser_free(http1->parser);
    mem_free(http1);
}

void client_http1_flush(struct client_connection *client)
{
    struct client_http1 *http1 = client->http1;
    if (!http1->body.under_way) return;
    if (!http1->body.finished && client_http1_is_drained(client)) {
        http1->body.marked = false;
        client->active = client_now(client);
        api_stream_drained(&http1->call.api);
    }
    if (!http1->body.finished) return;
    end_body(http1);
    client_http1_on_answer(&http1->call, &client->out);
}

void client_http1_sweep(struct client_connection *client, time_ns now)
{
    const struct clients *clients = client->clients;
    struct client_http1 *http1 = client->http1;
    if (http1->body.under_way && !http1->body.finished) {
        api_stream_tick(&http1->call.api, now);
        /* The client doesn't read its answer. */
        if (http1->body.marked && now >= client->active + clients->config->idle_timeout) client_drop(client);
    }
    if (http_call_wait_is_over(&http1->call, now)) http_call_end_wait(&http1->call);
}

void client_http1_stop(struct client_connection *client)
{
    struct http_call *call = &client->http1->call;
    http_call_end_wait(call);
    call->api.keep_alive = false; /* the answer under way is the last one */
    if (!client->dead && client_http1_is_endless(client)) api_stream_stop(&call->api);
}
