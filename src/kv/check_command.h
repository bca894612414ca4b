/*
 * check_command.h - decides whether a command may be applied: the alarms and the rights of its user must allow it.
 */
#ifndef CORACLE_KV_CHECK_COMMAND_H
#define CORACLE_KV_CHECK_COMMAND_H

#include "kv/command.h"

/* Returns ERR_OK if the alarms let this command be applied, else ERR_QUOTA or ERR_DIVERGED. */
enum error alarms_check(const struct alarms *alarms, const struct command *command);

/* Returns errors like users_check_read. A transaction needs the permissions for all of its conditions and operations,
   whichever of them are executed. */
enum error users_check(struct users *users, const struct store *store, const struct caller *caller,
                       const struct command *command);

#endif
