#include "replog/join/bootstrap.h"

#include "base/check.h"
#include "base/release.h"

/* ---- known nodes ---- */

const struct bootstrap_node *bootstrap_find(const struct bootstrap *bootstrap, member_id id)
{
    for (uint32_t i = 0; i < bootstrap->count; i++) {
        if (bootstrap->nodes[i].id == id) return &bootstrap->nodes[i];
    }
    return NULL;
}

/* Returns the node's slot. A new node gets a free slot, or else reuses the slot of a disconnected node. Returns NULL if
   all slots belong to connected nodes. */
static struct bootstrap_node *bootstrap_slot_of(struct bootstrap *bootstrap, member_id id)
{
    struct bootstrap_node *slot = NULL;
    for (uint32_t i = 0; i < bootstrap->count; i++) {
        if (bootstrap->nodes[i].id == id) return &bootstrap->nodes[i];
        if (!bootstrap->nodes[i].connected) slot = &bootstrap->nodes[i];
    }
    return bootstrap->count < BOOTSTRAP_NODES_MAX ? &bootstrap->nodes[bootstrap->count++] : slot;
}

void bootstrap_peer_connected(struct bootstrap *bootstrap, const struct peer_identity *peer)
{
    struct bootstrap_node *node = bootstrap_slot_of(bootstrap, peer->hello.member);
    if (node == NULL) return;
    *node =
        (struct bootstrap_node){.id = peer->hello.member, .connected = true, .key = peer->key, .hello = peer->hello};
}

void bootstrap_peer_lost(struct bootstrap *bootstrap, member_id id)
{
    for (uint32_t i = 0; i < bootstrap->count; i++) {
        if (bootstrap->nodes[i].id == id) bootstrap->nodes[i].connected = false;
    }
}

/* ---- decisions ---- */

/* Returns true if the Hello comes from a member that has lost its Raft state, including its bootstrap nonce and cluster
   ID. Such a member can rejoin a cluster that the others have bootstrapped, but can't take part in a bootstrap. */
static bool has_lost_raft_state(const struct peer_hello *hello)
{
    return hello->cluster_state != PEER_IN_CLUSTER && peer_hello_nonce(hello) == 0;
}

struct bootstrap_decision bootstrap_decide(const struct bootstrap *bootstrap, const struct configuration *members,
                                           const struct raft_state *state)
{
    CHECK(state->cluster_id == 0);
    const struct bootstrap_decision wait = {.cluster_id = 0};
    struct initial_member initial_members[MEMBERS_MAX] = {{0}};
    uint32_t count = 0;
    member_set bootstrapped = 0;
    uint64_t known_id = 0;
    bool lost = state->bootstrap_nonce == 0;
    if (!lost)
        initial_members[count++] = (struct initial_member){.member = state->member, .nonce = state->bootstrap_nonce};
    for (uint32_t i = 0; i < members->count; i++) {
        const struct bootstrap_node *node = bootstrap_find(bootstrap, members->items[i].id);
        if (node == NULL || !node->connected || has_lost_raft_state(&node->hello)) continue;
        CHECK(node->id != state->member && count < MEMBERS_MAX);
        initial_members[count++] = (struct initial_member){.member = node->id, .nonce = peer_hello_nonce(&node->hello)};
        uint64_t id = peer_hello_cluster_id(&node->hello);
        if (id == 0) continue;
        if (known_id != 0 && known_id != id) return wait; /* the handshake will log the conflicting cluster ids */
        known_id = id;
        bootstrapped |= 1u << i;
    }
    if (count == members->count) {
        uint64_t id = configuration_cluster_id(initial_members, count);
        bool wiped = known_id != 0 && known_id != id;
        return (struct bootstrap_decision){
            .cluster_id = known_id == 0 ? id : known_id, .exists = known_id != 0, .wiped = wiped};
    }
    /* Some initial members are missing, but a quorum has already bootstrapped the cluster. Join it as if this disk had
       been wiped, which means not voting until caught up. That can't block the cluster, because the quorum can elect a
       leader without this member. */
    if (configuration_is_quorum(members, bootstrapped)) {
        CHECK(known_id != 0);
        return (struct bootstrap_decision){.cluster_id = known_id, .exists = true, .wiped = true};
    }
    return wait;
}

uint32_t bootstrap_release(const struct bootstrap *bootstrap, const struct configuration *members, uint32_t own)
{
    uint32_t oldest = own;
    for (uint32_t i = 0; i < members->count; i++) {
        const struct bootstrap_node *node = bootstrap_find(bootstrap, members->items[i].id);
        uint32_t release = node != NULL ? release_of(node->hello.version) : own;
        if (release < oldest) oldest = release;
    }
    return oldest;
}

member_set bootstrap_missing(const struct bootstrap *bootstrap, const struct configuration *members,
                             const struct raft_state *state)
{
    member_set missing = 0;
    for (uint32_t i = 0; i < members->count; i++) {
        const struct bootstrap_node *node = bootstrap_find(bootstrap, members->items[i].id);
        bool is_ready = node != NULL && node->connected &&
                        (node->hello.cluster_state == PEER_IN_CLUSTER ||
                         (peer_hello_nonce(&node->hello) != 0 && state->bootstrap_nonce != 0));
        if (!is_ready && members->items[i].id != state->member) missing |= 1u << i;
    }
    return missing;
}
