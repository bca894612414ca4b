#include "test/sim/sim_cluster.h"

#include <limits.h>

#include "base/check.h"
#include "base/probe.h"
#include "base/release.h"
#include "test/sim/checks/sim_check_salvage.h"
#include "test/sim/checks/sim_check_store.h"
#include "test/sim/ports/sim_keys.h"

#define RESTART_NS_MAX (2 * TIME_NS_PER_S)

/* ---- log output of nodes ---- */

void sim_log_counts_add(struct sim_log_counts *log_counts, const char *event, uint64_t count)
{
    if (log_counts == NULL) return;
    for (unsigned i = 0; i < log_counts->count; i++) {
        if (strcmp(log_counts->entries[i].event, event) == 0) {
            log_counts->entries[i].count += count;
            return;
        }
    }
    if (log_counts->count == SIM_LOG_COUNTS_MAX) return;
    struct sim_log_count *entry = &log_counts->entries[log_counts->count++];
    snprintf(entry->event, sizeof entry->event, "%s", event);
    entry->count = count;
}

static bool names_a_file(const char *text)
{
    return strstr(text, "/data/") != NULL || strstr(text, ".seg at ") != NULL;
}

static void save_log_line(char corruption_log[512], const char *event, const char *text)
{
    snprintf(corruption_log, 512, "%.100s: %.400s", event, text);
}

/* A clone is an old copy of its original, so its peers may rightly refute it. */
static void check_dispute(const struct sim_node *node, const char *event)
{
    if (node->may_be_disputed || sim_node_is_clone(node)) return;
    if (strcmp(event, obstacle_sentence(OBSTACLE_SECOND_CLUSTER)) != 0) return;
    sim_checker_failed(&node->cluster->checker, SIM_FAILURE_OUTAGE,
                       "node-%u stops as a second cluster, although no fault has made it one", node->number + 1);
}

static void node_log(struct logger *logger, enum logger_level level, const char *event, const char *fields)
{
    struct sim_node *node = CONTAINER_OF(logger, struct sim_node, logger);
    struct sim_world *world = node->cluster->world;
    if (level >= LOGGER_LEVEL_INFO) {
        sim_world_fold_bytes(world, event, strlen(event));
        sim_world_fold_bytes(world, fields, strlen(fields));
        sim_log_counts_add(node->cluster->log_counts, event, 1);
        node->has_obeyed |= strcmp(event, obstacle_sentence(OBSTACLE_FORKED)) == 0;
        node->is_too_corrupt_to_fork |= strstr(event, "doesn't fork") != NULL && strstr(fields, "corrupt") != NULL;
        check_dispute(node, event);
        const struct sim_cluster_hooks *hooks = node->cluster->hooks;
        if (hooks != NULL && hooks->logged != NULL && !sim_node_is_clone(node)) {
            hooks->logged(node->cluster->hooks_user, node->number, level, event, fields);
        }
    }
    node->only_catches_up |= strcmp(event, "this member must catch up before it votes again") == 0;
    bool names_corruption = strstr(fields, "corrupt") != NULL;
    if (level >= LOGGER_LEVEL_WARN && (names_a_file(fields) || names_corruption)) {
        save_log_line(node->corruption_log, event, fields);
    }
    const char *prefix = level == LOGGER_LEVEL_ERROR ? "ERROR: " : level == LOGGER_LEVEL_WARN ? "warning: " : "";
    sim_world_note(world, node->number, "%s%s %s", prefix, event, fields);
}

/* ---- process exit ---- */

