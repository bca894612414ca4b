#include "replog/log/log_copy.h"

#include "base/mem.h"
#include "replog/files/disk_tools.h"

#define ZERO_FILL_BYTES (1024u * 1024)

/* Zeroes the file from `offset` on. The file can't be shortened, because its header records its size. */
static enum error fill_with_zeros(struct disk *disk, struct disk_file *file, uint64_t offset)
{
    uint64_t end;
    enum error error = disk_size(disk, file, &end);
    uint8_t *zeros = mem_alloc_aligned(DISK_ALIGNMENT, ZERO_FILL_BYTES);
    memset(zeros, 0, ZERO_FILL_BYTES);
    while (error == ERR_OK && offset < end) {
        size_t size = end - offset < ZERO_FILL_BYTES ? (size_t)(end - offset) : ZERO_FILL_BYTES;
        error = disk_write(disk, file, offset, zeros, size);
        offset += size;
    }
    mem_free(zeros);
    return error == ERR_OK ? disk_sync(disk, file) : error;
}

static enum error zero_segment_tail(struct disk *disk, const char *path, uint64_t offset, char **quarantined)
{
    struct disk_file *file;
    enum error error = disk_quarantine_copy(disk, path, "incomplete", quarantined);
    if (error == ERR_OK) error = disk_open(disk, path, DISK_WRITE, &file);
    if (error != ERR_OK) return error;
    error = fill_with_zeros(disk, file, offset);
    disk_close(disk, file);
    return error;
}

static enum error quarantine_segment(struct disk *disk, const char *path, char **quarantined)
{
    enum error error = disk_quarantine(disk, path, "incomplete", quarantined);
    if (error != ERR_OK) return error;
    char *directory = path_directory(path);
    error = disk_sync_directory(disk, directory);
    mem_free(directory);
    return error;
}

enum error wal_truncate_copied_segment(struct disk *disk, const char *path, uint64_t offset, struct logger *logger)
{
    char *quarantined = NULL;
    enum error error = offset == 0 ? quarantine_segment(disk, path, &quarantined)
                                   : zero_segment_tail(disk, path, offset, &quarantined);
    if (error == ERR_OK)
        logger_info(logger, "a part of the log that was copied too late is set aside", "file=%s", quarantined);
    mem_free(quarantined);
    return error;
}
