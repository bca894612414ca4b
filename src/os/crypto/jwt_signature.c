#include "os/crypto/jwt_signature.h"

#include <errno.h>
#include <openssl/ec.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/pem.h>
#include <openssl/rsa.h>
#include <openssl/x509.h>
#include <stdio.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/work.h"
#include "os/file.h"
#include "os/thread.h"

#define KEY_FILE_BYTES_MAX (64u * 1024)

enum family { FAMILY_HMAC, FAMILY_RSA, FAMILY_RSA_PSS, FAMILY_EC, FAMILY_ED25519 };

static const struct algorithm {
    const char *name;
    enum family family;
    const char *digest;  /* NULL for EdDSA, which has a built-in digest */
    size_t number_bytes; /* size of r and of s in an ECDSA signature */
} algorithms[] = {
    {"HS256", FAMILY_HMAC, "SHA256", 0},    {"HS384", FAMILY_HMAC, "SHA384", 0},
    {"HS512", FAMILY_HMAC, "SHA512", 0},    {"RS256", FAMILY_RSA, "SHA256", 0},
    {"RS384", FAMILY_RSA, "SHA384", 0},     {"RS512", FAMILY_RSA, "SHA512", 0},
    {"PS256", FAMILY_RSA_PSS, "SHA256", 0}, {"PS384", FAMILY_RSA_PSS, "SHA384", 0},
    {"PS512", FAMILY_RSA_PSS, "SHA512", 0}, {"ES256", FAMILY_EC, "SHA256", 32},
    {"ES384", FAMILY_EC, "SHA384", 48},     {"ES512", FAMILY_EC, "SHA512", 66},
    {"EdDSA", FAMILY_ED25519, NULL, 0},
};

struct os_signer {
    struct signer port;
    const struct algorithm *algorithm;
    struct buffer secret;       /* the HMAC key */
    EVP_PKEY *private, *public; /* either may be NULL; the private key can also verify */
};

/* ---- keys ---- */

static bool read_jwt_key_file(const char *path, struct buffer *out, char text[static ERROR_TEXT_BYTES])
{
    buffer_reserve(out, KEY_FILE_BYTES_MAX); /* growing it would leave copies of the key in freed memory */
    bool good = os_file_read(path, 0, KEY_FILE_BYTES_MAX - 1, out);
    if (good && out->size > 0) return true;
    snprintf(text, ERROR_TEXT_BYTES, "%s: %s", path, good ? "the file is empty" : strerror(errno));
    buffer_free(out);
    return false;
}

static EVP_PKEY *parse_pem_key(const struct buffer *pem, bool is_private)
{
    BIO *bio = BIO_new_mem_buf(pem->data, (int)pem->size);
    EVP_PKEY *key =
        /* An empty password keeps OpenSSL from asking for one on the terminal. */
        is_private ? PEM_read_bio_PrivateKey(bio, NULL, NULL, (void *)"") : PEM_read_bio_PUBKEY(bio, NULL, NULL, NULL);
    if (key == NULL && !is_private) {
        BIO_reset(bio);
        X509 *certificate = PEM_read_bio_X509(bio, NULL, NULL, NULL);
        if (certificate != NULL) key = X509_get_pubkey(certificate);
        X509_free(certificate);
    }
    BIO_free(bio);
    ERR_clear_error();
    return key;
}

static bool key_matches_algorithm(const struct algorithm *algorithm, const EVP_PKEY *key)
{
    if (algorithm->family == FAMILY_EC) {
        return EVP_PKEY_is_a(key, "EC") && (size_t)(EVP_PKEY_get_bits(key) + 7) / 8 == algorithm->number_bytes;
    }
    return EVP_PKEY_is_a(key, algorithm->family == FAMILY_ED25519 ? "ED25519" : "RSA");
}

static bool load_jwt_key(const struct algorithm *algorithm, const char *path, bool is_private, EVP_PKEY **out,
                         char text[static ERROR_TEXT_BYTES])
{
    struct buffer pem = {0};
    bool good = read_jwt_key_file(path, &pem, text);
    if (good) *out = parse_pem_key(&pem, is_private);
    if (good && (*out == NULL || !key_matches_algorithm(algorithm, *out))) {
        good = false;
        snprintf(text, ERROR_TEXT_BYTES, "%s: found no unencrypted %s key for %s", path,
                 is_private ? "private" : "public", algorithm->name);
    }
    if (pem.size > 0) OPENSSL_cleanse(pem.data, pem.size);
    buffer_free(&pem);
    return good;
}

