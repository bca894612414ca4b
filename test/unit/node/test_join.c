/*
 * Join modes: the contents of the cluster file and of the downward API's directory, and the address where a node
 * listens.
 */
#include <stdlib.h>
#include <unistd.h>

#include <netinet/in.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/stat.h>

#include "../unit.h"
#include "base/mem.h"
#include "node/config.h"
#include "node/join.h"
#include "node/join_k8s.h"
#include "own_directory.h"

static const char *text_of(struct buffer *buffer)
{
    buffer_append_byte(buffer, '\0');
    return (const char *)buffer->data;
}

/* ---- addresses ---- */

TEST(addresses_are_host_and_port)
{
    static const struct {
        const char *text, *host; /* host is NULL if the text is rejected */
        uint16_t port;
    } cases[] = {
        {"localhost:6666", "localhost", 6666},
        {"10.0.0.1:1", "10.0.0.1", 1},
        {"node-1.svc_a.example:65535", "node-1.svc_a.example", 65535},
        {"[::1]:80", "::1", 80},
        {"[fe80::1]:80", "fe80::1", 80},
        {"", NULL, 0},
        {"localhost", NULL, 0},
        {":80", NULL, 0},
        {"host:", NULL, 0},
        {"host:0", NULL, 0},
        {"host:65536", NULL, 0},
        {"host:123456", NULL, 0},
        {"host:8o", NULL, 0},
        {"host:-1", NULL, 0},
        {"http://host:80", "host", 80},
        {"HTTPS://[::1]:80", "::1", 80},
        {"ftp://host:80", NULL, 0},
        {"http://", NULL, 0},
        {"ho st:80", NULL, 0},
        {"::1:80", NULL, 0},
        {"[host]:80", NULL, 0},
        {"[]:80", NULL, 0},
        {"[::1]80", NULL, 0},
        {"[::1", NULL, 0},
        {"host:80/", NULL, 0},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct member_url url = {0};
        bool good = member_url_parse(bytes_of_string(cases[i].text), &url);
        assert_int_equal(good, cases[i].host != NULL);
        if (!good) continue;
        assert_string_equal(url.host, cases[i].host);
        assert_int_equal(url.port, cases[i].port);
        assert_int_equal(url.https, cases[i].text[0] == 'H');
    }
    /* A host that is one byte too long with its brackets and port. */
    char text[ADDRESS_BYTES_MAX + 16];
    struct member_url url;
    memset(text, 'h', sizeof text);
    size_t longest = ADDRESS_BYTES_MAX - sizeof "[]:65535";
    memcpy(text + longest, ":80", 3);
    assert_true(member_url_parse(bytes_of(text, longest + 3), &url));
    memset(text, 'h', sizeof text);
    memcpy(text + longest + 1, ":80", 3);
    assert_false(member_url_parse(bytes_of(text, longest + 4), &url));
}

TEST(sockets_are_addresses)
{
    static const struct {
        const char *text, *path; /* path is NULL if the text is no socket */
        const char *again;       /* the URL, formatted again */
    } cases[] = {
        {"unix://etcd.sock:1", "./etcd.sock:1", "unix://etcd.sock:1"},
        {"unix:///run/a.sock", "/run/a.sock", "unix:///run/a.sock"},
        {"unixs:///run/a.sock", "/run/a.sock", "unixs:///run/a.sock"},
        {"unix://./a/b", "./a/b", "unix://a/b"},
        {"unix://", NULL, NULL},
        {"unix://a b", NULL, NULL},
        {"unixs://", NULL, NULL},
        {"http://a:1", NULL, NULL},
        {"a", NULL, NULL},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct member_url url;
        assert_int_equal(member_socket_parse(bytes_of_string(cases[i].text), &url), cases[i].path != NULL);
        if (cases[i].path == NULL) continue;
        assert_string_equal(url.host, cases[i].path);
        assert_int_equal(url.port, 0);
        struct buffer text = {0};
        member_url_append(&url, &text);
        buffer_append_byte(&text, 0);
        assert_string_equal((const char *)text.data, cases[i].again);
        buffer_free(&text);
    }
    char text[MEMBER_SOCKET_BYTES_MAX + 16];
    struct member_url url;
    size_t longest = (size_t)snprintf(text, sizeof text, "unix://%0*d", (int)MEMBER_SOCKET_BYTES_MAX, 0);
    assert_true(member_socket_parse(bytes_of(text, longest), &url));
    text[longest] = '0';
    assert_false(member_socket_parse(bytes_of(text, longest + 1), &url));
}

TEST(loopback_is_recognized)
{
    assert_true(join_host_is_loopback("localhost"));
    assert_true(join_host_is_loopback("LocalHost"));
    assert_true(join_host_is_loopback("127.0.0.1"));
    assert_true(join_host_is_loopback("127.255.3.4"));
    assert_true(join_host_is_loopback("::1"));
    assert_false(join_host_is_loopback("128.0.0.1"));
    assert_false(join_host_is_loopback("0.0.0.0"));
    assert_false(join_host_is_loopback("::"));
    assert_false(join_host_is_loopback("localhost.example"));
    assert_false(join_host_is_loopback("node-1"));
}

