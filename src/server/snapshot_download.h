/*
 * snapshot_download.h - produces the backups that clients download (struct api_snapshots).
 *
 * A download comes from memory (kv_backup in kv/kv_snapshot.h), so it works with a disk that is full or has lost its
 * files. This module converts it to etcd's format if requested, and adds the padding and the SHA-256.
 */
#ifndef CORACLE_SERVER_SNAPSHOT_DOWNLOAD_H
#define CORACLE_SERVER_SNAPSHOT_DOWNLOAD_H

#include "api/api.h"

/* Limits on concurrent downloads. The limit for etcd's format is lower, because converting to it needs memory for each
   key version (etcd_files/etcd_db.h). */
#define SNAPSHOT_DOWNLOADS_MAX 8u
#define SNAPSHOT_ETCD_DOWNLOADS_MAX 2u

/* The owner sets the pointers, which are borrowed, and zeroes the rest. */
struct snapshot_downloads {
    const struct api *api;
    struct logger *logger;
    uint32_t count, etcd_count;
};

/* The `host` argument of these functions is a struct snapshot_downloads. */
extern const struct api_snapshots snapshot_downloads_functions;

#endif
