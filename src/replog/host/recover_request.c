/*
 * recover_request.c - the node's side of `coracle recover`: checks whether this member is the right one to fork
 * (recovery/fork.h). recovery/recover_mailbox.h has the dialog, and docs/guides/lost-quorum.md the operator's view.
 *
 *      a new request ──▶ CHECKING ──the checks pass──▶ CONFIRMING ──they still pass──▶ FORKING
 *                           └─────────────rejected, or withdrawn─┴──▶ another final state
 *
 * CHECKING lasts long enough for every running member to connect. Nothing here changes the member's data: after
 * FORKING, its owner restarts it (member_wants_fork).
 */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/param.h>

#include "replog/host/member_internal.h"

/* How often a node looks for a request. With a leader, it can only respond that there is nothing to recover. */
#define POLL_INTERVAL_WITHOUT_LEADER (500 * TIME_NS_PER_MS)
#define POLL_INTERVAL_WITH_LEADER (5 * TIME_NS_PER_S)
/* After this many polls, a silent command counts as killed. If it was only paused, its request starts over. */
#define SILENT_POLLS_MAX 30u

/* ---- the response's text ---- */

__attribute__((format(printf, 2, 3))) static void recover_explain(struct member *member, const char *format, ...)
{
    char *text = member->recover.response.text;
    size_t size = strlen(text);
    va_list arguments;
    va_start(arguments, format);
    text_vformat(text + size, sizeof member->recover.response.text - size, format, arguments);
    va_end(arguments);
}

static const char *recover_describe_log(const struct log_survey *survey, uint32_t slot)
{
    const struct peer_log *log = &survey->logs[slot];
    if (survey->unconnected >> slot & 1) return "not connected";
    if (survey->silent >> slot & 1) return "hasn't reported its log";
    if (log->is_corrupt) return "corrupt; can't fork";
    if (log->last_index == 0) return "reports no entries";
    if (survey->members.items[slot].witness) return "witness; can't fork";
    return log->is_recovering ? "may have lost entries" : "intact";
}

static void recover_explain_logs(struct member *member, const struct log_survey *survey)
{
    recover_explain(member, "%-20s %9s %12s  %s\n", "MEMBER", "LAST TERM", "LAST INDEX", "STATE");
    for (uint32_t i = 0; i < survey->members.count; i++) {
        const struct peer_log *log = &survey->logs[i];
        char name[OBSTACLE_NAMES_BYTES];
        member_set_names(&survey->members, 1u << i, name);
        if (log->is_known) {
            recover_explain(member, "%-20s %9" PRIu64 " %12" PRIu64, name, log->last_term, log->last_index);
        } else {
            recover_explain(member, "%-20s %9s %12s", name, "-", "-");
        }
        bool is_self = survey->members.items[i].id == member->state.member;
        recover_explain(member, "  %s%s\n", recover_describe_log(survey, i), is_self ? " (this node)" : "");
    }
    recover_explain(member, "\n");
}

/* Warns if a fork would change this member's address, because the old members would then never hear of it. */
static void recover_explain_address(struct member *member, const struct log_survey *survey)
{
    bool is_rejected =
        membership_is_rejected_for(&member->membership, 0) && member->membership.rejected.reason == ERR_WRONG_ADDRESS;
    if (is_rejected && !member->state.removed) {
        recover_explain(
            member, "Warning: another member still runs, and doesn't find this node at its listed address.\nIf the "
                    "others have a leader, don't fork. See 'A node has moved' in docs/guides/troubleshooting.md.\n\n");
    }

    const struct configured_member *listed = configuration_find(&survey->members, member->state.member);
    const struct member_url *url = &fork_peer_urls(member->config, listed)->items[0];
    if (listed == NULL || member_urls_contain(&listed->peer_urls, url)) return;
    char address[ADDRESS_TEXT_BYTES];
    address_format(address, sizeof address, url->host, url->port);
    recover_explain(member,
                    "Warning: a fork of this node gets a new address, %s, from its settings.\nThe old members won't "
                    "hear of it, so stop them yourself, unless they are meant to stay a separate cluster.\n\n",
                    address);
}

