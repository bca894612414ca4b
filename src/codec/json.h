/*
 * ---- writing ----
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
 * Appends JSON from a template, in which ' stands for ". Only these printf conversions are supported:
 *     %s       a quoted and escaped string; NULL becomes null
 *     %hhd     a bool, as true or false
 *     %d %u %x %g, optionally with a precision, and with l or z for 64 bits
 * A leading comma in `format` is omitted at the start of an array or object.
 */
void json_append_format(struct buffer *out, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* Appends an array with one string per line. Each line must end with '\n'. */
void json_append_lines(struct buffer *out, struct bytes lines);

#endif
