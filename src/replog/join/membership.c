#include "replog/join/membership.h"

#include "base/check.h"
#include "base/probe.h"
#include "base/random.h"
#include "replog/join/membership_internal.h"

#include <inttypes.h>
#include <sys/param.h>

/* ---- phases ---- */

static void membership_set_phase(struct membership *membership, enum membership_phase phase)
{
    /* The phases that may follow each phase. membership.h has the diagram. */
    static const unsigned transitions[] = {
        [MEMBERSHIP_BOOTSTRAPPING] = 1u << MEMBERSHIP_JOINING | 1u << MEMBERSHIP_ENTERED,
        [MEMBERSHIP_JOINING] = 1u << MEMBERSHIP_JOINING | 1u << MEMBERSHIP_ENTERED,
        [MEMBERSHIP_ENTERED] = 1u << MEMBERSHIP_HAS_LOG,
        [MEMBERSHIP_HAS_LOG] = 0,
    };
    CHECK(transitions[membership->phase] >> phase & 1);
    membership->phase = phase;
    if (phase == MEMBERSHIP_ENTERED) membership->empty_start = EMPTY_START_NONE;
}

void membership_attach_log(struct membership *membership, const struct replog *replog)
{
    CHECK(replog != NULL && membership->replog == NULL);
    membership_set_phase(membership, MEMBERSHIP_HAS_LOG);
    membership->replog = replog;
}

/* ---- the members before this node has a log ---- */

/* Completes the addresses of `initial_members` from this node's settings, since the Raft state has only one of each.
   Members are matched by name, except for this node: it is matched by its ID, `self`, because it may have been renamed
   since the bootstrap. Settings can't move a member, unless it is the only one (address_rule.h). */
static void apply_configured_addresses(const struct member_config *config, member_id self,
                                       struct configuration *initial_members, struct logger *logger)
{
    for (uint32_t i = 0; i < config->members.count; i++) {
        const struct configured_member *configured = &config->members.items[i];
        const struct configured_member *known = configured == member_config_self(config)
                                                    ? configuration_find(initial_members, self)
                                                    : configuration_find_name(initial_members, configured->node_id);
        if (known == NULL) {
            logger_warn(logger, "ignoring a configured node that is not a member of this cluster", "node=%s",
                        configured->node_id);
            continue;
        }
        struct configured_member *member = &initial_members->items[known - initial_members->items];
        bool is_alone = initial_members->count == 1 && config->members.count == 1;
        if (is_alone || member_urls_contain(&configured->peer_urls, &member->peer_urls.items[0]))
            member->peer_urls = configured->peer_urls;
        member->client_urls = configured->client_urls;
    }
    for (uint32_t i = 0; i < initial_members->count; i++) {
        const struct configured_member *member = &initial_members->items[i];
        bool is_named = member->id == self || configuration_find_name(&config->members, member->node_id) != NULL;
        if (config->members.assumed || is_named) continue;
        char address[ADDRESS_TEXT_BYTES];
        address_format(address, sizeof address, member->peer_urls.items[0].host, member->peer_urls.items[0].port);
        logger_warn(logger, "a member of this cluster is missing from the configured list; it remains a member",
                    "node=%s address=%s", member->node_id, address);
    }
}

void membership_init(struct membership *membership)
{
    const struct member_config *config = membership->config;
    const struct raft_state *state = membership->state;
    membership->phase = state->cluster_id != 0  ? MEMBERSHIP_ENTERED
                        : config->members.joins ? MEMBERSHIP_JOINING
                                                : MEMBERSHIP_BOOTSTRAPPING;
    membership->key = membership->ports->keys->public_of(&state->key);
    if (config->secret != NULL) membership->secret_key = membership->ports->keys->public_of(config->secret);
    if (state->cluster_id == 0) {
        if (config->listens_first && !config->members.joins) membership->empty_start = EMPTY_START_LISTENING;
        membership->members = config->members;
        membership->members.items[member_config_self(config) - config->members.items].id = state->member;
        member_config_set_initial_policy(config, membership->ports->keys, &membership->members);
        return;
    }

    /* A node can't have missed a change to a configuration that is still as its restore wrote it. */
    membership->stale = state->past_incarnation_count > 0 && !configuration_is_freshly_restored(&state->members);
    const struct public_key *replicated = &state->members.secret_key;
    if (config->secret != NULL && !public_key_is_none(replicated) &&
        !public_key_equal(replicated, &membership->secret_key)) {
        logger_warn(
            membership->ports->logger, "this node's cluster secret differs from the one the cluster uses",
            "advice=\"the new secret takes effect once a majority has it and no running member has the old one\"");
    }

    membership->members = state->members;
    if (state->members.index == 0 && !config->members.joins)
        apply_configured_addresses(config, state->member, &membership->members, membership->ports->logger);
}

