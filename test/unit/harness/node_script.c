#include "node_script.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "node_trace.h"
#include "script.h"
#include "test/sim/clients/sim_recover.h"
#include "test/sim/ports/sim_corruption.h"
#include "test/sim/ports/sim_keys.h"

#define WORDS_MAX 16
#define PEER_PORT 6666
#define FIRST_SEGMENT "/data/log/log-0000000000000001.seg"
#define LATENCY TIME_NS_PER_MS
#define UPGRADE_WAIT (20 * TIME_NS_PER_S)

static const struct private_key cluster_secret = {"the cluster secret"};

/* There is one script at a time, because a write to the network port has no context but its stream. */
static struct {
    struct sim_world world;
    struct sim_net network;
    const struct net_operations *sim_operations;
    struct net_operations traced_operations;
    struct script_node nodes[NODE_HOST_COUNT];
    struct node_trace trace;
    struct buffer *violations;

    char initial_members[2 * NODE_HOST_COUNT]; /* such as "a,b,c" */
    bool has_secret;
    struct join_token token;
    struct sim_recover recover;

    const char *words[WORDS_MAX + 1]; /* of the current command; NULL after the last */
} script;

/* ---- a node ---- */

static uint64_t on_apply(void *machine, struct replog_entry *entry)
{
    struct script_node *node = machine;
    if (entry->command != NULL) {
        size_t size = strlen(node->data);
        CHECK(size + 1 < sizeof node->data);
        node->data[size] = (char)entry_payload_bytes(entry->command).data[ENTRY_IDENTITY_BYTES];
    }
    return entry->chain;
}

static void on_response(void *machine, const struct replog_response *response)
{
    (void)machine, (void)response;
}

static uint64_t on_state_bytes(const void *machine)
{
    (void)machine;
    return 0;
}

/* A snapshot is one chunk, with the applied letters. */
#define CHUNK_TYPE 3u

static void on_snapshot_begin(void *machine, struct snapshot_header *header)
{
    (void)header;
    struct script_node *node = machine;
    memcpy(node->saved_data, node->data, sizeof node->data);
}

static void on_snapshot_next(void *machine, struct snapshot_writer *writer, struct buffer *out, bool *done)
{
    struct script_node *node = machine;
    snapshot_write_chunk(writer, CHUNK_TYPE, bytes_of(node->saved_data, sizeof node->saved_data), out);
    *done = true;
}

static void on_restore_begin(void *machine, const struct snapshot_header *header)
{
    (void)machine, (void)header;
}

static enum error on_restore_chunk(void *machine, uint8_t type, struct bytes payload)
{
    struct script_node *node = machine;
    CHECK(type == CHUNK_TYPE && payload.size == sizeof node->loaded_data);
    memcpy(node->loaded_data, payload.data, payload.size);
    return ERR_OK;
}

static enum error on_restore_finish(void *machine)
{
    (void)machine;
    return ERR_OK;
}

static void on_restore_commit(void *machine)
{
    struct script_node *node = machine;
    memcpy(node->data, node->loaded_data, sizeof node->data);
}

static void free_nothing(void *machine)
{
    (void)machine;
}

static void on_joined(void *user)
{
    (void)user;
}

static void on_worked(void *user, uint64_t work)
{
    (void)user, (void)work;
}

static void on_timer(void *user)
{
    struct script_node *node = user;
    member_tick(node->member);
}

static void on_iteration_end(void *user)
{
    struct script_node *node = user;
    node_trace_states(&script.trace, node);
    member_prepare(node->member);
    while (member_flush(node->member)) continue;
    member_end_iteration(node->member);
    member_check_invariants(node->member);
    node_trace_states(&script.trace, node);
    if (member_was_removed(node->member)) { /* the server would stop it */
        member_close(node->member);
        sim_loop_detach(&node->loop);
        return;
    }

    struct loop *loop = &node->loop.loop;
    loop_set_timer(loop, member_was_stepped(node->member) ? loop_now(loop) : member_deadline(node->member));
}

static void on_log(struct logger *logger, enum logger_level level, const char *event, const char *fields)
{
    node_trace_log(&script.trace, CONTAINER_OF(logger, struct script_node, logger), level, event, fields);
}

