#include "http/http2_client.h"

#include "base/check.h"
#include "base/mem.h"
#include "base/version.h"
#include "http/http2_internal.h"

#define STREAM_WINDOW_BYTES (1024u * 1024)
#define CONNECTION_WINDOW_BYTES (4u * 1024 * 1024)
#define CONSTANTS_MAX 2u
/* Longer messages of errors are cut, since they are only for people to read. */
#define TEXT_BYTES_MAX 4096u

/* The fields of each request, in this order. */
enum { METHOD, SCHEME, PATH, AUTHORITY, CONTENT_TYPE, TE, USER_AGENT, FIXED_FIELDS };

/* A stream's grpc_state. */
struct http2_client_call {
    struct http2_client *client;
    struct http2_stream *stream;
    const char *method; /* of a plain request; NULL for a gRPC call */
    struct bytes path;
    struct http2_field constants[CONSTANTS_MAX];
    uint32_t constant_count;
    struct buffer fields; /* other header fields, encoded without changing the table */

    struct grpc_frame frame;
    struct buffer text; /* the status' text; for a plain request, the body of the answer */
    int http_status;
    int status;  /* -1 until it arrives */
    bool failed; /* ended by this client, with `status` and `text` */
};

struct http2_client {
    struct http2 *http2;
    const struct http2_client_handler *handler;
    void *user;
    char *authority;
    struct http2_field fields[FIXED_FIELDS]; /* of a gRPC call; without its path */
    size_t message_bytes_max;
    bool ending; /* calls that are still open end with the connection */
};

/* Ends a call with a status that this client sets. */
static void fail(struct http2_client_call *call, enum grpc_status status, const char *text)
{
    if (call->stream->gone) return;
    call->failed = true;
    call->status = (int)status;
    buffer_clear(&call->text);
    buffer_append_string(&call->text, text);
    http2_reset(call->stream, HTTP2_CANCEL);
}

/* ---- answers ---- */

static int number_of(struct bytes digits)
{
    int number = 0;
    if (digits.size == 0 || digits.size > 3) return -1;
    for (size_t i = 0; i < digits.size; i++) {
        if (digits.data[i] < '0' || digits.data[i] > '9') return -1;
        number = number * 10 + (digits.data[i] - '0');
    }
    return number;
}

static void take_field(struct http2_client_call *call, const struct hpack_field *field)
{
    struct bytes value = field->value;
    if (bytes_equal(field->name, bytes_of_string(":status"))) {
        call->http_status = number_of(value);
    } else if (call->method != NULL) {
        return;
    } else if (bytes_equal(field->name, bytes_of_string("grpc-status"))) {
        int status = number_of(value);
        call->status = status >= 0 && status <= GRPC_UNAUTHENTICATED ? status : GRPC_UNKNOWN;
    } else if (bytes_equal(field->name, bytes_of_string("grpc-message"))) {
        if (value.size > TEXT_BYTES_MAX) value.size = TEXT_BYTES_MAX;
        buffer_clear(&call->text);
        grpc_text_decode(value, &call->text);
    }
}

/* Blocks of ended calls are read too, since they may change the table. */
static void take_fields(struct http2 *http2)
{
    struct http2_stream *stream = http2_stream_of(http2, http2->block_frame.stream);
    struct hpack_field field;
    while (http2_next_field(http2, &field)) {
        if (stream != NULL) take_field(stream->grpc_state, &field);
    }
    if (stream != NULL && (http2->block_frame.flags & HTTP2_END_STREAM)) http2_end_received(stream);
}

static void take_messages(struct http2_client_call *call, struct bytes bytes)
{
    struct http2_client *client = call->client;
    struct bytes message;
    while (!call->stream->gone) {
        switch (grpc_frame_next(&call->frame, &bytes, client->message_bytes_max, &message)) {
        case GRPC_FRAME_MESSAGE:
            client->handler->message(client->user, call, message);
            break;
        case GRPC_FRAME_MORE:
            return;
        case GRPC_FRAME_TOO_LARGE:
            fail(call, GRPC_RESOURCE_EXHAUSTED, "the answer is larger than this client takes");
            break;
        default:
            fail(call, GRPC_INTERNAL, "the answer is compressed, or malformed");
            break;
        }
    }
}

static void http2_client_on_data(void *user, struct http2_stream *stream, struct bytes data)
{
    const struct http2_client *client = user;
    struct http2_client_call *call = stream->grpc_state;
    http2_stream_consume(stream, data.size);
    if (call->method == NULL) {
        if (call->http_status == 200) take_messages(call, data);
    } else if (data.size > client->message_bytes_max - call->text.size) {
        fail(call, GRPC_RESOURCE_EXHAUSTED, "the answer is larger than this client takes");
    } else {
        buffer_append(&call->text, data.data, data.size);
    }
}

