#include "replog/cluster/membership.h"

#include "base/check.h"
#include "base/mark.h"
#include "base/random.h"

#include <stdio.h>

/* ---- the members before there is a log ---- */

uint64_t membership_token(const struct member_config *config)
{
    bool any = config->cluster_token != NULL && config->cluster_token[0] != 0;
    return any ? name_hash(config->cluster_token) : 0;
}

/* Returns a hash of the founders, which shows whether nodes have different configurations. */
static uint64_t hash_of_members(const struct member_config *config)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < config->members.count; i++)
        sum += random_mix(config->members.items[i].id + config->members.items[i].witness);
    return random_mix(sum);
}

void membership_note_founders(const struct configuration *members, struct raft_state *state)
{
    state->members = *members;
    state->members.assumed = false;
}

/* Gives the founders the addresses in the settings. `self` may have another name there than at the founding. */
static void take_addresses(const struct member_config *config, member_id self, struct configuration *founders,
                           struct logger *logger)
{
    for (uint32_t i = 0; i < config->members.count; i++) {
        const struct configured_member *configured = &config->members.items[i];
        const struct configured_member *known = configured == member_config_self(config)
                                                    ? configuration_find(founders, self)
                                                    : configuration_find_name(founders, configured->node_id);
        if (known == NULL) {
            logger_warn(logger, "the configuration names a node that is no member of this cluster; it is ignored",
                        "node=%s", configured->node_id);
            continue;
        }
        struct configured_member *member = &founders->items[known - founders->items];
        if (!config->members.assumed || founders->count == config->members.count)
            member->peer_urls = configured->peer_urls;
        member->client_urls = configured->client_urls;
    }
    for (uint32_t i = 0; i < founders->count; i++) {
        const struct configured_member *member = &founders->items[i];
        bool is_named = member->id == self || configuration_find_name(&config->members, member->node_id) != NULL;
        if (config->members.assumed || is_named) continue;
        char address[ADDRESS_TEXT_BYTES];
        address_format(address, sizeof address, member->peer_urls.items[0].host, member->peer_urls.items[0].port);
        logger_warn(logger, "the configuration doesn't name a member of this cluster; the node stays a member",
                    "node=%s address=%s", member->node_id, address);
    }
}

void membership_begin(struct membership *membership)
{
    const struct member_config *config = membership->config;
    const struct raft_state *state = membership->state;
    membership->key = membership->ports->keys->public_of(&state->key);
    if (config->secret != NULL) membership->secret_key = membership->ports->keys->public_of(config->secret);
    if (state->members.count == 0) {
        membership->members = config->members;
        membership->members.items[member_config_self(config) - config->members.items].id = state->member;
        membership->joins = config->members.joins && state->cluster_id == 0;
        return;
    }
    membership->members = state->members;
    if (state->members.index == 0 && !config->members.joins)
        take_addresses(config, state->member, &membership->members, membership->ports->logger);
}

void membership_free(struct membership *membership)
{
    buffer_free(&membership->encoded);
}

/* ---- greetings ---- */

/* Returns the saved state: a member must not reveal anything that isn't durable (contract rule 1). */
static const struct raft_state *saved(const struct membership *membership)
{
    return state_file_saved(membership->state_file);
}

/* Adds to the noted life of a member what that member has told this one since. */
static struct life with_news(struct life noted, member_id member, const struct replog *replog)
{
    if (replog == NULL || noted.incarnation == 0) return noted;
    struct life told = replog_peer_life(replog, member);
    if (told.incarnation != noted.incarnation || told.term < noted.term) return noted;
    bool further = life_reaches_further(told.last_term, told.last_index, noted.last_term, noted.last_index);
    return told.term > noted.term || further ? told : noted;
}

void membership_note_lives(struct membership *membership, const struct replog *replog)
{
    struct raft_state *state = membership->state;
    /* Account for no life if the save was issued before this member heard that it has to begin anew. */
    struct replog_status status;
    replog_status(replog, &status);
    if (status.raft.recovering == state->recovering) lives_account_for(state, membership->accounted_for);
    for (uint32_t i = 0; i < state->other_count; i++) {
        state->others[i].life = with_news(state->others[i].life, state->others[i].member, replog);
    }
}

/* Returns the newest members that are known to be committed. */
static const struct configuration *committed_members(const struct membership *membership, const struct replog *replog)
{
    struct replog_status status;
    if (replog == NULL) return &membership->members;
    replog_status(replog, &status);
    return status.members;
}

/* ---- who is believed (membership.h) ---- */

enum trust {
    TRUST_NONE,
    TRUST_TO_JOIN, /* the node may take part, but isn't believed what it says about others */
    TRUST_FULL,
};

