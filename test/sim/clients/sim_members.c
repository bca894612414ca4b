#include "test/sim/clients/sim_members.h"

#include <stdio.h>
#include <string.h>

#define TIMEOUT (2 * TIME_NS_PER_S)
#define POLL_INTERVAL (100 * TIME_NS_PER_MS)
/* Much faster than a real orchestrator, to catch the short windows in which a node reports ready too early. */
#define READY_POLL_INTERVAL (1 * TIME_NS_PER_MS)
#define DOWN_NS_MAX (500 * TIME_NS_PER_MS)
#define EXCHANGE_ABSENCE (10 * TIME_NS_PER_S)

/* ---- observations ---- */

static bool is_voter(const struct sim_members *members, unsigned node)
{
    const struct configured_member *member = sim_cluster_entry(members->cluster, node);
    return member != NULL && member->role == MEMBER_VOTER && member->replaces == 0;
}

/* Returns true if a node other than `node` is a witness, or is about to become one. */
static bool has_other_witness(const struct sim_members *members, unsigned node)
{
    const struct sim_cluster *cluster = members->cluster;
    const struct configuration *newest = sim_cluster_members(cluster);
    for (unsigned i = 0; i < cluster->node_count; i++) {
        if (i != node && cluster->nodes[i].witness && !cluster->nodes[i].absent) return true;
    }
    for (uint32_t i = 0; i < newest->count; i++) {
        if (newest->items[i].witness && &newest->items[i] != sim_cluster_entry(members->cluster, node)) return true;
    }
    return false;
}

static bool has_other_data_member(const struct sim_members *members, unsigned node)
{
    for (unsigned i = 0; i < members->cluster->node_count; i++) {
        if (i != node && is_voter(members, i) && !members->cluster->nodes[i].witness) return true;
    }
    return false;
}

/* Returns true if the node's replacement is to be a witness. */
static bool draw_witness(struct sim_members *members, unsigned node)
{
    return sim_cluster_had_witness(members->cluster) && !has_other_witness(members, node) &&
           has_other_data_member(members, node) && random_chance(&members->caller.random, 600);
}

/* Stores the smaller of the current and the next number of voters, for the fault budget (sim_fault_budget.h). */
static void update_voter_count(struct sim_members *members)
{
    const struct configuration *newest = sim_cluster_members(members->cluster);
    if (newest == NULL) return;
    unsigned voters = configuration_count_voters(newest, UINT32_MAX);
    for (uint32_t i = 0; i < newest->count; i++)
        voters -= newest->items[i].role == MEMBER_VOTER && newest->items[i].replaces != 0;
    bool leaves = members->leaving < SIM_NODES_MAX && configuration_find(newest, members->leaving_id) != NULL;
    members->cluster->voters = voters - (leaves && voters > 1);
    members->cluster->removes_member = leaves;
}

static void observe_membership(struct sim_members *members)
{
    update_voter_count(members);
    if (members->joining < SIM_NODES_MAX && is_voter(members, members->joining)) {
        members->joining = SIM_NODES_MAX;
        members->joined++;
    }
    const struct configuration *newest = sim_cluster_members(members->cluster);
    if (members->leaving < SIM_NODES_MAX && configuration_find(newest, members->leaving_id) == NULL) {
        if (members->cluster->checker.nodes[members->leaving].self == members->leaving_id)
            sim_budget_forget(members->budget, members->leaving);
        members->leaving = SIM_NODES_MAX;
        members->removed++;
    }
}

bool sim_members_are_settled(const struct sim_members *members)
{
    return !members->in_flight;
}

/* ---- changes ---- */

static void on_change_response(void *user, const ProtobufCMessage *response, const struct client_outcome *outcome)
{
    struct sim_members *members = user;
    (void)response;
    members->in_flight = false;
    sim_world_note(members->cluster->world, members->caller.process, "membership change: %s%.*s",
                   error_code(outcome->error), (int)outcome->text.size, (const char *)outcome->text.data);
    observe_membership(members);
}

static void send_request(struct sim_members *members, enum client_method method, const ProtobufCMessage *request)
{
    members->in_flight = true;
    sim_call_send(&members->caller.call, members->caller.client, method, request, TIMEOUT, on_change_response, members);
}

