/*
 * directory.c - the storage backend for a directory, on a local disk or on NFS.
 *
 * A file is written under a temporary name, fsynced, and then atomically renamed; the rename fails if the name exists.
 * Temporary files left by a crash are removed when a writer opens the directory at least an hour later.
 */
#ifndef CORACLE_BACKUP_STORAGE_DIRECTORY_H
#define CORACLE_BACKUP_STORAGE_DIRECTORY_H

#include "backup/storage/storage.h"

/* Opens the directory backend (directory.c). With `writes`, creates a missing directory. */
enum error directory_open(const char *path, bool writes, struct storage **out, char *text);

#endif
