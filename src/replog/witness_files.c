#include "replog/witness_files.h"

#include "base/probe.h"

raft_index witness_files_covered(const struct witness_files *files)
{
    raft_index base = state_file_saved(files->state_file)->base.index;
    raft_index snapshot = snapshot_store_current(files->snapshots)->index;
    return base > snapshot ? base : snapshot;
}

bool witness_files_are_complete(const struct witness_files *files, const struct replog *replog)
{
    struct raft_status status;
    replog_consensus(replog, &status);
    raft_index snapshot = snapshot_store_current(files->snapshots)->index;
    return snapshot > 0 && snapshot + 1 >= status.first_index;
}

/* Returns the snapshot that the witness needs. `oldest_end` is the last index of the oldest segment, or 0 if that
   segment can't be removed yet. */
static struct snapshot_demand witness_snapshot_demand(const struct witness_files *files, const struct replog *replog,
                                                      raft_index oldest_end)
{
    const struct snapshot_metadata *kept = snapshot_store_current(files->snapshots);
    raft_index covered = witness_files_covered(files), corrupt_until;
    bool is_lost = kept->index == 0 && snapshot_store_lost(files->snapshots)->any;
    if (is_lost || snapshot_store_needs_replacement(files->snapshots)) {
        return (struct snapshot_demand){covered > 0 ? covered : 1, .urgent = true};
    }
    if (wal_corrupt_segments(files->wal, &corrupt_until) > 0 && corrupt_until > covered) {
        return (struct snapshot_demand){corrupt_until, .urgent = true};
    }
    /* No snapshot is needed if the data members have these entries, because the base will soon advance past them. */
    if (oldest_end <= covered || oldest_end <= replog_held_by_data_members(replog)) return (struct snapshot_demand){0};
    uint64_t bytes = wal_bytes(files->wal);
    bool is_full = replog_current(replog)->disk_full,
         is_long = bytes > files->log_bytes_max && bytes > kept->size_bytes;
    return (struct snapshot_demand){is_full || is_long ? oldest_end : 0, .urgent = is_full};
}

/* Returns true if the base has advanced. Term and chain value are known only for the last applied entry, so that entry
   is recorded as the next base, and takes effect once all data members have it. */
static bool witness_advance_base(struct witness_files *files, const struct replog *replog, raft_index oldest_end)
{
    struct replog_status status;
    replog_status(replog, &status);
    const struct replog_current *current = replog_current(replog);
    if (oldest_end <= files->state->base.index || oldest_end > current->applied) return false;
    if (files->next.index < oldest_end) {
        files->next = (struct log_position){current->applied, current->applied_term, replog_applied_chain(replog)};
    }
    if (files->next.index > replog_held_by_data_members(replog) || files->next.index > status.raft.durable_index)
        return false;
    /* The Raft state file must already hold any configuration from the entries that will be discarded. */
    if (files->state->members.index < status.members->index) return false;
    PROBE(WITNESS_DROPPED_LOG);
    files->state->base = files->next;
    return true;
}

enum witness_action witness_files_next(struct witness_files *files, struct replog *replog)
{
    raft_index oldest_end = wal_oldest_segment_end(files->wal);
    replog_fetch_snapshot(replog, witness_snapshot_demand(files, replog, oldest_end));
    bool is_covered = oldest_end <= witness_files_covered(files) && oldest_end <= replog_current(replog)->applied;
    if (oldest_end > 0 && is_covered) return WITNESS_REMOVE_LOG;
    return witness_advance_base(files, replog, oldest_end) ? WITNESS_SAVE_STATE : WITNESS_NOTHING;
}
