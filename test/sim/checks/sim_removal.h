/*
 * sim_removal.h - what must happen when a member of a healed cluster is removed.
 */
#ifndef CORACLE_SIM_CHECKS_SIM_REMOVAL_H
#define CORACLE_SIM_CHECKS_SIM_REMOVAL_H

#include "test/sim/sim_cluster.h"

/* Returns the response that the cluster must give to the removal of this node, which must be a member. */
enum error sim_removal_predict(const struct sim_cluster *cluster, unsigned node);

/* Returns true if the other running members are a quorum even without those that may exit because a file was deleted. */
bool sim_removal_leaves_intact_quorum(const struct sim_cluster *cluster, unsigned node);

#endif
