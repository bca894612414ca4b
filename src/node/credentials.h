/*
 * credentials.h - what the settings say to prove that a node belongs to its cluster (replog/cluster/admission.h):
 * the secret that all members share, and the token with which a new node joins.
 */
#ifndef CORACLE_NODE_CREDENTIALS_H
#define CORACLE_NODE_CREDENTIALS_H

#include "base/error.h"
#include "node/config.h"
#include "os/jwt_signature.h"
#include "replog/member_config.h"

/* The shortest secret. Whoever answers at a member's address gets a proof of it, and can test guesses offline. */
#define CLUSTER_SECRET_BYTES_MIN 32u

struct node_credentials {
    struct private_key secret;
    struct join_token token;
    bool has_secret, has_join_token;
};

/* Ignores whitespace around both. Returns ERR_CONFIG if one can't be used; `text` says why, and quotes neither. */
enum error credentials_load(const struct config *config, struct node_credentials *out,
                            char text[static ERROR_TEXT_BYTES]);

/* *out is NULL for simple tokens. Returns ERR_CONFIG if the setting is wrong; `text` says what is wrong, and what to
   give instead. */
enum error credentials_open_jwt_signer(const char *setting, struct os_signer **out, char text[static ERROR_TEXT_BYTES]);

#endif
