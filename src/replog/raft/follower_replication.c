/*
 * follower_replication.c - a follower appends the leader's entries, truncates a conflicting suffix of its log, and
 * acknowledges. This file also implements the recovery of a follower that has lost entries or votes.
 *
 * An acknowledgment is cumulative: it carries the highest index that is both durable and known to match the leader's
 * log. So one acknowledgment per WAL write is enough, and a late or duplicated one is harmless.
 */
#include <inttypes.h>

#include "base/probe.h"
#include "replog/raft/raft_internal.h"

/* Records that the leader's log conflicts at `index` with a local entry that must not be replaced, because the local
   entry is committed, or has the same term as the leader's entry. */
static void follower_record_contradiction(struct raft *raft, raft_index index)
{
    if (raft->contradicted_index != 0) return;
    raft->contradicted_index = index;
    logger_error(raft->logger, "the leader's log conflicts with an entry that this member must keep",
                 "index=%" PRIu64 " term_here=%" PRIu64 " leader=%016" PRIx64 " leader_term=%" PRIu64, index,
                 raft_log_term(&raft->log, index), raft->leader, raft->term);
}

static void follower_reject_append(struct raft *raft, const struct peer_message *message, struct raft_effects *effects)
{
    const struct peer_append *append = &message->append;
    bool is_missing = append->previous_index > raft->log.last_index;
    raft_trace_append_rejection(raft, message,
                                is_missing ? APPEND_REJECTED_MISSING_ENTRY : APPEND_REJECTED_TERM_MISMATCH);

    /* The hint is the last local entry that can match the leader's log: its index and term are at most the append's
       previous index and term. */
    raft_index hint = raft_log_last_at_most(&raft->log, append->previous_index, append->previous_term);
    struct peer_message reply = raft_message_to(raft, PEER_APPEND_REPLY, message->from);
    reply.append_reply = (struct peer_append_reply){.rejected = true,
                                                    .rejected_index = append->previous_index,
                                                    .hint_index = hint,
                                                    .hint_term = raft_log_term(&raft->log, hint),
                                                    .recovering = raft->recovering};
    raft->last_ack_at = ACK_AT_ONCE;
    raft_send_to_leader(raft, &reply, effects);
}

/* Appends the message's entries. Returns false if they are inconsistent with this log. */
static bool follower_append_entries(struct raft *raft, const struct peer_message *message)
{
    const struct peer_append *append = &message->append;
    struct raft_log *log = &raft->log;
    for (uint32_t i = 0; i < append->entry_count; i++) {
        struct entry *entry = append->entries[i];
        raft_index index = append->previous_index + 1 + i;
        if (entry_index(entry) != index || entry_term(entry) > message->term) return false;
        if (index < log->first_index) continue;
        if (index <= log->last_index) {
            if (raft_log_term(log, index) == entry_term(entry)) continue;
            if (index <= raft->commit) {
                follower_record_contradiction(raft, index);
                return false;
            }
            if (index <= raft->verified) return false; /* a genuine leader never replaces its own entries */
            logger_info(raft->logger, "truncated conflicting entries at the end of the log",
                        "from_index=%" PRIu64 " last_index=%" PRIu64, index, log->last_index);
            PROBE(FOLLOWER_TRUNCATED_CONFLICT);
            raft_truncate(raft, index);
        }
        if (entry_term(entry) < raft_log_last_term(log)) return false;
        if (!entry_follows(entry, raft_log_chain(log, log->last_index))) {
            follower_record_contradiction(raft, log->last_index);
            return false;
        }
        raft_append(raft, entry_ref(entry));
    }
    return true;
}

/* Returns true if too many bytes of entries wait to be applied. The follower then stops acknowledging new entries, so
   that the leader stops sending (backpressure). The result is false if none of the waiting entries is committed: they
   may need this follower's acknowledgment to be committed at all. */
static bool follower_apply_is_backlogged(const struct raft *raft)
{
    return raft->applied < raft->commit && raft->unapplied_bytes > raft->config.unapplied_bytes_max;
}

/* Returns true if a heartbeat must be acknowledged. An idle follower skips most heartbeats, and replies only often
   enough that the leader doesn't step down for lack of a quorum (CheckQuorum). */
static bool follower_ack_is_needed(const struct raft *raft)
{
    time_ns interval = raft->config.election_timeout / 3;
    return raft_acknowledged(raft) != raft->last_acked || raft->ack_read_round > raft->last_acked_read_round ||
           raft->now >= raft->last_ack_at + interval;
}