/* The answer is complete. */
static void http2_client_on_end(void *user, struct http2_stream *stream)
{
    (void)user;
    if (stream->sent) {
        http2_stream_close(stream, HTTP2_NO_ERROR);
    } else {
        http2_reset(stream, HTTP2_NO_ERROR); /* the server doesn't need the rest of the request */
    }
}

/* ---- the outcome of a call ---- */

/* Source: github.com/grpc/grpc: doc/http-grpc-status-mapping.md */
static enum grpc_status status_of_http(int status)
{
    switch (status) {
    case 400:
        return GRPC_INTERNAL;
    case 401:
        return GRPC_UNAUTHENTICATED;
    case 403:
        return GRPC_PERMISSION_DENIED;
    case 404:
        return GRPC_UNIMPLEMENTED;
    case 429:
    case 502:
    case 503:
    case 504:
        return GRPC_UNAVAILABLE;
    default:
        return GRPC_UNKNOWN;
    }
}

/* Source: doc/PROTOCOL-HTTP2.md, 'Errors'. */
static enum grpc_status status_of_reset(uint32_t error)
{
    switch (error) {
    case HTTP2_REFUSED_STREAM:
        return GRPC_UNAVAILABLE;
    case HTTP2_CANCEL:
        return GRPC_CANCELLED;
    case HTTP2_ENHANCE_YOUR_CALM:
        return GRPC_RESOURCE_EXHAUSTED;
    case HTTP2_INADEQUATE_SECURITY:
        return GRPC_PERMISSION_DENIED;
    default:
        return GRPC_INTERNAL;
    }
}

static struct http2_client_outcome outcome_of(const struct http2_client_call *call, uint32_t error)
{
    struct http2_client_outcome outcome = {.text = buffer_bytes(&call->text)};
    if (call->status >= 0) {
        outcome.status = (enum grpc_status)call->status;
        outcome.answered = !call->failed;
    } else if (call->client->ending) {
        outcome.status = GRPC_UNAVAILABLE;
        outcome.unprocessed = call->stream->number == 0;
        outcome.text = bytes_of_string("the connection ended");
    } else if (error != HTTP2_NO_ERROR) {
        outcome.status = status_of_reset(error);
        outcome.unprocessed = error == HTTP2_REFUSED_STREAM;
        outcome.text = bytes_of_string(http2_error_name(error));
    } else if (call->method != NULL && call->http_status > 0) {
        outcome.status = call->http_status == 200 ? GRPC_OK : status_of_http(call->http_status);
        outcome.http_status = call->http_status;
        outcome.answered = true;
    } else if (call->http_status != 200 && call->http_status != 0) {
        outcome.status = status_of_http(call->http_status);
        outcome.answered = true;
        outcome.text = bytes_of_string("the server answered with an HTTP status, and not as gRPC");
    } else {
        outcome.status = GRPC_INTERNAL;
        outcome.text = bytes_of_string("the answer ended without a status");
    }
    if (outcome.status == GRPC_OK && grpc_frame_partial_bytes(&call->frame) > 0) {
        outcome.status = GRPC_INTERNAL;
        outcome.answered = false;
        outcome.text = bytes_of_string("the answer ended within a message");
    }
    return outcome;
}

static void http2_client_on_closed(void *user, struct http2_stream *stream, uint32_t error)
{
    struct http2_client *client = user;
    struct http2_client_call *call = stream->grpc_state;
    struct http2_client_outcome outcome = outcome_of(call, error);
    client->handler->closed(client->user, call, &outcome);
    grpc_frame_free(&call->frame);
    buffer_free(&call->fields);
    buffer_free(&call->text);
    http2_memory_free(&client->http2->memory, call);
}

/* ---- requests ---- */

static void append_request(struct http2_stream *stream, struct buffer *out)
{
    const struct http2_client_call *call = stream->grpc_state;
    struct http2_field fields[FIXED_FIELDS];
    memcpy(fields, call->client->fields, sizeof fields);
    fields[PATH].value = call->path;
    if (call->method != NULL) {
        fields[METHOD].value = bytes_of_string(call->method);
        fields[PATH].constant = false;
        fields[CONTENT_TYPE].value = bytes_of_string("application/json");
    }
    http2_append_fields(stream->http2, fields, FIXED_FIELDS, out);
    http2_append_fields(stream->http2, call->constants, call->constant_count, out);
    buffer_append(out, call->fields.data, call->fields.size);
}

