#include "http/grpc.h"

#include "../unit.h"
#include "base/mem.h"
#include "base/random.h"
#include "grpc_fixture.h"

#define OK_HEADERS ":status=200 content-type=application/grpc"

static struct bytes zeros(size_t size)
{
    static uint8_t memory[3 * 1024 * 1024];
    assert_true(size <= sizeof memory);
    return bytes_of(memory, size);
}

static void append_data(struct grpc_fixture *fixture, uint32_t stream, struct bytes bytes, bool end)
{
    do {
        size_t size = bytes.size < 16384 ? bytes.size : 16384;
        frame_append(&fixture->in, FRAME_DATA, end && size == bytes.size ? FLAG_END_STREAM : 0, stream,
                     bytes_of(bytes.data, size));
        bytes = bytes_of(bytes.data + size, bytes.size - size);
    } while (bytes.size > 0);
}

/* ---- calls ---- */

TEST(test_unary)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    frame_append_preface(&fixture.in);
    frame_append_call(&fixture.in, 1, "/t/Unary", "grpc-timeout: 250m\nhasleader: true\ntoken: secret");
    frame_append_message(&fixture.in, 1, bytes_of_string("hello"), true);
    run_server(&fixture);
    expect_events(&fixture, "call 1 /t/Unary timeout=250000000 hasleader token=secret\n"
                            "message 1 5 hello\n"
                            "closed 1 0\n");
    expect_sent(&fixture, "SETTINGS 3=100000 4=16384 6=65536 9=1\n"
                          "SETTINGS ACK\n"
                          "WINDOW_UPDATE 0 2031617\n"
                          "HEADERS 1 " OK_HEADERS "\n"
                          "DATA 1 10 000000000568656c6c6f\n"
                          "HEADERS 1 END_STREAM grpc-status=0\n");
    assert_int_equal(http2_stream_count(fixture.grpc), 0);
    grpc_fixture_free(&fixture);
}

/* The client may half-close with a separate frame, after the response was sent. The server resets the stream to signal
   that it needs nothing more. */
TEST(test_unary_response_before_half_close)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    frame_append_call(&fixture.in, 1, "/t/Unary", NULL);
    frame_append_message(&fixture.in, 1, bytes_of_string("a"), false);
    run_server(&fixture);
    expect_sent(&fixture, "HEADERS 1 " OK_HEADERS "\n"
                          "DATA 1 6 000000000161\n"
                          "HEADERS 1 END_STREAM grpc-status=0\n"
                          "RST_STREAM 1 0\n");
    expect_events(&fixture, "call 1 /t/Unary\nmessage 1 1 a\nclosed 1 0\n");
    frame_append(&fixture.in, FRAME_DATA, FLAG_END_STREAM, 1, (struct bytes){0}); /* crossed the server's reset */
    run_server(&fixture);
    expect_events(&fixture, "");
    assert_false(http2_done(fixture.grpc));
    grpc_fixture_free(&fixture);
}

TEST(test_streaming_both_ways)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    frame_append_call(&fixture.in, 1, "/t/Echo", NULL);
    run_server(&fixture);
    expect_sent(&fixture, "");
    frame_append_message(&fixture.in, 1, bytes_of_string("a"), false);
    frame_append_message(&fixture.in, 1, (struct bytes){0}, false);
    run_server(&fixture);
    expect_sent(&fixture, "HEADERS 1 " OK_HEADERS "\nDATA 1 11 0000000001610000000000\n");
    frame_append_message(&fixture.in, 1, bytes_of_string("b"), false);
    run_server(&fixture);
    expect_sent(&fixture, "DATA 1 6 000000000162\n");
    frame_append(&fixture.in, FRAME_DATA, FLAG_END_STREAM, 1, (struct bytes){0});
    run_server(&fixture);
    expect_events(&fixture, "call 1 /t/Echo\nmessage 1 1 a\nmessage 1 0\nmessage 1 1 b\nhalf_closed 1\nclosed 1 0\n");
    assert_true(was_sent(&fixture, "HEADERS 1 END_STREAM grpc-status=0"));
    grpc_fixture_free(&fixture);
}

