/*
 * Compares our checks of requests (RFC 9113 §8) with nghttp2's own, which our server turns off. Two servers get the
 * same random connections. Both must see the same requests, bodies and ends, and end the connection at the same frame
 * or not at all.
 *
 * Clients mostly behave correctly, and sometimes send invalid frames. The test omits cases that servers may decide
 * differently (RFC 9113 §5.1): frames on a stream that its client has ended, and more streams than are allowed.
 */
#include "http/http2.h"

#include <stdio.h>

#include "../unit.h"
#include "base/check.h"
#include "base/random.h"
#include "base/types.h"
#include "grpc_fixture.h"

#define CONNECTIONS 3000
#define STEPS_MAX 40
#define OPEN_MAX 8

/* ---- the events that both servers record ---- */

struct recorder {
    struct buffer trace;
    bool rejected;        /* our server found a request malformed */
    struct buffer fields; /* fields of the block that nghttp2 is receiving */
    struct bytes method, path, host;
    size_t body_bytes[2 * STEPS_MAX]; /* indexed by half the stream ID */
};

static void record_request(struct recorder *recorder, int32_t number, struct bytes method, struct bytes path)
{
    buffer_append_format(&recorder->trace, "request %d %.*s %.*s\n", number, (int)method.size,
                         (const char *)method.data, (int)path.size, (const char *)path.data);
}

static size_t *body_of(struct recorder *recorder, int32_t number)
{
    return &recorder->body_bytes[number / 2];
}

/* Records a body's size only at its end, because a server may or may not report bytes beyond content-length before it
   rejects the request. */
static void record_end(struct recorder *recorder, int32_t number)
{
    buffer_append_format(&recorder->trace, "end %d after %zu\n", number, *body_of(recorder, number));
    *body_of(recorder, number) = 0;
}

static void record_field(struct buffer *out, struct bytes name, struct bytes value)
{
    buffer_append_format(out, "  %.*s: %.*s\n", (int)name.size, (const char *)name.data, (int)value.size,
                         (const char *)value.data);
}

/* ---- this project's server ---- */

static void on_request(void *user, struct http2_stream *stream, const struct http2_request *request)
{
    struct recorder *recorder = user;
    record_request(recorder, stream->id, request->method, request->path);
    for (uint32_t i = 0; i < request->header_count; i++) {
        record_field(&recorder->trace, request->headers[i].name, request->headers[i].value);
    }
}

static void on_data(void *user, struct http2_stream *stream, struct bytes data)
{
    struct recorder *recorder = user;
    *body_of(recorder, stream->id) += data.size;
    http2_stream_consume(stream, data.size);
}

static void on_end(void *user, struct http2_stream *stream)
{
    struct recorder *recorder = user;
    record_end(recorder, stream->id);
}

static void on_drained(void *user, struct http2_stream *stream)
{
    (void)user, (void)stream;
}

static void on_closed(void *user, struct http2_stream *stream, uint32_t error)
{
    struct recorder *recorder = user;
    recorder->rejected |= error == NGHTTP2_PROTOCOL_ERROR;
    buffer_append_format(&recorder->trace, "closed %d\n", stream->id);
}

static void on_rejected(void *user, enum error error)
{
    (void)error;
    ((struct recorder *)user)->rejected = true;
}

static const struct http2_handler handler = {.request = on_request,
                                             .data = on_data,
                                             .end = on_end,
                                             .drained = on_drained,
                                             .closed = on_closed,
                                             .rejected = on_rejected};

/* ---- nghttp2's server ---- */

static int their_begin(nghttp2_session *session, const nghttp2_frame *frame, void *user)
{
    (void)session, (void)frame;
    struct recorder *recorder = user;
    buffer_clear(&recorder->fields);
    recorder->method = recorder->path = recorder->host = (struct bytes){0};
    return 0;
}