/* Counts an append with entries. Returns true if a quarter of the leader's window has arrived since the last
   acknowledgment. That happens only if the disk is slow, since each WAL write is acknowledged. */
static bool follower_count_append(struct raft *raft, const struct peer_append *append)
{
    for (uint32_t i = 0; i < append->entry_count; i++) raft->unacked_bytes += append->entries[i]->record_bytes;
    return ++raft->unacked_count >= PROGRESS_INFLIGHT_MAX / 4 ||
           raft->unacked_bytes >= raft->config.inflight_bytes_max / 4;
}

/* Returns true if the leader may send more, although the last entries aren't durable. A witness serves no clients, so
   it has no reason to keep up. */
static bool follower_has_memory(const struct raft *raft)
{
    return !raft->config.witness && raft->log.undurable_bytes <= raft->config.unapplied_bytes_max;
}

void follower_on_append(struct raft *raft, const struct peer_message *message, struct raft_effects *effects)
{
    const struct peer_append *append = &message->append;
    struct raft_log *log = &raft->log;
    raft_index previous = append->previous_index;
    if (raft->suspected && append->clearing_index != 0) raft->clearing_index = append->clearing_index;
    if (raft->installing) {
        /* While a snapshot is being installed, accept no entries, but still acknowledge. Installing a large snapshot
           takes longer than an election timeout, and the leader would consider a silent follower to be down. */
        if (append->read_round > raft->ack_read_round) raft->ack_read_round = append->read_round;
        raft->ack_due = true;
        return;
    }
    /* Entries that were compacted away (before first_index) can't be compared. They are committed, so they match the
       leader's anyway. */
    bool compared = previous + 1 >= log->first_index;
    if (previous > log->last_index || (compared && raft_log_term(log, previous) != append->previous_term)) {
        if (previous <= raft->commit) follower_record_contradiction(raft, previous);
        follower_reject_append(raft, message, effects);
        return;
    }
    if (!follower_append_entries(raft, message)) {
        if (raft->contradicted_index != 0) return;
        logger_error(raft->logger, "ignored an append that is inconsistent with this log",
                     "from=%016" PRIx64 " term=%" PRIu64 " index=%" PRIu64 " entries=%u", message->from, message->term,
                     previous, append->entry_count);
        return;
    }
    raft_index verified = previous + append->entry_count;
    if (verified > raft->verified) raft->verified = verified;
    raft_update_commit(raft, append->commit);
    if (append->read_round > raft->ack_read_round) raft->ack_read_round = append->read_round;
    /* Acknowledge now only if the entries are already durable. Otherwise the acknowledgment is sent when their WAL
       write completes. */
    if (append->entry_count > 0 && raft->verified <= log->durable_index) raft->ack_due = true;
    if (append->entry_count > 0 && follower_count_append(raft, append)) raft->ack_due = true;
    if (append->entry_count == 0 && follower_ack_is_needed(raft)) raft->ack_due = true;
    recovering_continue(raft, effects);
}

void follower_acknowledge(struct raft *raft, struct raft_effects *effects)
{
    bool waits = follower_apply_is_backlogged(raft);
    raft->ack_due = waits; /* while applying is backlogged, a later flush acknowledges the remaining entries */
    if (raft->role != RAFT_FOLLOWER || raft->leader == 0) return;
    struct peer_message message = raft_message_to(raft, PEER_APPEND_REPLY, raft->leader);
    struct peer_append_reply *reply = &message.append_reply;
    reply->match_index = raft_acknowledged(raft);
    if (waits && raft->last_acked < reply->match_index) reply->match_index = raft->last_acked;
    if (!waits && follower_has_memory(raft) && raft->verified > reply->match_index)
        reply->received_index = raft->verified;
    reply->read_round = raft->ack_read_round;
    reply->recovering = raft->recovering;
    raft->last_acked = reply->match_index;
    raft->last_acked_read_round = reply->read_round;
    raft->last_ack_at = raft->now;
    raft->unacked_count = 0;
    raft->unacked_bytes = 0;
    raft_send_to_leader(raft, &message, effects);
}

/* ---- recovery of lost entries and votes (raft.h, 'Recovering') ---- */

void raft_set_recovering(struct raft *raft, const struct raft_uncertainty *uncertainty)
{
    raft->recovering = true;
    raft->suspected = uncertainty->suspected;
    raft->extent_known = uncertainty->extent_known;
    raft->known_last_index = uncertainty->known_last_index;
    raft->known_last_term = uncertainty->known_last_term;
}

/* Treats this member like one whose disk was wiped, because the term and vote on a stale (rolled-back) disk may be as
   outdated as its log. The peers' terms must be collected again, as they are after a restart. */