TEST(test_a_message_in_parts)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    frame_append_call(&fixture.in, 1, "/t/Stream", NULL);
    run_server(&fixture);
    clear_records(&fixture);
    struct http2_stream *call = http2_lookup(fixture.grpc, 1);
    grpc_begin_large_message(call, 4);
    grpc_send(call, bytes_of_string("ab"));
    run_server(&fixture);
    expect_sent(&fixture, "DATA 1 7 00000000046162\n");
    grpc_send(call, (struct bytes){0});
    grpc_send(call, bytes_of_string("cd"));
    grpc_send(call, bytes_of_string("e")); /* a complete message */
    run_server(&fixture);
    expect_sent(&fixture, "DATA 1 8 6364000000000165\n");
    /* The call fails in the middle of a message. */
    grpc_begin_large_message(call, 4);
    grpc_send(call, bytes_of_string("a"));
    grpc_finish(call, GRPC_OUT_OF_RANGE, (struct bytes){0});
    grpc_send(call, bytes_of_string("bcd"));
    run_server(&fixture);
    assert_true(was_sent(&fixture, "DATA 1 6 000000000461"));
    assert_true(was_sent(&fixture, "HEADERS 1 END_STREAM grpc-status=11"));
    grpc_fixture_free(&fixture);
}

TEST(test_headers_come_before_the_first_message)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    frame_append_call(&fixture.in, 1, "/t/Stream", NULL);
    run_server(&fixture);
    expect_sent(&fixture, "HEADERS 1 " OK_HEADERS "\n");
    struct http2_stream *call = http2_lookup(fixture.grpc, 1);
    assert_non_null(call);
    grpc_send(call, bytes_of_string("x"));
    grpc_finish(call, GRPC_UNAVAILABLE, bytes_of_string("bye"));
    assert_true(http2_stream_finished(call));
    grpc_send(call, bytes_of_string("too late"));
    grpc_finish(call, GRPC_OK, (struct bytes){0});
    struct buffer *late = grpc_message_begin(call);
    buffer_append_string(late, "too late again");
    grpc_message_end(call);
    run_server(&fixture);
    expect_sent(&fixture, "DATA 1 6 000000000178\n"
                          "HEADERS 1 END_STREAM grpc-status=14 grpc-message=bye\n"
                          "RST_STREAM 1 0\n");
    assert_null(http2_lookup(fixture.grpc, 1));
    grpc_fixture_free(&fixture);
}

TEST(test_error_at_once)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    frame_append_call(&fixture.in, 1, "/t/Fail", NULL);
    frame_append_message(&fixture.in, 1, bytes_of_string("not looked at"), true);
    run_server(&fixture);
    expect_sent(&fixture, "HEADERS 1 END_STREAM " OK_HEADERS " grpc-status=5 grpc-message=no: 100%25 %C3%BCber\n");
    expect_events(&fixture, "call 1 /t/Fail\nclosed 1 0\n");
    grpc_fixture_free(&fixture);
}

TEST(test_every_piece)
{
    for (size_t piece = 1; piece <= 40; piece++) {
        struct grpc_fixture fixture;
        grpc_fixture_init(&fixture, NULL);
        exchange_prefaces(&fixture);
        fixture.piece = piece;
        frame_append_call(&fixture.in, 1, "/t/Echo", NULL);
        append_data(&fixture, 1, bytes_of("\0\0\0\0\3abc\0\0", 10), false);
        append_data(&fixture, 1, bytes_of("\0\0\1d\0\0\0\0\0\0\0\0\0\2e", 15), false);
        append_data(&fixture, 1, bytes_of("f", 1), true);
        run_server(&fixture);
        expect_events(&fixture,
                      "call 1 /t/Echo\nmessage 1 3 abc\nmessage 1 1 d\nmessage 1 0\nmessage 1 2 ef\nhalf_closed 1\n"
                      "closed 1 0\n");
        assert_int_equal(fixture.grpc->buffered_bytes, 0);
        grpc_fixture_free(&fixture);
    }
}

