/*
 * cluster.c - `coracle cluster init`, `up`, `kill`, `cut`, `start`, `down` and `status`: a local cluster for
 * experiments and tests. local_cluster.c manages its files and processes.
 */
#include "cli/cli.h"
#include "cli/commands.h"

#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "backup/restore/slots_file.h"
#include "base/mem.h"
#include "base/shell_word.h"
#include "base/types.h"
#include "cli/cluster/node_view.h"
#include "cli/run/local_cluster.h"
#include "codec/json.h"
#include "node/config.h"
#include "os/disk.h"
#include "os/loop.h"
#include "replog/files/disk_tools.h"
#include "replog/files/raft_state.h"

#define LEADER_WAIT_S 30
#define LEADER_POLL_MS 50u
#define STOP_GRACE_MS 15000u
#define LOG_TAIL_BYTES 800

#define DIRECTORY_ROW(directory)                                                                                       \
    OPT_TEXT("cluster-dir", (directory), "DIR",                                                                        \
             "The directory for the cluster's configuration, logs and data; also CORACLE_CLUSTER_DIR.")

/* These commands find the endpoints in the cluster's directory, so they take only some of the connection flags. */
#define CREDENTIALS_TEXT                                                                                               \
    "See `coracle connection` for the flags for authentication and TLS, such as --user and --cacert.\n"

/* ---- ports ---- */

#define PORTS_ROWS(api, rpc, least, default_text)                                                                      \
    OPT_NUMBER("api-port-start", (api), "PORT",                                                                        \
               "The first node's client port. Each further node uses the next port." default_text, .low = (least),     \
               .high = 65535),                                                                                         \
        OPT_NUMBER("rpc-port-start", (rpc), "PORT",                                                                    \
                   "The first node's peer port. Each further node uses the next port." default_text, .low = (least),   \
                   .high = 65535)

/* Assigns consecutive ports to the members, starting at `api` and `rpc`; 0 keeps the current ports. On failure, prints
   the error and returns false. */
static bool set_ports(struct configuration *members, uint64_t api, uint64_t rpc)
{
    uint32_t count = members->count;
    if (api + count > 65536 || rpc + count > 65536) {
        return cli_error("the last node's port would exceed 65535; use a lower start port");
    }
    for (uint32_t i = 0; i < count; i++) {
        if (api > 0) members->items[i].client_urls.items[0].port = (uint16_t)(api + i);
        if (rpc > 0) members->items[i].peer_urls.items[0].port = (uint16_t)(rpc + i);
    }
    for (uint32_t i = 0; i < count * count; i++) {
        const struct member_urls *clients = &members->items[i / count].client_urls;
        if (clients->items[0].port != members->items[i % count].peer_urls.items[0].port) continue;
        return cli_error("the API ports and the RPC ports overlap; choose start ports that are further apart");
    }
    return true;
}

/* ---- init ---- */

struct init_options {
    const char *directory;
    const char *prefix;
    uint64_t size, api_port_start, rpc_port_start;
    bool secure, witness, dry_run;
};

/* Lists the members that the options describe. Returns false after printing the reason. */
static bool list_members(const struct init_options *options, struct configuration *out)
{
    size_t prefix_size = strlen(options->prefix);
    const char *separator = prefix_size > 0 && options->prefix[prefix_size - 1] == '-' ? "" : "-";
    *out = (struct configuration){.count = (uint32_t)options->size};
    for (uint32_t i = 0; i < out->count; i++) {
        struct configured_member *member = &out->items[i];
        char node_id[NODE_ID_BYTES_MAX + 1];
        int size = snprintf(node_id, sizeof node_id, "%s%s%u", options->prefix, separator, i + 1);
        if (size >= (int)sizeof node_id || !node_id_is_valid(bytes_of_string(node_id))) {
            return cli_error("invalid node name prefix \"%s\": use letters, digits, '-', '_' and '.'", options->prefix);
        }
        configured_member_set_name(member, node_id);
        member->peer_urls = member->client_urls = member_urls_of("127.0.0.1", 0);
        member->client_urls.items[0].https = options->secure;
    }
    if (options->witness && out->count < 3) {
        return cli_error("--witness requires at least three nodes; use --cluster-size=3 or 5");
    }
    out->items[out->count - 1].witness = options->witness;
    return set_ports(out, options->api_port_start, options->rpc_port_start);
}

