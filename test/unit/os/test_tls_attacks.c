/* TLS with hostile peers: floods, silent handshakes, renegotiation and oversized certificate chains. */
#include "tls_fixture.h"

#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include "os/limits.h"
#include "os/net/tls_handshakes.h"
#include "os/usage.h"

static const struct os_tls_settings self_signed = {.is_peer_port = true};

#define HALF_OPEN_COUNT 1500

TEST(half_open_handshakes_delay_no_other_client)
{
    struct os_tls_settings server = tls_files_settings("ca", "server"), client = tls_files_settings("ca", NULL);
    tls_fixture_begin(&server, &client);
    assert_true(can_exchange_data("localhost"));
    struct end *first = waiting;
    static int fds[HALF_OPEN_COUNT];
    struct os_usage before = os_usage();
    for (size_t i = 0; i < HALF_OPEN_COUNT; i++) {
        fds[i] = connect_plain();
        /* The beginning of a handshake record. The rest never comes. */
        assert_int_equal(send(fds[i], "\x16\x03\x01\x02\x00\x01", i % 3 * 3, MSG_NOSIGNAL), i % 3 * 3);
        if (i % 20 == 0) run_iterations(1);
    }
    run_iterations(20);
    /* Existing connections continue, and new ones are accepted. */
    size_t received = first->received_count;
    write_text(first, "still");
    while (first->received_count < received + 5) run_iterations(1);
    assert_true(can_exchange_data("localhost"));
    assert_true(was_logged("too many handshakes are in progress"));
    size_t open = 0;
    for (size_t i = 0; i < HALF_OPEN_COUNT; i++) {
        uint8_t byte;
        ssize_t size = recv(fds[i], &byte, 1, MSG_DONTWAIT);
        open += size < 0 && errno == EAGAIN;
        close(fds[i]);
    }
    assert_in_range(open, 1, HANDSHAKES_MAX);
#if !defined(__SANITIZE_ADDRESS__) && !defined(__SANITIZE_THREAD__) /* sanitizers keep freed memory */
    assert_true(os_usage().resident_bytes < before.resident_bytes + HANDSHAKES_MAX * 128u * 1024);
#else
    (void)before;
#endif
    tls_fixture_end();
}

/* Connects from 127.0.0.`host`. The socket doesn't block. */
static int connect_from(uint32_t host, uint16_t port)
{
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    struct sockaddr_in from = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK - 1 + host)}};
    struct sockaddr_in to = {.sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
    assert_int_equal(bind(fd, (struct sockaddr *)&from, sizeof from), 0);
    assert_int_equal(connect(fd, (struct sockaddr *)&to, sizeof to), 0);
    assert_int_equal(fcntl(fd, F_SETFL, O_NONBLOCK), 0);
    return fd;
}

static SSL *plain_ssl(SSL_CTX **context, int fd, int version)
{
    *context = SSL_CTX_new(TLS_client_method());
    SSL_CTX_set_max_proto_version(*context, version);
    SSL *ssl = SSL_new(*context);
    SSL_set_fd(ssl, fd);
    return ssl;
}

/* Performs the handshake of a blocking socket without blocking, because the server runs on this thread. */
static int handshake_beside(SSL *ssl)
{
    for (;;) {
        int outcome = SSL_do_handshake(ssl);
        if (outcome == 1 || SSL_get_error(ssl, outcome) != SSL_ERROR_WANT_READ) return outcome;
        run_iterations(1);
    }
}

/* Returns a member's end of a connection to test.port, before its handshake. */
static SSL *member_new(void)
{
    SSL_CTX *context;
    SSL *ssl = plain_ssl(&context, connect_from(1, test.port), TLS1_3_VERSION);
    SSL_CTX_free(context);
    assert_int_equal(SSL_use_certificate_file(ssl, tls_files_path("client.crt"), SSL_FILETYPE_PEM), 1);
    assert_int_equal(SSL_use_PrivateKey_file(ssl, tls_files_path("client.key"), SSL_FILETYPE_PEM), 1);
    assert_int_equal(SSL_set1_groups_list(ssl, "X25519"), 1); /* avoids a HelloRetryRequest */
    SSL_set_alpn_protos(ssl, (const unsigned char *)"\14" OS_TLS_PEER_PROTOCOL, sizeof OS_TLS_PEER_PROTOCOL);
    SSL_set_connect_state(ssl);
    return ssl;
}

static void member_free(SSL *ssl)
{
    close(SSL_get_fd(ssl));
    SSL_free(ssl);
    ERR_clear_error();
}

static bool is_readable(int fd)
{
    return poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, 0) > 0;
}

