/*
 * failover_check.h - finds out whether the etcd Go client at the other end of a connection has another endpoint. Pure.
 *
 * The client doesn't say so, and its address proves nothing: several clients may share one. But it repeats a call that
 * was rejected in a certain way. With one endpoint, it always repeats the call on this connection, 25 ms later. With
 * several, it mostly repeats it elsewhere. So the server rejects one call at a time, and sees whether that returns:
 *
 *      IDLE ──rejected──▶ CONFIRMING ──PING acknowledged──▶ WAITING ──time──▶ FENCING ──PING acknowledged──▶ IDLE
 *
 * The first PING shows that the client has the rejection, and the second that whatever it has sent since has arrived. So
 * neither a slow link nor a pause of the server makes a call look gone. A call that returns ends the round early.
 *
 * Two unary calls in a row that are gone mean "others". Streams don't count, because the client may log in before it
 * reopens one. Eight calls in a row that return mean "none", and that is final. A call that its client cancels just
 * then looks gone, too. So a client on the member's own host, which is probably kubeadm's API server, needs five.
 *
 * A repeated call has a shorter timeout than a new one. If a client polls, with the same request and no deadline, its
 * next call looks like the repetition. Such a client seems to have no other endpoint, and stays.
 */
#ifndef CORACLE_SERVER_FAILOVER_CHECK_H
#define CORACLE_SERVER_FAILOVER_CHECK_H

#include "base/types.h"

/* What a repeated call has in common with the original. */
struct call_fingerprint {
    uint64_t hash;   /* of the method and, for a unary call, the request */
    time_ns timeout; /* from grpc-timeout, or TIME_NS_NEVER. That of a repeated call is shorter. */
};

enum failover_verdict { FAILOVER_UNKNOWN, FAILOVER_OTHERS, FAILOVER_NONE };

/* Zero-initialize it. */
struct failover_check {
    enum failover_verdict verdict;
    enum failover_phase { FAILOVER_IDLE, FAILOVER_CONFIRMING, FAILOVER_WAITING, FAILOVER_FENCING } phase;
    struct call_fingerprint rejected;
    bool is_stream;
    bool is_local; /* set by the caller */
    time_ns wait_until;
    uint32_t gone_count, returned_count;
};

/* Returns true if the check can use another rejected call. */
bool failover_check_wants_call(const struct failover_check *check);
/* Returns true during a round that may well lead to "others". A new call shouldn't start to wait here then: a client that
   sends one at a time would hold up the check for as long. */
bool failover_check_is_closing(const struct failover_check *check);
/* Begins a round, which failover_check_wants_call must allow. The caller sends a PING behind the rejection. */
void failover_check_begin(struct failover_check *check, struct call_fingerprint call, bool is_stream);
/* Call it with each call that arrives. Returns true if it is the one that was rejected. */
bool failover_check_match(struct failover_check *check, struct call_fingerprint call);
/* Call it after input, and a few times a second. Returns true if the caller must send a PING. */
bool failover_check_poll(struct failover_check *check, bool awaits_ping, time_ns now);

#endif
