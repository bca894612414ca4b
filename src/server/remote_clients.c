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

#define FORWARDED_LOG_INTERVAL (300 * TIME_NS_PER_S)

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

void remote_client_log_if_closed(const struct client_connection *client, enum request_source source)
{
    struct connections *clients = client->clients;
    const struct api *api = clients->api;
    /* If the settings show that the node rejects clients, the server has logged that already. */
    if (source != REQUEST_FORWARDED || !clients->config->is_closed || api->host->login_need != API_LOGIN_NEEDED_BY_NONE)
        return;
    if (api_check_state(api, API_NEEDS_CATCH_UP) != ERR_OK || kv_users(api->kv)->enabled) return;

    time_ns now = loop_now(clients->ports->loop);
    if (timer_is_running(clients->forwarded_log_pause, now)) return;
    timer_set(&clients->forwarded_log_pause, now + FORWARDED_LOG_INTERVAL);
    logger_warn(clients->ports->logger,
                "authentication is off, so this node rejects the clients that its proxies forward",
                "proxy=%s remedy=\"%s\"", client->address, API_CLOSED_REMEDY);
}

bool remote_client_ignores_certificate(const struct client_connection *client, enum request_source source)
{
    return source == REQUEST_FORWARDED && client->clients->config->is_closed;
}

const char *remote_client_common_name(const struct client_connection *client, enum request_source source)
{
    return remote_client_ignores_certificate(client, source) ? NULL : connection_common_name(client);
}
