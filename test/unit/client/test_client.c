/*
 * The gRPC client on a fake network that the test controls (client_fixture.h). Each test is a script, with the expected
 * trace of client and server events.
 */
#define _GNU_SOURCE 1
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include <stdio.h>

#include "../http/http2_frames.h"
#include "base/check.h"
#include "base/mem.h"
#include "client/client.h"
#include "client/methods.h"
#include "http/grpc.h"
#include "script_net.h"

#define CALLS_MAX 16

/* The server's end of a stream. */
struct server {
    struct world *world;
    struct net_stream *stream;
    struct http2 *grpc; /* set when the connection is accepted */
    struct buffer in;
    bool hangs; /* no bytes pass, and neither side is notified */
};

struct rejection {
    enum grpc_status status;
    const char *text;
};

struct world {
    struct script_net script;                  /* must be first, because streams point to it */
    struct server servers[SCRIPT_STREAMS_MAX]; /* indexed by the number of their stream */
    struct rejection rejections['z'];          /* indexed by the endpoint's name */
    struct rejection login_rejection;          /* for login requests */
    unsigned token_count;
    struct client *client;
    struct client_call *calls[CALLS_MAX]; /* indexed by their letter, from 'A' on */
    const char *next;                     /* the next `closed` callback opens this call */
    struct buffer written;                /* all bytes that the client has sent */
    time_ns wanted;                       /* the deadline that client_process last returned */
    bool in_call;                         /* no callback may come while this is set */
    bool over;                            /* the test has ended, so server events aren't traced */
};

/* ---- servers ---- */

/* A server's state for a call. */
struct served {
    char path[40];
    char token[16];
    bool has_leader;
    time_ns timeout;
};

static void served_call(void *user, struct http2_stream *call, const struct grpc_request *request)
{
    (void)user;
    struct served *served = mem_alloc_zero(sizeof *served);
    CHECK(request->path.size < sizeof served->path);
    memcpy(served->path, request->path.data, request->path.size);
    if (request->token.data != NULL) {
        snprintf(served->token, sizeof served->token, "%.*s", (int)request->token.size, (char *)request->token.data);
    }
    served->has_leader = request->has_leader;
    served->timeout = request->timeout;
    http2_stream_set_user(call, served);
}

static void serve_login(const struct server *server, struct http2_stream *call, struct bytes message)
{
    struct world *world = server->world;
    struct arena arena = {0};
    const ProtobufCMessage *unpacked = client_unpack(&etcdserverpb__authenticate_request__descriptor, message, &arena);
    const Etcdserverpb__AuthenticateRequest *request = (const Etcdserverpb__AuthenticateRequest *)unpacked;
    assert_non_null(request);
    buffer_append_format(&world->script.trace, "  %s: %s with %s logs in\n", server->stream->host, request->name,
                         request->password);
    arena_free(&arena);
    if (world->login_rejection.status != GRPC_OK) {
        grpc_finish(call, world->login_rejection.status, bytes_of_string(world->login_rejection.text));
        return;
    }
    char token[16];
    snprintf(token, sizeof token, "T%u", ++world->token_count);
    Etcdserverpb__AuthenticateResponse response = ETCDSERVERPB__AUTHENTICATE_RESPONSE__INIT;
    response.token = token;
    struct buffer packed = {0};
    protobuf_pack(&response.base, &packed);
    grpc_send(call, buffer_bytes(&packed));
    buffer_free(&packed);
}

static void served_message(void *user, struct http2_stream *call, struct bytes message)
{
    const struct server *server = user;
    struct served *served = http2_stream_user(call);
    struct buffer *trace = &server->world->script.trace;
    if (strcmp(served->path, client_method_row(ETCD_AUTHENTICATE)->path) == 0) {
        serve_login(server, call, message);
        return;
    }
    buffer_append_format(trace, "  %s: %s %.*s", server->stream->host, served->path, (int)message.size,
                         (const char *)message.data);
    if (served->token[0] != '\0') buffer_append_format(trace, ", %s", served->token);
    if (served->has_leader) buffer_append_string(trace, ", hasleader");
    if (served->timeout != TIME_NS_NEVER) {
        buffer_append_format(trace, ", %lld ms", (long long)(served->timeout / TIME_NS_PER_MS));
    }
    buffer_append_byte(trace, '\n');
    const struct rejection *rejection = &server->world->rejections[(int)server->stream->host[0]];
    if (rejection->status != GRPC_OK) {
        grpc_finish(call, rejection->status, bytes_of_string(rejection->text));
    } else if (strcmp(served->path, "/wait") != 0) {
        grpc_send(call, message);
    }
}

static void served_half_closed(void *user, struct http2_stream *call)
{
    (void)user;
    const struct served *served = http2_stream_user(call);
    if (strcmp(served->path, "/wait") != 0) grpc_finish(call, GRPC_OK, bytes_of(NULL, 0));
}

static void served_closed(void *user, struct http2_stream *call, uint32_t error)
{
    const struct server *server = user;
    struct served *served = http2_stream_user(call);
    if (served == NULL) return; /* a plain request */
    if (error != NGHTTP2_NO_ERROR && !server->world->over) {
        buffer_append_format(&server->world->script.trace, "  %s: %s cancelled\n", server->stream->host, served->path);
    }
    mem_free(served);
}

static void served_drained(void *user, struct http2_stream *call)
{
    (void)user, (void)call;
}