static void node_take_down(struct sim_node *node)
{
    struct sim_cluster *cluster = node->cluster;
    bool power_lost = node->power_lost;
    sim_world_cancel(cluster->world, &node->end);
    const struct replog *replog = node->server != NULL ? server_replog(node->server) : NULL;
    if (replog != NULL && replog_current(replog)->released) PROBE(CRASH_WITHOUT_STATE);
    if (!sim_node_is_clone(node)) sim_checker_stopped(&cluster->checker, node->number);
    /* Only now, since it visits every record, and creates the tombstones that the store has deferred. */
    if (replog != NULL) store_verify(kv_store(server_kv(node->server)));
    /* Stops everything around the server first, so that its destructor can't send or save anything. */
    sim_net_host_down(cluster->network, node->number, power_lost);
    sim_disk_kill(&node->disk);
    sim_disk_queue_drop(&node->queue);
    sim_passwords_drop(&node->passwords);
    sim_loop_detach(&node->loop);
    sim_world_pause(cluster->world, node->number, 0);
    if (node->server != NULL) server_free(node->server);
    node->server = NULL;
    sim_net_host_forget(cluster->network, node->number);
    sim_disk_restart(&node->disk, power_lost);
    node->state = SIM_NODE_DOWN;
    node->power_lost = false;
    node->stopping = node->has_obeyed = node->is_too_corrupt_to_fork = false;
    if (!sim_node_is_clone(node))
        sim_world_schedule(cluster->world, &node->start, cluster->world->now + node->down_for);
}

static void on_exit_event(struct sim_event *event)
{
    node_take_down(CONTAINER_OF(event, struct sim_node, end));
}

/* Schedules the process's exit for after the current event. It receives no other event until then. */
static void node_schedule_exit(struct sim_node *node, bool power_loss, time_ns down_for)
{
    struct sim_world *world = node->cluster->world;
    node->state = SIM_NODE_EXITING;
    node->power_lost = power_loss;
    node->down_for = down_for;
    sim_world_pause(world, node->number, world->now + 1);
    sim_world_schedule(world, &node->end, world->now);
}

static void disk_crashed(void *user, unsigned number)
{
    struct sim_cluster *cluster = user;
    struct sim_node *node = &cluster->nodes[number];
    ++*(node->crash_is_kill ? &cluster->crashes : &cluster->power_losses);
    if (node->state != SIM_NODE_UP) return; /* the node is starting, and the start will fail */
    time_ns down_for = (time_ns)random_below(&cluster->random, (uint64_t)RESTART_NS_MAX);
    node_schedule_exit(node, !node->crash_is_kill, down_for);
}

static void report_exit(const struct sim_node *node, int exit_code, const char *text)
{
    const struct sim_cluster_hooks *hooks = node->cluster->hooks;
    if (hooks == NULL || hooks->ended == NULL || (node->stopping && exit_code == 0) || sim_node_is_clone(node)) return;
    hooks->ended(node->cluster->hooks_user, node->number, exit_code, text);
}

/* Returns true if the node exited because it was removed from the cluster, which is expected. */
static bool was_removed(struct sim_node *node, const char *text)
{
    const struct configuration *members = sim_cluster_members(node->cluster);
    if (strstr(text, "removed from") == NULL || members == NULL ||
        sim_cluster_entry(node->cluster, node->member) != NULL)
        return false;
    node->absent = node->stay_down = true;
    return true;
}

/* Returns true if injected corruption hit a leader's snapshot after its verification, when the state was released. */
static bool load_was_corrupted(const struct sim_node *node, const char *text)
{
    return node->was_corrupted && strstr(text, "cannot load the leader's snapshot") != NULL;
}

static void sim_cluster_server_ended(void *user, int exit_code, const char *text)
{
    struct sim_node *node = user;
    struct sim_cluster *cluster = node->cluster;
    sim_world_note(cluster->world, node->number, "exited with code %d: %s", exit_code, text);
    if (node->state == SIM_NODE_EXITING) return;
    if (exit_code == 0 && server_wants_fork(node->server)) {
        node->fork_requested = node->may_fork = true;
        node_schedule_exit(node, false, 0);
        return;
    }

    report_exit(node, exit_code, text);
    bool removed = was_removed(node, text);
    bool needs_deleted_file = node->deleted_path[0] != '\0' && strstr(text, node->deleted_path) != NULL;
    bool may_fail = node->may_fail || needs_deleted_file || load_was_corrupted(node, text);
    if (exit_code != 0 && !may_fail && !node->disk.dead && !sim_node_is_clone(node)) {
        sim_checker_failed(&cluster->checker, SIM_FAILURE_OUTAGE, "node-%u exited unexpectedly with code %d: %s",
                           node->number + 1, exit_code, text);
    }
    if (exit_code == 0 && !node->stopping && !removed && !sim_node_is_clone(node)) {
        sim_checker_failed(&cluster->checker, SIM_FAILURE_OUTAGE, "node-%u shut down without a stop request",
                           node->number + 1);
    }
    time_ns down_for =
        node->stopping ? node->down_for : (time_ns)random_below(&cluster->random, (uint64_t)RESTART_NS_MAX);
    node_schedule_exit(node, node->end_cuts_power, down_for);
}

