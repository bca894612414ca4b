/* raft.c - starts Raft, dispatches its events, and reports its status. */
#include "replog/raft/raft_internal.h"

#include <sys/param.h>

/* A follower caches at most cache_bytes_max divided by this number, because its cached entries are useful only if it
   becomes the leader. */
#define FOLLOWERS_CACHE_PART 8u

struct raft *raft_new(const struct raft_config *config, const struct raft_boot *boot, struct logger *logger)
{
    CHECK(config->heartbeat_interval > 0 && config->heartbeat_interval < config->election_timeout);
    struct raft *raft = mem_alloc_zero(sizeof *raft);
    raft->config = *config;
    raft->logger = logger;
    random_seed(&raft->random, config->seed);
    raft_log_init(&raft->log, boot->snapshot_index, boot->snapshot_term, boot->snapshot_chain);
    raft->term = boot->term;
    raft->vote = boot->vote;
    raft->commit = boot->snapshot_index;
    raft->applied = boot->snapshot_index;
    raft->no_vote_before_term = boot->no_vote_before_term;
    raft_recover_term(raft, boot->snapshot_term);
    raft_members_init(raft, config->members);
    raft->config.members = NULL;
    return raft;
}

void raft_free(struct raft *raft)
{
    if (raft == NULL) return;
    for (uint32_t i = 0; i < raft->waiting_count; i++) peer_message_release(&raft->waiting[i].message);
    mem_free(raft->waiting);
    mem_free(raft->reads);
    mem_free(raft->forwarded);
    raft_members_free(raft);
    raft_log_free(&raft->log);
    mem_free(raft);
}

void raft_recover_entry(struct raft *raft, struct entry *entry)
{
    raft_recover_term(raft, entry_term(entry));
    raft_index index = entry_index(entry);
    if (index <= raft->log.last_index) raft_truncate(raft, index);
    raft_append(raft, entry);
    raft_log_recovered(&raft->log);
}

void raft_recover_commit(struct raft *raft, raft_index commit)
{
    if (commit > raft->log.last_index) commit = raft->log.last_index;
    if (commit > raft->commit) raft_commit_up_to(raft, commit);
}

/* ---- messages ---- */

static void raft_learn_commit(struct raft *raft, member_id from, raft_index commit)
{
    if (raft->role == RAFT_FOLLOWER && raft->leader == from) raft_update_commit(raft, commit);
}

static void raft_on_message(struct raft *raft, const struct peer_message *message, struct raft_effects *effects)
{
    if (raft_peer(raft, message->from) == NULL || raft_term_is_implausible(raft, message->from, message->term)) return;
    if (!raft_handle_term(raft, message, effects)) return;
    switch (message->type) {
    case PEER_PREVOTE:
        election_on_prevote(raft, message, effects);
        break;
    case PEER_PREVOTE_REPLY:
        election_on_prevote_reply(raft, message, effects);
        break;
    case PEER_VOTE:
        election_on_vote(raft, message, effects);
        break;
    case PEER_VOTE_REPLY:
        election_on_vote_reply(raft, message, effects);
        break;
    case PEER_APPEND:
        if (raft_accept_leader(raft, message, effects)) follower_on_append(raft, message, effects);
        break;
    case PEER_APPEND_REPLY:
        leader_on_append_reply(raft, message, effects);
        break;
    case PEER_SNAPSHOT:
        raft_accept_leader(raft, message, effects);
        break;
    case PEER_TIMEOUT_NOW:
        if (raft->role == RAFT_FOLLOWER && raft->leader == message->from && !raft->installing && !raft->recovering) {
            election_campaign(raft, true, effects);
        }
        break;
    case PEER_READ:
        /* Exclude the follower from quorums until an acknowledgment shows that it has recovered. */
        if (message->read.recovering) raft_peer(raft, message->from)->recovering = true;
        read_index_request(raft, message->from, message->read.id, effects);
        break;
    case PEER_READ_REPLY:
        if (!read_index_on_reply(raft, message, effects)) {
            /* The reply shows that its sender is no longer the leader. Clear raft->leader, or the read would be retried
               with the same member and rejected again. */
            raft_become_follower(raft, raft->term, 0, effects);
        } else if (message->read_reply.id == READ_CONTEXT_RECOVERY && raft->recovery_read_index != 0) {
            recovering_continue(raft, effects);
        }
        break;
    case PEER_FORWARD_REPLY:
        if (!message->forward_reply.rejected) raft_learn_commit(raft, message->from, message->forward_reply.commit);
        break;
    case PEER_MACHINE_REPLY:
        if (!message->machine_reply.rejected) raft_learn_commit(raft, message->from, message->machine_reply.commit);
        break;
    default:
        break; /* snapshot replies and forwarded commands are handled outside of Raft */
    }
}

