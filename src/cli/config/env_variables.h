/*
 * env_variables.h - turns the keys below some prefixes into a program's environment, for `coracle env`.
 *
 * The program gets all of the keys or none, and no credential of Coracle's. Messages name keys and variables, never values.
 */
#ifndef CORACLE_CLI_CONFIG_ENV_VARIABLES_H
#define CORACLE_CLI_CONFIG_ENV_VARIABLES_H

#include "cli/call.h"

enum env_outcome {
    ENV_OK,
    ENV_READ_FAILED, /* a request has failed, or a signal has arrived; the session has the reason */
    ENV_EMPTY,       /* a prefix has no keys */
    ENV_INVALID,     /* some keys can't be variables */
};

/* The caller zeroes it before the first use, and frees the two buffers. */
struct env_state {
    /* Each variable as NAME=VALUE and a zero byte, inherited ones included. Equal variables give equal bytes. */
    struct buffer variables;
    struct buffer problems; /* a line for each, after ENV_EMPTY and ENV_INVALID */
    int64_t revision;
    uint64_t cluster_id;
};

/* Reads the prefixes, which are the run's arguments, at one revision. For each variable, the last prefix that has it wins.
   Unless `overrides` is set, a key that would change an inherited variable is invalid. */
enum env_outcome env_variables_read(struct call_run *run, bool overrides, struct env_state *out);

/* Returns the list for execve, which points into `variables`. The caller frees it with mem_free. */
char **env_variables_list(const struct buffer *variables);

/* Prints why the program wasn't started, given an error of os/process.h, and returns the exit code. */
int env_fail_to_run(const char *program, enum error error, const char *reason);

#endif