static void request_add(struct sim_members *members, unsigned node)
{
    char url[48], *urls[] = {url};
    snprintf(url, sizeof url, "http://%s:%u", members->cluster->nodes[node].settings.peer_host, SIM_RPC_PORT);
    Etcdserverpb__MemberAddRequest request = ETCDSERVERPB__MEMBER_ADD_REQUEST__INIT;
    request.n_peerurls = 1;
    request.peerurls = urls;
    request.islearner = members->learns;
    send_request(members, ETCD_MEMBER_ADD, &request.base);
}

static void begin_to_add(struct sim_members *members)
{
    struct sim_cluster *cluster = members->cluster;
    struct random *random = &members->caller.random;
    unsigned first = (unsigned)random_below(random, cluster->node_count);
    for (unsigned i = 0; i < cluster->node_count; i++) {
        unsigned node = (first + i) % cluster->node_count;
        if (!cluster->nodes[node].absent || cluster->nodes[node].state != SIM_NODE_DOWN) continue;
        members->joining = node;
        members->learns = random_chance(random, 300) || cluster->config.serves_as_learner;
        sim_budget_new_node(members->budget, node);
        cluster->nodes[node].witness = !members->learns && draw_witness(members, node);
        /* The etcd interface can't add a witness. */
        if (!cluster->nodes[node].witness && (members->learns || random_chance(random, 300)))
            request_add(members, node);
        sim_cluster_start(cluster, node);
        return;
    }
}

static void remove_member(struct sim_members *members)
{
    Etcdserverpb__MemberRemoveRequest request = ETCDSERVERPB__MEMBER_REMOVE_REQUEST__INIT;
    request.id = members->leaving_id;
    send_request(members, ETCD_MEMBER_REMOVE, &request.base);
}

static void begin_to_remove(struct sim_members *members)
{
    struct sim_cluster *cluster = members->cluster;
    const struct configuration *newest = sim_cluster_members(cluster);
    unsigned node = (unsigned)random_below(&members->caller.random, cluster->node_count);
    if (newest == NULL || !is_voter(members, node) || configuration_count_voters(newest, UINT32_MAX) < 2) return;
    bool is_newest = sim_cluster_entry(cluster, node) == &newest->items[newest->count - 1];
    if (members->removes_next && (is_newest || cluster->nodes[node].state != SIM_NODE_UP)) return;
    if (sim_cluster_had_witness(cluster) && !has_other_data_member(members, node)) return;
    if (!sim_budget_can_spare(members->budget, node, configuration_count_voters(newest, UINT32_MAX) - 1)) return;
    members->leaving = node;
    members->leaving_id = members->cluster->checker.nodes[node].self;
    update_voter_count(members);
    remove_member(members);
}

/* ---- rolling replacement ---- */

static void replace_node(struct sim_members *members, unsigned node)
{
    time_ns down_for = (time_ns)random_below(&members->caller.random, (uint64_t)DOWN_NS_MAX);
    if (!is_voter(members, node)) return;
    bool witness = draw_witness(members, node);
    if (!sim_budget_replace(members->budget, node, down_for)) return;
    members->replaced = node;
    members->cluster->nodes[node].witness = witness;
}

static void begin_rolling_replacement(struct sim_members *members)
{
    replace_node(members, (unsigned)random_below(&members->caller.random, members->cluster->node_count));
    members->replacements_left =
        (unsigned)random_between(&members->caller.random, 1, 2 * (uint64_t)members->cluster->voters);
}

static void continue_rolling_replacement(struct sim_members *members)
{
    unsigned node = members->replaced, count = members->cluster->node_count;
    if (!sim_budget_trust_readiness(members->budget, node)) return;
    members->replaced = SIM_NODES_MAX;
    if (members->replacements_left == 0 || !members->active) return;
    members->replacements_left--;
    for (unsigned i = 1; i < count && members->replaced == SIM_NODES_MAX; i++)
        replace_node(members, (node + i) % count);
}

