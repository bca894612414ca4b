#include "test/sim/clients/sim_go_client.h"

#include <sys/param.h>
#include <sys/queue.h>

#include "base/mem.h"
#include "client/response_error.h"
#include "http/http2_client.h"

/* The defaults of etcd's client and of grpc-go. */
#define BACKOFF (25 * TIME_NS_PER_MS)
#define ATTEMPTS_MAX 100u
#define RECONNECT_PAUSE TIME_NS_PER_S
#define CONNECT_TIMEOUT (20 * TIME_NS_PER_S)

struct go_connection {
    struct sim_go_client *client;
    uint32_t endpoint;
    struct net_stream *stream; /* NULL once it is closed */
    struct http2 *http2;
    time_ns connect_deadline;
    bool has_preface;
    LIST_ENTRY(go_connection) in_client;
};

struct sim_go_call {
    struct client_request request; /* its handler is NULL once the owner has the outcome */
    struct buffer message;
    struct buffer response;      /* of a unary call's current attempt, which may still fail before its status */
    struct http2_stream *stream; /* NULL while the call waits */
    time_ns deadline, resume_at;
    uint32_t endpoint, attempt_count;
    TAILQ_ENTRY(sim_go_call) in_client;
};

struct sim_go_client {
    struct net *net;
    struct loop *loop;
    struct client_endpoint endpoints[CLIENT_ENDPOINTS_MAX];
    struct go_connection *current[CLIENT_ENDPOINTS_MAX]; /* NULL until connect_at */
    time_ns connect_at[CLIENT_ENDPOINTS_MAX];
    uint32_t endpoint_count, next;
    LIST_HEAD(, go_connection) connections; /* also those that have received a GOAWAY */
    TAILQ_HEAD(, sim_go_call) calls;
    bool is_due; /* a callback has left work for sim_go_client_process */
};

/* ---- calls ---- */

static bool go_call_is_stream(const struct sim_go_call *call)
{
    return call->request.timeout == TIME_NS_NEVER;
}

static void go_call_finish(struct sim_go_client *client, struct sim_go_call *call, struct client_outcome outcome)
{
    const struct client_handler *handler = call->request.handler;
    call->request.handler = NULL;
    outcome.endpoint = &client->endpoints[call->endpoint];
    handler->closed(call->request.user, &outcome);
}

static void go_call_free(struct sim_go_client *client, struct sim_go_call *call)
{
    TAILQ_REMOVE(&client->calls, call, in_client);
    buffer_free(&call->message);
    buffer_free(&call->response);
    mem_free(call);
}

static void go_call_message(void *user, struct http2_stream *stream, struct bytes message)
{
    (void)user;
    struct sim_go_call *call = http2_stream_user(stream);
    if (!go_call_is_stream(call)) {
        buffer_append(&call->response, message.data, message.size);
    } else if (call->request.handler != NULL) {
        call->request.handler->message(call->request.user, message);
    }
}

static bool go_call_is_repeated(const struct sim_go_call *call, const struct http2_client_outcome *outcome)
{
    if (outcome->status != GRPC_UNAVAILABLE || go_call_is_stream(call) || call->attempt_count == ATTEMPTS_MAX)
        return false;
    return call->request.idempotent || bytes_equal(outcome->text, bytes_of_string("there is no connection available"));
}

static void go_call_closed(void *user, struct http2_stream *stream, const struct http2_client_outcome *outcome)
{
    struct sim_go_client *client = user;
    struct sim_go_call *call = http2_stream_user(stream);
    call->stream = NULL;
    client->is_due = true;
    if (call->request.handler == NULL || outcome->unprocessed) return; /* grpc-go itself repeats the latter */

    if (outcome->status == GRPC_OK && !go_call_is_stream(call))
        call->request.handler->message(call->request.user, buffer_bytes(&call->response));
    buffer_clear(&call->response);

    call->attempt_count++;
    if (!go_call_is_repeated(call, outcome)) {
        enum error error = client_call_error(outcome->status, outcome->text);
        go_call_finish(client, call,
                       (struct client_outcome){.error = error, .status = outcome->status, .text = outcome->text});
    } else if (call->attempt_count % (client->endpoint_count / 2 + 1) == 0) {
        call->resume_at = loop_now(client->loop) + BACKOFF;
    }
}