/* ---- static ---- */

#define ROW(id, rpc, api) "{\"node_id\":\"" id "\",\"rpc_url\":\"" rpc "\",\"api_url\":\"" api "\"}"

TEST(a_cluster_file_names_the_members)
{
    struct configuration cluster;
    struct buffer problems = {0};
    assert_true(join_static_parse(bytes_of_string("[" ROW("node-1", "localhost:6666", "localhost:7777") "," ROW(
                                      "node-2", "[::1]:6667", "10.0.0.2:7778") "]"),
                                  "c.json", &cluster, &problems));
    assert_int_equal(problems.size, 0);
    assert_int_equal(cluster.count, 2);
    assert_string_equal(cluster.items[0].node_id, "node-1");
    assert_string_equal(cluster.items[0].peer_urls.items[0].host, "localhost");
    assert_int_equal(cluster.items[0].peer_urls.items[0].port, 6666);
    assert_string_equal(cluster.items[1].peer_urls.items[0].host, "::1");
    assert_string_equal(cluster.items[1].client_urls.items[0].host, "10.0.0.2");
    assert_int_equal(cluster.items[1].client_urls.items[0].port, 7778);
    assert_ptr_equal(configuration_find_name(&cluster, "node-2"), &cluster.items[1]);
    assert_null(configuration_find_name(&cluster, "node-3"));

    assert_true(join_static_parse(
        bytes_of_string("[{\"node_id\":\"a\",\"rpc_url\":[\"http://h:1\",\"g:1\"],\"api_url\":\"https://h:2\"}]"),
        "c.json", &cluster, &problems));
    assert_int_equal(cluster.items[0].peer_urls.count, 2);
    assert_string_equal(cluster.items[0].peer_urls.items[1].host, "g");
    assert_int_equal(cluster.items[0].client_urls.count, 1);
    assert_true(cluster.items[0].client_urls.items[0].https);

    /* with a Windows line end */
    assert_true(
        join_static_parse(bytes_of_string("[" ROW("node-1", "h:1", "h:2") "]\r\n"), "c.json", &cluster, &problems));
    assert_string_equal(cluster.items[0].node_id, "node-1");
}

static const struct {
    const char *text, *problems;
} bad_files[] = {
    {"{}", "cluster_config_path: isn't a JSON array (in c.json); write [{\"node_id\": …, \"rpc_url\": …, \"api_url\": "
           "…}, …]\n"},
    {"[]", "cluster_config_path: lists no members (in c.json); write one {\"node_id\": …, \"rpc_url\": …, \"api_url\": "
           "…} per member\n"},
    {"[1,1,1,1,1,1,1,1]",
     "cluster_config_path: lists 8 members, but the maximum is 7 (in c.json); three or five members are typical\n"},
    {"[5]", "cluster_config_path: member 1: isn't an object (5, in c.json); write {\"node_id\": …, \"rpc_url\": …, "
            "\"api_url\": …}\n"},
    {"[{\"node_id\":\"a\",\"rpc_url\":7}]",
     "cluster_config_path: member 1: rpc_url isn't a string (7, in c.json); write it as a quoted string\n"
     "cluster_config_path: member 1: api_url is missing (not set, in c.json); write it as a quoted string\n"},
    {"[" ROW("-a", "h:1", "h:2") "]",
     "cluster_config_path: member 1: node_id is not a valid node name (\"-a\", in c.json); use at most 255 letters, "
     "digits, '-', '_' and '.', beginning with a letter or digit\n"},
    {"[" ROW("a", "h:1", "h") "]", "cluster_config_path: member 1: api_url isn't a valid address (\"h\", in c.json); "
                                   "write it as host:port or http://host:port\n"},
    {"[{\"node_id\":\"a\",\"rpc_url\":[],\"api_url\":[\"h:1\",2]}]",
     "cluster_config_path: member 1: rpc_url has 0 addresses ([], in c.json); give one to four\n"
     "cluster_config_path: member 1: api_url isn't a string (2, in c.json); write it as a quoted string\n"},
    {"[{\"node_id\":\"a\",\"rpc_url\":\"h:1\",\"api_url\":\"h:2\",\"role\":\"x\"}]",
     "cluster_config_path: member 1: unknown field (\"role\", in c.json); remove it\n"},
    {"[" ROW("a", "[::1]:1", "[::1]:1") "]", "cluster_config_path: member 1: api_url is the same as its rpc_url "
                                             "(\"[::1]:1\", in c.json); use different addresses\n"},
    {"[" ROW("a", "h:1", "h:1") "]", "cluster_config_path: member 1: api_url is the same as its rpc_url (\"h:1\", in "
                                     "c.json); use different addresses\n"},
    /* every duplicate at once */
    {"[" ROW("a", "h:1", "h:2") "," ROW("b", "h:1", "g:2") "," ROW("a", "h:3", "h:2") "," ROW("c", "h:2", "h:9") "]",
     "cluster_config_path: member 2: rpc_url is also used by member 1 (\"h:1\", in c.json); give each member its own "
     "address\n"
     "cluster_config_path: member 3: node_id is also used by member 1 (\"a\", in c.json); give each member a unique "
     "node_id\n"
     "cluster_config_path: member 3: api_url is also used by member 1 (\"h:2\", in c.json); give each member its own "
     "address\n"
     "cluster_config_path: member 4: rpc_url is the api_url of member 1 (\"h:2\", in c.json); use different addresses\n"
     "cluster_config_path: member 4: rpc_url is the api_url of member 3 (\"h:2\", in c.json); use different "
     "addresses\n"},
};

