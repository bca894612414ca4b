/*
 * credentials.h - parses a request's credentials: an auth token (RFC 6750), or a user name and password (RFC 7617).
 */
#ifndef CORACLE_API_CREDENTIALS_H
#define CORACLE_API_CREDENTIALS_H

#include "base/bytes.h"

enum credentials_kind { CREDENTIALS_NONE, CREDENTIALS_TOKEN, CREDENTIALS_PASSWORD };

struct credentials {
    enum credentials_kind kind;
    struct bytes text;             /* borrowed: the auth token, or "name:password" in base64 (HTTP Basic) */
    uint64_t *connection_password; /* see flow.password; may be NULL */
};

/* Parses the "authorization" header, or etcd's "token" header. A value without a scheme is an auth token. */
struct credentials credentials_of(struct bytes header);

/* Decodes the text of HTTP Basic credentials into `out`. *name and *password point into `out`. Returns false if the
   text is malformed. */
bool credentials_decode(struct bytes text, struct buffer *out, struct bytes *name, struct bytes *password);

#endif
