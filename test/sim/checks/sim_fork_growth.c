#include "test/sim/checks/sim_fork_growth.h"

#include "test/sim/clients/sim_operator.h"
#include "test/sim/faults/sim_files.h"

static bool fork_has_grown(void *user)
{
    struct sim_cluster *cluster = user;
    for (unsigned i = 0; i < cluster->node_count; i++) {
        const struct configured_member *entry = sim_cluster_entry(cluster, i);
        if (cluster->nodes[i].absent || cluster->nodes[i].is_left_behind) continue;
        if (entry == NULL || (entry->role != MEMBER_VOTER && entry->role != MEMBER_LEARNER)) return false;
    }
    return true;
}

static bool joins_by_itself(const struct sim_node *node)
{
    if (node->state != SIM_NODE_UP || !node->joins || node->has_token || node->was_corrupted) return false;
    if (node->has_secret && !node->cluster->forked->has_secret) return false; /* it can't authenticate the fork */

    /* If the old cluster had begun to add the node, the fork has removed its key. Only a secret outweighs that. */
    struct raft_state state;
    return node->has_secret || !sim_files_read_state(&node->disk, &state) ||
           !configuration_has_removed(sim_cluster_members(node->cluster), state.member);
}

/* Returns true if the node runs with intact files, but has no log, and needs an operator to join the fork. */
static bool is_stranded(const struct sim_node *node)
{
    return node->state == SIM_NODE_UP && !node->absent && !node->was_corrupted && node->seen.self == 0 &&
           !joins_by_itself(node);
}

static bool stranded_nodes_ask_for_help(void *user)
{
    struct sim_cluster *cluster = user;
    for (unsigned i = 0; i < cluster->node_count; i++) {
        const struct sim_node *node = &cluster->nodes[i];
        if (!is_stranded(node)) continue;

        /* The fork doesn't list the node, so no other command lets it in. */
        if (!sim_operator_admits_for(sim_node_obstacle(node).reason)) return false;
    }
    return true;
}

bool sim_fork_growth_check(const struct sim_wait *wait, struct sim_fault_budget *budget)
{
    struct sim_cluster *cluster = wait->cluster;
    if (!sim_wait_require(wait, SIM_FAILURE_LESSER, SIM_AGREE_WITHIN, stranded_nodes_ask_for_help, cluster,
                          "a node stays out of the fork, and doesn't say why"))
        return false;

    cluster->operators_wait = false;
    for (unsigned i = 0; i < cluster->node_count; i++) {
        struct sim_node *node = &cluster->nodes[i];
        if (is_stranded(node)) sim_cluster_exempt(cluster, SIM_EXEMPT_JOIN_BEFORE_FORK);
        if (node->seen.self == 0 && !joins_by_itself(node)) node->is_left_behind = true;
    }
    for (unsigned i = 0; i < cluster->node_count; i++) {
        if (!cluster->nodes[i].is_left_behind || cluster->nodes[i].absent) continue;
        sim_cluster_crash(cluster, i, false, 0);
        sim_budget_new_node(budget, i);
        sim_cluster_start(cluster, i);
        if (!sim_wait_require(wait, SIM_FAILURE_OUTAGE, SIM_AGREE_WITHIN, fork_has_grown, cluster,
                              "an empty node doesn't join the fork"))
            return false;
    }
    return sim_wait_require(wait, SIM_FAILURE_OUTAGE, SIM_AGREE_WITHIN, fork_has_grown, cluster,
                            "a waiting node doesn't join the fork");
}

void sim_fork_growth_stop_unaware_members(struct sim_cluster *cluster)
{
    const struct sim_node *fork = cluster->forked;
    for (unsigned i = 0; i < cluster->node_count; i++) {
        struct sim_node *node = &cluster->nodes[i];
        const struct replog *replog = sim_node_replog(node);
        if (replog == NULL || node->has_obeyed || node->seen.fork_id == fork->seen.fork_id) continue;

        const struct configuration *members = replog_members(replog);
        const struct configured_member *listed = configuration_find(members, fork->seen.self);
        if (listed == NULL || sim_settings_match_address(&fork->settings, listed)) continue;
        if (!sim_settings_match_address(&node->settings, configuration_find(members, node->seen.self))) continue;

        sim_cluster_exempt(cluster, SIM_EXEMPT_UNNOTICED_FORK);
        node->stay_down = true;
        sim_cluster_crash(cluster, i, false, 0);
    }
}
