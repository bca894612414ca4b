/*
 * process.h - runs another program beside the loop, and reports when it has ended. The program shares our stdin, stdout
 * and stderr. If this process dies first, for any reason, the program and everything that it started are ended too
 * (guardian.h).
 */
#ifndef CORACLE_OS_PROCESS_H
#define CORACLE_OS_PROCESS_H

#include "base/error.h"
#include "os/loop.h"

struct os_process;

/* `exit_code` is 128 plus the signal's number if a signal ended the program, as in shells. */
typedef void os_process_exited(void *user, int exit_code);

/*
 * Starts `arguments` with our environment and `variables`. The first argument is the program, which is looked for in
 * PATH. The variables have the form "NAME=VALUE". Both lists end with NULL. ERR_NO_FILE if there is no such program;
 * ERR_NO_PERMISSION if it can't be run; ERR_IO for any other failure.
 */
enum error os_process_start(struct os_loop *loop, char *const *arguments, char *const *variables,
                            os_process_exited *ended, void *user, struct os_process **out);
/* Signals the program and everything that it started. A signal that a terminal has already sent to its whole foreground
   isn't sent again. Does nothing once the program has ended. */
void os_process_signal(struct os_process *process, int signal_number);
/*
 * Sets when the program and everything that it started get SIGTERM (`stop_at`) and SIGKILL (`kill_at`), as times of
 * loop_now. TIME_NS_NEVER, the initial value, means never. The times hold until the next call, and also if this process
 * dies or hangs. Once the program was told to stop, only an earlier `kill_at` has an effect.
 */
void os_process_set_deadlines(struct os_process *process, time_ns stop_at, time_ns kill_at);
/* Call it after `ended` was called. */
void os_process_free(struct os_process *process);

#endif