static int cluster_init_command(int argument_count, char **arguments)
{
    struct init_options options = {local_cluster_default_directory(), "node", 3, 7777, 6666, false, false, false};
    const struct option_row rows[] = {
        DIRECTORY_ROW(&options.directory),
        OPT_NUMBER("cluster-size", &options.size, "N", "The number of nodes; an odd number is best.", .low = 1,
                   .high = VOTERS_MAX),
        OPT_TEXT("node-prefix", &options.prefix, "NAME", "The nodes are NAME-1, NAME-2, …"),
        PORTS_ROWS(&options.api_port_start, &options.rpc_port_start, 1, ""),
        OPT_SWITCH("secure", &options.secure,
                   "Also create certificates, and certs/root.context. All connections then use TLS, and every client "
                   "needs a certificate."),
        OPT_SWITCH("witness", &options.witness, "The last node is a witness: it votes, but has no data."),
        OPT_SWITCH("dry-run", &options.dry_run, "Only print the files that would be created."),
    };
    const struct option_table table = {
        .usage = "coracle cluster init [flags]",
        .description = "Creates the directories and configuration of a local cluster, without starting it.\n",
        .examples = "  coracle cluster init\n"
                    "  coracle cluster init --secure && coracle cluster up\n"
                    "  coracle cluster init --cluster-size=5 --cluster-dir=five --api-port-start=9001\n",
        OPTION_ROWS(rows),
    };
    struct configuration members;
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, NULL, NULL);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);
    if (!list_members(&options, &members)) return CLI_USAGE;
    if (options.dry_run) return local_cluster_print(options.directory, &members) ? CLI_OK : CLI_FAILED;
    if (!local_cluster_create(options.directory, &members)) return CLI_FAILED;
    printf("created a %u-node cluster in %s\n", members.count, options.directory);
    for (uint32_t i = 0; i < members.count; i++) {
        const struct configured_member *member = &members.items[i];
        const struct member_url *client = &member->client_urls.items[0], *peer = &member->peer_urls.items[0];
        printf("  %s  api %s:%u  rpc %s:%u%s\n", member->node_id, client->host, client->port, peer->host, peer->port,
               member->witness ? "  witness" : "");
    }
    bool is_default = options.directory == local_cluster_default_directory();
    printf("start it with: coracle cluster up%s%s\n",
           is_default ? "" : " --cluster-dir=", is_default ? "" : shell_word_of(options.directory).text);
    return CLI_OK;
}

/* ---- reaching the nodes ---- */

/* Sets the nodes' endpoints, and the certificate for connecting to them. `endpoints` must live as long as `options`. */
static void set_access(const struct local_cluster *cluster, struct buffer *endpoints, struct remote_options *options)
{
    local_cluster_append_endpoints(cluster, true, endpoints);
    options->endpoints = buffer_string(endpoints);
    options->tls =
        (struct remote_tls){.ca_file = cluster->ca_file, .certificate = cluster->certificate, .key = cluster->key};
}

/* Prints what clients need in order to reach this cluster, if anything. */
static void print_access(const struct local_cluster *cluster)
{
    char *selected = realpath(local_cluster_default_directory(), NULL);
    if (selected == NULL || strcmp(selected, cluster->directory) != 0)
        printf("To send commands to this cluster: export CORACLE_CLUSTER_DIR=%s\n", cluster->directory);
    free(selected);
    const char *variable = remote_endpoints_variable();
    if (variable != NULL) printf("Commands go to the nodes in %s, as long as that variable is set.\n", variable);
    if (cluster->ca_file == NULL) return;
    printf("Commands use the certificate of the user root. Other clients, and commands with --endpoints, need:\n"
           "  --cacert %s --cert %s --key %s\n",
           cluster->ca_file, cluster->certificate, cluster->key);
}

/* ---- waiting for a leader ---- */

static void print_log_tail(const struct local_node *node)
{
    char tail[LOG_TAIL_BYTES];
    FILE *stream = fopen(node->log_file, "re");
    if (stream == NULL) return;
    fseek(stream, 0, SEEK_END);
    long size = ftell(stream);
    fseek(stream, size > LOG_TAIL_BYTES ? size - LOG_TAIL_BYTES : 0, SEEK_SET);
    size_t got = fread(tail, 1, sizeof tail, stream);
    fclose(stream);
    /* The first line is incomplete, unless the whole file was read. */
    const char *line_end = size > LOG_TAIL_BYTES ? memchr(tail, '\n', got) : NULL;
    size_t skip = line_end != NULL ? (size_t)(line_end + 1 - tail) : 0;
    fwrite(tail + skip, 1, got - skip, stderr);
}

/* Returns true if the status in `view` comes from this local node. Names and ports aren't enough to tell, because every
   default cluster has a node-1 on the same port. So the reported cluster ID, which is random, is compared with the one
   in the node's data directory. */
