/*
 * The client and the server of this project, with bytes carried by the test. Frames written by hand play servers that
 * behave unusually. test/compat/grpc tests both sides with other implementations.
 */
#include "http/http2_client.h"

#include <stdio.h>

#include "../unit.h"
#include "base/release.h"
#include "grpc_fixture.h"
#include "http/http2_internal.h"

struct client_fixture {
    struct grpc_fixture server;
    struct http2 *client;
    struct buffer events;
    size_t piece;
    size_t message_bytes; /* total size of all received messages */
};

static void on_message(void *user, struct http2_stream *call, struct bytes message)
{
    struct client_fixture *fixture = user;
    fixture->message_bytes += message.size;
    buffer_append_format(&fixture->events, "message %s %zu", (const char *)http2_stream_user(call), message.size);
    if (message.size > 0 && message.size <= 20) {
        buffer_append_format(&fixture->events, " %.*s", (int)message.size, (const char *)message.data);
    }
    buffer_append_byte(&fixture->events, '\n');
}

static void on_closed(void *user, struct http2_stream *call, const struct http2_client_outcome *outcome)
{
    struct client_fixture *fixture = user;
    buffer_append_format(&fixture->events, "closed %s %d%s%s", (const char *)http2_stream_user(call), outcome->status,
                         outcome->responded ? " responded" : "", outcome->unprocessed ? " unprocessed" : "");
    if (outcome->text.size > 0) {
        buffer_append_format(&fixture->events, ": %.*s", (int)outcome->text.size, (const char *)outcome->text.data);
    }
    buffer_append_byte(&fixture->events, '\n');
}

static const struct http2_client_handler handler = {.message = on_message, .closed = on_closed};

static void begin(struct client_fixture *fixture)
{
    *fixture = (struct client_fixture){0};
    grpc_fixture_init(&fixture->server, NULL);
    fixture->client = http2_client_new("node:2379", false, 1024 * 1024, &handler, fixture);
}

static void end(struct client_fixture *fixture)
{
    http2_client_free(fixture->client);
    grpc_fixture_free(&fixture->server);
    buffer_free(&fixture->events);
}

/* Carries bytes in both directions until neither side has any. */
static void carry(struct client_fixture *fixture)
{
    for (bool on = true; on;) {
        struct buffer out = {0};
        http2_out(fixture->client, &out, SIZE_MAX, 0);
        on = out.size > 0;
        buffer_append(&fixture->server.in, out.data, out.size);
        feed_server(&fixture->server);
        buffer_clear(&out);
        http2_out(fixture->server.grpc, &out, SIZE_MAX, fixture->server.now);
        on = on || out.size > 0;
        size_t piece = fixture->piece > 0 ? fixture->piece : out.size;
        for (size_t at = 0; at < out.size; at += piece) {
            http2_feed(fixture->client, bytes_of(out.data + at, out.size - at < piece ? out.size - at : piece),
                       UINT64_MAX, 0);
        }
        buffer_free(&out);
    }
}

static void expect(struct client_fixture *fixture, const char *expected)
{
    if (!bytes_equal(buffer_bytes(&fixture->events), bytes_of_string(expected))) {
        fail_msg("found:\n%.*s\nbut expected:\n%s", (int)fixture->events.size, (const char *)fixture->events.data,
                 expected);
    }
    buffer_clear(&fixture->events);
}

static struct http2_stream *open_call(struct client_fixture *fixture, const char *path, const char *name)
{
    return http2_client_open(fixture->client, bytes_of_string(path), TIME_NS_NEVER, NULL, 0, (void *)name);
}

static void unary(struct client_fixture *fixture, const char *path, const char *name, struct bytes message)
{
    struct http2_stream *call = open_call(fixture, path, name);
    grpc_send(call, message);
    http2_finish(call, NULL, 0);
}

TEST(test_unary)
{
    for (size_t piece = 0; piece <= 10; piece++) {
        struct client_fixture fixture;
        begin(&fixture);
        fixture.piece = piece;
        unary(&fixture, "/t/Unary", "a", bytes_of_string("hello"));
        unary(&fixture, "/t/Unary", "b", (struct bytes){0});
        carry(&fixture);
        expect(&fixture, "message a 5 hello\nclosed a 0 responded\nmessage b 0\nclosed b 0 responded\n");
        unary(&fixture, "/t/Fail", "c", bytes_of_string("x"));
        carry(&fixture);
        expect(&fixture, "closed c 5 responded: no: 100% \xc3\xbc"
                         "ber\n");
        assert_int_equal(http2_stream_count(fixture.client), 0);
        end(&fixture);
    }
}

