/*
 * import_source.h - reads what `coracle import` was given as SOURCE, and checks that it may stand for the prefix.
 */
#ifndef CORACLE_CLI_CONFIG_IMPORT_SOURCE_H
#define CORACLE_CLI_CONFIG_IMPORT_SOURCE_H

#include "dump/dump.h"

/* The arguments and flags of the command; borrowed. */
struct import_source_options {
    const char *path; /* "-" is stdin */
    struct bytes prefix;
    const char *from; /* may be NULL */
    bool deletes, takes_all_files;
};

bool import_source_is_directory(const char *path);

/* Fills an empty dump, which the caller frees either way. After a failure, `problem` has a message that names the
   source. */
bool import_source_read(const struct import_source_options *options, struct dump *out, struct buffer *problem);

#endif
