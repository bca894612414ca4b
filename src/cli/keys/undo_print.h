/*
 * undo_print.h - the text and the JSON that describe the plan of an undo.
 */
#ifndef CORACLE_CLI_KEYS_UNDO_PRINT_H
#define CORACLE_CLI_KEYS_UNDO_PRINT_H

#include "plan/result_judge.h"

/* Appends the steps, their totals, and advice. `time` is the point in time that is reverted to, or NULL if only its
   revision is known. The steps must be in the order of their keys. */
void undo_append_plan(const struct key_plan *plan, const struct undo_verdict *verdict, const char *time,
                      struct buffer *out);
/* Appends one line. */
void undo_append_step(const struct key_step *step, struct buffer *out);
/* Appends one line with the totals of the steps that are done. */
void undo_append_outcome(const struct key_plan *plan, struct buffer *out);
/* `protected_count` is the number of volumes whose policy the command has changed. */
void undo_append_json(const struct key_plan *plan, const struct undo_verdict *verdict, uint64_t protected_count,
                      struct buffer *out);

/* Returns the action's name in JSON. */
const char *undo_action_name(enum undo_action action);
/* Counts the steps before the index `end`. */
void undo_count_actions(const struct key_plan *plan, size_t end, uint64_t counts[static UNDO_ACTION_COUNT]);

/* Returns why a value in this format can't be read, such as "encrypted". */
const char *undo_format_name(enum kubernetes_format format);

#endif
