/*
 * fuzz_client.c - tests our own client with a server that responds with any bytes.
 *
 * The first byte selects the meaning of the rest, and whether the server then closes the connection. The second byte
 * decides how the network splits it into pieces. The third selects the gRPC method:
 *
 *     0   any bytes
 *     1   HTTP/2 frames, after correct SETTINGS
 *     2   one gRPC message, in correct frames
 *     3   the body of a response to a plain request, in correct frames
 *
 * Whatever the server sends, each request must end within its timeout, and the data from a response must be valid.
 */
#include "base/check.h"
#include "base/mem.h"
#include "cli/cluster/node_view.h"
#include "client/response_error.h"
#include "test/sim/clients/sim_caller.h"
#include "test/unit/http/http2_frames.h"

#define SERVER 0u
#define PORT 7777u
#define REQUEST_TIMEOUT (500 * TIME_NS_PER_MS)
/* How much later than the timeout its timer may fire. */
#define SLACK (100 * TIME_NS_PER_MS)

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum response_kind { RESPONSE_BYTES, RESPONSE_FRAMES, RESPONSE_MESSAGE, RESPONSE_BODY, RESPONSE_KINDS };

/* ---- the server ---- */

struct fuzz_server {
    struct net *net;
    struct buffer response;
    bool closes;
};

struct fuzz_connection {
    struct fuzz_server *server;
    struct net_stream *stream;
    bool responded;
};

static void on_connected(void *user)
{
    (void)user;
}

static void on_closed(void *user, enum net_close_reason reason)
{
    (void)reason;
    mem_free(user);
}

/* Responds when the first bytes arrive. */
static void on_received(void *user, struct bytes bytes)
{
    struct fuzz_connection *connection = user;
    (void)bytes;
    if (connection->responded) return;
    connection->responded = true;
    struct fuzz_server *server = connection->server;
    struct bytes response = buffer_bytes(&server->response);
    net_write(server->net, connection->stream, &response, 1);
    if (!server->closes) return;
    net_close(server->net, connection->stream);
    mem_free(connection);
}

static const struct net_stream_handler connection_handler = {
    .connected = on_connected, .received = on_received, .drained = on_connected, .closed = on_closed};

static void on_accepted(void *user, struct net_stream *stream, const char *peer)
{
    (void)peer;
    struct fuzz_server *server = user;
    struct fuzz_connection *connection = mem_alloc_zero(sizeof *connection);
    connection->server = server;
    connection->stream = stream;
    net_attach(server->net, stream, &connection_handler, connection);
}

static const struct net_listener_handler listener_handler = {.accepted = on_accepted};

static void build_response(enum response_kind kind, struct bytes input, struct buffer *out)
{
    if (kind != RESPONSE_BYTES) frame_append(out, FRAME_SETTINGS, 0, 0, (struct bytes){0});
    if (kind == RESPONSE_BYTES || kind == RESPONSE_FRAMES) {
        buffer_append(out, input.data, input.size);
        return;
    }
    struct buffer fields = {0};
    field_append(&fields, ":status", "200");
    frame_append(out, FRAME_HEADERS, FLAG_END_HEADERS, 1, buffer_bytes(&fields));
    if (kind == RESPONSE_MESSAGE) {
        frame_append_message(out, 1, input, false);
        buffer_clear(&fields);
        field_append(&fields, "grpc-status", "0");
        frame_append(out, FRAME_HEADERS, FLAG_END_HEADERS | FLAG_END_STREAM, 1, buffer_bytes(&fields));
    } else {
        frame_append(out, FRAME_DATA, FLAG_END_STREAM, 1, input);
    }
    buffer_free(&fields);
}

/* ---- the client ---- */

static void on_plain_response(void *user, struct bytes body)
{
    (void)user;
    struct buffer text = {0};
    (void)client_rest_error(body, &text);
    buffer_clear(&text);
    buffer_append(&text, body.data, body.size);
    buffer_append_byte(&text, '\0');
    struct node_view view;
    if (node_view_read((const char *)text.data, &view)) CHECK(view.member_count <= MEMBERS_MAX);
    buffer_free(&text);
}

static void plain_closed(void *user, const struct client_outcome *outcome)
{
    (void)outcome;
    ++*(uint32_t *)user;
}

static void call_done(void *user, const ProtobufCMessage *response, const struct client_outcome *outcome)
{
    CHECK(response == NULL || outcome->error == ERR_OK);
    ++*(uint32_t *)user;
}

static void plan_due(struct sim_caller *caller)
{
    (void)caller;
}

/* Sends a plain request, or a call of this method. */
static void send_request(struct sim_world *world, struct sim_net *network, const struct client_endpoint *endpoint,
                         bool is_plain, enum client_method method)
{
    static const struct client_handler handler = {.message = on_plain_response, .closed = plain_closed};
    struct sim_caller caller;
    sim_caller_init(&caller, world, network, SIM_NODES_MAX, endpoint, 1, plan_due);
    uint32_t responses = 0;
    if (is_plain) {
        const struct client_request request = {.method = "GET",
                                               .path = "/v1/cluster",
                                               .handler = &handler,
                                               .user = &responses,
                                               .timeout = REQUEST_TIMEOUT};
        client_end(client_open(caller.client, &request));
    } else {
        Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT; /* the server doesn't read it */
        sim_call_send(&caller.call, caller.client, method, &request.base, REQUEST_TIMEOUT, call_done, &responses);
    }
    loop_set_timer(&caller.loop.loop, client_process(caller.client));
    for (time_ns end = world->now + REQUEST_TIMEOUT + SLACK; responses == 0 && sim_world_step(world, end);) {}
    CHECK(responses == 1);
    sim_caller_free(&caller);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 3) return 0;
    struct sim_world world;
    struct sim_net network;
    sim_world_init(&world, data[1]);
    sim_net_init(&network, &world);
    struct fuzz_server server = {.net = sim_net_host(&network, SERVER, "server"), .closes = data[0] >= 128};
    enum response_kind kind = data[0] % RESPONSE_KINDS;
    build_response(kind, bytes_of(data + 3, size - 3), &server.response);
    struct net_listener *listener;
    CHECK(net_listen(server.net, "server", PORT, &listener_handler, &server, &listener) == ERR_OK);

    struct client_endpoint endpoint = {.host = "server", .port = PORT};
    send_request(&world, &network, &endpoint, kind == RESPONSE_BODY, data[2] % ETCD_METHOD_COUNT);
    /* The server must notice that its clients are gone. */
    while (sim_world_step(&world, world.now + TIME_NS_PER_S)) {}
    net_stop_listening(server.net, listener);
    sim_net_free(&network);
    sim_world_free(&world);
    buffer_free(&server.response);
    return 0;
}
