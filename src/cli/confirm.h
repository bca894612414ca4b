/*
 * confirm.h - asks the user before a command applies its plan.
 */
#ifndef CORACLE_CLI_CONFIRM_H
#define CORACLE_CLI_CONFIRM_H

#include <stdio.h>

#include "cli/remote.h"

/* Names the cluster, and reads the response from `input`. If that is NULL or no terminal, fails and names --yes. `state` begins an error, as in
   "nothing was changed". Returns an exit code, which is CLI_OK only if the user has agreed. */
int cli_confirm(const struct remote_options *cluster, FILE *input, const char *state);

#endif
