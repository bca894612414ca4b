#include "os/crypto/certificate.h"

#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include "../unit.h"
#include "base/types.h"

#define NOW ((int64_t)1798761600) /* 2027-01-01 */
#define DAY_S 86400

static char directory[] = "/tmp/test_certificate.XXXXXX";
static char text[ERROR_TEXT_BYTES];

/* Returns a path in the test's directory. Only the last four paths are valid. */
static const char *path_of(const char *name)
{
    static char paths[4][512];
    static unsigned next;
    char *path = paths[next++ % 4];
    snprintf(path, sizeof paths[0], "%s/%s", directory, name);
    return path;
}

static int make_directory(void **state)
{
    (void)state;
    return mkdtemp(directory) != NULL ? 0 : -1;
}

static int remove_directory(void **state)
{
    (void)state;
    DIR *stream = opendir(directory);
    for (struct dirent *entry; (entry = readdir(stream)) != NULL;) unlink(path_of(entry->d_name));
    closedir(stream);
    return rmdir(directory);
}

/* Checks that OpenSSL's error queue is empty. The thread's next TLS connection would mistake a leftover error for its
   own. */
static int no_error_is_left(void **state)
{
    (void)state;
    return ERR_peek_error() == 0 ? 0 : -1;
}

static struct certificate_request request_of(const char *common_name, unsigned uses, const char *const *hosts,
                                             size_t host_count)
{
    return (struct certificate_request){.common_name = common_name,
                                        .organization = "Boats",
                                        .hosts = hosts,
                                        .host_count = host_count,
                                        .uses = uses,
                                        .now_s = NOW,
                                        .days = 365};
}

static struct certificate_pair make(const struct certificate_request *request, const struct certificate_pair *ca)
{
    struct certificate_pair pair;
    text[0] = '\0';
    enum error error = certificate_create(request, ca, &pair, text);
    if (error != ERR_OK) fail_msg("%s", text);
    return pair;
}

static struct certificate_pair make_ca(const char *name)
{
    struct certificate_request request = request_of(name, CERTIFICATE_CA, NULL, 0);
    request.days = 3650;
    return make(&request, NULL);
}

/* Verifies a certificate at this time like a TLS connection does, and returns OpenSSL's code. */
static int verify(const struct certificate *certificate, const struct certificate *trusted, int purpose,
                  const char *host, int64_t at_s)
{
    X509_STORE *store = X509_STORE_new();
    X509_STORE_CTX *context = X509_STORE_CTX_new();
    X509_STORE_add_cert(store, trusted->x509);
    assert_int_equal(X509_STORE_CTX_init(context, store, certificate->x509, NULL), 1);
    X509_VERIFY_PARAM *parameters = X509_STORE_CTX_get0_param(context);
    X509_VERIFY_PARAM_set_flags(parameters, X509_V_FLAG_X509_STRICT);
    X509_VERIFY_PARAM_set_purpose(parameters, purpose);
    X509_VERIFY_PARAM_set_time(parameters, at_s);
    if (host != NULL) X509_VERIFY_PARAM_set1_host(parameters, host, 0);
    X509_verify_cert(context);
    int result = X509_STORE_CTX_get_error(context);
    X509_STORE_CTX_free(context);
    X509_STORE_free(store);
    ERR_clear_error();
    return result;
}

/* ---- the uses of a new certificate ---- */

