#include "node/join.h"

#include <arpa/inet.h>
#include <errno.h>
#include <inttypes.h>
#include <netdb.h>
#include <poll.h>
#include <stdio.h>
#include <strings.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/types.h"
#include "node/join_k8s.h"
#include "node/tls_config.h"
#include "os/net/socket.h"

bool join_host_is_loopback(const char *host)
{
    struct in_addr v4;
    struct in6_addr v6;
    if (strcasecmp(host, "localhost") == 0 || strchr(host, '/') != NULL) return true;
    if (inet_pton(AF_INET, host, &v4) == 1) return ntohl(v4.s_addr) >> 24 == 127;
    if (inet_pton(AF_INET6, host, &v6) == 1) return IN6_IS_ADDR_LOOPBACK(&v6);
    return false;
}

static bool is_numeric_address(const char *host)
{
    struct in6_addr address;
    return inet_pton(AF_INET, host, &address) == 1 || inet_pton(AF_INET6, host, &address) == 1;
}

/* Parses listen_metrics_urls. If it is invalid, appends a message to `problems` and returns false. */
static bool join_parse_metrics_urls(const struct config *config, struct member_urls *out, struct buffer *problems)
{
    const char *text = config->listen_metrics_urls;
    *out = (struct member_urls){0};
    while (text != NULL) {
        const char *end = strchrnul(text, ',');
        struct member_url url = {0};
        bool good = out->count < MEMBER_URLS_MAX && member_url_parse(bytes_of(text, (size_t)(end - text)), &url);
        if (!good || (url.https && !tls_config_is_enabled(config, TLS_CLIENT_PORT))) {
            config_problem(config, problems, &config->listen_metrics_urls,
                           good ? "uses https://, but cert_file isn't set" : "isn't a list of one to four URLs",
                           "write http://HOST:PORT");
            return false;
        }
        out->items[out->count++] = url;
        text = *end == '\0' ? NULL : end + 1;
    }
    return true;
}

struct join_listen join_listen_on(const struct config *config, const char *listen_host)
{
    struct join_listen listen = {.peers = member_urls_of(listen_host, config->rpc_port),
                                 .clients = member_urls_of(listen_host, config->api_port)};
    listen.clients.items[0].https = tls_config_is_enabled(config, TLS_CLIENT_PORT);
    listen.peers.items[0].https = tls_config_is_enabled(config, TLS_PEER_PORT);
    struct buffer reported = {0}; /* discarded; join_resolve has already reported these problems */
    join_parse_metrics_urls(config, &listen.metrics, &reported);
    buffer_free(&reported);
    return listen;
}

#define CONNECT_TIMEOUT_MS 500 /* per address */

/* Writes the local address that this host uses to reach `other` to `out`. If `must_connect` is set, a TCP connection
   must succeed. Otherwise a route is enough. */
static bool find_own_address(const struct addrinfo *other, bool must_connect, char out[static ADDRESS_BYTES_MAX + 1])
{
    struct sockaddr_storage own;
    socklen_t size = sizeof own, error_size = sizeof(int);
    int error = 0,
        fd = socket(other->ai_family, (must_connect ? SOCK_STREAM : SOCK_DGRAM) | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0) return false;
    bool good = connect(fd, other->ai_addr, other->ai_addrlen) == 0; /* connecting a UDP socket sends nothing */
    if (!good && errno == EINPROGRESS) {
        struct pollfd connected = {.fd = fd, .events = POLLOUT};
        good = poll(&connected, 1, CONNECT_TIMEOUT_MS) == 1 &&
               getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &error_size) == 0 && error == 0;
    }
    good = good && getsockname(fd, (struct sockaddr *)&own, &size) == 0 &&
           getnameinfo((struct sockaddr *)&own, size, out, ADDRESS_BYTES_MAX + 1, NULL, 0, NI_NUMERICHOST) == 0;
    close(fd);
    return good;
}

/*
 * Chooses the address that this node advertises: the local address of a successful connection to one of the members. It
 * really connects, because a member's host name can resolve to several addresses, and the member may listen on only
 * some of them.
 *
 * If no member accepts a connection, any local address with a route to a member is used. Returns false if there is
 * none.
 */
