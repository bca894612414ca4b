/*
 * sim_intruder.h - a client without credentials that requests data from nodes while they catch up.
 *
 * Once `auth enable` has been acknowledged (sim_users.h), the intruder targets each node that starts: a new one, a
 * wiped one, or one that may have been down during the change. It sends requests that a node serves from its local
 * state. None may succeed (api_check_state in api/api.h).
 *
 * Nodes that were already running aren't targeted: a partitioned node may keep serving under the last rules that it
 * knows.
 */
#ifndef CORACLE_SIM_CLIENTS_SIM_INTRUDER_H
#define CORACLE_SIM_CLIENTS_SIM_INTRUDER_H

#include "test/sim/clients/sim_users.h"
#include "test/sim/sim_cluster.h"

/* All zero if the run has no intruder. The functions then do nothing. */
struct sim_intruder {
    struct sim_caller caller;
    struct sim_cluster *cluster;
    const struct sim_users *users;
    struct client_endpoint endpoints[SIM_NODES_MAX];
    uint32_t endpoint_count;

    bool is_armed; /* it has seen that authentication is enabled */
    uint64_t starts_seen[SIM_NODES_MAX];
    unsigned attempts_left[SIM_NODES_MAX];
    const char *path; /* of the request in flight; NULL if there is none */
    unsigned target;
};

/* `cluster` and `users` are borrowed. The endpoints, one for each node, are copied. */
void sim_intruder_init(struct sim_intruder *intruder, struct sim_cluster *cluster, const struct sim_users *users,
                       unsigned process, const struct client_endpoint *endpoints, uint32_t endpoint_count);
void sim_intruder_free(struct sim_intruder *intruder);
/* Acts for as long as the users are active. */
void sim_intruder_run(struct sim_intruder *intruder);

#endif