/* Returns true if the sender has proven this member's key. */
static bool is_proven(const struct membership *membership, const struct configured_member *member,
                      const struct peer_greeting *sender)
{
    if (member == NULL || !proofs_include(&sender->proofs, &member->key)) return false;
    time_ns now = loop_wall_clock(membership->ports->loop);
    return member->token_ends == 0 || member->token_ends > (uint64_t)(now / TIME_NS_PER_S);
}

static bool knows_secret(const struct membership *membership, const struct peer_greeting *sender)
{
    return proofs_include(&sender->proofs, &membership->secret_key);
}

/* Returns the sender's entry in the newest list of members, or NULL. */
static const struct configured_member *entry_of(const struct membership *membership, const struct peer_greeting *sender,
                                                const struct replog *replog)
{
    return configuration_find(replog != NULL ? replog_members(replog) : &membership->members, sender->member);
}

static enum trust trust_in(const struct membership *membership, const struct peer_greeting *sender,
                           const struct replog *replog)
{
    const struct configured_member *entry = entry_of(membership, sender, replog);
    if (membership->config->only_nodes_connect) return TRUST_FULL;
    if (is_proven(membership, entry, sender)) return TRUST_FULL;
    if (is_proven(membership, configuration_find(committed_members(membership, replog), sender->member), sender))
        return TRUST_FULL;
    if (entry != NULL && replog != NULL && !configuration_has_keys(replog_members(replog)))
        return sender->reached ? TRUST_FULL : TRUST_TO_JOIN;
    if (entry != NULL && sender->named && strcmp(entry->node_id, sender->node_id) == 0) return TRUST_FULL;
    if (membership->config->secret != NULL) return knows_secret(membership, sender) ? TRUST_FULL : TRUST_NONE;
    bool keyless = entry != NULL && public_key_is_none(&entry->key);
    /* When the last upgrade to 0.4 finishes, members are connected whose keys aren't in the list yet. */
    const struct founding_node *met = founding_find(&membership->others, sender->member);
    if (keyless && met != NULL && met->connected && met->greeting.proofs.count > 0 &&
        proofs_include(&sender->proofs, &met->greeting.proofs.items[0].key))
        return TRUST_FULL;
    if (sender->reached && (keyless || replog == NULL || membership->is_open)) return TRUST_FULL;
    /* Without a leader, this member may not know yet that the cluster has users. */
    bool is_open = membership->is_open && replog != NULL && replog_moment(replog)->leader != 0 &&
                   replog_moment(replog)->applied >= committed_members(membership, replog)->index;
    bool asks = entry != NULL || sender->cluster_id == 0;
    return asks && is_open ? TRUST_TO_JOIN : TRUST_NONE;
}

/* Refuses a sender that isn't trusted. If the member that it claims to be has no key yet, or if any node may join, this
   node looks at that member's address for the same key. */
static enum peers_verdict refuse_untrusted(const struct membership *membership, const struct peer_greeting *sender,
                                           const struct replog *replog, enum error *reason)
{
    const struct configured_member *entry = entry_of(membership, sender, replog);
    *reason = ERR_UNPROVEN;
    bool may_be_reached = entry != NULL && (public_key_is_none(&entry->key) || (replog != NULL && membership->is_open));
    return may_be_reached && membership->config->secret == NULL ? PEERS_CALLED_BACK : PEERS_DISMISSED;
}

static struct life known_life(const struct raft_state *state, member_id member)
{
    for (uint32_t i = 0; i < state->other_count; i++) {
        if (state->others[i].member == member) return state->others[i].life;
    }
    return (struct life){0};
}

/* Returns the note on the life of this member that `member` named and with which this one has compared itself. The note
   is 0 if there was no comparison. */
static uint64_t *compared_with(struct membership *membership, member_id member)
{
    for (uint32_t i = 0; i < membership->compared_count; i++) {
        if (membership->compared[i].with == member) return &membership->compared[i].life;
    }
    uint32_t place = membership->compared_count < ARRAY_COUNT(membership->compared) ? membership->compared_count++ : 0;
    membership->compared[place].with = member;
    membership->compared[place].life = 0;
    return &membership->compared[place].life;
}

/* Returns true if this cluster has removed the sender. A sender that isn't in the known members may also have been
   added since. In that case the sender knows newer members. */
static bool was_removed(const struct membership *membership, const struct peer_greeting *theirs,
                        const struct replog *replog)
{
    if (replog == NULL || theirs->cluster_id == 0 || theirs->cluster_id != saved(membership)->cluster_id) return false;
    const struct configuration *committed = committed_members(membership, replog);
    return configuration_find(committed, theirs->member) == NULL &&
           configuration_find(replog_members(replog), theirs->member) == NULL &&
           committed->index >= theirs->members_index;
}

