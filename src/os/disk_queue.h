/*
 * disk_queue.h - the writer: one thread that does the node's disk work.
 *
 * Jobs wait in two queues, and the urgent queue goes first. Each queue runs its jobs in the order in which they were
 * submitted. `done` is called in the order in which jobs ran. All jobs that are ready are reported with one wake-up of
 * the core thread. A job may be freed or submitted again in its `done`.
 *
 * If a job is a single write, the system may do it without this thread (background_write.h).
 */
#ifndef CORACLE_OS_DISK_QUEUE_H
#define CORACLE_OS_DISK_QUEUE_H

#include "os/disk.h"
#include "os/loop.h"

struct os_disk_queue;

/* Starts the thread. Returns NULL if the system refuses it. `disk` is borrowed, and only the queue may use it until
   os_disk_queue_free has returned. */
struct os_disk_queue *os_disk_queue_new(struct os_loop *loop, struct os_disk *disk);

/* Returns the port, which lives as long as the queue. Jobs are submitted on the core thread. */
struct disk_queue *os_disk_queue_port(struct os_disk_queue *queue);

/* From now on the writer measures the free space of both directories every two seconds, also while it has no jobs. The
   paths are borrowed until os_disk_queue_free has returned. */
void os_disk_queue_watch_space(struct os_disk_queue *queue, const char *log_directory, const char *snapshot_directory);
/* Returns the last measurement. Never waits for the disk, so the numbers grow old if the disk hangs. */
struct disk_space os_disk_queue_space(struct os_disk_queue *queue);

/*
 * Runs all submitted jobs, including those that a `done` submits, calls every `done`, and then ends the thread. Must
 * not be called in a `done`.
 */
void os_disk_queue_free(struct os_disk_queue *queue);

#endif
