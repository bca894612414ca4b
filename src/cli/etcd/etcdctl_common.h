/*
 * etcdctl_common.h - what etcdctl's commands share: the global flags with their ETCDCTL_ variables, and table output.
 */
#ifndef CORACLE_CLI_ETCD_ETCDCTL_COMMON_H
#define CORACLE_CLI_ETCD_ETCDCTL_COMMON_H

#include "base/arena.h"
#include "cli/call.h"

/* Returns the global flags. Parsing them sets the values that ctl_apply_flags uses. */
struct call_flags ctl_common_flags(void);
/* Returns the ETCDCTL_ variables converted to flags, followed by the arguments, so that explicit flags override
   variables. The array is allocated in `arena`; *count is updated. */
char **ctl_with_variables(struct arena *arena, int *count, char **arguments);

/* Applies the global flags to `run`. Returns CTL_OK, or prints the error and returns the exit code. */
int ctl_apply_flags(struct call_run *run);
/* Replaces the session with one for this endpoint only. On failure, prints the error and returns false. */
bool ctl_use_endpoint(struct call_run *run, const char *endpoint);

#endif
