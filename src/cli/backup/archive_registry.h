/*
 * archive_registry.h - `coracle archive list` and `coracle archive forget`: the archives and the last backup that a
 * cluster remembers (/v1/backups). `arguments` begins after the command's name. Both return the exit code.
 */
#ifndef CORACLE_CLI_BACKUP_ARCHIVE_REGISTRY_H
#define CORACLE_CLI_BACKUP_ARCHIVE_REGISTRY_H

int archive_list_command(int argument_count, char **arguments);
int archive_forget_command(int argument_count, char **arguments);

#endif