/* Returns the newcomer as its greeting describes it. */
static struct configured_member newcomer_of(const struct peer_greeting *greeting)
{
    struct configured_member member = {.id = greeting->member, .client_urls = greeting->client_urls};
    member.role = greeting->wish == PEER_WISH_LEARN ? MEMBER_LEARNER : MEMBER_JOINING;
    member.witness = greeting->wish == PEER_WISH_WITNESS;
    memcpy(member.node_id, greeting->node_id, sizeof member.node_id);
    if (greeting->place_count > 0) {
        member.peer_urls = member_urls_of(greeting->places[0].host, (uint16_t)greeting->places[0].port);
    }
    return member;
}

/* Returns true if an operator has added this member, no node has started as this member yet, and this newcomer may: it
   has the token, or the address. */
static bool is_meant_for(const struct configured_member *member, const struct proofs *proofs,
                         const struct member_urls *peer_urls)
{
    if (member->node_id[0] != 0) return false;
    return proofs_include(proofs, &member->key) || member_urls_shared(&member->peer_urls, peer_urls) != NULL;
}

static bool runs(const struct membership *membership, member_id id)
{
    const struct founding_node *node = founding_find(&membership->others, id);
    return id == membership->state->member || (node != NULL && node->connected);
}

/* Returns the reason why a node outside of the cluster can't take part, or ERR_OK. The reason holds as long as nothing
   else changes. */
static enum error refusal_of(const struct membership *membership, const struct peer_greeting *greeting,
                             const struct replog *replog)
{
    const struct configuration *members = committed_members(membership, replog);
    if (replog == NULL || greeting->cluster_id != 0) return ERR_OK;
    struct configured_member newcomer = newcomer_of(greeting);
    for (uint32_t i = 0; i < members->count; i++) {
        const struct configured_member *added = &members->items[i];
        bool may_prove = public_key_is_none(&added->key) || proofs_include(&greeting->proofs, &added->key);
        if (may_prove && is_meant_for(added, &greeting->proofs, &newcomer.peer_urls)) return ERR_OK;
    }
    bool is_old = greeting->proofs.count == 0; /* release 0.3 doesn't know this error */
    bool is_open = membership->is_open && membership->config->secret == NULL;
    enum error reason;
    if (!is_old && !is_open && trust_in(membership, greeting, replog) == TRUST_NONE &&
        refuse_untrusted(membership, greeting, replog, &reason) == PEERS_DISMISSED)
        return ERR_UNPROVEN;
    if (greeting->wish == PEER_WISH_NONE || configuration_find(members, greeting->member) != NULL) return ERR_OK;
    const struct configured_member *namesake = configuration_find_name(members, newcomer.node_id);
    if (newcomer.witness && !configuration_has_keys(members)) return ERR_OLD_MEMBERS;
    for (uint32_t i = 0; i < members->count && newcomer.witness; i++) {
        if (members->items[i].witness && (namesake == NULL || !namesake->witness)) return ERR_TOO_MANY_WITNESSES;
    }
    if (namesake != NULL) {
        const struct configured_member *successor = configuration_successor(members, namesake->id);
        if (runs(membership, namesake->id)) return ERR_NAME_TAKEN;
        return successor != NULL && runs(membership, successor->id) ? ERR_SUCCESSOR_EXISTS : ERR_OK;
    }
    for (uint32_t i = 0; i < members->count; i++) {
        const struct configured_member *other = &members->items[i];
        if (other->node_id[0] != 0 && member_urls_shared(&other->peer_urls, &newcomer.peer_urls) != NULL)
            return ERR_URL_TAKEN;
    }
    return ERR_OK;
}

struct peer_greeting membership_greeting(struct membership *membership, const struct peer_greeting *theirs,
                                         const struct replog *replog)
{
    const struct member_config *config = membership->config;
    const struct raft_state *state = saved(membership);
    struct peer_greeting greeting = {.version_min = PEER_PROTOCOL_VERSION,
                                     .version_max = PEER_PROTOCOL_VERSION,
                                     .cluster_id = state->cluster_id,
                                     .member = state->member,
                                     .incarnation = state->incarnation,
                                     .founding_nonce = state->founding_nonce,
                                     .term = state->term,
                                     .membership_hash = hash_of_members(config),
                                     .token = state->cluster_id != 0 ? state->token : membership_token(config)};
    greeting.client_urls = member_config_self(config)->client_urls;
    snprintf(greeting.node_id, sizeof greeting.node_id, "%s", config->node_id);
    snprintf(greeting.product, sizeof greeting.product, "coracle %.20s", config->version);
    if (state->cluster_id != 0) {
        const struct configuration *members = committed_members(membership, replog);
        buffer_clear(&membership->encoded);
        configuration_append(members, &membership->encoded);
        greeting.members = buffer_bytes(&membership->encoded);
        greeting.members_index = members->index;
        greeting.removed = was_removed(membership, theirs, replog);
        greeting.refusal = refusal_of(membership, theirs, replog);
    } else if (membership->joins) {
        greeting.wish = member_config_self(config)->witness ? PEER_WISH_WITNESS
                        : config->learns                    ? PEER_WISH_LEARN
                                                            : PEER_WISH_JOIN;
    }
    if (theirs->member == 0) return greeting;
    greeting.receiver = theirs->member;
    greeting.known = with_news(known_life(state, theirs->member), theirs->member, replog);
    greeting.compared = *compared_with(membership, theirs->member);
    return greeting;
}

