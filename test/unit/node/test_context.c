/*
 * A node with the real ports starts, locks out a second node, releases its TCP ports, and reports why it couldn't
 * start.
 */
#include <stdlib.h>
#include <unistd.h>

#include <arpa/inet.h>
#include <signal.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/wait.h>

#include "../unit.h"
#include "node/config.h"
#include "node/context.h"
#include "own_directory.h"

/* Finds a free port, and returns the socket that holds it. The caller closes the socket. */
static int reserve_port(uint16_t *port)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    assert_true(fd >= 0);
    /* Not an ephemeral port: once we release it, the kernel could give that to another test. */
    static uint16_t next = 17000;
    do {
        assert_true(next < 19000);
        *port = next++;
        address.sin_port = htons(*port);
    } while (bind(fd, (struct sockaddr *)&address, sizeof address) != 0);
    assert_int_equal(listen(fd, 1), 0);
    return fd;
}

struct node {
    struct config config;
    struct configuration cluster;
    char listen_host[ADDRESS_BYTES_MAX + 1];
    struct context *context;
    struct lifecycle_error error;
};

static void configure(struct node *node, const char *data, uint16_t api_port, uint16_t rpc_port)
{
    char texts[3][96];
    char id[] = "--id=one";
    char level[] = "--log-level=error";
    char *none[] = {NULL};
    struct buffer problems = {0};
    snprintf(texts[0], sizeof texts[0], "--data-dir=%s", data);
    snprintf(texts[1], sizeof texts[1], "--api-port=%u", api_port);
    snprintf(texts[2], sizeof texts[2], "--rpc-port=%u", rpc_port);
    char *arguments[] = {id, level, texts[0], texts[1], texts[2]};
    *node = (struct node){0};
    assert_true(config_load(&node->config, ARRAY_COUNT(arguments), arguments, none, &problems));
    assert_true(join_resolve(&node->config, &node->cluster, node->listen_host, &problems));
}

static bool start(struct node *node)
{
    struct join_listen listen = join_listen_on(&node->config, node->listen_host);
    node->context = context_new(&node->config, &node->cluster, &listen, "99.0.0");
    return context_start(node->context, &node->error);
}

static bool destroy(struct node *node)
{
    bool good = context_destroy(node->context, &node->error);
    config_free(&node->config);
    return good;
}

static void free_ports(uint16_t *first, uint16_t *second)
{
    int a = reserve_port(first);
    int b = reserve_port(second);
    close(a);
    close(b);
}

TEST(the_configuration_reaches_the_server)
{
    struct node node;
    struct server_config server;
    configure(&node, "d", 81, 82);
    struct join_listen listen = join_listen_on(&node.config, node.listen_host);
    context_server_config(&node.config, &node.cluster, &listen, "1.2.3", &server);
    assert_string_equal(server.member.node_id, "one");
    assert_int_equal(server.member.members.count, 1);
    assert_string_equal(server.member.members.items[0].node_id, "one");
    assert_string_equal(server.member.members.items[0].peer_urls.items[0].host, "localhost");
    assert_int_equal(server.member.members.items[0].peer_urls.items[0].port, 82);
    assert_string_equal(server.member.members.items[0].client_urls.items[0].host, "localhost");
    assert_int_equal(server.member.members.items[0].client_urls.items[0].port, 81);
    assert_string_equal(server.listen.items[0].host, "127.0.0.1");
    assert_int_equal(server.listen.items[0].port, 81);
    assert_int_equal(server.member.listen.items[0].port, 82);
    assert_string_equal(server.member.log_directory, "d/member/log");
    assert_string_equal(server.member.log_metadata_file, "d/member/log/metadata");
    assert_string_equal(server.member.raft_state_file, "d/member/state");
    assert_string_equal(server.member.lock_file, "d/member/state.lock");
    assert_string_equal(server.member.snapshot_directory, "d/member/snapshot");
    assert_true(server.member.election_timeout == 1000 * TIME_NS_PER_MS);
    assert_true(server.member.heartbeat_interval == 100 * TIME_NS_PER_MS);
    /* etcd's timeout; clients may request another one. */
    assert_true(server.api_timeout == 7000 * TIME_NS_PER_MS);
    assert_false(server.api_timeout_is_limit);
    assert_true(server.member.forward_timeout == 0);
    assert_string_equal(server.member.version, "1.2.3");
    config_free(&node.config);
}

