/*
 * key_print.h - formats keys and values for output.
 */
#ifndef CORACLE_CLI_KEYS_KEY_PRINT_H
#define CORACLE_CLI_KEYS_KEY_PRINT_H

#include "client/methods.h"

enum key_parts { KEY_AND_VALUE, KEY_ONLY, VALUE_ONLY };

struct key_style {
    enum key_parts parts;
    bool json; /* {"k":…,"v":…}, as in the REST API; names get the suffix _base64 for data that isn't UTF-8 */
    bool has_revision;       /* the JSON also has "revision", at which the key was last changed */
    bool raw;                /* no trailing newlines */
    bool hex;                /* print each byte as a hexadecimal escape, such as \x61 */
    bool omits_large_binary; /* text output has only the size of such a value; for a terminal */
    bool ctl;                /* as etcdctl prints it */
};

/* Appends the key and the value, on a line each. As JSON, both are on one line. */
void key_print(const struct key_style *style, const Mvccpb__KeyValue *kv, struct buffer *out);
/* Appends the confirmation of a put, and the previous version if the response includes it. */
void key_print_put(const struct key_style *style, const Etcdserverpb__PutResponse *response, struct buffer *out);
void key_print_all(const struct key_style *style, Mvccpb__KeyValue *const *kvs, size_t count, struct buffer *out);

#endif
