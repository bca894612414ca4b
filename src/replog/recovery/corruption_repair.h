/*
 * corruption_repair.h - repairs the corruption that file_scrub.h finds while the node is serving.
 *
 * The in-memory state is still correct, so a repair needs neither a restart nor a peer:
 *
 *    slot         The last save is rewritten, bad slot first.
 *    WAL segment  Appends move to a new segment. Once all entries of the corrupt one are applied, a snapshot is
 *                 created. When that is current, the segment is quarantined and all earlier ones are removed, even
 *                 if they were being retained for lagging peers. A leader with a lagging follower also creates a
 *                 snapshot before that, because it may need this follower to commit the remaining entries.
 *    snapshot     It is no longer sent to peers. A new one is created at once, at the same index if necessary, and the
 *                 corrupt one is then quarantined. A bad slot of the snapshot metadata is repaired in the same way.
 *
 * A crash before the repair completes is safe: startup recovery then finds the corruption (startup_recovery.h).
 *
 * A repair is announced only once it is on disk, so that a restart can't take the repaired data away again. That also
 * holds for a member that recovers from its peers (repair_track_recovery). A corrupt file that is kept for a live copy
 * (wal.h) is reported once more after a crash, but the member doesn't need it.
 *
 * These functions maintain the counters and decide on the next action, which the member executes.
 */
#ifndef CORACLE_REPLOG_RECOVERY_CORRUPTION_REPAIR_H
#define CORACLE_REPLOG_RECOVERY_CORRUPTION_REPAIR_H

#include "base/timer.h"
#include "replog/recovery/file_scrub.h"

struct corruption_counts {
    uint64_t found[CORRUPT_FILE_COUNT]; /* corrupt slots, segments and snapshots detected */
    uint64_t open; /* corrupt files found at startup; they count as repaired once no repair is left */
    uint64_t repaired;
};

/* Bounds of the exponential backoff after a failure to create a snapshot. */
#define REPAIR_RETRY_MIN (1 * TIME_NS_PER_S)
#define REPAIR_RETRY_MAX (60 * TIME_NS_PER_S)

/* The state of the repairs in progress. The caller sets the pointers, which are borrowed, and zeroes the other
   fields. */
struct repair {
    struct logger *logger;
    struct wal *wal;
    struct snapshot_store *snapshots;
    struct state_file *state_file;
    struct corruption_counts *counts;

    bool recovering;           /* the member is recovering, or the end of its recovery isn't on disk yet */
    uint32_t segments;         /* the number of corrupt WAL segments when repair_next last ran */
    uint32_t removed_segments; /* corrupt segments that have left the WAL, but aren't announced as repaired yet */
    /* The number of problems that require the snapshot to be renewed: corruption in the snapshot or in its metadata.
       Creating one new snapshot repairs them all. */
    uint32_t renewals;
    bool resaving; /* the WAL metadata is being rewritten */
    struct timer retry;
    time_ns retry_wait;
};

/* These record corruption that the scrub found, and start its repair. `text` names the file and the offset. */
void repair_bad_slot(struct repair *repair, struct replog *replog, enum corrupt_file file, unsigned slot,
                     const char *text);
void repair_bad_snapshot(struct repair *repair, struct replog *replog, uint64_t epoch, const char *text);

/*
 * The member reports events through these functions:
 *
 * - repair_segment_corrupt: a WAL segment was marked corrupt.
 * - repair_state_saved: the raft state was rewritten to repair a slot.
 * - repair_snapshot_failed: creating a snapshot failed.
 */
void repair_segment_corrupt(struct repair *repair);
void repair_state_saved(struct repair *repair);
void repair_snapshot_failed(struct repair *repair, time_ns now);

/* Announces the end of a recovery (raft.h, 'Recovering') once all of it is on disk: logs it, and lets the member report
   that it is ready, and may be promoted. Call it at the end of each loop iteration, before repair_next. */
void repair_track_recovery(struct repair *repair, struct replog *replog);

enum repair_action {
    REPAIR_NOTHING,
    REPAIR_MAKE_SNAPSHOT,
    REPAIR_REMOVE_LOG, /* remove the WAL segments that the current snapshot covers */
};

/* Returns the next repair action. Call it at the end of each loop iteration. */
enum repair_action repair_next(struct repair *repair, const struct replog *replog, time_ns now);
/* Returns the latest time at which repair_next must be called again, or TIME_NS_NEVER. */
time_ns repair_deadline(const struct repair *repair, time_ns now);

#endif
