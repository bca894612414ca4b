/*
 * member_peers.c - how a running member deals with its peers: handshakes, messages, bootstrap, joining and
 * membership changes. join/membership.h makes the decisions, and this file executes them.
 */
#include <inttypes.h>

#include "base/check.h"
#include "base/probe.h"
#include "base/release.h"
#include "replog/host/member_internal.h"
#include "replog/join/lone_claim.h"

bool member_is_listening_alone(const struct member *member)
{
    struct raft_status status = replog_consensus(member->replog);
    return member->startup.listens_alone && status.role == RAFT_FOLLOWER &&
           configuration_is_sole_voter(replog_members(member->replog), member->state.member);
}

/* Vouchers matter to a member that may have missed a promotion. A leader hasn't, unless it leads alone on old files.
   Anybody can send signatures, so a leader spends only a small part of its time on them. */
static bool member_wants_vouchers(struct member *member, const struct admission_rules *rules,
                                  const struct admission_evidence *evidence)
{
    if (!rules->has_log) return false;
    if (replog_current(member->replog)->leader == 0) return true;
    if (!lone_claim_is_made(rules, &member->state) || !evidence->lists_this_node) return false;

    bool is_due = !timer_is_running(member->voucher_pause, member_now(member));
    if (is_due) timer_set(&member->voucher_pause, member_now(member) + PEERS_DIAL_BACK_INTERVAL);
    return is_due;
}

/* The operator must find that machine, which may have been forgotten. */
static void member_note_refutation(struct member *member, const struct admission_evidence *evidence, const char *why)
{
    if (!member->is_refuted) logger_warn(member->ports.logger, why, "caller=%s", admission_evidence_host(evidence));
    member->is_refuted = true;
}

static struct admission_decision member_admit_peer(void *user, const struct admission_evidence *evidence,
                                                   const struct admission_claim *claim)
{
    struct member *member = user;
    membership_notice_caller(&member->membership, evidence);
    struct admission_rules rules = membership_rules(&member->membership);
    struct admission_decision decision = admission_decide(&rules, evidence, claim);
    if (decision.error == ERR_PEER_UNAUTHENTICATED && evidence->found_at.count > 0)
        timer_set(&member->membership.distrust, member_now(member) + PEERS_RECONNECT_TIME(member->config->rpc_timeout));
    if (lone_claim_is_refuted_by_caller(&rules, &member->state, evidence))
        member_note_refutation(member, evidence, "a member of another cluster has dialed this node by its name");
    decision.wants_vouchers =
        claim == NULL && decision.credential != ADMITTED_BY_KEY && member_wants_vouchers(member, &rules, evidence);
    if (decision.error != ERR_OK || member->replog == NULL || member->verification.phase == VERIFICATION_DONE)
        return decision;
    /* A sole voter has nobody to ask, and the caller might not try again before it campaigns. */
    if (lone_claim_is_made(&rules, &member->state) && decision.credential == ADMITTED_BY_VOUCHER) return decision;

    startup_verification_begin(&member->verification, member_now(member) + member->config->rpc_timeout);
    rules.only_pinned_keys = true;
    return admission_decide(&rules, evidence, claim);
}

static struct expected_addresses member_expect_peer(void *user, const struct peer_identity *peer,
                                                    const struct dial_records *dialed)
{
    struct member *member = user;
    struct admission_rules rules = membership_rules(&member->membership);
    return address_rule_expect(&rules, peer, dialed);
}

static void member_get_hello(void *user, struct peer_hello *out)
{
    struct member *member = user;
    *out = membership_hello(&member->membership);
}

static const struct configuration *member_get_members(void *user)
{
    struct member *member = user;
    return membership_committed(&member->membership);
}

static void member_get_last_seen(void *user, member_id receiver, struct peer_last_seen *out)
{
    struct member *member = user;
    *out = last_seen_build(&member->last_seen, receiver, member->replog);
}

