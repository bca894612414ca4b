/* member_obstacle.c - finds the obstacle of a running member (obstacle.h), and logs it. */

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

/* ---- commands ---- */

#define ADVISE(obstacle, ...) text_format((obstacle)->advice, sizeof(obstacle)->advice, __VA_ARGS__)
#define COMMAND(obstacle, ...) text_format((obstacle)->command, sizeof(obstacle)->command, __VA_ARGS__)

/* The command fails without a quorum, so a node that has the last copy keeps it. */
#define REJOIN_ADVICE "if it succeeds, stop this node, move its data aside, and start it with the printed flags."

void member_write_command(const struct member *member, struct obstacle *out)
{
    const struct member_config *config = member->config;
    const struct configured_member *own = member_config_self(config);
    const char *witness = own->witness ? " --witness" : "", *gone_flag = out->names[0] != 0 ? " --gone=" : "";
    const char *data_flag = out->runs_on == member->state.member ? config->commands.data_flag : "";
    const char *space = data_flag[0] != 0 ? " " : "";
    char address[ADDRESS_TEXT_BYTES];
    address_format(address, sizeof address, own->peer_urls.items[0].host, own->peer_urls.items[0].port);
    const char *quote = address[0] == '[' ? "'" : "";

    switch (out->remedy) {
    case REMEDY_INSPECT:
        COMMAND(out, "coracle status");
        break;
    case REMEDY_START_MEMBERS:
        COMMAND(out, "%s", config->commands.start);
        break;
    case REMEDY_RESTART:
        COMMAND(out, "%s", config->commands.restart);
        break;
    case REMEDY_MEMBER_ADD:
        COMMAND(out, "coracle member add %s%s%s%s", quote, address, quote, witness);
        break;
    case REMEDY_MEMBER_REPLACE:
        COMMAND(out, "coracle member replace %s%s", config->node_id, witness);
        break;
    case REMEDY_MEMBER_UPDATE:
        COMMAND(out, "coracle member update %s %s%s%s", config->node_id, quote, address, quote);
        break;
    case REMEDY_MEMBER_REMOVE:
        COMMAND(out, "coracle member remove %.*s", (int)strcspn(out->names, ","), out->names);
        break;
    case REMEDY_CHOOSE_SIDE:
        COMMAND(out, "coracle backup split.snap");
        break;
    case REMEDY_COMPARE_LOGS:
        COMMAND(out, "coracle recover%s%s", space, data_flag);
        break;
    case REMEDY_RECOVER:
        COMMAND(out, "coracle recover --run%s%s%s%s", gone_flag, out->names, space, data_flag);
        break;
    case REMEDY_RESTORE:
        COMMAND(out, "coracle restore --help");
        break;
    }
}

/* Returns true, so that a rule can end with `return obstacle_set(…)`. */
static bool obstacle_set(struct obstacle *out, enum obstacle_reason reason, enum obstacle_remedy remedy)
{
    out->reason = reason;
    out->remedy = remedy;
    return true;
}

static void obstacle_set_members(struct obstacle *out, const struct configuration *members, member_set set)
{
    for (uint32_t i = 0; i < members->count; i++) {
        if (set >> i & 1) out->members[out->member_count++] = members->items[i].id;
    }
    member_set_names(members, set, out->names);
}

/* ---- rules for any node; each returns true if it has found an obstacle ---- */

static bool advise_new_address(struct obstacle *out)
{
    ADVISE(out,
           "This node isn't at the address that the cluster lists for it. If it is a copy, stop it. If the member "
           "has moved here, run this command against another member. That needs a leader: if there is none, "
           "start the other members. If a majority has moved or is lost, run `coracle recover` to see your options.");
    return obstacle_set(out, OBSTACLE_WRONG_ADDRESS, REMEDY_MEMBER_UPDATE);
}

static bool advise_repairing_dns(struct obstacle *out)
{
    ADVISE(out, "The log says which name fails, and where. Repair that record or resolver, and nothing is lost. Only "
                "if the missing machines are gone for good, run `coracle recover` to see your options.");
    return obstacle_set(out, OBSTACLE_UNRESOLVED, REMEDY_INSPECT);
}

