/*
 * auth_token.h - the setting auth_token, written as etcd's flag: "simple", or "jwt,sign-method=RS256,priv-key=FILE,…".
 */
#ifndef CORACLE_NODE_AUTH_TOKEN_H
#define CORACLE_NODE_AUTH_TOKEN_H

#include "os/signer.h"

/* *out is NULL for simple tokens. Returns ERR_CONFIG if the setting is wrong; `text` says what is wrong, and what to
   give instead. */
enum error credentials_open_jwt_signer(const char *setting, struct os_signer **out, char text[static ERROR_TEXT_BYTES]);

#endif
