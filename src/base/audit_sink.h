/*
 * audit_sink.h - the output interface of the audit log (api/audit/audit.h). No function blocks on disk I/O.
 */
#ifndef CORACLE_BASE_AUDIT_SINK_H
#define CORACLE_BASE_AUDIT_SINK_H

#include "base/bytes.h"

struct audit_sink_state {
    uint64_t lines_written;
    uint64_t lines_missing; /* dropped because the queue was full or a write failed */
    uint64_t gap_count;     /* gaps in which an unknown number of lines was lost */
    const char *gap_reason; /* cause of the last gap; a static string */
    char problem[80];       /* error of the last write attempt; "" if it succeeded */
};

struct audit_sink {
    /* Queues one line of the audit log. `fields` is borrowed, and holds the members of a JSON object, each preceded by
       a comma. The sink adds the time, the node name and a sequence number. Low-priority lines (`is_minor`) may fill
       only half of the queue. */
    void (*write)(struct audit_sink *sink, struct bytes fields, bool is_minor);
    struct audit_sink_state (*state)(struct audit_sink *sink);
};

#endif