static bool view_matches_data(const struct local_node *node, const struct node_view *view)
{
    struct os_disk disk;
    struct buffer file = {0};
    struct raft_state state;
    uint64_t generation;
    char corruption[SLOT_CORRUPTION_BYTES], cluster_id[17];
    char *data = config_data_directory(node->data), *path = path_join(data, "state");
    os_disk_init(&disk);
    slots_file_read(&disk.port, path, &file);
    bool known =
        raft_state_decode(buffer_bytes(&file), &state, &generation, corruption) == ERR_OK && state.cluster_id != 0;
    os_disk_destroy(&disk);
    buffer_free(&file);
    mem_free(path);
    mem_free(data);
    if (!known) return false; /* the cluster is still bootstrapping */
    snprintf(cluster_id, sizeof cluster_id, "%016" PRIx64, state.cluster_id);
    return strcmp(cluster_id, view->cluster_id) == 0 && strcmp(state.node_id, view->node_id) == 0;
}

/* Returns false if the node didn't respond, or if a different process responded at its address. */
static bool read_view(const struct local_cluster *cluster, uint32_t i, const struct node_response *response,
                      struct node_view *view)
{
    return response->error == ERR_OK && node_view_read(response->text, view) &&
           view_matches_data(&cluster->nodes[i], view);
}

/* Returns true if every node that this process started or reconnected is responding and knows the leader. Stores the
   leader's name in `leader`, or "" if the nodes require authentication to reveal it. */
static bool all_nodes_know_leader(const struct local_cluster *cluster, const struct remote_options *options,
                                  char *leader, size_t capacity)
{
    struct node_response views[CLIENT_ENDPOINTS_MAX], readiness[CLIENT_ENDPOINTS_MAX];
    uint32_t count = query_nodes(options, NODE_VIEW_PATH, views);
    /* /readyz needs no credentials. A node is ready when it can serve reads, which requires a leader. */
    uint32_t readiness_count = query_nodes(options, "/readyz", readiness);
    bool good = count > 0 && readiness_count == count;
    for (uint32_t i = 0; good && i < count; i++) {
        struct node_view view = {0};
        if (!cluster->nodes[i].is_child && !cluster->nodes[i].rejoins) continue;
        good = error_http_status(views[i].error) == 401
                   ? readiness[i].error == ERR_OK
                   : read_view(cluster, i, &views[i], &view) && view.leader[0] != '\0';
        /* A node that was just reconnected might still report the leader from before its partition. So for such a node,
           also require that /readyz succeeds. */
        if (cluster->nodes[i].rejoins && readiness[i].error != ERR_OK) good = false;
        if (good) snprintf(leader, capacity, "%s", view.leader);
    }
    node_responses_free(views, count);
    node_responses_free(readiness, readiness_count);
    return good;
}

enum leader_wait { LEADER_ELECTED, LEADER_MISSING, LEADER_NODE_EXITED, LEADER_INTERRUPTED };

/* Waits until all started nodes know the leader. `signals` must be blocked; any of them aborts the wait. */
static enum leader_wait wait_for_local_leader(struct local_cluster *cluster, const sigset_t *signals, char *leader,
                                              size_t capacity)
{
    struct buffer endpoints = {0};
    struct remote_options options = {.timeout_ms = 1000};
    set_access(cluster, &endpoints, &options);
    enum leader_wait outcome = LEADER_MISSING;
    time_ns end = clock_now() + LEADER_WAIT_S * TIME_NS_PER_S;
    while (outcome == LEADER_MISSING && clock_now() < end) {
        struct timespec pause = {.tv_nsec = LEADER_POLL_MS * 1000000};
        if (all_nodes_know_leader(cluster, &options, leader, capacity)) outcome = LEADER_ELECTED;
        local_cluster_reap(cluster);
        for (uint32_t i = 0; i < cluster->members.count; i++) {
            if (cluster->nodes[i].is_child && cluster->nodes[i].pid == 0) outcome = LEADER_NODE_EXITED;
        }
        if (outcome == LEADER_MISSING && sigtimedwait(signals, NULL, &pause) > 0) outcome = LEADER_INTERRUPTED;
    }
    buffer_free(&endpoints);
    return outcome;
}

/* ---- up ---- */

static void print_serve_commands(const struct local_cluster *cluster)
{
    char *executable = cli_executable_path();
    for (uint32_t i = 0; i < cluster->members.count; i++) {
        printf("%s serve --config-file %s\n", executable, cluster->nodes[i].config_file);
    }
    mem_free(executable);
}

static void print_running(const struct local_cluster *cluster, const char *leader)
{
    printf("%s is the leader\n", leader[0] != '\0' ? leader : "one of the nodes");
    for (uint32_t i = 0; i < cluster->members.count; i++) {
        const struct configured_member *member = &cluster->members.items[i];
        const struct member_url *url = &member->client_urls.items[0];
        printf("  %s  %s://%s:%u  pid %d  log %s\n", member->node_id, url->https ? "https" : "http", url->host,
               url->port, (int)cluster->nodes[i].pid, cluster->nodes[i].log_file);
    }
    print_access(cluster);
    const struct member_url *first = &cluster->members.items[0].client_urls.items[0];
    printf("Web console: %s://%s:%u/console/\n", first->https ? "https" : "http", first->host, first->port);
    fflush(stdout);
}