static void on_write(struct net_stream *stream, const struct bytes *parts, size_t part_count)
{
    CHECK(part_count == 1);
    for (struct script_node *node = script.nodes; node < script.nodes + NODE_HOST_COUNT; node++) {
        if (node->member != NULL) node_trace_write(&script.trace, node, stream, parts[0]);
    }
    script.sim_operations->write(stream, parts, part_count);
}

static void node_init(struct script_node *node, unsigned number)
{
    /* From this number on, the simulator ends a loop iteration after each event, without a random delay. */
    unsigned process = SIM_NODES_MAX + number;
    node->host[0] = NODE_HOSTS[number];
    node->logger = (struct logger){.level = LOGGER_LEVEL_INFO, .write = on_log};
    sim_loop_init(&node->loop, &script.world, process);
    sim_disk_init(&node->disk, &script.world, process);
    sim_disk_queue_init(&node->queue, &node->disk);
    node->queue.latency_min = node->queue.latency_max = LATENCY / 4;

    node->net = sim_net_host(&script.network, process, node->host);
    script.sim_operations = node->net->operations;
    script.traced_operations = *script.sim_operations;
    script.traced_operations.write = on_write;
    node->net->operations = &script.traced_operations;
}

static void node_exit(struct script_node *node)
{
    sim_net_host_down(&script.network, node->loop.process, false);
    sim_disk_kill(&node->disk);
    sim_disk_queue_drop(&node->queue);
    sim_loop_detach(&node->loop);
    member_free(node->member);
    node->member = NULL;
    memset(node->data, 0, sizeof node->data);
    memset(node->states, 0, sizeof node->states);
    sim_net_host_forget(&script.network, node->loop.process);
    sim_disk_restart(&node->disk, false);
}

static void node_start(struct script_node *node)
{
    static const struct replog_machine machine = {.apply = on_apply,
                                                  .respond = on_response,
                                                  .snapshot = {.state_bytes = on_state_bytes,
                                                               .begin = on_snapshot_begin,
                                                               .next = on_snapshot_next,
                                                               .end = free_nothing},
                                                  .restore = {.begin = on_restore_begin,
                                                              .chunk = on_restore_chunk,
                                                              .finish = on_restore_finish,
                                                              .commit = on_restore_commit,
                                                              .abort = free_nothing}};
    static const struct member_handler handler = {.joined = on_joined, .worked = on_worked};
    static const struct loop_handler loop_handler = {.timer = on_timer, .iteration_end = on_iteration_end};
    struct member_ports ports = {&node->disk.disk, &node->queue.queue, node->net,
                                 &node->loop.loop, &sim_keys,          &node->logger};
    char text[ERROR_TEXT_BYTES];

    CHECK(node->member == NULL);
    sim_net_host_up(&script.network, node->loop.process);
    node->member = member_new(&node->config, &ports, &machine, node, &handler, node);
    if (member_start(node->member, text) != ERR_OK) {
        buffer_append_format(&script.trace.text, "%s doesn't start: %s\n", node->host, text);
        node_exit(node);
        return;
    }
    CHECK(member_listen(node->member) == ERR_OK);
    loop_attach(ports.loop, &loop_handler, node);
}

static void node_crash(struct script_node *node)
{
    const char *failure = member_failure(node->member);
    if (failure != NULL) buffer_append_format(script.violations, "%s has failed: %s\n", node->host, failure);
    node_exit(node);
}

static void node_stop(struct script_node *node)
{
    const char *failure = member_failure(node->member);
    if (failure != NULL) {
        buffer_append_format(&script.trace.text, "%s has failed: %s\n", node->host, failure);
    } else {
        time_ns until = script.world.now + TIME_NS_PER_S;
        if (!member_was_removed(node->member)) member_close(node->member);
        while (!member_is_closed(node->member)) CHECK(sim_world_step(&script.world, until));
    }
    node_exit(node);
}

/* ---- commands ---- */

static bool is(const char *command)
{
    return strcmp(script.words[0], command) == 0;
}

/* Returns the rest of the word that begins with `prefix`, or NULL if there is none. */
static const char *option(const char *prefix)
{
    for (const char **word = script.words + 1; *word != NULL; word++) {
        if (strncmp(*word, prefix, strlen(prefix)) == 0) return *word + strlen(prefix);
    }
    return NULL;
}