static const struct server_handler server_handler = {.ended = sim_cluster_server_ended};

/* ---- process start ---- */

/* Lists the first `count` nodes, as they are installed. */
static void list_members(struct configuration *out, unsigned count)
{
    *out = (struct configuration){.count = count, .release = release_of(version_string())};
    for (unsigned i = 0; i < count; i++) {
        struct sim_settings settings = sim_settings_initial(i);
        configured_member_set_name(&out->items[i], settings.name);
        out->items[i].peer_urls = member_urls_of(settings.peer_host, SIM_RPC_PORT);
        out->items[i].client_urls = member_urls_of(settings.name, SIM_API_PORT);
    }
}

static void set_credentials(struct sim_node *node, struct member_config *config)
{
    const struct sim_cluster *cluster = node->cluster;
    const struct configuration *members = sim_cluster_members(cluster);
    if (cluster->without_secret >> node->member & 1) config->secret = NULL;
    if (sim_node_is_clone(node) && cluster->clones_have_forked) {
        static const struct private_key clones_secret = {"the secret of the clones"};
        config->secret = cluster->config.member.secret != NULL ? cluster->config.member.secret : &clones_secret;
        config->expected_nodes = NULL;
    }
    node->has_secret = config->secret != NULL;
    if (node->has_token) config->token = &node->token;
    if (config->expected_nodes != NULL && node->joins && !node->has_token) PROBE(EXPECTED_NODE_JOINS);

    node->started_under_credentials = members != NULL && members->policy == ADMISSION_CREDENTIALS && !node->corrupt &&
                                      cluster->checker.nodes[node->member].known;
    node->has_had_leader = false;
}

static struct memory_measurement node_measure_memory(void *user)
{
    const struct sim_node *node = user;
    if (node->memory.limit_bytes > 0) return node->memory;
    return (struct memory_measurement){.limit_bytes = 1ull << 40};
}

/* A node that overflows also measures memory that no client holds. Its backstop must stop closing connections. */
static uint64_t node_allocated_bytes(void *user)
{
    const struct sim_node *node = user;
    return node->memory.overflow_bytes > 0 ? 1ull << 30 : 0;
}

static bool lists_node(const struct sim_node *node, unsigned other)
{
    const struct sim_cluster *cluster = node->cluster;
    if (other == node->member) return true;
    if (sim_node_is_clone(node) && cluster->clones_have_forked) return cluster->cloned >> other & 1;

    const struct sim_node *listed = &cluster->nodes[other];
    bool is_joining = listed->joins && sim_cluster_entry(cluster, other) == NULL;
    bool is_member = !listed->absent && !is_joining;
    switch (node->settings.list) {
    case SIM_LIST_COMPLETE:
        return is_member;
    case SIM_LIST_PARTIAL:
        return is_member && other < node->member;
    case SIM_LIST_INSTALLED:
    case SIM_LIST_OUTDATED:
        break;
    }
    return node->joins || other < cluster->config.member.members.count;
}

static struct configured_member list_entry(const struct sim_node *node, unsigned number)
{
    const struct sim_cluster *cluster = node->cluster;
    bool is_clone = sim_node_is_clone(node) && (cluster->cloned >> number & 1);
    const struct sim_node *listed = is_clone ? &cluster->clones[number] : &cluster->nodes[number];
    struct sim_settings settings = listed->settings;
    if (node->settings.list == SIM_LIST_OUTDATED) {
        /* etcd's flags even keep the node's own first address, because they have no effect once it has data. */
        if (listed != node || cluster->has_etcd_flags) settings = sim_settings_initial(number);
        if (listed == node) memcpy(settings.name, node->settings.name, sizeof settings.name);
    }

    struct configured_member entry = {.peer_urls = member_urls_of(settings.peer_host, SIM_RPC_PORT)};
    configured_member_set_name(&entry, settings.name);
    if (listed == node || !cluster->has_etcd_flags)
        entry.client_urls = member_urls_of(cluster->network->hosts[listed->number].name, SIM_API_PORT);