TEST(test_canceled)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    frame_append_call(&fixture.in, 1, "/t/Silent", NULL);
    frame_append_message(&fixture.in, 1, bytes_of_string("a"), true);
    frame_append_call(&fixture.in, 3, "/t/Silent", NULL);
    frame_append_reset(&fixture.in, 1, NGHTTP2_CANCEL);
    run_server(&fixture);
    expect_events(&fixture, "call 1 /t/Silent\nmessage 1 1 a\nhalf_closed 1\ncall 3 /t/Silent\nclosed 1 8\n");
    expect_sent(&fixture, "");
    assert_null(http2_lookup(fixture.grpc, 1));
    struct http2_stream *call = http2_lookup(fixture.grpc, 3);
    http2_reset(call, NGHTTP2_CANCEL);
    expect_events(&fixture, ""); /* no event comes before the call returns */
    run_server(&fixture);
    expect_sent(&fixture, "RST_STREAM 3 8\n");
    expect_events(&fixture, "closed 3 8\n");
    frame_append_call(&fixture.in, 5, "/t/Silent", NULL);
    run_server(&fixture);
    clear_records(&fixture);
    struct buffer events = {0};
    /* The connection closes, and ends its calls. */
    http2_free(fixture.grpc);
    fixture.grpc = NULL;
    expect_events(&fixture, "closed 5 8\n");
    buffer_free(&events);
    grpc_fixture_free(&fixture);
}

/* ---- rejected requests ---- */

static void expect_rejected(const char *headers, const char *response)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    frame_append_call(&fixture.in, 1, "/t/Echo", headers);
    run_server(&fixture);
    struct buffer expected = {0};
    buffer_append_format(&expected, "HEADERS 1 END_STREAM %s\nRST_STREAM 1 0\n", response);
    buffer_append_byte(&expected, 0);
    expect_sent(&fixture, (const char *)expected.data);
    expect_events(&fixture, "");
    assert_false(http2_done(fixture.grpc));
    buffer_free(&expected);
    grpc_fixture_free(&fixture);
}

TEST(test_rejected_headers)
{
    expect_rejected(
        "grpc-timeout: 1",
        ":status=400 content-type=application/grpc grpc-status=13 grpc-message=malformed grpc-timeout: \"1\"");
    expect_rejected(
        "grpc-timeout: 123456789S",
        ":status=400 content-type=application/grpc grpc-status=13 grpc-message=malformed grpc-timeout: \"123456789S\"");
    expect_rejected(
        "grpc-timeout: 5x",
        ":status=400 content-type=application/grpc grpc-status=13 grpc-message=malformed grpc-timeout: \"5x\"");
    expect_rejected(
        "grpc-timeout: -5S",
        ":status=400 content-type=application/grpc grpc-status=13 grpc-message=malformed grpc-timeout: \"-5S\"");
    expect_rejected("grpc-encoding: snappy",
                    OK_HEADERS " grpc-status=12 grpc-message=grpc: Decompressor is not installed for "
                               "grpc-encoding \"snappy\"");
}

TEST(test_rejected_methods_and_types)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    frame_append_request(&fixture.in, 1, "PUT", "/t/Echo", "content-type: application/grpc", true);
    frame_append_request(&fixture.in, 3, "POST", "/t/Echo", "content-type: application/grpc-web", true);
    frame_append_request(&fixture.in, 5, "POST", "/t/Fail", "content-type: application/grpc+proto", true);
    frame_append_request(&fixture.in, 7, "POST", "/t/Fail", "content-type: application/grpc;x=y", true);
    run_server(&fixture);
    expect_sent(
        &fixture,
        "HEADERS 1 END_STREAM :status=405 content-type=application/grpc grpc-status=13 grpc-message=Received a "
        "HEADERS frame with :method \"PUT\" which should be POST\n"
        "HEADERS 3 END_STREAM :status=415 content-type=application/grpc grpc-status=3 grpc-message=invalid gRPC "
        "request content-type \"application/grpc-web\"\n"
        "HEADERS 5 END_STREAM " OK_HEADERS " grpc-status=5 grpc-message=no: 100%25 %C3%BCber\n"
        "HEADERS 7 END_STREAM " OK_HEADERS " grpc-status=5 grpc-message=no: 100%25 %C3%BCber\n");
    expect_events(&fixture, "call 5 /t/Fail\ncall 7 /t/Fail\nclosed 5 0\nclosed 7 0\n");
    grpc_fixture_free(&fixture);
}

static void expect_bad_frame(struct bytes data, bool end, const char *status)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    frame_append_call(&fixture.in, 1, "/t/Echo", NULL);
    frame_append(&fixture.in, FRAME_DATA, end ? FLAG_END_STREAM : 0, 1, data);
    run_server(&fixture);
    struct buffer line = {0};
    buffer_append_format(&line, "HEADERS 1 END_STREAM " OK_HEADERS " %s", status);
    buffer_append_byte(&line, 0);
    if (!was_sent(&fixture, (const char *)line.data))
        fail_msg("%.*s", (int)fixture.sent.size, (const char *)fixture.sent.data);
    expect_events(&fixture, "call 1 /t/Echo\nclosed 1 0\n");
    assert_int_equal(fixture.grpc->buffered_bytes, 0);
    buffer_free(&line);
    grpc_fixture_free(&fixture);
}

