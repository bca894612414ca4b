#include "backup/storage/free_space.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <linux/magic.h>
#include <sys/param.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "backup/storage/storage.h"
#include "os/file.h"
#include "os/limits.h"

/* Free space is checked, and written data is flushed, in steps of this size. */
#define STEP_BYTES ((uint64_t)4 << 20)
/* A file on a tmpfs leaves this much of the cgroup, or half of a smaller one, for the buffers of this process. */
#define CGROUP_RESERVE_BYTES ((uint64_t)192 << 20)
#define MEGABYTE 1000000u

uint64_t free_space_reserve_bytes(uint64_t capacity_bytes)
{
    return MIN(capacity_bytes / 8, FREE_SPACE_RESERVE_BYTES_MAX);
}

static enum error check_pool(const struct space_writer *writer, const char *pool, uint64_t free_bytes,
                             uint64_t reserve_bytes, char *text)
{
    uint64_t needed_bytes = writer->expected_bytes - MIN(writer->expected_bytes, writer->offset);
    if (writer->may_use_half_reserve) reserve_bytes /= 2;
    if (free_bytes >= reserve_bytes && free_bytes - reserve_bytes >= needed_bytes) return ERR_OK;

    return error_format(text, ERR_NO_SPACE,
                        "not enough space: the file needs %" PRIu64 " MB, and %" PRIu64
                        " MB must stay free, but %s has only %" PRIu64 " MB free",
                        howmany(needed_bytes, MEGABYTE), howmany(reserve_bytes, MEGABYTE), pool, free_bytes / MEGABYTE);
}

static enum error check_memory(const struct space_writer *writer, char *text)
{
    struct os_free_memory memory = os_free_memory();
    enum error error = check_pool(writer, "it is on a tmpfs, and the host's memory", memory.machine_free_bytes,
                                  free_space_reserve_bytes(memory.machine_bytes), text);
    if (error != ERR_OK) return error;
    return check_pool(writer, "it is on a tmpfs, and the cgroup's memory", memory.cgroup_free_bytes,
                      MIN(memory.cgroup_bytes / 2, CGROUP_RESERVE_BYTES), text);
}

enum error space_writer_check(const struct space_writer *writer, char text[static ERROR_TEXT_BYTES])
{
    struct statfs disk;
    if (fstatfs(writer->fd, &disk) != 0) return ERR_OK; /* if the disk has failed, the write will say so */

    /* A ramfs, and some network file systems, report no size: their capacity is unknown. */
    uint64_t capacity_bytes = (uint64_t)disk.f_blocks * (uint64_t)disk.f_frsize;
    uint64_t free_bytes = capacity_bytes == 0 ? OS_NO_LIMIT : (uint64_t)disk.f_bavail * (uint64_t)disk.f_frsize;
    enum error error = check_pool(writer, "the disk", free_bytes, free_space_reserve_bytes(capacity_bytes), text);
    bool is_in_memory = (uint32_t)disk.f_type == TMPFS_MAGIC || (uint32_t)disk.f_type == RAMFS_MAGIC;
    return error == ERR_OK && is_in_memory ? check_memory(writer, text) : error;
}

/* Starts the writeback of the step that ends at `end`, and waits for that of the step before it. So the disk works
   while the next step is produced. */
static enum error write_back(int fd, uint64_t end, char *text)
{
    uint64_t start = end - STEP_BYTES;
    sync_file_range(fd, (off_t)start, STEP_BYTES, SYNC_FILE_RANGE_WRITE);
    if (start == 0) return ERR_OK;

    /* The wait consumes a writeback error, which a later fsync wouldn't report again. So it must be returned here. */
    unsigned flags = SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER;
    if (sync_file_range(fd, 0, (off_t)start, flags) != 0 && errno != ENOSYS && errno != EPERM && errno != EINVAL)
        return storage_fail_system(text, "sync_file_range");
    posix_fadvise(fd, 0, (off_t)start, POSIX_FADV_DONTNEED);
    return ERR_OK;
}

enum error space_writer_write(struct space_writer *writer, struct bytes data, char text[static ERROR_TEXT_BYTES])
{
    writer->expected_bytes = MAX(writer->expected_bytes, writer->offset + data.size);
    enum error error = ERR_OK;
    for (struct reader rest = reader_of(data); error == ERR_OK && reader_left(&rest) > 0;) {
        uint64_t within_step = writer->offset % STEP_BYTES;
        if (within_step == 0 && (error = space_writer_check(writer, text)) != ERR_OK) break;

        struct bytes piece = reader_bytes(&rest, MIN(reader_left(&rest), STEP_BYTES - within_step));
        if (lseek(writer->fd, (off_t)writer->offset, SEEK_SET) < 0 || !os_write_all(writer->fd, piece))
            return storage_fail_system(text, "write");
        writer->offset += piece.size;
        if (writer->bypasses_cache && writer->offset % STEP_BYTES == 0)
            error = write_back(writer->fd, writer->offset, text);
    }
    return error;
}