/* A node that the cluster keeps out can't know whether it is listed there, so its advice names both commands. */
static const char *alternative_command(const struct membership *membership)
{
    return membership_is_joining(membership) ? " (or `coracle member replace`, if this node replaces a member)"
                                             : " (or `coracle member add`, if the cluster no longer lists this node)";
}

static bool find_rejection(const struct member *member, struct obstacle *out)
{
    const struct membership *membership = &member->membership;
    if (!membership_is_rejected_for(membership, REJECTION_TIMEOUTS * member->config->rpc_timeout)) return false;

    enum error reason = membership->rejected.reason;
    if (reason == ERR_NAME_IN_USE || reason == ERR_SUCCESSOR_EXISTS || reason == ERR_URL_IN_USE ||
        reason == ERR_TOO_MANY_WITNESSES) {
        ADVISE(out, "The cluster says: %s. Stop or remove the other node, or change this one's settings.",
               error_text(reason));
        return obstacle_set(out, OBSTACLE_IN_USE, REMEDY_INSPECT);
    }
    if (reason == ERR_NETWORK) return advise_repairing_dns(out);
    if (reason == ERR_WRONG_ADDRESS && membership_is_joining(membership)) {
        ADVISE(out, "The members can't reach this node at the peer address in its settings. Correct that "
                    "address, or open its port.");
        return obstacle_set(out, OBSTACLE_WRONG_ADDRESS, REMEDY_INSPECT);
    }
    if (reason == ERR_WRONG_ADDRESS) return advise_new_address(out);
    if (reason != ERR_PEER_UNAUTHENTICATED && reason != ERR_JOIN_TOKEN_EXPIRED && reason != ERR_REMOVED) return false;

    ADVISE(out,
           "%s. If the log shows that a removed member rejects this node, stop that member. If the cluster has no "
           "leader, the log of a member with data says what to do. Otherwise run this command%s, and " REJOIN_ADVICE,
           reason == ERR_JOIN_TOKEN_EXPIRED ? "The join token has expired"
           : member->config->token != NULL  ? "The join token was already used, or its member was removed"
                                            : "This node's key is unknown, and it has no join token",
           alternative_command(membership));
    return obstacle_set(out, OBSTACLE_NO_CREDENTIAL,
                        membership_is_joining(membership) ? REMEDY_MEMBER_ADD : REMEDY_MEMBER_REPLACE);
}

static bool find_dispute(const struct member *member, struct obstacle *out)
{
    const struct startup_verification *verification = &member->verification;
    if (verification->phase == VERIFICATION_DONE || !(verification->disputed || verification->has_blocked_long))
        return false;
    ADVISE(out, "Check which processes run as members, and stop any that was removed. Then stop this node, and start "
                "it again.");
    return obstacle_set(out, OBSTACLE_DISPUTE, REMEDY_RESTART);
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
        obstacle_set_members(out, &membership->members,
                             bootstrap_missing(&membership->others, &membership->members, &member->state));
    }
    bool has_contact = membership_has_contact(membership);
    bool distrusts = timer_is_running(membership->distrust, member_now(member));
    if (distrusts && !has_contact && (config->secret != NULL || config->token != NULL)) {
        ADVISE(out,
               "%s. Correct that, and restart this node. Or, if the cluster is running, run this command%s, and %s",
               config->token != NULL ? "This node's join token doesn't list their keys"
                                     : "They have a different --cluster-secret-file, or none",
               alternative_command(membership), REJOIN_ADVICE);
        obstacle_set(out, OBSTACLE_UNTRUSTED_CLUSTER,
                     membership_is_joining(membership) ? REMEDY_MEMBER_ADD : REMEDY_MEMBER_REPLACE);
    } else if (membership_is_joining(membership) && has_contact) {
        ADVISE(out, "The leader adds this node. If there is none, the log of a member with data says what to do.%s",
               config->learns ? " A learner also waits while the cluster has as many as --max-learners allows." : "");
        obstacle_set(out, OBSTACLE_NOT_ADDED, REMEDY_INSPECT);
    } else if (membership_is_joining(membership)) {
        ADVISE(out, "Check that a member runs at an address in this node's settings, and that its peer port is open.");
        obstacle_set(out, OBSTACLE_NO_CONTACT, REMEDY_INSPECT);
    } else if (membership_is_excluded(membership)) {
        ADVISE(out, "To add it, run this command, and " REJOIN_ADVICE);
        obstacle_set(out, OBSTACLE_NOT_A_MEMBER, REMEDY_MEMBER_ADD);
    } else {
        ADVISE(out, "Start the missing nodes, and open the peer port between the hosts. If the cluster has existed "
                    "before, and they are lost, the log of a member with data says what to do. If other members have "
                    "replaced them, move this node's data aside, and start it with --join.");
        obstacle_set(out, member->state.bootstrap_nonce == 0 ? OBSTACLE_STATE_LOST : OBSTACLE_BOOTSTRAPPING,
                     REMEDY_START_MEMBERS);
    }
}

