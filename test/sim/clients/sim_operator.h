/*
 * sim_operator.h - simulates an operator who reads the reason code of a stuck node (replog/host/obstacle.h), and follows
 * the section of the guide for that code.
 *
 * The operator runs `coracle member update` for a member that has moved. If that member is stuck, it must report that as
 * its reason. After a lost quorum, the operator runs `coracle recover`, and types the names that it lists into --gone.
 * sim_join_tokens.h handles the commands that issue a join token.
 */
#ifndef CORACLE_SIM_CLIENTS_SIM_OPERATOR_H
#define CORACLE_SIM_CLIENTS_SIM_OPERATOR_H

#include "test/sim/clients/sim_recover.h"
#include "test/sim/clients/sim_rest.h"
#include "test/sim/sim_cluster.h"

struct sim_operator {
    struct sim_cluster *cluster;
    struct random random;
    struct sim_loop loop;
    struct sim_rest rest;
    enum error result; /* of the last request */
    struct sim_event poll;
    struct sim_recover commands[SIM_NODES_MAX]; /* by node */
};

/* The struct must not move until it is freed. */
void sim_operator_init(struct sim_operator *op, struct sim_cluster *cluster, const struct client_endpoint *endpoints,
                       uint32_t endpoint_count);
void sim_operator_free(struct sim_operator *op);

/* Returns true if the guide's section for this reason has the operator add or replace the node's member. */
bool sim_operator_admits_for(enum obstacle_reason reason);
/* Returns true if the guide's section for this reason leads to `coracle recover`. */
bool sim_operator_recovers_for(enum obstacle_reason reason);

/* Runs `coracle member remove`. No other command may be in flight. */
void sim_operator_remove(struct sim_operator *op, unsigned node);

enum sim_way_out {
    SIM_WAY_OUT_RECOVERY, /* the operator has run `coracle recover --run`, so the cluster must serve again */
    SIM_WAY_OUT_RESTORE,  /* no node can continue with its files; restores aren't simulated */
    SIM_WAY_OUT_NONE,     /* some node has a log, but the guide leads to no recovery */
};

/* Asks the nodes of a cluster that doesn't serve, and follows docs/guides/lost-quorum.md if one has lost its quorum.
   The world runs until `coracle recover` has exited. */
enum sim_way_out sim_operator_recover(struct sim_operator *op);

#endif
