/*
 * data_dir.h - creates a node's data directories, and guards against bootstrapping an empty cluster over existing data.
 *
 * etcd and Coracle use the same data directory, and each would bootstrap an empty cluster if it found no data of its
 * own there. So Coracle checks for etcd's files, and creates the guard file coracle.wal: etcd exits with an error if
 * its WAL directory contains a *.wal file that it can't read.
 *
 * A marker file also keeps a node from starting after a failed restore.
 */
#ifndef CORACLE_NODE_DATA_DIR_H
#define CORACLE_NODE_DATA_DIR_H

#include "node/config.h"
#include "port/disk.h"
#include "replog/files/raft_state.h"

/* Returns true if a node with the default paths gives this name to one of its files. Anything else in its directories
   is somebody else's. */
bool data_dir_is_own_name(const char *name);

/* Creates the missing directories, and the file coracle.wal that keeps etcd from starting there. Errors are described
   in disk->error_text. */
enum error data_dir_create(const struct config *config, struct disk *disk);

/* Durably creates the marker for a restore in progress. data_dir_finish_restore removes it. */
enum error data_dir_begin_restore(const struct config *config, struct disk *disk);
enum error data_dir_finish_restore(const struct config *config, struct disk *disk);
/* Returns the path of the restore marker file if a restore began but never completed, and otherwise NULL. The caller
   owns the path. */
char *data_dir_failed_restore_marker(const struct config *config);

/* Returns true if any of a node's files exists: its Raft state, its WAL, or a snapshot. */
bool data_dir_has_files(const struct config *config);

/* Reads the Raft state file at `path`, without a lock. Errors are those of disk_read_file and raft_state_decode. */
enum error data_dir_read_state(struct disk *disk, const char *path, struct raft_state *out);

enum data_dir_content {
    DATA_DIR_NO_MEMBER,       /* no files, or those of a node that hasn't entered a cluster yet */
    DATA_DIR_RESTORED_MEMBER, /* one of several restored members, which don't know each other's keys yet */
    DATA_DIR_MEMBER,          /* anything else, even if it is corrupt; the startup decides what it is worth */
};
enum data_dir_content data_dir_inspect(const struct config *config);
/* The same for a node that is known to have files, from the path of its Raft state file. */
enum data_dir_content data_dir_inspect_state(const char *path);

/* Returns true if the directory holds etcd's data, and none of Coracle's. The config's paths must be resolved. */
bool data_dir_belongs_to_etcd(const struct config *config);

/* Returns true if a process holds the lock on this file. */
bool data_dir_is_file_locked(const char *path);

/*
 * The lock file is beside the Raft state file, so a tool misses it if it is told only where the WAL or the snapshots
 * are. A running node therefore marks these two directories, with locks that exclude nobody.
 */
struct data_dir_marks {
    int fds[2]; /* -1 if a directory can't be opened */
};
struct data_dir_marks data_dir_mark(const struct config *config);
void data_dir_unmark(struct data_dir_marks marks);
/* Returns a directory of `config` that a running node has marked, or NULL. */
const char *data_dir_find_marked(const struct config *config);

#endif
