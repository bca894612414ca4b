/*
 * sim_keys.h - simulates the signature port (port/crypto.h). The private key can be derived from the public key, and a
 * signature is a hash of the key and the message. It identifies the key and the message, but is trivial to forge.
 */
#ifndef CORACLE_SIM_PORTS_SIM_KEYS_H
#define CORACLE_SIM_PORTS_SIM_KEYS_H

#include "port/crypto.h"

extern const struct keys sim_keys;

#endif
