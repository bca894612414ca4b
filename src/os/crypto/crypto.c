#include "os/crypto/crypto.h"

#include <limits.h>
#include <openssl/core_names.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/kdf.h>
#include <pthread.h>
#include <uv.h>

#include "base/check.h"
#include "base/hex.h"
#include "base/types.h"
#include "os/loop.h"

/* ---- Ed25519 keys ---- */

#define KEY_OF_TEXT_ROUNDS 100000u

static OSSL_LIB_CTX *own_library;

static void create_library(void)
{
    own_library = OSSL_LIB_CTX_new();
    CHECK(own_library != NULL);
}

/* Returns an OpenSSL library context that ignores openssl.cnf. That file may select a FIPS provider without Ed25519,
   which the peer protocol requires. */
static OSSL_LIB_CTX *builtin_library_context(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, create_library);
    return own_library;
}

/* The caller frees the result. */
static EVP_PKEY *load_private(const struct private_key *key)
{
    EVP_PKEY *loaded =
        EVP_PKEY_new_raw_private_key_ex(builtin_library_context(), "ED25519", NULL, key->bytes, KEY_BYTES);
    CHECK(loaded != NULL);
    return loaded;
}

/* The caller frees the result. It is NULL if memory is short. */
static EVP_PKEY *load_public(const struct public_key *key)
{
    return EVP_PKEY_new_raw_public_key_ex(builtin_library_context(), "ED25519", NULL, key->bytes, KEY_BYTES);
}

static struct public_key ed25519_public_key(const struct private_key *key)
{
    struct public_key public;
    EVP_PKEY *loaded = load_private(key);
    CHECK(EVP_PKEY_get_raw_public_key(loaded, public.bytes, &(size_t){KEY_BYTES}) == 1);
    EVP_PKEY_free(loaded);
    return public;
}

static void ed25519_sign(const struct key_pair *keys, struct bytes text, uint8_t signature[static KEY_SIGNATURE_BYTES])
{
    EVP_PKEY *loaded = load_private(&keys->private);
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    CHECK(context != NULL &&
          EVP_DigestSignInit_ex(context, NULL, NULL, builtin_library_context(), NULL, loaded, NULL) == 1);
    CHECK(EVP_DigestSign(context, signature, &(size_t){KEY_SIGNATURE_BYTES}, text.data, text.size) == 1);
    EVP_MD_CTX_free(context);
    EVP_PKEY_free(loaded);
}

/* Returns true if the public key is a curve point of small order. Anyone can forge signatures for such a key, yet
   OpenSSL accepts it. The table lists the y coordinates of these points, without the sign bit of x. It also lists p and
   p + 1, which OpenSSL accepts as unreduced encodings of 0 and 1. */
static bool has_small_order(const struct public_key *key)
{
    static const char *const points[] = {
        "0000000000000000000000000000000000000000000000000000000000000000",
        "0100000000000000000000000000000000000000000000000000000000000000",
        "ecffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
        "26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc05",
        "c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac037a",
        "edffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f", /* p */
        "eeffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f", /* p + 1 */
    };
    struct public_key y = *key;
    y.bytes[KEY_BYTES - 1] &= 0x7f;
    char hex[HEX_TEXT_BYTES(KEY_BYTES)];
    hex_encode(bytes_of(y.bytes, KEY_BYTES), hex);
    return text_find(hex, points, ARRAY_COUNT(points)) < ARRAY_COUNT(points);
}

static bool ed25519_verify(const struct public_key *key, struct bytes text,
                           const uint8_t signature[static KEY_SIGNATURE_BYTES])
{
    if (has_small_order(key)) return false;

    EVP_PKEY *loaded = load_public(key);
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    bool is_valid = loaded != NULL && context != NULL &&
                    EVP_DigestVerifyInit_ex(context, NULL, NULL, builtin_library_context(), NULL, loaded, NULL) == 1 &&
                    EVP_DigestVerify(context, signature, KEY_SIGNATURE_BYTES, text.data, text.size) == 1;
    EVP_MD_CTX_free(context);
    EVP_PKEY_free(loaded);
    ERR_clear_error(); /* TLS on this thread would mistake leftover errors for its own */
    return is_valid;
}

/* ---- vouchers ---- */

/*
 * A voucher (base/key.h) is an X.509 certificate (RFC 5280) with Ed25519 keys (RFC 8410):
 *
 *      serial number   the log index
 *      issuer          CN = the issuer's public key, in hex
 *      subject         CN = the member ID, in hex
 *      validity        without an end (RFC 5280 §4.1.2.5). The log index revokes a voucher, and no clock does.
 *
 * It has only these basic fields, and so is of version 1 (RFC 5280 §4.1.2.1).
 *
 * Unauthenticated peers send vouchers, and a general parser can take seconds for crafted bytes. So there is none: a
 * voucher is valid only if encoding its fields again gives the same bytes. Only the serial number varies in size.
 */

