/*
 * sim_run.h - runs one seed from start to verdict.
 *
 * The seed determines everything that the options leave open: the nodes' timeouts and limits, the load, and the faults.
 * A run has four phases:
 * 1. Faults. Nodes start on empty disks, and clients run while faults are injected, until the write or time limit is
 *    reached. Now and then the faults pause, and an intact majority must serve by itself (sim_liveness.h).
 * 2. Healing. Faults stop, though a minority may stay down. A data member must become leader within a deadline.
 * 3. Convergence. Every key is read, and all nodes must reach the same applied index and apply hash. A witness must
 *    compact its log, unless a data member stays down.
 * 4. The history is checked for linearizability.
 *
 * If the faults have left no intact majority, the cluster may halt instead. It must then serve again once the operator
 * has followed the guide. If an operator has forked the cluster, the other nodes join the fork, and all four phases are
 * repeated there, with a new history that begins with the fork's contents.
 */
#ifndef CORACLE_SIM_RUN_H
#define CORACLE_SIM_RUN_H

#include "test/sim/sim_run_report.h"

/* `logged` counts the nodes' log events over several seeds. May be NULL. */
void sim_run(const struct sim_run_options *options, struct sim_log_counts *logged, struct sim_run_report *report);

#endif
