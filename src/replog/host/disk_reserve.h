/*
 * disk_reserve.h - keeps a way out of a full disk.
 *
 * Deleting data frees no file. The delete must first be appended to the WAL, and then a smaller snapshot must be written
 * beside the files that it replaces. Three reserves provide for that:
 *
 * 1. The rest of the current WAL segment, which is preallocated. Once the disk is full, the leader appends only commands
 *    that the state machine needs as a way out (check_on_full_disk). The last part is kept for elections, so that reads
 *    continue whatever is deleted.
 * 2. Free space for the next snapshot. The disk already counts as full if that snapshot wouldn't fit. So a member that
 *    fills its disk by itself needs to shrink only a little, and not to nothing.
 * 3. A ballast file in the snapshot directory, in case another process takes all free space. It is emptied only
 *    when a snapshot or an append needs its space, because that process may still be writing.
 *
 * On a copy-on-write file system, the first reserve doesn't hold. The disk port then shortens the ballast for each
 * overwrite that lacks space (os/disk.h). The disk counts as full from then on, so that the rest is left for deletes.
 *
 * Before it comes to that, the disk is TIGHT. The member then retains no WAL for lagging peers, and creates a snapshot
 * whenever that frees space. For example, with 1 GB of data and the default segments, the disk is tight below 1.3 GB of
 * free space, and full below 1 GB. Deleting a tenth and compacting the history then lets a snapshot of 0.9 GB through.
 *
 * The state machine learns how large its state may get before the disk is tight, so that it can discard history in time.
 * That is about 4/9 of the space that is free or holds this member's files: two snapshots, and the WAL's margin.
 *
 * Free space is measured when the WAL or the snapshot changes, and every WAL_SPACE_RETRY while the disk is tight. If it
 * is unknown, only the WAL decides that the disk is full. The ballast has no content, and may be missing.
 */
#ifndef CORACLE_REPLOG_HOST_DISK_RESERVE_H
#define CORACLE_REPLOG_HOST_DISK_RESERVE_H

#include "base/timer.h"
#include "replog/configuration/member_config.h"
#include "replog/log/wal.h"
#include "replog/snapshot/snapshot_store.h"

#define DISK_RESERVE_BALLAST_BYTES_MAX (8u * 1024 * 1024) /* the ballast is no larger than a segment */

/* The owner sets the first four fields, which are borrowed, and zeroes the rest. */
struct disk_reserve {
    const struct member_config *config;
    struct disk_queue *queue;
    struct wal *wal;
    struct snapshot_store *snapshots;

    bool is_tight;
    bool lacks_snapshot_space;
    uint64_t state_bytes_max; /* see replog_current.disk_state_bytes_max */
    struct timer measure;     /* until the next measurement, while the disk is tight */
    uint32_t segment_count;   /* of the WAL, at the last measurement */
    uint64_t unused_steps;    /* wal_unused_bytes in units of DISK_BALLAST_STEP_BYTES, as last seen */
    uint64_t epoch;           /* of the current snapshot, likewise */
    struct timer backoff;     /* no snapshot is created while it runs, because the last one failed */
    uint32_t failed_count;    /* snapshots that failed in a row */
    uint64_t ballast_bytes;   /* the results of the last job */
    uint64_t log_free_bytes, snapshot_free_bytes;

    /* The job adjusts the ballast, and then measures. The writer thread owns it while it runs. */
    enum { RESERVE_IDLE, RESERVE_RUNNING, RESERVE_MEASURED } state;
    struct disk_reserve_job {
        struct disk_job job;
        bool releases;             /* empty the ballast */
        uint64_t fills_from_bytes; /* fill it if this much space is free */
        uint64_t ballast_bytes, log_free_bytes, snapshot_free_bytes;
    } job;
};

/* Call this at the end of each loop iteration. Returns true if a new measurement found the disk tight. The caller then
   removes all WAL that the snapshot covers, and calls disk_reserve_reclaim. */
bool disk_reserve_step(struct disk_reserve *reserve, const struct replog *replog, time_ns now);
/* Creates a snapshot if it fits and frees space. */
void disk_reserve_reclaim(struct disk_reserve *reserve, struct replog *replog, time_ns now);
/* Reports that a snapshot has ended, whatever it was created for. */
void disk_reserve_snapshot_ended(struct disk_reserve *reserve, bool is_saved, time_ns now);

/* Returns true if the next WAL segment or the next snapshot doesn't fit, or if overwrites use the ballast. */
bool disk_reserve_is_full(const struct disk_reserve *reserve);
/* Returns true if the WAL has only the space left that is kept for elections. */
bool disk_reserve_is_exhausted(const struct disk_reserve *reserve);

bool disk_reserve_idle(const struct disk_reserve *reserve);

#endif
