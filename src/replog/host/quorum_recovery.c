/*
 * quorum_recovery.c - the node's side of `coracle recover --run`: continues with this member's data after the quorum is
 * lost. recovery/recover_request.h has the files, and docs/reference/recover.md the operator's view.
 *
 *      IDLE ──no leader──▶ READING ──a valid request──▶ CHECKING ──▶ COPYING ──▶ COMMITTING ──▶ RESPONDING ──▶ IDLE
 *                                                           └──rejected──┴──────────────────────────▲
 *
 * CHECKING lasts long enough for every running member to connect. COPYING removes the request, so that it acts once,
 * and keeps a copy of the files. If the checks still pass, the member appends one configuration in a new term
 * (RAFT_FORCE_MEMBERS), in which it is the only voter. The other survivors become joining members, and are promoted
 * once they have caught up. After a crash, either that entry is in the log, or nothing has happened.
 *
 * WHY THIS IS SAFE, IF THE MEMBERS IN `gone` STAY AWAY
 *
 * - Every other member is connected or has no data, and none that stays has a newer log. So this log has every committed
 *   entry that any survivor has (Raft dissertation §3.6.1), and the new term is above all of theirs.
 * - A member tells its peers while it has a request, and rejects its own if a peer has one. So two members that can
 *   reach each other never both continue.
 */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/mem.h"
#include "replog/files/disk_tools.h"
#include "replog/host/member_internal.h"

#define POLL_INTERVAL (500 * TIME_NS_PER_MS)
/* The duration of RECOVERY_CHECKING, in multiples of rpc_timeout. Every running peer reconnects within this time. */
#define CHECKING_TIMEOUTS 5
/* The files are copied only if this many times their size is free, because the next snapshot needs space, too. */
#define COPY_SPACE_FACTOR 3u

/* ---- disk jobs; they read member->config, which they share only with code that doesn't change the paths ---- */

static struct member *member_of_job(struct disk_job *job)
{
    return CONTAINER_OF(job, struct member, recovery.job);
}

static void recovery_submit(struct member *member, enum recovery_phase phase,
                            void (*run)(struct disk_job *, struct disk *), void (*done)(struct disk_job *))
{
    struct quorum_recovery *recovery = &member->recovery;
    recovery->phase = phase;
    recovery->job = (struct disk_job){.run = run, .done = done};
    disk_submit(member->ports.disk_queue, &recovery->job);
}

/* Reads the request, and tells the operator that it has arrived. */
static void recovery_read_job(struct disk_job *job, struct disk *disk)
{
    struct member *member = member_of_job(job);
    struct quorum_recovery *recovery = &member->recovery;
    const char *file = member->config->raft_state_file;
    recovery->request.id = 0;
    if (disk_outcome_set(&recovery->outcome, recover_request_read(disk, file, &recovery->request), disk) != ERR_OK)
        return;
    recovery->response = (struct recover_response){.id = recovery->request.id, .state = RECOVER_CHECKING};
    recover_response_write(disk, file, &recovery->response);
}

static void recovery_respond_job(struct disk_job *job, struct disk *disk)
{
    struct member *member = member_of_job(job);
    struct quorum_recovery *recovery = &member->recovery;
    const char *file = member->config->raft_state_file;
    struct recover_request present;
    bool is_replaced = recover_request_read(disk, file, &present) == ERR_OK && present.id != recovery->response.id;
    if (!is_replaced) recover_request_remove(disk, file);
    recover_response_write(disk, file, &recovery->response);
}

/* Copies the member's files in the default layout, so that commands take recovery->copy_directory as --data-dir. No
   other job runs meanwhile, so the copy is what a crash would leave. */
static enum error copy_member_files(struct disk *disk, const struct member_config *config, const char *directory)
{
    char *log = path_join(directory, "member/log"), *snapshot = path_join(directory, "member/snapshot");
    char *metadata = path_join(log, "metadata"), *state = path_join(directory, "member/state");
    enum error error = disk_copy_directory(disk, config->log_directory, log);
    if (error == ERR_OK) error = disk_copy_directory(disk, config->snapshot_directory, snapshot);
    if (error == ERR_OK) error = disk_copy_file(disk, config->log_metadata_file, metadata);
    if (error == ERR_OK) error = disk_copy_file(disk, config->raft_state_file, state);
    mem_free(log);
    mem_free(snapshot);
    mem_free(metadata);
    mem_free(state);
    return error;
}

