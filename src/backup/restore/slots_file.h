/*
 * slots_file.h - blocking reads and creation of a stopped node's two-slot metadata files (replog/files/slots.h).
 */
#ifndef CORACLE_BACKUP_RESTORE_SLOTS_FILE_H
#define CORACLE_BACKUP_RESTORE_SLOTS_FILE_H

#include "base/mem.h"
#include "port/disk.h"
#include "replog/files/slot_file.h"

/* Reads the file into `out`, which the caller frees and decodes. Returns the errors of disk_open and disk_read. */
static inline enum error slots_file_read(struct disk *disk, const char *path, struct buffer *out)
{
    buffer_reserve(out, SLOT_COUNT * SLOT_BYTES);
    return disk_read_file(disk, path, 0, out->data, SLOT_COUNT * SLOT_BYTES, &out->size);
}

/* Creates the file with two identical slots, durably and atomically. */
static inline enum error slots_file_create(struct disk *disk, const char *path, const uint8_t *slot)
{
    char *directory = path_directory(path);
    struct slot_save save = {.path = path, .directory = directory, .create = true};
    memcpy(save.slot, slot, SLOT_BYTES);
    enum error error = slot_save_run(&save, disk);
    mem_free(directory);
    return error;
}

#endif