TEST_WITH(a_ca_signs_for_servers_and_clients, NULL, no_error_is_left)
{
    static const char *const hosts[] = {"node-1.example.org", "10.0.0.1", "::1"};
    struct certificate_pair ca = make_ca("harbour"), other = make_ca("harbour");
    struct certificate_request request = request_of("node-1", CERTIFICATE_SERVER | CERTIFICATE_CLIENT, hosts, 3);
    struct certificate_pair node = make(&request, &ca);

    assert_string_equal(node.certificate->subject, "CN=node-1,O=Boats");
    assert_string_equal(node.certificate->issuer, "CN=harbour,O=Boats");
    assert_string_equal(node.certificate->common_name, "node-1");
    assert_int_equal(node.certificate->host_count, 3);
    for (size_t i = 0; i < 3; i++) assert_string_equal(node.certificate->hosts[i], hosts[i]);
    assert_int_equal(node.certificate->uses, CERTIFICATE_SERVER | CERTIFICATE_CLIENT);
    assert_int_equal(ca.certificate->uses, CERTIFICATE_CA);
    assert_false(node.certificate->is_self_signed);
    assert_true(ca.certificate->is_self_signed);

    const struct certificate *trusted = ca.certificate;
    assert_int_equal(verify(node.certificate, trusted, X509_PURPOSE_SSL_SERVER, hosts[0], NOW), X509_V_OK);
    assert_int_equal(verify(node.certificate, trusted, X509_PURPOSE_SSL_CLIENT, NULL, NOW), X509_V_OK);
    assert_int_equal(verify(node.certificate, trusted, X509_PURPOSE_SSL_SERVER, "node-2.example.org", NOW),
                     X509_V_ERR_HOSTNAME_MISMATCH);
    /* Another CA with the same name has another key. */
    assert_true(certificate_is_signed_by(node.certificate, trusted));
    assert_false(certificate_is_signed_by(node.certificate, other.certificate));
    assert_int_not_equal(verify(node.certificate, other.certificate, X509_PURPOSE_SSL_SERVER, NULL, NOW), X509_V_OK);
    certificate_pair_free(&node);
    certificate_pair_free(&ca);
    certificate_pair_free(&other);
}

TEST_WITH(a_client_cannot_pretend_to_be_a_server, NULL, no_error_is_left)
{
    struct certificate_pair ca = make_ca("harbour");
    struct certificate_request client = request_of("alice", CERTIFICATE_CLIENT, NULL, 0);
    struct certificate_request server = request_of("shop", CERTIFICATE_SERVER, NULL, 0);
    struct certificate_pair alice = make(&client, &ca), shop = make(&server, &ca);
    const struct certificate *trusted = ca.certificate;
    assert_int_equal(alice.certificate->uses, CERTIFICATE_CLIENT);
    assert_int_equal(shop.certificate->uses, CERTIFICATE_SERVER);
    assert_int_equal(verify(alice.certificate, trusted, X509_PURPOSE_SSL_CLIENT, NULL, NOW), X509_V_OK);
    assert_int_equal(verify(alice.certificate, trusted, X509_PURPOSE_SSL_SERVER, NULL, NOW),
                     X509_V_ERR_INVALID_PURPOSE);
    assert_int_equal(verify(shop.certificate, trusted, X509_PURPOSE_SSL_CLIENT, NULL, NOW), X509_V_ERR_INVALID_PURPOSE);

    /* A client's certificate can't sign others. */
    struct certificate_pair mallory;
    assert_int_equal(certificate_create(&client, &alice, &mallory, text), ERR_CONFIG);
    assert_string_equal(text, "CN=alice,O=Boats is not a CA, so it can't sign certificates");
    certificate_pair_free(&alice);
    certificate_pair_free(&shop);
    certificate_pair_free(&ca);
}

TEST_WITH(a_self_signed_certificate_is_trusted_by_itself_alone, NULL, no_error_is_left)
{
    static const char *const hosts[] = {"localhost"};
    struct certificate_request request = request_of("node-1", CERTIFICATE_SERVER, hosts, 1);
    struct certificate_pair first = make(&request, NULL), second = make(&request, NULL);
    assert_true(first.certificate->is_self_signed);
    assert_int_equal(first.certificate->uses, CERTIFICATE_SERVER);
    assert_int_equal(verify(first.certificate, first.certificate, X509_PURPOSE_SSL_SERVER, "localhost", NOW),
                     X509_V_OK);
    assert_int_not_equal(verify(first.certificate, second.certificate, X509_PURPOSE_SSL_SERVER, NULL, NOW), X509_V_OK);
    certificate_pair_free(&first);
    certificate_pair_free(&second);
}

