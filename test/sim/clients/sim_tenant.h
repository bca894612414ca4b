/*
 * sim_tenant.h - a simulated client that fills prefixes up to their quota (kv/prefix_quota.h) while faults happen.
 *
 * It sets one wildcard quota. Once that is acknowledged, it puts and deletes keys below it over REST. Before each
 * request, every running node is checked: no prefix may have more keys than the limit. A delete must never be rejected,
 * and a rejected put must report a full prefix. The apply hash (sim_checker.h) shows if members decide differently.
 */
#ifndef CORACLE_SIM_CLIENTS_SIM_TENANT_H
#define CORACLE_SIM_CLIENTS_SIM_TENANT_H

#include "test/sim/clients/sim_rest.h"
#include "test/sim/sim_cluster.h"

/* The prefix of all its keys. */
#define SIM_TENANT_PREFIX "tenant/"

/* All zero if the run has no tenant. */
struct sim_tenant {
    struct sim_cluster *cluster;
    struct sim_loop loop;
    struct sim_rest rest;
    struct sim_event next;
    struct random random;
    bool has_quota; /* the quota was acknowledged */
    bool is_deleting;
    bool is_quiet; /* set by the caller: no more requests are sent */
};

/* Starts the client. The struct must not move until it is freed. No other process may have the number `process`. */
void sim_tenant_init(struct sim_tenant *tenant, struct sim_cluster *cluster, unsigned process,
                     const struct client_endpoint *endpoints, uint32_t endpoint_count);
void sim_tenant_free(struct sim_tenant *tenant);

#endif
