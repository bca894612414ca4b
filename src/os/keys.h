/*
 * keys.h - the port to signatures, on OpenSSL. It always uses the built-in provider, whatever openssl.cnf says.
 */
#ifndef CORACLE_OS_KEYS_H
#define CORACLE_OS_KEYS_H

#include "port/crypto.h"

extern const struct keys os_keys;

/* Returns a new key, from the kernel's random generator. */
struct private_key os_key_generate(void);

/* Writes a text that nobody can guess. */
#define KEY_TEXT_BYTES 33u
void os_key_generate_text(char text[static KEY_TEXT_BYTES]);

/* Makes a private key from a text that somebody chose. This takes tens of milliseconds on purpose, so that guessing
   such a text is expensive (PBKDF2, RFC 8018). */
struct private_key os_key_derive(struct bytes text);

#endif
