#include "cli/keys/subprocess.h"

#include "cli/cli.h"

static void subprocess_on_exit(void *user, int exit_code)
{
    struct subprocess *child = user;
    child->exited = true;
    child->exit_code = exit_code;
    session_wake(child->session);
}

bool subprocess_start(struct subprocess *child, struct session *session, char **command, char *const *variables,
                      time_ns stop_at, time_ns kill_at)
{
    *child = (struct subprocess){.session = session};
    enum error error = os_process_start(session_loop(session), command, variables, stop_at, kill_at, subprocess_on_exit,
                                        child, &child->process);
    if (error == ERR_OK) return true;
    return cli_error("can't run %s: %s", command[0], subprocess_error_text(error));
}

const char *subprocess_error_text(enum error error)
{
    if (error == ERR_TOO_LARGE) return "its arguments and variables are too large";
    return error == ERR_NO_FILE ? "command not found" : error_text(error);
}

void subprocess_forward_signal(struct subprocess *child)
{
    int signal_number = session_take_signal(child->session);
    if (signal_number == 0) return;
    child->signalled = true;
    os_process_signal(child->process, signal_number);
}
