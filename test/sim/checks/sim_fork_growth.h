/*
 * sim_fork_growth.h - checks that the other nodes can join a cluster that `coracle recover` has forked.
 */
#ifndef CORACLE_SIM_CHECKS_SIM_FORK_GROWTH_H
#define CORACLE_SIM_CHECKS_SIM_FORK_GROWTH_H

#include "test/sim/faults/sim_fault_budget.h"
#include "test/sim/sim_wait.h"

/* Old members never hear of a fork that has a new address, so `coracle recover` tells the operator to stop them. One
   that still runs at its listed address would attract the empty nodes, which would wait there for a leader. */
void sim_fork_growth_stop_unaware_members(struct sim_cluster *cluster);

/* Lets the other nodes join the fork empty. Old members run until it is their turn. A node that is already waiting to
   join must do so by itself, or say why it can't. Returns false, with a report, if the check fails. */
bool sim_fork_growth_check(const struct sim_wait *wait, struct sim_fault_budget *budget);

#endif
