/*
 * kv_snapshot.h - the types of the store's chunks in a snapshot (replog/snapshot/snapshot_format.h). A type may occur several
 * times, unless its comment says otherwise. The chunks are in the order of their numbers; a reader refuses any other
 * order.
 *
 * The number 8 is free. A reader that finds an unknown type refuses the snapshot with ERR_BAD_VERSION.
 */
#ifndef CORACLE_KV_KV_SNAPSHOT_H
#define CORACLE_KV_KV_SNAPSHOT_H

#include "replog/replog.h"

enum kv_chunk {
    KV_CHUNK_LEASES = 3,        /* store/store_leases.h */
    KV_CHUNK_ALARMS = 4,        /* at most one (alarms.h) */
    KV_CHUNK_USERS = 5,         /* users.h; may be split anywhere */
    KV_CHUNK_TIMES = 6,         /* revision_times.h */
    KV_CHUNK_BACKUPS = 7,       /* at most one (backup_registry.h) */
    KV_CHUNK_CONTENT_SCRUB = 9, /* at most one (content_scrub.h); without it the scrub is off */
    KV_CHUNK_KEYS = 10,         /* store/store_snapshot.h */
    KV_CHUNK_TOKEN_SECRET = 11, /* at most one: users.secret; zeros in a backup (kv_snapshot.h) */
};

/* Appends a chunk, as snapshot_reader_next returned it, to `out`. `writer` must be all zero before the first chunk. */
void kv_snapshot_write_backup_chunk(struct snapshot_writer *writer, const struct snapshot_header *header,
                                    const struct snapshot_chunk *chunk, bool has_users, struct buffer *out);

#endif
