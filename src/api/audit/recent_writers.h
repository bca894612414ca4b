/*
 * recent_writers.h - who made the newest revisions that were requested through this member. A ring in memory, for
 * GET /v1/audit. It begins empty at each start.
 */
#ifndef CORACLE_API_AUDIT_RECENT_WRITERS_H
#define CORACLE_API_AUDIT_RECENT_WRITERS_H

#include "base/bytes.h"
#include "base/types.h"

/* The oldest revisions are forgotten above either limit. */
#define RECENT_WRITERS_COUNT_MAX 65536u
#define RECENT_WRITERS_BYTES_MAX (8u * 1024 * 1024)
/* The size at which an answer ends, and says where to go on. */
#define RECENT_WRITERS_RESPONSE_BYTES (1024u * 1024)

struct recent_writer;

/* All zero is empty. */
struct recent_writers {
    struct recent_writer *ring;
    uint32_t first, count;
    size_t bytes;
};

/* `fields` are members of a JSON object, each with a comma before it, and are copied. Revisions must grow. */
void recent_writers_add(struct recent_writers *writers, store_revision revision, struct bytes fields);
/* Appends "changes", with the revisions from `from` to `to`, oldest first. Appends "next_revision" if some of them had
   no room. */
void recent_writers_append(const struct recent_writers *writers, store_revision from, store_revision to,
                           struct buffer *out);
void recent_writers_free(struct recent_writers *writers);

#endif
