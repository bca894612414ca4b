#include "replog/recovery/corruption_repair.h"

#include <inttypes.h>

#include "base/check.h"
#include "base/probe.h"

static void count_corruption(struct repair *repair, enum corrupt_file file)
{
    repair->counts->found[file]++;
}

static void count_repaired(struct repair *repair, uint64_t count, const char *what)
{
    if (count == 0) return;
    repair->counts->repaired += count;
    logger_info(repair->logger, "repaired corruption", "what=\"%s\"", what);
}

void repair_bad_slot(struct repair *repair, struct replog *replog, enum corrupt_file file, unsigned slot,
                     const char *text)
{
    PROBE(SLOT_SCRUBBED_BAD);
    logger_error(repair->logger, "a slot of the raft state or of a metadata file is corrupt; rewriting it", "%s", text);
    count_corruption(repair, file);
    switch (file) {
    case CORRUPT_RAFT_STATE:
        state_file_repair(repair->state_file, slot);
        break;
    case CORRUPT_LOG_METADATA:
        repair->resaving = true;
        wal_resave_metadata(repair->wal, slot);
        break;
    default:
        CHECK(file == CORRUPT_SNAPSHOT_METADATA);
        replog_snapshot_lost(replog);
        snapshot_store_mark_bad(repair->snapshots, snapshot_store_current(repair->snapshots)->epoch, false);
        repair->renewals++;
        break;
    }
}

void repair_bad_snapshot(struct repair *repair, struct replog *replog, uint64_t epoch, const char *text)
{
    if (epoch != snapshot_store_current(repair->snapshots)->epoch) return; /* already superseded */
    PROBE(SNAPSHOT_SCRUBBED_BAD);
    logger_error(repair->logger, "snapshot is corrupt; creating a new one", "%s", text);
    count_corruption(repair, CORRUPT_SNAPSHOT);
    replog_snapshot_lost(replog);
    snapshot_store_mark_bad(repair->snapshots, epoch, true);
    repair->renewals++;
}

void repair_segment_corrupt(struct repair *repair)
{
    PROBE(SEGMENT_FOUND_BAD);
    count_corruption(repair, CORRUPT_LOG);
}

void repair_state_saved(struct repair *repair)
{
    count_repaired(repair, 1, "raft state");
}

void repair_snapshot_failed(struct repair *repair, time_ns now)
{
    time_ns wait = repair->retry_wait * 2;
    if (wait < REPAIR_RETRY_MIN) wait = REPAIR_RETRY_MIN;
    if (wait > REPAIR_RETRY_MAX) wait = REPAIR_RETRY_MAX;
    repair->retry_wait = wait;
    timer_set(&repair->retry, now + wait);
}

/* Returns true if no file would make the next start recover again. */
static bool is_recovery_saved(const struct repair *repair)
{
    return !state_file_saved(repair->state_file)->recovering && !wal_is_uncertain(repair->wal) &&
           !snapshot_store_needs_replacement(repair->snapshots);
}

void repair_track_recovery(struct repair *repair, struct replog *replog)
{
    struct raft_status status = replog_consensus(replog);
    if (status.recovering) {
        repair->recovering = true;
    } else if (repair->recovering && is_recovery_saved(repair)) {
        repair->recovering = false;
        logger_info(repair->logger, "recovery finished: the log has caught up with the leader",
                    "index=%" PRIu64 " term=%" PRIu64, status.durable_index, status.term);
    }
    replog_set_recovery_unsaved(replog, repair->recovering);
}

/* Updates the counters for the repairs that have completed since repair_next last ran. */
static void count_finished_repairs(struct repair *repair, uint32_t segments, bool renewing)
{
    if (segments < repair->segments) repair->removed_segments += repair->segments - segments;
    repair->segments = segments;
    /* A recovering member may set a corrupt segment aside before it has fetched the entries that were in it. */
    if (!wal_is_quarantining(repair->wal) && !repair->recovering) {
        count_repaired(repair, repair->removed_segments, "WAL");
        repair->removed_segments = 0;
    }
    if (!renewing) {
        count_repaired(repair, repair->renewals, "snapshot");
        repair->renewals = 0;
    }
    if (repair->resaving && !wal_resaving_metadata(repair->wal)) {
        repair->resaving = false;
        count_repaired(repair, 1, "WAL metadata");
    }
    if (segments == 0 && !renewing) {
        timer_stop(&repair->retry);
        repair->retry_wait = 0;
    }
    if (segments == 0 && repair->removed_segments == 0 && !renewing && !repair->recovering) {
        count_repaired(repair, repair->counts->open, "corruption found at startup");
        repair->counts->open = 0;
    }
}

/* Returns true if this member leads, and a follower lacks applied entries, which may be only in the files. */
static bool has_lagging_follower(const struct replog *replog)
{
    struct raft_status status = replog_consensus(replog);
    if (status.role != RAFT_LEADER) return false;
    struct raft_peer_status peers[MEMBERS_MAX];
    for (uint32_t i = 0, count = replog_peers(replog, peers); i < count; i++) {
        if (peers[i].recently_active && peers[i].match < status.applied) return true;
    }
    return false;
}

enum repair_action repair_next(struct repair *repair, const struct replog *replog, time_ns now)
{
    raft_index until;
    uint32_t segments = wal_corrupt_segments(repair->wal, &until);
    bool renewing = snapshot_store_needs_replacement(repair->snapshots);
    count_finished_repairs(repair, segments, renewing);
    if (segments == 0 && !renewing) return REPAIR_NOTHING;
    struct replog_status status = replog_status(replog);
    raft_index covered = snapshot_store_current(repair->snapshots)->index;
    if (status.raft.applied < covered) return REPAIR_NOTHING; /* a snapshot from the leader is being installed */
    if (!renewing && covered >= until) return REPAIR_REMOVE_LOG;
    if (timer_is_running(repair->retry, now) || snapshot_store_is_creating(repair->snapshots)) return REPAIR_NOTHING;
    if (status.raft.recovering || status.diverged || status.raft.applied == 0) return REPAIR_NOTHING;
    if (status.raft.applied >= until) return REPAIR_MAKE_SNAPSHOT;

    /* The rest of the segment may never commit, unless a snapshot first takes a follower past the corrupt entries. */
    bool would_help = renewing || status.raft.applied > covered;
    return would_help && has_lagging_follower(replog) ? REPAIR_MAKE_SNAPSHOT : REPAIR_NOTHING;
}

time_ns repair_deadline(const struct repair *repair, time_ns now)
{
    bool pending = repair->segments > 0 || snapshot_store_needs_replacement(repair->snapshots);
    return pending && timer_is_running(repair->retry, now) ? timer_deadline(repair->retry) : TIME_NS_NEVER;
}
