/*
 * sim_relocation.h - faults that change the nodes' names, peer addresses and member lists (sim_settings.h).
 *
 * Each node restarts with its new settings. Nobody tells the other members. A member that has moved counts as down, and
 * so against the fault budget, until the operator has run `member update`. Renames and new lists cost nothing.
 *
 * If a majority has moved, only a fork would help, and that would end the history that the clients check. So these
 * nodes move back after some seconds. sim_panic.h moves them for good, at the end of a run.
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
    struct sim_event move_back;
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
/* Likewise, but they don't move back. Returns how many have moved. */
unsigned sim_relocation_renumber(struct sim_relocation *relocation);
/* Makes the node and another member swap their addresses. */
void sim_relocation_swap(struct sim_relocation *relocation, unsigned node);
/* Gives the node a partial or outdated member list. */
void sim_relocation_change_list(struct sim_relocation *relocation, unsigned node);

#endif
