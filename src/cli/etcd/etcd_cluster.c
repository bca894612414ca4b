#include "cli/etcd/etcd_cluster.h"

#include <netinet/in.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/types.h"
#include "node/tls_config.h"
#include "os/dns_srv.h"
#include "replog/files/disk_tools.h"

_Static_assert(MEMBER_SOCKET_BYTES_MAX + sizeof "./" == sizeof((struct sockaddr_un){0}).sun_path, "all paths fit");
_Static_assert(VOTERS_MAX == 7 && MEMBER_URLS_MAX == 4, "the texts below say so");

bool etcd_has_https(const struct member_urls *urls)
{
    for (uint32_t i = 0; i < urls->count; i++) {
        if (urls->items[i].https) return true;
    }
    return false;
}

char *etcd_data_directory(const struct etcd_given *given)
{
    struct buffer path = {0};
    buffer_append_string(&path, etcd_value_or(given, FLAG_DATA_DIR, etcd_value_or(given, FLAG_NAME, "default")));
    if (given->values[FLAG_DATA_DIR] == NULL) buffer_append_string(&path, ".etcd");
    buffer_append_byte(&path, '\0');
    return (char *)path.data;
}

/* ---- URLs ---- */

/* Returns a port that nothing listens on, or 0 if there is none. */
static uint16_t find_port(void)
{
    struct sockaddr_in any = {.sin_family = AF_INET};
    socklen_t size = sizeof any;
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    bool found =
        fd >= 0 && bind(fd, (struct sockaddr *)&any, size) == 0 && getsockname(fd, (struct sockaddr *)&any, &size) == 0;
    if (fd >= 0) close(fd);
    return found ? ntohs(any.sin_port) : 0;
}

/* Like member_url_parse, but replaces port 0 by a free port, which is the same for all flags with the same purpose. */
static bool parse_url(enum etcd_flag_number flag, struct bytes text, struct member_url *out)
{
    static uint16_t of_clients, of_peers, of_checks;
    bool any = text.size > 2 && memcmp(text.data + text.size - 2, ":0", 2) == 0;
    if (!any) return member_url_parse(text, out);
    uint16_t *port = flag == FLAG_LISTEN_CLIENT || flag == FLAG_LISTEN_CLIENT_HTTP || flag == FLAG_ADVERTISE_CLIENT
                         ? &of_clients
                     : flag == FLAG_LISTEN_METRICS ? &of_checks
                                                   : &of_peers;
    if (*port == 0) *port = find_port();
    struct buffer with_port = {0};
    buffer_append_format(&with_port, "%.*s%u", (int)text.size - 1, (const char *)text.data, *port);
    bool good = member_url_parse(buffer_bytes(&with_port), out);
    buffer_free(&with_port);
    return good;
}

static void add_flag_url(struct etcd_given *given, enum etcd_flag_number flag, struct bytes text,
                         struct member_urls *out)
{
    struct member_url url;
    bool socket = member_socket_parse(text, &url);
    if (socket && flag == FLAG_ADVERTISE_CLIENT) {
        etcd_warn_of_no_effect(given, flag, "other machines can't connect to a Unix socket");
    } else if (!socket && !parse_url(flag, text, &url)) {
        etcd_append_origin(given, flag, &given->problems);
        buffer_append_format(&given->problems,
                             ": isn't a valid URL (\"%.*s\"); write http://HOST:PORT, without a path, or unix://PATH\n",
                             (int)text.size, (const char *)text.data);
    } else if (out->count == MEMBER_URLS_MAX) {
        etcd_add_problem(given, flag, "has too many URLs", "give up to four");
    } else {
        out->items[out->count++] = url;
    }
}

static void add_flag_urls(struct etcd_given *given, enum etcd_flag_number flag, const char *otherwise,
                          struct member_urls *out)
{
    const char *text = etcd_value_or(given, flag, otherwise);
    struct bytes part;
    while (etcd_next_part(&text, &part)) add_flag_url(given, flag, part, out);
}

/* ---- members ---- */

/* Returns the member with this name, after adding it if it is new. Returns NULL if there are too many members. */
static struct configured_member *find_or_add_initial_member(struct etcd_given *given, enum etcd_flag_number flag,
                                                            struct bytes name, struct configuration *out)
{
    char node_id[NODE_ID_BYTES_MAX + 1] = "";
    memcpy(node_id, name.data, name.size);
    const struct configured_member *known = configuration_find_name(out, node_id);
    if (known != NULL) return &out->items[known - out->items];
    if (out->count == VOTERS_MAX) {
        etcd_add_problem(given, flag, "names more than seven members", "three or five are usual");
        return NULL;
    }
    struct configured_member *member = &out->items[out->count++];
    configured_member_set_name(member, node_id);
    return member;
}

