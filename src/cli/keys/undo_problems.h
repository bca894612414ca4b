/*
 * undo_problems.h - the text and the JSON for the judge's verdict on an undo (plan/result_judge.h).
 */
#ifndef CORACLE_CLI_KEYS_UNDO_PROBLEMS_H
#define CORACLE_CLI_KEYS_UNDO_PROBLEMS_H

#include "plan/result_judge.h"

/* Appends what is wrong, and what would help, as one line without its end. */
void undo_append_problem(const struct key_plan *plan, const struct undo_problem *problem, struct buffer *out);
/* Appends an indented line for each problem with this weight, up to a limit. */
void undo_append_problems(const struct key_plan *plan, const struct undo_verdict *verdict, enum problem_weight weight,
                          struct buffer *out);
/* Appends the member "problems" to a JSON object. */
void undo_append_problems_json(const struct key_plan *plan, const struct undo_verdict *verdict, struct buffer *out);

#endif
