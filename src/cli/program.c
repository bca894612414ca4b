#include "cli/program.h"

#include "cli/cli.h"

static void subprocess_on_exit(void *user, int exit_code)
{
    struct program *program = user;
    program->exited = true;
    program->exit_code = exit_code;
    session_wake(program->session);
}

bool subprocess_start(struct program *program, struct session *session, char **command, char *const *variables)
{
    *program = (struct program){.session = session};
    enum error error =
        os_process_start(session_loop(session), command, variables, subprocess_on_exit, program, &program->process);
    if (error == ERR_OK) return true;
    cli_fail(CLI_FAILED, "%s can't be run: %s", command[0],
             error == ERR_NO_FILE ? "there is no such program" : error_text(error));
    return false;
}

void subprocess_forward_signal(struct program *program)
{
    int signal_number = session_signal(program->session);
    if (signal_number == 0) return;
    session_clear_signal(program->session);
    program->signalled = true;
    os_process_signal(program->process, signal_number);
}

void program_free(struct program *program)
{
    os_process_free(program->process);
}
