#include "replog/join/membership.h"

#include "base/check.h"
#include "base/mem.h"
#include "base/probe.h"
#include "base/random.h"
#include "base/release.h"
#include "replog/files/disk_tools.h"
#include "replog/files/snapshot_format.h"

#include <inttypes.h>
#include <stdio.h>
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

static bool membership_has_log(const struct membership *membership)
{
    return membership->phase == MEMBERSHIP_HAS_LOG;
}

/* ---- the members before this node has a log ---- */

/* Returns a hash of the initial members and the cluster secret, to detect nodes with mismatched settings. */
static uint64_t hash_of_settings(const struct membership *membership)
{
    const struct configuration *members = &membership->config->members;
    uint64_t sum = get_u64(membership->secret_key.bytes);
    for (uint32_t i = 0; i < members->count; i++) sum += random_mix(members->items[i].id + members->items[i].witness);
    return random_mix(sum);
}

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

/* ---- listening first ---- */

void membership_notice_caller(struct membership *membership, const struct admission_evidence *evidence)
{
    bool is_uncalled =
        membership->empty_start == EMPTY_START_LISTENING || membership->empty_start == EMPTY_START_UNCALLED;
    if (!is_uncalled || !evidence->lists_this_node) return;

    struct admission_rules rules = membership_rules(membership);
    bool needs_secret = membership->config->secret != NULL && membership->config->members.count > 1;
    if (needs_secret && !admission_is_credible(&rules, evidence)) return;
    membership->empty_start = EMPTY_START_LISTED;
    logger_warn(membership->ports->logger, "a running cluster lists this node, so it won't create a new one",
                "caller=%s", admission_evidence_host(evidence));
}

static void continue_listening(struct membership *membership)
{
    if (membership->empty_start != EMPTY_START_LISTENING) return;
    time_ns now = loop_now(membership->ports->loop);
    if (!membership->listening.is_set) {
        timer_set(&membership->listening, now + PEERS_CALL_TIME);
        logger_info(membership->ports->logger, "listening for an existing cluster before creating a new one",
                    "seconds=%d", (int)(PEERS_CALL_TIME / TIME_NS_PER_S));
    }
    if (timer_has_expired(membership->listening, now)) membership->empty_start = EMPTY_START_UNCALLED;
}

static bool may_create_cluster(const struct membership *membership)
{
    return membership->empty_start == EMPTY_START_NONE || membership->empty_start == EMPTY_START_UNCALLED;
}

time_ns membership_deadline(const struct membership *membership)
{
    return membership->empty_start == EMPTY_START_LISTENING ? timer_deadline(membership->listening) : TIME_NS_NEVER;
}

/* ---- what this node sends in the handshake ---- */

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

static bool is_unlisted(const struct membership *membership)
{
    return membership->has_received_members &&
           configuration_find(&membership->members, membership->state->member) == NULL;
}

