/*
 * The files of a local cluster. A node accepts the configurations, and a pid file counts only if the process is that
 * node.
 */
#include <stdlib.h>
#include <unistd.h>

#include <signal.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/wait.h>

#include "../unit.h"
#include "base/mem.h"
#include "cli/cli.h"
#include "cli/cluster/node_view.h"
#include "cli/commands.h"
#include "cli/run/local_cluster.h"
#include "node/config.h"

static char directory[512];

static int enter_directory(void **state)
{
    (void)state;
    const char *base = getenv("TMPDIR");
    snprintf(directory, sizeof directory, "%s/coracle-local-XXXXXX", base != NULL ? base : P_tmpdir);
    assert_non_null(mkdtemp(directory));
    return chdir(directory);
}

static int leave_directory(void **state)
{
    (void)state;
    char command[600];
    assert_int_equal(chdir("/"), 0);
    snprintf(command, sizeof command, "rm -rf %s", directory);
    return system(command);
}

static int run_cluster(const char *line)
{
    char text[256];
    char *words[16];
    int count = 0;
    snprintf(text, sizeof text, "%s", line);
    for (char *word = strtok(text, " "); word != NULL; word = strtok(NULL, " ")) words[count++] = word;
    return cluster_command(count, words);
}

TEST(nodes_accept_the_files_that_init_creates)
{
    assert_int_equal(run_cluster("init --cluster-size=3 --cluster-dir=a/b --node-prefix=node --api-port-start=7001 "
                                 "--rpc-port-start=6001"),
                     CLI_OK);
    for (unsigned i = 1; i <= 3; i++) {
        char flag[64];
        char name[16];
        char *arguments[] = {flag};
        char *none[] = {NULL};
        struct config config;
        struct configuration cluster;
        char listen_host[ADDRESS_BYTES_MAX + 1];
        struct buffer problems = {0};
        snprintf(flag, sizeof flag, "--config-file=a/b/node-%u/config.json", i);
        snprintf(name, sizeof name, "node-%u", i);
        assert_true(config_load(&config, 1, arguments, none, &problems));
        assert_true(join_resolve(&config, &cluster, listen_host, &problems));
        assert_true(config_check_paths(&config, &problems));
        assert_int_equal(config.warnings.size, 0);
        assert_string_equal(config.node_id, name);
        assert_int_equal(config.api_port, 7000 + i);
        assert_int_equal(config.rpc_port, 6000 + i);
        assert_int_equal(cluster.count, 3);
        assert_string_equal(listen_host, "127.0.0.1");
        struct stat secret;
        assert_int_equal(stat(config.cluster_secret_file, &secret), 0);
        assert_int_equal(secret.st_mode & 0777, 0600);
        config_free(&config);
    }
}

TEST(a_secure_one_has_certificates_for_both_ports)
{
    assert_int_equal(run_cluster("init --cluster-size=3 --cluster-dir=secure --secure"), CLI_OK);
    char flag[] = "--config-file=secure/node-2/config.json";
    char *arguments[] = {flag}, *none[] = {NULL};
    struct config config;
    struct configuration cluster;
    char listen_host[ADDRESS_BYTES_MAX + 1];
    struct buffer problems = {0};
    assert_true(config_load(&config, 1, arguments, none, &problems));
    assert_true(join_resolve(&config, &cluster, listen_host, &problems));
    assert_true(config_check_paths(&config, &problems)); /* this also reads the certificates */
    assert_int_equal(config.warnings.size, 0);
    struct join_listen listen = join_listen_on(&config, listen_host);
    assert_true(listen.clients.items[0].https);
    assert_true(listen.peers.items[0].https);
    config_free(&config);

    struct local_cluster local;
    assert_true(local_cluster_open("secure", &local));
    assert_true(local_cluster_is_secure(&local.members));
    assert_int_equal(access(local.certificate, R_OK), 0);
    /* The URLs stay secure when their ports change. */
    local.members.items[1].client_urls.items[0].port = 7000;
    assert_true(local_cluster_write_ports(&local));
    local_cluster_close(&local);
    assert_true(local_cluster_open("secure", &local));
    assert_true(local.members.items[1].client_urls.items[0].https);
    assert_int_equal(local.members.items[1].client_urls.items[0].port, 7000);
    local_cluster_close(&local);
}