TEST(test_metadata_and_timeout)
{
    struct client_fixture fixture;
    begin(&fixture);
    struct http2_field fields[] = {
        {.name = bytes_of_string("hasleader"), .value = bytes_of_string("true"), .constant = true},
        {.name = bytes_of_string("token"), .value = bytes_of_string("abc.7")},
    };
    http2_client_open(fixture.client, bytes_of_string("/t/Silent"), 1500 * TIME_NS_PER_MS, fields, 2, "a");
    carry(&fixture);
    expect_events(&fixture.server, "call 1 /t/Silent timeout=1500000000 hasleader token=abc.7\n");
    end(&fixture);
}

TEST(test_plain_requests)
{
    struct client_fixture fixture;
    begin(&fixture);
    /* The second path is stored at the same address as the first. */
    char path[] = "/v1/a?x=1";
    struct http2_field authorization = {bytes_of_string("authorization"), bytes_of_string("Bearer t.1"), false};
    http2_client_request(fixture.client, "PUT", bytes_of_string(path), &authorization, 1, bytes_of_string("{}"), "a");
    carry(&fixture);
    expect(&fixture, "closed a 0 responded: body=2\n");
    char events[256];
    snprintf(events, sizeof events,
             "http 1 method=3 /v1/a query=x=1 body=2 content-type=application/json te=trailers "
             "user-agent=coracle/%s authorization=Bearer t.1 host=node:2379\nhttp_closed 1 0\n",
             version_string());
    expect_events(&fixture.server, events);
    memcpy(path, "/v1/b", 5);
    http2_client_request(fixture.client, "GET", bytes_of_string(path), NULL, 0, (struct bytes){0}, "b");
    unary(&fixture, "/t/Unary", "c", bytes_of_string("beside"));
    carry(&fixture);
    expect(&fixture, "closed b 0 responded: body=0\nmessage c 6 beside\nclosed c 0 responded\n");
    end(&fixture);
}

TEST(test_streaming)
{
    struct client_fixture fixture;
    begin(&fixture);
    struct http2_stream *call = open_call(&fixture, "/t/Echo", "a");
    carry(&fixture);
    expect(&fixture, "");
    grpc_send(call, bytes_of_string("one"));
    carry(&fixture);
    expect(&fixture, "message a 3 one\n");
    struct buffer *out = grpc_message_begin(call);
    buffer_append_string(out, "two");
    grpc_message_end(call);
    grpc_send(call, bytes_of_string("three"));
    carry(&fixture);
    expect(&fixture, "message a 3 two\nmessage a 5 three\n");
    http2_finish(call, NULL, 0);
    carry(&fixture);
    expect(&fixture, "closed a 0 responded\n");
    end(&fixture);
}

TEST(test_large_messages)
{
    static uint8_t large[1024 * 1024 + 1];
    struct client_fixture fixture;
    begin(&fixture);
    fixture.server.quiet = true;
    for (int i = 0; i < 10; i++) unary(&fixture, "/t/Unary", "a", bytes_of(large, sizeof large - 1));
    carry(&fixture);
    assert_int_equal(fixture.message_bytes, 10 * (sizeof large - 1));
    buffer_clear(&fixture.events);
    unary(&fixture, "/t/Unary", "b", bytes_of(large, sizeof large));
    carry(&fixture);
    expect(&fixture, "closed b 8: the response exceeds this client's size limit\n");
    static uint8_t too_large[2048 * 1024 + 1];
    unary(&fixture, "/t/Unary", "c", bytes_of(too_large, sizeof too_large));
    carry(&fixture);
    expect(&fixture, "closed c 8 responded: grpc: received message larger than max (2097153 vs. 2097152)\n");
    assert_true(http2_memory_bytes(fixture.client) < 100 * 1024);
    end(&fixture);
}