bool membership_is_excluded(const struct membership *membership)
{
    return is_unlisted(membership) && !membership_is_joining(membership) && !membership->config->may_join;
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

/* ---- this member's own entry ---- */

static bool member_urls_equal(const struct member_urls *a, const struct member_urls *b)
{
    if (a->count != b->count) return false;
    for (uint32_t i = 0; i < a->count; i++) {
        const struct member_url *left = &a->items[i], *right = &b->items[i];
        if (left->https != right->https || left->port != right->port || strcmp(left->host, right->host) != 0)
            return false;
    }
    return true;
}

/* Returns true if the client URLs of all initial members are known. With etcd's flags, they aren't. Each initial member
   then registers its own client URLs in the log, so that they are known even while that member is down. */
static bool all_have_client_urls(const struct configuration *initial_members)
{
    for (uint32_t i = 0; i < initial_members->count; i++) {
        if (initial_members->items[i].client_urls.count == 0) return false;
    }
    return true;
}

/* Returns true for etcd's default peer URL, http://localhost:2380, which other hosts can't reach. A node restored from
   a backup gets this URL if none was given. */
static bool is_etcd_default_peer_url(const struct member_url *url)
{
    return !url->https && url->port == 2380 && strcmp(url->host, "localhost") == 0;
}

bool membership_build_self_update(const struct membership *membership, struct member_change *out)
{
    const struct configured_member *own = member_config_self(membership->config);
    /* Until the log contains a configuration, the other members know only the details of this member that were recorded
       at bootstrap. In that case, compare the current settings with those details. */
    bool in_log = replog_members(membership->replog)->index > 0;
    const struct configuration *members = in_log ? replog_members(membership->replog) : &membership->state->members;
    const struct configured_member *listed = configuration_find(members, membership->state->member);
    if (listed == NULL) return false;
    bool clients_known = in_log ? member_urls_equal(&own->client_urls, &listed->client_urls)
                                : all_have_client_urls(replog_members(membership->replog));
    bool clients_differ = own->client_urls.count > 0 && !clients_known;
    bool keeps_urls = membership->config->members.assumed &&
                      !(members->count == 1 && is_etcd_default_peer_url(&listed->peer_urls.items[0]));
    bool needs_operator = members->count > 1 && member_urls_find_common(&own->peer_urls, &listed->peer_urls) == NULL;
    bool peers_differ = !keeps_urls && !needs_operator && !member_urls_equal(&own->peer_urls, &listed->peer_urls);
    bool key_differs = !public_key_equal(&membership->key, &listed->key);
    if (!clients_differ && !peers_differ && !key_differs && strcmp(own->node_id, listed->node_id) == 0) return false;
    *out = (struct member_change){.kind = MEMBER_UPDATE, .member = *own};
    out->member.id = listed->id;
    if (key_differs) out->member.key = membership->key;
    if (!peers_differ) out->member.peer_urls.count = 0;
    return true;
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

struct leftover_snapshots {
    char **paths;
    size_t count, capacity;
    const char *directory;
};

static void collect_leftover_snapshot(void *user, const char *name)
{
    struct leftover_snapshots *found = user;
    uint64_t epoch;
    if (!snapshot_name_parse(name, &epoch) && strcmp(name, "metadata") != 0) return;
    MEM_APPEND(found->paths, found->count, found->capacity, path_join(found->directory, name));
}

/*
 * A node that enters a cluster starts a new log, and must not build it on a snapshot that it had before. That snapshot
 * may be from the other side of a fork, which has the same cluster ID. The node would then serve the other side's data,
 * and confirm all entries up to the snapshot's index without having them.
 */
static enum error quarantine_leftover_snapshots(const struct membership *membership, char text[static ERROR_TEXT_BYTES])
{
    struct disk *disk = membership->ports->disk;
    struct leftover_snapshots found = {.directory = membership->config->snapshot_directory};
    enum error error = disk_list(disk, found.directory, collect_leftover_snapshot, &found);
    for (size_t i = 0; i < found.count; i++) {
        char *quarantined = NULL;
        if (error == ERR_OK) error = disk_quarantine(disk, found.paths[i], "incomplete", &quarantined);
        if (error == ERR_OK) {
            logger_warn(membership->ports->logger,
                        "quarantined a snapshot file from before this node lost its identity", "file=%s", quarantined);
        }
        mem_free(quarantined);
        mem_free(found.paths[i]);
    }
    mem_free(found.paths);

    if (error == ERR_OK) error = disk_sync_directory(disk, found.directory);
    return error == ERR_OK ? ERR_OK : error_format(text, error, "%s", disk->error_text);
}

/* Saves the state with which this node has entered its cluster. */
static enum error save_entered_state(const struct membership *membership, char text[static ERROR_TEXT_BYTES])
{
    /* Only a node that has found data files at its first start lacks a nonce (recovery/startup_recovery.c). */
    enum error error =
        membership->state->bootstrap_nonce == 0 ? quarantine_leftover_snapshots(membership, text) : ERR_OK;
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
    continue_listening(membership);
    bool is_removed = configuration_has_removed(&membership->members, state->member);
    if (membership_is_joining(membership) && !is_removed) return try_to_join(membership, text);
    if (membership_is_excluded(membership)) return ERR_OK;
    if (is_unlisted(membership)) return switch_to_joining(membership, text);
    struct bootstrap_decision decision = bootstrap_decide(&membership->others, &membership->members, state);
    if (decision.cluster_id == 0 || !(decision.exists || may_create_cluster(membership))) return ERR_OK;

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
