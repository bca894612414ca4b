/*
 * archived_users.h - chooses the users, roles and quotas of a state that is restored from an archive.
 *
 * They are only in base backups. A change file has only their version, and the archiver takes a base backup whenever
 * that changes. So the base backup from which a replay starts may have a user who was deleted before the recovery
 * target. The versions around the target decide what the restore gets:
 *
 *   1. The version after the target is still that of the base backup: its users.
 *   2. The version before the target is already that of a later base backup: the users of that one.
 *   3. Neither, because the change was too close to the target, or no version was recorded: only what the base backups
 *      on both sides of the target allow (users_restrict). That may be too little, but has nothing that was removed.
 *   4. The version has changed, and there is no later base backup: the restore fails.
 *
 * If the archive has neither a version nor a base backup from after the target, the users are the last known ones.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_ARCHIVED_USERS_H
#define CORACLE_BACKUP_ARCHIVE_ARCHIVED_USERS_H

#include "backup/archive/archive.h"
#include "replog/files/snapshot_format.h"

/* The parts of a snapshot that a watch doesn't report. A zeroed struct is a cluster that never had users or quotas. */
struct archived_users {
    struct buffer users, quotas; /* the payloads of KV_CHUNK_USERS and KV_CHUNK_PREFIX_QUOTAS */
    bool lacks_users;            /* the archiver wasn't allowed to read the users */
};

/* Adds a snapshot's chunk. Ignores those of other types. */
void archived_users_load_chunk(struct archived_users *users, const struct snapshot_chunk *chunk);
void archived_users_free(struct archived_users *users);

/* Where a replay has stopped. */
struct users_target {
    const struct base_backup *backup; /* the one from which it has started */
    uint64_t revision;
    uint64_t file;           /* the change file that has the target */
    uint64_t from_ms, to_ms; /* the target is between these times, by the clock of that file */
    bool is_revision;        /* the target is the commit of `revision`, and not a later time */
};

/*
 * Replaces *users, which are those of target->backup, with those for the target. Warns the archive's observer if they
 * may be inexact. Returns false with a line in `problem` in case 4 above, or if the archive can't be read.
 */
bool archived_users_choose(struct archive *archive, const struct users_target *target, struct archived_users *users,
                           struct buffer *problem);

/* Leaves *users as they are. If they have authentication off, but it may have been on at the target, sets lacks_users. */
void archived_users_keep_old(struct archive *archive, const struct users_target *target, struct archived_users *users);

#endif
