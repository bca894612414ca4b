/*
 * divergence.c - members compare what they applied.
 *
 * Heartbeats and their replies carry the sender's newest (index, apply hash). The leader compares each hash with its
 * own hash at that index. A hash covers everything that was applied before, so a member that differed once differs from
 * then on. Equal hashes at one index say nothing about later indexes.
 *
 *   - If a follower differs from a majority that includes the leader, the leader tells the follower, which stops
 *     serving.
 *   - If the leader differs from a majority whose members agree with each other, the leader stops serving, and never
 *     leads again.
 *   - If neither can be shown within PATIENCE, it isn't known which members are right. Then all members are told, and
 *     all stop serving.
 *
 * A witness has no state, and so no say. If the two data members beside it differ, both stop.
 */
#include "replog/replog_internal.h"

/* Members that are up apply and report the same indexes many times within two election timeouts. */
#define PATIENCE(log) (2 * (log)->config.raft.election_timeout)

void divergence_stamp(struct replog *log, struct replog_effects *effects)
{
    if (log->moment.applied == 0 || log->config.raft.witness) return;
    for (uint32_t i = 0; i < effects->raft.message_count; i++) {
        struct peer_message *message = &effects->raft.messages[i];
        bool carries =
            (message->type == PEER_APPEND && message->entry_count == 0) || message->type == PEER_APPEND_REPLY;
        if (!carries) continue;
        message->hash_index = log->moment.applied;
        message->apply_hash = log->apply_hash;
    }
}

static void stop_serving(struct replog *log, raft_index index, struct replog_effects *effects)
{
    if (log->moment.diverged) return;
    logger_error(
        log->logger, "this member's state differs from the others'; it no longer serves",
        "index=%llu advice=\"back its data up, set them aside, and start it again: it catches up from the others\"",
        (unsigned long long)index);
    log->moment.diverged = true;
    requests_disown(log, ERR_DIVERGED);
    requests_reject_waiting(log, ERR_DIVERGED);
    replog_call_hook(log, log->functions->hooks.proposals_abandoned, effects);
    replog_fail_machine_requests(log, ERR_DIVERGED, effects);
    reads_stop(log, ERR_DIVERGED, effects);
    replog_step_raft(log, &(struct raft_event){.type = RAFT_STEP_DOWN}, effects);
}

static void tell(struct replog *log, struct peer_view *peer_view, raft_index index, struct replog_effects *effects)
{
    struct peer_message message = {
        .type = PEER_DIVERGED, .from = log->config.raft.self, .to = peer_view->id, .index = index};
    raft_effects_add_message(&effects->raft, &message);
    peer_view->state.told = true;
}

/* Returns true if a quorum that includes the leader is known to have had the same state at `index`. */
static bool quorum_agrees(const struct replog *log, raft_index index)
{
    const struct configuration *members = raft_members(log->raft);
    member_set agreeing = configuration_set_of(members, log->config.raft.self);
    for (uint32_t i = 0; i < log->peer_view_count; i++) {
        const struct peer_hash *peer = &log->peer_views[i].state;
        bool agrees = peer->agreed >= index && (peer->differs_since == 0 || peer->differs_since > peer->agreed);
        if (agrees) agreeing |= configuration_set_of(members, log->peer_views[i].id);
    }
    return configuration_is_quorum(members, agreeing);
}

static bool reported(const struct peer_hash *peer, const struct hash_point *point)
{
    for (uint32_t i = 0; i < PEER_REPORTS_KEPT; i++) {
        if (peer->reports[i].index == point->index && peer->reports[i].hash == point->hash) return true;
    }
    return false;
}

/* Returns true if a quorum without the leader reported the same hash as `peer` at some index. */
static bool quorum_is_like(const struct replog *log, const struct peer_hash *peer)
{
    const struct configuration *members = raft_members(log->raft);
    for (uint32_t i = 0; i < PEER_REPORTS_KEPT; i++) {
        if (peer->reports[i].index == 0) continue;
        member_set alike = 0;
        for (uint32_t j = 0; j < log->peer_view_count; j++) {
            const struct peer_view *other = &log->peer_views[j];
            if (reported(&other->state, &peer->reports[i])) alike |= configuration_set_of(members, other->id);
        }
        if (configuration_is_quorum(members, alike)) return true;
    }
    return false;
}