static void begin_exchange(struct sim_members *members)
{
    struct sim_cluster *cluster = members->cluster;
    unsigned away = (unsigned)random_below(&members->caller.random, cluster->node_count);
    if (cluster->voters < 3 || !is_voter(members, away) ||
        sim_budget_condition(members->budget, away) != SIM_MEMBER_INTACT)
        return;
    sim_cluster_crash(cluster, away, true, EXCHANGE_ABSENCE);
    begin_to_add(members);
    members->removes_next = true;
}

static void begin_change(struct sim_members *members)
{
    if (members->cluster->config.serves_as_learner) {
        begin_to_add(members);
    } else if (members->removes_next) {
        begin_to_remove(members);
        members->removes_next = members->leaving == SIM_NODES_MAX && members->cluster->voters > 3;
    } else if (members->has_absences && random_chance(&members->caller.random, 200)) {
        begin_exchange(members);
    } else if (random_chance(&members->caller.random, 200)) {
        begin_rolling_replacement(members);
    } else if (random_chance(&members->caller.random, 550)) {
        begin_to_add(members);
    } else {
        begin_to_remove(members);
    }
}

/* Promotes the learner or, after some seconds, begins to remove it. */
static void settle_learner(struct sim_members *members)
{
    const struct configured_member *member = sim_cluster_entry(members->cluster, members->joining);
    if (member == NULL || member->role != MEMBER_LEARNER) return;
    if (members->distrusts_learners) {
        if (!members->active || !random_chance(&members->caller.random, 20)) return;
        members->leaving = members->joining;
        members->leaving_id = member->id;
        members->joining = SIM_NODES_MAX;
        return;
    }

    Etcdserverpb__MemberPromoteRequest request = ETCDSERVERPB__MEMBER_PROMOTE_REQUEST__INIT;
    request.id = member->id;
    send_request(members, ETCD_MEMBER_PROMOTE, &request.base);
}

static void sim_members_due(struct sim_caller *caller)
{
    struct sim_members *members = CONTAINER_OF(caller, struct sim_members, caller);
    observe_membership(members);
    if (members->cluster->operators_wait || members->cluster->is_renumbered) {
        sim_caller_schedule(caller, POLL_INTERVAL);
        return;
    }

    time_ns next = POLL_INTERVAL;
    bool idle =
        members->joining == SIM_NODES_MAX && members->leaving == SIM_NODES_MAX && members->replaced == SIM_NODES_MAX;
    if (members->replaced < SIM_NODES_MAX) {
        continue_rolling_replacement(members);
        next = READY_POLL_INTERVAL;
    } else if (!members->in_flight && members->leaving < SIM_NODES_MAX) {
        if (members->active) remove_member(members);
    } else if (!members->in_flight && members->joining < SIM_NODES_MAX && members->learns) {
        if (!members->active || !members->cluster->config.serves_as_learner) settle_learner(members);
    } else if (!members->in_flight && idle && members->active && members->cluster->checker.commit > 0) {
        begin_change(members);
        next = (time_ns)random_below(&caller->random, 2 * (uint64_t)members->pause);
    }
    if (members->active || !idle || members->in_flight) sim_caller_schedule(caller, next);
}

/* ---- lifecycle ---- */

void sim_members_init(struct sim_members *members, struct sim_cluster *cluster, struct sim_net *network,
                      struct sim_fault_budget *budget, unsigned process, const struct client_endpoint *endpoints,
                      uint32_t endpoint_count)
{
    *members = (struct sim_members){.cluster = cluster,
                                    .budget = budget,
                                    .joining = SIM_NODES_MAX,
                                    .leaving = SIM_NODES_MAX,
                                    .replaced = SIM_NODES_MAX};
    sim_caller_init(&members->caller, cluster->world, network, process, endpoints, endpoint_count, sim_members_due);
    static const time_ns pauses[] = {200, 1000, 3000};
    members->pause = pauses[random_below(&members->caller.random, 3)] * TIME_NS_PER_MS;
}

void sim_members_free(struct sim_members *members)
{
    if (members->cluster != NULL) sim_caller_free(&members->caller);
}

void sim_members_run(struct sim_members *members)
{
    if (members->cluster == NULL) return;
    members->active = true;
    sim_caller_schedule(&members->caller, members->cluster->config.serves_as_learner ? 0 : members->pause);
}

void sim_members_quiet(struct sim_members *members)
{
    members->active = false;
}
