#include "net_harness.h"

#include <errno.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "../sanitizer.h"
#include "base/mem.h"
#include "base/random.h"

/* ---- data ---- */

#define LARGE_BYTES (6u * 1024 * 1024)

#define ECHO_QUEUE_MAX (128u * 1024)

static void echo(struct end *end, struct bytes bytes)
{
    write_bytes(end, bytes.data, bytes.size);
    if (net_queued_bytes(test.net, end->stream) > ECHO_QUEUE_MAX) net_pause(test.net, end->stream, true);
}

static void resume(struct end *end)
{
    net_pause(test.net, end->stream, false);
}

static void echo_all(struct end *end)
{
    end->on_received = echo;
    end->on_drained = resume;
}

static bool large_is_back(void)
{
    return test.clients[0].received.size == LARGE_BYTES;
}

static bool nothing_is_queued(void)
{
    return net_queued_bytes(test.net, test.clients[0].stream) == 0;
}

TEST_WITH(large_data_is_echoed_intact, net_test_begin, net_test_finish)
{
    uint8_t *data = random_bytes(LARGE_BYTES, 1);
    test.on_accepted = echo_all;
    struct end *client = connect_end();
    /* Half of the data is written before the connection is established, in pieces and parts of all sizes, including
       empty ones. */
    struct random random;
    random_seed(&random, 2);
    size_t at = 0;
    while (at < LARGE_BYTES) {
        struct bytes parts[200];
        size_t count = random_between(&random, 0, ARRAY_COUNT(parts));
        for (size_t i = 0; i < count; i++) {
            size_t size = random_below(&random, random_chance(&random, 20) ? 100000 : 700);
            if (size > LARGE_BYTES - at) size = LARGE_BYTES - at;
            parts[i] = size > 0 ? bytes_of(data + at, size) : bytes_of(NULL, 0);
            at += size;
        }
        net_write(test.net, client->stream, parts, count);
        if (at > LARGE_BYTES / 2 && !client->connected) {
            assert_int_equal(net_queued_bytes(test.net, client->stream), at);
            run_until(pair_is_up);
        }
    }
    run_events_until(large_is_back);
    assert_memory_equal(client->received.data, data, LARGE_BYTES);
    assert_true(client->drained > 0);
    run_until(nothing_is_queued);
    mem_free(data);
}

static int round_trips_left;

static void echo_round_trip(struct end *end, struct bytes bytes)
{
    assert_int_equal(bytes.size, 4);
    if (--round_trips_left > 0) write_text(end, "ping");
}

static bool round_trips_are_over(void)
{
    return round_trips_left == 0;
}

TEST_WITH(small_round_trips_are_never_queued, net_test_begin, net_test_finish)
{
    test.on_accepted = echo_all;
    struct end *client = connect_end();
    client->on_received = echo_round_trip;
    run_until(pair_is_up);
    round_trips_left = 1000;
    write_text(client, "ping");
    assert_int_equal(net_queued_bytes(test.net, client->stream), 0);
    run_events_until(round_trips_are_over);
    assert_int_equal(client->drained, 0);
    assert_int_equal(test.servers[0].drained, 0);
    assert_int_equal(strncmp(test.peer, "127.0.0.1:", 10), 0);
}

static bool early_is_there(void)
{
    return test.servers[0].received.size == 12;
}

static void write_now(struct end *end)
{
    write_text(end, "now.");
}

static const uint8_t *last_received;

static void overrun_received(struct end *end, struct bytes bytes)
{
    (void)end;
    assert_ends_after(bytes.data, bytes.size);
    last_received = bytes.data;
}

static bool has_received(void)
{
    return last_received != NULL;
}

TEST_WITH(the_sanitizer_sees_where_and_when_received_bytes_end, net_test_begin, net_test_finish)
{
    test.on_accepted = echo_all;
    struct end *client = connect_end();
    client->on_received = overrun_received;
    write_text(client, "ping");
    run_until(has_received);
    assert_inaccessible(last_received);
}