/* ---- the other events ---- */

static void raft_on_state_saved(struct raft *raft, uint64_t number, struct raft_effects *effects)
{
    bool was_durable = raft_state_durable(raft);
    raft_state_saved(raft, number, effects);
    if (was_durable || !raft_state_durable(raft)) return;
    /* The acknowledgments so far were `unsaved`, and haven't counted. */
    raft->ack_due |= raft->leader != 0;
    election_on_state_saved(raft, effects);
}

static void raft_fork(struct raft *raft, struct entry *entry, struct raft_effects *effects)
{
    raft_become_follower(raft, raft->term + 1, 0, effects);

    /* A configuration that was learned from a peer may be ahead of this log, and would hide the new one. */
    raft->configurations[0]->index = 0;
    entry_seal(entry, raft->log.last_index + 1, raft->term, raft_log_chain(&raft->log, raft->log.last_index));
    raft_append(raft, entry);
    raft_members_commit(raft, raft->log.last_index);
    CHECK(configuration_is_sole_voter(raft_committed_members(raft), raft->config.self));

    /* A sole voter has nobody to catch up from, and its earlier votes no longer matter. */
    raft->recovering = raft->suspected = false;
    raft->no_vote_before_term = 0;
    election_campaign(raft, false, effects);
}

static void raft_on_log_written(struct raft *raft, uint64_t number, struct raft_effects *effects)
{
    if (!raft_log_written(&raft->log, number)) return;
    raft->ack_due = true;
    leader_advance_commit(raft);
    recovering_continue(raft, effects);
}

static void raft_on_files_checked(struct raft *raft, bool lacks_files, struct raft_effects *effects)
{
    raft->lacks_files = lacks_files;
    raft->ack_due = true;
    leader_advance_commit(raft);

    /* A leader that has committed nothing yet could serve no reads, and would only keep the others from electing one. */
    bool may_stay =
        raft->role == RAFT_FOLLOWER || (raft->role == RAFT_LEADER && raft->commit >= raft->term_first_index);
    if (lacks_files && !may_stay) raft_become_follower(raft, raft->term, 0, effects);
}

/* Evicts applied and durable entries from memory. Some stay cached, up to a budget, for peers that may lack them. */
static void evict_entries(struct raft *raft)
{
    raft_index limit = raft->applied < raft->log.durable_index ? raft->applied : raft->log.durable_index;
    uint64_t bytes_max = raft->config.cache_bytes_max;
    if (raft->role == RAFT_LEADER) {
        raft_index held_by_all = leader_held_by_all(raft);
        raft_log_evict(&raft->log, held_by_all < limit ? held_by_all : limit, 0);
    } else {
        bytes_max /= FOLLOWERS_CACHE_PART;
    }
    raft_log_evict(&raft->log, limit, bytes_max);
}

static void raft_on_applied(struct raft *raft, raft_index index)
{
    CHECK(index >= raft->applied && index <= raft->commit);
    while (raft->applied < index) {
        raft->applied++;
        raft->unapplied_bytes -= raft_log_entry(&raft->log, raft->applied)->record_bytes;
    }
    evict_entries(raft);
}

