/*
 * bootstrap.h - decides from the Hello messages of other nodes whether to found the cluster, take part in it again, or wait.
 *
 * An empty member makes a random founding nonce durable and sends it in its Hello. Once all members are connected, each of
 * them derives the cluster id from the nonces of all members, and stores the id. So a member that crashes in the
 * meantime derives the same id again. A member whose disk was wiped afterwards derives another id. In that case the
 * member takes its peers' id, and neither votes nor counts until it has caught up.
 */
#ifndef CORACLE_REPLOG_CLUSTER_BOOTSTRAP_H
#define CORACLE_REPLOG_CLUSTER_BOOTSTRAP_H

#include "replog/files/raft_state.h"
#include "replog/peers/peer_identity.h"

/* Other nodes, whether members or not. Only connected ones count. A node that isn't connected may have founded the
   cluster in the meantime, together with another node whose disk was wiped after that. */
#define BOOTSTRAP_NODES_MAX (2u * MEMBERS_MAX)
struct bootstrap {
    struct bootstrap_node {
        member_id id;
        bool connected;
        struct public_key key;
        struct peer_hello hello; /* the last one that was received */
    } nodes[BOOTSTRAP_NODES_MAX];
    uint32_t count;
};

/* Returns NULL if the node was never connected. */
const struct bootstrap_node *bootstrap_find(const struct bootstrap *bootstrap, member_id id);
void bootstrap_peer_connected(struct bootstrap *bootstrap, const struct peer_identity *peer);
void bootstrap_peer_lost(struct bootstrap *bootstrap, member_id id);

/* A founder and its nonce. bootstrap_cluster_id returns the cluster id of these founders, whatever their order. The id
   is never 0. */
struct initial_member {
    member_id member;
    uint64_t nonce;
};
uint64_t bootstrap_cluster_id(const struct initial_member *initial_members, uint32_t count);

struct bootstrap_decision {
    uint64_t cluster_id; /* 0 means to wait for more members */
    bool wiped; /* the others founded the cluster without this member's present disk, so it must catch up first */
};
/* `forced` is true if an operator wants this member to take part at once. */
struct bootstrap_decision bootstrap_decide(const struct bootstrap *bootstrap, const struct configuration *members,
                                           const struct raft_state *state, bool forced);

/* Returns the oldest release (base/release.h) among the founders' programs, which is the release of the new cluster.
   `own` is this member's. */
uint32_t bootstrap_release(const struct bootstrap *bootstrap, const struct configuration *members, uint32_t own);

/* Appends the names of the members that this one waits for, separated by commas. */
void bootstrap_append_missing(const struct bootstrap *bootstrap, const struct configuration *members,
                              const struct raft_state *state, struct buffer *out);

#endif