static void served_http(void *user, struct http2_stream *stream, const struct http1_request *request)
{
    const struct server *server = user;
    const char *host = server->stream->host;
    struct bytes path = request->path, body = request->body;
    struct bytes authorization = http1_request_header(request, "authorization");
    buffer_append_format(&server->world->script.trace, "  %s: %s %.*s %.*s%.*s\n", host,
                         request->method == HTTP1_GET ? "GET" : "POST", (int)path.size, (const char *)path.data,
                         (int)body.size, (const char *)body.data, (int)authorization.size,
                         (const char *)authorization.data);
    if (bytes_equal(path, bytes_of_string("/wait"))) return;
    const struct rejection *rejection = &server->world->rejections[(int)host[0]];
    struct bytes text = bytes_of_string(rejection->text != NULL ? rejection->text : host);
    const struct http_response response = {
        .status = rejection->text != NULL ? 503 : 200, .content_type = "text/plain", .body_bytes = text.size};
    http2_respond(stream, &response, text);
}

static const struct grpc_handler server_handler = {
    .call = served_call,
    .message = served_message,
    .half_closed = served_half_closed,
    .drained = served_drained,
    .closed = served_closed,
    .http_request = served_http,
};

/* ---- the network ---- */

static struct server *server_of(struct net_stream *stream)
{
    struct world *world = (struct world *)stream->script;
    struct server *server = &world->servers[stream->number];
    server->world = world;
    server->stream = stream;
    return server;
}

static void written(struct net_stream *stream, const struct bytes *parts, size_t part_count)
{
    struct server *server = server_of(stream);
    for (size_t i = 0; i < part_count; i++) {
        buffer_append(&server->in, parts[i].data, parts[i].size);
        buffer_append(&server->world->written, parts[i].data, parts[i].size);
    }
    if (server->grpc != NULL) buffer_append_string(&stream->script->trace, "write\n");
}

static struct server *server_at(struct world *world, const char *host)
{
    return server_of(script_net_last(&world->script, host));
}

/* Exchanges all waiting bytes between the client and the server. Returns false if there were none. */
static bool exchange(struct server *server)
{
    struct net_stream *stream = server->stream;
    if (server->grpc == NULL || !stream->open || server->hangs) return false;
    time_ns now = server->world->script.now;
    struct buffer in = server->in, out = {0};
    server->in = (struct buffer){0};
    if (in.size > 0) http2_feed(server->grpc, buffer_bytes(&in), UINT64_MAX, now);
    bool moved = in.size > 0;
    buffer_free(&in);
    if (stream->paused) return moved;
    http2_out(server->grpc, &out, SIZE_MAX, now);
    if (out.size > 0) stream->handler->received(stream->user, buffer_bytes(&out));
    moved |= out.size > 0;
    buffer_free(&out);
    return moved;
}

/* Runs the client and delivers all bytes, until nothing changes. */
static void settle(struct world *world)
{
    for (bool moved = true; moved;) {
        moved = false;
        world->wanted = client_process(world->client);
        for (unsigned i = 0; i < world->script.stream_count; i++) moved |= exchange(&world->servers[i]);
    }
}

static void pass(struct world *world, time_ns duration)
{
    world->script.now += duration;
    settle(world);
}

static void accepted(struct world *world, const char *host)
{
    struct server *server = server_at(world, host);
    struct http2_limits limits = http2_limits_default();
    server->grpc = grpc_new(&limits, &server_handler, server, world->script.now);
    server->stream->handler->connected(server->stream->user);
    settle(world);
}

static void ended(struct world *world, const char *host, enum net_close_reason reason)
{
    script_net_end(script_net_last(&world->script, host), reason);
    settle(world);
}

/* ---- the caller ---- */

struct owner {
    struct world *world;
    char letter;
} owners[CALLS_MAX];

static struct client_call *open_call(struct world *world, char letter, const char *path, time_ns timeout,
                                     bool idempotent);

static void got_message(void *user, struct bytes message)
{
    struct owner *owner = user;
    assert_false(owner->world->in_call);
    buffer_append_format(&owner->world->script.trace, "%c: \"%.*s\"\n", owner->letter, (int)message.size,
                         (const char *)message.data);
}

static void got_closed(void *user, const struct client_outcome *outcome)
{
    struct owner *owner = user;
    struct world *world = owner->world;
    assert_false(world->in_call);
    buffer_append_format(&world->script.trace, "%c: %s from %s", owner->letter, error_code(outcome->error),
                         outcome->endpoint->host);
    if (outcome->text.size > 0) {
        buffer_append_format(&world->script.trace, ", %.*s", (int)outcome->text.size, (const char *)outcome->text.data);
    }
    buffer_append_byte(&world->script.trace, '\n');
    if (world->next == NULL) return;
    const char *next = world->next;
    world->next = NULL;
    open_call(world, next[0], next + 1, 5 * TIME_NS_PER_S, false);
}

static const struct client_handler call_handler = {.message = got_message, .closed = got_closed};

/* Opens a call and sends its letter. Only /open calls may send further messages; they also need a leader. */
static struct client_call *open_call(struct world *world, char letter, const char *path, time_ns timeout,
                                     bool idempotent)
{
    struct owner *owner = &owners[letter - 'A'];
    *owner = (struct owner){world, letter};
    struct client_request request = {.path = path,
                                     .handler = &call_handler,
                                     .user = owner,
                                     .timeout = timeout,
                                     .idempotent = idempotent,
                                     .has_leader = path[1] == 'o'};
    world->in_call = true;
    struct client_call *call = client_open(world->client, &request);
    client_send(call, bytes_of(&owner->letter, 1));
    if (path[1] != 'o') client_end(call);
    world->in_call = false;
    world->calls[letter - 'A'] = call;
    return call;
}

static void write_call(struct world *world, char letter, const char *path)
{
    open_call(world, letter, path, 5 * TIME_NS_PER_S, false);
}

static void read_call(struct world *world, char letter, const char *path)
{
    open_call(world, letter, path, 5 * TIME_NS_PER_S, true);
}

