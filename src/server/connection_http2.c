/* connection_http2.c - an HTTP/2 client connection: its input, its output, its keepalive pings and its shutdown. The calls
   that it carries are in http2_call.c. */
#include "api/routes.h"
#include "base/check.h"
#include "base/mem.h"
#include "server/call_failover.h"
#include "server/connection.h"

/* How much output one flush adds to a connection whose socket is full. */
#define QUEUED_STEP_BYTES 4096u

void connection_http2_open(struct client_connection *client)
{
    const struct server_config *config = client->clients->config;
    struct http2_limits limits = http2_limits_default();
    limits.streams_max = config->streams_max;
    limits.message_bytes_max = config->value_bytes_max + GRPC_MESSAGE_BYTES_AROUND;
    /* The limit for a body is larger than the limit for a value, because base64 makes a value a third longer. */
    limits.http_body_bytes_max = api_body_bytes_max(config->value_bytes_max);
    CHECK(client->http1 == NULL && client->http2 == NULL);
    client->http2 = mem_alloc_zero(sizeof *client->http2);
    client->http2->grpc = grpc_new(&limits, &http2_calls_handler, client, connection_now(client));
    connection_park_if_shed(client);
}

void connection_http2_free(struct client_connection *client)
{
    if (client->http2 == NULL) return;
    http2_free(client->http2->grpc); /* closes all calls */
    mem_free(client->http2);
    client->http2 = NULL;
}

size_t connection_http2_receive(struct client_connection *client, struct bytes bytes, uint64_t work_end)
{
    client->http2->received_at = connection_now(client);
    timer_stop(&client->http2->keepalive_timeout);
    http2_set_date(client->http2->grpc, connection_date(client));
    size_t taken = http2_feed(client->http2->grpc, bytes, work_end, connection_now(client));
    if (client->http2->failover.phase != FAILOVER_IDLE || client->http2->parked.is_set)
        connection_review_shedding(client);
    if (connection_is_dead(client)) return taken;

    connection_notify_output(client); /* any input may cause output, such as window updates */
    if (client->http2->had_request) connection_touch(client);
    return taken;
}

void connection_http2_flush(struct client_connection *client)
{
    struct client_http2 *http2 = client->http2;
    bool is_over = !http2_wants_in(http2->grpc);
    if (!http2->preface_sent && !is_over && (client->clients->api->kv == NULL || http2->parked.is_set)) return;
    http2->preface_sent = true;

    /* Output that the socket doesn't take at once is copied once more. So while some is queued, add little to it, and
       let the `drained` event resume. */
    bool is_queued = net_queued_bytes(client->clients->ports->net, client->stream) > 0;
    size_t bytes_max = is_queued ? QUEUED_STEP_BYTES : connection_window_bytes(client) / 2;
    bool more = http2_out(http2->grpc, &client->out, bytes_max, connection_now(client));
    if (connection_is_dead(client)) return;
    if (more && !is_queued) connection_mark_dirty(client);
    if (http2_done(http2->grpc)) connection_mark_closing(client);
}

/* Pings a silent client, so that proxies keep its connection, and resets the connection if the client is gone. */
static void send_keepalive(struct client_connection *client, time_ns now)
{
    const struct server_config *config = client->clients->config;
    struct client_http2 *http2 = client->http2;
    bool could_respond = http2->preface_sent && !client->is_reading_paused;
    if (!could_respond || config->keepalive_interval == 0 || config->keepalive_timeout == 0) {
        timer_stop(&http2->keepalive_timeout);
    } else if (timer_has_expired(http2->keepalive_timeout, now)) {
        connection_drop(client);
    } else if (!http2->keepalive_timeout.is_set && now >= http2->received_at + config->keepalive_interval) {
        timer_set(&http2->keepalive_timeout, now + config->keepalive_timeout);
        http2_ping(http2->grpc);
    }
}

void connection_http2_sweep(struct client_connection *client, time_ns now)
{
    connection_review_shedding(client);
    if (connections_shed(client->clients)) {
        http2_calls_shed_streams(client, now);
    } else {
        call_failover_reset_if_healthy(client);
    }

    http2_calls_sweep(client, now);
    send_keepalive(client, now);
    if (http2_sweep(client->http2->grpc, now) && !connection_is_dead(client)) connection_notify_output(client);
}

void connection_http2_stop(struct client_connection *client)
{
    struct client_http2 *http2 = client->http2;
    if (http2->shutting_down) return;
    http2->shutting_down = true;

    http2_calls_resume_held(client);
    http2_calls_stop(client);
    http2_shutdown(http2->grpc);
    if (!connection_is_dead(client)) connection_notify_output(client);
}
