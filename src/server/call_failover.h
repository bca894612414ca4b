/*
 * call_failover.h - decides whether a gRPC call is rejected so that its client repeats it at another member, and with
 * which error. That happens while this member is slow, or has no leader.
 *
 * Only two clients are known to repeat a call after ETCD_ERROR_ELSEWHERE: Coracle's own, and etcd's Go client. All others
 * keep their calls here, and get etcd's errors unchanged. failover_check.h finds out whether a Go client has another
 * endpoint, and connection_shedding.c then sends its entire connection away.
 */
#ifndef CORACLE_SERVER_CALL_FAILOVER_H
#define CORACLE_SERVER_CALL_FAILOVER_H

#include "api/etcd/stream.h"
#include "server/connection.h"

/* What a client does when this member rejects its call with ETCD_ERROR_ELSEWHERE. */
enum failover_kind {
    FAILS_OVER_UNKNOWN,
    FAILS_OVER_IF_POSSIBLE, /* etcd's Go client repeats the call, here if it has no other endpoint */
    FAILS_OVER_SURELY,      /* Coracle's client has said that it has another endpoint */
};

/* Part of each call. A zeroed struct never fails over. */
struct call_failover {
    enum failover_kind kind;
    bool needs_leader;
    bool is_forwarded; /* by any proxy, trusted or not; the caller sets it */
    bool has_renewed;  /* it is a keep-alive stream, and this member could serve when it arrived */
    struct client_connection *client;
    const struct etcd_method *method;
    time_ns deadline;
    struct call_fingerprint fingerprint; /* the hash is 0 if the call arrived at a healthy member with a leader */

    /* The caller keeps these two up to date. */
    bool proposed;   /* the call has proposed a command, so it is a write */
    bool has_effect; /* that command may have been applied, so the call must not be repeated */
};

/* Fills a zeroed struct when the call's headers have arrived. `client` and `method` are borrowed until the call ends. */
void call_failover_init(struct call_failover *call, struct client_connection *client, const struct etcd_method *method,
                        const struct grpc_request *request, client_traits traits, time_ns deadline);
/* Returns true if the call requires a leader, and this member has none to offer. */
bool call_failover_lacks_leader(const struct call_failover *call);

/* These two functions return the error with which the call must fail, or ETCD_ERROR_NONE. Call the first before
   authentication, with the error that the member's state demands, if any. Call the second with a unary call's request. */
enum etcd_error call_failover_check_headers(struct call_failover *call, enum etcd_error rejection);
enum etcd_error call_failover_check_request(struct call_failover *call, struct bytes request);
/* Call it before a call fails. Replaces an error at which the Go client would give up, if it can safely try again. */
void call_failover_adapt_error(struct call_failover *call, enum grpc_status *status, struct bytes *text);

/* Ends the call's stream, and returns true, if it requires a leader that this member has lost. */
bool call_failover_end_leaderless_stream(const struct call_failover *call, struct etcd_stream *stream);

/* Whether an open stream should be ended with ETCD_ERROR_ELSEWHERE, so that it resumes at another member. */
enum stream_shedding {
    SHED_NOT,
    SHED_SURELY,     /* the client has another endpoint */
    SHED_AS_ATTEMPT, /* it may have one; the caller counts such sweeps in client_http2.stream_round_count */
};

/* Call it for each open stream, at each sweep while this member sheds clients. */
enum stream_shedding call_failover_judge_stream(const struct call_failover *call, time_ns age);
/* Call it at each other sweep. Once this member is healthy, forgets what the checks have found about the client. */
void call_failover_reset_if_healthy(struct client_connection *client);

#endif
