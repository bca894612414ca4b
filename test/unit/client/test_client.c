/*
 * The gRPC client on a fake network that the test controls (client_fixture.h). Each test is a script, with the expected
 * trace of client and server events.
 */
#include <stdlib.h>

#include <stdio.h>

#include "../http/http2_frames.h"
#include "../unit.h"
#include "base/check.h"
#include "base/mem.h"
#include "client/client.h"
#include "client/methods.h"
#include "client_fixture.h"
#include "http/grpc.h"

#define ECHO(server, letter) "  " server ": /echo " letter ", 5000 ms\n"
#define ECHO_WITH(server, letter, token) "  " server ": /echo " letter ", " token ", 5000 ms\n"
#define RESPONSE(server, letter) letter ": \"" letter "\"\n" letter ": ok from " server "\n"

/* ---- tests ---- */

TEST(one_connection_and_one_write_carry_many_calls)
{
    struct client_fixture *fixture = client_fixture_new(1);
    write_call(fixture, 'A', "/echo");
    write_call(fixture, 'B', "/echo");
    settle(fixture);
    /* The client sends nothing before the server's preface. */
    expect_trace(fixture, "connect 0 a:1\n");
    accept_connection(fixture, "a");
    expect_trace(fixture, "write\n" ECHO("a", "A") ECHO("a", "B") "A: \"A\"\nA: ok from a\nB: \"B\"\nB: ok from a\n");
    assert_true(fixture->wanted == TIME_NS_NEVER);
    /* A callback may open the next call. */
    fixture->next = "D/echo";
    write_call(fixture, 'C', "/echo");
    settle(fixture);
    expect_trace(fixture, "write\n" ECHO("a", "C") RESPONSE("a", "C") "write\n" ECHO("a", "D") RESPONSE("a", "D"));
    client_fixture_free(fixture);
}

TEST(the_scheme_reflects_encryption)
{
    for (int secured = 0; secured <= 1; secured++) {
        struct client_fixture *fixture = client_fixture_new(1);
        fixture->script.net.secured = secured;
        write_call(fixture, 'A', "/echo");
        settle(fixture);
        accept_connection(fixture, "a");
        struct frame_reader reader;
        struct buffer frames = {0};
        frame_reader_begin(&reader);
        buffer_consume(&fixture->written, strlen(HTTP2_PREFACE));
        frame_reader_describe(&reader, buffer_bytes(&fixture->written), &frames);
        buffer_append_byte(&frames, '\0');
        assert_non_null(strstr((char *)frames.data, secured ? " :scheme=https " : " :scheme=http "));
        buffer_free(&frames);
        frame_reader_end(&reader);
        client_fixture_free(fixture);
    }
}

TEST(the_next_endpoint_is_tried_until_the_time_is_up)
{
    struct client_fixture *fixture = client_fixture_new(2);
    write_call(fixture, 'A', "/echo");
    settle(fixture);
    close_connection(fixture, "a", NET_CONNECT_FAILED);
    expect_trace(fixture, "connect 0 a:1\nconnect 1 b:1\n");
    /* All endpoints have failed, so the client backs off. */
    close_connection(fixture, "b", NET_CONNECT_FAILED);
    expect_trace(fixture, "");
    assert_true(fixture->wanted == fixture->script.now + CLIENT_RETRY_PAUSE);
    advance_time(fixture, CLIENT_RETRY_PAUSE);
    expect_trace(fixture, "connect 2 a:1\n");
    close_connection(fixture, "a", NET_CONNECT_FAILED);
    accept_connection(fixture, "b");
    expect_trace(fixture, "connect 3 b:1\nwrite\n  b: /echo A, 4980 ms\n" RESPONSE("b", "A"));
    /* The client stays with b, even if the connection closes while idle. But now b accepts the connection and hangs. */
    close_connection(fixture, "b", NET_CLOSED_BY_PEER);
    write_call(fixture, 'B', "/echo");
    settle(fixture);
    expect_trace(fixture, "connect 4 b:1\n");
    advance_time(fixture, CLIENT_DIAL_DELAY - 1);
    expect_trace(fixture, "");
    advance_time(fixture, 1);
    expect_trace(fixture, "connect 5 a:1\n");
    close_connection(fixture, "a", NET_CONNECTION_REFUSED);
    advance_time(fixture, 5 * TIME_NS_PER_S);
    expect_trace(fixture,
                 "B: network from a, a:1: connection refused; check that a node is running there, and that this is its "
                 "client port | b:1: unreachable; the host is down, or a firewall or route blocks the connection\n"
                 "abort 4\n");
    client_fixture_free(fixture);
}

