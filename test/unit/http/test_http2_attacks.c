/*
 * Known attacks on HTTP/2 servers, with frames that are written by hand. Next to each attack is a correct client whose
 * behavior is similar.
 */
#include "http/http2.h"

#include "../unit.h"
#include "base/work.h"
#include "grpc_fixture.h"

static void begin(struct grpc_fixture *fixture)
{
    grpc_fixture_init(fixture, NULL);
    exchange_prefaces(fixture);
    fixture->quiet = true;
}

static bool done(const struct grpc_fixture *fixture)
{
    return http2_done(fixture->grpc);
}

static void assert_goaway(struct grpc_fixture *fixture, const char *why)
{
    struct buffer text = {0};
    buffer_append(&text, fixture->sent.data, fixture->sent.size);
    buffer_append_byte(&text, 0);
    struct buffer wanted = {0};
    buffer_append_format(&wanted, " 11 %s\n", why);
    buffer_append_byte(&wanted, 0);
    const char *found = strstr((const char *)text.data, (const char *)wanted.data);
    if (found == NULL) fail_msg("no GOAWAY with %s in:\n%.2000s", why, (const char *)text.data);
    assert_true(done(fixture));
    /* The connection ignores all further frames. */
    clear_records(fixture);
    frame_append_call(&fixture->in, 99999, "/t/Unary", NULL);
    run_server(fixture);
    expect_sent(fixture, "");
    expect_events(fixture, "");
    buffer_free(&text);
    buffer_free(&wanted);
}

static void assert_still_open(struct grpc_fixture *fixture)
{
    assert_false(done(fixture));
    assert_false(was_sent(fixture, "GOAWAY"));
}

/* CVE-2023-44487: requests that are reset at once cost the server much work, and the client almost nothing. */
TEST(test_rapid_reset)
{
    struct grpc_fixture fixture;
    begin(&fixture);
    size_t fed = 0;
    for (uint32_t i = 0; i < 5000 && !done(&fixture); i++, fed++) {
        frame_append_call(&fixture.in, 2 * i + 1, "/t/Silent", NULL);
        frame_append_reset(&fixture.in, 2 * i + 1, NGHTTP2_CANCEL);
        run_server(&fixture);
    }
    assert_in_range(fed, 500, 1000);
    assert_goaway(&fixture, "too_many_resets");
    grpc_fixture_free(&fixture);

    /* The same within one iteration. The server doesn't wait for the next iteration to react. */
    begin(&fixture);
    for (uint32_t i = 0; i < 5000; i++) {
        frame_append_call(&fixture.in, 2 * i + 1, "/t/Silent", NULL);
        frame_append_reset(&fixture.in, 2 * i + 1, NGHTTP2_CANCEL);
    }
    run_server(&fixture);
    assert_goaway(&fixture, "too_many_resets");
    grpc_fixture_free(&fixture);
}

/* If a client cancels 50 calls per second for an hour, the client or the server is slow. This isn't an attack. */
TEST(test_many_timeouts_are_no_rapid_reset)
{
    struct grpc_fixture fixture;
    begin(&fixture);
    uint32_t stream = 1;
    for (int second = 0; second < 600; second++) {
        for (int i = 0; i < 50; i++, stream += 2) {
            frame_append_call(&fixture.in, stream, "/t/Silent", NULL);
            frame_append_reset(&fixture.in, stream, NGHTTP2_CANCEL);
        }
        fixture.now += TIME_NS_PER_S;
        run_server(&fixture);
    }
    assert_still_open(&fixture);
    grpc_fixture_free(&fixture);
}

/* CVE-2025-8671: frames that make the server reset the request, again and again. */
TEST(test_made_you_reset)
{
    struct grpc_fixture fixture;
    begin(&fixture);
    for (uint32_t i = 0; i < 5000; i++) {
        frame_append_call(&fixture.in, 2 * i + 1, "/t/Silent", NULL);
        frame_append_window_update(&fixture.in, 2 * i + 1, INT32_MAX); /* exceeds 2^31 - 1 in total */
        run_server(&fixture);
        if (i == 0 && STREAM_ERRORS_MAY_BE_FATAL && done(&fixture)) {
            assert_true(was_sent(&fixture, "GOAWAY 1 3"));
            grpc_fixture_free(&fixture);
            return;
        }
        if (i == 10) {
            assert_true(was_sent(&fixture, "RST_STREAM 1 3"));
            assert_still_open(&fixture);
        }
    }
    assert_goaway(&fixture, "too_many_resets");
    grpc_fixture_free(&fixture);
}

