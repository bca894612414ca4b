/*
 * disk.h - the disk port on POSIX system calls, which run synchronously on the calling thread.
 *
 * - New files have mode 0600, and new directories 0700.
 * - Uncached reads use O_DIRECT, with read-ahead if they are sequential. If the file system lacks O_DIRECT, the range
 *   is first written back and evicted from the page cache.
 * - O_DIRECT, RWF_DSYNC, fallocate, AIO and io_uring only add speed. Each is switched off if the system rejects it.
 * - make_directories fsyncs the parent of each directory that it creates, so that the new directories are durable.
 * - A lock is flock(2) on a file that contains the holder's process id, for other processes' error messages. The file
 *   isn't removed on unlock, since that would race with the next holder. If the file system lacks locks, as NFS may, an
 *   abstract Unix socket is used instead, which only excludes processes on this host.
 */
#ifndef CORACLE_OS_DISK_H
#define CORACLE_OS_DISK_H

#include <sys/types.h>

#include "base/logger.h"
#include "os/disk_state.h"
#include "port/disk.h"

/* Only one thread at a time may use the disk. */
void os_disk_init(struct os_disk *disk);
/* All files must be closed. */
void os_disk_destroy(struct os_disk *disk);

/* Makes all disks of this process give the files and directories that they create to this user and group, as umask does
   for the mode. That needs root. Call it before any other thread uses a disk. */
void os_disk_set_owner(uid_t user, gid_t group);

/* Describes `errno` in disk->error_text, and returns the matching error. */
enum error os_disk_fail(struct disk *disk, const char *operation, const char *path);

/* Returns true if a process holds the disk_lock on this open file. Otherwise nobody can take that lock until `fd` is
   closed, unless the file system lacks locks. */
bool os_disk_is_locked(int fd);

/* Returns true if the path is on tmpfs or ramfs, whose files don't survive a reboot. The path needn't exist yet.
   It allocates nothing, because os/overflow.c calls it inside of the allocator. */
bool os_disk_is_in_memory(const char *path);

/* Returns the descriptor to use for an io_uring write, or -1 if the write can't use io_uring. Only os/disk_queue.c
   calls this, and only while no other thread uses the disk. */
int os_disk_background_fd(const struct disk_write *write);
/* Sets write->outcome from the result of an io_uring write. Returns false if the write was short or never started; the
   caller must then redo it with disk_write_through. */
bool os_disk_background_ended(struct disk_write *write, int64_t result);

#endif
