/*
 * utf8.h - UTF-8 encoding and validation (RFC 3629: no overlong forms, no surrogates, nothing above U+10FFFF).
 */
#ifndef CORACLE_BASE_UTF8_H
#define CORACLE_BASE_UTF8_H

#include "base/bytes.h"

/* Returns the size of the character at the beginning of `text`, 1 to 4 bytes. Returns 0 if it is invalid, or if the
   text is empty. */
size_t utf8_character_bytes(struct bytes text);

bool utf8_valid(struct bytes text);

/* Appends a code point, which must be at most U+10FFFF and not a surrogate. */
void utf8_append(uint32_t point, struct buffer *out);

/* Replaces control characters, including newlines, and invalid UTF-8 with '?'. It doesn't write to a string that has
   none, so passing protobuf-c's read-only empty string is safe. */
void utf8_sanitize(char *text);

#endif
