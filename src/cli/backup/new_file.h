/*
 * new_file.h - makes a file that is either complete and durable, or not there at all. The file is written under another
 * name, synced, and renamed. If SIGINT, SIGTERM or SIGHUP ends the program before, it is removed. A program makes one
 * such file at a time.
 *
 * An existing file is replaced at the end. If the path is a symbolic link, the file that it points to is replaced, not
 * the link. Anything else at the path (a device, a pipe, a directory) is left alone, and the call fails. The path "-"
 * means stdout, which gets the bytes as they come.
 */
#ifndef CORACLE_CLI_BACKUP_NEW_FILE_H
#define CORACLE_CLI_BACKUP_NEW_FILE_H

#include "port/disk.h"

struct new_file {
    struct disk *disk;
    struct disk_file *file; /* NULL for stdout */
    uint64_t size_bytes;
    bool json; /* how failures are printed */
};

bool new_file_is_stdout(const char *path);

/* Appends the whole content. Returns an exit code, after printing the reason of a failure. */
typedef int new_file_writer(void *user, struct new_file *file);

/* Makes the file with the content from `write`. Returns the command's exit code, after printing the reason of a
   failure. */
int new_file_create(const char *path, bool json, new_file_writer *write, void *user);
/* Returns false after printing why the file can't be written. */
bool new_file_append(struct new_file *file, struct bytes bytes);

#endif