struct peer_log member_own_log(const struct member *member)
{
    if (member->replog == NULL) return (struct peer_log){0};
    struct raft_status status = replog_consensus(member->replog);
    /* A fork restarts the member from its files, so deleted ones are as bad as corrupt ones. */
    bool is_corrupt = fork_data_is_corrupt(&member->startup, member->replog) || member->stats.lacks_files;
    return (struct peer_log){.is_known = true,
                             .last_term = status.last_term,
                             .last_index = status.last_index,
                             .is_recovering = status.recovering,
                             .is_corrupt = is_corrupt,
                             .has_leader =
                                 status.leader != 0 && replog_current(member->replog)->applied_term == status.term};
}

static void member_get_status(void *user, struct peer_status *out)
{
    struct member *member = user;
    out->log = member_own_log(member);
    buffer_clear(&member->report);
    if (member->handler->report != NULL) member->handler->report(member->user, &member->report);
    CHECK(member->report.size <= sizeof out->report);
    out->report_bytes = (uint32_t)member->report.size;
    if (member->report.size > 0) memcpy(out->report, member->report.data, member->report.size);
}

/* Proposes a membership change without waiting for the result. Callers propose it again if it is still needed. */
static void member_propose_change(struct member *member, const struct member_change *change)
{
    member_step(member, &(struct replog_event){REPLOG_PROPOSE, .request.proposal.entry = member_change_entry(change)});
}

static void member_add_joining_node(struct member *member, const struct peer_identity *peer)
{
    struct member_change change;
    uint64_t requester;
    time_ns now = member_now(member);
    /* Don't propose adding the node while there is no leader. The proposal would be queued, and the node's credential
       might be revoked before it is processed. */
    if (replog_current(member->replog)->leader == 0) return;
    if (timer_is_running(member->timers.add_node, now)) return;
    if (!membership_build_join_request(peer, member->replog, &change, &requester)) return;
    timer_set(&member->timers.add_node, now + member->config->rpc_timeout);
    if (peer->hello.member != member->joining_member) {
        logger_info(member->ports.logger, "a new node requests to join the cluster", "node=%s member=%016" PRIx64,
                    peer->hello.node_id, peer->hello.member);
    }
    member->joining_member = peer->hello.member;
    /* Nor may it wait behind another change. By then, it could replace a newer node of the same name. */
    struct replog_request request = {.proposal.entry = member_change_entry(&change),
                                     .requester = requester,
                                     .deadline = now + member->config->heartbeat_interval};
    member_step(member, &(struct replog_event){REPLOG_PROPOSE, .request = request});
}

static void member_require_compatible(struct member *member, const struct configuration *members)
{
    char text[ERROR_TEXT_BYTES];
    if (!member_config_is_compatible(member->config, members, member->state.member, text)) member_fail(member, text);
}

/* Adopts a peer's configuration if it is newer than this node's. Returns true if it was adopted. */
static bool member_adopt_members(struct member *member, const struct configuration *members)
{
    if (!membership_receive_configuration(&member->membership, members)) return false;
    if (member->replog == NULL) {
        member_require_compatible(member, members);
        return true;
    }

    /* A report that arrived while a sole voter listened may be verified only after it has campaigned. */
    struct admission_rules rules = membership_rules(&member->membership);
    bool ends_lone_claim = lone_claim_is_made(&rules, &member->state) && members->index > rules.latest->index;
    if (ends_lone_claim && !member_is_listening_alone(member)) return false;

    PROBE(MEMBERS_LEARNED);
    member_step(member, &(struct replog_event){REPLOG_RAFT, .raft = {RAFT_MEMBERS_LEARNED, .members = members}});
    return true;
}

static bool member_learn_members(struct member *member, const struct peer_identity *peer)
{
    struct admission_rules rules = membership_rules(&member->membership);
    bool is_believed = !rules.has_log || admission_is_voter(&rules, &peer->admitted);
    return peer->members != NULL && is_believed && member_adopt_members(member, peer->members);
}

bool member_is_out_of_service(const struct member *member)
{
    return member->config->stands_by || member->removal_state == REMOVAL_BEFORE_START ||
           member->removal_state == REMOVAL_BY_FORK || member->removal_state == REMOVAL_BY_DISPUTE;
}

bool member_is_disputed(const struct member *member)
{
    return member->state.is_disputed;
}