TEST_WITH(what_is_written_early_goes_first, net_test_begin, net_test_finish)
{
    test.on_accepted = keep_all;
    struct end *client = connect_end();
    client->on_connected = write_now;
    write_text(client, "before, ");
    assert_int_equal(net_queued_bytes(test.net, client->stream), 8);
    run_events_until(early_is_there);
    assert_memory_equal(test.servers[0].received.data, "before, now.", 12);
    assert_int_equal(client->drained, 1);
}

/* ---- backpressure ---- */

static void pause_at_once(struct end *end)
{
    end->keep = true;
    net_pause(test.net, end->stream, true);
}

static size_t plain_sent;

static bool plain_is_there(void)
{
    return test.servers[0].received.size == plain_sent;
}

TEST_WITH(a_paused_stream_blocks_the_sender, net_test_begin, net_test_finish)
{
    test.on_accepted = pause_at_once;
    int fd = connect_plain();
    run_until(one_accepted);
    uint8_t *data = random_bytes(1 << 20, 3);
    plain_sent = 0;
    for (;;) {
        ssize_t size = send(fd, data + plain_sent % 1024, 1024, MSG_DONTWAIT);
        if (size < 0) break;
        plain_sent += (size_t)size;
        assert_true(plain_sent < 64u * 1024 * 1024); /* otherwise nothing limits the sender */
        if (plain_sent % (256 * 1024) == 0) run_iterations(1);
    }
    assert_int_equal(errno, EAGAIN);
    run_iterations(3);
    assert_int_equal(test.servers[0].received_count, 0);

    net_pause(test.net, test.servers[0].stream, false);
    run_until(plain_is_there);
    assert_true(send(fd, data, 1024, MSG_DONTWAIT) > 0);
    close(fd);
    mem_free(data);
}

static void pause_after_first(struct end *end, struct bytes bytes)
{
    (void)bytes;
    net_pause(test.net, end->stream, true);
}

static bool server_has_received(void)
{
    return test.servers[0].received_count > 0;
}

TEST_WITH(pausing_within_received_stops_the_next_one, net_test_begin, net_test_finish)
{
    test.on_accepted = keep_all;
    int fd = connect_plain();
    run_until(one_accepted);
    test.servers[0].on_received = pause_after_first;
    uint8_t *data = random_bytes(3 * NET_RECEIVE_BYTES, 4);
    size_t sent = 0;
    /* More than one buffer waits before the first callback. */
    while (sent < 3 * NET_RECEIVE_BYTES) {
        ssize_t size = send(fd, data + sent, 3 * NET_RECEIVE_BYTES - sent, 0);
        assert_true(size > 0);
        sent += (size_t)size;
    }
    run_until(server_has_received);
    run_iterations(3);
    assert_in_range(test.servers[0].received_count, 1, NET_RECEIVE_BYTES);
    assert_false(test.servers[0].closed);

    /* EOF isn't delivered to a paused stream either. */
    close(fd);
    run_iterations(3);
    assert_false(test.servers[0].closed);
    test.servers[0].on_received = NULL;
    net_pause(test.net, test.servers[0].stream, false);
    run_until(server_closed);
    assert_int_equal(test.servers[0].reason, NET_CLOSED_BY_PEER);
    assert_int_equal(test.servers[0].received.size, 3 * NET_RECEIVE_BYTES);
    assert_memory_equal(test.servers[0].received.data, data, 3 * NET_RECEIVE_BYTES);
    mem_free(data);
}

static void pause_and_resume(uv_check_t *check)
{
    const struct end *end = check->data;
    net_pause(test.net, end->stream, true);
    net_pause(test.net, end->stream, false);
}

/* libuv runs check handles after socket events, and before the callbacks of closed handles. */
TEST_WITH(a_stream_can_be_paused_while_it_connects, net_test_begin, net_test_finish)
{
    uv_check_t check = {.data = connect_end()};
    assert_int_equal(uv_check_init(os_loop_uv(test.loop), &check), 0);
    assert_int_equal(uv_check_start(&check, pause_and_resume), 0);
    run_until(client_connected);
    uv_close((uv_handle_t *)&check, NULL);
    run_iterations(1);
}

