/*
 * proposals.c - pending commands: appended locally on the leader, or forwarded to the leader as the same encoded bytes.
 *
 * Each command gets a sequence number, by which this member recognizes the entry when it applies it. Only then does the
 * client get its response (durability rule 4 in raft/raft.h). This member stops tracking a command that times out, but
 * the command may still be applied.
 *
 * A command that exceeds a budget (write_budgets.c) waits in a queue in which owners take turns: first on the member
 * that received it, and then on the leader.
 *
 * A command is retried, with a new sequence number, only if it isn't in any log and can never get there. That is known
 * in three cases:
 * - There was no leader when the command arrived.
 * - The leader replied that it didn't append the command.
 * - The first entry of a later term has been applied, and the command wasn't applied before it. The command can't come
 *   later in the log either: terms in a log never decrease, and a forwarded command may only be appended in the term in
 *   which it was forwarded.
 *
 * A command that may have been lost with a connection is retransmitted with the same sequence number and term. If both
 * copies reach the log, only the first is applied (dedup.h).
 */
#include <inttypes.h>

#include <sys/param.h>

#include "base/probe.h"
#include "replog/core/replog_internal.h"

static struct proposal *proposal_slot(struct replog *replog, uint64_t sequence)
{
    return &replog->writes[sequence % REQUEST_SLOTS];
}

static struct proposal *proposal_find(struct replog *replog, uint64_t sequence)
{
    struct proposal *write = proposal_slot(replog, sequence);
    return sequence != 0 && write->sequence == sequence ? write : NULL;
}

static void proposal_release(struct replog *replog, struct proposal *write)
{
    shares_release(&replog->write_shares, write->owner, write->weight);
    replog->write_bytes -= write->entry->record_bytes;
    entry_unref(write->entry);
    if (write->waits_for != 0) replog->deferred_count--;
    *write = (struct proposal){0};
    replog->write_count--;
    while (replog->oldest_sequence < replog->next_sequence &&
           proposal_slot(replog, replog->oldest_sequence)->sequence != replog->oldest_sequence) {
        replog->oldest_sequence++;
    }
}

static void proposal_fail(struct replog *replog, struct proposal *write, enum error error)
{
    replog->proposals_failed++;
    replog_respond(replog, write->request, error);
    proposal_release(replog, write);
}

/* Fails a command whose outcome is unknown, because it may be in a log. */
static void proposal_abandon(struct replog *replog, struct proposal *write, enum error error)
{
    struct replog_response response = {
        .request = write->request, .error = error, .given_up = entry_identity(write->entry), .term = write->term};
    replog->proposals_failed++;
    if (response.request != 0) replog->functions->respond(replog->machine, &response);
    proposal_release(replog, write);
}

static uint64_t proposal_next_sequence(struct replog *replog)
{
    /* Skip slots that are still in use by commands from an earlier pass over the ring. */
    while (proposal_slot(replog, replog->next_sequence)->sequence != 0) replog->next_sequence++;
    return replog->next_sequence++;
}

bool proposals_entry_is_valid(const struct entry *entry)
{
    struct entry_identity identity = entry_identity(entry);
    /* Reject an entry without an identity. Applying it would record member ID 0 in the duplicate-detection state
       (dedup.h), and a snapshot with that ID can't be loaded. */
    if (identity.origin == 0 || identity.sequence == 0) return false;
    if (entry_type_of(entry) == ENTRY_COMMAND) return true;
    struct configuration members;
    return configuration_of_entry(entry, &members);
}

/* Returns true if new data could only be committed with the help of a full disk. That would use up the space that the
   member keeps for deletes. */
static bool quorum_needs_full_disk(const struct replog *replog)
{
    if (replog->current.disk_full) return true;
    bool is_any_full = false;
    for (uint32_t i = 0; i < replog->peer_view_count; i++) is_any_full |= replog->peer_views[i].is_full;
    if (!is_any_full) return false;

    const struct configuration *members = raft_members(replog->raft);
    member_set active = configuration_set_of(members, replog->config.raft.self), with_space = active;
    for (uint32_t i = 0; i < replog->peer_view_count; i++) {
        const struct peer_view *view = &replog->peer_views[i];
        if (!raft_peer_status(replog->raft, view->id).recently_active) continue;
        active |= configuration_set_of(members, view->id);
        if (!view->is_full) with_space |= configuration_set_of(members, view->id);
    }
    return configuration_is_quorum(members, active) && !configuration_is_quorum(members, with_space);
}