#define DER_ED25519 "\x30\x05\x06\x03\x2b\x65\x70"
#define DER_COMMON_NAME "\x06\x03\x55\x04\x03\x0c"
#define VOUCHER_SIGNED_OFFSET 4u
#define VOUCHER_SERIAL_OFFSET 9u
/* The certificate's serial number has the index in this many bits, and the fork ID above them. */
#define VOUCHER_INDEX_BITS 52

/* All that follows the serial number. The template has the constant parts. */
static const struct voucher_tail {
#if __has_attribute(nonstring)
    __attribute__((nonstring))
#endif
    char before_issuer[20],
        issuer[2 * KEY_BYTES], validity[34], before_member[13], member[HEX_NUMBER_DIGITS], before_key[12],
        key[KEY_BYTES], before_signature[10];
    uint8_t signature[KEY_SIGNATURE_BYTES];
} voucher_template = {
    .before_issuer = DER_ED25519 "\x30\x4b\x31\x49\x30\x47" DER_COMMON_NAME "\x40",
    .validity = "\x30\x20\x17\015700101000000Z\x18\01799991231235959Z",
    .before_member = "\x30\x1b\x31\x19\x30\x17" DER_COMMON_NAME "\x10",
    .before_key = "\x30\x2a" DER_ED25519 "\x03\x21\x00",
    .before_signature = DER_ED25519 "\x03\x41\x00",
};

/* Leaves the signature zero. Returns the part of `out` that it must cover. */
static struct bytes voucher_encode(const struct voucher_claim *claim, const struct public_key *issuer,
                                   struct voucher *out)
{
    struct voucher_tail tail = voucher_template;
    char name[HEX_TEXT_BYTES(KEY_BYTES)];
    hex_encode(bytes_of(issuer->bytes, KEY_BYTES), name);
    memcpy(tail.issuer, name, sizeof tail.issuer);
    hex_encode_number(claim->member, tail.member);
    memcpy(tail.key, claim->key.bytes, KEY_BYTES);

    uint64_t serial = (uint64_t)claim->fork_id << VOUCHER_INDEX_BITS | claim->index;
    uint8_t serial_bytes = (uint8_t)((64 - __builtin_clzll(serial | 1)) / 8 + 1); /* with a sign bit */
    uint8_t fields_bytes = (uint8_t)(2 + serial_bytes + offsetof(struct voucher_tail, before_signature));
    uint16_t size = (uint16_t)(VOUCHER_SERIAL_OFFSET + serial_bytes + sizeof tail), rest = size - VOUCHER_SIGNED_OFFSET;
    *out = (struct voucher){.size = size,
                            .der = {0x30, 0x82, rest >> 8, rest & 0xff, 0x30, 0x81, fields_bytes, 0x02, serial_bytes}};
    uint8_t *at = memcpy(out->der + size - sizeof tail, &tail, sizeof tail);
    for (; serial != 0; serial >>= 8) *--at = (uint8_t)serial;
    return bytes_of(out->der + VOUCHER_SIGNED_OFFSET, 3u + fields_bytes);
}

static struct voucher voucher_sign(const struct key_pair *issuer, const struct voucher_claim *claim)
{
    struct voucher voucher;
    struct bytes text = voucher_encode(claim, &issuer->public, &voucher);
    ed25519_sign(issuer, text, voucher.der + voucher.size - KEY_SIGNATURE_BYTES);
    return voucher;
}

static bool voucher_verify(const struct voucher *voucher, struct voucher_claim *out)
{
    struct voucher_tail tail;
    if (voucher->size < sizeof tail) return false;
    size_t tail_offset = voucher->size - sizeof tail;
    memcpy(&tail, voucher->der + tail_offset, sizeof tail);

    uint64_t serial = 0;
    for (size_t i = VOUCHER_SERIAL_OFFSET; i < tail_offset; i++) serial = serial << 8 | voucher->der[i];
    out->index = serial % (UINT64_C(1) << VOUCHER_INDEX_BITS);
    out->fork_id = (uint16_t)(serial >> VOUCHER_INDEX_BITS);
    memcpy(out->key.bytes, tail.key, KEY_BYTES);
    if (!hex_decode(bytes_of(tail.issuer, sizeof tail.issuer), out->issuer.bytes, KEY_BYTES)) return false;
    if (!hex_decode_number(bytes_of(tail.member, sizeof tail.member), &out->member)) return false;

    struct voucher expected;
    struct bytes text = voucher_encode(out, &out->issuer, &expected);
    if (voucher->size != expected.size) return false;
    return memcmp(voucher->der, expected.der, expected.size - KEY_SIGNATURE_BYTES) == 0 &&
           ed25519_verify(&out->issuer, text, tail.signature);
}

