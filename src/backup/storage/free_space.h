/*
 * free_space.h - writes files without filling their file system, which may also hold the data of a node or an etcd.
 *
 * Nothing tells us who else uses a file system, so each one keeps a reserve. A write is rejected if the rest of its file
 * wouldn't fit beside the reserve. That is checked before the first byte, and again every few megabytes, since others
 * may fill the disk meanwhile. Files on a tmpfs are memory, so they must also fit into the machine and the cgroup.
 */
#ifndef CORACLE_BACKUP_STORAGE_FREE_SPACE_H
#define CORACLE_BACKUP_STORAGE_FREE_SPACE_H

#include "base/bytes.h"
#include "base/error.h"

#define FREE_SPACE_RESERVE_BYTES_MAX (1000ull * 1000 * 1000)

/* Returns the reserve of a disk or a memory: an eighth of its capacity, up to FREE_SPACE_RESERVE_BYTES_MAX. */
uint64_t free_space_reserve_bytes(uint64_t capacity_bytes);

/* Writes one file sequentially. The caller sets the fields, and closes `fd`. */
struct space_writer {
    int fd;
    uint64_t offset;         /* of the next write */
    uint64_t expected_bytes; /* the file's final size as far as it is known, or 0 */
    /* Set for an archive's own files. A temporary file on the same disk then can't keep them from being written. */
    bool may_use_half_reserve;
    /* Writes the data back at once, and drops it from the page cache. Otherwise, gigabytes of dirty pages would delay
       the fsyncs of other processes, evict their files, and count against this process's cgroup. */
    bool bypasses_cache;
};

/* Returns ERR_NO_SPACE, with the amounts in `text`, unless the rest of the file fits beside the reserve. */
enum error space_writer_check(const struct space_writer *writer, char text[static ERROR_TEXT_BYTES]);
/* Returns the errors of space_writer_check and of storage_fail_system. */
enum error space_writer_write(struct space_writer *writer, struct bytes data, char text[static ERROR_TEXT_BYTES]);

#endif
