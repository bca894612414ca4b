/*
 * heartbeat.c - the leader's appends without entries. They keep followers from campaigning, tell them the commit index,
 * and confirm leadership for reads. leader_tick sends them periodically, and read_index.c for each round.
 */
#include "replog/raft/raft_internal.h"

void heartbeat_send(struct raft *raft, struct progress *peer, uint64_t read_round, struct raft_effects *effects)
{
    struct peer_message message = raft_message_to(raft, PEER_APPEND, peer->id);
    struct peer_append *append = &message.append;
    /* Refer to an entry that the follower has acknowledged, or to index 0 if that entry was compacted away. Either way,
       the follower never rejects the heartbeat. */
    append->previous_index = peer->match + 1 < raft->log.first_index ? 0 : peer->match;
    append->previous_term = append->previous_index == 0 ? 0 : raft_log_term(&raft->log, append->previous_index);
    append->commit = raft->commit;
    append->read_round = read_round;
    append->clearing_index = raft_clearing_index(raft, peer);
    raft_send(raft, &message, effects);
    if (peer->state == PROGRESS_REPLICATE) progress_record_sent_commit(raft, peer, peer->next - 1);
}

void heartbeat_send_all(struct raft *raft, member_set to, struct raft_effects *effects)
{
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        const struct progress *peer = &raft->peers[i];
        if ((to & 1u << peer->number) != 0 && peer->connected && progress_is_served(peer))
            heartbeat_send(raft, &raft->peers[i], raft->read_round, effects);
    }
}
