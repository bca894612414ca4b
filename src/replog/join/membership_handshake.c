/*
 * membership_handshake.c - this node's side of the handshake: what it sends, how it evaluates a peer, and what it makes
 * of a rejection.
 */
#include "base/check.h"
#include "base/random.h"
#include "base/release.h"
#include "replog/join/membership.h"
#include "replog/join/membership_internal.h"

#include <stdio.h>

/* ---- what this node sends in the handshake ---- */

/* Returns a hash of the initial members and the cluster secret, to detect nodes with mismatched settings. */
static uint64_t hash_of_settings(const struct membership *membership)
{
    const struct configuration *members = &membership->config->members;
    uint64_t sum = get_u64(membership->secret_key.bytes);
    for (uint32_t i = 0; i < members->count; i++) sum += random_mix(members->items[i].id + members->items[i].witness);
    return random_mix(sum);
}

const struct configuration *membership_committed(const struct membership *membership)
{
    return membership_has_log(membership) ? replog_status(membership->replog).members : &membership->members;
}

struct peer_hello membership_hello(const struct membership *membership)
{
    const struct member_config *config = membership->config;
    const struct configured_member *own = member_config_self(config);
    /* A member must not send state that it could lose in a crash (durability rule 1 in raft/raft.h). */
    const struct raft_state *state = state_file_saved(membership->state_file);
    struct peer_hello hello = {
        .member = state->member, .incarnation = state->incarnation, .client_urls = own->client_urls};
    snprintf(hello.node_id, sizeof hello.node_id, "%s", config->node_id);
    snprintf(hello.version, sizeof hello.version, "%s", config->version);

    if (state->cluster_id != 0) {
        hello.cluster_state = PEER_IN_CLUSTER;
        hello.cluster.nonce = state->bootstrap_nonce;
        hello.cluster.cluster_token = state->cluster_token;
        hello.cluster.id = state->cluster_id;
        hello.cluster.members_index = membership_committed(membership)->index;
        hello.cluster.fork_id = membership_committed(membership)->fork_id;
        hello.cluster.awaits_fork_id = configuration_awaits_fork_id(membership_committed(membership));
    } else if (membership_is_joining(membership)) {
        hello.cluster_state = PEER_JOINING;
        hello.join_role = own->witness     ? PEER_JOINS_AS_WITNESS
                          : config->learns ? PEER_JOINS_AS_LEARNER
                                           : PEER_JOINS_AS_VOTER;
    } else {
        hello.cluster_state = PEER_BOOTSTRAPPING;
        hello.bootstrap.nonce = state->bootstrap_nonce;
        hello.bootstrap.cluster_token = member_config_cluster_token_hash(config);
        hello.bootstrap.settings_hash = hash_of_settings(membership);
    }
    return hello;
}

/* ---- evaluating a peer ---- */

struct admission_rules membership_rules(const struct membership *membership)
{
    const struct member_config *config = membership->config;
    struct loop *loop = membership->ports->loop;
    return (struct admission_rules){
        .latest = membership_has_log(membership) ? replog_members(membership->replog) : &membership->members,
        .committed = membership_committed(membership),
        .settings = &config->members,
        .expected_nodes = config->expected_nodes,
        .own_secret_key = membership->secret_key,
        .join_token_members = config->token != NULL ? config->token->members : NULL,
        .join_token_member_count = config->token != NULL ? config->token->member_count : 0,
        .follows_callers = membership->empty_start == EMPTY_START_LISTED && member_config_listens_alone(config),
        .has_log = membership_has_log(membership),
        .has_users = membership->has_users,
        .distrusts_addresses = config->distrusts_addresses,
        .stale = membership->stale,
        .now_s = (uint64_t)(loop_wall_clock(loop) / TIME_NS_PER_S)};
}

bool membership_is_of_other_fork(const struct membership *membership, const struct peer_hello *hello)
{
    const struct configuration *committed = membership_committed(membership);
    return hello->cluster.fork_id != committed->fork_id && !hello->cluster.awaits_fork_id &&
           !configuration_awaits_fork_id(committed);
}

/* Returns true if the peer was removed from this cluster. Only the last few removals are on record. An older one shows
   in that this node's configuration lacks the peer, although it is at least as new as the peer's own. */
static bool was_removed(const struct membership *membership, const struct peer_hello *hello)
{
    CHECK(membership_has_log(membership) && hello->cluster_state == PEER_IN_CLUSTER);
    const struct configuration *committed = membership_committed(membership);
    member_id id = hello->member;
    if (configuration_find(committed, id) != NULL || configuration_find(replog_members(membership->replog), id) != NULL)
        return false;

    bool is_outdated = hello->cluster.fork_id == committed->fork_id && committed->index >= hello->cluster.members_index;
    return is_outdated || configuration_has_removed(committed, id);
}