/* The call and the connection attempt time out at the same time. */
TEST(a_dead_endpoint_causes_failover_however_short_the_calls_are)
{
    struct client_fixture *fixture = client_fixture_new(2);
    open_call(fixture, 'A', "/echo", CLIENT_CONNECT_TIMEOUT, true);
    settle(fixture);
    advance_time(fixture, CLIENT_CONNECT_TIMEOUT);
    expect_trace(fixture,
                 "connect 0 a:1\n"
                 "A: network from a, a:1: unreachable; the host is down, or a firewall or route blocks the connection\n"
                 "abort 0\n");
    write_call(fixture, 'B', "/echo");
    settle(fixture);
    accept_connection(fixture, "b");
    expect_trace(fixture, "connect 1 b:1\nwrite\n" ECHO("b", "B") RESPONSE("b", "B"));
    client_fixture_free(fixture);
}

/* Looking up any endpoint's name takes longer than the first timeout. */
TEST(the_connect_timeout_grows_until_a_connection_succeeds)
{
    struct client_fixture *fixture = client_fixture_new(2);
    open_call(fixture, 'A', "/echo", TIME_NS_NEVER, true);
    settle(fixture);
    advance_time(fixture, CLIENT_DIAL_DELAY);
    advance_time(fixture, CLIENT_CONNECT_TIMEOUT);
    advance_time(fixture, CLIENT_RETRY_PAUSE);
    expect_trace(fixture, "connect 0 a:1\nconnect 1 b:1\nabort 1\nabort 0\nconnect 2 a:1\n");
    advance_time(fixture, 2 * CLIENT_CONNECT_TIMEOUT - 1);
    expect_trace(fixture, "connect 3 b:1\n");
    accept_connection(fixture, "a");
    expect_trace(fixture, "abort 3\nwrite\n  a: /echo A\n" RESPONSE("a", "A"));

    /* After that, failover is as quick as at first. */
    close_connection(fixture, "a", NET_CLOSED_BY_PEER);
    write_call(fixture, 'B', "/echo");
    settle(fixture);
    advance_time(fixture, CLIENT_CONNECT_TIMEOUT);
    expect_trace(fixture, "connect 4 a:1\nconnect 5 b:1\nabort 4\n");
    client_fixture_free(fixture);
}

TEST(endpoints_are_dialed_side_by_side_and_only_the_winner_gets_the_call)
{
    for (int is_first_only_slow = 0; is_first_only_slow < 2; is_first_only_slow++) {
        struct client_fixture *fixture = client_fixture_new(3);
        open_call(fixture, 'A', "/echo", TIME_NS_NEVER, false);
        settle(fixture);
        assert_true(fixture->wanted == fixture->script.now + CLIENT_DIAL_DELAY);
        advance_time(fixture, CLIENT_DIAL_DELAY);

        /* A paused node's kernel still accepts connections. */
        server_at(fixture, "b")->hangs = true;
        accept_connection(fixture, "b");
        advance_time(fixture, CLIENT_DIAL_DELAY);
        expect_trace(fixture, "connect 0 a:1\nconnect 1 b:1\nconnect 2 c:1\n");

        accept_connection(fixture, is_first_only_slow ? "a" : "c");
        expect_trace(fixture, is_first_only_slow ? "abort 2\nabort 1\nwrite\n  a: /echo A\n" RESPONSE("a", "A")
                                                 : "abort 1\nabort 0\nwrite\n  c: /echo A\n" RESPONSE("c", "A"));
        client_fixture_free(fixture);
    }
}

TEST(endpoints_that_fail_quickly_do_not_use_up_the_turn_of_a_slow_one)
{
    struct client_fixture *fixture = client_fixture_new(3);
    plain_request(fixture, 'A', "POST", "/v1/a", true);
    advance_time(fixture, CLIENT_DIAL_DELAY);
    close_connection(fixture, "b", NET_CONNECTION_REFUSED);
    close_connection(fixture, "c", NET_CONNECTION_REFUSED);
    advance_time(fixture, CLIENT_DIAL_DELAY);
    accept_connection(fixture, "a");
    expect_trace(fixture, "connect 0 a:1\nconnect 1 b:1\nconnect 2 c:1\n"
                          "write\n  a: POST /v1/a {}\nA: \"a\"\nA: ok from a\n");
    client_fixture_free(fixture);
}

TEST(rejected_certificates_end_calls_unless_they_were_accepted_before)
{
    struct client_fixture *fixture = client_fixture_new(2);
    strcpy(fixture->script.net.error_text, "wrong");
    write_call(fixture, 'A', "/echo");
    open_call(fixture, 'B', "/open", TIME_NS_NEVER, false);
    settle(fixture);
    close_connection(fixture, "a", NET_UNTRUSTED);
    expect_trace(fixture, "connect 0 a:1\nconnect 1 b:1\n");
    close_connection(fixture, "b", NET_UNTRUSTED);
    expect_trace(fixture, "A: network from a, a:1: wrong | b:1: wrong\nB: network from a, a:1: wrong | b:1: wrong\n");
    write_call(fixture, 'C', "/echo");
    advance_time(fixture, CLIENT_RETRY_PAUSE);
    accept_connection(fixture, "a");
    close_connection(fixture, "a", NET_RESET);
    expect_trace(fixture, "connect 2 a:1\nwrite\n  a: /echo C, 4980 ms\n" RESPONSE("a", "C"));
    write_call(fixture, 'D', "/echo");
    settle(fixture);
    close_connection(fixture, "a", NET_UNTRUSTED);
    close_connection(fixture, "b", NET_UNTRUSTED);
    advance_time(fixture, CLIENT_RETRY_PAUSE);
    expect_trace(fixture, "connect 3 a:1\nconnect 4 b:1\nconnect 5 a:1\n");
    client_fixture_free(fixture);
}