TEST(an_existing_cluster_is_left_alone)
{
    assert_int_equal(run_cluster("init --cluster-dir=twice --cluster-size=1"), CLI_OK);
    assert_int_equal(run_cluster("init --cluster-dir=twice --cluster-size=5"), CLI_FAILED);
    struct local_cluster cluster;
    assert_true(local_cluster_open("twice", &cluster));
    assert_int_equal(cluster.members.count, 1);
    local_cluster_close(&cluster);
}

TEST(bad_arguments_create_nothing)
{
    static const char *const lines[] = {
        "",
        "nonsense",
        "init --cluster-dir=none --cluster-size=0",
        "init --cluster-dir=none --cluster-size=8",
        "init --cluster-dir=none --node-prefix=-x",
        "init --cluster-dir=none --node-prefix=a/b",
        "init --cluster-dir=none --api-port-start=65534",
        "init --cluster-dir=none --api-port-start=6668",
        "init --cluster-dir=none --api-port-start=6664",
        "init --cluster-dir=none surplus",
        "up --nope",
        "down --nope",
        "status --nope",
    };
    for (size_t i = 0; i < ARRAY_COUNT(lines); i++) {
        assert_int_equal(run_cluster(lines[i]), CLI_USAGE);
        assert_int_not_equal(access("none", F_OK), 0);
    }
    assert_int_equal(run_cluster("up --cluster-dir=none"), CLI_FAILED);
    assert_int_equal(run_cluster("down --cluster-dir=none"), CLI_FAILED);
    /* Adjacent ports are just enough. */
    assert_int_equal(run_cluster("init --cluster-dir=fits --api-port-start=6669 --node-prefix=n-"), CLI_OK);
    assert_int_equal(access("fits/n-3/config.json", F_OK), 0);
}

TEST(a_pid_is_trusted_only_if_it_is_a_node)
{
    struct local_cluster cluster;
    assert_int_equal(run_cluster("init --cluster-dir=pids --cluster-size=3"), CLI_OK);
    assert_true(local_cluster_open("pids", &cluster));
    assert_int_equal(local_cluster_running_count(&cluster), 0);

    /* A foreign process, a process whose command line names the configuration, and a process that doesn't exist. */
    pid_t node = fork();
    if (node == 0) {
        execl("/bin/sh", "sh", "-c", "while :; do sleep 1; done", cluster.nodes[1].config_file, (char *)NULL);
        _exit(127);
    }
    const pid_t pids[] = {getpid(), node, 999999999};
    for (unsigned i = 0; i < 3; i++) {
        FILE *stream = fopen(cluster.nodes[i].pid_file, "w");
        fprintf(stream, "%d\n", (int)pids[i]);
        fclose(stream);
    }
    for (int i = 0; i < 500 && local_cluster_running_count(&cluster) == 0; i++) {
        usleep(10000); /* until the child has called exec */
        local_cluster_find_running(&cluster);
    }
    assert_int_equal(cluster.nodes[0].pid, 0);
    assert_int_equal(cluster.nodes[1].pid, node);
    assert_int_equal(cluster.nodes[2].pid, 0);

    /* Stopping the cluster terminates only the second process, and removes only its pid file. */
    assert_true(local_cluster_stop(&cluster, 10000));
    assert_int_equal(local_cluster_running_count(&cluster), 0);
    assert_int_not_equal(access(cluster.nodes[1].pid_file, F_OK), 0);
    assert_int_equal(kill(node, 0), -1);
    local_cluster_close(&cluster);
}

