/*
 * ---- running credential_process ----
 */
#ifndef CORACLE_BACKUP_STORAGE_CREDENTIAL_PROCESS_H
#define CORACLE_BACKUP_STORAGE_CREDENTIAL_PROCESS_H

#include "base/bytes.h"
#include "base/error.h"

#define CREDENTIAL_PROCESS_OUTPUT_BYTES_MAX 65536u

/*
 * Runs `command` with /bin/sh, and appends its stdout to `out`. Its stdin and stderr are /dev/null, and `text` doesn't
 * include the command, since stderr and the command may contain secrets.
 *   ERR_CONFIG          the command can't be run, or prints too much
 *   ERR_NO_PERMISSION   the command failed
 *   ERR_NETWORK         the command timed out, and its process group was killed
 *   ERR_IO              the system can't start a process now
 */
enum error credential_process_run(const char *command, unsigned timeout_ms, struct buffer *out, char *text);

#endif
