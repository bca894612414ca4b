/*
 * snapshot_salvage.h - finds a node's snapshots, and loads them as far as they can be read. Used by node_data.c only.
 */
#ifndef CORACLE_BACKUP_RESTORE_SNAPSHOT_SALVAGE_H
#define CORACLE_BACKUP_RESTORE_SNAPSHOT_SALVAGE_H

#include "backup/observer.h"
#include "port/disk.h"
#include "replog/replog.h"

/* A snapshot's file, and what is known about it. */
struct found_snapshot {
    char *path; /* owned; NULL if there is none */
    struct snapshot_header header;
    bool intact;
};

/* Finds the newest undamaged snapshot, and the newest damaged one that is newer than it. Either may be missing. The
   caller frees both with found_snapshot_free. */
void snapshots_find(struct disk *disk, const char *directory, const struct observer *observer,
                    struct found_snapshot *intact, struct found_snapshot *corrupt);
void found_snapshot_free(struct found_snapshot *snapshot);

/* Loads the snapshot into a replog that wasn't booted yet. Appends a line to `missing` for each loss. Returns
   ERR_CORRUPT_FILE if nothing in it can be used. */
enum error found_snapshot_load(struct disk *disk, const struct found_snapshot *snapshot, struct replog *replog,
                               const struct observer *observer, struct buffer *missing);

#endif