static enum peers_verdict refuse_settings(const struct membership *membership, const struct peer_greeting *greeting)
{
    logger_warn(membership->ports->logger, "a member was configured with other members, or another cluster token",
                "node=%s", greeting->node_id);
    return PEERS_REFUSED;
}

/* Judges a node if neither node is in a cluster. The two found a cluster together if their settings agree. */
static enum peers_verdict admit_founder(const struct membership *membership, const struct peer_greeting *greeting,
                                        enum error *reason)
{
    bool trusted = trust_in(membership, greeting, NULL) != TRUST_NONE;
    bool joins = membership->joins || greeting->wish != PEER_WISH_NONE;
    if (joins) return trusted ? PEERS_WAITING : refuse_untrusted(membership, greeting, NULL, reason);
    const struct member_config *config = membership->config;
    if (greeting->membership_hash != hash_of_members(config) || greeting->token != membership_token(config))
        return refuse_settings(membership, greeting);
    return trusted ? PEERS_MET : refuse_untrusted(membership, greeting, NULL, reason);
}

enum peers_verdict membership_admit(const struct membership *membership, const struct peer_greeting *greeting,
                                    const struct replog *replog, enum error *reason)
{
    const struct raft_state *state = membership->state;
    bool new_here = state->cluster_id == 0, new_there = greeting->cluster_id == 0;
    *reason = ERR_WRONG_CLUSTER;
    if (new_here && new_there) return admit_founder(membership, greeting, reason);
    if (!new_here && !new_there && greeting->cluster_id != state->cluster_id) return PEERS_REFUSED;
    /* A founder whose disk was wiped comes back as a founder, and knows the token. A node that is to be added needn't
       know the token. */
    uint64_t token = new_here ? membership_token(membership->config) : state->token;
    bool tells_token = new_here ? !membership->joins : new_there && greeting->wish == PEER_WISH_NONE;
    if (tells_token && greeting->token != token) return refuse_settings(membership, greeting);
    if (was_removed(membership, greeting, replog)) {
        *reason = ERR_REMOVED;
        return PEERS_DISMISSED;
    }
    /* Without a leader, new nodes wait. The leader judges them, since it knows if there are users. */
    bool is_open = membership->is_open && replog != NULL && membership->config->secret == NULL;
    if (is_open && new_there && greeting->wish != PEER_WISH_NONE) return PEERS_WAITING;
    if (trust_in(membership, greeting, replog) == TRUST_NONE)
        return refuse_untrusted(membership, greeting, replog, reason);
    if (new_here || replog == NULL) return PEERS_MET;
    if (!new_there || configuration_find(replog_members(replog), greeting->member) != NULL) return PEERS_MET;
    if (greeting->wish != PEER_WISH_NONE) return PEERS_WAITING;
    *reason = ERR_UNKNOWN_MEMBER;
    return PEERS_DISMISSED; /* this member's last greeting tells the node who the members are */
}

/* Returns true if all members of a received list have an address. */
static bool all_have_urls(const struct configuration *members)
{
    for (uint32_t i = 0; i < members->count; i++) {
        if (members->items[i].peer_urls.count == 0) return false;
    }
    return members->count > 0;
}

static bool is_unknown(const struct membership *membership)
{
    return membership->heard && configuration_find(&membership->members, membership->state->member) == NULL;
}

/* Longer than a refused node waits before it connects again. */
#define KEPT_OUT_FOR (5 * TIME_NS_PER_S)

bool membership_is_kept_out(const struct membership *membership)
{
    return loop_now(membership->ports->loop) < membership->kept_out_until;
}

bool membership_is_left_out(const struct membership *membership)
{
    return is_unknown(membership) && !membership->joins && !membership->config->may_join;
}

