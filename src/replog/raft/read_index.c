/*
 * read_index.c - linearizable reads without log entries (dissertation §6.4).
 *
 * The leader takes its commit index as the *read index* of all waiting reads. It then confirms with a *round* of
 * heartbeats that it is still the leader. Only one round is in flight at a time. A read that arrives during a round
 * waits for the next one.
 */
#include "replog/raft/raft_internal.h"

#include <sys/param.h>

#include "base/probe.h"

/* A heartbeat round for reads is first sent to just enough members for a quorum. If they haven't all replied after this
   delay, it is sent to all members. */
#define ROUND_WIDEN_DELAY (2 * TIME_NS_PER_MS)

static void pending_read_push(struct pending_read **array, uint32_t *count, uint32_t *capacity,
                              struct pending_read read)
{
    MEM_GROW(*array, *count, *capacity);
    (*array)[(*count)++] = read;
}

static void read_index_respond(struct raft *raft, const struct pending_read *read, enum error error,
                               struct raft_effects *effects)
{
    if (read->from == 0) {
        if (read->context == READ_CONTEXT_RECOVERY) {
            timer_stop(&raft->recovery_read_retry);
            return;
        }
        struct raft_read_result result = {.context = read->context, .index = read->index, .error = error};
        effects_add_read(effects, &result);
        return;
    }
    struct peer_message message = raft_message_to(raft, PEER_READ_REPLY, read->from);
    message.read_reply = (struct peer_read_reply){
        .id = read->context, .rejected = error != ERR_OK, .read_index = read->index, .commit = raft->commit};
    if (read->context == READ_CONTEXT_RECOVERY && error == ERR_OK)
        message.read_reply.read_index = MAX(read->index, MIN(raft_members(raft)->index, raft->log.last_index));
    raft_send(raft, &message, effects);
}

void read_index_request(struct raft *raft, member_id from, uint64_t context, struct raft_effects *effects)
{
    struct pending_read read = {.from = from, .context = context};
    if (raft->role == RAFT_LEADER) {
        pending_read_push(&raft->reads, &raft->read_count, &raft->read_capacity, read);
        return;
    }
    const struct progress *leader = raft->leader == 0 ? NULL : raft_peer(raft, raft->leader);
    if (from != 0 || leader == NULL || !leader->connected) {
        read_index_respond(raft, &read, ERR_NO_LEADER, effects);
        return;
    }
    struct peer_message message = raft_message_to(raft, PEER_READ, raft->leader);
    message.read = (struct peer_read){.id = context, .recovering = raft->recovering};
    raft_send_to_leader(raft, &message, effects);
    pending_read_push(&raft->forwarded, &raft->forwarded_count, &raft->forwarded_capacity, read);
}

/*
 * Begins a round of heartbeats that confirms this member's leadership for reads. Replying costs a follower more than a
 * read costs the leader, so the heartbeats go to as few members as possible: a quorum chosen from those that replied to
 * the last round. If they don't reply in time, read_index_tick sends the heartbeats to all members.
 */
static void read_index_begin_round(struct raft *raft, struct raft_effects *effects)
{
    const struct configuration *members = raft_members(raft);
    member_set asked = 1u << raft->number;
    for (uint32_t i = 0; i < raft->peer_count && !configuration_is_quorum(members, asked); i++) {
        const struct progress *peer = &raft->peers[i];
        bool confirmed_last = peer->read_round > 0 && peer->read_round + 1 == raft->read_round;
        if (confirmed_last && peer->connected) asked |= 1u << peer->number;
    }
    bool enough = configuration_is_quorum(members, asked);
    if (enough) timer_set(&raft->widen_timer, raft->now + ROUND_WIDEN_DELAY);
    heartbeat_send_all(raft, enough ? asked : MEMBERS_ALL, effects);
}

