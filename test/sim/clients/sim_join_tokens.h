/*
 * sim_join_tokens.h - simulates an operator who issues a join token to a node that needs one.
 *
 * The operator follows the guide for the node's reason: `coracle member replace`, or `coracle member add` if the node has no member
 * entry. The node then starts with the join token and an empty data directory. Nodes are handled one at a time. A node
 * that should be admitted by its secret or its address gets no help, because that would hide a deadlock.
 */
#ifndef CORACLE_SIM_CLIENTS_SIM_JOIN_TOKENS_H
#define CORACLE_SIM_CLIENTS_SIM_JOIN_TOKENS_H

#include "test/sim/clients/sim_rest.h"
#include "test/sim/faults/sim_fault_budget.h"

struct sim_join_tokens {
    struct sim_cluster *cluster; /* NULL if there is no such operator */
    struct sim_fault_budget *budget;
    struct sim_loop loop;
    struct sim_rest rest;
    struct sim_event poll;
    unsigned node;          /* the node that is down until its join token is committed, or SIM_NODES_MAX */
    struct private_key key; /* the join token's key */
    time_ns left_alone_until[SIM_NODES_MAX];
};

/* The struct must not move until it is freed. No other process may have the number `process`. */
void sim_join_tokens_init(struct sim_join_tokens *tokens, struct sim_fault_budget *budget, unsigned process,
                          const struct client_endpoint *endpoints, uint32_t endpoint_count);
void sim_join_tokens_free(struct sim_join_tokens *tokens);

#endif