static bool load_jwt_keys(struct os_signer *signer, const char *private_file, const char *public_file,
                          char text[static ERROR_TEXT_BYTES])
{
    bool has_one = private_file != NULL || (public_file != NULL && signer->algorithm->family != FAMILY_HMAC);
    if (!has_one) {
        snprintf(text, ERROR_TEXT_BYTES, "%s requires a key: specify priv-key=FILE%s", signer->algorithm->name,
                 signer->algorithm->family == FAMILY_HMAC ? "" : ", or pub-key=FILE to only verify tokens");
        return false;
    }
    if (signer->algorithm->family == FAMILY_HMAC) return read_jwt_key_file(private_file, &signer->secret, text);
    if (private_file != NULL && !load_jwt_key(signer->algorithm, private_file, true, &signer->private, text))
        return false;
    if (public_file != NULL && !load_jwt_key(signer->algorithm, public_file, false, &signer->public, text))
        return false;
    if (signer->private != NULL && signer->public != NULL && EVP_PKEY_eq(signer->private, signer->public) != 1) {
        snprintf(text, ERROR_TEXT_BYTES, "%s and %s: the private and public keys don't match", private_file,
                 public_file);
        return false;
    }
    return true;
}

/* ---- signatures ---- */

/* Converts an ECDSA signature from OpenSSL's DER encoding to fixed-length r and s (RFC 7518 §3.4). */
static void ecdsa_der_to_raw(const struct algorithm *algorithm, struct buffer *signature, size_t begin)
{
    const uint8_t *at = signature->data + begin;
    ECDSA_SIG *numbers = d2i_ECDSA_SIG(NULL, &at, (long)(signature->size - begin));
    CHECK(numbers != NULL);
    int size = (int)algorithm->number_bytes;
    signature->size = begin;
    buffer_reserve(signature, 2 * algorithm->number_bytes);
    uint8_t *to = signature->data + begin;
    CHECK(BN_bn2binpad(ECDSA_SIG_get0_r(numbers), to, size) == size);
    CHECK(BN_bn2binpad(ECDSA_SIG_get0_s(numbers), to + size, size) == size);
    signature->size += 2 * algorithm->number_bytes;
    ECDSA_SIG_free(numbers);
}

static bool ecdsa_raw_to_der(const struct algorithm *algorithm, struct bytes signature, struct buffer *out)
{
    int size = (int)algorithm->number_bytes;
    if (signature.size != 2 * algorithm->number_bytes) return false;
    ECDSA_SIG *numbers = ECDSA_SIG_new();
    CHECK(ECDSA_SIG_set0(numbers, BN_bin2bn(signature.data, size, NULL),
                         BN_bin2bn(signature.data + size, size, NULL)) == 1);
    uint8_t *der = NULL;
    int der_bytes = i2d_ECDSA_SIG(numbers, &der);
    if (der_bytes > 0) buffer_append(out, der, (size_t)der_bytes);
    OPENSSL_free(der);
    ECDSA_SIG_free(numbers);
    return der_bytes > 0;
}

static bool set_padding(const struct algorithm *algorithm, EVP_PKEY_CTX *context)
{
    if (algorithm->family != FAMILY_RSA_PSS) return true;
    return EVP_PKEY_CTX_set_rsa_padding(context, RSA_PKCS1_PSS_PADDING) > 0 &&
           EVP_PKEY_CTX_set_rsa_pss_saltlen(context, RSA_PSS_SALTLEN_DIGEST) > 0;
}

static void jwt_hmac(const struct os_signer *signer, struct bytes text, uint8_t out[EVP_MAX_MD_SIZE], unsigned *size)
{
    const EVP_MD *digest = EVP_get_digestbyname(signer->algorithm->digest);
    CHECK(HMAC(digest, signer->secret.data, (int)signer->secret.size, text.data, text.size, out, size) != NULL);
}

