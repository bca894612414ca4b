/*
 * json_string.h - JSON strings (RFC 8259 §7), which hold the keys and values, and so nearly all bytes of a large request
 * or response. These functions work on whole runs of bytes.
 */
#ifndef CORACLE_CODEC_JSON_STRING_H
#define CORACLE_CODEC_JSON_STRING_H

#include "base/bytes.h"

/* Returns the size of the prefix that a JSON string holds as it is: valid UTF-8 without control characters, quotes and
   backslashes. */
size_t json_verbatim_bytes(struct bytes text);

/* Returns the size of `text` as a JSON string with its quotes. Returns 0 if it isn't valid UTF-8, because JSON can't
   represent it. */
size_t json_string_bytes(struct bytes text);

/* Appends `text` in quotes. A byte that isn't part of valid UTF-8 becomes U+FFFD if `is_lossy`. Otherwise it stops
   there, and returns false. */
bool json_string_escape(struct buffer *out, struct bytes text, bool is_lossy);

/* Returns the offset of the first quote that isn't escaped, or text.size. `text` follows an opening quote. */
size_t json_string_end(struct bytes text);

/* Appends the bytes that a string stands for, given what is between its quotes. Returns false if it is invalid. */
bool json_string_unescape(struct buffer *out, struct bytes escaped);

#endif