static bool start_missing(struct local_cluster *cluster, bool bound)
{
    for (uint32_t i = 0; i < cluster->members.count; i++) {
        if (cluster->nodes[i].pid == 0 && !local_cluster_start_node(cluster, i, bound)) return false;
    }
    return true;
}

/* Reports each child node that has exited, once. */
static void report_exited_nodes(struct local_cluster *cluster)
{
    for (uint32_t i = 0; i < cluster->members.count; i++) {
        if (cluster->nodes[i].pid != 0 || !cluster->nodes[i].is_child) continue;
        cluster->nodes[i].is_child = false;
        cli_fail(CLI_FAILED, "%s has exited; last lines of its log, %s:", cluster->members.items[i].node_id,
                 cluster->nodes[i].log_file);
        print_log_tail(&cluster->nodes[i]);
    }
}

/* Clears the PIDs of nodes that were already running, so that this process doesn't stop them. */
static void forget_others(struct local_cluster *cluster)
{
    for (uint32_t i = 0; i < cluster->members.count; i++) {
        if (!cluster->nodes[i].is_child) cluster->nodes[i].pid = 0;
    }
}

/* Waits until a signal arrives, and then stops the child nodes. Returns early if all of them exit. */
static int supervise_in_foreground(struct local_cluster *cluster, const sigset_t *signals)
{
    forget_others(cluster);
    uint32_t running = local_cluster_running_count(cluster);
    bool all = running == cluster->members.count;
    puts(all ? "Press Ctrl-C to stop the nodes." : "Press Ctrl-C to stop the nodes that this command started.");
    fflush(stdout);
    for (;;) {
        struct timespec pause = {.tv_nsec = 200000000};
        if (sigtimedwait(signals, NULL, &pause) > 0) break;
        local_cluster_reap(cluster);
        uint32_t now = local_cluster_running_count(cluster);
        if (now < running) report_exited_nodes(cluster);
        running = now;
        if (running == 0) return CLI_FAILED;
    }
    bool good = local_cluster_stop(cluster, STOP_GRACE_MS);
    puts(good ? "stopped" : "stopped; some nodes had to be killed");
    return good ? CLI_OK : CLI_FAILED;
}

static int run_cluster(struct local_cluster *cluster, bool detach)
{
    char leader[NODE_ID_BYTES_MAX + 1];
    sigset_t signals;
    if (local_cluster_running_count(cluster) == cluster->members.count) {
        return cli_fail(CLI_FAILED,
                        "the cluster is already running; stop it with `coracle cluster down --cluster-dir=%s`",
                        shell_word_of(cluster->directory).text);
    }
    sigemptyset(&signals);
    sigaddset(&signals, SIGINT);
    sigaddset(&signals, SIGTERM);
    sigaddset(&signals, SIGHUP);
    sigprocmask(SIG_BLOCK, &signals, NULL);
    if (!local_cluster_ports_are_free(cluster)) return CLI_FAILED;
    enum leader_wait outcome = LEADER_NODE_EXITED;
    if (start_missing(cluster, !detach)) outcome = wait_for_local_leader(cluster, &signals, leader, sizeof leader);
    if (outcome == LEADER_ELECTED) {
        print_running(cluster, leader);
        return detach ? CLI_OK : supervise_in_foreground(cluster, &signals);
    }
    if (outcome == LEADER_NODE_EXITED) report_exited_nodes(cluster);
    if (outcome == LEADER_MISSING) {
        cli_fail(CLI_FAILED, "no leader was elected within %d s; see the logs in %s", LEADER_WAIT_S,
                 cluster->directory);
    }
    if (detach && outcome != LEADER_INTERRUPTED) {
        return cli_fail(
            CLI_FAILED, "%u of %u nodes are running; stop them with `coracle cluster down --cluster-dir=%s`",
            local_cluster_running_count(cluster), cluster->members.count, shell_word_of(cluster->directory).text);
    }
    forget_others(cluster);
    local_cluster_stop(cluster, STOP_GRACE_MS);
    return CLI_FAILED;
}

