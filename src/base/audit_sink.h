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

/* A node remembers the authors of this many revisions, as long as their distinct fields fit into this size. */
#define AUDIT_AUTHORS_COUNT_MAX 65536u
#define AUDIT_AUTHORS_BYTES_MAX (8u * 1024 * 1024)

struct audit_author {
    int64_t revision;
    struct bytes fields; /* those of the revision's line that describe its client, in the form that `write` takes */
};

struct audit_authors {
    uint64_t cluster_id;
    struct audit_author *items; /* the newest revision first */
    uint32_t count;
};

struct audit_sink {
    /* Queues one line of the audit log. `fields` is borrowed, and holds the members of a JSON object, each preceded by
       a comma. The sink adds the time, the node name and a sequence number. Low-priority lines (`is_minor`) may fill
       only half of the queue. */
    void (*write)(struct audit_sink *sink, struct bytes fields, bool is_minor);
    struct audit_sink_state (*state)(struct audit_sink *sink);
    /* Once the sink has read back the lines of this node's earlier runs, passes their authors to `take`, which borrows
       them. It does so only once. They may include revisions of this run. */
    void (*poll_authors)(struct audit_sink *sink, void (*take)(void *user, const struct audit_authors *authors),
                         void *user);
};

#endif
