/*
 * credentials.h - the credentials of a command: a user name and password, or an auth token. Also reads passwords from a
 * terminal without echo, or from a file.
 *
 * Flags take precedence over CORACLE_ variables, which take precedence over ETCDCTL_ variables. For example, a variable
 * doesn't override the password in --user=NAME:PASSWORD.
 */
#ifndef CORACLE_CLI_CREDENTIALS_H
#define CORACLE_CLI_CREDENTIALS_H

#include "base/bytes.h"
#include "base/options.h"
#include "client/blocking/session.h"

enum credentials_source { CREDENTIALS_FLAGS, CREDENTIALS_CORACLE, CREDENTIALS_ETCDCTL, CREDENTIALS_SOURCE_COUNT };

/* The credentials from each source (flags or environment variables); NULL where unset. If all are NULL, the command
   runs unauthenticated. */
struct credentials_options {
    struct {
        const char *user, *password, *password_file, *token;
    } from[CREDENTIALS_SOURCE_COUNT];
    const char *etcdctl_prompt; /* if set, a missing password is read by password_read_as_etcdctl */
};

#define CREDENTIALS_ROWS(options)                                                                                      \
    OPT_TEXT("user", &(options)->from[CREDENTIALS_FLAGS].user, "NAME[:PASSWORD]",                                      \
             "User name for authentication. Prompts for the password if none is given.", .is_common = true),           \
        OPT_TEXT("password", &(options)->from[CREDENTIALS_FLAGS].password, "PASSWORD",                                 \
                 "Password for --user. Others can see it in the process list while the command starts.",               \
                 .is_common = true, .is_secret = true),                                                                \
        OPT_TEXT("password-file", &(options)->from[CREDENTIALS_FLAGS].password_file, "FILE",                           \
                 "Read the password for --user from the first line of a file; \"-\" is stdin.", .is_common = true),    \
        OPT_TEXT("auth-jwt-token", &(options)->from[CREDENTIALS_FLAGS].token, "TOKEN",                                 \
                 "Authenticate with this token instead of --user.", .is_common = true, .is_secret = true)

/* Returns the options that the environment variables set. */
struct credentials_options credentials_options_default(void);

/* The names of the environment variables that identify a client, followed by NULL. As the `variables` of
   os_process_start, they keep a child from inheriting the credentials. */
extern char *const credentials_variables[];
bool credentials_is_variable(struct bytes name);

/* The credentials that are chosen after applying the precedence rules. */
struct credentials_choice {
    struct bytes user;         /* data is NULL if there is none */
    const char *password;      /* NULL if it comes from password_file or a prompt */
    const char *password_file; /* NULL if there is none */
    const char *token;         /* an auth token, used instead of a user name; NULL if there is none */
    const char *exposed;       /* the flag that exposes a secret in the process list, or NULL */
};
/* Applies the precedence rules. `out` borrows from `options`. If the options are invalid or conflict, appends a message
   to `problem` and returns false. */
bool credentials_choose(const struct credentials_options *options, struct credentials_choice *out,
                        struct buffer *problem);

/*
 * Calls credentials_choose, and reads or prompts for the password. The password is cached, since a command may connect
 * several times. `out` is valid until this function has been called for two other users. On failure, prints the error
 * and returns false; the command then exits with CLI_USAGE.
 */
bool credentials_find(const struct credentials_options *options, struct client_credentials *out);

#define PASSWORD_BYTES_MAX 4096u

/*
 * password_prompt and password_read store a NUL-terminated password in `out`, or print an error and return false.
 */

/* Prompts on /dev/tty, even if stdin is redirected. If `is_new` is set, the password must be typed twice. If there is
   no terminal, the error message suggests `instead`, which names other ways to pass the password. */
bool password_prompt(const char *user, bool is_new, const char *instead, struct buffer *out);
/* Reads the first line of a file. The path "-" means stdin. */
bool password_read(const char *path, struct buffer *out);
/* Like that, for a password that will be stored. Rejects one that is ambiguous (users_password_is_ambiguous). */
bool password_read_new(const char *path, struct buffer *out);

/*
 * Stores a NUL-terminated password in `out`, which may be empty. Like etcdctl, it prints the prompt on stdout, and reads
 * one line of stdin, even if that isn't a terminal. It reads no further, since other input may follow. The password is
 * that line without the spaces around it, or only its first word if `prompt` is NULL.
 */
void password_read_as_etcdctl(const char *prompt, struct buffer *out);

/* Warns on stderr that the value of `flag` was visible in the process list until it was erased, and suggests `instead`. */
void password_warn(const char *flag, const char *instead);

#endif
