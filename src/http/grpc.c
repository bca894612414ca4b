#include "http/grpc.h"

#include "base/check.h"
#include "base/mem.h"
#include "base/utf8.h"
#include "base/work.h"
#include "http/gzip.h"
#include "http/http1.h"
#include "http/http2_internal.h"

/* ---- message framing ---- */

void grpc_frame_free(struct grpc_frame *frame)
{
    buffer_free(&frame->partial);
    frame->delivered = false;
}

void grpc_frame_prefix(uint8_t prefix[GRPC_PREFIX_BYTES], uint32_t length)
{
    prefix[0] = 0;
    put_u32(prefix + 1, __builtin_bswap32(length));
}

/* Returns the size of the first message in `bytes`, prefix included, or GRPC_PREFIX_BYTES if the prefix is partial. */
static size_t framed_bytes(struct bytes bytes)
{
    return GRPC_PREFIX_BYTES +
           (bytes.size < GRPC_PREFIX_BYTES ? 0 : (size_t)__builtin_bswap32(get_u32(bytes.data + 1)));
}

enum grpc_frame_result grpc_frame_next(struct grpc_frame *frame, struct bytes *input, size_t message_bytes_max,
                                       struct bytes *message)
{
    if (frame->delivered) grpc_frame_free(frame);
    for (;;) {
        bool is_buffered = frame->partial.size > 0;
        struct bytes known = is_buffered ? buffer_bytes(&frame->partial) : *input;
        size_t size = framed_bytes(known);
        if (known.size >= GRPC_PREFIX_BYTES) {
            frame->flag = known.data[0];
            frame->length = (uint32_t)(size - GRPC_PREFIX_BYTES);
            if (frame->flag > 1) return GRPC_FRAME_MALFORMED;
            if (frame->length > message_bytes_max) return GRPC_FRAME_TOO_LARGE;
        }
        if (known.size >= size) {
            *message = bytes_of(known.data + GRPC_PREFIX_BYTES, frame->length);
            if (!is_buffered) *input = http_skip(*input, size);
            frame->delivered = is_buffered;
            return frame->flag == 1 ? GRPC_FRAME_COMPRESSED : GRPC_FRAME_MESSAGE;
        }

        size_t count = size - frame->partial.size < input->size ? size - frame->partial.size : input->size;
        if (count == 0) return GRPC_FRAME_MORE;
        buffer_append(&frame->partial, input->data, count);
        *input = http_skip(*input, count);
    }
}

size_t grpc_frame_missing_bytes(const struct grpc_frame *frame)
{
    return frame->partial.size == 0 ? 0 : framed_bytes(buffer_bytes(&frame->partial)) - frame->partial.size;
}

/* ---- the grpc-timeout and grpc-message headers ---- */

static const struct {
    uint8_t letter;
    time_ns unit;
} timeout_units[] = {
    {'n', 1},
    {'u', 1000},
    {'m', TIME_NS_PER_MS},
    {'S', TIME_NS_PER_S},
    {'M', 60 * TIME_NS_PER_S},
    {'H', 3600 * TIME_NS_PER_S},
};

#define TIMEOUT_NUMBER_MAX 99999999 /* at most 8 digits */

bool grpc_timeout_parse(struct bytes text, time_ns *out)
{
    uint64_t number;
    if (text.size < 2 || text.size > 9 || !http_length_of(bytes_of(text.data, text.size - 1), &number)) return false;
    for (size_t i = 0; i < ARRAY_COUNT(timeout_units); i++) {
        if (timeout_units[i].letter != text.data[text.size - 1]) continue;
        if (__builtin_mul_overflow(number, timeout_units[i].unit, out)) *out = TIME_NS_NEVER;
        return true;
    }
    return false;
}

void grpc_timeout_write(time_ns timeout, struct buffer *out)
{
    if (timeout < 0) timeout = 0;
    /* The first unit in which the timeout fits is the most precise. The number is rounded up, since a late deadline is
       better than an early one. */
    size_t i = 0;
    while (i + 1 < ARRAY_COUNT(timeout_units) && timeout / timeout_units[i].unit >= TIMEOUT_NUMBER_MAX) i++;
    time_ns number = timeout / timeout_units[i].unit + (timeout % timeout_units[i].unit != 0);
    buffer_append_decimal(out, (uint64_t)(number < TIMEOUT_NUMBER_MAX ? number : TIMEOUT_NUMBER_MAX));
    buffer_append_byte(out, timeout_units[i].letter);
}

