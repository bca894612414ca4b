/*
 * json.h - writes JSON (RFC 8259). json_parse.h reads it.
 */
#ifndef CORACLE_CODEC_JSON_H
#define CORACLE_CODEC_JSON_H

#include "base/bytes.h"

/* Returns the size of `text` as a JSON string with its quotes. Returns 0 if it isn't valid UTF-8, because JSON can't
   represent it. */
size_t json_string_bytes(struct bytes text);

/* Appends `text` as a JSON string with its quotes. A byte that isn't part of valid UTF-8 becomes U+FFFD. */
void json_write_string(struct buffer *out, struct bytes text);

/*
 * Appends JSON that is written out in `format`, with ' instead of ". Its conversions are those of printf, but there are
 * only these:
 *     %s       text, which becomes a string with its quotes; NULL becomes null
 *     %hhd     a flag, which becomes true or false
 *     %d %u %x %g, also with a precision, and with l or z for 64 bits
 * A comma at the begin of `format` is left out if nothing stands before it in this list or object.
 */
void json_append_format(struct buffer *out, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* Appends a list with one string for each line. Each line ends with '\n'. */
void json_append_lines(struct buffer *out, struct bytes lines);

#endif