/* Says why a member of survey->may_be_newer is in that set. */
static const char *recover_describe_loss(const struct log_survey *survey, uint32_t slot)
{
    const struct peer_log *log = &survey->logs[slot];
    if (survey->unconnected >> slot & 1) return "it isn't connected, and may have newer writes";
    if (survey->silent >> slot & 1) return "it runs, and may have newer writes; repair its connection instead";
    if (log->is_corrupt) return "its files are corrupt, but may hold newer writes";
    if (log->last_index == 0) return "it is empty, but its disk may only have failed to mount";
    return "it has newer writes, but a witness can't fork";
}

/* Names the survivor, and the members to give up. This never prints the command: a confirmation that is already filled
   in confirms nothing, and during a partition, pasting it would stop a healthy majority. */
static void recover_explain_choice(struct member *member, const struct log_survey *survey)
{
    bool is_any_unknown = (survey->unconnected | survey->silent) != 0;
    if (is_any_unknown) {
        recover_explain(
            member,
            "This node can't tell whether the members that aren't connected are gone, or only cut off from it.\n"
            "If they still serve, a fork stops them, and drops their newer writes.\n"
            "So first run `coracle doctor` on another machine, with the endpoints of all members.\n"
            "If they can come back with their data, start them instead, and nothing is lost.\n"
            "If they run without a leader, repeat this command there. The highest last term wins, then the highest "
            "index.\n\n");
    }

    char name[OBSTACLE_NAMES_BYTES];
    member_set_names(&survey->members, configuration_set_of(&survey->members, survey->newest), name);
    recover_explain(member, RECOVER_SURVIVOR_TEXT "%s, %s.\n", name,
                    is_any_unknown ? "but only if the members that aren't connected are gone for good"
                                   : "which has the newest usable log");
    if (survey->newest != member->state.member)
        recover_explain(member, "That is another node, so repeat this command where it runs.\n");

    if (survey->may_be_newer == 0) {
        recover_explain(member, "No other member can have newer writes, so a fork needs no --gone.\n");
    } else {
        recover_explain(member, "A fork gives up the data of these members, so --gone must name each of them:\n");
    }
    for (uint32_t i = 0; i < survey->members.count; i++) {
        if (!(survey->may_be_newer >> i & 1)) continue;
        member_set_names(&survey->members, 1u << i, name);
        recover_explain(member, RECOVER_GONE_TEXT "%s: %s\n", name, recover_describe_loss(survey, i));
    }
    recover_explain(member, "Before you fork, follow 'A quorum is lost' in docs/guides/lost-quorum.md.\n");
}

/* A restore is the last resort. A member that isn't connected may be running with all data, for example at an address
   that the others don't know, and only that member can tell. */
static void recover_explain_restore(struct member *member, const struct log_survey *survey)
{
    recover_explain(member, "No connected member can fork.\n");
    if (survey->unconnected != 0) {
        char names[OBSTACLE_NAMES_BYTES];
        member_set_names(&survey->members, survey->unconnected, names);
        recover_explain(member,
                        RECOVER_UNCONNECTED_TEXT
                        "%s\n"
                        "If one of them is down, start it with its data.\n"
                        "If it already runs, it is cut off or has moved, so repeat this command where it runs.\n",
                        names);
    }
    recover_explain(member, "If no member has usable data, see 'Restoring instead' in docs/guides/lost-quorum.md.\n");
}

/* ---- the checks ---- */

/* Returns the members that have this name or ID. A member and its successor have the same name. */
static member_set recover_find_members(const struct configuration *members, struct bytes name)
{
    member_set found = 0;
    for (uint32_t i = 0; i < members->count; i++) {
        char id[sizeof "0123456789abcdef"];
        snprintf(id, sizeof id, "%016" PRIx64, members->items[i].id);
        bool has_name = name.size > 0 && bytes_equal(name, bytes_of_string(members->items[i].node_id));
        if (has_name || bytes_equal(name, bytes_of_string(id))) found |= 1u << i;
    }
    return found;
}

/* Returns true if --gone names all members whose data a fork gives up. It must name nothing but members, or an example
   that is pasted with its placeholders could fork. */
