/*
 * damage_repair.h - repairs damage that is found while the node serves. The state in memory is correct, so everything
 * is repaired in place, without a restart and without a peer:
 *
 *   a slot       The last save is written again, the bad slot first.
 *   the log      Nothing more is written to the damaged segment. Once all of its entries are applied, a snapshot is
 *                made. When the snapshot counts, the segment is set aside and the log before it is removed, even if it
 *                was to be kept for peers.
 *   a snapshot   It isn't sent to peers any more. A new one is made at once, at the same index if necessary, and the
 *                damaged one is then set aside. A new snapshot is also made if a slot of the snapshot's metadata is
 *                bad, since making one saves them.
 *
 * If the process crashes before the repair is done, the member is recovering after the restart, as if the damage had
 * been found then (RECOVERY.md). This is safe.
 *
 * This module keeps the counts and decides what must be done next. The member does it.
 */
#ifndef CORACLE_REPLOG_RECOVERY_DAMAGE_REPAIR_H
#define CORACLE_REPLOG_RECOVERY_DAMAGE_REPAIR_H

#include "replog/files/raft_state_file.h"
#include "replog/log/wal.h"
#include "replog/recovery/corruption.h"
#include "replog/snapshot/snapshot_store.h"

/* The wait before the next try if a snapshot couldn't be made. The wait doubles with each failure. */
#define REPAIR_RETRY_MIN (1 * TIME_NS_PER_S)
#define REPAIR_RETRY_MAX (60 * TIME_NS_PER_S)

/* The caller sets the first group of fields, which are borrowed, and zeroes the rest. */
struct repair {
    struct logger *logger;
    struct wal *wal;
    struct snapshot_store *snapshots;
    struct state_file *state_file;
    struct corruption_counts *counts;

    uint32_t segments; /* number of damaged segments at the last check */
    uint32_t renewals; /* number of findings that are repaired once a new snapshot counts */
    bool resaving;     /* the log's metadata are being saved again */
    time_ns retry_at, retry_wait;
};

/* Note damage that was found, and begin its repair. `text` names file and offset. */
void repair_bad_slot(struct repair *repair, struct replog *replog, enum corrupt_file file, unsigned slot,
                     const char *text);
void repair_bad_snapshot(struct repair *repair, struct replog *replog, uint64_t epoch, const char *text);

/* The member reports: a segment became damaged; both slots of the raft state were saved again; making a snapshot
   failed; this member has recovered. */
void repair_segment_corrupt(struct repair *repair);
void repair_state_saved(struct repair *repair);
void repair_snapshot_failed(struct repair *repair, time_ns now);
void repair_member_recovered(struct repair *repair);

enum repair_action {
    REPAIR_NOTHING,
    REPAIR_MAKE_SNAPSHOT,
    REPAIR_REMOVE_LOG, /* removes the log up to the current snapshot */
};

/* Returns what must be done next. Call it at the end of a turn. */
enum repair_action repair_next(struct repair *repair, const struct replog *replog, time_ns now);
/* Returns when repair_next must be called if no turn comes before, or TIME_NS_NEVER. */
time_ns repair_deadline(const struct repair *repair, time_ns now);

#endif
