/*
 * crypto.h - Ed25519 signatures (port/crypto.h), key generation and authenticated encryption, using OpenSSL. Signatures
 * and PBKDF2 always use the built-in provider, regardless of openssl.cnf.
 */
#ifndef CORACLE_OS_CRYPTO_CRYPTO_H
#define CORACLE_OS_CRYPTO_CRYPTO_H

#include "base/bytes.h"
#include "port/crypto.h"

extern const struct keys os_keys;

/* Returns a new Ed25519 private key from the kernel's random number generator. */
struct private_key os_key_generate(void);

/* Generates a random 128-bit secret as NUL-terminated hex. */
#define KEY_TEXT_BYTES 33u
void os_key_generate_text(char text[static KEY_TEXT_BYTES]);

/* Derives a private key from a passphrase with PBKDF2 (RFC 8018). This deliberately takes tens of milliseconds, to slow
   down guessing. */
struct private_key os_key_derive(struct bytes text);

/*
 * ---- authenticated encryption: AES-256-GCM, with keys from HKDF-SHA256 (RFC 5869) ----
 *
 * Never use the same key and nonce for two different plaintexts.
 */

#define AEAD_KEY_BYTES 32u
#define AEAD_NONCE_BYTES 12u
#define AEAD_TAG_BYTES 16u

/* Derives `size` bytes with HKDF. `purpose` is HKDF's info parameter. */
void aead_derive(struct bytes secret, struct bytes salt, const char *purpose, uint8_t *out, size_t size);

/* Encrypts `size` bytes in place, and writes the tag (AEAD_TAG_BYTES) after them. */
void aead_seal(const uint8_t key[static AEAD_KEY_BYTES], const uint8_t nonce[static AEAD_NONCE_BYTES],
               struct bytes associated, uint8_t *data, size_t size);
/* Decrypts `size` bytes in place, and verifies the tag after them. If it returns false, don't use the data. */
bool aead_open(const uint8_t key[static AEAD_KEY_BYTES], const uint8_t nonce[static AEAD_NONCE_BYTES],
               struct bytes associated, uint8_t *data, size_t size);

#endif