struct http2_client_call *http2_client_open(struct http2_client *client, struct bytes path, time_ns timeout,
                                            const struct http2_field *metadata, size_t metadata_count, void *user)
{
    CHECK(!http2_client_is_draining(client));
    struct http2_client_call *call = http2_memory_alloc(&client->http2->memory, sizeof *call);
    *call = (struct http2_client_call){.client = client, .path = path, .status = -1};
    call->stream = http2_stream_new(client->http2, 0);
    call->stream->grpc_state = call;
    call->stream->user = user;
    call->stream->begun = true;
    http2_stream_schedule(call->stream);
    if (timeout != TIME_NS_NEVER) {
        struct buffer text = {0};
        grpc_timeout_write(timeout, &text);
        hpack_append_literal(bytes_of_string("grpc-timeout"), buffer_bytes(&text), &call->fields);
        buffer_free(&text);
    }
    for (size_t i = 0; i < metadata_count; i++) {
        if (metadata[i].constant && call->constant_count < CONSTANTS_MAX) {
            call->constants[call->constant_count++] = metadata[i];
        } else {
            hpack_append_literal(metadata[i].name, metadata[i].value, &call->fields);
        }
    }
    return call;
}

struct http2_client_call *http2_client_ask(struct http2_client *client, const char *method, struct bytes path,
                                           struct bytes authorization, struct bytes body, void *user)
{
    struct http2_field field = {bytes_of_string("authorization"), authorization, false};
    struct http2_client_call *call =
        http2_client_open(client, path, TIME_NS_NEVER, &field, authorization.size > 0, user);
    call->method = method;
    if (body.size > 0) http2_send(call->stream, body);
    http2_client_end(call);
    return call;
}

struct buffer *http2_client_send_buffer(struct http2_client_call *call)
{
    return grpc_message_begin(call->stream);
}

void http2_client_send_commit(struct http2_client_call *call)
{
    grpc_message_end(call->stream);
}

void http2_client_send(struct http2_client_call *call, struct bytes message)
{
    grpc_send(call->stream, message);
}

void http2_client_end(struct http2_client_call *call)
{
    http2_finish(call->stream, NULL, 0);
}

void http2_client_cancel(struct http2_client_call *call)
{
    fail(call, GRPC_CANCELLED, "cancelled");
}

void *http2_client_call_user(const struct http2_client_call *call)
{
    return call->stream->user;
}

/* ---- the connection ---- */

struct http2_client *http2_client_new(const char *authority, bool secured, size_t message_bytes_max,
                                      const struct http2_client_handler *handler, void *user)
{
    static const struct http2_side side = {.take_fields = take_fields, .append_request = append_request};
    static const struct http2_handler from_http2 = {
        .data = http2_client_on_data, .end = http2_client_on_end, .closed = http2_client_on_closed};
    struct http2_client *client = mem_alloc_zero(sizeof *client);
    client->handler = handler;
    client->user = user;
    client->authority = mem_copy_string(authority);
    const char *const fields[FIXED_FIELDS][2] = {
        [METHOD] = {":method", "POST"},
        [SCHEME] = {":scheme", secured ? "https" : "http"},
        [PATH] = {":path", ""},
        [AUTHORITY] = {":authority", client->authority},
        [CONTENT_TYPE] = {"content-type", "application/grpc"},
        [TE] = {"te", "trailers"},
        [USER_AGENT] = {"user-agent", version_user_agent()},
    };
    for (size_t i = 0; i < FIXED_FIELDS; i++) {
        client->fields[i] = (struct http2_field){bytes_of_string(fields[i][0]), bytes_of_string(fields[i][1]), true};
    }
    client->message_bytes_max = message_bytes_max;
    struct http2_limits limits = http2_limits_default();
    limits.stream_window_bytes = STREAM_WINDOW_BYTES;
    limits.connection_window_bytes = CONNECTION_WINDOW_BYTES;
    client->http2 = http2_connection_new(&side, &limits, &from_http2, client, 0);
    return client;
}

void http2_client_free(struct http2_client *client)
{
    if (client == NULL) return;
    http2_deliver_closed(client->http2);
    client->ending = true;
    http2_free(client->http2);
    mem_free(client->authority);
    mem_free(client);
}

void http2_client_feed(struct http2_client *client, struct bytes bytes)
{
    http2_feed(client->http2, bytes, UINT64_MAX, 0);
}

bool http2_client_out(struct http2_client *client, struct buffer *out, size_t bytes_max)
{
    return http2_out(client->http2, out, bytes_max, 0);
}

bool http2_client_is_draining(const struct http2_client *client)
{
    return client->http2->aborted || client->http2->goaway_received;
}

bool http2_client_done(const struct http2_client *client)
{
    return client->http2->aborted || http2_done(client->http2);
}

uint32_t http2_client_call_count(const struct http2_client *client)
{
    return http2_stream_count(client->http2);
}

void http2_client_ping(struct http2_client *client)
{
    http2_ping(client->http2);
}

struct http2 *http2_client_http2(struct http2_client *client)
{
    return client->http2;
}
