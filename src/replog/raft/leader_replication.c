/*
 * leader_replication.c - the leader replicates its entries with pipelined appends, sends heartbeats, runs
 * CheckQuorum, and transfers leadership.
 */
#include <inttypes.h>
#include <sys/param.h>

#include "base/probe.h"
#include "replog/raft/raft_internal.h"

/* Appends the entry to the leader's log, and takes ownership of it. */
static void leader_append_entry(struct raft *raft, struct entry *entry)
{
    entry_seal(entry, raft->log.last_index + 1, raft->term, raft_log_chain(&raft->log, raft->log.last_index));
    raft_append(raft, entry);
    if (raft->measured_index != 0) return;
    raft->measured_index = raft->log.last_index;
    raft->measured_since = raft->now;
}

/* A single stall of the disks counts as a commit latency of at most this many election timeouts. */
#define COMMIT_LATENCY_TIMEOUTS_MAX 10

/* Returns the time to allow for something that takes a follower up to four syncs: finishing the write in flight, doing
   the next, and saving its vote. With fast disks, that is one election timeout. */
static time_ns follower_disk_timeout(const struct raft *raft)
{
    time_ns timeout = raft->config.election_timeout;
    return MAX(timeout, 4 * MIN(raft->commit_latency, COMMIT_LATENCY_TIMEOUTS_MAX * timeout));
}

void leader_begin(struct raft *raft, struct raft_effects *effects)
{
    CHECK(raft->is_vote_open && !raft->recovering);
    raft->is_vote_open = false;
    raft_set_role(raft, RAFT_LEADER, raft->config.self);
    if (raft->transfer_campaign) PROBE(LEADERSHIP_TRANSFERRED);
    if (raft->log.last_index > raft->commit) PROBE(LEADER_WITH_OLD_UNCOMMITTED);
    raft->leader_crashed = false;
    raft->quick_tries = 0;
    raft->leaderless_terms = 0;
    timer_set(&raft->heartbeat_timer, raft->now + raft->config.heartbeat_interval);
    timer_set(&raft->quorum_timer, raft->now + raft->config.election_timeout);
    raft->term_first_index = raft->log.last_index + 1;
    raft->round_index = raft->previous_round_index = raft->log.last_index;
    timer_set(&raft->round_timer, raft->now + raft->config.election_timeout);
    raft->transfer_target = 0;
    raft->is_ahead = false;
    raft->measured_index = 0;
    if (raft->config.witness) PROBE(WITNESS_LED);
    for (uint32_t i = 0; i < raft->peer_count; i++) progress_begin(raft, &raft->peers[i]);
    leader_append_entry(raft, entry_new(ENTRY_EMPTY, 0));
    effects->role_changed = true;
    logger_info(raft->logger, "became leader", "term=%" PRIu64 " index=%" PRIu64, raft->term, raft->term_first_index);
}

/* The jump is a configuration, but needn't wait for a commit in this term, because it changes no member. Nor could it:
   the suspected voters count for no commit before they have it. */
void leader_jump(struct raft *raft, struct entry *entry, struct raft_effects *effects)
{
    CHECK(effects->needs_jump && raft->role == RAFT_LEADER && raft->jump_index == raft->log.last_index + 1);
    effects->needs_jump = false;
    leader_append_entry(raft, entry);
    raft->term_first_index = raft->jump_index;
}

void leader_propose(struct raft *raft, struct entry *entry, struct raft_effects *effects)
{
    bool must_wait = entry_type_of(entry) == ENTRY_MEMBERSHIP && !raft_may_change_members(raft);
    if (raft->role != RAFT_LEADER || raft->transfer_target != 0 || must_wait) {
        effects->propose_error = ERR_NO_LEADER;
    } else if (raft->unapplied_bytes > raft->config.unapplied_bytes_max ||
               raft->log.undurable_bytes > raft->config.unapplied_bytes_max) {
        effects->propose_error = ERR_OVERLOADED;
    } else {
        effects->propose_error = ERR_OK;
        leader_append_entry(raft, entry);
        effects->proposed_index = raft->log.last_index;
        return;
    }
    entry_unref(entry);
}

/* ---- sending ---- */

/* Returns the last entry that the peer may get. A removed member gets the entry that removes it, so that it stops, but
   no later one: those may hold secrets that replace the ones in its files. The log may lack that entry, if the
   configuration was learned from a peer. */
