/*
 * snapshot_download.h - produces the backups that clients download (struct api_snapshots).
 *
 * A download comes from memory (kv_backup in kv/kv_snapshot.h), so it works with a disk that is full or has lost its
 * files. This module converts it to etcd's format if requested, and adds the padding and the SHA-256.
 *
 * The conversion needs memory for each key version, which for small values is nearly as much as the store has. A full node
 * must still give a backup, so the memory of the largest download counts as the store's, and overflows like it. That of any
 * further downloads counts as the clients' (api/client_memory.h).
 */
#ifndef CORACLE_SERVER_SNAPSHOT_DOWNLOAD_H
#define CORACLE_SERVER_SNAPSHOT_DOWNLOAD_H

#include <sys/queue.h>

#include "api/api.h"

/* The owner sets the pointers, which are borrowed, and zeroes the rest. */
struct snapshot_downloads {
    struct api *api;
    struct logger *logger;
    LIST_HEAD(, snapshot_download) all;
};

/* The `host` argument of these functions is a struct snapshot_downloads. */
extern const struct api_snapshots snapshot_downloads_functions;

#endif
