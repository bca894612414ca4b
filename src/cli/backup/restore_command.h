/*
 * restore_command.h - a restore with the output of `coracle restore`, which `etcdutl snapshot restore` shares.
 */
#ifndef CORACLE_CLI_BACKUP_RESTORE_COMMAND_H
#define CORACLE_CLI_BACKUP_RESTORE_COMMAND_H

#include "backup/restore/restore.h"

/* `what` has flags of enum restore_flags. Prints the result, and returns the command's exit code. */
int restore_node(const char *file, unsigned what, const struct config *config, const struct configuration *cluster);

#endif