void read_index_flush(struct raft *raft, struct raft_effects *effects)
{
    /* Check whether the heartbeat round in flight is already confirmed. If the other members were removed since it
       began, no reply will arrive to trigger that check. */
    read_index_acked(raft, effects);
    if (raft->role != RAFT_LEADER || raft->round_reads > 0 || raft->read_count == 0) return;
    if (raft->commit < raft->term_first_index) {
        /* A leader doesn't know the commit index before an entry of its own term is committed (dissertation §6.4, step
           1). */
        PROBE(READS_WAIT_FOR_OWN_COMMIT);
        return;
    }
    raft->read_round++;
    raft->round_reads = raft->read_count;
    timer_stop(&raft->widen_timer);
    for (uint32_t i = 0; i < raft->read_count; i++) raft->reads[i].index = raft->commit;
    if (raft->peer_count > 0) read_index_begin_round(raft, effects);
    read_index_acked(raft, effects);
}

void read_index_tick(struct raft *raft, struct raft_effects *effects)
{
    if (raft->role != RAFT_LEADER || raft->round_reads == 0 || !timer_has_expired(raft->widen_timer, raft->now)) return;
    PROBE(READ_ROUND_WIDENED);
    timer_stop(&raft->widen_timer);
    heartbeat_send_all(raft, MEMBERS_ALL, effects);
}

void read_index_acked(struct raft *raft, struct raft_effects *effects)
{
    if (raft->role != RAFT_LEADER || raft->round_reads == 0) return;
    member_set confirmed = 1u << raft->number;
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        confirmed |= (member_set)(raft->peers[i].read_round == raft->read_round) << raft->peers[i].number;
    }
    if (!configuration_is_quorum(raft_members(raft), confirmed)) return;
    uint32_t done = raft->round_reads;
    raft->round_reads = 0;
    for (uint32_t i = 0; i < done; i++) read_index_respond(raft, &raft->reads[i], ERR_OK, effects);
    raft->read_count -= done;
    memmove(raft->reads, raft->reads + done, raft->read_count * sizeof raft->reads[0]);
}

bool read_index_on_reply(struct raft *raft, const struct peer_message *message, struct raft_effects *effects)
{
    const struct peer_read_reply *reply = &message->read_reply;
    if (message->from != raft->leader) return true;
    for (uint32_t i = 0; i < raft->forwarded_count; i++) {
        if (raft->forwarded[i].context != reply->id) continue;
        if (reply->rejected) {
            PROBE(READ_REJECTED);
            return false;
        }
        struct pending_read read = raft->forwarded[i];
        raft->forwarded[i] = raft->forwarded[--raft->forwarded_count];
        raft_update_commit(raft, reply->commit);
        if (read.context == READ_CONTEXT_RECOVERY) {
            timer_stop(&raft->recovery_read_retry);
            /* A recovery_read_index of 0 means "no reply yet". A reply's index is at least 1, because a leader replies
               only after it has committed an entry. */
            raft->recovery_read_index = reply->read_index;
            return true;
        }
        struct raft_read_result result = {.context = read.context, .index = reply->read_index};
        effects_add_read(effects, &result);
        return true;
    }
    return true;
}

void read_index_fail_all(struct raft *raft, struct raft_effects *effects)
{
    for (uint32_t i = 0; i < raft->read_count; i++)
        read_index_respond(raft, &raft->reads[i], ERR_LEADER_CHANGED, effects);
    raft->read_count = 0;
    raft->round_reads = 0;
    for (uint32_t i = 0; i < raft->forwarded_count; i++) {
        read_index_respond(raft, &raft->forwarded[i], ERR_LEADER_CHANGED, effects);
    }
    raft->forwarded_count = 0;
}

void read_index_forget(struct raft *raft, member_id from, struct raft_effects *effects)
{
    raft_drop_unsent(raft, PEER_READ_REPLY, from, effects);
    uint32_t kept = 0, kept_of_round = 0;
    for (uint32_t i = 0; i < raft->read_count; i++) {
        if (raft->reads[i].from == from) continue;
        if (i < raft->round_reads) kept_of_round++;
        raft->reads[kept++] = raft->reads[i];
    }
    raft->read_count = kept;
    raft->round_reads = kept_of_round;
}

void read_index_forget_forwarded(struct raft *raft, uint64_t context)
{
    for (uint32_t i = 0; i < raft->forwarded_count; i++) {
        if (raft->forwarded[i].context != context) continue;
        raft->forwarded[i] = raft->forwarded[--raft->forwarded_count];
        return;
    }
}