bool member_was_removed(const struct member *member)
{
    return member->removal_state == REMOVAL_JUST_LEARNED;
}

static void member_check_fork_of_hello(struct member *member, const struct peer_identity *peer)
{
    const struct peer_hello *hello = &peer->hello;
    if (member->replog != NULL && peer_hello_cluster_id(hello) == member->state.cluster_id &&
        membership_is_of_other_fork(&member->membership, hello))
        member_meet_fork(member, peer, hello->cluster.fork_id);
}

/* Returns true if the peer is one member, but was found at the listed address of another one. */
static bool is_at_address_of_other(const struct configuration *members, const struct peer_identity *peer)
{
    const struct configured_member *listed = configuration_find(members, peer->admitted.member);
    return listed != NULL && listed != configuration_find_address(members, &peer->found_at);
}

static void member_on_rejected(void *user, const struct peer_identity *peer, const struct peer_reject *rejection)
{
    struct member *member = user;
    if (member->failed) return;

    /* Clones reject their originals, too. So a member ignores a peer that it hasn't found at a listed address. */
    bool has_log = member->replog != NULL;
    if (has_log && configuration_find_address(replog_members(member->replog), &peer->found_at) == NULL) return;

    if (has_log && rejection->reason == ERR_REMOVED) {
        removal_notice_receive(member, peer, rejection);
    } else {
        member_check_fork_of_hello(member, peer);
        membership_receive_rejection(&member->membership, peer, rejection);
        if (has_log && !is_at_address_of_other(replog_members(member->replog), peer))
            timer_set(&member->unmoved_rejection,
                      member_now(member) + PEERS_RECONNECT_TIME(member->config->rpc_timeout));
    }
}

/* If startup verification still distrusts a peer this many times rpc_timeout after verification.timeout, that is
   an obstacle (obstacle.h). */
#define DISPUTE_TIMEOUTS 3

/* Returns true while startup verification forbids acting on this peer's messages. */
static bool member_peer_is_unverified(struct member *member, const struct peer_identity *peer)
{
    if (!startup_verification_applies(&member->verification, peer, member->replog != NULL)) return false;
    struct admission_rules rules = membership_rules(&member->membership);
    struct peer_survey survey = peers_survey(member->peers);
    startup_verification_begin(&member->verification, member_now(member) + member->config->rpc_timeout);
    startup_verification_record(&member->verification, peer, &rules);
    if (!startup_verification_blocks(&member->verification, &survey, peer, &rules)) return false;

    time_ns long_ago = member_now(member) - DISPUTE_TIMEOUTS * member->config->rpc_timeout;
    member->verification.has_blocked_long |= timer_has_expired(member->verification.timeout, long_ago);
    return true;
}

static void member_advance_verification(struct member *member)
{
    struct membership *membership = &member->membership;
    struct startup_verification *verification = &member->verification;
    while (verification->phase == VERIFICATION_COLLECTING || verification->phase == VERIFICATION_CHECKING) {
        struct admission_rules rules = membership_rules(membership);
        struct peer_survey survey = peers_survey(member->peers);
        struct configuration news;
        if (startup_verification_take_news(verification, &rules, &news)) {
            /* A refresh would record a rejected report again, and this loop would never end. */
            if (!member_adopt_members(member, &news)) continue;
        } else if (!startup_verification_advance(verification, &survey, &rules, member_now(member))) {
            break;
        }
        peers_refresh(member->peers);
    }
    if (membership->stale && member->replog != NULL) {
        struct peer_survey survey = peers_survey(member->peers);
        bool has_queried_all = startup_verification_has_queried_all(
            verification, &survey, replog_members(member->replog), member->state.member);
        membership->stale = replog_current(member->replog)->leader == 0 && !has_queried_all;
    }
}

/*
 * Looks for a connected member whose public key isn't recorded (pinned) in the configuration yet. If there is one,
 * returns true, and stores the change that records the key in `out`.
 *
 * A genuine member proposes this change itself. An impostor might not, in order to go unnoticed: as long as no key is
 * recorded, the real node can still connect with its join token or by address.
 */
