/*
 * jwt.h - JSON Web Tokens that name a user, as etcd makes them. (RFC 7515, RFC 7519)
 *
 * The claims are "username", "revision" (the users' revision when the token was made), and optionally "exp" and
 * "nbf". Other claims are ignored, as in etcd. This module only reads and writes the text. port/crypto.h makes and checks the signatures.
 */
#ifndef CORACLE_API_JWT_H
#define CORACLE_API_JWT_H

#include "base/bytes.h"

#define JWT_BYTES_MAX (64u * 1024) /* the same as HTTP1_HEADERS_BYTES_MAX */

struct jwt {
    struct bytes signed_part; /* a view into the token */
    struct buffer signature;
    struct buffer user;
    uint64_t revision;
    uint64_t not_before_s; /* since 1970; 0 if the token has no such claim */
    uint64_t expires_s;    /* since 1970; UINT64_MAX if the token never expires */
};

/* Appends the part of a token that is signed. */
void jwt_write(const char *algorithm, struct bytes user, uint64_t revision, uint64_t expires_s, struct buffer *out);
/* Appends the signature. */
void jwt_write_signature(struct bytes signature, struct buffer *out);

/* Returns false if the token is malformed, lacks a claim, has a claim of the wrong type or twice, or was signed by another algorithm. Call jwt_free in any
   case. */
bool jwt_read(struct bytes token, const char *algorithm, struct jwt *out);
void jwt_free(struct jwt *jwt);

#endif
