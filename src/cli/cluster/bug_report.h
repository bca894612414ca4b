/*
 * bug_report.h - collects what a bug report needs in a tar file: versions, what each member says about itself and the
 * cluster, settings, and the end of a log.
 *
 * Keys, values and secrets are left out. No route that is asked returns any. The log names keys only where a permission
 * was denied, so the rest of such a line is removed.
 */
#ifndef CORACLE_CLI_CLUSTER_BUG_REPORT_H
#define CORACLE_CLI_CLUSTER_BUG_REPORT_H

#include "cli/remote.h"

struct bug_report {
    const struct remote_options *remote;
    const char *config_file; /* of a node on this machine; may be NULL */
    const char *log_file;    /* NULL means the log of the service */
};

/* Writes the file, also if no node answers. Returns the command's exit code. */
int bug_report_write(const struct bug_report *report, const char *path);

/* Appends a line of a log without the keys in it. */
void bug_report_append_log_line(const char *line, struct buffer *out);

#endif