/* Sends until the kernel has accepted no bytes for a while. */
static size_t send_until_blocked(int fd)
{
    static const uint8_t data[65536];
    struct pollfd writable = {.fd = fd, .events = POLLOUT};
    size_t sent = 0;
    while (poll(&writable, 1, 200) > 0) {
        ssize_t size = send(fd, data, sizeof data, MSG_DONTWAIT);
        if (size > 0) sent += (size_t)size;
        assert_true(sent < 64u * 1024 * 1024); /* otherwise nothing limits the sender */
    }
    return sent;
}

TEST_WITH(a_stalled_loop_blocks_the_sender, net_test_begin, net_test_finish)
{
    int fd = connect_plain();
    run_until(one_accepted);
    run_iterations(1);
    plain_sent = send_until_blocked(fd);
    test.servers[0].keep = true;
    run_until(plain_is_there);
    plain_sent += send_until_blocked(fd);
    close(fd);
    run_until(server_closed);
    assert_int_equal(test.servers[0].received.size, plain_sent);
}

static int drained_before;

static bool server_has_drained(void)
{
    return test.servers[0].drained > drained_before;
}

static bool half_is_read(void)
{
    return net_queued_bytes(test.net, test.servers[0].stream) < 12u << 20;
}

TEST_WITH(unread_bytes_of_a_slow_reader_are_counted, net_test_begin, net_test_finish)
{
    static const uint8_t part[1 << 20];
    int fd = connect_plain();
    /* Otherwise the kernel may let the buffer grow while the reader is fast, until it takes all the rest. */
    assert_int_equal(setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &(int){sizeof part}, sizeof(int)), 0);
    run_until(one_accepted);
    size_t written = 0;
    while (net_queued_bytes(test.net, test.servers[0].stream) < 16 * sizeof part) { /* more than the sockets buffer */
        write_bytes(&test.servers[0], part, sizeof part);
        written += sizeof part;
        assert_true(written < 64u * 1024 * 1024);
        run_iterations(2);
    }
    drained_before = test.servers[0].drained;
    run_iterations(20);
    assert_in_range(net_queued_bytes(test.net, test.servers[0].stream), 1, 17 * sizeof part);
    assert_int_equal(test.servers[0].drained, drained_before);

    /* Progress is also visible before everything is sent. This distinguishes a slow reader from one that reads
       nothing. */
    uint8_t *got = mem_alloc(written);
    size_t size = 0;
    while (size < written) {
        size_t wanted = size < written / 2 ? written / 2 - size : written - size;
        ssize_t more = recv(fd, got, wanted, MSG_DONTWAIT);
        if (more > 0) size += (size_t)more;
        if (more < 0) run_iterations(1);
        if (size != written / 2) continue;
        run_until(half_is_read);
        assert_int_equal(test.servers[0].drained, drained_before);
    }
    run_until(server_has_drained);
    assert_int_equal(net_queued_bytes(test.net, test.servers[0].stream), 0);
    close(fd);
    mem_free(got);
}

/* ---- closing streams ---- */

TEST_WITH(an_orderly_end_comes_after_the_bytes, net_test_begin, net_test_finish)
{
    test.on_accepted = keep_all;
    int fd = connect_plain();
    assert_int_equal(send(fd, "last words", 10, 0), 10);
    close(fd);
    run_events_until(server_closed);
    assert_int_equal(test.servers[0].reason, NET_CLOSED_BY_PEER);
    assert_int_equal(test.servers[0].received.size, 10);
    assert_true(nothing_is_open());
}

TEST_WITH(a_reset_is_reported_after_the_bytes, net_test_begin, net_test_finish)
{
    test.on_accepted = keep_all;
    int fd = connect_plain();
    run_until(one_accepted);
    assert_int_equal(send(fd, "last words", 10, 0), 10);
    reset_plain(fd);
    run_events_until(server_closed);
    assert_int_equal(test.servers[0].reason, NET_RESET);
    assert_int_equal(test.servers[0].received.size, 10);
}

TEST_WITH(a_peer_that_dies_with_unread_bytes_is_a_reset, net_test_begin, net_test_finish)
{
    int fd = connect_plain();
    run_until(one_accepted);
    write_text(&test.servers[0], "never read");
    run_iterations(1);
    char byte;
    assert_int_equal(recv(fd, &byte, 1, MSG_PEEK), 1); /* the byte is there */
    close(fd);
    run_until(server_closed);
    assert_int_equal(test.servers[0].reason, NET_RESET);
}

