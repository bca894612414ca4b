/*
 * term_and_role.c - changes the term, the vote and the role: adopts newer terms, rejects stale ones, and follows the
 * leader of a term.
 *
 *      FOLLOWER ──timeout──▶ PRE_CANDIDATE ──quorum of pre-votes──▶ CANDIDATE ──quorum of votes──▶ LEADER
 *
 *      FOLLOWER ──▶ CANDIDATE          a transfer of leadership, or no other voter
 *      CANDIDATE ──▶ PRE_CANDIDATE     timeout
 *      PRE_CANDIDATE ──▶ LEADER        late votes of its last campaign ('Elections on slow disks' in raft.h)
 *      any role ──▶ FOLLOWER           a leader or a newer term appears, or a leader loses its quorum
 *
 * All roles but LEADER may also be entered again, for a new round or a new leader.
 */
#include <inttypes.h>

#include "base/probe.h"
#include "replog/raft/raft_internal.h"

const char *raft_role_name(enum raft_role role)
{
    static const char *const names[] = {"follower", "pre-candidate", "candidate", "leader"};
    return names[role];
}

void raft_set_role(struct raft *raft, enum raft_role role, member_id leader)
{
    static const bool is_legal[RAFT_LEADER + 1][RAFT_LEADER + 1] = {
        [RAFT_FOLLOWER] = {[RAFT_FOLLOWER] = true, [RAFT_PRE_CANDIDATE] = true, [RAFT_CANDIDATE] = true},
        [RAFT_PRE_CANDIDATE] = {true, true, true, true},
        [RAFT_CANDIDATE] = {true, true, true, true},
        [RAFT_LEADER] = {[RAFT_FOLLOWER] = true},
    };
    CHECK(is_legal[raft->role][role]);
    CHECK((role == RAFT_LEADER) == (leader == raft->config.self));
    raft->role = role;
    raft->leader = leader;
}

void raft_set_vote(struct raft *raft, raft_term term, member_id vote)
{
    if (raft->term == term && raft->vote == vote) return;
    CHECK(term > raft->term || (term == raft->term && raft->vote == 0));
    raft->term = term;
    raft->vote = vote;
    if (!raft->recovering && term >= raft->no_vote_before_term) raft->no_vote_before_term = 0;
    raft_require_save(raft);
}

void raft_recover_term(struct raft *raft, raft_term term)
{
    if (term <= raft->term) return;
    raft->term = term;
    raft->vote = 0;
    raft_require_save(raft);
}

/* Picks a random timeout of 1 to 1.6 times election_timeout. That upper bound leaves enough time to complete the
   election within two election timeouts. */
void raft_reset_election_timer(struct raft *raft)
{
    time_ns timeout = raft->config.election_timeout;
    timer_set(&raft->election_timer, raft->now + raft_random_time(raft, timeout, timeout + timeout * 6 / 10));
}

bool raft_has_active_leader(const struct raft *raft)
{
    if (raft->role == RAFT_LEADER) return true;
    return raft->leader != 0 && !raft->leader_crashed &&
           raft->now < raft->leader_contact + raft->config.election_timeout;
}

