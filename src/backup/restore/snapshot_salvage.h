/*
 * Snapshot salvage: finds a node's snapshots, and loads the readable parts of a corrupt one.
 */
#ifndef CORACLE_BACKUP_RESTORE_SNAPSHOT_SALVAGE_H
#define CORACLE_BACKUP_RESTORE_SNAPSHOT_SALVAGE_H

#include "backup/observer.h"
#include "port/disk.h"
#include "replog/replog.h"

/* A snapshot file in the node's directory. */
struct found_snapshot {
    char *path; /* owned; NULL if there is none */
    struct snapshot_header header;
    bool intact;
};

/* Finds the newest intact snapshot, and the newest corrupt one if that is even newer. Either may be absent. The caller
   frees both with found_snapshot_free. */
void snapshots_find(struct disk *disk, const char *directory, const struct observer *observer,
                    struct found_snapshot *intact, struct found_snapshot *corrupt);
void found_snapshot_free(struct found_snapshot *snapshot);

/* Loads the snapshot into a replog that hasn't been booted. Appends a line to `missing` for each loss. Returns
   ERR_CORRUPT_FILE if the snapshot is unusable. */
enum error found_snapshot_load(struct disk *disk, const struct found_snapshot *snapshot, struct replog *replog,
                               const struct observer *observer, struct buffer *missing);

#endif
