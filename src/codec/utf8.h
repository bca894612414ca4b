/*
 * utf8.h - writes characters as UTF-8, and checks whether text is valid UTF-8. (RFC 3629: no overlong forms, no
 * surrogates, nothing above U+10FFFF)
 */
#ifndef CORACLE_CODEC_UTF8_H
#define CORACLE_CODEC_UTF8_H

#include "base/bytes.h"

/* Returns the size of the character at the beginning of `text`, 1 to 4 bytes. Returns 0 if it is invalid, or if the
   text is empty. */
size_t utf8_character_bytes(struct bytes text);

bool utf8_valid(struct bytes text);

/* Appends the character with this code point, which is at most U+10FFFF and no surrogate. */
void utf8_append(uint32_t point, struct buffer *out);

/* Replaces control characters, line ends included, and bytes that aren't UTF-8 by '?'. Doesn't write to a text that has
   none, so protobuf-c's constant empty string may be passed. */
void utf8_sanitize(char *text);

#endif
