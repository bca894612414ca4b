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

static void obstacle_write_command(const struct member *member, struct obstacle *out)
{
    const struct member_config *config = member->config;
    const struct configured_member *own = member_config_self(config);
    const char *witness = own->witness ? " --witness" : "", *gone_flag = out->member_count > 0 ? " --gone=" : "";
    const char *data_flag = out->runs_on == member->state.member ? config->commands.data_flag : "";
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
    case REMEDY_RECOVER:
    case REMEDY_RESTORE:
        COMMAND(out, "coracle recover%s%s%s%s%s", out->remedy == REMEDY_RECOVER ? " --run" : "", gone_flag, out->names,
                data_flag[0] != 0 ? " " : "", data_flag);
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
           "The members dial its listed address, and don't find it there. If it is a copy, stop it. If the member "
           "has moved here, run this command against another member. That needs a leader: if there is none, "
           "first start the other members, or this one at its old address. If they are lost, stop any copies of them.");
    return obstacle_set(out, OBSTACLE_WRONG_ADDRESS, REMEDY_MEMBER_UPDATE);
}

static bool advise_repairing_dns(struct obstacle *out)
{
    ADVISE(out, "The log says which name fails, and where. Repair that record or resolver, and nothing is lost. Only "
                "if the missing machines are gone for good, `coracle recover` shows the way out.");
    return obstacle_set(out, OBSTACLE_UNRESOLVED, REMEDY_INSPECT);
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
        ADVISE(out, "The members dial the peer address in this node's settings, and don't find it there. Correct that "
                    "address, or open its port.");
        return obstacle_set(out, OBSTACLE_WRONG_ADDRESS, REMEDY_INSPECT);
    }
    if (reason == ERR_WRONG_ADDRESS) return advise_new_address(out);
    if (reason != ERR_PEER_UNAUTHENTICATED && reason != ERR_JOIN_TOKEN_EXPIRED && reason != ERR_REMOVED) return false;

    ADVISE(out,
           "%s. If the cluster has no leader, a member with data names the way out. Otherwise run this command%s, "
           "and " REJOIN_ADVICE,
           reason == ERR_JOIN_TOKEN_EXPIRED ? "The join token has expired"
           : member->config->token != NULL  ? "The join token was already used, or its member was removed"
                                            : "This node's key is unknown, and it has no join token",
           membership_is_joining(membership) ? " (or `coracle member replace`, if this node replaces a member)" : "");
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
    if (find_rejection(member, out) || find_dispute(member, out)) return;

    if (!membership_is_joining(membership) && !membership_is_excluded(membership)) {
        obstacle_set_members(out, &membership->members,
                             bootstrap_missing(&membership->others, &membership->members, &member->state));
    }
    bool has_contact = membership_has_contact(membership);
    bool distrusts = timer_is_running(membership->distrust, member_now(member));
    if (distrusts && !has_contact && (config->secret != NULL || config->token != NULL)) {
        ADVISE(out, "%s. Correct that, and restart this node. Or, if the cluster is running, run this command, and %s",
               config->token != NULL ? "Their keys aren't listed in this node's join token"
                                     : "They have a different --cluster-secret-file, or none",
               REJOIN_ADVICE);
        obstacle_set(out, OBSTACLE_UNTRUSTED_CLUSTER,
                     membership_is_joining(membership) ? REMEDY_MEMBER_ADD : REMEDY_MEMBER_REPLACE);
    } else if (membership_is_joining(membership) && has_contact) {
        ADVISE(out, "The leader adds this node. If there is none, a member with data names the way out.%s",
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
                    "before, and they are lost, a member with data names the way out.");
        obstacle_set(out, member->state.bootstrap_nonce == 0 ? OBSTACLE_STATE_LOST : OBSTACLE_BOOTSTRAPPING,
                     REMEDY_START_MEMBERS);
    }
}

/* ---- rules for a member with a log ---- */

