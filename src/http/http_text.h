/*
 * ---- syntax shared by all HTTP versions (RFC 9110 §8.6, §9); internal to src/http ----
 */
#ifndef CORACLE_HTTP_HTTP_TEXT_H
#define CORACLE_HTTP_HTTP_TEXT_H

#include "http/http1.h"

/* Returns `text` without its first `count` bytes. `count` must not exceed its size. */
struct bytes http_skip(struct bytes text, size_t count);

/* Works like strsep(3) on a view. Returns the part before the first separator, and leaves the part after it in *text.
   If there is no separator, returns all of it and leaves NULL data. */
struct bytes http_split(struct bytes *text, uint8_t separator);

enum http1_method http_method_of(struct bytes name);

/* Reads a content-length, which has only digits: no sign, no list, no white space. *out is UINT64_MAX if the number is
   too large. Returns false if the text isn't a content-length. */
bool http_length_of(struct bytes digits, uint64_t *out);

/* Returns the value of a hexadecimal digit, or -1 if it isn't one. */
int http_hex_value(uint8_t digit);

#endif