static bool recover_check_gone(struct member *member, const struct log_survey *survey)
{
    member_set gone = 0;
    for (const char *rest = member->recover.request.text; rest[0] != 0; rest += rest[0] == ',') {
        struct bytes name = bytes_of(rest, strcspn(rest, ","));
        member_set named = recover_find_members(&survey->members, name);
        if (named == 0) {
            recover_explain(member, "--gone has \"%.*s\", but this node knows no such member.\n\n",
                            (int)MIN(name.size, NODE_ID_BYTES_MAX), rest);
            return false;
        }
        gone |= named;
        rest += name.size;
    }
    if ((survey->may_be_newer & ~gone) == 0) return true;

    recover_explain(member, "--gone doesn't name all members whose data would be given up.\n\n");
    return false;
}

/* Returns RECOVER_POSSIBLE unless a cluster still exists, which a fork would compete with. */
static enum recover_state recover_check_cluster(struct member *member, const struct log_survey *survey)
{
    time_ns now = member_now(member);
    if (member->state.is_disputed) {
        recover_explain(member,
                        "This node ran alone, and has met the cluster that lists it.\nSee 'A node became a second "
                        "cluster' in docs/guides/troubleshooting.md.\n");
        return RECOVER_ELSEWHERE;
    }
    if (member->removal_state == REMOVAL_BY_FORK || timer_is_running(member->other_fork.lifetime, now)) {
        recover_explain(member, "This node has met another fork of its cluster.\nSee 'The cluster has split' in "
                                "docs/guides/troubleshooting.md.\n");
        return RECOVER_ELSEWHERE;
    }
    if (timer_is_running(member->removal_notice.lifetime, now)) {
        recover_explain(
            member, "This member was removed, and the others still run. Run this command where one of them runs.\n");
        return RECOVER_ELSEWHERE;
    }
    for (uint32_t i = 0; i < survey->members.count; i++) {
        if (!survey->logs[i].has_leader) continue;
        recover_explain(member, "The cluster has a leader and a quorum, so there is nothing to recover.\n");
        if (!member_has_working_leader(member))
            recover_explain(member, "This node can't reach that leader. Repair its connections.\n");
        return RECOVER_HAS_QUORUM;
    }
    return RECOVER_POSSIBLE;
}

/* Returns RECOVER_POSSIBLE if a fork of this member loses nothing but what the operator has given up. */
static enum recover_state recover_check_data(struct member *member, const struct log_survey *survey)
{
    const struct recover_message *request = &member->recover.request;
    if (survey->newest == 0 && survey->silent != 0) {
        recover_explain(member, "This node can't fork, and another member runs, but hasn't reported its log.\n"
                                "Repair its connection, or repeat this command where it runs.\n");
        return RECOVER_UNACCOUNTED;
    }
    if (survey->newest == 0) {
        recover_explain_restore(member, survey);
        return RECOVER_NEEDS_RESTORE;
    }

    /* A fork restarts from the files. It would lose these entries, and would have no space for its own, either. */
    struct raft_status own = replog_consensus(member->replog);
    if (survey->newest == member->state.member && wal_is_full(member->wal) && own.durable_index < own.last_index) {
        recover_explain(
            member,
            "This node's disk is out of space or inodes, and its reserve is used up.\nIts entries after index %" PRIu64
            " are only in memory, so keep it running.\nFree some space or enlarge the disk, and repeat the command.\n",
            own.durable_index);
        return RECOVER_NEEDS_SPACE;
    }

    enum recover_state state = RECOVER_POSSIBLE;
    if (survey->newest != member->state.member) {
        state = RECOVER_NEWER_DATA;
    } else if (!request->is_dry_run && !recover_check_gone(member, survey)) {
        state = RECOVER_UNACCOUNTED;
    }
    if (state != RECOVER_POSSIBLE || request->is_dry_run) recover_explain_choice(member, survey);
    return state;
}

/* Returns the next state, after the command has shown that it still runs. */
static enum recover_state recover_decide(struct member *member)
{
    struct recover_dialog *dialog = &member->recover;
    struct log_survey survey;
    log_survey_take(member, &survey);
    dialog->response.text[0] = 0;
    recover_explain_logs(member, &survey);
    if (member->stats.lacks_files) recover_explain(member, DELETED_FILES_ADVICE "\n\n");
    if (replog_current(member->replog)->disk_full)
        recover_explain(member, "Warning: this node's disk is full, so its fork would reject all puts.\n\n");

