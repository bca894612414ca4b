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
    bool is_remote;                /* as in struct caller */
};

/* Parses the "authorization" header, or etcd's "token" header. A value without a scheme is an auth token. */
struct credentials credentials_of(struct bytes header);

/* Decodes the text of HTTP Basic credentials into `out`. *name and *password point into `out`. Returns false if the
   text is malformed. */
bool credentials_decode(struct bytes text, struct buffer *out, struct bytes *name, struct bytes *password);

/*
 * Returns false if nobody may log in with this password from where the client is. The login then fails with
 * ERR_EMPTY_PASSWORD, before any look at the user, so the error doesn't reveal whose password is empty.
 *
 * etcd's `etcdctl user add root:$UNSET` stores an empty password. Only its hash is stored, and it may have come with an
 * older release or an import, so the rule applies at the login. A local client is exempt, so that it can set a password.
 */
static inline bool credentials_permit_password(struct bytes password, bool is_remote)
{
    return password.size > 0 || !is_remote;
}

#endif