static void plain_request(struct world *world, char letter, const char *method, const char *path, bool once)
{
    struct owner *owner = &owners[letter - 'A'];
    *owner = (struct owner){world, letter};
    bool reads = strcmp(method, "GET") == 0;
    struct client_request request = {.method = method,
                                     .path = path,
                                     .handler = &call_handler,
                                     .user = owner,
                                     .timeout = 5 * TIME_NS_PER_S,
                                     .once = once,
                                     .idempotent = reads};
    struct client_call *call = client_open(world->client, &request);
    if (!reads) client_send(call, bytes_of_string("{}"));
    client_end(call);
    settle(world);
}

static void expect(struct world *world, const char *expected)
{
    script_net_expect(&world->script, expected);
}

static struct world *world_new(uint32_t endpoint_count)
{
    struct world *world = mem_alloc_zero(sizeof *world);
    struct client_endpoint endpoints[3] = {{"a", 1}, {"b", 1}, {"c", 1}};
    script_net_init(&world->script, written);
    world->client = client_new(&world->script.net, &world->script.loop, endpoints, endpoint_count, 0);
    return world;
}

static void world_free(struct world *world)
{
    client_free(world->client);
    world->over = true;
    for (unsigned i = 0; i < world->script.stream_count; i++) {
        http2_free(world->servers[i].grpc);
        buffer_free(&world->servers[i].in);
    }
    script_net_free(&world->script);
    buffer_free(&world->written);
    mem_free(world);
}

#define ECHO(server, letter) "  " server ": /echo " letter ", 5000 ms\n"
#define ECHO_WITH(server, letter, token) "  " server ": /echo " letter ", " token ", 5000 ms\n"
#define ANSWER(server, letter) letter ": \"" letter "\"\n" letter ": ok from " server "\n"

/* ---- tests ---- */

static void one_connection_and_one_write_carry_many_calls(void **state)
{
    (void)state;
    struct world *world = world_new(1);
    write_call(world, 'A', "/echo");
    write_call(world, 'B', "/echo");
    settle(world);
    /* The client sends nothing before the server's preface. */
    expect(world, "connect 0 a:1\n");
    accepted(world, "a");
    expect(world, "write\n" ECHO("a", "A") ECHO("a", "B") "A: \"A\"\nA: ok from a\nB: \"B\"\nB: ok from a\n");
    assert_true(world->wanted == TIME_NS_NEVER);
    /* A callback may open the next call. */
    world->next = "D/echo";
    write_call(world, 'C', "/echo");
    settle(world);
    expect(world, "write\n" ECHO("a", "C") ANSWER("a", "C") "write\n" ECHO("a", "D") ANSWER("a", "D"));
    world_free(world);
}

static void a_request_says_whether_it_is_encrypted(void **state)
{
    (void)state;
    for (int secured = 0; secured <= 1; secured++) {
        struct world *world = world_new(1);
        world->script.net.secured = secured;
        write_call(world, 'A', "/echo");
        settle(world);
        accepted(world, "a");
        struct frame_reader reader;
        struct buffer frames = {0};
        frame_reader_begin(&reader);
        buffer_consume(&world->written, strlen(HTTP2_PREFACE));
        frame_reader_describe(&reader, buffer_bytes(&world->written), &frames);
        buffer_append_byte(&frames, '\0');
        assert_non_null(strstr((char *)frames.data, secured ? " :scheme=https " : " :scheme=http "));
        buffer_free(&frames);
        frame_reader_end(&reader);
        world_free(world);
    }
}

static void the_next_endpoint_is_tried_until_the_time_is_up(void **state)
{
    (void)state;
    struct world *world = world_new(2);
    write_call(world, 'A', "/echo");
    settle(world);
    ended(world, "a", NET_CONNECT_FAILED);
    expect(world, "connect 0 a:1\nconnect 1 b:1\n");
    /* All endpoints have failed, so the client backs off. */
    ended(world, "b", NET_CONNECT_FAILED);
    expect(world, "");
    assert_true(world->wanted == world->script.now + CLIENT_RETRY_PAUSE);
    pass(world, CLIENT_RETRY_PAUSE);
    expect(world, "connect 2 a:1\n");
    ended(world, "a", NET_CONNECT_FAILED);
    accepted(world, "b");
    expect(world, "connect 3 b:1\nwrite\n  b: /echo A, 4980 ms\n" ANSWER("b", "A"));
    /* The client stays with b, even if the connection closes while idle. But now b accepts the connection and hangs. */
    ended(world, "b", NET_CLOSED_BY_PEER);
    write_call(world, 'B', "/echo");
    settle(world);
    expect(world, "connect 4 b:1\n");
    pass(world, CLIENT_CONNECT_TIMEOUT - 1);
    expect(world, "");
    pass(world, 1);
    expect(world, "abort 4\nconnect 5 a:1\n");
    ended(world, "a", NET_CONNECTION_REFUSED);
    pass(world, 5 * TIME_NS_PER_S);
    expect(
        world,
        "B: network from b, a:1: it refuses connections; is a node running there, and is that its port for clients? | "
        "b:1: connections to it fail; the machine is down, or a firewall or route blocks them\n");
    world_free(world);
}

/* The call and the connection attempt time out at the same time. */
static void a_dead_endpoint_is_left_however_short_the_calls_are(void **state)
{
    (void)state;
    struct world *world = world_new(2);
    open_call(world, 'A', "/echo", CLIENT_CONNECT_TIMEOUT, true);
    settle(world);
    pass(world, CLIENT_CONNECT_TIMEOUT);
    expect(world,
           "connect 0 a:1\nA: network from a, a:1: connections to it fail; the machine is down, or a firewall or "
           "route blocks them\nabort 0\n");
    write_call(world, 'B', "/echo");
    settle(world);
    accepted(world, "b");
    expect(world, "connect 1 b:1\nwrite\n" ECHO("b", "B") ANSWER("b", "B"));
    world_free(world);
}