/* ---- connected peers ---- */

/* Returns the Hello of any connected peer that is in a cluster, or NULL if there is none. */
static const struct peer_hello *any_cluster_member(const struct membership *membership)
{
    for (uint32_t i = 0; i < membership->others.count; i++) {
        const struct bootstrap_node *node = &membership->others.nodes[i];
        if (node->connected && node->hello.cluster_state == PEER_IN_CLUSTER) return &node->hello;
    }
    return NULL;
}

bool membership_has_contact(const struct membership *membership)
{
    return any_cluster_member(membership) != NULL;
}

void membership_connected(struct membership *membership, const struct peer_identity *peer)
{
    bootstrap_peer_connected(&membership->others, peer);
    if (peer->hello.cluster_state == PEER_IN_CLUSTER) membership->rejected.reason = ERR_OK;
}

void membership_lost(struct membership *membership, member_id member)
{
    bootstrap_peer_lost(&membership->others, member);
    if (membership_is_joining(membership) && any_cluster_member(membership) == NULL) membership->has_changed = true;
}

void membership_contacts(const struct membership *membership, struct configuration *out)
{
    const struct configuration *configured = &membership->config->members;
    *out = membership->members;
    if (!membership_is_joining(membership) || any_cluster_member(membership) != NULL) return;
    for (uint32_t i = 0; i < configured->count && out->count < MEMBERS_MAX; i++) {
        const struct configured_member *other = &configured->items[i];
        bool is_there = other == member_config_self(membership->config);
        for (uint32_t j = 0; j < out->count; j++) {
            is_there |= member_urls_find_common(&out->items[j].peer_urls, &other->peer_urls) != NULL;
        }
        if (!is_there) out->items[out->count++] = *other;
    }
}

/* ---- bootstrapping and joining ---- */

/* Returns this node's entry in the received configuration, or NULL. That is the entry with this node's id, or else one
   that an operator added with this node's join token or peer URL. */
static const struct configured_member *find_own_entry(const struct membership *membership)
{
    const struct configuration *members = &membership->members;
    const struct configured_member *own = member_config_self(membership->config);
    const struct configured_member *self = configuration_find(members, membership->state->member);
    if (self != NULL) return self;

    const struct join_token *token = membership->config->token;
    struct public_key join_token_key =
        token != NULL ? membership->ports->keys->public_of(&token->key) : (struct public_key){{0}};
    for (uint32_t i = 0; i < members->count; i++) {
        const struct configured_member *entry = &members->items[i];
        if (configured_member_has_started(entry)) continue;
        if (token != NULL && public_key_equal(&entry->key, &join_token_key)) return entry;
        if (member_urls_find_common(&entry->peer_urls, &own->peer_urls) != NULL) self = entry;
    }
    return self;
}

/* Saves the state with which this node has entered its cluster. */
static enum error save_entered_state(const struct membership *membership, char text[static ERROR_TEXT_BYTES])
{
    /* Only a node that has found data files at its first start lacks a nonce (recovery/startup_recovery.c). */
    enum error error =
        membership->state->bootstrap_nonce == 0 ? membership_quarantine_leftover_snapshots(membership, text) : ERR_OK;
    return error == ERR_OK ? state_file_save_now(membership->state_file, membership->state, text) : error;
}

static enum error try_to_join(struct membership *membership, char text[static ERROR_TEXT_BYTES])
{
    struct raft_state *state = membership->state;
    const struct peer_hello *member = any_cluster_member(membership);
    if (member == NULL) return ERR_OK;
    const struct configured_member *self = find_own_entry(membership);
    if (self == NULL) return ERR_OK; /* not added yet; keep waiting */