    /* Initial members all get the same, fixed witness flags. Any other list has only the node's own. */
    bool is_initial_list = node->settings.list == SIM_LIST_INSTALLED && !node->joins;
    entry.witness =
        is_initial_list ? cluster->config.member.members.items[number].witness : listed == node && node->witness;
    return entry;
}

/* Builds the member list that the node starts with, as `coracle serve` or `coracle etcd` would. A clone lists the other
   clones in place of their originals. */
static void build_member_list(const struct sim_node *node, struct configuration *out)
{
    const struct sim_cluster *cluster = node->cluster;
    *out = (struct configuration){.release = release_of(version_string())};
    for (unsigned i = 0; i < cluster->node_count; i++) {
        if (lists_node(node, i)) out->items[out->count++] = list_entry(node, i);
    }
    out->joins = node->joins && out->count > 1;
    out->assumed = cluster->has_etcd_flags && sim_disk_find(&node->disk, cluster->checker.state_file) != NULL;
}

static void node_start(struct sim_node *node)
{
    struct sim_cluster *cluster = node->cluster;
    if (node->state != SIM_NODE_DOWN || node->awaits_token) return;
    if (!sim_node_is_clone(node)) {
        sim_check_salvage(&(struct sim_stopped_node){&cluster->checker, node->number, &node->disk,
                                                     &cluster->config.member, node->is_left_behind});
    }
    sim_world_cancel(cluster->world, &node->start);
    sim_net_host_up(cluster->network, node->number);
    node->starts++;
    node->power_lost = false;
    const struct sim_disk *disk = &node->disk;
    if (disk->fail_at == 0 && disk->fail_read_at == 0 && disk->capacity_bytes == 0) node->may_fail = false;
    node->deleted_path[0] = '\0';
    node->only_catches_up = false;
    struct server_config config = cluster->config;
    snprintf(config.member.node_id, sizeof config.member.node_id, "%s", node->settings.name);
    build_member_list(node, &node->listed);
    config.member.members = node->listed;
    config.member.priority = node->priority;
    /* Members differ in whether they compress, and may change that at each restart. */
    config.member.compresses =
        random_mix(cluster->world->seed ^ (uint64_t)node->starts << 40 ^ (uint64_t)node->number << 56) % 2;
    config.member.force_new_cluster |= node->has_force_flag;
    config.member.fork_requested = node->fork_requested;
    node->fork_requested = false;
    set_credentials(node, &config.member);
    config.member.learns = config.serves_as_learner && node->member >= cluster->config.member.members.count;
    config.listen = member_urls_of(cluster->network->hosts[node->number].name, SIM_API_PORT);
    config.member.listen = member_urls_of(node->settings.peer_host, SIM_RPC_PORT);
    struct server_ports ports = {
        .disk = &node->disk.disk,
        .disk_queue = &node->queue.queue,
        .net = node->net,
        .loop = &node->loop.loop,
        .keys = &sim_keys,
        .logger = &node->logger,
        .passwords = &node->passwords.port,
        .allocated_bytes = node_allocated_bytes,
        .user = node,
    };
    if (cluster->limits_memory) ports.memory = (struct kv_memory_host){.measure = node_measure_memory, .user = node};
    char text[ERROR_TEXT_BYTES] = "";
    sim_world_note(cluster->world, node->number, "starts");
    node->server = server_new(&config, &ports, &server_handler, node);
    enum error error = server_start(node->server, text);
    sim_world_fold(cluster->world, (uint64_t)error);
    if (error == ERR_OK && !node->disk.dead) {
        node->state = SIM_NODE_UP;
        if (cluster->check_node != NULL) cluster->check_node(node);
        if (!sim_node_is_clone(node)) sim_checker_started(&cluster->checker, node->number);
        return;
    }
    cluster->failed_starts++;
    sim_world_note(cluster->world, node->number, "failed to start: %s: %s", error_code(error), text);
    if (error != ERR_OK && !node->disk.dead) report_exit(node, 1, text);
    if (error == ERR_OK || node->disk.dead) {
        node->power_lost = node->disk.dead && !node->crash_is_kill;
    } else if (node->corrupt && error == ERR_CORRUPT_FILE && names_a_file(text)) {
        node->beyond_repair = true;
        save_log_line(node->corruption_log, "failed to start", text);
    } else if (error == ERR_REMOVED && was_removed(node, text)) {
        sim_world_note(cluster->world, node->number, "is no longer a member");
    } else if (!node->may_fail && !sim_node_is_clone(node)) {
        sim_checker_failed(&cluster->checker, SIM_FAILURE_OUTAGE, "node-%u failed to start: %s: %s", node->number + 1,
                           error_code(error), text);
    }
    node->down_for = (time_ns)random_below(&cluster->random, (uint64_t)RESTART_NS_MAX);
    node_take_down(node);
}

