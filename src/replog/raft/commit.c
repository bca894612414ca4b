/*
 * commit.c - the life of an entry: it is appended, and then either truncated or committed. The rules for when a leader
 * and a follower consider it committed are those of the dissertation, §3.5 and §3.6.2.
 */
#include "replog/raft/raft_internal.h"

void raft_append(struct raft *raft, struct entry *entry)
{
    raft->unapplied_bytes += entry->record_bytes;
    raft_log_append(&raft->log, entry);
    raft_members_append(raft, entry);
}

void raft_truncate(struct raft *raft, raft_index index)
{
    CHECK(index > raft->commit);
    for (raft_index removed = index; removed <= raft->log.last_index; removed++) {
        raft->unapplied_bytes -= raft_log_entry(&raft->log, removed)->record_bytes;
    }
    raft_log_truncate(&raft->log, index);
    raft_members_truncate(raft, index);
}

void raft_commit_up_to(struct raft *raft, raft_index index)
{
    CHECK(index > raft->commit && index <= raft->log.last_index);
    raft->commit = index;
    raft_members_commit(raft, index);
}

void leader_advance_commit(struct raft *raft)
{
    if (raft->role != RAFT_LEADER) return;
    raft_index match[MEMBERS_MAX + 1] = {0}; /* the extra element is a dummy for non-members */
    /* The leader counts only what is durable here (durability rule 3 in raft.h). */
    match[raft->number] = raft_kept_index(raft);
    for (uint32_t i = 0; i < raft->peer_count; i++) {
        match[raft->peers[i].number] = raft->peers[i].recovering ? 0 : raft->peers[i].match;
    }
    raft_index index = configuration_quorum_index(raft_members(raft), match);
    /* Count replicas only to commit an entry of the current term. Entries of earlier terms are committed along with it
       (dissertation §3.6.2). */
    if (index > raft->commit && raft_log_term(&raft->log, index) == raft->term) raft_commit_up_to(raft, index);

    if (raft->measured_index == 0 || raft->measured_index > raft->commit) return;
    raft->commit_latency = raft->now - raft->measured_since;
    raft->measured_index = 0;
}

void raft_update_commit(struct raft *raft, raft_index commit)
{
    if (commit > raft->leader_commit) raft->leader_commit = commit;
    raft_index known = raft->leader_commit < raft->verified ? raft->leader_commit : raft->verified;
    if (known > raft->commit) raft_commit_up_to(raft, known);
}
