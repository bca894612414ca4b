/*
 * sim_disk.h - implements port/disk.h with simulated sectors: one node's disk, and what a crash leaves on it.
 *
 * Writes stay in the page cache until they are synced. The device holds what the last sync wrote to each sector of
 * SIM_SECTOR_BYTES. After a power loss, each unsynced sector independently has its new content, its old content, an
 * intermediate version, or (rarely) a torn mix. Unsynced size changes, creations, renames and removals are lost or kept
 * in the same way. Directories are durable as soon as they are created, as in os/disk.c. If only the process dies, the
 * cache survives: unsynced data is still readable, and still not durable.
 *
 * A failed sync makes some sectors durable and *forgets* the others: they stay in the cache, no later sync writes them,
 * and a DISK_UNCACHED read doesn't see them. If they came from a DISK_UNCACHED write, that read also evicts them. This
 * matches os/disk.c, where O_DIRECT writes are never cached, and the fallback read evicts the pages.
 *
 * Mutating operations are counted, so that a fault can target the k-th one. Read-only operations (open, read, size,
 * list, free space) have a separate counter. A write that fails or fills the disk may have written part of its data.
 *
 * For corruption below the file system, see sim_corruption.h. Reads of an unreadable sector fail until it is rewritten.
 */
#ifndef CORACLE_SIM_PORTS_SIM_DISK_H
#define CORACLE_SIM_PORTS_SIM_DISK_H

#include <sys/queue.h>

#include "port/disk.h"
#include "test/sim/sim_world.h"

#define SIM_PATH_BYTES 128
#define SIM_SECTOR_BYTES 512u
#define SIM_PAGE_BYTES 4096u
#define SIM_PAGE_SECTORS (SIM_PAGE_BYTES / SIM_SECTOR_BYTES)

struct sim_inode;
struct sim_page;
struct sim_shadow;
struct sim_version;

struct sim_name {
    char *path;
    struct sim_inode *inode;
};

struct sim_names {
    struct sim_name *names; /* sorted by their bytes */
    uint32_t count, capacity;
};

struct sim_directory_change; /* a creation, rename or removal that isn't synced yet */

struct sim_disk_counters {
    uint64_t operations, writes, syncs, power_losses;
    uint64_t sectors_lost, sectors_kept, sectors_older, sectors_cut; /* of unsynced ones, at power losses */
    uint64_t directory_changes_lost, sizes_lost, failures;
    uint64_t reads, unreadable; /* read-only operations; reads that hit an unreadable sector */
};

void sim_disk_counters_add(struct sim_disk_counters *sum, const struct sim_disk_counters *one);

/* Called from within an operation, for corruption that happens with a read or a write. Each may be NULL. */
struct sim_disk_hooks {
    /* An operation is about to fail because of fail_at or fail_read_at. */
    void (*failing)(void *user, unsigned node, const char *operation, const char *path, bool reads);
    /* Gets the bytes that a read returns, and may change them. */
    void (*reading)(void *user, unsigned node, const char *path, uint64_t offset, uint8_t *data, size_t size);
    /* A sync of the file begins. The hook may call sim_corruption_lose. */
    void (*syncing)(void *user, unsigned node, const char *path);
};

struct sim_disk {
    struct disk disk;
    struct sim_world *world;
    unsigned node;
    struct random random;

    uint64_t crash_at; /* the power fails when the count of operations reaches this; 0: never */
    uint64_t fail_at;  /* this operation fails with fail_with; 0: none */
    enum error fail_with;
    uint64_t fail_read_at;   /* the same for read-only operations, which fail with ERR_IO */
    uint64_t capacity_bytes; /* 0 if there is no limit */
    bool dead;               /* the power failed or the process exited: every operation fails until the restart */
    void (*crashed)(void *user, unsigned node); /* called from within the operation that reached crash_at */
    void *crashed_user;
    bool copied;                        /* the files are being copied; reported by disk_is_being_copied */
    const struct sim_disk_hooks *hooks; /* NULL if there are none */
    void *hooks_user;

    struct sim_disk_counters counters;

    struct sim_names current, durable;
    char **directories;
    uint32_t directory_count, directory_capacity;
    TAILQ_HEAD(, sim_directory_change) changes;
    LIST_HEAD(, sim_inode) inodes;
    uint64_t inode_count; /* number of inodes ever created */
    LIST_HEAD(, disk_file) files;
    LIST_HEAD(, disk_lock) locks;
    struct sim_page *free_pages;
    LIST_HEAD(, sim_shadow) free_shadows;
    struct sim_version *free_versions;
};