/* Returns true if this member leads, and could only commit with the help of a member whose files were deleted. */
static bool quorum_needs_deleted_files(const struct replog *replog)
{
    bool is_any_lacking = replog->current.lacks_files;
    for (uint32_t i = 0; i < replog->peer_view_count; i++) is_any_lacking |= replog->peer_views[i].lacks_files;
    if (!is_any_lacking || raft_status(replog->raft).role != RAFT_LEADER) return false;

    const struct configuration *members = raft_members(replog->raft);
    member_set intact = replog->current.lacks_files ? 0 : configuration_set_of(members, replog->config.raft.self);
    for (uint32_t i = 0; i < replog->peer_view_count; i++) {
        const struct peer_view *view = &replog->peer_views[i];
        if (!view->lacks_files && raft_peer_status(replog->raft, view->id).recently_active)
            intact |= configuration_set_of(members, view->id);
    }
    return !configuration_is_quorum(members, intact);
}

/* Returns an error, usually ERR_NO_SPACE or ERR_FILES_DELETED, if this member leads, and must reject the entry because
   too few disks can store it. A membership change may be the way out, and has its own checks. */
static enum error proposal_check_disks(const struct replog *replog, const struct entry *entry)
{
    bool may_help = entry_type_of(entry) != ENTRY_COMMAND && !replog->current.lacks_files;
    if (!may_help && quorum_needs_deleted_files(replog)) return ERR_FILES_DELETED;

    if (!quorum_needs_full_disk(replog) || raft_status(replog->raft).role != RAFT_LEADER) return ERR_OK;
    if (replog->current.disk_exhausted || proposals_blocked_by_disk(replog)) return ERR_NO_SPACE;
    if (entry_type_of(entry) != ENTRY_COMMAND) return ERR_OK;
    const struct replog_command_callbacks *commands = &replog->functions->commands;
    return commands->check_on_full_disk != NULL ? commands->check_on_full_disk(replog->machine, entry) : ERR_NO_SPACE;
}

/*
 * Appends an entry to the local log, and takes ownership of it. Local, forwarded and internal commands all pass through
 * here. The entry is validated first, because Raft would commit an invalid one like any other. Errors: ERR_BAD_REQUEST
 * if it is invalid, and those of proposal_check_disks, commands.before_append, RAFT_PROPOSE and
 * member_change_prepare.
 */
static enum error proposal_append(struct replog *replog, struct entry *entry, uint64_t requester,
                                  struct replog_effects *effects)
{
    if (replog->config.raft.witness) { /* a witness can't validate the entry, and is about to transfer leadership */
        entry_unref(entry);
        return ERR_NO_LEADER;
    }
    enum error disk_error = proposal_check_disks(replog, entry);
    if (disk_error != ERR_OK) {
        entry_unref(entry);
        return disk_error;
    }
    if (entry_type_of(entry) == ENTRY_MEMBERSHIP) {
        struct entry *request = entry;
        enum error error = member_change_prepare(replog, request, requester, &entry);
        entry_unref(request);
        if (error != ERR_OK) return error;
    }
    enum error rejected = proposals_entry_is_valid(entry) ? ERR_OK : ERR_BAD_REQUEST;
    if (rejected == ERR_OK && entry_type_of(entry) == ENTRY_COMMAND &&
        replog->functions->commands.before_append != NULL) {
        rejected = replog->functions->commands.before_append(replog->machine, entry, effects);
    }
    if (rejected == ERR_BAD_REQUEST) {
        logger_error(replog->logger, "rejected a command that cannot be decoded", "bytes=%zu",
                     entry_payload_bytes(entry).size);
    }
    if (rejected != ERR_OK) {
        entry_unref(entry);
        return rejected;
    }
    replog_step_raft(replog, &(struct raft_event){.type = RAFT_PROPOSE, .entry = entry}, effects);
    return effects->raft.propose_error;
}

/* ---- waiting ---- */

/* Queues the proposal until there is a leader, or until `retry_at`. Takes ownership of the proposal's entry. */
static void proposal_wait_for_leader(struct replog *replog, const struct proposal *proposal, time_ns retry_at)
{
    struct waiting_proposals *waiting = &replog->waiting_proposals;
    MEM_GROW(waiting->items, waiting->count, waiting->capacity);
    waiting->items[waiting->count++] = *proposal;
    shares_charge(&replog->waiting_shares, proposal->owner, proposal->waiting_bytes);
    timer_set_earliest(&waiting->retry, retry_at);
    timer_set_earliest(&replog->writes_timer, proposal->deadline);
}