static void recovery_copy_job(struct disk_job *job, struct disk *disk)
{
    struct member *member = member_of_job(job);
    struct quorum_recovery *recovery = &member->recovery;
    const struct member_config *config = member->config;
    struct recover_request present;
    enum error error = recover_request_read(disk, config->raft_state_file, &present);
    if (error == ERR_OK && present.id != recovery->request.id) error = ERR_NO_FILE;
    if (error == ERR_OK) error = recover_request_remove(disk, config->raft_state_file);

    char *parent = path_directory(config->raft_state_file);
    recovery->has_copy =
        error == ERR_OK && disk_check_free_space(disk, parent, COPY_SPACE_FACTOR * recovery->copy_bytes, "") == ERR_OK;
    if (recovery->has_copy) error = copy_member_files(disk, config, recovery->copy_directory);
    disk_outcome_set(&recovery->outcome, error, disk);
    mem_free(parent);
}

/* ---- responding ---- */

__attribute__((format(printf, 2, 3))) static void recovery_explain(struct member *member, const char *format, ...)
{
    char *text = member->recovery.response.text;
    size_t size = strlen(text);
    va_list arguments;
    va_start(arguments, format);
    text_vformat(text + size, sizeof member->recovery.response.text - size, format, arguments);
    va_end(arguments);
}

static void recovery_on_responded(struct disk_job *job)
{
    member_of_job(job)->recovery.phase = RECOVERY_IDLE;
}

static void recovery_respond(struct member *member, enum recover_state state)
{
    struct recover_response *response = &member->recovery.response;
    response->state = state;
    if (state != RECOVER_DONE) {
        logger_warn(member->ports.logger, "rejected a request of `coracle recover`", "cause=\"%.*s\"",
                    (int)strcspn(response->text, "\n"), response->text);
    }
    for (const char *line = response->text; state == RECOVER_DONE && line[0] != 0; line += line[0] == '\n') {
        int size = (int)strcspn(line, "\n");
        logger_info(member->ports.logger, "result of `coracle recover`", "text=\"%.*s\"", size, line);
        line += size;
    }
    recovery_submit(member, RECOVERY_RESPONDING, recovery_respond_job, recovery_on_responded);
}

/* ---- the checks; each explains its result unless that is RECOVER_CHECKING, which means that it has passed ---- */

/* Sets *out to the members that the request names. An unknown name is skipped, since a member that is behind may have
   advised it. A misspelled one leaves its member unaccounted for. */
static enum recover_state recovery_parse_gone(struct member *member, member_set *out)
{
    const struct configuration *members = replog_members(member->replog);
    *out = 0;
    for (const char *rest = member->recovery.request.gone; rest[0] != 0; rest += rest[0] == ',') {
        struct bytes name = bytes_of(rest, strcspn(rest, ","));
        member_set named = 0;
        for (uint32_t i = 0; i < members->count; i++) {
            char id[sizeof "0123456789abcdef"];
            snprintf(id, sizeof id, "%016" PRIx64, members->items[i].id);
            bool has_name = name.size > 0 && bytes_equal(name, bytes_of_string(members->items[i].node_id));
            if (has_name || bytes_equal(name, bytes_of_string(id))) named |= 1u << i;
        }
        member_set self = configuration_set_of(members, member->state.member);
        if (named != 0 && named == self) {
            recovery_explain(member, "--gone: %s has no other member named \"%.*s\".\n", member->config->node_id,
                             (int)name.size, rest);
            return RECOVER_INVALID;
        }
        *out |= named & ~self;
        rest += name.size;
    }
    return RECOVER_CHECKING;
}

/* If `set` isn't empty, appends a sentence that ends with the names of its members, and the advice. */
static bool recovery_objects(struct member *member, member_set set, const char *problem, const char *advice)
{
    if (set == 0) return false;
    char names[OBSTACLE_NAMES_BYTES];
    member_set_names(replog_members(member->replog), set, names);
    recovery_explain(member, "%s: %s.\n%s\n", problem, names, advice);
    return true;
}

static enum recover_state recovery_check_peers(struct member *member, member_set gone)
{
    const struct configuration *members = replog_members(member->replog);
    struct presences presences;
    presence_survey(member, member->recovery.checks_since, &presences);
    const member_set *sets = presences.sets;
    member_set unconnected = sets[PRESENCE_KEPT_OUT] | sets[PRESENCE_CONNECTING] | sets[PRESENCE_REPLACED];

