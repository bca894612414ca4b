/*
 * directory.h - a target that is a directory, on a local disk or on NFS.
 *
 * A file is written under a temporary name, synced, and then gets its name in one step that fails if the name is taken.
 * Temporary files that a crash left behind are removed when a writer opens the directory an hour or more later.
 */
#ifndef CORACLE_BACKUP_STORAGE_DIRECTORY_H
#define CORACLE_BACKUP_STORAGE_DIRECTORY_H

#include "backup/storage/storage.h"

enum error directory_open(const char *path, bool writes, struct storage **out, char *text);

#endif
