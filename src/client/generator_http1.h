/*
 * generator_http1.h - parses HTTP/1.1 responses in place, for the load generator. Our other clients use HTTP/2.
 *
 * It knows only what a node sends for a put or a get: a body whose size is in Content-Length.
 */
#ifndef CORACLE_CLIENT_GENERATOR_HTTP1_H
#define CORACLE_CLIENT_GENERATOR_HTTP1_H

#include "base/bytes.h"
#include "base/error.h"

/* These bound what a server can make the caller buffer. The body has space for twice the benchmark's largest value. */
#define GENERATOR_HTTP1_HEAD_BYTES_MAX 4096u
#define GENERATOR_HTTP1_BODY_BYTES_MAX (32u * 1024 * 1024)

struct generator_http1_response {
    int status;
    struct bytes body; /* a view into the input */
    bool closes;       /* the server closes the connection */
};

/* Parses the response at the start of `input`. Returns ERR_NOT_READY if it is incomplete, ERR_TOO_LARGE if it exceeds
   a limit, and ERR_BAD_PROTOCOL if it is malformed. */
enum error generator_http1_parse(struct bytes input, struct generator_http1_response *out);

#endif
