#include "replog/core/health_statement.h"

#include <sys/param.h>

#include "base/bytes.h"

/* All numbers are little-endian, and times are microseconds in 32 bits. */

enum { REPORT_IS_SETTLED = 1, REPORT_HAS_LEADER = 2, REPORT_SHEDS = 4, REPORT_IS_PAUSING = 8 };

static void append_report_time(struct buffer *out, time_ns time)
{
    buffer_append_u32(out, (uint32_t)(MIN(time, HEALTH_DOWN) / 1000));
}

static void append_figure(struct buffer *out, struct health_figure figure)
{
    append_report_time(out, figure.usual);
    append_report_time(out, figure.high);
}

static time_ns read_report_time(struct reader *reader)
{
    time_ns time = (time_ns)reader_u32(reader) * 1000;
    return MIN(time, HEALTH_DOWN);
}

static struct health_figure read_figure(struct reader *reader)
{
    time_ns usual = read_report_time(reader), high = read_report_time(reader);
    return (struct health_figure){usual, high};
}

void health_statement_encode(const struct health_statement *from, struct buffer *out)
{
    buffer_append_byte(out, (uint8_t)(from->is_settled * REPORT_IS_SETTLED | from->has_leader * REPORT_HAS_LEADER |
                                      from->sheds * REPORT_SHEDS | from->is_pausing * REPORT_IS_PAUSING));
    buffer_append_u64(out, from->against);
    append_report_time(out, from->hanging);
    append_figure(out, from->disk[HEALTH_SHORT]);
    append_figure(out, from->lag[HEALTH_SHORT]);
    append_figure(out, from->pause[HEALTH_SHORT]);
    buffer_append_byte(out, (uint8_t)from->link_count);
    for (uint32_t i = 0; i < from->link_count; i++) {
        buffer_append_u64(out, from->links[i].id);
        append_figure(out, from->links[i].time[HEALTH_SHORT]);
        buffer_append_byte(out, from->links[i].must_shed);
    }

    buffer_append_byte(out, from->penalties);
    append_figure(out, from->disk[HEALTH_LONG]);
    append_figure(out, from->lag[HEALTH_LONG]);
    append_figure(out, from->pause[HEALTH_LONG]);
    for (uint32_t i = 0; i < from->link_count; i++) append_figure(out, from->links[i].time[HEALTH_LONG]);
    for (enum health_span span = 0; span < HEALTH_SPAN_COUNT; span++) append_report_time(out, from->load[span]);
}

bool health_statement_decode(struct bytes data, struct health_statement *out)
{
    struct reader reader = reader_of(data);
    uint8_t flags = reader_u8(&reader);
    *out = (struct health_statement){.is_settled = flags & REPORT_IS_SETTLED,
                                     .has_leader = flags & REPORT_HAS_LEADER,
                                     .sheds = flags & REPORT_SHEDS,
                                     .is_pausing = flags & REPORT_IS_PAUSING};
    out->against = reader_u64(&reader);
    out->hanging = read_report_time(&reader);
    out->disk[HEALTH_SHORT] = read_figure(&reader);
    out->lag[HEALTH_SHORT] = read_figure(&reader);
    out->pause[HEALTH_SHORT] = read_figure(&reader);
    out->link_count = reader_u8(&reader);
    if (out->link_count > MEMBERS_MAX) return false;
    for (uint32_t i = 0; i < out->link_count; i++) {
        out->links[i].id = reader_u64(&reader);
        out->links[i].time[HEALTH_SHORT] = read_figure(&reader);
        out->links[i].must_shed = reader_u8(&reader) & 1;
    }

    out->penalties = reader_u8(&reader);
    out->disk[HEALTH_LONG] = read_figure(&reader);
    out->lag[HEALTH_LONG] = read_figure(&reader);
    out->pause[HEALTH_LONG] = read_figure(&reader);
    for (uint32_t i = 0; i < out->link_count; i++) out->links[i].time[HEALTH_LONG] = read_figure(&reader);
    for (enum health_span span = 0; span < HEALTH_SPAN_COUNT; span++) out->load[span] = read_report_time(&reader);
    return !reader.failed; /* a later release may append fields */
}
