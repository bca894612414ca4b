/*
 * thread.h - starts helper threads. Thread creation can fail, for example at a container's pids limit, so a node starts
 * all threads that it depends on before it begins serving.
 */
#ifndef CORACLE_OS_THREAD_H
#define CORACLE_OS_THREAD_H

#include <pthread.h>
#include <stdbool.h>
#include <uv.h>

#include "base/types.h"

/* For errors and log messages if a thread can't be started. */
#define OS_THREAD_START_FAILED                                                                                         \
    "cannot create a thread; raise TasksMax= of the systemd service, the container's pids limit, or ulimit -u"

/*
 * Starts a thread with all signals blocked, so that signals interrupt only the core thread. `name` has at most 15
 * bytes, and is shown by `top -H`. The caller joins the thread. Returns false if the thread can't be created.
 */
bool os_thread_start(const char *name, void *(*run)(void *user), void *user, pthread_t *out);

/*
 * Starts libuv's thread pool, which runs TLS handshakes, unless it is already running. Call it
 * before the pool's first use: libuv aborts the process if it can't create a thread, whereas this function returns
 * false.
 */
bool os_thread_start_pool(uv_loop_t *loop);

/* Return the user and system time of the calling thread, and of all threads together. */
time_ns os_thread_cpu_time(void);
time_ns os_process_cpu_time(void);

#endif