static raft_index last_index_for(const struct raft *raft, const struct progress *peer)
{
    return progress_is_member(peer) ? raft->log.last_index : MIN(peer->removal_index, raft->log.last_index);
}

static void send_append(struct raft *raft, struct progress *peer, struct entry *const *entries, uint32_t count,
                        uint64_t bytes, struct raft_effects *effects)
{
    while (count > 0 && entry_index(entries[count - 1]) > last_index_for(raft, peer))
        bytes -= entries[--count]->record_bytes;

    struct peer_message message = raft_message_to(raft, PEER_APPEND, peer->id);
    struct peer_append *append = &message.append;
    append->previous_index = peer->next - 1;
    append->previous_term = raft_log_term(&raft->log, peer->next - 1);
    append->commit = raft->commit;
    append->clearing_index = raft_clearing_index(raft, peer);
    append->is_bulk = true;
    if (count > 0) {
        append->entries = mem_alloc(count * sizeof append->entries[0]);
        append->entry_count = count;
        for (uint32_t i = 0; i < count; i++) append->entries[i] = entry_ref(entries[i]);
    }
    raft_send(raft, &message, effects);
    progress_record_sent_commit(raft, peer, peer->next - 1 + count);
    if (peer->state == PROGRESS_SEARCH) {
        peer->is_waiting = true;
        peer->search_has_entries = count > 0;
    } else if (count > 0) {
        peer->next += count;
        progress_add_inflight(peer, peer->next - 1, bytes, raft->now);
    }
}

/* Returns true if more entries may be sent before the peer acknowledges the last ones. */
static bool progress_window_is_open(const struct raft *raft, const struct progress *peer)
{
    /* A witness may have only a quarter of inflight_bytes_max unacknowledged. It has little memory, and keeps two
       copies of each entry until the entry is durable. */
    const struct configuration *members = raft_members(raft);
    if (peer->inflight_bytes > raft->config.inflight_bytes_max / 4 && configuration_is_witness(members, peer->id))
        return false;
    return peer->inflight_count < PROGRESS_INFLIGHT_MAX && peer->inflight_bytes < raft->config.inflight_bytes_max;
}

static void replicate_to(struct raft *raft, struct progress *peer, struct raft_effects *effects)
{
    struct raft_log *log = &raft->log;
    if (peer->state == PROGRESS_REPLICATE && !progress_window_is_open(raft, peer)) PROBE(WINDOW_FULL);
    while (peer->connected && !peer->log_read_pending) {
        if (peer->next < log->first_index) {
            if (!progress_is_member(peer)) return; /* the snapshot might be newer than its removal */
            if (peer->state != PROGRESS_SNAPSHOT) {
                PROBE(FOLLOWER_NEEDS_SNAPSHOT);
                progress_search(peer);
                peer->state = PROGRESS_SNAPSHOT;
            }
            if (!peer->is_waiting) raft_effects_add_snapshot_peer(effects, peer->id);
            peer->is_waiting = true;
            return;
        }
        if (peer->state == PROGRESS_SNAPSHOT) progress_search(peer);
        if (peer->state == PROGRESS_SEARCH && peer->is_waiting) return;
        bool has_all = peer->next > last_index_for(raft, peer);
        if (peer->state == PROGRESS_REPLICATE && (has_all || !progress_window_is_open(raft, peer))) return;
        if (peer->next < log->cache_first) {
            if (peer->state == PROGRESS_SEARCH) {
                send_append(raft, peer, NULL, 0, 0, effects);
                return;
            }
            struct raft_read_log read = {.peer = peer->id,
                                         .first_index = peer->next,
                                         .last_index = log->last_index,
                                         .bytes_max = raft->config.append_bytes_max};
            effects_add_log_read(effects, &read);
            peer->log_read_pending = true;
            return;
        }
        uint64_t bytes = 0;
        uint32_t count = raft_log_count_that_fits(log, peer->next, raft->config.append_bytes_max, &bytes);
        struct entry *const *entries = count == 0 ? NULL : log->entries + log->head + (peer->next - log->cache_first);
        send_append(raft, peer, entries, count, bytes, effects);
    }
}