/* Sends the call on the next connection that is ready, if there is one. */
static void go_call_attempt(struct sim_go_client *client, struct sim_go_call *call, time_ns now)
{
    for (uint32_t i = 0; i < client->endpoint_count && call->stream == NULL; i++) {
        struct go_connection *connection = client->current[client->next++ % client->endpoint_count];
        if (connection == NULL || !connection->has_preface) continue;

        const struct http2_field metadata[] = {{bytes_of_string("client-api-version"), bytes_of_string("3.7"), true},
                                               {bytes_of_string("hasleader"), bytes_of_string("true"), true}};
        time_ns timeout = go_call_is_stream(call) ? TIME_NS_NEVER : call->deadline - now;
        call->endpoint = connection->endpoint;
        call->stream = http2_client_open(connection->http2, bytes_of_string(call->request.path), timeout, metadata,
                                         call->request.has_leader ? 2 : 1, call);
        grpc_send(call->stream, buffer_bytes(&call->message));
        if (!go_call_is_stream(call)) http2_finish(call->stream, NULL, 0);
    }
}

/* Returns when the call is due again. */
static time_ns go_call_process(struct sim_go_client *client, struct sim_go_call *call, time_ns now)
{
    if (call->request.handler != NULL && now >= call->deadline) {
        /* If a write waits, all its attempts were said to have had no effect. The history will show if that is true. */
        enum error error = call->stream != NULL ? ERR_TIMEOUT : ERR_NETWORK;
        if (call->stream != NULL) http2_client_cancel(call->stream);
        client->is_due = true;
        go_call_finish(client, call, (struct client_outcome){.error = error, .status = GRPC_DEADLINE_EXCEEDED});
    }
    if (call->request.handler == NULL) {
        if (call->stream == NULL) go_call_free(client, call);
        return TIME_NS_NEVER;
    }

    if (now < call->resume_at) return MIN(call->resume_at, call->deadline);
    go_call_attempt(client, call, now);
    return call->deadline;
}

/* ---- connections ---- */

static void go_connection_received(void *user, struct bytes bytes)
{
    struct go_connection *connection = user;
    connection->has_preface = true;
    http2_feed(connection->http2, bytes, UINT64_MAX, 0);
}

static void go_connection_closed(void *user, enum net_close_reason reason)
{
    (void)reason;
    ((struct go_connection *)user)->stream = NULL;
}

static void go_connect(struct sim_go_client *client, uint32_t endpoint, time_ns now)
{
    static const struct http2_client_handler call_handler = {.message = go_call_message, .closed = go_call_closed};
    static const struct net_stream_handler stream_handler = {.received = go_connection_received,
                                                             .closed = go_connection_closed};
    const struct client_endpoint *address = &client->endpoints[endpoint];
    struct go_connection *connection = client->current[endpoint] = mem_alloc(sizeof *connection);
    *connection =
        (struct go_connection){.client = client, .endpoint = endpoint, .connect_deadline = now + CONNECT_TIMEOUT};
    connection->http2 = http2_client_new(address->host, false, CLIENT_MESSAGE_BYTES_MAX, &call_handler, client);
    connection->stream = net_connect(client->net, address->host, address->port, &stream_handler, connection);
    LIST_INSERT_HEAD(&client->connections, connection, in_client);
}

static void go_connection_free(struct go_connection *connection)
{
    LIST_REMOVE(connection, in_client);
    if (connection->stream != NULL) net_abort(connection->client->net, connection->stream);
    http2_client_free(connection->http2);
    mem_free(connection);
}