TEST(bad_cluster_files_are_explained)
{
    for (size_t i = 0; i < ARRAY_COUNT(bad_files); i++) {
        struct configuration cluster;
        struct buffer problems = {0};
        assert_false(join_static_parse(bytes_of_string(bad_files[i].text), "c.json", &cluster, &problems));
        assert_string_equal(text_of(&problems), bad_files[i].problems);
        buffer_free(&problems);
    }
}

TEST(a_cluster_file_that_is_no_json_is_named)
{
    static const char *const texts[] = {"", "[", "[{]", "nonsense", "[{\"node_id\":\"a\",\"node_id\":\"b\"}]", "\xff"};
    for (size_t i = 0; i < ARRAY_COUNT(texts); i++) {
        struct configuration cluster;
        struct buffer problems = {0};
        assert_false(join_static_parse(bytes_of_string(texts[i]), "c.json", &cluster, &problems));
        assert_int_equal(strncmp(text_of(&problems), "cluster_config_path: is not valid JSON (\"c.json\", line 1,", 56),
                         0);
        buffer_free(&problems);
    }
}

TEST(a_missing_or_huge_file_is_named)
{
    struct configuration cluster;
    struct buffer problems = {0};
    assert_false(join_static_read("gone.json", &cluster, &problems));
    assert_string_equal(text_of(&problems), "cluster_config_path: can't be read (\"gone.json\": No such file or "
                                            "directory); give the file or directory that lists the members\n");
    buffer_clear(&problems);
    assert_int_equal(mkdir("d", 0700), 0);
    assert_false(join_static_read("d", &cluster, &problems));
    assert_non_null(strstr(text_of(&problems), "Is a directory"));
    buffer_clear(&problems);
    FILE *stream = fopen("big", "w");
    for (int i = 0; i < 300000; i++) fputs("[[[[", stream);
    fclose(stream);
    assert_false(join_static_read("big", &cluster, &problems));
    assert_non_null(strstr(text_of(&problems), "(\"big\": File too large)"));
    buffer_free(&problems);
}

/* ---- k8s ---- */

#define LABELS "app=\"coracle\"\nraft-cluster/id=\"coracle\"\nraft-cluster/size=\"3\"\nraft-cluster/svcName=\"peers\"\n"

TEST(labels_name_the_pods)
{
    struct configuration cluster;
    struct buffer problems = {0};
    assert_true(join_k8s_parse(bytes_of_string(LABELS), bytes_of_string("prod"), 0, 6666, 7777, &cluster, &problems));
    assert_int_equal(problems.size, 0);
    assert_int_equal(cluster.count, 3);
    assert_string_equal(cluster.items[0].node_id, "coracle-0");
    assert_string_equal(cluster.items[2].node_id, "coracle-2");
    assert_string_equal(cluster.items[2].peer_urls.items[0].host, "coracle-2.peers");
    assert_string_equal(cluster.items[2].client_urls.items[0].host, "coracle-2.peers");
    assert_int_equal(cluster.items[2].peer_urls.items[0].port, 6666);
    assert_int_equal(cluster.items[2].client_urls.items[0].port, 7777);
    /* No newline at the end, carriage returns, a label with a namespace, and labels with similar names. */
    assert_true(join_k8s_parse(
        bytes_of_string("raft-cluster/identity=\"no\"\r\nraft-cluster/id=\"x\"\r\nraft-cluster/size=\"1\"\r\n"
                        "raft-cluster/svcName=\"y.z\""),
        bytes_of_string("prod\n"), 0, 1, 2, &cluster, &problems));
    assert_int_equal(cluster.count, 1);
    assert_string_equal(cluster.items[0].peer_urls.items[0].host, "x-0.y.z");

    /* A copy in another namespace has the original's labels. */
    static const char copied[] = "raft-cluster/id=\"x\"\nraft-cluster/svcName=\"y.prod.svc.cluster.local\"";
    assert_true(join_k8s_parse(bytes_of_string(copied), bytes_of_string("copy\n"), 1, 1, 2, &cluster, &problems));
    assert_string_equal(cluster.items[0].peer_urls.items[0].host, "x-0.y.copy.svc.cluster.local");
    assert_string_equal(cluster.items[0].client_urls.items[0].host, "x-0.y.copy.svc.cluster.local");
}

