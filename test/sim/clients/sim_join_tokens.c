#include "test/sim/clients/sim_join_tokens.h"

#include "base/probe.h"
#include "codec/base64.h"
#include "test/sim/clients/sim_operator.h"
#include "test/sim/ports/sim_keys.h"

#define POLL_INTERVAL (200 * TIME_NS_PER_MS)
#define TIMEOUT (2 * TIME_NS_PER_S)
#define TOKEN_LIFETIME_S 3600
/* A node with a new token is left alone for this long. It logs no advice before that either. */
#define JOIN_TIME (5 * TIME_NS_PER_S)

/* Returns the newest member entry with the node's peer address, or NULL. */
static const struct configured_member *entry_of(const struct sim_cluster *cluster, unsigned node)
{
    const struct configuration *members = sim_cluster_members(cluster);
    for (uint32_t i = members->count; i > 0; i--) {
        const struct configured_member *entry = &members->items[i - 1];
        if (sim_settings_match_address(&cluster->nodes[node].settings, entry)) return entry;
    }
    return NULL;
}

/* ---- finding nodes that need a join token ---- */

/* Returns true if the node has a configuration that doesn't include the current leader. */
static bool has_missed_the_leader(const struct sim_cluster *cluster, unsigned node, unsigned leader)
{
    struct replog_status status;
    return sim_cluster_status(cluster, node, &status) &&
           configuration_find(status.members, cluster->checker.nodes[leader].self) == NULL;
}

static bool must_join_unaided(const struct sim_cluster *cluster, unsigned number, unsigned leader)
{
    const struct sim_node *node = &cluster->nodes[number];
    const struct configured_member *entry = entry_of(cluster, number);
    if (cluster->config.member.secret != NULL && cluster->without_secret == 0) return true;
    if (node->has_token || has_missed_the_leader(cluster, number, leader)) return false;

    bool trusts_addresses = sim_cluster_members(cluster)->policy == ADMISSION_ADDRESSES && !node->has_secret;
    if (entry == NULL) return trusts_addresses && cluster->config.member.expected_nodes != NULL;
    return trusts_addresses || (public_key_is_none(&entry->key) && !node->has_secret);
}

static void choose_node(struct sim_join_tokens *tokens)
{
    struct sim_cluster *cluster = tokens->cluster;
    unsigned leader = sim_cluster_leader(cluster);
    for (unsigned i = 0; i < cluster->node_count && leader < cluster->node_count; i++) {
        struct sim_node *node = &cluster->nodes[i];
        enum obstacle_reason reason = sim_node_obstacle(node).reason;
        /* Such a member can't tell the new ones from attackers. The operator sees that they serve without it. */
        bool is_alone = sim_operator_recovers_for(reason) || reason == OBSTACLE_SPLIT;
        bool is_left_behind = is_alone && sim_cluster_missed_replacement(cluster, i);
        if (!sim_operator_admits_for(reason) && !is_left_behind) continue;
        if (node->stay_down) continue;
        if (must_join_unaided(cluster, i, leader)) continue;
        if (cluster->world->now < tokens->left_alone_until[i]) continue;
        if (!sim_budget_reinstall(tokens->budget, i)) continue;
        node->awaits_token = true;
        tokens->node = i;
        loop_entropy(&tokens->loop.loop, &tokens->key, sizeof tokens->key);
        return;
    }
}

/* ---- issuing the join token ---- */

static void on_token_response(void *user, const struct sim_rest_response *response)
{
    struct sim_join_tokens *tokens = user;
    sim_world_note(tokens->cluster->world, tokens->loop.process, "request for a join token: %d %.*s", response->status,
                   response->status == 200 ? 0 : (int)response->body.size,
                   response->body.size > 0 ? (const char *)response->body.data : "");
}

/* Clocks jump and stay wrong, and a token must be valid on each of them. */
static long long latest_wall_clock_s(struct sim_cluster *cluster)
{
    time_ns latest = 0;
    for (unsigned i = 0; i < cluster->node_count; i++) {
        time_ns now = loop_wall_clock(&cluster->nodes[i].loop.loop);
        if (now > latest) latest = now;
    }
    return latest / TIME_NS_PER_S;
}