TEST_WITH(it_is_valid_a_little_before_it_was_made, NULL, no_error_is_left)
{
    struct certificate_pair ca = make_ca("harbour");
    struct certificate_request request = request_of("node-1", CERTIFICATE_SERVER, NULL, 0);
    struct certificate_pair node = make(&request, &ca);
    const struct certificate *trusted = ca.certificate;
    assert_int_equal(node.certificate->begin_s, NOW - CERTIFICATE_CLOCK_SKEW_S);
    assert_int_equal(node.certificate->end_s, NOW + 365 * DAY_S);
    assert_int_equal(verify(node.certificate, trusted, X509_PURPOSE_SSL_SERVER, NULL, NOW - 3500), X509_V_OK);
    assert_int_equal(verify(node.certificate, trusted, X509_PURPOSE_SSL_SERVER, NULL, NOW - 3700),
                     X509_V_ERR_CERT_NOT_YET_VALID);
    assert_int_equal(verify(node.certificate, trusted, X509_PURPOSE_SSL_SERVER, NULL, NOW + 366 * DAY_S),
                     X509_V_ERR_CERT_HAS_EXPIRED);
    certificate_pair_free(&node);

    /* A certificate never outlives its CA, because that could surprise its owner. */
    request.now_s = ca.certificate->end_s - 5 * DAY_S;
    node = make(&request, &ca);
    assert_int_equal(node.certificate->end_s, ca.certificate->end_s);
    certificate_pair_free(&node);
    request.now_s = ca.certificate->end_s;
    assert_int_equal(certificate_create(&request, &ca, &node, text), ERR_CONFIG);
    assert_string_equal(text, "the CA CN=harbour,O=Boats expired on 2036-12-29 00:00 UTC; renew its certificate first");
    certificate_pair_free(&ca);
}

TEST_WITH(dates_beyond_2050_have_another_form, NULL, no_error_is_left)
{
    struct certificate_request request = request_of("harbour", CERTIFICATE_CA, NULL, 0);
    request.days = CERTIFICATE_DAYS_MAX;
    struct certificate_pair ca = make(&request, NULL);
    char date[CERTIFICATE_DATE_BYTES];
    certificate_format_date(ca.certificate->end_s, date);
    assert_string_equal(date, "2126-12-08 00:00 UTC");
    certificate_pair_free(&ca);
}

TEST_WITH(a_renewed_certificate_keeps_its_key, NULL, no_error_is_left)
{
    struct certificate_pair ca = make_ca("harbour");
    struct certificate_request request = request_of("harbour", CERTIFICATE_CA, NULL, 0);
    request.key = ca.key;
    request.now_s = NOW + 3000 * (int64_t)DAY_S;
    struct certificate_pair renewed = make(&request, NULL);
    assert_true(certificate_has_key(renewed.certificate, ca.key));
    assert_int_not_equal(ASN1_INTEGER_cmp(X509_get0_serialNumber(renewed.certificate->x509),
                                          X509_get0_serialNumber(ca.certificate->x509)),
                         0);
    /* The renewed CA also verifies certificates that the old one signed. */
    struct certificate_request client = request_of("alice", CERTIFICATE_CLIENT, NULL, 0);
    client.days = 3650;
    struct certificate_pair alice = make(&client, &ca);
    /* A client's certificate can be renewed without its private key. */
    client.key = certificate_public_key(alice.certificate);
    struct certificate_pair later = make(&client, &ca);
    assert_true(certificate_has_key(later.certificate, alice.key));
    certificate_pair_free(&later);
    assert_int_equal(verify(alice.certificate, renewed.certificate, X509_PURPOSE_SSL_CLIENT, NULL, request.now_s),
                     X509_V_OK);
    certificate_pair_free(&alice);
    certificate_pair_free(&renewed);
    certificate_pair_free(&ca);
}

TEST_WITH(cas_with_other_key_types_can_sign, NULL, no_error_is_left)
{
    EVP_PKEY *keys[] = {EVP_RSA_gen(2048), EVP_EC_gen("P-384"), EVP_PKEY_Q_keygen(NULL, NULL, "ED25519")};
    for (size_t i = 0; i < ARRAY_COUNT(keys); i++) {
        struct certificate_request request = request_of("harbour", CERTIFICATE_CA, NULL, 0);
        request.key = keys[i];
        struct certificate_pair ca = make(&request, NULL);
        struct certificate_request client = request_of("alice", CERTIFICATE_CLIENT, NULL, 0);
        struct certificate_pair alice = make(&client, &ca);
        assert_int_equal(verify(alice.certificate, ca.certificate, X509_PURPOSE_SSL_CLIENT, NULL, NOW), X509_V_OK);
        assert_false(certificate_has_key(alice.certificate, keys[i]));
        certificate_pair_free(&alice);
        certificate_pair_free(&ca);
        EVP_PKEY_free(keys[i]);
    }
}

