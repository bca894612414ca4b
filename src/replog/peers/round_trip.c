#include "replog/peers/round_trip.h"

void round_trip_sent(struct round_trip *trip, const struct peer_message *heartbeat, time_ns now)
{
    bool is_waited_for = trip->expects_reply && trip->sent != 0;
    if (is_waited_for && heartbeat->term == trip->term) return;
    /* A heartbeat that only announces a commit has no round. The next heartbeat repeats the last round, which the peer
       has already confirmed. */
    if (heartbeat->term != trip->term) trip->read_round = 0;
    trip->expects_reply = heartbeat->context > trip->read_round;
    if (trip->expects_reply) trip->read_round = heartbeat->context;
    trip->term = heartbeat->term;
    trip->sent = now;
}

void round_trip_received(struct round_trip *trip, const struct peer_message *reply, time_ns now)
{
    if (trip->sent == 0) return;
    if (trip->expects_reply && reply->context < trip->read_round) return;
    trip->last = now - trip->sent;
    trip->sent = 0;
    duration_histogram_add(&trip->all, trip->last);
}

void round_trip_lost(struct round_trip *trip)
{
    trip->sent = 0;
}
