/*
 * disk.h - the port for files, directories and file locks.
 *
 * The port has two layers. `struct disk` is synchronous, and is used by one thread at a time: the core thread during
 * startup, then the writer thread. `struct disk_queue` runs jobs on the writer thread and completes them on the core
 * thread, so that disk I/O never blocks the core thread while the node is serving.
 *
 * Implementations: os/disk.c and os/disk_queue.c (real); test/sim/ports/sim_disk.c (simulated, sector by sector).
 *
 * Every operation returns ERR_OK or one of the errors listed with it. After a failure, disk->error_text holds the call,
 * the path and the cause ("fdatasync /d/log/…: Input/output error"). A failed write or sync is never retried
 * (durability rule 7 in replog/raft/raft.h).
 */
#ifndef CORACLE_PORT_DISK_H
#define CORACLE_PORT_DISK_H

#include <sys/queue.h>

#include "base/error.h"
#include "base/types.h"

struct disk_file; /* an open file; defined by the implementation */
struct disk_lock;

#define DISK_READ 1u
#define DISK_WRITE 2u
#define DISK_CREATE 4u    /* create the file if it doesn't exist */
#define DISK_EXCLUSIVE 8u /* with DISK_CREATE: ERR_EXISTS if the file exists */
/* O_DIRECT, where supported: reads and aligned writes bypass the page cache. A sync is still needed. */
#define DISK_UNCACHED 16u
/* Follows no symbolic link. In a directory like /tmp, fails with ERR_NO_PERMISSION if another user owns the file. */
#define DISK_TRUSTED 32u

/* The alignment of offset, size and buffer for uncached I/O. Required for reads, optional for writes. */
#define DISK_ALIGNMENT 4096u

/* The free space of a file system that reports no size, such as ramfs. It is more than anybody needs. */
#define DISK_SPACE_UNKNOWN UINT64_MAX

/* A file in the snapshot directory that reserves space (replog/host/disk_reserve.h). It is allocated and given up in
   steps, because btrfs frees only entire extents. */
#define DISK_BALLAST_FILE "ballast"
#define DISK_BALLAST_STEP_BYTES (1024u * 1024)

struct disk {
    const struct disk_operations *operations;
    char error_text[ERROR_TEXT_BYTES]; /* describes the last failed operation */
};

struct disk_operations {
    /* Opens a file. The caller owns *out until `close`. Errors: ERR_NO_FILE, ERR_EXISTS, ERR_NO_PERMISSION,
       ERR_NO_SPACE, ERR_IO. */
    enum error (*open)(struct disk *disk, const char *path, unsigned flags, struct disk_file **out);
    void (*close)(struct disk *disk, struct disk_file *file);
    enum error (*size)(struct disk *disk, struct disk_file *file, uint64_t *out);
    /* Reads up to `size` bytes. *got is less than `size` only at the end of the file. ERR_IO. */
    enum error (*read)(struct disk *disk, struct disk_file *file, uint64_t offset, void *data, size_t size,
                       size_t *got);
    /* Writes all bytes, or fails: ERR_NO_SPACE, ERR_IO (also for a short write). The bytes are durable only after
       `sync`. */
    enum error (*write)(struct disk *disk, struct disk_file *file, uint64_t offset, const void *data, size_t size);
    /* Makes the file's contents durable, and the metadata that is needed to find them (fdatasync). ERR_IO,
       ERR_NO_SPACE. */
    enum error (*sync)(struct disk *disk, struct disk_file *file);
    /* Writes the bytes, and returns once they are durable. Earlier writes to the file may still need a `sync`. */
    enum error (*write_through)(struct disk *disk, struct disk_file *file, uint64_t offset, const void *data,
                                size_t size);
    /* Shortens the file, or extends it with zeros. */
    enum error (*truncate)(struct disk *disk, struct disk_file *file, uint64_t size);
    /* Extends a file of `offset` bytes by `size` zeros, and reserves their space, if possible without writing them. The
       first write to each such block then takes longer to sync. Durable only after `sync`. ERR_NO_SPACE, ERR_IO. */
    enum error (*allocate)(struct disk *disk, struct disk_file *file, uint64_t offset, uint64_t size);
    /* Makes the directory's entries (creations, renames, removals) durable. */
    enum error (*sync_directory)(struct disk *disk, const char *path);
    /* Replaces `to` atomically if it exists. */
    enum error (*rename)(struct disk *disk, const char *from, const char *to);
    /* ERR_NO_FILE if the file doesn't exist. */
    enum error (*remove)(struct disk *disk, const char *path);
    /* Creates the directory and its missing parents, like `mkdir -p`. */
    enum error (*make_directories)(struct disk *disk, const char *path);
    /* Calls `visit` for each name in the directory except "." and "..", in bytewise order. */
    enum error (*list)(struct disk *disk, const char *path, void (*visit)(void *user, const char *name), void *user);
    bool (*is_directory)(struct disk *disk, const char *path);
    /* Acquires an exclusive lock, which is released when the process exits. ERR_LOCKED if another process holds it;
       ERR_EXISTS if the path is a symbolic link or not a regular file. */
    enum error (*lock)(struct disk *disk, const char *path, struct disk_lock **out);
    void (*unlock)(struct disk *disk, struct disk_lock *lock);
    /* Stores the number of bytes available on the path's file system in *out, or DISK_SPACE_UNKNOWN. */
    enum error (*free_space)(struct disk *disk, const char *path, uint64_t *out);
    /* Returns true if the path's file system has no free inode. Creating a file then fails with ERR_NO_SPACE, however
       many bytes are free. Returns false if that is unknown. */
    bool (*lacks_inodes)(struct disk *disk, const char *path);
    /* Returns a number that identifies the file while it exists, like an inode number: a rename preserves it, and a
       copy gets a different one. Returns 0 if the file doesn't exist or the file system has no such identifier. */
    uint64_t (*identity)(struct disk *disk, const char *path);
    /* Returns true if another process might be copying the data directory file by file. During such a copy, the caller
       should not delete, rename or recycle files, but may keep writing. Always returns false if the path's file system
       is nearly full. Called on the core thread. */
    bool (*is_being_copied)(struct disk *disk, const char *path);
};

