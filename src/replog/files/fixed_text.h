/*
 * fixed_text.h - formats and parses the names of numbered files (prefix, 16 hex digits, suffix).
 * Used only inside replog/.
 */
#ifndef CORACLE_REPLOG_FILES_FIXED_TEXT_H
#define CORACLE_REPLOG_FILES_FIXED_TEXT_H

#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#include "base/bytes.h"
#include "base/hex.h"

#define FILE_NAME_DIGITS 16

/* Writes the name to `out`, which must hold all three parts and a terminating NUL. */
static inline void file_name_encode(const char *prefix, uint64_t number, const char *suffix, char *out)
{
    size_t prefix_bytes = strlen(prefix);
    memcpy(out, prefix, prefix_bytes);
    hex_encode_number(number, out + prefix_bytes);
    memcpy(out + prefix_bytes + FILE_NAME_DIGITS, suffix, strlen(suffix) + 1);
}

/* Parses a name from file_name_encode. Returns false for any other name, including another spelling of the number. */
static inline bool file_name_parse(const char *prefix, const char *suffix, const char *name, uint64_t *number)
{
    size_t prefix_bytes = strlen(prefix);
    if (strncmp(name, prefix, prefix_bytes) != 0) return false;
    const char *digits = name + prefix_bytes;
    if (strlen(digits) < FILE_NAME_DIGITS || strcmp(digits + FILE_NAME_DIGITS, suffix) != 0) return false;
    return hex_decode_number(bytes_of(digits, FILE_NAME_DIGITS), number);
}

#endif