/* Plain requests need no auth token, because a node without a leader can't issue one. */
TEST(plain_requests_carry_their_own_credentials)
{
    struct client_fixture *fixture = client_fixture_new(1);
    client_set_user(fixture->client, "alice", "open: sesame");
    char path[] = "/v1/a";
    plain_request(fixture, 'A', "POST", path, false);
    path[4] = 'b';
    accept_connection(fixture, "a");
    expect_trace(fixture,
                 "connect 0 a:1\nwrite\n  a: POST /v1/a {}Basic YWxpY2U6b3Blbjogc2VzYW1l\nA: \"a\"\nA: ok from a\n");
    client_set_auth_token(fixture->client, "T0");
    plain_request(fixture, 'B', "GET", path, false);
    expect_trace(fixture, "write\n  a: GET /v1/b Bearer T0\nB: \"a\"\nB: ok from a\n");
    client_fixture_free(fixture);
}

TEST(a_request_can_be_limited_to_one_attempt_per_endpoint)
{
    static const char not_ready[] = "{\"error\":{\"code\":\"not_ready\",\"message\":\"it waits\"}}";
    struct client_fixture *fixture = client_fixture_new(2);
    plain_request(fixture, 'A', "GET", "/v1/a", true);
    close_connection(fixture, "a", NET_NO_ADDRESS);
    close_connection(fixture, "b", NET_NO_ADDRESS);
    expect_trace(fixture, "connect 0 a:1\n"
                          "connect 1 b:1\n"
                          "A: network from a, a:1: cannot resolve the host name; check its spelling and DNS | b:1: "
                          "cannot resolve the host name; check its spelling and DNS\n");
    /* Another endpoint may be able to serve the request. */
    advance_time(fixture, CLIENT_RETRY_PAUSE);
    fixture->rejections['a'] = (struct rejection){GRPC_UNAVAILABLE, not_ready};
    plain_request(fixture, 'B', "POST", "/v1/b", true);
    accept_connection(fixture, "a");
    accept_connection(fixture, "b");
    expect_trace(fixture,
                 "connect 2 a:1\nwrite\n  a: POST /v1/b {}\nconnect 3 b:1\nabort 2\nwrite\n  b: POST /v1/b {}\n"
                 "B: \"b\"\nB: ok from b\n");
    fixture->rejections['b'] = fixture->rejections['a'];
    plain_request(fixture, 'C', "GET", "/v1/c", true);
    accept_connection(fixture, "a");
    expect_trace(fixture,
                 "write\n  b: GET /v1/c \nconnect 4 a:1\nabort 3\nwrite\n  a: GET /version \nwrite\n  a: GET /v1/c \n"
                 "C: not_ready from a, it waits\nabort 4\n");
    /* If the connection breaks, a write isn't sent again, since its outcome is unknown. */
    advance_time(fixture, CLIENT_RETRY_PAUSE);
    plain_request(fixture, 'D', "POST", "/wait", true);
    plain_request(fixture, 'E', "GET", "/wait", true);
    accept_connection(fixture, "b");
    close_connection(fixture, "b", NET_RESET);
    expect_trace(fixture, "connect 5 b:1\n"
                          "write\n"
                          "  b: GET /version \n"
                          "write\n"
                          "  b: POST /wait {}\n"
                          "  b: GET /wait \n"
                          "D: timeout from b, the connection was closed\n"
                          "connect 6 a:1\n");
    close_connection(fixture, "a", NET_CONNECTION_REFUSED);
    expect_trace(fixture, "E: timeout from b, the connection was closed\n");
    client_fixture_free(fixture);
}

/* A node that waits for the other members sends its preface only after it has received a plain request. */
TEST(a_read_wakes_the_server)
{
    size_t sent[2];
    for (int i = 0; i < 2; i++) {
        struct client_fixture *fixture = client_fixture_new(1);
        plain_request(fixture, 'A', i == 0 ? "POST" : "GET", "/v1/a", true);
        struct net_stream *stream = server_at(fixture, "a")->stream;
        stream->handler->connected(stream->user);
        settle(fixture);
        sent[i] = fixture->written.size;
        advance_time(fixture, 5 * TIME_NS_PER_S);
        expect_trace(fixture, "connect 0 a:1\n"
                              "A: network from a, a:1: connected, but no response; the node is waiting for a leader, "
                              "is hung, or isn't Coracle\n");
        client_fixture_free(fixture);
    }
    assert_true(sent[1] > sent[0]);
}