/* Returns the members that are empty only because no leader has reached them yet. */
static member_set find_new_members(const struct member *member, const struct presences *presences)
{
    const struct configuration *members = replog_members(member->replog);
    struct peer_survey survey = peers_survey(member->peers);
    struct raft_status own = replog_consensus(member->replog);
    bool may_bootstrap = own.last_index == 0 && !own.recovering && presences->sets[PRESENCE_SILENT] == 0;
    member_set found = 0;
    for (uint32_t i = 0; i < members->count; i++) {
        const struct peer_identity *peer = peer_survey_find(&survey, members->items[i].id);
        if (peer == NULL || peer->admitted.credential != ADMITTED_BY_KEY) continue; /* a wiped node has a new key */
        bool has_log = peer->hello.cluster_state == PEER_IN_CLUSTER;
        if (has_log ? !peer->log.is_recovering && !peer->log.is_removed : may_bootstrap) found |= 1u << i;
    }
    return found & presences->sets[PRESENCE_EMPTY];
}

static void find_lost_quorum(const struct member *member, const struct presences *presences, struct obstacle *out)
{
    const struct configuration *members = replog_members(member->replog);
    member_set kept_out = presences->sets[PRESENCE_KEPT_OUT] | presences->sets[PRESENCE_REPLACED],
               missing = presences->sets[PRESENCE_SILENT] | kept_out;
    member_set voting = (presences->intact & ~presences->removed) | presences->sets[PRESENCE_CONNECTING];
    voting |= find_new_members(member, presences);
    obstacle_set_members(out, members, missing);
    if (configuration_is_quorum(members, voting)) {
        ADVISE(out,
               "An election may be in progress. If this lasts, the members can't all reach each other, or their disks "
               "hang. Their logs say which.");
        obstacle_set(out, OBSTACLE_NO_LEADER, REMEDY_INSPECT);
        return;
    }

    struct presence_assessment assessed;
    presence_assess(member, presences, &assessed);
    const struct assessment *result = &assessed.result;
    bool may_return = configuration_is_quorum(members, voting | missing);
    const char *first = "No member is missing, so";
    if (missing != 0) first = "Start the missing members if they have their data, which may be the newest. Otherwise";
    if (may_return)
        first =
            "Start the missing members with their data, and nothing is lost. If the cluster serves without this node, "
            "repair its links, or run `coracle member replace` there. Only if they are gone for good,";
    if (kept_out != 0)
        first = "A missing member runs, but can't connect; its log says why. If that can't be fixed, stop it, and";
    if (result->ahead != 0) {
        first = "The members in --gone that still run have newer changes, which can't be used. Stop them, and";
        out->member_count = 0;
        obstacle_set_members(out, members, missing | result->ahead);
    }
    obstacle_set(out, may_return ? OBSTACLE_NO_QUORUM : OBSTACLE_DATA_LOST,
                 result->way == RECOVERY_CONTINUES ? REMEDY_RECOVER : REMEDY_RESTORE);

    out->runs_on =
        result->way == RECOVERY_NEEDS_BACKUP ? member->state.member : assessed.members.items[result->source].id;
    const char *name = configuration_find(&assessed.members, out->runs_on)->node_id;
    if (result->way == RECOVERY_CONTINUES) {
        /* Its log may have a change of the members that this one lacks, and it checks --gone against that. */
        const char *caveat = out->runs_on != member->state.member ? " If it names another --gone, use that." : "";
        ADVISE(out, "%s run this command where %.100s runs. Writes that never reached it are then lost.%s", first, name,
               caveat);
    } else {
        ADVISE(out,
               "%s stop %.100s, and run this command where it ran. It can't continue with its files, so the "
               "command plans a restore.",
               first, name);
    }
}

/* Members whose names don't resolve may be healthy. But one counts as down if DNS has deleted its name, and it is silent
   at its last address: that is how a lost pod looks. */