/* If `peer` is the leader, fails the read index requests that this member sent to it, because they may have been lost
   with the connection. */
static void raft_fail_forwarded_reads(struct raft *raft, member_id peer, struct raft_effects *effects)
{
    if (peer != raft->leader) return;
    read_index_fail_all(raft, effects);
    timer_stop(&raft->recovery_read_retry);
}

static void raft_on_peer_connected(struct raft *raft, const struct raft_event *event, struct raft_effects *effects)
{
    const struct progress *peer = raft_peer(raft, event->connected.peer);
    if (peer == NULL) peer = raft_add_non_member(raft, event->connected.peer);
    /* If a restarted peer's disk was wiped or rolled back, it may campaign again in the same term with a different log.
       It must not receive a vote that was meant for the old log. */
    if (peer->incarnation_record.incarnation != event->connected.incarnation)
        raft_drop_unsent(raft, PEER_VOTE_REPLY, event->connected.peer, effects);
    leader_peer_connected(raft, event);
    read_index_forget(raft, event->connected.peer, effects);
    if (!raft_term_is_implausible(raft, event->connected.peer, event->connected.term))
        raft_record_peer_term(raft, event->connected.peer, event->connected.term);
    raft_fail_forwarded_reads(raft, event->connected.peer, effects);
}

static void raft_on_peer_lost(struct raft *raft, const struct raft_event *event, struct raft_effects *effects)
{
    struct progress *peer = raft_peer(raft, event->lost.peer);
    if (peer == NULL) return;
    peer->connected = false;
    peer->connected_since = TIME_NS_NEVER;
    peer->log_read_pending = false;
    raft_fail_forwarded_reads(raft, event->lost.peer, effects);
    election_peer_lost(raft, event->lost.peer, event->lost.crashed);
}

static void raft_on_installed(struct raft *raft, const struct raft_event *event)
{
    CHECK(event->installed.index > raft->commit);
    /* A snapshot must not be installed if the log already has the snapshot's last entry. Resetting the log would then
       discard the entries after it, which this member may have acknowledged. */
    bool in_log = raft_log_term(&raft->log, event->installed.index) == event->installed.term;
    CHECK(!in_log);
    raft->installing = false;
    raft_log_reset(&raft->log, event->installed.index, event->installed.term, event->installed.chain);
    raft_members_truncate(raft, 0);
    raft_learn_members(raft, event->installed.members);
    raft_commit_up_to(raft, event->installed.index);
    raft->applied = event->installed.index;
    raft->unapplied_bytes = 0;
    /* A snapshot covers only committed entries, and every leader has those. So up to the snapshot's index, this log now
       matches the current leader's, even if an earlier leader sent the snapshot. */
    raft->verified = raft->leader != 0 ? event->installed.index : 0;
    raft->ack_due = true;
}

static void raft_on_tick(struct raft *raft, struct raft_effects *effects)
{
    if (!raft->election_timer.is_set) election_start_timer(raft);
    /* The only member has nobody to wait for, except a leader that is still committing its own removal. */
    if (raft_members(raft)->count == 1 && raft->role == RAFT_FOLLOWER && raft->leader == 0 && !raft->recovering &&
        !election_in_startup_wait(raft)) {
        election_campaign(raft, false, effects);
    }
    election_tick(raft, effects);
    leader_tick(raft, effects);
    read_index_tick(raft, effects);
    if (raft->recovering) recovering_continue(raft, effects);
}