    /* A member that follows a leader which this one can't reach is part of a quorum. */
    member_set led = 0, requested = 0;
    for (uint32_t i = 0; i < members->count; i++) {
        if (members->items[i].id == member->state.member) continue;
        led |= (member_set)presences.logs[i].has_leader << i;
        requested |= (member_set)presences.logs[i].has_recover_request << i;
    }
    if (replog_consensus(member->replog).leader == 0 &&
        recovery_objects(member, led, "Members have a leader that this node can't reach",
                         "The cluster still has its quorum. Repair this node's connections."))
        return RECOVER_HAS_QUORUM;
    if (presence_has_unknown_members(member, &presences)) {
        recovery_explain(member,
                         "Nodes with unknown keys claim to have data. They may have replaced the other members.\n"
                         "The log says where they are. If they aren't members, block them, and retry in a minute.\n");
        return RECOVER_ELSEWHERE;
    }
    if (recovery_objects(member, requested, "Another member is being recovered at the same time",
                         "Run the command on one member only.") ||
        recovery_objects(member, member->removed ? unconnected : 0,
                         "This member was removed, and others continue without it",
                         "They were recovered already, or never lost their quorum. Add this node as a new member."))
        return RECOVER_ELSEWHERE;
    if (recovery_objects(member, gone & (sets[PRESENCE_CONNECTED] | unconnected),
                         "Members in --gone respond, and have data",
                         "Omit them from --gone. Or stop them, and make sure that they never start with that data."))
        return RECOVER_RESPONDS;
    if (recovery_objects(member, ~gone & sets[PRESENCE_SILENT], "Members that may have newer data don't respond",
                         "Start them. If they are gone for good, add them to --gone.") ||
        recovery_objects(member, unconnected, "Members respond, but don't say which data they have",
                         "Their logs say why. Fix that, or stop them and add them to --gone."))
        return RECOVER_UNACCOUNTED;

    struct peer_log own = member_own_log(member);
    const struct peer_log *newest = &presences.newest_log;
    bool is_behind = incarnation_log_is_newer(newest->last_term, newest->last_index, own.last_term, own.last_index);
    if (recovery_objects(member, is_behind ? configuration_set_of(members, presences.newest) : 0,
                         "Another member has newer data",
                         presences.newest_can_lead
                             ? "Run the command there."
                             : "It can't continue with its files. Stop it, and run the command there without --run, "
                               "which plans a restore.") ||
        recovery_objects(member, presences.ahead, "Members know of a membership change that no surviving log has",
                         "Stop them, and add them to --gone."))
        return RECOVER_NEWER_DATA;
    return RECOVER_CHECKING;
}

/* The checks that need no response from a peer. */
static enum recover_state recovery_check_self(struct member *member, member_set *gone)
{
    const char *name = member->config->node_id;
    if (!member->removed && member_has_working_leader(member)) {
        recovery_explain(member, "The cluster has a leader and a quorum, so there is nothing to recover.\n");
        return RECOVER_HAS_QUORUM;
    }
    struct peer_log own = member_own_log(member);
    if (replog_is_installing(member->replog)) {
        recovery_explain(member, "%s is installing a snapshot. Retry when it has finished.\n", name);
        return RECOVER_INVALID;
    }
    if (member->is_witness || own.is_corrupt || own.last_index == 0) {
        recovery_explain(member,
                         "%s can't continue alone: %s.\nRun the command on a member with intact data. If there is "
                         "none, stop this node, and run the command without --run, which plans a restore.\n",
                         name,
                         member->is_witness ? "it is a witness"
                         : own.is_corrupt   ? "its data is corrupt"
                                            : "it has no data");
        return RECOVER_NEEDS_RESTORE;
    }
    return recovery_parse_gone(member, gone);
}

static enum recover_state recovery_check(struct member *member, member_set *gone)
{
    enum recover_state state = recovery_check_self(member, gone);
    return state == RECOVER_CHECKING ? recovery_check_peers(member, *gone) : state;
}

/* ---- acting ---- */

/* Makes this member the only voter of `next`, even if it was removed. */
static void make_sole_voter(const struct member *member, struct configuration *next)
{
    member_id self = member->state.member;
    for (uint32_t i = next->count; i-- > 0;) {
        member_id id = next->items[i].id;
        if (id != self && configuration_successor(next, id) != NULL) configuration_remove(next, id);
    }
    for (uint32_t i = 0; i < next->count; i++) {
        if (next->items[i].role == MEMBER_VOTER) next->items[i].role = MEMBER_JOINING;
    }

    if (configuration_find(next, self) == NULL) {
        if (next->count == MEMBERS_MAX) configuration_remove(next, next->items[MEMBERS_MAX - 1].id);
        configuration_forget_removal(next, self);
        next->items[next->count] = *member_config_self(member->config);
        next->items[next->count++].id = self;
    }
    struct configured_member *own = &next->items[configuration_slot(next, self)];
    text_format(own->node_id, sizeof own->node_id, "%s", member->config->node_id);
    own->role = MEMBER_VOTER;
    own->key = member->membership.key;
    own->join_token_expiry_s = 0;
    next->revocation_count++;
}

