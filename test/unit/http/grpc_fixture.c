#include "grpc_fixture.h"

#include <stdlib.h>

#include "../unit.h"
#include "base/mem.h"

enum reaction { ECHO, UNARY, FAIL, SILENT, HOLD, STREAM, PLAIN };

static const struct {
    const char *path;
    enum reaction reaction;
} reactions[] = {{"/t/Echo", ECHO},     {"/t/Unary", UNARY}, {"/t/Fail", FAIL},
                 {"/t/Silent", SILENT}, {"/t/Hold", HOLD},   {"/t/Stream", STREAM}};

static void on_call(void *user, struct http2_stream *call, const struct grpc_request *request)
{
    struct grpc_fixture *fixture = user;
    enum reaction reaction = SILENT;
    for (size_t i = 0; i < ARRAY_COUNT(reactions); i++) {
        if (bytes_equal(request->path, bytes_of_string(reactions[i].path))) reaction = reactions[i].reaction;
    }
    http2_stream_set_user(call, (void *)(uintptr_t)reaction);
    if (!fixture->quiet) {
        buffer_append_format(&fixture->events, "call %d %.*s", call->id, (int)request->path.size,
                             (const char *)request->path.data);
        if (request->timeout != TIME_NS_NEVER)
            buffer_append_format(&fixture->events, " timeout=%lld", (long long)request->timeout);
        if (request->has_leader) buffer_append_string(&fixture->events, " hasleader");
        if (request->token.data != NULL) {
            buffer_append_format(&fixture->events, " token=%.*s", (int)request->token.size,
                                 (const char *)request->token.data);
        }
        buffer_append_byte(&fixture->events, '\n');
    }
    if (reaction == FAIL)
        grpc_finish(call, GRPC_NOT_FOUND,
                    bytes_of_string("no: 100% \xc3\xbc"
                                    "ber"));
    if (reaction == HOLD) grpc_pause(call);
    if (reaction == STREAM) grpc_begin(call);
}

static void on_message(void *user, struct http2_stream *call, struct bytes message)
{
    struct grpc_fixture *fixture = user;
    enum reaction reaction = (enum reaction)(uintptr_t)http2_stream_user(call);
    if (!fixture->quiet) {
        buffer_append_format(&fixture->events, "message %d %zu", call->id, message.size);
        if (message.size > 0 && message.size <= 20) {
            buffer_append_format(&fixture->events, " %.*s", (int)message.size, (const char *)message.data);
        }
        buffer_append_byte(&fixture->events, '\n');
    }
    if (reaction == ECHO || reaction == UNARY) grpc_send(call, message);
    if (reaction == UNARY) grpc_finish(call, GRPC_OK, (struct bytes){0});
}

static void on_half_closed(void *user, struct http2_stream *call)
{
    struct grpc_fixture *fixture = user;
    if (!fixture->quiet) buffer_append_format(&fixture->events, "half_closed %d\n", call->id);
    if ((enum reaction)(uintptr_t)http2_stream_user(call) == ECHO) grpc_finish(call, GRPC_OK, (struct bytes){0});
}

static void on_drained(void *user, struct http2_stream *call)
{
    struct grpc_fixture *fixture = user;
    if ((enum reaction)(uintptr_t)http2_stream_user(call) == PLAIN) {
        buffer_append_format(&fixture->events, "http_drained %d\n", call->id);
        return;
    }
    fixture->drained_count++;
    if (!fixture->quiet) {
        buffer_append_format(&fixture->events, "drained %d %zu\n", call->id, http2_stream_waiting_bytes(call));
    }
    if (fixture->refill == 0) return;
    uint8_t *message = mem_alloc_zero(fixture->refill);
    grpc_send(call, bytes_of(message, fixture->refill));
    mem_free(message);
    http2_stream_set_low_water_mark(call, 0);
}

static void on_closed(void *user, struct http2_stream *call, uint32_t error)
{
    struct grpc_fixture *fixture = user;
    bool plain = (enum reaction)(uintptr_t)http2_stream_user(call) == PLAIN;
    if (fixture->quiet && !plain) return;
    buffer_append_format(&fixture->events, "%sclosed %d %u\n", plain ? "http_" : "", call->id, error);
}

