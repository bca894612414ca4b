/*
 * import_print.h - the text and the JSON that describe the plan of an import.
 *
 * Values appear only with `shows_values`, which needs key_plan.keeps_present_values. The steps must be in the order of
 * their keys.
 */
#ifndef CORACLE_CLI_CONFIG_IMPORT_PRINT_H
#define CORACLE_CLI_CONFIG_IMPORT_PRINT_H

#include "dump/import_plan.h"

/* Prints each step, the totals, and what the import leaves out. */
void import_print_plan(const struct import_plan *plan, bool shows_values);
/* Prints the steps that had to be skipped, and the totals of those that are done, which may be in any order. */
void import_print_outcome(const struct import_plan *plan);
void import_print_json(const struct import_plan *plan, bool shows_values);

#endif
