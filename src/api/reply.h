/*
 * ---- writing responses: JSON, plain text and errors ----
 */
#ifndef CORACLE_API_REPLY_H
#define CORACLE_API_REPLY_H

#include "api/api.h"

#define API_JSON "application/json"
#define API_TEXT "text/plain; charset=utf-8"

/* Appends only the response header, and sets `closes` in it. The caller appends the body to call->out. */
void api_reply_head(const struct api_call *call, const struct http_response *response);
/* Appends a complete response, and sets `closes` and `body_bytes` in its header. Returns API_DONE. */
enum api_wait api_reply(const struct api_call *call, const struct http_response *response, struct bytes body);
/* Responds with a JSON value and a trailing newline, for terminals. Frees `body`, and returns API_DONE. */
enum api_wait api_reply_json(const struct api_call *call, struct buffer *body);

/* Responds with an error whose message is `why`. If `why` is NULL or empty, uses error_text and generic advice. Frees
   `why`, and returns API_DONE. */
enum api_wait api_fail(const struct api_call *call, enum error error, struct buffer *why);
/* Responds with ERR_BAD_METHOD. `allow` lists the methods that the path supports. */
enum api_wait api_fail_method(const struct api_call *call, const char *allow);

/* A key or value as a JSON field. Valid UTF-8 is written as a string. Other bytes are written as base64, under a
   different field name. */
struct api_field {
    const char *name; /* the literal text before the value, such as `,"v":` */
    struct bytes bytes;
    size_t string_bytes; /* 0 if the value is written as base64 */
};
struct api_field api_field(const char *plain_name, const char *base64_name, struct bytes bytes);
/* Returns the field for a key in responses that the CLI parses. The CLI can't parse strings with a NUL byte, so such a
   key is written as base64, too. The field opens a JSON object. */
struct api_field api_key_field(struct bytes key);
size_t api_field_bytes(const struct api_field *field);
void api_write_field(const struct api_field *field, struct buffer *out);

#endif
