/*
 * credentials.h - loads the secrets named in a node's settings. The cluster secret and the join token admit the node to
 * its cluster (replog/join/admission.h), a private key signs JWTs, and the root password enables authentication.
 */
#ifndef CORACLE_NODE_CREDENTIALS_H
#define CORACLE_NODE_CREDENTIALS_H

#include "base/error.h"
#include "node/config.h"
#include "os/crypto/jwt_signature.h"
#include "replog/configuration/member_config.h"

/* The minimum length of the cluster secret, which must resist brute force. A node proves that it knows the secret to
   whichever process listens at a member's address, and an attacker could use that proof to test guesses offline. */
#define CLUSTER_SECRET_BYTES_MIN 32u

/* bcrypt ignores the rest of a longer password. */
#define ROOT_PASSWORD_BYTES_MAX 72u

struct node_credentials {
    struct private_key secret;
    struct join_token token;
    bool has_secret, has_join_token;
    char root_password[ROOT_PASSWORD_BYTES_MAX + 1]; /* "" if there is none */
};

/* Loads the cluster secret and the join token, ignoring surrounding whitespace, and the root password. Returns
   ERR_CONFIG if one is unusable. `text` gives the reason, but never contains a secret. */
enum error credentials_load(const struct config *config, struct node_credentials *out,
                            char text[static ERROR_TEXT_BYTES]);

/* Loads only the root password, or "" if there is none. */
enum error credentials_load_root_password(const struct config *config, char out[static ROOT_PASSWORD_BYTES_MAX + 1],
                                          char text[static ERROR_TEXT_BYTES]);

/* Parses the setting auth_token, which has etcd's syntax: "simple", or "jwt,sign-method=RS256,priv-key=FILE,…". The
   caller owns *out, which is NULL for "simple". Returns ERR_CONFIG, described in `text`, if the setting is invalid. */
enum error credentials_open_jwt_signer(const char *setting, struct os_signer **out, char text[static ERROR_TEXT_BYTES]);

#endif