static const struct {
    const char *labels, *name_space, *problems;
} bad_labels[] = {
    {"", "prod",
     "cluster_config_path: labels: missing label (\"raft-cluster/id\"); add it to the pod's labels\n"
     "cluster_config_path: labels: missing label (\"raft-cluster/size\"); add it to the pod's labels\n"
     "cluster_config_path: labels: missing label (\"raft-cluster/svcName\"); add it to the pod's labels\n"},
    {LABELS, "",
     "cluster_config_path: k8s-ns: isn't a valid namespace (\"\"); expose metadata.namespace in that file through the "
     "downward API\n"},
    {LABELS, "Not A Name",
     "cluster_config_path: k8s-ns: isn't a valid namespace (\"Not A Name\"); expose metadata.namespace in that file "
     "through the downward API\n"},
    {"raft-cluster/id=\"x\"\nraft-cluster/size=\"0\"\nraft-cluster/svcName=\"y\"", "prod",
     "cluster_config_path: labels: raft-cluster/size isn't a valid cluster size (\"0\"); give a number from 1 to 7\n"},
    {"raft-cluster/id=\"x\"\nraft-cluster/size=\"8\"\nraft-cluster/svcName=\"y\"", "prod",
     "cluster_config_path: labels: raft-cluster/size isn't a valid cluster size (\"8\"); give a number from 1 to 7\n"},
    {"raft-cluster/id=\"x\"\nraft-cluster/size=\"33\"\nraft-cluster/svcName=\"y\"", "prod",
     "cluster_config_path: labels: raft-cluster/size isn't a valid cluster size (\"33\"); give a number from 1 to 7\n"},
    {"raft-cluster/id=\"x\"\nraft-cluster/size=\"three\"\nraft-cluster/svcName=\"y\"", "prod",
     "cluster_config_path: labels: raft-cluster/size isn't a valid cluster size (\"three\"); give a number from 1 to "
     "7\n"},
    {"raft-cluster/id=\"X_\"\nraft-cluster/size=\"3\"\nraft-cluster/svcName=\"-y\"", "prod",
     "cluster_config_path: labels: raft-cluster/id isn't valid in a DNS name (\"X_\"); give the StatefulSet's name: at "
     "most 61 lowercase letters, digits and '-'\n"
     "cluster_config_path: labels: raft-cluster/svcName isn't valid in a DNS name (\"-y\"); give the headless "
     "service's name\n"},
    {LABELS "raft-cluster/id=\"again\"\n", "prod",
     "cluster_config_path: labels: duplicate label (\"raft-cluster/id\"); remove one\n"},
    {"raft-cluster/id=x\nraft-cluster/size=\"3\"\nraft-cluster/svcName=\"y\"", "prod",
     "cluster_config_path: labels: malformed label value (\"raft-cluster/id\"); write key=\"value\", as the downward "
     "API does\n"},
    {"raft-cluster/id=\"\"\nraft-cluster/size=\"3\"\nraft-cluster/svcName=\"y\"", "prod",
     "cluster_config_path: labels: raft-cluster/id isn't valid in a DNS name (\"\"); give the StatefulSet's name: at "
     "most 61 lowercase letters, digits and '-'\n"},
};

TEST(the_size_is_one_digit)
{
    assert_int_equal(join_k8s_parse_size(bytes_of_string("1")), 1);
    assert_int_equal(join_k8s_parse_size(bytes_of_string("7\r\n")), 7);
    static const char *const invalid[] = {"", "\n", "0", "8", "13", " 3", "-1", "3\n3"};
    for (size_t i = 0; i < ARRAY_COUNT(invalid); i++)
        assert_int_equal(join_k8s_parse_size(bytes_of_string(invalid[i])), 0);
    assert_int_equal(join_k8s_parse_size(bytes_of("3\0", 2)), 0);
}

TEST(bad_labels_are_explained)
{
    for (size_t i = 0; i < ARRAY_COUNT(bad_labels); i++) {
        struct configuration cluster;
        struct buffer problems = {0};
        assert_false(join_k8s_parse(bytes_of_string(bad_labels[i].labels), bytes_of_string(bad_labels[i].name_space), 0,
                                    1, 2, &cluster, &problems));
        assert_string_equal(text_of(&problems), bad_labels[i].problems);
        buffer_free(&problems);
    }
}

TEST(values_that_end_early_are_malformed)
{
    static const char *const values[] = {"", "\"", "x", "\"x", "x\"", "\"a\"b\"", "\"a\\n\"", "\"a\\\"\""};
    for (size_t i = 0; i < ARRAY_COUNT(values); i++) {
        char labels[200];
        struct configuration cluster;
        struct buffer problems = {0};
        snprintf(labels, sizeof labels, "raft-cluster/size=\"3\"\nraft-cluster/svcName=\"y\"\nraft-cluster/id=%s",
                 values[i]);
        assert_false(join_k8s_parse(bytes_of_string(labels), bytes_of_string("prod"), 0, 1, 2, &cluster, &problems));
        assert_non_null(strstr(text_of(&problems), "malformed label value (\"raft-cluster/id\")"));
        buffer_free(&problems);
    }
}

