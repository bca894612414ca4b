/*
 * sim_members.h - simulates an operator who changes a cluster's members while faults happen.
 *
 * The operator is a simulated process beside the clients, and uses the etcd interface. This operator lets empty nodes
 * join, by themselves or after it has added them, as voters or as learners that it promotes. Other members are removed.
 * So machines are replaced, and the cluster grows and shrinks. The operator repeats a request until it sees that the
 * change was made.
 *
 * If learners serve clients, the operator only adds one, and promotes it once the faults have ended.
 *
 * Sometimes machines are replaced in a row, as an orchestrator does it: one is lost with its disk, a new one joins in
 * its name, and the next one goes as soon as the new one says that it is ready.
 *
 * In a cluster that was founded with a witness, a new machine may be a witness if there is no other one. So a witness
 * joins, or takes the place of a witness or of a data member, and a data member takes the place of a witness.
 *
 * The operator follows docs/OPERATIONS.md: it removes a member only if the remaining ones can tolerate the damaged ones
 * among them (sim_fault_budget.h). A removed node may run on for a while, or come back later, and must not disturb the
 * others. In some clusters, the operator moves one of the nodes back and forth between two addresses.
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
    member_id leaving_id;       /* the node may be another member when this one is removed */
    bool learns;                /* the coming node is a learner until it is promoted */
    unsigned replaced;          /* the last machine of a row that isn't ready yet; SIM_NODES_MAX if there is none */
    unsigned replacements_left; /* how many machines follow in the row */
    time_ns pause;              /* mean time between two changes */
    unsigned mover;             /* the node that sometimes gets another address; SIM_NODES_MAX if there is none */
    struct random moves;
    uint64_t joined, removed;
};

/* The cluster's nodes beyond its founders are the ones that may join. No other process may have the number
   `process`. */
void sim_members_init(struct sim_members *members, struct sim_cluster *cluster, struct sim_net *network,
                      struct sim_fault_budget *budget, unsigned process, const struct client_endpoint *endpoints,
                      uint32_t endpoint_count);
void sim_members_free(struct sim_members *members);
void sim_members_run(struct sim_members *members);
/* Starts no more changes, and removes no more members. */
void sim_members_quiet(struct sim_members *members);
/* Returns true if all its requests were answered. */
bool sim_members_are_settled(const struct sim_members *members);

#endif
