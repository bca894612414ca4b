/*
 * round_trip.h - how long a peer takes to answer, measured by the leader's heartbeats and their replies.
 *
 * An idle follower doesn't answer every heartbeat, so the time is measured from the newest one. But a heartbeat that
 * begins a round of reads is answered at once, and its time is kept until the reply arrives. Otherwise no measured
 * round trip could be longer than the time between two heartbeats.
 */
#ifndef CORACLE_REPLOG_PEERS_ROUND_TRIP_H
#define CORACLE_REPLOG_PEERS_ROUND_TRIP_H

#include "base/duration_histogram.h"
#include "replog/peers/peer_message.h"

/* Set all fields to zero at first. */
struct round_trip {
    time_ns last; /* 0 if not measured yet */
    struct duration_histogram all;

    time_ns sent; /* when the heartbeat was sent; 0 if it was answered */
    raft_term term;
    uint64_t read_round;
    bool expects_reply;
};

/* Call this when a PEER_APPEND without entries is sent. */
void round_trip_sent(struct round_trip *trip, const struct peer_message *heartbeat, time_ns now);
/* Call this when a PEER_APPEND_REPLY has arrived. */
void round_trip_received(struct round_trip *trip, const struct peer_message *reply, time_ns now);
/* Call this when the connection, and so the reply, is lost. */
void round_trip_lost(struct round_trip *trip);

#endif
