/*
 * loop.h - the real event loop: libuv, one timer, signals.
 *
 * In each turn, the loop
 *   1. waits until something is ready, and delivers everything that is ready;
 *   2. calls `timer` if the deadline has passed;
 *   3. runs the tasks that were deferred in this turn (os_loop_defer);
 *   4. calls `iteration_end` once, unless nothing happened in this turn.
 * Bytes are delivered before the timer. So a process that was paused hears its leader's waiting heartbeats before its
 * own election timeout.
 *
 * Only the core thread, which runs the loop, uses these functions.
 */
#ifndef CORACLE_OS_LOOP_H
#define CORACLE_OS_LOOP_H

#include <sys/queue.h>
#include <uv.h>

#include "port/loop.h"

struct os_loop;

/*
 * Ignores SIGPIPE and SIGXFSZ in the whole process, since the write that causes them returns an error. If `signalled`
 * isn't NULL, it is called on the loop for each SIGINT, SIGTERM and SIGHUP. Before the first run, or if it is NULL,
 * these signals keep their effect, so that they can end long work such as loading data. A SIGHUP that is ignored, as
 * with nohup, stays ignored. Never returns NULL. Free the loop with os_loop_free.
 */
struct os_loop *os_loop_new(void (*signalled)(void *user, int signal_number), void *user);

/* Returns the port, which lives as long as the loop. A handler can be replaced, or removed with NULL. */
struct loop *os_loop_port(struct os_loop *loop);

/*
 * Runs turns until loop_stop. Begins with a `iteration_end`, for work that was prepared before the run. Outside of a run,
 * loop_now returns the real time at each call. Can be called again after it has returned.
 */
void os_loop_run(struct os_loop *loop);

/*
 * Frees the loop. Its users (os_net, os_disk_queue) must be freed before. If a thread that looks up a name or reads
 * certificates is still busy after half a second, that thread and the loop's memory are left as they are.
 */
void os_loop_free(struct os_loop *loop);

/* Calls `arrived` on the loop for each signal with this number, until os_signal_free. Free it before the loop. */
struct os_signal;
struct os_signal *os_signal_new(struct os_loop *loop, int signal_number, void (*arrived)(void *user, int signal_number),
                                void *user);
void os_signal_free(struct os_signal *heard);

/* For the other parts of src/os: */

uv_loop_t *os_loop_uv(struct os_loop *loop);

/* Notes that an event happened in this turn, so that `iteration_end` is called. Every callback from libuv calls this
   function first. */
void os_loop_note_event(struct os_loop *loop);

/* Work that runs later in this turn, such as reports that must not be made during a call. */
struct os_task {
    void (*run)(struct os_task *task);
    STAILQ_ENTRY(os_task) in_loop;
    bool queued; /* true from os_loop_defer until `run`; the task must stay alive meanwhile */
};

/* Does nothing if the task is queued already. If a task or `iteration_end` defers a task, it runs in the next turn, which
   then begins without waiting. */
void os_loop_defer(struct os_loop *loop, struct os_task *task);

#endif
