/*
 * rejection.h - error messages for requests that a server rejected because of users, roles, permissions or membership
 * changes. The messages name the user and the keys, and suggest a fix.
 */
#ifndef CORACLE_CLIENT_BLOCKING_REJECTION_H
#define CORACLE_CLIENT_BLOCKING_REJECTION_H

#include "base/error.h"
#include "client/client.h"
#include "client/methods.h"

/* A `coracle` command that helps after an error. It isn't part of the message, because only the command line knows which
   connection flags it needs. The pointers are static. */
struct suggestion {
    const char *command; /* such as "user get"; NULL if there is no suggestion */
    char argument[256];  /* not yet quoted for a shell; or "" */
    const char *flag;    /* or NULL */
    const char *effect;  /* completes a sentence whose subject is the command; or NULL */
};

/*
 * Appends a message for the `error` that a server returned for this user's request. `request` may be NULL if it is
 * unknown; the message then names no keys. Returns false if there is no special message for this error. In both cases,
 * sets *suggestion.
 */
bool rejection_explain(enum error error, const struct client_credentials *who, enum client_method method,
                       const ProtobufCMessage *request, struct buffer *out, struct suggestion *suggestion);
/* Like rejection_explain, for a REST request. `path` includes the query. */
bool rejection_explain_rest(enum error error, const struct client_credentials *who, const char *method,
                            const char *path, struct buffer *out, struct suggestion *suggestion);

/* Appends the message for a denial whose cause is known to be that who->certified_user doesn't exist. */
void rejection_append_missing_user(const struct client_credentials *who, struct buffer *out);

/* Appends a key range in words, such as `keys with prefix "config/"`. `end` is a range_end as in requests. Control
   characters are escaped, as in \x0a. */
void rejection_append_range(struct bytes key, struct bytes end, struct buffer *out);

#endif
