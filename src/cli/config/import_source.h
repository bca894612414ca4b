/*
 * import_source.h - reads the sources of `coracle import` as layers, and checks that they may stand for the prefix.
 */
#ifndef CORACLE_CLI_CONFIG_IMPORT_SOURCE_H
#define CORACLE_CLI_CONFIG_IMPORT_SOURCE_H

#include "dump/dump.h"

/* The arguments and flags of the command; borrowed. */
struct import_source_options {
    const char *const *paths; /* a later one wins; "-" is stdin */
    size_t path_count;
    struct bytes prefix;
    const char *from; /* may be NULL */
    bool deletes, takes_all_files, expands;
};

enum import_source_kind { IMPORT_SOURCE_DIRECTORY, IMPORT_SOURCE_SETTINGS, IMPORT_SOURCE_DUMP };

enum import_source_kind import_source_kind_of(const char *path, bool expands);

/* Fills an empty dump, which the caller frees either way. After a failure, `problem` has a message that names the
   source. */
bool import_source_read(const struct import_source_options *options, struct dump *out, struct buffer *problem);

#endif