/* A file system is nearly full if less than 1/8 of it is free. */
#define DISK_NEARLY_FULL_DIVISOR 8u

static inline enum error disk_open(struct disk *disk, const char *path, unsigned flags, struct disk_file **out)
{
    return disk->operations->open(disk, path, flags, out);
}
static inline void disk_close(struct disk *disk, struct disk_file *file)
{
    disk->operations->close(disk, file);
}
static inline enum error disk_size(struct disk *disk, struct disk_file *file, uint64_t *out)
{
    return disk->operations->size(disk, file, out);
}
static inline enum error disk_read(struct disk *disk, struct disk_file *file, uint64_t offset, void *data, size_t size,
                                   size_t *got)
{
    return disk->operations->read(disk, file, offset, data, size, got);
}
static inline enum error disk_write(struct disk *disk, struct disk_file *file, uint64_t offset, const void *data,
                                    size_t size)
{
    return disk->operations->write(disk, file, offset, data, size);
}
static inline enum error disk_sync(struct disk *disk, struct disk_file *file)
{
    return disk->operations->sync(disk, file);
}
static inline enum error disk_write_through(struct disk *disk, struct disk_file *file, uint64_t offset,
                                            const void *data, size_t size)
{
    return disk->operations->write_through(disk, file, offset, data, size);
}
static inline enum error disk_truncate(struct disk *disk, struct disk_file *file, uint64_t size)
{
    return disk->operations->truncate(disk, file, size);
}
static inline enum error disk_allocate(struct disk *disk, struct disk_file *file, uint64_t offset, uint64_t size)
{
    return disk->operations->allocate(disk, file, offset, size);
}
static inline enum error disk_sync_directory(struct disk *disk, const char *path)
{
    return disk->operations->sync_directory(disk, path);
}
static inline enum error disk_rename(struct disk *disk, const char *from, const char *to)
{
    return disk->operations->rename(disk, from, to);
}
static inline enum error disk_remove(struct disk *disk, const char *path)
{
    return disk->operations->remove(disk, path);
}
static inline enum error disk_make_directories(struct disk *disk, const char *path)
{
    return disk->operations->make_directories(disk, path);
}
static inline enum error disk_list(struct disk *disk, const char *path, void (*visit)(void *user, const char *name),
                                   void *user)
{
    return disk->operations->list(disk, path, visit, user);
}
static inline bool disk_is_directory(struct disk *disk, const char *path)
{
    return disk->operations->is_directory(disk, path);
}
static inline enum error disk_lock(struct disk *disk, const char *path, struct disk_lock **out)
{
    return disk->operations->lock(disk, path, out);
}
static inline void disk_unlock(struct disk *disk, struct disk_lock *lock)
{
    disk->operations->unlock(disk, lock);
}
static inline enum error disk_free_space(struct disk *disk, const char *path, uint64_t *out)
{
    return disk->operations->free_space(disk, path, out);
}

static inline bool disk_lacks_inodes(struct disk *disk, const char *path)
{
    return disk->operations->lacks_inodes(disk, path);
}
static inline uint64_t disk_identity(struct disk *disk, const char *path)
{
    return disk->operations->identity(disk, path);
}
static inline bool disk_is_being_copied(struct disk *disk, const char *path)
{
    return disk->operations->is_being_copied(disk, path);
}

/* The result of a job, passed from the writer thread to the core thread. */
struct disk_outcome {
    enum error error;
    char text[ERROR_TEXT_BYTES]; /* describes the error */
};

/* One write, with the semantics of disk_write_through. */
struct disk_write {
    struct disk_file *file;
    uint64_t offset;
    const void *data;
    size_t size;
    struct disk_outcome outcome; /* set by disk_job.run, or by the queue if it does the write itself */
};

/*
 * A unit of disk work. The submitter owns the job, and must keep the job and everything it points to alive until `done`
 * is called. `run` may access only the disk and the job's own fields. Jobs with the same value of `urgent` run in
 * submission order.
 */
struct disk_job {
    void (*run)(struct disk_job *job, struct disk *disk); /* called on the writer thread */
    void (*done)(struct disk_job *job);                   /* called on the core thread, in execution order */
    bool urgent; /* runs before all non-urgent jobs; for the WAL and the Raft state */
    /* If not NULL, the job consists of this single file write, and the queue may perform the write itself instead of
       calling `run`. */
    struct disk_write *write;
    STAILQ_ENTRY(disk_job) in_queue; /* private to the queue */
};

STAILQ_HEAD(disk_jobs, disk_job);

struct disk_queue {
    const struct disk_queue_operations *operations;
};

struct disk_queue_operations {
    void (*submit)(struct disk_queue *queue, struct disk_job *job);
};

static inline void disk_submit(struct disk_queue *queue, struct disk_job *job)
{
    queue->operations->submit(queue, job);
}

/* The free space on the file systems that hold a node's WAL and snapshots. */
struct disk_space {
    bool is_known;
    bool is_shared; /* the WAL and the snapshots are on the same file system */
    uint64_t log_free_bytes, snapshot_free_bytes;
    bool lacks_inodes; /* one of the file systems has no free inode */
};

#endif
