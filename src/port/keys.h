/*
 * keys.h - the port to signatures with private keys (Ed25519, RFC 8032).
 *
 * Real: os/keys.c (OpenSSL). Simulated: test/sim/ports/sim_keys.c, whose signatures cost nothing and prove nothing.
 */
#ifndef CORACLE_PORT_KEYS_H
#define CORACLE_PORT_KEYS_H

#include "base/bytes.h"
#include "base/key.h"

struct keys {
    struct public_key (*public_of)(const struct private_key *key);
    void (*sign)(const struct key_pair *keys, struct bytes text, uint8_t signature[static KEY_SIGNATURE_BYTES]);
    bool (*verify)(const struct public_key *key, struct bytes text,
                   const uint8_t signature[static KEY_SIGNATURE_BYTES]);
};

#endif
