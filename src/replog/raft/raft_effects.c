/* raft_effects.c - builds the effects that Raft's caller executes: saves of term and vote, log writes, and messages. A
   message is deferred until the current term and vote are durable. */
#include "replog/raft/raft_internal.h"

void raft_effects_add_message(struct raft_effects *effects, const struct peer_message *message)
{
    MEM_GROW(effects->messages, effects->message_count, effects->message_capacity);
    effects->messages[effects->message_count++] = *message;
}

void effects_add_read(struct raft_effects *effects, const struct raft_read_result *read)
{
    MEM_GROW(effects->reads, effects->read_count, effects->read_capacity);
    effects->reads[effects->read_count++] = *read;
}

void effects_add_log_read(struct raft_effects *effects, const struct raft_read_log *read)
{
    MEM_GROW(effects->log_reads, effects->log_read_count, effects->log_read_capacity);
    effects->log_reads[effects->log_read_count++] = *read;
}

void raft_effects_add_snapshot_peer(struct raft_effects *effects, member_id peer)
{
    MEM_GROW(effects->snapshot_peers, effects->snapshot_peer_count, effects->snapshot_peer_capacity);
    effects->snapshot_peers[effects->snapshot_peer_count++] = peer;
}

void raft_effects_clear(struct raft_effects *effects)
{
    for (uint32_t i = 0; i < effects->message_count; i++) peer_message_release(&effects->messages[i]);
    if (effects->write.entries != NULL) {
        for (uint32_t i = 0; i < effects->write.entry_count; i++) entry_unref(effects->write.entries[i]);
        mem_free(effects->write.entries);
    }
    effects->message_count = 0;
    effects->read_count = 0;
    effects->log_read_count = 0;
    effects->snapshot_peer_count = 0;
    effects->write = (struct raft_write){0};
    effects->save = (struct raft_save){0};
    effects->role_changed = false;
    effects->propose_error = ERR_OK;
    effects->proposed_index = 0;
}

void raft_effects_free(struct raft_effects *effects)
{
    raft_effects_clear(effects);
    mem_free(effects->messages);
    mem_free(effects->reads);
    mem_free(effects->log_reads);
    mem_free(effects->snapshot_peers);
    *effects = (struct raft_effects){0};
}

/* ---- term and vote, and the messages that wait for them ---- */

bool raft_state_durable(const struct raft *raft)
{
    return raft->saved_number >= raft->needed_number;
}

void raft_require_save(struct raft *raft)
{
    raft->state_dirty = true;
    raft->needed_number = raft->save_number + 1;
}

struct peer_message raft_message_to(const struct raft *raft, enum peer_message_type type, member_id to)
{
    return (struct peer_message){.type = type, .from = raft->config.self, .to = to, .term = raft->term};
}

void raft_send(struct raft *raft, const struct peer_message *message, struct raft_effects *effects)
{
    if (raft_state_durable(raft)) {
        raft_effects_add_message(effects, message);
        return;
    }
    MEM_GROW(raft->waiting, raft->waiting_count, raft->waiting_capacity);
    raft->waiting[raft->waiting_count++] =
        (struct waiting_message){.message = *message, .save_number = raft->needed_number};
}

void raft_send_to_leader(struct raft *raft, struct peer_message *message, struct raft_effects *effects)
{
    message->unsaved = !raft_state_durable(raft) && !raft->recovering;
    if (message->unsaved) {
        raft_effects_add_message(effects, message);
    } else {
        raft_send(raft, message, effects);
    }
}

void raft_state_saved(struct raft *raft, uint64_t number, struct raft_effects *effects)
{
    if (number != raft->save_number) return;
    raft->saved_number = number;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < raft->waiting_count; i++) {
        if (raft->waiting[i].save_number <= number) {
            raft_effects_add_message(effects, &raft->waiting[i].message);
        } else {
            raft->waiting[kept++] = raft->waiting[i];
        }
    }
    raft->waiting_count = kept;
}

void raft_issue_save(struct raft *raft, struct raft_effects *effects)
{
    /* The save would end this member's suspicion. If a crash then lost the jump, nothing would ask for another one. The
       log can only end before the jump if a later leader has replaced that, and every later leader has a jump, too. */
    if (raft->log.durable_index < min_u64(raft->jump_index, raft->log.last_index)) return;
    raft->jump_index = 0;

    if (!raft->state_dirty || raft->saved_number < raft->save_number) return;
    CHECK(effects->save.number == 0);
    raft->state_dirty = false;
    effects->save = (struct raft_save){.number = ++raft->save_number,
                                       .term = raft->term,
                                       .vote = raft->vote,
                                       .no_vote_before_term = raft->no_vote_before_term,
                                       .recovering = raft->recovering,
                                       .suspected = raft->suspected};
}

void raft_drop_unsent(struct raft *raft, enum peer_message_type type, member_id peer, struct raft_effects *effects)
{
    CHECK(type == PEER_VOTE_REPLY || type == PEER_READ_REPLY); /* these have no entries to release */
    uint32_t kept = 0;
    for (uint32_t i = 0; i < raft->waiting_count; i++) {
        const struct peer_message *message = &raft->waiting[i].message;
        if (message->type != type || message->to != peer) raft->waiting[kept++] = raft->waiting[i];
    }
    raft->waiting_count = kept;

    kept = 0;
    for (uint32_t i = 0; i < effects->message_count; i++) {
        const struct peer_message *message = &effects->messages[i];
        if (message->type != type || message->to != peer) effects->messages[kept++] = *message;
    }
    effects->message_count = kept;
}

/* ---- writes of the log ---- */

void raft_issue_write(struct raft *raft, struct raft_effects *effects)
{
    struct raft_log *log = &raft->log;
    if (log->write_pending || raft->installing || log->unwritten_first > log->last_index) return;
    if (raft->lacks_files) return;

    uint64_t bytes = 0;
    raft_index first = log->unwritten_first;
    uint32_t count = raft_log_count_that_fits(log, first, raft->config.write_bytes_max, &bytes);
    struct raft_write *write = &effects->write;
    CHECK(write->entry_count == 0);
    write->number = ++log->write_number;
    write->first_index = first;
    write->commit = raft->commit;
    write->previous_term = raft_log_term(log, first - 1);
    write->previous_chain = raft_log_chain(log, first - 1);
    write->entry_count = count;
    write->entries = mem_alloc(count * sizeof write->entries[0]);
    for (uint32_t i = 0; i < count; i++) write->entries[i] = entry_ref(raft_log_entry(log, first + i));
    log->write_pending = true;
    log->write_last = first + count - 1;
    log->unwritten_first = first + count;
}
