/*
 * archive.h - opens an archive for a command, with progress, warnings and errors on stderr.
 */
#ifndef CORACLE_CLI_BACKUP_ARCHIVE_H
#define CORACLE_CLI_BACKUP_ARCHIVE_H

#include "backup/archive/point_in_time.h"
#include "base/options.h"

#define ARCHIVE_KEY_ROW(key_file) OPT_TEXT("key-file", (key_file), "PATH", "The archive's encryption key.")

/* `key_file` may be NULL. Both functions return NULL after printing the reason. */
struct archive *cli_archive_open(const char *location, const char *key_file);
struct archive_state *cli_archive_load(const char *location, const char *key_file, struct recovery_target point);

#endif
