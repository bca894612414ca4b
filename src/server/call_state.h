/*
 * call_state.h - the states of a client's call. A gRPC call (http2_call.c) and a plain HTTP request (http_call.c) go
 * through the same ones. A put usually takes this path:
 *
 *      NEW ──▶ AUTHENTICATING ──▶ AWAITS_REQUEST ──▶ AWAITS_RESULT ──▶ FINISHED
 *
 * call_state.c has the table of all transitions. A state says what this server does with the call, and not what the
 * client has done. A client can cancel its call or disconnect in any state. That is no transition: the call is freed.
 */
#ifndef CORACLE_SERVER_CALL_STATE_H
#define CORACLE_SERVER_CALL_STATE_H

#include <stdbool.h>

enum call_state {
    CALL_NEW,
    /* The node can't serve the call yet (connections_serve). Each sweep checks whether that has changed. */
    CALL_DEFERRED,
    /* The deferral seems to be over, and the call waits until the scheduler lets it start. */
    CALL_AWAITS_SCHEDULER,
    /* The credentials are being checked. This state lasts only if that takes a password hash or a read barrier. */
    CALL_AUTHENTICATING,
    /* The caller is known. The message of a unary call, or the large body of a plain request, has yet to arrive. */
    CALL_AWAITS_REQUEST,
    /* The method has submitted an operation, such as a proposal or a read barrier. */
    CALL_AWAITS_RESULT,
    /* A stream (api/etcd/stream.h) produces the response. It keeps track of its own operations. */
    CALL_STREAMING,
    /* Only for gRPC: the response has ended, but the stream still executes the client's messages. Whatever it sends is
       discarded. See `lingers` in struct etcd_method. */
    CALL_LINGERING,
    /* The response is complete, although it may not have been sent yet. A plain request over HTTP/2 with a streamed
       response doesn't get here, since its stream may end before it has even entered CALL_STREAMING. */
    CALL_FINISHED,
};

/* Changes the state, and asserts that the transition is allowed. */
void call_state_set(enum call_state *state, enum call_state next);

/* Returns true if the call hasn't started yet, because the node couldn't serve it when it arrived. */
static inline bool call_state_is_deferred(enum call_state state)
{
    return state == CALL_DEFERRED || state == CALL_AWAITS_SCHEDULER;
}

/* Returns true if the call's `struct pending` is in flight, so that its `on_result` will continue the call. */
static inline bool call_state_is_pending(enum call_state state)
{
    return state == CALL_AWAITS_SCHEDULER || state == CALL_AUTHENTICATING || state == CALL_AWAITS_RESULT;
}

#endif
