/*
 * sim_insider.h - simulates an attacker who has the key of a learner, or all files of a removed member.
 *
 * The insider tells members that they were removed, by a notice or by a configuration that lacks them, and sends
 * configurations in which it is a voter. It does so on connections of its own, with the member's old vouchers, and
 * responds if it is dialed back. For a learner, it also writes into the learner's connections, which have passed every
 * check of the handshake.
 *
 * No check is needed here: a member that believes it exits without a reason, or has another configuration than the
 * others. The insider forges no Raft messages, because Raft doesn't tolerate members that lie. For the same reason, a
 * learner whose key it has must never be promoted (sim_members.h).
 */
#ifndef CORACLE_SIM_FAULTS_SIM_INSIDER_H
#define CORACLE_SIM_FAULTS_SIM_INSIDER_H

#include "test/sim/faults/sim_fault_budget.h"

#define SIM_INSIDER_KEYS_MAX 32u

struct sim_stolen_key {
    member_id member;
    unsigned node;
    uint64_t cluster_id, cluster_token, bootstrap_nonce;
    struct key_pair keys;
    struct vouchers vouchers; /* as of the last time that the member was seen in the configuration */
};

struct sim_insider {
    struct sim_cluster *cluster; /* NULL if there is no insider */
    const struct sim_fault_budget *budget;
    struct net *net;
    struct random random;
    struct sim_event next;
    /* The keys of all members so far. Each is used only while its member is a learner, or after its removal. */
    struct sim_stolen_key stolen[SIM_INSIDER_KEYS_MAX];
    unsigned stolen_count;
    uint64_t forgeries;
    bool is_exposed; /* the operator has ended its claims of a fork */

    /* Its own connection. */
    struct net_stream *stream; /* NULL if there is none */
    const struct sim_stolen_key *stream_key;
    unsigned stream_victim;
};

/* Starts the attacks. The struct must not move until it is freed. */
void sim_insider_init(struct sim_insider *insider, const struct sim_fault_budget *budget);
void sim_insider_free(struct sim_insider *insider);

#endif
