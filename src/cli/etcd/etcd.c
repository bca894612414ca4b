/*
 * etcd.c - `coracle etcd`, or the binary invoked as `etcd`: runs one node with etcd's flags. Also implements `etcdutl
 * snapshot restore`, which takes the same flags.
 *
 * The table in etcd_flags.c defines how each flag is handled. A flag with an equivalent in `coracle serve` is forwarded
 * to it. The flags for members and listen addresses are interpreted here.
 */
#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "backup/etcd_import/etcd_data.h"
#include "backup/restore/restore.h"
#include "base/bytes.h"
#include "base/mem.h"
#include "base/options.h"
#include "base/release.h"
#include "base/types.h"
#include "cli/cli.h"
#include "cli/commands.h"
#include "cli/etcd/etcd_config_file.h"
#include "cli/etcd/etcd_flags.h"
#include "cli/progress.h"
#include "node/config.h"
#include "node/data_dir.h"
#include "node/join.h"
#include "node/tls_config.h"
#include "os/net/dns_srv.h"
#include "replog/files/disk_tools.h"

/* ==== flag values ==== */

/*
 * A flag's value comes from the command line, an ETCD_ variable or --config-file. Errors name that origin.
 */

struct etcd_given {
    const char *values[ETCD_FLAG_COUNT]; /* NULL if nothing was given */
    char *bare[ETCD_FLAG_COUNT];         /* owned copies of the values, without surrounding quotes */
    struct etcd_file_value file[ETCD_FLAG_COUNT];
    struct buffer problems, warnings; /* one message per line */
    bool only_checks;                 /* --explain-flags: neither start nor change anything */
};

#define CONFIG_FILE_BYTES_MAX (1024u * 1024)

/* Appends the origin of the flag's value: "--name", or a location in the config file. */
static void etcd_append_origin(const struct etcd_given *given, unsigned flag, struct buffer *out)
{
    const char *from = given->file[flag].from;
    buffer_append_format(out, "%s%s", from != NULL ? "" : "--", from != NULL ? from : etcd_flags[flag].name);
}

/* Adds the problem "--name: what ("value"); remedy". */
static void etcd_add_problem(struct etcd_given *given, unsigned flag, const char *what, const char *remedy)
{
    etcd_append_origin(given, flag, &given->problems);
    buffer_append_format(&given->problems, ": %s (\"%.200s\"); %s\n", what, given->values[flag], remedy);
}

static void etcd_warn_of_no_effect(struct etcd_given *given, unsigned flag, const char *why)
{
    etcd_append_origin(given, flag, &given->warnings);
    buffer_append_format(&given->warnings, " has no effect: %s\n", why);
}

static const char *etcd_value_or(const struct etcd_given *given, enum etcd_flag_number flag, const char *otherwise)
{
    return given->values[flag] != NULL ? given->values[flag] : otherwise;
}

/* Stores the next comma-separated item of *text in `part`, trimmed of spaces, and advances *text. Returns false at the
   end. */
static bool etcd_next_part(const char **text, struct bytes *part)
{
    if (**text == '\0') return false;
    const char *end = strchrnul(*text, ',');
    *part = bytes_trim(bytes_of(*text, (size_t)(end - *text)), " ");
    *text = *end == ',' ? end + 1 : end;
    return true;
}

/* Returns the value of a flag's environment variable, such as ETCD_DATA_DIR for data-dir, or NULL if it is unset. */
static const char *value_of_variable(const char *flag)
{
    char name[64];
    return flag != NULL ? getenv(options_variable_name("ETCD_", flag, name)) : NULL;
}

/* Warns of each ETCD_ environment variable that matches no flag, so that a misspelled name doesn't go unnoticed. */
static void warn_of_unknown_variables(struct etcd_given *given)
{
    for (char **variable = environ; *variable != NULL; variable++) {
        if (strncmp(*variable, "ETCD_", 5) != 0) continue;
        size_t size = strcspn(*variable, "=");
        struct buffer flag = {0};
        for (size_t i = 5; i < size; i++) {
            buffer_append_byte(&flag, (*variable)[i] == '_' ? '-' : (uint8_t)tolower((*variable)[i]));
        }
        if (etcd_flag_find(buffer_bytes(&flag)) == ETCD_FLAG_COUNT)
            buffer_append_format(&given->warnings, "%.*s has no effect: it matches no flag\n", (int)size, *variable);
        buffer_free(&flag);
    }
}

/* As in etcd, the config file overrides all flags and variables: a setting that it omits gets its default. */
static void read_config_file(struct etcd_given *given)
{
    struct buffer text = {0};
    const char *path = given->values[FLAG_CONFIG_FILE];
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) {
        if (given->values[i] == NULL || i == FLAG_CONFIG_FILE) continue;
        etcd_warn_of_no_effect(given, i, "--config-file overrides all flags and variables");
        given->values[i] = NULL;
    }
    if (!cli_read_file(path, CONFIG_FILE_BYTES_MAX, &text)) {
        etcd_add_problem(given, FLAG_CONFIG_FILE, "can't be read", "specify the path of a YAML file of at most 1 MiB");
    } else {
        etcd_config_file_parse(buffer_bytes(&text), path, given->file, &given->problems, &given->warnings);
    }
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) {
        if (given->file[i].text != NULL && given->file[i].text[0] != '\0') given->values[i] = given->file[i].text;
    }
    buffer_free(&text);
}