TEST(the_downward_directory_is_read)
{
    struct configuration cluster;
    struct buffer problems = {0};
    /* Kubernetes creates a directory of links into a dated directory. */
    assert_int_equal(mkdir("podinfo", 0700), 0);
    assert_int_equal(mkdir("podinfo/..2026", 0700), 0);
    own_directory_write("podinfo/..2026/labels", LABELS);
    own_directory_write("podinfo/..2026/k8s-ns", "prod");
    assert_int_equal(symlink("..2026", "podinfo/..data"), 0);
    assert_int_equal(symlink("..data/labels", "podinfo/labels"), 0);
    assert_int_equal(symlink("..data/k8s-ns", "podinfo/k8s-ns"), 0);
    static const char *const paths[] = {"podinfo", "podinfo/", "podinfo/labels"};
    for (size_t i = 0; i < ARRAY_COUNT(paths); i++) {
        assert_true(join_k8s_read(paths[i], 6666, 7777, &cluster, &problems));
        assert_int_equal(cluster.count, 3);
    }
    assert_false(join_k8s_read("nowhere", 6666, 7777, &cluster, &problems));
    assert_string_equal(text_of(&problems), "cluster_config_path: can't be read (\"nowhere/labels\": No such file or "
                                            "directory); give the file or directory that lists the members\n"
                                            "cluster_config_path: can't be read (\"nowhere/k8s-ns\": No such file or "
                                            "directory); give the file or directory that lists the members\n");
    buffer_free(&problems);
}

/* ---- both modes, with the rest of the configuration ---- */

struct resolved {
    struct config config;
    struct configuration cluster;
    struct buffer problems;
    char listen_host[ADDRESS_BYTES_MAX + 1];
};

static bool resolve(struct resolved *out, char **arguments)
{
    char *none[] = {NULL};
    int count = 0;
    *out = (struct resolved){0};
    while (arguments[count] != NULL) count++;
    config_load(&out->config, count, arguments, none, &out->problems);
    size_t before = out->problems.size;
    bool good = join_resolve(&out->config, &out->cluster, out->listen_host, &out->problems);
    assert_int_equal(good, out->problems.size == before);
    return out->problems.size == 0;
}

static void release(struct resolved *resolved)
{
    config_free(&resolved->config);
    buffer_free(&resolved->problems);
}

#define ARGUMENTS(...) ((char *[]){__VA_ARGS__, NULL})

TEST(without_a_cluster_a_node_is_alone_on_loopback)
{
    struct resolved resolved;
    assert_true(resolve(&resolved, ARGUMENTS("--id=one", "--api-port=81")));
    assert_int_equal(resolved.cluster.count, 1);
    assert_string_equal(resolved.cluster.items[0].node_id, "one");
    assert_int_equal(resolved.cluster.items[0].client_urls.items[0].port, 81);
    assert_int_equal(resolved.cluster.items[0].peer_urls.items[0].port, 6666);
    assert_string_equal(resolved.listen_host, "127.0.0.1");
    release(&resolved);
}

TEST(the_listening_address_follows_the_members_entry)
{
    static const struct {
        const char *rpc, *api, *requested, *expected; /* expected is NULL for any address */
    } cases[] = {
        {"localhost:1", "localhost:2", NULL, "127.0.0.1"},
        {"127.0.0.1:1", "localhost:2", NULL, "127.0.0.1"},
        {"127.0.0.9:1", "127.0.0.9:2", NULL, "127.0.0.9"},
        {"[::1]:1", "[::1]:2", NULL, "::1"},
        {"10.1.2.3:1", "10.1.2.3:2", NULL, "10.1.2.3"},
        {"10.1.2.3:1", "10.1.2.4:2", NULL, NULL},
        {"10.1.2.3:1", "localhost:2", NULL, NULL},
        {"node-1.peers:1", "node-1.peers:2", NULL, NULL},
        {"node-1.peers:1", "node-1.peers:2", "10.9.9.9", "10.9.9.9"},
        {"localhost:1", "localhost:2", "0.0.0.0", "0.0.0.0"},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        char text[256];
        char requested[64];
        snprintf(text, sizeof text, "[{\"node_id\":\"n\",\"rpc_url\":\"%s\",\"api_url\":\"%s\"}]", cases[i].rpc,
                 cases[i].api);
        own_directory_write("c.json", text);
        snprintf(requested, sizeof requested, "--listen-host=%s", cases[i].requested != NULL ? cases[i].requested : "");
        struct resolved resolved;
        char **arguments =
            ARGUMENTS("--id=n", "--cluster-config-path=c.json", cases[i].requested != NULL ? requested : NULL);
        assert_true(resolve(&resolved, arguments));
        if (cases[i].expected != NULL) {
            assert_string_equal(resolved.listen_host, cases[i].expected);
        } else {
            assert_true(strcmp(resolved.listen_host, "::") == 0 || strcmp(resolved.listen_host, "0.0.0.0") == 0);
        }
        release(&resolved);
    }
}