/* Sends the member's hello, and waits until the response has arrived, without reading it. */
static void member_send_hello(SSL *ssl)
{
    BIO *socket = SSL_get_rbio(ssl);
    BIO_up_ref(socket);
    SSL_set0_rbio(ssl, BIO_new(BIO_s_mem()));
    assert_int_equal(SSL_do_handshake(ssl), -1);
    SSL_set0_rbio(ssl, socket);
    while (!is_readable(SSL_get_fd(ssl))) run_iterations(1);
    run_iterations(2);
}

#define FLOOD_COUNT (2 * HANDSHAKES_MAX + 100)

static void open_flood(int fds[static FLOOD_COUNT], uint32_t host, uint16_t port, struct bytes first)
{
    for (size_t i = 0; i < FLOOD_COUNT; i++) {
        fds[i] = connect_from(host, port);
        assert_int_equal(send(fds[i], first.data, first.size, MSG_NOSIGNAL), first.size);
        if (i % 16 == 0) run_iterations(1);
    }
    await_line("too many handshakes are in progress");
}

/* A member has high latency, so that a flood fills the table twice while the member's next flight is in transit. */
TEST(floods_evict_their_own_connections)
{
    uint8_t hello[4096];
    tls_fixture_begin(&self_signed, NULL);
    SSL *template = member_new();
    int template_fd = SSL_get_fd(template);
    SSL_set_bio(template, BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
    assert_int_equal(SSL_do_handshake(template), -1);
    int hello_size = BIO_read(SSL_get_wbio(template), hello, sizeof hello);
    assert_true(hello_size > 50);
    SSL_free(template);
    close(template_fd);
    tls_fixture_end();

    const struct {
        uint32_t host; /* the member's is 1 */
        size_t sent_bytes;
        bool at_client_port, member_is_silent;
    } cases[] = {
        {.host = 1},
        {.host = 1, .sent_bytes = 50},
        {.host = 2, .member_is_silent = true},
        {.host = 2, .sent_bytes = (size_t)hello_size},
        {.host = 1, .at_client_port = true, .member_is_silent = true},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct os_tls_settings https = tls_files_settings("ca", "server");
        tls_fixture_begin(&self_signed, &https);
        struct net_listener *other;
        assert_int_equal(net_listen(client_net, "127.0.0.1", 0, &listener_handler, &test, &other), ERR_OK);
        SSL *member = member_new();
        if (!cases[i].member_is_silent) member_send_hello(member);

        static int fds[FLOOD_COUNT];
        uint16_t port = cases[i].at_client_port ? net_listener_port(client_net, other) : test.port;
        open_flood(fds, cases[i].host, port, bytes_of(hello, cases[i].sent_bytes));
        if (handshake_beside(member) != 1) fail_msg("case %zu: the member was evicted", i);
        run_until(one_accepted);

        for (size_t j = 0; j < FLOOD_COUNT; j++) reset_plain(fds[j]);
        member_free(member);
        tls_fixture_end();
    }
}

#define CROWD_COUNT (HANDSHAKES_MAX + 100)

static size_t crowd_accepted_count;

static void count_and_abort(void *user, struct net_stream *stream, const char *peer)
{
    (void)user, (void)peer;
    crowd_accepted_count++;
    net_abort(test.net, stream);
}

/* Opens a client port, and returns its number. */
static uint16_t open_crowded_port(size_t handshakes_max)
{
    static const struct net_listener_handler handler = {.accepted = count_and_abort};
    struct os_tls_settings server = tls_files_settings("ca", "server");
    struct net_listener *listener;
    os_raise_open_files_limit();
    tls_fixture_begin(&server, NULL);
    os_tls_security(server_tls)->handshakes_max = handshakes_max;
    crowd_accepted_count = 0;
    assert_int_equal(net_listen(test.net, "127.0.0.1", 0, &handler, NULL, &listener), ERR_OK);
    return net_listener_port(test.net, listener);
}

static void send_hellos(SSL *crowd[], uint32_t count, uint16_t port, uint32_t first_host, uint32_t host_count)
{
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    assert_int_equal(SSL_CTX_set1_groups_list(context, "X25519"), 1);
    for (uint32_t i = 0; i < count; i++) {
        crowd[i] = SSL_new(context);
        SSL_set_fd(crowd[i], connect_from(first_host + i % host_count, port));
        assert_int_equal(SSL_connect(crowd[i]), -1);
    }
    SSL_CTX_free(context);
}

static void begin_crowd(SSL *crowd[static CROWD_COUNT], uint32_t host_count)
{
    send_hellos(crowd, CROWD_COUNT, open_crowded_port(SIZE_MAX), 1, host_count);
}

/* Completes the handshakes of the crowd's first `count` clients. The port must close none. */
static void finish_crowd(SSL *crowd[], size_t count)
{
    while (crowd_accepted_count < count) {
        for (size_t i = 0; i < count; i++) {
            if (is_readable(SSL_get_fd(crowd[i]))) SSL_do_handshake(crowd[i]);
        }
        run_iterations(1);
        assert_int_equal(os_tls_report(server_tls).closed_handshakes, 0);
    }
}

TEST(a_crowd_loses_no_handshake)
{
    static const uint32_t host_counts[] = {1, CROWD_COUNT};
    for (size_t round = 0; round < ARRAY_COUNT(host_counts); round++) {
        SSL *crowd[CROWD_COUNT];
        begin_crowd(crowd, host_counts[round]);
        run_iterations(CROWD_COUNT / LISTENER_ACCEPTS_PER_EVENT + 1);
        finish_crowd(crowd, CROWD_COUNT);
        for (size_t i = 0; i < CROWD_COUNT; i++) member_free(crowd[i]);
        tls_fixture_end();
    }
}

/* All slots are held for longer than the grace period. But one of these clients has succeeded, so they are no flood. */
TEST(a_slow_crowd_isnt_evicted_once_one_of_it_has_succeeded)
{
    enum { SLOT_COUNT = 8, LATE_COUNT = 4 };
    SSL *crowd[SLOT_COUNT + LATE_COUNT];
    uint16_t port = open_crowded_port(1);
    send_hellos(crowd, SLOT_COUNT, port, 1, SLOT_COUNT);
    for (uint64_t began = uv_hrtime(); uv_hrtime() - began < HANDSHAKE_MS * 55 / 100 * TIME_NS_PER_MS; usleep(10000))
        run_iterations(1);
    finish_crowd(crowd, 1);

    send_hellos(crowd + SLOT_COUNT, LATE_COUNT, port, 1 + SLOT_COUNT, LATE_COUNT);
    run_iterations(20);
    finish_crowd(crowd, ARRAY_COUNT(crowd));
    for (size_t i = 0; i < ARRAY_COUNT(crowd); i++) member_free(crowd[i]);
    tls_fixture_end();
}

TEST(a_client_that_has_left_gets_no_server_hello)
{
    SSL *crowd[CROWD_COUNT];
    begin_crowd(crowd, 1);
    for (size_t i = 0; i < CROWD_COUNT; i++) assert_int_equal(shutdown(SSL_get_fd(crowd[i]), SHUT_WR), 0);
    for (size_t i = 0; i < CROWD_COUNT; i++) {
        while (!is_readable(SSL_get_fd(crowd[i]))) run_iterations(1);
        assert_true(recv(SSL_get_fd(crowd[i]), &(char){0}, 1, 0) <= 0);
        member_free(crowd[i]);
    }
    tls_fixture_end();
}

/* Other files have taken all but a few descriptors. The flood's own sockets are above the limit. */
TEST(a_flood_leaves_file_descriptors_to_others)
{
    enum { LIMIT = 1024, FREE_COUNT = HANDSHAKE_RESERVED_FDS + 20, COUNT = 300 };
    struct rlimit before;
    os_raise_open_files_limit();
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &before), 0);
    struct rlimit small = {.rlim_cur = LIMIT, .rlim_max = before.rlim_max};
    tls_fixture_begin(&self_signed, NULL);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &small), 0);
    struct net *port = os_net_secured_port(test.os_net, os_tls_security(server_tls));
    struct net_listener *listener;
    assert_int_equal(net_listen(port, "127.0.0.1", 0, &listener_handler, &test, &listener), ERR_OK);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &before), 0);

    int flood[COUNT], others[LIMIT];
    for (size_t i = 0; i < COUNT; i++) {
        int fd = connect_from(1, net_listener_port(port, listener));
        flood[i] = fcntl(fd, F_DUPFD_CLOEXEC, LIMIT);
        close(fd);
    }
    size_t other_count = 0;
    do {
        others[other_count] = dup(flood[0]);
    } while (others[other_count++] < LIMIT - FREE_COUNT);
    run_iterations(COUNT);

    assert_true(was_logged("too many handshakes are in progress"));
    for (int fd = LIMIT - HANDSHAKE_RESERVED_FDS; fd < LIMIT; fd++) assert_int_equal(fcntl(fd, F_GETFD), -1);
    for (size_t i = 0; i < other_count; i++) close(others[i]);
    for (size_t i = 0; i < COUNT; i++) reset_plain(flood[i]);
    tls_fixture_end();
}