/* Normalizes the value of each boolean flag to "true" or "false". */
static void read_switches(struct etcd_given *given)
{
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) {
        if (!etcd_flags[i].is_switch || given->values[i] == NULL) continue;
        const char *value = etcd_switch(given->values[i]);
        if (value == NULL && etcd_flags[i].effect == REJECTED) continue; /* such as --proxy=readonly */
        if (value == NULL) etcd_add_problem(given, i, "is neither true nor false", "use one of these values");
        given->values[i] = value;
    }
}

/* Reads the ETCD_ variables. Flags are parsed afterwards, and override them. */
static void etcd_given_begin(struct etcd_given *given)
{
    *given = (struct etcd_given){0};
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) {
        given->values[i] = value_of_variable(etcd_flags[i].name);
        if (given->values[i] == NULL) given->values[i] = value_of_variable(etcd_flags[i].older);
    }
}

/* Reads --config-file, if given, which then replaces all other values, as in etcd. Normalizes booleans to "true" and
   "false". */
static void etcd_given_complete(struct etcd_given *given)
{
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) {
        if (given->values[i] != NULL && !etcd_flags[i].is_secret)
            given->values[i] = given->bare[i] = settings_unquote(given->values[i]);
        /* An empty value means unset, as is common in Compose files. */
        if (given->values[i] != NULL && given->values[i][0] == '\0') given->values[i] = NULL;
    }
    if (given->values[FLAG_CONFIG_FILE] != NULL) {
        read_config_file(given);
    } else {
        warn_of_unknown_variables(given);
    }
    read_switches(given);
}

static void etcd_given_free(struct etcd_given *given)
{
    buffer_free(&given->problems);
    buffer_free(&given->warnings);
    etcd_config_file_free(given->file);
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) mem_free(given->bare[i]);
}

/* ==== members and addresses ==== */

/*
 * Derives the initial members and the listen addresses from etcd's flags.
 *
 * Port 0 means a free port, chosen at startup: one for clients, one for peers and one for metrics. All flags with port
 * 0 for the same purpose get the same port, so that the advertised address matches the listener.
 */

_Static_assert(MEMBER_SOCKET_BYTES_MAX + sizeof "./" == sizeof((struct sockaddr_un){0}).sun_path, "all paths fit");
_Static_assert(VOTERS_MAX == 7 && MEMBER_URLS_MAX == 4, "the messages below state these limits");

static bool etcd_has_https(const struct member_urls *urls)
{
    for (uint32_t i = 0; i < urls->count; i++) {
        if (urls->items[i].https) return true;
    }
    return false;
}

/* Returns the value of --data-dir, or its default; owned by the caller. */
static char *etcd_data_directory(const struct etcd_given *given)
{
    if (given->values[FLAG_DATA_DIR] != NULL) return mem_copy_string(given->values[FLAG_DATA_DIR]);
    return mem_format("%s.etcd", etcd_value_or(given, FLAG_NAME, "default"));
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

/* Like member_url_parse, but replaces port 0 with a free port. All client URLs get the same free port. So do all peer
   URLs, and all metrics URLs. */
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
        etcd_warn_of_no_effect(given, flag, "other hosts can't connect to a Unix socket");
    } else if (!socket && !parse_url(flag, text, &url)) {
        etcd_append_origin(given, flag, &given->problems);
        buffer_append_format(&given->problems,
                             ": isn't a valid URL (\"%.*s\"); write http://HOST:PORT, without a path, or unix://PATH\n",
                             (int)text.size, (const char *)text.data);
    } else if (out->count == MEMBER_URLS_MAX) {
        etcd_add_problem(given, flag, "has too many URLs", "use at most four");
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

/* Parses --initial-cluster, which has the form "NAME=URL,NAME=URL". A member with several URLs appears once per URL. */
static void parse_initial_cluster(struct etcd_given *given, struct configuration *out)
{
    const char *text = given->values[FLAG_INITIAL_CLUSTER];
    struct bytes part;
    while (etcd_next_part(&text, &part)) {
        const uint8_t *equals = memchr(part.data, '=', part.size);
        struct bytes name = bytes_of(part.data, equals == NULL ? 0 : (size_t)(equals - part.data));
        if (!node_id_is_valid(name)) {
            etcd_add_problem(given, FLAG_INITIAL_CLUSTER,
                             equals == NULL ? "isn't a list of NAME=URL" : "has an invalid member name",
                             "a name has 1 to 255 ASCII letters, digits, '-', '_' and '.', and begins with a letter or "
                             "digit");
            return;
        }
        struct configured_member *member = find_or_add_initial_member(given, FLAG_INITIAL_CLUSTER, name, out);
        if (member == NULL) return;
        add_flag_url(given, FLAG_INITIAL_CLUSTER, bytes_of(equals + 1, part.size - name.size - 1), &member->peer_urls);
    }
}

/* Adds the members from the SRV records of _etcd-server._tcp or _etcd-server-ssl._tcp. The records contain no member
   names. etcd doesn't need them, but Coracle does, so it uses the first DNS label of each target host as the name. */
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
    if (out->count == 0) {
        etcd_add_problem(given, FLAG_SRV, buffer_string(&why),
                         "create SRV records for _etcd-server._tcp or _etcd-server-ssl._tcp in that domain, or use "
                         "--initial-cluster");
    }
    buffer_free(&why);
}

