/*
 * cli.h - what all commands share: exit codes, errors, output, flag parsing and file input.
 *
 * All commands use the same exit codes, so that a script can distinguish a missing key from an unreachable cluster. A
 * command that runs a child process returns the child's exit code. Results go to stdout, everything else to stderr.
 */
#ifndef CORACLE_CLI_CLI_H
#define CORACLE_CLI_CLI_H

#include "base/bytes.h"
#include "base/error.h"
#include "base/options.h"
#include "cli/table.h"

enum cli_exit {
    CLI_OK = 0,
    CLI_FAILED = 1,      /* any other failure */
    CLI_USAGE = 2,       /* the arguments or the configuration are wrong */
    CLI_NOT_FOUND = 3,   /* there is no such key, lease, member, user or role */
    CLI_UNAVAILABLE = 4, /* no node was reachable or responded in time; a retry may succeed */
    CLI_CONFLICT = 5,    /* a key wasn't at the expected revision, so nothing was changed */
};
/* The text in `coracle help` and in the help of the commands. */
#define CLI_EXIT_TEXT                                                                                                  \
    "Exit codes: 0 success; 1 failure; 2 usage error; 3 no such key, lease, member, user or role;\n"                   \
    "4 no node responded in time (stderr says whether the request may have taken effect);\n"                           \
    "5 a key wasn't at the expected revision.\n"

/* Returns the exit code for a failure, never CLI_OK. */
enum cli_exit cli_exit_of(enum error error);

/* A subcommand, such as `grant` in `coracle lease grant`. */
struct cli_subcommand {
    const char *name;
    int (*run)(int argument_count, char **arguments);
    const char *summary; /* NULL for an alias, which isn't listed */
};
/* Runs the subcommand that the first argument names, or else lists the subcommands. `about` is a description for the
   help, and ends with a newline. Returns the exit code. */
int cli_run_subcommand(const char *command, const char *about, const struct cli_subcommand *rows, size_t row_count,
                       int argument_count, char **arguments);

/* Returns the path of the running executable, or "coracle" if /proc doesn't provide it. The caller frees it. */
char *cli_executable_path(void);

/* Calls options_parse with `rejects_empty`, and prints the help or all errors. Unless the outcome is OPTIONS_OK, the
   command should return cli_exit_of_options(outcome). */
enum options_outcome cli_read_options(const struct option_table *table, int argument_count, char **arguments,
                                      const char **positional, size_t *positional_count);
int cli_exit_of_options(enum options_outcome outcome);

/* Returns the plural suffix for this count: "1 key", "2 keys". */
static inline const char *cli_plural(uint64_t count)
{
    return count == 1 ? "" : "s";
}

/* Prefixes all errors with "Error: ", as etcd's tools do. Like them, cli_read_options then accepts empty arguments. */
void cli_fail_as_etcd(void);
/* Prints "coracle: …" to stderr and returns `code`, so that a command can `return cli_fail(…)`. */
int cli_fail(int code, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Like cli_fail, for a function that reports success as a bool. Returns false. */
bool cli_error(const char *format, ...) __attribute__((format(printf, 1, 2)));

/* Prints a failure. With `json`, {"error": {"code", "message"}} goes to stdout; otherwise the text is printed as by
   cli_fail. Returns cli_exit_of(error). */
int cli_fail_with(bool json, enum error error, const char *format, ...) __attribute__((format(printf, 3, 4)));
/* Like cli_fail_with, with a fixed message. `where` is the endpoint that reported the error, or NULL. */
int cli_print_failure(bool json, enum error error, const char *where, const char *message);

/* Prints the completion script for `shell`. Returns false if the shell is unknown. */
bool cli_print_completion(const char *shell, const char *bash, const char *zsh, const char *fish);

/* Flushes stdout. On a write error, prints it and returns false. */
bool cli_flush(void);

#define CLI_SIZE_TEXT_BYTES 32
/* Formats a size in decimal units, such as "2.1 GB". Returns `out`. */
const char *cli_size(int64_t bytes, char out[static CLI_SIZE_TEXT_BYTES]);

/* Prints `lines` to stderr, each with the same prefix as cli_fail. */
void cli_print_error(struct bytes lines);

/* Writes and flushes `text` to stdout. Exits the process on a write error. */
void cli_print(struct bytes text);
void cli_print_and_free(struct buffer *text);
/* Like that, after table_format. */
void cli_print_table(struct buffer *text, enum table_style style);

/* Appends a file's content to `out`. The path "-" means stdin. Returns false after printing the reason. */
bool cli_read_file(const char *path, size_t bytes_max, struct buffer *out);
/* Like that, but replaces `out` with a text (os/text_file.h), and rejects a zero byte. */
bool cli_read_text(const char *path, size_t bytes_max, struct buffer *out);

#endif