static bool choose_own_address(const struct configuration *members, char out[static ADDRESS_BYTES_MAX + 1])
{
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *found;
    bool good = false;
    for (int must_connect = 1; must_connect >= 0 && !good; must_connect--) {
        for (uint32_t i = 1; i < members->count && !good; i++) {
            const struct member_url *url = &members->items[i].peer_urls.items[0];
            char port[8];
            snprintf(port, sizeof port, "%u", url->port);
            if (getaddrinfo(url->host, port, &hints, &found) != 0) continue;
            for (const struct addrinfo *at = found; at != NULL && !good; at = at->ai_next) {
                good = find_own_address(at, must_connect, out);
            }
            freeaddrinfo(found);
        }
    }
    return good;
}

static bool is_wildcard(const char *host)
{
    return strcmp(host, "0.0.0.0") == 0 || strcmp(host, "::") == 0;
}

/* Returns the setting listen_host, or NULL if it is unset or a wildcard address. */
static const char *specific_listen_host(const struct config *config)
{
    const char *host = config->listen_host;
    return host != NULL && !is_wildcard(host) ? host : NULL;
}

static void describe_own_member(const struct config *config, const char *host, struct configured_member *self)
{
    configured_member_set_name(self, config->node_id);
    self->peer_urls = member_urls_of(host, config->rpc_port);
    self->client_urls = member_urls_of(host, config->api_port);
}

/* For --join: lists this node, followed by the members to contact. */
static bool list_join_contacts(const struct config *config, struct configuration *out, struct buffer *problems)
{
    const char *text = config->join, *listen_host = specific_listen_host(config);
    out->count = 1;
    out->joins = true;
    while (text != NULL) {
        const char *end = strchrnul(text, ',');
        _Static_assert(MEMBERS_MAX - 1 == 9, "the message states this limit");
        if (out->count == MEMBERS_MAX) {
            config_problem(config, problems, &config->join, "has more than 9 addresses",
                           "list at most 9; one running member is enough");
            return false;
        }

        struct configured_member *other = &out->items[out->count];
        if (!member_url_parse(bytes_of(text, (size_t)(end - text)), &other->peer_urls.items[0])) {
            config_problem(config, problems, &config->join, "is not a comma-separated list of HOST:PORT",
                           "give the peer address (host and rpc_port) of an existing member");
            return false;
        }
        other->peer_urls.count = 1;
        other->id = out->count++; /* a placeholder id, until that member's Hello message arrives */
        text = *end == 0 ? NULL : end + 1;
    }
    char host[ADDRESS_BYTES_MAX + 1] = "localhost";
    if (listen_host != NULL) snprintf(host, sizeof host, "%s", listen_host);
    if (listen_host == NULL && !choose_own_address(out, host)) gethostname(host, sizeof host - 1);
    describe_own_member(config, host, &out->items[0]);
    return true;
}

/* If this node is a pod that was created by scaling up the StatefulSet, adds it to the members and returns its entry.
   An example is "db-3" if the initial members are "db-0" to "db-2". Otherwise returns NULL. */
static const struct configured_member *add_scaled_up_pod(const struct config *config, struct configuration *out)
{
    const char *name = config->node_id, *first = out->items[0].node_id;
    size_t prefix = strlen(first) - 1; /* the length of the name without its ordinal, such as "db-" */
    if (config->cluster_mode != CLUSTER_MODE_K8S || strncmp(name, first, prefix) != 0) return NULL;
    if (name[prefix] == 0 || name[prefix + strspn(name + prefix, "0123456789")] != 0) return NULL;
    struct configured_member *self = &out->items[out->count++];
    join_k8s_describe_pod(&out->items[0], name, self);
    out->joins = true;
    return self;
}

/* Without a cluster configuration, this node is the only member. */
static void list_single_member(const struct config *config, struct configuration *out)
{
    const char *listen_host = specific_listen_host(config);
    out->count = 1;
    out->assumed = listen_host == NULL;
    describe_own_member(config, listen_host != NULL ? listen_host : "localhost", &out->items[0]);
}

/* If the port setting has its default, replaces it with the port listed for this node in the cluster configuration. If
   it was set explicitly to another port, warns: that might be intended (a proxy or a mapped port), but is usually a
   mistake. */