/* Queues the command for a retry. The caller must know that the command isn't in any log: the retry gets a new
   identity, so a duplicate wouldn't be detected. */
static void proposal_requeue(struct replog *replog, struct proposal *write, time_ns retry_at)
{
    entry_ref(write->entry);
    proposal_wait_for_leader(replog, write, retry_at);
    proposal_release(replog, write);
}

/* Returns when to retry a command that no leader has accepted. The delay rarely matters: a leader that rejects a
   command is usually about to step down, and a change of leader triggers the retry immediately. */
static time_ns proposal_retry_time(const struct replog *replog)
{
    return replog->current.now + replog->config.raft.election_timeout / 4;
}

static void proposal_fail_waiting(struct replog *replog, const struct proposal *proposal, enum error error)
{
    replog->proposals_failed++;
    replog_respond(replog, proposal->request, error);
    shares_release(&replog->waiting_shares, proposal->owner, proposal->waiting_bytes);
    entry_unref(proposal->entry);
}

/* Queues the proposal until it fits into the budgets. Takes ownership of the proposal's entry. */
static void proposal_wait_for_turn(struct replog *replog, const struct proposal *proposal, bool is_from_peer)
{
    PROBE(WRITE_WAITS_FOR_TURN);
    struct queued_proposal *queued = mem_alloc(sizeof *queued);
    *queued = (struct queued_proposal){.proposal = *proposal, .is_from_peer = is_from_peer};
    fair_queue_push(&replog->write_queue, &queued->item, proposal->owner,
                    write_budgets_is_admin(replog, proposal->requester), replog->config.raft.seed);
    shares_charge(&replog->waiting_shares, proposal->owner, proposal->waiting_bytes);
    timer_set_earliest(&replog->writes_timer, proposal->deadline);
}

/* ---- in flight ---- */

bool proposals_blocked_by_disk(const struct replog *replog)
{
    return replog->current.disk_full && replog_disk_hangs(replog);
}

static void proposal_forward(struct replog *replog, const struct proposal *write, struct replog_effects *effects)
{
    struct peer_message message = {.type = PEER_FORWARD,
                                   .from = replog->config.raft.self,
                                   .to = write->leader,
                                   .term = write->term,
                                   .forward = {.entry = entry_ref(write->entry),
                                               .incarnation = replog->config.incarnation,
                                               .sequence = write->sequence,
                                               .requester = write->requester,
                                               .owner = write->owner}};
    raft_effects_add_message(&effects->raft, &message);
}

/* Returns an entry that the caller may modify: `entry` itself if it has no other references, or else a copy. Takes
   ownership of `entry`. */
static struct entry *proposal_unshare_entry(struct entry *entry)
{
    if (entry->refs == 1) return entry;
    struct bytes payload = entry_payload_bytes(entry);
    struct entry *copy = entry_new(entry_type_of(entry), payload.size);
    memcpy(entry_payload(copy), payload.data, payload.size);
    entry_unref(entry);
    return copy;
}

static void proposal_set_identity(const struct replog *replog, struct entry *entry, uint64_t sequence)
{
    struct entry_identity identity = {
        .origin = replog->config.raft.self, .incarnation = replog->config.incarnation, .sequence = sequence};
    entry_set_identity(entry, &identity);
}

/* Gives the command a new identity, and appends it or forwards it to the leader. If there is no leader, queues the
   command. Takes ownership of the proposal's entry, unless it returns false because the command doesn't fit yet. */
