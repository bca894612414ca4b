/*
 * undo_print.h - the text and the JSON that describe the plan of an undo.
 */
#ifndef CORACLE_CLI_KEYS_UNDO_PRINT_H
#define CORACLE_CLI_KEYS_UNDO_PRINT_H

#include "cli/keys/undo_plan.h"

/* Appends the steps, their totals, and advice. `time` is the point in time that is reverted to, or NULL if only its
   revision is known. The steps must be in the order of their keys. */
void undo_append_plan(const struct undo_plan *plan, const char *time, struct buffer *out);
/* Appends one line. */
void undo_append_step(const struct undo_step *step, struct buffer *out);
/* Appends one line with the totals of the steps that are done. */
void undo_append_outcome(const struct undo_plan *plan, struct buffer *out);
void undo_append_json(const struct undo_plan *plan, struct buffer *out);

#endif
