/*
 * watch.h - a client watch that resumes at the next revision when its node fails.
 */
#ifndef CORACLE_CLI_KEYS_WATCH_H
#define CORACLE_CLI_KEYS_WATCH_H

#include "cli/remote.h"

struct resumable_watch {
    struct session *session; /* created with signal handling */
    Etcdserverpb__WatchCreateRequest create;
    /* Handles a response, usually by printing it. Returns CLI_OK to continue, or the exit code. May be NULL. */
    int (*print)(void *user, const Etcdserverpb__WatchResponse *response);
    void *user;
    char **command; /* argv to run for each event, after `print`; or NULL */

    /* Internal state; the caller zeroes it. */
    bool cancelled; /* the server has canceled the watch */
    bool compacted; /* the history that the watch needs is compacted */
    bool stopped;   /* a signal arrived while the child was running */
    /* The server canceled the watch, the client retried with a new auth token, and no successful response has arrived
       since. While this is set, another cancellation isn't retried. */
    bool renewed;
    bool again; /* the stream must be reopened */
};

/* Runs the watch until a signal arrives or an error occurs, which it prints. Returns the exit code. */
int watch_follow(struct resumable_watch *watch);

#endif