static void on_http_request(void *user, struct http2_stream *stream, const struct http1_request *request)
{
    struct grpc_fixture *fixture = user;
    http2_stream_set_user(stream, (void *)(uintptr_t)PLAIN);
    buffer_append_format(&fixture->events, "http %d method=%d %.*s query=%.*s body=%zu", stream->id, request->method,
                         (int)request->path.size, (const char *)request->path.data, (int)request->query.size,
                         (const char *)request->query.data, request->body.size);
    for (size_t i = 0; i < request->header_count; i++) {
        const struct http1_header *header = &request->headers[i];
        buffer_append_format(&fixture->events, " %.*s=%.*s", (int)header->name.size, (const char *)header->name.data,
                             (int)header->value.size, (const char *)header->value.data);
    }
    buffer_append_byte(&fixture->events, '\n');
    if (bytes_equal(request->path, bytes_of_string("/wait"))) return;
    struct buffer body = {0};
    buffer_append_format(&body, "body=%zu", request->body.size);
    struct http_response response = {
        .status = 200, .content_type = "text/plain", .body_bytes = body.size, .closes = true, .allow = "GET"};
    http2_respond(stream, &response, request->method == HTTP1_HEAD ? bytes_of(NULL, 0) : buffer_bytes(&body));
    buffer_free(&body);
}

static const struct grpc_handler owner = {
    .call = on_call,
    .message = on_message,
    .half_closed = on_half_closed,
    .drained = on_drained,
    .closed = on_closed,
    .http_request = on_http_request,
};

void grpc_fixture_init(struct grpc_fixture *fixture, const struct http2_limits *limits)
{
    *fixture = (struct grpc_fixture){.now = 1000 * TIME_NS_PER_S, .out_max = SIZE_MAX};
    struct http2_limits usual = http2_limits_default();
    fixture->grpc = grpc_new(limits != NULL ? limits : &usual, &owner, fixture, fixture->now);
    frame_reader_begin(&fixture->reader);
}

void exchange_prefaces(struct grpc_fixture *fixture)
{
    frame_append_preface(&fixture->in);
    frame_append(&fixture->in, FRAME_SETTINGS, FLAG_ACK, 0, (struct bytes){0});
    run_server(fixture);
    clear_records(fixture);
}

void grpc_fixture_free(struct grpc_fixture *fixture)
{
    http2_free(fixture->grpc);
    frame_reader_end(&fixture->reader);
    buffer_free(&fixture->in);
    buffer_free(&fixture->events);
    buffer_free(&fixture->sent);
}

void feed_server(struct grpc_fixture *fixture)
{
    size_t piece = fixture->piece > 0 ? fixture->piece : fixture->in.size;
    for (size_t at = 0; at < fixture->in.size; at += piece) {
        size_t size = fixture->in.size - at < piece ? fixture->in.size - at : piece;
        /* Uses separate memory, so that the sanitizer notices a view that is kept too long. */
        uint8_t *copy = mem_alloc(size);
        memcpy(copy, fixture->in.data + at, size);
        http2_feed(fixture->grpc, bytes_of(copy, size), UINT64_MAX, fixture->now);
        mem_free(copy);
    }
    buffer_clear(&fixture->in);
}

void run_server(struct grpc_fixture *fixture)
{
    feed_server(fixture);
    struct buffer out = {0};
    bool more;
    do {
        buffer_clear(&out);
        more = http2_out(fixture->grpc, &out, fixture->out_max, fixture->now);
        fixture->out_bytes += out.size;
        frame_reader_describe(&fixture->reader, buffer_bytes(&out), &fixture->sent);
    } while (more && out.size > 0);
    buffer_free(&out);
}

static void expect(struct buffer *found, const char *expected)
{
    if (!bytes_equal(buffer_bytes(found), bytes_of_string(expected))) {
        fail_msg("found:\n%.*s\nbut expected:\n%s", (int)found->size, (const char *)found->data, expected);
    }
    buffer_clear(found);
}

void expect_events(struct grpc_fixture *fixture, const char *expected)
{
    expect(&fixture->events, expected);
}

void expect_sent(struct grpc_fixture *fixture, const char *expected)
{
    expect(&fixture->sent, expected);
}

bool was_sent(const struct grpc_fixture *fixture, const char *beginning)
{
    size_t length = strlen(beginning);
    for (size_t at = 0; at < fixture->sent.size;) {
        const uint8_t *line = fixture->sent.data + at, *end = memchr(line, '\n', fixture->sent.size - at);
        if ((size_t)(end - line) >= length && memcmp(line, beginning, length) == 0) return true;
        at += (size_t)(end - line) + 1;
    }
    return false;
}

void clear_records(struct grpc_fixture *fixture)
{
    buffer_clear(&fixture->events);
    buffer_clear(&fixture->sent);
}
