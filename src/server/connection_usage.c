/* connection_usage.c - tracks each connection: whether it is a guest (connections.h), and roughly how much memory
   it holds. It closes nothing. */
#include <sys/param.h>

#include "server/connection.h"

/* 1/GUESTS_SHARE of the slots is kept for guests, so that a new client can always authenticate. */
#define GUESTS_SHARE 16u
/* The rough size of a connection and of an HTTP/2 call, without what their protocols count. */
#define CONNECTION_BYTES (12u * 1024)
#define CALL_BYTES (2u * 1024)
/* Linux doubles the size of a receive buffer, to allow for its overhead (SO_RCVBUF in socket(7)). */
#define WAITING_UPLOAD_KERNEL_BYTES (2 * (size_t)WAITING_UPLOAD_BYTES_MAX)

/* ---- guests ---- */

static void move_connection(struct client_connection *client, bool is_established)
{
    struct connections *clients = client->clients;
    TAILQ_REMOVE(connection_queue(client), client, in_queue);
    client->is_established = is_established;
    TAILQ_INSERT_TAIL(connection_queue(client), client, in_queue);

    if (is_established) {
        shares_release(&clients->guest_hosts, client->flow.origin, 1);
        clients->guest_bytes -= client->usage.held_bytes;
    } else {
        shares_charge(&clients->guest_hosts, client->flow.origin, 1);
        clients->guest_bytes += client->usage.held_bytes;
    }
}

void connection_update_guest_status(struct client_connection *client)
{
    const struct connections *clients = client->clients;
    bool has_owner = client->flow.owner != 0;
    if (connection_is_dead(client) || client->is_established == has_owner) return;

    uint32_t max = clients->config->connections_max;
    bool has_slot = clients->open_count - clients->guest_hosts.taken < max - max / GUESTS_SHARE;
    if (client->is_established || has_slot) move_connection(client, has_owner);
}

/* ---- estimates ---- */

static struct connection_usage estimate_usage(const struct client_connection *client)
{
    const struct client_http1 *http1 = client->http1;
    const struct client_http2 *http2 = client->http2;
    struct connection_usage usage = {.kernel_bytes = client->usage.kernel_bytes};
    usage.buffered_bytes = usage.kernel_bytes + net_queued_bytes(client->clients->ports->net, client->stream) +
                           client->out.capacity + client->held.capacity;
    usage.held_bytes = CONNECTION_BYTES + client->stream_bytes;

    if (http1 != NULL) usage.buffered_bytes += http1_parser_memory_bytes(http1->parser) + http1->rejection.capacity;
    if (http2 != NULL) {
        size_t queued_bytes = http2_response_bytes(http2->grpc) + http2_buffered_bytes(http2->grpc);
        usage.buffered_bytes += queued_bytes + http2->request_bytes;
        usage.held_bytes += http2_memory_bytes(http2->grpc) - queued_bytes;
        usage.held_bytes += (size_t)http2_stream_count(http2->grpc) * CALL_BYTES;
    }
    usage.held_bytes += usage.buffered_bytes;
    return usage;
}

void connection_update_usage(struct client_connection *client)
{
    struct connections *clients = client->clients;
    struct client_memory *memory = &clients->api->memory;
    connection_update_guest_status(client);

    struct connection_usage before = client->usage;
    client->usage = connection_is_dead(client) ? (struct connection_usage){0} : estimate_usage(client);
    memory->held_bytes += client->usage.held_bytes - before.held_bytes;
    memory->buffered_bytes += client->usage.buffered_bytes - before.buffered_bytes;
    clients->kernel_bytes += client->usage.kernel_bytes - before.kernel_bytes;
    if (!client->is_established) clients->guest_bytes += client->usage.held_bytes - before.held_bytes;
    clients->peak_bytes = MAX(clients->peak_bytes, memory->held_bytes);
}

void connection_count_stream_memory(struct client_connection *client, int64_t change_bytes)
{
    client->stream_bytes += (size_t)change_bytes;
    connection_update_usage(client); /* a call that only sorts sends nothing, so no flush would do this */
}

void connection_update_kernel_usage(struct client_connection *client)
{
    if (connection_is_dead(client)) return;
    size_t bytes = net_kernel_bytes(client->clients->ports->net, client->stream);

    /* A deferred body counts before it has arrived. The node isn't told when it does, and a thousand bodies can fill its
       cgroup between two sweeps. */
    if (client->http1 != NULL && connection_http1_defers_body(client))
        bytes = MAX(bytes, MIN(client->http1->large_body_bytes, WAITING_UPLOAD_KERNEL_BYTES));

    client->clients->kernel_bytes += bytes - client->usage.kernel_bytes;
    client->usage.kernel_bytes = bytes;
    client->kernel_asked_at_bytes = client->written_bytes;
    connection_update_usage(client);
}
