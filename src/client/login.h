/*
 * login.h - a client's credentials, in the forms in which its requests carry them. client.c decides when to log in.
 */
#ifndef CORACLE_CLIENT_LOGIN_H
#define CORACLE_CLIENT_LOGIN_H

#include "base/bytes.h"

/* Zero-initialized, it has no credentials. */
struct client_login {
    char *user;                  /* NULL if there is none */
    struct buffer request;       /* the encoded Authenticate request; empty without a user */
    struct buffer token;         /* the auth token of gRPC calls; may be empty */
    struct buffer authorization; /* the Authorization header of REST requests; may be empty */
};

/* All strings are copied. */
void client_login_set_user(struct client_login *login, const char *user, const char *password);
/* There must be a user. */
void client_login_set_password(struct client_login *login, const char *password);
/* Replaces the user by an auth token, which can't be renewed. */
void client_login_set_token(struct client_login *login, const char *token);
/* Takes the auth token from the response to `request`. A malformed response leaves none. */
void client_login_read_response(struct client_login *login, struct bytes response);
void client_login_free(struct client_login *login);

/* Appends the value of a Basic Authorization header (RFC 7617). */
void client_write_basic(const char *name, const char *password, struct buffer *out);

#endif