void grpc_text_encode(struct bytes text, struct buffer *out)
{
    while (text.size > 0) {
        size_t size = utf8_character_bytes(text);
        if (size == 1 && text.data[0] >= ' ' && text.data[0] <= '~' && text.data[0] != '%') {
            buffer_append_byte(out, text.data[0]);
        } else if (size == 0) {
            buffer_append_string(out, "%EF%BF%BD");
            size = 1;
        } else {
            for (size_t i = 0; i < size; i++) buffer_append_format(out, "%%%02X", text.data[i]);
        }
        text = http_skip(text, size);
    }
}

/* ---- the state of a call ---- */

/* Stored in http2_stream.grpc_state for a gRPC call, or for a non-gRPC request whose body is still arriving. */
struct grpc_call {
    struct http2_stream *stream;

    struct grpc_frame frame;
    struct buffer paused; /* data received while the call was paused */
    bool delivering;      /* deliver_grpc_messages is running; grpc_resume must not reenter it */
    bool half_closed_due; /* the client half-closed while the call was paused */
    bool is_gzip;         /* grpc-encoding allows compressed messages */
    bool is_announced;    /* the handler knows the stream, so it must be told when it closes */
    enum error rejection; /* see grpc_rejection */
    struct http2_field trailers[HTTP2_TRAILERS_MAX];
    struct buffer status_text; /* value of the grpc-message trailer */

    bool plain;
    struct http1_request *head; /* a non-gRPC request's method, path and headers */
    size_t head_bytes;
    struct buffer body;
    bool discards_body;
};

static struct grpc_call *grpc_call_new(struct http2_stream *stream)
{
    struct grpc_call *call = http2_alloc(stream->http2, sizeof *call);
    *call = (struct grpc_call){.stream = stream};
    stream->grpc_state = call;
    return call;
}

/* Discards the incomplete request. */
static void free_call_buffers(struct grpc_call *call)
{
    grpc_frame_free(&call->frame);
    buffer_free(&call->paused);
    buffer_free(&call->body);
    mem_free(call->head);
    call->head = NULL;
    call->head_bytes = 0;
    http2_stream_set_buffered(call->stream, 0);
}

static void grpc_call_free(struct grpc_call *call)
{
    buffer_free(&call->status_text);
    free_call_buffers(call);
    http2_release(call->stream->http2, call);
}

/* ---- responses ---- */

static const struct http2_field content_type_field = {
    {(const uint8_t *)"content-type", 12}, {(const uint8_t *)"application/grpc", 16}, .constant = true};
static const char status_numbers[][3] = {"0", "1",  "2",  "3",  "4",  "5",  "6",  "7", "8",
                                         "9", "10", "11", "12", "13", "14", "15", "16"};

/* Ends the stream with a gRPC status: in trailers if headers were sent, else in a trailers-only response with
   `http_status`. */
static void finish_with_status(struct http2_stream *stream, int http_status, enum grpc_status status, struct bytes text)
{
    CHECK((size_t)status < ARRAY_COUNT(status_numbers));
    if (http2_stream_finished(stream)) return;
    struct grpc_call *call = stream->grpc_state;
    size_t count = 0;
    call->trailers[count++] =
        (struct http2_field){bytes_of_string("grpc-status"), bytes_of_string(status_numbers[status]), true};
    if (text.size > GRPC_TEXT_BYTES_MAX) text.size = GRPC_TEXT_BYTES_MAX;
    if (text.size > 0) {
        grpc_text_encode(text, &call->status_text);
        work_add_key_visits(call->status_text.size); /* charge for the text, which may quote a large header */
        call->trailers[count++] =
            (struct http2_field){bytes_of_string("grpc-message"), buffer_bytes(&call->status_text), false};
    }

    if (http2_stream_begun(stream)) {
        http2_finish(stream, call->trailers, count);
    } else {
        struct http2_field headers[] = {content_type_field, call->trailers[0], call->trailers[1]};
        http2_respond_headers(stream, http_status, headers, count + 1);
    }
}

void grpc_begin(struct http2_stream *stream)
{
    if (!stream->begun) http2_begin(stream, 200, &content_type_field, 1);
}

