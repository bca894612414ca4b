#include "net_harness.h"

#include <errno.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/mem.h"
#include "os/limits.h"
#include "os/net/socket.h"

#define SEE_GUIDE "See 'A node can't listen' in docs/guides/troubleshooting.md"

/* ---- connecting ---- */

/* Returns a port that was just free, and has no listener. */
static uint16_t unused_port(void)
{
    struct net_listener *listener;
    assert_int_equal(net_listen(test.net, "127.0.0.1", 0, &listener_handler, &test, &listener), ERR_OK);
    uint16_t port = net_listener_port(test.net, listener);
    net_stop_listening(test.net, listener);
    return port;
}

static void assert_connect_fails(const char *host, uint16_t port, enum net_close_reason reason)
{
    struct end *client = connect_to(host, port);
    write_text(client, "for nobody");
    size_t iterations = 0;
    while (!client->closed) {
        run_iterations(1);
        iterations++;
    }
    assert_true(iterations > 0);
    assert_false(client->connected);
    assert_int_equal(client->reason, reason);
    assert_true(nothing_is_open());
}

TEST_WITH(failing_to_connect_is_reported_later, net_test_begin, net_test_finish)
{
    uint16_t unused = unused_port();
    assert_connect_fails("127.0.0.1", unused, NET_CONNECTION_REFUSED);
    assert_connect_fails("localhost", unused, NET_CONNECTION_REFUSED);    /* both addresses fail */
    assert_connect_fails("255.255.255.255", unused, NET_CONNECT_FAILED);  /* connect itself fails */
    assert_connect_fails("no-such-host.invalid", unused, NET_NO_ADDRESS); /* RFC 6761 §6.4: never has an address */
    assert_connect_fails("", unused, NET_NO_ADDRESS);
    assert_connect_fails("a b", unused, NET_NO_ADDRESS);
    char name[3000];
    memset(name, 'x', sizeof name - 1);
    name[sizeof name - 1] = 0;
    assert_connect_fails(name, unused, NET_NO_ADDRESS);
}

TEST_WITH(without_descriptors_connecting_fails, net_test_begin, net_test_finish)
{
    struct rlimit before, small;
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &before), 0);
    int next = dup(0);
    close(next);
    small = before;
    small.rlim_cur = (rlim_t)next;
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &small), 0);
    struct end *client = connect_end();
    struct net_listener *listener;
    enum error error = net_listen(test.net, "127.0.0.1", 0, &listener_handler, &test, &listener);
    run_events_until(client_closed);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &before), 0);
    assert_int_equal(client->reason, NET_CONNECT_FAILED);
    assert_int_equal(error, ERR_NETWORK);
    assert_string_equal(test.net->error_text, "listen on 127.0.0.1 port 0: Too many open files");
}

TEST_WITH(every_address_is_tried, net_test_begin, net_test_finish)
{
    struct net_listener *v6;
    enum error error = net_listen(test.net, "::1", 0, &listener_handler, &test, &v6);
    if (error != ERR_OK) {
        /* On a machine without IPv6, the call reports a proper error. */
        assert_int_equal(error, ERR_NETWORK);
        return;
    }
    uint16_t port = net_listener_port(test.net, v6);
    struct end *client = connect_to("localhost", port); /* connection refused on 127.0.0.1, but not on ::1 */
    write_text(client, "hello");
    run_events_until(pair_is_up);
    assert_int_equal(strncmp(test.peer, "[::1]:", 6), 0);
    while (test.servers[0].received_count < 5) run_iterations(1);
    abort_end(client);

    /* Aborts and closes a stream between two addresses, and while it connects. */
    client = connect_to("localhost", port);
    run_iterations(1);
    if (client->stream != NULL) abort_end(client);
    client = connect_to("localhost", port);
    abort_end(client);
    client = connect_to("localhost", port);
    close_end(client);
    run_iterations(5);
    assert_false(client->closed);
}

