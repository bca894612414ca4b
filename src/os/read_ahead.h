/*
 * read_ahead.h - reads the next slices of a file from the device while the caller works on the last one.
 *
 * Used for the long sequential reads of a start, since the kernel doesn't read ahead with O_DIRECT. Several slices are
 * read at a time, because a device is faster with several requests. Linux's native AIO (io_submit(2)) does this without
 * a thread. If it isn't available, nothing is read ahead.
 *
 * The owner must drop what was read ahead before it writes or closes a file.
 */
#ifndef CORACLE_OS_READ_AHEAD_H
#define CORACLE_OS_READ_AHEAD_H

#include "base/types.h"

/* Smaller slices aren't worth it, and larger ones aren't read ahead. */
#define READ_AHEAD_BYTES_MIN (256u * 1024)
#define READ_AHEAD_BYTES_MAX (4u * 1024 * 1024)
/* The most slices that are read at a time. The first read of a file is followed by one slice, and each further read by
   one more. */
#define READ_AHEAD_BLOCKS_MAX 4u

struct read_ahead;

/* Returns NULL if the system has no native AIO. */
struct read_ahead *read_ahead_new(void);
void read_ahead_free(struct read_ahead *ahead);

/* Begins to read the next slices, unless they are being read already. The caller has read `fd`, which was opened with
   O_DIRECT, up to `offset`, in slices of `size` bytes. Does nothing if reading ahead isn't possible. */
void read_ahead_begin(struct read_ahead *ahead, int fd, uint64_t offset, size_t size);

/* Waits for this range, copies it to `data`, and returns its length, which is below `size` at the end of the file.
   Returns -1 if the range wasn't read ahead, or if reading failed. The caller then reads by itself, and gets the
   error. */
int64_t read_ahead_take(struct read_ahead *ahead, int fd, uint64_t offset, void *data, size_t size);

/* Waits for the reads that are under way, and drops their data. */
void read_ahead_drop(struct read_ahead *ahead);
/* Does the same, and frees the memory. */
void read_ahead_end(struct read_ahead *ahead);

#endif