TEST(credentials_wait_for_the_servers_preface)
{
    struct client_fixture *fixture = client_fixture_new(1);
    client_set_auth_token(fixture->client, "T0");
    plain_request(fixture, 'A', "GET", "/v1/a", true);
    accept_connection(fixture, "a");
    expect_trace(fixture, "connect 0 a:1\nwrite\n  a: GET /version \n"
                          "write\n  a: GET /v1/a Bearer T0\nA: \"a\"\nA: ok from a\n");
    client_fixture_free(fixture);
}

TEST(an_unknown_outcome_is_sent_again_only_for_reads)
{
    struct client_fixture *fixture = client_fixture_new(2);
    write_call(fixture, 'A', "/wait");
    read_call(fixture, 'B', "/wait");
    settle(fixture);
    accept_connection(fixture, "a");
    expect_trace(fixture, "connect 0 a:1\nwrite\n  a: /wait A, 5000 ms\n  a: /wait B, 5000 ms\n");
    close_connection(fixture, "a", NET_RESET);
    expect_trace(fixture, "A: timeout from a, the connection was closed\n"
                          "connect 1 b:1\n");
    accept_connection(fixture, "b");
    expect_trace(fixture, "write\n  b: /wait B, 5000 ms\n");
    advance_time(fixture, 5 * TIME_NS_PER_S);
    expect_trace(fixture, "B: timeout from b, timed out waiting for a response\n"
                          "write\n"
                          "  b: /wait cancelled\n");
    client_fixture_free(fixture);
}

/* The next endpoint can't know whether the first one executed the request. */
TEST(an_outcome_stays_unknown)
{
    struct client_fixture *fixture = client_fixture_new(2);
    fixture->rejections['b'] = (struct rejection){GRPC_UNAVAILABLE, "etcdserver: no leader"};
    read_call(fixture, 'A', "/wait");
    settle(fixture);
    accept_connection(fixture, "a");
    close_connection(fixture, "a", NET_RESET);
    accept_connection(fixture, "b");
    expect_trace(fixture,
                 "connect 0 a:1\nwrite\n  a: /wait A, 5000 ms\nconnect 1 b:1\nwrite\n  b: /wait A, 5000 ms\nabort 1\n");
    advance_time(fixture, 5 * TIME_NS_PER_S);
    expect_trace(fixture, "A: timeout from b, the connection was closed\n");
    client_fixture_free(fixture);
}

TEST(an_endpoint_without_a_leader_causes_failover)
{
    struct client_fixture *fixture = client_fixture_new(2);
    write_call(fixture, 'A', "/wait");
    settle(fixture);
    accept_connection(fixture, "a");
    fixture->rejections['a'] = (struct rejection){GRPC_UNAVAILABLE, "etcdserver: no leader"};
    write_call(fixture, 'B', "/echo");
    write_call(fixture, 'C', "/echo");
    settle(fixture);
    expect_trace(fixture, "connect 0 a:1\nwrite\n  a: /wait A, 5000 ms\nwrite\n" ECHO("a", "B")
                              ECHO("a", "C") "connect 1 b:1\n");
    accept_connection(fixture, "b");
    expect_trace(fixture, "write\n" ECHO("b", "B") ECHO("b", "C") "B: \"B\"\nB: ok from b\nC: \"C\"\nC: ok from b\n");
    /* Open calls stay on the old connection, which is closed after the last of them. */
    advance_time(fixture, 5 * TIME_NS_PER_S);
    expect_trace(fixture, "A: timeout from a, timed out waiting for a response\n"
                          "write\n"
                          "abort 0\n");
    client_fixture_free(fixture);
}

/* etcd uses the same text for an exceeded quota, which affects all nodes, and for a full disk, which another leader may
   not have. */
TEST(a_full_disk_causes_failover)
{
    struct client_fixture *fixture = client_fixture_new(2);
    fixture->rejections['a'] = (struct rejection){GRPC_UNAVAILABLE, "etcdserver: mvcc: database space exceeded"};
    write_call(fixture, 'A', "/echo");
    settle(fixture);
    accept_connection(fixture, "a");
    expect_trace(fixture, "connect 0 a:1\nwrite\n" ECHO("a", "A") "connect 1 b:1\nabort 0\n");
    accept_connection(fixture, "b");
    expect_trace(fixture, "write\n" ECHO("b", "A") "A: \"A\"\nA: ok from b\n");
    client_fixture_free(fixture);
}

static void expect_token(const struct client_fixture *fixture, const char *token)
{
    assert_true(bytes_equal(client_auth_token(fixture->client), bytes_of_string(token)));
}

TEST(calls_wait_for_a_token)
{
    struct client_fixture *fixture = client_fixture_new(1);
    client_set_user(fixture->client, "root", "secret");
    write_call(fixture, 'A', "/echo");
    write_call(fixture, 'B', "/echo");
    settle(fixture);
    accept_connection(fixture, "a");
    expect_trace(fixture, "connect 0 a:1\nwrite\n  a: root with secret logs in\nwrite\n" ECHO_WITH("a", "A", "T1")
                              ECHO_WITH("a", "B", "T1") "A: \"A\"\nA: ok from a\nB: \"B\"\nB: ok from a\n");
    expect_token(fixture, "T1");
    /* The token is used for all later calls. */
    write_call(fixture, 'C', "/echo");
    settle(fixture);
    expect_trace(fixture, "write\n" ECHO_WITH("a", "C", "T1") RESPONSE("a", "C"));
    client_fixture_free(fixture);
}

