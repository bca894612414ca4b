#include "base/digest.h"

#include <openssl/core_names.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/mem.h"

struct digest {
    EVP_MD_CTX *context;
    OSSL_LIB_CTX *library; /* NULL for OpenSSL's default library context */
};

struct hmac {
    EVP_MAC_CTX *context;
};

static _Noreturn void abort_without(const char *algorithm)
{
    fprintf(stderr, "coracle: OpenSSL doesn't provide %s; check the providers in openssl.cnf or $OPENSSL_CONF\n",
            algorithm);
    abort();
}

void digest_sha256(struct bytes data, uint8_t out[static SHA256_BYTES])
{
    struct digest *digest = digest_new_sha256();
    digest_add(digest, data);
    digest_get(digest, out, SHA256_BYTES);
    digest_free(digest);
}

/* The returned digest owns `library`. */
static struct digest *digest_new(const char *name, OSSL_LIB_CTX *library)
{
    EVP_MD *algorithm = EVP_MD_fetch(library, name, NULL);
    if (algorithm == NULL) abort_without(name);

    struct digest *digest = mem_alloc(sizeof *digest);
    *digest = (struct digest){.context = EVP_MD_CTX_new(), .library = library};
    CHECK(digest->context != NULL && EVP_DigestInit_ex2(digest->context, algorithm, NULL) == 1);
    EVP_MD_free(algorithm); /* the context has its own reference */
    return digest;
}

struct digest *digest_new_sha256(void)
{
    return digest_new("SHA256", NULL);
}

struct digest *digest_new_md5(void)
{
    /* OpenSSL's FIPS providers lack MD5. Coracle uses MD5 only as a checksum, so it is safe to bypass them with a
       library context that ignores openssl.cnf. */
    OSSL_LIB_CTX *library = OSSL_LIB_CTX_new();
    CHECK(library != NULL);
    return digest_new("MD5", library);
}

void digest_free(struct digest *digest)
{
    if (digest == NULL) return;
    EVP_MD_CTX_free(digest->context);
    if (digest->library != NULL) OSSL_LIB_CTX_free(digest->library);
    mem_free(digest);
}

void digest_add(struct digest *digest, struct bytes piece)
{
    CHECK(EVP_DigestUpdate(digest->context, piece.data, piece.size) == 1);
}

void digest_get(const struct digest *digest, uint8_t *out, size_t out_bytes)
{
    CHECK((size_t)EVP_MD_CTX_get_size(digest->context) == out_bytes);
    EVP_MD_CTX *copy = EVP_MD_CTX_new();
    CHECK(copy != NULL && EVP_MD_CTX_copy_ex(copy, digest->context) == 1);
    CHECK(EVP_DigestFinal_ex(copy, out, NULL) == 1);
    EVP_MD_CTX_free(copy);
}

struct hmac *hmac_new(void)
{
    EVP_MAC *algorithm = EVP_MAC_fetch(NULL, "HMAC", NULL);
    if (algorithm == NULL) abort_without("HMAC");

    struct hmac *hmac = mem_alloc(sizeof *hmac);
    hmac->context = EVP_MAC_CTX_new(algorithm);
    EVP_MAC_free(algorithm); /* the context has its own reference */

    char name[] = "SHA256";
    OSSL_PARAM parameters[] = {OSSL_PARAM_construct_utf8_string(OSSL_MAC_PARAM_DIGEST, name, 0), OSSL_PARAM_END};
    CHECK(hmac->context != NULL && EVP_MAC_CTX_set_params(hmac->context, parameters) == 1);
    return hmac;
}

void hmac_free(struct hmac *hmac)
{
    if (hmac == NULL) return;
    EVP_MAC_CTX_free(hmac->context);
    mem_free(hmac);
}

void hmac_compute(struct hmac *hmac, struct bytes key, const struct bytes *parts, size_t part_count,
                  uint8_t out[static SHA256_BYTES])
{
    /* Replace an empty key with an all-zero key. HMAC pads keys with zeros, so the result is the same. OpenSSL would
       treat a NULL key as "reuse the previous key", and a FIPS provider may reject an empty one. */
    static const uint8_t zeros[SHA256_BYTES];
    if (key.size == 0) key = bytes_of(zeros, sizeof zeros);

    CHECK(EVP_MAC_init(hmac->context, key.data, key.size, NULL) == 1);
    for (size_t i = 0; i < part_count; i++) CHECK(EVP_MAC_update(hmac->context, parts[i].data, parts[i].size) == 1);

    size_t size;
    CHECK(EVP_MAC_final(hmac->context, out, &size, SHA256_BYTES) == 1);
}

bool hmac_equal(const uint8_t *a, const uint8_t *b, size_t size)
{
    return CRYPTO_memcmp(a, b, size) == 0;
}
