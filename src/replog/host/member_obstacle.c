/* member_obstacle.c - finds the obstacle of a running member (obstacle.h), and logs it. */

#include <stdarg.h>

#include "replog/host/member_internal.h"

/* How often an unchanged obstacle is logged. Somebody is probably watching a node that has no log yet. */
#define LOG_INTERVAL_WITHOUT_LOG (5 * TIME_NS_PER_S)
#define LOG_INTERVAL (30 * TIME_NS_PER_S)
/* How long a member has an obstacle before it logs that. This is longer than an election takes. */
#define LOG_DELAY (10 * TIME_NS_PER_S)
#define CHECK_INTERVAL TIME_NS_PER_S
/* Rejections are an obstacle once they have lasted this many times rpc_timeout. Before that, the members may not have
   noticed that a process with the same name has exited, or may not have dialed this node yet. */
#define REJECTION_TIMEOUTS 3

/* Appends a sentence with a fact that the reason alone doesn't tell. */
__attribute__((format(printf, 2, 3))) static void obstacle_explain(struct obstacle *out, const char *format, ...)
{
    size_t size = strlen(out->advice);
    va_list arguments;
    va_start(arguments, format);
    text_vformat(out->advice + size, sizeof out->advice - size, format, arguments);
    va_end(arguments);
}

/* Returns true, so that a rule can end with `return obstacle_set(…)`. */
static bool obstacle_set(struct obstacle *out, enum obstacle_reason reason)
{
    out->reason = reason;
    return true;
}

/* ---- rules for any node; each returns true if it has found an obstacle ---- */

static bool find_rejection(const struct member *member, struct obstacle *out)
{
    const struct membership *membership = &member->membership;
    if (!membership_is_rejected_for(membership, REJECTION_TIMEOUTS * member->config->rpc_timeout)) return false;

    enum error reason = membership->rejected.reason;
    if (reason == ERR_NAME_IN_USE || reason == ERR_SUCCESSOR_EXISTS || reason == ERR_URL_IN_USE ||
        reason == ERR_TOO_MANY_WITNESSES) {
        obstacle_explain(out, "The cluster says: %s. ", error_text(reason));
        return obstacle_set(out, OBSTACLE_IN_USE);
    }
    if (reason == ERR_NETWORK) return obstacle_set(out, OBSTACLE_UNRESOLVED);
    if (reason == ERR_WRONG_ADDRESS) return obstacle_set(out, OBSTACLE_WRONG_ADDRESS);
    if (reason != ERR_PEER_UNAUTHENTICATED && reason != ERR_JOIN_TOKEN_EXPIRED && reason != ERR_REMOVED) return false;

    obstacle_explain(
        out, "%s. ",
        reason == ERR_JOIN_TOKEN_EXPIRED ? "The join token has expired"
        : member->config->token != NULL
            ? "The join token was already used, or its member was removed, or the data directory is from before "
              "the token was issued, and must be moved aside"
            : "This node's key is unknown, and it has no join token");
    return obstacle_set(out, OBSTACLE_NO_CREDENTIAL);
}

static bool find_dispute(const struct member *member, struct obstacle *out)
{
    const struct startup_verification *verification = &member->verification;
    if (verification->phase == VERIFICATION_DONE || !(verification->disputed || verification->has_blocked_long))
        return false;
    return obstacle_set(out, OBSTACLE_DISPUTE);
}

/* ---- rules for a node without a log ---- */

static void find_obstacle_without_log(const struct member *member, struct obstacle *out)
{
    const struct membership *membership = &member->membership;
    const struct member_config *config = member->config;
    if (find_rejection(member, out)) return;
    /* A node that knows of its exclusion has trusted a peer, and the restart that ends a dispute wouldn't let it in. */
    if (!membership_is_excluded(membership) && find_dispute(member, out)) return;

    if (!membership_is_joining(membership) && !membership_is_excluded(membership)) {
        member_set missing = bootstrap_missing(&membership->others, &membership->members, &member->state);
        member_set_names(&membership->members, missing, out->missing);
    }
    bool has_contact = membership_has_contact(membership);
    bool distrusts = timer_is_running(membership->distrust, member_now(member));
    if (distrusts && !has_contact && (config->secret != NULL || config->token != NULL)) {
        obstacle_explain(out, "%s. ",
                         config->token != NULL ? "This node's join token doesn't list their keys"
                                               : "They have a different cluster secret, or none");
        out->reason = OBSTACLE_UNTRUSTED_CLUSTER;
    } else if (membership_is_joining(membership)) {
        out->reason = has_contact ? OBSTACLE_NOT_ADDED : OBSTACLE_NO_CONTACT;
    } else if (membership_is_excluded(membership)) {
        out->reason = OBSTACLE_NOT_A_MEMBER;
    } else if (membership->empty_start != EMPTY_START_NONE &&
               (member_config_listens_alone(config) || out->missing[0] == 0)) {
        out->reason = membership->empty_start == EMPTY_START_LISTED ? OBSTACLE_LISTED : OBSTACLE_LISTENING;
    } else {
        out->reason = member->state.bootstrap_nonce == 0 ? OBSTACLE_STATE_LOST : OBSTACLE_BOOTSTRAPPING;
    }
}