struct buffer *grpc_message_begin(struct http2_stream *stream)
{
    static const uint8_t prefix[GRPC_PREFIX_BYTES];
    grpc_begin(stream);
    struct buffer *buffer = http2_send_buffer(stream);
    if (stream->message_left == 0) buffer_append(buffer, prefix, sizeof prefix);
    return buffer;
}

bool grpc_message_end(struct http2_stream *stream)
{
    struct buffer *buffer = &stream->out;
    size_t size = buffer->size - stream->out_committed;
    if (stream->message_left > 0) {
        CHECK(size <= stream->message_left);
        stream->message_left -= (uint32_t)size;
    } else {
        CHECK(size - GRPC_PREFIX_BYTES <= UINT32_MAX);
        grpc_frame_prefix(buffer->data + stream->out_committed, (uint32_t)(size - GRPC_PREFIX_BYTES));
    }
    http2_send_commit(stream);
    return stream->message_left == 0;
}

void grpc_begin_large_message(struct http2_stream *stream, uint32_t size)
{
    CHECK(stream->message_left == 0);
    struct buffer *buffer = grpc_message_begin(stream);
    grpc_frame_prefix(buffer->data + stream->out_committed, size);
    http2_send_commit(stream);
    stream->message_left = size;
}

void grpc_send(struct http2_stream *stream, struct bytes message)
{
    if (stream->finished) return;
    struct buffer *buffer = grpc_message_begin(stream);
    if (message.size > 0) buffer_append(buffer, message.data, message.size);
    grpc_message_end(stream);
}

void grpc_finish(struct http2_stream *stream, enum grpc_status status, struct bytes text)
{
    finish_with_status(stream, 200, status, text);
}

/* ---- messages of a call ---- */

enum error grpc_rejection(const struct http2_stream *stream)
{
    const struct grpc_call *call = stream->grpc_state;
    return call != NULL ? call->rejection : ERR_OK;
}

/* Ends a call whose input can't be parsed any further. If the call lingers, its response has already ended. */
static void fail_unparsable_call(struct grpc_call *call, enum grpc_status status, struct bytes text)
{
    if (http2_stream_finished(call->stream)) {
        http2_stream_stop_lingering(call->stream);
    } else {
        grpc_finish(call->stream, status, text);
    }
}

/* `error` is ERR_TOO_LARGE or ERR_BAD_REQUEST. Frees `text`. */
static void reject_grpc_message(struct grpc_call *call, enum error error, char *text)
{
    call->rejection = error;
    fail_unparsable_call(call, error == ERR_TOO_LARGE ? GRPC_RESOURCE_EXHAUSTED : GRPC_INTERNAL, bytes_of_string(text));
    mem_free(text);
}

static void reject_grpc_frame(struct grpc_call *call, enum grpc_frame_result result)
{
    if (result == GRPC_FRAME_TOO_LARGE) {
        reject_grpc_message(call, ERR_TOO_LARGE,
                            mem_format("grpc: received message larger than max (%u vs. %zu)", call->frame.length,
                                       call->stream->http2->limits.message_bytes_max));
    } else if (result == GRPC_FRAME_COMPRESSED) {
        reject_grpc_message(call, ERR_BAD_REQUEST,
                            mem_copy_string("grpc: compressed flag set with identity or empty encoding"));
    } else {
        reject_grpc_message(call, ERR_BAD_REQUEST,
                            mem_format("grpc: received unexpected payload format %u", call->frame.flag));
    }
}

static void deliver_gzip_message(struct grpc_call *call, struct bytes compressed)
{
    const struct http2 *http2 = call->stream->http2;
    const struct grpc_handler *handler = http2->grpc_handler;
    size_t size = gzip_declared_bytes(compressed);
    if (size > http2->limits.message_bytes_max) {
        reject_grpc_message(call, ERR_TOO_LARGE,
                            mem_format("grpc: received message after decompression larger than max (%zu vs. %zu)", size,
                                       http2->limits.message_bytes_max));
        return;
    }
    if (handler->compressed_message != NULL && !handler->compressed_message(http2->user, call->stream, size)) return;

    struct buffer message = {0};
    if (gzip_decompress(compressed, &message)) {
        handler->message(http2->user, call->stream, buffer_bytes(&message));
    } else {
        reject_grpc_message(call, ERR_BAD_REQUEST, mem_copy_string("grpc: failed to decompress the received message"));
    }
    buffer_free(&message);
}