/* Copies a text from nghttp2's table or buffers, so that it stays valid while its request is compared. */
static struct bytes keep(struct bytes text)
{
    static uint8_t storage[1 << 16];
    static size_t at;
    if (at + text.size > sizeof storage) at = 0;
    memcpy(storage + at, text.data, text.size);
    at += text.size;
    return bytes_of(storage + at - text.size, text.size);
}

static int their_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name, size_t name_size,
                        const uint8_t *value, size_t value_size, uint8_t flags, void *user)
{
    (void)session, (void)flags;
    struct recorder *recorder = user;
    struct bytes its_name = bytes_of(name, name_size), its_value = bytes_of(value, value_size);
    if (frame->headers.cat != NGHTTP2_HCAT_REQUEST) return 0;
    if (bytes_equal(its_name, bytes_of_string(":method"))) {
        recorder->method = keep(its_value);
    } else if (bytes_equal(its_name, bytes_of_string(":path"))) {
        recorder->path = keep(its_value);
    } else if (bytes_equal(its_name, bytes_of_string(":authority"))) {
        recorder->host = keep(its_value);
    } else if (bytes_equal(its_name, bytes_of_string("host"))) {
        if (recorder->host.size == 0) recorder->host = keep(its_value); /* RFC 9113 §8.3.1 */
    } else if (name[0] != ':') {
        record_field(&recorder->fields, its_name, its_value);
    }
    return 0;
}

static int their_invalid_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name,
                                size_t name_size, const uint8_t *value, size_t value_size, uint8_t flags, void *user)
{
    (void)session, (void)frame, (void)name, (void)name_size, (void)value, (void)value_size, (void)flags, (void)user;
    return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
}

static int their_frame(nghttp2_session *session, const nghttp2_frame *frame, void *user)
{
    struct recorder *recorder = user;
    /* CONNECT has no path, and isn't passed to the handler. */
    if (frame->hd.type == NGHTTP2_HEADERS && frame->headers.cat == NGHTTP2_HCAT_REQUEST && recorder->path.size > 0) {
        nghttp2_session_set_stream_user_data(session, frame->hd.stream_id, recorder);
        record_request(recorder, frame->hd.stream_id, recorder->method, recorder->path);
        buffer_append(&recorder->trace, recorder->fields.data, recorder->fields.size);
        record_field(&recorder->trace, bytes_of_string("host"), recorder->host);
    }
    bool may_end = frame->hd.type == NGHTTP2_HEADERS || frame->hd.type == NGHTTP2_DATA;
    bool reported = nghttp2_session_get_stream_user_data(session, frame->hd.stream_id) != NULL;
    if (may_end && reported && (frame->hd.flags & NGHTTP2_FLAG_END_STREAM)) {
        record_end(recorder, frame->hd.stream_id);
    }
    return 0;
}

static int their_data(nghttp2_session *session, uint8_t flags, int32_t number, const uint8_t *data, size_t size,
                      void *user)
{
    (void)session, (void)flags, (void)data;
    struct recorder *recorder = user;
    *body_of(recorder, number) += size;
    return 0;
}

static int their_close(nghttp2_session *session, int32_t number, uint32_t error, void *user)
{
    (void)error;
    struct recorder *recorder = user;
    if (nghttp2_session_get_stream_user_data(session, number) == NULL) return 0; /* the request was rejected */
    buffer_append_format(&recorder->trace, "closed %d\n", number);
    return 0;
}

static nghttp2_session *their_session(struct recorder *recorder)
{
    nghttp2_session_callbacks *callbacks;
    CHECK(nghttp2_session_callbacks_new(&callbacks) == 0);
    nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks, their_begin);
    nghttp2_session_callbacks_set_on_header_callback(callbacks, their_header);
    nghttp2_session_callbacks_set_on_invalid_header_callback(callbacks, their_invalid_header);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, their_frame);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, their_data);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, their_close);
    nghttp2_session *session;
    CHECK(nghttp2_session_server_new(&session, callbacks, recorder) == 0);
    nghttp2_session_callbacks_del(callbacks);
    CHECK(nghttp2_submit_settings(session, NGHTTP2_FLAG_NONE, NULL, 0) == 0);
    return session;
}