/* Listens on a port of 127.0.0.1 with a full queue, so that the kernel drops connection attempts. */
static int listen_in_silence(uint16_t port, int *fillers, size_t count)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(fd, (struct sockaddr *)&address, sizeof address), 0);
    assert_int_equal(listen(fd, 0), 0);
    for (size_t i = 0; i < count; i++) {
        fillers[i] = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
        assert_true(connect(fillers[i], (struct sockaddr *)&address, sizeof address) == 0 || errno == EINPROGRESS);
    }
    return fd;
}

TEST_WITH(the_next_address_is_tried_beside_an_unresponsive_one, net_test_begin, net_test_finish)
{
    int fillers[4];
    uint16_t port = unused_port();
    int silent = listen_in_silence(port, fillers, ARRAY_COUNT(fillers));
    struct end *alone = connect_to("127.0.0.1", port);

    /* 127.0.0.1 comes first. The connection to ::1 is made while the earlier attempt still waits for its timeout. */
    struct net_listener *v6;
    if (net_listen(test.net, "::1", port, &listener_handler, &test, &v6) == ERR_OK) {
        struct end *raced = connect_to("localhost", port);
        while (!raced->connected) run_iterations(1);
        assert_false(alone->closed);
    }

    while (!alone->closed) run_iterations(1);
    assert_int_equal(alone->reason, NET_CONNECT_FAILED);
    for (size_t i = 0; i < ARRAY_COUNT(fillers); i++) close(fillers[i]);
    close(silent);
}

TEST_WITH(all_addresses_take_both_families, net_test_begin, net_test_finish)
{
    struct net_listener *all;
    enum error error = net_listen(test.net, "::", 0, &listener_handler, &test, &all);
    if (error != ERR_OK) {
        assert_int_equal(error, ERR_NETWORK);
        return;
    }
    connect_to("127.0.0.1", net_listener_port(test.net, all));
    run_events_until(pair_is_up);
    assert_int_equal(strncmp(test.peer, "127.0.0.1:", 10), 0);
}

static bool text_is_there(void)
{
    return test.server_count == 1 && test.servers[0].received.size == 5 && test.servers[0].closed;
}

TEST_WITH(closing_before_connected_still_sends, net_test_begin, net_test_finish)
{
    test.on_accepted = keep_all;
    struct end *client = connect_end();
    write_text(client, "hello");
    close_end(client);
    run_until(text_is_there);
    assert_int_equal(test.servers[0].reason, NET_CLOSED_BY_PEER);
    assert_false(client->connected || client->closed);
    run_until(nothing_is_open);

    /* If the port has no listener, the stream closes silently. */
    client = connect_to("127.0.0.1", unused_port());
    write_text(client, "hello");
    close_end(client);
    client = connect_to("no-such-host.invalid", 1);
    write_text(client, "hello");
    close_end(client);
    run_until(nothing_is_open);
    assert_false(client->connected || client->closed);
}

TEST_WITH(aborting_a_lookup_reports_nothing, net_test_begin, net_test_finish)
{
    for (int i = 0; i < 20; i++) {
        struct end *client = connect_to(i % 2 == 0 ? "no-such-host.invalid" : "nor.this.invalid", 1);
        if (i % 3 == 0) {
            close_end(client);
        } else {
            abort_end(client);
        }
    }
    assert_true(nothing_is_open());
    run_iterations(5);
    /* net_test_finish frees the network while these lookups are in progress. */
    for (int i = 0; i < 5; i++) connect_to("no-such-host.invalid", 1);
}

/* ---- listening ---- */

