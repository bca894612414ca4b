/*
 * sim_scenario.h - faults that react to what the cluster does, again and again for a while. Storms produce sequences that
 * are too rare by chance alone.
 *
 *   - Reigns: each new leader is soon cut off, or crashes, and the previous one comes back. So entries of many terms
 *     are on few members (the Raft paper's figure 8), and long old logs meet short new ones. Disks stall at times, so
 *     that conflicting entries are cut while their write is under way.
 *   - Hold-back: frames between members are delayed one by one. On some links these are the frames with entries, on
 *     others those without. Or one member gets everything from the leader late, and the others get only heartbeats
 *     late. So a round of heartbeats takes long while entries arrive, and members lag in what they apply.
 *   - Overtake: a lagging member is sent a snapshot that is as new as possible. The leader is killed while it sends it.
 *     The next leader doesn't know the commit index yet, but has the whole log that the member needs. So the log
 *     overtakes the snapshot.
 *
 * There is one storm at a time. A storm reacts to the nodes' log lines and to their status after each turn, which are
 * the same in every build.
 */
#ifndef CORACLE_SIM_FAULTS_SIM_SCENARIO_H
#define CORACLE_SIM_FAULTS_SIM_SCENARIO_H

#include "test/sim/faults/sim_faults.h"
#include "test/sim/sim_cluster.h"

/* The steps of an overtake. */
enum sim_race_stage {
    SIM_RACE_AWAIT_SNAPSHOT, /* the leader starts a snapshot, while the member gets no entries */
    SIM_RACE_AWAIT_DURABLE,  /* the snapshot counts */
    SIM_RACE_AWAIT_TRANSFER, /* the member receives it */
    SIM_RACE_AWAIT_LOG,      /* the member's log grows beyond the snapshot */
    SIM_RACE_INSTALL,        /* the member reads the snapshot, while nobody tells it the commit index */
};

struct sim_scenario {
    struct sim_cluster *cluster;
    struct sim_net *network;
    struct random random;
    struct sim_event step, end;
    bool active;
    enum sim_fault kind;

    /* For reigns. */
    unsigned leader;
    raft_term term;
    raft_index commit_before; /* the leader's commit index when it was elected */
    uint64_t leader_count;

    /* For an overtake. */
    enum sim_race_stage stage;
    unsigned from, to;
    raft_index index;
    uint64_t race_count;
};

void sim_scenario_init(struct sim_scenario *scenario, struct sim_cluster *cluster, struct sim_net *network);
/* Has no effect if a storm is under way. */
void sim_scenario_begin(struct sim_scenario *scenario, enum sim_fault kind);
/* Must be called when a node logged a line, or when its turn ended, within an event of its process. */
void sim_scenario_on_log(struct sim_scenario *scenario, unsigned node, const char *event, const char *fields);
void sim_scenario_on_iteration(struct sim_scenario *scenario, unsigned node);
/* Ends the storm. The caller must heal the links. */
void sim_scenario_end(struct sim_scenario *scenario);

#endif
