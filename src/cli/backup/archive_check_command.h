/*
 * archive_check_command.h - `coracle archive check`: reads every file of an archive, and says what can be restored.
 */
#ifndef CORACLE_CLI_BACKUP_ARCHIVE_CHECK_COMMAND_H
#define CORACLE_CLI_BACKUP_ARCHIVE_CHECK_COMMAND_H

#include <stdbool.h>

/* Prints the result, and returns the exit code: CLI_OK if no file is corrupt and something can be restored. */
int archive_check_command(const char *place, const char *key_file, bool json);

#endif
