/*
 * call_table.h - the table of calls: what `coracle put` and `etcdctl put` have in common.
 */
#ifndef CORACLE_CLI_CALL_TABLE_H
#define CORACLE_CLI_CALL_TABLE_H

#include "cli/call.h"

/* Runs `coracle COMMAND …`, where the command is a call such as "put" or a group of calls such as "lease". `arguments`
   begins after it. Returns the exit code. */
int call_command(const char *command, int argument_count, char **arguments);
/* Returns a few words on such a command, for lists. */
const char *call_summary(const char *command);

#endif