/* ---- the client ---- */

struct client {
    struct random random;
    nghttp2_hd_deflater *deflater;
    int32_t next;
    int32_t open[OPEN_MAX]; /* streams on which the client may still send */
    size_t open_count;
};

static bool one_in(struct client *client, uint64_t count)
{
    return random_below(&client->random, count) == 0;
}

static void forget(struct client *client, size_t i)
{
    client->open[i] = client->open[--client->open_count];
}

static nghttp2_nv nv_of(const char *name, const char *value)
{
    return (nghttp2_nv){(uint8_t *)name, (uint8_t *)value, strlen(name), strlen(value), NGHTTP2_NV_FLAG_NONE};
}

/* Sends a header block in one frame or several, with or without padding and priority. */
static void send_block(struct client *client, int32_t stream, const nghttp2_nv *nv, size_t count, bool ends,
                       struct buffer *out)
{
    struct buffer block = {0};
    buffer_reserve(&block, nghttp2_hd_deflate_bound(client->deflater, nv, count));
    ssize_t size = nghttp2_hd_deflate_hd(client->deflater, block.data, block.capacity, nv, count);
    CHECK(size >= 0);
    block.size = (size_t)size;
    size_t first = one_in(client, 4) ? random_below(&client->random, block.size + 1) : block.size;
    uint8_t flags = ends ? FLAG_END_STREAM : 0;
    struct buffer payload = {0};
    uint8_t padding = one_in(client, 5) ? (uint8_t)random_below(&client->random, 20) : 0;
    if (padding > 0) {
        flags |= 8;
        buffer_append_byte(&payload, padding);
    }
    if (one_in(client, 5)) {
        flags |= 32;
        buffer_append(&payload, "\0\0\0\0\20", 5);
    }
    buffer_append(&payload, block.data, first);
    static const uint8_t zeros[20];
    buffer_append(&payload, zeros, padding);
    bool whole = first == block.size;
    frame_append(out, FRAME_HEADERS, flags | (whole ? FLAG_END_HEADERS : 0), (uint32_t)stream, buffer_bytes(&payload));
    if (!whole) {
        frame_append(out, FRAME_CONTINUATION, FLAG_END_HEADERS, (uint32_t)stream,
                     bytes_of(block.data + first, block.size - first));
    }
    buffer_free(&payload);
    buffer_free(&block);
}

static const char *pick(struct client *client, const char *const *texts, size_t count)
{
    return texts[random_below(&client->random, count)];
}
#define PICK(client, ...)                                                                                              \
    pick(client, (const char *const[]){__VA_ARGS__}, sizeof((const char *const[]){__VA_ARGS__}) / sizeof(const char *))

static void send_request(struct client *client, struct buffer *out)
{
    nghttp2_nv nv[12];
    size_t count = 0;
    bool odd = one_in(client, 4);
    nv[count++] =
        nv_of(":method", odd ? PICK(client, "GET", "P T", "", "CONNECT", "OPTIONS") : PICK(client, "GET", "POST"));
    if (!odd || !one_in(client, 8))
        nv[count++] = nv_of(":scheme", odd ? PICK(client, "http", "https", "1", "") : "http");
    if (!odd || !one_in(client, 8))
        nv[count++] = nv_of(":path", odd ? PICK(client, "/a b", "", "a", "/", "/?") : "/v1/data");
    if (!odd || !one_in(client, 3)) nv[count++] = nv_of(":authority", odd ? PICK(client, "a b", "node:1") : "node");
    if (odd && one_in(client, 8)) nv[count++] = nv_of(":path", "/again");
    for (uint64_t left = random_below(&client->random, 5); left > 0; left--) {
        nv[count++] =
            odd ? nv_of(PICK(client, "host", "x-b", "te", "connection", "Capital", "content-length", ":late"),
                        PICK(client, "trailers", "1", "3", " a", "a ", "", "\x7f", "x"))
                : nv_of(PICK(client, "content-type", "x-a", "token"), PICK(client, "a", "application/grpc", ""));
    }
    bool ends = one_in(client, 3) || client->open_count == OPEN_MAX;
    send_block(client, client->next, nv, count, ends, out);
    if (!ends) client->open[client->open_count++] = client->next;
    client->next += 2 * (int32_t)(1 + random_below(&client->random, 2));
}