/* ---- rules for a member with a log ---- */

/* Returns the members that nobody has found at their listed addresses, and that this node's settings put elsewhere. */
static member_set find_moved_members(const struct member *member, const struct log_survey *survey)
{
    if (!member_config_has_address(member->config)) return 0;

    member_set moved = 0;
    for (uint32_t i = 0; i < survey->members.count; i++) {
        const struct configured_member *listed = &survey->members.items[i];
        bool is_self = listed->id == member->state.member;
        const struct configured_member *set = is_self
                                                  ? member_config_self(member->config)
                                                  : configuration_find_name(&member->config->members, listed->node_id);
        if (set == NULL || !configured_member_has_started(set)) continue;

        /* A connection at any time since the start shows that the settings only have another name for the same host. */
        const struct bootstrap *connected = &member->membership.others;
        bool was_found = is_self ? connected->count > 0 : bootstrap_find(connected, listed->id) != NULL;
        if (!was_found && member_urls_find_common(&listed->peer_urls, &set->peer_urls) == NULL) moved |= 1u << i;
    }
    return moved;
}

static bool find_changed_addresses(const struct member *member, const struct log_survey *survey, struct obstacle *out)
{
    member_set moved = find_moved_members(member, survey);
    if (configuration_is_quorum(&survey->members, ~moved)) {
        if (!(moved & configuration_set_of(&survey->members, member->state.member))) return false;
        /* If a member responds at its own listed address, the others may have a leader, which can record the move. One
           that responds at another member's address has moved, too, even if this node's settings don't show that. */
        if (membership_is_rejected_for(&member->membership, 0) &&
            timer_is_running(member->unmoved_rejection, member_now(member)))
            return find_rejection(member, out) || obstacle_set(out, OBSTACLE_WRONG_ADDRESS);
    }

    member_set_names(&survey->members, survey->unconnected, out->missing);
    return obstacle_set(out, OBSTACLE_ADDRESSES_CHANGED);
}

/* Members whose names don't resolve may be healthy. But one counts as down if DNS has deleted its name, and it is silent
   at its last address: that is how a lost pod looks. */
static bool find_unresolved_quorum(const struct member *member, const struct log_survey *survey, struct obstacle *out)
{
    struct peer_survey peers = peers_survey(member->peers);
    member_set unresolved = 0;
    for (const struct surveyed_peer *peer = peers.items; peer < peers.items + peers.count; peer++) {
        if (peer->name == NAME_UNRESOLVED || peer->is_kept_out_by_dns)
            unresolved |= configuration_set_of(&survey->members, peer->id) & survey->unconnected;
    }
    if (unresolved == 0 ||
        !configuration_is_quorum(&survey->members, ~(survey->unconnected | survey->recovering) | unresolved))
        return false;

    member_set_names(&survey->members, unresolved, out->missing);
    return obstacle_set(out, OBSTACLE_UNRESOLVED);
}

static void find_obstacle_without_leader(const struct member *member, struct obstacle *out)
{
    struct log_survey survey;
    log_survey_take(member, &survey);
    if (find_dispute(member, out) || find_changed_addresses(member, &survey, out) || find_rejection(member, out))
        return;

    if (configuration_is_quorum(&survey.members, ~(survey.unconnected | survey.recovering | survey.waiting))) {
        out->reason = OBSTACLE_NO_LEADER;
    } else if (find_unresolved_quorum(member, &survey, out)) {
        return;
    } else {
        bool may_return = configuration_is_quorum(&survey.members, ~survey.recovering);
        out->reason = may_return ? OBSTACLE_NO_QUORUM : OBSTACLE_DATA_LOST;
    }
    member_set_names(&survey.members, survey.unconnected, out->missing);
}

/* A member whose disk was wiped needs the term of every other member (raft/raft.h, 'Recovering'). */
static void find_awaited_members(const struct member *member, struct obstacle *out)
{
    const struct configuration *members = replog_members(member->replog);
    struct raft_peer_status peers[MEMBERS_MAX];
    member_set awaited = 0;
    for (uint32_t i = 0, count = replog_peers(member->replog, peers); i < count; i++) {
        if (peers[i].awaited) awaited |= configuration_set_of(members, peers[i].id);
    }
    if (awaited == 0) return;
    member_set_names(members, awaited, out->missing);
    out->reason = OBSTACLE_AWAITING_MEMBERS;
}

static void describe_other_fork(const struct member *member, struct obstacle *out)
{
    char address[ADDRESS_TEXT_BYTES];
    address_format(address, sizeof address, member->other_fork.address.host, member->other_fork.address.port);
    out->reason = member->removal_state == REMOVAL_BY_FORK ? OBSTACLE_FORKED : OBSTACLE_SPLIT;
    obstacle_explain(out, "The %sfork runs at %.100s. ", out->reason == OBSTACLE_SPLIT ? "other " : "", address);
}

