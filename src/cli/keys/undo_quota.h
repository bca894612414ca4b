/*
 * undo_quota.h - checks before an undo or an import that its writes fit into the cluster's quotas, so that it doesn't stop halfway.
 */
#ifndef CORACLE_CLI_KEYS_UNDO_QUOTA_H
#define CORACLE_CLI_KEYS_UNDO_QUOTA_H

#include "cli/call.h"
#include "plan/key_plan.h"

/* Returns an exit code, and prints the error if the plan doesn't fit. If a quota can't be checked, warns and succeeds.
   The steps must be in the order of their keys. `state` begins the error, as in "nothing was changed". */
int undo_check_quotas(struct call_run *run, const struct key_plan *plan, const char *state);

#endif