TEST(test_cancel)
{
    struct client_fixture fixture;
    begin(&fixture);
    struct http2_stream *call = open_call(&fixture, "/t/Silent", "a");
    carry(&fixture);
    http2_client_cancel(call);
    expect(&fixture, "");
    carry(&fixture);
    expect(&fixture, "closed a 1: cancelled\n");
    expect_events(&fixture.server, "call 1 /t/Silent\nclosed 1 8\n");
    /* The call is canceled before any of its bytes were sent. */
    call = open_call(&fixture, "/t/Silent", "b");
    grpc_send(call, bytes_of_string("x"));
    http2_client_cancel(call);
    carry(&fixture);
    expect(&fixture, "closed b 1: cancelled\n");
    expect_events(&fixture.server, "");
    unary(&fixture, "/t/Unary", "c", bytes_of_string("on"));
    carry(&fixture);
    expect(&fixture, "message c 2 on\nclosed c 0 responded\n");
    end(&fixture);
}

TEST(test_more_streams_than_the_server_allows)
{
    struct client_fixture fixture;
    begin(&fixture);
    fixture.server.quiet = true;
    carry(&fixture); /* the client learns the server's limit of 1,000 streams */
    for (int i = 0; i < 2500; i++) unary(&fixture, "/t/Unary", "a", bytes_of_string("0123456789"));
    assert_int_equal(http2_stream_count(fixture.client), 2500);
    carry(&fixture);
    assert_int_equal(fixture.message_bytes, 25000);
    assert_int_equal(http2_stream_count(fixture.client), 0);
    assert_false(http2_client_is_draining(fixture.client));
    end(&fixture);
}

TEST(test_graceful_shutdown)
{
    struct client_fixture fixture;
    begin(&fixture);
    struct http2_stream *call = open_call(&fixture, "/t/Echo", "a");
    carry(&fixture);
    http2_shutdown(fixture.server.grpc);
    carry(&fixture);
    assert_true(http2_client_is_draining(fixture.client));
    assert_false(http2_client_done(fixture.client));
    grpc_send(call, bytes_of_string("x"));
    http2_finish(call, NULL, 0);
    carry(&fixture);
    expect(&fixture, "message a 1 x\nclosed a 0 responded\n");
    assert_true(http2_client_done(fixture.client));
    assert_true(http2_done(fixture.server.grpc));
    end(&fixture);
}

TEST(test_connection_lost)
{
    struct client_fixture fixture;
    begin(&fixture);
    open_call(&fixture, "/t/Silent", "a");
    carry(&fixture);
    open_call(&fixture, "/t/Silent", "b");
    http2_client_free(fixture.client);
    fixture.client = NULL;
    expect(&fixture, "closed a 14: the connection was closed\n"
                     "closed b 14 unprocessed: the connection was closed\n");
    end(&fixture);
}

TEST(test_connection_lost_in_the_trailers)
{
    bool is_complete = false;
    for (size_t received = 1; !is_complete; received++) {
        struct client_fixture fixture;
        struct buffer response = {0};
        begin(&fixture);
        carry(&fixture);
        unary(&fixture, "/t/Fail", "a", bytes_of_string("x"));
        http2_out(fixture.client, &fixture.server.in, SIZE_MAX, 0);
        feed_server(&fixture.server);
        http2_out(fixture.server.grpc, &response, SIZE_MAX, fixture.server.now);
        is_complete = received == response.size;

        http2_feed(fixture.client, bytes_of(response.data, received), UINT64_MAX, 0);
        http2_client_free(fixture.client);
        fixture.client = NULL;
        expect(&fixture, is_complete ? "closed a 5 responded: no: 100% \303\274ber\n"
                                     : "closed a 14: the connection was closed\n");
        buffer_free(&response);
        end(&fixture);
    }
}

TEST(test_ping)
{
    struct client_fixture fixture;
    begin(&fixture);
    carry(&fixture);
    http2_client_ping(fixture.client);
    struct buffer out = {0};
    http2_out(fixture.client, &out, SIZE_MAX, 0);
    buffer_append(&fixture.server.in, out.data, out.size);
    clear_records(&fixture.server);
    run_server(&fixture.server);
    expect_sent(&fixture.server, "PING ACK 0000000000000000\n");
    buffer_free(&out);
    end(&fixture);
}

/* ---- other servers ---- */