static bool proposal_try_dispatch(struct replog *replog, struct proposal *proposal, struct replog_effects *effects)
{
    if (!write_budgets_fit_window(replog, proposal)) return false;
    struct raft_status status = raft_status(replog->raft);
    if (status.leader == 0) {
        PROBE(WRITE_WAITS_FOR_LEADER);
        proposal_wait_for_leader(replog, proposal, proposal_retry_time(replog));
        return true;
    }
    if (!write_budgets_fit_backlog(replog, &status, proposal)) return false;

    shares_charge(&replog->write_shares, proposal->owner, proposal->weight);
    uint64_t sequence = proposal_next_sequence(replog);
    struct proposal *write = proposal_slot(replog, sequence);
    *write = *proposal;
    write->sequence = sequence;
    write->expires = proposal->deadline;
    write->term = status.term;
    write->leader = status.role == RAFT_LEADER ? 0 : status.leader;
    write->is_retransmitted = false;
    write->waits_for = 0;
    if (replog->write_count++ == 0) replog->oldest_sequence = sequence;
    struct entry *entry = write->entry = proposal_unshare_entry(proposal->entry);
    replog->write_bytes += entry->record_bytes;
    proposal_set_identity(replog, entry, sequence);
    if (status.role == RAFT_LEADER) {
        enum error error = proposal_append(replog, entry_ref(entry), proposal->requester, effects);
        if (error == ERR_NO_LEADER) {
            proposal_requeue(replog, write, proposal_retry_time(replog));
            return true;
        }
        if (error != ERR_OK) {
            proposal_fail(replog, write, error);
            return true;
        }
        write_budgets_charge_backlog(replog, proposal, effects->raft.proposed_index);
    } else {
        if (replog->config.forward_timeout != 0)
            write->expires = MIN(write->expires, replog->current.now + replog->config.forward_timeout);
        proposal_forward(replog, write, effects);
    }
    timer_set_earliest(&replog->writes_timer, write->expires);
    return true;
}

/* Takes ownership of the proposal's entry. */
static void proposal_dispatch(struct replog *replog, struct proposal *proposal, struct replog_effects *effects)
{
    if (replog->write_queue.count > 0 || !proposal_try_dispatch(replog, proposal, effects))
        proposal_wait_for_turn(replog, proposal, false);
}

void proposals_submit(struct replog *replog, const struct replog_request *request, struct replog_effects *effects)
{
    enum error rejected = ERR_OK;
    struct proposal proposal = {.request = request->id,
                                .entry = request->proposal.entry,
                                .requester = request->requester,
                                .deadline = replog_request_deadline(replog, request),
                                .waits_for_ready = request->waits_for_ready,
                                .owner = request->owner};
    write_budgets_weigh(&replog->config, &proposal, request->proposal.work);
    if (replog->current.diverged) rejected = ERR_DIVERGED;
    if (proposals_blocked_by_disk(replog)) rejected = ERR_NO_SPACE;
    if (!write_budgets_may_wait(replog, &proposal)) rejected = ERR_OVERLOADED;
    if (replog->current.lacks_files) rejected = ERR_FILES_DELETED;
    if (replog->stopped) rejected = ERR_SHUTTING_DOWN;
    if (rejected != ERR_OK) {
        entry_unref(request->proposal.entry);
        replog->proposals_failed++;
        replog_respond(replog, request->id, rejected);
        return;
    }
    proposal_dispatch(replog, &proposal, effects);
}

void proposals_retry_waiting(struct replog *replog, struct replog_effects *effects)
{
    struct waiting_proposals waiting = replog->waiting_proposals;
    if (waiting.count == 0 || !timer_has_expired(waiting.retry, replog->current.now)) return;
    replog->waiting_proposals = (struct waiting_proposals){0};
    for (uint32_t i = 0; i < waiting.count; i++) {
        shares_release(&replog->waiting_shares, waiting.items[i].owner, waiting.items[i].waiting_bytes);
        proposal_dispatch(replog, &waiting.items[i], effects);
    }
    mem_free(waiting.items);
}

void proposals_leader_changed(struct replog *replog)
{
    timer_set(&replog->waiting_proposals.retry, replog->current.now);
}

enum error replog_propose_own(struct replog *replog, struct entry *entry, struct replog_effects *effects)
{
    proposal_set_identity(replog, entry, proposal_next_sequence(replog));
    return proposal_append(replog, entry, 0, effects);
}

void proposals_fork(struct replog *replog, const struct configuration *members, time_ns wall_clock,
                    struct replog_effects *effects)
{
    struct entry *entry = configuration_recovery_entry(members, wall_clock);
    proposal_set_identity(replog, entry, proposal_next_sequence(replog));
    replog_step_raft(replog, &(struct raft_event){RAFT_FORK, .entry = entry}, effects);
}

void proposals_jump_if_needed(struct replog *replog, struct replog_effects *effects)
{
    if (!effects->raft.needs_jump) return;
    logger_info(replog->logger, "a majority runs on copied files, which may lack the last writes; the revision jumps",
                "last_index=%" PRIu64, raft_status(replog->raft).last_index);
    struct entry *entry = configuration_recovery_entry(replog_members(replog), replog->wall_clock);
    proposal_set_identity(replog, entry, proposal_next_sequence(replog));
    replog_step_raft(replog, &(struct raft_event){RAFT_JUMP, .entry = entry}, effects);
}

