/*
 * digest.h - SHA-256 (FIPS 180-4), HMAC-SHA-256 (RFC 2104) and MD5 (RFC 1321), on OpenSSL's EVP interface.
 *
 * Results depend only on the input, so the simulator runs this code as it is. An object may move between threads, but
 * only one may use it at a time. All input is borrowed for the call. No function returns an error: if OpenSSL's
 * configuration lacks SHA-256 or HMAC, or memory runs out, the process aborts with a message.
 */
#ifndef CORACLE_BASE_DIGEST_H
#define CORACLE_BASE_DIGEST_H

#include "base/bytes.h"

#define SHA256_BYTES 32u
#define MD5_BYTES 16u

/* Hashes a single buffer. */
void digest_sha256(struct bytes data, uint8_t out[static SHA256_BYTES]);

/* ---- incremental hashing ---- */

struct digest;

/* The caller frees the result with digest_free, which accepts NULL. Use MD5 only where a protocol requires it as a
   checksum. digest_new_md5 takes a millisecond or two. */
struct digest *digest_new_sha256(void);
struct digest *digest_new_md5(void);
void digest_free(struct digest *digest);

void digest_add(struct digest *digest, struct bytes piece);

/* Writes the hash of the data added so far. More may be added later. `out_bytes` must be the algorithm's digest
   size. */
void digest_get(const struct digest *digest, uint8_t *out, size_t out_bytes);

/* ---- HMAC ---- */

/* A reusable HMAC context. Creating a context costs more than computing an HMAC, so hot paths reuse one. */
struct hmac;

/* The caller frees the result with hmac_free, which accepts NULL. */
struct hmac *hmac_new(void);
void hmac_free(struct hmac *hmac);

/* Writes the HMAC-SHA-256 of the concatenated parts. The key may be empty, and may overlap `out`. */
void hmac_compute(struct hmac *hmac, struct bytes key, const struct bytes *parts, size_t part_count,
                  uint8_t out[static SHA256_BYTES]);

/* Compares in constant time. */
bool hmac_equal(const uint8_t *a, const uint8_t *b, size_t size);

#endif
