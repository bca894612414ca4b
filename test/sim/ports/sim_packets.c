#include "test/sim/ports/sim_packets.h"

#include "base/mem.h"

#define SPLIT_NS_MAX ((time_ns)200 * 1000)

struct sim_segment {
    time_ns arrival;
    size_t size;
};

void sim_packets_free(struct sim_packets *packets)
{
    buffer_free(&packets->bytes);
    mem_free(packets->segments);
}

void sim_packets_clear(struct sim_packets *packets)
{
    buffer_clear(&packets->bytes);
    packets->start = packets->in_flight = 0;
    packets->segment_first = packets->segment_count = 0;
}

void sim_packets_drop_queued(struct sim_packets *packets)
{
    packets->bytes.size = packets->start + packets->in_flight;
}

size_t sim_packets_queued(const struct sim_packets *packets)
{
    return packets->bytes.size - packets->start - packets->in_flight;
}

void sim_packets_send(struct sim_packets *packets, time_ns arrival, size_t size)
{
    if (packets->segment_count == packets->segment_capacity) {
        uint32_t capacity = packets->segment_capacity == 0 ? 8 : packets->segment_capacity * 2;
        struct sim_segment *segments = mem_alloc(capacity * sizeof *segments);
        for (uint32_t i = 0; i < packets->segment_count; i++) {
            segments[i] = packets->segments[(packets->segment_first + i) % packets->segment_capacity];
        }
        mem_free(packets->segments);
        packets->segments = segments;
        packets->segment_capacity = capacity;
        packets->segment_first = 0;
    }
    uint32_t slot = (packets->segment_first + packets->segment_count++) % packets->segment_capacity;
    packets->segments[slot] = (struct sim_segment){.arrival = arrival, .size = size};
    packets->last_arrival = arrival;
    packets->in_flight += size;
}

void sim_packets_delay(struct sim_packets *packets, time_ns at)
{
    for (uint32_t i = 0; i < packets->segment_count; i++) {
        struct sim_segment *segment = &packets->segments[(packets->segment_first + i) % packets->segment_capacity];
        if (segment->arrival < at) segment->arrival = at;
    }
    if (packets->last_arrival < at) packets->last_arrival = at;
}

time_ns sim_packets_next_arrival(const struct sim_packets *packets)
{
    return packets->segments[packets->segment_first].arrival;
}

struct bytes sim_packets_arrived(const struct sim_packets *packets, time_ns now)
{
    size_t arrived = 0;
    for (uint32_t i = 0; i < packets->segment_count; i++) {
        const struct sim_segment *segment =
            &packets->segments[(packets->segment_first + i) % packets->segment_capacity];
        if (segment->arrival > now) break;
        arrived += segment->size;
    }
    return arrived > 0 ? bytes_of(packets->bytes.data + packets->start, arrived) : (struct bytes){0};
}

void sim_packets_consume(struct sim_packets *packets, size_t size, time_ns now, bool slow, time_ns slow_gap,
                         struct random *random)
{
    packets->start += size;
    packets->in_flight -= size;
    for (size_t left = size; left > 0;) {
        struct sim_segment *segment = &packets->segments[packets->segment_first];
        size_t taken = segment->size < left ? segment->size : left;
        segment->size -= taken;
        left -= taken;
        if (segment->size > 0) {
            time_ns gap = slow ? slow_gap : (time_ns)random_below(random, (uint64_t)SPLIT_NS_MAX);
            segment->arrival = now + gap;
            /* The rest of a split segment arrives later, and so does everything after it. */
            for (uint32_t i = 1; i < packets->segment_count; i++) {
                struct sim_segment *later =
                    &packets->segments[(packets->segment_first + i) % packets->segment_capacity];
                if (later->arrival < segment->arrival) later->arrival = segment->arrival;
            }
            if (packets->last_arrival < segment->arrival) packets->last_arrival = segment->arrival;
            break;
        }
        packets->segment_first = (packets->segment_first + 1) % packets->segment_capacity;
        packets->segment_count--;
    }
    for (uint32_t i = 0; slow && i < packets->segment_count; i++) {
        struct sim_segment *left = &packets->segments[(packets->segment_first + i) % packets->segment_capacity];
        if (left->arrival < now + slow_gap) left->arrival = now + slow_gap;
        if (packets->last_arrival < left->arrival) packets->last_arrival = left->arrival;
    }
    if (packets->start == packets->bytes.size) {
        buffer_clear(&packets->bytes);
        packets->start = 0;
    } else if (packets->start > 64 * 1024 && packets->start > packets->bytes.size / 2) {
        buffer_consume(&packets->bytes, packets->start);
        packets->start = 0;
    }
}
