/*
 * sim_jumps.h - checks when the revision jumps (raft.h, 'Suspected').
 *
 * If all nodes were copied while they ran, it must jump before a leader serves again, whatever crashes in between. A
 * cluster that was neither copied nor forked must never jump, since that costs all its history.
 */
#ifndef CORACLE_SIM_CHECKS_SIM_JUMPS_H
#define CORACLE_SIM_CHECKS_SIM_JUMPS_H

#include "test/sim/sim_cluster.h"

/* Call it just before all nodes are crashed and copied. */
void sim_jumps_expect(struct sim_cluster *cluster);
/* Call it after each loop iteration of a node. */
void sim_jumps_check(struct sim_node *node);

#endif
