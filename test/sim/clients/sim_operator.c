#include "test/sim/clients/sim_operator.h"

#include "test/sim/faults/sim_files.h"

#define POLL_INTERVAL (1 * TIME_NS_PER_S)
#define TIMEOUT (2 * TIME_NS_PER_S)
/* A removal isn't repeated, so it needs the time to try all endpoints. */
#define REMOVE_TIMEOUT (10 * TIME_NS_PER_S)
/* `coracle recover` gives a node this long to respond. */
#define RECOVER_TIMEOUT (60 * TIME_NS_PER_S)

static void operator_on_response(void *user, const struct sim_rest_response *response)
{
    struct sim_operator *op = user;
    op->cluster->updates_address = false;
    op->result = response->error;
    sim_world_note(op->cluster->world, op->loop.process, "the operator's command: %s", error_code(response->error));
}

static struct member_url address_of(const struct sim_cluster *cluster, unsigned node)
{
    return member_urls_of(cluster->nodes[node].settings.peer_host, SIM_RPC_PORT).items[0];
}

/* Returns true if the member's node runs at an address that isn't listed for any member. */
static bool is_at_free_address(const struct sim_cluster *cluster, member_id id)
{
    unsigned node = sim_cluster_node_of(cluster, id);
    if (node == cluster->node_count || cluster->nodes[node].stay_down) return false;

    struct member_url url = address_of(cluster, node);
    return configuration_find_address(sim_cluster_members(cluster), &url) == NULL;
}

static void update_address(struct sim_operator *op, unsigned node)
{
    struct member_url url = address_of(op->cluster, node);
    member_id id = op->cluster->checker.nodes[node].self;

    /* After a swap, the address is still listed for the other member. That one first gets an unused address, unless it
       can already get its real one. A command to that effect may have timed out and still commit, and the unused
       address would then undo it. */
    const struct configured_member *holder = configuration_find_address(sim_cluster_members(op->cluster), &url);
    if (holder != NULL) {
        if (is_at_free_address(op->cluster, holder->id)) return;
        id = holder->id;
        text_format(url.host, sizeof url.host, "unused-%u", node + 1);
    }

    char path[64], body[96];
    text_format(path, sizeof path, "/v1/cluster/members/%016llx", (unsigned long long)id);
    text_format(body, sizeof body, "{\"peer_urls\":[\"http://%s:%u\"]}", url.host, SIM_RPC_PORT);
    op->cluster->updates_address = true;
    sim_rest_send(&op->rest, "PUT", bytes_of_string(path), bytes_of_string(body), TIMEOUT, operator_on_response, op);
}

void sim_operator_remove(struct sim_operator *op, unsigned node)
{
    char path[64];
    text_format(path, sizeof path, "/v1/cluster/members/%016llx",
                (unsigned long long)op->cluster->checker.nodes[node].self);
    /* A real command is a new process. The connection of an earlier one may have died unnoticed in a fault. */
    sim_rest_disconnect(&op->rest);
    sim_rest_send(&op->rest, "DELETE", bytes_of_string(path), bytes_of_string(""), REMOVE_TIMEOUT, operator_on_response,
                  op);
    loop_set_timer(&op->loop.loop, sim_rest_process(&op->rest));
}

static bool has_majority_moved(const struct sim_cluster *cluster, const struct configuration *members)
{
    member_set moved = 0;
    for (unsigned i = 0; i < cluster->node_count; i++) {
        const struct configured_member *entry = configuration_find(members, cluster->checker.nodes[i].self);
        if (entry != NULL && !sim_settings_match_address(&cluster->nodes[i].settings, entry))
            moved |= configuration_set_of(members, entry->id);
    }
    return !configuration_is_quorum(members, ~moved);
}

static bool needs_update(struct sim_cluster *cluster, unsigned node)
{
    const struct replog *replog = sim_node_replog(&cluster->nodes[node]);
    if (replog == NULL || cluster->is_renumbered || sim_cluster_entry(cluster, node) == NULL) return false;
    if (sim_cluster_lists_address(cluster, node)) return false;
    /* The only member updates its own address, except under etcd's flags, which have no effect once it has data. */
    if (sim_cluster_members(cluster)->count == 1) return cluster->has_etcd_flags;

    /* A node has nothing to report while the others still reach it, at the cached IP address of its old name. */
    enum obstacle_reason reason = sim_node_obstacle(&cluster->nodes[node]).reason;
    if (reason == OBSTACLE_WRONG_ADDRESS || replog_current(replog)->leader != 0) return true;

    /* A node that has missed the updates of other members can't tell that they have moved one by one. The guide says to
       look for a leader first. */
    bool has_missed_updates = reason == OBSTACLE_ADDRESSES_CHANGED &&
                              has_majority_moved(cluster, replog_members(replog)) &&
                              sim_cluster_leader(cluster) < cluster->node_count;
    if (has_missed_updates) sim_cluster_exempt(cluster, SIM_EXEMPT_MISJUDGED_MOVE);
    return has_missed_updates;
}

