#include "client_fixture.h"

#include <stdlib.h>

#include <nghttp2/nghttp2.h>
#include <stdio.h>

#include "../unit.h"
#include "base/check.h"
#include "base/mem.h"
#include "client/methods.h"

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
    struct client_fixture *fixture = server->fixture;
    struct arena arena = {0};
    const ProtobufCMessage *unpacked = client_unpack(&etcdserverpb__authenticate_request__descriptor, message, &arena);
    const Etcdserverpb__AuthenticateRequest *request = (const Etcdserverpb__AuthenticateRequest *)unpacked;
    assert_non_null(request);
    buffer_append_format(&fixture->script.trace, "  %s: %s with %s logs in\n", server->stream->host, request->name,
                         request->password);
    arena_free(&arena);
    if (fixture->login_rejection.status != GRPC_OK) {
        grpc_finish(call, fixture->login_rejection.status, bytes_of_string(fixture->login_rejection.text));
        return;
    }
    char token[16];
    snprintf(token, sizeof token, "T%u", ++fixture->token_count);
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
    struct buffer *trace = &server->fixture->script.trace;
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
    const struct rejection *rejection = &server->fixture->rejections[(int)server->stream->host[0]];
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
    if (error != NGHTTP2_NO_ERROR && !server->fixture->over) {
        buffer_append_format(&server->fixture->script.trace, "  %s: %s cancelled\n", server->stream->host,
                             served->path);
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
    buffer_append_format(&server->fixture->script.trace, "  %s: %s %.*s %.*s%.*s\n", host,
                         request->method == HTTP1_GET ? "GET" : "POST", (int)path.size, (const char *)path.data,
                         (int)body.size, (const char *)body.data, (int)authorization.size,
                         (const char *)authorization.data);
    if (bytes_equal(path, bytes_of_string("/wait"))) return;
    const struct rejection *rejection = &server->fixture->rejections[(int)host[0]];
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
    struct client_fixture *fixture = (struct client_fixture *)stream->script;
    struct server *server = &fixture->servers[stream->number];
    server->fixture = fixture;
    server->stream = stream;
    return server;
}

static void written(struct net_stream *stream, const struct bytes *parts, size_t part_count)
{
    struct server *server = server_of(stream);
    for (size_t i = 0; i < part_count; i++) {
        buffer_append(&server->in, parts[i].data, parts[i].size);
        buffer_append(&server->fixture->written, parts[i].data, parts[i].size);
    }
    if (server->grpc != NULL) buffer_append_string(&stream->script->trace, "write\n");
}

struct server *server_at(struct client_fixture *fixture, const char *host)
{
    return server_of(script_net_last(&fixture->script, host));
}

