#include "os/crypto/crypto.h"

#include <inttypes.h>
#include <openssl/evp.h>
#include <openssl/x509.h>
#include <stdio.h>

#include "../unit.h"
#include "base/hex.h"

static void expect_hex(const uint8_t *bytes, size_t size, const char *expected)
{
    char hex[HEX_TEXT_BYTES(KEY_SIGNATURE_BYTES)];
    hex_encode(bytes_of(bytes, size), hex);
    assert_string_equal(hex, expected);
}

/* Section 7.1, test 2. */
TEST(signatures_match_rfc_8032)
{
    struct key_pair pair;
    struct bytes secret = bytes_of_string("4ccd089b28ff96da9db6c346ec114e0f5b8a319f35aba624da8cf6ed4fb8a6fb");
    assert_true(hex_decode(secret, pair.private.bytes, KEY_BYTES));
    pair.public = os_keys.public_of(&pair.private);
    expect_hex(pair.public.bytes, KEY_BYTES, "3d4017c3e843895a92b70aa74d1b7ebc9c982ccf2ec4968cc0cd55f12af4660c");

    uint8_t signature[KEY_SIGNATURE_BYTES];
    os_keys.sign(&pair, bytes_of_string("r"), signature);
    expect_hex(signature, sizeof signature,
               "92a009a9f0d4cab8720e820b5f642540a2b27b5416503f8fb3762223ebdb69da"
               "085ac1e43e15996e458f3613d0f11d8c387b2eaeb4302aeeb00d291612bb0c00");
    assert_true(os_keys.verify(&pair.public, bytes_of_string("r"), signature));
    assert_false(os_keys.verify(&pair.public, bytes_of_string("s"), signature));
}

/* With R = the identity and S = 0, a signature is valid for one message in four if y = p, and for every message if y =
   p + 1. */
TEST(unreduced_encodings_of_small_order_points_are_rejected)
{
    const uint8_t signature[KEY_SIGNATURE_BYTES] = {1}, first_bytes[] = {0xed, 0xee}, last_bytes[] = {0x7f, 0xff};
    struct public_key key;
    memset(key.bytes, 0xff, KEY_BYTES);
    for (size_t variant = 0; variant < 4; variant++) {
        key.bytes[0] = first_bytes[variant / 2];
        key.bytes[KEY_BYTES - 1] = last_bytes[variant % 2];
        for (uint8_t text = 0; text < 32; text++) assert_false(os_keys.verify(&key, bytes_of(&text, 1), signature));
    }
}

/* Members of different releases must derive the same key from the cluster secret. */
TEST(the_key_of_a_text_never_changes)
{
    struct private_key key = os_key_derive(bytes_of_string("a cluster secret"));
    expect_hex(key.bytes, KEY_BYTES, "0c10eaf0d655e01b456abee0bd1e85fcfe1271cd55ab6afdb7b85eac2239076d");
}

/* As on a machine in FIPS mode, OpenSSL's default context then has no Ed25519. */
TEST(keys_work_whatever_openssl_is_configured_to_provide)
{
    assert_int_equal(EVP_set_default_properties(NULL, "provider=none"), 1);
    signatures_match_rfc_8032(NULL);
    the_key_of_a_text_never_changes(NULL);
    assert_int_equal(EVP_set_default_properties(NULL, ""), 1);
}

/* A voucher's serial number is its fork ID times this, plus its index. */
#define INDEX_END (UINT64_C(1) << 52)

static void assert_same_claim(const struct voucher_claim *a, const struct voucher_claim *b)
{
    assert_int_equal(a->member, b->member);
    assert_int_equal(a->index, b->index);
    assert_int_equal(a->fork_id, b->fork_id);
    assert_true(public_key_equal(&a->key, &b->key) && public_key_equal(&a->issuer, &b->issuer));
}

TEST(a_voucher_is_a_certificate_that_no_changed_bit_survives)
{
    struct key_pair issuer = {.private = {"the leader"}};
    issuer.public = os_keys.public_of(&issuer.private);
    struct voucher_claim read, claim = {.member = UINT64_MAX - 1,
                                        .index = INDEX_END - 1,
                                        .fork_id = 4095,
                                        .key = os_keys.public_of(&(struct private_key){"the new voter"}),
                                        .issuer = issuer.public};
    struct voucher voucher = os_keys.vouch(&issuer, &claim);
    assert_true(os_keys.verify_voucher(&voucher, &read));
    assert_same_claim(&read, &claim);

    X509 *certificate = d2i_X509(NULL, &(const unsigned char *){voucher.der}, voucher.size);
    assert_int_equal(X509_get_signature_nid(certificate), NID_ED25519);
    X509_free(certificate);

    for (size_t i = 0; i < voucher.size; i++) {
        struct voucher changed = voucher;
        changed.der[i] ^= (uint8_t)(1u << i % 8);
        if (os_keys.verify_voucher(&changed, &read)) fail_msg("byte %zu", i);
    }
    voucher.size--;
    assert_false(os_keys.verify_voucher(&voucher, &read));
}