static void operator_poll(struct sim_event *event)
{
    struct sim_operator *op = CONTAINER_OF(event, struct sim_operator, poll);
    struct sim_cluster *cluster = op->cluster;
    sim_world_schedule(cluster->world, event, cluster->world->now + POLL_INTERVAL);
    unsigned first = (unsigned)random_below(&op->random, cluster->node_count);
    for (unsigned i = 0; i < cluster->node_count && !cluster->operators_wait && op->rest.done == NULL; i++) {
        unsigned node = (first + i) % cluster->node_count;
        if (needs_update(cluster, node)) update_address(op, node);
    }
}

bool sim_operator_admits_for(enum obstacle_reason reason)
{
    return reason == OBSTACLE_NO_CREDENTIAL || reason == OBSTACLE_UNTRUSTED_CLUSTER ||
           reason == OBSTACLE_NOT_A_MEMBER || reason == OBSTACLE_REMOVED || reason == OBSTACLE_FORKED ||
           reason == OBSTACLE_DIVERGED;
}

/* ---- a lost quorum ---- */

bool sim_operator_recovers_for(enum obstacle_reason reason)
{
    return reason == OBSTACLE_NO_QUORUM || reason == OBSTACLE_DATA_LOST;
}

/* Runs `coracle recover` on the node, with --run unless `gone` is NULL. Returns its response, whose state isn't final if
   it hangs. */
static const struct recover_message *run_recover(struct sim_operator *op, unsigned node, const char *gone)
{
    struct sim_world *world = op->cluster->world;
    struct sim_recover *command = &op->commands[node];
    sim_world_note(world, node, "the operator runs: coracle recover%s%s", gone != NULL ? " --run --gone=" : "",
                   gone != NULL ? gone : "");
    sim_recover_start(command, gone);
    time_ns until = world->now + RECOVER_TIMEOUT;
    while (sim_recover_is_running(command) && sim_world_step(world, until)) continue;
    sim_recover_kill(command);
    return &command->response;
}

/* Returns the node that runs as the member which `coracle recover` has named, or SIM_NODES_MAX if none does. The name
   ends at a comma, or with its line. */
static unsigned find_named_node(const struct sim_cluster *cluster, const char *named)
{
    struct bytes name = bytes_of(named, strcspn(named, ",\n"));
    for (unsigned i = 0; i < cluster->node_count; i++) {
        const struct replog *replog = sim_node_replog(&cluster->nodes[i]);
        if (replog == NULL) continue;

        char id[sizeof "0123456789abcdef"];
        text_format(id, sizeof id, "%016llx", (unsigned long long)replog_status(replog).self);
        if (bytes_equal(name, bytes_of_string(id)) ||
            bytes_equal(name, bytes_of_string(cluster->nodes[i].settings.name)))
            return i;
    }
    return SIM_NODES_MAX;
}

/* Runs `coracle recover --run` on the node, with the members that its last response lists. */
static const struct recover_message *fork_survivor(struct sim_operator *op, unsigned node)
{
    struct buffer gone = {0};
    for (const char *at = op->commands[node].response.text; (at = strstr(at, "\n" RECOVER_GONE_TEXT)) != NULL;) {
        at += strlen("\n" RECOVER_GONE_TEXT);
        buffer_append_format(&gone, "%.*s,", (int)strcspn(at, ":"), at);
    }
    const struct recover_message *response = run_recover(op, node, buffer_string(&gone));
    buffer_free(&gone);
    return response;
}

