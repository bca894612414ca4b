/*
 * aws_provider.h - the sources of AWS credentials. The first one that is configured counts, in the order of the AWS CLI:
 *
 *   1. AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN
 *   2. web identity: AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN, or the same in the profile
 *   3. the profile: keys in `credentials`, then credential_process, then keys in `config`
 *   4. the container endpoint: AWS_CONTAINER_CREDENTIALS_RELATIVE_URI or AWS_CONTAINER_CREDENTIALS_FULL_URI
 *   5. instance metadata (IMDSv2), only with AWS_EC2_METADATA_DISABLED=false
 *
 * A source that fails, or that isn't supported (source_profile, SSO), is an error. Going on to the next one would
 * silently act as somebody else. Nothing is cached here; see aws_credentials.h. No `text` contains a secret.
 */
#ifndef CORACLE_BACKUP_STORAGE_AWS_PROVIDER_H
#define CORACLE_BACKUP_STORAGE_AWS_PROVIDER_H

#include "backup/storage/aws_config.h"

#define AWS_NEVER_EXPIRES INT64_MAX

/* The strings are printable ASCII, and so are safe in a header. */
struct aws_credentials {
    char key_id[256], secret[256];
    char session_token[16384]; /* may be "" */
    int64_t expires_ms;        /* since 1970, or AWS_NEVER_EXPIRES */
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
        const char *command; /* of the process */
        struct aws_url url;  /* of the container endpoint or IMDS */
    };
};

/* Uses no network, and runs nothing. ERR_CONFIG if there is no usable source. */
enum error aws_provider_choose(const struct aws_config *config, struct aws_provider *out, char *text);

/* Blocks for a bounded time. Returns the errors of target.h. libcurl must be loaded. */
enum error aws_provider_fetch(const struct aws_provider *provider, const struct aws_config *config,
                              struct aws_credentials *out, char *text);

/* Reads the JSON of credential_process (`is_process`), or of the container endpoint and IMDS. Leaves `source` alone. */
bool aws_credentials_from_json(struct bytes json, bool is_process, struct aws_credentials *out);

/* Replaces a server's `message` by a placeholder if it repeats a part of `secret`. */
void aws_redact(char *message, size_t size, const char *secret);

#endif