static void start_event(struct sim_event *event)
{
    struct sim_node *node = CONTAINER_OF(event, struct sim_node, start);
    if (!node->stay_down) node_start(node);
}

/* ---- the cluster ---- */

static const struct replog *replog_of(void *user, unsigned number)
{
    const struct sim_node *node = &((struct sim_cluster *)user)->nodes[number];
    if (node->server == NULL || node->state == SIM_NODE_DOWN || node->is_left_behind) return NULL;
    return server_replog(node->server);
}

static void iteration_ended(void *user, unsigned number)
{
    struct sim_cluster *cluster = user;
    struct sim_node *node =
        number < SIM_FIRST_CLONE ? &cluster->nodes[number] : &cluster->clones[number - SIM_FIRST_CLONE];
    if (node->state == SIM_NODE_UP) server_check_invariants(node->server);
    if (cluster->check_node != NULL) cluster->check_node(node);
    if (sim_node_is_clone(node)) return;
    /* Also check an iteration in which the node exited, because it may have acknowledged something first. */
    if (cluster->nodes[number].state != SIM_NODE_DOWN) sim_checker_check(&cluster->checker, number);
    const struct replog *replog = replog_of(cluster, number);
    if (replog != NULL && replog_current(replog)->leader != 0) cluster->nodes[number].has_had_leader = true;
    if (cluster->changes != NULL && replog != NULL && !cluster->nodes[number].witness)
        sim_changes_collect(cluster->changes, kv_store(server_kv(cluster->nodes[number].server)));
    if (cluster->hooks != NULL && cluster->hooks->iteration_ended != NULL)
        cluster->hooks->iteration_ended(cluster->hooks_user, number);
}

static bool status_of(void *user, unsigned number, struct replog_status *out)
{
    const struct replog *replog = replog_of(user, number);
    if (replog != NULL) *out = replog_status(replog);
    return replog != NULL;
}

static bool entry_of(void *user, unsigned number, raft_index index, raft_term *term, uint32_t *chain)
{
    const struct replog *replog = replog_of(user, number);
    return replog != NULL && replog_entry_at(replog, index, term, chain);
}

static uint32_t applied_chain_of(void *user, unsigned number)
{
    return replog_applied_chain(replog_of(user, number));
}

static const struct configuration *members_of(void *user, unsigned number)
{
    return replog_members(replog_of(user, number));
}

static const struct sim_disk *disk_of(void *user, unsigned number)
{
    return &((struct sim_cluster *)user)->nodes[number].disk;
}

static void init_node(struct sim_cluster *cluster, struct sim_node *node, unsigned number, unsigned member)
{
    struct sim_world *world = cluster->world;
    node->logger.level = world->trace != NULL ? LOGGER_LEVEL_DEBUG : LOGGER_LEVEL_INFO;
    node->logger.write = node_log;
    node->cluster = cluster;
    node->number = number;
    node->member = member;
    node->settings = sim_settings_initial(member);
    if (sim_node_is_clone(node))
        text_format(node->settings.peer_host, sizeof node->settings.peer_host, "clone-%u", member + 1);
    sim_loop_init(&node->loop, world, number);
    node->loop.iteration_ended = iteration_ended;
    node->loop.iteration_ended_user = cluster;
    sim_disk_init(&node->disk, world, number);
    node->disk.crashed = disk_crashed;
    node->disk.crashed_user = cluster;
    sim_disk_queue_init(&node->queue, &node->disk);
    sim_passwords_init(&node->passwords, world, node->number);
    node->net = sim_net_host(cluster->network, number, node->settings.peer_host);
    node->end = (struct sim_event){.run = on_exit_event, .kind = SIM_EVENT_PROCESS, .process = SIM_NO_PROCESS};
    node->start = (struct sim_event){.run = start_event, .kind = SIM_EVENT_PROCESS, .process = SIM_NO_PROCESS};
}