    enum recover_state state = recover_check_cluster(member, &survey);
    bool waits = !dialog->request.is_dry_run && timer_is_running(dialog->wait_for_peers, member_now(member));
    if (state != RECOVER_POSSIBLE) return state;
    if (waits) return RECOVER_CHECKING;

    recover_explain_address(member, &survey);
    state = recover_check_data(member, &survey);
    if (state != RECOVER_POSSIBLE || dialog->request.is_dry_run) return state;
    return dialog->response.state == RECOVER_CHECKING ? RECOVER_CONFIRMING : RECOVER_FORKING;
}

/* ---- the dialog ---- */

static bool recover_is_pending(const struct recover_dialog *dialog)
{
    return dialog->response.id != 0 && !recover_state_is_final(dialog->response.state);
}

static void recover_respond(struct member *member, enum recover_state state)
{
    struct recover_dialog *dialog = &member->recover;
    dialog->response.state = state;
    loop_entropy(member->ports.loop, &dialog->response.challenge, sizeof dialog->response.challenge);
    dialog->must_respond = true;
    if (!recover_state_is_final(state) || dialog->request.is_dry_run) return;

    logger_warn(member->ports.logger,
                state == RECOVER_FORKING ? "restarting as a fork, as `coracle recover` has requested"
                                         : "rejected a request of `coracle recover`",
                "verdict=%s gone=\"%s\"", recover_state_name(state), dialog->request.text);
}

/* Runs on the disk's thread. After an error, the next poll tries again. */
static void recover_poll_job(struct disk_job *job, struct disk *disk)
{
    struct member *member = CONTAINER_OF(job, struct member, recover.job);
    struct recover_dialog *dialog = &member->recover;
    const char *file = member->config->raft_state_file;
    if (dialog->must_respond)
        dialog->must_respond = recover_mailbox_write(disk, file, RECOVER_RESPONSE, &dialog->response) != ERR_OK;
    if (dialog->silent_polls < SILENT_POLLS_MAX) {
        recover_mailbox_read(disk, file, RECOVER_REQUEST, &dialog->request);
    } else {
        recover_mailbox_write(disk, file, RECOVER_REQUEST, NULL);
        dialog->request.id = 0;
    }
}

static void recover_on_polled(struct disk_job *job)
{
    struct member *member = CONTAINER_OF(job, struct member, recover.job);
    struct recover_dialog *dialog = &member->recover;
    dialog->has_job = false;
    if (member->failed || member->closing) return;

    if (dialog->response.state == RECOVER_FORKING) {
        dialog->wants_fork = true;
    } else if (dialog->request.id != dialog->response.id) {
        /* The last request was withdrawn, or another one has replaced it. */
        dialog->response = (struct recover_message){.id = dialog->request.id};
        dialog->silent_polls = 0;
        timer_set(&dialog->wait_for_peers, member_now(member) + PEERS_RECONNECT_TIME(member->config->rpc_timeout));
        if (dialog->request.id != 0) recover_respond(member, RECOVER_CHECKING);
    } else if (recover_is_pending(dialog)) {
        dialog->silent_polls = dialog->request.challenge == dialog->response.challenge ? 0 : dialog->silent_polls + 1;
        if (dialog->silent_polls == 0) recover_respond(member, recover_decide(member));
    }
}

time_ns recover_request_deadline(const struct member *member)
{
    const struct recover_dialog *dialog = &member->recover;
    if (member->replog == NULL || member->closing || dialog->has_job) return TIME_NS_NEVER;
    if (recover_is_pending(dialog) || dialog->must_respond)
        return dialog->polled_at + RECOVER_POLL_INTERVAL_MS * TIME_NS_PER_MS;

    bool has_leader = replog_current(member->replog)->leader != 0;
    return dialog->polled_at + (has_leader ? POLL_INTERVAL_WITH_LEADER : POLL_INTERVAL_WITHOUT_LEADER);
}

void recover_request_tick(struct member *member)
{
    struct recover_dialog *dialog = &member->recover;
    if (member_now(member) < recover_request_deadline(member)) return;
    dialog->polled_at = member_now(member);
    dialog->has_job = true;
    dialog->job = (struct disk_job){.run = recover_poll_job, .done = recover_on_polled};
    disk_submit(member->ports.disk_queue, &dialog->job);
}

bool member_wants_fork(const struct member *member)
{
    return member->recover.wants_fork;
}
