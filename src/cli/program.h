/*
 * program.h - runs another program for a command while its session goes on: `coracle lock NAME COMMAND`, `coracle watch
 * KEY -- COMMAND`.
 */
#ifndef CORACLE_CLI_PROGRAM_H
#define CORACLE_CLI_PROGRAM_H

#include "cli/remote.h"
#include "os/process.h"

struct program {
    struct session *session;
    struct os_process *process;
    bool exited;    /* the program has ended; the session wakes then */
    bool signalled; /* a signal was passed on */
    int exit_code;
};

/* `variables` are added to our environment. Both lists end with NULL. Returns false after printing why the program
   can't be run. */
bool subprocess_start(struct program *program, struct session *session, char **command, char *const *variables);
/* Passes on the signal that the session received, if there is one, and clears it there. */
void subprocess_forward_signal(struct program *program);
/* Called after the program has ended. */
void program_free(struct program *program);

#endif
