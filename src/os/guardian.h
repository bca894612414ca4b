/*
 * The supervisor is a small process between this process (the parent) and the child. It ensures that the child
 * terminates on time, even if the parent hangs or is killed.
 *
 *     parent ── commands ──▶ supervisor ──▶ child ──▶ descendants
 *            ◀─ exit code ──
 *
 * It supervises the child and all its descendants, in any process group or session. Orphans are reparented to the
 * supervisor (PR_SET_CHILD_SUBREAPER) and remain supervised, except those that started their own session: they are
 * daemons, which detached on purpose.
 *
 * The supervisor sends SIGTERM to all supervised processes, and SIGKILL at `kill_at`, if
 * - `stop_at` has passed. The parent keeps extending this deadline, so it also expires if the parent hangs or is
 *   stopped;
 * - the command pipe reaches EOF, for example because the parent was killed;
 * - the child was killed by a signal, but left descendants behind.
 *
 * It then exits once no supervised process is left. If the child exits on its own, its descendants keep running.
 *
 * If the supervisor itself gets SIGKILL, the child is killed too, but its descendants aren't. The supervisor can't
 * signal other users' processes.
 */
#ifndef CORACLE_OS_GUARDIAN_H
#define CORACLE_OS_GUARDIAN_H

#include "base/types.h"

struct supervisor_command {
    int signal_number;        /* forwarded unless a terminal has already sent it; 0 sets the deadlines */
    time_ns stop_at, kill_at; /* CLOCK_MONOTONIC; initially TIME_NS_NEVER */
};

_Noreturn void supervisor_run(char *const *arguments, char **environment, int command_fd, int failure);

#endif
