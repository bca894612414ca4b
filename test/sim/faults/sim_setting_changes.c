#include "test/sim/faults/sim_setting_changes.h"

#include "test/sim/ports/sim_overflow.h"

static const struct private_key secret = {"the simulated cluster's secret"};

const char *sim_setting_changes_draw_admission(struct sim_setting_changes *changes, struct sim_cluster *cluster,
                                               time_ns duration, bool has_operator)
{
    changes->secret_change_at = TIME_NS_NEVER;
    struct random random;
    sim_world_random(cluster->world, "admission", 0, &random);
    uint64_t percent = has_operator ? random_below(&random, 100) : 99;
    if (percent < 25) return "a bare list";
    if (percent < 40) {
        sim_cluster_expect_all(cluster);
        return "expected nodes";
    }

    cluster->config.member.secret = &secret;
    if (percent >= 70) return "a secret";
    changes->secret_change_at = (time_ns)random_below(&random, (uint64_t)duration / 2 + 1);
    changes->without_secret_afterward = (uint32_t)random_between(&random, 1, (1u << cluster->node_count) - 1);
    if (percent >= 60) return "a secret that some nodes lose";
    cluster->without_secret = UINT32_MAX;
    return "a secret that some nodes get later";
}

/* Longer than the others need to restart and to change the policy. */
#define STALE_NODE_DOWN_NS (3 * TIME_NS_PER_S)

/* Restarts the nodes that gain or lose the secret. One other node is down meanwhile, and comes back stale. */
static void change_secrets(struct sim_setting_changes *changes, struct sim_nemesis *nemesis)
{
    struct sim_cluster *cluster = nemesis->cluster;
    uint32_t changed = cluster->without_secret ^ changes->without_secret_afterward;
    cluster->without_secret = changes->without_secret_afterward;
    changes->secret_change_at = TIME_NS_NEVER;
    sim_world_note(cluster->world, SIM_NO_PROCESS, "nodes without the secret from now on: 0x%x",
                   cluster->without_secret);
    if (!sim_faults_have(nemesis->allowed, SIM_FAULT_KILL_ONE)) return;

    bool one_is_away = false;
    for (unsigned i = 0; i < cluster->node_count; i++) {
        if (changed >> i & 1) {
            sim_cluster_crash(cluster, i, false, 0);
        } else if (!one_is_away) {
            sim_cluster_crash(cluster, i, false, STALE_NODE_DOWN_NS);
            one_is_away = true;
        }
    }
}

/* Share of the seeds without users in which memory is short. */
#define MEMORY_PER_MILLE 120u
/* Share of all seeds in which allocations overflow. */
#define OVERFLOW_PER_MILLE 250u

void sim_setting_changes_draw_memory(struct sim_setting_changes *changes, struct sim_cluster *cluster,
                                     const struct sim_run_options *options, bool has_users)
{
    sim_world_random(cluster->world, "memory", 0, &changes->memory_random);
    bool may_reject_writes = sim_faults_have(options->faults, SIM_FAULT_KILL_ONE) && options->writes_max == 0;
    cluster->limits_memory =
        may_reject_writes && !has_users && random_chance(&changes->memory_random, MEMORY_PER_MILLE);
    changes->memory_change_at = cluster->limits_memory ? 0 : TIME_NS_NEVER;
    if (random_chance(&changes->memory_random, OVERFLOW_PER_MILLE)) sim_overflow_begin(cluster->world->seed);
}

/* Gives each node a limit of its own, of which the largest store fills some percent. */
static void change_memory_limits(struct sim_setting_changes *changes, struct sim_cluster *cluster)
{
    struct random *random = &changes->memory_random;
    uint64_t store_bytes = 0;
    for (unsigned i = 0; i < cluster->node_count; i++) {
        const struct store *store = sim_node_store(&cluster->nodes[i]);
        if (store != NULL && store_memory_bytes(store) > store_bytes) store_bytes = store_memory_bytes(store);
    }
    for (unsigned i = 0; i < cluster->node_count; i++) {
        struct sim_node *node = &cluster->nodes[i];
        node->memory.limit_bytes = store_bytes * 100 / SIM_PICK(random, 1, 1, 1, 50, 65, 70, 75, 80, 100, 400);
        node->memory.overflow_bytes = random_chance(random, 300) ? store_bytes : 0;
        sim_world_note(cluster->world, i, "memory limit: %llu bytes", (unsigned long long)node->memory.limit_bytes);
    }
    changes->memory_change_at = cluster->world->now + (time_ns)random_between(random, 1, 8) * TIME_NS_PER_S;
}

void sim_setting_changes_step(struct sim_setting_changes *changes, struct sim_nemesis *nemesis)
{
    struct sim_cluster *cluster = nemesis->cluster;
    time_ns now = cluster->world->now;
    /* Initial members must agree on the secret until they have bootstrapped. */
    if (now >= changes->secret_change_at && cluster->checker.commit > 0) change_secrets(changes, nemesis);
    if (now >= changes->memory_change_at) change_memory_limits(changes, cluster);
}