static bool find_unpinned_key(const struct member *member, const struct peer_survey *survey, struct member_change *out)
{
    for (uint32_t i = 0; i < survey->count; i++) {
        const struct peer_identity *peer = survey->items[i].identity;
        if (peer == NULL || !peer->has_last_seen || peer->admitted.credential == ADMITTED_BY_KEY) continue;
        const struct configured_member *entry = configuration_find(replog_members(member->replog), peer->hello.member);
        if (entry == NULL || public_key_equal(&entry->key, &peer->key)) continue;
        *out = (struct member_change){.kind = MEMBER_UPDATE, .member = {.id = entry->id, .key = peer->key}};
        memcpy(out->member.node_id, peer->hello.node_id, sizeof out->member.node_id);
        return true;
    }
    return false;
}

void member_update_admission(struct member *member)
{
    const struct replog_current *current = replog_current(member->replog);
    time_ns now = member_now(member);
    if (current->leader != member->state.member || member->is_witness ||
        timer_is_running(member->timers.update_admission, now))
        return;
    struct raft_status status = replog_consensus(member->replog);
    /* Wait until this leader has applied all entries from earlier terms. One of them may turn client authentication on,
       which requires a stricter admission policy. */
    if (current->applied_term != status.term) return;

    struct admission_rules rules = membership_rules(&member->membership);
    const struct configuration *members = rules.latest;
    struct peer_survey survey = peers_survey(member->peers);
    struct public_key secret_keys[MEMBERS_MAX] = {0};
    for (uint32_t i = 0; i < members->count; i++) {
        const struct peer_identity *peer = peer_survey_find(&survey, members->items[i].id);
        if (peer != NULL) secret_keys[i] = peer->evidence->secret_key;
        if (members->items[i].id == member->state.member) secret_keys[i] = rules.own_secret_key;
    }
    member_set known = peers_connected(member->peers, members) | configuration_set_of(members, member->state.member);
    struct member_change change;
    if (!admission_next_policy(&rules, secret_keys, known, &change) && !find_unpinned_key(member, &survey, &change))
        return;
    timer_set(&member->timers.update_admission, now + member->config->rpc_timeout);
    member_propose_change(member, &change);
}

/* Detects that client authentication was turned on or off. If so, reevaluates the open peer connections and the
   admission policy, which both depend on it. */
static void member_sync_auth_state(struct member *member)
{
    const struct member_handler *handler = member->handler;
    bool has_users = !member->is_witness && handler->has_users != NULL && handler->has_users(member->user);
    if (has_users == member->membership.has_users) return;
    member->membership.has_users = has_users;
    timer_stop(&member->timers.update_admission);
    peers_refresh(member->peers);
    member_update_admission(member);
}

static void log_policy_change(const struct member *member, const struct configuration *next)
{
    const struct configuration *last = &member->state.members;
    if (next->policy == last->policy && public_key_equal(&next->secret_key, &last->secret_key)) return;
    if (last->policy == ADMISSION_ADDRESSES) PROBE(POLICY_TIGHTENED);
    const char *secret = public_key_is_none(&next->secret_key)                    ? "none"
                         : public_key_equal(&next->secret_key, &last->secret_key) ? "unchanged"
                                                                                  : "new";
    logger_info(member->ports.logger, "the admission policy has changed", "policy=%s secret=%s",
                next->policy == ADMISSION_ADDRESSES ? "addresses" : "credentials", secret);
}

/* Stops a refuted sole voter, unless it still listens, and so may yet learn a newer configuration. */
static void member_settle_lone_claim(struct member *member)
{
    if (!member->is_refuted || member->removal_state != REMOVAL_NONE) return;
    struct admission_rules rules = membership_rules(&member->membership);
    member->is_refuted = lone_claim_is_made(&rules, &member->state);
    if (!member->is_refuted || member_is_listening_alone(member)) return;

    PROBE(LONE_CLAIM_DISPUTED);
    member->state.is_disputed = true;
    wal_save_identity(member->wal);
    member_request_save(member);
    member_leave_service(member, REMOVAL_BY_DISPUTE);
}