/* ---- forwarded ---- */

void proposals_retransmit(struct replog *replog, member_id peer, struct replog_effects *effects)
{
    for (uint64_t sequence = replog->oldest_sequence; sequence < replog->next_sequence; sequence++) {
        struct proposal *write = proposal_find(replog, sequence);
        if (write == NULL || write->leader != peer) continue;
        /* A membership change takes effect when it is appended, before duplicates are detected. */
        if (entry_type_of(write->entry) != ENTRY_COMMAND) continue;

        write->is_retransmitted = true;
        proposal_forward(replog, write, effects);
    }
}

/* Replies that a forwarded command wasn't appended, which allows the sender to retry it. The PEER_FORWARD message may
   be duplicated, and all copies must have the same outcome, or the command could be applied twice. So a rejected command
   is recorded, and isn't appended later. */
static void proposal_send_rejection(struct replog *replog, struct entry_identity identity, enum error reason,
                                    struct replog_effects *effects)
{
    PROBE(FORWARD_REJECTED);
    if (reason != ERR_BAD_REQUEST) {
        dedup_reserve_slot(&replog->forwards_rejected, raft_members(replog->raft));
        dedup_record(&replog->forwards_rejected, identity.origin, identity.incarnation, identity.sequence);
    }
    struct peer_message reply = {
        .type = PEER_FORWARD_REPLY,
        .from = replog->config.raft.self,
        .to = identity.origin,
        .forward_reply = {
            .incarnation = identity.incarnation, .sequence = identity.sequence, .rejected = true, .reason = reason}};
    raft_effects_add_message(&effects->raft, &reply);
}

/* Rejects the message's command, unless another copy of it was appended or queued. */
static void proposal_reject_forward(struct replog *replog, const struct peer_message *message, enum error reason,
                                    struct replog_effects *effects)
{
    const struct peer_forward *forward = &message->forward;
    if (dedup_contains(&replog->forwards_accepted, message->from, forward->incarnation, forward->sequence)) return;
    struct entry_identity identity = {
        .origin = message->from, .incarnation = forward->incarnation, .sequence = forward->sequence};
    proposal_send_rejection(replog, identity, reason, effects);
}

/* Appends or queues a valid forwarded command. Errors: ERR_OVERLOADED, and those of proposal_append. */
static enum error proposal_accept_forward(struct replog *replog, const struct peer_message *message,
                                          struct replog_effects *effects)
{
    const struct peer_forward *forward = &message->forward;
    struct proposal proposal = {.entry = forward->entry,
                                .requester = forward->requester,
                                .deadline = TIME_NS_NEVER,
                                .expires = replog->current.now + replog->config.request_timeout,
                                .owner = forward->owner != 0 ? forward->owner : forward->requester,
                                .term = message->term};
    struct raft_status status = raft_status(replog->raft);
    bool is_next = replog->write_queue.count == 0 || proposal.owner == 0;
    if (is_next && write_budgets_fit_backlog(replog, &status, &proposal)) {
        enum error error = proposal_append(replog, entry_ref(proposal.entry), proposal.requester, effects);
        if (error == ERR_OK) write_budgets_charge_backlog(replog, &proposal, effects->raft.proposed_index);
        return error;
    }

    /* Only the first copy is queued, and no later one overtakes it. So a queued command can still be rejected. */
    if (dedup_contains(&replog->forwards_accepted, message->from, forward->incarnation, forward->sequence))
        return ERR_OK;
    write_budgets_weigh(&replog->config, &proposal, 0);
    if (!write_budgets_may_wait(replog, &proposal)) return ERR_OVERLOADED;
    entry_ref(proposal.entry);
    proposal_wait_for_turn(replog, &proposal, true);
    return ERR_OK;
}

/* Like proposal_try_dispatch, for a queued command of another member. */
static bool proposal_try_append_forward(struct replog *replog, struct proposal *proposal,
                                        struct replog_effects *effects)
{
    /* A stale command goes back to its member, which knows whether the client still waits. If too many commands of that
       member have overtaken it, it would count as a duplicate, and needs a new identity. */
    struct raft_status status = raft_status(replog->raft);
    struct entry_identity identity = entry_identity(proposal->entry);
    bool is_stale =
        proposal->term != status.term || proposal->expires <= replog->current.now ||
        configuration_find(raft_members(replog->raft), identity.origin) == NULL ||
        dedup_is_too_old(&replog->forwards_accepted, identity.origin, identity.incarnation, identity.sequence);
    if (!is_stale && !write_budgets_fit_backlog(replog, &status, proposal)) return false;