/* Builds the configuration entry for a joining node from its Hello. */
static struct configured_member joining_member_of(const struct peer_identity *joiner)
{
    const struct peer_hello *hello = &joiner->hello;
    struct configured_member member = {.id = hello->member,
                                       .role =
                                           hello->join_role == PEER_JOINS_AS_LEARNER ? MEMBER_LEARNER : MEMBER_JOINING,
                                       .witness = hello->join_role == PEER_JOINS_AS_WITNESS,
                                       .key = joiner->key,
                                       .peer_urls = member_urls_of(hello->peer_url.host, hello->peer_url.port),
                                       .client_urls = hello->client_urls};
    memcpy(member.node_id, hello->node_id, sizeof member.node_id);
    return member;
}

/* Returns true if an operator has added a member for this joining node, and no node has started as that member yet. */
static bool has_unstarted_entry(const struct configuration *members, const struct peer_identity *joiner)
{
    struct member_urls urls = {.count = 1, .items = {joiner->hello.peer_url}};
    for (uint32_t i = 0; i < members->count; i++) {
        const struct configured_member *entry = &members->items[i];
        bool is_meant =
            entry->id == joiner->admitted.member || member_urls_find_common(&entry->peer_urls, &urls) != NULL;
        if (is_meant && !configured_member_has_started(entry)) return true;
    }
    return false;
}

static bool is_member_connected(const struct membership *membership, member_id id)
{
    const struct bootstrap_node *node = bootstrap_find(&membership->others, id);
    return id == membership->state->member || (node != NULL && node->connected);
}

/* Returns the reason why a joining node can't be added, or ERR_OK. After an error, the node's retries fail the same way
   until something changes in the cluster. */
static enum error check_join_request(const struct membership *membership, const struct peer_identity *joiner)
{
    CHECK(membership_has_log(membership) && joiner->hello.cluster_state == PEER_JOINING);
    const struct configuration *members = membership_committed(membership);
    if (has_unstarted_entry(members, joiner) || has_unstarted_entry(replog_members(membership->replog), joiner))
        return ERR_OK;
    if (configuration_find(members, joiner->hello.member) != NULL) return ERR_OK;

    struct configured_member candidate = joining_member_of(joiner);
    const struct configured_member *namesake = configuration_find_name(members, candidate.node_id);
    for (uint32_t i = 0; i < members->count && candidate.witness; i++) {
        if (members->items[i].witness && (namesake == NULL || !namesake->witness)) return ERR_TOO_MANY_WITNESSES;
    }
    if (namesake != NULL) {
        const struct configured_member *successor = configuration_successor(members, namesake->id);
        if (is_member_connected(membership, namesake->id)) return ERR_NAME_IN_USE;
        return successor != NULL && is_member_connected(membership, successor->id) ? ERR_SUCCESSOR_EXISTS : ERR_OK;
    }
    for (uint32_t i = 0; i < members->count; i++) {
        if (member_urls_find_common(&members->items[i].peer_urls, &candidate.peer_urls) != NULL) return ERR_URL_IN_USE;
    }
    return ERR_OK;
}

bool membership_is_unlisted(const struct membership *membership)
{
    return membership->has_received_members &&
           configuration_find(&membership->members, membership->state->member) == NULL;
}

bool membership_is_excluded(const struct membership *membership)
{
    return membership_is_unlisted(membership) && !membership_is_joining(membership) && !membership->config->may_join;
}

static enum handshake_state reject_for(enum error reason, struct peer_reject *rejection)
{
    rejection->reason = reason;
    return HANDSHAKE_CLOSED;
}

static enum handshake_state reject_settings(const struct membership *membership, const struct peer_hello *hello,
                                            struct peer_reject *rejection)
{
    logger_warn(membership->ports->logger,
                "cluster mismatch: a peer has different initial members, a different cluster token or a different "
                "cluster secret",
                "node=%s", hello->node_id);
    return reject_for(ERR_WRONG_CLUSTER, rejection);
}

/* Evaluates a peer while this node has no log yet. Unless this node is joining as a new member, its cluster token must
   match the peer's. That also applies to an initial member whose disk was wiped. */
static enum handshake_state evaluate_peer_without_log(const struct membership *membership,
                                                      const struct peer_identity *peer, struct peer_reject *rejection)
{
    const struct peer_hello *hello = &peer->hello;
    uint64_t token = member_config_cluster_token_hash(membership->config);
    if (hello->cluster_state == PEER_IN_CLUSTER) {
        if (!membership_is_joining(membership) && hello->cluster.cluster_token != token)
            return reject_settings(membership, hello, rejection);
        bool knows_members = membership->has_received_members && !membership_is_of_other_fork(membership, hello) &&
                             membership->members.index >= hello->cluster.members_index;
        return knows_members && peer->has_last_seen && !membership_is_excluded(membership) ? HANDSHAKE_BOOTSTRAPPING
                                                                                           : HANDSHAKE_WAITING;
    }
    if (membership_is_joining(membership) || hello->cluster_state == PEER_JOINING) return HANDSHAKE_WAITING;
    bool agrees =
        hello->bootstrap.cluster_token == token && hello->bootstrap.settings_hash == hash_of_settings(membership);
    return agrees ? HANDSHAKE_BOOTSTRAPPING : reject_settings(membership, hello, rejection);
}