/* Exchanges all waiting bytes between the client and the server. Returns false if there were none. */
static bool exchange(struct server *server)
{
    struct net_stream *stream = server->stream;
    if (server->grpc == NULL || !stream->open || server->hangs) return false;
    time_ns now = server->fixture->script.now;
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

void settle(struct client_fixture *fixture)
{
    for (bool moved = true; moved;) {
        moved = false;
        fixture->wanted = client_process(fixture->client);
        for (unsigned i = 0; i < fixture->script.stream_count; i++) moved |= exchange(&fixture->servers[i]);
    }
}

void advance_time(struct client_fixture *fixture, time_ns duration)
{
    fixture->script.now += duration;
    settle(fixture);
}

void accept_connection(struct client_fixture *fixture, const char *host)
{
    struct server *server = server_at(fixture, host);
    struct http2_limits limits = http2_limits_default();
    server->grpc = grpc_new(&limits, &server_handler, server, fixture->script.now);
    server->stream->handler->connected(server->stream->user);
    settle(fixture);
}

void close_connection(struct client_fixture *fixture, const char *host, enum net_close_reason reason)
{
    script_net_end(script_net_last(&fixture->script, host), reason);
    settle(fixture);
}

/* ---- the caller ---- */

static struct owner {
    struct client_fixture *fixture;
    char letter;
} owners[CALLS_MAX];

static void got_message(void *user, struct bytes message)
{
    struct owner *owner = user;
    assert_false(owner->fixture->in_call);
    buffer_append_format(&owner->fixture->script.trace, "%c: \"%.*s\"\n", owner->letter, (int)message.size,
                         (const char *)message.data);
}

static void got_closed(void *user, const struct client_outcome *outcome)
{
    struct owner *owner = user;
    struct client_fixture *fixture = owner->fixture;
    assert_false(fixture->in_call);
    buffer_append_format(&fixture->script.trace, "%c: %s from %s", owner->letter, error_code(outcome->error),
                         outcome->endpoint->host);
    if (outcome->text.size > 0) {
        buffer_append_format(&fixture->script.trace, ", %.*s", (int)outcome->text.size,
                             (const char *)outcome->text.data);
    }
    buffer_append_byte(&fixture->script.trace, '\n');
    if (fixture->next == NULL) return;
    const char *next = fixture->next;
    fixture->next = NULL;
    open_call(fixture, next[0], next + 1, 5 * TIME_NS_PER_S, false);
}

static const struct client_handler call_handler = {.message = got_message, .closed = got_closed};

struct client_call *open_call(struct client_fixture *fixture, char letter, const char *path, time_ns timeout,
                              bool idempotent)
{
    struct owner *owner = &owners[letter - 'A'];
    *owner = (struct owner){fixture, letter};
    struct client_request request = {.path = path,
                                     .handler = &call_handler,
                                     .user = owner,
                                     .timeout = timeout,
                                     .idempotent = idempotent,
                                     .has_leader = path[1] == 'o'};
    fixture->in_call = true;
    struct client_call *call = client_open(fixture->client, &request);
    client_send(call, bytes_of(&owner->letter, 1));
    if (path[1] != 'o') client_end(call);
    fixture->in_call = false;
    fixture->calls[letter - 'A'] = call;
    return call;
}

void write_call(struct client_fixture *fixture, char letter, const char *path)
{
    open_call(fixture, letter, path, 5 * TIME_NS_PER_S, false);
}

void read_call(struct client_fixture *fixture, char letter, const char *path)
{
    open_call(fixture, letter, path, 5 * TIME_NS_PER_S, true);
}

void plain_request(struct client_fixture *fixture, char letter, const char *method, const char *path, bool once)
{
    struct owner *owner = &owners[letter - 'A'];
    *owner = (struct owner){fixture, letter};
    bool reads = strcmp(method, "GET") == 0;
    struct client_request request = {.method = method,
                                     .path = path,
                                     .handler = &call_handler,
                                     .user = owner,
                                     .timeout = 5 * TIME_NS_PER_S,
                                     .once = once,
                                     .idempotent = reads};
    struct client_call *call = client_open(fixture->client, &request);
    if (!reads) client_send(call, bytes_of_string("{}"));
    client_end(call);
    settle(fixture);
}

void expect_trace(struct client_fixture *fixture, const char *expected)
{
    script_net_expect(&fixture->script, expected);
}

struct client_fixture *client_fixture_new(uint32_t endpoint_count)
{
    struct client_fixture *fixture = mem_alloc_zero(sizeof *fixture);
    struct client_endpoint endpoints[3] = {{"a", 1}, {"b", 1}, {"c", 1}};
    script_net_init(&fixture->script, written);
    fixture->client = client_new(&fixture->script.net, &fixture->script.loop, endpoints, endpoint_count, 0);
    return fixture;
}

void client_fixture_free(struct client_fixture *fixture)
{
    client_free(fixture->client);
    fixture->over = true;
    for (unsigned i = 0; i < fixture->script.stream_count; i++) {
        http2_free(fixture->servers[i].grpc);
        buffer_free(&fixture->servers[i].in);
    }
    script_net_free(&fixture->script);
    buffer_free(&fixture->written);
    mem_free(fixture);
}
