/*
 * disk_tools.h - functions that the owners of files share: paths, the text of an error, setting damaged files aside.
 */
#ifndef CORACLE_REPLOG_FILES_DISK_TOOLS_H
#define CORACLE_REPLOG_FILES_DISK_TOOLS_H

#include "port/disk.h"

/* Large files that are written while the log is in use are synced after this many bytes. Without O_DIRECT, a longer
   sync would hold up the log's own writes. */
#define DISK_UNSYNCED_BYTES_MAX (2u * 1024 * 1024)

/* Returns "directory/name", owned by the caller (mem_free). */
char *path_join(const char *directory, const char *name);
/* Returns the directory of the path ("." for a bare name), owned by the caller (mem_free). */
char *path_directory(const char *path);

/* Stores `error` in `outcome`, with the disk's text if it is a failure. Returns `error`. */
enum error disk_outcome_set(struct disk_outcome *outcome, enum error error, const struct disk *disk);

/* Copies text, cut to ERROR_TEXT_BYTES. */
void disk_text_copy(char out[static ERROR_TEXT_BYTES], const char *text);
void disk_text_format(char out[static ERROR_TEXT_BYTES], const char *format, ...) __attribute__((format(printf, 2, 3)));

/* Returns ERR_NO_SPACE, with a text, if fewer than `bytes` bytes are free. Checks nothing if `bytes` is 0. */
enum error disk_check_free_space(struct disk *disk, const char *directory, uint64_t bytes, const char *what_for);

/* Opens the file, reads from it as disk_read does, and closes it. */
enum error disk_read_file(struct disk *disk, const char *path, uint64_t offset, void *data, size_t size, size_t *got);

/* The part of a file that the device couldn't read. */
struct disk_unreadable {
    uint64_t bytes; /* 0 if everything was read */
    uint64_t first_offset;
    char text[ERROR_TEXT_BYTES]; /* of the first failure */
};

/*
 * Reads as disk_read does, but skips what the device can't read. If a read fails with ERR_IO, it is repeated in pieces
 * of DISK_ALIGNMENT. Each piece that fails is filled with bytes that no checksum in our formats accepts as good, and
 * that don't look like an untouched or cut block. So an error of the medium damages only that piece. Adds to
 * *unreadable, which the caller zeroes first. `offset`, `data` and `size` must be aligned.
 */
enum error disk_read_tolerant(struct disk *disk, struct disk_file *file, uint64_t offset, uint8_t *data, size_t size,
                              size_t *got, struct disk_unreadable *unreadable);

/* Makes the directory and its missing parents. The entry of a new directory in its parent is durable on return. */
enum error disk_make_directory(struct disk *disk, const char *path);

/* Renames the file to the first free name of path.damaged-1, path.damaged-2, … if `what` is "damaged". Returns that name
   in *aside (owned by the caller; NULL on failure). The rename isn't durable before the directory is synced. */
enum error disk_quarantine(struct disk *disk, const char *path, const char *what, char **new_path);

/* Copies the file to such a name and leaves it in place. The copy is durable on return. */
enum error disk_quarantine_copy(struct disk *disk, const char *path, const char *what, char **new_path);

#endif
