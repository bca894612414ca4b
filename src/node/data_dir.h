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
#include "replog/recovery/start_decision.h"

/* Returns true if a node with the default paths gives this name to one of its files. Anything else in its directories
   is somebody else's. */
bool data_dir_is_own_name(const char *name);

/* Creates the missing directories, and the file coracle.wal that keeps etcd from starting there. Errors are described
   in disk->error_text. */
enum error data_dir_create(const struct config *config, struct disk *disk);

/* Durably creates the marker for a restore in progress. data_dir_finish_restore removes it. */
enum error data_dir_begin_restore(const struct config *config, struct disk *disk);
enum error data_dir_finish_restore(const struct config *config, struct disk *disk);

/* Reads the Raft state file at `path`, without a lock. Errors are those of disk_read_file and raft_state_decode. */
enum error data_dir_read_state(struct disk *disk, const char *path, struct raft_state *out);

/* The result borrows from both. */
struct member_files data_dir_member_files(const struct config *config, struct disk *disk);

/* Says what a node's files are, without a lock. */
enum start_files data_dir_files(const struct config *config);
/* The same before the settings are known, for the default paths below `data_dir`. */
enum start_files data_dir_default_files(const char *data_dir);

/* Returns one of the node's paths that is on tmpfs or ramfs, or NULL. */
const char *data_dir_find_in_memory(const struct config *config);

/*
 * Decides a request before any file is created, and without a lock. It compares no names and detects no copies, which the
 * member does when it starts. `listed` are the members in the settings, and may be NULL for a restore. If the files are
 * unreadable, or those of a partial restore, `text` says so.
 */
enum start_decision data_dir_decide(const struct config *config, const struct configuration *listed,
                                    enum start_request request, char text[static ERROR_TEXT_BYTES]);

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