    /* The node takes an ID that is its own, or that nobody has used yet. It can't have voted under either. */
    CHECK(membership->phase == MEMBERSHIP_JOINING);
    CHECK(self->id == state->member || !configured_member_has_started(self));
    state->cluster_id = member->cluster.id;
    state->cluster_token = member->cluster.cluster_token;
    state->member = self->id;
    state->members = membership->members;
    membership_set_phase(membership, MEMBERSHIP_ENTERED);
    membership->has_changed = true;
    PROBE(MEMBER_JOINED);
    logger_info(membership->ports->logger, "joined the cluster", "cluster_id=%016" PRIx64 " member=%016" PRIx64,
                state->cluster_id, state->member);
    return save_entered_state(membership, text);
}

/* Makes this node request to join, under a new ID. This happens if the cluster was bootstrapped without the node, or has
   removed its ID, as a fork does with all other members. Member IDs are never reused. */
static enum error switch_to_joining(struct membership *membership, char text[static ERROR_TEXT_BYTES])
{
    struct raft_state *state = membership->state;
    /* The old ID may have voted. Forgetting that is safe only because the cluster doesn't list the ID. */
    CHECK(state->cluster_id == 0 && configuration_find(&membership->members, state->member) == NULL);
    state->member = random_mix(state->log_id ^ state->member) | 1;
    state->recovering = false;
    state->no_vote_before_term = 0;
    membership_set_phase(membership, MEMBERSHIP_JOINING);
    membership->has_changed = true;
    logger_info(membership->ports->logger, "the cluster already exists; requesting to join", "member=%016" PRIx64,
                state->member);
    return state_file_save_now(membership->state_file, state, text);
}

static void pin_initial_member_keys(struct membership *membership)
{
    for (uint32_t i = 0; i < membership->members.count; i++) {
        struct configured_member *member = &membership->members.items[i];
        const struct bootstrap_node *node = bootstrap_find(&membership->others, member->id);
        if (node != NULL) member->key = node->key;
        if (member->id == membership->state->member) member->key = membership->key;
    }
}

enum error membership_bootstrap_or_join(struct membership *membership, char text[static ERROR_TEXT_BYTES])
{
    const struct member_config *config = membership->config;
    struct raft_state *state = membership->state;
    CHECK(membership->phase <= MEMBERSHIP_JOINING && state->cluster_id == 0);
    membership_continue_listening(membership);
    bool is_removed = configuration_has_removed(&membership->members, state->member);
    if (membership_is_joining(membership) && !is_removed) return try_to_join(membership, text);
    if (membership_is_excluded(membership)) return ERR_OK;
    if (membership_is_unlisted(membership)) return switch_to_joining(membership, text);
    struct bootstrap_decision decision = bootstrap_decide(&membership->others, &membership->members, state);
    if (decision.cluster_id == 0 || !(decision.exists || membership_may_create_cluster(membership))) return ERR_OK;

    /* A node that has lost its Raft state may have voted, so it never counts as a fresh initial member. */
    CHECK(decision.wiped || state->bootstrap_nonce != 0);
    /* Fill in the release and the public keys only if this node built the configuration from its own settings. A
       configuration received from a peer must stay exactly as the other members recorded it. This node's new public key
       is then added later, through the log. */
    if (!membership->has_received_members) {
        membership->members.release =
            bootstrap_release(&membership->others, &membership->members, member_config_release(config));
        pin_initial_member_keys(membership);
    }
    membership_set_phase(membership, MEMBERSHIP_ENTERED);
    state->cluster_id = decision.cluster_id;
    state->cluster_token = member_config_cluster_token_hash(config);
    raft_state_record_initial_members(&membership->members, state);
    state->began_empty = config->heeds_callers && !decision.exists && membership->members.count == 1;
    state->recovering = decision.wiped;
    state->no_vote_before_term = decision.wiped ? 1 : 0;
    enum error error = save_entered_state(membership, text);
    if (error != ERR_OK) return error;
    if (decision.wiped) {
        PROBE(WIPED_MEMBER_JOINED);
        logger_warn(membership->ports->logger, "this node's disk was wiped; it must catch up before it can vote again",
                    "cluster_id=%016" PRIx64, state->cluster_id);
    } else {
        logger_info(membership->ports->logger, "bootstrapped the cluster", "cluster_id=%016" PRIx64, state->cluster_id);
    }
    return ERR_OK;
}
