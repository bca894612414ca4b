/*
 * etcd_wal.h - reads the entries of an etcd's log, which its database may not have yet. (etcd: server/storage/wal)
 *
 * A log is a sequence of files, `<number>-<first index>.wal` in hexadecimal digits. A file is a sequence of records,
 * each padded to a multiple of 8 bytes, and then zeros:
 *
 *          0  7   bytes of the record
 *          7  1   0, or 0x80 + the number of padding bytes after the record
 *          8  …   walpb.Record: type 1, crc 2, data 3
 *
 * The checksum is the CRC-32C of the data of all records so far. A record of type 4 at the beginning of each file has
 * the checksum at that place. Type 2 holds an entry (raftpb.Entry: Type 1, Term 2, Index 3, Data 4), which replaces
 * earlier entries with the same or a higher index. Type 5 names a snapshot (walpb.Snapshot: index 1, term 2): the
 * database has all entries up to it. The last record may be torn, if a crash came before all of its sectors, of 512
 * bytes, were on the disk.
 */
#ifndef CORACLE_ETCD_FILES_ETCD_WAL_H
#define CORACLE_ETCD_FILES_ETCD_WAL_H

#include "base/arena.h"
#include "base/bytes.h"
#include "base/error.h"
#include "base/types.h"

struct etcd_wal_entry {
    uint64_t index;
    uint64_t type; /* 0 for a request, etcdserverpb.InternalRaftRequest; otherwise a change of the members */
    struct bytes data;
};

/* A log that is all zero is empty. */
struct etcd_wal {
    struct etcd_wal_entry *entries; /* in the order of their index, without gaps */
    size_t count, capacity;
    struct arena data;       /* owns the entries' data */
    uint64_t snapshot_index; /* of the last snapshot; the database has the entries up to this one */
    uint32_t checksum;
    bool torn; /* only the last file may be torn */
};

/* Reads the next file, in the order of their names, and keeps no view into it. Returns ERR_CORRUPT_FILE, with `text`
   saying where. */
enum error etcd_wal_read(struct etcd_wal *wal, struct bytes file, char text[static ERROR_TEXT_BYTES]);
void etcd_wal_free(struct etcd_wal *wal);

#endif