bool membership_hear(struct membership *membership, const struct peer_greeting *greeting, const struct replog *replog,
                     struct configuration *out)
{
    if (greeting->cluster_id == 0) return false; /* a node outside of the cluster doesn't know its members */
    if (trust_in(membership, greeting, replog) != TRUST_FULL) return false;
    if (replog == NULL && greeting->refusal == ERR_UNPROVEN) {
        if (!membership_is_kept_out(membership)) membership->report_at = 0; /* an operator should know at once */
        membership->kept_out_until = loop_now(membership->ports->loop) + KEPT_OUT_FOR;
    }
    const struct configuration *known = committed_members(membership, replog);
    struct reader reader = reader_of(greeting->members);
    bool newer = greeting->members_index > known->index || (replog == NULL && !membership->heard);
    if (!newer || greeting->members.size == 0 || !configuration_read(&reader, out) || !all_have_urls(out)) return false;
    if (replog != NULL) return true;
    membership->members = *out;
    membership->heard = true;
    membership->has_changed = true;
    if (membership_is_left_out(membership)) membership->report_at = 0; /* an operator should know at once */
    return true;
}

bool membership_newcomer(const struct membership *membership, const struct peer_greeting *greeting,
                         const struct replog *replog, struct member_change *out, uint64_t *requester)
{
    if (replog == NULL || greeting->cluster_id != 0 || greeting->wish == PEER_WISH_NONE) return false;
    if (refusal_of(membership, greeting, replog) != ERR_OK) return false;
    const struct configuration *members = replog_members(replog);
    *requester = trust_in(membership, greeting, replog) == TRUST_FULL ? 0 : REPLOG_NOBODY;
    *out = (struct member_change){.kind = MEMBER_ADD, .member = newcomer_of(greeting)};
    if (configuration_has_keys(members)) out->member.key = greeting->proofs.items[0].key;
    if (configuration_find(members, greeting->member) != NULL) return false;
    for (uint32_t i = 0; i < members->count; i++) {
        if (is_meant_for(&members->items[i], &greeting->proofs, &out->member.peer_urls)) return false;
    }
    return true;
}

static bool same_urls(const struct member_urls *a, const struct member_urls *b)
{
    if (a->count != b->count) return false;
    for (uint32_t i = 0; i < a->count; i++) {
        const struct member_url *left = &a->items[i], *right = &b->items[i];
        if (left->https != right->https || left->port != right->port || strcmp(left->host, right->host) != 0)
            return false;
    }
    return true;
}

/* Returns false if the settings don't name the client URLs of all founders, as with etcd's flags. Then each founder
   puts its own into the log, so that clients are told about a member that is down. */
static bool all_have_client_urls(const struct configuration *founders)
{
    for (uint32_t i = 0; i < founders->count; i++) {
        if (founders->items[i].client_urls.count == 0) return false;
    }
    return true;
}

/* Returns true if this is the address that a restored node has if none was given (cli/etcd/etcd_cluster.c). No other
   machine can reach it. */
static bool is_etcds_default(const struct member_url *url)
{
    return !url->https && url->port == 2380 && strcmp(url->host, "localhost") == 0;
}

bool membership_differs(const struct membership *membership, const struct replog *replog, struct member_change *out)
{
    const struct configured_member *own = member_config_self(membership->config);
    /* As long as the log has no members, the others know this one from the founding, not from its present settings. */
    bool in_log = replog_members(replog)->index > 0;
    const struct configuration *members = in_log ? replog_members(replog) : &membership->state->members;
    const struct configured_member *listed = configuration_find(members, membership->state->member);
    if (listed == NULL) return false;
    bool clients_known =
        in_log ? same_urls(&own->client_urls, &listed->client_urls) : all_have_client_urls(replog_members(replog));
    bool clients_differ = own->client_urls.count > 0 && !clients_known;
    bool keeps_urls =
        membership->config->members.assumed && !(members->count == 1 && is_etcds_default(&listed->peer_urls.items[0]));
    bool peers_differ = !keeps_urls && !same_urls(&own->peer_urls, &listed->peer_urls);
    /* Others may rely on the key only once it is in this member's files. */
    bool key_differs = configuration_has_keys(members) && configuration_has_keys(&saved(membership)->members) &&
                       !public_key_is(&membership->key, &listed->key);
    if (!clients_differ && !peers_differ && !key_differs && strcmp(own->node_id, listed->node_id) == 0) return false;
    *out = (struct member_change){.kind = MEMBER_UPDATE, .member = *own};
    out->member.id = listed->id;
    if (key_differs) out->member.key = membership->key;
    if (!peers_differ) out->member.peer_urls.count = 0;
    return true;
}