static int cluster_up_command(int argument_count, char **arguments)
{
    const char *directory = local_cluster_default_directory();
    uint64_t api_port_start = 0, rpc_port_start = 0;
    bool detach = false;
    bool dry_run = false;
    const struct option_row rows[] = {
        DIRECTORY_ROW(&directory),
        PORTS_ROWS(&api_port_start, &rpc_port_start, 0, " 0 keeps the current ports."),
        OPT_SWITCH("detach", &detach,
                   "Return once there is a leader, and leave the nodes running, even if one of them fails to start."),
        OPT_SWITCH("dry-run", &dry_run, "Only print the commands that would be run."),
    };
    const struct option_table table = {
        .usage = "coracle cluster up [flags]",
        .description =
            "Starts the nodes from `coracle cluster init` that aren't running yet, and waits for a leader. Then\n"
            "waits for Ctrl-C, which stops the nodes that it started. Data from earlier runs is kept.\n",
        .examples = "  coracle cluster up\n"
                    "  coracle cluster up --detach && coracle put message hello && coracle cluster down\n"
                    "  coracle cluster up --api-port-start=17777 --rpc-port-start=16666\n",
        OPTION_ROWS(rows),
    };
    struct local_cluster cluster;
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, NULL, NULL);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);
    if (!local_cluster_open(directory, &cluster)) return CLI_FAILED;
    int exit_code = CLI_OK;
    bool moves = api_port_start > 0 || rpc_port_start > 0;
    if (dry_run) {
        print_serve_commands(&cluster);
    } else if (moves && local_cluster_running_count(&cluster) > 0) {
        exit_code = cli_fail(CLI_FAILED,
                             "the cluster is running; stop it with `coracle cluster down --cluster-dir=%s` "
                             "before you change its ports",
                             shell_word_of(directory).text);
    } else if (moves && !set_ports(&cluster.members, api_port_start, rpc_port_start)) {
        exit_code = CLI_USAGE;
    } else if (moves && !local_cluster_write_ports(&cluster)) {
        exit_code = CLI_FAILED;
    } else {
        exit_code = run_cluster(&cluster, detach);
    }
    local_cluster_close(&cluster);
    return exit_code;
}

/* ---- kill, cut and start ---- */

/* Parses the flags and the node's name, and opens the cluster. Returns false if the command must exit with
   *exit_code. */
static bool open_for_node(const struct option_table *table, int argument_count, char **arguments,
                          const char *const *directory, const char **name, struct local_cluster *cluster,
                          int *exit_code)
{
    enum options_outcome outcome = cli_read_options(table, argument_count, arguments, name, NULL);
    *exit_code = outcome != OPTIONS_OK ? cli_exit_of_options(outcome) : CLI_FAILED;
    return outcome == OPTIONS_OK && local_cluster_open(*directory, cluster);
}

/* Returns the node's index. If there is no such node, prints an error and returns members.count. */
static uint32_t find_node(const struct local_cluster *cluster, const char *name)
{
    uint32_t i = 0;
    while (i < cluster->members.count && strcmp(cluster->members.items[i].node_id, name) != 0) i++;
    if (i == cluster->members.count) cli_fail(CLI_NOT_FOUND, "the cluster has no node %s", name);
    return i;
}

/* Stores in `leader` the name of the node that reports itself as the leader, or "" if there is none. Partitioned nodes
   are ignored. */
static void find_leader(const struct local_cluster *cluster, struct remote_options *options,
                        char leader[NODE_ID_BYTES_MAX + 1])
{
    struct node_response responses[CLIENT_ENDPOINTS_MAX];
    uint32_t count = query_nodes(options, NODE_VIEW_PATH, responses);
    leader[0] = '\0';
    for (uint32_t i = 0; i < count; i++) {
        struct node_view view;
        bool leads = !cluster->nodes[i].is_cut && read_view(cluster, i, &responses[i], &view) &&
                     strcmp(view.role, "leader") == 0;
        if (leads) memcpy(leader, view.leader, sizeof view.leader);
    }
    node_responses_free(responses, count);
}

/* Waits until node i, which was just partitioned, reports no leader or can't be queried. A partitioned leader still
   accepts writes until it notices that it has lost its quorum. Without this wait, the user's next write could go to
   that node, and end with an unknown outcome. */
static void wait_until_leaderless(const struct local_cluster *cluster, const struct remote_options *options, uint32_t i)
{
    time_ns end = clock_now() + LEADER_WAIT_S * TIME_NS_PER_S;
    for (bool names_leader = true; names_leader && clock_now() < end;) {
        struct node_response responses[CLIENT_ENDPOINTS_MAX];
        struct node_view view;
        nanosleep(&(struct timespec){.tv_nsec = LEADER_POLL_MS * 1000000}, NULL);
        uint32_t count = query_nodes(options, NODE_VIEW_PATH, responses);
        names_leader = i < count && read_view(cluster, i, &responses[i], &view) && view.leader[0] != '\0';
        node_responses_free(responses, count);
    }
}

enum fault { FAULT_KILL, FAULT_CUT };

