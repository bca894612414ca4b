/*
 * reply.h - writes answers: JSON, plain text, errors. Internal to api/.
 */
#ifndef CORACLE_API_REPLY_H
#define CORACLE_API_REPLY_H

#include "api/api.h"

#define API_JSON "application/json"
#define API_TEXT "text/plain; charset=utf-8"

/* Appends only the answer's head. The caller appends the body to `out`. `closes` is filled in. */
void api_reply_head(const struct api_call *call, const struct http_response *response);
/* Appends the whole answer. `closes` and `body_bytes` are filled in. Returns API_DONE. */
enum api_wait api_reply(const struct api_call *call, const struct http_response *response, struct bytes body);
/* Answers with a JSON value, and adds a newline to it, so that a terminal's prompt stands on a line of its own. Frees
   `body`, and returns API_DONE. */
enum api_wait api_reply_json(const struct api_call *call, struct buffer *body);

/* Answers with an error. `why` is the message. If it is NULL or empty, the answer has the error's own text, and advice
   for the client. Frees `why`, and returns API_DONE. */
enum api_wait api_fail(const struct api_call *call, enum error error, struct buffer *why);
/* Answers with ERR_BAD_METHOD. `allow` lists the methods that the path has. */
enum api_wait api_fail_method(const struct api_call *call, const char *allow);

/* A key or value in JSON. UTF-8 is written as a string. Other bytes are written as base64, under a name that says
   so. */
struct api_field {
    const char *name; /* everything before the value: the name with quotes and colon, and what precedes it */
    struct bytes bytes;
    size_t string_bytes; /* 0 if the value is written as base64 */
};
struct api_field api_field(const char *plain_name, const char *base64_name, struct bytes bytes);
/* Makes the field of a key for answers that commands read. These can't read a string with a zero byte, so such a key is
   written as base64, too. The field opens an object. */
struct api_field api_key_field(struct bytes key);
size_t api_field_bytes(const struct api_field *field);
void api_write_field(const struct api_field *field, struct buffer *out);

#endif
