#include "test/sim/ports/sim_impairment.h"

#include <sys/param.h>

/* TCP's first retransmission timeout, which then doubles. */
#define RETRANSMIT_NS (200 * TIME_NS_PER_MS)
#define RETRANSMIT_DOUBLINGS_MAX 4u
/* TCP_THIN_LINEAR_TIMEOUTS: with fewer packets in flight than this, the first timeouts don't double. */
#define THIN_PACKETS_LIMIT 4u
#define THIN_LINEAR_COUNT 6u

time_ns sim_impairment_take_bandwidth(const struct sim_impairment *impairment, size_t size, time_ns now,
                                      time_ns *taken_until)
{
    if (impairment->bytes_per_second == 0) return 0;
    *taken_until = MAX(*taken_until, now) + (time_ns)(size * TIME_NS_PER_S / impairment->bytes_per_second);
    return *taken_until - now;
}

time_ns sim_impairment_draw_losses(struct random *random, unsigned loss_per_mille, bool is_from_node,
                                   unsigned in_flight_count, time_ns since_last_packet)
{
    if (loss_per_mille == 0 || !random_chance(random, loss_per_mille)) return 0;

    /* On a busy stream, the next packets reveal the first loss before the timeout does (RFC 8985). */
    time_ns delay = MIN(2 * since_last_packet, RETRANSMIT_NS);

    unsigned linear = is_from_node && in_flight_count < THIN_PACKETS_LIMIT ? THIN_LINEAR_COUNT : 0;
    for (unsigned i = 0; i < linear + RETRANSMIT_DOUBLINGS_MAX && random_chance(random, loss_per_mille); i++)
        delay += RETRANSMIT_NS << (MAX(i, linear) - linear);
    return delay;
}