static bool find_unresolved_quorum(const struct member *member, const struct presences *presences, struct obstacle *out)
{
    const struct configuration *members = replog_members(member->replog);
    struct peer_survey survey = peers_survey(member->peers);
    member_set unresolved = 0, voting = presences->intact | presences->sets[PRESENCE_CONNECTING];
    for (const struct surveyed_peer *peer = survey.items; peer < survey.items + survey.count; peer++) {
        member_set one = configuration_set_of(members, peer->id);
        if (peer->name != NAME_RESOLVES || peer->cannot_resolve_us)
            unresolved |= one & presences->sets[PRESENCE_KEPT_OUT];
        if (peer->name == NAME_UNRESOLVED) unresolved |= one & presences->sets[PRESENCE_SILENT];
    }
    if (configuration_is_quorum(members, voting) || !configuration_is_quorum(members, voting | unresolved))
        return false;

    obstacle_set_members(out, members, unresolved);
    return advise_repairing_dns(out);
}

static void find_obstacle_without_leader(const struct member *member, struct obstacle *out)
{
    if (find_dispute(member, out) || find_rejection(member, out)) return;

    struct presences presences;
    presence_survey(member, member_now(member) - PEERS_RECONNECT_TIME(member->config->rpc_timeout), &presences);
    if (presences.sets[PRESENCE_KEPT_OUT] != 0 && peers_own_location(member->peers).state == LOCATION_MOVED) {
        /* Their rejection takes as long as their dials of the old address, which may time out. */
        advise_new_address(out);
    } else if (!find_unresolved_quorum(member, &presences, out)) {
        find_lost_quorum(member, &presences, out);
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

/* Without a leader, only a fresh notice counts, so that a split doesn't hide the way out of a lost quorum. */
static bool is_split(const struct member *member)
{
    time_ns now = member_now(member);
    if (member_has_working_leader(member)) return member->state.is_split || timer_is_running(member->timers.rival, now);
    return member->state.is_split && timer_is_running(member->removal_notice.lifetime, now);
}

static void advise_choosing_side(const struct member *member, struct obstacle *out)
{
    const struct configuration *members = replog_members(member->replog);
    member_set reached = peers_connected(member->peers, members) | configuration_set_of(members, member->state.member);
    if (member->state.is_split) obstacle_set_members(out, members, ~reached);
    ADVISE(out,
           "A recovery has removed members that kept serving. This node is on the %s side. Back up both sides. Stop "
           "the nodes of one, and move their data aside. To keep the original side, run `coracle member replace NAME "
           "--detach` there for each stopped node; to keep the recovered side, `coracle member add HOST:PORT`. Add "
           "--witness for a witness. Start each node with the printed flags.",
           member->state.is_split ? "original" : "recovered");
    obstacle_set(out, OBSTACLE_SPLIT, REMEDY_CHOOSE_SIDE);
}

void member_get_obstacle(const struct member *member, struct obstacle *out)
{
    *out = (struct obstacle){.reason = OBSTACLE_NONE};
    if (member->config->stands_by) {
        ADVISE(out, "It was removed, or the cluster's size doesn't include it. Its log says what it waits for.");
        obstacle_set(out, OBSTACLE_STANDING_BY, REMEDY_INSPECT);
    } else if (member->replog == NULL) {
        find_obstacle_without_log(member, out);
    } else if (member->removed) {
        ADVISE(out, MEMBER_REMOVED_ADVICE " To add it again as a new member, run this command, and " REJOIN_ADVICE);
        obstacle_set(out, OBSTACLE_REMOVED, REMEDY_MEMBER_ADD);
    } else if (replog_current(member->replog)->diverged) {
        ADVISE(out, "Keep a copy of its files, and read 'A node has diverged' in docs/guides/troubleshooting.md. To "
                    "replace the member, stop it, run this command, and " REJOIN_ADVICE);
        obstacle_set(out, OBSTACLE_DIVERGED, REMEDY_MEMBER_REPLACE);
    } else if (is_split(member)) {
        advise_choosing_side(member, out);
    } else if (!member_has_working_leader(member)) {
        find_obstacle_without_leader(member, out);
    } else if (replog_consensus(member->replog).recovering) {
        find_awaited_members(member, out);
    }
    if (out->reason != OBSTACLE_NONE) obstacle_write_command(member, out);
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
