#ifndef CORACLE_BACKUP_TARGET_NAME_H
#define CORACLE_BACKUP_TARGET_NAME_H

#include "api/backup_report.h"

#define BACKUP_TARGET_SERVER_SEPARATOR '@'

/* Writes the name under which the cluster tracks this target, and returns `out`. It is "s3://BUCKET/PREFIX", plus
   "@HOST:PORT" with a custom endpoint, or "HOST:/absolute/path" for a directory: the same bucket on two servers, or the
   same path on two hosts, may be two archives. In a container, the host name is omitted, since it changes with each
   start. Symbolic links aren't resolved, so the name doesn't depend on what is mounted. */
const char *backup_target_name(const char *location, char out[static BACKUP_TARGET_BYTES]);

#endif
