/* The round-trip time between two voters, from the echo of a ping. */

#include "../unit.h"
#include "replog/raft/peer_message.h"

enum { CONNECTED_SINCE = 1000, NOW = 2000, UNKNOWN = -1 };

static time_ns round_trip_of(enum peer_message_type type, time_ns sent_at, time_ns held)
{
    struct peer_message message = {.type = type, .health = {.ping_sent_at = sent_at, .ping_held_for = held}};
    time_ns round_trip = UNKNOWN;
    bool is_echo = peer_message_round_trip(&message, CONNECTED_SINCE, NOW, &round_trip);
    assert_int_equal(is_echo, round_trip != UNKNOWN);
    return round_trip;
}

TEST(the_time_for_which_the_peer_held_the_ping_does_not_count)
{
    assert_int_equal(round_trip_of(PEER_HEALTH, NOW - 100, 0), 100);
    assert_int_equal(round_trip_of(PEER_HEALTH, NOW - 100, 97), 3);
    assert_int_equal(round_trip_of(PEER_HEALTH, NOW - 100, INT64_MAX), 0);
    assert_int_equal(round_trip_of(PEER_HEALTH, NOW - 100, -1), 0);
}

TEST(only_pings_of_this_connection_count)
{
    assert_int_equal(round_trip_of(PEER_HEALTH, 0, 0), UNKNOWN);
    assert_int_equal(round_trip_of(PEER_HEALTH, CONNECTED_SINCE - 1, 0), UNKNOWN);
    assert_int_equal(round_trip_of(PEER_HEALTH, NOW + 1, 0), UNKNOWN);
    assert_int_equal(round_trip_of(PEER_APPEND_REPLY, NOW - 100, 0), UNKNOWN);
}