static void rejected_certificates_end_calls_unless_they_were_accepted_before(void **state)
{
    (void)state;
    struct world *world = world_new(2);
    strcpy(world->script.net.error_text, "wrong");
    write_call(world, 'A', "/echo");
    open_call(world, 'B', "/open", TIME_NS_NEVER, false);
    settle(world);
    ended(world, "a", NET_UNTRUSTED);
    expect(world, "connect 0 a:1\nconnect 1 b:1\n");
    ended(world, "b", NET_UNTRUSTED);
    expect(world, "A: network from a, a:1: wrong | b:1: wrong\nB: network from a, a:1: wrong | b:1: wrong\n");
    write_call(world, 'C', "/echo");
    pass(world, CLIENT_RETRY_PAUSE);
    accepted(world, "a");
    ended(world, "a", NET_RESET);
    expect(world, "connect 2 a:1\nwrite\n  a: /echo C, 4980 ms\n" ANSWER("a", "C"));
    write_call(world, 'D', "/echo");
    settle(world);
    ended(world, "a", NET_UNTRUSTED);
    ended(world, "b", NET_UNTRUSTED);
    pass(world, CLIENT_RETRY_PAUSE);
    expect(world, "connect 3 a:1\nconnect 4 b:1\nconnect 5 a:1\n");
    world_free(world);
}

/* Plain requests need no auth token, because a node without a leader can't issue one. */
static void plain_requests_say_themselves_who_makes_them(void **state)
{
    (void)state;
    struct world *world = world_new(1);
    client_set_user(world->client, "alice", "open: sesame");
    char path[] = "/v1/a";
    plain_request(world, 'A', "POST", path, false);
    path[4] = 'b';
    accepted(world, "a");
    expect(world, "connect 0 a:1\nwrite\n  a: POST /v1/a {}Basic YWxpY2U6b3Blbjogc2VzYW1l\nA: \"a\"\nA: ok from a\n");
    client_set_auth_token(world->client, "T0");
    plain_request(world, 'B', "GET", path, false);
    expect(world, "write\n  a: GET /v1/b Bearer T0\nB: \"a\"\nB: ok from a\n");
    world_free(world);
}

static void a_request_may_ask_each_endpoint_only_once(void **state)
{
    (void)state;
    static const char not_ready[] = "{\"error\":{\"code\":\"not_ready\",\"message\":\"it waits\"}}";
    struct world *world = world_new(2);
    plain_request(world, 'A', "GET", "/v1/a", true);
    ended(world, "a", NET_NO_ADDRESS);
    ended(world, "b", NET_NO_ADDRESS);
    expect(world, "connect 0 a:1\nconnect 1 b:1\nA: network from a, a:1: the name has no address; check how it is "
                  "written, and DNS | b:1: the name has no address; check how it is written, and DNS\n");
    /* Another endpoint may be able to serve the request. */
    pass(world, CLIENT_RETRY_PAUSE);
    world->rejections['a'] = (struct rejection){GRPC_UNAVAILABLE, not_ready};
    plain_request(world, 'B', "POST", "/v1/b", true);
    accepted(world, "a");
    accepted(world, "b");
    expect(world, "connect 2 a:1\nwrite\n  a: POST /v1/b {}\nconnect 3 b:1\nabort 2\nwrite\n  b: POST /v1/b {}\n"
                  "B: \"b\"\nB: ok from b\n");
    world->rejections['b'] = world->rejections['a'];
    plain_request(world, 'C', "GET", "/v1/c", true);
    accepted(world, "a");
    expect(world, "write\n  b: GET /v1/c \nconnect 4 a:1\nabort 3\nwrite\n  a: GET /v1/c \n"
                  "C: not_ready from a, it waits\nwrite\nabort 4\n");
    /* If the connection breaks, a write isn't sent again, since its outcome is unknown. */
    pass(world, CLIENT_RETRY_PAUSE);
    plain_request(world, 'D', "POST", "/wait", true);
    plain_request(world, 'E', "GET", "/wait", true);
    accepted(world, "b");
    ended(world, "b", NET_RESET);
    expect(world, "connect 5 b:1\nwrite\n  b: GET /wait \nwrite\n  b: POST /wait {}\n"
                  "D: timeout from b, the connection ended\nconnect 6 a:1\n");
    ended(world, "a", NET_CONNECTION_REFUSED);
    expect(world, "E: timeout from b, the connection ended\n");
    world_free(world);
}

/* A node that waits for the other members sends its preface only after it has received a plain request. */
static void a_read_is_sent_before_the_greeting(void **state)
{
    (void)state;
    size_t sent[2];
    for (int i = 0; i < 2; i++) {
        struct world *world = world_new(1);
        plain_request(world, 'A', i == 0 ? "POST" : "GET", "/v1/a", true);
        struct net_stream *stream = server_at(world, "a")->stream;
        stream->handler->connected(stream->user);
        settle(world);
        sent[i] = world->written.size;
        pass(world, 5 * TIME_NS_PER_S);
        expect(world, "connect 0 a:1\nA: network from a, a:1: it takes connections but doesn't answer; it waits for a "
                      "leader (see `coracle status`), hangs, or isn't a node\n");
        world_free(world);
    }
    assert_true(sent[1] > sent[0]);
}