TEST_WITH(weak_keys_and_signatures_are_noticed, NULL, no_error_is_left)
{
    struct certificate_pair ca = make_ca("harbour");
    struct certificate_request client = request_of("alice", CERTIFICATE_CLIENT, NULL, 0);
    struct certificate_pair alice = make(&client, &ca);
    assert_false(alice.certificate->is_weak);
    certificate_pair_free(&alice);
    client.key = EVP_RSA_gen(1024);
    alice = make(&client, &ca);
    assert_true(alice.certificate->is_weak);
    EVP_PKEY_free(client.key);
    certificate_pair_free(&alice);

    client.key = NULL;
    alice = make(&client, &ca);
    assert_true(X509_sign(alice.certificate->x509, ca.key, EVP_sha1()) > 0);
    X509 *copy = X509_dup(alice.certificate->x509); /* the copy has no cached data from before the new signature */
    struct certificate *signed_weakly = certificate_of_x509(copy);
    X509_free(copy);
    assert_true(signed_weakly->is_weak);
    certificate_free(signed_weakly);
    certificate_pair_free(&alice);
    certificate_pair_free(&ca);
}

/* ---- hosts ---- */

TEST_WITH(hosts_are_covered_by_name_or_address, NULL, no_error_is_left)
{
    static const char *const hosts[] = {"node-1.example.org", "*.boats.example.org", "10.0.0.1",
                                        "[2001:db8::1]",      "_grpc.example.org.",  "LOCALHOST"};
    static const struct {
        const char *host;
        bool is_covered;
    } cases[] = {
        {"node-1.example.org", true},
        {"NODE-1.example.org.", true},
        {"node-2.example.org", false},
        {"example.org", false},
        {"a.boats.example.org", true},
        {"a.b.boats.example.org", false},
        {"boats.example.org", false},
        {"*.boats.example.org", true},
        {"10.0.0.1", true},
        {"10.0.0.10", false},
        {"10.0.0.1.example.org", false},
        {"2001:db8:0::0:1", true},
        {"[2001:db8::1]", true},
        {"2001:db8::2", false},
        {"_grpc.example.org", true},
        {"localhost", true},
        {"someone", false}, /* the common name */
        {"", false},
        {".", false},
        {"[]", false},
    };
    struct certificate_request request = request_of("someone", CERTIFICATE_SERVER, hosts, ARRAY_COUNT(hosts));
    struct certificate_pair pair = make(&request, NULL);
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        if (certificate_covers_host(pair.certificate, cases[i].host) != cases[i].is_covered) {
            fail_msg("\"%s\" is %scovered", cases[i].host, cases[i].is_covered ? "not " : "");
        }
    }
    certificate_pair_free(&pair);

    request.host_count = 0;
    pair = make(&request, NULL);
    assert_false(certificate_covers_host(pair.certificate, "someone"));
    assert_false(certificate_covers_host(pair.certificate, "10.0.0.1"));
    certificate_pair_free(&pair);
}

TEST_WITH(an_address_given_as_a_name_covers_nothing, NULL, no_error_is_left)
{
    struct certificate_request request = request_of("a", CERTIFICATE_SERVER, NULL, 0);
    struct certificate_pair pair = make(&request, NULL);
    GENERAL_NAMES *names = GENERAL_NAMES_new();
    sk_GENERAL_NAME_push(names, a2i_GENERAL_NAME(NULL, NULL, NULL, GEN_DNS, "10.0.0.1", 0));
    sk_GENERAL_NAME_push(names, a2i_GENERAL_NAME(NULL, NULL, NULL, GEN_URI, "https://a", 0));
    sk_GENERAL_NAME_push(names, a2i_GENERAL_NAME(NULL, NULL, NULL, GEN_DNS, "a.example.org", 0));
    X509 *x509 = X509_dup(pair.certificate->x509);
    X509_add1_ext_i2d(x509, NID_subject_alt_name, names, 0, X509V3_ADD_DEFAULT);
    struct certificate *certificate = certificate_of_x509(x509);
    assert_int_equal(certificate->host_count, 1);
    assert_string_equal(certificate->hosts[0], "a.example.org");
    assert_false(certificate_covers_host(certificate, "10.0.0.1"));
    certificate_free(certificate);
    X509_free(x509);
    GENERAL_NAMES_free(names);
    certificate_pair_free(&pair);
}

