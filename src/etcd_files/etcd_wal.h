/*
 * etcd_wal.h - reads the entries of etcd's WAL, which may be newer than its database. Source: etcd's
 * server/storage/wal.
 *
 * The WAL is a sequence of files named `<sequence>-<first index>.wal`, in hexadecimal. A file is a sequence of records,
 * each padded to a multiple of 8 bytes, followed by zeros:
 *
 *      offset  size
 *           0     7  size of the record
 *           7     1  0, or 0x80 + the number of padding bytes after the record
 *           8     …  walpb.Record: type 1, crc 2, data 3
 *
 * `crc` is a running CRC-32C over the data of all records so far. Four record types matter here:
 *
 * - Type 4 starts each file, and carries the checksum over from the previous file.
 * - Type 1 follows it, and names the cluster (etcdserverpb.Metadata: ClusterID 2).
 * - Type 2 holds an entry (raftpb.Entry: Type 1, Term 2, Index 3, Data 4). It replaces earlier entries with the same or
 *   a higher index.
 * - Type 5 marks a snapshot (walpb.Snapshot: index 1, term 2). The database contains all entries up to that index,
 *   or will once etcd has installed the file `snap/<index>.snap.db`, which the leader has sent.
 *
 * The commit index in records of type 3 is ignored. It lags, so later entries may have been acknowledged, too.
 *
 * The last record may be torn, if etcd crashed before all of its 512-byte sectors reached the disk. A missing
 * sector is zero, or lies beyond the end of the file: etcd preallocates 64 MB, but a file's last records overrun that.
 */
#ifndef CORACLE_ETCD_FILES_ETCD_WAL_H
#define CORACLE_ETCD_FILES_ETCD_WAL_H

#include "base/arena.h"
#include "base/bytes.h"
#include "base/error.h"
#include "codec/protobuf_message.h"

struct etcd_wal_entry {
    uint64_t index, term;
    uint64_t type; /* 0 for an etcdserverpb.InternalRaftRequest; otherwise a configuration change */
    struct bytes data;
};

/* Zero-initialize before use. */
struct etcd_wal {
    struct etcd_wal_entry *entries; /* in index order, without gaps */
    size_t count, capacity;
    struct arena data;                      /* owns the entries' data */
    uint64_t snapshot_index, snapshot_term; /* of the newest snapshot */
    uint64_t cluster_id;
    uint32_t checksum;
    bool ends_inside_record; /* the torn record extends beyond the end of its file */
    bool torn;               /* a torn record was found, which is allowed only in the last file */
};

/* Unpacks a message from etcd's WAL or database into `arena`. Returns NULL if it is malformed. */
const void *etcd_record_unpack(const ProtobufCMessageDescriptor *type, struct bytes message, struct arena *arena);

/* Reads the next file; pass the files in name order. The entries' data is copied. Error: ERR_CORRUPT_FILE, with the
   offset in `text`. */
enum error etcd_wal_read(struct etcd_wal *wal, struct bytes file, char text[static ERROR_TEXT_BYTES]);
/* Returns the last entry, as Raft compares it in an election. If the newest snapshot has replaced all entries, returns
   only that snapshot's index and term. */
struct etcd_wal_entry etcd_wal_last(const struct etcd_wal *wal);
void etcd_wal_free(struct etcd_wal *wal);

#endif
