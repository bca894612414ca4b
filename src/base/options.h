/*
 * options.h - table-driven parsing of command-line flags, --help text, and suggestions for misspelled names.
 *
 * Flags have the form --name=value or --name value, and may appear anywhere before "--". A separate value can't begin
 * with "--". Short options are the same as in etcdctl: -w value. Any other word after a single dash is rejected, but
 * negative numbers such as -5 are positional arguments.
 */
#ifndef CORACLE_BASE_OPTIONS_H
#define CORACLE_BASE_OPTIONS_H

#include <stddef.h>

#include "base/bytes.h"
#include "base/duration.h"

enum option_kind {
    OPTION_TEXT,     /* const char *, borrowed from the arguments */
    OPTION_NUMBER,   /* uint64_t, in the range from option_row.low to option_row.high */
    OPTION_SIZE,     /* uint64_t, in bytes; accepts KiB, MiB, GiB */
    OPTION_DURATION, /* uint64_t, in option_row.unit; accepts 5m and the like, except with Go's syntax */
    OPTION_SWITCH,   /* bool */
};

struct option_row {
    const char *name; /* without "--" */
    enum option_kind kind;
    void *value;             /* the flag's variable: holds the default, and is overwritten if the flag is given */
    const char *placeholder; /* the value's name in --help, such as "PORT"; NULL for a switch */
    const char *help;        /* one or two sentences; NULL if --help doesn't list the flag */
    enum duration_unit unit; /* of a duration's variable and range, and of a plain number */
    uint64_t low, high;      /* range of a number, size or duration; `high` = 0 means unlimited */
    const char *second_name; /* an alias, or NULL */
    const char *mistaken;    /* a wrong name that users often type, or NULL; the error message then suggests `name` */
    const char *implied;     /* the value of a text flag that is given without "=value"; NULL if a value is required */
    bool is_signed;          /* with Go's syntax, the number is an int64_t, and `low` doesn't apply */
    bool is_common;          /* the flag is shared by many subcommands, and listed on a separate help page */
    bool may_be_empty;       /* an empty value has a meaning, so option_table.rejects_empty doesn't apply */
    /* The value is erased from the command line (options_copy_command_line). Like an argument, a flag with the
       placeholder NAME[:PASSWORD] loses the part after the colon, and needn't set this. */
    bool is_secret;
};

/*
 * Initializers for each kind of flag. Designated initializers for other fields may follow:
 *
 *     OPT_SWITCH("once", &once, "Renew the lease once, and exit."),
 *     OPT_DURATION("ttl", &ttl_s, "SECONDS", "The lease's time to live.", .unit = DURATION_S, .low = 1),
 */
#define OPT_SWITCH(flag, variable, text, ...)                                                                          \
    {                                                                                                                  \
        .name = (flag), .kind = OPTION_SWITCH, .value = (variable), .help = (text), ##__VA_ARGS__                      \
    }
#define OPT_WITH_VALUE(type, flag, variable, word, text, ...)                                                          \
    {                                                                                                                  \
        .name = (flag), .kind = (type), .value = (variable), .placeholder = (word), .help = (text), ##__VA_ARGS__      \
    }
#define OPT_TEXT(...) OPT_WITH_VALUE(OPTION_TEXT, __VA_ARGS__)
#define OPT_NUMBER(...) OPT_WITH_VALUE(OPTION_NUMBER, __VA_ARGS__)
#define OPT_SIZE(...) OPT_WITH_VALUE(OPTION_SIZE, __VA_ARGS__)
#define OPT_DURATION(...) OPT_WITH_VALUE(OPTION_DURATION, __VA_ARGS__)

