/*
 * data_dir.h - makes the directories for a node's data, and keeps programs from founding an empty cluster where data
 * should be.
 *
 * etcd and this program keep their data in the same directory. Each would found an empty cluster there if it found no
 * data of its own. etcd ends with an error if its log directory has a *.wal that it can't read. So this program makes
 * such a file: coracle.wal.
 *
 * A node also doesn't start if its data were to be made from a backup, and that failed.
 */
#ifndef CORACLE_NODE_DATA_DIR_H
#define CORACLE_NODE_DATA_DIR_H

#include "node/config.h"
#include "port/disk.h"

/* Makes the missing directories, and coracle.wal. disk->error_text has the reason of a failure. */
enum error data_dir_create(const struct config *config, struct disk *disk);

/* Notes in a durable file that data are being made, until data_dir_finish_restore. */
enum error data_dir_begin_restore(const struct config *config, struct disk *disk);
enum error data_dir_finish_restore(const struct config *config, struct disk *disk);
/* Returns the path of that file if the data were never completed, or NULL. The caller owns the path. */
char *data_dir_failed_restore_marker(const struct config *config);

/* Returns true if there are data of an etcd, and none of a node. The paths must be resolved. */
bool data_dir_belongs_to_etcd(const struct config *config);

#endif
