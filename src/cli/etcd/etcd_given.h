/*
 * etcd_given.h - the values of etcd's flags, and the problems with them.
 *
 * A flag's value comes from the command line, an ETCD_ variable or --config-file. Errors name that origin.
 */
#ifndef CORACLE_CLI_ETCD_ETCD_GIVEN_H
#define CORACLE_CLI_ETCD_ETCD_GIVEN_H

#include "base/bytes.h"
#include "cli/etcd/etcd_config_file.h"
#include "cli/etcd/etcd_flags.h"

struct etcd_given {
    const char *values[ETCD_FLAG_COUNT]; /* NULL if nothing was given */
    char *bare[ETCD_FLAG_COUNT];         /* owned copies of the values, without surrounding quotes */
    struct etcd_file_value file[ETCD_FLAG_COUNT];
    struct buffer problems, warnings; /* one message per line */
    bool only_checks;                 /* --explain-flags: neither start nor change anything */
};

/* Reads the ETCD_ variables. Flags are parsed afterwards, and override them. */
void etcd_given_begin(struct etcd_given *given);
/* Reads --config-file, if given, which then replaces all other values, as in etcd. Normalizes booleans to "true" and
   "false". */
void etcd_given_complete(struct etcd_given *given);
void etcd_given_free(struct etcd_given *given);

/* Appends the origin of the flag's value: "--name", or a location in the config file. */
void etcd_append_origin(const struct etcd_given *given, unsigned flag, struct buffer *out);
/* Adds the problem "--name: what ("value"); remedy". */
void etcd_add_problem(struct etcd_given *given, unsigned flag, const char *what, const char *remedy);
void etcd_warn_of_no_effect(struct etcd_given *given, unsigned flag, const char *why);

const char *etcd_value_or(const struct etcd_given *given, enum etcd_flag_number flag, const char *otherwise);
/* Stores the next comma-separated item of *text in `part`, trimmed of spaces, and advances *text. Returns false at the
   end. */
bool etcd_next_part(const char **text, struct bytes *part);
/* Returns the value of --data-dir, or its default; owned by the caller. */
char *etcd_data_directory(const struct etcd_given *given);

#endif