static void adopt_listed_port(struct config *config, uint16_t *port, uint16_t listed)
{
    if (!config_is_valid(config, port)) return;
    if (config_is_default(config, port)) {
        if (*port != listed) config_derive_number(config, port, listed, "cluster_config_path");
    } else if (*port != listed) {
        config_add_problem(&config->warnings,
                           "%s: differs from the cluster configuration, which the other members use (%" PRIu16
                           ", from %s; the cluster configuration has %u)",
                           config_setting(config, port)->field, *port, config_value(config, port)->origin, listed);
    }
}

static void warn_about_extra_ports(struct config *config, const uint16_t *port, const struct member_urls *urls)
{
    for (uint32_t i = 1; i < urls->count; i++) {
        if (urls->items[i].port == *port) continue;
        config_add_problem(
            &config->warnings,
            "%s: the cluster configuration also lists port %u, on which this node doesn't listen; forward that "
            "port, or remove it",
            config_setting(config, port)->field, urls->items[i].port);
    }
}

/* Returns NULL if this host can listen on the address, and otherwise the reason why it can't. */
static const char *listen_failure_reason(const char *host)
{
    struct os_addresses addresses;
    int status = os_addresses_to_listen(host, 0, &addresses), number = EADDRNOTAVAIL;
    if (status != 0) return gai_strerror(status);
    for (size_t i = 0; i < addresses.count; i++) {
        const struct sockaddr_storage *address = &addresses.at[i];
        if (address->ss_family == AF_UNIX) return NULL; /* don't test a Unix socket, since bind would create a file */
        int fd = socket(address->ss_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
        bool good = fd >= 0 && bind(fd, (const struct sockaddr *)address, os_address_size(address)) == 0;
        if (!good) number = errno;
        if (fd >= 0) close(fd);
        if (good) return NULL;
    }
    return strerror(number);
}

/* Returns the wildcard that covers all addresses of this host. "::" includes IPv4, but needs IPv6 sockets. */
static const char *every_address(void)
{
    return listen_failure_reason("::") == NULL ? "::" : "0.0.0.0";
}

static bool has_ipv6_address(const char *host)
{
    struct os_addresses addresses;
    if (os_addresses_to_listen(host, 0, &addresses) != 0) return false;
    for (size_t i = 0; i < addresses.count; i++) {
        if (addresses.at[i].ss_family == AF_INET6) return true;
    }
    return false;
}

static bool shares_port_with_ipv6_url(const struct join_listen *listen, const struct member_url *url)
{
    const struct member_urls *lists[] = {&listen->peers, &listen->clients, &listen->metrics};
    for (size_t i = 0; i < ARRAY_COUNT(lists); i++) {
        for (uint32_t k = 0; k < lists[i]->count; k++) {
            const struct member_url *other = &lists[i]->items[k];
            if (other != url && other->port == url->port && has_ipv6_address(other->host)) return true;
        }
    }
    return false;
}

void join_widen_wildcards(struct join_listen *listen)
{
    struct member_urls *lists[] = {&listen->peers, &listen->clients, &listen->metrics};
    for (size_t i = 0; i < ARRAY_COUNT(lists); i++) {
        for (struct member_url *url = lists[i]->items; url < lists[i]->items + lists[i]->count; url++) {
            if (is_wildcard(url->host) && !shares_port_with_ipv6_url(listen, url))
                snprintf(url->host, sizeof url->host, "%s", every_address());
        }
    }
}

void join_check_listen_host(const struct config *config, struct buffer *problems)
{
    const char *host = config->listen_host;
    const char *why =
        host != NULL && config_is_valid(config, &config->listen_host) ? listen_failure_reason(host) : NULL;
    if (why == NULL) return;
    char what[128];
    snprintf(what, sizeof what, "can't be listened on: %s", why);
    config_problem(config, problems, &config->listen_host, what,
                   "give an address or name of this host; see 'A node can't listen' in docs/guides/troubleshooting.md");
}

/* Returns true if all URLs have loopback addresses. Clears *same if the host of any URL differs from `host`. */
static bool all_loopback(const struct member_urls *urls, const char *host, bool *same)
{
    bool all = true;
    for (uint32_t i = 0; i < urls->count; i++) {
        all &= join_host_is_loopback(urls->items[i].host);
        *same &= strcmp(urls->items[i].host, host) == 0;
    }
    return all;
}

static void choose_listen_host(const struct config *config, const struct configured_member *self, char *listen_host)
{
    const size_t capacity = ADDRESS_BYTES_MAX + 1;
    const char *configured = config->listen_host;
    const char *host = self->peer_urls.items[0].host;
    bool same = true;
    bool peers_loopback = all_loopback(&self->peer_urls, host, &same);
    bool clients_loopback = all_loopback(&self->client_urls, host, &same);
    if (configured != NULL) {
        snprintf(listen_host, capacity, "%s", configured);
    } else if (peers_loopback && clients_loopback) {
        snprintf(listen_host, capacity, "%s", is_numeric_address(host) ? host : "127.0.0.1");
    } else if (same && is_numeric_address(host)) {
        snprintf(listen_host, capacity, "%s", host);
    } else {
        /* This node's URLs have a host name or several addresses, which don't identify one local interface. So listen
           on all interfaces; "::" also accepts IPv4. */
        snprintf(listen_host, capacity, "%s", every_address());
    }
}

/* Checks the settings that the rules of pod.h rely on. */
static void check_pod_settings(const struct config *config, struct buffer *problems)
{
    const void *paths[] = {&config->log_entry_path, &config->log_metadata_path, &config->raft_state_path,
                           &config->snapshot_path};
    for (size_t i = 0; i < ARRAY_COUNT(paths); i++) {
        if (config_is_default(config, paths[i])) continue;
        config_problem(config, problems, paths[i], "can't be set in mode k8s with the file size", "give only data_dir");
    }
    if (config->cluster_secret_file == NULL) {
        config_problem(config, problems, &config->cluster_secret_file, "is required in mode k8s with the file size",
                       "give all pods the same secret");
    }
}

/*
 * Reads the initial members from cluster_config_path, according to the join mode. Returns false if the list is
 * incomplete; *out still has the members whose names could be read. The cause is then in `problems`, added either here
 * or by the earlier validation of the settings.
 */
static bool read_initial_members(const struct config *config, struct configuration *out, struct buffer *problems)
{
    const char *path = config->cluster_config_path;
    if (path == NULL || !config_is_valid(config, &config->cluster_config_path)) return false;
    if (!config_is_valid(config, &config->cluster_mode)) {
        if (access(path, R_OK) != 0) settings_file_unreadable(SETTINGS_FILE_CLUSTER, path, errno, problems);
        return false;
    }
    if (config->cluster_mode != CLUSTER_MODE_K8S) return join_static_read(path, out, problems);
    if (join_k8s_has_size(path)) check_pod_settings(config, problems);
    return join_k8s_read(path, config->rpc_port, config->api_port, out, problems);
}

static void report_unlisted_node(const struct config *config, const struct configuration *cluster,
                                 struct buffer *problems)
{
    struct buffer remedy = {0};
    const char *before = "give one of ";
    for (uint32_t i = 0; i < cluster->count; i++) {
        const char *name = cluster->items[i].node_id;
        if (name[0] == '\0') continue; /* an invalid name, which was already reported */
        buffer_append_format(&remedy, "%s%s", before, name);
        before = ", ";
    }
    buffer_append_format(&remedy, "%sadd it to %s", remedy.size > 0 ? ", or " : "", config->cluster_config_path);
    config_problem(config, problems, &config->node_id, "is not in the cluster configuration", buffer_string(&remedy));
    buffer_free(&remedy);
}

static void check_ports_differ(const struct config *config, struct buffer *problems)
{
    bool valid = config_is_valid(config, &config->rpc_port) && config_is_valid(config, &config->api_port);
    if (!valid || config->rpc_port != config->api_port) return;
    config_problem(config, problems, &config->rpc_port, "is the same as api_port", "give two different ports");
}

/* Reports an error if members have https:// peer URLs, but this node has no peer certificate configured. */
static void check_https_peer_urls(const struct config *config, const struct configuration *members,
                                  struct buffer *problems)
{
    if (tls_config_is_enabled(config, TLS_PEER_PORT)) return;
    for (uint32_t i = 0; i < members->count; i++) {
        for (uint32_t j = 0; j < members->items[i].peer_urls.count; j++) {
            if (!members->items[i].peer_urls.items[j].https) continue;
            config_problem(config, problems, &config->peer_tls.cert_file,
                           "is required, because members have https:// peer URLs",
                           "give a certificate and peer_key_file, or use http://");
            return;
        }
    }
}

/* If this node uses TLS for clients, assumes that the other members do too, until they announce their URLs. */
static void assume_https_client_urls(const struct config *config, struct configuration *members)
{
    if (!tls_config_is_enabled(config, TLS_CLIENT_PORT)) return;
    for (uint32_t i = 0; i < members->count; i++) {
        struct member_urls *urls = &members->items[i].client_urls;
        for (uint32_t j = 0; j < urls->count; j++) urls->items[j].https = true;
    }
}

/* Applies and validates --witness. The flag makes only a joining node a witness. An initial member must be marked as a
   witness in the cluster configuration file instead. */
static void apply_witness_setting(const struct config *config, const struct configuration *members,
                                  struct configured_member *self, struct buffer *problems)
{
    bool wanted = config->witness;
    if (members->joins) self->witness |= wanted;
    if (members->count == 1 && !members->joins && (wanted || self->witness)) {
        config_problem(config, problems, &config->witness, "requires other members that store the data",
                       "set --join to the HOST:PORT of such a member, and give a join token or the cluster secret");
    } else if (wanted && !self->witness) {
        config_problem(config, problems, &config->witness,
                       "is set, but the cluster configuration doesn't mark this node as a witness",
                       "add \"witness\": true to this node's entry, on all hosts");
    } else if (self->witness && config->server.member.learns) {
        config_problem(config, problems, &config->server.member.learns,
                       "can't be set for a witness, which always votes", "remove the setting");
    }
}

bool join_resolve(struct config *config, struct configuration *out, char *listen_host, struct buffer *problems)
{
    size_t problems_before = problems->size;
    bool listed = config->cluster_config_path != NULL;
    bool joins = config->join != NULL;
    const struct configured_member *self = NULL;
    *out = (struct configuration){0};
    listen_host[0] = '\0';
    const char *listen = config->listen_host;
    if (listen != NULL && strlen(listen) > ADDRESS_BYTES_MAX) {
        config_problem(config, problems, &config->listen_host, "is too long", "give an address or name of this host");
        return false;
    }
    if (listed && joins) {
        config_problem(config, problems, &config->join, "can't be used with cluster_config_path",
                       "use cluster_config_path for the initial members, and join for nodes that are added or replaced "
                       "later; remove the other setting");
        return false;
    }
    bool good = !listed || read_initial_members(config, out, problems);
    if ((good || out->count > 0) && config_is_valid(config, &config->node_id)) {
        if (joins) good = list_join_contacts(config, out, problems);
        if (!listed && !joins) list_single_member(config, out);
        if (!good && joins) return false;
        self = configuration_find_name(out, config->node_id);
        if (self == NULL && good) self = add_scaled_up_pod(config, out);
        if (self == NULL) report_unlisted_node(config, out, problems);
    }
    /* A node with a join token joins an existing cluster. The listed members are then only addresses to contact, not
       the initial members of a new cluster. */
    if (listed && config->join_token != NULL) out->joins = true;
    if (good && self != NULL) {
        adopt_listed_port(config, &config->rpc_port, self->peer_urls.items[0].port);
        adopt_listed_port(config, &config->api_port, self->client_urls.items[0].port);
        warn_about_extra_ports(config, &config->rpc_port, &self->peer_urls);
        warn_about_extra_ports(config, &config->api_port, &self->client_urls);
        choose_listen_host(config, self, listen_host);
        assume_https_client_urls(config, out);
        apply_witness_setting(config, out, &out->items[self - out->items], problems);
    }
    check_https_peer_urls(config, out, problems);
    join_parse_metrics_urls(config, &(struct member_urls){0}, problems);
    check_ports_differ(config, problems);
    if (out->count > 0 && out->count % 2 == 0 && !out->joins) {
        config_add_problem(&config->warnings,
                           "cluster_config_path: %u members tolerate no more failures than %u; use an odd number",
                           out->count, out->count - 1);
    }
    return problems->size == problems_before;
}

/* ---- the cluster file of join mode `static` ---- */

/* The file that is being parsed, and the list of its problems. */
struct cluster_file_parser {
    const char *name;
    struct configuration *cluster;
    struct buffer *problems;
};

static void add_cluster_file_problem(struct cluster_file_parser *parser, const char *what, const char *remedy)
{
    buffer_append_format(parser->problems, "cluster_config_path: %s (in %s); %s\n", what, parser->name, remedy);
}

static void add_member_problem(struct cluster_file_parser *parser, size_t number, const char *what, const char *value,
                               const char *remedy)
{
    buffer_append_format(parser->problems, "cluster_config_path: member %zu: %s (\"%.100s\", in %s); %s\n", number,
                         what, value, parser->name, remedy);
}

/* Reports a `value` of the wrong type, or a missing one if it is NULL. */
static void add_member_type_problem(struct cluster_file_parser *parser, size_t number, const char *what,
                                    const json_t *value, const char *remedy)
{
    struct buffer shown = {0};
    if (value != NULL) json_append_value(&shown, value, " ");
    if (value == NULL) buffer_append_string(&shown, "not set");
    buffer_append_format(parser->problems, "cluster_config_path: member %zu: %s (%.*s, in %s); %s\n", number, what,
                         (int)(shown.size < 100 ? shown.size : 100), (const char *)shown.data, parser->name, remedy);
    buffer_free(&shown);
}

static const char *parse_member_string(struct cluster_file_parser *parser, size_t number, const char *field,
                                       const json_t *value)
{
    if (json_text(value) != NULL) return json_text(value);
    char what[64];
    snprintf(what, sizeof what, value == NULL ? "%s is missing" : "%s isn't a string", field);
    add_member_type_problem(parser, number, what, value, "write it as a quoted string");
    return NULL;
}

static void parse_member_url(struct cluster_file_parser *parser, size_t number, const char *field, const json_t *value,
                             struct member_urls *out)
{
    char what[64];
    struct member_url url = {0};
    const char *text = parse_member_string(parser, number, field, value);
    if (text == NULL) return;
    if (!member_url_parse(bytes_of_string(text), &url)) {
        snprintf(what, sizeof what, "%s isn't a valid address", field);
        add_member_problem(parser, number, what, text, "write it as host:port or http://host:port");
    } else {
        out->items[out->count++] = url;
    }
}

/* Parses one address, or a list of them. */
static void parse_member_urls(struct cluster_file_parser *parser, size_t number, const json_t *row, const char *field,
                              struct member_urls *out)
{
    const json_t *value = json_object_get(row, field);
    size_t count = json_array_size(value);
    if (!json_is_array(value)) {
        parse_member_url(parser, number, field, value, out);
    } else if (count == 0 || count > MEMBER_URLS_MAX) {
        char what[64];
        snprintf(what, sizeof what, "%s has %zu addresses", field, count);
        add_member_type_problem(parser, number, what, value, "give one to four");
    } else {
        for (size_t i = 0; i < count; i++) parse_member_url(parser, number, field, json_array_get(value, i), out);
    }
}

static void parse_cluster_member(struct cluster_file_parser *parser, size_t number, json_t *row,
                                 struct configured_member *member)
{
    if (!json_is_object(row)) {
        add_member_type_problem(parser, number, "isn't an object", row,
                                "write {\"node_id\": …, \"rpc_url\": …, \"api_url\": …}");
        return;
    }
    const char *node_id = parse_member_string(parser, number, "node_id", json_object_get(row, "node_id"));
    if (node_id != NULL && node_id_is_valid(bytes_of_string(node_id))) {
        configured_member_set_name(member, node_id);
    } else if (node_id != NULL) {
        add_member_problem(parser, number, "node_id is not a valid node name", node_id,
                           "use at most 255 letters, digits, '-', '_' and '.', beginning with a letter or digit");
    }
    parse_member_urls(parser, number, row, "rpc_url", &member->peer_urls);
    parse_member_urls(parser, number, row, "api_url", &member->client_urls);
    const json_t *witness = json_object_get(row, "witness");
    member->witness = json_get_flag(row, "witness");
    if (witness != NULL && !json_is_boolean(witness)) {
        add_member_type_problem(parser, number, "witness is neither true nor false", witness,
                                "write it without quotes");
    }

    const char *field;
    const json_t *value;
    json_object_foreach (row, field, value) {
        bool known = strcmp(field, "node_id") == 0 || strcmp(field, "rpc_url") == 0 || strcmp(field, "api_url") == 0 ||
                     strcmp(field, "witness") == 0;
        if (!known) add_member_problem(parser, number, "unknown field", field, "remove it");
    }
}

/* Reports an address that is in both lists. */
static void check_urls_distinct(struct cluster_file_parser *parser, size_t number, const char *what,
                                const struct member_urls *a, const struct member_urls *b, const char *remedy)
{
    const struct member_url *shared = member_urls_find_common(a, b);
    if (shared == NULL) return;
    char address[ADDRESS_TEXT_BYTES];
    address_format(address, sizeof address, shared->host, shared->port);
    add_member_problem(parser, number, what, address, remedy);
}

static void check_members_distinct(struct cluster_file_parser *parser, size_t i, size_t j)
{
    const struct configured_member *a = &parser->cluster->items[i];
    const struct configured_member *b = &parser->cluster->items[j];
    char what[96];
    if (a->witness && b->witness) {
        snprintf(what, sizeof what, "is a witness, and so is member %zu", i + 1);
        add_member_problem(parser, j + 1, what, b->node_id, "a cluster can have at most one witness");
    }
    if (a->node_id[0] != '\0' && strcmp(a->node_id, b->node_id) == 0) {
        snprintf(what, sizeof what, "node_id is also used by member %zu", i + 1);
        add_member_problem(parser, j + 1, what, b->node_id, "give each member a unique node_id");
    } else if (a->node_id[0] != '\0' && b->node_id[0] != '\0' && a->id == b->id) {
        snprintf(what, sizeof what, "node_id has the same hash as that of member %zu", i + 1);
        add_member_problem(parser, j + 1, what, b->node_id, "rename one of them");
    }
    snprintf(what, sizeof what, "rpc_url is also used by member %zu", i + 1);
    check_urls_distinct(parser, j + 1, what, &a->peer_urls, &b->peer_urls, "give each member its own address");
    snprintf(what, sizeof what, "api_url is also used by member %zu", i + 1);
    check_urls_distinct(parser, j + 1, what, &a->client_urls, &b->client_urls, "give each member its own address");
    snprintf(what, sizeof what, "api_url is the rpc_url of member %zu", i + 1);
    check_urls_distinct(parser, j + 1, what, &a->peer_urls, &b->client_urls, "use different addresses");
    snprintf(what, sizeof what, "rpc_url is the api_url of member %zu", i + 1);
    check_urls_distinct(parser, j + 1, what, &a->client_urls, &b->peer_urls, "use different addresses");
}

static void parse_cluster_members(struct cluster_file_parser *parser, const json_t *root)
{
    size_t count = json_array_size(root);
    if (!json_is_array(root)) {
        add_cluster_file_problem(parser, "isn't a JSON array",
                                 "write [{\"node_id\": …, \"rpc_url\": …, \"api_url\": …}, …]");
        return;
    }
    if (count == 0) {
        add_cluster_file_problem(parser, "lists no members",
                                 "write one {\"node_id\": …, \"rpc_url\": …, \"api_url\": …} per member");
        return;
    }
    if (count > VOTERS_MAX) {
        char what[64];
        snprintf(what, sizeof what, "lists %zu members, but the maximum is %d", count, VOTERS_MAX);
        add_cluster_file_problem(parser, what, "three or five members are typical");
        return;
    }
    parser->cluster->count = (uint32_t)count;
    for (size_t i = 0; i < count; i++) {
        struct configured_member *member = &parser->cluster->items[i];
        parse_cluster_member(parser, i + 1, json_array_get(root, i), member);
        check_urls_distinct(parser, i + 1, "api_url is the same as its rpc_url", &member->peer_urls,
                            &member->client_urls, "use different addresses");
        for (size_t j = 0; j < i; j++) check_members_distinct(parser, j, i);
    }
}

bool join_static_parse(struct bytes text, const char *name, struct configuration *out, struct buffer *problems)
{
    struct cluster_file_parser parser = {.name = name, .cluster = out, .problems = problems};
    size_t problems_before = problems->size;
    struct arena arena = {0};
    *out = (struct configuration){0};
    const json_t *root = settings_file_parse(SETTINGS_FILE_CLUSTER, name, text, &arena, problems);
    if (root != NULL) parse_cluster_members(&parser, root);
    arena_free(&arena);
    return problems->size == problems_before;
}

bool join_static_read(const char *path, struct configuration *out, struct buffer *problems)
{
    struct buffer text = {0};
    bool good = settings_file_read(SETTINGS_FILE_CLUSTER, path, &text, problems) &&
                join_static_parse(buffer_bytes(&text), path, out, problems);
    buffer_free(&text);
    return good;
}