TEST_WITH(invalid_hosts_are_rejected, NULL, no_error_is_left)
{
    static const char *const hosts[] = {"",    "https://a", "a:2379",    "a b",        "a..b",   ".a",
                                        "*",   "a.*.b",     "*a.b",      "10.0.0.256", "10.0.0", "1",
                                        "::g", "a/b",       "b\xc3\xbc", "a\nb",       "*.",     "a,b",
                                        "a=b", "[a]b",      "%lo",       "a..",        "..",     "[10.0.0.1"};
    for (size_t i = 0; i < ARRAY_COUNT(hosts); i++) {
        struct certificate_pair pair;
        struct certificate_request request = request_of("a", CERTIFICATE_SERVER, &hosts[i], 1);
        char expected[ERROR_TEXT_BYTES];
        snprintf(expected, sizeof expected,
                 "\"%s\" is neither a DNS name nor an IP address; specify a host without scheme or port", hosts[i]);
        assert_int_equal(certificate_create(&request, NULL, &pair, text), ERR_CONFIG);
        assert_string_equal(text, expected);
        assert_null(pair.certificate);
    }
    char label[300];
    const char *host = label;
    struct certificate_request request = request_of("a", CERTIFICATE_SERVER, &host, 1);
    struct certificate_pair pair;
    memset(label, 'a', sizeof label);
    label[63] = '\0';
    pair = make(&request, NULL);
    certificate_pair_free(&pair);
    label[63] = 'a';
    label[64] = '\0';
    assert_int_equal(certificate_create(&request, NULL, &pair, text), ERR_CONFIG);
    label[64] = 'a';
    label[299] = '\0';
    assert_int_equal(certificate_create(&request, NULL, &pair, text), ERR_CONFIG);
}

/* ---- subjects ---- */

TEST_WITH(names_are_unicode_and_have_a_limit, NULL, no_error_is_left)
{
    char long_name[66];
    memset(long_name, 'n', sizeof long_name);
    long_name[65] = '\0';
    struct certificate_request request = request_of("J\xc3\xbcrgen, Hafen=1", CERTIFICATE_CLIENT, NULL, 0);
    request.organization = NULL;
    struct certificate_pair pair = make(&request, NULL);
    assert_string_equal(pair.certificate->common_name, "J\xc3\xbcrgen, Hafen=1");
    assert_string_equal(pair.certificate->subject, "CN=J\xc3\xbcrgen\\, Hafen=1");
    certificate_pair_free(&pair);

    request.common_name = long_name;
    assert_int_equal(certificate_create(&request, NULL, &pair, text), ERR_CONFIG);
    assert_non_null(strstr(text, "is invalid as the common name of a certificate; use 1 to 64 characters"));
    long_name[64] = '\0';
    pair = make(&request, NULL);
    assert_string_equal(pair.certificate->common_name, long_name);
    certificate_pair_free(&pair);
    request.common_name = "";
    assert_int_equal(certificate_create(&request, NULL, &pair, text), ERR_CONFIG);
    request.common_name = "\xff";
    assert_int_equal(certificate_create(&request, NULL, &pair, text), ERR_CONFIG);
    request.common_name = "a";
    request.days = 0;
    assert_int_equal(certificate_create(&request, NULL, &pair, text), ERR_CONFIG);
    assert_string_equal(text, "a certificate's validity must be 1 to 36500 days");
    request.days = CERTIFICATE_DAYS_MAX + 1;
    assert_int_equal(certificate_create(&request, NULL, &pair, text), ERR_CONFIG);
}

/* Describes a certificate with these common names, in this order. */
static struct certificate *named(const struct bytes *names, size_t count)
{
    X509 *x509 = X509_new();
    ASN1_TIME_set(X509_getm_notBefore(x509), NOW);
    ASN1_TIME_set(X509_getm_notAfter(x509), NOW);
    for (size_t i = 0; i < count; i++) {
        assert_int_equal(X509_NAME_add_entry_by_NID(X509_get_subject_name(x509), NID_commonName, V_ASN1_UTF8STRING,
                                                    names[i].data, (int)names[i].size, -1, 0),
                         1);
    }
    struct certificate *certificate = certificate_of_x509(x509);
    X509_free(x509);
    assert_non_null(certificate);
    return certificate;
}

