/*
 * etcd_db.h - reads etcd's database as a snapshot of ours, and writes such a database from a snapshot. (etcd:
 * server/storage/schema)
 *
 * The file is a bbolt database (bolt.h). In a backup made by `etcdctl snapshot save`, the SHA-256 of the database
 * follows it. These are its buckets. Numbers are in big-endian order, and messages in protobuf:
 *
 *     key         revision (8 bytes), '_', sub revision (8 bytes), and 't' if it is a deletion  ->  mvccpb.KeyValue
 *     lease       id (8 bytes)                                        ->  leasepb.Lease: ID 1, TTL 2, RemainingTTL 3
 *     alarm       AlarmMember: memberID 1, alarm 2                    ->  nothing
 *     auth        authEnabled (1 byte), authRevision (8 bytes)
 *     authUsers   name  ->  authpb.User: name 1, password 2, roles 3, options 4 { no_password 1 }
 *     authRoles   name  ->  authpb.Role: name 1, keyPermission 2 { permType 1, key 2, range_end 3 }
 *     meta        consistent_index and term (8 bytes each), scheduledCompactRev and finishedCompactRev (a revision as
 *                 in `key`), confState (JSON), storageVersion
 *     cluster, members, members_removed: who is in the cluster
 *
 * The members aren't read: the cluster that is made from the file has its own.
 */
#ifndef CORACLE_ETCD_FILES_ETCD_DB_H
#define CORACLE_ETCD_FILES_ETCD_DB_H

#include "port/disk.h"
#include "replog/snapshot/snapshot_format.h"

/*
 * Reads a backup, or the file `db` of a stopped member, which is in memory as a whole. Passes its content to `take` as
 * the chunks of a snapshot: all versions of the keys that aren't compacted, with their revisions, leases, users, roles
 * and alarms. Only chunks that a store could load are passed. The header's snapshot id follows from the file's bytes.
 * Returns ERR_CORRUPT_FILE, ERR_BAD_VERSION or ERR_TOO_LARGE, with `text` saying what and where, or ERR_IO if `take`
 * returned false.
 */
enum error etcd_db_read(struct bytes file, snapshot_chunk_consumer *consume, void *user,
                        char text[static ERROR_TEXT_BYTES]);

/* A backup ends with the SHA-256 of the rest, and a member's own file doesn't. Removes the SHA-256 from `file` if there
   is one, and stores that of the rest in `digest` (32 bytes). Returns ERR_CORRUPT_FILE, with `text`. */
enum error etcd_db_check_digest(struct bytes *file, uint8_t *digest, char text[static ERROR_TEXT_BYTES]);

/* The facts that etcdutl reports about such a file: a CRC-32C of everything in its buckets, the bytes in use, and the
   version of its schema ("" before 3.6). Errors are the same as for etcd_db_read. */
struct etcd_db_status {
    uint32_t hash;
    uint64_t size_bytes;
    char version[24];
};
enum error etcd_db_describe(struct bytes file, struct etcd_db_status *out, char text[static ERROR_TEXT_BYTES]);

/*
 * Makes such a database, without the SHA-256, from a snapshot file. The work is done in steps of some milliseconds, so
 * that it can run on a disk thread that others wait for. First the file is read and checked. Then the versions are
 * sorted by their revisions and measured. Then the pages are written one after the other. This takes 72 to 80 bytes of
 * memory for each version. If `has_users` is false, users, roles and the switch for authentication are left out.
 */
struct etcd_db_writer;
struct etcd_db_writer *etcd_db_writer_new(const char *snapshot_path, bool has_users);
void etcd_db_writer_free(struct etcd_db_writer *writer); /* may be NULL */
/* Appends the bytes that are ready, maybe none, to `out`. Returns ERR_CORRUPT_FILE, ERR_IO and the like, with `text` naming
   the file and the offset. After an error the writer can only be freed. */
enum error etcd_db_writer_step(struct etcd_db_writer *writer, struct disk *disk, struct buffer *out,
                               char text[static ERROR_TEXT_BYTES]);
bool etcd_db_writer_done(const struct etcd_db_writer *writer);
/* Returns the size of the whole database, which is known before its first page comes. */
uint64_t etcd_db_writer_file_bytes(const struct etcd_db_writer *writer);

#endif
