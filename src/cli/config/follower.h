/*
 * follower.h - tells a long-running command when to read the keys below some prefixes again.
 *
 * A watch only shows that something has changed. The command then reads all keys, at one revision, and never applies
 * events. It also reads them again whenever a watch breaks. So there is nothing to resume, and a failover, a compaction
 * and a restore are all handled like a change. The command's loop is:
 *
 *      if (now < follower.read_at) follower_wait(…);
 *      else if (follower_begin_read(…)) read the keys, and call follower_end_read or follower_fail_read;
 */
#ifndef CORACLE_CLI_CONFIG_FOLLOWER_H
#define CORACLE_CLI_CONFIG_FOLLOWER_H

#include "cli/call.h"
#include "cli/keys/watch.h"

/* All pointers are borrowed until follower_free. */
struct follower_options {
    struct call_run *run; /* its session must catch signals */
    size_t prefix_count;  /* the prefixes are the first of the run's arguments */
    bool includes_leased; /* keys with a lease count, too */
    bool is_urgent;       /* a node that hangs must be left within two seconds, at the cost of more requests */
    time_ns settle_time;  /* from a change until the read, so that further changes can join it */
    /* A request has failed, and the keys will be read again. `text` says why. */
    void (*failed)(void *user, const char *text);
    void *user;
};

struct followed_prefix {
    Etcdserverpb__WatchCreateRequest create;
    struct session_stream *stream; /* NULL unless the follower is watching */
};

/* The caller may read the first two fields. */
struct follower {
    time_ns read_at; /* TIME_NS_NEVER if the keys needn't be read before they change */
    /* For long enough, requests have failed in a way that a retry can't fix, or the first one has. The session has the
       error. `failed` is called nevertheless, and the follower goes on if the caller does. */
    bool is_rejected;

    struct follower_options options;
    struct session *session;
    struct followed_prefix *prefixes;
    bool is_watching, is_interrupted;
    time_ns pause_ends_at, probe_at;
    time_ns rejected_until;         /* the end of the grace period for permanent errors; 0 before a read has worked */
    struct watch_position position; /* the highest that the cluster has shown */
    struct watch_position read;     /* of the last read */
    uint64_t connection_number;     /* over which the keys were read */
    uint64_t watch_failure_count;
};

/* The first read is due at once. */
void follower_init(struct follower *follower, const struct follower_options *options);
void follower_free(struct follower *follower);

/* Returns false if the cluster doesn't serve, which is then handled. */
bool follower_begin_read(struct follower *follower);
/* Watches for changes after the revision that was read. */
void follower_end_read(struct follower *follower, uint64_t cluster_id, int64_t revision);
/* Call it if a request of the read has failed, or a signal has interrupted it. */
void follower_fail_read(struct follower *follower);

/* Waits until `until`, or for less, and handles the watches. It may set `read_at`, but doesn't wait for that. */
void follower_wait(struct follower *follower, time_ns until);
/* Has the keys read again by `at`, or as soon after that as the pause between two reads allows. */
void follower_read_again(struct follower *follower, time_ns at);
/* Restarts that pause. */
void follower_pause(struct follower *follower);
/* Makes a request in progress fail silently, because the caller has something more urgent to do. Call it from the loop. */
void follower_interrupt(struct follower *follower);

#endif