/* Stops using a connection that has failed or received a GOAWAY, and frees it once it has no calls. */
static void go_connection_review(struct go_connection *connection, time_ns now)
{
    struct sim_go_client *client = connection->client;
    bool has_failed = connection->stream == NULL || http2_client_done(connection->http2) ||
                      (!connection->has_preface && now >= connection->connect_deadline);
    if (!has_failed && !http2_client_is_draining(connection->http2)) return;

    if (client->current[connection->endpoint] == connection) {
        client->current[connection->endpoint] = NULL;
        client->connect_at[connection->endpoint] = connection->has_preface ? now : now + RECONNECT_PAUSE;
    }
    if (has_failed || http2_stream_count(connection->http2) == 0) go_connection_free(connection);
}

static void go_connection_flush(struct go_connection *connection)
{
    struct buffer out = {0};
    http2_out(connection->http2, &out, SIZE_MAX, 0);
    struct bytes bytes = buffer_bytes(&out);
    if (bytes.size > 0) net_write(connection->client->net, connection->stream, &bytes, 1);
    buffer_free(&out);
}

/* ---- public functions ---- */

struct sim_go_client *sim_go_client_new(struct net *net, struct loop *loop, const struct client_endpoint *endpoints,
                                        uint32_t endpoint_count, uint32_t first)
{
    struct sim_go_client *client = mem_alloc(sizeof *client);
    *client = (struct sim_go_client){.net = net, .loop = loop, .endpoint_count = endpoint_count, .next = first};
    memcpy(client->endpoints, endpoints, endpoint_count * sizeof *endpoints);
    TAILQ_INIT(&client->calls);
    return client;
}

void sim_go_client_free(struct sim_go_client *client)
{
    if (client == NULL) return;
    struct sim_go_call *call;
    TAILQ_FOREACH (call, &client->calls, in_client) call->request.handler = NULL;
    while (!LIST_EMPTY(&client->connections)) go_connection_free(LIST_FIRST(&client->connections));
    while (!TAILQ_EMPTY(&client->calls)) go_call_free(client, TAILQ_FIRST(&client->calls));
    mem_free(client);
}

time_ns sim_go_client_process(struct sim_go_client *client)
{
    time_ns now = loop_now(client->loop), due_at = TIME_NS_NEVER;
    struct go_connection *connection, *next_connection;
    for (connection = LIST_FIRST(&client->connections); connection != NULL; connection = next_connection) {
        next_connection = LIST_NEXT(connection, in_client);
        go_connection_review(connection, now);
    }
    for (uint32_t i = 0; i < client->endpoint_count; i++) {
        if (client->current[i] == NULL && now >= client->connect_at[i]) go_connect(client, i, now);
        if (client->current[i] == NULL) {
            due_at = MIN(due_at, client->connect_at[i]);
        } else if (!client->current[i]->has_preface) {
            due_at = MIN(due_at, client->current[i]->connect_deadline);
        }
    }

    client->is_due = false;
    for (struct sim_go_call *call = TAILQ_FIRST(&client->calls), *next; call != NULL; call = next) {
        next = TAILQ_NEXT(call, in_client);
        time_ns call_due_at = go_call_process(client, call, now);
        due_at = MIN(due_at, call_due_at);
    }
    LIST_FOREACH (connection, &client->connections, in_client) go_connection_flush(connection);
    return client->is_due ? now : due_at;
}

bool sim_go_client_is_connected(const struct sim_go_client *client, uint32_t endpoint)
{
    return client->current[endpoint] != NULL && client->current[endpoint]->has_preface;
}

struct sim_go_call *sim_go_call_open(struct sim_go_client *client, const struct client_request *request,
                                     struct bytes message)
{
    struct sim_go_call *call = mem_alloc_zero(sizeof *call);
    call->request = *request;
    call->deadline = go_call_is_stream(call) ? TIME_NS_NEVER : loop_now(client->loop) + request->timeout;
    buffer_set(&call->message, message);
    TAILQ_INSERT_TAIL(&client->calls, call, in_client);
    return call;
}

void sim_go_call_send(struct sim_go_call *call, struct bytes message)
{
    if (call->stream != NULL) grpc_send(call->stream, message);
}