/* Checks the client's events for a response that is written by hand. */
static void expect_of(const char *headers, const char *data, size_t data_size, const char *trailers, bool reset,
                      uint32_t error, const char *expected)
{
    struct client_fixture fixture;
    begin(&fixture);
    unary(&fixture, "/t/Unary", "a", bytes_of_string("x"));
    struct buffer bytes = {0};
    http2_out(fixture.client, &bytes, SIZE_MAX, 0);
    buffer_clear(&bytes);
    frame_append(&bytes, FRAME_SETTINGS, 0, 0, (struct bytes){0});
    for (int part = 0; part < 2; part++) {
        const char *line = part == 0 ? headers : trailers;
        struct buffer block = {0};
        while (line != NULL && *line != '\0') {
            const char *equals = strchr(line, '='), *stop = strchr(line, ' ');
            if (stop == NULL) stop = line + strlen(line);
            char name[32] = {0};
            memcpy(name, line, (size_t)(equals - line));
            field_append_bytes(&block, name, bytes_of(equals + 1, (size_t)(stop - equals - 1)));
            line = *stop == ' ' ? stop + 1 : stop;
        }
        uint8_t ends = part == 1 || (data == NULL && trailers == NULL && !reset) ? FLAG_END_STREAM : 0;
        if (block.size > 0) frame_append(&bytes, FRAME_HEADERS, FLAG_END_HEADERS | ends, 1, buffer_bytes(&block));
        if (part == 0 && data != NULL) {
            frame_append(&bytes, FRAME_DATA, trailers == NULL && !reset ? FLAG_END_STREAM : 0, 1,
                         bytes_of(data, data_size));
        }
        buffer_free(&block);
    }
    if (reset) frame_append_reset(&bytes, 1, error);
    http2_feed(fixture.client, buffer_bytes(&bytes), UINT64_MAX, 0);
    buffer_clear(&bytes);
    http2_out(fixture.client, &bytes, SIZE_MAX, 0);
    expect(&fixture, expected);
    buffer_free(&bytes);
    end(&fixture);
}

TEST(test_unusual_responses)
{
    expect_of(":status=200 grpc-status=7 grpc-message=a%20b", NULL, 0, NULL, false, 0, "closed a 7 responded: a b\n");
    expect_of(":status=404", NULL, 0, NULL, false, 0,
              "closed a 12 responded: the server responded with an HTTP error instead of gRPC\n");
    expect_of(":status=503", "<html>", 6, NULL, false, 0,
              "closed a 14 responded: the server responded with an HTTP error instead of gRPC\n");
    expect_of(":status=200", "\0\0\0\0\1a", 6, NULL, false, 0,
              "message a 1 a\nclosed a 13: the response ended without a status\n");
    expect_of(":status=200", "\0\0\0\0\2a", 6, "grpc-status=0", false, 0,
              "closed a 13: the response ended in the middle of a message\n");
    expect_of(":status=200", "\1\0\0\0\1a", 6, "grpc-status=0", false, 0,
              "closed a 13: the response is compressed or malformed\n");
    expect_of(":status=200", NULL, 0, "grpc-status=99", false, 0, "closed a 2 responded\n");
    expect_of(NULL, NULL, 0, NULL, true, NGHTTP2_REFUSED_STREAM, "closed a 14 unprocessed: REFUSED_STREAM\n");
    expect_of(NULL, NULL, 0, NULL, true, NGHTTP2_ENHANCE_YOUR_CALM, "closed a 8: ENHANCE_YOUR_CALM\n");
    expect_of(":status=200", NULL, 0, NULL, true, NGHTTP2_INTERNAL_ERROR, "closed a 13: INTERNAL_ERROR\n");
}

/* GOAWAY names the last stream that the server has handled. Later calls, and calls that wait, may be sent elsewhere. */
TEST(test_goaway_in_the_middle)
{
    struct client_fixture fixture;
    begin(&fixture);
    open_call(&fixture, "/t/Silent", "a");
    open_call(&fixture, "/t/Silent", "b");
    struct buffer bytes = {0};
    http2_out(fixture.client, &bytes, SIZE_MAX, 0);
    buffer_clear(&bytes);
    frame_append_setting(&bytes, 3, 2); /* two streams at a time */
    http2_feed(fixture.client, buffer_bytes(&bytes), UINT64_MAX, 0);
    open_call(&fixture, "/t/Silent", "c");
    buffer_clear(&bytes);
    http2_out(fixture.client, &bytes, SIZE_MAX, 0);
    buffer_clear(&bytes);
    frame_append(&bytes, FRAME_GOAWAY, 0, 0, bytes_of("\0\0\0\1\0\0\0\0", 8));
    http2_feed(fixture.client, buffer_bytes(&bytes), UINT64_MAX, 0);
    buffer_clear(&bytes);
    http2_out(fixture.client, &bytes, SIZE_MAX, 0);
    assert_true(http2_client_is_draining(fixture.client));
    expect(&fixture, "closed c 14 unprocessed: REFUSED_STREAM\nclosed b 14 unprocessed: REFUSED_STREAM\n");
    assert_int_equal(http2_stream_count(fixture.client), 1);
    buffer_free(&bytes);
    end(&fixture);
}