    enum error error =
        is_stale ? ERR_NO_LEADER : proposal_append(replog, entry_ref(proposal->entry), proposal->requester, effects);
    if (error == ERR_OK) {
        write_budgets_charge_backlog(replog, proposal, effects->raft.proposed_index);
    } else {
        proposal_send_rejection(replog, identity, error, effects);
    }
    entry_unref(proposal->entry);
    return true;
}

void proposals_on_forward(struct replog *replog, const struct peer_message *message, struct replog_effects *effects)
{
    const struct peer_forward *forward = &message->forward;
    struct entry_identity identity = entry_identity(forward->entry);
    /* Reject commands from non-members. Duplicates are detected only for members (dedup.h), so such a
       command could be applied twice. */
    if (configuration_find(raft_members(replog->raft), message->from) == NULL) {
        proposal_reject_forward(replog, message, ERR_NO_LEADER, effects);
        return;
    }
    if (identity.origin == 0 || identity.origin != message->from || identity.sequence != forward->sequence ||
        identity.incarnation != forward->incarnation) {
        logger_error(replog->logger, "rejected an invalid forwarded command", "from=%016" PRIx64, message->from);
        proposal_reject_forward(replog, message, ERR_BAD_REQUEST, effects);
        return;
    }
    if (replog->current.diverged) {
        proposal_reject_forward(replog, message, ERR_DIVERGED, effects);
        return;
    }
    /* Ignore a command that is already applied, or that is too old for duplicate detection to tell
       (dedup.h). */
    if (dedup_contains(&replog->dedup, identity.origin, identity.incarnation, identity.sequence)) return;
    enum error error = ERR_NO_LEADER;
    bool rejected =
        dedup_contains(&replog->forwards_rejected, identity.origin, identity.incarnation, identity.sequence);
    if (!rejected && message->term == raft_current_term(replog->raft)) {
        error = proposal_accept_forward(replog, message, effects);
    }
    if (error != ERR_OK) {
        proposal_reject_forward(replog, message, error, effects);
    } else {
        dedup_reserve_slot(&replog->forwards_accepted, raft_members(replog->raft));
        dedup_record(&replog->forwards_accepted, identity.origin, identity.incarnation, identity.sequence);
    }
}

void proposals_on_forward_reply(struct replog *replog, const struct peer_message *message)
{
    const struct peer_forward_reply *reply = &message->forward_reply;
    if (!reply->rejected || reply->incarnation != replog->config.incarnation) return;
    struct proposal *write = proposal_find(replog, reply->sequence);
    if (write == NULL || write->leader == 0) return;
    /* The leader may have appended the first copy, and restarted before it rejected the second. */
    if (write->is_retransmitted) return;

    enum error reason = reply->reason > ERR_OK && reply->reason < ERROR_COUNT ? reply->reason : ERR_INTERNAL;
    if (reason != ERR_NO_LEADER) {
        proposal_fail(replog, write, reason);
        return;
    }
    /* The command wasn't appended, so retry it with the next leader, which may already be known. */
    PROBE(FORWARDED_AGAIN);
    struct raft_status status = raft_status(replog->raft);
    proposal_requeue(replog, write, status.leader == message->from ? proposal_retry_time(replog) : replog->current.now);
}

/* ---- the queue ---- */

struct queue_visit {
    struct replog *replog;
    struct replog_effects *effects;
    time_ns due; /* commands whose deadline isn't later fail with `error` */
    enum error error;
};

static bool proposal_take_if_it_fits(struct fair_item *item, void *user)
{
    const struct queue_visit *visit = user;
    struct queued_proposal *queued = CONTAINER_OF(item, struct queued_proposal, item);
    bool is_taken = queued->is_from_peer ? proposal_try_append_forward(visit->replog, &queued->proposal, visit->effects)
                                         : proposal_try_dispatch(visit->replog, &queued->proposal, visit->effects);
    if (!is_taken) return false;
    shares_release(&visit->replog->waiting_shares, queued->proposal.owner, queued->proposal.waiting_bytes);
    mem_free(queued);
    return true;
}

