/*
 * thread.h - starts threads other than the core thread. A system may refuse them, for example if a container has reached
 * its limit of processes. So a node starts all its threads before it serves.
 */
#ifndef CORACLE_OS_THREAD_H
#define CORACLE_OS_THREAD_H

#include <pthread.h>
#include <stdbool.h>
#include <uv.h>

/* For errors and log messages if a thread can't be started. */
#define OS_THREAD_START_FAILED                                                                                         \
    "the system refuses a thread; raise TasksMax= of the systemd service, the container's limit of pids, or ulimit -u"

/*
 * Starts a thread that gets no signals, so that signals interrupt only the core thread. `name` has at most 15 bytes,
 * and is shown by `top -H`. The caller joins the thread. Returns false if the system refuses it.
 */
bool os_thread_start(const char *name, void *(*run)(void *user), void *user, pthread_t *out);

/*
 * Starts the threads of libuv's pool, which resolve names and do the cryptography of handshakes. Call it before the
 * pool's first use, because libuv would abort the process if the system refused a thread. Returns false in this case.
 * Does nothing if the pool has started.
 */
bool os_thread_start_pool(uv_loop_t *loop);

#endif
