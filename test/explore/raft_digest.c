#include "raft_digest.h"

#include "replog/raft/raft_internal.h"

/* ---- copies ---- */

/* Returns a copy of an array with `capacity` slots, of which `count` are in use. */
static void *copy_array(const void *items, size_t count, size_t capacity, size_t item_bytes)
{
    if (capacity == 0) return NULL;
    return memcpy(mem_alloc(capacity * item_bytes), items, count * item_bytes);
}
#define COPY_ARRAY(array, count, capacity) ((array) = copy_array((array), (count), (capacity), sizeof(array)[0]))

struct raft *raft_copy(const struct raft *raft)
{
    /* The unused records of peers are most of the struct. */
    struct raft *copy = mem_alloc(sizeof *copy);
    memcpy(copy, raft, offsetof(struct raft, peers) + raft->peer_count * sizeof raft->peers[0]);
    size_t rest = offsetof(struct raft, peer_count);
    memcpy((char *)copy + rest, (const char *)raft + rest, sizeof *raft - rest);

    struct raft_log *log = &copy->log;
    COPY_ARRAY(log->entries, log->head + log->count, log->capacity);
    for (size_t i = 0; i < log->count; i++) entry_ref(log->entries[log->head + i]);
    COPY_ARRAY(log->runs, log->run_count, log->run_capacity);
    COPY_ARRAY(copy->reads, copy->read_count, copy->read_capacity);
    COPY_ARRAY(copy->forwarded, copy->forwarded_count, copy->forwarded_capacity);
    COPY_ARRAY(copy->configurations, copy->configuration_count, copy->configuration_capacity);
    for (uint32_t i = 0; i < copy->configuration_count; i++) COPY_ARRAY(copy->configurations[i], 1, 1);
    COPY_ARRAY(copy->waiting, copy->waiting_count, copy->waiting_capacity);
    for (uint32_t i = 0; i < copy->waiting_count; i++) {
        if (copy->waiting[i].message.type != PEER_APPEND) continue;
        struct peer_append *append = &copy->waiting[i].message.append;
        COPY_ARRAY(append->entries, append->entry_count, append->entry_count);
        for (uint32_t j = 0; j < append->entry_count; j++) entry_ref(append->entries[j]);
    }
    return copy;
}

void raft_limit_timeouts(struct raft *raft)
{
    time_ns latest = raft->now + 2 * raft->config.election_timeout;
    if (raft->election_timer.at > latest) timer_set(&raft->election_timer, latest);
    raft->commit_latency = 0;
}

/* ---- digests: a field is omitted while Raft is certain to overwrite it before reading it ---- */

/* Covers the fields that Raft itself sets. catalog.c checks that messages with the same digest have the same bytes. */
static uint64_t body_digest(const struct peer_message *message)
{
    const struct peer_append *append = &message->append;
    const struct peer_append_reply *reply = &message->append_reply;
    switch (message->type) {
    case PEER_PREVOTE:
    case PEER_VOTE:
        return DIGEST(message->vote.last_index, message->vote.last_term, message->vote.is_transfer);
    case PEER_PREVOTE_REPLY:
    case PEER_VOTE_REPLY:
        return DIGEST(message->vote_reply.denied, message->vote_reply.suspected, message->vote_reply.last_index);
    case PEER_APPEND: {
        /* The chain value of the last entry stands for all entries. */
        uint32_t count = append->entry_count, chain = count == 0 ? 0 : entry_chain(append->entries[count - 1]);
        return DIGEST(append->previous_index, append->previous_term, append->commit, append->read_round,
                      append->clearing_index, count, chain);
    }
    case PEER_APPEND_REPLY:
        return DIGEST(reply->rejected, reply->match_index, reply->hint_index, reply->hint_term, reply->received_index,
                      reply->read_round, reply->recovering);
    case PEER_READ:
        return DIGEST(message->read.id, message->read.recovering);
    case PEER_READ_REPLY:
        return DIGEST(message->read_reply.id, message->read_reply.rejected, message->read_reply.read_index,
                      message->read_reply.commit);
    default:
        CHECK(message->type == PEER_TIMEOUT_NOW);
        return 0;
    }
}

uint64_t raft_message_digest(const struct peer_message *message, const member_id *names)
{
    uint64_t body = body_digest(message);
    return DIGEST(message->type, names[message->from], names[message->to], message->term, message->unsaved, body);
}

static uint64_t digest_log(const struct raft_log *log)
{
    uint64_t digest = DIGEST(log->first_index, log->cache_first, log->last_index, raft_log_chain(log, log->last_index),
                             log->durable_index, log->unwritten_first, log->write_pending ? log->write_last + 1 : 0);
    for (size_t i = 0; i < log->run_count; i++) digest = DIGEST(digest, log->runs[i].first_index, log->runs[i].term);
    return digest;
}

static uint64_t digest_members(const struct configuration *members, const member_id *names)
{
    uint64_t digest = members->index;
    for (uint32_t i = 0; i < members->count; i++) {
        const struct configured_member *member = &members->items[i];
        digest += DIGEST(names[member->id], member->role, member->witness, names[member->replaces]);
    }
    return digest;
}