void sim_cluster_init(struct sim_cluster *cluster, struct sim_world *world, struct sim_net *network,
                      const struct server_config *config, unsigned node_count, struct sim_log_counts *log_counts)
{
    CHECK(node_count >= 1 && node_count <= VOTERS_MAX && node_count <= SIM_NODES_MAX);
    memset(cluster, 0, sizeof *cluster);
    cluster->world = world;
    cluster->network = network;
    cluster->config = *config;
    cluster->node_count = cluster->voters = node_count;
    cluster->log_counts = log_counts;
    sim_world_random(world, "cluster", 0, &cluster->random);
    sim_checker_init(&cluster->checker, world, node_count);
    cluster->checker.view = (struct sim_checker_view){.status = status_of,
                                                      .entry = entry_of,
                                                      .applied_chain = applied_chain_of,
                                                      .members = members_of,
                                                      .disk = disk_of};
    cluster->checker.user = cluster;
    struct server_config *shared = &cluster->config;
    shared->member.log_fill_bytes = 1024 * 1024; /* more preallocation would only slow the run down */
    shared->member.log_directory = "/data/log";
    shared->member.log_metadata_file = "/data/log/metadata";
    shared->member.raft_state_file = "/data/state";
    shared->member.snapshot_directory = "/data/snapshot";
    shared->member.lock_file = "/data/lock";
    shared->member.version = version_string();
    list_members(&shared->member.members, node_count);
    for (unsigned i = 0; i < node_count; i++) {
        init_node(cluster, &cluster->nodes[i], i, i);
        init_node(cluster, &cluster->clones[i], SIM_FIRST_CLONE + i, i);
    }
}

void sim_cluster_set_initial_members(struct sim_cluster *cluster, unsigned count)
{
    cluster->config.member.members.count = cluster->voters = count;
    for (unsigned i = count; i < cluster->node_count; i++) {
        cluster->nodes[i].absent = cluster->nodes[i].stay_down = true;
    }
}

void sim_cluster_set_witness(struct sim_cluster *cluster, unsigned node)
{
    cluster->nodes[node].witness = cluster->config.member.members.items[node].witness = true;
}

void sim_cluster_expect_all(struct sim_cluster *cluster)
{
    list_members(&cluster->expected_nodes, cluster->node_count);
    cluster->config.member.expected_nodes = &cluster->expected_nodes;
}

void sim_cluster_give_token(struct sim_cluster *cluster, unsigned number, const struct private_key *key)
{
    struct sim_node *node = &cluster->nodes[number];
    const struct configuration *members = sim_cluster_members(cluster);
    node->token = (struct join_token){.key = *key};
    for (uint32_t i = 0; i < members->count; i++) {
        const struct configured_member *member = &members->items[i];
        if (member->join_token_expiry_s == 0 && !public_key_is_none(&member->key))
            node->token.members[node->token.member_count++] = key_id_of(&member->key);
    }
    node->has_token = true;
}

bool sim_cluster_had_witness(const struct sim_cluster *cluster)
{
    const struct configuration *initial_members = &cluster->config.member.members;
    for (unsigned i = 0; i < initial_members->count; i++) {
        if (initial_members->items[i].witness) return true;
    }
    return false;
}

void sim_cluster_free(struct sim_cluster *cluster)
{
    sim_cluster_kill_clones(cluster);
    for (unsigned i = 0; i < cluster->node_count; i++) {
        struct sim_node *node = &cluster->nodes[i];
        if (node->state != SIM_NODE_DOWN) node_take_down(node);
        sim_world_cancel(cluster->world, &node->start);
        sim_disk_free(&node->disk);
        sim_disk_free(&cluster->clones[i].disk);
    }
    sim_checker_free(&cluster->checker);
}

void sim_cluster_start(struct sim_cluster *cluster, unsigned node)
{
    cluster->nodes[node].stay_down = false;
    node_start(&cluster->nodes[node]);
}

