/*
 * watch.h - a client watch that resumes at the next revision when its node fails. It fails with a message if it
 * can't resume without missing changes.
 */
#ifndef CORACLE_CLI_KEYS_WATCH_H
#define CORACLE_CLI_KEYS_WATCH_H

#include "cli/remote.h"

/* How far a client has seen a cluster's history. Each field is 0 until it is known. */
struct watch_position {
    uint64_t cluster_id;
    int64_t revision; /* the highest one in any response */
};

void watch_position_advance(struct watch_position *position, const Etcdserverpb__ResponseHeader *header);
/*
 * Returns false, with a reason, if `header` shows that the cluster no longer has the history up to `position`: it has
 * another ID, or a lower revision. A lower revision proves that only if the request was linearizable.
 *
 * A cluster that was set back isn't recognized if it has kept its ID, and has already passed the revision again.
 */
bool watch_position_is_continued(const struct watch_position *position, const Etcdserverpb__ResponseHeader *header,
                                 char reason[static ERROR_TEXT_BYTES]);

struct resumable_watch {
    struct session *session; /* created with signal handling */
    Etcdserverpb__WatchCreateRequest create;
    /* Handles a response, usually by printing it. Returns CLI_OK to continue, or the exit code. May be NULL. */
    int (*print)(void *user, const Etcdserverpb__WatchResponse *response);
    void *user;
    char **command;  /* argv to run for each event, after `print`; or NULL */
    bool as_etcdctl; /* the command needs etcdctl's variables, and not Coracle's */

    /* Internal state; the caller zeroes it. */
    struct session_stream *stream;
    struct watch_position seen;
    bool cancelled; /* the server has canceled the watch */
    bool compacted; /* the history that the watch needs is compacted */
    bool stopped;   /* a signal arrived while the child was running */
    /* The server canceled the watch, the client retried with a new auth token, and no successful response has arrived
       since. While this is set, another cancellation isn't retried. */
    bool renewed;
};

/* Runs the watch until a signal arrives or an error occurs, which it prints. Returns the exit code. */
int watch_follow(struct resumable_watch *watch);

#endif