void leader_log_read(struct raft *raft, const struct raft_event *event, struct raft_effects *effects)
{
    struct progress *peer = raft_peer(raft, event->log_read.peer);
    if (peer == NULL || raft->role != RAFT_LEADER || !peer->log_read_pending) return;
    peer->log_read_pending = false;
    if (peer->state != PROGRESS_REPLICATE || !peer->connected) return;
    if (event->log_read.entry_count == 0) {
        PROBE(LOG_READ_GONE);
        progress_search(peer);
        peer->is_waiting = true; /* delays the next append to this peer until the next heartbeat */
        if (event->log_read.retry || !progress_is_member(peer)) return;
        /* The entries were compacted away or are corrupt, so the follower needs a snapshot. */
        peer->state = PROGRESS_SNAPSHOT;
        peer->next = raft->log.first_index - 1; /* as if the follower needed an entry that was compacted away */
        raft_effects_add_snapshot_peer(effects, peer->id);
        return;
    }
    /* Ignore entries that the peer doesn't need next. The disk read may have been issued before a reconnect, or in an
       earlier term. */
    if (entry_index(event->log_read.entries[0]) != peer->next) return;
    uint64_t bytes = 0;
    uint32_t count = 0;
    while (count < event->log_read.entry_count) {
        const struct entry *entry = event->log_read.entries[count];
        if (entry_term(entry) != raft_log_term(&raft->log, entry_index(entry))) break;
        bytes += entry->record_bytes;
        count++;
    }
    if (count > 0) PROBE(LOG_READ_BACK);
    if (count > 0) send_append(raft, peer, event->log_read.entries, count, bytes, effects);
}

/* Sends the new commit index if no append has carried it. Otherwise the follower would apply the entries, and notify
   its watchers, only after the next heartbeat. */
static void announce_commit(struct raft *raft, struct progress *peer, struct raft_effects *effects)
{
    if (!peer->connected || peer->state != PROGRESS_REPLICATE) return;
    raft_index last_sent = peer->next - 1;
    if (raft->commit > peer->sent_commit && last_sent > peer->sent_commit) heartbeat_send(raft, peer, 0, effects);
}

void leader_flush(struct raft *raft, struct raft_effects *effects)
{
    if (raft->role != RAFT_LEADER) return;
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        if (!progress_is_served(&raft->peers[i])) continue;
        replicate_to(raft, &raft->peers[i], effects);
        announce_commit(raft, &raft->peers[i], effects);
    }
}

/* ---- leadership transfer ---- */

static void leader_finish_transfer(struct raft *raft, struct raft_effects *effects)
{
    if (raft->transfer_target == 0 || raft->transfer_sent) return;
    struct progress *peer = raft_peer(raft, raft->transfer_target);
    /* Wait until the transfer's target is connected and has the entire log. `peer` is NULL if a newer configuration has
       removed the target. */
    if (peer == NULL || peer->match < raft->log.last_index || !peer->connected) return;
    raft->transfer_sent = true;
    struct peer_message message = raft_message_to(raft, PEER_TIMEOUT_NOW, peer->id);
    raft_send(raft, &message, effects);
}

void leader_transfer(struct raft *raft, member_id target, struct raft_effects *effects)
{
    if (raft->role != RAFT_LEADER) return;
    if (raft_peer(raft, target) == NULL || !configuration_may_lead(raft_members(raft), target)) return;
    raft->transfer_target = target;
    raft->transfer_sent = false;
    timer_set(&raft->transfer_timer, raft->now + follower_disk_timeout(raft));
    leader_finish_transfer(raft, effects);
}

/* ---- time ---- */

/* Returns the set of this member and all peers that have responded after `time`, and aren't recovering or are about to
   be cleared. */
static member_set active_since(const struct raft *raft, time_ns time)
{
    member_set active = 1u << raft->number;
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        const struct progress *peer = &raft->peers[i];
        bool counts = !peer->recovering || peer->vote == BALLOT_SUSPECTED;
        active |= (member_set)(counts && peer->last_contact > time) << peer->number;
    }
    return active;
}

static void leader_check_quorum(struct raft *raft, struct raft_effects *effects)
{
    const struct configuration *members = raft_members(raft);
    member_set active = active_since(raft, raft->now - raft->config.election_timeout);
    timer_set(&raft->quorum_timer, raft->now + raft->config.election_timeout);
    if (configuration_is_quorum(members, active)) return;
    PROBE(LEADER_LOST_QUORUM);
    logger_warn(raft->logger, "lost contact with the quorum; stepping down", "term=%" PRIu64 " active=%u of=%u",
                raft->term, configuration_count_voters(members, active),
                configuration_count_voters(members, UINT32_MAX));
    raft_become_follower(raft, raft->term, 0, effects);
}

