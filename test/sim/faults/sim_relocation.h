/*
 * sim_relocation.h - faults that change the nodes' names, peer addresses and member lists (sim_settings.h).
 *
 * Each node restarts with its new settings. Nobody tells the other members. A member that has moved while others stayed
 * can't take part until the configuration has its new address, so it counts against the fault budget until then.
 * Renames, new lists, and a move of all members cost nothing.
 *
 * Expected nodes, like the pods of a StatefulSet, keep their names and addresses.
 */
#ifndef CORACLE_SIM_FAULTS_SIM_RELOCATION_H
#define CORACLE_SIM_FAULTS_SIM_RELOCATION_H

#include "test/sim/faults/sim_fault_budget.h"

struct sim_relocation {
    struct sim_cluster *cluster;
    struct sim_fault_budget *budget;
    struct random random;
    unsigned serial; /* makes new names and addresses unique */
};

void sim_relocation_init(struct sim_relocation *relocation, struct sim_fault_budget *budget);

/* These have no effect if the fault budget doesn't allow them now. */

/* Renames the node, or all members. */
void sim_relocation_rename(struct sim_relocation *relocation, unsigned node);
/* Moves the node to a new address. */
void sim_relocation_move(struct sim_relocation *relocation, unsigned node);
/* Moves all members to new addresses, or each to the address of the next one. Their lists are complete or partial. */
void sim_relocation_move_all(struct sim_relocation *relocation);
/* Makes the node and another member swap their addresses. */
void sim_relocation_swap(struct sim_relocation *relocation, unsigned node);
/* Gives the node a partial or outdated member list. */
void sim_relocation_change_list(struct sim_relocation *relocation, unsigned node);

#endif
