/*
 * etcd_db.h - converts between etcd's backend database and Coracle's snapshots. Source: etcd's server/storage/schema.
 *
 * The file is a bbolt database (bolt.h). In a backup from `etcdctl snapshot save`, it is followed by its SHA-256.
 * Numbers are big-endian, and messages are protobuf. The buckets are:
 *
 *      key         revision (8 bytes), '_', sub revision (8 bytes), and 't' for a tombstone  ->  mvccpb.KeyValue
 *      lease       id (8 bytes)                                        ->  leasepb.Lease: ID 1, TTL 2, RemainingTTL 3
 *      alarm       AlarmMember: memberID 1, alarm 2                    ->  empty
 *      auth        authEnabled (1 byte), authRevision (8 bytes)
 *      authUsers   name  ->  authpb.User: name 1, password 2, roles 3, options 4 { no_password 1 }
 *      authRoles   name  ->  authpb.Role: name 1, keyPermission 2 { permType 1, key 2, range_end 3 }
 *      meta        consistent_index and term (8 bytes each), scheduledCompactRev and finishedCompactRev (a revision as
 *                  in `key`), confState (JSON), storageVersion
 *      cluster, members, members_removed: the cluster's membership
 *
 * The membership isn't imported, since a cluster restored from the file has its own members.
 *
 * An export has no storageVersion, like a database of etcd 3.5. Later releases of etcd upgrade such a database when
 * they start, but reject one whose version is newer than their own.
 *
 * etcd's format has no cluster ID, so an export records it in the padding of page 0, at ETCD_DB_ORIGIN_OFFSET: u64
 * cluster ID, u16 fork ID. bbolt ignores those bytes, and zeroes them when it writes that page. A key in a bucket would
 * instead live on in the restored etcd, and in its snapshots.
 */
#ifndef CORACLE_ETCD_FILES_ETCD_DB_H
#define CORACLE_ETCD_FILES_ETCD_DB_H

#include "port/disk.h"
#include "replog/files/snapshot_format.h"

#define ETCD_DB_ORIGIN_OFFSET 256u

/*
 * Imports an etcd backup, or the `db` file of a stopped etcd member, from memory. Passes its content to `consume` as
 * snapshot chunks: all uncompacted versions of the keys with their revisions, and the leases, users, roles and alarms.
 * It validates them by the rules of a store, so a node can load the result. The snapshot id is derived from the file's
 * SHA-256.
 *
 * Errors: ERR_CORRUPT_FILE, ERR_BAD_VERSION or ERR_TOO_LARGE, described in `text`; ERR_IO if `consume` returned false.
 */
enum error etcd_db_read(struct bytes file, snapshot_chunk_consumer *consume, void *user,
                        char text[static ERROR_TEXT_BYTES]);

/* Ways to do less work than etcd_db_read, with the same validation. Zeroed options change nothing. */
struct etcd_db_options {
    /* The chunks have empty values, but end at the same items. For a caller that only checks the file. */
    bool omits_values;
    /* NULL, or the CRC-32C of bytes whose trailing SHA-256 the caller has verified or computed. A file with this CRC isn't
       hashed again. */
    const uint32_t *verified_crc;
};
enum error etcd_db_read_with(struct bytes file, const struct etcd_db_options *options, snapshot_chunk_consumer *consume,
                             void *user, char text[static ERROR_TEXT_BYTES]);

/* What the imported snapshot doesn't show, but the replay of etcd's WAL depends on. */
struct etcd_db_facts {
    uint64_t consistent_index; /* the last entry that the database includes; 0 if it doesn't record one */
    uint64_t auth_revision;    /* etcd's own, which may be lower than the snapshot's */
    /* A role has a permission that the import merges with another one for the same range, or leaves out as invalid. */
    bool has_redundant_permission;
    bool has_inverted_permission; /* the range of such a permission doesn't end after its start */
};
/* Doesn't read the keys, or verify the SHA-256. Errors are the same as for etcd_db_read. */
enum error etcd_db_read_facts(struct bytes file, struct etcd_db_facts *out, char text[static ERROR_TEXT_BYTES]);

