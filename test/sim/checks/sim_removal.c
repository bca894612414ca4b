#include "test/sim/checks/sim_removal.h"

static struct configuration members_without(const struct sim_cluster *cluster, unsigned node)
{
    struct configuration rest = *sim_cluster_members(cluster);
    configuration_remove(&rest, cluster->checker.nodes[node].self);
    return rest;
}

static member_set running_members(const struct sim_cluster *cluster, const struct configuration *members)
{
    member_set running = 0;
    for (unsigned i = 0; i < cluster->node_count; i++) {
        if (sim_node_replog(&cluster->nodes[i]) != NULL)
            running |= configuration_set_of(members, cluster->checker.nodes[i].self);
    }
    return running;
}

enum error sim_removal_predict(const struct sim_cluster *cluster, unsigned node)
{
    struct configuration rest = members_without(cluster, node);
    bool has_successor = false;
    for (uint32_t i = 0; i < rest.count; i++) has_successor |= configuration_may_lead(&rest, rest.items[i].id);
    if (!has_successor) return ERR_LAST_VOTER;

    return configuration_is_quorum(&rest, running_members(cluster, &rest)) ? ERR_OK : ERR_UNHEALTHY;
}

bool sim_removal_leaves_intact_quorum(const struct sim_cluster *cluster, unsigned node)
{
    struct configuration rest = members_without(cluster, node);
    member_set intact = running_members(cluster, &rest);
    for (unsigned i = 0; i < cluster->node_count; i++) {
        if (cluster->nodes[i].deleted_path[0] != '\0')
            intact &= ~configuration_set_of(&rest, cluster->checker.nodes[i].self);
    }
    return configuration_is_quorum(&rest, intact);
}
