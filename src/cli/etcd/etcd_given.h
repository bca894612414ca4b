/*
 * etcd_given.h - the values of etcd's flags, of its ETCD_ variables or of the file of --config-file, and how problems
 * name them.
 */
#ifndef CORACLE_CLI_ETCD_ETCD_GIVEN_H
#define CORACLE_CLI_ETCD_ETCD_GIVEN_H

#include "base/bytes.h"
#include "cli/etcd/etcd_config_file.h"
#include "cli/etcd/etcd_flags.h"

struct etcd_given {
    const char *values[ETCD_FLAG_COUNT]; /* NULL if nothing was given */
    char *bare[ETCD_FLAG_COUNT];         /* values without the quotes around them (node/config.h) */
    struct etcd_file_value file[ETCD_FLAG_COUNT];
    struct buffer problems, warnings; /* lines */
};

/* Reads the variables. Flags are read later, and replace them. */
void etcd_given_begin(struct etcd_given *given);
/* Reads the configuration file, if one was named. Then only the file counts, as in etcd. From here on, the values of
   switches are "true" and "false". */
void etcd_given_complete(struct etcd_given *given);
void etcd_given_free(struct etcd_given *given);

const char *etcd_value_or(const struct etcd_given *given, enum etcd_flag_number flag, const char *otherwise);
/* Removes the part of `text` up to the next comma, and stores it in `part` without the spaces around it. Returns false
   at the end of `text`. */
bool etcd_next_part(const char **text, struct bytes *part);

/* Appends where the flag's value is from: "--name", or a place in the file. */
void etcd_append_origin(const struct etcd_given *given, unsigned flag, struct buffer *out);
/* Adds the problem "--name: what ("value"); remedy". */
void etcd_add_problem(struct etcd_given *given, unsigned flag, const char *what, const char *remedy);
void etcd_warn_of_no_effect(struct etcd_given *given, unsigned flag, const char *why);

#endif
