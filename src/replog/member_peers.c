/*
 * member_peers.c - a running member and the others: their greetings and messages, founding and joining, and changes of the
 * members. cluster/membership.h decides, and this file carries it out.
 */
#include "base/mark.h"
#include "base/mem.h"
#include "base/release.h"
#include "replog/running_member_internal.h"

/* Returns true if nodes may join that no operator has added. */
static bool admits_newcomers(const struct member *member)
{
    if (member->is_witness && member->log != NULL) return replog_heard_open(member->log); /* it knows no users */
    return member->handler->admits_newcomers == NULL || member->handler->admits_newcomers(member->user);
}

static void member_on_greeting(void *user, const struct peer_greeting *theirs, struct peer_greeting *out)
{
    struct member *member = user;
    member->membership.is_open = admits_newcomers(member);
    *out = membership_greeting(&member->membership, theirs, member->log);
    buffer_clear(&member->report);
    if (member->handler->report != NULL) member->handler->report(member->user, &member->report);
    out->report = buffer_bytes(&member->report);
}

/* Proposes a change of the members. Nobody waits for the answer: a change that is still needed is proposed again. */
static void propose_change(struct member *member, const struct member_change *change, uint64_t requester)
{
    struct replog_event event = {.type = REPLOG_PROPOSE, .entry = member_change_entry(change), .requester = requester};
    member_step(member, &event);
}

static void add_newcomer(struct member *member, const struct peer_greeting *greeting)
{
    struct member_change change;
    uint64_t requester;
    time_ns now = member_now(member);
    if (now < member->added_at + member->config->rpc_timeout && member->added_at != 0) return;
    if (!membership_newcomer(&member->membership, greeting, member->log, &change, &requester)) return;
    member->added_at = now;
    if (greeting->member != member->newcomer) {
        logger_info(member->ports.logger, "a new node asks to join the cluster", "node=%s member=%016llx",
                    greeting->node_id, (unsigned long long)greeting->member);
    }
    member->newcomer = greeting->member;
    propose_change(member, &change, requester);
}

static void hear_members(struct member *member, const struct peer_greeting *greeting)
{
    struct configuration *members = mem_alloc(sizeof *members);
    if (membership_hear(&member->membership, greeting, member->log, members) && member->log != NULL) {
        MARK(MEMBERS_LEARNED);
        struct replog_event event = {.type = REPLOG_MEMBERS_LEARNED, .members = members};
        member_step(member, &event);
    }
    mem_free(members);
}

static void be_removed(struct member *member)
{
    if (member->removed) return;
    MARK(MEMBER_REMOVED);
    member->removed = true;
    logger_warn(member->ports.logger, "this member was removed from the cluster, and stops", "node=%s",
                member->config->node_id);
}

bool member_was_removed(const struct member *member)
{
    return member->removed;
}

/* Tells the connections about a new configuration, or about one that is now known to be committed. Saves a committed
   one. */
void member_follow_members(struct member *member)
{
    struct membership *membership = &member->membership;
    struct replog_status status;
    char text[ERROR_TEXT_BYTES];
    if (member->log == NULL) {
        if (!membership->has_changed) return;
        membership->has_changed = false;
        if (!member_config_fits(member->config, &membership->members, member->state.member, text))
            member_fail(member, text);
        struct configuration contacts;
        membership_contacts(membership, &contacts);
        peers_set_members(member->peers, member->state.member, &contacts, true);
        peers_greet_again(member->peers);
        return;
    }
    replog_status(member->log, &status);
    if (status.raft.members_version == member->members_version) return;
    member->members_version = status.raft.members_version;
    if (!member_config_fits(member->config, replog_members(member->log), member->state.member, text))
        member_fail(member, text);
    peers_set_members(member->peers, member->state.member, replog_members(member->log), false);
    if (configuration_find(status.members, member->state.member) == NULL) be_removed(member);
    if (status.members->index != member->state.members.index) {
        if (status.members->release > member->state.members.release) {
            char release[RELEASE_TEXT_BYTES];
            release_format(status.members->release, release);
            logger_info(
                member->ports.logger,
                "the cluster now writes this release's data format, so older programs can't be started any more",
                "release=%s", release);
        }
        member->state.members = *status.members;
        log_manager_save_identity(member->log_files);
        struct replog_event save = {.type = REPLOG_SAVE_STATE};
        member_step(member, &save);
    }
    peers_greet_again(member->peers);
}

/* Asks for a change if this member's entry in the log doesn't have its present name or addresses. */
void member_correct_own_entry(struct member *member)
{
    time_ns now = member_now(member);
    const struct replog_moment *moment = replog_moment(member->log);
    struct member_change change;
    if (member->corrected || moment->leader == 0 || now < member->correct_after) return;
    member->corrected = !membership_differs(&member->membership, member->log, &change);
    if (member->corrected) return;
    member->correct_after = now + member->config->request_timeout;
    propose_change(member, &change, 0);
}

/* Begins a later life, since other members know of a life that isn't in this member's files. */
static void begin_later_life(struct member *member, const struct membership_meeting *meeting)
{
    if (meeting->forgotten != NULL) {
        logger_error(member->ports.logger,
                     "this member's files are older than what it has told others: it catches up before it votes again",
                     "missing=\"%s\"", meeting->forgotten);
    }
    uint64_t known = meeting->known_incarnation, now = member->state.incarnation, random;
    loop_entropy(member->ports.loop, &random, sizeof random);
    struct replog_event event = {.type = REPLOG_LATER_LIFE,
                                 .incarnation = life_after(known > now ? known : now, 0, random),
                                 .forgot = meeting->forgotten != NULL};
    member_step(member, &event);
}