void recovering_on_stale_disk(struct raft *raft, struct raft_effects *effects)
{
    PROBE(STALE_DISK_DETECTED);
    raft_become_follower(raft, raft->term, 0, effects);
    raft->suspected = false;
    raft->clearing_index = 0;
    raft->recovering = true;
    raft->extent_known = false;
    if (raft->no_vote_before_term == 0) raft->no_vote_before_term = 1;
    timer_stop(&raft->recovery_read_retry);
    raft->recovery_read_index = 0;
    for (uint32_t i = 0; i < raft->peer_count; i++) raft->peers[i].term_known = false;
    raft_require_save(raft);
}

static bool is_wiped(const struct raft *raft)
{
    return !raft->extent_known && raft->no_vote_before_term > 0;
}

/*
 * Returns true if this member, whose disk was wiped, still needs to learn this peer's term, because it may have voted
 * for the peer. Two kinds of peer are exempt:
 *
 * - One without a name has never started, so it can't have been a candidate (membership_change.c).
 * - The member that this one is to replace is usually dead. Until the promotion, this member's vote counts only for a
 *   candidate with a configuration that the leader has overwritten, and such a candidate can't win anymore. The read
 *   index covers the leader's latest configuration, so a promotion that is in progress ends the exemption in time.
 */
static bool recovering_needs_term(const struct raft *raft, const struct progress *peer)
{
    const struct configuration *members = raft_members(raft);
    if (peer->term_known || !progress_is_member(peer)) return false;
    const struct configured_member *self = configuration_find(members, raft->config.self);
    bool is_predecessor = self != NULL && self->role != MEMBER_VOTER && self->replaces == peer->id;
    return configured_member_has_started(&members->items[peer->number]) && !is_predecessor;
}

bool recovering_awaits(const struct raft *raft, const struct progress *peer)
{
    return raft->recovering && is_wiped(raft) && recovering_needs_term(raft, peer);
}

/*
 * Finds an upper bound on the terms in which this member can have voted or acknowledged before its disk was wiped.
 * Returns false until the terms of all other members are known.
 *
 * The bound is the highest term among the peers: every candidate that this member voted for, and every leader that it
 * followed, had saved the term in question to disk. This member may have voted for itself in a later term, but that
 * vote is harmless, because its campaign ended with the wipe.
 */
static bool find_term_before_wipe(const struct raft *raft, raft_term *out)
{
    *out = 0;
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        const struct progress *peer = &raft->peers[i];
        if (recovering_needs_term(raft, peer)) return false;
        if (peer->first_term > *out) *out = peer->first_term;
    }
    return true;
}

static void recovering_finish(struct raft *raft)
{
    if (!raft->suspected) raft_require_save(raft);
    raft->state_dirty = true;
    raft->recovering = raft->suspected = false;
    raft->ack_due = true;
}

void recovering_continue(struct raft *raft, struct raft_effects *effects)
{
    if (!raft->recovering || raft->leader == 0 || raft->role != RAFT_FOLLOWER) return;
    if (raft->clearing_index != 0) {
        if (raft_acknowledged(raft) < raft->clearing_index) return;
        raft->no_vote_before_term = 0;
        recovering_finish(raft);
        return;
    }

    raft_term before_wipe = 0;
    if (is_wiped(raft)) {
        if (!find_term_before_wipe(raft, &before_wipe)) return;
        if (before_wipe > raft->term) {
            /* Adopt the highest term before requesting the read index, which is the index that this member must catch
               up to. A leader with a lower term could return an index that is too low to cover all the entries that
               this member acknowledged before the wipe. */
            raft_become_follower(raft, before_wipe, 0, effects);
            return;
        }
    }
    if (raft->recovery_read_index == 0) {
        if (!timer_is_running(raft->recovery_read_retry, raft->now)) {
            read_index_forget_forwarded(raft, READ_CONTEXT_RECOVERY);
            timer_set(&raft->recovery_read_retry, raft->now + raft->config.election_timeout);
            read_index_request(raft, 0, READ_CONTEXT_RECOVERY, effects);
        }
        return;
    }
    if (raft_acknowledged(raft) < raft->recovery_read_index) return;
    if (is_wiped(raft)) PROBE(WIPED_MEMBER_RECOVERED);
    if (!is_wiped(raft)) PROBE(MEMBER_RECOVERED);
    /* A wiped member has also lost its votes. So it votes only in terms in which it can't have voted before. */
    if (is_wiped(raft)) raft->no_vote_before_term = before_wipe + 1;
    recovering_finish(raft);
}
