/*
 * sim_impairment.h - models how long TCP takes to deliver a packet over a slow or lossy link.
 *
 * It knows nothing about connections: sim_net.h decides which streams an impairment applies to.
 */
#ifndef CORACLE_SIM_PORTS_SIM_IMPAIRMENT_H
#define CORACLE_SIM_PORTS_SIM_IMPAIRMENT_H

#include "test/sim/sim_world.h"

#define SIM_SMALL_PACKET_BYTES_MAX 1400u     /* the most that passes a link which loses large packets */
#define SIM_NARROW_WINDOW_BYTES (16u * 1024) /* TCP's window if the bandwidth is limited */

/* What is wrong with all links of a host, in both directions. All zeros if nothing is. */
struct sim_impairment {
    time_ns delay;
    unsigned loss_per_mille;   /* a lost packet is sent again later, and holds up its stream */
    uint64_t bytes_per_second; /* shared by all streams; 0: no limit */
    bool loses_large_packets;  /* a stream stops at the first one */
    bool includes_clients;     /* otherwise only streams to the peer port are affected */
};

/* Returns how long it takes until `size` bytes have passed a link that is busy until `*taken_until`, and advances that
   time. */
time_ns sim_impairment_take_bandwidth(const struct sim_impairment *impairment, size_t size, time_ns now,
                                      time_ns *taken_until);

/* Draws how often a packet is lost, and returns the time that its retransmissions take. `since_last_packet` and
   `in_flight_count` describe the stream. Only nodes set TCP_THIN_LINEAR_TIMEOUTS, so the sender matters too. */
time_ns sim_impairment_draw_losses(struct random *random, unsigned loss_per_mille, bool is_from_node,
                                   unsigned in_flight_count, time_ns since_last_packet);

#endif