TEST(ports_left_at_their_defaults_are_the_files)
{
    struct resolved resolved;
    own_directory_write(
        "c.json", "[" ROW("a", "localhost:7101", "localhost:7201") "," ROW(
                      "b", "localhost:7102", "localhost:7202") "," ROW("c", "localhost:7103", "localhost:7203") "]");
    assert_true(resolve(&resolved, ARGUMENTS("--id=b", "--cluster-config-path=c.json", "--api-port=9")));
    assert_int_equal(resolved.config.rpc_port, 7102);
    assert_string_equal(config_value(&resolved.config, &resolved.config.rpc_port)->origin, "cluster_config_path");
    assert_int_equal(resolved.config.api_port, 9);
    assert_string_equal(text_of(&resolved.config.warnings),
                        "api_port: differs from the cluster configuration, which the other members use (9, from "
                        "--api-port; the cluster configuration has 7202)\n");
    release(&resolved);
}

/* So all hosts of a cluster can have the same settings. */
TEST(a_node_is_named_after_its_host)
{
    struct resolved resolved;
    char machine[256] = "", rows[1024];
    gethostname(machine, sizeof machine - 1);
    snprintf(rows, sizeof rows, "[" ROW("%s", "localhost:1", "localhost:2") "]", machine);
    own_directory_write("c.json", rows);
    assert_true(resolve(&resolved, ARGUMENTS("--cluster-config-path=c.json")));
    assert_string_equal(resolved.config.node_id, machine);
    release(&resolved);

    own_directory_write("c.json", "[" ROW("another", "localhost:1", "localhost:2") "]");
    assert_false(resolve(&resolved, ARGUMENTS("--cluster-config-path=c.json")));
    const char *problem = "the host name); give one of another, or add it to c.json\n";
    assert_non_null(strstr(text_of(&resolved.problems), problem));
    release(&resolved);
}

TEST(an_even_number_of_members_is_warned_of)
{
    struct resolved resolved;
    own_directory_write("c.json",
                        "[" ROW("a", "localhost:1", "localhost:2") "," ROW("b", "localhost:3", "localhost:4") "]");
    assert_true(resolve(&resolved, ARGUMENTS("--id=b", "--cluster-config-path=c.json")));
    assert_string_equal(text_of(&resolved.config.warnings),
                        "cluster_config_path: 2 members tolerate no more failures than 1; use an odd number\n");
    release(&resolved);
}

TEST(problems_of_settings_and_cluster_come_together)
{
    struct resolved resolved;
    own_directory_write("c.json", "[" ROW("a", "localhost:1", "localhost:2") "]");
    assert_false(resolve(&resolved, ARGUMENTS("--id=z", "--cluster-config-path=c.json", "--heartbeat=0")));
    assert_string_equal(
        text_of(&resolved.problems),
        "heartbeat_interval_in_millis: is out of range (0, from --heartbeat); give milliseconds from 5 to 3600000, "
        "or a duration such as 5s\n"
        "node_id: is not in the cluster configuration (\"z\", from --id); give one of a, or add it to c.json\n");
    release(&resolved);

    own_directory_write("c.json", "[" ROW("a", "localhost:1", "nonsense") "]");
    assert_false(
        resolve(&resolved, ARGUMENTS("--id=a", "--api-port=5", "--rpc-port=5", "--cluster-config-path=c.json")));
    assert_string_equal(text_of(&resolved.problems),
                        "cluster_config_path: member 1: api_url isn't a valid address (\"nonsense\", in c.json); write "
                        "it as host:port or http://host:port\n"
                        "rpc_port: is the same as api_port (5, from --rpc-port); give two different ports\n");
    release(&resolved);

    assert_false(resolve(&resolved, ARGUMENTS("--id=a", "--join-mode=zookeeper", "--cluster-config-path=gone")));
    assert_string_equal(
        text_of(&resolved.problems),
        "cluster_mode: is not a valid choice (\"zookeeper\", from --join-mode); give one of static, cluster-file, k8s\n"
        "cluster_config_path: can't be read (\"gone\": No such file or directory); give the file or directory that "
        "lists the members\n");
    release(&resolved);

    /* Errors in other members don't hide that this node isn't in the list. */
    own_directory_write("c.json",
                        "[" ROW("a", "localhost:1", "nonsense") ",7," ROW("b", "localhost:3", "localhost:4") "]");
    assert_false(resolve(&resolved, ARGUMENTS("--id=z", "--cluster-config-path=c.json")));
    assert_string_equal(
        text_of(&resolved.problems),
        "cluster_config_path: member 1: api_url isn't a valid address (\"nonsense\", in c.json); write it as host:port "
        "or http://host:port\n"
        "cluster_config_path: member 2: isn't an object (7, in c.json); write {\"node_id\": …, \"rpc_url\": …, "
        "\"api_url\": …}\n"
        "node_id: is not in the cluster configuration (\"z\", from --id); give one of a, b, or add it to c.json\n");
    release(&resolved);
    own_directory_write("c.json", "[7]");
    assert_false(resolve(&resolved, ARGUMENTS("--id=z", "--cluster-config-path=c.json")));
    assert_non_null(strstr(text_of(&resolved.problems),
                           "node_id: is not in the cluster configuration (\"z\", from --id); add it to c.json\n"));
    release(&resolved);
    /* No port is taken from an address that couldn't be read. */
    own_directory_write("c.json", "[" ROW("a", "localhost:1", "nonsense") "]");
    assert_false(resolve(&resolved, ARGUMENTS("--id=a", "--cluster-config-path=c.json")));
    assert_int_equal(resolved.config.api_port, 7777);
    release(&resolved);
}