TEST_WITH(a_common_name_cannot_be_taken_for_another, NULL, no_error_is_left)
{
    const struct bytes two[] = {bytes_of_string("alice"), bytes_of_string("bob")};
    const struct bytes with_zero = bytes_of("root\0.example.org", 17), with_line = bytes_of_string("root\nok");
    struct certificate *certificate = named(two, 2);
    assert_string_equal(certificate->common_name, "bob");
    certificate_free(certificate);
    certificate = named(&with_zero, 1);
    assert_string_equal(certificate->common_name, "");
    assert_string_equal(certificate->subject, "CN=root\\00.example.org");
    certificate_free(certificate);
    certificate = named(&with_line, 1);
    assert_string_equal(certificate->common_name, "");
    assert_string_equal(certificate->subject, "CN=root\\0Aok");
    certificate_free(certificate);
    certificate = named(NULL, 0);
    assert_string_equal(certificate->common_name, "");
    assert_string_equal(certificate->subject, "");
    certificate_free(certificate);
}

/* ---- files ---- */

static unsigned mode_of(const char *path)
{
    struct stat status;
    assert_int_equal(stat(path, &status), 0);
    return status.st_mode & 07777;
}

TEST_WITH(files_are_read_as_they_were_written, NULL, no_error_is_left)
{
    struct certificate_pair ca = make_ca("harbour"), read;
    const char *certificate = path_of("ca.crt"), *key = path_of("ca.key");
    mode_t mask = umask(0);
    assert_int_equal(certificate_write(ca.certificate, certificate, false, text), ERR_OK);
    assert_int_equal(certificate_write_key(ca.key, key, false, text), ERR_OK);
    umask(mask);
    assert_int_equal(mode_of(certificate), 0644);
    assert_int_equal(mode_of(key), 0600);
    assert_int_equal(certificate_pair_read(certificate, key, &read, text), ERR_OK);
    assert_int_equal(X509_cmp(read.certificate->x509, ca.certificate->x509), 0);
    assert_int_equal(EVP_PKEY_eq(read.key, ca.key), 1);
    certificate_pair_free(&read);

    struct certificate_file file;
    assert_int_equal(certificate_file_read(key, &file, text), ERR_OK);
    assert_false(file.is_public);
    certificate_file_free(&file);
    assert_int_equal(chmod(key, 0644), 0);
    assert_int_equal(certificate_file_read(key, &file, text), ERR_OK);
    assert_true(file.is_public);
    certificate_file_free(&file);
    certificate_pair_free(&ca);
}

TEST_WITH(a_file_is_replaced_only_on_request, NULL, no_error_is_left)
{
    struct certificate_pair first = make_ca("first"), second = make_ca("second"), read;
    char expected[ERROR_TEXT_BYTES];
    const char *certificate = path_of("one.crt"), *key = path_of("one.key");
    assert_int_equal(certificate_write(first.certificate, certificate, false, text), ERR_OK);
    assert_int_equal(certificate_write_key(first.key, key, false, text), ERR_OK);
    assert_int_equal(certificate_write_key(second.key, key, false, text), ERR_EXISTS);
    snprintf(expected, sizeof expected, "%s already exists, and was not overwritten", key);
    assert_string_equal(text, expected);
    assert_int_equal(certificate_write(second.certificate, certificate, false, text), ERR_EXISTS);
    assert_int_equal(certificate_pair_read(certificate, key, &read, text), ERR_OK);
    assert_string_equal(read.certificate->common_name, "first");
    certificate_pair_free(&read);

    assert_int_equal(certificate_write(second.certificate, certificate, true, text), ERR_OK);
    assert_int_equal(certificate_pair_read(certificate, key, &read, text), ERR_CONFIG);
    snprintf(expected, sizeof expected, "the key in %s doesn't match the certificate in %s; specify a matching pair",
             key, certificate);
    assert_string_equal(text, expected);
    assert_int_equal(certificate_write_key(second.key, key, true, text), ERR_OK);
    assert_int_equal(mode_of(key), 0600);
    assert_int_equal(certificate_pair_read(certificate, key, &read, text), ERR_OK);
    certificate_pair_free(&read);

    assert_int_equal(certificate_write(first.certificate, path_of("away/one.crt"), false, text), ERR_NO_FILE);
    snprintf(expected, sizeof expected, "%s can't be written: No such file or directory", path_of("away/one.crt"));
    assert_string_equal(text, expected);
    certificate_pair_free(&first);
    certificate_pair_free(&second);

    /* No attempt, successful or not, left a temporary file behind. */
    DIR *stream = opendir(directory);
    for (struct dirent *entry; (entry = readdir(stream)) != NULL;) {
        const char *dot = strrchr(entry->d_name, '.');
        assert_true(strcmp(dot, ".crt") == 0 || strcmp(dot, ".key") == 0 || dot[1] == '\0');
    }
    closedir(stream);
}

