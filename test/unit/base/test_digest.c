#include "base/digest.h"

#include <openssl/evp.h>

#include "../unit.h"
#include "base/hex.h"
#include "base/types.h"

static void expect_hex(const uint8_t *bytes, size_t size, const char *expected)
{
    char hex[HEX_TEXT_BYTES(SHA256_BYTES)];
    hex_encode(bytes_of(bytes, size), hex);
    assert_string_equal(hex, expected);
}

#define SHA256_OF_NOTHING "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"
#define SHA256_OF_ABC "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"

TEST(sha256_matches_the_standard)
{
    uint8_t out[SHA256_BYTES];
    digest_sha256(bytes_of(NULL, 0), out);
    expect_hex(out, sizeof out, SHA256_OF_NOTHING);
    digest_sha256(bytes_of_string("abc"), out);
    expect_hex(out, sizeof out, SHA256_OF_ABC);
}

TEST(a_digest_continues_after_it_was_read)
{
    uint8_t out[SHA256_BYTES];
    struct digest *digest = digest_new_sha256();
    digest_get(digest, out, sizeof out);
    expect_hex(out, sizeof out, SHA256_OF_NOTHING);

    digest_add(digest, bytes_of_string("a"));
    digest_get(digest, out, sizeof out);
    digest_add(digest, bytes_of(NULL, 0));
    digest_add(digest, bytes_of_string("bc"));
    digest_get(digest, out, sizeof out);
    expect_hex(out, sizeof out, SHA256_OF_ABC);
    digest_free(digest);
}

TEST(md5_matches_rfc_1321)
{
    uint8_t out[MD5_BYTES];
    struct digest *digest = digest_new_md5();
    digest_add(digest, bytes_of_string("abc"));
    digest_get(digest, out, sizeof out);
    expect_hex(out, sizeof out, "900150983cd24fb0d6963f7d28e17f72");
    digest_free(digest);
}

/* As on a machine in FIPS mode, OpenSSL's default context then has no MD5. */
TEST(md5_works_whatever_openssl_is_configured_to_provide)
{
    assert_int_equal(EVP_set_default_properties(NULL, "provider=none"), 1);
    md5_matches_rfc_1321(NULL);
    assert_int_equal(EVP_set_default_properties(NULL, ""), 1);
}

/* Test cases 2 and 6. */
TEST(hmac_matches_rfc_4231)
{
    uint8_t out[SHA256_BYTES], long_key[131];
    struct hmac *hmac = hmac_new();
    struct bytes parts[] = {bytes_of_string("what do ya "), bytes_of(NULL, 0), bytes_of_string("want for nothing?")};
    hmac_compute(hmac, bytes_of_string("Jefe"), parts, ARRAY_COUNT(parts), out);
    expect_hex(out, sizeof out, "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843");

    memset(long_key, 0xaa, sizeof long_key);
    struct bytes message = bytes_of_string("Test Using Larger Than Block-Size Key - Hash Key First");
    hmac_compute(hmac, bytes_of(long_key, sizeof long_key), &message, 1, out);
    expect_hex(out, sizeof out, "60e431591ee0b67f0d8a26aacbf5b77f8e0bc6213728c5140546040f0ee37f54");
    hmac_free(hmac);
}

TEST(an_empty_key_replaces_the_previous_one)
{
    uint8_t out[SHA256_BYTES];
    struct hmac *hmac = hmac_new();
    hmac_compute(hmac, bytes_of_string("previous"), NULL, 0, out);
    hmac_compute(hmac, bytes_of(NULL, 0), NULL, 0, out);
    expect_hex(out, sizeof out, "b613679a0814d9ec772f95d778c35fc5ff1697c493715653c6c712144292c5ad");
    hmac_free(hmac);
}
