/*
 * disk_queue.h - the writer thread, which performs the node's disk I/O.
 *
 * There are two FIFO queues, and the urgent one has priority. `done` callbacks are called in execution order, and
 * completions are batched into one wakeup of the core thread. A job may be freed or resubmitted in its `done`.
 *
 * A job that consists of a single write may bypass the thread and use io_uring.
 */
#ifndef CORACLE_OS_DISK_QUEUE_H
#define CORACLE_OS_DISK_QUEUE_H

#include <stddef.h>
#include <stdint.h>

#include "os/disk.h"
#include "os/loop.h"

struct os_disk_queue;

/* Starts the writer thread. Returns NULL if it can't be created. `disk` is borrowed, and only the queue may use it
   until os_disk_queue_free returns. */
struct os_disk_queue *os_disk_queue_new(struct os_loop *loop, struct os_disk *disk);

/* Returns the interface for submitting jobs, which is valid as long as the queue. Use it only on the core thread. */
struct disk_queue *os_disk_queue_port(struct os_disk_queue *queue);

/* Makes the writer thread measure the free space of both directories every two seconds, even while it is idle. The
   paths are borrowed until os_disk_queue_free has returned. */
void os_disk_queue_watch_space(struct os_disk_queue *queue, const char *log_directory, const char *snapshot_directory);
/* Returns the last measurement of free space. Never blocks on the disk, so the result is stale if the disk hangs. */
struct disk_space os_disk_queue_space(struct os_disk_queue *queue);

/*
 * Runs all submitted jobs, including those submitted by `done` callbacks, calls every `done`, and stops the thread.
 * Must not be called from a `done` callback.
 */
void os_disk_queue_free(struct os_disk_queue *queue);

/*
 * ---- asynchronous writes with io_uring(7) ----
 *
 * A background write avoids the handoff to the writer thread and back, which saves almost half of the CPU time of a
 * small write. The caller never blocks, even if the disk stalls or the file system is frozen: only a kernel thread
 * waits.
 */

struct background_write;

/* `completed` is called on the loop with the result of pwritev2(2), or -errno. Returns NULL if io_uring is unavailable
   or forbidden, as in many containers. */
struct background_write *background_write_new(struct os_loop *loop, void (*completed)(void *user, int64_t result),
                                              void *user);
/* No write may be in flight. Accepts NULL. */
void background_write_free(struct background_write *write);

#endif
