/*
 * credentials.h - the user that a command acts as: a name with a password, or a token.
 *
 * Flags come first, then variables that begin with CORACLE_, then etcdctl's variables. An earlier source wins: a
 * variable doesn't replace a password after the colon of --user.
 */
#ifndef CORACLE_CLI_CREDENTIALS_H
#define CORACLE_CLI_CREDENTIALS_H

#include "base/bytes.h"
#include "base/options.h"
#include "session/session.h"

enum credentials_source { CREDENTIALS_FLAGS, CREDENTIALS_CORACLE, CREDENTIALS_ETCDCTL, CREDENTIALS_SOURCE_COUNT };

/* The values that were given, or NULL. If all are NULL, the command acts without a user. */
struct credentials_options {
    struct {
        const char *user, *password, *password_file, *token;
    } from[CREDENTIALS_SOURCE_COUNT];
};

#define CREDENTIALS_ROWS(options)                                                                                      \
    OPT_TEXT(                                                                                                          \
        "user", &(options)->from[CREDENTIALS_FLAGS].user, "NAME[:PASSWORD]",                                           \
        "Act as this user, if the cluster has authentication on. If you give no password, the command asks for it.",   \
        .is_common = true),                                                                                            \
        OPT_TEXT("password", &(options)->from[CREDENTIALS_FLAGS].password, "PASSWORD",                                 \
                 "The password of --user. Others can see it in the list of processes.", .is_common = true),            \
        OPT_TEXT("password-file", &(options)->from[CREDENTIALS_FLAGS].password_file, "FILE",                           \
                 "Take the password of --user from the first line of a file; \"-\" is stdin.", .is_common = true),     \
        OPT_TEXT("auth-jwt-token", &(options)->from[CREDENTIALS_FLAGS].token, "TOKEN",                                 \
                 "Act as the user of this token, instead of --user.", .is_common = true)

/* Returns the options that the environment variables set. */
struct credentials_options credentials_options_default(void);

/* The result of all sources together. */
struct credentials_choice {
    struct bytes user;         /* data is NULL if there is none */
    const char *password;      /* of the user; NULL if it is in the file, or has to be asked for */
    const char *password_file; /* NULL if there is none */
    const char *token;         /* used instead of a user; NULL if there is none */
    const char *exposed;       /* the flag that shows a secret to others; NULL if there is none */
};
/* Chooses the credentials; `out` has views of the options. Returns false if the options are wrong or contradict each
   other, with a sentence in `problem`. */
bool credentials_choose(const struct credentials_options *options, struct credentials_choice *out,
                        struct buffer *problem);

/*
 * Chooses the credentials, and reads or asks for the password. The password is kept for the next call, since a command
 * may connect several times. `out` is valid until this function is called for another user. Returns false after
 * printing what is wrong: then the command exits with CLI_USAGE.
 */
bool credentials_find(const struct credentials_options *options, struct session_credentials *out);

#endif
