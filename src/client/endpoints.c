#include "client/endpoints.h"

#include "base/check.h"

/* Reads the path of "unix://PATH". Adds "./" to a path without a slash. */
static bool parse_socket(struct bytes path, struct client_endpoint *out)
{
    const char *before = path.size > 0 && memchr(path.data, '/', path.size) == NULL ? "./" : "";
    if (path.size == 0 || path.size + strlen(before) > ADDRESS_BYTES_MAX) return false;
    *out = (struct client_endpoint){0};
    memcpy(out->host, before, strlen(before));
    memcpy(out->host + strlen(before), path.data, path.size);
    return true;
}

/* Sets the port to 0 if it is absent. Ignores the userinfo of a URL, as etcd's clients do. */
static bool parse_endpoint(struct bytes endpoint, struct client_endpoint *out)
{
    if (bytes_skip_ignoring_case(&endpoint, "unix://")) return parse_socket(endpoint, out);
    const char *text = (const char *)endpoint.data;
    if (bytes_skip_ignoring_case(&endpoint, "http://") || bytes_skip_ignoring_case(&endpoint, "https://")) {
        const char *at = memrchr(endpoint.data, '@', endpoint.size);
        text = at != NULL ? at + 1 : (const char *)endpoint.data;
    }
    size_t size = (size_t)((const char *)endpoint.data + endpoint.size - text);
    if (size > 0 && text[size - 1] == '/') size--;

    const char *host = text;
    size_t host_size = size;
    const char *rest = memchr(text, ':', size);
    if (size > 0 && text[0] == '[') {
        const char *bracket = memchr(text, ']', size);
        if (bracket == NULL) return false;
        host = text + 1;
        host_size = (size_t)(bracket - host);
        rest = bracket + 1;
    } else if (rest != NULL) {
        host_size = (size_t)(rest - text);
    } else {
        rest = text + size;
    }
    if (host_size == 0 || host_size > ADDRESS_BYTES_MAX || memchr(host, '/', host_size) != NULL) return false;
    memcpy(out->host, host, host_size);
    out->host[host_size] = '\0';
    out->port = 0;
    size_t rest_size = size - (size_t)(rest - text);
    return rest_size == 0 || (rest[0] == ':' && address_parse_port(bytes_of(rest + 1, rest_size - 1), &out->port));
}

bool client_endpoints_split_next(const char **list, struct bytes *out)
{
    static const char space[] = " \t\r\n";
    *list += strspn(*list, ", \t\r\n");
    *out = bytes_of(*list, strcspn(*list, ","));
    *list += out->size;
    while (out->size > 0 && strchr(space, out->data[out->size - 1]) != NULL) out->size--;
    return out->size > 0;
}

bool client_endpoints_have_scheme(const char *text, const char *scheme)
{
    struct bytes endpoint;
    while (client_endpoints_split_next(&text, &endpoint)) {
        if (bytes_skip_ignoring_case(&endpoint, scheme)) return true;
    }
    return false;
}

uint32_t client_endpoints_parse(const char *text, uint16_t default_port, struct client_endpoint *out,
                                struct buffer *problem)
{
    uint32_t count = 0;
    struct bytes endpoint;
    if (client_endpoints_have_scheme(text, "http://") && client_endpoints_have_scheme(text, "https://")) {
        buffer_append_string(problem, "http:// and https:// endpoints are mixed; use the same scheme for all");
        return 0;
    }
    while (client_endpoints_split_next(&text, &endpoint)) {
        if (count == CLIENT_ENDPOINTS_MAX) {
            buffer_append_format(problem, "too many endpoints; the limit is %u", CLIENT_ENDPOINTS_MAX);
            return 0;
        }
        if (!parse_endpoint(endpoint, &out[count])) {
            buffer_append_format(problem, "\"%.*s\" isn't a valid endpoint; use HOST:PORT", (int)endpoint.size,
                                 (const char *)endpoint.data);
            return 0;
        }
        bool has_port = out[count].port != 0 || strchr(out[count].host, '/') != NULL;
        if (!has_port && default_port == 0) {
            buffer_append_format(problem, "\"%.*s\" has no port; use HOST:PORT, such as 10.0.0.1:2379",
                                 (int)endpoint.size, (const char *)endpoint.data);
            return 0;
        }
        if (!has_port) out[count].port = default_port;
        count++;
    }
    if (count == 0) buffer_append_string(problem, "no endpoint is given; use HOST:PORT");
    return count;
}

struct client_endpoints client_endpoints_of(const struct client_endpoint *list, uint32_t count, uint32_t first)
{
    CHECK(count >= 1 && count <= CLIENT_ENDPOINTS_MAX);
    struct client_endpoints endpoints = {.count = count, .current = first % count};
    memcpy(endpoints.list, list, count * sizeof *list);
    return endpoints;
}

void client_endpoints_next(struct client_endpoints *endpoints)
{
    endpoints->current = (endpoints->current + 1) % endpoints->count;
}

bool client_endpoints_count_failure(struct client_endpoints *endpoints)
{
    return ++endpoints->failures % endpoints->count == 0;
}

uint32_t client_endpoints_left_in_round(const struct client_endpoints *endpoints)
{
    return endpoints->count - endpoints->failures % endpoints->count;
}

