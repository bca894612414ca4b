/*
 * disk.h - the real disk: POSIX calls, made directly on the calling thread.
 *
 * - New files have mode 0600, and new directories 0700.
 * - An uncached read uses O_DIRECT, and reads the next slice ahead if reads are sequential. If the file system has no
 *   O_DIRECT, the range is first written back and dropped from the page cache.
 * - make_directories also syncs the parent of each directory that it makes, so that the new directories are durable.
 * - A lock is flock(2) on a file that contains the owner's process id, for the error messages of other processes. The
 *   file stays when the lock ends, since removing it would race with the next owner. If the file system has no locks, as
 *   NFS may be, a Unix socket takes the lock's place. It only keeps out the processes of this machine.
 */
#ifndef CORACLE_OS_DISK_H
#define CORACLE_OS_DISK_H

#include "base/logger.h"
#include "port/disk.h"

struct read_ahead;

struct os_disk {
    struct disk port;
    struct read_ahead *ahead; /* for sequential uncached reads; NULL before the first one */
    struct logger *logger;    /* borrowed; for warnings; may be NULL */
    _Atomic bool
        waits_for_files;   /* if too many files are open, opening one waits instead of failing; needs the logger */
    bool avoid_direct;     /* never use O_DIRECT, as if no file system supported it */
    bool avoid_read_ahead; /* for reads that close the file after each slice, or to save memory */
    int listings;          /* tells if another process lists the node's directory (inotify(7)); -1 if nobody watches */
    time_ns listed_at, copied_since; /* the last listing, and the first one of those that may belong to a copy */
};

/* One thread at a time can use the disk. */
void os_disk_init(struct os_disk *disk);
/* All files must be closed. */
void os_disk_destroy(struct os_disk *disk);

/* Watches the directory from now on, so that disk_is_being_copied can tell if somebody may be copying the files in it and
   below it. This process must not list it any more. Needs the logger. */
void os_disk_watch_for_copies(struct os_disk *disk, const char *directory);

/* For os/disk_queue.c, while no other thread uses the disk. Returns the descriptor with which background_write.h can do
   the write. Returns -1 if it can't. */
int os_disk_background_fd(const struct disk_write *write);
/* Sets the write's outcome. Returns false if disk_write_through must still do the write, because it was done only in
   part, or not at all. */
bool os_disk_background_ended(struct disk_write *write, int64_t result);

#endif
