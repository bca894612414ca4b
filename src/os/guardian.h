/*
 * guardian.h - a small process between this process and a program that it runs. The guardian makes sure that the
 * program ends in time, even if this process hangs or is killed.
 *
 *     we ── orders ──▶ guardian ──▶ the program ──▶ what it started ──▶ …
 *        ◀─ exit code ──
 *
 * The program includes all processes below it, in any process group or session. Orphans become children of the guardian
 * (PR_SET_CHILD_SUBREAPER) and still count. Orphans that have made their own session don't count: they are daemons,
 * which left on purpose.
 *
 * The guardian sends SIGTERM to the whole program, and SIGKILL later (`kill_at`), if
 *   - `stop_at` of the last order has come. We renew the order for as long as the program may run, so the program also
 *     ends if we hang or are stopped;
 *   - the pipe of orders ends, for example because we were killed;
 *   - a signal has ended the program, but processes that it started are left.
 * The guardian ends once no process is left. If a program ends by itself, processes that it leaves running aren't
 * ended.
 *
 * If the guardian itself is killed with SIGKILL, the program is killed as well, but not the processes that the program
 * started. The guardian can't end processes of other users.
 */
#ifndef CORACLE_OS_GUARDIAN_H
#define CORACLE_OS_GUARDIAN_H

#include "base/types.h"

struct supervisor_command {
    int signal_number;        /* for the whole program, unless a terminal has sent it already; or 0 */
    time_ns stop_at, kill_at; /* in CLOCK_MONOTONIC; TIME_NS_NEVER until the first order */
};

/*
 * Runs `arguments` with `environment`. Call it in a new process with all signals blocked. Ends with the program's exit
 * code, or with 128 plus the signal's number if a signal ended the program. `orders` is the reading end of a
 * non-blocking pipe. If the program can't be run, errno is written to `failure`; otherwise `failure` is closed.
 */
_Noreturn void supervisor_run(char *const *arguments, char **environment, int command_fd, int failure);

#endif