/* ---- rules for a member with a log ---- */

static void find_lost_quorum(const struct log_survey *survey, struct obstacle *out)
{
    const struct configuration *members = &survey->members;
    bool may_return = configuration_is_quorum(members, ~survey->recovering);
    enum obstacle_reason reason = may_return ? OBSTACLE_NO_QUORUM : OBSTACLE_DATA_LOST;
    if (survey->newest == 0) {
        obstacle_set_members(out, members, survey->unconnected);
        ADVISE(out, "Start any missing members with their data. " MEMBER_RESTORE_ADVICE);
        obstacle_set(out, reason, REMEDY_RESTORE);
        return;
    }

    const char *first = "No member is missing, so";
    if (survey->may_be_newer != 0) {
        first = "The missing members may have had the newest data. If their files are corrupt, see 'Rescue corrupt "
                "data' in docs/guides/troubleshooting.md. If that data can't be brought back,";
    }
    if (may_return) {
        first = "Start the missing members with their data, at their listed addresses, and nothing is lost. If they "
                "run, their logs say why they can't connect. If the cluster serves without this node, repair its "
                "links, or run `coracle member replace` there. Only if they are gone for good,";
    }
    obstacle_set_members(out, members, survey->may_be_newer);
    out->runs_on = survey->newest;
    ADVISE(out,
           "%s run this command where %.100s runs. That member then continues alone, and writes that never reached it "
           "are lost.",
           first, configuration_find(members, survey->newest)->node_id);
    obstacle_set(out, reason, REMEDY_RECOVER);
}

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
        /* If a member responds at its listed address, the others may have a leader, which can record the move. */
        if (membership_is_rejected_for(&member->membership, 0))
            return find_rejection(member, out) || advise_new_address(out);
    }

    obstacle_set_members(out, &survey->members, survey->unconnected);
    out->runs_on = member->state.member;
    ADVISE(out, "This node's settings have new addresses, but the cluster still uses the old ones. Start the "
                "other members, and if they have a leader, run `coracle member update` there. Otherwise restore the "
                "old addresses, or run this command on every node: it shows how to continue with the newest log.");
    return obstacle_set(out, OBSTACLE_ADDRESSES_CHANGED, REMEDY_COMPARE_LOGS);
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
    if (!configuration_is_quorum(&survey->members, ~(survey->unconnected | survey->recovering) | unresolved))
        return false;

    obstacle_set_members(out, &survey->members, unresolved);
    return advise_repairing_dns(out);
}

static void find_obstacle_without_leader(const struct member *member, struct obstacle *out)
{
    struct log_survey survey;
    log_survey_take(member, &survey);
    if (find_dispute(member, out) || find_changed_addresses(member, &survey, out) || find_rejection(member, out))
        return;

    if (configuration_is_quorum(&survey.members, ~(survey.unconnected | survey.recovering))) {
        obstacle_set_members(out, &survey.members, survey.unconnected);
        ADVISE(out,
               "An election may be in progress. If this lasts, the members can't all reach each other, or their disks "
               "hang. Their logs say which.");
        obstacle_set(out, OBSTACLE_NO_LEADER, REMEDY_INSPECT);
    } else if (!find_unresolved_quorum(member, &survey, out)) {
        find_lost_quorum(&survey, out);
    }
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
    obstacle_set_members(out, members, awaited);
    ADVISE(out, "Start the missing members. If one is gone for good, remove it.");
    obstacle_set(out, OBSTACLE_AWAITING_MEMBERS, REMEDY_MEMBER_REMOVE);
}