static void expect_rest_of_message(struct grpc_call *call, size_t missing_bytes)
{
    const struct http2 *http2 = call->stream->http2;
    if (!http2_stream_expect(call->stream, missing_bytes)) return;
    if (http2->grpc_handler->large_message == NULL) {
        http2_stream_grant(call->stream, NULL);
    } else {
        http2->grpc_handler->large_message(http2->user, call->stream, call->frame.partial.size + missing_bytes);
    }
}

/* Delivers the messages in `bytes` until the call is paused or over, and buffers the rest. */
static void deliver_grpc_messages(struct grpc_call *call, struct bytes bytes)
{
    const struct http2 *http2 = call->stream->http2;
    struct http2_stream *stream = call->stream;
    call->delivering = true;
    while (!stream->paused && http2_stream_receives(stream)) {
        struct bytes message;
        enum grpc_frame_result result =
            grpc_frame_next(&call->frame, &bytes, http2->limits.message_bytes_max, &message);
        bool is_gzip = result == GRPC_FRAME_COMPRESSED && call->is_gzip;
        if (result != GRPC_FRAME_MESSAGE && !is_gzip) {
            if (result != GRPC_FRAME_MORE) reject_grpc_frame(call, result);
            break;
        }
        if (stream->grant_state != GRANT_NONE) http2_stream_expect(stream, 0);
        http2_stream_consume(stream, GRPC_PREFIX_BYTES + message.size);
        work_add(WORK_HTTP2_FRAME); /* one frame can have thousands of empty messages */
        if (is_gzip) {
            deliver_gzip_message(call, message);
        } else {
            http2->grpc_handler->message(http2->user, stream, message);
        }
    }
    call->delivering = false;

    if (call->frame.delivered) grpc_frame_free(&call->frame);
    if (bytes.size > 0 && http2_stream_receives(stream)) buffer_append(&call->paused, bytes.data, bytes.size);
    http2_stream_set_buffered(stream, call->frame.partial.size + call->paused.size);
    size_t missing_bytes = grpc_frame_missing_bytes(&call->frame);
    if (!http2_stream_receives(stream)) {
        free_call_buffers(call);
    } else if (missing_bytes > 0 && !stream->finished && !stream->paused && stream->grant_state == GRANT_NONE) {
        expect_rest_of_message(call, missing_bytes);
    }
}

static void half_close(struct grpc_call *call)
{
    if (call->frame.partial.size > 0) fail_unparsable_call(call, GRPC_INTERNAL, bytes_of_string("unexpected EOF"));
    if (!call->stream->finished)
        call->stream->http2->grpc_handler->half_closed(call->stream->http2->user, call->stream);
}

void grpc_pause(struct http2_stream *stream)
{
    stream->paused = true;
}

void grpc_resume(struct http2_stream *stream)
{
    struct grpc_call *call = stream->grpc_state;
    if (!stream->paused) return;
    stream->paused = false;
    stream->received_at = stream->http2->now;
    if (call->delivering || !http2_stream_receives(stream)) return;
    struct buffer paused = call->paused;
    call->paused = (struct buffer){0};
    if (paused.size > 0) deliver_grpc_messages(call, buffer_bytes(&paused));
    buffer_free(&paused);
    if (call->half_closed_due && !stream->paused) {
        call->half_closed_due = false;
        half_close(call);
    }
}

/* ---- plain requests ---- */

static struct http1_request plain_request(const struct http2_request *request)
{
    struct http1_request plain = {.method = http_method_of(request->method),
                                  .query = request->path,
                                  .headers = request->headers,
                                  .header_count = request->header_count,
                                  .keep_alive = true};
    plain.path = http_split(&plain.query, '?');
    return plain;
}

/* Passes a complete plain request to the handler, which owns the stream from then on. */
static void dispatch_plain_request(struct grpc_call *call)
{
    const struct http2 *http2 = call->stream->http2;
    call->head->body = buffer_bytes(&call->body);
    call->stream->grpc_state = NULL;
    http2->grpc_handler->http_request(http2->user, call->stream, call->head);
    grpc_call_free(call);
}

static void reject_plain(struct grpc_call *call, enum error error)
{
    http2_report_rejected(call->stream->http2, error);
    struct bytes text = bytes_of_string(error_text(error));
    struct http_response response = {
        .status = error_http_status(error), .content_type = "text/plain; charset=utf-8", .body_bytes = text.size};
    http2_respond(call->stream, &response, text);
    free_call_buffers(call);
}

