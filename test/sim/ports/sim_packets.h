/*
 * sim_packets.h - the bytes in one direction of a connection: those in flight, with their arrival times, and those that
 * are still queued at the sender. Bytes arrive in the order in which they were sent.
 *
 * It knows nothing about hosts, links or events: sim_net.h decides when bytes are sent and delivered.
 */
#ifndef CORACLE_SIM_PORTS_SIM_PACKETS_H
#define CORACLE_SIM_PORTS_SIM_PACKETS_H

#include "base/bytes.h"
#include "test/sim/sim_world.h"

struct sim_segment;

/* All zeros is an empty queue. */
struct sim_packets {
    struct buffer
        bytes; /* from `start`: `in_flight` bytes that were sent, then queued bytes; the sender appends here */
    size_t start, in_flight;
    struct sim_segment *segments;
    uint32_t segment_first, segment_count, segment_capacity; /* a ring buffer */
    time_ns last_arrival;                                    /* no byte in flight arrives later */
};

void sim_packets_free(struct sim_packets *packets);

/* Drops all bytes, or only those that weren't sent yet. */
void sim_packets_clear(struct sim_packets *packets);
void sim_packets_drop_queued(struct sim_packets *packets);

/* Returns the number of bytes that weren't sent yet. */
size_t sim_packets_queued(const struct sim_packets *packets);

/* Sends `size` queued bytes as one segment. `arrival` must not be before last_arrival. */
void sim_packets_send(struct sim_packets *packets, time_ns arrival, size_t size);

/* Lets no segment arrive before this time. */
void sim_packets_delay(struct sim_packets *packets, time_ns at);

/* There must be a segment in flight. */
time_ns sim_packets_next_arrival(const struct sim_packets *packets);

/* Returns the bytes that have arrived. They are borrowed until the queue changes. */
struct bytes sim_packets_arrived(const struct sim_packets *packets, time_ns now);

/* Removes `size` bytes that have arrived. If that splits a segment, its rest arrives after a random gap. If the
   receiver is `slow`, nothing arrives for `slow_gap` instead. */
void sim_packets_consume(struct sim_packets *packets, size_t size, time_ns now, bool slow, time_ns slow_gap,
                         struct random *random);

#endif