/* Kills or partitions the node. If it was the leader, waits for the next one. */
static int inject_node_fault(struct local_cluster *cluster, struct remote_options *options, const char *name,
                             enum fault fault)
{
    char leader[NODE_ID_BYTES_MAX + 1], next[NODE_ID_BYTES_MAX + 1] = "";
    find_leader(cluster, options, leader);
    if (strcmp(name, "leader") == 0) name = leader;
    if (name[0] == '\0') return cli_fail(CLI_UNAVAILABLE, "the cluster has no leader now; specify a node by name");
    uint32_t i = find_node(cluster, name);
    if (i == cluster->members.count) return CLI_NOT_FOUND;
    if (cluster->nodes[i].pid == 0) return cli_fail(CLI_FAILED, "%s isn't running", name);
    bool cuts = fault == FAULT_CUT;
    if (cuts && cluster->nodes[i].is_cut) {
        return cli_fail(CLI_FAILED,
                        "%s is already partitioned; reconnect it with `coracle cluster start %s --cluster-dir=%s`",
                        name, name, shell_word_of(cluster->directory).text);
    }
    time_ns begin = clock_now();
    if (!(cuts ? local_cluster_set_cut(cluster, i, true) : local_cluster_kill_node(cluster, i))) return CLI_FAILED;
    bool led = strcmp(name, leader) == 0;
    printf("%s %s%s\n", cuts ? "partitioned" : "killed", name, led ? ", which was the leader" : "");
    uint32_t connected = local_cluster_connected_count(cluster), quorum = cluster->members.count / 2 + 1;
    if (connected < quorum) {
        printf("%u of %u nodes are connected, but a quorum is %u: writes fail until you start another node\n",
               connected, cluster->members.count, quorum);
        return CLI_OK;
    }
    while (led && next[0] == '\0' && clock_now() < begin + LEADER_WAIT_S * TIME_NS_PER_S) {
        find_leader(cluster, options, next);
    }
    if (led && next[0] == '\0') return cli_fail(CLI_UNAVAILABLE, "no leader was elected within %d s", LEADER_WAIT_S);
    if (led) printf("%s is the new leader, after %" PRId64 " ms\n", next, (clock_now() - begin) / TIME_NS_PER_MS);
    fflush(stdout);
    if (cuts && cluster->members.count > 1) wait_until_leaderless(cluster, options, i);
    return CLI_OK;
}

/* Implements `cluster kill` and `cluster cut`. `table` supplies the help texts. */
static int fault_command(struct option_table table, enum fault fault, int argument_count, char **arguments)
{
    const char *directory = local_cluster_default_directory(), *name;
    struct remote_options options = remote_options_default();
    options.timeout_ms = 1000;
    const struct option_row rows[] = {DIRECTORY_ROW(&directory), CREDENTIALS_ROWS(&options.credentials)};
    table.environment = CREDENTIALS_TEXT;
    table.positional_min = table.positional_max = 1;
    table.rows = rows;
    table.row_count = ARRAY_COUNT(rows);
    struct local_cluster cluster;
    int exit_code;
    if (!open_for_node(&table, argument_count, arguments, &directory, &name, &cluster, &exit_code)) return exit_code;
    struct buffer endpoints = {0};
    set_access(&cluster, &endpoints, &options);
    exit_code = inject_node_fault(&cluster, &options, name, fault);
    buffer_free(&endpoints);
    local_cluster_close(&cluster);
    return exit_code;
}

static int cluster_kill_command(int argument_count, char **arguments)
{
    const struct option_table table = {
        .usage = "coracle cluster kill leader|NODE [flags]",
        .description = "Kills a node of a local cluster with SIGKILL. If it was the leader, prints the new one.\n"
                       "`coracle cluster start NODE` restarts it.\n",
        .examples = "  coracle cluster kill leader\n"
                    "  coracle cluster kill node-2\n",
    };
    return fault_command(table, FAULT_KILL, argument_count, arguments);
}

static int cluster_cut_command(int argument_count, char **arguments)
{
    const struct option_table table = {
        .usage = "coracle cluster cut leader|NODE [flags]",
        .description =
            "Partitions a node of a local cluster from its peers. If it was the leader, prints the new one. The\n"
            "node resets its peer connections, and neither opens nor accepts new ones. Clients can still reach\n"
            "it, but it can't write. `coracle cluster start NODE` heals the partition.\n",
        .examples = "  coracle cluster cut leader\n"
                    "  coracle cluster cut node-2\n",
    };
    return fault_command(table, FAULT_CUT, argument_count, arguments);
}