TEST(a_rejected_token_is_replaced_a_few_times)
{
    static const char *const rejections[][2] = {{"etcdserver: invalid auth token", "bad_token"},
                                                {"etcdserver: revision of auth store is old", "old_token"},
                                                {"etcdserver: user name is empty", "no_user"}};
    for (size_t i = 0; i < sizeof rejections / sizeof rejections[0]; i++) {
        struct client_fixture *fixture = client_fixture_new(1);
        client_set_user(fixture->client, "root", "secret");
        write_call(fixture, 'A', "/echo");
        settle(fixture);
        accept_connection(fixture, "a");
        buffer_clear(&fixture->script.trace);
        /* Both calls were sent with the same auth token, so the client logs in again only once. */
        fixture->rejections['a'] = (struct rejection){GRPC_UNAUTHENTICATED, rejections[i][0]};
        write_call(fixture, 'B', "/echo");
        write_call(fixture, 'C', "/echo");
        settle(fixture);
        struct buffer expected = {0};
        for (unsigned token = 1; token <= 6; token++) {
            if (token > 1) buffer_append_string(&expected, "write\n  a: root with secret logs in\n");
            buffer_append_format(&expected, "write\n" ECHO_WITH("a", "B", "T%u") ECHO_WITH("a", "C", "T%u"), token,
                                 token);
        }
        buffer_append_format(&expected, "B: %s from a, %s\nC: %s from a, %s\n", rejections[i][1], rejections[i][0],
                             rejections[i][1], rejections[i][0]);
        buffer_append_byte(&expected, 0);
        expect_trace(fixture, (const char *)expected.data);
        buffer_free(&expected);
        expect_token(fixture, "T6");
        client_fixture_free(fixture);
    }
}

TEST(a_wrong_password_fails_waiting_calls)
{
    struct client_fixture *fixture = client_fixture_new(1);
    client_set_user(fixture->client, "root", "guess");
    fixture->login_rejection =
        (struct rejection){GRPC_INVALID_ARGUMENT, "etcdserver: authentication failed, invalid user ID or password"};
    write_call(fixture, 'A', "/echo");
    open_call(fixture, 'B', "/wait", TIME_NS_NEVER, false);
    settle(fixture);
    accept_connection(fixture, "a");
    expect_trace(fixture, "connect 0 a:1\nwrite\n  a: root with guess logs in\n"
                          "A: bad_password from a, etcdserver: authentication failed, invalid user ID or password\n"
                          "B: bad_password from a, etcdserver: authentication failed, invalid user ID or password\n");
    client_fixture_free(fixture);
}

struct rotation {
    unsigned connects;
    const char *password;
};

static void count_connect(void *user)
{
    ((struct rotation *)user)->connects++;
}

static const char *rotated_password(void *user)
{
    return ((struct rotation *)user)->password;
}

static const struct client_credential_source rotation_source = {count_connect, rotated_password};

/* Returns a client that has logged in, whose password the server no longer accepts, and whose call B waits. */
static struct client_fixture *begin_password_rotation(struct rotation *rotation)
{
    struct client_fixture *fixture = client_fixture_new(1);
    *rotation = (struct rotation){.password = "old"};
    client_set_user(fixture->client, "root", "old");
    client_set_credential_source(fixture->client, &rotation_source, rotation);
    write_call(fixture, 'A', "/echo");
    settle(fixture);
    accept_connection(fixture, "a");
    buffer_clear(&fixture->script.trace);

    fixture->login_rejection =
        (struct rejection){GRPC_INVALID_ARGUMENT, "etcdserver: authentication failed, invalid user ID or password"};
    client_renew_auth_token(fixture->client);
    open_call(fixture, 'B', "/echo", TIME_NS_NEVER, false);
    settle(fixture);
    expect_trace(fixture, "write\n  a: root with old logs in\n");
    return fixture;
}

TEST(a_call_waits_for_the_new_password)
{
    struct rotation rotation;
    struct client_fixture *fixture = begin_password_rotation(&rotation);
    rotation.password = "new";
    fixture->login_rejection = (struct rejection){0};
    advance_time(fixture, TIME_NS_PER_S);
    expect_trace(fixture, "write\n  a: root with new logs in\nwrite\n  a: /echo B, T2\n" RESPONSE("a", "B"));
    client_fixture_free(fixture);
}

TEST(a_password_that_stays_wrong_ends_calls_after_the_grace_period)
{
    struct rotation rotation;
    struct client_fixture *fixture = begin_password_rotation(&rotation);
    for (time_ns waited = TIME_NS_PER_S; waited < CLIENT_CREDENTIALS_GRACE; waited += TIME_NS_PER_S) {
        advance_time(fixture, TIME_NS_PER_S);
        expect_trace(fixture, "write\n  a: root with old logs in\n");
    }
    advance_time(fixture, TIME_NS_PER_S);
    expect_trace(fixture, "write\n  a: root with old logs in\n"
                          "B: bad_password from a, etcdserver: authentication failed, invalid user ID or password\n");
    client_fixture_free(fixture);
}

