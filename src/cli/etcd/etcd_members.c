/*
 * etcd_members.c - derives the initial members and the listen addresses from etcd's flags.
 */
#include "cli/etcd/etcd_members.h"

#include <stdio.h>

#include "backup/etcd_import/etcd_data.h"
#include "base/bytes.h"
#include "base/mem.h"
#include "base/types.h"
#include "cli/etcd/etcd_flags.h"
#include "cli/etcd/etcd_urls.h"
#include "node/data_dir.h"
#include "node/join.h"
#include "os/net/dns_srv.h"

_Static_assert(VOTERS_MAX == 7, "the message below states this limit");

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
        etcd_add_flag_url(given, FLAG_INITIAL_CLUSTER, bytes_of(equals + 1, part.size - name.size - 1),
                          &member->peer_urls);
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

bool etcd_ignores_bootstrap_flags(const struct etcd_given *given)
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
    etcd_add_flag_urls(given, FLAG_ADVERTISE_PEER, "", &advertised);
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

enum etcd_flag_number etcd_members_flag(const struct etcd_given *given)
{
    return given->values[FLAG_INITIAL_CLUSTER] != NULL ? FLAG_INITIAL_CLUSTER
           : given->values[FLAG_SRV] != NULL           ? FLAG_SRV
                                                       : FLAG_ADVERTISE_PEER;
}

static void assume_single_member(struct etcd_given *given, const char *name, struct configuration *out)
{
    *out = (struct configuration){.count = 1, .assumed = true};
    configured_member_set_name(&out->items[0], name);
    etcd_add_flag_urls(given, FLAG_ADVERTISE_PEER, "http://localhost:2380", &out->items[0].peer_urls);
}

void etcd_cluster_read(struct etcd_given *given, struct configuration *members, struct join_listen *listen)
{
    const char *name = etcd_value_or(given, FLAG_NAME, "default");
    bool name_is_valid = node_id_is_valid(bytes_of_string(name)), known = etcd_ignores_bootstrap_flags(given);
    etcd_add_flag_urls(given, FLAG_LISTEN_PEER, "http://localhost:2380", &listen->peers);
    etcd_add_flag_urls(given, FLAG_LISTEN_CLIENT, "http://localhost:2379", &listen->clients);
    etcd_add_flag_urls(given, FLAG_LISTEN_CLIENT_HTTP, "", &listen->clients);
    etcd_add_flag_urls(given, FLAG_LISTEN_METRICS, "", &listen->metrics);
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
        etcd_add_flag_urls(given, FLAG_ADVERTISE_CLIENT, "", &self->client_urls);
    } else if (members->count > 0) {
        etcd_append_origin(given, FLAG_NAME, &given->problems);
        buffer_append_format(&given->problems, ": \"%.200s\" is not in --%s; add it there\n", name,
                             etcd_flags[etcd_members_flag(given)].name);
    }
}
