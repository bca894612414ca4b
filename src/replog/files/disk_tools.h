/*
 * disk_tools.h - helpers on top of the disk port: paths, error messages, reading past bad sectors, and quarantining
 * corrupt files.
 */
#ifndef CORACLE_REPLOG_FILES_DISK_TOOLS_H
#define CORACLE_REPLOG_FILES_DISK_TOOLS_H

#include "port/disk.h"

/* A large background write is synced each time this many bytes have been written. Otherwise, on a file system without
   O_DIRECT, dirty pages would pile up, and the one long fsync at the end would stall WAL appends. */
#define DISK_UNSYNCED_BYTES_MAX (2u * 1024 * 1024)

/* Returns "directory/name", owned by the caller (mem_free). */
char *path_join(const char *directory, const char *name);
/* Returns the directory of the path ("." for a bare name), owned by the caller (mem_free). */
char *path_directory(const char *path);

/* Stores `error` in `outcome` and, on failure, the disk's error message. Returns `error`. */
enum error disk_outcome_set(struct disk_outcome *outcome, enum error error, const struct disk *disk);

/* These copy or format a message, truncating it to ERROR_TEXT_BYTES. */
void disk_text_copy(char out[static ERROR_TEXT_BYTES], const char *text);
void disk_text_format(char out[static ERROR_TEXT_BYTES], const char *format, ...) __attribute__((format(printf, 2, 3)));

/* Returns ERR_NO_SPACE and sets disk->error_text if fewer than `bytes` bytes are free. Skips the check if `bytes` is
   0. */
enum error disk_check_free_space(struct disk *disk, const char *directory, uint64_t bytes, const char *what_for);

/* Returns ERR_OK if the file exists, ERR_NO_FILE if it doesn't, or another error from opening it. */
enum error disk_check_exists(struct disk *disk, const char *path);
/* Opens the file, reads from it as disk_read does, and closes it. */
enum error disk_read_file(struct disk *disk, const char *path, uint64_t offset, void *data, size_t size, size_t *got);

/* The part of a file that the device couldn't read. */
struct disk_unreadable {
    uint64_t bytes; /* 0 if everything was read */
    uint64_t first_offset;
    char text[ERROR_TEXT_BYTES]; /* the first error message */
};

/*
 * Like disk_read, but tolerates bad sectors. After ERR_IO, it retries in units of DISK_ALIGNMENT, and fills each unit
 * that still fails with a pattern that our formats detect as corrupt. A media error therefore affects only its own
 * unit. Failures accumulate in *unreadable, which the caller must zero first. `offset`, `data` and `size` must be
 * aligned.
 */
enum error disk_read_tolerant(struct disk *disk, struct disk_file *file, uint64_t offset, uint8_t *data, size_t size,
                              size_t *got, struct disk_unreadable *unreadable);

/* Opens, syncs and closes an existing file. */
enum error disk_sync_path(struct disk *disk, const char *path);
/* Syncs the directory that contains `path`. */
enum error disk_sync_parent(struct disk *disk, const char *path);

/* Creates the directory and any missing parents. If the directory is new, its parent is synced. */
enum error disk_make_directory(struct disk *disk, const char *path);

/* Quarantines a file by renaming it to the first unused name among path.<what>-1, path.<what>-2, … The caller owns
   *new_path, which is NULL on failure. The rename isn't durable until the directory is synced. */
enum error disk_quarantine(struct disk *disk, const char *path, const char *what, char **new_path);

/* Like disk_quarantine, but copies the file and leaves the original in place. The copy is durable on return. */
enum error disk_quarantine_copy(struct disk *disk, const char *path, const char *what, char **new_path);

#endif
