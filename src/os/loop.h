/*
 * loop.h - the event loop port on libuv, with one timer and signal handling.
 *
 * In each iteration, the loop
 * 1. waits for I/O, and delivers all ready events;
 * 2. calls `timer` if the deadline has passed;
 * 3. runs the tasks deferred in this iteration (os_loop_defer);
 * 4. calls `iteration_end` once, unless nothing happened.
 *
 * I/O is delivered before the timer, so a process that was paused receives its leader's queued heartbeats before its
 * election timeout fires.
 *
 * Only the core thread, which runs the loop, may call the os_loop and os_signal functions.
 */
#ifndef CORACLE_OS_LOOP_H
#define CORACLE_OS_LOOP_H

#include <sys/queue.h>
#include <time.h>
#include <uv.h>

#include "base/types.h"
#include "port/loop.h"

struct os_loop;

/*
 * Creates a loop; never returns NULL. Ignores SIGPIPE and SIGXFSZ process-wide, since the failing write returns an
 * error anyway.
 *
 * If `signalled` isn't NULL, it is called on the loop for each SIGINT, SIGTERM and SIGHUP. The signal handlers aren't
 * installed until the first os_loop_run, so that these signals still terminate the process during a long startup. An
 * ignored SIGHUP, as under nohup, stays ignored.
 */
struct os_loop *os_loop_new(void (*signalled)(void *user, int signal_number), void *user);

/* Returns the event loop interface (port/loop.h), which is valid as long as the loop. Its handler can be replaced, or
   removed by attaching NULL. */
struct loop *os_loop_port(struct os_loop *loop);

/*
 * Runs the loop until loop_stop. It first calls `iteration_end` once, to process work that was queued earlier. May be
 * called again after it returns. While the loop isn't running, loop_now doesn't cache the time.
 */
void os_loop_run(struct os_loop *loop);
/* Installs those signal handlers before the first os_loop_run. */
void os_loop_catch_signals(struct os_loop *loop);
/* Blocks the termination signals until the next loop runs, so that none is lost between two loops. */
void os_loop_defer_signals(void);
/* Handles the events that have arrived since the loop stopped, such as signals. Doesn't wait. */
void os_loop_poll(struct os_loop *loop);

/*
 * Frees the loop. First free the objects that use it (os_net, os_disk_queue). Waits up to half a second for libuv's
 * worker threads, which may be resolving a name or reading certificates. If one is still busy then, the loop's memory
 * is leaked.
 */
void os_loop_free(struct os_loop *loop);
/* Returns true if os_loop_free has left such a thread behind. exit(3) would wait for it, in libuv's destructor. */
bool os_loop_has_abandoned_work(void);

/* Calls `arrived` on the loop for each signal with this number, until os_signal_free. Free the os_signal before the
   loop. */
struct os_signal;
struct os_signal *os_signal_new(struct os_loop *loop, int signal_number, void (*arrived)(void *user, int signal_number),
                                void *user);
void os_signal_free(struct os_signal *watcher);

/* Calls `tick` on the loop every `interval_ms`, independently of the handler's timer, until os_ticker_free. `tick` may
   free the ticker. Free the ticker before the loop. */
struct os_ticker;
struct os_ticker *os_ticker_new(struct os_loop *loop, uint64_t interval_ms, void (*tick)(void *user), void *user);
void os_ticker_free(struct os_ticker *ticker);

/* Calls `run` on a thread of libuv's pool, and then `done` on the loop, at the latest during os_loop_free, unless that
   abandons the thread. Returns false, and calls neither, if the pool's threads can't be created. */
bool os_loop_run_job(struct os_loop *loop, void (*run)(void *user), void (*done)(void *user), void *user);

/* For the other parts of src/os: */

uv_loop_t *os_loop_uv(struct os_loop *loop);

/* Records that an event occurred in this iteration, so that `iteration_end` is called. Every libuv callback calls this
   first. */
void os_loop_note_event(struct os_loop *loop);

/* A callback for uv_close that frees the handle's `data`. */
void os_free_handle_data(uv_handle_t *handle);

/* Work deferred to the end of the iteration, such as a callback that must not run reentrantly. */
struct os_task {
    void (*run)(struct os_task *task);
    STAILQ_ENTRY(os_task) in_loop;
    bool queued; /* true from os_loop_defer until `run`; the task must stay alive meanwhile */
};

/* Queues the task, unless it is already queued. A task deferred from another task or from `iteration_end` runs in the
   next iteration, and that iteration doesn't wait for I/O. */
void os_loop_defer(struct os_loop *loop, struct os_task *task);

/* ---- clocks, for code that runs outside a loop ---- */

/* Returns CLOCK_MONOTONIC in nanoseconds. Within a loop, loop_now is cheaper. */
static inline time_ns clock_now(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (time_ns)now.tv_sec * TIME_NS_PER_S + now.tv_nsec;
}

/* Fills `data` with random bytes from the kernel, which are fit for keys. */
void os_random(void *data, size_t size);

static inline time_ns clock_wall(void)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return (time_ns)now.tv_sec * TIME_NS_PER_S + now.tv_nsec;
}

/* Returns the Unix time in milliseconds. It may jump in either direction. */
static inline int64_t clock_wall_ms(void)
{
    return clock_wall() / TIME_NS_PER_MS;
}

#endif
