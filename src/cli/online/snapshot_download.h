/*
 * snapshot_download.h - saves a running cluster's state to a file, over the etcd interface.
 */
#ifndef CORACLE_CLI_ONLINE_SNAPSHOT_DOWNLOAD_H
#define CORACLE_CLI_ONLINE_SNAPSHOT_DOWNLOAD_H

#include "cli/offline/new_file.h"
#include "cli/online/session.h"

#define SNAPSHOT_VERSION_BYTES 32u

/* Lets a node make a snapshot with all acknowledged writes, and saves it to `path`, in our own format or as an etcd's
   backup. The path may be "-" (new_file.h). The session's cluster must be able to serve. Copies the server's version to
   `version` (SNAPSHOT_VERSION_BYTES). Returns the command's exit code, after printing the reason of a failure. */
int snapshot_download(struct session *session, bool json, const char *path, bool as_etcd, char *version);
/* Does the same with a file that is open, in the format that the server prefers, and shows no progress. */
int snapshot_download_into(struct session *session, struct new_file *file);

#endif
