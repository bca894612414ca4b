/*
 * sim_members.h - simulates an operator who changes the cluster's membership while faults are injected.
 *
 * The operator is a simulated process that uses the etcd API. It lets empty nodes join, on their own or after adding
 * them, as voters or as learners that it later promotes. It also removes members, so the cluster grows and shrinks. It
 * repeats a request until it observes the change. If learners serve clients, it only adds one, and promotes it after
 * the faults have ended.
 *
 * Sometimes it performs a rolling replacement, like an orchestrator: a host is lost with its disk, a new node joins
 * under the same name, and the next host goes as soon as the new node reports ready.
 *
 * Sometimes it exchanges a member, by an addition and a removal, while another one is down and misses both.
 *
 * If the cluster was bootstrapped with a witness, a new node may be a witness, provided that there is no other. So
 * witnesses and data members replace each other in every combination.
 *
 * As docs/guides/members.md requires, a member is removed only if the remaining cluster can tolerate its corrupt members
 * (sim_fault_budget.h). A removed node may keep running or return later, and must not disrupt the others.
 */
#ifndef CORACLE_SIM_CLIENTS_SIM_MEMBERS_H
#define CORACLE_SIM_CLIENTS_SIM_MEMBERS_H

#include "test/sim/clients/sim_caller.h"
#include "test/sim/faults/sim_fault_budget.h"

struct sim_members {
    struct sim_caller caller;
    struct sim_cluster *cluster;
    struct sim_fault_budget *budget;
    bool active, in_flight;
    unsigned joining, leaving;  /* SIM_NODES_MAX if there is none */
    member_id leaving_id;       /* the member being removed; its node may have a new ID by then */
    bool learns;                /* the joining node is a learner until it is promoted */
    unsigned replaced;          /* the replaced node that isn't ready yet; SIM_NODES_MAX if there is none */
    unsigned replacements_left; /* nodes left in the rolling replacement */
    bool has_absences;          /* a member may be down during an exchange; set by the caller */
    bool removes_next;          /* the second half of an exchange is due */
    bool distrusts_learners;    /* removes learners instead of promoting them (sim_insider.h); set by the caller */
    time_ns pause;              /* mean time between two changes */
    uint64_t joined, removed;
};

/* The cluster's nodes beyond its initial members are the ones that may join. No other process may have the number
   `process`. */
void sim_members_init(struct sim_members *members, struct sim_cluster *cluster, struct sim_net *network,
                      struct sim_fault_budget *budget, unsigned process, const struct client_endpoint *endpoints,
                      uint32_t endpoint_count);
void sim_members_free(struct sim_members *members);
void sim_members_run(struct sim_members *members);
/* Starts no more changes, and removes no more members. */
void sim_members_quiet(struct sim_members *members);
/* Returns true if no request is in flight. */
bool sim_members_are_settled(const struct sim_members *members);

#endif
