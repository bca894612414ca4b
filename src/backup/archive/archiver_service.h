/*
 * archiver_service.h - runs the archiver (archiver.h) against a real cluster and target, and publishes its status: to the
 * cluster, and as a file of metrics.
 *
 * The calling thread follows the cluster, a second one runs the core, and each job has its own. So a slow target doesn't
 * blur the timestamps of changes, and a full copy doesn't delay them.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_ARCHIVER_SERVICE_H
#define CORACLE_BACKUP_ARCHIVE_ARCHIVER_SERVICE_H

#include "backup/archive/archiver.h"
#include "session/session.h"

/* All pointers are borrowed. */
struct archiver_service_options {
    struct archiver_options archiver;
    const char *key_file;     /* or NULL */
    const char *metrics_file; /* or NULL */
    const struct session_options *cluster;
    struct logger *logger; /* must be thread-safe */
};

struct archiver_outcome {
    bool has_failed;
    /* A thread is blocked in I/O, and still uses the options. The caller must leave with _exit, which is harmless. */
    bool must_exit;
    char text[ERROR_TEXT_BYTES]; /* why it has failed */
};

/* Runs until SIGINT, SIGTERM or SIGHUP comes, or until an error that retrying can't fix. */
void archiver_service_run(const struct archiver_service_options *options, struct archiver_outcome *out);

#endif