struct option_table {
    const char *usage;       /* for example "coracle put KEY VALUE [flags]" */
    const char *description; /* what the command does; ends with a newline */
    const char *examples;    /* example lines, each ending with a newline; or NULL */
    const struct option_row *rows;
    size_t row_count;
    size_t positional_min, positional_max; /* number of non-flag arguments */
    const char *environment;               /* help on environment variables, or NULL */
    /* Only for a subcommand that runs a child process. options_parse sets *command to the child's argument vector, or
       to NULL if none is given. The vector starts after "--", or at the first positional argument beyond
       positional_max. */
    char ***command;
    /* Makes an empty argument or flag value an error. It usually comes from an unset shell variable, and as a prefix,
       a path or a user it would select something else than was meant. The arguments that `usage` calls KEY and VALUE
       are data, and are left to the command. */
    bool rejects_empty;
    bool leaves_empty_arguments; /* rejects_empty covers only the flags; the command checks its arguments */
    bool accepts_one_dash;       /* -name is the same as --name, as with Go's flag package */
};

/* Initializes `rows` and `row_count` from an array. */
#define OPTION_ROWS(array) .rows = (array), .row_count = ARRAY_COUNT(array)

enum options_outcome {
    OPTIONS_OK,
    OPTIONS_HELP, /* --help was given */
    OPTIONS_BAD,
};

/*
 * Parses the arguments and sets the flags' values. Stores the non-flag arguments in `positional`, which must hold
 * positional_max entries, and their number in *positional_count (optional). Appends one line per error to `problems`.
 * If --help was given, appends the help text to `help`.
 */
enum options_outcome options_parse(const struct option_table *table, int argument_count, char **arguments,
                                   const char **positional, size_t *positional_count, struct buffer *problems,
                                   struct buffer *help);

/* Makes options_parse read values as Go's flag packages do, for the rest of the process. A number may then be written as
   for options_parse_go_integer, and a switch's value as t, T, TRUE, True, and so on. */
void options_use_go_syntax(void);

/*
 * Returns a copy of main's arguments, which lasts until the process exits. Call it once.
 *
 * Every user of the machine can read the original, in /proc/PID/cmdline. So when options_parse finds a secret in the
 * copy, it overwrites that secret in the original with asterisks. The values that it returns stay intact. It
 * recognizes the copy by its addresses, so pass it these strings, and not copies of them.
 */
char **options_copy_command_line(int argument_count, char **arguments);

/* Appends a paragraph for each flag, as --help shows it. */
void options_describe(const struct option_row *rows, size_t row_count, struct buffer *out);

/* Writes the name of a flag's environment variable, such as ETCD_DATA_DIR for "ETCD_" and "data-dir". Returns `out`. */
const char *options_variable_name(const char *prefix, const char *flag, char out[static 64]);

/* Parses an unsigned decimal number. Returns false on any non-digit or on overflow. */
bool options_parse_number(const char *text, uint64_t *out);
/* Like options_parse_number, but KiB, MiB or GiB may follow. */
bool options_parse_size(const char *text, uint64_t *out);
/* Parses an integer literal of Go, with an optional sign: -1, 1_000, 0x10, 0b11, and 0o10 or 010, which are both 8. */
bool options_parse_go_integer(const char *text, int64_t *out);

/*
 * ---- "did you mean" suggestions for misspelled names ----
 *
 *     struct nearest nearest = nearest_to("perfix", 6);
 *     for (…each valid name…) nearest_consider(&nearest, name, name);
 *     nearest.best                                         "prefix"
 */

struct nearest {
    const char *name; /* the unknown name; borrowed */
    size_t size;
    const char *best; /* NULL if no candidate is close enough */
    unsigned best_distance;
};

struct nearest nearest_to(const char *name, size_t size);
/* Sets `best` to `suggestion` if `candidate` is the closest match so far. Both are borrowed. Ignores a NULL
   candidate. */
void nearest_consider(struct nearest *nearest, const char *candidate, const char *suggestion);

/* Returns the edit distance between `a` and `b`, at most 255. Ignores case, and treats '-' as '_'. */
unsigned nearest_distance(const char *a, size_t a_size, const char *b, size_t b_size);

#endif