static void find_obstacle(const struct member *member, struct obstacle *out)
{
    if (member->config->stands_by) {
        out->reason = OBSTACLE_STANDING_BY;
    } else if (member->replog == NULL) {
        find_obstacle_without_log(member, out);
    } else if (member->state.is_disputed) {
        out->reason = OBSTACLE_SECOND_CLUSTER;
    } else if (member->removal_state == REMOVAL_JUST_LEARNED || member->removal_state == REMOVAL_BEFORE_START) {
        out->reason = OBSTACLE_REMOVED;
    } else if (replog_current(member->replog)->diverged) {
        out->reason = OBSTACLE_DIVERGED;
    } else if (member->removal_state == REMOVAL_BY_FORK ||
               timer_is_running(member->other_fork.lifetime, member_now(member))) {
        describe_other_fork(member, out);
    } else if (member_is_listening_alone(member)) {
        out->reason = OBSTACLE_LISTENING;
    } else if (!member_has_working_leader(member)) {
        find_obstacle_without_leader(member, out);
    } else if (member->stats.lacks_files) {
        out->reason = OBSTACLE_FILES_DELETED;
    } else if (replog_consensus(member->replog).recovering) {
        find_awaited_members(member, out);
    }
}

void member_get_obstacle(const struct member *member, struct obstacle *out)
{
    *out = (struct obstacle){.reason = OBSTACLE_NONE};
    find_obstacle(member, out);
    if (out->reason == OBSTACLE_NONE) return;

    bool compares_logs = out->reason == OBSTACLE_NO_QUORUM || out->reason == OBSTACLE_DATA_LOST ||
                         out->reason == OBSTACLE_ADDRESSES_CHANGED;
    /* Most guides stop or restart the node at some step. */
    if (member->stats.lacks_files && out->reason != OBSTACLE_FILES_DELETED)
        obstacle_explain(out, DELETED_FILES_ADVICE " ");
    if (out->reason == OBSTACLE_DATA_LOST && out->missing[0] != '\0')
        obstacle_explain(out, "First start the missing members, since their data may let the others recover. ");
    struct obstacle_advice advice = obstacle_advice(out->reason);
    if (advice.meaning != NULL) obstacle_explain(out, "%s ", advice.meaning);
    obstacle_explain(out, "%s", advice.remedy);
    if (compares_logs) {
        obstacle_explain(out, " The suggested command only compares the members' logs, and changes nothing. "
                              "Run it on this node's machine.");
    }

    const char *flag = compares_logs ? member->config->recover_flag : "";
    text_format(out->command, sizeof out->command, "coracle %s%s%s", compares_logs ? "recover" : "status",
                flag[0] != '\0' ? " " : "", flag);
}

/* ---- the log ---- */

void member_log_obstacle(struct member *member)
{
    struct obstacle_log *log = &member->obstacle_log;
    time_ns now = member_now(member);
    if (timer_is_running(log->check, now)) return;
    timer_set(&log->check, now + CHECK_INTERVAL);

    struct obstacle obstacle;
    member_get_obstacle(member, &obstacle);
    if (obstacle.reason == OBSTACLE_NONE) {
        const char *news = log->reason == OBSTACLE_SPLIT           ? "the other side of the split is gone"
                           : log->reason == OBSTACLE_FILES_DELETED ? "this member has all its files again"
                                                                   : "the cluster has a leader again";
        if (obstacle_log_level(log->reason) == LOGGER_LEVEL_ERROR) logger_info(member->ports.logger, news, "");
        *log = (struct obstacle_log){.check = log->check};
        return;
    }

    /* A node that has just joined gets the delay again. */
    bool has_log = member->replog != NULL;
    if (!log->delay.is_set || log->had_log != has_log) {
        *log = (struct obstacle_log){.check = log->check, .had_log = has_log};
        timer_set(&log->delay, now + (has_log ? LOG_DELAY : LOG_INTERVAL_WITHOUT_LOG));
    }
    if (obstacle_log_is_delayed(obstacle.reason) && timer_is_running(log->delay, now)) return;
    uint64_t details_hash = name_hash(obstacle.missing) ^ name_hash(obstacle.advice);
    if (obstacle.reason == log->reason && details_hash == log->details_hash && timer_is_running(log->repeat, now))
        return;

    log->reason = obstacle.reason;
    log->details_hash = details_hash;
    timer_set(&log->repeat, now + (has_log ? LOG_INTERVAL : LOG_INTERVAL_WITHOUT_LOG));
    bool has_names = obstacle.missing[0] != '\0';
    logger_line(member->ports.logger, obstacle_log_level(obstacle.reason), obstacle_sentence(obstacle.reason),
                "reason=%s%s%s%s advice=\"%s\" command=\"%s\"", obstacle_code(obstacle.reason),
                has_names ? " missing=\"" : "", obstacle.missing, has_names ? "\"" : "", obstacle.advice,
                obstacle.command);
}