TEST_WITH(a_reset_while_writing_reaches_a_paused_stream, net_test_begin, net_test_finish)
{
    test.on_accepted = pause_at_once;
    int fd = connect_plain();
    run_until(one_accepted);
    reset_plain(fd);
    write_text(&test.servers[0], "into the void");
    assert_false(test.servers[0].closed); /* not during the call */
    write_text(&test.servers[0], "and more");
    assert_int_equal(net_queued_bytes(test.net, test.servers[0].stream), 0);
    run_events_until(server_closed);
    assert_int_equal(test.servers[0].reason, NET_RESET);
}

static int failing_plain = -1;

/* Called in iteration_end of the iteration that accepted the connection. The kernel has received the reset, but the
   stream hasn't read it yet. */
static void write_to_the_reset_stream(void)
{
    if (test.server_count == 0 || failing_plain < 0) return;
    assert_int_equal(send(failing_plain, "last words", 10, 0), 10);
    reset_plain(failing_plain);
    failing_plain = -1;
    write_text(&test.servers[0], "result");
    write_text(&test.servers[0], "more");
    assert_false(test.servers[0].closed);
}

TEST_WITH(a_failed_write_still_delivers_what_came_before, net_test_begin, net_test_finish)
{
    test.on_accepted = keep_all;
    test.on_iteration_end = write_to_the_reset_stream;
    failing_plain = connect_plain();
    run_events_until(server_closed);
    assert_int_equal(test.servers[0].reason, NET_RESET);
    assert_int_equal(test.servers[0].received.size, 10);
    assert_memory_equal(test.servers[0].received.data, "last words", 10);
}

static void write_to_the_ended_stream(void)
{
    if (test.server_count == 0 || failing_plain < 0) return;
    assert_int_equal(send(failing_plain, "goodbye", 7, 0), 7);
    close(failing_plain);
    failing_plain = -1;
    write_text(&test.servers[0], "result"); /* the peer responds with a reset */
    write_text(&test.servers[0], "more");   /* this write fails */
}

TEST_WITH(a_failed_write_after_the_peers_end_is_an_orderly_end, net_test_begin, net_test_finish)
{
    test.on_accepted = keep_all;
    test.on_iteration_end = write_to_the_ended_stream;
    failing_plain = connect_plain();
    run_events_until(server_closed);
    assert_int_equal(test.servers[0].reason, NET_CLOSED_BY_PEER);
    assert_int_equal(test.servers[0].received.size, 7);
}

static void close_within_received(struct end *end, struct bytes bytes)
{
    (void)bytes;
    close_end(end);
}

static void write_to_the_reset_stream_and_close(void)
{
    write_to_the_reset_stream();
    if (test.server_count == 1 && test.servers[0].stream != NULL) close_end(&test.servers[0]);
}

TEST_WITH(closing_a_stream_that_just_failed_reports_nothing, net_test_begin, net_test_finish)
{
    test.on_iteration_end = write_to_the_reset_stream_and_close;
    failing_plain = connect_plain();
    run_until(one_accepted);
    run_until(nothing_is_open);
    assert_false(test.servers[0].closed);
    assert_int_equal(test.servers[0].received_count, 0);
}

TEST_WITH(closing_within_the_last_received_reports_nothing_more, net_test_begin, net_test_finish)
{
    test.on_iteration_end = write_to_the_reset_stream;
    failing_plain = connect_plain();
    run_until(one_accepted);
    if (!test.servers[0].closed) {
        test.servers[0].on_received = close_within_received;
        run_until(nothing_is_open);
        assert_false(test.servers[0].closed);
    }
    assert_int_equal(test.servers[0].received_count, 10);
}

static const uint8_t *large;

static void respond_large(struct end *end, struct bytes bytes)
{
    (void)bytes;
    write_bytes(end, large, LARGE_BYTES);
}

static void respond_with_large(struct end *end)
{
    end->on_received = respond_large;
}

