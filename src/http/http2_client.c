#include "http/http2_client.h"

#include "base/check.h"
#include "base/mem.h"
#include "base/release.h"
#include "http/http1.h"
#include "http/http2_internal.h"

#define STREAM_WINDOW_BYTES (1024u * 1024)
#define CONNECTION_WINDOW_BYTES (4u * 1024 * 1024)

/* The client's state for one request, stored in http2_stream.grpc_state. */
struct http2_client_call {
    struct http2_stream *stream;
    bool plain; /* not a gRPC call */

    struct grpc_frame frame;
    size_t message_bytes_max; /* 0 if the limit of the connection applies */
    struct buffer text;       /* the status message; for a plain request, the response body */
    int http_status;
    int status;  /* -1 until it arrives */
    bool failed; /* failed locally, with `status` and `text` */
};

/* The user pointer of a connection. */
struct http2_client {
    const struct http2_client_handler *handler;
    void *user;
    char *authority;
    const char *scheme;
    bool closing; /* the connection is being freed, which fails all open calls */
};

/* Fails a call with a locally generated status. */
static void fail_call_locally(struct http2_client_call *call, enum grpc_status status, const char *text)
{
    if (call->stream->closed) return;
    call->failed = true;
    call->status = (int)status;
    buffer_set(&call->text, bytes_of_string(text));
    http2_reset(call->stream, NGHTTP2_CANCEL);
}

/* ---- responses ---- */

static int client_on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name_data,
                            size_t name_size, const uint8_t *value_data, size_t value_size, uint8_t flags, void *user)
{
    (void)session, (void)flags;
    const struct http2_stream *stream = http2_lookup(user, frame->hd.stream_id);
    if (stream == NULL) return 0;

    struct http2_client_call *call = stream->grpc_state;
    struct bytes name = bytes_of(name_data, name_size), value = bytes_of(value_data, value_size);
    uint64_t number;
    if (BYTES_ARE(name, ":status")) {
        if (http_length_of(value, &number)) call->http_status = (int)number; /* nghttp2 has validated :status */
    } else if (!call->plain && BYTES_ARE(name, "grpc-status")) {
        call->status = http_length_of(value, &number) && number <= GRPC_UNAUTHENTICATED ? (int)number : GRPC_UNKNOWN;
    } else if (!call->plain && BYTES_ARE(name, "grpc-message")) {
        if (value.size > GRPC_TEXT_BYTES_MAX) value.size = GRPC_TEXT_BYTES_MAX;
        buffer_clear(&call->text);
        http1_percent_decode(value, &call->text); /* stops at an invalid escape */
    }
    return 0;
}

static void deliver_response_messages(const struct http2 *http2, struct http2_client_call *call, struct bytes bytes)
{
    const struct http2_client *client = http2->user;
    size_t bytes_max = call->message_bytes_max > 0 ? call->message_bytes_max : http2->limits.message_bytes_max;
    struct bytes message;
    while (!call->stream->closed) {
        switch (grpc_frame_next(&call->frame, &bytes, bytes_max, &message)) {
        case GRPC_FRAME_MESSAGE:
            client->handler->message(client->user, call->stream, message);
            break;
        case GRPC_FRAME_MORE:
            return;
        case GRPC_FRAME_TOO_LARGE:
            fail_call_locally(call, GRPC_RESOURCE_EXHAUSTED, HTTP2_CLIENT_OVERSIZED_TEXT);
            break;
        default:
            fail_call_locally(call, GRPC_INTERNAL, "the response is compressed or malformed");
            break;
        }
    }
}

static int client_on_data(nghttp2_session *session, uint8_t flags, int32_t id, const uint8_t *data, size_t size,
                          void *user)
{
    (void)session, (void)flags;
    const struct http2_stream *stream = http2_lookup(user, id);
    if (stream == NULL) return 0;

    struct http2_client_call *call = stream->grpc_state;
    if (!call->plain) {
        if (call->http_status == 200) deliver_response_messages(stream->http2, call, bytes_of(data, size));
    } else if (size > stream->http2->limits.message_bytes_max - call->text.size) {
        fail_call_locally(call, GRPC_RESOURCE_EXHAUSTED, HTTP2_CLIENT_OVERSIZED_TEXT);
    } else {
        buffer_append(&call->text, data, size);
    }
    return 0;
}

