/*
 * snapshot_copies.h - reads and checks the current snapshot for clients that download it (struct api_snapshots).
 *
 * A copy is sent in parts, without the secret that signs the cluster's tokens (kv/kv_snapshot.h). The disk job that
 * reads a part also checks it, and adds it to the SHA-256 at the end of the copy. Such jobs also make etcd's database.
 * The file stays on the disk while it is being copied.
 */
#ifndef CORACLE_SERVER_SNAPSHOT_COPIES_H
#define CORACLE_SERVER_SNAPSHOT_COPIES_H

#include "api/api.h"
#include "replog/snapshot/snapshot_handler.h"

#define SNAPSHOT_DOWNLOAD_READ_BYTES (128u * 1024)
/* The most copies at a time. Fewer copies may be in etcd's format, which needs memory for each version of a key
   (etcd_files/etcd_db.h). */
#define SNAPSHOT_DOWNLOADS_MAX 8u
#define SNAPSHOT_ETCD_DOWNLOADS_MAX 2u

struct snapshot_downloads;

/* All arguments are borrowed, and must outlive the result. */
struct snapshot_downloads *snapshot_downloads_new(struct snapshot_handler *snapshots, struct disk_queue *queue,
                                                  struct logger *logger);
/* No job may be under way (see snapshot_downloads_idle), unless the disk queue's thread is gone. */
void snapshot_downloads_free(struct snapshot_downloads *downloads);
bool snapshot_downloads_idle(const struct snapshot_downloads *downloads);

/* For clients. `host` is a struct snapshot_downloads. */
extern const struct api_snapshots snapshot_downloads_functions;

#endif