/* CVE-2024-27316 and others: a header block that never ends. */
TEST(test_continuation_flood)
{
    for (size_t size = 0; size <= 100; size += 100) {
        struct grpc_fixture fixture;
        begin(&fixture);
        struct buffer block = {0};
        field_append(&block, ":method", "GET");
        frame_append(&fixture.in, FRAME_HEADERS, 0, 1, buffer_bytes(&block));
        buffer_clear(&block);
        while (block.size < size) field_append(&block, "x", "y");
        size_t before = http2_memory_bytes(fixture.grpc);
        for (int i = 0; i < 10000; i++) frame_append(&fixture.in, FRAME_CONTINUATION, 0, 1, buffer_bytes(&block));
        run_server(&fixture);
        assert_true(done(&fixture));
        assert_true(was_sent(&fixture, "GOAWAY 1 11 "));
        assert_true(http2_memory_bytes(fixture.grpc) < before + 64 * 1024);
        buffer_free(&block);
        grpc_fixture_free(&fixture);
    }
}

/* A header block in a few frames is allowed. */
TEST(test_a_few_continuations)
{
    struct grpc_fixture fixture;
    begin(&fixture);
    struct buffer block = {0};
    field_append(&block, ":method", "GET");
    field_append(&block, ":scheme", "http");
    field_append(&block, ":path", "/health");
    field_append(&block, ":authority", "node");
    for (size_t i = 0; i < 8; i++) {
        struct bytes part = bytes_of(block.data + i * 5, i < 7 ? 5 : block.size - 35);
        uint8_t flags = (uint8_t)((i == 0 ? FLAG_END_STREAM : 0) | (i == 7 ? FLAG_END_HEADERS : 0));
        frame_append(&fixture.in, i == 0 ? FRAME_HEADERS : FRAME_CONTINUATION, flags, 1, part);
    }
    run_server(&fixture);
    expect_events(&fixture, "http 1 method=0 /health query= body=0 host=node\nhttp_closed 1 0\n");
    assert_still_open(&fixture);
    buffer_free(&block);
    grpc_fixture_free(&fixture);
}

/* CVE-2019-9515. */
TEST(test_settings_flood)
{
    struct grpc_fixture fixture;
    begin(&fixture);
    for (int i = 0; i < 100; i++) frame_append_setting(&fixture.in, 4, 65535);
    run_server(&fixture);
    assert_still_open(&fixture);
    for (int i = 0; i < 1000; i++) frame_append_setting(&fixture.in, 4, 65535);
    run_server(&fixture);
    assert_goaway(&fixture, "too_many_frames");
    grpc_fixture_free(&fixture);
}

/* One frame tries to change the window of all streams thousands of times. */
TEST(test_many_settings_in_a_frame)
{
    enum { STREAMS = 1000, SETTINGS = 2700 };
    struct grpc_fixture fixture;
    begin(&fixture);
    for (uint32_t i = 0; i < STREAMS; i++) frame_append_call(&fixture.in, 2 * i + 1, "/t/Silent", NULL);
    run_server(&fixture);
    uint8_t settings[6 * SETTINGS] = {0};
    for (size_t i = 0; i < SETTINGS; i++) {
        settings[6 * i + 1] = 4;
        settings[6 * i + 4] = (uint8_t)(i % 2 + 1);
    }
    frame_append(&fixture.in, FRAME_SETTINGS, 0, 0, bytes_of(settings, sizeof settings));
    run_server(&fixture);
    assert_true(was_sent(&fixture, "GOAWAY 1999 11 "));
    assert_true(done(&fixture));
    grpc_fixture_free(&fixture);

    /* In frames of their own, each change is charged for all streams. */
    begin(&fixture);
    for (uint32_t i = 0; i < STREAMS; i++) frame_append_call(&fixture.in, 2 * i + 1, "/t/Silent", NULL);
    run_server(&fixture);
    uint64_t before = work_done();
    for (uint32_t i = 0; i < SETTINGS; i++) frame_append_setting(&fixture.in, 4, i);
    run_server(&fixture);
    assert_in_range(work_done() - before, 50 * STREAMS * WORK_KEY_VISIT, 100 * STREAMS * WORK_KEY_VISIT);
    assert_goaway(&fixture, "too_many_frames");
    grpc_fixture_free(&fixture);
}

