/*
 * divergence.c - detects members whose state has diverged, by comparing apply hashes. An apply hash is a running hash
 * of all entries that a member has applied, and of their results.
 *
 * Heartbeats and acknowledgments carry the sender's latest (index, apply hash). The leader compares each hash with its
 * own at that index. The hash is cumulative, so once a member differs, it differs at every later index. Equal hashes at
 * one index prove nothing about later ones.
 *
 * - If a follower differs from a quorum that includes the leader, the leader notifies the follower, which stops
 *   serving.
 * - If the leader differs from a quorum whose members agree with each other, the leader steps down, and stops serving
 *   until it is restarted.
 * - If neither is established within VERDICT_TIMEOUT, the correct state is unknown, and all members stop serving.
 *
 * A witness has no state, so it doesn't take part. In a cluster of two data members and a witness, a divergence stops
 * both data members.
 */
#include <inttypes.h>

#include "replog/core/replog_internal.h"

/* After the leader has seen a hash that differs from its own, it waits this long for a quorum to agree on one hash.
   Hashes can be compared only if they are for the same log index. Two election timeouts span many heartbeats, so
   running members have many chances to report their hashes for a common index. */
#define VERDICT_TIMEOUT(replog) (2 * (replog)->config.raft.election_timeout)

void divergence_annotate_messages(struct replog *replog, struct replog_effects *effects)
{
    if (replog->current.applied == 0 || replog->config.raft.witness) return;
    struct peer_apply_hash applied = {.index = replog->current.applied, .hash = replog->apply_hash};
    for (uint32_t i = 0; i < effects->raft.message_count; i++) {
        struct peer_message *message = &effects->raft.messages[i];
        if (message->type == PEER_APPEND && message->append.entry_count == 0) message->append.applied = applied;
        if (message->type == PEER_APPEND_REPLY) message->append_reply.applied = applied;
    }
}

void divergence_stop_serving(struct replog *replog, raft_index index, struct replog_effects *effects)
{
    if (replog->current.diverged) return;
    logger_error(
        replog->logger, "this member's state has diverged from the other members; it no longer serves requests",
        "index=%" PRIu64 " advice=\"keep its files; see 'A node has diverged' in docs/guides/troubleshooting.md\"",
        index);
    replog->current.diverged = true;
    proposals_abandon_all(replog, ERR_DIVERGED);
    proposals_reject_waiting(replog, ERR_DIVERGED);
    replog_call_hook(replog, replog->functions->hooks.proposals_abandoned, effects);
    replog_fail_machine_requests(replog, ERR_DIVERGED, effects);
    reads_stop(replog, ERR_DIVERGED, effects);
    replog_step_raft(replog, &(struct raft_event){.type = RAFT_STEP_DOWN}, effects);
}

static void divergence_notify(struct replog *replog, struct peer_view *peer_view, raft_index index,
                              struct replog_effects *effects)
{
    struct peer_message message = {
        .type = PEER_DIVERGED, .from = replog->config.raft.self, .to = peer_view->id, .diverged = {.index = index}};
    raft_effects_add_message(&effects->raft, &message);
    peer_view->state.notified = true;
}

/* Returns true if a quorum that includes the leader is known to have had the same state at `index`. */
static bool quorum_agrees(const struct replog *replog, raft_index index)
{
    const struct configuration *members = raft_members(replog->raft);
    member_set agreeing = configuration_set_of(members, replog->config.raft.self);
    for (uint32_t i = 0; i < replog->peer_view_count; i++) {
        const struct peer_hash *peer = &replog->peer_views[i].state;
        bool agrees = peer->agreed >= index && (peer->differs_since == 0 || peer->differs_since > peer->agreed);
        if (agrees) agreeing |= configuration_set_of(members, replog->peer_views[i].id);
    }
    return configuration_is_quorum(members, agreeing);
}

static bool peer_reported_hash(const struct peer_hash *peer, const struct hash_point *point)
{
    for (uint32_t i = 0; i < PEER_REPORTS_KEPT; i++) {
        if (peer->reports[i].index == point->index && peer->reports[i].hash == point->hash) return true;
    }
    return false;
}

/* Returns true if `peer` and enough other followers to form a quorum reported the same hash at some log index. The
   leader isn't counted. */
static bool quorum_matches_peer(const struct replog *replog, const struct peer_hash *peer)
{
    const struct configuration *members = raft_members(replog->raft);
    for (uint32_t i = 0; i < PEER_REPORTS_KEPT; i++) {
        if (peer->reports[i].index == 0) continue;
        member_set alike = 0;
        for (uint32_t j = 0; j < replog->peer_view_count; j++) {
            const struct peer_view *other = &replog->peer_views[j];
            if (peer_reported_hash(&other->state, &peer->reports[i])) alike |= configuration_set_of(members, other->id);
        }
        if (configuration_is_quorum(members, alike)) return true;
    }
    return false;
}

