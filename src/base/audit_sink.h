/*
 * audit_sink.h - where the lines of the audit log go (api/audit/audit.h). No function waits for a disk.
 */
#ifndef CORACLE_BASE_AUDIT_SINK_H
#define CORACLE_BASE_AUDIT_SINK_H

#include "base/bytes.h"

struct audit_sink_state {
    uint64_t lines_written;
    uint64_t lines_missing; /* the queue had no room for them, or writing failed */
    uint64_t gap_count;     /* gaps of an unknown number of lines */
    const char *gap_reason; /* of the last gap; a static string */
    char problem[80];       /* why the last try to write failed; "" if it succeeded */
};

struct audit_sink {
    /* Queues one line. `fields` are members of a JSON object, each with a comma before it, and are borrowed. The sink
       adds the time, the node's name, and a sequence number. Minor lines may fill only half of the queue. */
    void (*write)(struct audit_sink *sink, struct bytes fields, bool is_minor);
    struct audit_sink_state (*state)(struct audit_sink *sink);
};

#endif