TEST(a_node_starts_and_stops_without_having_run)
{
    struct node node;
    uint16_t api;
    uint16_t rpc;
    free_ports(&api, &rpc);
    configure(&node, "plain", api, rpc);
    assert_true(start(&node));
    assert_true(destroy(&node));
    assert_int_equal(node.error.failure_count, 0);
    assert_int_equal(access("plain/member/state", F_OK), 0);
    /* The node starts again with the same data and ports. */
    configure(&node, "plain", api, rpc);
    assert_true(start(&node));
    assert_true(destroy(&node));
}

/* Starts a child that sends the signal once the node responds. An earlier signal would kill the node immediately. */
static pid_t signal_when_it_runs(uint16_t api_port)
{
    pid_t node = getpid(), child = fork();
    if (child != 0) return child;
    static const char request[] = "GET /livez HTTP/1.1\r\nHost: node\r\n\r\n";
    struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons(api_port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    char response[1];
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    bool responded = connect(fd, (struct sockaddr *)&address, sizeof address) == 0 &&
                     write(fd, request, sizeof request - 1) > 0 && read(fd, response, 1) == 1;
    kill(node, responded ? SIGTERM : SIGABRT);
    _exit(0);
}

TEST(a_signal_shuts_down_gracefully)
{
    struct node node;
    uint16_t api;
    uint16_t rpc;
    free_ports(&api, &rpc);
    configure(&node, "signalled", api, rpc);
    assert_true(start(&node));
    pid_t child = signal_when_it_runs(api);
    assert_int_equal(context_run(node.context), NODE_EXIT_OK);
    assert_int_equal(waitpid(child, NULL, 0), child);
    assert_true(destroy(&node));
    assert_int_equal(node.error.failure_count, 0);
}

TEST(a_second_node_on_the_same_data_is_rejected)
{
    struct node first;
    struct node second;
    uint16_t api;
    uint16_t rpc;
    free_ports(&api, &rpc);
    configure(&first, "shared", api, rpc);
    assert_true(start(&first));
    free_ports(&api, &rpc);
    configure(&second, "shared", api, rpc);
    assert_false(start(&second));
    assert_int_equal(lifecycle_error_code(&second.error), ERR_LOCKED);
    assert_string_equal(second.error.failures[0].component, "node");
    assert_non_null(strstr(second.error.failures[0].text, "shared/member/state.lock"));
    destroy(&second);
    assert_true(destroy(&first));
}

TEST(a_port_in_use_is_named)
{
    struct node node;
    uint16_t used;
    uint16_t rpc;
    int holder = reserve_port(&used);
    int other = reserve_port(&rpc);
    close(other);
    configure(&node, "port", used, rpc);
    assert_false(start(&node));
    assert_int_equal(lifecycle_error_code(&node.error), ERR_ADDRESS_IN_USE);
    char port[16];
    snprintf(port, sizeof port, "%u", used);
    assert_non_null(strstr(node.error.failures[0].text, port));
    destroy(&node);
    close(holder);
    /* The failed start left nothing behind that could prevent the next one. */
    configure(&node, "port", used, rpc);
    assert_true(start(&node));
    assert_true(destroy(&node));
}

/* The data directory was copied to a node that is meant to join the first one. */
TEST(data_of_another_node_are_rejected)
{
    struct node node;
    uint16_t api;
    uint16_t rpc;
    free_ports(&api, &rpc);
    configure(&node, "theirs", api, rpc);
    assert_true(start(&node));
    assert_true(destroy(&node));
    configure(&node, "theirs", api, rpc);
    node.config.node_id = "two";
    configured_member_set_name(&node.cluster.items[0], "two");
    node.cluster.joins = true;
    assert_false(start(&node));
    assert_int_equal(lifecycle_error_code(&node.error), ERR_CONFIG);
    assert_non_null(strstr(node.error.failures[0].text, "\"one\""));
    destroy(&node);
}

int main(void)
{
    return unit_run(own_directory_enter, own_directory_leave);
}