static void send_data(struct client *client, struct buffer *out)
{
    static const uint8_t zeros[400];
    if (client->open_count == 0) return;
    size_t i = random_below(&client->random, client->open_count);
    int32_t stream = client->open[i];
    bool ends = one_in(client, 3);
    uint8_t flags = ends ? FLAG_END_STREAM : 0,
            padding = one_in(client, 4) ? (uint8_t)random_below(&client->random, 30) : 0;
    struct buffer payload = {0};
    if (padding > 0) {
        flags |= 8;
        buffer_append_byte(&payload, padding);
    }
    buffer_append(&payload, zeros, random_below(&client->random, 4) + (one_in(client, 4) ? 200 : 0) + padding);
    frame_append(out, FRAME_DATA, flags, (uint32_t)stream, buffer_bytes(&payload));
    buffer_free(&payload);
    if (ends) forget(client, i);
}

static void send_trailers(struct client *client, struct buffer *out)
{
    if (client->open_count == 0) return;
    size_t i = random_below(&client->random, client->open_count);
    nghttp2_nv nv = one_in(client, 4) ? nv_of(":path", "/") : nv_of("x-checksum", "1");
    send_block(client, client->open[i], &nv, 1, true, out);
    forget(client, i);
}

static void send_reset(struct client *client, struct buffer *out)
{
    if (client->open_count == 0) return;
    size_t i = random_below(&client->random, client->open_count);
    frame_append_reset(out, (uint32_t)client->open[i], NGHTTP2_CANCEL);
    forget(client, i);
}

/* Frames that are errors for the whole connection, or only unusual. */
static void send_odd_frame(struct client *client, struct buffer *out)
{
    static const struct {
        uint8_t type, flags;
        int32_t stream; /* -1 for the next unused stream */
        const char *payload;
        size_t size;
    } frames[] = {
        {FRAME_PING, 0, 0, "12345678", 8},
        {FRAME_PING, 0, 1, "12345678", 8},
        {FRAME_PING, 0, 0, "1234567", 7},
        {FRAME_PRIORITY, 0, 9, "\0\0\0\0\1", 5},
        {FRAME_SETTINGS, 0, 0, "\0\4\0\0\1\0", 6},
        {FRAME_SETTINGS, 0, 0, "\0\4\377\0\1\0", 6},
        {FRAME_SETTINGS, 0, 0, "\0\2\0\0\0\2", 6},
        {FRAME_SETTINGS, 0, 0, "\0\5\0\0\0\2", 6},
        {FRAME_SETTINGS, 0, 0, "\0\4\0\0\1", 5},
        {FRAME_SETTINGS, 1, 0, "\0\4\0\0\1\0", 6},
        {FRAME_SETTINGS, 0, 3, "", 0},
        {FRAME_WINDOW_UPDATE, 0, 0, "\0\0\0\1", 4},
        {FRAME_WINDOW_UPDATE, 0, 0, "\0\0\0\0", 4},
        {FRAME_WINDOW_UPDATE, 0, 0, "\177\377\377\377", 4},
        {FRAME_WINDOW_UPDATE, 0, 0, "\0\0\0", 3},
        {FRAME_WINDOW_UPDATE, 0, -1, "\0\0\0\1", 4},
        {FRAME_RST_STREAM, 0, -1, "\0\0\0\1", 4},
        {FRAME_RST_STREAM, 0, 0, "\0\0\0\1", 4},
        {FRAME_DATA, 0, -1, "a", 1},
        {FRAME_DATA, 0, 0, "a", 1},
        {FRAME_PUSH_PROMISE, 4, 1, "\0\0\0\2", 4},
        {FRAME_CONTINUATION, 4, 1, "", 0},
        {FRAME_HEADERS, 4, 0, "\x82", 1},
        {FRAME_HEADERS, 4, 2, "\x82", 1},
        {0x42, 255, 7, "abc", 3},
    };
    size_t i = random_below(&client->random, ARRAY_COUNT(frames));
    uint32_t stream = (uint32_t)(frames[i].stream < 0 ? client->next : frames[i].stream);
    frame_append(out, frames[i].type, frames[i].flags, stream, bytes_of(frames[i].payload, frames[i].size));
}