static uint64_t digest_progress(const struct raft *raft, const struct progress *peer)
{
    time_ns timeout = raft->config.election_timeout;
    bool searches = peer->state != PROGRESS_REPLICATE;
    uint64_t digest =
        DIGEST(peer->state, peer->match, peer->next, peer->sent_commit, peer->removal_index,
               searches && peer->is_waiting, searches && peer->search_has_entries, peer->log_read_pending,
               peer->read_round, peer->vote == BALLOT_SUSPECTED, peer->last_contact + timeout > raft->now);
    for (uint32_t i = 0; i < peer->inflight_count; i++)
        digest = DIGEST(digest, peer->inflight[(peer->inflight_head + i) % PROGRESS_INFLIGHT_MAX].last_index);
    if (!searches && peer->match + 1 < peer->next)
        digest = DIGEST(digest, peer->last_advanced + 2 * timeout > raft->now);
    return digest;
}

static uint64_t digest_peer(const struct raft *raft, const struct progress *peer, const member_id *names)
{
    uint64_t digest = DIGEST(names[peer->id], peer->connected, peer->recovering);
    bool wiped = raft->recovering && raft->no_vote_before_term > 0;
    if (wiped || timer_is_running(raft->listen_timer, raft->now))
        digest = DIGEST(digest, peer->term_known, peer->first_term);
    if (raft->role == RAFT_LEADER) return DIGEST(digest, digest_progress(raft, peer));
    if (raft->role == RAFT_FOLLOWER) return digest;
    return DIGEST(digest, peer->prevote, raft->is_vote_open ? peer->vote : BALLOT_NONE);
}

static uint64_t digest_leader(const struct raft *raft, const member_id *names)
{
    uint64_t digest =
        DIGEST(raft->term_first_index, names[raft->transfer_target], raft->transfer_target != 0 && raft->transfer_sent,
               raft->round_reads, raft->round_reads > 0 && raft->widen_timer.is_set);
    for (uint32_t i = 0; i < raft->read_count; i++) {
        digest = DIGEST(digest, names[raft->reads[i].from], raft->reads[i].context, raft->reads[i].index);
    }
    return digest;
}

static uint64_t digest_follower(const struct raft *raft)
{
    bool owes_response = raft->now >= raft->last_ack_at + raft->config.election_timeout / 3;
    uint64_t digest = DIGEST(raft->verified, raft->leader_commit > raft->commit ? raft->leader_commit : 0,
                             raft->ack_read_round, raft->last_acked_read_round,
                             owes_response ? UINT64_MAX : raft->last_acked, raft->leader_contact_since_resume);
    for (uint32_t i = 0; i < raft->forwarded_count; i++) digest = DIGEST(digest, raft->forwarded[i].context);
    return digest;
}

static uint64_t digest_recovering(const struct raft *raft)
{
    bool awaits_response = timer_is_running(raft->recovery_read_retry, raft->now);
    return DIGEST(raft->suspected, raft->clearing_index, raft->extent_known, raft->known_last_index,
                  raft->known_last_term, awaits_response, raft->recovery_read_index);
}

uint64_t raft_digest(const struct raft *raft, const member_id *names)
{
    bool learns = raft->number < MEMBERS_MAX && !configuration_is_voter(raft_members(raft), raft->config.self);
    uint32_t idle_timeouts =
        raft->idle_timeouts < LEARNER_CAMPAIGN_TIMEOUTS ? raft->idle_timeouts : LEARNER_CAMPAIGN_TIMEOUTS;
    uint64_t digest =
        DIGEST(names[raft->config.self], raft->config.witness, raft->role, raft->term, names[raft->vote],
               names[raft->leader], raft->commit, raft->applied, raft->begun, raft->state_dirty,
               raft->saved_number < raft->save_number, raft_state_durable(raft), raft->is_vote_open,
               raft->no_vote_before_term, timer_is_running(raft->listen_timer, raft->now), raft->contradicted_index,
               raft_has_active_leader(raft), raft->leader_crashed, learns ? idle_timeouts : 0, raft->is_ahead,
               raft->must_not_lead, raft->ack_due, raft->installing, raft->read_round, digest_log(&raft->log));
    if (raft->recovering) digest = DIGEST(digest, digest_recovering(raft));
    if (raft->leader != 0) {
        digest = DIGEST(digest, raft->role == RAFT_LEADER ? digest_leader(raft, names) : digest_follower(raft));
    }
    for (uint32_t i = 0; i < raft->configuration_count; i++) {
        digest = DIGEST(digest, digest_members(raft->configurations[i], names));
    }
    for (uint32_t i = 0; i < raft->peer_count; i++) digest += digest_peer(raft, &raft->peers[i], names);
    for (uint32_t i = 0; i < raft->waiting_count; i++) {
        const struct waiting_message *waiting = &raft->waiting[i];
        digest += DIGEST(raft_message_digest(&waiting->message, names), waiting->save_number - raft->save_number);
    }
    return digest;
}

struct entry *raft_entry_in_memory(const struct raft *raft, raft_index index)
{
    return index < raft->log.cache_first ? NULL : raft_log_entry(&raft->log, index);
}

uint32_t raft_backlog(const struct raft *raft)
{
    return raft->waiting_count + raft->read_count;
}