static void tell_minority(struct replog *log, struct replog_effects *effects)
{
    for (uint32_t i = 0; i < log->peer_view_count; i++) {
        struct peer_view *peer_view = &log->peer_views[i];
        raft_index since = peer_view->state.differs_since;
        if (since == 0 || peer_view->state.told || !quorum_agrees(log, since)) continue;
        logger_error(log->logger, "a member's state differs from the majority's", "member=%016llx index=%llu",
                     (unsigned long long)peer_view->id, (unsigned long long)since);
        tell(log, peer_view, since, effects);
    }
}

/* Returns the oldest index at which a member differs that wasn't told yet, or 0 if there is none. */
static raft_index first_untold_difference(const struct replog *log)
{
    raft_index oldest = 0;
    for (uint32_t i = 0; i < log->peer_view_count; i++) {
        const struct peer_hash *peer = &log->peer_views[i].state;
        if (peer->differs_since == 0 || peer->told) continue;
        if (oldest == 0 || peer->differs_since < oldest) oldest = peer->differs_since;
    }
    return oldest;
}

static void tell_all(struct replog *log, raft_index index, struct replog_effects *effects)
{
    logger_error(log->logger,
                 "the members' states differ, and no majority has the same state: no member serves requests",
                 "index=%llu", (unsigned long long)index);
    for (uint32_t i = 0; i < log->peer_view_count; i++) {
        if (!configuration_is_witness(raft_members(log->raft), log->peer_views[i].id))
            tell(log, &log->peer_views[i], index, effects);
    }
    stop_serving(log, index, effects);
}

static void judge(struct replog *log, struct replog_effects *effects)
{
    tell_minority(log, effects);
    raft_index index = first_untold_difference(log);
    if (index == 0) {
        log->undecided_since = 0;
        return;
    }
    for (uint32_t i = 0; i < log->peer_view_count; i++) {
        const struct peer_hash *peer = &log->peer_views[i].state;
        if (peer->differs_since == 0 || !quorum_is_like(log, peer)) continue;
        stop_serving(log, index, effects);
        return;
    }
    if (log->undecided_since == 0) log->undecided_since = log->moment.now;
    if (log->moment.now >= log->undecided_since + PATIENCE(log)) tell_all(log, index, effects);
}

void divergence_compare(struct replog *log, const struct peer_message *message, struct replog_effects *effects)
{
    struct raft_status status = raft_status(log->raft);
    struct peer_view *peer_view = replog_peer_view(log, message->from);
    if (status.role != RAFT_LEADER || message->hash_index == 0 || peer_view == NULL) return;
    if (log->config.raft.witness) return;
    const struct hash_point *own = &log->hashes[message->hash_index % HASH_RING];
    if (own->index != message->hash_index) return; /* too old, or not applied on this member yet */
    struct peer_hash *peer = &peer_view->state;
    if (own->hash == message->apply_hash) {
        if (message->hash_index > peer->agreed) peer->agreed = message->hash_index;
    } else {
        if (peer->differs_since == 0 || message->hash_index < peer->differs_since) {
            peer->differs_since = message->hash_index;
        }
        peer->reports[message->hash_index % PEER_REPORTS_KEPT] =
            (struct hash_point){.index = message->hash_index, .hash = message->apply_hash};
    }
    judge(log, effects);
}

void divergence_forget(struct replog *log, member_id peer)
{
    struct peer_view *peer_view = replog_peer_view(log, peer);
    if (peer_view != NULL) peer_view->state = (struct peer_hash){0};
}

void divergence_forget_all(struct replog *log)
{
    for (uint32_t i = 0; i < log->peer_view_count; i++) log->peer_views[i].state = (struct peer_hash){0};
    log->undecided_since = 0;
}

void divergence_contradicted(struct replog *log, raft_index index, struct replog_effects *effects)
{
    stop_serving(log, index, effects);
}

void divergence_on_diverged(struct replog *log, const struct peer_message *message, struct replog_effects *effects)
{
    struct raft_status status = raft_status(log->raft);
    if (message->from == status.leader) stop_serving(log, message->index, effects);
}
