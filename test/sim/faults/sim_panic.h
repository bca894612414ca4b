/*
 * sim_panic.h - ends a run with an operator who forks the cluster, in one of three situations.
 *
 * - The wrong member: it is only cut off, and is forked while the others serve. They must stop once they reach it, also
 *   after restarts. The operator keeps the fork, or undoes it. Then the others must serve again, with their own data.
 * - All addresses have changed. Each member must say so. The operator forks the newest, which must lose no write.
 * - A lost majority: the survivors have different logs, and perhaps full disks. The operator interrupts the command,
 *   runs it on any survivors, also at once, and at last follows the guide. An interrupted command must change nothing,
 *   only one may succeed, and no write that reached a survivor may be lost, unless --gone names that survivor.
 */
#ifndef CORACLE_SIM_FAULTS_SIM_PANIC_H
#define CORACLE_SIM_FAULTS_SIM_PANIC_H

#include "test/sim/clients/sim_operator.h"
#include "test/sim/clients/sim_writer.h"
#include "test/sim/faults/sim_relocation.h"

/* The cluster must have converged, and nobody else may act on it. Reports failures to its checker. Returns false, and
   does nothing, unless there are at least three members, which all vote. Afterward, `forked` of the cluster is the
   fork that the operator keeps, if any. */
bool sim_panic_run(struct sim_operator *op, struct sim_writer *writer, struct sim_relocation *relocation);

#endif