void raft_become_follower(struct raft *raft, raft_term term, member_id leader, struct raft_effects *effects)
{
    CHECK(term >= raft->term);
    /* In a new term, reset the follower's state below even if the same member leads again. That member may have
       truncated its log since it last led, so entries that matched then may not match now. */
    bool new_term = term > raft->term;
    if (raft->role == RAFT_LEADER) {
        for (uint32_t i = 0; i < raft->peer_count; i++) progress_record_acknowledged(raft, &raft->peers[i]);
    }
    if (new_term) raft_set_vote(raft, term, 0);
    /* The index that ends a recovery may be uncommitted, and beyond the end of the next leader's log. */
    if (new_term && raft->recovery_read_index > raft->commit) raft->recovery_read_index = 0;
    raft->is_vote_open = false;
    if (raft->role != RAFT_FOLLOWER) {
        if (raft->role == RAFT_LEADER) {
            if (new_term) PROBE(HIGHER_TERM_DEPOSED_LEADER);
            if (leader != 0) {
                logger_info(raft->logger, "stepped down", "term=%" PRIu64 " leader=%016" PRIx64, term, leader);
            } else {
                logger_info(raft->logger, "stepped down", "term=%" PRIu64 " leader=none", term);
            }
        }
        /* Reset the election timer, unless this member is a candidate that lost and knows no leader. Such a candidate
           keeps its short timer, so that it retries soon. */
        if (raft->role == RAFT_LEADER || leader != 0) raft_reset_election_timer(raft);
        effects->role_changed = true;
    }
    if (raft->role != RAFT_FOLLOWER || raft->leader != leader || new_term) {
        raft->verified = raft->leader_commit = 0;
        raft->ack_read_round = 0;
        raft->last_acked_read_round = 0;
        raft->last_ack_at = ACK_AT_ONCE;
        timer_stop(&raft->recovery_read_retry);
        raft->clearing_index = 0;
        raft_set_role(raft, RAFT_FOLLOWER, leader);
        raft->transfer_target = 0;
        effects->role_changed = true;
        read_index_fail_all(raft, effects);
    }
}

/* ---- messages ---- */

void raft_trace_vote_denial(const struct raft *raft, const struct peer_message *request, enum vote_decision reason)
{
    static const char *const reasons[] = {
        [VOTE_DENIED_STALE_TERM] = "stale_term",           [VOTE_DENIED_LEADER_ACTIVE] = "leader_active",
        [VOTE_DENIED_ALREADY_VOTED] = "already_voted",     [VOTE_DENIED_JUST_STARTED] = "just_started",
        [VOTE_DENIED_RECOVERING] = "recovering",           [VOTE_DENIED_MAY_HAVE_VOTED] = "may_have_voted",
        [VOTE_DENIED_LOG_BEHIND] = "candidate_log_behind", [VOTE_DENIED_LACKS_FILES] = "lacks_files",
    };
    logger_debug(raft->logger, request->type == PEER_PREVOTE ? "denied a pre-vote" : "denied a vote",
                 "reason=%s candidate=%016" PRIx64 " term=%" PRIu64 " last_index=%" PRIu64 " last_term=%" PRIu64
                 " own_term=%" PRIu64 " own_last_index=%" PRIu64 " own_last_term=%" PRIu64,
                 reasons[reason], request->from, request->term, request->vote.last_index, request->vote.last_term,
                 raft->term, raft->log.last_index, raft_log_last_term(&raft->log));
}

void raft_trace_append_rejection(const struct raft *raft, const struct peer_message *message,
                                 enum append_rejection reason)
{
    static const char *const reasons[] = {
        [APPEND_REJECTED_STALE_TERM] = "stale_term",
        [APPEND_REJECTED_MISSING_ENTRY] = "missing_entry",
        [APPEND_REJECTED_TERM_MISMATCH] = "term_mismatch",
    };
    const struct peer_append *append = &message->append;
    logger_debug(raft->logger, "rejected an append",
                 "reason=%s from=%016" PRIx64 " term=%" PRIu64 " prev_index=%" PRIu64 " prev_term=%" PRIu64
                 " own_term=%" PRIu64 " own_last_index=%" PRIu64 " own_prev_term=%" PRIu64,
                 reasons[reason], message->from, message->term, append->previous_index, append->previous_term,
                 raft->term, raft->log.last_index, raft_log_term(&raft->log, append->previous_index));
}

void raft_record_peer_term(struct raft *raft, member_id id, raft_term term)
{
    struct progress *peer = raft_peer(raft, id);
    if (term > peer->incarnation_record.term)
        peer->incarnation_record =
            (struct incarnation_record){.incarnation = peer->incarnation_record.incarnation, .term = term};
    if (peer->term_known) return;
    peer->term_known = true;
    peer->first_term = term;
}

