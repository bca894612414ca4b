/*
 * sim_scenario.h - adaptive faults, which react to the cluster's state to produce sequences that are too rare by
 * chance.
 *
 * - Leader churn: each new leader is soon partitioned or crashed, and the previous one is reconnected. Entries of many
 *   terms end up on few members (figure 8 of the Raft paper), and long old logs compete with short new ones. Disks
 *   sometimes stall, so that conflicting entries are truncated while their write is in flight.
 * - Frame delay: individual frames between members are delayed, on some links those with entries, on others those
 *   without. Alternatively, one member receives all appends late, and the others only heartbeats. A heartbeat round
 *   then takes long while entries keep arriving, and members lag in applying them.
 * - Snapshot race: a lagging member is sent the newest possible snapshot, and the leader is killed during the transfer.
 *   The next leader doesn't know the commit index yet, but has all the entries that the member needs. So the log
 *   overtakes the snapshot.
 *
 * One scenario runs at a time. It reacts to the nodes' log events and to their status after each loop iteration, which
 * are the same in every build.
 */
#ifndef CORACLE_SIM_FAULTS_SIM_SCENARIO_H
#define CORACLE_SIM_FAULTS_SIM_SCENARIO_H

#include "test/sim/faults/sim_faults.h"
#include "test/sim/sim_cluster.h"

/* The stages of a snapshot race. */
enum sim_race_stage {
    SIM_RACE_AWAIT_SNAPSHOT, /* the leader starts a snapshot, while the member gets no entries */
    SIM_RACE_AWAIT_DURABLE,  /* the snapshot becomes durable */
    SIM_RACE_AWAIT_TRANSFER, /* the member receives it */
    SIM_RACE_AWAIT_LOG,      /* the member's log grows beyond the snapshot */
    SIM_RACE_INSTALL,        /* the member loads the snapshot without knowing the commit index */
};

struct sim_scenario {
    struct sim_cluster *cluster;
    struct sim_net *network;
    struct random random;
    struct sim_event step, end;
    bool active;
    enum sim_fault kind;

    /* For leader churn. */
    unsigned leader;
    raft_term term;
    raft_index commit_before; /* the leader's commit index when it was elected */
    uint64_t leader_count;

    /* For a snapshot race. */
    enum sim_race_stage stage;
    unsigned from, to;
    raft_index index;
    uint64_t race_count;
};

void sim_scenario_init(struct sim_scenario *scenario, struct sim_cluster *cluster, struct sim_net *network);
/* Has no effect if a scenario is in progress. */
void sim_scenario_begin(struct sim_scenario *scenario, enum sim_fault kind);
/* Call these from within the node's event, when it logs a line or finishes a loop iteration. */
void sim_scenario_on_log(struct sim_scenario *scenario, unsigned node, const char *event, const char *fields);
void sim_scenario_on_iteration(struct sim_scenario *scenario, unsigned node);
/* Ends the scenario. The caller must heal the links. */
void sim_scenario_end(struct sim_scenario *scenario);

#endif