TEST_WITH(listening_fails_with_a_reason, net_test_begin, net_test_finish)
{
    struct net_listener *listener;
    char text[256];
    assert_int_equal(net_listen(test.net, "127.0.0.1", test.port, &listener_handler, &test, &listener),
                     ERR_ADDRESS_IN_USE);
    snprintf(text, sizeof text,
             "listen on 127.0.0.1 port %u: Address already in use. Another process has that port, which may be this "
             "node itself, if it is already running. " SEE_GUIDE,
             test.port);
    assert_string_equal(test.net->error_text, text);
    assert_int_equal(net_listen(test.net, "localhost", test.port, &listener_handler, &test, &listener),
                     ERR_ADDRESS_IN_USE);
    /* TEST-NET-3 (RFC 5737) is never a local address. */
    assert_int_equal(net_listen(test.net, "203.0.113.1", 0, &listener_handler, &test, &listener), ERR_NETWORK);
    assert_string_equal(test.net->error_text,
                        "listen on 203.0.113.1 port 0: Cannot assign requested address. This host doesn't have that "
                        "address: its network isn't up yet, or its address has changed. " SEE_GUIDE);
    assert_int_equal(net_listen(test.net, "no-such-host.invalid", 0, &listener_handler, &test, &listener), ERR_NETWORK);
    assert_true(strstr(test.net->error_text, "listen on no-such-host.invalid port 0: ") == test.net->error_text);

    int unprivileged = 1024;
    FILE *file = fopen("/proc/sys/net/ipv4/ip_unprivileged_port_start", "r");
    if (file != NULL) {
        assert_int_equal(fscanf(file, "%d", &unprivileged), 1);
        fclose(file);
    }
    if (unprivileged <= 1) return; /* on this machine, every user may use every port */
    bool is_root = geteuid() == 0;
    if (is_root) assert_int_equal(seteuid(65534), 0);
    enum error error = net_listen(test.net, "127.0.0.1", 1, &listener_handler, &test, &listener);
    if (is_root) assert_int_equal(seteuid(0), 0);
    assert_int_equal(error, ERR_NO_PERMISSION);
    assert_string_equal(
        test.net->error_text,
        "listen on 127.0.0.1 port 1: Permission denied. This user isn't allowed to use that port. " SEE_GUIDE);
}

TEST_WITH(a_port_is_free_again_at_once, net_test_begin, net_test_finish)
{
    /* A closed connection of this port is still in TIME_WAIT. */
    test.on_accepted = close_now;
    connect_end();
    run_until(client_closed);
    run_until(nothing_is_open);
    net_stop_listening(test.net, test.listener);
    assert_int_equal(net_listen(test.net, "127.0.0.1", test.port, &listener_handler, &test, &test.listener), ERR_OK);
    assert_int_equal(net_listener_port(test.net, test.listener), test.port);
}

TEST_WITH(no_more_is_accepted_after_stop, net_test_begin, net_test_finish)
{
    test.accepting = STOP_WHEN_ACCEPTED;
    int first = connect_plain(), second = connect_plain();
    run_until(one_accepted);
    run_iterations(2);
    assert_int_equal(test.server_count, 1);
    char byte;
    assert_true(recv(second, &byte, 1, 0) <= 0); /* the kernel closes the connection */
    close(second);
    close(first);
    run_until(server_closed);
    struct end *client = connect_end();
    run_until(client_closed);
    assert_int_equal(client->reason, NET_CONNECTION_REFUSED);
}

TEST_WITH(accepted_streams_may_be_rejected_at_once, net_test_begin, net_test_finish)
{
    test.accepting = CLOSE_WHEN_ACCEPTED;
    int fd = connect_plain();
    run_until(one_accepted);
    run_iterations(1);
    char byte;
    assert_int_equal(recv(fd, &byte, 1, 0), 0);
    close(fd);
    test.accepting = ABORT_WHEN_ACCEPTED;
    fd = connect_plain();
    while (test.server_count < 2) run_iterations(1);
    run_iterations(1);
    assert_int_equal(recv(fd, &byte, 1, 0), -1);
    assert_int_equal(errno, ECONNRESET);
    close(fd);
    run_until(nothing_is_open);
}

static void count_round(uv_prepare_t *prepare)
{
    ++*(int *)prepare->data;
}

static bool warned(void)
{
    return test.warnings > 0;
}

static bool three_accepted(void)
{
    return test.server_count == 3;
}

static void stop_the_loop(void *user)
{
    (void)user;
    loop_stop(os_loop_port(test.loop));
}

