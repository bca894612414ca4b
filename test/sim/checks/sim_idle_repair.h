/*
 * sim_idle_repair.h - checks that a repair is durable once it is reported.
 *
 * A member loses a file while no client writes, and loses power in the instant in which it reports that it has
 * recovered. It must then start intact. The other phases can't show that, because there the next write follows soon.
 */
#ifndef CORACLE_SIM_CHECKS_SIM_IDLE_REPAIR_H
#define CORACLE_SIM_CHECKS_SIM_IDLE_REPAIR_H

#include "test/sim/faults/sim_fault_budget.h"
#include "test/sim/sim_wait.h"

/* A failure goes into the report of `wait`. */
void sim_idle_repair_check(const struct sim_wait *wait, struct sim_fault_budget *budget, struct random *random);

#endif
