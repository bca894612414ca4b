/*
 * sim_join_tokens.h - simulates an operator who reads the logs, and gives a join token to a node that is locked out.
 *
 * The operator does what the node advises: `coracle member replace`, or `coracle member add` if the node has no entry.
 * Then the node starts with the token and an empty directory. There is one such node at a time.
 *
 * The operator doesn't help a node that has to get in by itself, with the secret or by its address, since that would
 * hide a deadlock.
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
    unsigned node;          /* the one that is down until its token is committed; SIM_NODES_MAX if there is none */
    struct private_key key; /* of that token */
};

/* The struct must not move until it is freed. No other process may have the number `process`. */
void sim_join_tokens_init(struct sim_join_tokens *tokens, struct sim_fault_budget *budget, unsigned process,
                          const struct client_endpoint *endpoints, uint32_t endpoint_count);
void sim_join_tokens_free(struct sim_join_tokens *tokens);

#endif