/* Restarts or reconnects the named node. If `name` is NULL, does so for all nodes that are stopped or partitioned. */
static int start_nodes(struct local_cluster *cluster, const char *name)
{
    char leader[NODE_ID_BYTES_MAX + 1];
    sigset_t none;
    sigemptyset(&none);
    uint32_t only = name != NULL ? find_node(cluster, name) : 0;
    if (only == cluster->members.count) return CLI_NOT_FOUND;
    if (name != NULL && cluster->nodes[only].pid != 0 && !cluster->nodes[only].is_cut) {
        return cli_fail(CLI_FAILED, "%s is already running", name);
    }
    for (uint32_t i = 0; i < cluster->members.count; i++) {
        if (name != NULL && i != only) continue;
        if (cluster->nodes[i].pid == 0) {
            if (!local_cluster_start_node(cluster, i, false)) return CLI_FAILED;
            printf("started %s\n", cluster->members.items[i].node_id);
        } else if (cluster->nodes[i].is_cut) {
            if (!local_cluster_set_cut(cluster, i, false)) return CLI_FAILED;
            printf("reconnected %s\n", cluster->members.items[i].node_id);
        }
    }
    fflush(stdout);
    /* If too few nodes are connected for a quorum, no leader can be elected, so don't wait for one. */
    if (local_cluster_connected_count(cluster) <= cluster->members.count / 2) return CLI_OK;
    enum leader_wait outcome = wait_for_local_leader(cluster, &none, leader, sizeof leader);
    if (outcome == LEADER_ELECTED) return CLI_OK;
    if (outcome == LEADER_NODE_EXITED) report_exited_nodes(cluster);
    return cli_fail(CLI_FAILED, "not all started nodes have joined the cluster; see the logs in %s",
                    cluster->directory);
}

static int cluster_start_command(int argument_count, char **arguments)
{
    const char *directory = local_cluster_default_directory(), *name = NULL;
    const struct option_row rows[] = {DIRECTORY_ROW(&directory)};
    const struct option_table table = {
        .usage = "coracle cluster start [NODE] [flags]",
        .description =
            "Restarts a node of a local cluster, or reconnects it if it is partitioned. Without NODE, does so for\n"
            "all such nodes. Waits until they know the leader. `coracle cluster down` stops them.\n",
        .examples = "  coracle cluster start\n"
                    "  coracle cluster start node-2\n",
        .positional_max = 1,
        OPTION_ROWS(rows),
    };
    struct local_cluster cluster;
    int exit_code;
    if (!open_for_node(&table, argument_count, arguments, &directory, &name, &cluster, &exit_code)) return exit_code;
    exit_code = start_nodes(&cluster, name);
    local_cluster_close(&cluster);
    return exit_code;
}

/* ---- down ---- */

static int cluster_down_command(int argument_count, char **arguments)
{
    const char *directory = local_cluster_default_directory();
    const struct option_row rows[] = {DIRECTORY_ROW(&directory)};
    const struct option_table table = {
        .usage = "coracle cluster down [flags]",
        .description =
            "Stops the nodes of a local cluster gracefully. Their data is kept. The exit code is 0 even if no\n"
            "node was running.\n",
        .examples = "  coracle cluster down\n",
        OPTION_ROWS(rows),
    };
    struct local_cluster cluster;
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, NULL, NULL);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);
    if (!local_cluster_open(directory, &cluster)) return CLI_FAILED;
    uint32_t running = local_cluster_running_count(&cluster);
    bool good = local_cluster_stop(&cluster, STOP_GRACE_MS);
    uint32_t left = local_cluster_running_count(&cluster);
    if (running == 0) {
        puts("no node was running");
    } else {
        printf("stopped %u%s\n", running - left, good || left > 0 ? "" : "; some had to be killed");
    }
    local_cluster_close(&cluster);
    return good ? CLI_OK : CLI_FAILED;
}

/* ---- status ---- */

static void append_node_row(const struct local_cluster *cluster, uint32_t i, const struct node_response *response,
                            struct buffer *table)
{
    struct node_view view;
    char pid[16] = "-";
    const char *node_id = cluster->members.items[i].node_id;
    if (cluster->nodes[i].pid != 0) snprintf(pid, sizeof pid, "%d", (int)cluster->nodes[i].pid);
    if (read_view(cluster, i, response, &view)) {
        buffer_append_format(table, "%s\t%-8s %-14s %-11s %s\t%6" PRIu64 " %10" PRIu64 " %10" PRIu64 "\t%s\n", node_id,
                             pid, view.is_witness ? "witness" : view.role,
                             cluster->nodes[i].is_cut ? "partitioned" : node_view_health(&view),
                             view.leader[0] != '\0' ? view.leader : "-", view.term, view.commit_index,
                             view.applied_index, view.is_witness ? "-" : view.apply_hash);
    } else if (error_http_status(response->error) == 401) {
        buffer_append_format(table, "%s\t%-8s %-14s %sauthentication is enabled; use --user\n", node_id, pid, "-",
                             cluster->nodes[i].is_cut ? "partitioned; " : "");
    } else {
        bool runs = cluster->nodes[i].pid != 0, is_taken = response->error != ERR_NETWORK;
        buffer_append_format(table, "%s\t%-8s %-14s %s%s\n", node_id, pid, "-", runs ? "no response" : "not running",
                             !runs && is_taken ? "; another process is using its port" : "");
    }
}