/* Compares this member's files with what another member knows of it. */
static void compare(struct membership *membership, const struct life *known, const struct replog *replog,
                    struct membership_meeting *out)
{
    struct raft_state *state = membership->state;
    struct replog_status status;
    replog_status(replog, &status);
    bool begins_anew = status.raft.recovering && status.raft.no_vote_before_term > 0;
    /* A member that is the only voter can't catch up from another one. */
    bool votes_alone = configuration_votes_alone(replog_members(replog), state->member);
    if (!begins_anew && !votes_alone && !membership->config->force_start)
        out->forgotten = lives_forgotten(state, &membership->files, known);
    out->later_life = out->forgotten != NULL || known->incarnation > state->incarnation;
    out->known_incarnation = known->incarnation;
    if (!begins_anew && out->forgotten == NULL) return;
    if (known->incarnation > membership->accounted_for) membership->accounted_for = known->incarnation;
    membership->files.term = UINT64_MAX; /* this member catches up, whatever its files lacked */
}

struct membership_meeting membership_meet(struct membership *membership, const struct peer_greeting *greeting,
                                          const struct replog *replog)
{
    struct membership_meeting meeting = {0};
    struct raft_state *state = membership->state;
    /* If a later life of this member is being saved, the comparison has to wait until that is done. */
    if (replog_incarnation(replog) != saved(membership)->incarnation) return meeting;
    if (greeting->known.incarnation != 0) {
        compare(membership, &greeting->known, replog, &meeting);
        if (meeting.later_life) return meeting;
        *compared_with(membership, greeting->member) = greeting->known.incarnation;
    }
    struct life *noted = raft_state_life(state, greeting->member);
    if (noted == NULL) return meeting;
    bool may_note = noted->incarnation == 0 || noted->incarnation == greeting->compared;
    if (noted->incarnation != greeting->incarnation && may_note) {
        *noted = (struct life){.incarnation = greeting->incarnation, .term = greeting->term};
        meeting.save = true;
    }
    meeting.met = known_life(saved(membership), greeting->member).incarnation == greeting->incarnation &&
                  greeting->known.incarnation == saved(membership)->incarnation;
    return meeting;
}

/* Returns the greeting of any connected member, or NULL if there is none. */
static const struct peer_greeting *any_member(const struct membership *membership)
{
    for (uint32_t i = 0; i < membership->others.count; i++) {
        const struct founding_node *node = &membership->others.nodes[i];
        if (node->connected && node->greeting.cluster_id != 0) return &node->greeting;
    }
    return NULL;
}

void membership_connected(struct membership *membership, const struct peer_greeting *greeting)
{
    founding_met(&membership->others, greeting);
}

void membership_lost(struct membership *membership, member_id member)
{
    founding_lost(&membership->others, member);
    if (membership->joins && any_member(membership) == NULL) membership->has_changed = true;
}

void membership_contacts(const struct membership *membership, struct configuration *out)
{
    const struct configuration *configured = &membership->config->members;
    *out = membership->members;
    if (!membership->joins || any_member(membership) != NULL) return;
    for (uint32_t i = 0; i < configured->count && out->count < MEMBERS_MAX; i++) {
        const struct configured_member *other = &configured->items[i];
        bool is_there = other == member_config_self(membership->config);
        for (uint32_t j = 0; j < out->count; j++) {
            is_there |= member_urls_shared(&out->items[j].peer_urls, &other->peer_urls) != NULL;
        }
        if (!is_there) out->items[out->count++] = *other;
    }
}

/* ---- founding and joining ---- */

/* Returns this node's entry in the received members, or NULL. The entry has this node's id. Or an operator has added
   the entry for it. */
static const struct configured_member *find_self(const struct membership *membership)
{
    const struct configuration *members = &membership->members;
    const struct configured_member *own = member_config_self(membership->config);
    const struct configured_member *self = configuration_find(members, membership->state->member);
    struct proofs own_proofs = {.count = membership->config->token != NULL};
    if (own_proofs.count > 0) own_proofs.items[0].key = membership->ports->keys->public_of(membership->config->token);
    for (uint32_t i = 0; i < members->count && self == NULL; i++) {
        if (is_meant_for(&members->items[i], &own_proofs, &own->peer_urls)) self = &members->items[i];
    }
    return self;
}

/* How long a node that is refused asks again, in multiples of rpc_timeout. A process of the same name that has just
   ended may seem to run for a while. */
#define REFUSED_FOR 5

static bool is_refused_for_good(struct membership *membership, time_ns now)
{
    if (membership->refused_since == 0) membership->refused_since = now;
    return now >= membership->refused_since + REFUSED_FOR * membership->config->rpc_timeout;
}