static void divergence_notify_minority(struct replog *replog, struct replog_effects *effects)
{
    for (uint32_t i = 0; i < replog->peer_view_count; i++) {
        struct peer_view *peer_view = &replog->peer_views[i];
        raft_index since = peer_view->state.differs_since;
        if (since == 0 || peer_view->state.notified || !quorum_agrees(replog, since)) continue;
        logger_error(replog->logger, "a member's state has diverged from the majority",
                     "member=%016" PRIx64 " index=%" PRIu64, peer_view->id, since);
        divergence_notify(replog, peer_view, since, effects);
    }
}

/* Returns the lowest log index at which a peer's hash differs from the leader's, or 0 if there is none. Peers that were
   already notified of their divergence are ignored. */
static raft_index first_unnotified_difference(const struct replog *replog)
{
    raft_index oldest = 0;
    for (uint32_t i = 0; i < replog->peer_view_count; i++) {
        const struct peer_hash *peer = &replog->peer_views[i].state;
        if (peer->differs_since == 0 || peer->notified) continue;
        if (oldest == 0 || peer->differs_since < oldest) oldest = peer->differs_since;
    }
    return oldest;
}

static void divergence_notify_all(struct replog *replog, raft_index index, struct replog_effects *effects)
{
    logger_error(replog->logger,
                 "member states have diverged and no majority agrees; all members stop serving requests",
                 "index=%" PRIu64, index);
    for (uint32_t i = 0; i < replog->peer_view_count; i++) {
        if (!configuration_is_witness(raft_members(replog->raft), replog->peer_views[i].id))
            divergence_notify(replog, &replog->peer_views[i], index, effects);
    }
    divergence_stop_serving(replog, index, effects);
}

static void divergence_decide(struct replog *replog, struct replog_effects *effects)
{
    divergence_notify_minority(replog, effects);
    raft_index index = first_unnotified_difference(replog);
    if (index == 0) {
        replog->undecided_since = 0;
        return;
    }
    for (uint32_t i = 0; i < replog->peer_view_count; i++) {
        const struct peer_hash *peer = &replog->peer_views[i].state;
        if (peer->differs_since == 0 || !quorum_matches_peer(replog, peer)) continue;
        divergence_stop_serving(replog, index, effects);
        return;
    }
    if (replog->undecided_since == 0) replog->undecided_since = replog->current.now;
    if (replog->current.now >= replog->undecided_since + VERDICT_TIMEOUT(replog))
        divergence_notify_all(replog, index, effects);
}

void divergence_compare(struct replog *replog, const struct peer_message *message, struct replog_effects *effects)
{
    const struct peer_apply_hash *theirs = &message->append_reply.applied;
    struct raft_status status = raft_status(replog->raft);
    struct peer_view *peer_view = replog_peer_view(replog, message->from);
    if (status.role != RAFT_LEADER || theirs->index == 0 || peer_view == NULL) return;
    if (replog->config.raft.witness) return;
    const struct hash_point *own = &replog->hashes[theirs->index % HASH_RING];
    /* Ignore the report if this member has no hash of its own for that index: the index is too old, or isn't applied
       here yet. */
    if (own->index != theirs->index) return;
    struct peer_hash *peer = &peer_view->state;
    if (own->hash == theirs->hash) {
        if (theirs->index > peer->agreed) peer->agreed = theirs->index;
    } else {
        if (peer->differs_since == 0 || theirs->index < peer->differs_since) {
            peer->differs_since = theirs->index;
        }
        peer->reports[theirs->index % PEER_REPORTS_KEPT] =
            (struct hash_point){.index = theirs->index, .hash = theirs->hash};
    }
    divergence_decide(replog, effects);
}

void divergence_forget(struct replog *replog, member_id peer)
{
    struct peer_view *peer_view = replog_peer_view(replog, peer);
    if (peer_view != NULL) peer_view->state = (struct peer_hash){0};
}

void divergence_forget_all(struct replog *replog)
{
    for (uint32_t i = 0; i < replog->peer_view_count; i++) replog->peer_views[i].state = (struct peer_hash){0};
    replog->undecided_since = 0;
}

void divergence_on_diverged(struct replog *replog, const struct peer_message *message, struct replog_effects *effects)
{
    if (message->from == raft_status(replog->raft).leader)
        divergence_stop_serving(replog, message->diverged.index, effects);
}
