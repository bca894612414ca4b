/*
 * snapshot_file.h - reads and fully verifies a saved state: a node's snapshot, a backup
 * (replog/files/snapshot_format.h), an etcd backup, or an etcd data directory.
 */
#ifndef CORACLE_BACKUP_RESTORE_SNAPSHOT_FILE_H
#define CORACLE_BACKUP_RESTORE_SNAPSHOT_FILE_H

#include "backup/observer.h"
#include "port/disk.h"
#include "replog/files/snapshot_format.h"
#include "store/store_snapshot.h"

struct snapshot_summary {
    struct snapshot_header header;
    uint64_t size_bytes;     /* of the file */
    uint64_t snapshot_bytes; /* the size without a backup's padding and SHA-256 */
    uint64_t chunk_count;
    uint64_t key_count; /* the number of keys that exist at the snapshot's revision */
    bool is_etcd;       /* an etcd database, converted to chunks while it is read (etcd_files/etcd_db.h) */
    /* The backup omits users and roles, since a user without the root role took it (kv/kv_snapshot.h). */
    bool lacks_users;
    bool lacks_log;          /* an etcd database without its WAL, which may have had newer writes */
    uint64_t rejected_count; /* the requests in etcd's WAL that were skipped, because etcd rejects them */
};

/*
 * Reads and verifies `path`, and passes its chunks to `consume`, which may be NULL. Returns ERR_NO_FILE, ERR_IO,
 * ERR_NO_PERMISSION, ERR_CORRUPT_FILE or ERR_BAD_VERSION on failure; the message in `text` names the file and the
 * offset. If `consume` returns false, returns ERR_IO with an empty message.
 */
enum error snapshot_file_read(const char *path, snapshot_chunk_consumer *consume, void *user,
                              struct snapshot_summary *out, char text[static ERROR_TEXT_BYTES]);
/* Like snapshot_file_read, but reports progress under the name `phase`. */
enum error snapshot_file_read_observed(const char *path, snapshot_chunk_consumer *consume, void *user,
                                       const struct observer *observer, const char *phase, struct snapshot_summary *out,
                                       char text[static ERROR_TEXT_BYTES]);

/* Tells the observer of summary->rejected_count, unless it is 0. */
void snapshot_file_report_rejected(const struct snapshot_summary *summary, const struct observer *observer);

/* Adds the number of live keys in a KV_CHUNK_KEYS payload to *count. Returns false if the payload is corrupt. */
bool snapshot_count_keys(uint64_t *count, struct bytes payload);

/* Returns the path of the directory's newest snapshot; the caller frees it with mem_free. Returns NULL, with a message
   in `text`, if there is none or the metadata can't be read. */
char *snapshot_file_newest(const char *directory, char text[static ERROR_TEXT_BYTES]);

#endif
