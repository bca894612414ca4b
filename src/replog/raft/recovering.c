/*
 * ---- recovery of lost entries and votes (raft.h, 'Recovering') ----
 */
#include "base/probe.h"
#include "replog/raft/raft_internal.h"

void raft_set_recovering(struct raft *raft, const struct raft_uncertainty *uncertainty)
{
    raft->recovering = true;
    raft->extent_known = uncertainty->extent_known;
    raft->known_last_index = uncertainty->known_last_index;
    raft->known_last_term = uncertainty->known_last_term;
}

/* The term and vote on a stale disk may be as outdated as its log. The member continues as a new incarnation, so it
   must receive every peer's term again. */
void recovering_on_stale_disk(struct raft *raft, struct raft_effects *effects)
{
    PROBE(STALE_DISK_DETECTED);
    raft_become_follower(raft, raft->term, 0, effects);
    raft->recovering = true;
    raft->extent_known = false;
    if (raft->no_vote_before_term == 0) raft->no_vote_before_term = 1;
    raft->recovery_read_requested = false;
    raft->recovery_read_index = 0;
    for (uint32_t i = 0; i < raft->peer_count; i++) raft->peers[i].term_known = false;
    raft->state_dirty = true;
}

static bool is_wiped(const struct raft *raft)
{
    return !raft->extent_known && raft->no_vote_before_term > 0;
}

/* Returns true if a wiped member still needs this peer's term, because it may have voted for the peer. A member without
   a name has never started, and can't have been a candidate (membership_change.c). */
static bool recovering_needs_term(const struct raft *raft, const struct progress *peer)
{
    return !peer->term_known && progress_is_member(peer) && raft_members(raft)->items[peer->number].node_id[0] != 0;
}

bool recovering_awaits(const struct raft *raft, const struct progress *peer)
{
    return raft->recovering && is_wiped(raft) && recovering_needs_term(raft, peer);
}

/*
 * Finds an upper bound on the terms in which a wiped member can have voted or acknowledged. Every candidate that it
 * voted for, and the leader that it followed, had durably reached that term. A vote for itself in a later term is
 * irrelevant, because that campaign is over. Returns false until the terms of all other members are known.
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

void recovering_continue(struct raft *raft, struct raft_effects *effects)
{
    if (!raft->recovering || raft->leader == 0 || raft->role != RAFT_FOLLOWER) return;
    raft_term before_wipe = 0;
    if (is_wiped(raft)) {
        if (!find_term_before_wipe(raft, &before_wipe)) return;
        if (before_wipe > raft->term) {
            /* The read index of a leader with a lower term may be behind an entry that this member acknowledged. */
            raft_become_follower(raft, before_wipe, 0, effects);
            return;
        }
    }
    if (raft->recovery_read_index == 0) {
        bool overdue = raft->now >= raft->recovery_read_requested_at + raft->config.election_timeout;
        if (!raft->recovery_read_requested || overdue) {
            read_index_forget_forwarded(raft, READ_CONTEXT_RECOVERY);
            raft->recovery_read_requested = true;
            raft->recovery_read_requested_at = raft->now;
            read_index_request(raft, 0, READ_CONTEXT_RECOVERY, effects);
        }
        return;
    }
    raft_index held = raft_acknowledged(raft);
    if (held < raft->recovery_read_index) return;
    raft->recovering = false;
    if (is_wiped(raft)) PROBE(WIPED_MEMBER_RECOVERED);
    if (!is_wiped(raft)) PROBE(MEMBER_RECOVERED);
    /* A wiped member has also lost its votes. So it votes only in terms in which it can't have voted before. */
    if (is_wiped(raft)) raft->no_vote_before_term = before_wipe + 1;
    raft->state_dirty = true;
    raft->ack_due = true;
    logger_info(raft->logger, "log is complete again", "index=%llu term=%llu", (unsigned long long)held,
                (unsigned long long)raft->term);
}
