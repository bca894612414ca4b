/*
 * drill_directory.h - the private directory into which a restore drill restores.
 *
 * The restored keys go to a file without a name, which disappears with the process. The directory only gets a link to
 * it, and a node's small files. It is locked while it is in use, so that whoever comes next can remove an abandoned one.
 */
#ifndef CORACLE_BACKUP_RESTORE_DRILL_DIRECTORY_H
#define CORACLE_BACKUP_RESTORE_DRILL_DIRECTORY_H

#include "port/disk.h"

struct drill_directory {
    char *path;             /* NULL once it is removed */
    char snapshot_path[32]; /* opens the file without a name, in this process */
    int lock_fd, snapshot_fd;
};

/* Returns $TMPDIR, or /var/tmp. */
const char *drill_directory_parent(void);

/* Returns false with `text`, and then leaves nothing to be removed. */
bool drill_directory_create(struct drill_directory *out, char text[static ERROR_TEXT_BYTES]);
/* May be called again. */
void drill_directory_remove(struct drill_directory *directory);

/* Removes this user's directories that no drill uses any more. */
void drill_directory_sweep(void);

#endif
