/*
 * kv_snapshot.h - the chunk types that the state machine writes into a snapshot (replog/files/snapshot_format.h).
 *
 * A type may occur several times, unless its comment says otherwise. Chunks must be in ascending order of type. A
 * reader rejects a snapshot with an unknown type with ERR_BAD_VERSION.
 */
#ifndef CORACLE_KV_KV_SNAPSHOT_H
#define CORACLE_KV_KV_SNAPSHOT_H

#include "kv/kv.h"

enum kv_chunk {
    KV_CHUNK_LEASES = 3,        /* store/store_leases.h */
    KV_CHUNK_ALARMS = 4,        /* at most one (alarms.h) */
    KV_CHUNK_USERS = 5,         /* users.h; may be split anywhere */
    KV_CHUNK_TIMES = 6,         /* revision_times.h */
    KV_CHUNK_BACKUPS = 7,       /* at most one (backup_registry.h) */
    KV_CHUNK_PREFIX_QUOTAS = 8, /* at most one (prefix_quota.h) */
    KV_CHUNK_CONTENT_SCRUB = 9, /* at most one (content_scrub.h); without it the scrub is off */
    KV_CHUNK_KEYS = 10,         /* store/store_snapshot.h */
    KV_CHUNK_TOKEN_SECRET = 11, /* at most one; the secret that signs auth tokens, zeroed in a backup */
    KV_CHUNK_JUMP = 12,         /* at most one, while kv_awaits_jump: an i64, the distance for store_jump */
    /* At most one, from 0.9 on, and only if it is below the compacted revision: an i64, the revision of the last
       compaction that was requested (retention.h). */
    KV_CHUNK_REQUESTED_COMPACTION = 13,
};

/* An empty KV_CHUNK_USERS says that the cluster had authentication, or may have had it, but that this backup doesn't. */
static inline bool kv_chunk_marks_missing_users(const struct snapshot_chunk *chunk)
{
    return chunk->type == KV_CHUNK_USERS && chunk->payload.size == 0;
}

/* Appends a KV_CHUNK_JUMP. `distance` is from 2 to STORE_RESTORE_DISTANCE. */
void kv_snapshot_write_jump(struct snapshot_writer *writer, int64_t distance, struct buffer *out);

/*
 * A backup is a snapshot that is produced from memory, in steps, while writes and other snapshots continue. The secret
 * that signs auth tokens is zeroed, so that a backup can't be used to impersonate a user. No compacted value is in it, not
 * even as a base for compression (store/backup_items.h).
 *
 * Compacted history isn't freed while a backup is open. So that a slow reader can't exhaust the memory, such a backup
 * expires if the store has grown by 1/8 of the memory limit, and less than 1/8 is left.
 */
#define KV_BACKUP_MARGIN_DIVISOR 8u

struct kv_backup;
struct kv_backup_options {
    uint64_t snapshot_id;
    bool has_users; /* if false, the chunk with users, roles and password hashes is empty */
    /* Optional: receives the versions of the keys, which the chunks then lack. They are valid as long as the backup. */
    void (*visit)(void *user, const struct store_record *record);
    void *user;
};
/* Begins a backup of the applied state, and appends its first chunks to `out`. Close it before kv_free. */
struct kv_backup *kv_backup_open(struct kv *kv, const struct kv_backup_options *options, struct buffer *out);
/* Returns ERR_NO_MEMORY if the backup has expired, or ERR_NOT_READY if the leader's snapshot has replaced the store. It
   may then only be closed. */
enum error kv_backup_error(const struct kv_backup *backup);
/* Appends the next chunks, which may be none. Returns true after the last one. */
bool kv_backup_next(struct kv_backup *backup, struct buffer *out);
void kv_backup_close(struct kv_backup *backup);

#endif
