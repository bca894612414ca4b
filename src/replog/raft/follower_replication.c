/*
 * follower_replication.c - a follower takes entries from its leader, cuts a conflicting end of its own log, and
 * acknowledges what it holds (EntryReplicationController).
 *
 * An acknowledgement is cumulative: it has the smaller one of the last index that the follower verified against this
 * leader's log and its last durable index. So one acknowledgement for each disk write is enough, and a late or repeated
 * one does no harm.
 */
#include "base/probe.h"
#include "replog/raft/raft_internal.h"

/* Notes that the leader has another entry at `index`, and that this member can't replace its own: it is committed here,
   or has the same term. */
static void follower_record_contradiction(struct raft *raft, raft_index index)
{
    if (raft->contradicted_index != 0) return;
    raft->contradicted_index = index;
    logger_error(raft->logger, "the leader's log contradicts this member's",
                 "index=%llu term_here=%llu leader=%016llx leader_term=%llu", (unsigned long long)index,
                 (unsigned long long)raft_log_term(&raft->log, index), (unsigned long long)raft->leader,
                 (unsigned long long)raft->term);
}

static void follower_reject_append(struct raft *raft, const struct peer_message *message, struct raft_effects *effects)
{
    bool is_missing = message->index > raft->log.last_index;
    raft_trace_append_rejection(raft, message,
                                is_missing ? APPEND_REJECTED_MISSING_ENTRY : APPEND_REJECTED_TERM_MISMATCH);

    struct peer_message reply = raft_message_to(raft, PEER_APPEND_REPLY, message->from);
    reply.rejected = true;
    reply.index = message->index;
    reply.recovering = raft->recovering;
    /* The last entry that may match the leader's log: not after the refused entry, and not of a newer term than that
       one. */
    reply.hint_index = raft_log_last_at_most(&raft->log, message->index, message->log_term);
    reply.hint_term = raft_log_term(&raft->log, reply.hint_index);
    raft->last_ack_at = ACK_AT_ONCE;
    raft_send(raft, &reply, effects);
}

/* Appends the entries after `previous`. Returns false if they can't be right. */
static bool follower_append_entries(struct raft *raft, raft_index previous, const struct peer_message *message)
{
    struct raft_log *log = &raft->log;
    for (uint32_t i = 0; i < message->entry_count; i++) {
        struct entry *entry = message->entries[i];
        raft_index index = previous + 1 + i;
        if (entry_index(entry) != index || entry_term(entry) > message->term) return false;
        if (index < log->first_index) continue;
        if (index <= log->last_index) {
            if (raft_log_term(log, index) == entry_term(entry)) continue;
            if (index <= raft->commit) {
                follower_record_contradiction(raft, index);
                return false;
            }
            logger_info(raft->logger, "cut a conflicting end of the log", "from_index=%llu last_index=%llu",
                        (unsigned long long)index, (unsigned long long)log->last_index);
            PROBE(FOLLOWER_CUT_CONFLICT);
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

/* Returns true if too many committed entries wait to be applied. Then new entries aren't acknowledged, so the leader
   stops sending. If the entries weren't committed, commits could stop. */
static bool follower_apply_is_backlogged(const struct raft *raft)
{
    return raft->applied < raft->commit && raft->unapplied_bytes > raft->config.unapplied_bytes_max;
}

/* Returns true if an acknowledgement is needed. An idle follower needn't answer every heartbeat, only often enough for
   CheckQuorum. */
static bool follower_ack_is_needed(const struct raft *raft)
{
    time_ns interval = raft->config.election_timeout / 3;
    return raft_acknowledged(raft) != raft->last_acked || raft->ack_context > raft->last_acked_context ||
           raft->now >= raft->last_ack_at + interval;
}

void follower_on_append(struct raft *raft, const struct peer_message *message, struct raft_effects *effects)
{
    struct raft_log *log = &raft->log;
    raft_index previous = message->index;
    if (raft->installing) {
        /* The follower accepts no entries, but confirms that the leader leads, because installing a large snapshot
           takes longer than an election timeout. */
        if (message->context > raft->ack_context) raft->ack_context = message->context;
        raft->ack_due = true;
        return;
    }
    bool compared = previous + 1 >= log->first_index; /* earlier entries are committed and equal */
    if (previous > log->last_index || (compared && raft_log_term(log, previous) != message->log_term)) {
        if (previous <= raft->commit) follower_record_contradiction(raft, previous);
        follower_reject_append(raft, message, effects);
        return;
    }
    if (!follower_append_entries(raft, previous, message)) {
        if (raft->contradicted_index != 0) return;
        logger_error(raft->logger, "an append doesn't continue this log, ignored",
                     "from=%016llx term=%llu index=%llu entries=%u", (unsigned long long)message->from,
                     (unsigned long long)message->term, (unsigned long long)previous, message->entry_count);
        return;
    }
    raft_index verified = previous + message->entry_count;
    if (verified > raft->verified) raft->verified = verified;
    raft_update_commit(raft, message->commit);
    if (message->context > raft->ack_context) raft->ack_context = message->context;
    /* New entries are acknowledged once their write is durable. */
    if (message->entry_count > 0 && raft->verified <= log->durable_index) raft->ack_due = true;
    if (message->entry_count == 0 && follower_ack_is_needed(raft)) raft->ack_due = true;
    recovering_continue(raft, effects);
}

void follower_acknowledge(struct raft *raft, struct raft_effects *effects)
{
    bool waits = follower_apply_is_backlogged(raft);
    raft->ack_due = waits; /* a later turn acknowledges the rest */
    if (raft->role != RAFT_FOLLOWER || raft->leader == 0) return;
    struct peer_message reply = raft_message_to(raft, PEER_APPEND_REPLY, raft->leader);
    reply.index = raft_acknowledged(raft);
    if (waits && raft->last_acked < reply.index) reply.index = raft->last_acked;
    reply.context = raft->ack_context;
    reply.recovering = raft->recovering;
    raft->last_acked = reply.index;
    raft->last_acked_context = reply.context;
    raft->last_ack_at = raft->now;
    raft_send(raft, &reply, effects);
}
