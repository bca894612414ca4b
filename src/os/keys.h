/*
 * crypto.h - Ed25519 signatures (port/keys.h), key generation and authenticated encryption, using OpenSSL. Signatures
 * and PBKDF2 always use the built-in provider, regardless of openssl.cnf.
 */
#ifndef CORACLE_OS_KEYS_H
#define CORACLE_OS_KEYS_H

#include "port/crypto.h"

extern const struct keys os_keys;

/* Returns a new key from the kernel's random number generator. */
struct private_key os_key_generate(void);

/* Generates a random 128-bit secret as NUL-terminated hex. */
#define KEY_TEXT_BYTES 33u
void os_key_generate_text(char text[static KEY_TEXT_BYTES]);

/* Derives a private key from a passphrase with PBKDF2 (RFC 8018). This deliberately takes tens of milliseconds, to slow
   down guessing. */
struct private_key os_key_derive(struct bytes text);

#endif
