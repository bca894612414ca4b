/*
 * scratch_file.h - a temporary file for one snapshot, in $TMPDIR or /var/tmp. It is unlinked, so it disappears even after
 * a crash. That directory is often on the disk of the cluster's own data, so the file leaves a reserve (free_space.h).
 *
 * The functions return ERR_IO after any failure, with the directory and the remedy in `text`.
 */
#ifndef CORACLE_BACKUP_ARCHIVE_SCRATCH_FILE_H
#define CORACLE_BACKUP_ARCHIVE_SCRATCH_FILE_H

#include "backup/storage/free_space.h"

struct scratch_file {
    struct space_writer writer; /* its offset is the size of the content */
    uint32_t crc;               /* CRC-32C of everything that was appended */
    char path[32];              /* a /proc path that reopens the file in this process */
};

/* Returns $TMPDIR, or /var/tmp. */
const char *scratch_directory(void);

enum error scratch_file_open(struct scratch_file *file, char text[static ERROR_TEXT_BYTES]);
void scratch_file_close(struct scratch_file *file);

/* Announces the file's final size, and fails if that doesn't fit. A later call replaces the size. */
enum error scratch_file_expect(struct scratch_file *file, uint64_t size_bytes, char text[static ERROR_TEXT_BYTES]);
enum error scratch_file_append(struct scratch_file *file, struct bytes data, char text[static ERROR_TEXT_BYTES]);

#endif