void raft_step(struct raft *raft, time_ns now, const struct raft_event *event, struct raft_effects *effects)
{
    if (now > raft->now) raft->now = now;
    switch (event->type) {
    case RAFT_TICK:
        raft_on_tick(raft, effects);
        break;
    case RAFT_FLUSH:
        read_index_flush(raft, effects);
        leader_flush(raft, effects);
        if (raft->ack_due) follower_acknowledge(raft, effects);
        raft_issue_write(raft, effects);
        break;
    case RAFT_MESSAGE:
        raft_on_message(raft, event->message, effects);
        break;
    case RAFT_PROPOSE:
        leader_propose(raft, event->entry, effects);
        break;
    case RAFT_READ:
        read_index_request(raft, 0, event->context, effects);
        break;
    case RAFT_STATE_SAVED:
        raft_on_state_saved(raft, event->number, effects);
        break;
    case RAFT_LOG_WRITTEN:
        raft_on_log_written(raft, event->number, effects);
        break;
    case RAFT_LOG_READ:
        leader_log_read(raft, event, effects);
        break;
    case RAFT_APPLIED:
        raft_on_applied(raft, event->index);
        break;
    case RAFT_LOG_REMOVED:
        raft_log_remove_before(&raft->log, event->index);
        break;
    case RAFT_INSTALL_BEGIN:
        raft->installing = true;
        break;
    case RAFT_SNAPSHOT_INSTALLED:
        raft_on_installed(raft, event);
        recovering_continue(raft, effects);
        break;
    case RAFT_MEMBERS_LEARNED:
        raft_learn_members(raft, event->members);
        break;
    case RAFT_SNAPSHOT_SENT:
        leader_snapshot_sent(raft, event);
        break;
    case RAFT_PEER_CONNECTED:
        raft_on_peer_connected(raft, event, effects);
        break;
    case RAFT_PEER_LOST:
        raft_on_peer_lost(raft, event, effects);
        break;
    case RAFT_DEPOSE:
        election_depose(raft, event->target);
        break;
    case RAFT_TRANSFER:
        leader_transfer(raft, event->target, effects);
        break;
    case RAFT_STEP_DOWN:
        raft->must_not_lead = true;
        if (raft->role != RAFT_FOLLOWER) raft_become_follower(raft, raft->term, 0, effects);
        break;
    case RAFT_STALE_DISK:
        recovering_on_stale_disk(raft, effects);
        break;
    case RAFT_FILES_CHECKED:
        raft_on_files_checked(raft, event->lacks_files, effects);
        break;
    case RAFT_FORK:
        raft_fork(raft, event->entry, effects);
        break;
    case RAFT_JUMP:
        leader_jump(raft, event->entry, effects);
        break;
    case RAFT_RESUMED:
        election_on_resume(raft);
        leader_on_resume(raft);
        break;
    case RAFT_SAVE_STATE:
        raft->state_dirty = true;
        break;
    }
    /* Issue no save until some event other than RAFT_APPLIED has occurred. RAFT_APPLIED also occurs while the log is
       replayed at startup, when the caller can't execute a save yet. */
    raft->begun |= event->type != RAFT_APPLIED;
    if (raft->begun) raft_issue_save(raft, effects);
}

/* ---- status ---- */

time_ns raft_deadline(const struct raft *raft)
{
    if (election_is_paused(raft)) return TIME_NS_NEVER;
    if (raft->role != RAFT_LEADER) return raft->election_timer.at; /* at once before the first tick */
    time_ns deadline = MIN(timer_deadline(raft->heartbeat_timer), timer_deadline(raft->quorum_timer));
    if (raft->transfer_target != 0) deadline = MIN(deadline, timer_deadline(raft->transfer_timer));
    if (raft->round_reads > 0) deadline = MIN(deadline, timer_deadline(raft->widen_timer));
    return deadline;
}

struct entry *raft_committed_entry(const struct raft *raft, raft_index index)
{
    CHECK(index > raft->applied && index <= raft->commit);
    return raft_log_entry(&raft->log, index);
}

raft_term raft_term_at(const struct raft *raft, raft_index index)
{
    return raft_log_term(&raft->log, index);
}

bool raft_entry_at(const struct raft *raft, raft_index index, raft_term *term, uint32_t *chain)
{
    if (index + 1 < raft->log.cache_first || index > raft->log.last_index) return false;
    *term = raft_log_term(&raft->log, index);
    *chain = raft_log_chain(&raft->log, index);
    return true;
}

raft_term raft_current_term(const struct raft *raft)
{
    return raft->term;
}