static bool proposal_fail_if_due(struct fair_item *item, void *user)
{
    const struct queue_visit *visit = user;
    struct queued_proposal *queued = CONTAINER_OF(item, struct queued_proposal, item);
    if (queued->proposal.deadline > visit->due) {
        timer_set_earliest(&visit->replog->writes_timer, queued->proposal.deadline);
        return false;
    }
    proposal_fail_waiting(visit->replog, &queued->proposal, visit->error);
    mem_free(queued);
    return true;
}

/* Fails the queued commands whose deadline is no later than `due`. Those of other members get no response. */
static void proposals_fail_queued(struct replog *replog, time_ns due, enum error error)
{
    fair_queue_sweep(&replog->write_queue, proposal_fail_if_due,
                     &(struct queue_visit){replog, .due = due, .error = error});
}

void proposals_serve_queue(struct replog *replog, struct replog_effects *effects)
{
    replog->queue_served_at = replog->current.applied;
    fair_queue_serve(&replog->write_queue, proposal_take_if_it_fits, &(struct queue_visit){replog, .effects = effects});
}

/* ---- completion ---- */

bool proposals_find_request(const struct replog *replog, const struct entry_identity *identity, uint64_t *request)
{
    if (identity->origin != replog->config.raft.self || identity->incarnation != replog->config.incarnation)
        return false;
    const struct proposal *write = &replog->writes[identity->sequence % REQUEST_SLOTS];
    if (write->sequence != identity->sequence) return false;
    *request = write->request;
    return true;
}

bool replog_may_have_applied(const struct replog *replog, const struct entry_identity *identity)
{
    return dedup_contains(&replog->dedup, identity->origin, identity->incarnation, identity->sequence);
}

void proposals_on_applied(struct replog *replog, const struct entry_identity *identity, uint64_t waits_for)
{
    if (identity->origin != replog->config.raft.self) {
        struct peer_view *peer_view = replog_peer_view(replog, identity->origin);
        if (peer_view != NULL) peer_view->replied = identity->sequence;
        return;
    }
    uint64_t request;
    if (!proposals_find_request(replog, identity, &request)) return;
    struct proposal *write = proposal_slot(replog, identity->sequence);
    if (waits_for == 0) {
        proposal_release(replog, write);
        return;
    }
    write->waits_for = waits_for;
    replog->deferred_count++;
}

void proposals_complete_deferred(struct replog *replog)
{
    if (replog->deferred_count == 0) return;
    for (uint64_t sequence = replog->oldest_sequence; sequence < replog->next_sequence; sequence++) {
        struct proposal *write = proposal_find(replog, sequence);
        if (write == NULL || write->waits_for == 0) continue;
        if (!replog->functions->commands.is_complete(replog->machine, write->waits_for)) continue;
        replog_respond(replog, write->request, ERR_OK);
        proposal_release(replog, write);
    }
}

/* Sends the new commit index to each member whose forwarded commands the leader has just applied. That member can then
   apply them too, and respond to its clients, without waiting for a heartbeat. */
void proposals_flush(struct replog *replog, struct replog_effects *effects)
{
    struct raft_status status = raft_status(replog->raft);
    for (uint32_t i = 0; i < replog->peer_view_count; i++) {
        struct peer_view *peer_view = &replog->peer_views[i];
        if (peer_view->replied != 0 && status.role == RAFT_LEADER) {
            struct peer_message reply = {.type = PEER_FORWARD_REPLY,
                                         .from = replog->config.raft.self,
                                         .to = peer_view->id,
                                         .term = status.term,
                                         .forward_reply = {.sequence = peer_view->replied, .commit = status.commit}};
            raft_effects_add_message(&effects->raft, &reply);
        }
        peer_view->replied = 0;
    }
}

/* Fails the waiting commands whose deadline has passed. They aren't in any log, so their clients can safely retry. */
static void proposals_expire_waiting(struct replog *replog)
{
    struct waiting_proposals *waiting = &replog->waiting_proposals;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < waiting->count; i++) {
        if (waiting->items[i].deadline > replog->current.now) {
            timer_set_earliest(&replog->writes_timer, waiting->items[i].deadline);
            waiting->items[kept++] = waiting->items[i];
        } else {
            proposal_fail_waiting(replog, &waiting->items[i], ERR_NO_LEADER);
        }
    }
    waiting->count = kept;
}