/* CVE-2019-9512, and grpc-go's limit for keepalive pings. */
TEST(test_ping_flood)
{
    static const struct bytes payload = {(const uint8_t *)"12345678", 8};
    struct grpc_fixture fixture;
    begin(&fixture);
    for (int i = 0; i < 3; i++) frame_append(&fixture.in, FRAME_PING, 0, 0, payload);
    run_server(&fixture);
    expect_sent(&fixture, "PING ACK 3132333435363738\nPING ACK 3132333435363738\nPING ACK 3132333435363738\n");
    assert_false(done(&fixture));
    frame_append(&fixture.in, FRAME_PING, 0, 0, payload);
    run_server(&fixture);
    assert_goaway(&fixture, "too_many_pings");
    grpc_fixture_free(&fixture);
}

TEST(test_keepalive_pings)
{
    static const struct bytes payload = {(const uint8_t *)"12345678", 8};
    struct grpc_fixture fixture;
    begin(&fixture);
    /* Pings at the highest allowed rate, for hours and without any call. */
    for (int i = 0; i < 2000; i++) {
        fixture.now += 5 * TIME_NS_PER_S;
        frame_append(&fixture.in, FRAME_PING, 0, 0, payload);
        run_server(&fixture);
    }
    assert_still_open(&fixture);
    /* After each response, a ping may come at any time, because clients use it to measure their bandwidth. */
    for (uint32_t i = 0; i < 1000; i++) {
        frame_append_call(&fixture.in, 2 * i + 1, "/t/Unary", NULL);
        frame_append_message(&fixture.in, 2 * i + 1, bytes_of_string("a"), true);
        run_server(&fixture);
        frame_append(&fixture.in, FRAME_PING, 0, 0, payload);
        run_server(&fixture);
    }
    assert_still_open(&fixture);
    /* Pings that come slightly too often. */
    for (int i = 0; i < 4; i++) {
        fixture.now += 5 * TIME_NS_PER_S - 1;
        frame_append(&fixture.in, FRAME_PING, 0, 0, payload);
        run_server(&fixture);
    }
    assert_goaway(&fixture, "too_many_pings");
    grpc_fixture_free(&fixture);
}

/* CVE-2019-9518: empty frames, and other frames that have no effect. */
static void flood(enum frame_type type, struct bytes payload, uint32_t stream)
{
    struct grpc_fixture fixture;
    begin(&fixture);
    frame_append_call(&fixture.in, 1, "/t/Silent", NULL);
    for (int i = 0; i < 100; i++) frame_append(&fixture.in, type, 0, stream, payload);
    run_server(&fixture);
    assert_still_open(&fixture);
    for (int i = 0; i < 11000; i++) frame_append(&fixture.in, type, 0, stream, payload);
    run_server(&fixture);
    assert_goaway(&fixture, "too_many_frames");
    grpc_fixture_free(&fixture);
}

TEST(test_frames_without_effect)
{
    flood(FRAME_DATA, (struct bytes){0}, 1);
    flood(FRAME_PRIORITY, bytes_of("\0\0\0\0\1", 5), 7);
    flood(FRAME_WINDOW_UPDATE, bytes_of("\0\0\0\1", 4), 0);
    flood(FRAME_WINDOW_UPDATE, bytes_of("\0\0\0\1", 4), 1);
}

/* Frames of unknown types are ignored (RFC 9113 §5.5), and use no memory. */
TEST(test_unknown_frames)
{
    struct grpc_fixture fixture;
    begin(&fixture);
    size_t before = http2_memory_bytes(fixture.grpc);
    for (int i = 0; i < 50000; i++) frame_append(&fixture.in, (enum frame_type)0x42, 0xff, 0, bytes_of("abc", 3));
    run_server(&fixture);
    expect_sent(&fixture, "");
    assert_int_equal(http2_memory_bytes(fixture.grpc), before);
    assert_still_open(&fixture);
    grpc_fixture_free(&fixture);
}

/* Feeds `in` with the budget of one step, which must end before the last byte, and then feeds the rest. */
static void assert_flood_is_interrupted(struct grpc_fixture *fixture)
{
    size_t taken = http2_feed(fixture->grpc, buffer_bytes(&fixture->in), work_done() + WORK_STEP_MAX, fixture->now);
    assert_in_range(taken, 1, fixture->in.size / 2);
    buffer_consume(&fixture->in, taken);
    run_server(fixture);
    assert_still_open(fixture);
}