static bool is_host(const char *word)
{
    return word != NULL && word[1] == 0 && strchr(NODE_HOSTS, word[0]) != NULL;
}

static struct script_node *node_at(const char *host)
{
    CHECK(is_host(host));
    return &script.nodes[strchr(NODE_HOSTS, host[0]) - NODE_HOSTS];
}

static void list_member(struct configuration *members, const char *name, const char *host)
{
    struct configured_member *member = &members->items[members->count++];
    configured_member_set_name(member, name);
    member->peer_urls = member_urls_of(host, PEER_PORT);
    member->witness = option("witness=") != NULL && strcmp(option("witness="), name) == 0;
}

static void configure(struct script_node *node)
{
    struct member_config *config = &node->config;
    const char *name = option("as=") != NULL ? option("as=") : node->host;
    const char *own_host = script.network.hosts[node->loop.process].peer_name;
    if (own_host[0] == 0 || option("etcd") != NULL) own_host = node->host;
    if (option("own=") != NULL) own_host = option("own=");
    member_config_defaults(config);
    snprintf(config->node_id, sizeof config->node_id, "%s", name);
    config->listen = member_urls_of(node->host, PEER_PORT);
    config->learns = option("learner") != NULL;
    if (option("uncached") != NULL) config->cache_bytes_max = 0;
    config->members.assumed = option("etcd") != NULL;
    config->force_new_cluster = option("force") != NULL;
    config->heeds_callers = true;
    config->listens_first = option("listens") != NULL;
    config->outlives_removal = option("stays") != NULL;
    config->version = option("next") != NULL ? "0.8.0" : "0.7.0";
    if (option("next=only") != NULL) config->oldest_peer_release = "0.8";
    if (option("rpc=") != NULL) config->rpc_timeout = atoi(option("rpc=")) * TIME_NS_PER_MS;
    config->upgrade_wait = UPGRADE_WAIT;
    config->log_directory = "/data/log";
    config->log_metadata_file = "/data/log/metadata";
    config->raft_state_file = "/data/state";
    config->snapshot_directory = "/data/snapshot";
    config->lock_file = "/data/lock";

    const char *hosts = option("hosts=") != NULL ? option("hosts=") : script.initial_members;
    CHECK(strlen(hosts) == strlen(script.initial_members));
    for (const char *at = script.initial_members; *at != 0; at++) {
        char listed[2] = {*at};
        char listed_host[2] = {hosts[at - script.initial_members]};
        const char *host = *at == name[0] ? own_host : listed_host;
        if (*at != ',' && option("via=") == NULL) list_member(&config->members, listed, host);
    }
    if (option("alone") != NULL) {
        config->members = (struct configuration){.assumed = config->members.assumed};
        list_member(&config->members, name, node->host);
    }
    if (option("via=") != NULL) list_member(&config->members, "contact", option("via="));
    config->members.joins = option("join") != NULL;
    if (config->members.joins) list_member(&config->members, name, node->host);

    if (script.has_secret && option("secret=none") == NULL) config->secret = &cluster_secret;
    if (option("token") != NULL) config->token = &script.token;
}

static struct script_node *find_leader(void)
{
    struct script_node *leader = NULL;
    for (struct script_node *node = script.nodes; node < script.nodes + NODE_HOST_COUNT; node++) {
        const struct replog *replog = node->member != NULL ? member_replog(node->member) : NULL;
        if (replog != NULL && replog_consensus(replog).role == RAFT_LEADER) leader = node;
    }
    CHECK(leader != NULL);
    return leader;
}

static struct configured_member issue_join_token(const struct configuration *members, const char *host)
{
    script.token = (struct join_token){.key = {"the join token"}, .member_count = members->count};
    for (uint32_t i = 0; i < members->count; i++) script.token.members[i] = key_id_of(&members->items[i].key);
    return (struct configured_member){.id = name_hash(host) + 1,
                                      .role = MEMBER_JOINING,
                                      .key = sim_keys.public_of(&script.token.key),
                                      .peer_urls = member_urls_of(host, PEER_PORT)};
}

static void propose(struct entry *entry)
{
    struct script_node *node = option("at=") != NULL ? node_at(option("at=")) : find_leader();
    member_step(node->member, &(struct replog_event){REPLOG_PROPOSE, .request.proposal.entry = entry});
    on_iteration_end(node);
}

