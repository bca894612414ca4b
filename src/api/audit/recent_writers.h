/*
 * ---- recent writers: an in-memory ring of who wrote the latest revisions, for GET /v1/audit ----
 */
#ifndef CORACLE_API_AUDIT_RECENT_WRITERS_H
#define CORACLE_API_AUDIT_RECENT_WRITERS_H

#include "base/bytes.h"
#include "base/types.h"

/* The oldest revisions are dropped above either limit. */
#define RECENT_WRITERS_COUNT_MAX 65536u
#define RECENT_WRITERS_BYTES_MAX (8u * 1024 * 1024)
/* The page size of a response. */
#define RECENT_WRITERS_RESPONSE_BYTES (1024u * 1024)

struct recent_writer;

/* Zero-initialized means empty. */
struct recent_writers {
    struct recent_writer *ring;
    uint32_t first, count;
    size_t bytes;
};

/* `fields` are JSON fields, each starting with a comma, and are copied. Revisions must increase. */
void recent_writers_add(struct recent_writers *writers, store_revision revision, struct bytes fields);
/* Appends "changes": the writers of the revisions `from` to `to`, oldest first. Also appends "next_revision" if they
   don't all fit into one page. */
void recent_writers_append(const struct recent_writers *writers, store_revision from, store_revision to,
                           struct buffer *out);
void recent_writers_free(struct recent_writers *writers);

#endif