/* Passes each item of the bucket `members` to `visit`. Errors are the same as for etcd_db_read, or those of `visit`. */
typedef enum error etcd_db_member_visitor(void *user, struct bytes key, struct bytes value, char *text);
enum error etcd_db_read_members(struct bytes file, etcd_db_member_visitor *visit, void *user,
                                char text[static ERROR_TEXT_BYTES]);

/* Finds the revision that etcd_db_read would report. Reads only a few pages, and doesn't verify the SHA-256. Errors:
   ERR_CORRUPT_FILE or ERR_BAD_VERSION, described in `text`. */
enum error etcd_db_read_revision(struct bytes file, int64_t *revision, char text[static ERROR_TEXT_BYTES]);

/* Like etcd_db_read_revision, but fills in a header: position, index, and the IDs that an export has recorded. For a file
   that etcd wrote, cluster_id is a hash of its members' IDs. It is 0 if there are none. */
enum error etcd_db_read_origin(struct bytes file, struct snapshot_header *out, char text[static ERROR_TEXT_BYTES]);

/* If `file` ends with a SHA-256 checksum, verifies the checksum and removes it from `file`. An etcd backup has such a
   checksum, but an etcd member's `db` file doesn't. In both cases, stores the database's SHA-256 in `digest` (32
   bytes). Error: ERR_CORRUPT_FILE, described in `text`. */
enum error etcd_db_check_digest(struct bytes *file, uint8_t *digest, char text[static ERROR_TEXT_BYTES]);

/* What `etcdutl snapshot status` reports: a CRC-32C of all buckets, the bytes in use, and the storage version (""
   before etcd 3.6). Errors are the same as for etcd_db_read. */
struct etcd_db_status {
    uint32_t hash;
    uint64_t size_bytes;
    char version[24];
};
enum error etcd_db_describe(struct bytes file, struct etcd_db_status *out, char text[static ERROR_TEXT_BYTES]);

/*
 * Exports a snapshot as an etcd database, without the trailing SHA-256. The work runs in steps of about a millisecond.
 * The writer first reads and verifies the snapshot, then sorts the versions by revision and computes the layout, and
 * finally produces the pages in order.
 *
 * If `snapshot_path` is NULL, the source is a store, and steps need no disk. Before the first step, the caller adds
 * all versions, which are borrowed until the last step, and feeds the bytes of a snapshot without keys.
 */
struct etcd_db_writer;
struct store_record;
struct etcd_db_writer *etcd_db_writer_new(const char *snapshot_path);
void etcd_db_writer_add_record(struct etcd_db_writer *writer, const struct store_record *record);
enum error etcd_db_writer_feed(struct etcd_db_writer *writer, struct bytes bytes, bool is_last,
                               char text[static ERROR_TEXT_BYTES]);
void etcd_db_writer_free(struct etcd_db_writer *writer); /* accepts NULL */
/* Runs one step, and appends its output, if any, to `out`. Returns ERR_CORRUPT_FILE or a disk error, with the file and
   offset in `text`, or ERR_UNSUPPORTED for a restored cluster whose revisions have yet to jump ahead (KV_CHUNK_JUMP),
   or ERR_DENIED for a snapshot that lacks its users. After an error, the writer may only be freed. */
enum error etcd_db_writer_step(struct etcd_db_writer *writer, struct disk *disk, struct buffer *out,
                               char text[static ERROR_TEXT_BYTES]);
bool etcd_db_writer_done(const struct etcd_db_writer *writer);
/* Returns the size of the database. It is known before the first page is produced. */
uint64_t etcd_db_writer_file_bytes(const struct etcd_db_writer *writer);
/* Returns the number of the snapshot's prefix quotas, which etcd's format can't hold. It is known like the size. */
uint32_t etcd_db_writer_omitted_quota_count(const struct etcd_db_writer *writer);

#endif
