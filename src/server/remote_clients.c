/*
 * remote_clients.c - decides what a closed node (node/exposure.h) accepts from a client in place of a login.
 *
 * A client on the node's own host needs nothing, so an operator can always enable authentication there. For a remote
 * client, a certificate is enough if the port requires one. Every other client must log in, and is rejected while
 * authentication is off (caller.needs_login).
 *
 * A client that a trusted proxy forwards gets nothing from the proxy's connection. Otherwise a proxy on this host, or one
 * with a certificate, would open the cluster to everybody who reaches that proxy. A request counts as forwarded if it has
 * either kind of forwarding header. Without one, it is that of a program on the proxy's host, such as the operator's.
 */
#include "server/connection.h"

/* Returns true if a closed node got the request from a proxy, on behalf of a client that may be on another host. */
static bool is_forwarded_from_network(const struct client_connection *client, const struct forwarded_client *forwarded)
{
    if (!forwarded->has_header || !client->clients->config->is_closed) return false;
    /* A proxy that writes only the other header passes on whatever the client has put into the configured one. */
    return !client->is_on_this_host || forwarded->has_other_header || !address_is_loopback(forwarded->address);
}

bool remote_client_needs_login(const struct client_connection *client, const struct forwarded_client *forwarded)
{
    const struct server_config *config = client->clients->config;
    if (is_forwarded_from_network(client, forwarded)) return true;
    return config->is_closed && !client->is_on_this_host && !config->requires_certificates;
}

const char *remote_client_common_name(const struct client_connection *client, const struct forwarded_client *forwarded)
{
    return is_forwarded_from_network(client, forwarded) ? NULL : connection_common_name(client);
}