/* One member is down, which must not keep the client waiting forever. */
TEST(a_certificate_that_stays_rejected_ends_calls_after_the_grace_period)
{
    struct rotation rotation = {0};
    struct client_fixture *fixture = client_fixture_new(3);
    client_set_credential_source(fixture->client, &rotation_source, &rotation);
    write_call(fixture, 'A', "/echo");
    settle(fixture);
    accept_connection(fixture, "a");
    close_connection(fixture, "a", NET_CLOSED_BY_PEER);

    open_call(fixture, 'B', "/echo", TIME_NS_NEVER, false);
    for (int round = 0; round < 3; round++) {
        assert_null(memmem(fixture->script.trace.data, fixture->script.trace.size, "B: ", 3));
        advance_time(fixture, CLIENT_CREDENTIALS_GRACE / 2);
        close_connection(fixture, "a", NET_UNTRUSTED);
        close_connection(fixture, "b", NET_CONNECTION_REFUSED);
        close_connection(fixture, "c", NET_UNTRUSTED);
    }
    assert_non_null(memmem(fixture->script.trace.data, fixture->script.trace.size, "B: network", 10));
    assert_int_equal(rotation.connects, 10);
    buffer_clear(&fixture->script.trace);
    client_fixture_free(fixture);
}

TEST(without_authentication_no_token_is_needed)
{
    struct client_fixture *fixture = client_fixture_new(1);
    client_set_user(fixture->client, "root", "secret");
    fixture->login_rejection =
        (struct rejection){GRPC_FAILED_PRECONDITION, "etcdserver: authentication is not enabled"};
    write_call(fixture, 'A', "/echo");
    settle(fixture);
    accept_connection(fixture, "a");
    expect_trace(fixture,
                 "connect 0 a:1\nwrite\n  a: root with secret logs in\nwrite\n" ECHO("a", "A") RESPONSE("a", "A"));
    expect_token(fixture, "");
    client_fixture_free(fixture);
}

/* Makes a call, but the first endpoint has no leader when the client logs in. */
static struct client_fixture *login_without_a_leader(void)
{
    struct client_fixture *fixture = client_fixture_new(2);
    client_set_user(fixture->client, "root", "secret");
    write_call(fixture, 'A', "/echo");
    settle(fixture);
    fixture->login_rejection = (struct rejection){GRPC_UNAVAILABLE, "etcdserver: no leader"};
    accept_connection(fixture, "a");
    return fixture;
}

TEST(another_endpoint_may_give_the_token)
{
    struct client_fixture *fixture = login_without_a_leader();
    fixture->login_rejection = (struct rejection){0};
    expect_trace(fixture, "connect 0 a:1\nwrite\n  a: root with secret logs in\nconnect 1 b:1\nabort 0\n");
    accept_connection(fixture, "b");
    expect_trace(fixture, "write\n  b: root with secret logs in\nwrite\n" ECHO_WITH("b", "A", "T1") RESPONSE("b", "A"));
    client_fixture_free(fixture);
}

/* The reported error isn't that of the other endpoint, which is unreachable. */
TEST(a_login_without_a_leader_is_the_reason)
{
    struct client_fixture *fixture = login_without_a_leader();
    close_connection(fixture, "b", NET_CONNECTION_REFUSED);
    expect_trace(fixture, "connect 0 a:1\nwrite\n  a: root with secret logs in\nconnect 1 b:1\nabort 0\n");
    advance_time(fixture, 5 * TIME_NS_PER_S);
    expect_trace(fixture, "A: no_leader from a, etcdserver: no leader\nconnect 2 a:1\n");
    client_fixture_free(fixture);
}

TEST(a_token_from_the_caller_isnt_replaced)
{
    struct client_fixture *fixture = client_fixture_new(1);
    client_set_auth_token(fixture->client, "given");
    fixture->rejections['a'] = (struct rejection){GRPC_UNAUTHENTICATED, "etcdserver: invalid auth token"};
    write_call(fixture, 'A', "/echo");
    settle(fixture);
    accept_connection(fixture, "a");
    expect_trace(fixture, "connect 0 a:1\nwrite\n" ECHO_WITH(
                              "a", "A", "given") "A: bad_token from a, etcdserver: invalid auth token\n");
    expect_token(fixture, "given");
    client_fixture_free(fixture);
}