/* Reads "NAME=URL,NAME=URL". A member with several URLs comes several times. */
static void parse_initial_cluster(struct etcd_given *given, struct configuration *out)
{
    const char *text = given->values[FLAG_INITIAL_CLUSTER];
    struct bytes part;
    while (etcd_next_part(&text, &part)) {
        const uint8_t *equals = memchr(part.data, '=', part.size);
        struct bytes name = bytes_of(part.data, equals == NULL ? 0 : (size_t)(equals - part.data));
        if (equals == NULL || !node_id_is_valid(name)) {
            etcd_add_problem(given, FLAG_INITIAL_CLUSTER, "isn't a list of NAME=URL",
                             "a name has letters, digits, '-', '_' and '.'");
            return;
        }
        struct configured_member *member = find_or_add_initial_member(given, FLAG_INITIAL_CLUSTER, name, out);
        if (member == NULL) return;
        add_flag_url(given, FLAG_INITIAL_CLUSTER, bytes_of(equals + 1, part.size - name.size - 1), &member->peer_urls);
    }
}

/* Finds the members that the SRV records of _etcd-server._tcp or _etcd-server-ssl._tcp name. In etcd, only a member
   itself knows its name at that time. Here all members know all names, which are the first parts of the targets. */
static void read_srv_records(struct etcd_given *given, bool https, struct configuration *out, struct buffer *why)
{
    struct os_srv found[MEMBERS_MAX];
    char text[ERROR_TEXT_BYTES], name[512];
    const char *suffix = etcd_value_or(given, FLAG_SRV_NAME, "");
    snprintf(name, sizeof name, "_etcd-server%s%s%s._tcp.%s", https ? "-ssl" : "", suffix[0] != '\0' ? "-" : "", suffix,
             given->values[FLAG_SRV]);
    size_t count = os_srv_lookup(name, found, ARRAY_COUNT(found), text);
    if (count == 0) buffer_append_format(why, "%s%s", why->size > 0 ? "; " : "", text);
    for (size_t i = 0; i < count && i < ARRAY_COUNT(found); i++) {
        struct bytes first = bytes_of(found[i].host, strcspn(found[i].host, "."));
        struct configured_member *member =
            node_id_is_valid(first) ? find_or_add_initial_member(given, FLAG_SRV, first, out) : NULL;
        if (member == NULL || member->peer_urls.count == MEMBER_URLS_MAX) continue;
        struct member_urls url = member_urls_of(found[i].host, found[i].port);
        url.items[0].https = https;
        member->peer_urls.items[member->peer_urls.count++] = url.items[0];
    }
}

static void discover_members(struct etcd_given *given, struct configuration *out)
{
    struct buffer why = {0};
    read_srv_records(given, true, out, &why);
    read_srv_records(given, false, out, &why);
    buffer_append_byte(&why, '\0');
    if (out->count == 0) {
        etcd_add_problem(
            given, FLAG_SRV, (const char *)why.data,
            "make SRV records of _etcd-server._tcp or _etcd-server-ssl._tcp there, or give --initial-cluster");
    }
    buffer_free(&why);
}

bool etcd_cluster_is_known(const struct etcd_given *given)
{
    char *directory = etcd_data_directory(given), *data = config_data_directory(directory),
         *state = path_join(data, "state");
    bool there = access(state, F_OK) == 0;
    mem_free(state);
    mem_free(data);
    mem_free(directory);
    return there;
}

static void check_members(struct etcd_given *given, const struct configuration *members)
{
    for (uint32_t i = 0; i < members->count; i++) {
        for (uint32_t j = 0; j < i; j++) {
            if (member_urls_find_common(&members->items[i].peer_urls, &members->items[j].peer_urls) == NULL) continue;
            etcd_add_problem(given, FLAG_INITIAL_CLUSTER, "has one URL for two members", "give each its own");
            return;
        }
    }
}

/* Checks that --initial-cluster has each URL that this node advertises. */
static void check_advertised(struct etcd_given *given, const struct configured_member *self)
{
    struct member_urls advertised = {0};
    add_flag_urls(given, FLAG_ADVERTISE_PEER, "", &advertised);
    for (uint32_t i = 0; i < advertised.count; i++) {
        struct member_urls one = {.count = 1, .items = {advertised.items[i]}};
        if (member_urls_find_common(&self->peer_urls, &one) != NULL) continue;
        etcd_add_problem(given, FLAG_ADVERTISE_PEER, "differs from this node's URLs in --initial-cluster",
                         "make them the same");
        return;
    }
}

/* Returns true if the cluster exists already. The other members are then asked to add this node, if no operator has
   done so. */
static bool parse_initial_state(struct etcd_given *given)
{
    const char *state = etcd_value_or(given, FLAG_INITIAL_STATE, "new");
    bool existing = strcmp(state, "existing") == 0;
    if (!existing && strcmp(state, "new") != 0)
        etcd_add_problem(given, FLAG_INITIAL_STATE, "is neither new nor existing", "give one of them");
    return existing;
}

static struct member_urls without_sockets(const struct member_urls *urls)
{
    struct member_urls rest = {0};
    for (uint32_t i = 0; i < urls->count; i++) {
        if (urls->items[i].port != 0) rest.items[rest.count++] = urls->items[i];
    }
    return rest;
}

