/*
 * disk_copies.h - whether another process is copying the files of a disk.
 */
#ifndef CORACLE_OS_DISK_COPIES_H
#define CORACLE_OS_DISK_COPIES_H

#include "os/disk_state.h"

/* Starts watching for other processes that list the directory, so that disk_is_being_copied can detect a file-level
   backup in progress. From then on, this process must not list the directory itself. Requires `logger`. */
void os_disk_watch_for_copies(struct os_disk *disk, const char *directory);

/* Implements disk_is_being_copied. */
bool os_disk_is_copied(struct disk *port, const char *path);

#endif
