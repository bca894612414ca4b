/*
 * archiver_service.h - runs the archiver (archiver.h) against a real cluster and target, and publishes its status to
 * the cluster and to a metrics file.
 *
 * The calling thread watches the cluster, a second thread runs the archiver's state machine, and each background job
 * has its own thread. As a result, slow storage doesn't skew the timestamps of changes, and a base backup doesn't delay
 * change files.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_ARCHIVER_SERVICE_H
#define CORACLE_BACKUP_ARCHIVE_ARCHIVER_SERVICE_H

#include "backup/archive/archiver.h"
#include "client/blocking/session.h"

/* All pointers are borrowed. */
struct archiver_service_options {
    struct archiver_options archiver;
    const char *key_file;     /* the file with the encryption key, or NULL */
    const char *metrics_file; /* or NULL */
    const struct session_options *cluster;
    struct logger *logger; /* must be thread-safe */
};

struct archiver_outcome {
    bool has_failed;
    /* If set, a thread is still blocked in I/O and still uses the options, so the caller must end the process with
       _exit. Exiting can't corrupt the archive. */
    bool must_exit;
    char text[ERROR_TEXT_BYTES]; /* the error message */
};

/* Runs until SIGINT or SIGTERM arrives, its terminal closes, or a permanent error occurs. */
void archiver_service_run(const struct archiver_service_options *options, struct archiver_outcome *out);

#endif
