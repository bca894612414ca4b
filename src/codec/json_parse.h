/*
 * json_parse.h - parses JSON (RFC 8259) into jansson's tree, with bounded cost and exact numbers. Nothing else calls
 * jansson's parser. Callers read the tree with jansson's functions, except for strings (see below).
 *
 * Limits. One linear pass checks the limits below before jansson allocates anything. A name may not repeat in an
 * object, and may not contain U+0000. Objects keep the order of the text, so the hash seed never affects a result.
 *
 * Numbers. jansson rounds what isn't written as an int64_t, so each number is taken from the text again. A whole number
 * that fits into int64_t is a JSON_INTEGER, also if it is written like 1.5e3. Any other number keeps its spelling; see
 * json_number_text. There is no JSON_REAL. Numbers beyond the range of a double are rejected.
 *
 * Strings. A spelling is stored in a JSON_STRING, so use json_text and json_bytes, never json_is_string.
 */
#ifndef CORACLE_CODEC_JSON_PARSE_H
#define CORACLE_CODEC_JSON_PARSE_H

#include <jansson.h>

#include "base/arena.h"
#include "base/bytes.h"

/* Nested objects and arrays. A transaction within another one takes three levels, and 128 are allowed. */
#define JSON_DEPTH_MAX 512u
/* Names in one object. This keeps colliding hashes cheap, even for a client that has guessed the seed. */
#define JSON_NAMES_MAX 256u
/* Values in one request. A value takes up to 350 bytes besides its text, and a put in a transaction has four. */
#define JSON_REQUEST_VALUES_MAX 131072u

/* Makes jansson allocate with base/mem.h, and seeds its hash function. Call it once, before any thread starts. */
void json_parse_init(uint32_t seed);

/* Parses a complete text whose size the caller has limited. Strings may not contain U+0000. The tree belongs to
   `arena`, and doesn't refer to `text`. If the text is invalid, returns NULL, and appends the reason to *problem (if
   not NULL), usually as "line 3, column 7: why". The reason never quotes a value, which might be a password. */
json_t *json_parse(struct bytes text, struct arena *arena, struct buffer *problem);

/* Does the same for a client's request, which has at most JSON_REQUEST_VALUES_MAX values, and whose strings may contain
   U+0000. If `used_bytes` isn't NULL, anything may follow an object or array, and *used_bytes is set to its end. */
json_t *json_parse_request(struct bytes text, size_t *used_bytes, struct arena *arena, struct buffer *problem);

/* Counts the values in a sequence of JSON texts without parsing them. An empty object or array counts twice. */
size_t json_count_values(struct bytes text);

/* All functions that read a value accept NULL. These return NULL (data) unless it is a string. */
const char *json_text(const json_t *value);
struct bytes json_bytes(const json_t *value);

/* Returns the spelling of a number that has a fraction or doesn't fit into int64_t, and NULL for any other value. */
const char *json_number_text(const json_t *value);

/* Converts a JSON number like 7 or 1.50e2 exactly. Returns false if `text` is something else, has a fraction, or needs
   more than 64 bits. -0 is 0. */
bool json_integer_of_text(struct bytes text, bool *negative, uint64_t *magnitude);

/* These return "", 0 or false if the object has no member with this name and type. */
const char *json_get_text(const json_t *object, const char *name);
int64_t json_get_integer(const json_t *object, const char *name);
bool json_get_flag(const json_t *object, const char *name);

/* Appends the value in one line, with all control characters escaped. `space` follows each comma and colon. */
void json_append_value(struct buffer *out, const json_t *value, const char *space);

#endif