void sim_cluster_crash(struct sim_cluster *cluster, unsigned number, bool power_loss, time_ns down_for)
{
    struct sim_node *node = &cluster->nodes[number];
    if (node->state == SIM_NODE_DOWN) return;
    sim_world_note(cluster->world, number, power_loss ? "loses power" : "is killed");
    if (power_loss) {
        cluster->power_losses++;
    } else {
        cluster->crashes++;
    }
    node->power_lost = power_loss || (node->disk.dead && !node->crash_is_kill);
    node->down_for = down_for;
    node_take_down(node);
}

void sim_cluster_stop(struct sim_cluster *cluster, unsigned number, time_ns down_for)
{
    struct sim_node *node = &cluster->nodes[number];
    if (node->state != SIM_NODE_UP || node->stopping) return;
    sim_world_note(cluster->world, number, "receives a stop request");
    cluster->stops++;
    node->stopping = true;
    node->down_for = down_for;
    server_stop(node->server);
    if (node->loop.handler != NULL) cluster->world->touched[number](cluster->world->touched_user[number]);
}

void sim_cluster_move(struct sim_cluster *cluster, unsigned number, const char *host, enum sim_list list)
{
    struct sim_node *node = &cluster->nodes[number];
    CHECK(node->state == SIM_NODE_DOWN);
    text_format(node->settings.peer_host, sizeof node->settings.peer_host, "%s", host);
    sim_net_move(cluster->network, number, host);
    node->settings.list = list;
    sim_world_note(cluster->world, number, "moves to %s%s", host,
                   list == SIM_LIST_PARTIAL ? ", with a partial list" : "");
}

void sim_cluster_start_clones(struct sim_cluster *cluster, uint32_t nodes, enum sim_list list)
{
    cluster->cloned = nodes;
    cluster->clones_have_forked = false;
    for (unsigned i = 0; i < cluster->node_count; i++) {
        const struct sim_node *original = &cluster->nodes[i];
        struct sim_node *clone = &cluster->clones[i];
        memcpy(clone->settings.name, original->settings.name, sizeof clone->settings.name);
        clone->settings.list = list;
        clone->joins = original->joins;
        clone->witness = original->witness;
        clone->has_token = original->has_token;
        clone->token = original->token;
        clone->has_force_flag = original->has_force_flag;
        clone->seen = (struct sim_seen_fork){0};
    }
    for (unsigned i = 0; i < cluster->node_count; i++) {
        if (nodes >> i & 1) node_start(&cluster->clones[i]);
    }
}

void sim_cluster_kill_clones(struct sim_cluster *cluster)
{
    for (unsigned i = 0; i < cluster->node_count; i++) {
        if (cluster->clones[i].state != SIM_NODE_DOWN) node_take_down(&cluster->clones[i]);
    }
}

void sim_cluster_fork_clone(struct sim_cluster *cluster, unsigned number)
{
    sim_cluster_kill_clones(cluster);
    cluster->clones_have_forked = true;
    for (unsigned i = 0; i < cluster->node_count; i++) {
        struct sim_node *clone = &cluster->clones[i];
        if (!(cluster->cloned >> i & 1)) continue;
        clone->fork_requested = clone->may_fork = i == number;
        clone->joins = i != number;
        clone->has_token = false;
        if (clone->joins) {
            sim_disk_wipe(&clone->disk);
            clone->seen = (struct sim_seen_fork){0};
        }
        node_start(clone);
    }
}

void sim_cluster_follow_fork(struct sim_cluster *cluster)
{
    for (unsigned i = 0; i < cluster->node_count; i++) {
        struct sim_node *node = &cluster->nodes[i];
        node->is_left_behind = node->seen.self != 0 && node->seen.fork_id != cluster->forked->seen.fork_id;
    }
    sim_checker_forget_history(&cluster->checker);
    sim_checker_check(&cluster->checker, cluster->forked->number);
}

void sim_cluster_exempt(struct sim_cluster *cluster, enum sim_exemption exemption)
{
    cluster->exemptions[exemption]++;
}

/* ---- observations ---- */

const struct replog *sim_node_replog(const struct sim_node *node)
{
    return node->state == SIM_NODE_UP && node->server != NULL ? server_replog(node->server) : NULL;
}

