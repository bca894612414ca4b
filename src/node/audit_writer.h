/*
 * audit_writer.h - writes the audit log to a file or to syslog, on a dedicated thread.
 *
 * The core thread only appends to an in-memory queue. Four times per second, the audit thread drains the queue, writes
 * it, and syncs the file. Lines that don't fit into the queue, or that can't be written, are counted. When writing
 * resumes, they are reported by one line with the action "lines_missing".
 *
 * Sometimes the number of lost lines is unknown. Such a gap is reported as "lines_missing" with a reason instead of a
 * count. Gaps are detected in two ways:
 *
 * - Before each write, the thread checks whether the file was deleted, truncated, or moved without SIGUSR1.
 * - A marker file next to the Raft state records how the previous run left the audit log: "open" (it crashed, or
 *   couldn't write its last lines), "off" (it ran without an audit log), or "closed SIZE". A node that never had an
 *   audit log has no marker.
 *
 * The marker's second line is the time since which this data directory has had the audit log. The thread reads the
 * authors of the revisions since then back from the files (audit_reader.h), between its writes.
 *
 * A file that reaches its size limit is rotated to FILE.1, FILE.1 to FILE.2, and so on. SIGUSR1 reopens the file, for
 * tools such as logrotate. The node's logger (os/log_output.h) isn't suitable for this, because it writes
 * synchronously on the calling thread.
 */
#ifndef CORACLE_NODE_AUDIT_WRITER_H
#define CORACLE_NODE_AUDIT_WRITER_H

#include "base/audit_sink.h"
#include "base/error.h"
#include "node/config.h"
#include "os/loop.h"

/* Returns the audit log's path, borrowed from `config`, or NULL if it is off or goes to syslog. */
const char *audit_writer_file(const struct config *config);
/* Opens the audit log, and starts its thread. Sets *out to NULL if no audit log is configured. Errors, described in
   `text`: ERR_CONFIG if the log can't be opened; ERR_OVERLOADED if the thread can't be created. */
enum error audit_writer_open(const struct config *config, struct os_loop *loop, struct audit_sink **out,
                             char text[static ERROR_TEXT_BYTES]);
/* Reports audit lines that the previous run of the node might have lost, and durably updates the marker file. Call it
   after the data directory is locked and before any request is served, even if `sink` is NULL. Returns ERR_IO if the
   marker can't be written. */
enum error audit_writer_resume(struct audit_sink *sink, const struct config *config,
                               char text[static ERROR_TEXT_BYTES]);
/* Flushes the queue, and frees the writer. Returns false if that timed out because the disk hangs. Call it before the
   loop is freed. `sink` may be NULL. */
bool audit_writer_close(struct audit_sink *sink);

#endif