TEST(test_bad_frames)
{
    expect_bad_frame(bytes_of("\1\0\0\0\1a", 6), true,
                     "grpc-status=13 grpc-message=grpc: compressed flag set with identity or empty encoding");
    expect_bad_frame(bytes_of("\2\0\0\0\1a", 6), true,
                     "grpc-status=13 grpc-message=grpc: received unexpected payload format 2");
    expect_bad_frame(bytes_of("\0\0\x20\0\1", 5), false,
                     "grpc-status=8 grpc-message=grpc: received message larger than max (2097153 vs. 2097152)");
    expect_bad_frame(bytes_of("\0\xff\xff\xff\xff", 5), true,
                     "grpc-status=8 grpc-message=grpc: received message larger than max (4294967295 vs. 2097152)");
    expect_bad_frame(bytes_of("\0\0\0", 3), true, "grpc-status=13 grpc-message=unexpected EOF");
    expect_bad_frame(bytes_of("\0\0\0\0\2a", 6), true, "grpc-status=13 grpc-message=unexpected EOF");
}

/* ---- large messages and flow control ---- */

/* A client that respects its windows. */
struct sender {
    int64_t stream_window, connection_window;
    struct bytes left;
    uint32_t stream;
};

static int64_t credit_of(const struct grpc_fixture *fixture, uint32_t stream)
{
    char wanted[40];
    struct buffer line = {0};
    buffer_append_format(&line, "WINDOW_UPDATE %u ", stream);
    memcpy(wanted, line.data, line.size);
    wanted[line.size] = '\0';
    int64_t credit = 0;
    for (size_t at = 0; at < fixture->sent.size;) {
        const uint8_t *text = fixture->sent.data + at, *end = memchr(text, '\n', fixture->sent.size - at);
        if ((size_t)(end - text) > line.size && memcmp(text, wanted, line.size) == 0) {
            int64_t number = 0;
            for (const uint8_t *digit = text + line.size; digit < end; digit++) number = number * 10 + (*digit - '0');
            credit += number;
        }
        at += (size_t)(end - text) + 1;
    }
    buffer_free(&line);
    return credit;
}

/* Sends as much as the windows allow. */
static bool send_some(struct grpc_fixture *fixture, struct sender *sender, int64_t *connection_window)
{
    int64_t size = (int64_t)sender->left.size;
    if (size > sender->stream_window) size = sender->stream_window;
    if (size > *connection_window) size = *connection_window;
    if (size <= 0) return false;
    bool end = (size_t)size == sender->left.size;
    append_data(fixture, sender->stream, bytes_of(sender->left.data, (size_t)size), end);
    sender->left = bytes_of(sender->left.data + size, sender->left.size - (size_t)size);
    sender->stream_window -= size;
    *connection_window -= size;
    return true;
}

TEST(test_many_large_messages_at_once)
{
    enum { STREAMS = 40, BYTES = 1024 * 1024 };
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    frame_append_setting(&fixture.in, 4, INT32_MAX);
    frame_append_window_update(&fixture.in, 0, 1u << 30);
    struct buffer message = {0};
    buffer_append(&message, "\0\0\x10\0\0", 5);
    buffer_append(&message, zeros(BYTES).data, BYTES);
    struct sender senders[STREAMS];
    int64_t connection_window = 2048 * 1024;
    for (uint32_t i = 0; i < STREAMS; i++) {
        senders[i] = (struct sender){.stream_window = 16384, .left = buffer_bytes(&message), .stream = 2 * i + 1};
        frame_append_call(&fixture.in, senders[i].stream, "/t/Unary", NULL);
    }
    for (bool on = true; on;) {
        on = false;
        for (uint32_t i = 0; i < STREAMS; i++) on = send_some(&fixture, &senders[i], &connection_window) || on;
        fixture.quiet = true;
        run_server(&fixture);
        for (uint32_t i = 0; i < STREAMS; i++) {
            int64_t credit = credit_of(&fixture, senders[i].stream);
            senders[i].stream_window += credit;
            on = on || credit > 0;
        }
        connection_window += credit_of(&fixture, 0);
        buffer_clear(&fixture.sent);
    }
    for (uint32_t i = 0; i < STREAMS; i++) assert_int_equal(senders[i].left.size, 0);
    assert_int_equal(http2_stream_count(fixture.grpc), 0);
    assert_true(fixture.out_bytes > (size_t)STREAMS * BYTES);
    assert_int_equal(fixture.grpc->buffered_bytes, 0);
    buffer_free(&message);
    grpc_fixture_free(&fixture);
}