void leader_on_resume(struct raft *raft)
{
    if (raft->role != RAFT_LEADER) return;
    if (!configuration_is_quorum(raft_members(raft), active_since(raft, raft->quorum_postponed_at))) return;
    raft->quorum_postponed_at = raft->now;
    timer_set(&raft->quorum_timer, raft->now + raft->config.election_timeout);
}

/*
 * Sends an empty append behind those that are still unacknowledged. If the follower lacks one, it rejects this one, and
 * gets the entries again. A connection doesn't lose messages, but a follower drops appends while it installs a
 * snapshot. Simply resending the entries would pile them up behind a slow link.
 */
static void leader_repeat_if_silent(struct raft *raft, struct progress *peer, struct raft_effects *effects)
{
    bool is_stalled = peer->state == PROGRESS_REPLICATE && peer->match + 1 < peer->next &&
                      raft->now >= peer->last_advanced + 2 * follower_disk_timeout(raft);
    bool is_silent = peer->state == PROGRESS_SEARCH ? peer->is_waiting : is_stalled;
    peer->is_waiting = false;
    if (is_silent && peer->connected && progress_is_served(peer) && peer->next >= raft->log.first_index) {
        send_append(raft, peer, NULL, 0, 0, effects);
    } else if (is_silent) {
        progress_search(peer);
    }
}

void leader_tick(struct raft *raft, struct raft_effects *effects)
{
    if (raft->role == RAFT_LEADER && timer_has_expired(raft->quorum_timer, raft->now))
        leader_check_quorum(raft, effects);
    if (raft->role != RAFT_LEADER) return;
    if (raft->transfer_target != 0 && timer_has_expired(raft->transfer_timer, raft->now)) raft->transfer_target = 0;
    if (timer_is_running(raft->heartbeat_timer, raft->now)) return;
    timer_set(&raft->heartbeat_timer, raft->now + raft->config.heartbeat_interval);
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        struct progress *peer = &raft->peers[i];
        peer->caught_up = progress_has_caught_up(raft, peer);
        leader_repeat_if_silent(raft, peer, effects);
    }
    if (timer_has_expired(raft->round_timer, raft->now)) {
        raft->previous_round_index = raft->round_index;
        raft->round_index = raft->log.last_index;
        timer_set(&raft->round_timer, raft->now + follower_disk_timeout(raft));
    }
    heartbeat_send_all(raft, MEMBERS_ALL, effects);
}

/* ---- acknowledgments ---- */

raft_index leader_held_by_all(const struct raft *raft)
{
    raft_index index = raft->log.last_index;
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        if (progress_is_served(&raft->peers[i]) && raft->peers[i].match < index) index = raft->peers[i].match;
    }
    return index;
}

static void leader_on_rejection(struct raft *raft, struct progress *peer, const struct peer_append_reply *reply)
{
    if (reply->rejected_index <= peer->match) return; /* a late reply */
    if (peer->state == PROGRESS_SNAPSHOT) return;
    /*
     * When one append is lost, the follower rejects every append that was sent after it. Reacting to each of these
     * rejections would resend all following entries each time, and cause still more rejections. So ignore two kinds.
     * While searching for the point where the logs match, ignore all rejections but that of the last try. At any
     * time, ignore those that predate the follower's last acknowledgment.
     */
    if (peer->state == PROGRESS_SEARCH && reply->rejected_index != peer->next - 1) return;
    if (reply->hint_index < peer->match) return;
    PROBE(APPEND_REJECTED);
    raft_index hint = raft_log_last_at_most(&raft->log, reply->hint_index, reply->hint_term);
    raft_index next = hint + 1;
    if (next > reply->rejected_index) next = reply->rejected_index;
    /* If the follower's hint is before first_index - 1, the leader no longer has that entry to compare. Setting `next`
       below first_index causes a snapshot to be sent. */
    if (reply->hint_index + 1 < raft->log.first_index) next = reply->hint_index + 1;
    if (raft_log_term(&raft->log, hint) > reply->hint_term) next = hint;
    if (next <= peer->match) next = peer->match + 1;
    progress_search(peer);
    peer->next = next;
}