static int client_on_frame_recv(nghttp2_session *session, const nghttp2_frame *frame, void *user)
{
    (void)session;
    struct http2 *http2 = user;
    struct http2_stream *stream;
    if (frame->hd.type == NGHTTP2_GOAWAY) {
        /* On GOAWAY, nghttp2 closes the streams that the server has rejected, but not the unsent ones. Reset those. */
        while ((stream = TAILQ_LAST(&http2->streams, http2_queue)) != NULL && stream->queued) {
            http2_reset(stream, NGHTTP2_REFUSED_STREAM);
        }
    } else if (frame->hd.type <= NGHTTP2_HEADERS && (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) &&
               (stream = http2_lookup(http2, frame->hd.stream_id)) != NULL) {
        stream->ended = true;
        if (!stream->sent) http2_reset(stream, NGHTTP2_NO_ERROR); /* the server doesn't need the rest of the request */
    }
    return 0;
}

/* ---- the outcome of a call ---- */

/* Source: github.com/grpc/grpc: doc/http-grpc-status-mapping.md */
static enum grpc_status status_of_http(int status)
{
    if (status == 400) return GRPC_INTERNAL;
    if (status == 401) return GRPC_UNAUTHENTICATED;
    if (status == 403) return GRPC_PERMISSION_DENIED;
    if (status == 404) return GRPC_UNIMPLEMENTED;
    return status == 429 || (status >= 502 && status <= 504) ? GRPC_UNAVAILABLE : GRPC_UNKNOWN;
}

/* Source: doc/PROTOCOL-HTTP2.md, 'Errors'. */
static enum grpc_status status_of_reset(uint32_t error)
{
    if (error == NGHTTP2_REFUSED_STREAM) return GRPC_UNAVAILABLE;
    if (error == NGHTTP2_CANCEL) return GRPC_CANCELLED;
    if (error == NGHTTP2_ENHANCE_YOUR_CALM) return GRPC_RESOURCE_EXHAUSTED;
    return error == NGHTTP2_INADEQUATE_SECURITY ? GRPC_PERMISSION_DENIED : GRPC_INTERNAL;
}

static struct http2_client_outcome http2_call_outcome(const struct http2_client_call *call, uint32_t error,
                                                      bool closing)
{
    struct http2_client_outcome outcome = {.text = buffer_bytes(&call->text)};
    /* nghttp2 delivers fields one by one. If the trailers were cut short, the status may lack its message, which
       decides whether the call can be retried. */
    if (call->failed || (call->status >= 0 && call->stream->ended)) {
        outcome.status = (enum grpc_status)call->status;
        outcome.responded = !call->failed;
    } else if (closing) {
        outcome.status = GRPC_UNAVAILABLE;
        outcome.unprocessed = call->stream->queued;
        outcome.text = bytes_of_string("the connection was closed");
    } else if (error != NGHTTP2_NO_ERROR) {
        outcome.status = status_of_reset(error);
        outcome.unprocessed = error == NGHTTP2_REFUSED_STREAM;
        outcome.text = bytes_of_string(nghttp2_http2_strerror(error));
    } else if (call->plain && call->stream->ended) {
        outcome.status = call->http_status == 200 ? GRPC_OK : status_of_http(call->http_status);
        outcome.http_status = call->http_status;
        outcome.responded = true;
    } else if (call->http_status != 200 && call->http_status != 0) {
        outcome.status = status_of_http(call->http_status);
        outcome.responded = true;
        outcome.text = bytes_of_string("the server responded with an HTTP error instead of gRPC");
    } else {
        outcome.status = GRPC_INTERNAL;
        outcome.text = bytes_of_string("the response ended without a status");
    }
    if (outcome.status == GRPC_OK && grpc_frame_missing_bytes(&call->frame) > 0) {
        outcome.status = GRPC_INTERNAL;
        outcome.responded = false;
        outcome.text = bytes_of_string("the response ended in the middle of a message");
    }
    return outcome;
}

static void http2_client_on_closed(void *user, struct http2_stream *stream, uint32_t error)
{
    struct http2_client *client = user;
    struct http2_client_call *call = stream->grpc_state;
    struct http2_client_outcome outcome = http2_call_outcome(call, error, client->closing);
    client->handler->closed(client->user, stream, &outcome);
    grpc_frame_free(&call->frame);
    buffer_free(&call->text);
    http2_release(stream->http2, call);
}

/* ---- requests ---- */

static struct http2_field constant_field(const char *name, const char *value)
{
    return (struct http2_field){bytes_of_string(name), bytes_of_string(value), true};
}

