/*
 * export_json.h - writes an export as one JSON document, with one key on each line, so that people can diff it:
 *
 *      {"prefix":"app/","revision":12,"keys":[
 *      {"k":"app/a","v":"text"},
 *      {"k":"app/b","v_base64":"AAE="}
 *      ],"count":2,"leased":0}
 *
 * "prefix", "k" and "v" get the suffix _base64 if they aren't UTF-8. "count" is the number of keys in the list, and
 * "leased" the number that were left out. The document is streamed, so a failed export may leave a part of it, which is
 * never valid JSON.
 */
#ifndef CORACLE_DUMP_EXPORT_JSON_H
#define CORACLE_DUMP_EXPORT_JSON_H

#include "dump/export_reader.h"

/* Passes the document to `print`, several complete lines at a time. Prints nothing if the result is empty. */
enum export_outcome export_json(const struct export_source *source, void (*print)(struct bytes lines),
                                struct export_result *result);

/* Appends the document without "keys", in one line. This describes an export to files. */
void export_json_append_summary(struct bytes prefix, const struct export_result *result, struct buffer *out);

#endif
