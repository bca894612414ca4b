/*
 * options.h - parses the flags of a command, and makes the text of --help, from a table.
 *
 * Flags are --name=value or --name value, anywhere among the arguments; after "--" no argument is a flag. A separate
 * value can't begin with "--". Flags that have a letter in etcdctl have the same letter here: -w value. Other words after
 * a single dash are refused; numbers such as -5 are arguments.
 */
#ifndef CORACLE_BASE_OPTIONS_H
#define CORACLE_BASE_OPTIONS_H

#include "base/bytes.h"

enum option_kind {
    OPTION_TEXT,   /* const char *, borrowed from the arguments */
    OPTION_NUMBER, /* uint64_t, from low to high */
    OPTION_SIZE,   /* uint64_t, bytes; takes KiB, MiB, GiB */
    OPTION_SWITCH, /* bool */
};

struct option_row {
    const char *name; /* without "--" */
    enum option_kind kind;
    void *value;             /* holds the default; set if the flag is given */
    const char *placeholder; /* "PORT"; NULL for a switch */
    const char *help;        /* one or two sentences; NULL if --help doesn't list the flag */
    uint64_t low, high;      /* limits of numbers and sizes; 0 for `high` means no limit */
    const char *second_name; /* another name of the flag, or NULL */
    const char *mistaken;    /* a wrong name that people try, or NULL; the error names the right one */
    const char *implied;     /* a text's value if the flag has none; NULL if it needs one */
    bool is_common;          /* many commands have the flag, and a page of its own describes it instead of --help */
};

/*
 * Rows for the kinds. Other fields may follow:
 *
 *     OPT_SWITCH("once", &once, "Renew it once, and exit."),
 *     OPT_NUMBER("ttl", &ttl_s, "SECONDS", "How long others have to wait.", .low = 1),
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

struct option_table {
    const char *usage;       /* for example "coracle put KEY VALUE [flags]" */
    const char *description; /* the purpose of the command, ended by a newline */
    const char *examples;    /* example lines, each ended by a newline; or NULL */
    const struct option_row *rows;
    size_t row_count;
    size_t positional_min, positional_max; /* arguments that aren't flags */
    const char *environment;               /* a paragraph on variables, or NULL */
    /* For a command that runs another one. Set to the words of that other command, or to NULL. These words aren't
       parsed. The first one follows "--", or is the first argument beyond positional_max. */
    char ***command;
};

enum options_outcome {
    OPTIONS_OK,
    OPTIONS_HELP, /* --help was asked for */
    OPTIONS_BAD,
};

/*
 * Sets the values of the flags. Stores the other arguments in `positional`, which has room for positional_max, and
 * their number in *positional_count, which may be NULL. Appends one line for each problem to `problems`. Appends the
 * text of --help to `help` if that was asked for.
 */
enum options_outcome options_parse(const struct option_table *table, int argument_count, char **arguments,
                                   const char **positional, size_t *positional_count, struct buffer *problems,
                                   struct buffer *help);

/* Appends a paragraph for each flag, as --help shows it. */
void options_describe(const struct option_row *rows, size_t row_count, struct buffer *out);

/* Accepts digits only. */
bool options_parse_number(const char *text, uint64_t *out);

#endif
