/*
 * kv_chunks.h - the types of the store's chunks in a snapshot (replog/snapshot/snapshot.h). A type may occur several
 * times, unless its comment says otherwise. The chunks are in the order of their numbers; a reader refuses any other
 * order.
 *
 * The number 8 is free. A reader that finds an unknown type refuses the snapshot with ERR_BAD_VERSION.
 */
#ifndef CORACLE_KV_KV_CHUNKS_H
#define CORACLE_KV_KV_CHUNKS_H

enum kv_chunk {
    KV_CHUNK_LEASES = 3,        /* store/store_leases.h */
    KV_CHUNK_ALARMS = 4,        /* at most one (alarms.h) */
    KV_CHUNK_USERS = 5,         /* users.h; may be split anywhere */
    KV_CHUNK_TIMES = 6,         /* revision_times.h */
    KV_CHUNK_BACKUPS = 7,       /* at most one (backup_registry.h) */
    KV_CHUNK_CONTENT_SCRUB = 9, /* at most one (content_scrub.h); without it the scrub is off */
    KV_CHUNK_KEYS = 10,         /* store/store_snapshot.h */
    KV_CHUNK_TOKEN_SECRET = 11, /* at most one: users.secret; zeros in a backup (backup_chunks.h) */
};

#endif