static void expect_rest_of_body(struct grpc_call *call, size_t missing_bytes)
{
    const struct http2 *http2 = call->stream->http2;
    if (!http2_stream_expect(call->stream, missing_bytes)) return;
    if (http2->grpc_handler->large_http_head == NULL) {
        http2_stream_grant(call->stream, NULL);
        return;
    }

    struct http1_request head = *call->head;
    head.pending_body_bytes = call->body.size + missing_bytes;
    call->is_announced = true;
    http2->grpc_handler->large_http_head(http2->user, call->stream, &head);
}

void grpc_discard_body(struct http2_stream *stream)
{
    struct grpc_call *call = stream->grpc_state;
    CHECK(call->plain);
    if (stream->finished) return;
    call->discards_body = true;
    buffer_free(&call->body);
    http2_stream_set_buffered(stream, call->head_bytes);

    http2_stream_expect(stream, 0);
    http2_stream_consume(stream, stream->unconsumed_bytes);
}

static void plain_data(struct grpc_call *call, struct bytes data)
{
    struct http2_stream *stream = call->stream;
    const struct http2_limits *limits = &stream->http2->limits;
    if (call->discards_body) {
        http2_stream_consume(stream, data.size);
        return;
    }
    if (data.size > limits->http_body_bytes_max - call->body.size) {
        reject_plain(call, ERR_TOO_LARGE);
        return;
    }
    buffer_append(&call->body, data.data, data.size);
    http2_stream_set_buffered(stream, call->head_bytes + call->body.size);

    /* Once a body of unknown length has filled the window, it asks for the largest size. With grants for smaller steps,
       many bodies would grow side by side, and none would be complete. */
    bool has_length = stream->body_left != HTTP2_LENGTH_UNKNOWN;
    if (!has_length && stream->grant_state == GRANT_NONE && call->body.size >= limits->stream_window_bytes)
        expect_rest_of_body(call, limits->http_body_bytes_max - call->body.size + 1);
}

/* ---- callbacks of the HTTP/2 connection ---- */

#define GRPC_CONTENT_TYPE "application/grpc"

/* The headers that gRPC interprets. */
struct call_headers {
    struct bytes content_type, timeout, encoding, token, authorization;
    bool has_leader;
};

static void read_grpc_headers(const struct http2_request *request, struct call_headers *out)
{
    for (uint32_t i = 0; i < request->header_count; i++) {
        struct bytes name = request->headers[i].name, value = request->headers[i].value;
        if (BYTES_ARE(name, "content-type")) out->content_type = value;
        if (BYTES_ARE(name, "grpc-timeout")) out->timeout = value;
        if (BYTES_ARE(name, "grpc-encoding")) out->encoding = value;
        if (BYTES_ARE(name, "token")) out->token = value;
        if (BYTES_ARE(name, "authorization")) out->authorization = value;
        if (BYTES_ARE(name, "hasleader")) out->has_leader = BYTES_ARE(value, "true");
    }
}

/* Rejects a request before the handler sees it. The error text is `before`, then `quoted` in quotes, then `after`. */
static void reject_grpc_call(struct grpc_call *call, int http_status, enum grpc_status status, const char *before,
                             struct bytes quoted, const char *after)
{
    http2_report_rejected(call->stream->http2, ERR_BAD_REQUEST);
    struct buffer text = {0};
    buffer_append_format(&text, "%s\"%.*s\"%s", before, (int)quoted.size, (const char *)quoted.data, after);
    finish_with_status(call->stream, http_status, status, buffer_bytes(&text));
    buffer_free(&text);
}