static bool is_from_leader(enum peer_message_type type)
{
    return type == PEER_APPEND || type == PEER_SNAPSHOT;
}

static void reject_old_term(struct raft *raft, const struct peer_message *message, struct raft_effects *effects)
{
    if (message->type == PEER_VOTE) {
        raft_trace_vote_denial(raft, message, VOTE_DENIED_STALE_TERM);
        struct peer_message reply = raft_message_to(raft, PEER_VOTE_REPLY, message->from);
        reply.vote_reply = (struct peer_vote_reply){.denied = true, .last_index = message->vote.last_index};
        raft_send(raft, &reply, effects);
    } else if (is_from_leader(message->type)) {
        bool is_append = message->type == PEER_APPEND;
        if (is_append) raft_trace_append_rejection(raft, message, APPEND_REJECTED_STALE_TERM);
        struct peer_message reply = raft_message_to(raft, PEER_APPEND_REPLY, message->from);
        reply.append_reply.rejected = true;
        reply.append_reply.rejected_index = is_append ? message->append.previous_index : message->snapshot.last_index;
        reply.append_reply.recovering = raft->recovering;
        raft_send(raft, &reply, effects);
    }
}

/*
 * The most by which a message's term may exceed this member's. Elections raise terms one at a time, so no correct
 * member is ever this far ahead. Without a limit, a single message could exhaust the range of terms and prevent all
 * future elections.
 */
#define TERM_LEAP_MAX ((raft_term)1 << 40)

bool raft_term_is_implausible(const struct raft *raft, member_id from, raft_term term)
{
    if (term <= raft->term || term - raft->term <= TERM_LEAP_MAX) return false;
    logger_error(raft->logger, "ignored a message with an implausibly high term",
                 "from=%016" PRIx64 " term=%" PRIu64 " own=%" PRIu64, from, term, raft->term);
    return true;
}

bool raft_handle_term(struct raft *raft, const struct peer_message *message, struct raft_effects *effects)
{
    enum peer_message_type type = message->type;
    if (type == PEER_PREVOTE || type == PEER_FORWARD || type == PEER_DIVERGED) return true;
    if (type == PEER_SNAPSHOT_REPLY) return true; /* the sender's term may not be durable yet */
    if (type == PEER_PREVOTE_REPLY && (!message->vote_reply.denied || message->term <= raft->term)) return true;
    if (!message->unsaved) raft_record_peer_term(raft, message->from, message->term);
    if (message->term < raft->term) {
        reject_old_term(raft, message, effects);
        return false;
    }
    if (message->term > raft->term) {
        if (type == PEER_VOTE && !message->vote.is_transfer && raft_has_active_leader(raft)) {
            raft_trace_vote_denial(raft, message, VOTE_DENIED_LEADER_ACTIVE);
            return false;
        }
        raft_become_follower(raft, message->term, is_from_leader(type) ? message->from : 0, effects);
    }
    return true;
}

bool raft_accept_leader(struct raft *raft, const struct peer_message *message, struct raft_effects *effects)
{
    if (raft->role == RAFT_LEADER) {
        logger_error(raft->logger, "ignored a second leader in the same term", "term=%" PRIu64 " from=%016" PRIx64,
                     raft->term, message->from);
        return false;
    }
    if (raft->role != RAFT_FOLLOWER || raft->leader != message->from) {
        raft_become_follower(raft, message->term, message->from, effects);
    }
    raft->leader_contact = raft->now;
    raft->leader_contact_since_resume = true;
    raft->leader_crashed = false;
    raft->quick_tries = 0;
    raft->leaderless_terms = 0;
    raft->idle_timeouts = 0;
    raft->is_ahead = false;
    raft_reset_election_timer(raft);
    return true;
}