static void append_node_json(const struct local_cluster *cluster, uint32_t i, const struct node_response *response,
                             struct buffer *out)
{
    struct node_view view;
    json_append_format(out, ", {'node_id': %s, 'pid': ", cluster->members.items[i].node_id);
    buffer_append_format(out, cluster->nodes[i].pid != 0 ? "%d" : "null", (int)cluster->nodes[i].pid);
    json_append_format(out, ", 'cut_off': %hhd, 'status': ", cluster->nodes[i].is_cut);
    if (!read_view(cluster, i, response, &view) || !node_view_json(response->text, response->endpoint, out)) {
        buffer_append_string(out, "null");
    }
    json_append_format(out, "}");
}

static void print_cluster(const struct local_cluster *cluster, const struct node_response *responses, bool json)
{
    if (!json) {
        struct buffer table = {0};
        buffer_append_format(&table, "%-6s\t%-8s %-14s %-11s LEADER\t%6s %10s %10s\tHASH\n", "NODE", "PID", "ROLE",
                             "HEALTH", "TERM", "COMMITTED", "APPLIED");
        for (uint32_t i = 0; i < cluster->members.count; i++) append_node_row(cluster, i, &responses[i], &table);
        cli_print_table(&table, TABLE_PLAIN);
        return;
    }
    struct buffer out = {0};
    json_append_format(&out, "[");
    for (uint32_t i = 0; i < cluster->members.count; i++) append_node_json(cluster, i, &responses[i], &out);
    json_append_format(&out, "]\n");
    cli_print_and_free(&out);
}

static int cluster_status_command(int argument_count, char **arguments)
{
    const char *directory = local_cluster_default_directory();
    struct remote_options options = remote_options_default();
    options.timeout_ms = 2000;
    const struct option_row rows[] = {DIRECTORY_ROW(&directory), CREDENTIALS_ROWS(&options.credentials),
                                      REMOTE_TIMEOUT_ROW(&options), REMOTE_JSON_ROW(&options)};
    const struct option_table table = {
        .usage = "coracle cluster status [flags]",
        .description = "Queries every node of a local cluster, and prints its state.\n"
                       "Exit code 0: all nodes responded; 1: some didn't.\n",
        .environment = CREDENTIALS_TEXT,
        .examples = "  coracle cluster status\n",
        OPTION_ROWS(rows),
    };
    struct local_cluster cluster;
    enum options_outcome outcome = cli_read_options(&table, argument_count, arguments, NULL, NULL);
    if (outcome != OPTIONS_OK) return cli_exit_of_options(outcome);
    if (!local_cluster_open(directory, &cluster)) return CLI_FAILED;

    struct node_response responses[CLIENT_ENDPOINTS_MAX];
    struct buffer endpoints = {0};
    set_access(&cluster, &endpoints, &options);
    uint32_t count = query_nodes(&options, NODE_VIEW_PATH, responses);
    int exit_code = count > 0 ? CLI_OK : CLI_FAILED;
    if (count > 0) print_cluster(&cluster, responses, options.json);
    for (uint32_t i = 0; i < count; i++) {
        struct node_view view;
        if (!read_view(&cluster, i, &responses[i], &view)) exit_code = CLI_FAILED;
    }
    node_responses_free(responses, count);
    buffer_free(&endpoints);
    local_cluster_close(&cluster);
    return exit_code;
}

/* ---- dispatch ---- */

int cluster_command(int argument_count, char **arguments)
{
    static const struct cli_subcommand commands[] = {
        {"init", cluster_init_command, "create the directories and configuration; --dry-run prints the files"},
        {"up", cluster_up_command, "start the nodes, and wait for Ctrl-C (or --detach); --dry-run prints the commands"},
        {"kill", cluster_kill_command, "kill a node or the leader, to see the failover (has no --dry-run)"},
        {"cut", cluster_cut_command, "partition a node or the leader from its peers (has no --dry-run)"},
        {"start", cluster_start_command,
         "restart or reconnect one node, or all killed and partitioned nodes (has no --dry-run)"},
        {"down", cluster_down_command, "stop the nodes (has no --dry-run)"},
        {"status", cluster_status_command, "print the state of each node (has no --dry-run, since it changes nothing)"},
    };
    return cli_run_subcommand("cluster", "A cluster on this host, for experiments and tests.\n", commands,
                              ARRAY_COUNT(commands), argument_count, arguments);
}