static enum handshake_state choose_handshake_state(const struct membership *membership,
                                                   const struct peer_identity *peer, struct peer_reject *rejection)
{
    const struct peer_hello *hello = &peer->hello;
    if (!member_config_accepts_peer(membership->config, hello->node_id, hello->version, rejection->detail))
        return reject_for(ERR_OLD_MEMBERS, rejection);
    if (!membership_has_log(membership)) return evaluate_peer_without_log(membership, peer, rejection);

    if (hello->cluster_state == PEER_IN_CLUSTER) {
        if (hello->cluster.id != membership->state->cluster_id) return reject_for(ERR_WRONG_CLUSTER, rejection);
        if (was_removed(membership, hello)) {
            rejection->removed_member = hello->member;
            return reject_for(ERR_REMOVED, rejection);
        }
        if (!membership_is_of_other_fork(membership, hello)) return HANDSHAKE_COMPARING;
        text_format(rejection->detail, sizeof rejection->detail, "%s and %s belong to different forks of the cluster",
                    hello->node_id, membership->config->node_id);
        return reject_for(ERR_WRONG_CLUSTER, rejection);
    }

    if (hello->cluster_state == PEER_BOOTSTRAPPING &&
        hello->bootstrap.cluster_token != membership->state->cluster_token)
        return reject_settings(membership, hello, rejection);
    if (configuration_find(replog_members(membership->replog), hello->member) != NULL) return HANDSHAKE_BOOTSTRAPPING;
    enum error error = hello->cluster_state == PEER_JOINING ? check_join_request(membership, peer) : ERR_OK;
    return error == ERR_OK ? HANDSHAKE_WAITING : reject_for(error, rejection);
}

enum handshake_state membership_evaluate_peer(const struct membership *membership, const struct peer_identity *peer,
                                              struct peer_reject *rejection)
{
    enum handshake_state state = choose_handshake_state(membership, peer, rejection);
    if (state == HANDSHAKE_CLOSED) CHECK(rejection->reason != ERR_OK);

    /* This state leads to Raft's messages, which must never pass between two histories. */
    if (state == HANDSHAKE_COMPARING) {
        const struct peer_hello *hello = &peer->hello;
        CHECK(membership_has_log(membership) && hello->cluster_state == PEER_IN_CLUSTER);
        CHECK(hello->cluster.id == membership->state->cluster_id && !membership_is_of_other_fork(membership, hello));
    }
    return state;
}

bool membership_receive_configuration(struct membership *membership, const struct configuration *members)
{
    const struct configuration *known = membership_committed(membership);
    bool is_same_fork = members->fork_id == known->fork_id || configuration_awaits_fork_id(members) ||
                        configuration_awaits_fork_id(known);
    if (membership_has_log(membership)) {
        bool keeps_policy = known->policy != ADMISSION_CREDENTIALS || members->policy == ADMISSION_CREDENTIALS;
        return is_same_fork && members->index > known->index && keeps_policy;
    }
    if (membership->has_received_members && is_same_fork && members->index <= known->index) return false;

    membership->members = *members;
    membership->has_received_members = true;
    membership->has_changed = true;
    return true;
}

bool membership_build_join_request(const struct peer_identity *peer, const struct replog *replog,
                                   struct member_change *out, uint64_t *requester)
{
    enum admission_credential credential = peer->admitted.credential;
    bool has_entry = credential == ADMITTED_BY_KEY || credential == ADMITTED_BY_JOIN_TOKEN;
    if (peer->hello.cluster_state != PEER_JOINING || has_entry || has_unstarted_entry(replog_members(replog), peer))
        return false;

    if (release_of(peer->hello.version) < replog_members(replog)->release) return false; /* it is about to exit */

    *out = (struct member_change){.kind = MEMBER_ADD, .member = joining_member_of(peer)};
    CHECK(out->member.role != MEMBER_VOTER); /* it gets its vote only after it has caught up */
    *requester = credential == ADMITTED_BY_ADDRESS ? REPLOG_ANONYMOUS : 0;
    return true;
}

/* ---- rejections by peers ---- */

bool membership_is_rejected_for(const struct membership *membership, time_ns duration)
{
    time_ns now = loop_now(membership->ports->loop);
    return membership->rejected.reason != ERR_OK &&
           now < membership->rejected.last_at + PEERS_RECONNECT_TIME(membership->config->rpc_timeout) &&
           membership->rejected.last_at >= membership->rejected.since + duration;
}

void membership_receive_rejection(struct membership *membership, const struct peer_identity *peer,
                                  const struct peer_reject *rejection)
{
    /* An empty node knows only its settings, which may have neither this member's key nor its address. So its rejection
       says nothing about this member, and must not hide a lost quorum. */
    if (membership_has_log(membership) && !peer->evidence->has_log) return;

    if (membership_has_log(membership) && rejection->reason == ERR_PEER_UNAUTHENTICATED && !peer_is_known_member(peer))
        return;

    time_ns now = loop_now(membership->ports->loop);
    if (!membership_is_rejected_for(membership, 0)) membership->rejected.since = now;
    membership->rejected.reason = rejection->reason;
    membership->rejected.last_at = now;
}