/* Checks that a client which respects its windows can send these messages as the first ones of its connection. If it
   doesn't know the server's SETTINGS yet, it learns them after it has filled the larger default window. */
static void assert_windows_suffice(const struct buffer *messages, bool knows)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    fixture.quiet = true;
    frame_append_preface(&fixture.in);
    frame_append_call(&fixture.in, 1, "/t/Silent", NULL);
    int64_t window = knows ? 16384 : 65535; /* for the stream and the connection */
    size_t sent = 0;
    for (int rounds = 0; sent < messages->size; rounds++) {
        size_t size = messages->size - sent < (size_t)window ? messages->size - sent : (size_t)window;
        append_data(&fixture, 1, bytes_of(messages->data + sent, size), sent + size == messages->size);
        sent += size;
        window -= (int64_t)size;
        run_server(&fixture);
        if (rounds == 0) {
            if (!knows) window += 16384 - 65535;
            frame_append(&fixture.in, FRAME_SETTINGS, FLAG_ACK, 0, (struct bytes){0});
            run_server(&fixture);
        }
        window += credit_of(&fixture, 1);
        buffer_clear(&fixture.sent);
        if (sent < messages->size && (window <= 0 || rounds > 100)) {
            fail_msg("%zu bytes, knows %d: stuck after %zu", messages->size, knows, sent);
        }
    }
    assert_non_null(http2_lookup(fixture.grpc, 1));
    assert_int_equal(fixture.grpc->buffered_bytes, 0);
    assert_false(was_sent(&fixture, "RST_STREAM"));
    grpc_fixture_free(&fixture);
}

static void append_message(struct buffer *out, size_t size)
{
    uint8_t prefix[GRPC_PREFIX_BYTES];
    grpc_frame_prefix(prefix, (uint32_t)size);
    buffer_append(out, prefix, sizeof prefix);
    buffer_append(out, zeros(size).data, size);
}

/* After the client has learned the SETTINGS, its window must still be enough for the rest of a message that it has
   begun. */
TEST(test_the_first_message_of_a_connection)
{
    static const size_t sizes[] = {16000, 17000, 40000, 65530, 70000, 200000, 1048576};
    for (size_t i = 0; i < ARRAY_COUNT(sizes); i++) {
        struct buffer message = {0};
        append_message(&message, sizes[i]);
        assert_windows_suffice(&message, false);
        assert_windows_suffice(&message, true);
        buffer_free(&message);
    }
}

/* The same holds for many small messages, for example from a client that creates thousands of watchers. */
TEST(test_the_first_messages_of_a_connection)
{
    static const size_t sizes[] = {1, 11, 100, 5000, 9000};
    for (size_t i = 0; i < ARRAY_COUNT(sizes); i++) {
        struct buffer messages = {0};
        while (messages.size < 200000) append_message(&messages, sizes[i]);
        assert_windows_suffice(&messages, false);
        assert_windows_suffice(&messages, true);
        buffer_free(&messages);
    }
}

/* A stream sends one message after another, some larger than the window. The stream must never get stuck, nor get a
   larger window than it needs. */