/* These frames reach no handler, and most of them no callback of nghttp2. They must not delay other clients. */
TEST(test_ignored_frames_count_as_work)
{
    struct grpc_fixture fixture;
    begin(&fixture);
    frame_append_call(&fixture.in, 1, "/t/Silent", NULL);
    frame_append_call(&fixture.in, 3, "/t/Silent", NULL);
    frame_append_reset(&fixture.in, 3, NGHTTP2_CANCEL);
    run_server(&fixture);

    for (int i = 0; i < 30000; i++) frame_append(&fixture.in, (enum frame_type)0x42, 0, 0, (struct bytes){0});
    assert_flood_is_interrupted(&fixture);
    for (int i = 0; i < 30000; i++) frame_append(&fixture.in, FRAME_DATA, 0, 3, (struct bytes){0});
    assert_flood_is_interrupted(&fixture);
    for (int i = 0; i < 30000; i++) frame_append(&fixture.in, FRAME_DATA, NGHTTP2_FLAG_PADDED, 1, bytes_of("\0", 1));
    assert_flood_is_interrupted(&fixture);

    /* The header blocks of a closed stream are decoded all the same. Each two bytes add a field to the table. */
    struct buffer block = {0};
    while (block.size < 16000) buffer_append(&block, "\x41\0", 2);
    for (int i = 0; i < 16; i++) {
        frame_append(&fixture.in, FRAME_HEADERS, 0, 3, (struct bytes){0});
        frame_append(&fixture.in, FRAME_CONTINUATION, FLAG_END_HEADERS, 3, buffer_bytes(&block));
    }
    assert_flood_is_interrupted(&fixture);
    buffer_free(&block);
    grpc_fixture_free(&fixture);
}

/* Each frame looks up its stream. If the IDs collide in nghttp2's table, a lookup scans all streams, several times. */
TEST(test_frames_cost_more_with_many_streams)
{
    struct grpc_fixture fixture;
    begin(&fixture);
    for (uint32_t i = 0; i < 1000; i++) frame_append_call(&fixture.in, 2 * i + 1, "/t/Silent", NULL);
    run_server(&fixture);
    for (int i = 0; i < 1000; i++) frame_append(&fixture.in, FRAME_DATA, NGHTTP2_FLAG_PADDED, 1, bytes_of("\0", 1));
    assert_flood_is_interrupted(&fixture);
    grpc_fixture_free(&fixture);
}

/* A client uploads many bodies, and then ends them all in one packet. Each END_STREAM may make the handler parse a
   body. */
TEST(test_ends_of_bodies_respect_the_work_budget)
{
    struct grpc_fixture fixture;
    begin(&fixture);
    for (uint32_t id = 1; id <= 5; id += 2) frame_append_request(&fixture.in, id, "POST", "/wait", NULL, false);
    run_server(&fixture);

    for (uint32_t id = 1; id <= 5; id += 2)
        frame_append(&fixture.in, FRAME_DATA, FLAG_END_STREAM, id, (struct bytes){0});
    assert_int_equal(http2_feed(fixture.grpc, buffer_bytes(&fixture.in), work_done(), fixture.now),
                     fixture.in.size / 3);
    expect_events(&fixture, "http 1 method=2 /wait query= body=0 host=node\n");
    grpc_fixture_free(&fixture);
}

/* Appends 1,000 requests that repeat a field of 4,000 bytes from HPACK's table. */
static void append_repeated_field(struct grpc_fixture *fixture, const char *name, const char *prefix, int repeat_count)
{
    struct buffer value = {0}, block = {0};
    buffer_append_string(&value, prefix);
    while (value.size < 4000) buffer_append_string(&value, "\xc3\xa9");
    for (uint32_t i = 0; i < 1000; i++) {
        buffer_clear(&block);
        buffer_append_string(&block, "\x83\x86\x84\x01\x04node"); /* POST http://node/ */
        size_t at = block.size;
        if (i == 0) field_append_bytes(&block, name, buffer_bytes(&value));
        if (i == 0) block.data[at] = 0x40; /* with indexing */
        for (int k = 0; k < repeat_count; k++) buffer_append_byte(&block, 0x80 + 62);
        frame_append(&fixture->in, FRAME_HEADERS, FLAG_END_HEADERS | FLAG_END_STREAM, 2 * i + 1, buffer_bytes(&block));
    }
    buffer_free(&value);
    buffer_free(&block);
}