/* Returns true if the node has entered a cluster. It then reads the member list from its Raft state file instead of
   the flags. A check of the flags also counts etcd's data, which a move is about to convert. */
static bool ignores_bootstrap_flags(const struct etcd_given *given)
{
    char *directory = etcd_data_directory(given);
    bool there = start_files_list_members(data_dir_default_files(directory)) ||
                 (given->only_checks && etcd_data_is_directory(directory));
    mem_free(directory);
    return there;
}

static void check_members(struct etcd_given *given, const struct configuration *members)
{
    for (uint32_t i = 0; i < members->count; i++) {
        for (uint32_t j = 0; j < i; j++) {
            if (member_urls_find_common(&members->items[i].peer_urls, &members->items[j].peer_urls) == NULL) continue;
            etcd_add_problem(given, FLAG_INITIAL_CLUSTER, "has the same URL for two members",
                             "give each member its own URL");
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

/* Returns true for --initial-cluster-state=existing. The node then requests to be added to the running cluster, unless
   an operator has already added it. */
static bool parse_initial_state(struct etcd_given *given)
{
    const char *state = etcd_value_or(given, FLAG_INITIAL_STATE, "new");
    bool existing = strcmp(state, "existing") == 0;
    if (!existing && strcmp(state, "new") != 0)
        etcd_add_problem(given, FLAG_INITIAL_STATE, "is neither new nor existing", "use one of these values");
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

static void etcd_cluster_read(struct etcd_given *given, struct configuration *members, struct join_listen *listen)
{
    const char *name = etcd_value_or(given, FLAG_NAME, "default");
    bool name_is_valid = node_id_is_valid(bytes_of_string(name)), known = ignores_bootstrap_flags(given);
    add_flag_urls(given, FLAG_LISTEN_PEER, "http://localhost:2380", &listen->peers);
    add_flag_urls(given, FLAG_LISTEN_CLIENT, "http://localhost:2379", &listen->clients);
    add_flag_urls(given, FLAG_LISTEN_CLIENT_HTTP, "", &listen->clients);
    add_flag_urls(given, FLAG_LISTEN_METRICS, "", &listen->metrics);
    if (given->values[FLAG_INITIAL_CLUSTER] != NULL) {
        parse_initial_cluster(given, members);
        check_members(given, members);
        if (given->values[FLAG_SRV] != NULL)
            etcd_add_problem(given, FLAG_SRV, "can't be used with --initial-cluster", "use only one of them");
        /* As in etcd, --initial-cluster has no effect on a node that has data. So accept a list that lacks this node's
           name, which might have changed since bootstrap. */
        if (known && name_is_valid && configuration_find_name(members, name) == NULL)
            assume_single_member(given, name, members);
    } else if (given->values[FLAG_SRV] != NULL && !known) {
        discover_members(given, members);
    } else if (name_is_valid) {
        assume_single_member(given, name, members);
    }
    members->assumed |= known; /* for a node that has data, the bootstrap flags don't change its peer URLs */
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

/* Rejects --initial-cluster-state=existing if the node has no data and --initial-cluster names no other member. Such a
   node would bootstrap a new cluster. */
static void check_initial_state(struct etcd_given *given, const struct config *config,
                                const struct configuration *members)
{
    bool existing = strcmp(etcd_value_or(given, FLAG_INITIAL_STATE, "new"), "existing") == 0;
    char text[ERROR_TEXT_BYTES];
    if (!existing || data_dir_decide(config, members, REQUEST_START_OR_CREATE, text) != START_CREATE) return;
    etcd_add_problem(given, FLAG_INITIAL_STATE, "requires existing data",
                     "to join a cluster without data, list the other members in --initial-cluster");
}

/* Checks that each https listener has a certificate. If any member has an https peer URL, also checks that this node
   has an https peer listener. Without one, the node wouldn't use TLS for its outgoing peer connections either, and
   couldn't connect to that member. */
static void check_https_flags(struct etcd_given *given, const struct config *config,
                              const struct configuration *members, const struct join_listen *listen)
{
    bool clients = tls_config_is_enabled(config, TLS_CLIENT_PORT), peers = tls_config_is_enabled(config, TLS_PEER_PORT);
    if (etcd_has_https(&listen->clients) && !clients) {
        etcd_add_problem(given, FLAG_LISTEN_CLIENT, "requires TLS", "set --cert-file and --key-file, or --auto-tls");
    }
    if (etcd_has_https(&listen->metrics) && !clients) {
        etcd_add_problem(given, FLAG_LISTEN_METRICS, "requires TLS",
                         "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url");
    }
    if (etcd_has_https(&listen->peers) && !peers) {
        etcd_add_problem(given, FLAG_LISTEN_PEER, "requires peer TLS",
                         "set --peer-cert-file and --peer-key-file, or --peer-auto-tls");
    }
    for (uint32_t i = 0; i < members->count && !etcd_has_https(&listen->peers); i++) {
        if (!etcd_has_https(&members->items[i].peer_urls)) continue;
        etcd_add_problem(given, members_flag(given), "requires peer TLS",
                         "add an https:// address to --listen-peer-urls");
        return;
    }
}

/* Without a CA file, etcd verifies client certificates against the system's CAs. Anybody can get a certificate from one
   of those, so the flag would only seem to protect the data. */
static void check_client_ca(struct etcd_given *given, const struct config *config, const struct join_listen *listen)
{
    const struct tls_port_config *tls = &config->client_tls;
    bool has_tls_listener = etcd_has_https(&listen->clients) || etcd_has_https(&listen->metrics);
    if (!has_tls_listener || !tls->client_cert_auth || tls->ca_file != NULL) return;
    config_problem(config, &given->problems, &tls->client_cert_auth, "would accept certificates of any public CA",
                   "set --trusted-ca-file to the CA that has signed your clients' certificates");
}

/* ==== running the node ==== */

/* ---- settings ---- */

/* Returns true if the flag has an effect with the addresses that this node listens on. */
static bool flag_condition_holds(const struct etcd_flag *flag, const struct join_listen *listen)
{
    if (flag->condition == CLIENTS_HTTPS) return etcd_has_https(&listen->clients) || etcd_has_https(&listen->metrics);
    return flag->condition != PEERS_HTTPS || etcd_has_https(&listen->peers);
}

struct serve_arguments {
    char *items[ETCD_FLAG_COUNT + 4];
    int count;
};

static void forward_flag(struct serve_arguments *arguments, const char *flag, const char *value)
{
    arguments->items[arguments->count++] = mem_format("--%s=%s", flag, value);
}

/* The forwarded flags whose values are integers or durations, and what becomes of a value outside the range of
   Coracle's setting. */
static const struct numeric_flag {
    const char *flag, *setting;
    enum { LOW_IS_REJECTED, LOW_IS_DEFAULT, LOW_IS_MINIMUM, LOW_IS_MAXIMUM } low; /* for 0 or less */
    enum { HIGH_IS_REJECTED, HIGH_IS_DEFAULT, HIGH_IS_MAXIMUM } high;
} numeric_flags[] = {
    {"heartbeat-interval", NULL, LOW_IS_REJECTED, HIGH_IS_REJECTED},
    {"election-timeout", NULL, LOW_IS_REJECTED, HIGH_IS_REJECTED},
    {"quota-backend-bytes", NULL, LOW_IS_REJECTED, HIGH_IS_REJECTED},
    {"max-txn-ops", "max_txn_ops", LOW_IS_REJECTED, HIGH_IS_MAXIMUM},
    {"max-request-bytes", "max_request_bytes", LOW_IS_REJECTED, HIGH_IS_MAXIMUM},
    {"max-learners", "max_learners", LOW_IS_REJECTED, HIGH_IS_MAXIMUM},
    {"max-concurrent-streams", "max_concurrent_streams", LOW_IS_MAXIMUM, HIGH_IS_MAXIMUM},
    {"auth-token-ttl", "auth_token_ttl_in_seconds", LOW_IS_DEFAULT, HIGH_IS_MAXIMUM},
    {"bcrypt-cost", "bcrypt_cost", LOW_IS_DEFAULT, HIGH_IS_DEFAULT},
    {"self-signed-cert-validity", "self_signed_cert_validity", LOW_IS_DEFAULT, HIGH_IS_MAXIMUM},
    {"watch-progress-notify-interval", "watch_progress_notify_interval_in_millis", LOW_IS_DEFAULT, HIGH_IS_MAXIMUM},
    {"warning-unary-request-duration", "slow_request_in_millis", LOW_IS_MINIMUM, HIGH_IS_MAXIMUM},
    {"grpc-keepalive-interval", "grpc_keepalive_interval_in_millis", LOW_IS_MINIMUM, HIGH_IS_MAXIMUM},
    {"grpc-keepalive-timeout", "grpc_keepalive_timeout_in_millis", LOW_IS_MINIMUM, HIGH_IS_MAXIMUM},
};

/* Parses one of Go's durations, such as -1.5s, and rounds it away from zero. */
static bool parse_go_duration(const char *text, int64_t *out_ms)
{
    uint64_t ms = 0;
    const char *amount = text + (text[0] == '-' || text[0] == '+');
    bool is_zero = strcmp(amount, "0") == 0; /* the only duration that needs no unit */
    if (!is_zero && (options_parse_number(amount, &ms) || !settings_parse_duration(amount, INT64_MAX / 2, &ms)))
        return false;
    *out_ms = text[0] == '-' ? -(int64_t)ms : (int64_t)ms;
    return true;
}

/* Fits *number into the range of the flag's setting, if the row allows that. Returns false to use the default. */
static bool fit_number(struct etcd_given *given, unsigned flag, const struct numeric_flag *row, int64_t *number)
{
    if (row->setting == NULL) return true;
    const struct setting *setting = settings_find_field(row->setting);
    int64_t min = (int64_t)setting->min, max = (int64_t)setting->max;
    if (*number <= 0 && row->low != LOW_IS_REJECTED) {
        *number = row->low == LOW_IS_MAXIMUM ? max : min;
        return row->low != LOW_IS_DEFAULT;
    }
    if ((*number >= min && *number <= max) || (*number < min && row->low == LOW_IS_REJECTED)) return true;

    const char *unit = etcd_flag_is_duration(flag) ? " ms" : "";
    etcd_append_origin(given, flag, &given->warnings);
    if (row->high == HIGH_IS_DEFAULT) {
        buffer_append_format(&given->warnings, " has no effect: it isn't between %" PRId64 " and %" PRId64 "\n", min,
                             max);
        return false;
    }
    const char *change = *number < min ? "raised to the minimum" : "reduced to the maximum";
    *number = *number < min ? min : max;
    buffer_append_format(&given->warnings, ": %s of %" PRId64 "%s\n", change, *number, unit);
    return true;
}

static const char *translate_number(struct etcd_given *given, unsigned flag, const struct numeric_flag *row,
                                    char scratch[static 24])
{
    const char *value = given->values[flag];
    int64_t number;
    if (etcd_flag_is_duration(flag)) {
        if (!parse_go_duration(value, &number)) {
            etcd_add_problem(given, flag, "isn't a valid duration", "include a unit, as in 10m or 5s");
            return NULL;
        }
    } else if (!options_parse_go_integer(value, &number) &&
               !(given->file[flag].text != NULL && etcd_config_file_parse_float(value, &number))) {
        if (!duration_parse(value, DURATION_MS, &(uint64_t){0}))
            return value; /* the setting accepts it, such as 8GiB, or says what is wrong with it */
        etcd_add_problem(given, flag, "isn't an integer", "give a number without a unit");
        return NULL;
    }

    if (flag == FLAG_QUOTA && number <= 0) return number == 0 ? NULL : "0"; /* a negative quota means none */
    /* A slow-request threshold of 0 logs every request in etcd, but none in Coracle. So use the smallest positive
       threshold. */
    if (flag == FLAG_SLOW_CALL && number <= 0) number = 1;
    if (!fit_number(given, flag, row, &number)) return NULL;
    snprintf(scratch, 24, "%" PRId64, number);
    return scratch;
}

/* Translates the values whose syntax or meaning differs between etcd and Coracle. The result might point to `scratch`.
   Returns NULL to use the default. */
static const char *translate_flag_value(struct etcd_given *given, enum etcd_flag_number flag, const char *value,
                                        char scratch[static 24])
{
    for (size_t i = 0; i < ARRAY_COUNT(numeric_flags); i++) {
        if (strcmp(numeric_flags[i].flag, etcd_flags[flag].name) == 0)
            return translate_number(given, flag, &numeric_flags[i], scratch);
    }
    int64_t ms;
    if (strcmp(etcd_flags[flag].name, "auto-compaction-retention") == 0 && parse_go_duration(value, &ms) && ms < 0) {
        etcd_warn_of_no_effect(given, flag, "it is negative");
        return NULL;
    }
    if (flag == FLAG_LOG_LEVEL && (strcmp(value, "panic") == 0 || strcmp(value, "fatal") == 0)) return "error";
    if (flag == FLAG_LOG_FORMAT && strcmp(value, "json") == 0) return "etcd";
    if (flag == FLAG_LOG_FORMAT && strcmp(value, "console") == 0) return "etcd-console";
    if (flag == FLAG_LOG_FORMAT)
        etcd_add_problem(given, flag, "is neither json nor console", "use one of these values");
    return value;
}

static void build_serve_arguments(struct etcd_given *given, const struct join_listen *listen,
                                  struct serve_arguments *out)
{
    struct buffer needless = {0}; /* the names of ignored flags */
    char *directory = etcd_data_directory(given);
    forward_flag(out, "id", etcd_value_or(given, FLAG_NAME, "default"));
    /* A node rejects a directory with etcd's data. A check must not, since it comes before the conversion. */
    forward_flag(out, "data-dir", given->only_checks ? "unchecked" : directory);
    mem_free(directory);
    if (given->values[FLAG_LOG_FORMAT] == NULL) forward_flag(out, "log-format", "etcd");
    forward_flag(out, "join-mode", "static"); /* overrides a CORACLE_JOIN_MODE in the environment */
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) {
        const char *value = given->values[i];
        bool is_off = value != NULL && etcd_flags[i].is_switch && strcmp(value, "false") == 0;
        bool matters = flag_condition_holds(&etcd_flags[i], listen);
        if (value == NULL || (is_off && (etcd_flags[i].effect != FORWARDED || !matters))) continue;
        if (!matters) {
            bool of_clients = etcd_flags[i].condition == CLIENTS_HTTPS;
            etcd_warn_of_no_effect(given, i,
                                   of_clients ? "--listen-client-urls has no https:// address"
                                              : "--listen-peer-urls has no https:// address");
            continue;
        }
        char scratch[24];
        if (etcd_flags[i].effect == FORWARDED)
            value = translate_flag_value(given, (enum etcd_flag_number)i, value, scratch);
        if (etcd_flags[i].effect == FORWARDED && value != NULL) forward_flag(out, etcd_flags[i].text, value);
        bool rejects = etcd_flags[i].effect == REJECTED && !ignores_bootstrap_flags(given);
        if (etcd_flags[i].effect == IGNORED || (etcd_flags[i].effect == REJECTED && !rejects)) {
            buffer_append_format(&needless, "%s%s", needless.size > 0 ? ", " : "", etcd_flags[i].name);
        }
        if (etcd_flags[i].notice != NULL) buffer_append_format(&given->warnings, "%s\n", etcd_flags[i].notice);
        if (rejects) etcd_add_problem(given, i, "is not supported", etcd_flags[i].text);
    }
    if (needless.size > 0) {
        buffer_append_format(&given->warnings, "ignored flags: %.*s; see `coracle etcd --explain-flags`\n",
                             (int)needless.size, (const char *)needless.data);
    }
    buffer_free(&needless);
}

/* Makes the startup log list the settings under the etcd names that the operator used. */
static void list_given(const struct etcd_given *given, struct config *config)
{
    buffer_free(&config->given);
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) {
        if (given->values[i] == NULL) continue;
        config_record_given(config, etcd_flags[i].name, etcd_flags[i].is_secret ? "***" : given->values[i]);
    }
}

/* ---- the command ---- */

/* Prints the rows of the given flags, or of all flags if none is given. */
static void explain_etcd_flags(const struct etcd_given *given)
{
    bool has_any = false;
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) has_any |= given->values[i] != NULL;

    static const char *const effects[] = {"obeyed", "obeyed", "no effect", "rejected"};
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) {
        if (has_any && given->values[i] == NULL) continue;
        bool forwarded = etcd_flags[i].effect == FORWARDED;
        printf("--%-38s %-10s %s%s\n", etcd_flags[i].name, effects[etcd_flags[i].effect],
               forwarded ? "as coracle serve --" : "", etcd_flags[i].text);
    }
}

static const char *const features[] = {
    "AllAlpha",
    "AllBeta",
    "CompactHashCheck",
    "FastLeaseKeepAlive",
    "InitialCorruptCheck",
    "LeaseCheckpoint",
    "LeaseCheckpointPersist",
    "PriorityRequest",
    "SetMemberLocalAddr",
    "StopGRPCServiceOnDefrag",
    "TxnModeWriteWithSharedBuffer",
};

/* Returns true if this item of --feature-gates is "NAME=true" or "NAME=false", with a known feature name. */
static bool is_feature(struct bytes part)
{
    for (size_t i = 0; i < ARRAY_COUNT(features); i++) {
        size_t size = strlen(features[i]);
        if (part.size <= size || memcmp(part.data, features[i], size) != 0 || part.data[size] != '=') continue;
        char value[8] = "";
        if (part.size - size - 1 < sizeof value) memcpy(value, part.data + size + 1, part.size - size - 1);
        return etcd_switch(value) != NULL;
    }
    return false;
}

static void check_features(struct etcd_given *given)
{
    const char *text = etcd_value_or(given, FLAG_FEATURES, "");
    struct bytes part;
    while (etcd_next_part(&text, &part)) {
        if (part.size == 0 || is_feature(part)) continue;
        etcd_append_origin(given, FLAG_FEATURES, &given->problems);
        buffer_append_format(&given->problems, ": isn't a feature with =true or =false (\"%.*s\"); the features are",
                             (int)part.size, (const char *)part.data);
        for (size_t i = 0; i < ARRAY_COUNT(features); i++) {
            buffer_append_format(&given->problems, "%s %s", i > 0 ? "," : "", features[i]);
        }
        buffer_append_byte(&given->problems, '\n');
    }
}

/* Appends the etcd flag, variable or config file key that was forwarded to this flag of `coracle serve`, if any. */
static void append_forwarded_origin(const void *given, const char *serve_flag, struct buffer *out)
{
    for (unsigned flag = 0; flag < ETCD_FLAG_COUNT && out->size == 0; flag++) {
        const char *name = flag == FLAG_NAME                      ? "id"
                           : flag == FLAG_DATA_DIR                ? "data-dir"
                           : etcd_flags[flag].effect == FORWARDED ? etcd_flags[flag].text
                                                                  : "";
        if (strcmp(name, serve_flag) == 0) etcd_append_origin(given, flag, out);
    }
}

/* Redirects stderr, and thus the log, to the first destination in --log-outputs. Unlike etcd, Coracle ignores any
   further destinations. */
static bool redirect_log(struct etcd_given *given)
{
    const char *outputs = etcd_value_or(given, FLAG_LOG_OUTPUTS, "default");
    struct bytes output = {0};
    etcd_next_part(&outputs, &output);
    char *path = mem_format("%.*s", (int)output.size, (const char *)output.data);
    bool good = true;
    if (strcmp(path, "stdout") == 0) {
        good = dup2(STDOUT_FILENO, STDERR_FILENO) >= 0;
    } else if (strcmp(path, "default") != 0 && strcmp(path, "stderr") != 0 && strcmp(path, "systemd/journal") != 0) {
        int fd = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
        good = fd >= 0 && dup2(fd, STDERR_FILENO) >= 0;
        if (!good) etcd_add_problem(given, FLAG_LOG_OUTPUTS, strerror(errno), "use stderr, stdout or a file path");
        if (fd >= 0) close(fd);
    }
    mem_free(path);
    return good;
}

#define BUMP_NOT_GIVEN UINT64_MAX

/* The arguments of `etcdutl snapshot restore` that etcd itself doesn't have. */
struct etcdutl_restore {
    const char *file, *root_password_file;
    uint64_t bump; /* 0 keeps the revisions. Unlike in etcd, that isn't the default, since it would reuse them */
    bool skips_hash_check, without_users;
};

static int restore_etcd_member(const struct etcdutl_restore *flags, struct config *config,
                               const struct configuration *members)
{
    if (flags->root_password_file != NULL)
        config_set(config, &config->root_password_file, flags->root_password_file, CONFIG_DERIVED, "etcdutl");
    unsigned what = (flags->bump == 0 ? RESTORE_HISTORY : 0) | (flags->without_users ? RESTORE_WITHOUT_USERS : 0);
    int exit_code = restore_node(&(struct restore_request){.source = flags->file,
                                                           .what = what,
                                                           .bump = flags->bump != BUMP_NOT_GIVEN ? flags->bump : 0,
                                                           .skips_hash_check = flags->skips_hash_check,
                                                           .config = config,
                                                           .cluster = members,
                                                           .observer = cli_observer()});
    for (uint32_t i = 0; exit_code == CLI_OK && i < members->count; i++) {
        printf("added member %s\n", members->items[i].node_id); /* scripts written for etcdutl wait for this line */
    }
    return exit_code;
}

/* Runs the node or, if `backup` isn't NULL, only restores its data directory. With given->only_checks, makes the same
   checks as for a start, except those of the data directory. */
static int etcd_run_or_restore(struct etcd_given *given, const struct etcdutl_restore *backup)
{
    etcd_given_complete(given);
    check_features(given);
    if (strchr(etcd_value_or(given, FLAG_LOG_OUTPUTS, ""), ',') != NULL) {
        etcd_append_origin(given, FLAG_LOG_OUTPUTS, &given->warnings);
        buffer_append_string(&given->warnings, " has several outputs; only the first is used\n");
    }
    struct buffer problems = {0};
    struct serve_arguments arguments = {0};
    struct configuration members = {0};
    struct join_listen listen = {0};
    struct config config;
    etcd_cluster_read(given, &members, &listen);
    build_serve_arguments(given, &listen, &arguments);
    config_load_for((struct config_front_end){append_forwarded_origin, given}, &config, arguments.count,
                    arguments.items, environ, &problems);
    config.runs_as_etcd = true;
    if (config_is_default(&config, &config.server.has_console)) {
        config_derive_number(&config, &config.server.has_console, false, "etcd has no web console");
    }
    list_given(given, &config);
    if (given->warnings.size > 0) buffer_append(&config.warnings, given->warnings.data, given->warnings.size);
    if (backup == NULL) {
        if (!given->only_checks) check_initial_state(given, &config, &members);
        check_https_flags(given, &config, &members, &listen);
        check_client_ca(given, &config, &listen);
    }
    bool is_valid = given->problems.size + problems.size == 0;
    if (is_valid && given->only_checks) tls_config_check(&config, &problems);
    if (is_valid && !given->only_checks) config_check_paths(&config, &problems);
    buffer_append_string(&given->problems, buffer_string(&problems));
    int exit_code = CLI_USAGE;
    if (given->only_checks) {
        explain_etcd_flags(given);
        cli_print_error(buffer_bytes(&given->warnings));
    }
    if (given->problems.size > 0 || (backup == NULL && !given->only_checks && !redirect_log(given))) {
        cli_print_error(buffer_bytes(&given->problems));
    } else if (given->only_checks) {
        exit_code = CLI_OK;
    } else if (backup != NULL) {
        exit_code = restore_etcd_member(backup, &config, &members);
    } else {
        join_widen_wildcards(&listen);
        exit_code = serve_run(&config, &members, &listen, false); /* a removed etcd exits */
    }
    buffer_free(&problems);
    config_free(&config);
    for (int i = 0; i < arguments.count; i++) mem_free(arguments.items[i]);
    return exit_code;
}

int etcd_command(int argument_count, char **arguments)
{
    if (argument_count > 0 && strcmp(arguments[0], "gateway") == 0) {
        return cli_fail(CLI_USAGE,
                        "the gateway isn't supported; list all nodes in the clients' endpoints, or run a TCP proxy "
                        "such as HAProxy");
    }
    struct etcd_given given;
    bool version = false;
    struct option_row rows[2 * ETCD_FLAG_COUNT + 2];
    size_t row_count = 2;
    etcd_given_begin(&given);
    rows[0] = (struct option_row)OPT_SWITCH(
        "explain-flags", &given.only_checks,
        "Check the other flags and variables, print how Coracle handles each, and exit. The exit code is 2 if a "
        "node would reject them. If you pass no other flags or variables, print all of etcd's flags.");
    rows[1] = (struct option_row)OPT_SWITCH("version", &version, "Print the supported etcd version.");
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) {
        bool shown = etcd_flags[i].effect == READ_HERE;
        struct option_row row = {.name = etcd_flags[i].name,
                                 .value = &given.values[i],
                                 .placeholder = "VALUE",
                                 .help = shown ? etcd_flags[i].text : NULL,
                                 .implied = etcd_flags[i].is_switch ? "true" : NULL,
                                 .may_be_empty = true,
                                 .is_secret = etcd_flags[i].is_secret};
        rows[row_count++] = row;
        row.name = etcd_flags[i].older;
        row.help = NULL;
        if (row.name != NULL) rows[row_count++] = row;
    }
    const struct option_table table = {
        .usage = "coracle etcd [etcd's flags]     (or: etcd [flags], if the binary is invoked as etcd)",
        .description = "Runs one node as a drop-in replacement for etcd, with etcd's flags and ETCD_… variables.\n",
        .examples = "  coracle etcd --name=a --data-dir=/var/lib/etcd --listen-client-urls=http://10.0.0.1:2379 \\\n"
                    "      --advertise-client-urls=http://10.0.0.1:2379\n"
                    "  coracle etcd --explain-flags\n",
        .rows = rows,
        .row_count = row_count,
        .accepts_one_dash = true};
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, NULL, NULL);
    int exit_code = cli_exit_of_options(outcome);
    if (outcome == OPTIONS_OK && version) {
        printf("etcd Version: %s\nServed by: coracle %s\n", ETCD_VERSION, version_string());
    } else if (outcome == OPTIONS_OK) {
        exit_code = etcd_run_or_restore(&given, NULL);
    }
    etcd_given_free(&given);
    return exit_code;
}