TEST(test_a_stream_of_messages_never_stalls)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    frame_append_setting(&fixture.in, 4, INT32_MAX);
    frame_append_window_update(&fixture.in, 0, 1u << 30);
    frame_append_call(&fixture.in, 1, "/t/Echo", NULL);
    fixture.quiet = true;
    struct random random;
    random_seed(&random, 7);
    int64_t stream_window = 16384, connection_window = 2048 * 1024, window_max = 0;
    size_t sent = 0;
    for (int i = 0; i < 300; i++) {
        size_t size = i % 10 == 0 ? 20000 + random_below(&random, 300000) : random_below(&random, 3000);
        struct buffer message = {0};
        uint8_t prefix[5];
        grpc_frame_prefix(prefix, (uint32_t)size);
        buffer_append(&message, prefix, sizeof prefix);
        buffer_append(&message, zeros(size).data, size);
        struct sender sender = {.stream_window = stream_window, .left = buffer_bytes(&message), .stream = 1};
        for (int rounds = 0; sender.left.size > 0; rounds++) {
            size_t left = sender.left.size;
            int64_t size_now = (int64_t)left < sender.stream_window ? (int64_t)left : sender.stream_window;
            if (size_now > connection_window) size_now = connection_window;
            if (size_now > 0) append_data(&fixture, 1, bytes_of(sender.left.data, (size_t)size_now), false);
            sender.left = bytes_of(sender.left.data + size_now, left - (size_t)size_now);
            sender.stream_window -= size_now;
            connection_window -= size_now;
            run_server(&fixture);
            sender.stream_window += credit_of(&fixture, 1);
            connection_window += credit_of(&fixture, 0);
            buffer_clear(&fixture.sent);
            assert_true(rounds < 100);
        }
        stream_window = sender.stream_window;
        if (stream_window > window_max) window_max = stream_window;
        sent += size;
        buffer_free(&message);
    }
    assert_true(fixture.out_bytes > sent);
    assert_in_range(window_max, 1, 32768);
    grpc_fixture_free(&fixture);
}

/* Some clients pad each frame to hide the size of its contents. The server returns the window that the padding used. */
TEST(test_padded_messages)
{
    enum { DATA = 100, PADDING = 200, FRAMES = 1000, WHOLE = 1 + DATA + PADDING };
    for (int large = 0; large <= 1; large++) { /* one message over all frames, or one per frame */
        struct grpc_fixture fixture;
        grpc_fixture_init(&fixture, NULL);
        exchange_prefaces(&fixture);
        frame_append_call(&fixture.in, 1, "/t/Silent", NULL);
        fixture.quiet = true;
        int64_t window = 16384;
        for (int i = 0; i < FRAMES; i++) {
            bool padded = window >= WHOLE; /* the last frames have no space for padding */
            if (window < DATA) fail_msg("large %d: stuck after %d frames", large, i);
            uint8_t payload[WHOLE] = {PADDING};
            if (!large || i == 0) grpc_frame_prefix(payload + 1, (large ? FRAMES : 1) * DATA - GRPC_PREFIX_BYTES);
            struct bytes bytes = padded ? bytes_of(payload, WHOLE) : bytes_of(payload + 1, DATA);
            frame_append(&fixture.in, FRAME_DATA, padded ? 8 /* PADDED */ : 0, 1, bytes);
            run_server(&fixture);
            window += credit_of(&fixture, 1) - (int64_t)bytes.size;
            buffer_clear(&fixture.sent);
        }
        assert_int_equal(fixture.grpc->buffered_bytes, 0);
        grpc_fixture_free(&fixture);
    }
}

/* ---- holding ---- */

TEST(test_held_call)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    frame_append_call(&fixture.in, 1, "/t/Hold", NULL);
    frame_append_message(&fixture.in, 1, bytes_of_string("a"), false);
    append_data(&fixture, 1, bytes_of("\0\0\0\0\2b", 6), false);
    run_server(&fixture);
    expect_events(&fixture, "call 1 /t/Hold\n");
    assert_int_equal(fixture.grpc->buffered_bytes, 12);
    fixture.now += 100 * TIME_NS_PER_S;
    http2_sweep(fixture.grpc, fixture.now); /* the handler is slow, not the client */
    run_server(&fixture);
    append_data(&fixture, 1, bytes_of("c", 1), true);
    run_server(&fixture);
    expect_events(&fixture, "");
    grpc_resume(http2_lookup(fixture.grpc, 1));
    expect_events(&fixture, "message 1 1 a\nmessage 1 2 bc\nhalf_closed 1\n");
    assert_int_equal(fixture.grpc->buffered_bytes, 0);
    grpc_finish(http2_lookup(fixture.grpc, 1), GRPC_OK, (struct bytes){0});
    run_server(&fixture);
    expect_events(&fixture, "closed 1 0\n");
    grpc_fixture_free(&fixture);
}

