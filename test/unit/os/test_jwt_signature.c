/* Signatures of tokens: each algorithm with its own key, an example from an RFC, and keys that can't be used. */
#include "os/crypto/jwt_signature.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <openssl/err.h>
#include <openssl/pem.h>

#include "../unit.h"
#include "base/work.h"
#include "codec/base64.h"

static char directory[] = "/tmp/test_signer.XXXXXX";
static char private_file[64], public_file[64];
static char why[ERROR_TEXT_BYTES];

static int make_directory(void **state)
{
    (void)state;
    if (mkdtemp(directory) == NULL) return -1;
    snprintf(private_file, sizeof private_file, "%s/private", directory);
    snprintf(public_file, sizeof public_file, "%s/public", directory);
    return 0;
}

static int remove_directory(void **state)
{
    (void)state;
    unlink(private_file);
    unlink(public_file);
    return rmdir(directory);
}

static int no_error_is_left(void **state)
{
    (void)state;
    return ERR_peek_error() == 0 ? 0 : -1;
}

static void write_keys(EVP_PKEY *key)
{
    assert_non_null(key);
    FILE *file = fopen(private_file, "w");
    assert_int_equal(PEM_write_PrivateKey(file, key, NULL, NULL, 0, NULL, NULL), 1);
    fclose(file);
    file = fopen(public_file, "w");
    assert_int_equal(PEM_write_PUBKEY(file, key), 1);
    fclose(file);
    EVP_PKEY_free(key);
}

static void write_bytes(const char *path, const void *data, size_t size)
{
    FILE *file = fopen(path, "w");
    assert_int_equal(fwrite(data, 1, size, file), size);
    fclose(file);
}

static struct os_signer *open_signer(const char *algorithm, const char *private_path, const char *public_path)
{
    why[0] = 0;
    return os_signer_new(algorithm, private_path, public_path, TIME_NS_PER_S, why);
}

/* Signs with the private key, and verifies with only the public one. */
static void expect_round_trip(const char *algorithm, size_t signature_bytes)
{
    struct os_signer *both = open_signer(algorithm, private_file, public_file);
    assert_string_equal(why, "");
    struct os_signer *checker = open_signer(algorithm, NULL, public_file);
    assert_string_equal(why, "");
    struct bytes text = bytes_of_string("what is signed");
    struct buffer signature = {0};
    uint64_t work = work_done();
    assert_true(signer_sign(os_signer_port(both), text, &signature));
    assert_true(work_done() > work);
    assert_int_equal(signature.size, signature_bytes);
    assert_true(signer_verify(os_signer_port(both), text, buffer_bytes(&signature)));
    assert_true(signer_verify(os_signer_port(checker), text, buffer_bytes(&signature)));
    assert_false(signer_verify(os_signer_port(checker), bytes_of_string("What is signed"), buffer_bytes(&signature)));
    assert_false(signer_verify(os_signer_port(checker), text, bytes_of(signature.data, signature.size - 1)));
    assert_false(signer_verify(os_signer_port(checker), text, bytes_of(NULL, 0)));
    signature.data[signature.size / 2] ^= 1;
    work = work_done();
    assert_false(signer_verify(os_signer_port(checker), text, buffer_bytes(&signature)));
    assert_true(work_done() > work); /* or else forged tokens could take all of a loop iteration */
    buffer_clear(&signature);
    assert_false(signer_sign(os_signer_port(checker), text, &signature));
    buffer_free(&signature);
    os_signer_free(both);
    os_signer_free(checker);
}

TEST_WITH(each_algorithm_signs, NULL, no_error_is_left)
{
    write_keys(EVP_RSA_gen(2048));
    static const char *const rsa[] = {"RS256", "RS384", "RS512", "PS256", "PS384", "PS512"};
    for (size_t i = 0; i < sizeof rsa / sizeof rsa[0]; i++) expect_round_trip(rsa[i], 256);
    write_keys(EVP_EC_gen("P-256"));
    expect_round_trip("ES256", 64); /* RFC 7518 §3.4: two numbers, not ASN.1 */
    write_keys(EVP_EC_gen("P-384"));
    expect_round_trip("ES384", 96);
    write_keys(EVP_EC_gen("P-521"));
    expect_round_trip("ES512", 132);
    write_keys(EVP_PKEY_Q_keygen(NULL, NULL, "ED25519"));
    expect_round_trip("EdDSA", 64);
}

/* RFC 7515, appendix A.1. */
TEST_WITH(a_known_jwt_is_valid, NULL, no_error_is_left)
{
    struct buffer key = {0}, signature = {0};
    assert_true(base64_decode_any(
        bytes_of_string("AyM1SysPpbyDfgZld3umj1qzKObwVMkoqQ-EstJQLr_T-1qS0gZH75aKtMN3Yj0iPS4hcgUuTwjAzZr1Z9CAow"),
        &key));
    assert_true(base64_decode_any(bytes_of_string("dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk"), &signature));
    write_bytes(private_file, key.data, key.size);
    struct os_signer *signer = open_signer("HS256", private_file, NULL);
    assert_string_equal(why, "");
    struct bytes text =
        bytes_of_string("eyJ0eXAiOiJKV1QiLA0KICJhbGciOiJIUzI1NiJ9.eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQog"
                        "Imh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290Ijp0cnVlfQ");
    assert_true(signer_verify(os_signer_port(signer), text, buffer_bytes(&signature)));
    buffer_clear(&key);
    assert_true(signer_sign(os_signer_port(signer), text, &key));
    assert_true(bytes_equal(buffer_bytes(&key), buffer_bytes(&signature)));
    buffer_free(&key);
    buffer_free(&signature);
    os_signer_free(signer);
}

static void expect_rejection(const char *algorithm, const char *private_path, const char *public_path, const char *part)
{
    assert_null(open_signer(algorithm, private_path, public_path));
    if (strstr(why, part) == NULL) fail_msg("\"%s\" isn't in: %s", part, why);
}

TEST_WITH(keys_that_do_not_fit_are_rejected, NULL, no_error_is_left)
{
    write_keys(EVP_EC_gen("P-256"));
    expect_rejection("ES384", private_file, public_file, private_file);
    expect_rejection("RS256", private_file, public_file, private_file);
    expect_rejection("none", private_file, public_file, "none");
    expect_rejection("ES256", NULL, NULL, "key");
    expect_rejection("ES256", "/nowhere/key", NULL, "/nowhere/key");
    write_bytes(public_file, "no key", 6);
    expect_rejection("ES256", NULL, public_file, public_file);
    write_bytes(private_file, "", 0);
    expect_rejection("HS256", private_file, NULL, private_file);
}

int main(void)
{
    return unit_run(make_directory, remove_directory);
}
