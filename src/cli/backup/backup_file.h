/*
 * backup_file.h - saves a backup to a file, without destroying a better one.
 *
 * Backup jobs reuse their file names. After a cluster has come up empty, a nightly job would replace each good backup
 * with an empty one, and succeed. So the file at the path is replaced only if the new backup is known to supersede it.
 * Any other file is kept under a new name: Monday.snap becomes Monday.kept-20270104T020000Z.snap, after the time when it
 * was written. Nothing ever removes or replaces a kept file.
 *
 * Only the beginning of the old file is read, so its size doesn't matter. After a crash at any point, the old file has at
 * least one of its two names.
 */
#ifndef CORACLE_CLI_BACKUP_BACKUP_FILE_H
#define CORACLE_CLI_BACKUP_BACKUP_FILE_H

#include "backup/restore/snapshot_file.h"
#include "cli/backup/new_file.h"

struct backup_file {
    const char *path; /* may be "-", as in new_file.h */
    bool json;
    new_file_writer *write;
    void *user;
    /* May be NULL. If `write` leaves anything in it, the backup lacks data despite its revision, and supersedes nothing. */
    const struct buffer *losses;
    bool is_from_archive; /* its Raft index is only that of the base backup */
    bool has_jumped;      /* its revision comes from the clock, and doesn't show how new its data is */
    /* If not NULL, the file is verified before it replaces anything, and is described here. Unused for stdout. */
    struct snapshot_summary *summary;
};

/* Prints any error, and the new name of a kept file. Returns the exit code. If the old file can't be kept, the backup
   fails. */
int backup_file_save(const struct backup_file *backup);

/* Verifies an entire backup. Prints any error, and returns the exit code. */
int backup_file_check(const char *path, bool json, struct snapshot_summary *out);

#endif
