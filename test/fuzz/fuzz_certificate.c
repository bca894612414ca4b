/*
 * fuzz_certificate.c - reads any bytes as a file of certificates and keys, as a peer's certificate, and as a voucher.
 *
 * Accepted certificates must be printable, and must match the host names that they contain.
 */
#include <openssl/err.h>
#include <openssl/x509.h>

#include "base/check.h"
#include "base/utf8.h"
#include "os/crypto/certificate.h"
#include "os/crypto/crypto.h"
#include "os/net/tls_chain_limits.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_text(const char *text)
{
    CHECK(utf8_valid(bytes_of_string(text)));
    for (; *text != '\0'; text++) CHECK((uint8_t)*text >= ' ' && *text != 0x7f);
}

static void check_certificate(const struct certificate *certificate)
{
    char date[CERTIFICATE_DATE_BYTES];
    check_text(certificate->subject);
    check_text(certificate->issuer);
    check_text(certificate->common_name);
    certificate_format_date(certificate->end_s, date);
    check_text(date);
    for (size_t i = 0; i < certificate->host_count; i++) {
        const char *host = certificate->hosts[i];
        check_text(host);
        bool is_plain = certificate_host_is_valid(host) && host[0] != '*' && host[strlen(host) - 1] != '.';
        CHECK(certificate_covers_host(certificate, host) || !is_plain);
    }
}

/* Reads a certificate as a TLS connection passes it. */
static void read_peer(struct bytes der)
{
    const unsigned char *at = der.data;
    X509 *x509 = d2i_X509(NULL, &at, (long)der.size);
    struct certificate *certificate = x509 != NULL ? certificate_of_x509(x509) : NULL;
    if (certificate != NULL) check_certificate(certificate);
    certificate_free(certificate);
    X509_free(x509);
    ERR_clear_error();
}

/* Whatever passes the limits must not have a key that OpenSSL reads as a costly one. */
static void read_chain(struct bytes der)
{
    tls_chain_limits_check(der, true);
    if (der.size == 0) return;
    struct buffer message = {0};
    for (int shift = 16; shift >= 0; shift -= 8) buffer_append_byte(&message, (uint8_t)((der.size + 3) >> shift));
    for (int shift = 16; shift >= 0; shift -= 8) buffer_append_byte(&message, (uint8_t)(der.size >> shift));
    buffer_append(&message, der.data, der.size);
    bool passes = tls_chain_limits_check(buffer_bytes(&message), false) == NULL;
    buffer_free(&message);

    X509 *x509 = passes ? d2i_X509(NULL, &der.data, (long)der.size) : NULL;
    const EVP_PKEY *key = X509_get0_pubkey(x509);
    BIGNUM *exponent = NULL;
    int is_explicit = 0;
    if (key != NULL && EVP_PKEY_get_bn_param(key, "e", &exponent) == 1) CHECK(BN_num_bits(exponent) <= 40);
    if (key != NULL && EVP_PKEY_get_int_param(key, "decoded-from-explicit", &is_explicit) == 1) CHECK(!is_explicit);
    BN_free(exponent);
    X509_free(x509);
    ERR_clear_error();
}

static void read_voucher(struct bytes der)
{
    if (der.size == 0 || der.size > VOUCHER_BYTES_MAX) return;
    struct voucher voucher = {.size = (uint16_t)der.size};
    memcpy(voucher.der, der.data, der.size);
    os_keys.verify_voucher(&voucher, &(struct voucher_claim){0});
    CHECK(ERR_peek_error() == 0);
}

static void read_file(struct bytes pem)
{
    struct certificate_file file;
    char text[ERROR_TEXT_BYTES] = "";
    if (certificate_file_parse(pem, "file.pem", &file, text) != ERR_OK) {
        check_text(text);
        CHECK(text[0] != '\0');
    } else {
        for (size_t i = 0; i < file.certificate_count; i++) {
            check_certificate(file.certificates[i]);
            if (file.key != NULL) certificate_has_key(file.certificates[i], file.key);
            certificate_is_signed_by(file.certificates[i], file.certificates[file.certificate_count - 1]);
        }
        certificate_file_free(&file);
    }
    CHECK(ERR_peek_error() == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    read_file(bytes_of(data, size));
    read_peer(bytes_of(data, size));
    read_chain(bytes_of(data, size));
    read_voucher(bytes_of(data, size));
    return 0;
}
