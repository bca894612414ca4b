/*
 * connection_uploads.c - lets large requests take turns, so that they wait at the client and not in this node's memory.
 *
 * If 300 clients each sent 500 kB at once, the parts of their requests would fill the heap and the socket buffers, and none
 * would be complete. So a large request needs a *turn*, which lasts until its result has arrived. All turns together get
 * as much memory as the clients' minimum (api/client_memory.h), and one request always gets a turn. Connections wait in
 * order. In HTTP/2, the stream gets no flow-control credit meanwhile, and the connection's small requests go on. In
 * HTTP/1.1, the socket isn't read.
 *
 * A client without valid credentials needs no turn, or it could keep the turns from the users by sending slowly. It is
 * disconnected instead if guests hold too much (connection_memory.c).
 */
#include "server/connection.h"

static bool upload_fits(const struct connections *clients, size_t bytes)
{
    return clients->upload_bytes == 0 || clients->upload_bytes + bytes <= clients->api->memory.minimum_bytes;
}

bool connection_may_upload(struct client_connection *client, size_t bytes)
{
    struct connections *clients = client->clients;
    if (client->dead) return false;
    if (client->flow.owner == 0) return true;

    if (clients->upload_turn == client || (TAILQ_EMPTY(&clients->waiting_uploads) && upload_fits(clients, bytes))) {
        clients->upload_turn = NULL;
        client->usage.upload_bytes += bytes;
        clients->upload_bytes += bytes;
        return true;
    }
    if (client->wanted_upload_bytes == 0) TAILQ_INSERT_TAIL(&clients->waiting_uploads, client, in_uploads);
    client->wanted_upload_bytes = bytes;
    return false;
}

void connection_cancel_upload(struct client_connection *client)
{
    if (client->wanted_upload_bytes > 0) TAILQ_REMOVE(&client->clients->waiting_uploads, client, in_uploads);
    client->wanted_upload_bytes = 0;
}

bool connections_have_upload_turn(const struct connections *clients)
{
    const struct client_connection *first = TAILQ_FIRST(&clients->waiting_uploads);
    return first != NULL && upload_fits(clients, first->wanted_upload_bytes);
}

struct client_connection *connections_next_upload_turn(struct connections *clients)
{
    clients->upload_turn = connections_have_upload_turn(clients) ? TAILQ_FIRST(&clients->waiting_uploads) : NULL;
    if (clients->upload_turn != NULL) connection_cancel_upload(clients->upload_turn);
    return clients->upload_turn;
}