/* A connection has 2^30 stream IDs. It finishes the calls that got one, and accepts no more. */
TEST(test_the_last_stream_id)
{
    struct client_fixture fixture;
    begin(&fixture);
    assert_int_equal(nghttp2_session_set_next_stream_id(fixture.client->session, INT32_MAX - 2), 0);
    unary(&fixture, "/t/Unary", "a", (struct bytes){0});
    assert_false(http2_client_is_draining(fixture.client));
    unary(&fixture, "/t/Unary", "b", (struct bytes){0});
    assert_true(http2_client_is_draining(fixture.client));
    assert_false(http2_client_done(fixture.client));
    carry(&fixture);
    expect(&fixture, "message a 0\nclosed a 0 responded\nmessage b 0\nclosed b 0 responded\n");
    expect_events(&fixture.server, "call 2147483645 /t/Unary\ncall 2147483647 /t/Unary\n"
                                   "message 2147483645 0\nmessage 2147483647 0\n"
                                   "closed 2147483645 0\nclosed 2147483647 0\n");
    assert_true(http2_client_done(fixture.client));
    end(&fixture);
}

/* Ping acknowledgments use memory until the server reads them. */
TEST(test_a_flood_of_pings)
{
    struct client_fixture fixture;
    begin(&fixture);
    struct buffer pings = {0};
    frame_append(&pings, FRAME_SETTINGS, 0, 0, (struct bytes){0});
    http2_feed(fixture.client, buffer_bytes(&pings), UINT64_MAX, 0);
    assert_false(http2_client_done(fixture.client));
    buffer_clear(&pings);
    for (int i = 0; i < 1000; i++) frame_append(&pings, FRAME_PING, 0, 0, bytes_of("01234567", 8));
    for (int i = 0; i < 100; i++) http2_feed(fixture.client, buffer_bytes(&pings), UINT64_MAX, 0);
    assert_true(http2_client_done(fixture.client));
    assert_true(http2_memory_bytes(fixture.client) < 1024 * 1024);
    buffer_free(&pings);
    end(&fixture);
}

/* The server neither acknowledges the SETTINGS that disable push, nor reads. */
TEST(test_a_flood_of_promises)
{
    struct client_fixture fixture;
    begin(&fixture);
    open_call(&fixture, "/t/Silent", "a");
    struct buffer bytes = {0};
    http2_out(fixture.client, &bytes, SIZE_MAX, 0);
    buffer_clear(&bytes);

    frame_append(&bytes, FRAME_SETTINGS, 0, 0, (struct bytes){0});
    for (uint32_t id = 2; id < 100000; id += 2) {
        uint8_t promised[4];
        put_u32(promised, __builtin_bswap32(id));
        frame_append(&bytes, FRAME_PUSH_PROMISE, FLAG_END_HEADERS, 1, bytes_of(promised, sizeof promised));
    }
    http2_feed(fixture.client, buffer_bytes(&bytes), UINT64_MAX, 0);
    assert_in_range(http2_memory_bytes(fixture.client), 1, 1024 * 1024);
    assert_true(http2_client_is_draining(fixture.client));
    buffer_free(&bytes);
    end(&fixture);
}

TEST(test_no_http2_at_all)
{
    struct client_fixture fixture;
    begin(&fixture);
    unary(&fixture, "/t/Unary", "a", bytes_of_string("x"));
    http2_feed(fixture.client, bytes_of_string("HTTP/1.1 400 Bad Request\r\n\r\n"), UINT64_MAX, 0);
    struct buffer bytes = {0};
    http2_out(fixture.client, &bytes, SIZE_MAX, 0);
    assert_true(http2_client_done(fixture.client));
    assert_true(http2_client_is_draining(fixture.client));
    buffer_free(&bytes);
    end(&fixture);
}