static void grpc_call_setup(struct grpc_call *call, const struct http2_request *http,
                            const struct call_headers *headers)
{
    const struct http2 *http2 = call->stream->http2;
    struct bytes type = headers->content_type;
    size_t prefix = sizeof GRPC_CONTENT_TYPE - 1;
    if (type.size > prefix && type.data[prefix] != '+' && type.data[prefix] != ';') {
        reject_grpc_call(call, 415, GRPC_INVALID_ARGUMENT, "invalid gRPC request content-type ", type, "");
        return;
    }
    time_ns timeout = TIME_NS_NEVER;
    if (headers->timeout.data != NULL && !grpc_timeout_parse(headers->timeout, &timeout)) {
        reject_grpc_call(call, 400, GRPC_INTERNAL, "malformed grpc-timeout: ", headers->timeout, "");
        return;
    }
    if (!BYTES_ARE(http->method, "POST")) {
        reject_grpc_call(call, 405, GRPC_INTERNAL, "Received a HEADERS frame with :method ", http->method,
                         " which should be POST");
        return;
    }
    call->is_gzip = BYTES_ARE(headers->encoding, "gzip");
    if (headers->encoding.size > 0 && !call->is_gzip && !BYTES_ARE(headers->encoding, "identity")) {
        reject_grpc_call(call, 200, GRPC_UNIMPLEMENTED, "grpc: Decompressor is not installed for grpc-encoding ",
                         headers->encoding, "");
        return;
    }
    struct grpc_request request = {
        .path = http->path,
        .token = headers->token.data != NULL ? headers->token : headers->authorization,
        .timeout = timeout,
        .has_leader = headers->has_leader,
        .http = http,
    };
    call->is_announced = true;
    http2->grpc_handler->call(http2->user, call->stream, &request);
}

static void grpc_on_request(void *user, struct http2_stream *stream, const struct http2_request *request)
{
    const struct http2 *http2 = stream->http2;
    struct call_headers headers = {0};
    read_grpc_headers(request, &headers);
    size_t prefix = sizeof GRPC_CONTENT_TYPE - 1;
    if (headers.content_type.size >= prefix && memcmp(headers.content_type.data, GRPC_CONTENT_TYPE, prefix) == 0) {
        grpc_call_setup(grpc_call_new(stream), request, &headers);
        return;
    }
    struct http1_request plain = plain_request(request);
    if (request->ended) {
        http2->grpc_handler->http_request(user, stream, &plain);
        return;
    }
    struct grpc_call *call = grpc_call_new(stream);
    uint64_t length = request->content_length != HTTP2_LENGTH_UNKNOWN ? request->content_length : 0;
    call->plain = true;
    if (length > http2->limits.http_body_bytes_max) {
        reject_plain(call, ERR_TOO_LARGE);
        return;
    }
    call->head = http1_request_copy(&plain);
    call->head_bytes = http1_request_bytes(&plain);
    http2_stream_set_buffered(stream, call->head_bytes);
    expect_rest_of_body(call, (size_t)length);
}

static void grpc_on_data(void *user, struct http2_stream *stream, struct bytes data)
{
    (void)user;
    struct grpc_call *call = stream->grpc_state;
    if (call == NULL || !http2_stream_receives(stream)) return;
    if (call->plain) {
        plain_data(call, data);
    } else {
        deliver_grpc_messages(call, data);
    }
}

static void grpc_on_end(void *user, struct http2_stream *stream)
{
    (void)user;
    struct grpc_call *call = stream->grpc_state;
    if (call == NULL || http2_stream_finished(stream)) return; /* NULL for a plain request without a body */
    if (call->plain) {
        dispatch_plain_request(call);
    } else if (stream->paused) {
        call->half_closed_due = true;
    } else {
        half_close(call);
    }
}

static void grpc_on_closed(void *user, struct http2_stream *stream, uint32_t error)
{
    struct grpc_call *call = stream->grpc_state;
    if (call == NULL || call->is_announced) stream->http2->grpc_handler->closed(user, stream, error);
    if (call != NULL) grpc_call_free(call);
}

struct http2 *grpc_new(const struct http2_limits *limits, const struct grpc_handler *handler, void *user, time_ns now)
{
    struct http2_handler from_http2 = {.request = grpc_on_request,
                                       .data = grpc_on_data,
                                       .end = grpc_on_end,
                                       .drained = handler->drained,
                                       .closed = grpc_on_closed,
                                       .rejected = handler->rejected};
    struct http2 *http2 = http2_server_new(limits, &from_http2, user, now);
    http2->grpc_handler = handler;
    return http2;
}

const char *grpc_status_name(enum grpc_status status)
{
    static const char *const names[] = {
        "OK",       "Canceled",       "Unknown",          "InvalidArgument",   "DeadlineExceeded",
        "NotFound", "AlreadyExists",  "PermissionDenied", "ResourceExhausted", "FailedPrecondition",
        "Aborted",  "OutOfRange",     "Unimplemented",    "Internal",          "Unavailable",
        "DataLoss", "Unauthenticated"};
    return names[status];
}
