/*
 * archiver.h - writes a cluster's changes and full copies to an archive, or stands by while another archiver does.
 *
 * There is no lock. The archiver that creates the file with the next number writes; one that finds this file taken
 * stands by. It takes over when the cluster is ahead of the archive and no file has come for some seconds.
 *
 * The calling thread follows the cluster (follower.h), a second one writes the changes, and others do the long work
 * (chores.h). So a slow target doesn't blur the times of changes, and a full copy doesn't delay them.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_ARCHIVER_H
#define CORACLE_BACKUP_ARCHIVE_ARCHIVER_H

#include "backup/archive/keep.h"
#include "session/session.h"

/* If nothing changes, a file is written this often, so that the archive says until when it is good. */
#define ARCHIVER_IDLE_MS 60000u

struct archiver_options {
    const char *place;
    const char *key_file;     /* or NULL */
    const char *metrics_file; /* or NULL */
    struct keep keep;
    uint64_t copy_interval_ms;
};

/* Runs until a signal comes, or until the archive turns out to be unusable at the start. `session` must handle signals;
   `copy_session` is for full copies. Returns false, with `text`, after a failure. Threads may still be running then,
   so the caller must exit without freeing anything if `*must_exit` is set. */
bool archiver_run(const struct archiver_options *options, struct session *session, struct session *copy_session,
                  bool *must_exit, char text[static ERROR_TEXT_BYTES]);

#endif
