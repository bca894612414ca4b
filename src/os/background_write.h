/*
 * ---- asynchronous writes with io_uring(7) ----
 *
 * A background write avoids the handoff to the writer thread and back, which saves almost half of the CPU time of a
 * small write. The caller never blocks, even if the disk stalls or the file system is frozen: only a kernel thread
 * waits.
 */
#ifndef CORACLE_OS_BACKGROUND_WRITE_H
#define CORACLE_OS_BACKGROUND_WRITE_H

#include <stddef.h>
#include <stdint.h>

#include "os/loop.h"

struct background_write;

/* `completed` is called on the loop with the result of pwritev2(2), or -errno. Returns NULL if io_uring is unavailable
   or forbidden, as in many containers. */
struct background_write *background_write_new(struct os_loop *loop, void (*completed)(void *user, int64_t result),
                                              void *user);
/* No write may be in flight. Accepts NULL. */
void background_write_free(struct background_write *write);

/* Starts a write that is durable on completion, provided that the file system honors RWF_DSYNC. `data` must stay valid
   until then. Only one write may be in flight. Returns false if the write can't be submitted. */
bool background_write_begin(struct background_write *write, int fd, uint64_t offset, const void *data, size_t size);
/* Waits for the write in flight, if any, and calls `completed`. */
void background_write_finish(struct background_write *write);

#endif
