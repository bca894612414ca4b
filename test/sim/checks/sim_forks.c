#include "test/sim/checks/sim_forks.h"

#include "base/probe.h"

static void forks_violated(const struct sim_node *node, const char *what)
{
    sim_checker_violated(&node->cluster->checker, "%snode-%u %s", sim_node_is_clone(node) ? "the clone of " : "",
                         node->member + 1, what);
}

static void check_retained_entries(const struct sim_node *node, raft_index fork_index)
{
    raft_term term;
    uint32_t chain;
    bool is_cached = replog_entry_at(sim_node_replog(node), node->seen.applied, &term, &chain);
    if (fork_index <= node->seen.applied || (is_cached && chain != node->seen.applied_chain))
        forks_violated(node, "has forked without some entries that it had applied");
}

static void check_new_fork_id(struct sim_node *node, const struct replog_status *status)
{
    if (node->may_fork && configuration_count_voters(status->members, MEMBERS_ALL) == 1) {
        node->may_fork = false;
        if (sim_node_is_clone(node)) {
            PROBE(CLONE_FORKED);
        } else {
            node->cluster->forked = node;
            check_retained_entries(node, status->members->index);
        }
    } else if (!node->seen.is_alone) {
        forks_violated(node, "has another fork ID, although nobody has asked it to fork");
    }
}

/* Returns true if the log has made this member a fork, but the node doesn't know yet that this is committed. A copy of
   a fork can start like that, with entries that it rightly shares with its original. */
static bool has_uncommitted_fork(const struct sim_node *node)
{
    const struct configuration *latest = replog_members(sim_node_replog(node));
    return latest->fork_id != node->seen.fork_id && configuration_count_voters(latest, MEMBERS_ALL) == 1 &&
           configuration_is_voter(latest, node->seen.self);
}

static void check_last_entry(const struct sim_node *node, const struct sim_node *other)
{
    const struct replog *theirs = sim_node_replog(other);
    raft_index index = node->seen.last_index;
    if (theirs == NULL || other->seen.self == 0 || other->seen.fork_id == node->seen.fork_id) return;
    if (index < node->seen.members_index || index < other->seen.members_index) return;
    if (has_uncommitted_fork(node) || has_uncommitted_fork(other)) return;

    raft_term term;
    uint32_t own_chain, their_chain;
    if (replog_entry_at(sim_node_replog(node), index, &term, &own_chain) &&
        replog_entry_at(theirs, index, &term, &their_chain) && own_chain == their_chain)
        forks_violated(node, "has an entry of another fork");
}

void sim_forks_check(struct sim_node *node)
{
    const struct sim_cluster *cluster = node->cluster;
    const struct replog *replog = sim_node_replog(node);
    if (replog == NULL) return;

    struct replog_status status = replog_status(replog);
    bool has_appended = status.raft.last_index != node->seen.last_index;
    if (node->seen.self == status.self && node->seen.fork_id != status.members->fork_id)
        check_new_fork_id(node, &status);

    /* The log tells only up to a second later, but asking every node at each step would be slow. */
    if (!node->has_obeyed && cluster->forked != NULL && cluster->forked->seen.fork_id != status.members->fork_id)
        node->has_obeyed = sim_node_obstacle(node).reason == OBSTACLE_FORKED;
    if (node->has_obeyed && !node->seen.has_obeyed) PROBE(FORK_OBEYED);
    bool has_leader_synced = status.raft.leader == status.self && status.raft.durable_index > node->seen.durable_index;
    bool has_committed = status.raft.commit != node->seen.commit;
    if (node->has_obeyed && node->seen.has_obeyed && (has_appended || (has_committed && !has_leader_synced)))
        forks_violated(node, "has obeyed a fork's notice, and its log still advances");
    if (node->has_obeyed && !sim_node_is_clone(node) && !cluster->checker.only_observes && !node->is_left_behind)
        forks_violated(node, "has obeyed a notice, although its cluster wasn't forked");

    node->seen = (struct sim_seen_fork){.self = status.self,
                                        .fork_id = status.members->fork_id,
                                        .is_alone = status.members->count == 1,
                                        .has_obeyed = node->has_obeyed,
                                        .members_index = status.members->index,
                                        .last_index = status.raft.last_index,
                                        .durable_index = status.raft.durable_index,
                                        .commit = status.raft.commit,
                                        .applied = node->may_fork ? node->seen.applied : status.raft.applied,
                                        .applied_chain =
                                            node->may_fork ? node->seen.applied_chain : replog_applied_chain(replog)};
    for (unsigned i = 0; i < cluster->node_count && has_appended; i++) {
        check_last_entry(node, &cluster->nodes[i]);
        check_last_entry(node, &cluster->clones[i]);
    }
}
