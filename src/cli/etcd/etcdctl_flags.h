/*
 * etcdctl_flags.h - the flags that all of etcdctl's commands have, and their ETCDCTL_ variables.
 */
#ifndef CORACLE_CLI_ETCD_ETCDCTL_FLAGS_H
#define CORACLE_CLI_ETCD_ETCDCTL_FLAGS_H

#include "cli/call.h"

/* Returns the flags. Reading them sets values for ctl_apply_flags. */
struct call_flags ctl_common_flags(void);
/* Returns the variables as flags, followed by the arguments, so that real flags replace the variables. */
char **ctl_with_variables(struct arena *arena, int *count, char **arguments);

/* Applies the flags. Returns CTL_OK, or the program's exit code after printing what is wrong. */
int ctl_apply_flags(struct call_run *run);
/* Sends all later requests to this endpoint only, in a new session. Returns false after printing why that isn't
   possible. */
bool ctl_use_endpoint(struct call_run *run, const char *endpoint);

#endif
