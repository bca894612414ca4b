#include "node/join_static.h"

#include <stdio.h>

#include "base/node_id.h"
#include "node/config.h"
#include "node/settings_file.h"

/* The file that is being read, and where problems go. */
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

/* `value` has the wrong type, or is NULL if it is missing. */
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
    snprintf(what, sizeof what, value == NULL ? "%s is missing" : "%s isn't a text", field);
    add_member_type_problem(parser, number, what, value, "write it as a text in quotes");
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

/* Reads one address, or a list of them. */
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
        add_member_problem(parser, number, "node_id is not a node's name", node_id,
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
        if (!known) add_member_problem(parser, number, "there is no such field", field, "remove it");
    }
}

/* Reports an address that two members, or two purposes, share. */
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
        add_member_problem(parser, j + 1, what, b->node_id, "a cluster has at most one");
    }
    if (a->node_id[0] != '\0' && strcmp(a->node_id, b->node_id) == 0) {
        snprintf(what, sizeof what, "node_id is that of member %zu too", i + 1);
        add_member_problem(parser, j + 1, what, b->node_id, "give each member its own");
    } else if (a->node_id[0] != '\0' && b->node_id[0] != '\0' && a->id == b->id) {
        snprintf(what, sizeof what, "node_id has the same hash as that of member %zu", i + 1);
        add_member_problem(parser, j + 1, what, b->node_id, "give one of them another name");
    }
    snprintf(what, sizeof what, "rpc_url is that of member %zu too", i + 1);
    check_urls_distinct(parser, j + 1, what, &a->peer_urls, &b->peer_urls, "give each member its own address");
    snprintf(what, sizeof what, "api_url is that of member %zu too", i + 1);
    check_urls_distinct(parser, j + 1, what, &a->client_urls, &b->client_urls, "give each member its own address");
    snprintf(what, sizeof what, "api_url is the rpc_url of member %zu", i + 1);
    check_urls_distinct(parser, j + 1, what, &a->peer_urls, &b->client_urls, "give each its own address");
    snprintf(what, sizeof what, "rpc_url is the api_url of member %zu", i + 1);
    check_urls_distinct(parser, j + 1, what, &a->client_urls, &b->peer_urls, "give each its own address");
}

static void parse_cluster_members(struct cluster_file_parser *parser, const json_t *root)
{
    size_t count = json_array_size(root);
    if (!json_is_array(root)) {
        add_cluster_file_problem(parser, "isn't a list", "write [{\"node_id\": …, \"rpc_url\": …, \"api_url\": …}, …]");
        return;
    }
    if (count == 0) {
        add_cluster_file_problem(parser, "names no members",
                                 "write one {\"node_id\": …, \"rpc_url\": …, \"api_url\": …} for each");
        return;
    }
    if (count > VOTERS_MAX) {
        char what[64];
        snprintf(what, sizeof what, "names %zu members, more than %d", count, VOTERS_MAX);
        add_cluster_file_problem(parser, what, "three or five are usual");
        return;
    }
    parser->cluster->count = (uint32_t)count;
    for (size_t i = 0; i < count; i++) {
        struct configured_member *member = &parser->cluster->items[i];
        parse_cluster_member(parser, i + 1, json_array_get(root, i), member);
        check_urls_distinct(parser, i + 1, "api_url is its rpc_url too", &member->peer_urls, &member->client_urls,
                            "give each its own address");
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