static enum peers_verdict member_on_greeted(void *user, const struct peer_greeting *greeting, enum error *reason)
{
    struct member *member = user;
    struct replog *log = member->log;
    member->membership.is_open = admits_newcomers(member);
    enum peers_verdict verdict = membership_admit(&member->membership, greeting, log, reason);
    if ((verdict != PEERS_WAITING && verdict != PEERS_MET) || member->failed) return verdict;
    if (log != NULL && greeting->removed && greeting->members_index >= member->state.members.index) {
        be_removed(member);
        *reason = ERR_REMOVED;
        return PEERS_REFUSED;
    }
    member_forced_start_hear(member, greeting->known.incarnation);
    hear_members(member, greeting);
    add_newcomer(member, greeting);
    if (log == NULL) {
        bool waits = membership_is_kept_out(&member->membership) || membership_is_left_out(&member->membership);
        return waits ? PEERS_WAITING : verdict;
    }
    if (greeting->cluster_id == 0) return verdict;
    struct membership_meeting meeting = membership_meet(&member->membership, greeting, member->log);
    if (meeting.later_life) begin_later_life(member, &meeting);
    struct replog_event save = {.type = REPLOG_SAVE_STATE};
    if (meeting.save) member_step(member, &save);
    return meeting.met ? PEERS_MET : PEERS_WAITING;
}

/* Starts the log, so that this member takes part in the cluster. */
void member_start_log(struct member *member)
{
    char text[ERROR_TEXT_BYTES] = "";
    if (!member_config_fits(member->config, &member->state.members, member->state.member, text) ||
        bootstrap_log(&member->bootstrap, &member->state, &member->log, text) != ERR_OK) {
        member_fail(member, text);
        return;
    }
    member->membership.files = replog_own_life(member->log);
    member->membership.files.incarnation = member->state.incarnation;
    member->state.file_identity = disk_identity(member->ports.disk, member->config->raft_state_file);
    scrub_start(member->scrub, member_now(member));
    member->membership.report_at = member_now(member) + MEMBERSHIP_RECOVERING_REPORT_INTERVAL;
    member_forced_start_begin(member);
    if (member->failed) return;
    struct replog_event tick = {.type = REPLOG_TICK};
    member_step(member, &tick);
}

/* Founds the cluster, or finds out that this member's disk was wiped, if enough members are known for that. */
void member_try_to_found(struct member *member)
{
    char text[ERROR_TEXT_BYTES] = "";
    if (membership_found_or_join(&member->membership, member_now(member), text) != ERR_OK) {
        member_fail(member, text);
        return;
    }
    if (member->state.cluster_id == 0) return;
    member_start_log(member);
    if (member->failed) return;
    peers_greet_again(member->peers);
    member->handler->joined(member->user);
}

static void member_on_peer_connected(void *user, const struct peer_greeting *greeting)
{
    struct member *member = user;
    if (member->failed) return;
    membership_connected(&member->membership, greeting);
    if (member->log == NULL) {
        member_try_to_found(member);
    } else if (greeting->cluster_id != 0) {
        /* A member that is still founding has no log, and drops messages. The member will greet again later. */
        snapshot_handler_peer_lost(member->snapshots, greeting->member);
        struct replog_event event = {.type = REPLOG_PEER_CONNECTED,
                                     .peer = greeting->member,
                                     .incarnation = greeting->incarnation,
                                     .term = greeting->term,
                                     .release = peer_greeting_release(greeting)};
        member_step(member, &event);
    }
}

static void member_on_peer_lost(void *user, member_id peer, bool crashed)
{
    struct member *member = user;
    membership_lost(&member->membership, peer);
    if (member->log == NULL || member->failed) return;
    snapshot_handler_peer_lost(member->snapshots, peer);
    struct replog_event event = {.type = REPLOG_PEER_LOST, .peer = peer, .crashed = crashed};
    member_step(member, &event);
}

static void member_on_peer_message(void *user, const struct peer_message *message)
{
    struct member *member = user;
    if (member->log == NULL || member->failed) return;
    struct replog_event event = {.type = REPLOG_MESSAGE, .message = message};
    member->effects.snapshot_chunk = false;
    member_step(member, &event);
    if (message->type == PEER_SNAPSHOT && member->effects.snapshot_chunk) {
        snapshot_handler_chunk(member->snapshots, member->log, message);
    } else if (message->type == PEER_SNAPSHOT_REPLY) {
        snapshot_handler_peer_replied(member->snapshots, message);
    }
}

const struct peers_handler member_peers_handler = {.greeting = member_on_greeting,
                                                   .greeted = member_on_greeted,
                                                   .connected = member_on_peer_connected,
                                                   .lost = member_on_peer_lost,
                                                   .message = member_on_peer_message};

bool member_reaches_quorum(const struct member *member)
{
    const struct configuration *members = replog_members(member->log);
    member_set self = configuration_set_of(members, member->state.member);
    return configuration_is_quorum(members, peers_connected(member->peers, members) | self);
}

bool member_can_hand_over(const struct member *member)
{
    const struct configuration *members = replog_members(member->log);
    member_set connected = peers_connected(member->peers, members);
    for (uint32_t i = 0; i < members->count; i++) {
        if ((connected >> i & 1) && configuration_may_lead(members, members->items[i].id))
            return member_reaches_quorum(member);
    }
    return false;
}
