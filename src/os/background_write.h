/*
 * background_write.h - a write that the kernel does by itself while the loop goes on: io_uring(7).
 *
 * A background write needs no hand-over to another thread and back, which saves almost half of the CPU time of a small
 * write. The caller never waits, even if the disk stalls or the file system is frozen: only a thread of the kernel
 * waits.
 */
#ifndef CORACLE_OS_BACKGROUND_WRITE_H
#define CORACLE_OS_BACKGROUND_WRITE_H

#include <stddef.h>
#include <stdint.h>

#include "os/loop.h"

struct background_write;

/* `ended` is called on the loop with the result of pwritev2(2), or with -errno. Returns NULL if the system has no such
   writes or forbids them, as many containers do. */
struct background_write *background_write_new(struct os_loop *loop, void (*completed)(void *user, int64_t result),
                                              void *user);
/* Call it only when no write is under way. */
void background_write_free(struct background_write *write);

/* Begins a write that is durable when it ends, if the file system obeys RWF_DSYNC. The data must stay valid until then,
   and no other write can begin before. Returns false if the write can't begin. */
bool background_write_begin(struct background_write *write, int fd, uint64_t offset, const void *data, size_t size);
/* Waits for the end of the write, if one is under way, and calls `ended`. */
void background_write_finish(struct background_write *write);

#endif