/* Passes a new or newly committed configuration to the peer connections. A newly committed configuration is also saved
   in the Raft state. */
void member_sync_membership(struct member *member)
{
    struct membership *membership = &member->membership;
    member_advance_verification(member);
    if (member->replog == NULL) {
        if (!membership->has_changed) return;
        membership->has_changed = false;
        struct configuration contacts;
        membership_contacts(membership, &contacts);
        peers_set_members(member->peers, member->state.member, &contacts, true);
        peers_refresh(member->peers);
        return;
    }
    removal_notice_obey(member);
    member_settle_lone_claim(member);
    member_sync_auth_state(member);
    struct replog_status status = replog_status(member->replog);
    if (status.raft.members_version == member->members_version) return;
    member->members_version = status.raft.members_version;
    member_require_compatible(member, replog_members(member->replog));
    peers_set_members(member->peers, member->state.member, replog_members(member->replog), false);
    const struct configured_member *committed = configuration_find(status.members, member->state.member);
    if (committed == NULL && configuration_find(replog_members(member->replog), member->state.member) == NULL)
        member_mark_removed(member);

    /* If the configuration doesn't have this member's public key, the log entry that recorded the key may have been
       truncated. Have member_correct_own_entry propose it again. */
    const struct configured_member *own = configuration_find(replog_members(member->replog), member->state.member);
    bool lacks_key = own != NULL && !public_key_equal(&own->key, &membership->key);
    if (lacks_key && !member->timers.own_entry.is_set) timer_set(&member->timers.own_entry, member_now(member));

    if (status.members->index != member->state.members.index) {
        log_policy_change(member, status.members);
        if (status.members->release > member->state.members.release) {
            char release[RELEASE_TEXT_BYTES];
            release_format(status.members->release, release);
            logger_info(member->ports.logger,
                        "the cluster now writes this release's data format; older binaries can no longer be started",
                        "release=%s", release);
        }
        member->state.members = *status.members;
        wal_save_identity(member->wal);
        member_request_save(member);
    }
    peers_refresh(member->peers);
}

/* Proposes an update if this member's entry in the configuration doesn't match its current name, addresses or key. */
void member_correct_own_entry(struct member *member)
{
    time_ns now = member_now(member);
    const struct replog_current *current = replog_current(member->replog);
    struct member_change change;
    if (current->leader == 0 || !timer_has_expired(member->timers.own_entry, now)) return;
    if (membership_build_self_update(&member->membership, &change)) {
        timer_set(&member->timers.own_entry, now + member->config->request_timeout);
        member_propose_change(member, &change);
    } else {
        timer_stop(&member->timers.own_entry);
    }
}

/* Switches this member to a new incarnation number (configuration/incarnation.h). This is needed when a peer has seen an
   incarnation or state of this member that this member's files don't record. */
static void member_begin_incarnation(struct member *member, const struct last_seen_comparison *comparison)
{
    if (comparison->forgotten != NULL) {
        logger_error(member->ports.logger,
                     "stale disk: this member's files lack state that other members have seen; it will not vote until "
                     "it has caught up",
                     "missing=\"%s\"", comparison->forgotten);
    }
    uint64_t known = comparison->known_incarnation, now = member->state.incarnation, random;
    loop_entropy(member->ports.loop, &random, sizeof random);
    struct replog_event event = {REPLOG_NEW_INCARNATION,
                                 .restart = {.incarnation = incarnation_next(known > now ? known : now, 0, random),
                                             .stale_disk = comparison->forgotten != NULL}};
    member_step(member, &event);
}

static enum handshake_state member_evaluate_peer(void *user, const struct peer_identity *peer,
                                                 struct peer_reject *rejection)
{
    struct member *member = user;
    struct admission_rules rules = membership_rules(&member->membership);
    if (lone_claim_is_refuted_by_peer(&rules, &member->state, peer))
        member_note_refutation(member, peer->evidence, "a member of this node's cluster has a newer list of members");
    /* Once it may have led, it must not catch up: that would silently discard the writes that it has acknowledged. */
    bool is_in_doubt = member->is_refuted || lone_claim_is_contradicted(&rules, &member->state, &peer->hello);
    if (is_in_doubt && lone_claim_is_made(&rules, &member->state) && !member_is_listening_alone(member)) {
        rejection->reason = ERR_WRONG_CLUSTER;
        return HANDSHAKE_CLOSED;
    }

