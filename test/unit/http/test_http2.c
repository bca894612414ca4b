#include "http/http2.h"

#include "../sanitizer.h"
#include "base/mem.h"
#include "base/work.h"
#include "grpc_fixture.h"
#include "http/http2_internal.h"

/* ---- plain requests ---- */

TEST(test_plain_requests)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    frame_append_request(&fixture.in, 1, "GET", "/health?serializable=true", "accept: */*", true);
    frame_append_request(&fixture.in, 3, "HEAD", "/v1/data/a%2Fb", NULL, true);
    frame_append_request(&fixture.in, 5, "PATCH", "/x?", "host: elsewhere", true); /* :authority takes precedence */
    run_server(&fixture);
    expect_events(&fixture, "http 1 method=0 /health query=serializable=true body=0 accept=*/* host=node\n"
                            "http 3 method=1 /v1/data/a%2Fb query= body=0 host=node\n"
                            "http 5 method=6 /x query= body=0 host=node\n"
                            "http_closed 3 0\n"
                            "http_closed 1 0\n"
                            "http_closed 5 0\n");
    /* There is no Connection header, names are in lower case, and the response to HEAD has a length but no body. */
    expect_sent(&fixture, "HEADERS 1 :status=200 content-type=text/plain content-length=6 allow=GET\n"
                          "HEADERS 3 END_STREAM :status=200 content-type=text/plain content-length=6 allow=GET\n"
                          "HEADERS 5 :status=200 content-type=text/plain content-length=6 allow=GET\n"
                          "DATA 1 END_STREAM 6 626f64793d30\n"
                          "DATA 5 END_STREAM 6 626f64793d30\n");
    grpc_fixture_free(&fixture);
}

TEST(test_plain_bodies)
{
    for (size_t piece = 0; piece <= 7; piece++) {
        struct grpc_fixture fixture;
        grpc_fixture_init(&fixture, NULL);
        exchange_prefaces(&fixture);
        fixture.piece = piece;
        frame_append_request(&fixture.in, 1, "POST", "/v1/data", "content-type: application/json\ncontent-length: 5",
                             false);
        frame_append(&fixture.in, FRAME_DATA, 0, 1, bytes_of_string("ab"));
        frame_append(&fixture.in, FRAME_DATA, FLAG_END_STREAM, 1, bytes_of_string("cde"));
        frame_append_request(&fixture.in, 3, "POST", "/v1/data", NULL, false);
        frame_append(&fixture.in, FRAME_DATA, 0, 3, bytes_of_string("abc"));
        frame_append(&fixture.in, FRAME_DATA, FLAG_END_STREAM, 3, (struct bytes){0});
        run_server(&fixture);
        expect_events(
            &fixture,
            "http 1 method=2 /v1/data query= body=5 content-type=application/json content-length=5 host=node\n"
            "http 3 method=2 /v1/data query= body=3 host=node\n"
            "http_closed 1 0\nhttp_closed 3 0\n");
        assert_int_equal(fixture.grpc->buffered_bytes, 0);
        grpc_fixture_free(&fixture);
    }
}

/* The server opens the window for a body of unknown length, and for one of known length. */
TEST(test_large_bodies)
{
    for (int known = 0; known <= 1; known++) {
        struct grpc_fixture fixture;
        grpc_fixture_init(&fixture, NULL);
        exchange_prefaces(&fixture);
        frame_append_request(&fixture.in, 1, "POST", "/v1/data", known ? "content-length: 2000000" : NULL, false);
        static uint8_t zeros[2000000];
        size_t sent = 0, allowed = 16384;
        int rounds = 0;
        for (; sent < sizeof zeros; rounds++) {
            size_t size = sizeof zeros - sent < allowed ? sizeof zeros - sent : allowed;
            assert_true(size > 0 && rounds < 20);
            sent += size;
            allowed -= size;
            for (size_t left = size; left > 0;) {
                size_t part = left < 16384 ? left : 16384;
                left -= part;
                frame_append(&fixture.in, FRAME_DATA, sent == sizeof zeros && left == 0 ? FLAG_END_STREAM : 0, 1,
                             bytes_of(zeros, part));
            }
            run_server(&fixture);
            buffer_append_byte(&fixture.sent, 0);
            const char *update = (const char *)fixture.sent.data;
            while ((update = strstr(update, "WINDOW_UPDATE 1 ")) != NULL) {
                update += 16;
                size_t credit = 0;
                while (*update >= '0' && *update <= '9') credit = credit * 10 + (size_t)(*update++ - '0');
                allowed += credit;
            }
            buffer_clear(&fixture.sent);
        }
        assert_true(known ? rounds <= 2 : rounds <= 10);
        struct buffer expected = {0};
        buffer_append_format(&expected, "http 1 method=2 /v1/data query= body=2000000%s host=node\nhttp_closed 1 0\n",
                             known ? " content-length=2000000" : "");
        buffer_append_byte(&expected, 0);
        expect_events(&fixture, (const char *)expected.data);
        buffer_free(&expected);
        grpc_fixture_free(&fixture);
    }
}

