/*
 * json_tree.h - a whole JSON text in memory, for commands and files of settings. Requests are read with json_reader.h
 * instead, which takes no memory.
 */
#ifndef CORACLE_JSON_JSON_TREE_H
#define CORACLE_JSON_JSON_TREE_H

#include "base/arena.h"
#include "json/json_reader.h"

/* The most names in one object. The search for duplicates takes quadratic time. */
#define JSON_TREE_NAMES_MAX 256u

struct json_value {
    enum json_token kind;      /* the first token of the value */
    const char *name;          /* if the value is in an object */
    const char *text;          /* a string without its escapes, or a number as it was written; otherwise "" */
    struct bytes source;       /* the value's part of the JSON text */
    struct json_value *inside; /* the first value in an object or array */
    struct json_value *next;   /* the next one beside this value */
};

/* Everything is in `arena`, except for `source`, which is a view of `text`. Names may not repeat in an object. If the text
   isn't valid, returns NULL, and appends "line 3, column 7: why" to *problem, if that isn't NULL. */
struct json_value *json_parse(struct bytes text, struct arena *arena, struct buffer *problem);

/* These functions look up a value in an object, which may be NULL. They return NULL, "", 0 or false if there is no value
   with this name, or if it has another type. */
const struct json_value *json_get(const struct json_value *object, const char *name);
const char *json_get_text(const struct json_value *object, const char *name);
int64_t json_get_integer(const struct json_value *object, const char *name);
bool json_get_flag(const struct json_value *object, const char *name);

/* Appends the value in one line, with a space after each comma and colon. */
void json_append_value(struct buffer *out, const struct json_value *value);

/* Returns the number of values in an object or array, or 0 for any other value. */
size_t json_count(const struct json_value *value);

/* Returns false if the value isn't a whole number that fits. */
bool json_to_integer(const struct json_value *value, int64_t *out);

#endif
