#include "test/sim/checks/sim_jumps.h"

#include "test/sim/faults/sim_files.h"

void sim_jumps_expect(struct sim_cluster *cluster)
{
    cluster->jumps.is_allowed = cluster->jumps.is_due = true;

    /* A copy of a node that has shut down is complete. */
    for (unsigned i = 0; i < cluster->node_count; i++) {
        const struct sim_node *node = &cluster->nodes[i];
        if (!node->absent && (node->state != SIM_NODE_UP || node->stopping)) cluster->jumps.is_due = false;
    }
}

/* Until then, a crash may cause a further jump, or one may still be on its way in some log. */
static bool have_all_got_over_copy(struct sim_cluster *cluster)
{
    for (unsigned i = 0; i < cluster->node_count; i++) {
        struct sim_node *node = &cluster->nodes[i];
        if (node->absent) continue;
        const struct replog *replog = sim_node_replog(node);
        if (replog == NULL) return false;

        struct raft_status status = replog_consensus(replog);
        if (status.recovering || status.last_index != cluster->jumps.applied) return false;
        struct raft_state saved;
        if (!sim_files_read_state(&node->disk, &saved) || saved.recovering) return false;
    }
    return true;
}

void sim_jumps_check(struct sim_node *node)
{
    struct sim_cluster *cluster = node->cluster;
    struct sim_jumps *jumps = &cluster->jumps;
    const struct replog *replog = sim_node_replog(node);
    bool is_forked = cluster->forked != NULL || cluster->checker.only_observes;
    jumps->has_ended |= is_forked;
    if (replog == NULL || node->witness || sim_node_is_clone(node) || jumps->has_ended) return;

    /* Any other entry makes at most one revision. */
    struct raft_status status = replog_consensus(replog);
    if (status.applied > jumps->applied && !replog_current(replog)->released) {
        store_revision revision = store_current_revision(sim_node_store(node));
        bool has_jumped = revision - jumps->revision > (store_revision)(status.applied - jumps->applied) + 1;
        if (has_jumped && !jumps->is_allowed)
            sim_checker_violated(&cluster->checker, "node-%u's revision has jumped for no reason", node->number + 1);
        jumps->is_due &= !has_jumped;
        jumps->applied = status.applied;
        jumps->revision = revision;
    }
    if (jumps->is_allowed && !jumps->is_due && have_all_got_over_copy(cluster)) jumps->is_allowed = false;

    /* A removed node wasn't copied, and may not know yet that it no longer leads. */
    if (jumps->is_due && !node->absent && status.may_serve && status.applied == status.commit) {
        sim_checker_violated(&cluster->checker, "node-%u serves from copied files, but the revision hasn't jumped",
                             node->number + 1);
    }
}
