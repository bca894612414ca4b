/*
 * sim_succession.h - removes the leader of a healed cluster. Its successor must not wait for the election timeout.
 */
#ifndef CORACLE_SIM_CHECKS_SIM_SUCCESSION_H
#define CORACLE_SIM_CHECKS_SIM_SUCCESSION_H

#include "test/sim/clients/sim_operator.h"
#include "test/sim/sim_wait.h"

/* A failure goes into the report of `wait`. */
void sim_succession_check(const struct sim_wait *wait, struct sim_operator *op);

#endif
