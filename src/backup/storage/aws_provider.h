/*
 * aws_provider.h - finds, fetches and caches AWS credentials. The first configured provider is used, in the order of
 * the AWS CLI:
 *
 *   1. AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN
 *   2. web identity: AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN, or the same in the profile
 *   3. the profile: keys in `credentials`, then credential_process, then keys in `config`
 *   4. the container endpoint: AWS_CONTAINER_CREDENTIALS_RELATIVE_URI or AWS_CONTAINER_CREDENTIALS_FULL_URI
 *   5. instance metadata (IMDSv2), only with AWS_EC2_METADATA_DISABLED=false
 *
 * A provider that fails or isn't supported (source_profile, SSO) is an error. Falling back to the next one would
 * silently switch to another identity. Error messages never contain a secret.
 */
#ifndef CORACLE_BACKUP_STORAGE_AWS_PROVIDER_H
#define CORACLE_BACKUP_STORAGE_AWS_PROVIDER_H

#include "backup/storage/aws_config.h"

#define AWS_NEVER_EXPIRES INT64_MAX

/* The strings are printable ASCII, and so are safe in a header. */
struct aws_credentials {
    char key_id[256], secret[256];
    char session_token[16384]; /* may be "" */
    int64_t expires_ms;        /* Unix time, or AWS_NEVER_EXPIRES */
    const char *source;        /* static text for messages */
};

/* Borrows its strings from the aws_config and the environment. */
struct aws_provider {
    enum {
        AWS_PROVIDER_KEYS,
        AWS_PROVIDER_WEB_IDENTITY,
        AWS_PROVIDER_PROCESS,
        AWS_PROVIDER_CONTAINER,
        AWS_PROVIDER_IMDS
    } kind;
    const char *source;
    union {
        struct {
            const char *key_id, *secret, *session_token;
        } keys;
        struct {
            const char *token_file, *role_arn;
        } web_identity;
        const char *command; /* for credential_process */
        struct aws_url url;  /* of the container endpoint or IMDS */
    };
};

/* Selects the provider without using the network or running a command. Returns ERR_CONFIG if there is no usable one. */
enum error aws_provider_choose(const struct aws_config *config, struct aws_provider *out, char *text);

/* Parses the JSON from credential_process (`is_process`), or from the container endpoint or IMDS. Doesn't set
   out->source. */
bool aws_credentials_from_json(struct bytes json, bool is_process, struct aws_credentials *out);

/* Replaces a server's `message` by a placeholder if it repeats a part of `secret`. */
void aws_redact(char *message, size_t size, const char *secret);

#define CREDENTIAL_PROCESS_OUTPUT_BYTES_MAX 65536u

/* Splits a command into words, which may have a shell's quotes and backslashes. Nothing is expanded. Returns an array
   in `arena` that ends with NULL, or NULL if there is no word or a quote isn't closed. */
char **credential_process_split(const char *command, struct arena *arena);

/*
 * Runs `command` with /bin/sh, or as its words if there is no shell, and appends its stdout to `out`. Its stdin and
 * stderr are /dev/null, and `text` doesn't include the command, since stderr and the command may contain secrets.
 *   ERR_CONFIG          the command can't be run, or prints too much
 *   ERR_NO_PERMISSION   the command failed
 *   ERR_NETWORK         the command timed out, and its process group was killed
 *   ERR_IO              the system can't start a process now
 */
enum error credential_process_run(const char *command, unsigned timeout_ms, struct buffer *out, char *text);

/* Returns the cached credentials, refreshing them if necessary. `now_ms` is the Unix time, by the server's clock if
   that is known. Returns the errors of target.h, and ERR_OVERLOADED if the provider responds with a transient error.
   libcurl must be loaded. */
enum error aws_credentials_get(int64_t now_ms, struct aws_credentials *out, char *text);

/* Call this after a server has rejected `credentials`. Sets *are_new if aws_credentials_get now returns different ones.
   Returns the error of a failed refresh. */
enum error aws_credentials_replace(int64_t now_ms, const struct aws_credentials *credentials, bool *are_new,
                                   char *text);

#endif