static void step(struct client *client, struct buffer *out)
{
    switch (random_below(&client->random, 10)) {
    case 0:
    case 1:
    case 2:
    case 3:
        send_request(client, out);
        return;
    case 4:
    case 5:
    case 6:
        send_data(client, out);
        return;
    case 7:
        send_trailers(client, out);
        return;
    case 8:
        send_reset(client, out);
        return;
    default:
        if (one_in(client, 4)) send_odd_frame(client, out);
        return;
    }
}

/* ---- the comparison ---- */

/* Returns true if the connection continues. */
static bool feed_theirs(nghttp2_session *session, struct bytes bytes)
{
    ssize_t taken = nghttp2_session_mem_recv(session, bytes.data, bytes.size);
    const uint8_t *data;
    while (nghttp2_session_mem_send(session, &data) > 0) {}
    return taken >= 0 && nghttp2_session_want_read(session) != 0;
}

static bool feed_ours(struct http2 *http2, struct bytes bytes)
{
    http2_feed(http2, bytes, UINT64_MAX, 0);
    struct buffer out = {0};
    while (http2_out(http2, &out, SIZE_MAX, 0)) {}
    buffer_free(&out);
    return http2_wants_in(http2);
}

static void compare(uint64_t seed)
{
    struct recorder ours = {0}, theirs = {0};
    struct http2_limits limits = http2_limits_default();
    struct http2 *http2 = http2_server_new(&limits, &handler, &ours, 0);
    nghttp2_session *session = their_session(&theirs);
    struct client client = {.next = 1};
    random_seed(&client.random, seed);
    CHECK(nghttp2_hd_deflate_new(&client.deflater, 4096) == 0);
    struct buffer out = {0};
    frame_append_preface(&out);
    bool on = true;
    for (int i = 0; i < STEPS_MAX && on; i++) {
        ours.rejected = false;
        on = feed_ours(http2, buffer_bytes(&out));
        bool they = feed_theirs(session, buffer_bytes(&out));
        if (STREAM_ERRORS_MAY_BE_FATAL && !they && ours.rejected) break;
        if (on != they || !bytes_equal(buffer_bytes(&ours.trace), buffer_bytes(&theirs.trace))) {
            struct buffer hex = {0};
            for (size_t at = 0; at < out.size; at++) buffer_append_format(&hex, " %02x", out.data[at]);
            fail_msg("seed %llu, step %d:%.*s\nours %s:\n%.*s\nnghttp2's %s:\n%.*s", (unsigned long long)seed, i,
                     (int)hex.size, (char *)hex.data, on ? "continues" : "ends", (int)ours.trace.size,
                     (char *)ours.trace.data, they ? "continues" : "ends", (int)theirs.trace.size,
                     (char *)theirs.trace.data);
        }
        buffer_clear(&out);
        step(&client, &out);
    }
    nghttp2_session_del(session);
    http2_free(http2);
    nghttp2_hd_deflate_del(client.deflater);
    buffer_free(&out);
    buffer_free(&ours.trace);
    buffer_free(&theirs.trace);
    buffer_free(&theirs.fields);
}

TEST(test_random_connections)
{
    for (uint64_t seed = 0; seed < CONNECTIONS; seed++) compare(seed);
}
