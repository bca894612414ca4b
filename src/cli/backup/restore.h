/*
 * restore.h - makes a node's first data from a snapshot, or from an etcd's data.
 */
#ifndef CORACLE_CLI_BACKUP_RESTORE_H
#define CORACLE_CLI_BACKUP_RESTORE_H

#include "node/config.h"
#include "replog/cluster/configuration.h"

/* Flags that say how the file's data are changed. */
enum restore_what {
    RESTORE_STATE = 0,         /* the newest state as a new beginning: revisions begin far above the file's */
    RESTORE_WITHOUT_USERS = 1, /* without users, roles and authentication */
    RESTORE_HISTORY = 2,       /* revisions continue where the file's end, and older versions can be read */
};

/* Prints the result, and returns the command's exit code. */
int restore_node(const char *file, unsigned what, const struct config *config, struct configuration *cluster);

#endif