static void an_unknown_outcome_is_sent_again_only_for_reads(void **state)
{
    (void)state;
    struct world *world = world_new(2);
    write_call(world, 'A', "/wait");
    read_call(world, 'B', "/wait");
    settle(world);
    accepted(world, "a");
    expect(world, "connect 0 a:1\nwrite\n  a: /wait A, 5000 ms\n  a: /wait B, 5000 ms\n");
    ended(world, "a", NET_RESET);
    expect(world, "A: timeout from a, the connection ended\nconnect 1 b:1\n");
    accepted(world, "b");
    expect(world, "write\n  b: /wait B, 5000 ms\n");
    pass(world, 5 * TIME_NS_PER_S);
    expect(world, "B: timeout from b, no answer in time\nwrite\n  b: /wait cancelled\n");
    world_free(world);
}

/* The next endpoint can't know whether the first one executed the request. */
static void an_outcome_stays_unknown(void **state)
{
    (void)state;
    struct world *world = world_new(2);
    world->rejections['b'] = (struct rejection){GRPC_UNAVAILABLE, "etcdserver: no leader"};
    read_call(world, 'A', "/wait");
    settle(world);
    accepted(world, "a");
    ended(world, "a", NET_RESET);
    accepted(world, "b");
    expect(world,
           "connect 0 a:1\nwrite\n  a: /wait A, 5000 ms\nconnect 1 b:1\nwrite\n  b: /wait A, 5000 ms\nabort 1\n");
    pass(world, 5 * TIME_NS_PER_S);
    expect(world, "A: timeout from b, the connection ended\n");
    world_free(world);
}

static void who_knows_no_leader_is_left(void **state)
{
    (void)state;
    struct world *world = world_new(2);
    write_call(world, 'A', "/wait");
    settle(world);
    accepted(world, "a");
    world->rejections['a'] = (struct rejection){GRPC_UNAVAILABLE, "etcdserver: no leader"};
    write_call(world, 'B', "/echo");
    write_call(world, 'C', "/echo");
    settle(world);
    expect(world,
           "connect 0 a:1\nwrite\n  a: /wait A, 5000 ms\nwrite\n" ECHO("a", "B") ECHO("a", "C") "connect 1 b:1\n");
    accepted(world, "b");
    expect(world, "write\n" ECHO("b", "B") ECHO("b", "C") "B: \"B\"\nB: ok from b\nC: \"C\"\nC: ok from b\n");
    /* Open calls stay on the old connection, which is closed after the last of them. */
    pass(world, 5 * TIME_NS_PER_S);
    expect(world, "A: timeout from a, no answer in time\nwrite\nabort 0\n");
    world_free(world);
}

/* etcd uses the same text for an exceeded quota, which affects all nodes, and for a full disk, which another leader may
   not have. */
static void who_has_a_full_disk_is_left(void **state)
{
    (void)state;
    struct world *world = world_new(2);
    world->rejections['a'] = (struct rejection){GRPC_UNAVAILABLE, "etcdserver: mvcc: database space exceeded"};
    write_call(world, 'A', "/echo");
    settle(world);
    accepted(world, "a");
    expect(world, "connect 0 a:1\nwrite\n" ECHO("a", "A") "connect 1 b:1\nabort 0\n");
    accepted(world, "b");
    expect(world, "write\n" ECHO("b", "A") "A: \"A\"\nA: ok from b\n");
    world_free(world);
}

static void expect_token(const struct world *world, const char *token)
{
    assert_true(bytes_equal(client_auth_token(world->client), bytes_of_string(token)));
}

static void calls_wait_for_a_token(void **state)
{
    (void)state;
    struct world *world = world_new(1);
    client_set_user(world->client, "root", "secret");
    write_call(world, 'A', "/echo");
    write_call(world, 'B', "/echo");
    settle(world);
    accepted(world, "a");
    expect(world, "connect 0 a:1\nwrite\n  a: root with secret logs in\nwrite\n" ECHO_WITH("a", "A", "T1")
                      ECHO_WITH("a", "B", "T1") "A: \"A\"\nA: ok from a\nB: \"B\"\nB: ok from a\n");
    expect_token(world, "T1");
    /* The token is used for all later calls. */
    write_call(world, 'C', "/echo");
    settle(world);
    expect(world, "write\n" ECHO_WITH("a", "C", "T1") ANSWER("a", "C"));
    world_free(world);
}

static void a_token_that_isnt_taken_is_replaced_a_few_times(void **state)
{
    (void)state;
    static const char *const rejections[][2] = {{"etcdserver: invalid auth token", "bad_token"},
                                                {"etcdserver: revision of auth store is old", "old_token"},
                                                {"etcdserver: user name is empty", "no_user"}};
    for (size_t i = 0; i < sizeof rejections / sizeof rejections[0]; i++) {
        struct world *world = world_new(1);
        client_set_user(world->client, "root", "secret");
        write_call(world, 'A', "/echo");
        settle(world);
        accepted(world, "a");
        buffer_clear(&world->script.trace);
        /* Both calls were sent with the same auth token, so the client logs in again only once. */
        world->rejections['a'] = (struct rejection){GRPC_UNAUTHENTICATED, rejections[i][0]};
        write_call(world, 'B', "/echo");
        write_call(world, 'C', "/echo");
        settle(world);
        struct buffer expected = {0};
        for (unsigned token = 1; token <= 6; token++) {
            if (token > 1) buffer_append_string(&expected, "write\n  a: root with secret logs in\n");
            buffer_append_format(&expected, "write\n" ECHO_WITH("a", "B", "T%u") ECHO_WITH("a", "C", "T%u"), token,
                                 token);
        }
        buffer_append_format(&expected, "B: %s from a, %s\nC: %s from a, %s\n", rejections[i][1], rejections[i][0],
                             rejections[i][1], rejections[i][0]);
        buffer_append_byte(&expected, 0);
        expect(world, (const char *)expected.data);
        buffer_free(&expected);
        expect_token(world, "T6");
        world_free(world);
    }
}