    enum handshake_state state = membership_evaluate_peer(&member->membership, peer, rejection);
    if (rejection->reason != ERR_OLD_MEMBERS) member_check_fork_of_hello(member, peer);
    /* An empty node gets no configuration from a cluster that is too old, so it goes by its contact's Hello. */
    bool is_contact =
        member->replog == NULL && peer->hello.cluster_state == PEER_IN_CLUSTER && peer->found_at.host[0] != 0;
    if (is_contact && rejection->reason == ERR_OLD_MEMBERS) member_fail(member, rejection->detail);
    if (state == HANDSHAKE_CLOSED || member->failed || !peer->is_located) return state;
    if (member_peer_is_unverified(member, peer)) return HANDSHAKE_WAITING;
    if (member_learn_members(member, peer)) state = membership_evaluate_peer(&member->membership, peer, rejection);
    if (state == HANDSHAKE_CLOSED) return state;

    if (member->replog == NULL) return state;
    if (state == HANDSHAKE_WAITING) member_add_joining_node(member, peer);
    if (state != HANDSHAKE_COMPARING) return state;

    rules = membership_rules(&member->membership);
    if (lone_claim_is_contradicted(&rules, &member->state, &peer->hello)) return HANDSHAKE_WAITING;

    struct last_seen_comparison comparison = last_seen_compare(&member->last_seen, peer, member->replog);
    if (comparison.needs_new_incarnation) member_begin_incarnation(member, &comparison);
    if (comparison.save) member_request_save(member);
    return comparison.is_complete ? HANDSHAKE_ESTABLISHED : HANDSHAKE_COMPARING;
}

/* Replays the WAL into a new replicated log. The caller sends that its first tick. */
void member_start_replog(struct member *member)
{
    CHECK(member->replog == NULL && member->state.cluster_id != 0);
    char text[ERROR_TEXT_BYTES] = "";
    if (!member_config_is_compatible(member->config, &member->state.members, member->state.member, text) ||
        startup_recover_log(&member->startup, &member->state, &member->replog, text) != ERR_OK) {
        member_fail(member, text);
        return;
    }
    membership_attach_log(&member->membership, member->replog);
    last_seen_open_log(&member->last_seen, member->replog);
    member->state.file_identity = disk_identity(member->ports.disk, member->config->raft_state_file);
    timer_set(&member->timers.own_entry, member_now(member));
    scrub_start(member->scrub, member_now(member));
}

/* Bootstraps or joins the cluster, or detects that this member's disk was wiped, once enough peers are connected. */
void member_try_bootstrap(struct member *member)
{
    char text[ERROR_TEXT_BYTES] = "";
    if (membership_bootstrap_or_join(&member->membership, text) != ERR_OK) {
        member_fail(member, text);
        return;
    }
    if (member->state.cluster_id == 0) return;
    member_start_replog(member);
    if (member->failed) return;
    member_step(member, &(struct replog_event){.type = REPLOG_TICK});
    member->verification.phase = VERIFICATION_DONE; /* the configuration was just obtained, so it can't be stale */
    peers_refresh(member->peers);
    member->handler->joined(member->user);
}

static void member_on_peer_connected(void *user, const struct peer_identity *peer, enum handshake_state state)
{
    struct member *member = user;
    if (member->failed) return;
    CHECK(peer->is_located);
    membership_connected(&member->membership, peer);
    if (member->replog == NULL) {
        member_try_bootstrap(member);
    } else if (state == HANDSHAKE_ESTABLISHED) {
        snapshot_store_peer_lost(member->snapshots, peer->hello.member);
        struct replog_event event = {REPLOG_RAFT,
                                     .raft = {RAFT_PEER_CONNECTED, .connected = {.peer = peer->hello.member,
                                                                                 .incarnation = peer->hello.incarnation,
                                                                                 .term = peer->last_seen.term}},
                                     .peer_release = release_of(peer->hello.version)};
        member_step(member, &event);
        if (peer->admitted.credential == ADMITTED_BY_KEY) return;
        timer_stop(&member->timers.update_admission);
        member_update_admission(member);
    }
}