/* Lets replication continue after `received`, up to which the peer's log matches, durably or not. */
static void leader_on_received(struct raft *raft, struct progress *peer, raft_index received)
{
    bool is_found = peer->state == PROGRESS_SEARCH && received + 1 >= peer->next + peer->search_has_entries;
    bool installed =
        peer->state == PROGRESS_SNAPSHOT && received > peer->match && received + 1 >= raft->log.first_index;
    progress_free_inflight(peer, received, raft->now);
    if (installed || is_found) {
        peer->state = PROGRESS_REPLICATE;
        progress_clear_inflight(peer);
    } else if (received < peer->next) {
        return;
    }
    /* A failed read of the log sets `next` back, so even a late reply can get here. */
    peer->next = MAX(received, peer->match) + 1;
    peer->last_advanced = raft->now;
}

void leader_on_append_reply(struct raft *raft, const struct peer_message *message, struct raft_effects *effects)
{
    const struct peer_append_reply *reply = &message->append_reply;
    struct progress *peer = raft_peer(raft, message->from);
    if (raft->role != RAFT_LEADER || peer == NULL) return;
    bool was_recovering = peer->recovering;
    if (reply->recovering && !reply->rejected) PROBE(ACK_OF_RECOVERING);
    if (!message->unsaved) {
        peer->last_contact = raft->now;
        peer->recovering = reply->recovering;
    }
    if (reply->rejected) {
        leader_on_rejection(raft, peer, reply);
        return;
    }
    raft_index received = MAX(reply->match_index, reply->received_index);
    if (received > raft->log.last_index) {
        logger_error(raft->logger, "ignored an acknowledgment beyond the end of the log",
                     "index=%" PRIu64 " last_index=%" PRIu64, received, raft->log.last_index);
        return;
    }
    leader_on_received(raft, peer, received);
    if (message->unsaved) return;

    /* A recovering follower's reply doesn't confirm this member's leadership for reads. The round of heartbeats
       can still be confirmed later, because the follower acknowledges it again once it has recovered. */
    if (!reply->recovering && reply->read_round > peer->read_round && reply->read_round <= raft->read_round) {
        peer->read_round = reply->read_round;
        read_index_acked(raft, effects);
    }
    bool advanced = reply->match_index > peer->match;
    if (advanced) peer->match = reply->match_index;
    peer->caught_up |= progress_has_caught_up(raft, peer);
    if (advanced || was_recovering != peer->recovering) {
        leader_advance_commit(raft);
        leader_finish_transfer(raft, effects);
    }
}

void leader_snapshot_sent(struct raft *raft, const struct raft_event *event)
{
    struct progress *peer = raft_peer(raft, event->snapshot_sent.peer);
    if (raft->role != RAFT_LEADER || peer == NULL || peer->state != PROGRESS_SNAPSHOT) return;
    if (event->snapshot_sent.rejected) return; /* the snapshot is requested again at the next heartbeat */
    progress_search(peer);
    if (event->snapshot_sent.index + 1 > peer->next) peer->next = event->snapshot_sent.index + 1;
    if (peer->next > raft->log.last_index + 1) peer->next = raft->log.last_index + 1;
}

void leader_peer_connected(struct raft *raft, const struct raft_event *event)
{
    struct progress *peer = raft_peer(raft, event->connected.peer);
    if (!peer->connected) peer->connected_since = raft->now;
    peer->connected = true;
    peer->log_read_pending = false;
    bool restarted = peer->incarnation_record.incarnation != event->connected.incarnation;
    if (restarted) peer->incarnation_record = (struct incarnation_record){.incarnation = event->connected.incarnation};
    if (restarted && peer->vote == BALLOT_SUSPECTED) peer->vote = BALLOT_NONE; /* it may have other files now */
    if (event->connected.peer == raft->leader)
        raft->last_ack_at = ACK_AT_ONCE; /* the leader will search for the match again, and needs an immediate reply */
    if (raft->role != RAFT_LEADER) return;
    /* Messages on the old connection are lost, so resume after the last acknowledged entry. A peer that has restarted
       may also have lost entries, so forget what it had acknowledged. */
    if (restarted) peer->match = 0;
    if (peer->match > 0) peer->next = peer->match + 1;
    if (peer->next > raft->log.last_index + 1) peer->next = raft->log.last_index + 1;
    progress_search(peer);
}
