/*
 * file_name.h - names of numbered files: a prefix, 16 hex digits, a suffix. Used inside replog/ only.
 */
#ifndef CORACLE_REPLOG_FILES_FILE_NAME_H
#define CORACLE_REPLOG_FILES_FILE_NAME_H

#include <stdbool.h>
#include <stdint.h>

#define FILE_NAME_DIGITS 16

/* Writes the name to `out`, which must hold all three parts and a terminating NUL. */
void file_name_encode(const char *prefix, uint64_t number, const char *suffix, char *out);
/* Parses a name from file_name_encode. Returns false for any other name, including another spelling of the number. */
bool file_name_parse(const char *prefix, const char *suffix, const char *name, uint64_t *number);

#endif