const struct keys os_keys = {.public_of = ed25519_public_key,
                             .sign = ed25519_sign,
                             .verify = ed25519_verify,
                             .vouch = voucher_sign,
                             .verify_voucher = voucher_verify};

struct private_key os_key_derive(struct bytes text)
{
    char salt[] = "coracle", digest[] = "SHA256";
    unsigned rounds = KEY_OF_TEXT_ROUNDS;
    OSSL_PARAM parameters[] = {
        OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_PASSWORD, (void *)text.data, text.size),
        OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_SALT, salt, sizeof salt),
        OSSL_PARAM_construct_uint(OSSL_KDF_PARAM_ITER, &rounds),
        OSSL_PARAM_construct_utf8_string(OSSL_KDF_PARAM_DIGEST, digest, 0),
        /* Disable the checks of NIST SP 800-132, which would require a longer salt. */
        OSSL_PARAM_construct_int(OSSL_KDF_PARAM_PKCS5, &(int){1}),
        OSSL_PARAM_END,
    };

    struct private_key key;
    EVP_KDF *algorithm = EVP_KDF_fetch(builtin_library_context(), "PBKDF2", NULL);
    EVP_KDF_CTX *context = EVP_KDF_CTX_new(algorithm);
    CHECK(context != NULL && EVP_KDF_derive(context, key.bytes, sizeof key.bytes, parameters) == 1);
    EVP_KDF_CTX_free(context);
    EVP_KDF_free(algorithm);
    return key;
}

struct private_key os_key_generate(void)
{
    struct private_key key;
    os_random(key.bytes, sizeof key.bytes);
    return key;
}

void os_key_generate_text(char text[static KEY_TEXT_BYTES])
{
    uint8_t random[KEY_TEXT_BYTES / 2];
    os_random(random, sizeof random);
    hex_encode(bytes_of(random, sizeof random), text);
}

/* ---- authenticated encryption ---- */

void aead_derive(struct bytes secret, struct bytes salt, const char *purpose, uint8_t *out, size_t size)
{
    EVP_PKEY_CTX *context = EVP_PKEY_CTX_new_id(EVP_PKEY_HKDF, NULL);
    CHECK(context != NULL && EVP_PKEY_derive_init(context) == 1);
    CHECK(EVP_PKEY_CTX_set_hkdf_md(context, EVP_sha256()) == 1);
    CHECK(EVP_PKEY_CTX_set1_hkdf_key(context, secret.data, (int)secret.size) == 1);
    CHECK(EVP_PKEY_CTX_set1_hkdf_salt(context, salt.data, (int)salt.size) == 1);
    CHECK(EVP_PKEY_CTX_add1_hkdf_info(context, (const uint8_t *)purpose, (int)strlen(purpose)) == 1);
    CHECK(EVP_PKEY_derive(context, out, &size) == 1);
    EVP_PKEY_CTX_free(context);
}

static bool run_cipher(bool seals, const uint8_t *key, const uint8_t *nonce, struct bytes associated, uint8_t *data,
                       size_t size)
{
    int count;
    EVP_CIPHER_CTX *context = EVP_CIPHER_CTX_new();
    CHECK(context != NULL && size <= INT_MAX);
    CHECK(EVP_CipherInit_ex(context, EVP_aes_256_gcm(), NULL, key, nonce, seals) == 1);
    CHECK(EVP_CipherUpdate(context, NULL, &count, associated.data, (int)associated.size) == 1);
    CHECK(EVP_CipherUpdate(context, data, &count, data, (int)size) == 1);
    if (!seals) CHECK(EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_SET_TAG, AEAD_TAG_BYTES, data + size) == 1);
    bool good = EVP_CipherFinal_ex(context, data + size, &count) == 1;
    if (seals) CHECK(good && EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_GET_TAG, AEAD_TAG_BYTES, data + size) == 1);
    EVP_CIPHER_CTX_free(context);
    return good;
}

void aead_seal(const uint8_t key[static AEAD_KEY_BYTES], const uint8_t nonce[static AEAD_NONCE_BYTES],
               struct bytes associated, uint8_t *data, size_t size)
{
    run_cipher(true, key, nonce, associated, data, size);
}

bool aead_open(const uint8_t key[static AEAD_KEY_BYTES], const uint8_t nonce[static AEAD_NONCE_BYTES],
               struct bytes associated, uint8_t *data, size_t size)
{
    return run_cipher(false, key, nonce, associated, data, size);
}