const struct store *sim_node_store(const struct sim_node *node)
{
    return sim_node_replog(node) != NULL ? kv_store(server_kv(node->server)) : NULL;
}

struct obstacle sim_node_obstacle(const struct sim_node *node)
{
    struct obstacle obstacle = {.reason = OBSTACLE_NONE};
    if (node->state == SIM_NODE_UP) server_get_obstacle(node->server, &obstacle);
    return obstacle;
}

struct sim_node *sim_nodes_newest(struct sim_node *nodes, unsigned count)
{
    struct sim_node *newest = NULL;
    struct raft_status best = {0};
    for (unsigned i = 0; i < count; i++) {
        if (sim_node_replog(&nodes[i]) == NULL || nodes[i].witness) continue;
        struct raft_status own = replog_status(sim_node_replog(&nodes[i])).raft;
        if (own.last_term != best.last_term ? own.last_term < best.last_term : own.last_index <= best.last_index)
            continue;
        newest = &nodes[i];
        best = own;
    }
    return newest;
}

struct client_endpoint sim_node_endpoint(const struct sim_node *node)
{
    struct client_endpoint endpoint = {.port = SIM_API_PORT};
    text_format(endpoint.host, sizeof endpoint.host, "%s", node->cluster->network->hosts[node->number].name);
    return endpoint;
}

bool sim_cluster_status(const struct sim_cluster *cluster, unsigned number, struct replog_status *out)
{
    const struct replog *replog = sim_node_replog(&cluster->nodes[number]);
    if (replog != NULL) *out = replog_status(replog);
    return replog != NULL;
}

uint32_t sim_cluster_peers(const struct sim_cluster *cluster, unsigned number, struct raft_peer_status *out)
{
    const struct replog *replog = sim_node_replog(&cluster->nodes[number]);
    return replog == NULL ? 0 : replog_peers(replog, out);
}

const struct configuration *sim_cluster_members(const struct sim_cluster *cluster)
{
    return cluster->checker.newest_members.count > 0 ? &cluster->checker.newest_members : NULL;
}

const struct configured_member *sim_cluster_entry(const struct sim_cluster *cluster, unsigned node)
{
    return configuration_find(&cluster->checker.newest_members, cluster->checker.nodes[node].self);
}

bool sim_cluster_lists_address(const struct sim_cluster *cluster, unsigned node)
{
    return sim_settings_match_address(&cluster->nodes[node].settings, sim_cluster_entry(cluster, node));
}

bool sim_cluster_missed_replacement(const struct sim_cluster *cluster, unsigned node)
{
    const struct replog *replog = sim_node_replog(&cluster->nodes[node]);
    const struct configuration *newest = &cluster->checker.newest_members;
    if (replog == NULL || replog_members(replog)->index >= newest->index) return false;

    const struct configuration *known = replog_members(replog);
    for (uint32_t i = 0; i < known->count; i++) {
        const struct configured_member *then = &known->items[i], *now = configuration_find(newest, then->id);
        bool is_other_voter = then->id != cluster->checker.nodes[node].self && then->role == MEMBER_VOTER;
        if (is_other_voter && now != NULL && public_key_equal(&then->key, &now->key)) return false;
    }
    return configuration_count_voters(known, MEMBERS_ALL) >
           configuration_is_voter(known, cluster->checker.nodes[node].self);
}

unsigned sim_cluster_node_of(const struct sim_cluster *cluster, member_id id)
{
    unsigned node = 0;
    while (node < cluster->node_count && cluster->checker.nodes[node].self != id) node++;
    return node;
}

unsigned sim_cluster_leader(const struct sim_cluster *cluster)
{
    unsigned leader = UINT_MAX;
    raft_term term = 0;
    for (unsigned i = 0; i < cluster->node_count; i++) {
        struct replog_status status;
        if (cluster->nodes[i].is_left_behind) continue;
        if (!sim_cluster_status(cluster, i, &status) || !status.raft.may_serve || status.raft.term < term) continue;
        leader = i;
        term = status.raft.term;
    }
    return leader;
}

bool sim_cluster_has_data_leader(const struct sim_cluster *cluster)
{
    unsigned leader = sim_cluster_leader(cluster);
    return leader < cluster->node_count && !cluster->nodes[leader].witness;
}