TEST_WITH(a_half_closed_peer_still_gets_its_response, net_test_begin, net_test_finish)
{
    uint8_t *data = random_bytes(LARGE_BYTES, 5), *got = mem_alloc(LARGE_BYTES + 1);
    large = data;
    test.on_accepted = respond_with_large;
    int fd = connect_plain();
    assert_int_equal(send(fd, "request", 7, 0), 7);
    assert_int_equal(shutdown(fd, SHUT_WR), 0);
    run_until(server_closed);
    assert_int_equal(test.servers[0].reason, NET_CLOSED_BY_PEER);
    assert_int_equal(open_count(), 1); /* the stream still sends */
    ssize_t last;
    assert_int_equal(read_plain(fd, got, LARGE_BYTES + 1, &last), LARGE_BYTES);
    assert_int_equal(last, 0);
    assert_memory_equal(got, data, LARGE_BYTES);
    assert_true(nothing_is_open());
    close(fd);
    mem_free(data);
    mem_free(got);
}

static bool server_ended(void)
{
    return test.servers[0].ended;
}

static bool second_ended(void)
{
    return test.servers[1].ended;
}

static bool second_closed(void)
{
    return test.servers[1].closed;
}

/* The peer half-closes before the response is ready. The stream stays open until the response is sent and the server
   closes it. */
TEST_WITH(a_half_close_is_reported, net_test_begin, net_test_finish)
{
    test.halves = true;
    int fd = connect_plain();
    test.on_accepted = NULL;
    assert_int_equal(send(fd, "request", 7, 0), 7);
    assert_int_equal(shutdown(fd, SHUT_WR), 0);
    run_until(server_ended);
    assert_int_equal(test.servers[0].received_count, 7);
    run_iterations(20); /* one callback, and the loop doesn't spin */
    assert_false(test.servers[0].closed);
    write_bytes(&test.servers[0], "result", 6);
    close_end(&test.servers[0]);
    char got[16];
    ssize_t last;
    assert_int_equal(read_plain(fd, (uint8_t *)got, sizeof got, &last), 6);
    assert_int_equal(last, 0);
    assert_memory_equal(got, "result", 6);
    assert_true(nothing_is_open());
    close(fd);

    /* The peer has closed the whole connection, which only shows when the server sends something. */
    fd = connect_plain();
    run_until(one_accepted);
    close(fd);
    run_until(second_ended);
    write_bytes(&test.servers[1], "result", 6);
    run_iterations(3);
    if (!test.servers[1].closed) write_bytes(&test.servers[1], "more", 4);
    run_until(second_closed);
    assert_true(nothing_is_open());
}

static void respond_large_and_close(struct end *end, struct bytes bytes)
{
    respond_large(end, bytes);
    assert_true(net_queued_bytes(test.net, end->stream) > 0);
    close_end(end);
}

static void respond_and_close(struct end *end)
{
    end->on_received = respond_large_and_close;
}

TEST_WITH(closing_sends_the_queue_first, net_test_begin, net_test_finish)
{
    uint8_t *data = random_bytes(LARGE_BYTES, 6), *got = mem_alloc_zero(LARGE_BYTES + 1);
    large = data;
    test.on_accepted = respond_and_close;
    int fd = connect_plain();
    assert_int_equal(send(fd, "request", 7, 0), 7);
    run_until(one_accepted);
    /* The peer continues to send. This must not cause a reset, which would make the peer lose the response. */
    for (int i = 0; i < 10; i++) {
        assert_int_equal(send(fd, got, 1000, 0), 1000);
        run_iterations(1);
    }
    ssize_t last;
    assert_int_equal(read_plain(fd, got, LARGE_BYTES + 1, &last), LARGE_BYTES);
    assert_int_equal(last, 0);
    assert_memory_equal(got, data, LARGE_BYTES);
    assert_int_equal(open_count(), 1); /* waits for the server to close */
    close(fd);
    run_until(nothing_is_open);
    assert_false(test.servers[0].closed);
    mem_free(data);
    mem_free(got);
}

static void reject(struct end *end)
{
    write_text(end, "413");
    close_end(end);
}

