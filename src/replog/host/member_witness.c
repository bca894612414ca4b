/*
 * member_witness.c - log compaction on a witness (core/witness.c).
 *
 * A witness removes entire WAL segments, up to the later of two entries:
 *
 *     base       A committed entry that is durable on all data members. It is saved in the Raft state file before any
 *                segment is removed, and replay at startup begins after it.
 *     snapshot   The last entry of a snapshot from the leader, once that is durable and verified (durability rule 5 in
 *                raft/raft.h). If the log is later compacted beyond this entry, the snapshot is useless, and is kept
 *                only until it is replaced.
 *
 * A witness requests a snapshot once its log exceeds both log_bytes_max and the size of its last snapshot. The leader
 * then sends the next snapshot that it creates. If a file is corrupt or the disk is full, the request is urgent, and
 * the leader creates a snapshot immediately.
 */
#include "base/check.h"
#include "base/probe.h"
#include "replog/host/member_internal.h"

bool witness_files_are_complete(const struct member *member, const struct replog *replog)
{
    struct raft_status status = replog_consensus(replog);
    raft_index snapshot = snapshot_store_current(member->snapshots)->index;
    return snapshot > 0 && snapshot + 1 >= status.first_index;
}

/* Returns which snapshot the witness should request from the leader; index 0 means none. `oldest_end` is the last index
   of the oldest WAL segment, or 0 if that segment can't be removed yet. */
static struct snapshot_demand witness_snapshot_demand(const struct member *member, const struct replog *replog,
                                                      raft_index oldest_end)
{
    const struct snapshot_metadata *kept = snapshot_store_current(member->snapshots);
    raft_index covered = member_covered_index(member), corrupt_until;
    bool is_lost = kept->index == 0 && snapshot_store_lost(member->snapshots)->any;
    if (is_lost || snapshot_store_needs_replacement(member->snapshots)) {
        return (struct snapshot_demand){covered > 0 ? covered : 1, .urgent = true};
    }
    if (wal_corrupt_segments(member->wal, &corrupt_until) > 0 && corrupt_until > covered) {
        return (struct snapshot_demand){corrupt_until, .urgent = true};
    }
    /* No snapshot is needed if all data members have the oldest segment's entries. The witness can then drop the
       segment by advancing its log base (witness_advance_base). */
    if (oldest_end <= covered || oldest_end <= replog_held_by_data_members(replog)) return (struct snapshot_demand){0};
    uint64_t bytes = wal_bytes(member->wal);
    bool is_full = replog_current(replog)->disk_full,
         is_long = bytes > member->config->witness_log_bytes_max && bytes > kept->size_bytes;
    return (struct snapshot_demand){is_full || is_long ? oldest_end : 0, .urgent = is_full};
}

/*
 * Advances the witness's log base, the position up to which it may discard its log. Returns true if the base has
 * changed.
 *
 * A position includes the entry's term and chained checksum, which are available only for the last applied entry. So
 * this takes two stages: that entry's position is first noted in member->next_base, and becomes the base once all data
 * members have the entry.
 */
static bool witness_advance_base(struct member *member, const struct replog *replog, raft_index oldest_end)
{
    struct replog_status status = replog_status(replog);
    const struct replog_current *current = replog_current(replog);
    if (oldest_end <= member->state.base.index || oldest_end > current->applied) return false;
    if (member->next_base.index < oldest_end) {
        member->next_base =
            (struct log_position){current->applied, current->applied_term, replog_applied_chain(replog)};
    }
    if (member->next_base.index > replog_held_by_data_members(replog) ||
        member->next_base.index > status.raft.durable_index)
        return false;
    /* The entries to be discarded might include the latest configuration. Wait until that configuration is stored in
       the Raft state, so that it isn't lost with them. */
    if (member->state.members.index < status.members->index) return false;
    PROBE(WITNESS_DROPPED_LOG);
    CHECK(member->next_base.index > member->state.base.index);
    member->state.base = member->next_base;
    return true;
}

void member_compact_witness(struct member *member)
{
    struct replog *replog = member->replog;
    repair_next(&member->repair, replog, member_now(member)); /* only updates the repair counters */
    raft_index oldest_end = wal_oldest_segment_end(member->wal);
    replog_fetch_snapshot(replog, witness_snapshot_demand(member, replog, oldest_end));
    bool is_covered = oldest_end <= member_covered_index(member) && oldest_end <= replog_current(replog)->applied;
    if (oldest_end > 0 && is_covered) {
        member_compact_log(member);
    } else if (witness_advance_base(member, replog, oldest_end)) {
        member_request_save(member);
    }
}
