/*
 * keep_alive.h - renews a lease without blocking, for `lock`, `elect` and `register`.
 *
 * The TTL is counted from the time that a renewal was sent. The server can't have renewed the lease before that time, so
 * the lease lasts at least until `renewed_at` + `ttl`, provided that all clocks run at the same rate. It may last longer,
 * since a new leader restarts all TTLs. The caller decides whether to go on after that time.
 */
#ifndef CORACLE_CLI_KEYS_KEEP_ALIVE_H
#define CORACLE_CLI_KEYS_KEEP_ALIVE_H

#include "client/blocking/session.h"

/* The caller may read the first four fields. */
struct keep_alive {
    int64_t id;
    time_ns ttl;
    time_ns renewed_at; /* when the last confirmed renewal, or the grant, was sent */
    bool is_gone;       /* the cluster has said that the lease has expired or was revoked */

    struct session *session;
    struct session_stream *stream; /* NULL while no stream is open */
    time_ns times_out_at;          /* of the renewal in flight; 0 if there is none */
    time_ns requested_at;
    time_ns next; /* the earliest time for the next renewal */
};

/* `session` is borrowed until keep_alive_end. `granted_at` is when the grant was sent. */
void keep_alive_begin(struct keep_alive *keep_alive, struct session *session, int64_t id, int64_t ttl_s,
                      time_ns granted_at);
/* Stops renewing, but doesn't revoke the lease. */
void keep_alive_end(struct keep_alive *keep_alive);

/* Handles the responses that have arrived. Wakes the session if `renewed_at` has changed. */
void keep_alive_receive(struct keep_alive *keep_alive);
/* Sends a renewal if one is due, and moves the session to the next node if a response is overdue. Returns the time by
   which it must be called again. */
time_ns keep_alive_send(struct keep_alive *keep_alive);

#endif
