/*
 * sim_stranger.h - simulates somebody who reaches the port for members and belongs to nobody.
 *
 * The stranger connects to all nodes with the code that members use (replog/peers/peer_connections.h), and has a key of
 * its own. Every few seconds it claims to be somebody else: a member, or nobody that is known. It sends lists of
 * members that it has made from the ones that it heard: newer, with itself added, or with a member removed. It must
 * never get a message. All other checks of a run hold as without a stranger.
 *
 * Only clusters with a common secret have a stranger, since the others let every node in.
 */
#ifndef CORACLE_SIM_FAULTS_SIM_STRANGER_H
#define CORACLE_SIM_FAULTS_SIM_STRANGER_H

#include "replog/peers/peer_connections.h"
#include "sim/checks/sim_checker.h"
#include "sim/ports/sim_loop.h"
#include "sim/ports/sim_net.h"

struct sim_stranger {
    struct sim_world *world; /* NULL if there is no stranger */
    struct sim_checker *checker;
    struct sim_loop loop;
    struct member_ports ports;
    struct logger logger;
    struct member_config config;
    struct private_key key;
    struct peers *peers;
    struct random random;
    struct sim_event next; /* when it claims to be somebody else */
    uint64_t cluster_id;   /* as it heard */
    struct configuration members;
    struct buffer forged; /* its list of members, encoded */
};

/* The struct must not move until it is freed. No other process may have the number `process`. `members` has the nodes'
   addresses. */
void sim_stranger_init(struct sim_stranger *stranger, struct sim_world *world, struct sim_net *network,
                       struct sim_checker *checker, unsigned process, const struct configuration *members);
void sim_stranger_free(struct sim_stranger *stranger);
/* Begins to connect. Does nothing if there is no stranger. */
void sim_stranger_run(struct sim_stranger *stranger);

#endif
