/*
 * holding.h - holds a lock or the leadership for a command.
 *
 * The lock is a key that is attached to a lease. If the lease is about to end, or the key is gone, the program that
 * relies on the lock gets SIGTERM, with all processes that it started. The program is killed before the lease can have
 * ended. This also works if we are killed or stopped ourselves, since the program's guardian knows that time
 * (os/process.h).
 */
#ifndef CORACLE_CLI_KEYS_HOLDING_H
#define CORACLE_CLI_KEYS_HOLDING_H

#include "cli/keys/lease_keep_alive.h"

struct holding {
    struct session *session;
    struct keep_alive *keep_alive;
    const char *what; /* "the lock" */
    struct bytes key; /* borrowed */
    /* The revision at which the key was created. Every later holder has a larger one, so the protected resource can
       refuse earlier holders. */
    int64_t revision;
    char **command;         /* the program and its arguments; NULL means to hold the lock until a signal comes */
    char *const *variables; /* added to its environment; ends with NULL */
};

/*
 * Returns when the program has ended; without a program, after a signal or a loss of the lock. Returns the program's
 * exit code, or CLI_FAILED after printing why the program couldn't be run or what was lost. The caller still has to
 * give the lock back.
 */
int holding_run(const struct holding *holding);

#endif
