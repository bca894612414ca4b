/*
 * restore.h - initializes a node's data directory from a backup, from etcd's data, or from an archive.
 *
 * Members that are restored from the same data, with the same members, cluster token and flags, form one new cluster. A
 * failed restore removes its files. A failed or killed one leaves a marker file, which keeps a node from starting on the
 * incomplete data and lets the next restore replace it.
 */
#ifndef CORACLE_BACKUP_RESTORE_RESTORE_H
#define CORACLE_BACKUP_RESTORE_RESTORE_H

#include "backup/archive/point_in_time.h"
#include "client/blocking/observer.h"
#include "node/config.h"
#include "replog/configuration/configuration.h"

/* Flags that control how the data is rewritten. */
enum restore_flags {
    RESTORE_STATE = 0,         /* only the newest state, with a large revision bump */
    RESTORE_WITHOUT_USERS = 1, /* without users, roles and authentication */
    RESTORE_HISTORY = 2,       /* no revision bump, and older revisions stay readable */
};

/* All pointers are borrowed for the call. */
struct restore_request {
    const char *source;             /* the path of the backup; if `archived` is set, only a name for messages */
    struct archive_state *archived; /* NULL if the data comes from `source` */
    unsigned what;                  /* enum restore_flags */
    /* Without RESTORE_HISTORY: the new cluster starts at least this far above the backup's revision, even if that is
       ahead of the clock (store_jump). 0 for the default. */
    uint64_t bump;
    bool skips_hash_check;       /* accept an etcd database that has neither a checksum nor its WAL */
    bool is_drill;               /* no client will reach the node, so the data may lack its users (restored_users.h) */
    const struct config *config; /* the node's configuration, with resolved paths */
    const struct configuration *cluster; /* the initial members of the new cluster */
    /* NULL, or an empty file to write the snapshot to. The node's directory then gets only a symbolic link to that
       file. */
    const char *snapshot_target;
    const struct observer *observer; /* may be NULL */
};

struct restore_result {
    uint64_t cluster_id;
    store_revision backup_revision;
    store_revision revision; /* of the node's files, before a jump */
    uint64_t key_count;
    bool has_created_root; /* and has enabled authentication */
};

/* Takes only the first step of restore_run, with its errors: checks the node's directories, and creates the marker. Call it
   before preparations that are slow or can fail, such as loading an archive. */
enum error restore_mark_destination(const struct config *config, char text[static ERROR_TEXT_BYTES]);

/* Writes and fsyncs the node's files. Returns ERR_EXISTS if there is data already, ERR_LOCKED if a node or another
   restore is using the directories, or an error of restored_users_choose, snapshot_file_read or the disk; ERR_IO
   also if `bump` is too large. `text` has the message. */
enum error restore_run(const struct restore_request *request, struct restore_result *out,
                       char text[static ERROR_TEXT_BYTES]);

#endif