void proposals_expire(struct replog *replog)
{
    if (!timer_has_expired(replog->writes_timer, replog->current.now)) return;
    timer_stop(&replog->writes_timer);
    for (uint64_t sequence = replog->oldest_sequence; sequence < replog->next_sequence; sequence++) {
        struct proposal *write = proposal_find(replog, sequence);
        if (write == NULL) continue;
        if (write->expires <= replog->current.now) {
            proposal_abandon(replog, write, ERR_TIMEOUT);
        } else {
            timer_set_earliest(&replog->writes_timer, write->expires);
        }
    }
    proposals_expire_waiting(replog);

    /* The queue may be very long, so its scans take only a small part of the time, however often deadlines pass. */
    if (timer_is_running(replog->queue_scan_pause, replog->current.now)) {
        timer_set_earliest(&replog->writes_timer, replog->queue_scan_pause.at);
        return;
    }
    proposals_fail_queued(replog, replog->current.now, ERR_TIMEOUT);
    timer_set(&replog->queue_scan_pause, replog->current.now + replog->write_queue.count / 1000 * TIME_NS_PER_MS);
}

void proposals_limit_deadlines(struct replog *replog, time_ns deadline)
{
    for (uint64_t sequence = replog->oldest_sequence; sequence < replog->next_sequence; sequence++) {
        struct proposal *write = proposal_find(replog, sequence);
        if (write != NULL && write->expires > deadline) write->expires = deadline;
    }
    timer_set_earliest(&replog->writes_timer, deadline);
}

void proposals_new_term(struct replog *replog, raft_term term)
{
    if (replog->write_count == 0) return;
    for (uint64_t sequence = replog->oldest_sequence; sequence < replog->next_sequence; sequence++) {
        struct proposal *write = proposal_find(replog, sequence);
        if (write == NULL || write->term >= term || write->waits_for != 0) continue;
        PROBE(WRITE_LOST_WITH_LEADER);
        proposal_requeue(replog, write, replog->current.now);
    }
}

void proposals_after_install(struct replog *replog)
{
    for (uint64_t sequence = replog->oldest_sequence; sequence < replog->next_sequence; sequence++) {
        struct proposal *write = proposal_find(replog, sequence);
        if (write != NULL &&
            dedup_contains(&replog->dedup, replog->config.raft.self, replog->config.incarnation, sequence)) {
            proposal_abandon(replog, write, ERR_TIMEOUT);
        }
    }
}

void proposals_abandon_all(struct replog *replog, enum error error)
{
    for (uint64_t sequence = replog->oldest_sequence; sequence < replog->next_sequence; sequence++) {
        struct proposal *write = proposal_find(replog, sequence);
        if (write != NULL) proposal_abandon(replog, write, error);
    }
}

void proposals_reject_waiting(struct replog *replog, enum error error)
{
    struct waiting_proposals *waiting = &replog->waiting_proposals;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < waiting->count; i++) {
        if (replog_request_outlasts(waiting->items[i].waits_for_ready, error)) {
            waiting->items[kept++] = waiting->items[i];
        } else {
            proposal_fail_waiting(replog, &waiting->items[i], error);
        }
    }
    waiting->count = kept;
    proposals_fail_queued(replog, TIME_NS_NEVER, error);
}

time_ns proposals_deadline(const struct replog *replog)
{
    const struct waiting_proposals *waiting = &replog->waiting_proposals;
    if (replog->write_count + waiting->count + replog->write_queue.count == 0) return TIME_NS_NEVER;
    if (replog->write_queue.count > 0 && replog->queue_served_at != replog->current.applied) return replog->current.now;
    time_ns deadline = timer_deadline(replog->writes_timer);
    return waiting->count > 0 ? MIN(timer_deadline(waiting->retry), deadline) : deadline;
}

static bool proposal_free_queued(struct fair_item *item, void *user)
{
    (void)user;
    struct queued_proposal *queued = CONTAINER_OF(item, struct queued_proposal, item);
    entry_unref(queued->proposal.entry);
    mem_free(queued);
    return true;
}

void proposals_free(struct replog *replog)
{
    for (uint64_t sequence = replog->oldest_sequence; sequence < replog->next_sequence; sequence++) {
        struct proposal *write = proposal_find(replog, sequence);
        if (write != NULL) entry_unref(write->entry);
    }
    mem_free(replog->writes);
    struct waiting_proposals *waiting = &replog->waiting_proposals;
    for (uint32_t i = 0; i < waiting->count; i++) entry_unref(waiting->items[i].entry);
    mem_free(waiting->items);
    fair_queue_sweep(&replog->write_queue, proposal_free_queued, NULL);
    shares_free(&replog->waiting_shares);
    shares_free(&replog->write_shares);
}
