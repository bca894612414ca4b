/*
 * stopped_clock.c - a library for LD_PRELOAD that stops the monotonic clock of a process when it gets SIGUSR2.
 *
 * Under Valgrind, requests take hundreds of times longer, but timers fire as often as ever. Their work would be a third
 * of what instructions.py counts, and would depend on the load of the machine.
 */
#include <limits.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define WAIT_FOREVER (-1)

static struct timespec stopped_at;
static atomic_bool is_stopped;
/* Other threads keep the real clock, because they pass absolute deadlines to the kernel. */
static _Thread_local bool is_main_thread;

static void stop_clock(int signal_number)
{
    (void)signal_number;
    clock_gettime(CLOCK_MONOTONIC, &stopped_at);
    is_stopped = true;
}

__attribute__((constructor)) static void stopped_clock_init(void)
{
    is_main_thread = true;
    signal(SIGUSR2, stop_clock);
}

int clock_gettime(clockid_t clock, struct timespec *time)
{
    int result = (int)syscall(SYS_clock_gettime, clock, time);
    bool is_monotonic = clock == CLOCK_MONOTONIC || clock == CLOCK_MONOTONIC_COARSE;
    if (is_stopped && is_main_thread && is_monotonic) *time = stopped_at;
    return result;
}

/* The loop would wake up again and again for a timer that is nearly due. libuv calls either of these two functions. */
int epoll_pwait(int epoll, struct epoll_event *events, int count, int timeout_ms, const sigset_t *mask)
{
    if (is_stopped && timeout_ms > 0) timeout_ms = WAIT_FOREVER;
    return (int)syscall(SYS_epoll_pwait, epoll, events, count, timeout_ms, mask, _NSIG / CHAR_BIT);
}

int epoll_wait(int epoll, struct epoll_event *events, int count, int timeout_ms)
{
    return epoll_pwait(epoll, events, count, timeout_ms, NULL);
}