int etcd_restore_command(int argument_count, char **arguments)
{
    static const enum etcd_flag_number taken[] = {FLAG_NAME, FLAG_DATA_DIR, FLAG_INITIAL_CLUSTER, FLAG_ADVERTISE_PEER};
    static const char *const also[] = {"initial-cluster-token", "wal-dir"};
    struct etcd_given given;
    struct etcdutl_restore flags = {.bump = BUMP_NOT_GIVEN};
    bool mark_compacted = false;
    uint64_t map_bytes = 0;
    const char *format = NULL;
    struct option_row rows[ARRAY_COUNT(taken) + ARRAY_COUNT(also) + 7] = {
        OPT_NUMBER("bump-revision", &flags.bump, "N",
                   "Start at least N revisions above FILE's, and above the revisions of earlier restores. 0 keeps the "
                   "revisions and the older versions of keys. Use 0 only if nothing was written after FILE was saved, "
                   "as in a move from etcd. Use the same N for all members.",
                   .high = INT64_MAX),
        OPT_SWITCH("mark-compacted", &mark_compacted, NULL),
        OPT_SWITCH("skip-hash-check", &flags.skips_hash_check,
                   "Accept a member's database file, which has no checksum, and may lack the newest writes."),
        OPT_TEXT("root-password-file", &flags.root_password_file, "PATH",
                 "If the restored data would have authentication off, enable it, with this password for root."),
        OPT_SWITCH("without-users", &flags.without_users, "Drop all users and roles."),
        OPT_NUMBER("initial-memory-map-size", &map_bytes, NULL, NULL),
        OPT_TEXT("write-out", &format, "FORMAT", NULL),
    };
    size_t row_count = 7;
    etcd_given_begin(&given);
    for (unsigned i = 0; i < ETCD_FLAG_COUNT; i++) {
        bool wanted = false;
        for (size_t j = 0; j < ARRAY_COUNT(taken); j++) wanted |= taken[j] == i;
        for (size_t j = 0; j < ARRAY_COUNT(also); j++) wanted |= strcmp(also[j], etcd_flags[i].name) == 0;
        given.values[i] = NULL; /* etcdutl ignores ETCD_ variables */
        if (!wanted) continue;
        rows[row_count++] = (struct option_row){.name = etcd_flags[i].name,
                                                .value = &given.values[i],
                                                .placeholder = "VALUE",
                                                .help = etcd_flags[i].effect == READ_HERE
                                                            ? etcd_flags[i].text
                                                            : "the value that the node will be started with"};
    }
    const struct option_table table = {
        .usage = "etcdutl snapshot restore FILE [flags]",
        .description = "Restores one member's data from a backup, like `coracle restore` but with\n"
                       "etcdutl's flags. Start the member with the same flags. FILE may also be the\n"
                       "data directory of a stopped etcd.\n\n"
                       "Unlike with etcd's tool, the revision jumps ahead by default, and all older\n"
                       "revisions are compacted. Clients thus notice the restore, and read again.\n",
        .rows = rows,
        .row_count = row_count,
        .positional_min = 1,
        .positional_max = 1};
    char text[ERROR_TEXT_BYTES];
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, &flags.file, NULL);
    int exit_code = cli_exit_of_options(outcome);
    if (outcome == OPTIONS_OK && (snapshot_file_check_path(flags.file, text) != ERR_OK ||
                                  (!flags.skips_hash_check && etcd_data_check(flags.file, text) != ERR_OK))) {
        fprintf(stderr, "Error: %s\n", text);
        exit_code = CLI_FAILED;
    } else if (outcome == OPTIONS_OK) {
        exit_code = etcd_run_or_restore(&given, &flags);
    }
    etcd_given_free(&given);
    return exit_code;
}