static void append_pem(struct buffer *out, BIO *pem)
{
    char *data;
    long size = BIO_get_mem_data(pem, &data);
    buffer_append(out, data, (size_t)size);
    BIO_free(pem);
}

TEST_WITH(one_file_can_hold_several, NULL, no_error_is_left)
{
    struct certificate_pair ca = make_ca("harbour");
    struct certificate_request client = request_of("alice", CERTIFICATE_CLIENT, NULL, 0);
    struct certificate_pair alice = make(&client, &ca);
    struct buffer pem = {0};
    BIO *out = BIO_new(BIO_s_mem());
    BIO_puts(out, "Words before the first block, as `openssl x509 -text` writes them\n");
    PEM_write_bio_X509(out, alice.certificate->x509);
    PEM_write_bio_X509(out, ca.certificate->x509);
    PEM_write_bio_PrivateKey_traditional(out, alice.key, NULL, NULL, 0, NULL, NULL); /* "EC PRIVATE KEY" */
    append_pem(&pem, out);
    struct certificate_file file;
    assert_int_equal(certificate_file_parse(buffer_bytes(&pem), "all.pem", &file, text), ERR_OK);
    assert_int_equal(file.certificate_count, 2);
    assert_string_equal(file.certificates[0]->common_name, "alice");
    assert_string_equal(file.certificates[1]->common_name, "harbour");
    assert_true(certificate_has_key(file.certificates[0], file.key));
    assert_false(certificate_has_key(file.certificates[1], file.key));
    certificate_file_free(&file);
    buffer_free(&pem);
    certificate_pair_free(&alice);
    certificate_pair_free(&ca);
}

static void assert_rejected(struct bytes pem, const char *expected)
{
    struct certificate_file file;
    assert_int_equal(certificate_file_parse(pem, "a.pem", &file, text), ERR_CORRUPT_FILE);
    if (strstr(text, expected) == NULL) fail_msg("\"%s\" isn't in: %s", expected, text);
    assert_non_null(strstr(text, "a.pem"));
    assert_null(file.certificates);
}

TEST_WITH(only_comments_may_follow_a_certificate, NULL, no_error_is_left)
{
    static const struct {
        const char *tail, *error;
    } cases[] = {
        {"# -----BEGIN CERTIFICATE-----\n# AAAA\n# -----END CERTIFICATE-----\n", NULL},
        {"  -----BEGIN CERTIFICATE-----\n  AAAA\n  -----END CERTIFICATE-----\n", "indented or incomplete"},
        {"AAAA\n-----END CERTIFICATE-----\n", "indented or incomplete"},
        {"-----BEGIN CERTIFI", "indented or incomplete"},
        {"\x30\x03\x02\x01\x07", "has both PEM and binary data"},
    };
    struct certificate_pair ca = make_ca("harbour");
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct buffer pem = {0};
        BIO *out = BIO_new(BIO_s_mem());
        PEM_write_bio_X509(out, ca.certificate->x509);
        append_pem(&pem, out);
        buffer_append_string(&pem, cases[i].tail);
        if (cases[i].error != NULL) {
            assert_rejected(buffer_bytes(&pem), cases[i].error);
        } else {
            struct certificate_file file;
            assert_int_equal(certificate_file_parse(buffer_bytes(&pem), "a.pem", &file, text), ERR_OK);
            certificate_file_free(&file);
        }
        buffer_free(&pem);
    }

    /* Two certificates in one block. */
    struct buffer pem = {0}, twice = {0};
    unsigned char *der = NULL;
    int der_size = i2d_X509(ca.certificate->x509, &der);
    for (int i = 0; i < 2; i++) buffer_append(&twice, der, (size_t)der_size);
    BIO *out = BIO_new(BIO_s_mem());
    PEM_write_bio(out, PEM_STRING_X509, "", twice.data, (long)twice.size);
    append_pem(&pem, out);
    assert_rejected(buffer_bytes(&pem), "certificate 1 in a.pem is corrupt");
    OPENSSL_free(der);
    buffer_free(&twice);
    buffer_free(&pem);
    certificate_pair_free(&ca);
}