static bool make_signature(struct signer *port, struct bytes text, struct buffer *signature)
{
    struct os_signer *signer = CONTAINER_OF(port, struct os_signer, port);
    const struct algorithm *algorithm = signer->algorithm;
    if (algorithm->family == FAMILY_HMAC) {
        uint8_t mac[EVP_MAX_MD_SIZE];
        unsigned size;
        jwt_hmac(signer, text, mac, &size);
        buffer_append(signature, mac, size);
        return true;
    }
    if (signer->private == NULL) return false;
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    EVP_PKEY_CTX *key_context;
    size_t size = 0, begin = signature->size;
    bool good =
        EVP_DigestSignInit_ex(context, &key_context, algorithm->digest, NULL, NULL, signer->private, NULL) == 1 &&
        set_padding(algorithm, key_context) && EVP_DigestSign(context, NULL, &size, text.data, text.size) == 1;
    if (good) {
        buffer_reserve(signature, size);
        good = EVP_DigestSign(context, signature->data + begin, &size, text.data, text.size) == 1;
    }
    if (good) signature->size += size;
    if (good && algorithm->family == FAMILY_EC) ecdsa_der_to_raw(algorithm, signature, begin);
    EVP_MD_CTX_free(context);
    ERR_clear_error();
    return good;
}

static bool check_signature(struct signer *port, struct bytes text, struct bytes signature)
{
    struct os_signer *signer = CONTAINER_OF(port, struct os_signer, port);
    const struct algorithm *algorithm = signer->algorithm;
    if (algorithm->family == FAMILY_HMAC) {
        uint8_t mac[EVP_MAX_MD_SIZE];
        unsigned size;
        jwt_hmac(signer, text, mac, &size);
        return signature.size == size && CRYPTO_memcmp(mac, signature.data, size) == 0;
    }
    struct buffer der = {0};
    if (algorithm->family == FAMILY_EC) {
        if (!ecdsa_raw_to_der(algorithm, signature, &der)) return false;
        signature = buffer_bytes(&der);
    }
    EVP_PKEY *key = signer->public != NULL ? signer->public : signer->private;
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    EVP_PKEY_CTX *key_context;
    bool good = EVP_DigestVerifyInit_ex(context, &key_context, algorithm->digest, NULL, NULL, key, NULL) == 1 &&
                set_padding(algorithm, key_context) &&
                EVP_DigestVerify(context, signature.data, signature.size, text.data, text.size) == 1;
    EVP_MD_CTX_free(context);
    buffer_free(&der);
    ERR_clear_error();
    return good;
}

static bool signer_port_sign(struct signer *port, struct bytes text, struct buffer *signature)
{
    time_ns began = os_thread_cpu_time();
    bool good = make_signature(port, text, signature);
    work_add((uint64_t)(os_thread_cpu_time() - began));
    return good;
}

static bool signer_port_verify(struct signer *port, struct bytes text, struct bytes signature)
{
    time_ns began = os_thread_cpu_time();
    bool good = check_signature(port, text, signature);
    work_add((uint64_t)(os_thread_cpu_time() - began));
    return good;
}

static const struct signer_operations operations = {.sign = signer_port_sign, .verify = signer_port_verify};

/* ---- creating and freeing ---- */

struct os_signer *os_signer_new(const char *algorithm, const char *private_file, const char *public_file,
                                time_ns token_ttl, char text[static ERROR_TEXT_BYTES])
{
    const struct algorithm *found = NULL;
    for (size_t i = 0; i < ARRAY_COUNT(algorithms); i++) {
        if (strcmp(algorithms[i].name, algorithm) == 0) found = &algorithms[i];
    }
    if (found == NULL) {
        snprintf(text, ERROR_TEXT_BYTES,
                 "unknown sign-method \"%s\"; use HS, RS, PS or ES with 256, 384 or 512, or EdDSA", algorithm);
        return NULL;
    }
    struct os_signer *signer = mem_alloc_zero(sizeof *signer);
    signer->port = (struct signer){.operations = &operations, .algorithm = found->name, .token_ttl = token_ttl};
    signer->algorithm = found;
    if (load_jwt_keys(signer, private_file, public_file, text)) return signer;
    os_signer_free(signer);
    return NULL;
}

struct signer *os_signer_port(struct os_signer *signer)
{
    return &signer->port;
}

void os_signer_free(struct os_signer *signer)
{
    if (signer == NULL) return;
    EVP_PKEY_free(signer->private);
    EVP_PKEY_free(signer->public);
    if (signer->secret.size > 0) OPENSSL_cleanse(signer->secret.data, signer->secret.size);
    buffer_free(&signer->secret);
    mem_free(signer);
}