TEST(problems_of_both_files_of_a_pod_come_together)
{
    struct resolved resolved;
    assert_int_equal(mkdir("half", 0700), 0);
    own_directory_write("half/labels", "raft-cluster/id=\"x\"\nraft-cluster/size=\"9\"\n");
    assert_false(resolve(&resolved, ARGUMENTS("--id=y-0", "--join-mode=k8s", "--cluster-config-path=half")));
    assert_string_equal(
        text_of(&resolved.problems),
        "cluster_config_path: can't be read (\"half/k8s-ns\": No such file or directory); give the file or directory "
        "that lists the members\n"
        "cluster_config_path: labels: missing label (\"raft-cluster/svcName\"); add it to the pod's labels\n"
        "cluster_config_path: labels: raft-cluster/size isn't a valid cluster size (\"9\"); give a number from 1 to "
        "7\n");
    release(&resolved);

    own_directory_write("half/labels", "raft-cluster/id=\"x\"\nraft-cluster/size=\"1\"\n");
    own_directory_write("half/k8s-ns", "");
    assert_false(resolve(&resolved, ARGUMENTS("--id=y-0", "--join-mode=k8s", "--cluster-config-path=half")));
    assert_string_equal(
        text_of(&resolved.problems),
        "cluster_config_path: labels: missing label (\"raft-cluster/svcName\"); add it to the pod's labels\n"
        "cluster_config_path: k8s-ns: isn't a valid namespace (\"\"); expose metadata.namespace in that file through "
        "the downward API\n"
        "node_id: is not in the cluster configuration (\"y-0\", from --id); give one of x-0, or add it to half\n");
    release(&resolved);
}

TEST(a_port_of_the_file_may_collide_with_one_given)
{
    struct resolved resolved;
    own_directory_write("c.json", "[" ROW("a", "localhost:7777", "localhost:80") "]");
    /* The file's rpc_port is the same as the requested api_port. */
    assert_false(resolve(&resolved, ARGUMENTS("--id=a", "--cluster-config-path=c.json", "--api-port=7777")));
    assert_string_equal(
        text_of(&resolved.problems),
        "rpc_port: is the same as api_port (7777, from cluster_config_path); give two different ports\n");
    release(&resolved);
    /* api_port may equal the default rpc_port if the file changes rpc_port. */
    own_directory_write("c.json", "[" ROW("a", "localhost:7101", "localhost:6666") "]");
    assert_true(resolve(&resolved, ARGUMENTS("--id=a", "--cluster-config-path=c.json", "--api-port=6666")));
    release(&resolved);
}

/* ---- joining an existing cluster ---- */

TEST(a_joining_node_contacts_the_given_members)
{
    struct resolved resolved;
    assert_true(resolve(&resolved, ARGUMENTS("--id=node-4", "--join=127.0.0.1:6661,http://[::1]:6662",
                                             "--rpc-port=6664", "--api-port=7774")));
    const struct configuration *cluster = &resolved.cluster;
    assert_true(cluster->joins);
    assert_int_equal(cluster->count, 3);
    assert_string_equal(cluster->items[0].node_id, "node-4");
    assert_true(cluster->items[0].id == name_hash("node-4"));
    /* The node's advertised address is the local address of its connection to the members. */
    assert_string_equal(cluster->items[0].peer_urls.items[0].host, "127.0.0.1");
    assert_int_equal(cluster->items[0].peer_urls.items[0].port, 6664);
    assert_int_equal(cluster->items[0].client_urls.items[0].port, 7774);
    assert_string_equal(resolved.listen_host, "127.0.0.1");
    assert_string_equal(cluster->items[1].peer_urls.items[0].host, "127.0.0.1");
    assert_int_equal(cluster->items[1].peer_urls.items[0].port, 6661);
    assert_string_equal(cluster->items[2].peer_urls.items[0].host, "::1");
    assert_int_equal(resolved.config.warnings.size, 0);
    release(&resolved);

    assert_true(resolve(&resolved, ARGUMENTS("--id=node-4", "--join=127.0.0.1:6661", "--listen-host=10.0.0.4")));
    assert_string_equal(resolved.cluster.items[0].peer_urls.items[0].host, "10.0.0.4");
    release(&resolved);
}

