/*
 * slots_file.h - reads and makes the small files of two slots (replog/files/slots.h) of a node that doesn't run.
 */
#ifndef CORACLE_BACKUP_RESTORE_SLOTS_FILE_H
#define CORACLE_BACKUP_RESTORE_SLOTS_FILE_H

#include "port/disk.h"
#include "replog/files/slots.h"

/* Reads the file into `out`, which the caller frees and decodes. Returns the errors of disk_open and disk_read. */
enum error slots_file_read(struct disk *disk, const char *path, struct buffer *out);

/* Writes two equal slots, and syncs the file and its directory. The file must not be there yet. */
enum error slots_file_create(struct disk *disk, const char *path, const uint8_t *slot);

#endif