static enum error join(struct membership *membership, time_ns now, char text[static ERROR_TEXT_BYTES])
{
    struct raft_state *state = membership->state;
    const struct peer_greeting *member = any_member(membership);
    if (member == NULL || !membership->heard) return ERR_OK;
    const struct configured_member *self = find_self(membership);
    if (member->refusal == ERR_OK) membership->refused_since = 0;
    if (self == NULL && member->refusal != ERR_OK && is_refused_for_good(membership, now)) {
        const struct configured_member *own = member_config_self(membership->config);
        snprintf(
            text, ERROR_TEXT_BYTES,
            "%s can't join the cluster: %s. Stop the other node, or give this one another name and address (%s:%u)",
            own->node_id, error_text((enum error)member->refusal), own->peer_urls.items[0].host,
            own->peer_urls.items[0].port);
        if (member->refusal == ERR_TOO_MANY_WITNESSES || member->refusal == ERR_OLD_MEMBERS) {
            snprintf(text, ERROR_TEXT_BYTES, "%s can't join the cluster as a witness: %s", own->node_id,
                     error_text((enum error)member->refusal));
        }
        return (enum error)member->refusal;
    }
    if (self == NULL) return ERR_OK; /* the node has asked, and waits */
    state->cluster_id = member->cluster_id;
    state->token = member->token;
    state->member = self->id;
    state->members = membership->members;
    membership->joins = false;
    membership->has_changed = true;
    MARK(MEMBER_JOINED);
    logger_info(membership->ports->logger, "joined the cluster", "cluster_id=%016llx member=%016llx",
                (unsigned long long)state->cluster_id, (unsigned long long)state->member);
    return state_file_save_now(membership->state_file, state, text);
}

/* Asks to be added, since the others founded the cluster without this node, or removed it before its disk was wiped.
   Ids aren't used again, so the node gets a new one. */
static enum error begin_to_join(struct membership *membership, char text[static ERROR_TEXT_BYTES])
{
    struct raft_state *state = membership->state;
    state->member = random_mix(state->log_id ^ state->founding_nonce) | 1;
    state->recovering = false;
    state->no_vote_before_term = 0;
    membership->joins = true;
    membership->has_changed = true;
    logger_info(membership->ports->logger, "the cluster is there already: asking to be added", "member=%016llx",
                (unsigned long long)state->member);
    return state_file_save_now(membership->state_file, state, text);
}

/* Notes the keys of all founders. */
static void note_keys(struct membership *membership)
{
    for (uint32_t i = 0; i < membership->members.count && configuration_has_keys(&membership->members); i++) {
        struct configured_member *member = &membership->members.items[i];
        const struct founding_node *node = founding_find(&membership->others, member->id);
        if (node != NULL) member->key = node->greeting.proofs.items[0].key;
        if (member->id == membership->state->member) member->key = membership->key;
    }
}

enum error membership_found_or_join(struct membership *membership, time_ns now, char text[static ERROR_TEXT_BYTES])
{
    const struct member_config *config = membership->config;
    struct raft_state *state = membership->state;
    if (membership->joins) return join(membership, now, text);
    if (membership_is_left_out(membership)) return ERR_OK;
    if (is_unknown(membership)) return begin_to_join(membership, text);
    struct founding_decision decision =
        founding_decide(&membership->others, &membership->members, state, config->force_start);
    if (decision.cluster_id == 0) return ERR_OK;
    if (!membership->heard)
        membership->members.release =
            founding_release(&membership->others, &membership->members, member_config_release(config));
    if (!decision.wiped) note_keys(membership);
    state->cluster_id = decision.cluster_id;
    state->token = membership_token(config);
    membership_note_founders(&membership->members, state);
    state->recovering = decision.wiped;
    state->no_vote_before_term = decision.wiped ? 1 : 0;
    enum error error = state_file_save_now(membership->state_file, state, text);
    if (error != ERR_OK) return error;
    if (decision.wiped) {
        MARK(WIPED_MEMBER_JOINED);
        logger_warn(membership->ports->logger, "this node's disk was wiped: it must catch up before it votes again",
                    "cluster_id=%016llx", (unsigned long long)state->cluster_id);
    } else {
        const char *event =
            config->force_start ? "voting without catching up, as the operator forced" : "founded the cluster";
        logger_info(membership->ports->logger, event, "cluster_id=%016llx", (unsigned long long)state->cluster_id);
    }
    return ERR_OK;
}

/* ---- reports on what the node waits for ---- */

