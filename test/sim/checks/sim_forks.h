/*
 * sim_forks.h - checks at every step that forks stay apart, among the nodes and their clones.
 *
 * - A node with a log gets another fork ID only if the operator has asked for a fork, and then only once. The exception
 *   is the only member of a cluster, when its address changes.
 * - A fork's log continues after the last entry that its member had applied.
 * - No entry crosses: two nodes of different forks have no common entry after their configurations.
 * - A member obeys a notice only if the operator has forked its cluster. A fork of a clone doesn't count.
 * - A member that has obeyed a notice appends nothing until it restarts. It commits nothing either, except that a
 *   leader's own write may still finish, and complete a quorum with what the followers had acknowledged before.
 *
 * sim_checker.h checks the history of one fork.
 */
#ifndef CORACLE_SIM_CHECKS_SIM_FORKS_H
#define CORACLE_SIM_CHECKS_SIM_FORKS_H

#include "test/sim/sim_cluster.h"

/* For sim_cluster.check_node. It also maintains sim_node.seen and sim_cluster.forked. */
void sim_forks_check(struct sim_node *node);

#endif
