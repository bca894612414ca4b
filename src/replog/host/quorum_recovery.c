/*
 * quorum_recovery.c - the node's side of `coracle recover --run`: continues with this member's data after the quorum is
 * lost. recovery/recover_mailbox.h has the dialog, and docs/reference/recover.md the operator's view.
 *
 *      IDLE ──a new request──▶ CHECKING ──the files are copied──▶ CONFIRMING ──▶ COMMITTING ──▶ IDLE
 *                                  └─────────rejected, or withdrawn────┴──────────────────────────▲
 *
 * CHECKING lasts long enough for every running member to connect. If the checks still pass when the command has
 * confirmed, the member appends one configuration in a new term (RAFT_FORCE_MEMBERS), in which it is the only voter. A
 * witness keeps one data member as a second voter, and hands over to it. The other survivors become joining members,
 * and are promoted once they have caught up. After a crash, either that entry is in the log, or nothing has happened.
 *
 * WHY THIS IS SAFE, IF THE MEMBERS IN --gone STAY AWAY (otherwise see removal_notice.c)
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

#define IDLE_POLL_INTERVAL (500 * TIME_NS_PER_MS)
/* After this many polls, a silent command counts as killed. If it was only paused, its request starts over. */
#define SILENT_POLLS_MAX 30u
/* The files are copied only if this many times their size is free, because the next snapshot needs space, too. */
#define COPY_SPACE_FACTOR 3u

/* ---- disk jobs; they read member->config, which they share only with code that doesn't change the paths ---- */

static struct member *member_of_job(struct disk_job *job)
{
    return CONTAINER_OF(job, struct member, recovery.job);
}

static void recovery_submit(struct member *member, void (*run)(struct disk_job *, struct disk *),
                            void (*done)(struct disk_job *))
{
    struct quorum_recovery *recovery = &member->recovery;
    recovery->has_job = true;
    recovery->job = (struct disk_job){.run = run, .done = done};
    disk_submit(member->ports.disk_queue, &recovery->job);
}