TEST(test_too_large_bodies)
{
    struct http2_limits limits = http2_limits_default();
    limits.http_body_bytes_max = 10;
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, &limits);
    exchange_prefaces(&fixture);
    frame_append_request(&fixture.in, 1, "POST", "/v1/data", "content-length: 11", false);
    frame_append_request(&fixture.in, 3, "POST", "/v1/data", NULL, false);
    frame_append(&fixture.in, FRAME_DATA, 0, 3, bytes_of_string("0123456789"));
    frame_append(&fixture.in, FRAME_DATA, 0, 3, bytes_of_string("0"));
    frame_append_request(&fixture.in, 5, "POST", "/v1/data", "content-length: 99999999999999999999999", false);
    run_server(&fixture);
    assert_true(was_sent(&fixture, "HEADERS 1 :status=413"));
    assert_true(was_sent(&fixture, "HEADERS 3 :status=413"));
    assert_true(was_sent(&fixture, "RST_STREAM 1 0"));
    assert_true(was_sent(&fixture, "RST_STREAM 3 0"));
    assert_true(was_sent(&fixture, "RST_STREAM 5 1")); /* the length isn't a number */
    expect_events(&fixture, "");
    assert_int_equal(http2_stream_count(fixture.grpc), 0);
    grpc_fixture_free(&fixture);
}

/* A client that is too slow sends the rest before it receives the reset. The server must not treat that rest as a
   complete body. */
TEST(test_the_rest_of_a_slow_body)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    frame_append_request(&fixture.in, 1, "PUT", "/v1/data/k", "content-length: 4", false);
    frame_append(&fixture.in, FRAME_DATA, 0, 1, bytes_of_string("ab"));
    run_server(&fixture);
    fixture.now += 100 * TIME_NS_PER_S;
    http2_sweep(fixture.grpc, fixture.now);
    frame_append(&fixture.in, FRAME_DATA, FLAG_END_STREAM, 1, bytes_of_string("cd"));
    run_server(&fixture);
    expect_sent(&fixture, "RST_STREAM 1 8\n");
    expect_events(&fixture, "");
    grpc_fixture_free(&fixture);
}

/* A response that is written in parts after the callback. The handler finds the stream by its ID. */
TEST(test_plain_stream)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    frame_append_request(&fixture.in, 1, "GET", "/wait", NULL, true);
    run_server(&fixture);
    expect_sent(&fixture, "");
    struct http2_stream *stream = http2_lookup(fixture.grpc, 1);
    assert_non_null(stream);
    const struct http2_field field = {.name = bytes_of_string("content-type"),
                                      .value = bytes_of_string("text/event-stream")};
    http2_begin(stream, 200, &field, 1);
    run_server(&fixture);
    expect_sent(&fixture, "HEADERS 1 :status=200 content-type=text/event-stream\n");
    http2_send(stream, bytes_of_string("a"));
    http2_send(stream, bytes_of_string("b"));
    http2_stream_set_low_water_mark(stream, 0);
    run_server(&fixture);
    expect_sent(&fixture, "DATA 1 2 6162\n");
    http2_finish(stream, NULL, 0);
    run_server(&fixture);
    expect_sent(&fixture, "DATA 1 END_STREAM 0\n");
    expect_events(&fixture, "http 1 method=0 /wait query= body=0 host=node\nhttp_drained 1\nhttp_closed 1 0\n");
    assert_null(http2_lookup(fixture.grpc, 1));
    grpc_fixture_free(&fixture);
}

TEST(test_connect)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    struct buffer block = {0};
    field_append(&block, ":method", "CONNECT");
    field_append(&block, ":authority", "elsewhere:80");
    frame_append(&fixture.in, FRAME_HEADERS, FLAG_END_HEADERS, 1, buffer_bytes(&block));
    run_server(&fixture);
    expect_sent(&fixture, "HEADERS 1 END_STREAM :status=501\nRST_STREAM 1 0\n");
    expect_events(&fixture, "");
    buffer_free(&block);
    grpc_fixture_free(&fixture);
}

/* ---- malformed requests are stream errors, malformed frames are connection errors ---- */

