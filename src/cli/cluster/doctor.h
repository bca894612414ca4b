/*
 * doctor.h - `coracle doctor --bundle`: writes a tar file for a bug report, with versions, each member's status and
 * metrics, settings, and the end of a log.
 *
 * Keys, values and secrets are omitted. The log contains keys only in "permission denied" and "request stats" lines,
 * which are truncated before the key. If the audit log goes to the same place, its lines are omitted.
 */
#ifndef CORACLE_CLI_CLUSTER_DOCTOR_H
#define CORACLE_CLI_CLUSTER_DOCTOR_H

#include "base/bytes.h"

/* Appends a line of the server log. If the line names a stored key, that key is removed. */
void bug_report_append_log_line(const char *line, struct buffer *out);

#endif
