/*
 * host_header_check.c - validates the Host header to prevent DNS rebinding (CVE-2018-5702).
 *
 * A web page can make its own domain resolve to 127.0.0.1. Its requests to a node are then same-origin, and only their
 * Host header reveals the attack. TLS prevents it, since the node has no certificate for that domain. As in etcd, gRPC
 * calls aren't checked: browsers use HTTP/2 only over TLS, and gRPC clients send arbitrary :authority values.
 */
#include <arpa/inet.h>
#include <strings.h>

#include "api/routes.h"
#include "server/connection.h"

bool host_check_is_loopback_listener(const struct client_listener *listener, const char *peer_address)
{
    const char *host = listener->url->host;
    if (address_is_loopback(host) || strcasecmp(host, "localhost") == 0) return true;

    /* The listener is configured with a host name, which might resolve to a loopback address. Assume that it does if
       the client connected from one. */
    return strcmp(host, "0.0.0.0") != 0 && strcmp(host, "::") != 0 && address_is_loopback(peer_address);
}

/* Returns the host of "host", "host:port", "[v6]" or "[v6]:port". */
static struct bytes without_port(struct bytes host_port)
{
    if (host_port.size == 0) return bytes_of("", 0);
    const uint8_t *bracket = host_port.data[0] == '[' ? memchr(host_port.data, ']', host_port.size) : NULL;
    if (bracket != NULL) return bytes_of(host_port.data + 1, (size_t)(bracket - host_port.data) - 1);
    const uint8_t *colon = memchr(host_port.data, ':', host_port.size);
    return colon != NULL ? bytes_of(host_port.data, (size_t)(colon - host_port.data)) : host_port;
}

static bool same_name(struct bytes a, struct bytes b)
{
    return a.size == b.size && strncasecmp((const char *)a.data, (const char *)b.data, a.size) == 0;
}

/* An IP address involves no DNS lookup, so it can't be rebound. */
static bool is_ip_address(struct bytes host)
{
    char text[INET6_ADDRSTRLEN] = "";
    struct in6_addr address;
    if (host.size >= sizeof text) return false;
    memcpy(text, host.data, host.size);
    return inet_pton(AF_INET, text, &address) == 1 || inet_pton(AF_INET6, text, &address) == 1;
}

/* "localhost" and its subdomains are reserved, so an attacker can't register them (RFC 6761 §6.3). */
static bool is_localhost(struct bytes host)
{
    struct bytes name = bytes_of_string("localhost");
    if (host.size > 0 && host.data[host.size - 1] == '.') host.size--;
    if (host.size < name.size) return false;
    size_t before = host.size - name.size;
    return (before == 0 || host.data[before - 1] == '.') && same_name(bytes_of(host.data + before, name.size), name);
}

static bool is_in_urls(const struct member_urls *urls, struct bytes host)
{
    for (uint32_t i = 0; urls != NULL && i < urls->count; i++) {
        if (same_name(bytes_of_string(urls->items[i].host), host)) return true;
    }
    return false;
}

static bool is_in_whitelist(const char *list, struct bytes host)
{
    while (*list != '\0') {
        struct bytes item = bytes_of(list, strcspn(list, ", "));
        list += item.size;
        list += strspn(list, ", ");
        if (item.size > 0 && item.data[0] == '[') item = without_port(item);
        if (item.size > 0 && (same_name(item, host) || same_name(item, bytes_of_string("*")))) return true;
    }
    return false;
}

bool host_check_allows(const struct client_connection *client, const struct http1_request *request)
{
    const struct server_config *config = client->clients->config;
    const struct member_url *url = client->listener->url;
    bool has_whitelist = config->host_whitelist != NULL && config->host_whitelist[0] != '\0';
    if (!has_whitelist && !client->is_on_loopback) return true;

    /* TLS prevents DNS rebinding, so TLS connections need no check. But an https:// URL doesn't prove TLS if a listener
       accepts both TLS and plaintext on one address. */
    bool has_tls = url->https && !server_config_shares_address(&config->listen);
    if (has_tls || strchr(url->host, '/') != NULL) return true;

    struct bytes host = without_port(http1_request_header(request, "host"));
    if (has_whitelist && is_in_whitelist(config->host_whitelist, host)) return true;

    /* Exempt monitoring from the whitelist. As in etcd, the whitelist doesn't apply to metrics listeners. On other
       listeners, health checks may use any IP address, because kubelet probes use the pod's address, which can't be
       listed in advance. */
    if (has_whitelist && !client->only_checks) return api_is_check(request->path) && is_ip_address(host);

    return !client->is_on_loopback || host.size == 0 || is_ip_address(host) || is_localhost(host) ||
           same_name(bytes_of_string(url->host), host) || is_in_urls(client->clients->api->host->client_urls, host);
}
