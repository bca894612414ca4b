/*
 * restore.h - writes a node's first data from a backup, an etcd's data, or a state of an archive.
 *
 * Members that are restored from the same data, with the same members, cluster token and flags, form one new cluster.
 * A restore that fails removes its files. One that is killed leaves a marker (node/data_dir.h): no node starts on the
 * incomplete data, and the next restore replaces them.
 */
#ifndef CORACLE_BACKUP_RESTORE_RESTORE_H
#define CORACLE_BACKUP_RESTORE_RESTORE_H

#include "backup/archive/point_in_time.h"
#include "backup/observer.h"
#include "node/config.h"
#include "replog/cluster/configuration.h"

/* Flags that say how the data are changed. */
enum restore_flags {
    RESTORE_STATE = 0,         /* the newest state as a new beginning: revisions begin far above the backup's */
    RESTORE_WITHOUT_USERS = 1, /* without users, roles and authentication */
    RESTORE_HISTORY = 2,       /* revisions continue where the backup's end, and older versions can be read */
};

/* All pointers are borrowed for the call. */
struct restore_request {
    const char *source;                  /* a path for snapshot_file_read; with `archived`, only a name for messages */
    struct archive_state *archived;      /* NULL if the data come from `source` */
    unsigned what;                       /* enum restore_flags */
    const struct config *config;         /* of the node, with resolved paths */
    const struct configuration *cluster; /* the initial members of the new cluster */
    /* NULL, or an empty file that gets the snapshot; then the node's directory only has a symbolic link to it. */
    const char *snapshot_target;
    const struct observer *observer; /* may be NULL */
};

struct restore_result {
    uint64_t cluster_id;
    store_revision revision; /* at which the new cluster begins */
    uint64_t key_count;
};

/* Returns ERR_EXISTS with `text` if the node's directories already have data. restore_run checks this, too; call it
   before preparations that take long. */
enum error restore_check_destination(const struct config *config, char text[static ERROR_TEXT_BYTES]);

/* Writes the node's files durably. Returns ERR_EXISTS, ERR_LOCKED if a node or another restore uses the directories, or
   an error of snapshot_file_read or of the disk, with `text`. */
enum error restore_run(const struct restore_request *request, struct restore_result *out,
                       char text[static ERROR_TEXT_BYTES]);

#endif
