/*
 * snapshot_file.h - reads a whole file that was saved from a cluster or a node, and checks every part of it. It may be a
 * node's snapshot, a saved copy of one (replog/snapshot/snapshot.h), an etcd's backup, or an etcd's data directory.
 */
#ifndef CORACLE_BACKUP_RESTORE_SNAPSHOT_FILE_H
#define CORACLE_BACKUP_RESTORE_SNAPSHOT_FILE_H

#include "backup/observer.h"
#include "port/disk.h"
#include "replog/snapshot/snapshot.h"
#include "store/store_snapshot.h"

struct snapshot_summary {
    struct snapshot_header header;
    uint64_t size_bytes;     /* of the file */
    uint64_t snapshot_bytes; /* without the bytes that follow it in a saved copy */
    uint64_t chunk_count;
    uint64_t key_count; /* keys that exist at its revision */
    bool is_etcd;       /* an etcd database, whose chunks are made while it is read (etcd_files/etcd_db.h) */
    bool lacks_users;   /* a backup that a user without the role root made (kv/kv_snapshot.h) */
    bool lacks_log;     /* an etcd database without its log, which may have had newer writes */
};

/*
 * Reads all of `path`, and passes its chunks to `take`, unless that is NULL. Returns ERR_OK if the file is good.
 * Otherwise returns ERR_NO_FILE, ERR_IO, ERR_NO_PERMISSION, ERR_CORRUPT_FILE or ERR_BAD_VERSION, and `text` names the file and
 * the offset. If `take` returned false, returns ERR_IO with an empty text.
 */
enum error snapshot_file_read(const char *path, snapshot_taker *consume, void *user, struct snapshot_summary *out,
                              char text[static ERROR_TEXT_BYTES]);
/* Does the same, and reports its progress as `phase`. */
enum error snapshot_file_read_observed(const char *path, snapshot_taker *consume, void *user,
                                       const struct observer *observer, const char *phase, struct snapshot_summary *out,
                                       char text[static ERROR_TEXT_BYTES]);

/* Adds the keys of a KV_CHUNK_KEYS that exist at the snapshot's revision to *count. Returns false if it is corrupt. */
bool snapshot_count_keys(uint64_t *count, struct bytes payload);

/* Returns the path of the directory's newest snapshot, which the caller frees (mem_free). Returns NULL, with `text`, if
   there is none, or if the metadata can't be read. */
char *snapshot_file_newest(const char *directory, char text[static ERROR_TEXT_BYTES]);

#endif