/* A client can send only one window of data to a held call. */
TEST(test_held_call_fills_a_window)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    frame_append_call(&fixture.in, 1, "/t/Hold", NULL);
    for (int i = 0; i < 16; i++) frame_append_message(&fixture.in, 1, zeros(1019), false);
    run_server(&fixture);
    expect_sent(&fixture, ""); /* no window update */
    frame_append_message(&fixture.in, 1, zeros(1), false);
    run_server(&fixture);
    bool fatal = STREAM_ERRORS_MAY_BE_FATAL && http2_done(fixture.grpc);
    expect_sent(&fixture, fatal ? "GOAWAY 1 3\n" : "RST_STREAM 1 3\n");
    expect_events(&fixture, fatal ? "call 1 /t/Hold\n" : "call 1 /t/Hold\nclosed 1 3\n");
    grpc_fixture_free(&fixture);
}

/* ---- backpressure on responses ---- */

/* If the client's windows are too small for a complete response, the rest is sent when they open. */
TEST(test_complete_responses_wait_for_windows)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    frame_append_preface(&fixture.in);
    frame_append_setting(&fixture.in, 4, 9);
    frame_append_call(&fixture.in, 1, "/t/Unary", NULL);
    frame_append_message(&fixture.in, 1, bytes_of("1234", 4), true); /* exactly as much as the window allows */
    run_server(&fixture);
    assert_true(was_sent(&fixture, "DATA 1 9 "));
    assert_true(was_sent(&fixture, "HEADERS 1 END_STREAM grpc-status=0"));
    clear_records(&fixture);
    frame_append_call(&fixture.in, 3, "/t/Unary", NULL);
    frame_append_message(&fixture.in, 3, bytes_of("12345", 5), true);
    run_server(&fixture);
    assert_true(was_sent(&fixture, "DATA 3 9 "));
    assert_false(was_sent(&fixture, "HEADERS 3 END_STREAM"));
    clear_records(&fixture);
    frame_append_window_update(&fixture.in, 3, 1);
    run_server(&fixture);
    expect_sent(&fixture, "DATA 3 1 35\nHEADERS 3 END_STREAM grpc-status=0\n");
    grpc_fixture_free(&fixture);
}

/* All responses share the connection's window, and use no more than that. */
TEST(test_responses_share_the_connections_window)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    for (uint32_t i = 0; i < 7; i++) {
        frame_append_call(&fixture.in, 2 * i + 1, "/t/Unary", NULL);
        frame_append_message(&fixture.in, 2 * i + 1, zeros(9995), true);
    }
    run_server(&fixture);
    assert_true(was_sent(&fixture, "HEADERS 11 END_STREAM grpc-status=0"));
    assert_true(was_sent(&fixture, "DATA 13 5535"));
    assert_false(was_sent(&fixture, "HEADERS 13 END_STREAM"));
    clear_records(&fixture);
    frame_append_window_update(&fixture.in, 0, 100000);
    run_server(&fixture);
    expect_sent(&fixture, "DATA 13 4465\nHEADERS 13 END_STREAM grpc-status=0\n");
    grpc_fixture_free(&fixture);
}

TEST(test_waiting_bytes_and_low_water_mark)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    frame_append_preface(&fixture.in);
    frame_append_setting(&fixture.in, 4, 1000);
    frame_append_call(&fixture.in, 1, "/t/Stream", NULL);
    run_server(&fixture);
    clear_records(&fixture);
    struct http2_stream *call = http2_lookup(fixture.grpc, 1);
    grpc_send(call, zeros(4995));
    assert_int_equal(http2_stream_waiting_bytes(call), 5000);
    http2_stream_set_low_water_mark(call, 2000);
    run_server(&fixture);
    assert_int_equal(http2_stream_waiting_bytes(call), 4000);
    expect_events(&fixture, "");
    frame_append_window_update(&fixture.in, 1, 1500);
    run_server(&fixture);
    expect_events(&fixture, "");
    frame_append_window_update(&fixture.in, 1, 1500);
    run_server(&fixture);
    expect_events(&fixture, "drained 1 1000\n");
    expect_sent(&fixture, "DATA 1 1000\nDATA 1 1500\nDATA 1 1500\n");
    frame_append_window_update(&fixture.in, 1, 5000);
    run_server(&fixture);
    expect_events(&fixture, ""); /* the event comes only once */
    assert_int_equal(http2_stream_waiting_bytes(call), 0);
    /* The low-water mark is set when the call has already drained. */
    http2_stream_set_low_water_mark(call, 10);
    expect_events(&fixture, "");
    run_server(&fixture);
    expect_events(&fixture, "drained 1 0\n");
    grpc_fixture_free(&fixture);
}

