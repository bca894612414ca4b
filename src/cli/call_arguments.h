/*
 * call_arguments.h - reads the flags and arguments of a call, and writes its help.
 */
#ifndef CORACLE_CLI_CALL_ARGUMENTS_H
#define CORACLE_CLI_CALL_ARGUMENTS_H

#include "cli/call.h"

/* Returns the call's usage, which begins with its name. */
const char *call_usage(const struct call *call, bool as_etcdctl);
/* Returns the length of the name at its beginning. */
size_t call_name_bytes(const char *usage);

/* Reads the flags and arguments after the call's name. `common` has the flags that all calls of the program have. Returns
   false if the program ends here, with run->exit_code. */
bool call_read_arguments(struct call_run *run, const struct call *call, struct call_flags common, int count,
                         char **words);

#endif