TEST(test_malformed_requests)
{
    static const char *const bad[] = {"X-Upper: a", "connection: close", "te: gzip", "transfer-encoding: chunked",
                                      "a: b\x01",   ":late: pseudo"};
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    for (uint32_t i = 0; i < ARRAY_COUNT(bad); i++) {
        frame_append_request(&fixture.in, 2 * i + 1, "GET", "/health", bad[i], true);
        run_server(&fixture);
        struct buffer line = {0};
        buffer_append_format(&line, "RST_STREAM %u ", 2 * i + 1);
        buffer_append_byte(&line, 0);
        if (!was_sent(&fixture, (const char *)line.data)) fail_msg("%s was accepted", bad[i]);
        buffer_free(&line);
    }
    expect_events(&fixture, "");
    assert_false(http2_done(fixture.grpc));
    frame_append_request(&fixture.in, 101, "GET", "/health", NULL, true);
    run_server(&fixture);
    assert_true(was_sent(&fixture, "HEADERS 101 :status=200"));
    grpc_fixture_free(&fixture);
}

/* etcd's Go client 3.5.0 sends an invalid :authority (etcd issue 13192). */
TEST(test_invalid_host_from_an_old_etcd_client)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    struct buffer block = {0};
    field_append(&block, ":method", "POST");
    field_append(&block, ":scheme", "http");
    field_append(&block, ":path", "/t/Unary");
    field_append(&block, ":authority", "#initially=[https://localhost:2379]");
    field_append(&block, "content-type", "application/grpc");
    frame_append(&fixture.in, FRAME_HEADERS, FLAG_END_HEADERS, 1, buffer_bytes(&block));
    run_server(&fixture);
    expect_events(&fixture, "call 1 /t/Unary\n");
    buffer_free(&block);
    grpc_fixture_free(&fixture);
}

TEST(test_broken_connections)
{
    static const struct {
        enum frame_type type;
        uint8_t flags;
        uint32_t stream;
        const char *payload;
        size_t size;
    } frames[] = {
        {FRAME_DATA, 0, 0, "a", 1},                          /* stream ID 0 */
        {FRAME_HEADERS, FLAG_END_HEADERS, 2, "\x82", 1},     /* an even stream ID */
        {FRAME_HEADERS, FLAG_END_HEADERS, 1, "\xff\xff", 2}, /* invalid HPACK */
        {FRAME_SETTINGS, 0, 0, "12345", 5},                  /* incomplete */
        {FRAME_WINDOW_UPDATE, 0, 0, "\0\0\0\0", 4},          /* an increment of 0 */
        {FRAME_PING, 0, 0, "1234567", 7},                    /* too short */
        {FRAME_PUSH_PROMISE, FLAG_END_HEADERS, 1, "\0\0\0\2", 4},
        {FRAME_PRIORITY, 0, 0, "\0\0\0\0\1", 5},
        {FRAME_CONTINUATION, FLAG_END_HEADERS, 1, "", 0},
    };
    for (size_t i = 0; i < ARRAY_COUNT(frames); i++) {
        struct grpc_fixture fixture;
        grpc_fixture_init(&fixture, NULL);
        exchange_prefaces(&fixture);
        frame_append(&fixture.in, frames[i].type, frames[i].flags, frames[i].stream,
                     bytes_of(frames[i].payload, frames[i].size));
        run_server(&fixture);
        if (!was_sent(&fixture, "GOAWAY") || !http2_done(fixture.grpc)) fail_msg("frame %zu was accepted", i);
        grpc_fixture_free(&fixture);
    }
}

/* ---- flow control and scheduling ---- */

TEST(test_trailers_need_no_window)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    frame_append_setting(&fixture.in, 4, 0);
    frame_append_call(&fixture.in, 1, "/t/Stream", NULL);
    run_server(&fixture);
    clear_records(&fixture);
    grpc_finish(http2_lookup(fixture.grpc, 1), GRPC_UNAVAILABLE, (struct bytes){0});
    run_server(&fixture);
    expect_sent(&fixture, "HEADERS 1 END_STREAM grpc-status=14\nRST_STREAM 1 0\n");
    grpc_fixture_free(&fixture);
}

TEST(test_a_large_response_does_not_delay_a_later_one)
{
    static uint8_t large[60000];
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    frame_append_call(&fixture.in, 1, "/t/Stream", NULL);
    frame_append_call(&fixture.in, 3, "/t/Stream", NULL);
    run_server(&fixture);
    clear_records(&fixture);
    grpc_send(http2_lookup(fixture.grpc, 1), bytes_of(large, sizeof large));
    grpc_send(http2_lookup(fixture.grpc, 3), (struct bytes){0});
    run_server(&fixture);
    expect_sent(&fixture, "DATA 1 16384\nDATA 3 5 0000000000\nDATA 1 16384\nDATA 1 16384\nDATA 1 10853\n");
    grpc_fixture_free(&fixture);
}