TEST_WITH(closing_before_reading_loses_nothing, net_test_begin, net_test_finish)
{
    test.on_accepted = reject;
    int fd = connect_plain();
    uint8_t upload[50000] = {0};
    assert_int_equal(send(fd, upload, sizeof upload, 0), sizeof upload);
    run_until(one_accepted);
    run_iterations(3);
    assert_int_equal(send(fd, upload, 100, 0), 100);
    run_iterations(3);
    ssize_t last;
    assert_int_equal(read_plain(fd, upload, sizeof upload, &last), 3);
    assert_int_equal(last, 0);
    assert_memory_equal(upload, "413", 3);
    close(fd);
    run_until(nothing_is_open);
}

TEST_WITH(a_peer_that_never_closes_is_disconnected, net_test_begin, net_test_finish)
{
    test.on_accepted = reject;
    int quiet = connect_plain();
    run_until(one_accepted);
    run_until(nothing_is_open); /* because of the time limit */
    char text[3];
    assert_int_equal(recv(quiet, text, 3, 0), 3);
    close(quiet);

    int loud = connect_plain();
    static uint8_t upload[1u << 20];
    size_t sent = 0;
    for (;;) {
        ssize_t size = send(loud, upload, sizeof upload, MSG_DONTWAIT | MSG_NOSIGNAL);
        if (size < 0 && errno != EAGAIN) break;
        if (size > 0) sent += (size_t)size;
        assert_true(sent < 2 * (size_t)NET_CLOSE_DROP_BYTES);
        run_iterations(1);
    }
    assert_true(sent > NET_CLOSE_DROP_BYTES); /* because of the limit on bytes */
    assert_true(nothing_is_open());
    close(loud);
}

TEST_WITH(both_may_close, net_test_begin, net_test_finish)
{
    struct end *client = connect_end();
    run_until(pair_is_up);
    close_end(client);
    run_events_until(server_closed);
    assert_int_equal(test.servers[0].reason, NET_CLOSED_BY_PEER);
    run_until(nothing_is_open);

    /* Both ends close in the same iteration. */
    client = connect_end();
    test.on_accepted = close_now;
    client->on_connected = close_now;
    run_until(nothing_is_open);
    assert_false(client->closed);
}

TEST_WITH(aborting_resets_the_peer, net_test_begin, net_test_finish)
{
    int fd = connect_plain();
    run_until(one_accepted);
    uint8_t *data = random_bytes(LARGE_BYTES, 8);
    write_bytes(&test.servers[0], data, LARGE_BYTES);
    abort_end(&test.servers[0]);
    assert_true(nothing_is_open());
    run_iterations(1);
    ssize_t last = 1;
    uint8_t *got = mem_alloc(LARGE_BYTES);
    while (last > 0) last = recv(fd, got, LARGE_BYTES, 0);
    assert_int_equal(last, -1);
    assert_int_equal(errno, ECONNRESET);
    close(fd);
    mem_free(data);
    mem_free(got);

    struct end *client = connect_end();
    run_until(client_connected);
    run_iterations(1);
    abort_end(client);
    while (!test.servers[1].closed) run_iterations(1);
    assert_int_equal(test.servers[1].reason, NET_RESET);
}

int main(void)
{
    const struct CMUnitTest without_plain_sockets[] = {
        cmocka_unit_test_setup_teardown(large_data_is_echoed_intact, net_test_begin, net_test_finish),
        cmocka_unit_test_setup_teardown(small_round_trips_are_never_queued, net_test_begin, net_test_finish),
        cmocka_unit_test_setup_teardown(what_is_written_early_goes_first, net_test_begin, net_test_finish),
        cmocka_unit_test_setup_teardown(a_stream_can_be_paused_while_it_connects, net_test_begin, net_test_finish),
        cmocka_unit_test_setup_teardown(both_may_close, net_test_begin, net_test_finish),
    };
    return unit_run(NULL, NULL) +
           cmocka_run_group_tests_name("TLS", without_plain_sockets, net_test_use_tls, net_test_forget_tls) +
           cmocka_run_group_tests_name("peer TLS", without_plain_sockets, net_test_use_peer_tls, net_test_forget_tls);
}