TEST_WITH(running_out_of_descriptors_pauses_accepting, net_test_begin, net_test_finish)
{
    struct rlimit before, small;
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &before), 0);
    int fds[3];
    for (int i = 0; i < 3; i++) fds[i] = connect_plain();
    int next = dup(0);
    close(next);
    small = before;
    small.rlim_cur = (rlim_t)next + 1; /* enough for one of the three */
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &small), 0);
    run_until(warned);

    /* The listener tries again twice during this time, logs nothing more, and sleeps in between. */
    int rounds = 0;
    uv_prepare_t prepare;
    uv_prepare_init(os_loop_uv(test.loop), &prepare);
    prepare.data = &rounds;
    uv_prepare_start(&prepare, count_round);
    static const struct loop_handler quiet = {.timer = stop_the_loop};
    loop_attach(os_loop_port(test.loop), &quiet, NULL);
    loop_set_timer(os_loop_port(test.loop),
                   loop_now(os_loop_port(test.loop)) + (2 * LISTENER_PAUSE_MS + 50) * TIME_NS_PER_MS);
    os_loop_run(test.loop);
    uv_close((uv_handle_t *)&prepare, NULL);
    loop_attach(os_loop_port(test.loop), &loop_handler, &test);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &before), 0);

    assert_int_equal(test.warnings, 1);
    char warning[200];
    snprintf(warning, sizeof warning, "too many open files, paused accepting connections limit=%d remedy=\"%s\"",
             next + 1, OS_OPEN_FILES_REMEDY);
    assert_string_equal(test.warning, warning);
    assert_int_equal(test.server_count, 1);
    assert_in_range(rounds, 2, 20);

    /* When descriptors are available again, all connections are served. The next shortage is logged again. */
    run_until(three_accepted);
    for (int i = 0; i < 3; i++) close(fds[i]);
    run_until(nothing_is_open);
    fds[0] = connect_plain();
    next = dup(0);
    close(next);
    small.rlim_cur = (rlim_t)next;
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &small), 0);
    test.warnings = 0;
    run_until(warned);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &before), 0);
    close(fds[0]);
}

static void assert_20_files_are_free(void)
{
    int others[20];
    for (size_t i = 0; i < ARRAY_COUNT(others); i++) assert_true((others[i] = dup(0)) >= 0);
    for (size_t i = 0; i < ARRAY_COUNT(others); i++) close(others[i]);
}

TEST_WITH(closed_and_rejected_streams_leave_files_for_others, net_test_begin, net_test_finish)
{
    struct rlimit before, small;
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &before), 0);
    int fds[60], next = dup(0);
    close(next);
    small = before;
    small.rlim_cur = (rlim_t)next + ARRAY_COUNT(fds) + 30;
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &small), 0);
    static struct net_listener_handler handler = {.reserved_fds = 20}; /* must live as long as the listener */
    handler.accepted = listener_handler.accepted;
    net_stop_listening(test.net, test.listener);
    assert_int_equal(net_listen(test.net, "127.0.0.1", test.port, &handler, &test, &test.listener), ERR_OK);

    /* Only 10 open connections fit. */
    for (size_t i = 0; i < ARRAY_COUNT(fds); i++) fds[i] = connect_plain();
    run_until(warned);
    run_iterations(20);
    assert_int_equal(test.server_count, 10);
    char warning[200];
    snprintf(warning, sizeof warning, "too many open files, rejecting connections limit=%d reserved=20 remedy=\"%s\"",
             (int)small.rlim_cur, OS_OPEN_FILES_REMEDY);
    assert_string_equal(test.warning, warning);
    assert_20_files_are_free();
    for (size_t i = 0; i < ARRAY_COUNT(fds); i++) close(fds[i]);
    run_until(nothing_is_open);

    /* Closed ones give way to new ones, although the peers keep their ends open. */
    test.accepting = CLOSE_WHEN_ACCEPTED;
    test.warnings = 0;
    for (size_t i = 0; i < ARRAY_COUNT(fds); i++) fds[i] = connect_plain();
    while (test.server_count < 70 && !warned()) run_iterations(1);
    assert_int_equal(test.server_count, 70);
    assert_20_files_are_free();
    for (size_t i = 0; i < ARRAY_COUNT(fds); i++) close(fds[i]);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &before), 0);
}

/* ---- many ---- */

#define MANY 1800

static int response_count;

static void count_response(struct end *end, struct bytes bytes)
{
    (void)bytes;
    if (end->received_count == 5) response_count++;
    assert_true(end->received_count <= 5);
}

static bool all_have_responses(void)
{
    return response_count == MANY;
}