/* `method` is NULL for a gRPC call. nghttp2 queues the request while the server's stream limit is reached. */
static struct http2_stream *http2_submit_request(struct http2 *http2, const char *method, struct bytes path,
                                                 time_ns timeout, const struct http2_field *metadata,
                                                 size_t metadata_count, void *user)
{
    CHECK(!http2_client_is_draining(http2));
    struct http2_client *client = http2->user;
    struct http2_stream *stream = http2_stream_new(http2, 0);
    struct http2_client_call *call = stream->grpc_state = http2_alloc(http2, sizeof *call);
    *call = (struct http2_client_call){.stream = stream, .plain = method != NULL, .status = -1};
    stream->user = user;
    stream->begun = stream->queued = true;

    struct buffer timeout_text = {0};
    if (timeout != TIME_NS_NEVER) grpc_timeout_write(timeout, &timeout_text);
    const struct http2_field fields[] = {
        constant_field(":method", call->plain ? method : "POST"),
        constant_field(":scheme", client->scheme),
        {bytes_of_string(":path"), path, .constant = !call->plain},
        constant_field(":authority", client->authority),
        constant_field("content-type", call->plain ? "application/json" : "application/grpc"),
        constant_field("te", "trailers"),
        constant_field("user-agent", version_user_agent()),
        {bytes_of_string("grpc-timeout"), buffer_bytes(&timeout_text), .constant = false},
    };
    size_t count = ARRAY_COUNT(fields) - (timeout == TIME_NS_NEVER);
    nghttp2_nv headers[ARRAY_COUNT(fields) + HTTP2_FIELDS_MAX];
    http2_to_nv(fields, count, headers);
    http2_to_nv(metadata, metadata_count, headers + count);
    stream->id = nghttp2_submit_headers(http2->session, 0, -1, NULL, headers, count + metadata_count, stream);
    CHECK(stream->id > 0);
    buffer_free(&timeout_text);
    return stream;
}

struct http2_stream *http2_client_open(struct http2 *http2, struct bytes path, time_ns timeout,
                                       const struct http2_field *metadata, size_t metadata_count, void *user)
{
    return http2_submit_request(http2, NULL, path, timeout, metadata, metadata_count, user);
}

struct http2_stream *http2_client_request(struct http2 *http2, const char *method, struct bytes path,
                                          const struct http2_field *fields, size_t field_count, struct bytes body,
                                          void *user)
{
    struct http2_stream *stream = http2_submit_request(http2, method, path, TIME_NS_NEVER, fields, field_count, user);
    http2_send(stream, body);
    http2_finish(stream, NULL, 0);
    return stream;
}

void http2_client_cancel(struct http2_stream *stream)
{
    fail_call_locally(stream->grpc_state, GRPC_CANCELLED, "cancelled");
}

void http2_client_limit_messages(struct http2_stream *stream, size_t bytes_max)
{
    ((struct http2_client_call *)stream->grpc_state)->message_bytes_max = bytes_max;
}

void http2_client_pause(struct http2_stream *stream, bool paused)
{
    if (stream->closed) return;
    CHECK(nghttp2_session_set_local_window_size(stream->http2->session, NGHTTP2_FLAG_NONE, stream->id,
                                                paused ? 0 : STREAM_WINDOW_BYTES) == 0);
}

/* ---- the connection ---- */

static void configure_client(nghttp2_session_callbacks *callbacks, nghttp2_option *option)
{
    (void)option;
    nghttp2_session_callbacks_set_on_header_callback(callbacks, client_on_header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, client_on_data);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, client_on_frame_recv);
}

struct http2 *http2_client_new(const char *authority, bool secured, size_t message_bytes_max,
                               const struct http2_client_handler *handler, void *user)
{
    static const struct http2_handler from_http2 = {.closed = http2_client_on_closed};
    struct http2_client *client = mem_alloc_zero(sizeof *client);
    client->handler = handler;
    client->user = user;
    client->authority = mem_copy_string(authority);
    client->scheme = secured ? "https" : "http";
    struct http2_limits limits = {.message_bytes_max = message_bytes_max,
                                  .stream_window_bytes = STREAM_WINDOW_BYTES,
                                  .connection_window_bytes = CONNECTION_WINDOW_BYTES};
    return http2_new(false, configure_client, &limits, &from_http2, client);
}

void http2_client_free(struct http2 *http2)
{
    if (http2 == NULL) return;
    struct http2_client *client = http2->user;
    http2_deliver_closed(http2);
    client->closing = true;
    http2_free(http2);
    mem_free(client->authority);
    mem_free(client);
}

bool http2_client_is_draining(const struct http2 *http2)
{
    return http2->state != HTTP2_OPEN || !nghttp2_session_check_request_allowed(http2->session);
}

bool http2_client_done(const struct http2 *http2)
{
    return http2_done(http2) || (http2_client_is_draining(http2) && http2->stream_count == 0);
}

void http2_client_ping(struct http2 *http2)
{
    nghttp2_submit_ping(http2->session, NGHTTP2_FLAG_NONE, NULL);
}