struct raft_status raft_status(const struct raft *raft)
{
    return (struct raft_status){
        .role = raft->role,
        .term = raft->term,
        .vote = raft->vote,
        .leader = raft->leader,
        .commit = raft->commit,
        .leader_commit = raft->role == RAFT_FOLLOWER ? raft->leader_commit : 0,
        .applied = raft->applied,
        .last_index = raft->log.last_index,
        .last_term = raft_log_last_term(&raft->log),
        .durable_index = raft->log.durable_index,
        .first_index = raft->log.first_index,
        .recovering = raft->recovering,
        .suspected = raft->suspected,
        .no_vote_before_term = raft->no_vote_before_term,
        .contradicted_index = raft->contradicted_index,
        .may_serve = raft->role == RAFT_LEADER && raft->commit >= raft->term_first_index,
        .is_transferring = raft->transfer_target != 0,
        .handed_to = raft->role == RAFT_LEADER && raft->transfer_sent ? raft->transfer_target : 0,
        .unapplied_bytes = raft->unapplied_bytes,
        .cached_bytes = raft->log.cached_bytes,
        .undurable_bytes = raft->log.undurable_bytes,
        .members_version = raft->members_version,
    };
}

struct incarnation_record raft_own_incarnation_record(const struct raft *raft)
{
    struct incarnation_record incarnation_record = {
        .term = raft->term, .last_term = raft_log_last_term(&raft->log), .last_index = raft->log.last_index};
    if (!raft->recovering) return incarnation_record;

    /* Members are copied one after the other, so the leader's copy may remember entries that this one lacks. If that
       counted as a stale disk, this member couldn't vote, and copies of all members would never elect a leader. A
       suspected member's vote is safe although it lacks entries (raft.h, 'Suspected'). */
    if (raft->suspected) {
        incarnation_record.last_term = UINT64_MAX;
        return incarnation_record;
    }

    if (!raft->extent_known) {
        incarnation_record.last_term = UINT64_MAX;
    } else if (incarnation_log_is_newer(raft->known_last_term, raft->known_last_index, incarnation_record.last_term,
                                        incarnation_record.last_index)) {
        incarnation_record.last_term = raft->known_last_term;
        incarnation_record.last_index = raft->known_last_index;
    }
    if (raft->no_vote_before_term > 0) incarnation_record.term = UINT64_MAX;
    return incarnation_record;
}

struct incarnation_record raft_peer_incarnation_record(const struct raft *raft, member_id id)
{
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        struct progress peer = raft->peers[i];
        if (peer.id != id) continue;
        if (raft->role == RAFT_LEADER) progress_record_acknowledged(raft, &peer);
        return peer.incarnation_record;
    }
    return (struct incarnation_record){0};
}

static struct raft_peer_status raft_progress_status(const struct raft *raft, const struct progress *peer)
{
    return (struct raft_peer_status){
        .id = peer->id,
        .match = peer->match,
        .next = peer->next,
        .recently_active = peer->last_contact != 0 && peer->last_contact + raft->config.election_timeout > raft->now,
        .caught_up = peer->caught_up,
        .connected_since = peer->connected_since,
        .needs_snapshot = peer->state == PROGRESS_SNAPSHOT,
        .recovering = peer->recovering,
        .awaited = recovering_awaits(raft, peer),
    };
}

uint32_t raft_peers(const struct raft *raft, struct raft_peer_status *out)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        if (progress_is_member(&raft->peers[i])) out[count++] = raft_progress_status(raft, &raft->peers[i]);
    }
    return count;
}

struct raft_peer_status raft_peer_status(const struct raft *raft, member_id id)
{
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        if (raft->peers[i].id == id && progress_is_member(&raft->peers[i]))
            return raft_progress_status(raft, &raft->peers[i]);
    }
    return (struct raft_peer_status){0};
}

bool raft_is_connected(const struct raft *raft, member_id id)
{
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        if (raft->peers[i].id == id) return raft->peers[i].connected;
    }
    return false;
}
