/*
 * sim_panic.h - ends a run with an operator who misuses `coracle recover --run`, in one of two ways.
 *
 * - The wrong side: one member is only cut off, and is recovered while the others serve. If they have acknowledged a
 *   write meanwhile, both sides must keep serving and report the split, also after restarts.
 * - A lost majority: the survivors have different logs, and perhaps full disks. The operator interrupts the command,
 *   runs it on any survivors, also at once, and at last follows the advice. An interrupted command must change nothing,
 *   only one may succeed, and no write that reached a survivor may be lost, even if only the witness has it.
 */
#ifndef CORACLE_SIM_FAULTS_SIM_PANIC_H
#define CORACLE_SIM_FAULTS_SIM_PANIC_H

#include "test/sim/clients/sim_operator.h"
#include "test/sim/clients/sim_writer.h"

/* The cluster must have converged, and nobody else may act on it. Reports failures to its checker. Returns false, and
   does nothing, unless there are at least three members, which all vote. */
bool sim_panic_run(struct sim_operator *op, struct sim_writer *writer);

#endif