/* Goes to the survivor that the command names. Survivors that send the operator in a circle are no way out. */
static enum sim_way_out follow_guide_for_lost_quorum(struct sim_operator *op, unsigned node)
{
    for (unsigned visits = 0; visits < op->cluster->node_count && node != SIM_NODES_MAX; visits++) {
        const struct recover_message *response = run_recover(op, node, NULL);
        if (response->state == RECOVER_NEEDS_RESTORE) return SIM_WAY_OUT_RESTORE;
        if (response->state == RECOVER_POSSIBLE) {
            response = fork_survivor(op, node);
            if (response->state != RECOVER_NEWER_DATA) return SIM_WAY_OUT_RECOVERY;
        }
        if (response->state != RECOVER_NEWER_DATA) break;
        const char *line = strstr(response->text, RECOVER_SURVIVOR_TEXT);
        node = find_named_node(op->cluster, line + strlen(RECOVER_SURVIVOR_TEXT));
    }
    return SIM_WAY_OUT_NONE;
}

/* Before a restore, repeats the command on the members that the node's last response names, and on no others. */
static enum sim_way_out ask_unconnected_members(struct sim_operator *op, unsigned node)
{
    struct recover_message response = op->commands[node].response; /* a later command may overwrite it */
    const char *at = strstr(response.text, RECOVER_UNCONNECTED_TEXT);
    if (at == NULL) return SIM_WAY_OUT_RESTORE;

    at += strlen(RECOVER_UNCONNECTED_TEXT);
    do {
        if (follow_guide_for_lost_quorum(op, find_named_node(op->cluster, at)) == SIM_WAY_OUT_RECOVERY)
            return SIM_WAY_OUT_RECOVERY;
        at += strcspn(at, ",\n");
    } while (*at++ == ',');
    return SIM_WAY_OUT_RESTORE;
}

enum sim_way_out sim_operator_recover(struct sim_operator *op)
{
    struct sim_cluster *cluster = op->cluster;
    unsigned first = (unsigned)random_below(&op->random, cluster->node_count);
    bool any_has_log = false;
    for (unsigned i = 0; i < cluster->node_count; i++) {
        const struct sim_node *node = &cluster->nodes[(first + i) % cluster->node_count];
        if (node->stay_down || sim_node_replog(node) == NULL) continue;
        any_has_log = true;
        /* Outdated settings make a lost quorum look like changed addresses, for which the node suggests the same command. */
        enum obstacle_reason reason = sim_node_obstacle(node).reason;
        if (!sim_operator_recovers_for(reason) && reason != OBSTACLE_ADDRESSES_CHANGED) continue;

        enum sim_way_out way_out = follow_guide_for_lost_quorum(op, node->number);
        if (way_out == SIM_WAY_OUT_RESTORE) return ask_unconnected_members(op, node->number);
        if (way_out != SIM_WAY_OUT_NONE) return way_out;
    }
    return any_has_log ? SIM_WAY_OUT_NONE : SIM_WAY_OUT_RESTORE;
}

/* ---- the process ---- */

static void operator_timer(void *user)
{
    (void)user; /* iteration_end does the work */
}

static void operator_iteration_end(void *user)
{
    struct sim_operator *op = user;
    loop_set_timer(&op->loop.loop, sim_rest_process(&op->rest));
}

void sim_operator_init(struct sim_operator *op, struct sim_cluster *cluster, const struct client_endpoint *endpoints,
                       uint32_t endpoint_count)
{
    static const struct loop_handler handler = {.timer = operator_timer, .iteration_end = operator_iteration_end};
    *op = (struct sim_operator){.cluster = cluster};
    for (unsigned i = 0; i < cluster->node_count; i++)
        op->commands[i] = (struct sim_recover){.disk = &cluster->nodes[i].disk, .state_file = SIM_STATE_FILE};
    sim_world_random(cluster->world, "operator", 0, &op->random);
    sim_loop_init(&op->loop, cluster->world, SIM_PROCESS_OPERATOR);
    struct net *net = sim_net_host(cluster->network, SIM_PROCESS_OPERATOR, "operator");
    sim_rest_init(&op->rest, net, &op->loop.loop, endpoints, endpoint_count, 0);
    if (cluster->root_password != NULL) sim_rest_set_user(&op->rest, "root", cluster->root_password);
    loop_attach(&op->loop.loop, &handler, op);

    op->poll = (struct sim_event){.run = operator_poll, .kind = SIM_EVENT_CLIENT, .process = SIM_PROCESS_OPERATOR};
    sim_world_schedule(cluster->world, &op->poll, cluster->world->now + POLL_INTERVAL);
}

void sim_operator_free(struct sim_operator *op)
{
    sim_world_cancel(op->cluster->world, &op->poll);
    for (unsigned i = 0; i < op->cluster->node_count; i++) sim_recover_kill(&op->commands[i]);
    sim_loop_detach(&op->loop);
    sim_rest_free(&op->rest);
}