/* A request of 20 bytes can make the server check 60 KB of fields, or percent-encode 4 KB for an error message. */
TEST(test_repeated_fields_count_as_work)
{
    struct grpc_fixture fixture;
    begin(&fixture);
    append_repeated_field(&fixture, "x", "", 14);
    http2_feed(fixture.grpc, buffer_bytes(&fixture.in), work_done() + WORK_STEP_MAX, fixture.now);
    assert_in_range(http2_stream_count(fixture.grpc), 1, 20);
    grpc_fixture_free(&fixture);

    begin(&fixture);
    append_repeated_field(&fixture, "content-type", "application/grpcx", 1);
    http2_feed(fixture.grpc, buffer_bytes(&fixture.in), work_done() + WORK_STEP_MAX, fixture.now);
    assert_in_range(http2_stream_count(fixture.grpc), 1, 20);
    grpc_fixture_free(&fixture);
}

static void append_large_request(struct grpc_fixture *fixture, uint32_t stream, size_t path_bytes, size_t value_bytes)
{
    static uint8_t value[HTTP2_HEADER_LIST_BYTES_MAX];
    memset(value, '/', sizeof value);
    struct buffer block = {0};
    field_append(&block, ":method", "GET");
    field_append(&block, ":scheme", "http");
    field_append_bytes(&block, ":path", bytes_of(value, path_bytes));
    field_append(&block, ":authority", "node");
    field_append_bytes(&block, "x", bytes_of(value, value_bytes));
    for (size_t at = 0; at < block.size; at += 16384) {
        size_t size = block.size - at < 16384 ? block.size - at : 16384;
        uint8_t flags = (uint8_t)((at == 0 ? FLAG_END_STREAM : 0) | (at + size == block.size ? FLAG_END_HEADERS : 0));
        frame_append(&fixture->in, at == 0 ? FRAME_HEADERS : FRAME_CONTINUATION, flags, stream,
                     bytes_of(block.data + at, size));
    }
    buffer_free(&block);
}

TEST(test_large_headers)
{
    struct grpc_fixture fixture;
    begin(&fixture);
    append_large_request(&fixture, 1, 1, HTTP2_HEADER_LIST_BYTES_MAX - 1000);
    append_large_request(&fixture, 3, 1, HTTP2_HEADER_LIST_BYTES_MAX);
    append_large_request(&fixture, 5, HTTP2_HEADER_LIST_BYTES_MAX / 2, HTTP2_HEADER_LIST_BYTES_MAX / 2);
    run_server(&fixture);
    assert_true(was_sent(&fixture, "HEADERS 1 :status=200"));
    assert_true(was_sent(&fixture, "HEADERS 3 END_STREAM :status=431"));
    assert_true(was_sent(&fixture, "HEADERS 5 END_STREAM :status=431"));
    assert_still_open(&fixture);
    struct buffer lines = {0};
    for (int i = 0; i < 101; i++) buffer_append_format(&lines, "x%d: y\n", i);
    buffer_append_byte(&lines, 0);
    frame_append_request(&fixture.in, 7, "GET", "/health", (const char *)lines.data, true);
    run_server(&fixture);
    assert_true(was_sent(&fixture, "HEADERS 7 END_STREAM :status=431"));
    assert_still_open(&fixture);
    buffer_free(&lines);
    grpc_fixture_free(&fixture);
}

/* A field of 4,000 bytes goes into the dynamic table. Then each byte of the block repeats this field. */
TEST(test_hpack_bomb)
{
    struct grpc_fixture fixture;
    begin(&fixture);
    static char value[4001];
    memset(value, 'x', sizeof value - 1);
    struct buffer block = {0};
    field_append(&block, ":method", "GET");
    field_append(&block, ":scheme", "http");
    field_append(&block, ":path", "/");
    size_t at = block.size;
    field_append(&block, "x", value);
    block.data[at] = 0x40; /* with indexing */
    for (int i = 0; i < 10000; i++) buffer_append_byte(&block, 0x80 + 62);
    frame_append(&fixture.in, FRAME_HEADERS, FLAG_END_HEADERS | FLAG_END_STREAM, 1, buffer_bytes(&block));
    size_t before = http2_memory_bytes(fixture.grpc);
    run_server(&fixture);
    assert_true(http2_memory_bytes(fixture.grpc) < before + 128 * 1024);
    assert_goaway(&fixture, "too_large_headers");
    buffer_free(&block);
    grpc_fixture_free(&fixture);
}