static void a_wrong_password_ends_what_waits(void **state)
{
    (void)state;
    struct world *world = world_new(1);
    client_set_user(world->client, "root", "guess");
    world->login_rejection =
        (struct rejection){GRPC_INVALID_ARGUMENT, "etcdserver: authentication failed, invalid user ID or password"};
    write_call(world, 'A', "/echo");
    open_call(world, 'B', "/wait", TIME_NS_NEVER, false);
    settle(world);
    accepted(world, "a");
    expect(world, "connect 0 a:1\nwrite\n  a: root with guess logs in\n"
                  "A: bad_password from a, etcdserver: authentication failed, invalid user ID or password\n"
                  "B: bad_password from a, etcdserver: authentication failed, invalid user ID or password\n");
    world_free(world);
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
static struct world *begin_password_rotation(struct rotation *rotation)
{
    struct world *world = world_new(1);
    *rotation = (struct rotation){.password = "old"};
    client_set_user(world->client, "root", "old");
    client_set_credential_source(world->client, &rotation_source, rotation);
    write_call(world, 'A', "/echo");
    settle(world);
    accepted(world, "a");
    buffer_clear(&world->script.trace);

    world->login_rejection =
        (struct rejection){GRPC_INVALID_ARGUMENT, "etcdserver: authentication failed, invalid user ID or password"};
    client_renew_auth_token(world->client);
    open_call(world, 'B', "/echo", TIME_NS_NEVER, false);
    settle(world);
    expect(world, "write\n  a: root with old logs in\n");
    return world;
}

static void a_call_waits_for_the_new_password(void **state)
{
    (void)state;
    struct rotation rotation;
    struct world *world = begin_password_rotation(&rotation);
    rotation.password = "new";
    world->login_rejection = (struct rejection){0};
    pass(world, TIME_NS_PER_S);
    expect(world, "write\n  a: root with new logs in\nwrite\n  a: /echo B, T2\n" ANSWER("a", "B"));
    world_free(world);
}

static void a_password_that_stays_wrong_ends_calls_after_the_grace_period(void **state)
{
    (void)state;
    struct rotation rotation;
    struct world *world = begin_password_rotation(&rotation);
    for (time_ns waited = TIME_NS_PER_S; waited < CLIENT_CREDENTIALS_GRACE; waited += TIME_NS_PER_S) {
        pass(world, TIME_NS_PER_S);
        expect(world, "write\n  a: root with old logs in\n");
    }
    pass(world, TIME_NS_PER_S);
    expect(world, "write\n  a: root with old logs in\n"
                  "B: bad_password from a, etcdserver: authentication failed, invalid user ID or password\n");
    world_free(world);
}

/* One member is down, which must not keep the client waiting forever. */
static void a_certificate_that_stays_rejected_ends_calls_after_the_grace_period(void **state)
{
    (void)state;
    struct rotation rotation = {0};
    struct world *world = world_new(3);
    client_set_credential_source(world->client, &rotation_source, &rotation);
    write_call(world, 'A', "/echo");
    settle(world);
    accepted(world, "a");
    ended(world, "a", NET_CLOSED_BY_PEER);

    open_call(world, 'B', "/echo", TIME_NS_NEVER, false);
    for (int round = 0; round < 3; round++) {
        assert_null(memmem(world->script.trace.data, world->script.trace.size, "B: ", 3));
        pass(world, CLIENT_CREDENTIALS_GRACE / 2);
        ended(world, "a", NET_UNTRUSTED);
        ended(world, "b", NET_CONNECTION_REFUSED);
        ended(world, "c", NET_UNTRUSTED);
    }
    assert_non_null(memmem(world->script.trace.data, world->script.trace.size, "B: network", 10));
    assert_int_equal(rotation.connects, 10);
    buffer_clear(&world->script.trace);
    world_free(world);
}

static void without_authentication_no_token_is_needed(void **state)
{
    (void)state;
    struct world *world = world_new(1);
    client_set_user(world->client, "root", "secret");
    world->login_rejection = (struct rejection){GRPC_FAILED_PRECONDITION, "etcdserver: authentication is not enabled"};
    write_call(world, 'A', "/echo");
    settle(world);
    accepted(world, "a");
    expect(world, "connect 0 a:1\nwrite\n  a: root with secret logs in\nwrite\n" ECHO("a", "A") ANSWER("a", "A"));
    expect_token(world, "");
    world_free(world);
}

/* Makes a call, but the first endpoint has no leader when the client logs in. */
static struct world *login_without_a_leader(void)
{
    struct world *world = world_new(2);
    client_set_user(world->client, "root", "secret");
    write_call(world, 'A', "/echo");
    settle(world);
    world->login_rejection = (struct rejection){GRPC_UNAVAILABLE, "etcdserver: no leader"};
    accepted(world, "a");
    return world;
}

static void another_endpoint_may_give_the_token(void **state)
{
    (void)state;
    struct world *world = login_without_a_leader();
    world->login_rejection = (struct rejection){0};
    expect(world, "connect 0 a:1\nwrite\n  a: root with secret logs in\nconnect 1 b:1\nabort 0\n");
    accepted(world, "b");
    expect(world, "write\n  b: root with secret logs in\nwrite\n" ECHO_WITH("b", "A", "T1") ANSWER("b", "A"));
    world_free(world);
}

/* The reported error isn't that of the other endpoint, which is unreachable. */
static void a_login_without_a_leader_is_the_reason(void **state)
{
    (void)state;
    struct world *world = login_without_a_leader();
    ended(world, "b", NET_CONNECTION_REFUSED);
    expect(world, "connect 0 a:1\nwrite\n  a: root with secret logs in\nconnect 1 b:1\nabort 0\n");
    pass(world, 5 * TIME_NS_PER_S);
    expect(world, "A: no_leader from a, etcdserver: no leader\nconnect 2 a:1\n");
    world_free(world);
}

static void a_token_of_the_owners_isnt_replaced(void **state)
{
    (void)state;
    struct world *world = world_new(1);
    client_set_auth_token(world->client, "given");
    world->rejections['a'] = (struct rejection){GRPC_UNAUTHENTICATED, "etcdserver: invalid auth token"};
    write_call(world, 'A', "/echo");
    settle(world);
    accepted(world, "a");
    expect(world, "connect 0 a:1\nwrite\n" ECHO_WITH("a", "A",
                                                     "given") "A: bad_token from a, etcdserver: invalid auth token\n");
    expect_token(world, "given");
    world_free(world);
}

/* The outcome names the endpoint that responded, not the one that was tried afterwards and never responded. */
static void an_outcome_names_who_said_it(void **state)
{
    (void)state;
    struct world *world = world_new(2);
    world->rejections['a'] = (struct rejection){GRPC_UNAVAILABLE, "etcdserver: no leader"};
    write_call(world, 'A', "/echo");
    settle(world);
    accepted(world, "a");
    expect(world, "connect 0 a:1\nwrite\n" ECHO("a", "A") "connect 1 b:1\nabort 0\n");
    pass(world, 5 * TIME_NS_PER_S);
    expect(world, "A: no_leader from a, etcdserver: no leader\nabort 1\n");
    world_free(world);
}

static void the_only_one_is_asked_again_and_what_it_said_is_the_outcome(void **state)
{
    (void)state;
    struct world *world = world_new(1);
    world->rejections['a'] = (struct rejection){GRPC_UNAVAILABLE, "etcdserver: no leader"};
    write_call(world, 'A', "/echo");
    settle(world);
    accepted(world, "a");
    expect(world, "connect 0 a:1\nwrite\n" ECHO("a", "A"));
    assert_true(world->wanted == world->script.now + CLIENT_RETRY_PAUSE);
    pass(world, CLIENT_RETRY_PAUSE);
    expect(world, "write\n  a: /echo A, 4980 ms\n");
    pass(world, 5 * TIME_NS_PER_S);
    expect(world, "A: no_leader from a, etcdserver: no leader\n");

    /* The client doesn't retry a request that may have been executed, or one that can't succeed. */
    static const struct {
        struct rejection rejection;
        const char *outcome;
    } finals[] = {
        {{GRPC_UNAVAILABLE, "etcdserver: leader changed"}, "leader_changed"},
        {{GRPC_UNAVAILABLE, "etcdserver: server stopped"}, "timeout"},
        {{GRPC_NOT_FOUND, "etcdserver: requested lease not found"}, "lease_not_found"},
        {{GRPC_RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded"}, "quota_exceeded"},
        {{GRPC_UNIMPLEMENTED, "unknown method"}, "not_supported"},
    };
    for (size_t i = 0; i < ARRAY_COUNT(finals); i++) {
        char trace[256];
        snprintf(trace, sizeof trace, "write\n" ECHO("a", "A") "A: %s from a, %s\n", finals[i].outcome,
                 finals[i].rejection.text);
        world->rejections['a'] = finals[i].rejection;
        write_call(world, 'A', "/echo");
        settle(world);
        expect(world, trace);
    }
    world_free(world);
}

static void who_says_goodbye_gets_no_new_calls(void **state)
{
    (void)state;
    for (uint32_t endpoint_count = 1; endpoint_count <= 2; endpoint_count++) {
        struct world *world = world_new(endpoint_count);
        open_call(world, 'A', "/open", TIME_NS_NEVER, false);
        settle(world);
        accepted(world, "a");
        expect(world, "connect 0 a:1\nwrite\n  a: /open A, hasleader\nA: \"A\"\n");
        http2_shutdown(world->servers[0].grpc);
        settle(world);
        write_call(world, 'B', "/echo");
        settle(world);
        pass(world, CLIENT_RETRY_PAUSE); /* needed if there is only one endpoint */
        accepted(world, endpoint_count == 1 ? "a" : "b");
        buffer_clear(&world->script.trace);
        /* The old call continues on its connection. */
        client_send(world->calls[0], bytes_of("more", 4));
        client_end(world->calls[0]);
        settle(world);
        expect(world, "write\n  a: /open more, hasleader\nA: \"more\"\nA: ok from a\nabort 0\n");
        world_free(world);
    }
}

static void a_connection_that_went_silent_is_left(void **state)
{
    (void)state;
    struct world *world = world_new(2);
    write_call(world, 'A', "/echo");
    settle(world);
    accepted(world, "a");
    open_call(world, 'B', "/wait", 60 * TIME_NS_PER_S, true);
    settle(world);
    buffer_clear(&world->script.trace);
    /* If the server acknowledges a ping, the client keeps the connection. */
    assert_true(world->wanted == world->script.now + CLIENT_KEEPALIVE_TIME);
    pass(world, CLIENT_KEEPALIVE_TIME);
    expect(world, "write\n");
    assert_true(world->wanted == world->script.now + CLIENT_KEEPALIVE_TIME);
    /* While the client is paused, a silent server isn't treated as dead. */
    client_pause(world->client, true);
    settle(world);
    assert_true(world->wanted == world->script.now - CLIENT_KEEPALIVE_TIME + 60 * TIME_NS_PER_S);
    client_pause(world->client, false);
    server_at(world, "a")->hangs = true;
    pass(world, CLIENT_KEEPALIVE_TIME);
    expect(world, "write\n");
    pass(world, CLIENT_KEEPALIVE_TIMEOUT);
    expect(world, "abort 0\nconnect 1 b:1\n");
    accepted(world, "b");
    expect(world, "write\n  b: /wait B, 45000 ms\n");
    world_free(world);
}

static void the_only_endpoint_is_tried_again_if_it_never_greets(void **state)
{
    (void)state;
    struct world *world = world_new(1);
    open_call(world, 'A', "/open", TIME_NS_NEVER, false);
    settle(world);
    server_at(world, "a")->hangs = true;
    accepted(world, "a");
    pass(world, CLIENT_KEEPALIVE_TIME + CLIENT_KEEPALIVE_TIMEOUT);
    pass(world, CLIENT_RETRY_PAUSE);
    expect(world, "connect 0 a:1\nabort 0\nconnect 1 a:1\n");
    accepted(world, "a");
    expect(world, "write\n  a: /open A, hasleader\nA: \"A\"\n");
    world_free(world);
}

static void a_stream_is_sent_again_until_its_first_answer(void **state)
{
    (void)state;
    struct world *world = world_new(2);
    struct client_call *call = open_call(world, 'A', "/open", TIME_NS_NEVER, true);
    client_send(call, bytes_of("second", 6));
    settle(world);
    world->rejections['a'] = (struct rejection){GRPC_UNAVAILABLE, "etcdserver: no leader"};
    accepted(world, "a");
    /* The second write resets the stream. */
    expect(world, "connect 0 a:1\nwrite\n  a: /open A, hasleader\nconnect 1 b:1\nwrite\nabort 0\n");
    accepted(world, "b");
    expect(world, "write\n  b: /open A, hasleader\n  b: /open second, hasleader\nA: \"A\"\nA: \"second\"\n");
    ended(world, "b", NET_RESET);
    expect(world, "A: timeout from b, the connection ended\n");
    world_free(world);
}

static void a_cancelled_call_is_heard_of_no_more(void **state)
{
    (void)state;
    struct world *world = world_new(1);
    write_call(world, 'A', "/echo");
    write_call(world, 'B', "/wait");
    client_cancel(world->calls[0]);
    settle(world);
    accepted(world, "a");
    expect(world, "connect 0 a:1\nwrite\n  a: /wait B, 5000 ms\n");
    client_cancel(world->calls[1]);
    settle(world);
    expect(world, "write\n  a: /wait cancelled\n");
    pass(world, 10 * TIME_NS_PER_S);
    expect(world, "");
    world_free(world);
}

static void each_call_has_its_own_timeout(void **state)
{
    (void)state;
    struct world *world = world_new(1);
    static const unsigned seconds[] = {3, 1, 4, 2};
    open_call(world, 'E', "/wait", TIME_NS_NEVER, false);
    for (unsigned i = 0; i < ARRAY_COUNT(seconds); i++) {
        open_call(world, (char)('A' + i), "/wait", (time_ns)seconds[i] * TIME_NS_PER_S, false);
    }
    settle(world);
    accepted(world, "a");
    buffer_clear(&world->script.trace);
    static const char *const order[] = {"B", "D", "A", "C"};
    for (unsigned i = 0; i < ARRAY_COUNT(order); i++) {
        char trace[128];
        snprintf(trace, sizeof trace, "%s: timeout from a, no answer in time\nwrite\n  a: /wait cancelled\n", order[i]);
        assert_true(world->wanted == world->script.now + TIME_NS_PER_S);
        pass(world, TIME_NS_PER_S);
        expect(world, trace);
    }
    world_free(world);
}

static void who_fails_for_long_is_asked_less_often(void **state)
{
    (void)state;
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

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_connection_and_one_write_carry_many_calls),
        cmocka_unit_test(a_request_says_whether_it_is_encrypted),
        cmocka_unit_test(the_next_endpoint_is_tried_until_the_time_is_up),
        cmocka_unit_test(a_dead_endpoint_is_left_however_short_the_calls_are),
        cmocka_unit_test(rejected_certificates_end_calls_unless_they_were_accepted_before),
        cmocka_unit_test(plain_requests_say_themselves_who_makes_them),
        cmocka_unit_test(a_request_may_ask_each_endpoint_only_once),
        cmocka_unit_test(a_read_is_sent_before_the_greeting),
        cmocka_unit_test(an_unknown_outcome_is_sent_again_only_for_reads),
        cmocka_unit_test(an_outcome_stays_unknown),
        cmocka_unit_test(who_knows_no_leader_is_left),
        cmocka_unit_test(who_has_a_full_disk_is_left),
        cmocka_unit_test(calls_wait_for_a_token),
        cmocka_unit_test(a_token_that_isnt_taken_is_replaced_a_few_times),
        cmocka_unit_test(a_wrong_password_ends_what_waits),
        cmocka_unit_test(a_call_waits_for_the_new_password),
        cmocka_unit_test(a_password_that_stays_wrong_ends_calls_after_the_grace_period),
        cmocka_unit_test(a_certificate_that_stays_rejected_ends_calls_after_the_grace_period),
        cmocka_unit_test(without_authentication_no_token_is_needed),
        cmocka_unit_test(another_endpoint_may_give_the_token),
        cmocka_unit_test(a_login_without_a_leader_is_the_reason),
        cmocka_unit_test(a_token_of_the_owners_isnt_replaced),
        cmocka_unit_test(an_outcome_names_who_said_it),
        cmocka_unit_test(the_only_one_is_asked_again_and_what_it_said_is_the_outcome),
        cmocka_unit_test(who_says_goodbye_gets_no_new_calls),
        cmocka_unit_test(a_connection_that_went_silent_is_left),
        cmocka_unit_test(the_only_endpoint_is_tried_again_if_it_never_greets),
        cmocka_unit_test(a_stream_is_sent_again_until_its_first_answer),
        cmocka_unit_test(a_cancelled_call_is_heard_of_no_more),
        cmocka_unit_test(each_call_has_its_own_timeout),
        cmocka_unit_test(who_fails_for_long_is_asked_less_often),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
