/*
 * target_name.h - the name under which a cluster remembers an archive target.
 */
#ifndef CORACLE_BACKUP_TARGET_NAME_H
#define CORACLE_BACKUP_TARGET_NAME_H

#include "api/backup_report.h"

#define BACKUP_TARGET_SERVER_SEPARATOR '@'

/* Writes "s3://BUCKET/PREFIX", with "@HOST:PORT" if an endpoint is configured, or "HOST:/absolute/path" for a directory:
   the same bucket on two servers, or the same path on two machines, may be two archives. A container's host name
   changes with each start, so it is left out. Symbolic links aren't resolved, so the name doesn't depend on what is
   mounted. Returns `out`. */
const char *backup_target_name(const char *location, char out[static BACKUP_TARGET_BYTES]);

#endif
