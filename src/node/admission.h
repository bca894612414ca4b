/*
 * admission.h - what the settings say to prove that a node belongs to its cluster (replog/peers/peer_proofs.h): the
 * secret that all members share, and the token with which a new node joins.
 */
#ifndef CORACLE_NODE_ADMISSION_H
#define CORACLE_NODE_ADMISSION_H

#include "base/error.h"
#include "node/config.h"
#include "replog/member_config.h"

/* The shortest secret. People choose it, and somebody who can watch a member prove it may try to guess it. */
#define ADMISSION_SECRET_BYTES_MIN 16u

struct admission {
    struct private_key secret;
    struct join_credential token;
    bool has_secret, has_token;
};

/* Returns ERR_CONFIG if the secret can't be used; `text` says why. */
enum error admission_read(const struct config *config, struct admission *out, char text[static ERROR_TEXT_BYTES]);

#endif
