/*
 * utf8.h - UTF-8 encoding and validation (RFC 3629: no overlong forms, no surrogates, nothing above U+10FFFF).
 */
#ifndef CORACLE_BASE_UTF8_H
#define CORACLE_BASE_UTF8_H

#include "base/bytes.h"

/* Returns the size of the character at the beginning of `text`, 1 to 4 bytes. Returns 0 if it is invalid, or if the
   text is empty. */
static inline size_t utf8_character_bytes(struct bytes text)
{
    if (text.size == 0) return 0;
    uint8_t first = text.data[0];
    if (first < 0x80) return 1;
    size_t size = first < 0xe0 ? 2 : first < 0xf0 ? 3 : 4;
    if (first < 0xc2 || first > 0xf4 || text.size < size) return 0;

    /* RFC 3629 §4: the range of the second byte excludes overlong forms, surrogates, and what is above U+10FFFF. */
    uint8_t low = first == 0xe0 ? 0xa0 : first == 0xf0 ? 0x90 : 0x80;
    uint8_t high = first == 0xed ? 0x9f : first == 0xf4 ? 0x8f : 0xbf;
    if (text.data[1] < low || text.data[1] > high) return 0;
    for (size_t i = 2; i < size; i++) {
        if ((text.data[i] & 0xc0) != 0x80) return 0;
    }
    return size;
}

bool utf8_valid(struct bytes text);

/* Appends a code point, which must be at most U+10FFFF and not a surrogate. */
void utf8_append(uint32_t point, struct buffer *out);

/* Replaces control characters, including newlines, and invalid UTF-8 with '?'. It doesn't write to a string that has
   none, so passing protobuf-c's read-only empty string is safe. */
void utf8_sanitize(char *text);

#endif
