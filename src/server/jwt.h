/*
 * jwt.h - issues and verifies JSON Web Tokens in etcd's format (RFC 7515, RFC 7519): syntax, signature and validity
 * period.
 *
 * The claims are "username", "revision" (the auth revision at the time of issue), and optionally "exp" and "nbf". Other
 * claims are ignored, as in etcd. The cryptography is behind port/crypto.h. authenticator.c caches verified tokens, and
 * maps them to users.
 */
#ifndef CORACLE_SERVER_JWT_H
#define CORACLE_SERVER_JWT_H

#include "base/bytes.h"
#include "port/crypto.h"

#define JWT_BYTES_MAX (64u * 1024) /* the same as HTTP1_HEADERS_BYTES_MAX */

struct jwt {
    struct bytes signed_part; /* a view into the token */
    struct buffer signature;
    struct buffer user;
    uint64_t revision;
    uint64_t not_before_s; /* Unix time; 0 if the token has no such claim */
    uint64_t expires_s;    /* Unix time; UINT64_MAX if the token never expires */
};

/* Writes a signed token to `out`, which must be empty. Returns false if the signer has only a verification key. */
bool jwt_issue(struct signer *signer, struct bytes user, uint64_t revision, uint64_t now_s, struct buffer *out);

/* Parses a token and verifies its signature, but not its validity period. Call jwt_free in any case. */
bool jwt_verify(struct signer *signer, struct bytes token, struct jwt *out);

/* Checks the validity period of a verified token. All arguments are Unix times. */
bool jwt_is_valid_at(uint64_t not_before_s, uint64_t expires_s, uint64_t now_s);

/* ---- the text format ---- */

/* Appends the header and the claims, which are the signature's input. */
void jwt_write(const char *algorithm, struct bytes user, uint64_t revision, uint64_t expires_s, struct buffer *out);
/* Appends the signature. */
void jwt_write_signature(struct bytes signature, struct buffer *out);

/* Parses a token without verifying its signature. Returns false if it is malformed, names another algorithm, or has a
   missing, duplicate or mistyped claim. Call jwt_free in any case. */
bool jwt_read(struct bytes token, const char *algorithm, struct jwt *out);
void jwt_free(struct jwt *jwt);

#endif
