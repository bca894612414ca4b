/*
 * peer_probe.h - asks the node at a peer address whether it is in a cluster, without becoming its peer.
 *
 * A probe runs the first half of the handshake (handshake.h). Both sides prove that they have the cluster secret. The
 * probe then reads the node's Hello, and disconnects. It sends no Hello itself, so the node's state doesn't change.
 */
#ifndef CORACLE_REPLOG_PEERS_PEER_PROBE_H
#define CORACLE_REPLOG_PEERS_PEER_PROBE_H

#include "replog/configuration/member_config.h"

/* How long a node may take to respond once it is connected. */
#define PEER_PROBE_TIMEOUT (5 * TIME_NS_PER_S)

enum peer_probe_result {
    PEER_PROBE_PENDING,
    PEER_PROBE_NO_ADDRESS,    /* the name doesn't resolve */
    PEER_PROBE_NOT_LISTENING, /* the host is up, and nothing listens on the port */
    PEER_PROBE_FAILED,        /* no response, another node, another secret, or a member that is just starting */
    PEER_PROBE_EMPTY,         /* the node has no log: it is waiting to bootstrap or join */
    PEER_PROBE_IN_CLUSTER,
};

struct peer_probe;

/* Connects to the first peer URL of `node`, and expects a node of that name there. Uses the network, loop and keys of
   `ports`. `ports` is copied; `secret` and `node` are borrowed until peer_probe_free. */
struct peer_probe *peer_probe_start(const struct member_ports *ports, const struct private_key *secret,
                                    const struct configured_member *node);
/* Returns the result so far. The caller polls it, which also enforces the timeout. */
enum peer_probe_result peer_probe_poll(struct peer_probe *probe);
/* Accepts NULL, and a pending probe. */
void peer_probe_free(struct peer_probe *probe);

#endif
