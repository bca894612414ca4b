/*
 * cli.h - what all commands share: exit codes, errors, output, flags and files.
 *
 * All commands use the same exit codes, so that a script can distinguish a missing key from an unreachable cluster. A
 * command that runs another program returns that program's exit code.
 * The result goes to stdout, everything else to stderr.
 */
#ifndef CORACLE_CLI_CLI_H
#define CORACLE_CLI_CLI_H

#include "base/bytes.h"
#include "base/error.h"
#include "base/options.h"

enum cli_exit {
    CLI_OK = 0,
    CLI_FAILED = 1,      /* any other failure */
    CLI_USAGE = 2,       /* the arguments or the configuration are wrong */
    CLI_NOT_FOUND = 3,   /* there is no such key, lease, member, user or role */
    CLI_UNAVAILABLE = 4, /* no node could be reached, or none could answer in time; a later attempt may succeed */
};
/* The text in `coracle help` and in the help of the commands. */
#define CLI_EXIT_TEXT                                                                                                  \
    "Exit codes: 0 success; 1 failure; 2 wrong arguments; 3 no such key, lease, member, user or role;\n"               \
    "4 no node could answer in time (stderr says whether the request may have taken effect).\n"

/* Returns the exit code for a failure, never CLI_OK. */
enum cli_exit cli_exit_of(enum error error);

/* A command below another one, such as `coracle lease grant`. */
struct cli_subcommand {
    const char *name;
    int (*run)(int argument_count, char **arguments);
    const char *summary; /* NULL if this is a second name of a listed command */
};
/* Runs the subcommand that the first argument names. Otherwise prints the list of subcommands. `about` is a sentence
   for the help, with its line end. */
int cli_run_subcommand(const char *command, const char *about, const struct cli_subcommand *rows, size_t row_count,
                       int argument_count, char **arguments);

/* Returns static text such as "0.1.0". */
const char *cli_version(void);

/* Returns the path of the running program, for starting it again; owned by the caller. Returns "coracle" if the system
   doesn't tell the path. */
char *cli_executable_path(void);

/* Calls options_parse, and prints the help or all problems. If the outcome isn't OPTIONS_OK, the command ends with
   cli_exit_of_options. */
enum options_outcome cli_read_options(const struct option_table *table, int argument_count, char **arguments,
                                      const char **positional, size_t *positional_count);
int cli_exit_of_options(enum options_outcome outcome);

/* Returns the ending of a noun after this number: "1 key", "2 keys". */
static inline const char *cli_plural(uint64_t count)
{
    return count == 1 ? "" : "s";
}

/* Makes all errors begin with "Error: ", as those of etcd's programs do. */
void cli_fail_as_etcd(void);
/* Prints "coracle: …" to stderr and returns `code`, so that a command can `return cli_fail(…)`. */
int cli_fail(int code, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* Prints a failure. With `json`, {"error": {"code", "message"}} goes to stdout; otherwise the text is printed as by
   cli_fail. Returns cli_exit_of(error). */
int cli_fail_with(bool json, enum error error, const char *format, ...) __attribute__((format(printf, 3, 4)));
/* Does the same for a failure that a node reported. `where` is the node's endpoint, or NULL if no node reported it. */
int cli_print_failure(bool json, enum error error, const char *where, const char *message);

/* Returns false after printing that output was lost and, if this is known, why. */
bool cli_flush(void);

#define CLI_SIZE_TEXT_BYTES 32
/* Writes a size such as "2.1 GB", in units of a thousand. Returns `out`. */
const char *cli_size(int64_t bytes, char out[static CLI_SIZE_TEXT_BYTES]);

/* Prints problems to stderr, a line each. Each line gets the same beginning as those of cli_fail. */
void cli_print_error(struct bytes lines);

/* Writes all of `text` to stdout. Ends the program if stdout can't be written. */
void cli_print(struct bytes text);
void cli_print_and_free(struct buffer *text);

/* Appends a file's content to `out`. The path "-" means stdin. Returns false after printing the reason. */
bool cli_read_file(const char *path, size_t bytes_max, struct buffer *out);

#endif
