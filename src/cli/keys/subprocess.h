/*
 * subprocess.h - runs a child process while the session's event loop continues: `coracle lock NAME COMMAND` and
 * `coracle watch KEY -- COMMAND`.
 */
#ifndef CORACLE_CLI_KEYS_SUBPROCESS_H
#define CORACLE_CLI_KEYS_SUBPROCESS_H

#include "cli/remote.h"
#include "os/process.h"

struct subprocess {
    struct session *session;
    struct os_process *process;
    bool exited;    /* set when the child exits, which also wakes the client session */
    bool signalled; /* a signal was forwarded to the child */
    int exit_code;
};

/* Starts the child, with `variables` added to its environment. Both lists are NULL-terminated. The deadlines are as
   in os_process_start. On failure, prints the error and returns false. After the child has exited, the caller frees
   `process` with os_process_free. */
bool subprocess_start(struct subprocess *child, struct session *session, char **command, char *const *variables,
                      time_ns stop_at, time_ns kill_at);
/* Says why a child wasn't started, given the error from process.h. */
const char *subprocess_error_text(enum error error);
/* If the client session has caught a signal, such as SIGINT, forwards it to the child and clears it in the session. */
void subprocess_forward_signal(struct subprocess *child);

#endif
