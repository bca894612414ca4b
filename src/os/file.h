/*
 * file.h - reads entire files, and creates or replaces them atomically, by renaming a temporary file.
 *
 * It blocks, and is for commands and services. Code that is simulated uses port/disk.h instead. All functions return
 * false and set `errno` if they fail.
 */
#ifndef CORACLE_OS_FILE_H
#define CORACLE_OS_FILE_H

#include <fcntl.h>
#include <limits.h>

#include "base/bytes.h"

enum os_file_flags {
    OS_FILE_DURABLE = 1,    /* fsync the file and its directory */
    OS_FILE_EXCLUSIVE = 2,  /* fail with EEXIST instead of replacing a file */
    OS_FILE_EXACT_MODE = 4, /* ignore the umask */
};

/* The caller sets the first four fields. */
struct os_file {
    int directory_fd; /* where a relative path starts, or AT_FDCWD; borrowed, like the path */
    const char *path;
    mode_t mode;
    unsigned flags;
    int fd; /* for the content */
    char temporary[PATH_MAX];
};

bool os_file_begin(struct os_file *file);
/* Must follow a successful os_file_begin. If `is_complete`, publishes the file. If not, removes it, keeps `errno`, and
   returns false. */
bool os_file_end(struct os_file *file, bool is_complete);
/* Does both, with this content. */
bool os_file_write(const char *path, struct bytes content, mode_t mode, unsigned flags);

/* Returns true for the name of a temporary file of os_file_begin. A crash leaves such a file behind. */
bool os_file_is_temporary_name(const char *name);

/* These append everything to `out`, and fail with EFBIG once that exceeds `bytes_max`. The buffer doesn't move if it has
   capacity for one byte more than that. `open_flags` may be O_NONBLOCK, so that a FIFO doesn't block. */
bool os_read_all(int fd, size_t bytes_max, struct buffer *out);
bool os_file_read(const char *path, int open_flags, size_t bytes_max, struct buffer *out);
/* Reads what fits of a regular file, with a NUL after it, and doesn't allocate. If it fails, `text` is empty. */
bool os_file_read_text(const char *path, char *text, size_t capacity);

/* Returns `path` as seen from any working directory. The caller owns the result. The path needn't exist. If the working
   directory is gone, a relative path stays relative. */
char *os_absolute_path(const char *path);

/* Like write(2), but continues after a short write or a signal. Async-signal-safe. */
bool os_write_all(int fd, struct bytes bytes);
/* Fsyncs the directory that contains `path`. */
bool os_sync_parent(int directory_fd, const char *path);

#endif
