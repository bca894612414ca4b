#include "test/sim/checks/sim_idle_repair.h"

static bool repaired_node_has_log(void *user)
{
    const struct sim_node *node = user;
    struct replog_status status;
    return sim_cluster_status(node->cluster, node->number, &status);
}

static bool repaired_node_is_recovering(const struct sim_node *node)
{
    struct replog_status status;
    return !sim_cluster_status(node->cluster, node->number, &status) || status.recovering;
}

void sim_idle_repair_check(const struct sim_wait *wait, struct sim_fault_budget *budget, struct random *random)
{
    struct sim_cluster *cluster = wait->cluster;
    unsigned number = (unsigned)random_below(random, cluster->node_count);
    struct sim_node *node = &cluster->nodes[number];
    if (!sim_budget_lose_file(budget, number)) return;

    time_ns end = cluster->world->now + SIM_AGREE_WITHIN;
    while (repaired_node_is_recovering(node) && sim_world_step(cluster->world, end)) continue;
    if (sim_wait_is_violated(wait)) return;
    if (repaired_node_is_recovering(node)) {
        sim_wait_report_stuck(wait, SIM_FAILURE_OUTAGE, "node-%u doesn't recover in an idle cluster", number + 1);
        sim_wait_describe_nodes(wait);
        return;
    }

    sim_cluster_crash(cluster, number, true, 0);
    if (!sim_wait_require(wait, SIM_FAILURE_OUTAGE, SIM_AGREE_WITHIN, repaired_node_has_log, node,
                          "a repaired member doesn't start"))
        return;
    if (cluster->checker.nodes[number].was_recovering)
        sim_wait_report_stuck(wait, SIM_FAILURE_OUTAGE, "node-%u had reported its recovery, but a restart undid it",
                              number + 1);
}
