/*
 * snapshot_save.h - saves a running cluster's state to a file, for `coracle backup` and `etcdctl snapshot save`.
 */
#ifndef CORACLE_CLI_BACKUP_SNAPSHOT_SAVE_H
#define CORACLE_CLI_BACKUP_SNAPSHOT_SAVE_H

#include "backup/snapshot_download.h"

/* Saves the snapshot to `path`, which may be "-" (new_file.h), in our own format or as an etcd backup. The session's
   cluster must be able to serve. Returns the command's exit code, after printing the reason of a failure. */
int snapshot_save(struct session *session, bool json, const char *path, bool as_etcd,
                  char version[static SNAPSHOT_VERSION_BYTES]);

#endif
