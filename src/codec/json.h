/*
 * json.h - parses and writes JSON (RFC 8259). Parsing builds a jansson tree, with bounded cost and exact numbers.
 * Nothing else calls jansson's parser. Callers read the tree with jansson's functions, except for strings (see below).
 *
 * Limits. One linear pass checks the limits below before jansson allocates anything. Names must be unique within an
 * object, and must not contain U+0000. Objects keep their source order, so the hash seed never affects a result.
 *
 * Numbers. jansson rounds numbers that aren't written as an int64_t, so each number is reparsed from the text. An
 * integer that fits in int64_t is a JSON_INTEGER, even if it is written as 1.5e3. Any other number keeps its source
 * text; see json_number_text. There is no JSON_REAL. Numbers beyond the range of a double are rejected.
 *
 * Strings. Long strings are cut out before jansson sees the text, and are decoded in runs (json_string.h). A number that
 * keeps its source text is a JSON_STRING, too. Use json_text and json_bytes, not json_is_string.
 */
#ifndef CORACLE_CODEC_JSON_H
#define CORACLE_CODEC_JSON_H

#include <jansson.h>

#include "base/arena.h"
#include "base/bytes.h"
#include "codec/json_string.h"

/* Maximum nesting depth. Each nested transaction takes three levels, and 128 nested transactions are allowed. */
#define JSON_DEPTH_MAX 512u
/* Maximum members per object. This bounds the cost of hash collisions, even if a client guesses jansson's seed. */
#define JSON_NAMES_MAX 256u
/* Maximum JSON values per request. Each takes up to 350 bytes of memory plus its text. A put in a txn needs four. */
#define JSON_REQUEST_VALUES_MAX 131072u

/* Makes jansson allocate with base/mem.h, and seeds its hash function. Call it once, before any thread starts. */
void json_parse_init(uint32_t seed);

/* Parses a complete text whose size the caller has limited. Strings may not contain U+0000. The tree belongs to
   `arena`, and doesn't refer to `text`. If the text is invalid, returns NULL, and appends the reason to *problem (if
   not NULL), usually as "line 3, column 7: why". The reason never quotes a value, which might be a password. */
json_t *json_parse(struct bytes text, struct arena *arena, struct buffer *problem);

/* Like json_parse, for client requests: allows U+0000 in strings, and at most JSON_REQUEST_VALUES_MAX values. If
   `used_bytes` isn't NULL, parsing stops after the first object or array, and *used_bytes is set to its end offset. */
json_t *json_parse_request(struct bytes text, size_t *used_bytes, struct arena *arena, struct buffer *problem);

/* Like json_parse_request, for a file of keys and values. It has no limit on values. */
json_t *json_parse_data(struct bytes text, size_t *used_bytes, struct arena *arena, struct buffer *problem);

/* Like json_parse, for a user's own file. It has no limit on members, and allows U+0000 in strings. Every number keeps
   its source text (json_number_text), even 7. */
json_t *json_parse_verbatim(struct bytes text, struct arena *arena, struct buffer *problem);

/* Like json_parse, for a document that another program has stored, and from which only strings are read. It has no limit
   on members, allows U+0000, and rounds numbers. */
json_t *json_parse_document(struct bytes text, struct arena *arena);

/* Counts the values in a sequence of JSON texts without parsing them. An empty object or array counts twice. */
size_t json_count_values(struct bytes text);

/* All accessors accept NULL. These two return NULL (or NULL data) unless the value is a string. */
const char *json_text(const json_t *value);
struct bytes json_bytes(const json_t *value);

/* Returns the source text of a number that has a fraction or doesn't fit in int64_t, and NULL for any other value. */
const char *json_number_text(const json_t *value);

/* Converts a JSON number like 7 or 1.50e2 exactly. Returns false if `text` is something else, has a fraction, or needs
   more than 64 bits. -0 is 0. */
bool json_integer_of_text(struct bytes text, bool *negative, uint64_t *magnitude);

/* These return "", 0 or false if the object has no member with this name and type. */
const char *json_get_text(const json_t *object, const char *name);
int64_t json_get_integer(const json_t *object, const char *name);
bool json_get_flag(const json_t *object, const char *name);

/* Appends the value in one line, with control characters escaped. The string `space` follows each comma and colon. */
void json_append_value(struct buffer *out, const json_t *value, const char *space);

/* ---- writing ---- */

/*
 * Appends JSON from a template, in which ' stands for ". Only these printf conversions are supported:
 *     %s       a quoted and escaped string; NULL becomes null, and a byte that isn't valid UTF-8 becomes U+FFFD
 *     %.*s     the same for JSON_BYTES(bytes), which may contain NUL
 *     %hhd     a bool, as true or false
 *     %d %u %x %g, optionally with a precision, and with l or z for 64 bits
 * A leading comma in `format` is omitted at the start of an array or object.
 */
void json_append_format(struct buffer *out, const char *format, ...) __attribute__((format(printf, 2, 3)));
#define JSON_BYTES(bytes) (int)(bytes).size, (const char *)(bytes).data

/* Appends a string, and also escapes DEL and U+0080 to U+009F, which a terminal would treat as control codes. */
void json_append_terminal_safe(struct buffer *out, struct bytes text);

/* Appends `,"NAMESUFFIX":`, without the comma at the start of an object. Neither part is escaped. */
void json_append_name(struct buffer *out, const char *name, const char *suffix);
/* Appends a key or a value in the same way: as "NAME":"…" if it is UTF-8, and otherwise as "NAME_base64":"…". */
void json_append_data(struct buffer *out, const char *name, struct bytes data);
/* Returns the size of that, without a comma. */
size_t json_data_bytes(const char *name, struct bytes data);
void json_append_base64(struct buffer *out, struct bytes bytes);

/* Appends an array with one string per line. Each line must end with '\n'. */
void json_append_lines(struct buffer *out, struct bytes lines);

#endif
