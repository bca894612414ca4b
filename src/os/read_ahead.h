/*
 * read_ahead.h - prefetches the blocks of sequential reads, for disk.c.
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

struct read_ahead;

/* Returns NULL if native AIO is unavailable. */
struct read_ahead *read_ahead_new(void);
void read_ahead_free(struct read_ahead *ahead);

/* Prefetches the blocks of `size` bytes from `offset` on, unless they are already in flight. `fd` uses O_DIRECT. */
void read_ahead_begin(struct read_ahead *ahead, int fd, uint64_t offset, size_t size);
/* Waits for this range, copies it to `data`, and returns its length, which is short at EOF. Returns -1 if the range
   wasn't prefetched or the read failed; the caller then reads synchronously. */
int64_t read_ahead_take(struct read_ahead *ahead, int fd, uint64_t offset, void *data, size_t size);
/* Waits for the reads in flight, and discards their data. */
void read_ahead_drop(struct read_ahead *ahead);
/* Like read_ahead_drop, but also frees the buffers. */
void read_ahead_end(struct read_ahead *ahead);

#endif
