#include "tls_fixture.h"

#include <stdio.h>
#include <string.h>
#include <time.h>

struct os_tls *server_tls, *client_tls;
struct net *client_net;
static struct logger logger;
static char logged[16][1200];
static size_t logged_count;

static void note_line(struct logger *self, enum logger_level level, const char *event, const char *fields)
{
    (void)self;
    (void)level;
    if (logged_count < ARRAY_COUNT(logged)) {
        snprintf(logged[logged_count++], sizeof logged[0], "%s %s", event, fields);
    }
}

bool was_logged(const char *part)
{
    for (size_t i = 0; i < logged_count; i++) {
        if (strstr(logged[i], part) != NULL) return true;
    }
    return false;
}

struct os_tls *make_tls(const struct os_tls_settings *settings)
{
    char text[ERROR_TEXT_BYTES];
    struct os_tls *tls = os_tls_new(settings, &logger, text);
    if (tls == NULL) fail_msg("%s", text);
    return tls;
}

void tls_fixture_begin(const struct os_tls_settings *server, const struct os_tls_settings *client)
{
    net_test_begin(NULL);
    logger = (struct logger){.level = LOGGER_LEVEL_INFO, .write = note_line};
    test.logger.write = note_line;
    logged_count = 0;
    server_tls = server != NULL ? make_tls(server) : NULL;
    client_tls = client != NULL ? make_tls(client) : NULL;
    struct net *plain = test.net;
    net_stop_listening(plain, test.listener);
    test.net = server_tls != NULL ? os_net_secured_port(test.os_net, os_tls_security(server_tls)) : plain;
    client_net = client_tls != NULL ? os_net_secured_port(test.os_net, os_tls_security(client_tls)) : plain;
    assert_int_equal(net_listen(test.net, "127.0.0.1", 0, &listener_handler, &test, &test.listener), ERR_OK);
    test.port = net_listener_port(test.net, test.listener);
}

void tls_fixture_end(void)
{
    if (server_tls != NULL) os_tls_unwatch(server_tls);
    net_test_finish(NULL);
    os_tls_free(server_tls);
    os_tls_free(client_tls);
}

struct end *dial(const char *host)
{
    struct net *server_net = test.net;
    test.net = client_net;
    struct end *client = connect_to(host, test.port);
    test.net = server_net;
    return client;
}

static void echo(struct end *end, struct bytes bytes)
{
    write_bytes(end, bytes.data, bytes.size);
}

void echo_all(struct end *end)
{
    end->on_received = echo;
}

struct end *waiting;

static bool has_response_or_end(void)
{
    return waiting->closed || waiting->received_count >= 5;
}

bool can_exchange_data(const char *host)
{
    test.on_accepted = echo_all;
    waiting = dial(host);
    write_text(waiting, "hello");
    run_until(has_response_or_end);
    return !waiting->closed;
}

static const char *awaited_line;

static bool line_is_there(void)
{
    return was_logged(awaited_line);
}

void await_line(const char *line)
{
    awaited_line = line;
    run_until(line_is_there);
}

int tls_fixture_create_files(void **state)
{
    (void)state;
    tls_files_begin();
    struct certificate_pair ca = tls_files_ca("ca"), other = tls_files_ca("other-ca");
    int64_t now = (int64_t)time(NULL);
    tls_files_certificate("server", &ca, "localhost,127.0.0.1", BOTH);
    tls_files_certificate("client", &ca, NULL, CERTIFICATE_CLIENT);
    tls_files_certificate("untrusted", &other, "localhost,127.0.0.1", BOTH);
    tls_files_certificate("elsewhere", &ca, "db.example", BOTH);
    tls_files_certificate("wild", &ca, "*.db.example,10.1.2.3,2001:db8::1", BOTH);
    tls_files_certificate("nameless", &ca, NULL, BOTH);
    tls_files_certificate("only-server", &ca, "localhost", CERTIFICATE_SERVER);
    tls_files_certificate_at("ended", &ca, "localhost,127.0.0.1", BOTH, now - 50 * DAY_S, 10);
    tls_files_certificate_at("future", &ca, "localhost,127.0.0.1", BOTH, now + 50 * DAY_S, 10);
    tls_files_certificate_at("ending", &ca, "localhost,127.0.0.1", BOTH, now, 20);
    certificate_pair_free(&ca);
    certificate_pair_free(&other);
    return 0;
}

int tls_fixture_remove_files(void **state)
{
    (void)state;
    tls_files_end();
    return 0;
}