static void request_entry(struct sim_join_tokens *tokens, const struct public_key *key,
                          const struct configured_member *replaced)
{
    struct sim_cluster *cluster = tokens->cluster;
    const struct sim_node *node = &cluster->nodes[tokens->node];
    bool is_second_site = cluster->config.serves_as_learner && tokens->node >= cluster->config.member.members.count;
    bool is_learner = replaced != NULL ? replaced->role == MEMBER_LEARNER : is_second_site;
    struct buffer body = {0};
    buffer_append_format(&body, "{\"peer_urls\":[\"http://%s:%u\"],\"force\":true", node->settings.peer_host,
                         SIM_RPC_PORT);
    if (replaced != NULL) buffer_append_format(&body, ",\"replaces\":\"%016llx\"", (unsigned long long)replaced->id);
    if (node->witness || is_learner) buffer_append_format(&body, ",\"%s\":true", node->witness ? "witness" : "learner");
    buffer_append_format(&body, ",\"token_ends\":%lld,\"token_key\":\"",
                         latest_wall_clock_s(cluster) + TOKEN_LIFETIME_S);
    base64_encode(bytes_of(key->bytes, KEY_BYTES), &body);
    buffer_append_string(&body, "\"}");

    sim_rest_send(&tokens->rest, "POST", bytes_of_string("/v1/cluster/members"), buffer_bytes(&body), TIMEOUT,
                  on_token_response, tokens);
    buffer_free(&body);
}

static void poll_locked_out_nodes(struct sim_event *event)
{
    struct sim_join_tokens *tokens = CONTAINER_OF(event, struct sim_join_tokens, poll);
    struct sim_cluster *cluster = tokens->cluster;
    sim_world_schedule(cluster->world, event, cluster->world->now + POLL_INTERVAL);
    if (cluster->operators_wait) return;
    if (tokens->node == SIM_NODES_MAX) choose_node(tokens);
    if (tokens->node == SIM_NODES_MAX || tokens->rest.done != NULL) return;

    struct sim_node *node = &cluster->nodes[tokens->node];
    const struct configured_member *entry = entry_of(cluster, tokens->node);
    struct public_key key = sim_keys.public_of(&tokens->key);
    bool is_committed = entry != NULL && public_key_equal(&entry->key, &key);
    if (!is_committed && !node->absent) {
        request_entry(tokens, &key, entry);
        return;
    }

    node->awaits_token = false;
    if (!node->stay_down) {
        PROBE(OPERATOR_FOLLOWED_ADVICE);
        sim_cluster_give_token(cluster, tokens->node, &tokens->key);
        sim_cluster_start(cluster, tokens->node);
        tokens->left_alone_until[tokens->node] = cluster->world->now + JOIN_TIME;
    }
    tokens->node = SIM_NODES_MAX;
}

/* ---- the process ---- */

static void sim_join_tokens_timer(void *user)
{
    (void)user; /* iteration_end does the work */
}

static void sim_join_tokens_iteration_end(void *user)
{
    struct sim_join_tokens *tokens = user;
    loop_set_timer(&tokens->loop.loop, sim_rest_process(&tokens->rest));
}

static const struct loop_handler loop_handler = {.timer = sim_join_tokens_timer,
                                                 .iteration_end = sim_join_tokens_iteration_end};

void sim_join_tokens_init(struct sim_join_tokens *tokens, struct sim_fault_budget *budget, unsigned process,
                          const struct client_endpoint *endpoints, uint32_t endpoint_count)
{
    struct sim_cluster *cluster = budget->cluster;
    *tokens = (struct sim_join_tokens){.cluster = cluster, .budget = budget, .node = SIM_NODES_MAX};
    sim_loop_init(&tokens->loop, cluster->world, process);
    struct net *net = sim_net_host(cluster->network, process, "operator");
    sim_rest_init(&tokens->rest, net, &tokens->loop.loop, endpoints, endpoint_count, 0);
    loop_attach(&tokens->loop.loop, &loop_handler, tokens);

    tokens->poll =
        (struct sim_event){.run = poll_locked_out_nodes, .kind = SIM_EVENT_CLIENT, .process = (uint16_t)process};
    sim_world_schedule(cluster->world, &tokens->poll, cluster->world->now + POLL_INTERVAL);
}

void sim_join_tokens_free(struct sim_join_tokens *tokens)
{
    if (tokens->cluster == NULL) return;
    sim_world_cancel(tokens->cluster->world, &tokens->poll);
    sim_loop_detach(&tokens->loop);
    sim_rest_free(&tokens->rest);
}
