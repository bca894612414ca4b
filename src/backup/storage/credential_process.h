/*
 * credential_process.h - runs the command that an AWS profile names in `credential_process`.
 */
#ifndef CORACLE_BACKUP_STORAGE_CREDENTIAL_PROCESS_H
#define CORACLE_BACKUP_STORAGE_CREDENTIAL_PROCESS_H

#include "base/bytes.h"
#include "base/error.h"

#define CREDENTIAL_PROCESS_OUTPUT_BYTES_MAX 65536u

/*
 * Runs `command` with /bin/sh, and appends its standard output to `out`. It gets no input. Its error output is dropped,
 * and `text` doesn't repeat the command, since both may contain secrets.
 *   ERR_CONFIG          the command can't be run, or prints too much
 *   ERR_NO_PERMISSION   it has failed
 *   ERR_NETWORK         it has timed out, and its process group was killed
 *   ERR_IO              the system can't start a process now
 */
enum error credential_process_run(const char *command, unsigned timeout_ms, struct buffer *out, char *text);

#endif