/* CVE-2019-9517 and similar: a response whose window stays closed must not stay in memory forever. */
TEST(test_stalled_response)
{
    static uint8_t large[1000000];
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    frame_append_preface(&fixture.in);
    frame_append_setting(&fixture.in, 4, 0);
    for (uint32_t stream = 1; stream <= 3; stream += 2) frame_append_call(&fixture.in, stream, "/t/Stream", NULL);
    run_server(&fixture);
    size_t before = http2_memory_bytes(fixture.grpc);
    for (int32_t stream = 1; stream <= 3; stream += 2) {
        grpc_send(http2_lookup(fixture.grpc, stream), bytes_of(large, sizeof large));
    }
    assert_true(http2_memory_bytes(fixture.grpc) > before + 2 * sizeof large);
    fixture.now += 50 * TIME_NS_PER_S;
    frame_append_window_update(&fixture.in, 1, 1000); /* the first response makes progress */
    frame_append_window_update(&fixture.in, 3, 10);   /* the second one only seems to */
    run_server(&fixture);
    clear_records(&fixture);
    fixture.now += 20 * TIME_NS_PER_S;
    http2_sweep(fixture.grpc, fixture.now);
    /* The memory is freed at once, because the socket may not accept bytes either. */
    assert_true(http2_memory_bytes(fixture.grpc) < before + sizeof large + 10000);
    run_server(&fixture);
    expect_sent(&fixture, "RST_STREAM 3 2\n");
    expect_events(&fixture, "closed 3 2\n");
    fixture.now += 50 * TIME_NS_PER_S;
    http2_sweep(fixture.grpc, fixture.now);
    run_server(&fixture);
    expect_events(&fixture, "closed 1 2\n");
    assert_true(http2_memory_bytes(fixture.grpc) < before + 10000);
    assert_false(done(&fixture));
    grpc_fixture_free(&fixture);
}

/* A response waits, and the client sends window updates of one byte. Each costs the server a frame of ten bytes. */
TEST(test_tiny_windows)
{
    static uint8_t large[1000000];
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    frame_append_preface(&fixture.in);
    frame_append_setting(&fixture.in, 4, 1);
    frame_append_call(&fixture.in, 1, "/t/Stream", NULL);
    run_server(&fixture);
    fixture.quiet = true;
    grpc_send(http2_lookup(fixture.grpc, 1), bytes_of(large, sizeof large));
    int fed = 0;
    for (; fed < 20000 && !done(&fixture); fed++) {
        frame_append_window_update(&fixture.in, 1, 1);
        run_server(&fixture);
    }
    assert_in_range(fed, 5000, 10000);
    assert_goaway(&fixture, "too_many_frames");
    grpc_fixture_free(&fixture);

    /* The same with SETTINGS that change the window of all streams. */
    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    fixture.quiet = true;
    frame_append_call(&fixture.in, 1, "/t/Stream", NULL);
    run_server(&fixture);
    grpc_send(http2_lookup(fixture.grpc, 1), bytes_of(large, sizeof large));
    for (uint32_t i = 0; i < 1000; i++) {
        frame_append_setting(&fixture.in, 4, 65536 + i);
        feed_server(&fixture);
    }
    run_server(&fixture);
    assert_goaway(&fixture, "too_many_frames");
    grpc_fixture_free(&fixture);
}

/* A client that updates its window often, but reads the data, is served. */
TEST(test_a_busy_reader)
{
    static uint8_t part[1000];
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    fixture.quiet = true;
    frame_append_call(&fixture.in, 1, "/t/Stream", NULL);
    run_server(&fixture);
    for (int i = 0; i < 50000; i++) {
        grpc_send(http2_lookup(fixture.grpc, 1), bytes_of(part, sizeof part - 5));
        frame_append_window_update(&fixture.in, 0, sizeof part);
        frame_append_window_update(&fixture.in, 1, sizeof part);
        run_server(&fixture);
        buffer_clear(&fixture.sent);
    }
    assert_still_open(&fixture);
    assert_int_equal(http2_stream_waiting_bytes(http2_lookup(fixture.grpc, 1)), 0);
    grpc_fixture_free(&fixture);
}

