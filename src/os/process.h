/*
 * process.h - runs a child process, and reports its exit on the loop. The child inherits stdin, stdout and stderr. If
 * this process dies first, for any reason, a supervisor process terminates the child and its descendants (see
 * process.c).
 */
#ifndef CORACLE_OS_PROCESS_H
#define CORACLE_OS_PROCESS_H

#include "base/error.h"
#include "os/loop.h"

struct os_process;

/* As in shells, `exit_code` is 128 plus the signal number if a signal killed the child. */
typedef void os_process_exited(void *user, int exit_code);

/*
 * Runs `arguments`, searching PATH, with this process's environment plus `variables` ("NAME=VALUE", or "NAME" to unset one). Both lists are
 * NULL-terminated. `stop_at` and `kill_at` are the initial deadlines (os_process_set_deadlines), or TIME_NS_NEVER.
 * Errors: ERR_NO_FILE if the executable doesn't exist, ERR_NO_PERMISSION if it can't be executed, ERR_TOO_LARGE if the
 * arguments and variables don't fit, otherwise ERR_IO.
 */
enum error os_process_start(struct os_loop *loop, char *const *arguments, char *const *variables, time_ns stop_at,
                            time_ns kill_at, os_process_exited *ended, void *user, struct os_process **out);
/*
 * A *service* manages its own descendants, so signals go to it alone. But its successor may need their ports, so none of
 * them outlives it, not even a daemon. Those that are left `grace` after it was stopped, or a second after it has exited by
 * itself, get SIGKILL. Only then is the exit reported.
 */
struct os_service {
    char *const *arguments;
    char *const *environment; /* all of it */
    time_ns grace;
    bool outlives_parent; /* if this process dies, the service keeps running, without a supervisor */
};
/* Like os_process_start. */
enum error os_process_start_service(struct os_loop *loop, const struct os_service *service, os_process_exited *ended,
                                    void *user, struct os_process **out);
/* Sends SIGTERM, and begins the grace period. */
void os_process_stop_service(struct os_process *process);
/* Signals the child and its descendants, unless a terminal has already sent this signal to the foreground process
   group. Does nothing once the child has exited. */
void os_process_signal(struct os_process *process, int signal_number);
/*
 * Sets when the child and its descendants get SIGTERM (`stop_at`) and SIGKILL (`kill_at`), in loop_now time. The
 * deadlines apply until they are set again, even if the calling process dies or hangs. After SIGTERM was sent, only an
 * earlier `kill_at` has an effect.
 */
void os_process_set_deadlines(struct os_process *process, time_ns stop_at, time_ns kill_at);
/* Call only in the exit callback, or after it. */
void os_process_free(struct os_process *process);

#endif
