/*
 * sim_attacker.h - simulates an attacker on the network of the peer port.
 *
 * The attacker knows everything that isn't secret: the members, their ids, public keys, terms and indexes. It has no
 * member's private key, no cluster secret and no join token. From before the bootstrap to the end of a run, it
 *
 * - dials nodes, and sends handshake and Raft messages in any order, with plausible or random values in every field;
 * - takes over the address of a stopped member and, while faults last, intercepts connections to running ones. It
 *   terminates TLS, so each connection has its own exporter;
 * - replays the proofs that it has recorded, reflects them on the same connection, and relays them to other nodes;
 * - floods a node with more silent connections than the node keeps.
 *
 * It is a violation if the attacker receives anything but Authenticate and Reject, or if one of its terms or members
 * shows up in a node. All other checks hold as without it: no node exits, and the members still connect.
 *
 * Where an address is a credential, whoever holds it is admitted by design (replog/join/admission.h). So the
 * attacker proves a key there only to nodes that must not trust that address.
 */
#ifndef CORACLE_SIM_FAULTS_SIM_ATTACKER_H
#define CORACLE_SIM_FAULTS_SIM_ATTACKER_H

#include "replog/peers/handshake_codec.h"
#include "test/sim/sim_cluster.h"

#define SIM_ATTACKER_RECORDED_MAX 8u

struct sim_attack; /* one connection */

struct sim_attacker {
    struct sim_cluster *cluster; /* NULL if there is no attacker */
    unsigned process;
    struct net *net;
    struct random random;
    struct sim_event next;
    time_ns interval;        /* mean time between two connections that it dials */
    bool intercepts_running; /* also intercepts connections to running members */
    LIST_HEAD(, sim_attack) attacks;
    struct peer_authenticate recorded[SIM_ATTACKER_RECORDED_MAX]; /* a ring buffer */
    uint64_t recorded_count;
    uint64_t connections;
    /* Per node: a bit mask of the peer addresses at which it reached the attacker, and the start count that the mask
       belongs to. */
    uint32_t intercepted[SIM_NODES_MAX];
    uint64_t starts[SIM_NODES_MAX];
};

/* Starts the attacks. The struct must not move until it is freed. No other process may have the number `process`. */
void sim_attacker_init(struct sim_attacker *attacker, struct sim_cluster *cluster, unsigned process);
/* Ends the attacks. May be called again. */
void sim_attacker_free(struct sim_attacker *attacker);

#endif