/* The three forms of Slowloris. */
TEST(test_slow_requests)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    fixture.now += 11 * TIME_NS_PER_S;
    http2_sweep(fixture.grpc, fixture.now); /* the client never sent its preface */
    run_server(&fixture);
    assert_true(was_sent(&fixture, "GOAWAY 0 0 too_slow"));
    assert_true(done(&fixture));
    grpc_fixture_free(&fixture);

    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    struct buffer block = {0};
    field_append(&block, ":method", "GET");
    frame_append(&fixture.in, FRAME_HEADERS, 0, 1, buffer_bytes(&block));
    run_server(&fixture);
    fixture.now += 11 * TIME_NS_PER_S;
    http2_sweep(fixture.grpc, fixture.now); /* a header block that never ends */
    run_server(&fixture);
    assert_true(done(&fixture));
    buffer_free(&block);
    grpc_fixture_free(&fixture);

    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    frame_append_call(&fixture.in, 1, "/t/Echo", NULL);
    frame_append(&fixture.in, FRAME_DATA, 0, 1, bytes_of("\0\0\0\0\5ab", 7));
    frame_append_call(&fixture.in, 3, "/t/Echo", NULL);
    frame_append_message(&fixture.in, 3, bytes_of_string("whole"), false);
    frame_append_request(&fixture.in, 5, "POST", "/v1/data", NULL, false);
    run_server(&fixture);
    clear_records(&fixture);
    fixture.now += 59 * TIME_NS_PER_S;
    http2_sweep(fixture.grpc, fixture.now);
    run_server(&fixture);
    expect_sent(&fixture, "");
    fixture.now += 2 * TIME_NS_PER_S;
    http2_sweep(fixture.grpc, fixture.now); /* bodies that never end; an idle stream between messages isn't affected */
    run_server(&fixture);
    expect_sent(&fixture, "RST_STREAM 1 8\nRST_STREAM 5 8\n");
    expect_events(&fixture, "closed 1 8\n");
    assert_non_null(http2_lookup(fixture.grpc, 3));
    assert_int_equal(http2_stream_count(fixture.grpc), 1);
    grpc_fixture_free(&fixture);
}

/* On a slow link, a client may send its large messages one after the other, so the second one pauses for long. */
TEST(test_a_message_has_no_minimum_speed)
{
    struct grpc_fixture fixture;
    begin(&fixture);
    for (uint32_t id = 1; id <= 3; id += 2) {
        frame_append_call(&fixture.in, id, "/t/Silent", NULL);
        frame_append(&fixture.in, FRAME_DATA, 0, id, bytes_of("\0\0\1\0\0", 5));
    }
    for (int i = 0; i < 20; i++) {
        frame_append(&fixture.in, FRAME_DATA, 0, 1, bytes_of_string("x"));
        run_server(&fixture);
        fixture.now += 50 * TIME_NS_PER_S;
        http2_sweep(fixture.grpc, fixture.now);
    }
    assert_int_equal(http2_stream_count(fixture.grpc), 2);
    grpc_fixture_free(&fixture);
}

/* A frame of 16 KiB takes minutes at 100 bytes a second. */
TEST(test_a_part_of_a_frame_is_progress)
{
    static const uint8_t message[100] = {0, 0, 0, 1, 0};
    struct grpc_fixture fixture;
    struct buffer frame = {0};
    begin(&fixture);
    frame_append_call(&fixture.in, 1, "/t/Silent", NULL);
    frame_append(&frame, FRAME_DATA, 0, 1, bytes_of(message, sizeof message));
    for (size_t i = 0; i < frame.size; i++) {
        buffer_append_byte(&fixture.in, frame.data[i]);
        run_server(&fixture);
        fixture.now += 50 * TIME_NS_PER_S;
        http2_sweep(fixture.grpc, fixture.now);
    }
    assert_non_null(http2_lookup(fixture.grpc, 1));
    buffer_free(&frame);
    grpc_fixture_free(&fixture);
}

/* A client begins many large messages at once. The owner can see how much of them has arrived. */
TEST(test_many_incomplete_messages)
{
    static uint8_t part[16384] = {0, 0, 0x10, 0, 0}; /* the beginning of a message of 1 MiB */
    struct grpc_fixture fixture;
    begin(&fixture);
    for (uint32_t i = 0; i < 1000; i++) {
        frame_append_call(&fixture.in, 2 * i + 1, "/t/Echo", NULL);
        frame_append(&fixture.in, FRAME_DATA, 0, 2 * i + 1, bytes_of(part, sizeof part));
        run_server(&fixture);
    }
    assert_int_equal(http2_buffered_bytes(fixture.grpc), 1000 * sizeof part);
    assert_in_range(http2_memory_bytes(fixture.grpc), 1000 * sizeof part, 1100 * sizeof part);
    assert_still_open(&fixture);
    grpc_fixture_free(&fixture);
}

