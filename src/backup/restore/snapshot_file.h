/*
 * snapshot_file.h - reads and fully verifies a saved state: a node's snapshot, a backup
 * (replog/files/snapshot_format.h), an etcd backup, or an etcd data directory.
 */
#ifndef CORACLE_BACKUP_RESTORE_SNAPSHOT_FILE_H
#define CORACLE_BACKUP_RESTORE_SNAPSHOT_FILE_H

#include "client/blocking/observer.h"
#include "port/disk.h"
#include "replog/files/snapshot_format.h"
#include "store/store_snapshot.h"

struct snapshot_summary {
    struct snapshot_header header;
    uint64_t size_bytes;     /* of the file */
    uint64_t snapshot_bytes; /* the size without a backup's padding and SHA-256 */
    uint64_t chunk_count;
    uint64_t key_count; /* the number of keys that exist at the snapshot's revision */
    /* The Unix time of the last write before the snapshot, by the leader's clock; 0 if the file doesn't say. No file
       records when it was saved. */
    int64_t last_write_s;
    bool is_etcd; /* an etcd database, converted to chunks while it is read (etcd_files/etcd_db.h) */
    /* The backup was taken without the root role, or has lost its users to corruption (kv/kv_snapshot.h). */
    bool lacks_users;
    bool lacks_log;          /* an etcd database without its WAL, which may have had newer writes */
    uint64_t rejected_count; /* the requests in etcd's WAL that were skipped, because etcd rejects them */
};

/*
 * Reads and verifies `path`, and passes its chunks to `consume`, which may be NULL. Returns ERR_NO_FILE, ERR_IO,
 * ERR_NO_PERMISSION, ERR_CORRUPT_FILE, ERR_BAD_VERSION or ERR_CONFIG on failure; the message in `text` names the file
 * and the offset. If `consume` returns false, returns ERR_IO with an empty message.
 */
enum error snapshot_file_read(const char *path, snapshot_chunk_consumer *consume, void *user,
                              struct snapshot_summary *out, char text[static ERROR_TEXT_BYTES]);
/* Like snapshot_file_read, but reports progress under the name `phase`. */
enum error snapshot_file_read_observed(const char *path, snapshot_chunk_consumer *consume, void *user,
                                       const struct observer *observer, const char *phase, struct snapshot_summary *out,
                                       char text[static ERROR_TEXT_BYTES]);

/* Like snapshot_file_read_observed, without a consumer. `verified_crc` is NULL, or the CRC-32C of what was written to the
   file, if the caller has verified or computed the SHA-256 at the end of those bytes. The file is then compared with that
   CRC, which is many times faster than hashing it again. */
enum error snapshot_file_check(const char *path, const uint32_t *verified_crc, const struct observer *observer,
                               struct snapshot_summary *out, char text[static ERROR_TEXT_BYTES]);

/* Tells the observer of summary->rejected_count, unless it is 0. */
void snapshot_file_report_rejected(const struct snapshot_summary *summary, const struct observer *observer);

/* Adds the number of live keys in a KV_CHUNK_KEYS payload to *count. Returns false if the payload is corrupt. */
bool snapshot_count_keys(uint64_t *count, struct bytes payload);

/* Returns the ID of the cluster that the snapshot is from, or 0 if it doesn't say, as in etcd's format. */
uint64_t snapshot_cluster_id(const struct snapshot_header *header);

/* Where and when a backup was taken. */
struct snapshot_origin {
    uint64_t cluster_id; /* 0 if the file doesn't say */
    uint16_t fork_id;
    store_revision revision;
    raft_index index;
    bool is_etcd, lacks_users, has_quotas;
};
/* Reads only as much of the file as that takes. Returns false if it can't be read, or is no backup. */
bool snapshot_file_read_origin(const char *path, struct snapshot_origin *out);

/* Returns ERR_CONFIG, with a message in `text`, if `path` is a URL. The file system would take s3://backups/monday for a
   file below the directory "s3:". */
enum error snapshot_file_check_path(const char *path, char text[static ERROR_TEXT_BYTES]);

/* Explains in `text` why a file that `lacks_log` doesn't pass for a backup. Returns ERR_CORRUPT_FILE. */
enum error snapshot_file_reject_database(const char *path, char text[static ERROR_TEXT_BYTES]);

#endif