/* Padding counts against the window. A message that would fit without it must still be able to arrive. */
TEST(test_padding_does_not_block_a_message)
{
    static uint8_t padded[16384] = {255, 0, 0, 0, 0x3f, 0xfb}; /* a message that fills the window exactly */
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    frame_append_call(&fixture.in, 1, "/t/Silent", NULL);
    frame_append(&fixture.in, FRAME_DATA, NGHTTP2_FLAG_PADDED, 1, bytes_of(padded, sizeof padded));
    run_server(&fixture);
    expect_sent(&fixture, "WINDOW_UPDATE 1 256\n");
    frame_append(&fixture.in, FRAME_DATA, 0, 1, bytes_of(padded + 100, 256));
    run_server(&fixture);
    expect_events(&fixture, "call 1 /t/Silent\nmessage 1 16379\n");
    grpc_fixture_free(&fixture);
}

/* Without any budget, each call still makes progress, and the last frame doesn't wait for further input. */
TEST(test_feeding_stops_at_the_work_budget)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    frame_append_call(&fixture.in, 1, "/t/Silent", NULL);
    frame_append_message(&fixture.in, 1, bytes_of_string("a"), true);
    frame_append_request(&fixture.in, 3, "GET", "/wait", NULL, true);
    uint32_t calls = 0;
    for (size_t at = 0; at < fixture.in.size; calls++) {
        size_t taken = http2_feed(fixture.grpc, bytes_of(fixture.in.data + at, fixture.in.size - at), work_done(), 0);
        assert_true(taken > 0);
        at += taken;
    }
    assert_true(calls >= 3);
    expect_events(&fixture, "call 1 /t/Silent\nmessage 1 1 a\nhalf_closed 1\n"
                            "http 3 method=0 /wait query= body=0 host=node\n");
    grpc_fixture_free(&fixture);
}

/* ---- shutdown ---- */

TEST(test_shutdown)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    frame_append_call(&fixture.in, 1, "/t/Echo", NULL);
    run_server(&fixture);
    http2_shutdown(fixture.grpc);
    http2_shutdown(fixture.grpc);
    run_server(&fixture);
    expect_sent(&fixture, "GOAWAY 2147483647 0\nPING 73687574646f776e\n");
    frame_append_call(&fixture.in, 3, "/t/Echo", NULL); /* the call crossed the GOAWAY frame, and is served */
    frame_append(&fixture.in, FRAME_PING, FLAG_ACK, 0, bytes_of_string("shutdown"));
    run_server(&fixture);
    expect_sent(&fixture, "GOAWAY 3 0\n");
    frame_append_call(&fixture.in, 5, "/t/Echo", NULL); /* the client has to send this call to another server */
    frame_append_message(&fixture.in, 1, bytes_of_string("a"), true);
    run_server(&fixture);
    assert_false(http2_done(fixture.grpc));
    frame_append_message(&fixture.in, 3, bytes_of_string("b"), true);
    run_server(&fixture);
    expect_events(&fixture, "call 1 /t/Echo\ncall 3 /t/Echo\nmessage 1 1 a\nhalf_closed 1\nclosed 1 0\nmessage 3 1 b\n"
                            "half_closed 3\nclosed 3 0\n");
    assert_true(http2_done(fixture.grpc));
    grpc_fixture_free(&fixture);
}

TEST(test_shutdown_of_an_idle_connection)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    http2_shutdown(fixture.grpc);
    run_server(&fixture);
    assert_false(http2_done(fixture.grpc));
    frame_append(&fixture.in, FRAME_PING, FLAG_ACK, 0, bytes_of_string("shutdown"));
    run_server(&fixture);
    assert_true(http2_done(fixture.grpc));
    grpc_fixture_free(&fixture);
}

/* ---- memory ---- */

TEST(test_memory_of_an_idle_connection)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    fixture.quiet = true;
    size_t idle = 0;
    for (uint32_t i = 0; i < 1000; i++) {
        frame_append_call(&fixture.in, 2 * i + 1, "/t/Unary", NULL);
        frame_append_message(&fixture.in, 2 * i + 1, bytes_of_string("hello"), true);
        run_server(&fixture);
        clear_records(&fixture);
        if (i == 100) idle = http2_memory_bytes(fixture.grpc);
    }
    assert_int_equal(http2_memory_bytes(fixture.grpc), idle); /* no memory is left behind */
    assert_in_range(idle, 1, 32 * 1024);
    grpc_fixture_free(&fixture);
}

TEST(the_pool_hides_no_overrun_and_no_use_after_free)
{
    struct http2 http2 = {0};
    void *first = http2_alloc(&http2, 10);
    http2_release(&http2, first);
    void *second = http2_alloc(&http2, 10);
    assert_inaccessible(first);
    assert_ends_after(second, 10);
    http2_release(&http2, second);
    http2_trim_pool(&http2);
}
