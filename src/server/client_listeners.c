/* ---- listeners ---- */
#include "server/client.h"
#include "server/clients.h"

enum error connection_listeners_open(struct connections *clients, const struct net_listener_handler *handler)
{
    const struct server_ports *ports = clients->ports;
    const struct member_urls *all[] = {&clients->config->listen, &clients->config->listen_checks};
    struct client_listener *listener = clients->listeners;
    for (size_t i = 0; i < ARRAY_COUNT(all); i++) {
        for (uint32_t j = 0; j < all[i]->count; j++) {
            const struct member_url *url = &all[i]->items[j];
            if (server_config_is_shared(all[i], url)) continue;
            struct net *net = url->https ? ports->secured_client_net : ports->net;
            *listener = (struct client_listener){.clients = clients, .net = net, .url = url, .only_checks = i == 1};
            enum error error = net_listen(net, url->host, url->port, handler, listener, &listener->net_listener);
            if (error != ERR_OK) {
                memmove(ports->net->error_text, net->error_text, sizeof net->error_text);
                return error;
            }
            listener++;
        }
    }
    return ERR_OK;
}

void connections_log_addresses(const struct connections *clients)
{
    for (size_t i = 0; i < ARRAY_COUNT(clients->listeners); i++) {
        const struct client_listener *listener = &clients->listeners[i];
        if (listener->net_listener == NULL || listener->only_checks) continue;
        char address[ADDRESS_TEXT_BYTES];
        uint16_t port = net_listener_port(listener->net, listener->net_listener);
        address_format(address, sizeof address, listener->url->host, port);
        logger_info(clients->ports->logger,
                    listener->url->https ? "serving client traffic securely" : "serving client traffic insecurely",
                    "address=%s", address);
    }
}

void connection_listeners_close(struct connections *clients)
{
    for (size_t i = 0; i < ARRAY_COUNT(clients->listeners); i++) {
        struct client_listener *listener = &clients->listeners[i];
        if (listener->net_listener != NULL) net_stop_listening(listener->net, listener->net_listener);
        listener->net_listener = NULL;
    }
}
