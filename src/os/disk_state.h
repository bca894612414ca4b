/*
 * disk_state.h - the settings and the state of a disk, for disk.h and disk_copies.h.
 */
#ifndef CORACLE_OS_DISK_STATE_H
#define CORACLE_OS_DISK_STATE_H

#include "base/logger.h"
#include "port/disk.h"

struct read_ahead;

struct os_disk {
    struct disk port;
    struct read_ahead *ahead;     /* for sequential uncached reads; NULL before the first one */
    struct logger *logger;        /* borrowed; for warnings; may be NULL */
    _Atomic bool waits_for_files; /* if descriptors have run out, open waits instead of failing; requires `logger` */
    bool avoid_direct;            /* never use O_DIRECT, as if no file system supported it */
    /* Disables read-ahead, which costs memory and is useless if files are closed after each read. */
    bool avoid_read_ahead;
    /* Borrowed; may be NULL. On a copy-on-write file system, even overwriting needs space. If there is none, it is taken
       from the DISK_BALLAST_FILE in this directory. */
    const char *ballast_directory;
    int listings; /* inotify descriptor that reports directory listings, or -1 */
    /* listed_at is when another process last listed the directory. copied_since is when that process presumably began
       copying the files, or 0 if no copy is in progress. */
    time_ns listed_at, copied_since;
};

#endif