/* A name can have several addresses, and some of them may belong to machines that are down. */
TEST(a_new_node_has_the_address_that_reaches_a_member)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK + 1)};
    socklen_t size = sizeof address;
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(bind(fd, (struct sockaddr *)&address, size), 0);
    assert_int_equal(listen(fd, 1), 0);
    assert_int_equal(getsockname(fd, (struct sockaddr *)&address, &size), 0);
    char join[64];
    unsigned port = ntohs(address.sin_port);
    snprintf(join, sizeof join, "--join=[::1]:%u,127.0.0.2:%u", port, port);
    struct resolved resolved;
    assert_true(resolve(&resolved, ARGUMENTS("--id=node-4", join)));
    assert_string_equal(resolved.cluster.items[0].peer_urls.items[0].host, "127.0.0.1");
    release(&resolved);
    close(fd);
}

TEST(addresses_with_https_need_a_certificate)
{
    struct resolved resolved;
    own_directory_write("c.json", "[" ROW("a", "https://localhost:1", "localhost:2") "]");
    assert_false(resolve(&resolved, ARGUMENTS("--id=a", "--cluster-config-path=c.json")));
    assert_non_null(strstr(text_of(&resolved.problems), "peer_cert_file: is required, because members have https://"));
    release(&resolved);
    assert_false(resolve(&resolved, ARGUMENTS("--id=a", "--join=https://b:1")));
    assert_non_null(strstr(text_of(&resolved.problems), "peer_cert_file: is required"));
    release(&resolved);
    assert_true(
        resolve(&resolved, ARGUMENTS("--id=a", "--cluster-config-path=c.json", "--peer-auto-tls", "--auto-tls")));
    assert_true(resolved.cluster.items[0].client_urls.items[0].https);
    release(&resolved);
}

TEST(invalid_join_addresses_are_explained)
{
    static const char *const bad[] = {
        "--join=",
        "--join=10.0.0.1",
        "--join=10.0.0.1:6666,",
        "--join=,10.0.0.1:6666",
        "--join=a:1,b",
        "--join=a:1 b:2",
        "--join=a:1,a:2,a:3,a:4,a:5,a:6,a:7,a:8,a:9,a:10", /* more members than a cluster can have beside this node */
    };
    for (size_t i = 0; i < ARRAY_COUNT(bad); i++) {
        struct resolved resolved;
        char text[128];
        snprintf(text, sizeof text, "%s", bad[i]);
        if (resolve(&resolved, ARGUMENTS("--id=a", text))) fail_msg("%s is accepted", bad[i]);
        if (strncmp(text_of(&resolved.problems), "join: ", 6) != 0) fail_msg("%s", text_of(&resolved.problems));
        release(&resolved);
    }
    struct resolved resolved;
    own_directory_write("c.json", "[" ROW("a", "localhost:1", "localhost:2") "]");
    assert_false(resolve(&resolved, ARGUMENTS("--id=a", "--join=b:1", "--cluster-config-path=c.json")));
    assert_non_null(strstr(text_of(&resolved.problems), "join: can't be used with cluster_config_path"));
    release(&resolved);
}

/* The StatefulSet was scaled up. */
TEST(a_further_pod_joins_the_first_ones)
{
    assert_int_equal(mkdir("scaled", 0700), 0);
    own_directory_write("scaled/labels", LABELS);
    own_directory_write("scaled/k8s-ns", "prod");
    static const struct {
        char *id;
        bool good;
    } cases[] = {{"--id=coracle-2", true}, {"--id=coracle-3", true},  {"--id=coracle-12", true},
                 {"--id=coracle-", false}, {"--id=coracle-x", false}, {"--id=coracle-3x", false},
                 {"--id=other-3", false}};
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct resolved resolved;
        bool good = resolve(&resolved, ARGUMENTS(cases[i].id, "--join-mode=k8s", "--cluster-config-path=scaled"));
        if (good != cases[i].good) fail_msg("%s: %s", cases[i].id, text_of(&resolved.problems));
        assert_int_equal(good && resolved.cluster.joins, good && i > 0);
        if (resolved.cluster.joins) {
            assert_int_equal(resolved.cluster.count, 4);
            assert_string_equal(resolved.cluster.items[3].node_id, cases[i].id + strlen("--id="));
        }
        if (i == 1) assert_string_equal(resolved.cluster.items[3].peer_urls.items[0].host, "coracle-3.peers");
        if (i == 1) {
            /* The other members expect the pod at its actual address. */
            struct configuration pods;
            join_k8s_list_pods(&resolved.cluster.items[0], &pods);
            assert_int_equal(pods.count, MEMBERS_MAX);
            assert_string_equal(pods.items[3].node_id, "coracle-3");
            assert_non_null(member_urls_find_common(&pods.items[3].peer_urls, &resolved.cluster.items[3].peer_urls));
        }
        release(&resolved);
    }
}

int main(void)
{
    return unit_run(own_directory_enter, own_directory_leave);
}
