/*
 * new_file.h - writes a command's output file atomically and durably, with os/file.h. The temporary
 * file is removed on SIGINT, SIGTERM or SIGHUP. A process can write only one such file at a time.
 *
 * An existing regular file is replaced. If the path is a symbolic link, its target is replaced. A device, pipe or
 * directory at the path is an error. The path "-" means stdout, which is written directly.
 */
#ifndef CORACLE_CLI_BACKUP_NEW_FILE_H
#define CORACLE_CLI_BACKUP_NEW_FILE_H

#include "os/file.h"
#include "port/disk.h"

struct new_file {
    struct disk *disk;
    struct os_file *file; /* NULL for stdout */
    uint64_t size_bytes;
    bool computes_crc; /* may be set before anything is appended */
    uint32_t crc;      /* if so, the CRC-32C of all that was appended */
    /* A writer sets this if the content ends with its SHA-256, and the writer has verified or computed that. */
    bool has_verified_digest;
    bool json; /* print errors as JSON */
};

bool new_file_is_stdout(const char *path);

/* Writes the content with new_file_append. Prints any error, and returns an exit code. */
typedef int new_file_writer(void *user, struct new_file *file);

/* Creates the file with the content from `write`. Prints any error, and returns the exit code. */
int new_file_create(const char *path, bool json, new_file_writer *write, void *user);
/* Returns false after printing why the file can't be written. */
bool new_file_append(struct new_file *file, struct bytes bytes);

#endif