void sim_disk_init(struct sim_disk *disk, struct sim_world *world, unsigned node);
void sim_disk_free(struct sim_disk *disk);

/* Marks the process as dead: from now on, all operations except close fail. */
void sim_disk_kill(struct sim_disk *disk);
/* Ends the process: closes its files and releases its locks. With power_loss, the cache is lost as well. */
void sim_disk_restart(struct sim_disk *disk, bool power_loss);

/* Deletes a file as another process would: no injected fault applies. */
void sim_disk_unlink(struct sim_disk *disk, const char *path);
/* Does the same with a directory, and with everything whose path begins like its own. */
void sim_disk_delete_directory(struct sim_disk *disk, const char *path);
/* Replaces the disk by an empty one. No process may be using it. */
void sim_disk_wipe(struct sim_disk *disk);

/* Replaces the files on `to` with a durable point-in-time copy of those on `from`. No process may be using `to`.
   `same_files` simulates a block-level copy or restore, in which files keep their identity. */
void sim_disk_copy(struct sim_disk *to, const struct sim_disk *from, bool same_files);
/* Copies a range of one file. Returns false if the range reaches the end of the file. If the source no longer exists,
   removes the copy. */
bool sim_disk_copy_part(struct sim_disk *to, const struct sim_disk *from, const char *path, uint64_t offset,
                        uint64_t size);

/* Returns the file of that name, or NULL if there is none. For sim_corruption.c. */
struct sim_inode *sim_disk_find(const struct sim_disk *disk, const char *path);
/* Like disk_identity. The file must exist. */
uint64_t sim_disk_identity(const struct sim_disk *disk, const char *path);
void sim_disk_set_identity(struct sim_disk *disk, const char *path, uint64_t identity);

/* Returns the number of bytes that the files take. */
uint64_t sim_disk_used_bytes(const struct sim_disk *disk);
/* Returns true if something isn't durable yet. */
bool sim_disk_is_dirty(const struct sim_disk *disk);
/* Returns true if the file's contents and its name are all on the device, or if there is no such file. */
bool sim_disk_file_is_durable(const struct sim_disk *disk, const char *path);
/* Reads the file's durable contents from `offset`, ignoring unsynced writes. Returns the number of bytes read. */
size_t sim_disk_read_durable(const struct sim_disk *disk, const char *path, uint64_t offset, void *data, size_t size);
/* Calls `visit` for each file whose path begins with `prefix`, sorted by bytes. */
void sim_disk_each_file(const struct sim_disk *disk, const char *prefix, void (*visit)(void *user, const char *path),
                        void *user);
/* Makes everything durable at once, as if it were all synced. */
void sim_disk_sync_all(struct sim_disk *disk);

/* ---- the queue ---- */

struct sim_disk_queue {
    struct disk_queue queue;
    struct sim_disk *disk;
    struct random random;
    struct disk_jobs urgent, normal, finished;
    struct disk_job *running;
    struct sim_event run_event, done_event, held_event;
    time_ns latency_min, latency_max; /* of a job; one job in a hundred takes up to ten times as long */
    time_ns sync_time;                /* each sync of a job adds this much */
    time_ns slowdown;                 /* see sim_disk_queue_slow_down */
    time_ns stalled_until;
    time_ns normal_held_until; /* jobs that aren't urgent don't start before this time */
    uint64_t jobs;
};

void sim_disk_queue_init(struct sim_disk_queue *queue, struct sim_disk *disk);
/* Makes jobs that aren't urgent wait until this time. A time in the past ends the wait. Must not be called from within
   an event of the node's process. */
void sim_disk_queue_hold_normal(struct sim_disk_queue *queue, time_ns until);
/* Drops all jobs after the process has exited: waiting jobs never run, and finished ones aren't reported. */
void sim_disk_queue_drop(struct sim_disk_queue *queue);
bool sim_disk_queue_idle(const struct sim_disk_queue *queue);
/* Adds `slowdown` to the latency of each job. 0 ends that, also for the job that is running. */
void sim_disk_queue_slow_down(struct sim_disk_queue *queue, time_ns slowdown);

#endif
