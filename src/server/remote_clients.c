/*
 * remote_clients.c - decides what a closed node (node/exposure.h) accepts from a client in place of a login.
 *
 * A client on the node's own host needs nothing, so an operator can always enable authentication there. For a remote
 * client, a certificate is enough if the port requires one. Every other client must log in, and is rejected while
 * authentication is off (caller.needs_login).
 *
 * A client that a proxy forwards gets nothing from the proxy's connection. Otherwise a proxy on this host, or one with a
 * certificate, would open the cluster to everybody who reaches that proxy. The proxy needn't be a trusted one: most
 * operators who put an nginx in front of a node have never heard of that setting. Each request is judged by its own
 * headers, because a proxy sends the requests of many clients over one connection. A request without a forwarding header
 * is that of a program on the proxy's host, such as the operator's.
 */
#include "server/connection.h"

enum request_source remote_client_source(const struct client_connection *client, const struct http1_header *headers,
                                         size_t count)
{
    enum forwarding forwarding = forwarding_of(client->address, headers, count);
    if (client->is_on_this_host) return forwarding == FORWARDING_ELSEWHERE ? REQUEST_FORWARDED : REQUEST_LOCAL;
    return forwarding == FORWARDING_NONE ? REQUEST_REMOTE : REQUEST_FORWARDED;
}

bool remote_client_needs_login(const struct client_connection *client, enum request_source source)
{
    const struct server_config *config = client->clients->config;
    if (!config->is_closed) return false;
    return source == REQUEST_FORWARDED || (source == REQUEST_REMOTE && !config->requires_certificates);
}

const char *remote_client_common_name(const struct client_connection *client, enum request_source source)
{
    return source == REQUEST_FORWARDED && client->clients->config->is_closed ? NULL : connection_common_name(client);
}