static void set_common_name(X509_NAME *name, const char *text)
{
    assert_true(
        X509_NAME_add_entry_by_NID(name, NID_commonName, MBSTRING_ASC, (const unsigned char *)text, -1, -1, 0) == 1);
}

/* This is how release 0.6 makes a voucher. */
static struct voucher voucher_by_openssl(const struct key_pair *issuer, const struct voucher_claim *claim)
{
    X509 *certificate = X509_new_ex(NULL, NULL);
    EVP_PKEY *key = EVP_PKEY_new_raw_public_key(EVP_PKEY_ED25519, NULL, claim->key.bytes, KEY_BYTES),
             *signer = EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, NULL, issuer->private.bytes, KEY_BYTES);
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    assert_true(certificate != NULL && key != NULL && context != NULL);

    char name[HEX_TEXT_BYTES(KEY_BYTES)];
    hex_encode(bytes_of(issuer->public.bytes, KEY_BYTES), name);
    set_common_name(X509_get_issuer_name(certificate), name);
    snprintf(name, sizeof name, "%016" PRIx64, claim->member);
    set_common_name(X509_get_subject_name(certificate), name);
    assert_true(
        ASN1_INTEGER_set_uint64(X509_get_serialNumber(certificate), claim->fork_id * INDEX_END + claim->index) == 1);
    assert_true(ASN1_TIME_set(X509_getm_notBefore(certificate), 0) != NULL);
    assert_true(ASN1_TIME_set_string_X509(X509_getm_notAfter(certificate), "99991231235959Z") == 1);
    assert_true(X509_set_pubkey(certificate, key) == 1);
    assert_true(EVP_DigestSignInit_ex(context, NULL, NULL, NULL, NULL, signer, NULL) == 1);
    assert_true(X509_sign_ctx(certificate, context) > 0);

    struct voucher voucher = {0};
    int size = i2d_X509(certificate, NULL);
    assert_true(size > 0 && (size_t)size <= sizeof voucher.der);
    voucher.size = (uint16_t)i2d_X509(certificate, &(unsigned char *){voucher.der});

    EVP_MD_CTX_free(context);
    EVP_PKEY_free(signer);
    EVP_PKEY_free(key);
    X509_free(certificate);
    return voucher;
}

TEST(a_voucher_has_the_bytes_that_openssl_gives_it)
{
    struct key_pair issuer = {.private = {"the leader"}};
    issuer.public = os_keys.public_of(&issuer.private);
    for (unsigned i = 0; i < 128; i++) {
        uint64_t serial = (UINT64_C(1) << i / 2) - i % 2;
        struct voucher_claim read, claim = {.member = serial * 77,
                                            .index = serial % INDEX_END,
                                            .fork_id = (uint16_t)(serial / INDEX_END),
                                            .key = {{9}},
                                            .issuer = issuer.public};
        struct voucher own = os_keys.vouch(&issuer, &claim), expected = voucher_by_openssl(&issuer, &claim);
        assert_int_equal(own.size, expected.size);
        assert_memory_equal(own.der, expected.der, own.size);
        assert_true(os_keys.verify_voucher(&expected, &read));
        assert_same_claim(&read, &claim);
    }
}

TEST(a_signed_certificate_of_another_shape_is_no_voucher)
{
    struct key_pair issuer = {.private = {"the leader"}};
    issuer.public = os_keys.public_of(&issuer.private);
    struct voucher voucher = os_keys.vouch(&issuer, &(struct voucher_claim){.member = 1, .index = 1, .key = {{9}}});
    *(char *)memmem(voucher.der, voucher.size, "99991231", 8) = '8';
    os_keys.sign(&issuer, bytes_of(voucher.der + 4, 3u + voucher.der[6]),
                 voucher.der + voucher.size - KEY_SIGNATURE_BYTES);
    for (voucher.size = 0; voucher.size <= VOUCHER_BYTES_MAX; voucher.size++)
        assert_false(os_keys.verify_voucher(&voucher, &(struct voucher_claim){0}));
}
