/*
 * slots_file.h - blocking reads and creation of a stopped node's two-slot metadata files (replog/files/slots.h).
 */
#ifndef CORACLE_BACKUP_RESTORE_SLOTS_FILE_H
#define CORACLE_BACKUP_RESTORE_SLOTS_FILE_H

#include "base/mem.h"
#include "port/disk.h"
#include "replog/files/disk_tools.h"
#include "replog/files/slots.h"

/* Reads the file into `out`, which the caller frees and decodes. Returns the errors of disk_open and disk_read. */
static inline enum error slots_file_read(struct disk *disk, const char *path, struct buffer *out)
{
    buffer_reserve(out, SLOT_COUNT * SLOT_BYTES);
    return disk_read_file(disk, path, 0, out->data, SLOT_COUNT * SLOT_BYTES, &out->size);
}

/* Writes two identical slots, and fsyncs the file and its directory. The file must not exist yet. */
static inline enum error slots_file_create(struct disk *disk, const char *path, const uint8_t *slot)
{
    struct disk_file *file;
    enum error error = disk_open(disk, path, DISK_WRITE | DISK_CREATE | DISK_EXCLUSIVE, &file);
    if (error != ERR_OK) return error;
    for (unsigned i = 0; error == ERR_OK && i < SLOT_COUNT; i++) {
        error = disk_write(disk, file, (uint64_t)i * SLOT_BYTES, slot, SLOT_BYTES);
    }
    if (error == ERR_OK) error = disk_sync(disk, file);
    disk_close(disk, file);
    char *directory = path_directory(path);
    if (error == ERR_OK) error = disk_sync_directory(disk, directory);
    mem_free(directory);
    return error;
}

#endif