TEST(a_node_that_ignores_the_signal_is_killed)
{
    struct local_cluster cluster;
    assert_int_equal(run_cluster("init --cluster-dir=stubborn --cluster-size=1"), CLI_OK);
    assert_true(local_cluster_open("stubborn", &cluster));
    pid_t node = fork();
    if (node == 0) {
        signal(SIGTERM, SIG_IGN); /* stays ignored after exec */
        execl("/bin/sh", "sh", "-c", "while :; do sleep 1; done", cluster.nodes[0].config_file, (char *)NULL);
        _exit(127);
    }
    cluster.nodes[0].pid = node;
    usleep(100000);
    assert_false(local_cluster_stop(&cluster, 50));
    assert_int_equal(cluster.nodes[0].pid, 0);
    local_cluster_close(&cluster);
}

/* ---- what a node reports about itself ---- */

static const char view_text[] =
    "{\"cluster_id\":\"00\",\"node_id\":\"b\",\"member_id\":\"02\",\"leader\":\"a\",\"leader_id\":\"01\",\"role\":"
    "\"follower\",\"term\":4,"
    "\"commit_index\":10,\"applied_index\":9,\"revision\":7,\"apply_hash\":\"ff\",\"recovering\":false,\"diverged\":"
    "false,"
    "\"disk_full\":false,\"alarms\":[],\"members\":[{\"node_id\":\"a\",\"api_address\":\"h:1\",\"reachable\":true,\"is_"
    "leader\":true,"
    "\"match_index\":8},{\"node_id\":\"b\",\"api_address\":\"h:2\",\"reachable\":false,\"is_leader\":false}]}";

TEST(a_view_is_read)
{
    struct node_view view;
    assert_true(node_view_read(view_text, &view));
    assert_string_equal(view.cluster_id, "00");
    assert_string_equal(view.node_id, "b");
    assert_string_equal(view.leader, "a");
    assert_string_equal(view.role, "follower");
    assert_int_equal(view.term, 4);
    assert_int_equal(view.commit_index, 10);
    assert_int_equal(view.applied_index, 9);
    assert_int_equal(view.member_count, 2);
    assert_true(view.members[0].reachable && view.members[0].match_known);
    assert_int_equal(view.members[0].match_index, 8);
    assert_false(view.members[1].reachable || view.members[1].match_known);
    assert_string_equal(node_view_health(&view), "ok");
    view.over_quota = true;
    assert_string_equal(node_view_health(&view), "over quota");
    view.disk_full = true;
    assert_string_equal(node_view_health(&view), "disk full");
    view.recovering = true;
    assert_string_equal(node_view_health(&view), "recovering");
    view.diverged = true;
    assert_string_equal(node_view_health(&view), "diverged");

    struct buffer json = {0};
    assert_true(node_view_json("{\"term\":4,\"members\":[{\"a\":[]},5]}", "h:2", &json));
    assert_true(bytes_equal(buffer_bytes(&json),
                            bytes_of_string("{\"term\": 4, \"members\": [{\"a\": []}, 5], \"endpoint\": \"h:2\"}")));
    buffer_free(&json);
}

TEST(an_invalid_view_is_rejected)
{
    static const char *const texts[] = {"", "{}", "[]", "{\"members\":5}", "{\"members\":[", "null"};
    for (size_t i = 0; i < ARRAY_COUNT(texts); i++) {
        struct node_view view;
        assert_false(node_view_read(texts[i], &view));
        struct buffer json = {0};
        assert_false(node_view_json(texts[i], "h:1", &json));
    }
    /* Members above the limit are dropped, and names that are too long are truncated. */
    struct buffer text = {0};
    struct node_view view;
    buffer_append_string(&text, "{\"members\":[");
    for (int i = 0; i < 20; i++) buffer_append_format(&text, "%s{\"node_id\":\"%0300d\"}", i > 0 ? "," : "", i);
    buffer_append(&text, "]}", sizeof "]}");
    assert_true(node_view_read((const char *)text.data, &view));
    assert_int_equal(view.member_count, MEMBERS_MAX);
    assert_int_equal(strlen(view.members[0].node_id), NODE_ID_BYTES_MAX);
    assert_string_equal(node_view_health(&view), "no leader");
    buffer_free(&text);
}

int main(void)
{
    return unit_run(enter_directory, leave_directory);
}