/* The outcome names the endpoint that responded, not the one that was tried afterwards and never responded. */
TEST(an_outcome_names_the_endpoint_that_responded)
{
    struct client_fixture *fixture = client_fixture_new(2);
    fixture->rejections['a'] = (struct rejection){GRPC_UNAVAILABLE, "etcdserver: no leader"};
    write_call(fixture, 'A', "/echo");
    settle(fixture);
    accept_connection(fixture, "a");
    expect_trace(fixture, "connect 0 a:1\nwrite\n" ECHO("a", "A") "connect 1 b:1\nabort 0\n");
    advance_time(fixture, 5 * TIME_NS_PER_S);
    expect_trace(fixture, "A: no_leader from a, etcdserver: no leader\nabort 1\n");
    client_fixture_free(fixture);
}

TEST(the_only_endpoint_is_retried_and_its_error_is_the_outcome)
{
    struct client_fixture *fixture = client_fixture_new(1);
    fixture->rejections['a'] = (struct rejection){GRPC_UNAVAILABLE, "etcdserver: no leader"};
    write_call(fixture, 'A', "/echo");
    settle(fixture);
    accept_connection(fixture, "a");
    expect_trace(fixture, "connect 0 a:1\nwrite\n" ECHO("a", "A"));
    assert_true(fixture->wanted == fixture->script.now + CLIENT_RETRY_PAUSE);
    advance_time(fixture, CLIENT_RETRY_PAUSE);
    expect_trace(fixture, "write\n  a: /echo A, 4980 ms\n");
    advance_time(fixture, 5 * TIME_NS_PER_S);
    expect_trace(fixture, "A: no_leader from a, etcdserver: no leader\n");

    /* The client doesn't retry a request that may have been executed, or one that can't succeed. */
    static const struct {
        struct rejection rejection;
        const char *outcome;
    } finals[] = {
        {{GRPC_UNAVAILABLE, "etcdserver: leader changed"}, "leader_changed"},
        {{GRPC_UNAVAILABLE, "etcdserver: server stopped"}, "timeout"},
        {{GRPC_UNKNOWN, "etcdserver: server stopped"}, "timeout"}, /* as the election service sends it */
        {{GRPC_UNKNOWN, "etcdserver: request timed out"}, "timeout"},
        {{GRPC_NOT_FOUND, "etcdserver: requested lease not found"}, "lease_not_found"},
        {{GRPC_RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded"}, "quota_exceeded"},
        {{GRPC_UNIMPLEMENTED, "unknown method"}, "not_supported"},
    };
    for (size_t i = 0; i < ARRAY_COUNT(finals); i++) {
        char trace[256];
        snprintf(trace, sizeof trace, "write\n" ECHO("a", "A") "A: %s from a, %s\n", finals[i].outcome,
                 finals[i].rejection.text);
        fixture->rejections['a'] = finals[i].rejection;
        write_call(fixture, 'A', "/echo");
        settle(fixture);
        expect_trace(fixture, trace);
    }
    client_fixture_free(fixture);
}

TEST(a_connection_gets_no_new_calls_after_goaway)
{
    for (uint32_t endpoint_count = 1; endpoint_count <= 2; endpoint_count++) {
        struct client_fixture *fixture = client_fixture_new(endpoint_count);
        open_call(fixture, 'A', "/open", TIME_NS_NEVER, false);
        settle(fixture);
        accept_connection(fixture, "a");
        expect_trace(fixture, "connect 0 a:1\nwrite\n  a: /open A, hasleader\nA: \"A\"\n");
        http2_shutdown(fixture->servers[0].grpc);
        settle(fixture);
        write_call(fixture, 'B', "/echo");
        settle(fixture);
        advance_time(fixture, CLIENT_RETRY_PAUSE); /* needed if there is only one endpoint */
        accept_connection(fixture, endpoint_count == 1 ? "a" : "b");
        buffer_clear(&fixture->script.trace);
        /* The old call continues on its connection. */
        client_send(fixture->calls[0], bytes_of("more", 4));
        client_end(fixture->calls[0]);
        settle(fixture);
        expect_trace(fixture, "write\n  a: /open more, hasleader\nA: \"more\"\nA: ok from a\nabort 0\n");
        client_fixture_free(fixture);
    }
}

TEST(a_silent_connection_is_closed)
{
    struct client_fixture *fixture = client_fixture_new(2);
    write_call(fixture, 'A', "/echo");
    settle(fixture);
    accept_connection(fixture, "a");
    open_call(fixture, 'B', "/wait", 60 * TIME_NS_PER_S, true);
    settle(fixture);
    buffer_clear(&fixture->script.trace);
    /* If the server acknowledges a ping, the client keeps the connection. */
    assert_true(fixture->wanted == fixture->script.now + CLIENT_KEEPALIVE_TIME);
    advance_time(fixture, CLIENT_KEEPALIVE_TIME);
    expect_trace(fixture, "write\n");
    assert_true(fixture->wanted == fixture->script.now + CLIENT_KEEPALIVE_TIME);
    /* While the client is paused, a silent server isn't treated as dead. */
    client_pause(fixture->client, true);
    settle(fixture);
    assert_true(fixture->wanted == fixture->script.now - CLIENT_KEEPALIVE_TIME + 60 * TIME_NS_PER_S);
    client_pause(fixture->client, false);
    server_at(fixture, "a")->hangs = true;
    advance_time(fixture, CLIENT_KEEPALIVE_TIME);
    expect_trace(fixture, "write\n");
    advance_time(fixture, CLIENT_KEEPALIVE_TIMEOUT);
    expect_trace(fixture, "abort 0\nconnect 1 b:1\n");
    accept_connection(fixture, "b");
    expect_trace(fixture, "write\n  b: /wait B, 45000 ms\n");
    client_fixture_free(fixture);
}

TEST(the_only_endpoint_is_retried_if_it_sends_no_preface)
{
    struct client_fixture *fixture = client_fixture_new(1);
    open_call(fixture, 'A', "/open", TIME_NS_NEVER, false);
    settle(fixture);
    server_at(fixture, "a")->hangs = true;
    accept_connection(fixture, "a");
    advance_time(fixture, CLIENT_KEEPALIVE_TIME + CLIENT_KEEPALIVE_TIMEOUT);
    advance_time(fixture, CLIENT_RETRY_PAUSE);
    expect_trace(fixture, "connect 0 a:1\nabort 0\nconnect 1 a:1\n");
    accept_connection(fixture, "a");
    expect_trace(fixture, "write\n  a: /open A, hasleader\nA: \"A\"\n");
    client_fixture_free(fixture);
}

TEST(a_stream_is_sent_again_until_its_first_response)
{
    struct client_fixture *fixture = client_fixture_new(2);
    struct client_call *call = open_call(fixture, 'A', "/open", TIME_NS_NEVER, true);
    client_send(call, bytes_of("second", 6));
    settle(fixture);
    fixture->rejections['a'] = (struct rejection){GRPC_UNAVAILABLE, "etcdserver: no leader"};
    accept_connection(fixture, "a");
    /* The second write resets the stream. */
    expect_trace(fixture, "connect 0 a:1\nwrite\n  a: /open A, hasleader\nconnect 1 b:1\nwrite\nabort 0\n");
    accept_connection(fixture, "b");
    expect_trace(fixture, "write\n  b: /open A, hasleader\n  b: /open second, hasleader\nA: \"A\"\nA: \"second\"\n");
    close_connection(fixture, "b", NET_RESET);
    expect_trace(fixture, "A: timeout from b, the connection was closed\n");
    client_fixture_free(fixture);
}

TEST(a_canceled_call_gets_no_more_callbacks)
{
    struct client_fixture *fixture = client_fixture_new(1);
    write_call(fixture, 'A', "/echo");
    write_call(fixture, 'B', "/wait");
    client_cancel(fixture->calls[0]);
    settle(fixture);
    accept_connection(fixture, "a");
    expect_trace(fixture, "connect 0 a:1\nwrite\n  a: /wait B, 5000 ms\n");
    client_cancel(fixture->calls[1]);
    settle(fixture);
    expect_trace(fixture, "write\n  a: /wait cancelled\n");
    advance_time(fixture, 10 * TIME_NS_PER_S);
    expect_trace(fixture, "");
    client_fixture_free(fixture);
}

TEST(each_call_has_its_own_timeout)
{
    struct client_fixture *fixture = client_fixture_new(1);
    static const unsigned seconds[] = {3, 1, 4, 2};
    open_call(fixture, 'E', "/wait", TIME_NS_NEVER, false);
    for (unsigned i = 0; i < ARRAY_COUNT(seconds); i++) {
        open_call(fixture, (char)('A' + i), "/wait", (time_ns)seconds[i] * TIME_NS_PER_S, false);
    }
    settle(fixture);
    accept_connection(fixture, "a");
    buffer_clear(&fixture->script.trace);
    static const char *const order[] = {"B", "D", "A", "C"};
    for (unsigned i = 0; i < ARRAY_COUNT(order); i++) {
        char trace[128];
        snprintf(trace, sizeof trace,
                 "%s: timeout from a, timed out waiting for a response\n"
                 "write\n"
                 "  a: /wait cancelled\n",
                 order[i]);
        assert_true(fixture->wanted == fixture->script.now + TIME_NS_PER_S);
        advance_time(fixture, TIME_NS_PER_S);
        expect_trace(fixture, trace);
    }
    client_fixture_free(fixture);
}

TEST(backoff_grows_with_the_outage)
{
    struct client_endpoint list[3] = {{.host = "a"}, {.host = "b"}, {.host = "c"}};
    struct client_endpoints endpoints = client_endpoints_of(list, 3, 0);
    time_ns last = 0, waited = 0;
    for (unsigned i = 0; i < 3000; i++) {
        if (!client_endpoints_count_failure(&endpoints)) continue;
        time_ns pause = client_endpoints_backoff(&endpoints);
        assert_true(pause >= last && pause >= CLIENT_RETRY_PAUSE && pause <= CLIENT_RETRY_PAUSE_MAX);
        /* So the pause delays the client only by a fraction of the outage. */
        assert_true(pause <= CLIENT_RETRY_PAUSE + waited / 4);
        last = pause;
        waited += pause;
    }
    assert_true(last == CLIENT_RETRY_PAUSE_MAX);
}
