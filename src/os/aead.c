#include "os/aead.h"

#include <limits.h>
#include <openssl/evp.h>
#include <openssl/kdf.h>

#include "base/check.h"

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
