/*
 * jwt_signature.h - creates and verifies JWT signatures with OpenSSL. Supports the algorithms of RFC 7518 §3.1 and RFC
 * 8037: HS, RS, PS and ES with 256, 384 or 512 bits, and EdDSA (Ed25519).
 */
#ifndef CORACLE_OS_CRYPTO_JWT_SIGNATURE_H
#define CORACLE_OS_CRYPTO_JWT_SIGNATURE_H

#include "base/error.h"
#include "port/crypto.h"

struct os_signer;

/*
 * Loads the keys from PEM files; either path may be NULL. `public_file` may also be a certificate. The HMAC algorithms
 * (HS…) use the raw bytes of `private_file` as their secret. Without a private key, the signer can only verify. If a
 * key is unusable, returns NULL and writes the file's name and the reason to `text`.
 */
struct os_signer *os_signer_new(const char *algorithm, const char *private_file, const char *public_file,
                                time_ns token_ttl, char text[static ERROR_TEXT_BYTES]);
/* Returns the signing interface, which is valid until os_signer_free. */
struct signer *os_signer_port(struct os_signer *signer);
void os_signer_free(struct os_signer *signer); /* may be NULL */

#endif
