/* raft_invariants.c - how the fields of struct raft relate between two events, whatever the peers have sent. */
#include "replog/raft/raft_internal.h"

static void check_log(const struct raft *raft)
{
    const struct raft_log *log = &raft->log;
    CHECK(log->first_index <= log->cache_first && log->cache_first + log->count == log->last_index + 1);
    CHECK(raft->applied <= raft->commit && raft->commit <= log->last_index);
    CHECK(raft->verified <= log->last_index);
    CHECK(log->runs[0].first_index + 1 == log->first_index);

    /* An entry is in memory, and its bytes are counted, until it is applied and durable. */
    CHECK(log->cache_first <= raft->applied + 1 && log->cache_first <= log->durable_index + 1);
    CHECK(raft->unapplied_bytes <= log->cached_bytes && log->undurable_bytes <= log->cached_bytes);
    CHECK((raft->unapplied_bytes == 0) == (raft->applied == log->last_index));
    CHECK((log->undurable_bytes == 0) == (log->durable_index == log->last_index));

    /* Each entry is durable, in the one write in flight, or waits for the next. */
    CHECK(log->durable_index < log->unwritten_first && log->unwritten_first <= log->last_index + 1);
    CHECK(log->unwritten_first == (log->write_pending ? log->write_last : log->durable_index) + 1);

    /* Likewise for term and vote. Messages wait only for a save that is still to complete. */
    CHECK(raft->save_number - raft->saved_number <= 1);
    CHECK(raft->needed_number <= raft->save_number + raft->state_dirty);
    CHECK(raft->waiting_count == 0 || !raft_state_durable(raft));
}

static void check_progress(const struct raft *raft, const struct progress *peer)
{
    CHECK(peer->number == configuration_slot(raft_members(raft), peer->id));
    CHECK(peer->connected == (peer->connected_since != TIME_NS_NEVER));
    if (raft->role != RAFT_LEADER || !progress_is_member(peer)) return;

    CHECK(peer->match <= raft->log.last_index && peer->next <= raft->log.last_index + 1);
    CHECK(peer->state != PROGRESS_REPLICATE || peer->match < peer->next);
    CHECK(peer->sent_commit <= raft->commit && peer->read_round <= raft->read_round);
    CHECK(peer->inflight_count <= (peer->state == PROGRESS_REPLICATE ? PROGRESS_INFLIGHT_MAX : 0));
    CHECK((peer->inflight_count == 0) == (peer->inflight_bytes == 0));
}

void raft_check_invariants(const struct raft *raft)
{
    check_log(raft);
    for (uint32_t i = 0; i < raft->peer_count; i++) check_progress(raft, &raft->peers[i]);
    CHECK(raft->number == configuration_slot(raft_members(raft), raft->config.self));
    CHECK(!raft->suspected || raft->recovering);
    CHECK(!raft->is_ahead || raft->config.witness);
    CHECK(raft->round_reads <= raft->read_count);

    switch (raft->role) {
    case RAFT_FOLLOWER:
        CHECK(!raft->is_vote_open && raft->leader != raft->config.self);
        CHECK(raft->leader != 0 || raft->forwarded_count == 0);
        break;
    case RAFT_PRE_CANDIDATE:
    case RAFT_CANDIDATE:
        CHECK(raft->leader == 0 && raft->forwarded_count == 0);
        CHECK(raft->is_vote_open ? raft->vote == raft->config.self : raft->role == RAFT_PRE_CANDIDATE);
        CHECK(!raft->must_not_lead && raft->recovering == raft->suspected);
        break;
    case RAFT_LEADER:
        CHECK(raft->leader == raft->config.self && raft->vote == raft->config.self && raft_state_durable(raft));
        CHECK(!raft->must_not_lead && !raft->recovering && !raft->installing);
        CHECK(!raft->is_vote_open && raft->forwarded_count == 0);
        CHECK(raft_log_last_term(&raft->log) == raft->term && raft->term_first_index <= raft->log.last_index);
        CHECK(raft->round_reads == 0 || raft->commit >= raft->term_first_index);
        return;
    }

    /* Only a leader holds reads or transfers. All others campaign within a bounded time. */
    CHECK(raft->read_count == 0 && raft->transfer_target == 0);
    CHECK(raft->election_timer.at <= raft->now + election_wait_max(raft));
}