/* The handler sends a new message whenever the last one was sent. In one loop iteration, this continues only until the
   window is closed. */
TEST(test_refilled_until_the_window_closes)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    frame_append_preface(&fixture.in);
    frame_append_call(&fixture.in, 1, "/t/Stream", NULL);
    run_server(&fixture);
    clear_records(&fixture);
    fixture.quiet = true;
    fixture.refill = 995;
    struct http2_stream *call = http2_lookup(fixture.grpc, 1);
    http2_stream_set_low_water_mark(call, 0);
    run_server(&fixture);
    assert_int_equal(fixture.drained_count, 66); /* 65,535 bytes, and one message that waits */
    assert_int_equal(http2_stream_waiting_bytes(call), 66 * 1000 - 65535);
    /* The iteration also stops when the socket's buffer is full. */
    frame_append_window_update(&fixture.in, 1, 1000000);
    frame_append_window_update(&fixture.in, 0, 1000000);
    feed_server(&fixture);
    struct buffer out = {0};
    assert_true(http2_out(fixture.grpc, &out, 10000, fixture.now));
    assert_in_range(out.size, 10000, 12000);
    assert_int_equal(fixture.drained_count, 66 + 11);
    buffer_free(&out);
    grpc_fixture_free(&fixture);
}

/* Many watches whose clients have read everything. Data that was sent no longer counts as memory in use. */
TEST(test_idle_streams_keep_no_buffers)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    exchange_prefaces(&fixture);
    frame_append_window_update(&fixture.in, 0, 1u << 30);
    fixture.quiet = true;
    for (uint32_t i = 0; i < 1000; i++) {
        frame_append_call(&fixture.in, 2 * i + 1, "/t/Echo", NULL);
        frame_append_message(&fixture.in, 2 * i + 1, zeros(3000), false);
    }
    feed_server(&fixture);
    assert_true(http2_is_full(fixture.grpc));
    run_server(&fixture);
    assert_false(http2_is_full(fixture.grpc));
    assert_int_equal(http2_response_bytes(fixture.grpc), 0);
    grpc_fixture_free(&fixture);
}

/* Two responses share the bytes that a loop iteration may send. */
TEST(test_large_responses_in_small_iterations)
{
    struct grpc_fixture fixture;
    grpc_fixture_init(&fixture, NULL);
    frame_append_preface(&fixture.in);
    frame_append_setting(&fixture.in, 4, INT32_MAX);
    frame_append_window_update(&fixture.in, 0, 1u << 30);
    frame_append_call(&fixture.in, 1, "/t/Stream", NULL);
    frame_append_call(&fixture.in, 3, "/t/Stream", NULL);
    run_server(&fixture);
    clear_records(&fixture);
    size_t before = http2_memory_bytes(fixture.grpc);
    for (uint32_t stream = 1; stream <= 3; stream += 2) {
        struct http2_stream *call = http2_lookup(fixture.grpc, (int32_t)stream);
        for (int i = 0; i < 10; i++) grpc_send(call, zeros(100000 - 5));
        grpc_finish(call, GRPC_OK, (struct bytes){0});
    }
    assert_true(http2_memory_bytes(fixture.grpc) - before >= 2000000);
    struct buffer out = {0};
    size_t data = 0;
    while (http2_out(fixture.grpc, &out, 20000, fixture.now)) {
        assert_in_range(out.size, 20000, 20000 + 16384 + 9);
        data += out.size;
        frame_reader_describe(&fixture.reader, buffer_bytes(&out), &fixture.sent);
        buffer_clear(&out);
    }
    frame_reader_describe(&fixture.reader, buffer_bytes(&out), &fixture.sent);
    data += out.size;
    buffer_free(&out);
    assert_in_range(data, 2000000, 2010000);
    assert_true(was_sent(&fixture, "HEADERS 1 END_STREAM grpc-status=0"));
    assert_true(was_sent(&fixture, "HEADERS 3 END_STREAM grpc-status=0"));
    /* Neither response waited for the end of the other. */
    const char *text = (const char *)fixture.sent.data;
    assert_memory_equal(text, "DATA 1 16384\nDATA 3 16384\n", 26);
    assert_int_equal(http2_memory_bytes(fixture.grpc) > before + 20000, false);
    grpc_fixture_free(&fixture);
}
