/*
 * audit_writer.h - writes the audit log to a file or to syslog, on a thread of its own.
 *
 * The core thread only appends to a queue in memory. Four times a second the thread takes the whole queue, writes it and
 * syncs the file. Lines for which the queue has no room, or which can't be written, are counted. Once writing goes on, a
 * line with the action "lines_missing" stands in their place.
 *
 * Lines can also get lost in unknown numbers. Such a gap is marked by "lines_missing" with a reason instead of a count:
 *
 *   - Each round checks whether the file was deleted or truncated, or moved without SIGUSR1.
 *   - A marker file beside the raft state says how the last run left the log: "open" (it crashed, or couldn't write its
 *     last lines), "off" (it ran without an audit log), or "closed SIZE". A node that never had an audit log has none.
 *
 * A file that has reached its size becomes FILE.1, FILE.1 becomes FILE.2, and so on. SIGUSR1 opens the file again, for
 * programs like logrotate. The node's logger (os/log_output.h) can't do this work: it has no queue, and writes on the
 * thread that calls it.
 */
#ifndef CORACLE_NODE_AUDIT_WRITER_H
#define CORACLE_NODE_AUDIT_WRITER_H

#include "base/audit_sink.h"
#include "base/error.h"
#include "node/config.h"
#include "os/loop.h"

/* Sets *out to NULL if the config asks for no audit log. Errors: ERR_CONFIG if the log can't be opened, ERR_OVERLOADED
   if the system refuses a thread. */
enum error audit_writer_open(const struct config *config, struct os_loop *loop, struct audit_sink **out,
                             char text[static ERROR_TEXT_BYTES]);
/* Marks a gap if the last run has left one, and durably replaces the marker file. Call it once the data directory is
   locked, before any request is served, also if `sink` is NULL. Error: ERR_IO. */
enum error audit_writer_resume(struct audit_sink *sink, const struct config *config,
                               char text[static ERROR_TEXT_BYTES]);
/* Writes what is queued, and frees the writer. Returns false if it gave up, because the disk hangs. Call it before the
   loop is freed. `sink` may be NULL. */
bool audit_writer_close(struct audit_sink *sink);

#endif