static void echo(struct end *end, struct bytes bytes)
{
    write_bytes(end, bytes.data, bytes.size);
}

static void echo_all(struct end *end)
{
    end->on_received = echo;
}

static bool all_servers_are_closed(void)
{
    for (int i = 0; i < MANY; i++) {
        if (!test.servers[i].closed) return false;
    }
    return true;
}

TEST_WITH(only_so_many_closed_streams_linger, net_test_begin, net_test_finish)
{
    int fds[MANY];
    test.accepting = CLOSE_WHEN_ACCEPTED;
    for (int i = 0; i < MANY; i++) {
        fds[i] = connect_plain();
        while (test.server_count <= (size_t)i) run_iterations(1);
        assert_in_range(open_count(), 0, NET_CLOSING_MAX);
    }
    for (int i = 0; i < MANY; i++) close(fds[i]);
    run_until(nothing_is_open);
}

TEST_WITH(many_connections_are_served, net_test_begin, net_test_finish)
{
    test.on_accepted = echo_all;
    response_count = 0;
    for (int i = 0; i < MANY; i++) {
        struct end *client = connect_end();
        client->on_received = count_response;
        write_text(client, "hello");
        if (i % 500 == 499) run_iterations(5); /* the backlog is shorter than that */
    }
    run_until(all_have_responses);
    assert_int_equal(test.server_count, MANY);
    assert_int_equal(open_count(), 2 * MANY);
    /* All connections send once more at the same time. */
    response_count = 0;
    for (int i = 0; i < MANY; i++) {
        test.clients[i].received_count = 0;
        write_text(&test.clients[i], "again");
    }
    run_until(all_have_responses);
    for (int i = 0; i < MANY; i++) {
        if (i % 2 == 0) {
            close_end(&test.clients[i]);
        } else {
            abort_end(&test.clients[i]);
        }
    }
    run_until(all_servers_are_closed);
    run_until(nothing_is_open);
    assert_int_equal(test.warnings, 0);
}

/* ---- iterations ---- */

static bool both_have_received(void)
{
    return test.servers[0].received_count > 0 && test.servers[1].received_count > 0;
}

static bool two_accepted(void)
{
    return test.server_count == 2;
}

TEST_WITH(simultaneous_events_share_an_iteration, net_test_begin, net_test_finish)
{
    int a = connect_plain(), b = connect_plain();
    run_until(two_accepted);
    run_iterations(1);
    assert_int_equal(send(a, "a", 1, 0), 1);
    assert_int_equal(send(b, "b", 1, 0), 1);
    int before = test.iterations;
    run_events_until(both_have_received);
    assert_int_equal(test.iterations,
                     before + 2); /* the first iteration of every run, and one iteration for both streams */
    close(a);
    close(b);
}

static int iterations_before;

static void write_in_first_iteration(void)
{
    if (test.iterations == iterations_before + 1) write_text(&test.servers[0], "from the hook");
}

static bool client_has_received(void)
{
    return test.clients[0].received_count >= 13;
}

TEST_WITH(writing_in_iteration_end_needs_no_further_event, net_test_begin, net_test_finish)
{
    struct end *client = connect_end();
    run_until(pair_is_up);
    run_iterations(2);
    iterations_before = test.iterations;
    test.on_iteration_end = write_in_first_iteration;
    run_events_until(client_has_received);
    assert_memory_equal(client->received.data, "from the hook", 13);
    assert_int_equal(test.iterations, iterations_before + 2);
}

static bool some_are_accepted(void)
{
    return test.server_count > 3;
}

TEST_WITH(freeing_with_everything_open_leaks_nothing, net_test_begin, net_test_finish)
{
    /* net_test_finish frees the streams, and the sanitizer checks for leaks. */
    uint8_t *data = random_bytes(1 << 20, 9);
    for (int i = 0; i < 20; i++) {
        struct end *client = connect_end();
        write_bytes(client, data, 1 << 20);
        if (i == 10) run_until(some_are_accepted);
        if (i % 4 == 0) close_end(client);
    }
    connect_to("localhost", unused_port());
    int fd = connect_plain();
    mem_free(data);
    close(fd);
}