static bool has_received_a_byte(void)
{
    return test.servers[0].received_count == 1;
}

TEST(key_updates_are_limited)
{
    tls_fixture_begin(&self_signed, NULL);
    SSL *member = member_new();
    assert_int_equal(handshake_beside(member), 1);
    run_until(one_accepted);
    for (unsigned i = 0; i < 2 * OS_TLS_CONTROL_MESSAGES_MAX; i++) {
        assert_int_equal(SSL_key_update(member, SSL_KEY_UPDATE_REQUESTED), 1);
        assert_int_equal(SSL_do_handshake(member), 1);
        if (i > 0) continue;
        assert_int_equal(SSL_write(member, "a", 1), 1);
        run_until(has_received_a_byte);
    }
    assert_int_equal(SSL_write(member, "b", 1), 1);
    run_until(server_closed);
    assert_int_equal(test.servers[0].reason, NET_RESET);
    assert_int_equal(test.servers[0].received_count, 1);
    member_free(member);
    tls_fixture_end();
}

TEST(renegotiation_is_rejected)
{
    struct os_tls_settings server = tls_files_settings("ca", "server");
    tls_fixture_begin(&server, NULL);
    test.on_accepted = echo_all;
    int fd = connect_plain();
    assert_int_equal(fcntl(fd, F_SETFL, O_NONBLOCK), 0);
    SSL_CTX *context;
    SSL *ssl = plain_ssl(&context, fd, TLS1_2_VERSION);
    SSL_set_connect_state(ssl);
    assert_int_equal(handshake_beside(ssl), 1);
    assert_int_equal(SSL_renegotiate(ssl), 1);
    assert_int_not_equal(handshake_beside(ssl), 1);
    assert_int_equal(ERR_GET_REASON(ERR_peek_error()), SSL_R_NO_RENEGOTIATION);
    ERR_clear_error();
    SSL_free(ssl);
    SSL_CTX_free(context);
    close(fd);
    tls_fixture_end();
}

