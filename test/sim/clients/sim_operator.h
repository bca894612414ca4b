/*
 * sim_operator.h - simulates an operator who runs `coracle member update` for a member that has moved.
 */
#ifndef CORACLE_SIM_CLIENTS_SIM_OPERATOR_H
#define CORACLE_SIM_CLIENTS_SIM_OPERATOR_H

#include "test/sim/clients/sim_rest.h"
#include "test/sim/faults/sim_fault_budget.h"

struct sim_operator {
    struct sim_cluster *cluster;
    struct sim_fault_budget *budget;
    struct sim_loop loop;
    struct sim_rest rest;
    struct sim_event poll;
};

/* The struct must not move until it is freed. */
void sim_operator_init(struct sim_operator *op, struct sim_fault_budget *budget,
                       const struct client_endpoint *endpoints, uint32_t endpoint_count);
void sim_operator_free(struct sim_operator *op);

#endif