/* Reports a node that isn't in the cluster yet. Returns false if the node doesn't wait for that. */
static bool report_joining(const struct membership *membership)
{
    if (membership_is_kept_out(membership)) {
        const struct configured_member *own = member_config_self(membership->config);
        bool listed = configuration_find_name(&membership->members, own->node_id) != NULL;
        char address[ADDRESS_TEXT_BYTES];
        address_format(address, sizeof address, own->peer_urls.items[0].host, own->peer_urls.items[0].port);
        logger_warn(
            membership->ports->logger,
            "the cluster doesn't let this node in, since the node hasn't proven that it belongs there",
            "node=%s advice=\"run `coracle member %s %s%s`, and start this node with the --join-token that this "
            "prints\"",
            own->node_id, listed ? "replace" : "add", listed ? own->node_id : address,
            own->witness ? " --witness" : "");
        return true;
    }
    if (membership->joins) {
        logger_info(membership->ports->logger,
                    any_member(membership) == NULL ? "looking for a member of the cluster, to join it"
                                                   : "asked to be added to the cluster, and waits for that",
                    "member=%016llx", (unsigned long long)membership->state->member);
        return true;
    }
    if (!membership_is_left_out(membership)) return false;
    logger_warn(membership->ports->logger, "the cluster exists already, and this node is no member of it",
                "node=%s advice=\"to add it, start it with an empty directory and --join=HOST:PORT of a member\"",
                membership->config->node_id);
    return true;
}

void membership_report_founding(struct membership *membership, time_ns now)
{
    if (now < membership->report_at) return;
    membership->report_at = now + MEMBERSHIP_FOUNDING_REPORT_INTERVAL;
    if (report_joining(membership)) return;
    bool lost = membership->state->founding_nonce == 0;
    struct buffer missing = {0};
    founding_missing(&membership->others, &membership->members, membership->state, &missing);
    buffer_append_byte(&missing, 0);
    logger_line(membership->ports->logger, lost ? LOGGER_LEVEL_WARN : LOGGER_LEVEL_INFO,
                lost ? "the raft state was lost: waiting until a majority of others has founded the cluster"
                     : "waiting for the other members, to found the cluster together",
                "missing=\"%s\"", (const char *)missing.data);
    buffer_free(&missing);
}

/* Appends the names of the members that a wiped member hasn't heard from yet. */
static void append_awaited(const struct replog *replog, struct buffer *out)
{
    struct raft_peer_status peers[MEMBERS_MAX];
    uint32_t count = replog_peers(replog, peers);
    for (uint32_t i = 0; i < count; i++) {
        if (!peers[i].awaited) continue;
        const struct configured_member *member = configuration_find(replog_members(replog), peers[i].id);
        buffer_append_format(out, "%s%s", out->size > 0 ? ", " : "", member->node_id);
    }
}

void membership_report_recovering(struct membership *membership, const struct replog *replog, time_ns now)
{
    struct replog_status status;
    replog_status(replog, &status);
    if (status.raft.recovering && now < membership->report_at) return;
    membership->report_at = now + MEMBERSHIP_RECOVERING_REPORT_INTERVAL;
    if (!status.raft.recovering) return;
    struct buffer awaited = {0};
    append_awaited(replog, &awaited);
    if (awaited.size > 0) {
        buffer_append_byte(&awaited, 0);
        logger_warn(membership->ports->logger,
                    "this member lost its data and can't vote: waiting to hear from every other member once",
                    "missing=\"%s\"", (const char *)awaited.data);
    } else {
        /* Leaders that need this member's confirmation may come and go in the meantime. */
        logger_warn(membership->ports->logger,
                    "this member lost data and can't vote: waiting for a leader that the others elect without it",
                    "from_index=%llu file=%s", (unsigned long long)(status.raft.durable_index + 1),
                    membership->config->raft_state_file);
    }
    buffer_free(&awaited);
}

void membership_report_leader(struct membership *membership, const struct replog *replog, const struct peers *peers,
                              time_ns now)
{
    struct logger *logger = membership->ports->logger;
    bool has_leader = replog_moment(replog)->leader != 0;
    if (has_leader && membership->leaderless_told) logger_info(logger, "there is a leader again", "");
    if (has_leader || membership->leader_seen == 0) {
        membership->leaderless_told = false;
        membership->leader_seen = now;
    }
    if (membership->leaderless_told || now < membership->leader_seen + MEMBERSHIP_LEADERLESS_PATIENCE) return;
    membership->leaderless_told = true;
    struct peer_figures figures[MEMBERS_MAX];
    struct buffer away = {0};
    for (uint32_t i = 0, count = peers_report(peers, figures); i < count; i++) {
        const struct configured_member *other = configuration_find(replog_members(replog), figures[i].id);
        if (!figures[i].reachable && other != NULL)
            buffer_append_format(&away, "%s%s", away.size > 0 ? "," : "", other->node_id);
    }
    logger_error(logger, "there is no leader, so writes and reads wait until a majority of the members is back",
                 "away=%.*s", (int)away.size, (const char *)away.data);
    buffer_free(&away);
}