bool client_endpoints_never_trusted(const struct client_endpoints *endpoints)
{
    bool never_trusted = !endpoints->responded;
    for (uint32_t i = 0; i < endpoints->count; i++) never_trusted &= endpoints->last_failures[i] == CLIENT_UNTRUSTED;
    return never_trusted;
}

bool client_endpoints_are_mostly_untrusted(const struct client_endpoints *endpoints)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < endpoints->count; i++) count += endpoints->last_failures[i] == CLIENT_UNTRUSTED;
    return 2 * count > endpoints->count;
}

time_ns client_endpoints_backoff(const struct client_endpoints *endpoints)
{
    time_ns pause = (1 + endpoints->failures / endpoints->count / 8) * CLIENT_RETRY_PAUSE;
    return pause < CLIENT_RETRY_PAUSE_MAX ? pause : CLIENT_RETRY_PAUSE_MAX;
}

/* ---- why endpoints have failed ---- */

enum client_failure client_failure_of_close(enum net_close_reason reason)
{
    switch (reason) {
    case NET_NO_ADDRESS:
        return CLIENT_NO_ADDRESS;
    case NET_CONNECTION_REFUSED:
        return CLIENT_CONNECTION_REFUSED;
    case NET_CONNECT_FAILED:
        return CLIENT_UNREACHABLE;
    case NET_TLS_FAILED:
        return CLIENT_UNSECURED;
    case NET_UNTRUSTED:
        return CLIENT_UNTRUSTED;
    default:
        return CLIENT_CLOSED_BY_PEER;
    }
}

void client_endpoints_record_failure(struct client_endpoints *endpoints, uint32_t number, enum client_failure failure)
{
    bool is_silence = failure == CLIENT_UNREACHABLE || failure == CLIENT_SILENT;
    if (is_silence && endpoints->last_failures[number] >= CLIENT_UNSECURED) return;
    endpoints->last_failures[number] = failure;
    endpoints->tried[number][0] = '\0';
}

void client_endpoints_record_close(struct client_endpoints *endpoints, uint32_t number, enum net_close_reason reason,
                                   const struct net *net)
{
    client_endpoints_record_failure(endpoints, number, client_failure_of_close(reason));
    if (!net_close_has_error_text(reason)) return;
    size_t size = strnlen(net->error_text, CLIENT_UNTRUSTED_BYTES - 1);
    memcpy(endpoints->untrusted[number], net->error_text, size);
    endpoints->untrusted[number][size] = '\0';
}

void client_endpoints_record_dial(struct client_endpoints *endpoints, uint32_t number, const struct net_lookup *dial,
                                  const struct net *net)
{
    client_endpoints_record_close(endpoints, number, dial->failure, net);
    memcpy(endpoints->tried[number], dial->tried, sizeof dial->tried);
}

/* Returns true if a server's first bytes show that it expects TLS. A TLS port responds to plaintext with an alert (RFC
   8446 §6), or with an HTTP error that mentions TLS. */
static bool response_requires_tls(struct bytes first)
{
    bool is_alert = first.size > 2 && first.data[0] == 21 && first.data[1] == 3;
    return is_alert || memmem(first.data, first.size, "TLS", 3) != NULL ||
           memmem(first.data, first.size, "HTTPS", 5) != NULL;
}

enum client_failure client_failure_of_bytes(struct bytes first)
{
    if (memmem(first.data, first.size, "(rpc_port)", strlen("(rpc_port)")) != NULL) return CLIENT_PEER_PORT;
    return response_requires_tls(first) ? CLIENT_TLS_REQUIRED : CLIENT_UNKNOWN_PROTOCOL;
}

void client_endpoints_explain(const struct client_endpoints *endpoints, struct buffer *out)
{
    static const char *const texts[] = {
        [CLIENT_NO_ADDRESS] = "cannot resolve the host name; check its spelling and DNS",
        [CLIENT_CONNECTION_REFUSED] =
            "connection refused; check that a node is running there, and that this is its client port",
        [CLIENT_UNREACHABLE] = "unreachable; the host is down, or a firewall or route blocks the connection",
        [CLIENT_SILENT] = "connected, but no response; the node is waiting for a leader, is hung, or isn't Coracle",
        [CLIENT_CLOSED_BY_PEER] =
            "connection closed without a response; the node may be shutting down, or isn't Coracle",
        [CLIENT_PEER_PORT] = "this is the peer port (rpc_port); clients must use api_port",
        [CLIENT_UNKNOWN_PROTOCOL] = "another service is listening there; check the port",
        [CLIENT_TLS_REQUIRED] = "this port requires TLS; prefix the address with https://, or use --context",
        [CLIENT_OTHER_CLUSTER] = "isn't a pod of CORACLE_STATEFULSET, so it got no credentials and no request; check "
                                 "DNS for a stale or wildcard record",
    };
    const char *separator = "";
    for (uint32_t i = 0; i < endpoints->count; i++) {
        char address[CLIENT_ENDPOINT_TEXT_BYTES];
        if (endpoints->last_failures[i] == CLIENT_UNTRIED) continue;
        client_endpoint_text(&endpoints->list[i], address);
        bool untrusted = endpoints->last_failures[i] >= CLIENT_UNSECURED;
        buffer_append_format(out, "%s%s: %s", separator, address,
                             untrusted ? endpoints->untrusted[i] : texts[endpoints->last_failures[i]]);
        if (endpoints->tried[i][0] != '\0') buffer_append_format(out, " (tried %s)", endpoints->tried[i]);
        separator = " | ";
    }
}