/* Records this node's address if it has moved. It may then be a copy, which must never dial an original again
   (join/address_rule.h). */
static void record_own_move(const struct member *member, struct configuration *next)
{
    if (peers_own_location(member->peers).state != LOCATION_MOVED) return;
    struct peer_survey survey = peers_survey(member->peers);
    for (uint32_t i = 0; i < next->count; i++) {
        struct configured_member *other = &next->items[i];
        const struct peer_identity *peer = peer_survey_find(&survey, other->id);
        bool is_located = peer != NULL && member_urls_contain(&other->peer_urls, &peer->found_at);
        if (!is_located) other->peer_urls = (struct member_urls){1, {member_url_unknown}};
        if (other->id == member->state.member) other->peer_urls = member_config_self(member->config)->peer_urls;
    }
}

static void recovery_explain_result(struct member *member, member_set gone, const struct presences *presences)
{
    const struct configuration *members = replog_members(member->replog);
    const struct quorum_recovery *recovery = &member->recovery;
    struct raft_status status = replog_consensus(member->replog);
    recovery_explain(member,
                     "%s continues as the only voter, with its data up to entry %" PRIu64 " of term %" PRIu64 ".\n",
                     member->config->node_id, status.last_index, status.last_term);
    if (configuration_is_quorum(members, ~presences->intact)) {
        recovery_explain(member, "May be lost: writes that the others acknowledged after that entry. The survivors "
                                 "can't tell whether there were any.\n");
    } else {
        recovery_explain(member, "No acknowledged write is lost: each one reached at least one survivor.\n");
    }
    recovery_explain(member, "The revision jumps and the history is compacted, so watching clients start over.\n"
                             "An archiver stops until it is started with the --new-timeline that it names.\n");

    member_set others = ~gone & ~configuration_set_of(members, member->state.member) & ((1u << members->count) - 1);
    recovery_objects(member, gone, "Removed",
                     "Never start them with their old data. `coracle member add` adds new ones.");
    recovery_objects(member, others, "Still members",
                     "They catch up by themselves. A node that needs a join token for that says so in its log.");
    if (recovery->has_copy) {
        recovery_explain(member, "The old files are kept in %s. Delete it once all is well.\n",
                         recovery->copy_directory);
    } else {
        recovery_explain(member, "The disk has no space for a copy of the old files.\n");
    }
}

static void recovery_force_members(struct member *member, member_set gone)
{
    const struct configuration *members = replog_members(member->replog);
    struct presences presences;
    presence_survey(member, member->recovery.checks_since, &presences);

    /* Only a witness can have a newer log (presence_survey). It would diverge, so it has to go. */
    struct peer_log own = member_own_log(member);
    for (uint32_t i = 0; i < members->count; i++) {
        const struct peer_log *log = &presences.logs[i];
        if (incarnation_log_is_newer(log->last_term, log->last_index, own.last_term, own.last_index)) gone |= 1u << i;
    }
    presences.intact &= ~gone;
    recovery_explain_result(member, gone, &presences);
    logger_warn(member->ports.logger, "recovering from the loss of the quorum; continuing as the only voter",
                "last_index=%" PRIu64 " gone=\"%s\"", replog_consensus(member->replog).last_index,
                member->recovery.request.gone);

    struct configuration *next = mem_alloc(sizeof *next);
    *next = *members;
    record_own_move(member, next);
    for (uint32_t i = 0; i < members->count; i++) {
        if (gone >> i & 1) configuration_remove(next, members->items[i].id);
    }
    make_sole_voter(member, next);
    member_undo_removal(member);
    time_ns wall_clock = loop_wall_clock(member->ports.loop);
    member_step(member, &(struct replog_event){REPLOG_FORCE_MEMBERS, .members = next, .wall_clock = wall_clock});
    mem_free(next);
    /* The committed configuration's index may have been lowered. That must be saved before the entry is written. */
    member_sync_membership(member);

    member->recovery.phase = RECOVERY_COMMITTING;
    member->recovery.entry_index = replog_members(member->replog)->index;
}