/* The client sends a chain that exceeds the limit: the same certificate, repeated. */
TEST(oversized_chains_are_rejected)
{
    struct os_tls_settings server = tls_files_settings("ca", "server");
    server.requires_certificates = true;
    server.failure_event = "rejected connection on client endpoint";
    tls_fixture_begin(&server, NULL);
    int fd = connect_plain();
    assert_int_equal(fcntl(fd, F_SETFL, O_NONBLOCK), 0);
    SSL_CTX *context;
    SSL *ssl = plain_ssl(&context, fd, TLS1_3_VERSION);
    assert_int_equal(SSL_use_certificate_file(ssl, tls_files_path("client.crt"), SSL_FILETYPE_PEM), 1);
    assert_int_equal(SSL_use_PrivateKey_file(ssl, tls_files_path("client.key"), SSL_FILETYPE_PEM), 1);
    for (int i = 0; i < 300; i++) assert_int_equal(SSL_add1_chain_cert(ssl, SSL_get_certificate(ssl)), 1);
    SSL_set_connect_state(ssl);
    handshake_beside(ssl);
    await_line("rejected connection on client endpoint");
    assert_true(was_logged("excessive message size"));
    assert_int_equal(test.server_count, 0);
    SSL_free(ssl);
    SSL_CTX_free(context);
    close(fd);
    ERR_clear_error();
    tls_fixture_end();
}

static size_t wanted_count;

static bool all_accepted(void)
{
    return test.server_count == wanted_count;
}

/* The other end accepts connections, but sends nothing. */
TEST(a_handshake_can_be_aborted)
{
    struct os_tls_settings client = tls_files_settings("ca", NULL);
    tls_fixture_begin(NULL, &client);
    for (int i = 0; i < 3; i++) {
        struct end *end = dial("localhost");
        wanted_count = test.server_count + 1;
        run_until(all_accepted);
        run_iterations(5);
        if (i == 0) close_end(end);
        if (i > 0) abort_end(end);
    }
    tls_fixture_end(); /* the leak sanitizer checks that nothing is left */
}

TEST(a_silent_handshake_times_out)
{
    struct os_tls_settings server = tls_files_settings("ca", "server");
    tls_fixture_begin(&server, NULL);
    int fd = connect_plain();
    await_line("timed out after 10 s");
    run_iterations(2);
    uint8_t byte;
    assert_int_equal(recv(fd, &byte, 1, 0), 0);
    close(fd);
    tls_fixture_end();
}

int main(void)
{
    return unit_run(tls_fixture_create_files, tls_fixture_remove_files);
}
