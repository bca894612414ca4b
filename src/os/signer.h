/*
 * signer.h - signs tokens, by OpenSSL, with the algorithms of RFC 7518 §3.1 and RFC 8037: HS, RS, PS and ES with 256,
 * 384 or 512 bits, and EdDSA (Ed25519).
 */
#ifndef CORACLE_OS_SIGNER_H
#define CORACLE_OS_SIGNER_H

#include "base/error.h"
#include "port/crypto.h"

struct os_signer;

/*
 * A key file is PEM. A public key may also be in a certificate. HS has one key: the bytes of the private file. Without
 * a private key, tokens can only be checked. The paths may be NULL. Returns NULL if a key can't be used; `text` then
 * names the file and the reason.
 */
struct os_signer *os_signer_new(const char *algorithm, const char *private_file, const char *public_file,
                                time_ns token_ttl, char text[static ERROR_TEXT_BYTES]);
/* Returns the port, which lives until os_signer_free. */
struct signer *os_signer_port(struct os_signer *signer);
void os_signer_free(struct os_signer *signer); /* may be NULL */

#endif