static void member_on_peer_lost(void *user, member_id peer, bool crashed)
{
    struct member *member = user;
    membership_lost(&member->membership, peer);
    if (member->replog == NULL || member->failed) return;
    snapshot_store_peer_lost(member->snapshots, peer);
    struct replog_event event = {REPLOG_RAFT, .raft = {RAFT_PEER_LOST, .lost = {.peer = peer, .crashed = crashed}}};
    member_step(member, &event);
}

uint32_t member_ask_peers(struct member *member, uint64_t number, struct bytes question, member_id *asked)
{
    if (member->replog == NULL) return 0;
    const struct configuration *members = replog_members(member->replog);
    struct peer_message message = {
        .type = PEER_QUESTION, .from = member->state.member, .question = {.id = number, .data = question}};
    uint32_t count = 0;
    for (uint32_t i = 0; i < members->count; i++) {
        message.to = members->items[i].id;
        if (!peers_may_exchange_questions(member->peers, message.to)) continue;
        peers_send(member->peers, &message);
        asked[count++] = message.to;
    }
    return count;
}

static void member_respond_to_question(struct member *member, const struct peer_message *message)
{
    if (member->is_witness || member->handler->respond == NULL) return;
    if (!peers_may_exchange_questions(member->peers, message->from)) return;

    struct buffer response = {0};
    member->handler->respond(member->user, message->question.data, &response);
    struct peer_message reply = {.type = PEER_QUESTION_REPLY,
                                 .from = message->to,
                                 .to = message->from,
                                 .question = {.id = message->question.id, .data = buffer_bytes(&response)}};
    if (response.size <= PEER_QUESTION_REPLY_BYTES_MAX) peers_send(member->peers, &reply);
    buffer_free(&response);
}

static void member_on_peer_message(void *user, const struct peer_message *message)
{
    struct member *member = user;
    if (member->replog == NULL || member->failed || member_is_out_of_service(member)) return;
    if (message->type == PEER_QUESTION) {
        member_respond_to_question(member, message);
        return;
    }
    if (message->type == PEER_QUESTION_REPLY) {
        if (member->handler->responded != NULL)
            member->handler->responded(member->user, message->question.id, message->from, message->question.data);
        return;
    }

    struct replog_event event = {.type = REPLOG_MESSAGE, .message = message};
    member->effects.snapshot_chunk = false;
    member_step(member, &event);
    if (message->type == PEER_SNAPSHOT && member->effects.snapshot_chunk && !member->stats.lacks_files) {
        snapshot_store_receive(member->snapshots, member->replog, message);
    } else if (message->type == PEER_SNAPSHOT_REPLY) {
        snapshot_store_handle_reply(member->snapshots, message);
    }
}

const struct peers_handler member_peers_handler = {.admit = member_admit_peer,
                                                   .expect = member_expect_peer,
                                                   .hello = member_get_hello,
                                                   .members = member_get_members,
                                                   .last_seen = member_get_last_seen,
                                                   .status = member_get_status,
                                                   .removal = removal_notice_describe,
                                                   .evaluate = member_evaluate_peer,
                                                   .rejected = member_on_rejected,
                                                   .connected = member_on_peer_connected,
                                                   .lost = member_on_peer_lost,
                                                   .message = member_on_peer_message};

bool member_reaches_quorum(const struct member *member)
{
    const struct configuration *members = replog_members(member->replog);
    member_set self = configuration_set_of(members, member->state.member);
    return configuration_is_quorum(members, peers_connected(member->peers, members) | self);
}

bool member_can_transfer_leadership(const struct member *member)
{
    const struct configuration *members = replog_members(member->replog);
    member_set connected = peers_connected(member->peers, members);
    for (uint32_t i = 0; i < members->count; i++) {
        if ((connected >> i & 1) && configuration_may_lead(members, members->items[i].id))
            return member_reaches_quorum(member);
    }
    return false;
}
