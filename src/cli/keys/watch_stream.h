/*
 * watch_stream.h - a watch that continues when a node fails.
 */
#ifndef CORACLE_CLI_KEYS_WATCH_STREAM_H
#define CORACLE_CLI_KEYS_WATCH_STREAM_H

#include "cli/remote.h"

struct resumable_watch {
    struct session *session; /* made with `signals` */
    Etcdserverpb__WatchCreateRequest create;
    /* Takes a message, usually to print it. Returns CLI_OK, or the exit code with which the watch ends. NULL if nothing is
       to be printed. */
    int (*print)(void *user, const Etcdserverpb__WatchResponse *response);
    void *user;
    char **command; /* run for each event after the printing; NULL if there is none */

    /* The fields below are set by watch.c. */
    bool cancelled; /* by the server */
    bool compacted; /* the history that the watch needs is compacted */
    bool stopped;   /* a signal came while the command ran */
    bool renewed;   /* the server wanted another token; this is allowed once until the server has answered */
    bool again;     /* the stream is to be opened once more */
};

/* Runs until a signal comes, or until something is wrong, which it prints. Returns the command's exit code. */
int watch_follow(struct resumable_watch *watch);

/* Handles one message for watch_follow: prints it, runs the command for each event, and notes where to continue.
   Callers that have several watches in one session use it directly. */
int watch_handle_response(struct resumable_watch *watch, const Etcdserverpb__WatchResponse *response);

#endif