static void advise_on_other_fork(const struct member *member, struct obstacle *out)
{
    char address[ADDRESS_TEXT_BYTES];
    address_format(address, sizeof address, member->other_fork.address.host, member->other_fork.address.port);
    if (member->standing == STANDING_FORKED) {
        ADVISE(
            out,
            "The fork runs at %.100s. If it was a mistake, stop all nodes of the fork, and then restart this node and "
            "the other old members. The fork's writes then remain only in its files. Otherwise add this node to the "
            "fork, which may lack writes that this node has: run this command there, and " REJOIN_ADVICE,
            address);
        obstacle_set(out, OBSTACLE_FORKED, REMEDY_MEMBER_ADD);
    } else {
        ADVISE(out,
               "The other fork runs at %.100s. The two sides exchange no data, and each may accept writes. If that "
               "name or "
               "address wrongly leads to a test cluster, correct it. Otherwise back up both sides. Then stop the nodes "
               "of one, move their data aside, and add them to the other side with `coracle "
               "member add`, or with `coracle member replace` if it still lists them.",
               address);
        obstacle_set(out, OBSTACLE_SPLIT, REMEDY_CHOOSE_SIDE);
    }
}

void member_get_obstacle(const struct member *member, struct obstacle *out)
{
    *out = (struct obstacle){.reason = OBSTACLE_NONE};
    if (member->config->stands_by) {
        ADVISE(out, "It was removed, or the cluster's size doesn't include it. Its log says what it waits for.");
        obstacle_set(out, OBSTACLE_STANDING_BY, REMEDY_INSPECT);
    } else if (member->replog == NULL) {
        find_obstacle_without_log(member, out);
    } else if (member->standing == STANDING_REMOVED || member->standing == STANDING_STARTED_REMOVED) {
        ADVISE(out, "To add it again as a new member, run this command, and " REJOIN_ADVICE);
        obstacle_set(out, OBSTACLE_REMOVED, REMEDY_MEMBER_ADD);
    } else if (replog_current(member->replog)->diverged) {
        ADVISE(out, "Keep a copy of its files, and read 'A node has diverged' in docs/guides/troubleshooting.md. To "
                    "replace the member, stop it, run this command, and " REJOIN_ADVICE);
        obstacle_set(out, OBSTACLE_DIVERGED, REMEDY_MEMBER_REPLACE);
    } else if (member->standing == STANDING_FORKED ||
               timer_is_running(member->other_fork.lifetime, member_now(member))) {
        advise_on_other_fork(member, out);
    } else if (!member_has_working_leader(member)) {
        find_obstacle_without_leader(member, out);
    } else if (replog_consensus(member->replog).recovering) {
        find_awaited_members(member, out);
    }
    if (out->reason != OBSTACLE_NONE) member_write_command(member, out);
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
        const char *news =
            log->reason == OBSTACLE_SPLIT ? "the other side of the split is gone" : "the cluster has a leader again";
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
    uint64_t command_hash = name_hash(obstacle.command);
    if (obstacle.reason == log->reason && command_hash == log->command_hash && timer_is_running(log->repeat, now))
        return;

    log->reason = obstacle.reason;
    log->command_hash = command_hash;
    timer_set(&log->repeat, now + (has_log ? LOG_INTERVAL : LOG_INTERVAL_WITHOUT_LOG));
    bool has_names = obstacle.member_count > 0;
    logger_line(member->ports.logger, obstacle_log_level(obstacle.reason), obstacle_sentence(obstacle.reason),
                "reason=%s%s%s%s advice=\"%s\" command=\"%s\"", obstacle_code(obstacle.reason),
                has_names ? " missing=\"" : "", obstacle.names, has_names ? "\"" : "", obstacle.advice,
                obstacle.command);
}
