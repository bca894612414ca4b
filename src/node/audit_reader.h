/*
 * audit_reader.h - reads the authors of a node's latest revisions back from its audit log's files, after a restart.
 *
 * It reads backward, from the end of FILE through FILE.1, FILE.2 and so on, one block in each step, so that the caller
 * can write new lines in between. It skips whatever isn't this node's line about a revision, so the files may be corrupt,
 * truncated, or shared with other output. It opens only regular files.
 *
 * A wrong author is worse than none, and the files outlive the node's data. So the reader stops at a line
 * - from before the node's data directory was made, since a new or restored cluster uses the same revisions again;
 * - of another cluster than the newest line's;
 * - whose revision isn't below those that follow it. That also happens if the files are rotated meanwhile.
 */
#ifndef CORACLE_NODE_AUDIT_READER_H
#define CORACLE_NODE_AUDIT_READER_H

#include "base/audit_sink.h"

/* How much of the files is read at most. A log of mostly reads may have few revisions in it. */
#define AUDIT_READER_BYTES_MAX (256u * 1024 * 1024)

struct audit_reader;

/* `since` is a time in the format of the lines. The strings are borrowed until audit_reader_free. Does no I/O. */
struct audit_reader *audit_reader_new(const char *path, const char *node_id, const char *since);
void audit_reader_free(struct audit_reader *reader); /* may be NULL */

/* Reads one block. Returns false once there is nothing more to read. A file that can't be read ends the reading. */
bool audit_reader_step(struct audit_reader *reader);
/* Returns the authors that were found, which are borrowed until the next step. */
const struct audit_authors *audit_reader_authors(const struct audit_reader *reader);

#endif
