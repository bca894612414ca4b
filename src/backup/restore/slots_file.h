/*
 * slots_file.h - blocking reads and creation of a stopped node's two-slot metadata files (replog/files/slots.h).
 */
#ifndef CORACLE_BACKUP_RESTORE_SLOTS_FILE_H
#define CORACLE_BACKUP_RESTORE_SLOTS_FILE_H

#include "port/disk.h"
#include "replog/files/slots.h"

/* Reads the file into `out`, which the caller frees and decodes. Returns the errors of disk_open and disk_read. */
enum error slots_file_read(struct disk *disk, const char *path, struct buffer *out);

/* Writes two identical slots, and fsyncs the file and its directory. The file must not exist yet. */
enum error slots_file_create(struct disk *disk, const char *path, const uint8_t *slot);

#endif