/* After an error, the next poll tries again. */
static void recovery_poll_job(struct disk_job *job, struct disk *disk)
{
    struct member *member = member_of_job(job);
    struct quorum_recovery *recovery = &member->recovery;
    const char *file = member->config->raft_state_file;
    if (recovery->must_respond)
        recovery->must_respond = recover_mailbox_write(disk, file, RECOVER_RESPONSE, &recovery->response) != ERR_OK;
    if (recovery->silent_polls < SILENT_POLLS_MAX) {
        recover_mailbox_read(disk, file, RECOVER_REQUEST, &recovery->request);
    } else {
        recover_mailbox_write(disk, file, RECOVER_REQUEST, NULL);
        recovery->request.id = 0;
    }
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
    char *parent = path_directory(config->raft_state_file);
    recovery->has_copy = disk_check_free_space(disk, parent, COPY_SPACE_FACTOR * recovery->copy_bytes, "") == ERR_OK;
    enum error error = recovery->has_copy ? copy_member_files(disk, config, recovery->copy_directory) : ERR_OK;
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

static void recovery_respond(struct member *member, enum recover_state state)
{
    struct quorum_recovery *recovery = &member->recovery;
    struct recover_message *response = &recovery->response;
    response->state = state;
    loop_entropy(member->ports.loop, &response->challenge, sizeof response->challenge);
    recovery->must_respond = true;
    if (state < RECOVER_DONE) return;

    recovery->phase = RECOVERY_IDLE;
    if (state != RECOVER_DONE) {
        logger_warn(member->ports.logger, "rejected a request of `coracle recover`", "cause=\"%.*s\"",
                    (int)strcspn(response->text, "\n"), response->text);
    }
    for (const char *line = response->text; state == RECOVER_DONE && line[0] != 0; line += line[0] == '\n') {
        int size = (int)strcspn(line, "\n");
        logger_info(member->ports.logger, "result of `coracle recover`", "text=\"%.*s\"", size, line);
        line += size;
    }
}

/* ---- the checks; each explains its result unless that is RECOVER_CHECKING, which means that it has passed ---- */

/* Sets *out to the members that the request names. An unknown name is skipped, since a member that is behind may have
   advised it. A misspelled one leaves its member unaccounted for. */
static enum recover_state recovery_parse_gone(struct member *member, member_set *out)
{
    const struct configuration *members = replog_members(member->replog);
    *out = 0;
    for (const char *rest = member->recovery.request.text; rest[0] != 0; rest += rest[0] == ',') {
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

static enum recover_state recovery_check_peers(struct member *member, member_set gone,
                                               const struct presences *presences)
{
    const struct configuration *members = replog_members(member->replog);
    const member_set *sets = presences->sets;
    member_set unconnected = sets[PRESENCE_KEPT_OUT] | sets[PRESENCE_CONNECTING] | sets[PRESENCE_REPLACED];

    /* A member that follows a leader which this one can't reach is part of a quorum. */
    member_set led = 0, requested = 0;
    for (uint32_t i = 0; i < members->count; i++) {
        if (members->items[i].id == member->state.member) continue;
        led |= (member_set)presences->logs[i].has_leader << i;
        requested |= (member_set)presences->logs[i].has_recover_request << i;
    }
    if (replog_consensus(member->replog).leader == 0 &&
        recovery_objects(member, led, "Members have a leader that this node can't reach",
                         "The cluster still has its quorum. Repair this node's connections."))
        return RECOVER_HAS_QUORUM;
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
                         "Start them. If they are gone for good, or have lost their data, add them to --gone.") ||
        recovery_objects(member, unconnected, "Members respond, but don't say which data they have",
                         "Their logs say why. Fix that, or stop them and add them to --gone."))
        return RECOVER_UNACCOUNTED;
    return RECOVER_CHECKING;
}

static enum recover_state recovery_check_data(struct member *member, const struct presence_assessment *assessed)
{
    const struct assessment *result = &assessed->result;
    member_set source = result->way != RECOVERY_NEEDS_BACKUP ? 1u << result->source : assessed->self;
    if (recovery_objects(member, source & ~assessed->self, "Another member has the newest data",
                         result->way == RECOVERY_CONTINUES
                             ? "Run the command there."
                             : "It can't continue with its files. Stop it, and run the command there without --run, "
                               "which plans a restore."))
        return RECOVER_NEWER_DATA;
    if (result->way != RECOVERY_CONTINUES) {
        recovery_explain(member,
                         "%s can't continue alone: %s.\nNo other survivor has better data. So stop this node, and run "
                         "the command without --run, which plans a restore.\n",
                         member->config->node_id,
                         member->is_witness ? "it is a witness" : "its data is corrupt or missing");
        return RECOVER_NEEDS_RESTORE;
    }
    bool is_behind = recovery_objects(member, result->ahead, "Members have newer changes, which can't be used",
                                      "To give those up, stop these members, and add them to --gone.");
    return is_behind ? RECOVER_NEWER_DATA : RECOVER_CHECKING;
}

/* The checks that need no response from a peer. */
static enum recover_state recovery_check_self(struct member *member, member_set *gone)
{
    if (!member->removed && member_has_working_leader(member)) {
        recovery_explain(member, "The cluster has a leader and a quorum, so there is nothing to recover.\n");
        return RECOVER_HAS_QUORUM;
    }
    if (replog_is_installing(member->replog)) {
        recovery_explain(member, "%s is installing a snapshot. Retry when it has finished.\n", member->config->node_id);
        return RECOVER_INVALID;
    }
    return recovery_parse_gone(member, gone);
}

/* ---- acting ---- */

/* Removes the members in `gone` and those that are being replaced, and demotes all voters that aren't in `voters`. */
static void keep_voters(const struct member *member, member_set voters, member_set gone, struct configuration *next)
{
    member_id self = member->state.member;
    for (uint32_t i = 0; i < next->count; i++) {
        if (voters >> i & 1) continue;
        if (next->items[i].role == MEMBER_VOTER) next->items[i].role = MEMBER_JOINING;
        const struct configured_member *successor = configuration_successor(next, next->items[i].id);
        if (successor != NULL && !(gone & configuration_set_of(next, successor->id))) gone |= 1u << i;
    }
    for (uint32_t i = next->count; i-- > 0;) {
        if ((gone & ~voters) >> i & 1) configuration_remove(next, next->items[i].id);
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

static void recovery_explain_result(struct member *member, member_set gone, const struct assessment *result)
{
    const struct configuration *members = replog_members(member->replog);
    const struct quorum_recovery *recovery = &member->recovery;
    struct raft_status status = replog_consensus(member->replog);
    recovery_explain(member, "%s continues %s, with its data up to entry %" PRIu64 " of term %" PRIu64 ".\n",
                     member->config->node_id, member->is_witness ? "with one data member" : "as the only voter",
                     status.last_index, status.last_term);
    if (!result->loses_nothing) {
        recovery_explain(member, "May be lost: writes that the others acknowledged after that entry. The survivors "
                                 "can't tell whether there were any.\n");
    } else {
        recovery_explain(member, "No acknowledged write is lost: each one reached at least one survivor.\n");
    }
    recovery_explain(member, "The revision jumps and the history is compacted, so watching clients start over.\n"
                             "An archiver stops until it is started with the --new-timeline that it names.\n");

    member_set others = ~gone & ~configuration_set_of(members, member->state.member) & ((1u << members->count) - 1);
    recovery_objects(member, result->voters & others, "The cluster serves once this member has caught up",
                     "Keep it running.");
    recovery_objects(member, gone, "Removed",
                     "Never start them with their old data. `coracle member add` adds new ones.");
    recovery_objects(member, others & ~result->voters, "Still members",
                     "They catch up by themselves. A node that needs a join token for that says so in its log.");
    if (recovery->has_copy) {
        recovery_explain(member, "The old files are kept in %s. Delete it once all is well.\n",
                         recovery->copy_directory);
    } else {
        recovery_explain(member, "The disk has no space for a copy of the old files.\n");
    }
}

static void recovery_force_members(struct member *member, member_set gone, struct presence_assessment *assessed)
{
    struct configuration *next = &assessed->members;
    struct raft_status status = replog_consensus(member->replog);
    recovery_explain_result(member, gone, &assessed->result);
    logger_warn(member->ports.logger, "recovering from the loss of the quorum; continuing as the only voter",
                "last_index=%" PRIu64 " gone=\"%s\"", status.last_index, member->recovery.request.text);

    /* If the removed members come back, they compare their last write with this (peer_reject.kept). */
    for (uint32_t i = 0; i < next->count; i++) {
        struct incarnation_record *record =
            gone >> i & 1 ? raft_state_peer_record(&member->state, next->items[i].id) : NULL;
        if (record != NULL)
            *record = (struct incarnation_record){.last_term = status.last_term, .last_index = status.last_index};
    }

    record_own_move(member, next);
    keep_voters(member, assessed->result.voters, gone, next);
    member_undo_removal(member);
    time_ns wall_clock = loop_wall_clock(member->ports.loop);
    member_step(member, &(struct replog_event){REPLOG_FORCE_MEMBERS, .members = next, .wall_clock = wall_clock});
    /* The committed configuration's index may have been lowered. That must be saved before the entry is written. */
    member_sync_membership(member);

    if (member->recovery.forced_at == 0) member->recovery.forced_at = member_now(member);
    member->recovery.phase = RECOVERY_COMMITTING;
    member->recovery.entry_index = replog_members(member->replog)->index;
}

static void recovery_on_copied(struct disk_job *job)
{
    struct member *member = member_of_job(job);
    struct quorum_recovery *recovery = &member->recovery;
    bool has_failed = recovery->outcome.error != ERR_OK;
    recovery->has_job = false;
    recovery->phase = RECOVERY_CONFIRMING;
    if (has_failed) recovery_explain(member, "The old files can't be kept: %s.\n", recovery->outcome.text);
    recovery_respond(member, has_failed ? RECOVER_INVALID : RECOVER_CONFIRMING);
}

/* The copy has the member's key. Its name is random, so that no other user can have prepared the directory. */
static void recovery_begin_copy(struct member *member)
{
    struct quorum_recovery *recovery = &member->recovery;
    char *parent = path_directory(member->config->raft_state_file);
    text_format(recovery->copy_directory, sizeof recovery->copy_directory, "%s/before-recovery-%" PRIu64 "-%08" PRIx32,
                parent, replog_consensus(member->replog).last_index, (uint32_t)recovery->response.challenge);
    mem_free(parent);
    recovery->copy_bytes = wal_bytes(member->wal) + snapshot_store_current(member->snapshots)->size_bytes;
    recovery_submit(member, recovery_copy_job, recovery_on_copied);
}

/* Takes the next step, after the command has shown that it still runs. */
static void recovery_advance(struct member *member)
{
    struct quorum_recovery *recovery = &member->recovery;
    member_set gone = 0;
    enum recover_state state = recovery_check_self(member, &gone);
    time_ns due = recovery->checks_since + PEERS_RECONNECT_TIME(member->config->rpc_timeout);
    if (state != RECOVER_CHECKING || member_now(member) < due) {
        recovery_respond(member, state);
        return;
    }

    struct presences presences;
    struct presence_assessment assessed;
    presence_survey(member, recovery->checks_since, &presences);
    presence_assess(member, &presences, &assessed);
    state = recovery_check_peers(member, gone, &presences);
    if (state == RECOVER_CHECKING) state = recovery_check_data(member, &assessed);
    if (state != RECOVER_CHECKING) {
        recovery_respond(member, state);
    } else if (recovery->phase == RECOVERY_CHECKING) {
        recovery_begin_copy(member);
    } else if (state_file_idle(member->startup.state_file)) { /* or the entry would overtake the next save */
        recovery_force_members(member, gone, &assessed);
    }
}

/* A witness can't commit alone, so it doesn't wait for that. */
static void recovery_continue_committing(struct member *member)
{
    raft_index index = member->recovery.entry_index;
    struct raft_status status = replog_consensus(member->replog);
    if (replog_members(member->replog)->index < index) {
        member->recovery.response.text[0] = 0;
        recovery_explain(member, "A leader has appeared, so there is nothing to recover.\n");
        recovery_respond(member, RECOVER_HAS_QUORUM);
    } else if ((member->is_witness ? status.durable_index : status.applied) >= index) {
        recovery_respond(member, RECOVER_DONE);
    }
}

/* ---- the dialog ---- */

/* Drops the current request, and takes the one that was just read, if there is one. */
static void recovery_switch_request(struct member *member)
{
    struct quorum_recovery *recovery = &member->recovery;
    if (recovery->phase == RECOVERY_CHECKING || recovery->phase == RECOVERY_CONFIRMING)
        logger_warn(member->ports.logger, "a request of `coracle recover` was withdrawn; nothing has changed", "");
    recovery->response = (struct recover_message){.id = recovery->request.id};
    recovery->silent_polls = 0;
    recovery->phase = RECOVERY_IDLE;
    if (recovery->request.id == 0) return;

    logger_warn(member->ports.logger, "checking a request of `coracle recover`", "gone=\"%s\"", recovery->request.text);
    recovery->phase = RECOVERY_CHECKING;
    recovery->checks_since = member_now(member);
    recovery_respond(member, RECOVER_CHECKING);
}

static void recovery_on_polled(struct disk_job *job)
{
    struct member *member = member_of_job(job);
    struct quorum_recovery *recovery = &member->recovery;
    const struct recover_message *request = &recovery->request;
    recovery->has_job = false;
    if (member->failed || member->closing) return;

    if (recovery->phase == RECOVERY_COMMITTING) { /* it is too late to withdraw */
        recovery_continue_committing(member);
    } else if (request->id != recovery->response.id) {
        recovery_switch_request(member);
    } else if (recovery->phase != RECOVERY_IDLE) {
        recovery->silent_polls = request->challenge == recovery->response.challenge ? 0 : recovery->silent_polls + 1;
        if (recovery->silent_polls == 0) recovery_advance(member);
    }
}

void quorum_recovery_tick(struct member *member)
{
    struct quorum_recovery *recovery = &member->recovery;
    time_ns now = member_now(member);
    if (member->closing || recovery->has_job || timer_is_running(recovery->poll, now)) return;

    bool is_busy = recovery->phase != RECOVERY_IDLE || recovery->must_respond;
    timer_set(&recovery->poll, now + (is_busy ? RECOVER_POLL_INTERVAL_MS * TIME_NS_PER_MS : IDLE_POLL_INTERVAL));
    if (is_busy || member->removed || !member_has_working_leader(member))
        recovery_submit(member, recovery_poll_job, recovery_on_polled);
}
