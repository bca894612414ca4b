/*
 * snapshot_download.h - reads the current snapshot for clients that download it (struct api_snapshots).
 *
 * A download is sent in chunks, and omits the secret that signs auth tokens (kv/kv_snapshot.h). The disk job that
 * reads a chunk also verifies it, converts it to etcd's database format if requested, and adds it to the trailing
 * SHA-256. The snapshot file is pinned during the download.
 */
#ifndef CORACLE_SERVER_SNAPSHOT_DOWNLOAD_H
#define CORACLE_SERVER_SNAPSHOT_DOWNLOAD_H

#include "api/api.h"
#include "replog/snapshot/snapshot_store.h"

#define SNAPSHOT_DOWNLOAD_READ_BYTES (128u * 1024)
/* Limits on concurrent downloads. The limit for etcd's format is lower, because converting to it needs memory for each
   key version (etcd_files/etcd_db.h). */
#define SNAPSHOT_DOWNLOADS_MAX 8u
#define SNAPSHOT_ETCD_DOWNLOADS_MAX 2u

struct snapshot_downloads;

/* All arguments are borrowed, and must outlive the result. */
struct snapshot_downloads *snapshot_downloads_new(struct snapshot_store *snapshots, struct disk_queue *queue,
                                                  struct logger *logger);
/* No disk job may be in flight (snapshot_downloads_idle), unless the disk queue's thread has exited. */
void snapshot_downloads_free(struct snapshot_downloads *downloads);
bool snapshot_downloads_idle(const struct snapshot_downloads *downloads);

/* The `host` argument of these functions is a struct snapshot_downloads. */
extern const struct api_snapshots snapshot_downloads_functions;

#endif
