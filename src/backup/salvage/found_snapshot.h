/*
 * found_snapshot.h - finds the snapshots in the directory of a stopped node, and loads one, or the readable parts of a
 * corrupt one. No file is changed. It is only for files that the node itself would find incomplete (log_remains.h).
 */
#ifndef CORACLE_BACKUP_SALVAGE_FOUND_SNAPSHOT_H
#define CORACLE_BACKUP_SALVAGE_FOUND_SNAPSHOT_H

#include "client/blocking/observer.h"
#include "port/disk.h"
#include "replog/core/replog.h"

struct found_snapshot {
    char *path; /* owned; NULL if there is none */
    struct snapshot_header header;
    bool intact;
};

/* Finds the newest intact snapshot, and the newest corrupt one if that is even newer. Either may be absent. Skips the
   snapshots of other clusters, unless `cluster_id` is 0. The caller frees both with found_snapshot_free. */
void found_snapshot_search(struct disk *disk, const char *directory, uint64_t cluster_id,
                           const struct observer *observer, struct found_snapshot *intact,
                           struct found_snapshot *corrupt);

/* Loads the snapshot into a replog that hasn't been booted. Appends a line to `missing` for each loss. For a corrupt
   snapshot, sets *has_lost_users. Returns ERR_CORRUPT_FILE if the snapshot is unusable. */
enum error found_snapshot_load(struct disk *disk, const struct found_snapshot *snapshot, struct replog *replog,
                               const struct observer *observer, struct buffer *missing, bool *has_lost_users);

void found_snapshot_free(struct found_snapshot *snapshot);

#endif