/* A client opens as many streams as it can, and none of them ever ends. */
TEST(test_many_streams)
{
    struct grpc_fixture fixture;
    struct http2_limits limits = http2_limits_default();
    limits.streams_max = 1000;
    grpc_fixture_init(&fixture, &limits);
    exchange_prefaces(&fixture);
    fixture.quiet = true;
    size_t before = http2_memory_bytes(fixture.grpc);
    for (uint32_t i = 0; i < 1000; i++) {
        frame_append_call(&fixture.in, 2 * i + 1, "/t/Silent", NULL);
        frame_append_message(&fixture.in, 2 * i + 1, bytes_of_string("x"), false);
    }
    run_server(&fixture);
    assert_int_equal(http2_stream_count(fixture.grpc), 1000);
    assert_in_range(http2_memory_bytes(fixture.grpc) - before, 1, 1500 * 1000);
    assert_still_open(&fixture);
    frame_append_call(&fixture.in, 2001, "/t/Silent", NULL);
    run_server(&fixture);
    assert_int_equal(http2_stream_count(fixture.grpc), 1000);
    grpc_fixture_free(&fixture);
}

/* The workers of one process wait for a lock, and then all give up. */
TEST(test_canceling_many_waiting_calls_is_no_attack)
{
    enum { CALLS = 12000 };
    struct grpc_fixture fixture;
    begin(&fixture);
    for (uint32_t i = 0; i < CALLS; i++) frame_append_call(&fixture.in, 2 * i + 1, "/t/Silent", NULL);
    run_server(&fixture);
    assert_int_equal(http2_stream_count(fixture.grpc), CALLS);

    fixture.now += 100 * TIME_NS_PER_MS;
    for (uint32_t i = 0; i < CALLS; i++) frame_append_reset(&fixture.in, 2 * i + 1, NGHTTP2_CANCEL);
    run_server(&fixture);
    assert_int_equal(http2_stream_count(fixture.grpc), 0);
    assert_false(done(&fixture));
    grpc_fixture_free(&fixture);
}

TEST(test_an_unread_stream_holds_up_no_other)
{
    static uint8_t large[3000000];
    struct grpc_fixture fixture;
    begin(&fixture);
    frame_append_window_update(&fixture.in, 0, sizeof large);
    for (uint32_t stream = 1; stream <= 3; stream += 2) frame_append_call(&fixture.in, stream, "/t/Stream", NULL);
    run_server(&fixture);
    grpc_send(http2_lookup(fixture.grpc, 1), bytes_of(large, sizeof large));
    http2_stream_set_low_water_mark(http2_lookup(fixture.grpc, 3), 0);
    run_server(&fixture);
    assert_int_equal(fixture.drained_count, 0);

    fixture.now += TIME_NS_PER_S;
    assert_true(http2_sweep(fixture.grpc, fixture.now));
    run_server(&fixture);
    assert_int_equal(fixture.drained_count, 1);
    grpc_fixture_free(&fixture);
}

TEST(test_no_preface)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    buffer_append_string(&fixture.in, "GET / HTTP/1.1\r\nHost: node\r\n\r\n");
    run_server(&fixture);
    expect_sent(&fixture, ""); /* the peer doesn't speak HTTP/2 (RFC 9113 §3.4) */
    assert_true(done(&fixture));
    grpc_fixture_free(&fixture);
}

/* Calls at full speed, with everything else that clients send, while no time passes. */
TEST(test_honest_work_is_never_an_attack)
{
    struct grpc_fixture fixture;
    begin(&fixture);
    uint32_t stream = 1;
    for (int i = 0; i < 30000; i++, stream += 2) {
        frame_append_call(&fixture.in, stream, i % 10 == 0 ? "/t/Silent" : "/t/Unary", NULL);
        frame_append_message(&fixture.in, stream, bytes_of_string("hello"), true);
        if (i % 10 == 0) frame_append_reset(&fixture.in, stream, NGHTTP2_CANCEL);
        frame_append_window_update(&fixture.in, 0, 10);
        if (i % 100 == 0) {
            run_server(&fixture);
            assert_still_open(&fixture);
            clear_records(&fixture);
        }
    }
    grpc_fixture_free(&fixture);
}
