/*
 * snapshot_download.h - fetches a running cluster's state with etcd's Maintenance.Snapshot, and verifies its SHA-256.
 */
#ifndef CORACLE_BACKUP_SNAPSHOT_DOWNLOAD_H
#define CORACLE_BACKUP_SNAPSHOT_DOWNLOAD_H

#include "client/blocking/observer.h"
#include "client/blocking/session.h"

#define SNAPSHOT_VERSION_BYTES 32u

struct snapshot_fetch {
    /* Set by the caller. */
    bool as_etcd;                                  /* request etcd's format even from a Coracle server */
    bool accepts_stale;                            /* if the node has no quorum, take what it has */
    const struct observer *observer;               /* borrowed; may be NULL */
    bool (*write)(void *user, struct bytes piece); /* returns false to abort */
    void *user;

    /* Results. */
    uint64_t total_bytes;                 /* the size that the node has announced; updated before each `write` */
    bool is_stale;                        /* the node has no quorum */
    uint32_t omitted_quota_count;         /* the prefix quotas that etcd's format can't hold */
    char version[SNAPSHOT_VERSION_BYTES]; /* of the server; "" if it sent none */
    char text[SESSION_EXPLANATION_BYTES]; /* why the download failed; "" if `write` or a signal aborted it */
};

/* Downloads a snapshot that includes all acknowledged writes unless it `is_stale`, and passes it to `write`. Returns the session's errors,
   ERR_TIMEOUT, ERR_CORRUPT_FILE if the checksum is wrong, or ERR_IO if the download was aborted. */
enum error snapshot_download(struct session *session, struct snapshot_fetch *download);

#endif
