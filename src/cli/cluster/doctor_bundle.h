/*
 * doctor_bundle.h - `coracle doctor --bundle`: writes a tar file for a bug report, with versions, each member's status
 * and metrics, settings, and the end of a log.
 *
 * Keys, values and secrets are omitted. The log contains keys only in "permission denied" and "request stats" lines,
 * which are truncated before the key. If the audit log goes to the same place, its lines are omitted.
 */
#ifndef CORACLE_CLI_CLUSTER_DOCTOR_BUNDLE_H
#define CORACLE_CLI_CLUSTER_DOCTOR_BUNDLE_H

#include "base/bytes.h"
#include "cli/backup/new_file.h"

/* The values of --config-file and --log, or NULL. Without --log, the bundle includes the systemd journal. */
extern const char *bundle_config_file, *bundle_log_file;

/* The callback for new_file_create; `user` is the struct remote_options. */
int bundle_write_report(void *user, struct new_file *tar);

/* Appends a line of the server log. If the line names a stored key, that key is removed. */
void bug_report_append_log_line(const char *line, struct buffer *out);

#endif