static void recovery_on_copied(struct disk_job *job)
{
    struct member *member = member_of_job(job);
    struct quorum_recovery *recovery = &member->recovery;
    recovery->phase = RECOVERY_IDLE;
    if (member->failed || member->closing) return;

    member_set gone;
    enum recover_state state = RECOVER_INVALID;
    if (recovery->outcome.error == ERR_OK) {
        state = recovery_check(member, &gone);
    } else if (recovery->outcome.error == ERR_NO_FILE && !recovery->has_copy) {
        recovery_explain(member, "The request was withdrawn.\n");
    } else {
        recovery_explain(member, "The old files can't be kept: %s.\n", recovery->outcome.text);
    }
    if (state == RECOVER_CHECKING) {
        recovery_force_members(member, gone);
    } else {
        recovery_respond(member, state);
    }
}

static void recovery_continue_checking(struct member *member)
{
    struct quorum_recovery *recovery = &member->recovery;
    bool is_due = member_now(member) >= recovery->checks_since + CHECKING_TIMEOUTS * member->config->rpc_timeout;
    member_set gone;
    enum recover_state state = is_due ? recovery_check(member, &gone) : recovery_check_self(member, &gone);
    if (state != RECOVER_CHECKING) {
        recovery_respond(member, state);
    } else if (is_due) {
        char *parent = path_directory(member->config->raft_state_file);
        text_format(recovery->copy_directory, sizeof recovery->copy_directory, "%s/before-recovery-%" PRIu64, parent,
                    replog_consensus(member->replog).last_index);
        mem_free(parent);
        recovery->copy_bytes = wal_bytes(member->wal) + snapshot_store_current(member->snapshots)->size_bytes;
        recovery_submit(member, RECOVERY_COPYING, recovery_copy_job, recovery_on_copied);
    }
}

static void recovery_continue_committing(struct member *member)
{
    raft_index index = member->recovery.entry_index;
    if (replog_members(member->replog)->index < index) {
        member->recovery.response.text[0] = 0;
        recovery_explain(member, "A leader has appeared, so there is nothing to recover.\n");
        recovery_respond(member, RECOVER_HAS_QUORUM);
    } else if (replog_current(member->replog)->applied >= index) {
        recovery_respond(member, RECOVER_DONE);
    }
}

/* ---- taking a request ---- */

/* Returns why the request that was just read isn't valid, or NULL. */
static const char *recovery_request_problem(const struct member *member)
{
    const struct quorum_recovery *recovery = &member->recovery;
    const struct recover_request *request = &recovery->request;
    if (recovery->outcome.error != ERR_OK) return "can't be read";
    if (request->cluster_id != member->state.cluster_id) return "is for another cluster";
    if (request->incarnation < recovery->previous_incarnation || request->incarnation > member->state.incarnation)
        return "is from an earlier start of this node";
    uint64_t now_s = (uint64_t)(loop_wall_clock(member->ports.loop) / TIME_NS_PER_S);
    return request->expires_s != 0 && now_s > request->expires_s ? "has expired" : NULL;
}

static void recovery_on_read(struct disk_job *job)
{
    struct member *member = member_of_job(job);
    struct quorum_recovery *recovery = &member->recovery;
    enum error error = recovery->outcome.error;
    recovery->phase = RECOVERY_IDLE;
    recovery->has_looked = true;
    if (member->failed || member->closing) return;
    if (error != ERR_OK && error != ERR_CORRUPT_FILE && error != ERR_NO_PERMISSION) return;

    const char *problem = recovery_request_problem(member);
    if (problem != NULL) {
        recovery->response = (struct recover_response){.id = recovery->request.id};
        recovery_explain(member, "The request %s.\n", problem);
        recovery_respond(member, RECOVER_INVALID);
        return;
    }
    logger_warn(member->ports.logger, "checking a request of `coracle recover`", "gone=\"%s\"", recovery->request.gone);
    recovery->phase = RECOVERY_CHECKING;
    recovery->checks_since = member_now(member);
}

void quorum_recovery_tick(struct member *member)
{
    struct quorum_recovery *recovery = &member->recovery;
    time_ns now = member_now(member);
    if (member->closing) return;
    if (recovery->phase == RECOVERY_COMMITTING) recovery_continue_committing(member);
    if (timer_is_running(recovery->poll, now)) return;

    timer_set(&recovery->poll, now + POLL_INTERVAL);
    if (recovery->phase == RECOVERY_CHECKING) {
        recovery_continue_checking(member);
    } else if (recovery->phase == RECOVERY_IDLE &&
               (!recovery->has_looked || member->removed || !member_has_working_leader(member))) {
        recovery_submit(member, RECOVERY_READING, recovery_read_job, recovery_on_read);
    }
}