/* Returns the flag that names the members. */
static enum etcd_flag_number members_flag(const struct etcd_given *given)
{
    return given->values[FLAG_INITIAL_CLUSTER] != NULL ? FLAG_INITIAL_CLUSTER
           : given->values[FLAG_SRV] != NULL           ? FLAG_SRV
                                                       : FLAG_ADVERTISE_PEER;
}

static void assume_single_member(struct etcd_given *given, const char *name, struct configuration *out)
{
    *out = (struct configuration){.count = 1, .assumed = true};
    configured_member_set_name(&out->items[0], name);
    add_flag_urls(given, FLAG_ADVERTISE_PEER, "http://localhost:2380", &out->items[0].peer_urls);
}

void etcd_cluster_read(struct etcd_given *given, struct configuration *members, struct join_listen *listen)
{
    const char *name = etcd_value_or(given, FLAG_NAME, "default");
    bool name_is_valid = node_id_is_valid(bytes_of_string(name)), known = etcd_cluster_is_known(given);
    add_flag_urls(given, FLAG_LISTEN_PEER, "http://localhost:2380", &listen->peers);
    add_flag_urls(given, FLAG_LISTEN_CLIENT, "http://localhost:2379", &listen->clients);
    add_flag_urls(given, FLAG_LISTEN_CLIENT_HTTP, "", &listen->clients);
    add_flag_urls(given, FLAG_LISTEN_METRICS, "", &listen->metrics);
    if (given->values[FLAG_INITIAL_CLUSTER] != NULL) {
        parse_initial_cluster(given, members);
        check_members(given, members);
        if (given->values[FLAG_SRV] != NULL)
            etcd_add_problem(given, FLAG_SRV, "can't be used with --initial-cluster", "give only one of them");
        /* As in etcd, the flag has no effect on a node that has data. The node may have a new name. */
        if (known && name_is_valid && configuration_find_name(members, name) == NULL)
            assume_single_member(given, name, members);
    } else if (given->values[FLAG_SRV] != NULL && !known) {
        discover_members(given, members);
    } else if (name_is_valid) {
        assume_single_member(given, name, members);
    }
    members->assumed |= known; /* the flags of a new cluster don't change the peer URLs, either */
    members->joins = parse_initial_state(given) && members->count > 1;
    const struct configured_member *found = configuration_find_name(members, name);
    if (found != NULL) {
        struct configured_member *self = &members->items[found - members->items];
        if (given->values[FLAG_INITIAL_CLUSTER] != NULL) check_advertised(given, self);
        if (given->values[FLAG_ADVERTISE_CLIENT] == NULL) self->client_urls = without_sockets(&listen->clients);
        add_flag_urls(given, FLAG_ADVERTISE_CLIENT, "", &self->client_urls);
    } else if (members->count > 0) {
        etcd_append_origin(given, FLAG_NAME, &given->problems);
        buffer_append_format(&given->problems, ": \"%.200s\" is not in --%s; add it there\n", name,
                             etcd_flags[members_flag(given)].name);
    }
}

/* A node without data joins the others that --initial-cluster names. Without these it would found its own cluster. */
static void check_initial_state(struct etcd_given *given, const struct config *config,
                                const struct configuration *members)
{
    bool existing = strcmp(etcd_value_or(given, FLAG_INITIAL_STATE, "new"), "existing") == 0;
    bool has_data = access(config->raft_state_file, F_OK) == 0 || access(config->log_metadata_file, F_OK) == 0;
    if (!existing || members->joins || has_data) return;
    etcd_add_problem(given, FLAG_INITIAL_STATE, "needs a node that has data",
                     "or name the members in --initial-cluster");
}

/* An address with https needs a certificate, and this node's own settings decide how it connects to all others. */
static void check_https_flags(struct etcd_given *given, const struct config *config,
                              const struct configuration *members, const struct join_listen *listen)
{
    bool clients = tls_config_is_enabled(config, TLS_CLIENT_PORT), peers = tls_config_is_enabled(config, TLS_PEER_PORT);
    if (etcd_has_https(&listen->clients) && !clients) {
        etcd_add_problem(given, FLAG_LISTEN_CLIENT, "asks for encryption",
                         "give --cert-file and --key-file, or --auto-tls");
    }
    if (etcd_has_https(&listen->metrics) && !clients) {
        etcd_add_problem(given, FLAG_LISTEN_METRICS, "asks for encryption",
                         "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url");
    }
    if (etcd_has_https(&listen->peers) && !peers) {
        etcd_add_problem(given, FLAG_LISTEN_PEER, "asks for a certificate",
                         "give --peer-cert-file and --peer-key-file, or --peer-auto-tls");
    }
    for (uint32_t i = 0; i < members->count && !etcd_has_https(&listen->peers); i++) {
        if (!etcd_has_https(&members->items[i].peer_urls)) continue;
        etcd_add_problem(given, members_flag(given), "asks for a certificate",
                         "give --listen-peer-urls an https:// address, too");
        return;
    }
}

void etcd_cluster_check(struct etcd_given *given, const struct config *config, const struct configuration *members,
                        const struct join_listen *listen)
{
    check_initial_state(given, config, members);
    check_https_flags(given, config, members, listen);
}