static void change_members(void)
{
    struct script_node *leader = find_leader();
    const struct configuration *members = replog_members(member_replog(leader->member));
    struct member_change change = {.kind = is("add") ? MEMBER_ADD : is("remove") ? MEMBER_REMOVE : MEMBER_UPDATE};
    if (is("add")) {
        change.member = issue_join_token(members, script.words[1]);
    } else {
        change.member.id = configuration_find_name(members, script.words[1])->id;
    }
    if (is("update")) change.member.peer_urls = member_urls_of(script.words[2], PEER_PORT);
    propose(member_change_entry(&change));
}

static void set_resolvers(void)
{
    static const char *const modes[] = {[SIM_DNS_WORKS] = "works",
                                        [SIM_DNS_FAILS] = "fails",
                                        [SIM_DNS_DENIES] = "denies",
                                        [SIM_DNS_HANGS] = "hangs",
                                        [SIM_DNS_SLOW] = "slow"};
    enum sim_resolver resolver = SIM_DNS_WORKS;
    while (option(modes[resolver]) == NULL) CHECK(++resolver < ARRAY_COUNT(modes));
    script.network.named_port = script.network.peer_port = PEER_PORT;
    for (const char **word = script.words + 1; is_host(*word); word++)
        script.network.hosts[node_at(*word)->loop.process].resolver = resolver;
}

static void cut_links(void)
{
    for (const struct script_node *from = script.nodes; from < script.nodes + NODE_HOST_COUNT; from++) {
        for (const struct script_node *to = script.nodes; to < script.nodes + NODE_HOST_COUNT; to++) {
            bool is_cut = (option(from->host) != NULL) != (option(to->host) != NULL);
            sim_net_block(&script.network, from->loop.process, to->loop.process, is_cut);
        }
    }
}

static void corrupt_log(struct sim_disk *disk)
{
    uint64_t sector = sim_corruption_used_sectors(disk, FIRST_SEGMENT) / 2 / SIM_PAGE_SECTORS * SIM_PAGE_SECTORS;
    uint8_t content[SIM_SECTOR_BYTES];
    CHECK(sim_corruption_read(disk, FIRST_SEGMENT, sector, content));
    content[SIM_SECTOR_BYTES / 8] ^= 1;
    sim_corruption_write(disk, FIRST_SEGMENT, sector, content, false);
}

static void corrupt_raft_state(struct script_node *node)
{
    const char *path = node->config.raft_state_file;
    uint8_t garbage[SIM_SECTOR_BYTES];
    memset(garbage, 0x55, sizeof garbage);
    for (uint64_t sector = 0; sector < sim_corruption_sectors(&node->disk, path); sector++)
        sim_corruption_write(&node->disk, path, sector, garbage, false);
}

static void start_recover_command(struct script_node *node, const char *gone)
{
    bool is_dry_run = option("dry") != NULL;
    script.recover.disk = &node->disk;
    script.recover.state_file = node->config.raft_state_file;
    sim_recover_start(&script.recover, is_dry_run ? NULL : gone != NULL ? gone : "");
}

static void await_verdict(void)
{
    time_ns until = script.world.now + 60 * TIME_NS_PER_S;
    while (sim_recover_is_running(&script.recover)) CHECK(sim_world_step(&script.world, until));
    struct recover_message response = script.recover.response;
    buffer_append_format(&script.trace.text, "%s\n", recover_state_name(response.state));
    for (char *line = strtok(response.text, "\n"); line != NULL && option("text") != NULL; line = strtok(NULL, "\n"))
        buffer_append_format(&script.trace.text, "    %s\n", line);
    if (response.state != RECOVER_FORKING) return;

    struct script_node *node = CONTAINER_OF(script.recover.disk, struct script_node, disk);
    while (!member_wants_fork(node->member)) CHECK(sim_world_step(&script.world, until));
    node_stop(node);
    node->config.fork_requested = true;
    node_start(node);
}

