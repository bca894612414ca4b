#include "test/sim/checks/sim_succession.h"

#include <sys/param.h>

#include "test/sim/checks/sim_removal.h"

struct succession {
    struct sim_cluster *cluster;
    struct sim_operator *op;
    unsigned removed_leader;
};

static bool has_listed_leader(void *user)
{
    struct succession *check = user;
    unsigned leader = sim_cluster_leader(check->cluster);
    return leader < check->cluster->node_count && sim_cluster_entry(check->cluster, leader) != NULL;
}

static bool operator_is_idle(void *user)
{
    struct succession *check = user;
    return check->op->rest.done == NULL;
}

static bool may_remove_leader(void *user)
{
    struct succession *check = user;
    return operator_is_idle(check) && sim_cluster_has_data_leader(check->cluster) && has_listed_leader(check);
}

static bool removal_is_decided(void *user)
{
    struct succession *check = user;
    return operator_is_idle(check) || sim_cluster_entry(check->cluster, check->removed_leader) == NULL;
}

/* A few split votes can take as long as a shorter election timeout. */
#define SUCCESSION_TIMEOUT_MIN (500 * TIME_NS_PER_MS)

void sim_succession_check(const struct sim_wait *wait, struct sim_operator *op)
{
    struct sim_cluster *cluster = wait->cluster;
    struct succession check = {.cluster = cluster, .op = op};
    const struct member_config *config = &cluster->config.member;

    /* A lookup can't be canceled, so one that began during a DNS outage may still keep two followers apart. */
    sim_wait_sleep(wait, cluster->network->lookups_end_at - cluster->world->now);
    /* The members may not have reconnected yet, and count as healthy only some time after that. */
    sim_wait_sleep(wait, PEERS_RECONNECT_TIME(config->rpc_timeout) + config->steady_time);
    if (!sim_wait_require(wait, SIM_FAILURE_OUTAGE, SIM_LEADER_WITHIN, may_remove_leader, &check,
                          "a healed cluster has lost its leader"))
        return;

    check.removed_leader = sim_cluster_leader(cluster);
    enum error expected = sim_removal_predict(cluster, check.removed_leader);
    if (expected == ERR_OK && !sim_removal_leaves_intact_quorum(cluster, check.removed_leader)) {
        sim_cluster_exempt(cluster, SIM_EXEMPT_DELETED_FILES);
        return;
    }

    sim_operator_remove(op, check.removed_leader);
    time_ns limit = MAX(config->election_timeout, SUCCESSION_TIMEOUT_MIN) - 2 * SIM_WAIT_POLL_INTERVAL;
    if (!sim_wait_require(wait, SIM_FAILURE_OUTAGE, SIM_QUIET_WITHIN, removal_is_decided, &check,
                          "the leader's removal isn't decided") ||
        !sim_wait_require(wait, SIM_FAILURE_LESSER, limit, has_listed_leader, &check,
                          "a removed leader has no successor within an election timeout") ||
        !sim_wait_require(wait, SIM_FAILURE_OUTAGE, SIM_QUIET_WITHIN, operator_is_idle, &check,
                          "the leader's removal gets no response"))
        return;

    bool is_removed = sim_cluster_entry(cluster, check.removed_leader) == NULL;
    if (op->result == expected && is_removed == (expected == ERR_OK)) return;
    sim_wait_report_stuck(wait, SIM_FAILURE_LESSER,
                          "removing the leader node-%u must return %s; it has returned %s, and the member is %s",
                          check.removed_leader + 1, error_code(expected), error_code(op->result),
                          is_removed ? "removed" : "still listed");
    sim_wait_describe_nodes(wait);
}