TEST_WITH(unusable_files_have_distinct_errors, NULL, no_error_is_left)
{
    struct certificate_pair ca = make_ca("harbour");
    struct buffer pem = {0};

    assert_rejected(bytes_of(NULL, 0), "a.pem is empty");
    assert_rejected(bytes_of_string("hello\n"), "has no certificate and no key in PEM form");
    assert_rejected(bytes_of_string("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"),
                    "certificate 1 in a.pem is corrupt");
    assert_rejected(bytes_of_string("-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n"),
                    "the key in a.pem is corrupt");
    assert_rejected(bytes_of_string("-----BEGIN X509 CRL-----\nAAAA\n-----END X509 CRL-----\n"),
                    "revocation list 1 in a.pem is corrupt");

    unsigned char *der = NULL;
    int der_size = i2d_X509(ca.certificate->x509, &der);
    assert_rejected(bytes_of(der, (size_t)der_size), "is binary (DER or PKCS #12), not PEM");
    OPENSSL_free(der);

    X509_REQ *request = X509_to_X509_REQ(ca.certificate->x509, ca.key, EVP_sha256());
    BIO *out = BIO_new(BIO_s_mem());
    PEM_write_bio_X509_REQ(out, request);
    X509_REQ_free(request);
    append_pem(&pem, out);
    assert_rejected(buffer_bytes(&pem), "is a certificate signing request; have a CA sign it first");

    /* Both formats of encrypted keys. */
    buffer_clear(&pem);
    out = BIO_new(BIO_s_mem());
    PEM_write_bio_PKCS8PrivateKey(out, ca.key, EVP_aes_128_cbc(), "sesame", 6, NULL, NULL);
    append_pem(&pem, out);
    assert_rejected(buffer_bytes(&pem), "decrypt it with `openssl pkey -in a.pem");
    buffer_clear(&pem);
    out = BIO_new(BIO_s_mem());
    PEM_write_bio_PrivateKey_traditional(out, ca.key, EVP_aes_128_cbc(), (const unsigned char *)"sesame", 6, NULL,
                                         NULL);
    append_pem(&pem, out);
    assert_rejected(buffer_bytes(&pem), "decrypt it with `openssl pkey -in a.pem");

    /* A file that was copied only in part. */
    buffer_clear(&pem);
    out = BIO_new(BIO_s_mem());
    PEM_write_bio_X509(out, ca.certificate->x509);
    append_pem(&pem, out);
    for (size_t size = strlen("-----BEGIN CERTIFICATE-----\n"); size < pem.size - strlen("-----\n"); size += 7) {
        assert_rejected(bytes_of(pem.data, size), "a PEM block is incomplete");
    }
    buffer_free(&pem);
    certificate_pair_free(&ca);

    uint8_t *large = calloc(1, CERTIFICATE_FILE_BYTES_MAX + 1);
    assert_rejected(bytes_of(large, CERTIFICATE_FILE_BYTES_MAX + 1), "is larger than 1048576 bytes");
    free(large);
}

TEST_WITH(files_that_cannot_be_read_are_named, NULL, no_error_is_left)
{
    struct certificate_file file;
    struct certificate_pair pair;
    char expected[ERROR_TEXT_BYTES];
    assert_int_equal(certificate_file_read(path_of("none.crt"), &file, text), ERR_NO_FILE);
    snprintf(expected, sizeof expected, "%s can't be read: No such file or directory", path_of("none.crt"));
    assert_string_equal(text, expected);
    assert_int_equal(certificate_file_read(directory, &file, text), ERR_IO);

    struct certificate_pair ca = make_ca("harbour");
    assert_int_equal(certificate_write(ca.certificate, path_of("two.crt"), false, text), ERR_OK);
    assert_int_equal(certificate_write_key(ca.key, path_of("two.key"), false, text), ERR_OK);
    assert_int_equal(certificate_pair_read(path_of("two.crt"), path_of("two.crt"), &pair, text), ERR_CONFIG);
    assert_non_null(strstr(text, "two.crt has no private key"));
    assert_int_equal(certificate_pair_read(path_of("two.key"), path_of("two.key"), &pair, text), ERR_CONFIG);
    assert_non_null(strstr(text, "two.key has no certificate"));
    assert_int_equal(certificate_pair_read(path_of("two.crt"), path_of("none.key"), &pair, text), ERR_NO_FILE);
    certificate_pair_free(&ca);
}

int main(void)
{
    return unit_run(make_directory, remove_directory);
}
