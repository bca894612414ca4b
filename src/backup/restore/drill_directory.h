/*
 * The drill restores into a private temporary directory.
 *
 * The keys go to an unlinked file, which disappears with the process. The directory holds only a symbolic link to that
 * file, and the node's metadata files. The directory is locked while in use, so that a later drill can recognize and
 * remove an abandoned one.
 */
#ifndef CORACLE_BACKUP_RESTORE_DRILL_DIRECTORY_H
#define CORACLE_BACKUP_RESTORE_DRILL_DIRECTORY_H

#include "port/disk.h"

struct drill_directory {
    char *path;             /* NULL once it is removed */
    char snapshot_path[32]; /* a /proc path that opens the unlinked file in this process */
    int lock_fd, snapshot_fd;
};

/* Returns $TMPDIR, or /var/tmp. */
const char *drill_directory_parent(void);

/* Returns false, with a message in `text`, on failure. Nothing needs cleaning up then. */
bool drill_directory_create(struct drill_directory *out, char text[static ERROR_TEXT_BYTES]);
/* Idempotent. */
void drill_directory_remove(struct drill_directory *directory);

/* Removes this user's abandoned drill directories. */
void drill_directory_sweep(void);

#endif
