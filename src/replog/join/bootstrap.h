/*
 * bootstrap.h - decides, from the other nodes' Hello messages, whether to bootstrap a new cluster, rejoin an existing
 * one, or wait.
 *
 * An initial member with an empty disk persists a random bootstrap nonce, and sends it in its Hello. Once all initial
 * members are connected, each derives the cluster id from all nonces, and persists it. A member that crashes in between
 * derives the same id again. A member whose disk is wiped later has a new nonce, and so derives a different id. It then
 * adopts its peers' id and enters recovery: it neither votes nor counts toward a quorum until it has caught up.
 */
#ifndef CORACLE_REPLOG_JOIN_BOOTSTRAP_H
#define CORACLE_REPLOG_JOIN_BOOTSTRAP_H

#include "replog/files/raft_state.h"
#include "replog/peers/peer_identity.h"

/* The maximum number of other nodes that are tracked, whether members or not. bootstrap_decide ignores nodes that are
   disconnected, because their last Hello message might be out of date. For example, such a node might have bootstrapped
   the cluster since then. */
#define BOOTSTRAP_NODES_MAX (2u * MEMBERS_MAX)
struct bootstrap {
    struct bootstrap_node {
        member_id id;
        bool connected;
        struct public_key key;
        struct peer_hello hello; /* the last Hello received from this node */
    } nodes[BOOTSTRAP_NODES_MAX];
    uint32_t count;
};

/* Returns NULL if the node was never connected. */
const struct bootstrap_node *bootstrap_find(const struct bootstrap *bootstrap, member_id id);
void bootstrap_peer_connected(struct bootstrap *bootstrap, const struct peer_identity *peer);
void bootstrap_peer_lost(struct bootstrap *bootstrap, member_id id);

struct bootstrap_decision {
    uint64_t cluster_id; /* 0: wait for more members */
    bool exists;         /* another member has entered the cluster already */
    bool wiped; /* the cluster was bootstrapped before this disk was initialized, so this member must catch up first */
};
/* Decides whether this node can enter a cluster now. */
struct bootstrap_decision bootstrap_decide(const struct bootstrap *bootstrap, const struct configuration *members,
                                           const struct raft_state *state);

/* Returns the release (base/release.h) whose data formats a new cluster uses: the oldest release that any initial
   member runs. `own` is the release that this member runs. */
uint32_t bootstrap_release(const struct bootstrap *bootstrap, const struct configuration *members, uint32_t own);

/* Returns the initial members that this node is still waiting for. */
member_set bootstrap_missing(const struct bootstrap *bootstrap, const struct configuration *members,
                             const struct raft_state *state);

#endif
