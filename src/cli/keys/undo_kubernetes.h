/*
 * undo_kubernetes.h - the steps of `coracle undo` for Kubernetes' keys (plan/kubernetes_undo.h), with their messages. Each
 * function that returns an int prints its error, and returns an exit code. Without plan.api_prefix, they do nothing.
 */
#ifndef CORACLE_CLI_KEYS_UNDO_KUBERNETES_H
#define CORACLE_CLI_KEYS_UNDO_KUBERNETES_H

#include "cli/keys/undo_command.h"

/* Protects all volumes, unless this undo can't harm one. It may be called again, for volumes that are newer. */
int undo_protect_volumes(struct undo_command *undo);

/* Rejects what needs no plan to be recognized, verifies the pause, and builds the plan and the verdict. Without
   plan.api_prefix, it only rejects OpenShift's second prefix. */
int undo_plan_kubernetes(struct undo_command *undo);

/* Fails if the result wouldn't last, unless the user has passed --force. */
int undo_obey_rejections(const struct undo_command *undo);
/* Fails unless the objects are back, and will stay. `has_run` says that the verdict is from after the writes. */
int undo_report_shortfalls(const struct undo_command *undo, bool has_run);

/* Prints the command's last line, which says what is left to do. */
void undo_print_last_line(const struct undo_command *undo, int exit_code);

#endif
