/*
 * ---- read-ahead ----
 *
 * The kernel doesn't read ahead with O_DIRECT, so the long sequential reads at startup prefetch their next blocks here.
 * Several reads are in flight at once, which raises the device's throughput. This uses Linux native AIO (io_submit(2)),
 * and does nothing if that is unavailable.
 *
 * Prefetched data must be dropped before a file is written or closed.
 */
#ifndef CORACLE_OS_READ_AHEAD_H
#define CORACLE_OS_READ_AHEAD_H

#include "base/types.h"

/* Only reads within this size range trigger read-ahead. */
#define READ_AHEAD_BYTES_MIN (256u * 1024)
#define READ_AHEAD_BYTES_MAX (4u * 1024 * 1024)
/* The maximum read-ahead depth. The depth starts at one block, and grows by one with each sequential read. */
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
