/*
 * backup.h - saves a running cluster's state to a file, for `coracle backup` and `etcdctl snapshot save`.
 */
#ifndef CORACLE_CLI_BACKUP_BACKUP_H
#define CORACLE_CLI_BACKUP_BACKUP_H

#include "backup/restore/snapshot_file.h"
#include "backup/snapshot_download.h"

/* Downloads a snapshot to `path`, in Coracle's format or etcd's. For `path` and `summary`, see backup_file.h. The caller
   has checked session_can_serve, or session_can_serve_stale if it `accepts_stale`. Stores the server's version in
   `version`. Prints any error, and returns the exit code. */
int snapshot_save(struct session *session, bool json, const char *path, bool as_etcd, bool accepts_stale,
                  struct snapshot_summary *summary, char version[static SNAPSHOT_VERSION_BYTES]);

#endif
