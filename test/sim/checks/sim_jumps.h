/*
 * sim_jumps.h - checks when the revision jumps (raft.h, 'Suspected').
 *
 * If all nodes were copied while they ran, it must jump before a leader serves again, whatever crashes in between. Once
 * all have recovered from that, it must not jump again, and neither must a cluster that was never copied or forked: a
 * jump costs all history.
 */
#ifndef CORACLE_SIM_CHECKS_SIM_JUMPS_H
#define CORACLE_SIM_CHECKS_SIM_JUMPS_H

#include "test/sim/sim_cluster.h"

/* Call it just before all nodes are crashed and copied. */
void sim_jumps_expect(struct sim_cluster *cluster);
/* Call it after each loop iteration of a node. */
void sim_jumps_check(struct sim_node *node);

#endif