static void run_words(void)
{
    const char **words = script.words;
    if (is("cluster")) {
        snprintf(script.initial_members, sizeof script.initial_members, "%s", words[1]);
        script.has_secret = option("secret") != NULL;
    } else if (is("start")) {
        while (is_host(*++words)) {
            configure(node_at(*words));
            node_start(node_at(*words));
        }
    } else if (is("crash")) {
        while (is_host(*++words)) node_crash(node_at(*words));
    } else if (is("stop")) {
        while (is_host(*++words)) node_stop(node_at(*words));
    } else if (is("wipe")) {
        sim_disk_wipe(&node_at(words[1])->disk);
    } else if (is("corrupt") && option("state") != NULL) {
        corrupt_raft_state(node_at(words[1]));
    } else if (is("corrupt")) {
        corrupt_log(&node_at(words[1])->disk);
    } else if (is("delete")) {
        sim_disk_unlink(&node_at(words[1])->disk, FIRST_SEGMENT);
    } else if (is("copy")) {
        sim_disk_copy(&node_at(words[2])->disk, &node_at(words[1])->disk, words[3] == NULL);
    } else if (is("add") || is("remove") || is("update")) {
        change_members();
    } else if (is("dns")) {
        set_resolvers();
    } else if (is("point")) {
        sim_net_move(&script.network, node_at(words[1])->loop.process, "");
        sim_net_move(&script.network, node_at(words[2])->loop.process, words[1]);
    } else if (is("cut")) {
        cut_links();
    } else if (is("heal")) {
        sim_net_heal(&script.network);
    } else if (is("write")) {
        struct entry *entry = entry_new(ENTRY_COMMAND, ENTRY_IDENTITY_BYTES + 1);
        memset(entry_payload(entry), 0, ENTRY_IDENTITY_BYTES);
        entry_payload(entry)[ENTRY_IDENTITY_BYTES] = words[1] != NULL ? (uint8_t)words[1][0] : 0;
        propose(entry);
    } else if (is("recover")) {
        start_recover_command(node_at(words[1]), words[2]);
    } else if (is("kill")) {
        sim_recover_kill(&script.recover);
    } else if (is("withdraw")) {
        sim_recover_kill(&script.recover);
        recover_mailbox_write(&script.recover.disk->disk, script.recover.state_file, RECOVER_REQUEST, NULL);
    } else if (is("verdict")) {
        await_verdict();
    } else if (is("run")) {
        time_ns until = script.world.now + strtoll(words[1], NULL, 10) * TIME_NS_PER_MS;
        while (sim_world_step(&script.world, until)) continue;
    } else if (is("show")) {
        snprintf(script.trace.between, sizeof script.trace.between, "%s",
                 option("between=") != NULL ? option("between=") : "");
    } else {
        CHECK(is("status"));
        for (size_t i = 0; i < NODE_HOST_COUNT; i++) {
            if (script.nodes[i].member != NULL) node_trace_status(&script.trace, &script.nodes[i]);
        }
    }
}

static void run_command(void *user, char *line)
{
    (void)user;
    script.trace.is_quiet = strncmp(line, "quietly ", strlen("quietly ")) == 0;
    if (script.trace.is_quiet) line += strlen("quietly ");
    if (strncmp(line, "show ", strlen("show ")) == 0)
        snprintf(script.trace.shown, sizeof script.trace.shown, "%s", line);

    unsigned count = 0;
    for (char *word = strtok(line, " "); word != NULL && count < WORDS_MAX; word = strtok(NULL, " "))
        script.words[count++] = word;
    script.words[count] = NULL;
    run_words();
}

void node_script_run(char *text, struct buffer *out, struct buffer *violations)
{
    memset(&script, 0, sizeof script);
    script.violations = violations;
    sim_world_init(&script.world, 1);
    sim_net_init(&script.network, &script.world);
    script.network.jitter = 0;
    script.network.split_per_mille = 0;
    for (unsigned from = 0; from < SIM_HOSTS_MAX; from++) {
        for (unsigned to = 0; to < SIM_HOSTS_MAX; to++) script.network.links[from][to].latency = LATENCY;
    }
    for (unsigned i = 0; i < NODE_HOST_COUNT; i++) node_init(&script.nodes[i], i);

    script_run_blocks(text, &(struct script_interpreter){run_command, NULL, &script.trace.text}, out);

    for (struct script_node *node = script.nodes; node < script.nodes + NODE_HOST_COUNT; node++) {
        if (node->member != NULL) node_crash(node);
        sim_disk_free(&node->disk);
    }
    sim_net_free(&script.network);
    sim_world_free(&script.world);
    buffer_free(&script.trace.text);
}
