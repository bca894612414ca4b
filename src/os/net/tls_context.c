/* RAND_set_rand_method is deprecated, but its replacement would require a custom provider */
#define OPENSSL_SUPPRESS_DEPRECATED 1
#include "os/net/tls_context.h"

#include <errno.h>
#include <openssl/err.h>
#include <openssl/rand.h>
#include <openssl/x509v3.h>
#include <pthread.h>
#include <stdio.h>
#include <sys/auxv.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>
#include <uv.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/shell_word.h"
#include "os/loop.h"
#include "os/net/tls_chain_limits.h"

#define HOSTS_TEXT_BYTES 200 /* for a certificate's host names; longer lists are truncated */
#define TRIED_ISSUERS_MAX 16u

/* OpenSSL's read buffer holds four full TLS records, so that one recv can fill net.c's receive buffer */
#define PEER_READ_AHEAD_BYTES (68u * 1024)

/* ---- comma-separated lists ---- */

/* Copies the next item of the list to `out`. Returns false at the end of the list. */
static bool next_list_item(const char **list, char *out, size_t capacity)
{
    while (*list != NULL && **list != '\0') {
        const char *end = strchrnul(*list, ',');
        struct bytes item = bytes_trim(bytes_of(*list, (size_t)(end - *list)), " ");
        *list = *end == ',' ? end + 1 : end;
        if (item.size == 0) continue;
        snprintf(out, capacity, "%.*s", (int)item.size, (const char *)item.data);
        return true;
    }
    return false;
}

/* ---- the peer's certificate ---- */

static const char *ca_source_text(const struct os_tls_settings *settings)
{
    return settings->ca_file != NULL ? settings->ca_file : "the system trust store";
}

/* Returns the hosts that the certificate covers, such as "a.example, 10.0.0.1". The caller frees the text. */
static char *hosts_text(const struct certificate *certificate)
{
    struct buffer text = {0};
    for (size_t i = 0; i < certificate->host_count && text.size < HOSTS_TEXT_BYTES; i++) {
        buffer_append_format(&text, "%s%s", i > 0 ? ", " : "", certificate->hosts[i]);
    }
    if (text.size == 0) buffer_append_string(&text, "no host");
    buffer_append_byte(&text, '\0');
    return (char *)text.data;
}

/* Replaces double quotes, since the text is logged in quotes and certificates may contain arbitrary strings. */
static void replace_quotes(char *text)
{
    for (; *text != '\0'; text++) {
        if (*text == '"') *text = '\'';
    }
}

__attribute__((format(printf, 2, 3))) static void set_verify_error(struct tls_verdict *verdict, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(verdict->why, sizeof verdict->why, format, arguments);
    va_end(arguments);
    replace_quotes(verdict->why);
}

static void explain_time(struct tls_verdict *verdict, const struct certificate *certificate, bool has_expired)
{
    char limit[CERTIFICATE_DATE_BYTES], now[CERTIFICATE_DATE_BYTES];
    certificate_format_date(has_expired ? certificate->end_s : certificate->begin_s, limit);
    certificate_format_date((int64_t)time(NULL), now);
    if (has_expired) {
        set_verify_error(
            verdict,
            "the certificate of %s expired on %s, and the local time is %s; renew it, or correct this host's clock",
            certificate->subject, limit, now);
    } else {
        set_verify_error(
            verdict,
            "the certificate of %s is not valid until %s, and the local time is %s; check the clocks of both hosts",
            certificate->subject, limit, now);
    }
}

void tls_context_explain_host(const struct certificate *certificate, const char *host,
                              char text[static ERROR_TEXT_BYTES])
{
    char *hosts = hosts_text(certificate);
    snprintf(text, ERROR_TEXT_BYTES, "the certificate of %s is valid for %s, not for %s", certificate->subject, hosts,
             host);
    replace_quotes(text);
    mem_free(hosts);
}

static void explain_host(struct tls_verdict *verdict, const struct certificate *certificate)
{
    char text[ERROR_TEXT_BYTES];
    if (certificate->host_count > 0) {
        tls_context_explain_host(certificate, verdict->host, text);
        set_verify_error(verdict, "%s; use one of these names, or issue a certificate that includes this one", text);
    } else {
        set_verify_error(verdict,
                         "the certificate of %s lists no hosts; issue one with %s as a subject alternative name (SAN)",
                         certificate->subject, verdict->host);
    }
}

static void explain_verify_error(struct tls_verdict *verdict, const struct certificate *certificate, int error)
{
    const struct os_tls_settings *settings = verdict->settings;
    bool dialed = verdict->host != NULL;
    switch (error) {
    case X509_V_ERR_CERT_HAS_EXPIRED:
    case X509_V_ERR_CERT_NOT_YET_VALID:
        explain_time(verdict, certificate, error == X509_V_ERR_CERT_HAS_EXPIRED);
        break;
    case X509_V_ERR_HOSTNAME_MISMATCH:
    case X509_V_ERR_IP_ADDRESS_MISMATCH:
        explain_host(verdict, certificate);
        break;
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
    case X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE:
    case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
    case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
    case X509_V_ERR_CERT_SIGNATURE_FAILURE:
        if (settings->is_peer_port && error == X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT) {
            set_verify_error(
                verdict,
                "the certificate of %s is self-signed, and isn't in %s; give that node --peer-cert-file, and "
                "until then start this one with CORACLE_PEER_TLS_OPTIONAL=true",
                certificate->subject, ca_source_text(settings));
            break;
        }
        if (dialed && settings->ca_file == NULL) {
            set_verify_error(verdict,
                             "the certificate of %s was issued by %s, which this host doesn't trust; specify the CA "
                             "file with --cacert for a command, or --peer-trusted-ca-file for a node",
                             certificate->subject, certificate->issuer);
            break;
        }
        set_verify_error(
            verdict,
            "the certificate of %s was issued by %s, which isn't in %s; %sadd that CA, or use a certificate "
            "from a trusted CA",
            certificate->subject, certificate->issuer, ca_source_text(settings),
            dialed ? "this may be another cluster. If not, " : "");
        break;
    case X509_V_ERR_EE_KEY_TOO_SMALL:
    case X509_V_ERR_CA_KEY_TOO_SMALL:
        set_verify_error(verdict, "the key of %s is too weak; issue a certificate with a longer key",
                         certificate->subject);
        break;
    case X509_V_ERR_CERT_REVOKED:
        set_verify_error(verdict, "the certificate of %s is revoked according to %s; issue a new one",
                         certificate->subject, settings->crl_file);
        break;
    case X509_V_ERR_INVALID_PURPOSE:
        set_verify_error(verdict,
                         "the certificate of %s isn't valid for a %s; issue one whose extended key usage includes %s",
                         certificate->subject, dialed ? "server" : "client", dialed ? "serverAuth" : "clientAuth");
        break;
    default:
        set_verify_error(verdict, "the certificate of %s isn't valid: %s", certificate->subject,
                         X509_verify_cert_error_string(error));
    }
}

static bool has_allowed_name(const struct os_tls_settings *settings, const struct certificate *certificate)
{
    const char *list = settings->allowed_names;
    char allowed[256];
    while (next_list_item(&list, allowed, sizeof allowed)) {
        if (strcmp(allowed, certificate->common_name) == 0) return true;
    }
    return false;
}

static bool has_allowed_host(const struct os_tls_settings *settings, const struct certificate *certificate)
{
    const char *list = settings->allowed_hosts;
    char allowed[256];
    while (next_list_item(&list, allowed, sizeof allowed)) {
        if (certificate_covers_host(certificate, allowed)) return true;
    }
    return false;
}

/* Returns true if the settings allow a peer with this valid certificate. */
static bool is_peer_allowed(struct tls_verdict *verdict, const struct certificate *certificate)
{
    const struct os_tls_settings *settings = verdict->settings;
    if (settings->allowed_names != NULL && !has_allowed_name(settings, certificate)) {
        set_verify_error(
            verdict,
            "the certificate's common name is %s, and only %s may connect; use another certificate, or allow this name",
            certificate->common_name[0] != '\0' ? certificate->common_name : "missing", settings->allowed_names);
        return false;
    }
    if (settings->allowed_hosts == NULL || has_allowed_host(settings, certificate)) return true;
    char *hosts = hosts_text(certificate);
    set_verify_error(verdict,
                     "the certificate of %s is for %s, but only certificates for %s may connect; use another "
                     "certificate, or allow this host",
                     certificate->subject, hosts, settings->allowed_hosts);
    mem_free(hosts);
    return false;
}

static int verify_certificate(int good, X509_STORE_CTX *store)
{
    SSL *ssl = X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx());
    struct tls_verdict *verdict = SSL_get_app_data(ssl);
    int error = X509_STORE_CTX_get_error(store);
    X509 *x509 = X509_STORE_CTX_get_current_cert(store);
    bool is_own = X509_STORE_CTX_get_error_depth(store) == 0; /* false for a CA certificate */
    if (good && !is_own) return 1;
    struct certificate *certificate = x509 != NULL ? certificate_of_x509(x509) : NULL;
    if (certificate == NULL) {
        set_verify_error(verdict, "the certificate can't be parsed; issue a new one");
        good = 0;
    } else if (!good) {
        explain_verify_error(verdict, certificate, error);
    } else if (!is_peer_allowed(verdict, certificate)) {
        X509_STORE_CTX_set_error(store, X509_V_ERR_APPLICATION_VERIFICATION);
        good = 0;
    }
    certificate_free(certificate);
    return good;
}

/* Returns true if any list of the certificate's issuer has its serial number. The lists are trusted like the CA file.
   OpenSSL's own check would read only one list of each CA, and reject everybody if it can't validate that list. */
static bool is_revoked(X509_STORE_CTX *store, X509 *x509)
{
    STACK_OF(X509_CRL) *lists = X509_STORE_CTX_get1_crls(store, X509_get_issuer_name(x509));
    bool is_listed = false;
    for (int i = 0; !is_listed && i < sk_X509_CRL_num(lists); i++) {
        is_listed = X509_CRL_get0_by_cert(sk_X509_CRL_value(lists, i), NULL, x509) == 1;
    }
    sk_X509_CRL_pop_free(lists, X509_CRL_free);
    return is_listed;
}

/* Returns false, and reports the error, if a certificate of the verified chain is revoked. */
static bool verify_not_revoked(X509_STORE_CTX *store)
{
    STACK_OF(X509) *chain = X509_STORE_CTX_get0_chain(store);
    for (int i = 0; i < sk_X509_num(chain); i++) {
        if (!is_revoked(store, sk_X509_value(chain, i))) continue;
        X509_STORE_CTX_set_current_cert(store, sk_X509_value(chain, i));
        X509_STORE_CTX_set_error(store, X509_V_ERR_CERT_REVOKED);
        return verify_certificate(0, store);
    }
    return true;
}

static bool must_verify(const struct tls_verdict *verdict)
{
    const struct os_tls_settings *settings = verdict->settings;
    return verdict->host == NULL ? settings->requires_certificates : !settings->skips_verification;
}

/* Verifies the peer's certificate chain, and decides whether the handshake continues. Only this function sets
   verdict->is_verified. */
static int verify_chain(X509_STORE_CTX *store, void *user)
{
    (void)user;
    SSL *ssl = X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx());
    struct tls_verdict *verdict = SSL_get_app_data(ssl);
    if (verdict == NULL) return 0; /* the handshake is over */
    if (!must_verify(verdict)) return 1;

    verdict->is_verified =
        X509_verify_cert(store) == 1 && (verdict->settings->crl_file == NULL || verify_not_revoked(store));
    if (verdict->is_verified) return 1;

    if (!verdict->settings->allows_self_signed || X509_self_signed(X509_STORE_CTX_get0_cert(store), 0) != 1) return 0;
    verdict->why[0] = '\0';
    ERR_clear_error();
    return 1;
}

/* This is the only callback between the decryption of a message and its parsing, and it can't return an error. So it
   erases a costly message, which OpenSSL then rejects as malformed. */
static void erase_costly_chain(int is_sent, int version, int type, const void *data, size_t size, SSL *ssl, void *user)
{
    (void)version, (void)user;
    uint8_t *message = (uint8_t *)data;
    if (is_sent || type != SSL3_RT_HANDSHAKE) return;
    if (size < SSL3_HM_HEADER_LENGTH || message[0] != SSL3_MT_CERTIFICATE) return;

    struct bytes body = bytes_of(message + SSL3_HM_HEADER_LENGTH, size - SSL3_HM_HEADER_LENGTH);
    const char *problem = tls_chain_limits_check(body, SSL_version(ssl) == TLS1_3_VERSION);
    if (problem == NULL) return;
    set_verify_error(SSL_get_app_data(ssl), "%s", problem);
    memset(message + SSL3_HM_HEADER_LENGTH, 0, body.size);
}

bool tls_context_verify(SSL *ssl, struct tls_verdict *verdict)
{
    const struct os_tls_settings *settings = verdict->settings;
    SSL_set_app_data(ssl, verdict);
    SSL_set_msg_callback(ssl, erase_costly_chain);
#ifdef SSL_OP_NO_RX_CERTIFICATE_COMPRESSION /* OpenSSL 3.2; the callback can't read a compressed chain */
    SSL_set_options(ssl, SSL_OP_NO_RX_CERTIFICATE_COMPRESSION);
#endif
    if (verdict->host == NULL) {
        bool asks = settings->requires_certificates || settings->is_peer_port;
        SSL_set_verify(ssl, asks ? SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT : SSL_VERIFY_NONE,
                       verify_certificate);
        return true;
    }

    bool is_address = X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(ssl), verdict->host) == 1;
    if (!is_address) SSL_set_tlsext_host_name(ssl, verdict->host);
    SSL_set_verify(ssl, SSL_VERIFY_PEER, verify_certificate);
    if (!must_verify(verdict)) return true;
    SSL_set_hostflags(ssl, X509_CHECK_FLAG_NEVER_CHECK_SUBJECT | X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS);
    return is_address || SSL_set1_host(ssl, verdict->host) == 1;
}

/* ---- files ---- */

static const char *openssl_reason(void)
{
    const char *text = ERR_reason_error_string(ERR_peek_last_error());
    return text != NULL ? text : "unknown OpenSSL error";
}

/* Generates a self-signed certificate and key. The certificate's name and dates are constants, so that they reveal
   nothing about the node to unauthenticated clients. */
static bool use_ephemeral_certificate(SSL_CTX *ssl, char text[static ERROR_TEXT_BYTES])
{
    const struct certificate_request request = {.common_name = "coracle",
                                                .uses = CERTIFICATE_SERVER | CERTIFICATE_CLIENT,
                                                .now_s = CERTIFICATE_CLOCK_SKEW_S,
                                                .days = CERTIFICATE_DAYS_MAX};
    struct certificate_pair pair;
    if (certificate_create(&request, NULL, &pair, text) != ERR_OK) return false;
    bool good = SSL_CTX_use_cert_and_key(ssl, pair.certificate->x509, pair.key, NULL, 1) == 1;
    if (!good)
        snprintf(text, ERROR_TEXT_BYTES, "OpenSSL rejected the generated certificate (%s); check its configuration",
                 openssl_reason());
    certificate_pair_free(&pair);
    return good;
}

/* Loads the certificate, its issuers and the key. */
static bool load_own_certificate(struct tls_context *context, SSL_CTX *ssl, certificate_reader *reader,
                                 const char *certificate_file, const char *key_file, char text[static ERROR_TEXT_BYTES])
{
    struct certificate_file file;
    if (certificate_chain_read(reader, certificate_file, key_file, &file, text) != ERR_OK) return false;

    const struct certificate *own = file.certificates[0];
    STACK_OF(X509) *issuers = sk_X509_new_null();
    for (size_t i = 1; i < file.certificate_count; i++) sk_X509_push(issuers, file.certificates[i]->x509);
    bool good = SSL_CTX_use_cert_and_key(ssl, own->x509, file.key, issuers, 1) == 1;
    if (!good) {
        snprintf(text, ERROR_TEXT_BYTES, "OpenSSL rejected the certificate in %s: %s; issue a new one",
                 certificate_file, openssl_reason());
    }
    struct stat status;
    if (good && stat(key_file, &status) == 0 && (status.st_mode & S_IROTH) != 0) {
        snprintf(context->warning, sizeof context->warning,
                 "file=%.300s what=\"every user on this host can read the key\" remedy=\"chmod o-r %.350s\"", key_file,
                 shell_word_of(key_file).text);
    }
    if (context->ends_at == 0 || own->end_s < context->ends_at) context->ends_at = own->end_s;
    sk_X509_free(issuers);
    certificate_file_free(&file);
    return good;
}

/* Returns true if the CA `issuer` issued the certificate. Matching the issuer's name isn't enough, since two CAs may
   have the same name, for example after a key rotation. So if the certificate doesn't also carry its issuer's key
   identifier, its signature is verified. */
static int has_issued(X509_STORE_CTX *context, X509 *x509, X509 *issuer)
{
    if (X509_check_issued(issuer, x509) != X509_V_OK) return 0;
    if (X509_get0_authority_key_id(x509) != NULL) return 1;

    /* A hostile chain could have each pair tried. The chain that results is verified in any case. */
    SSL *ssl = X509_STORE_CTX_get_ex_data(context, SSL_get_ex_data_X509_STORE_CTX_idx());
    struct tls_verdict *verdict = ssl != NULL ? SSL_get_app_data(ssl) : NULL;
    if (verdict != NULL && ++verdict->tried_issuer_count > TRIED_ISSUERS_MAX) return 1;
    ERR_set_mark();
    bool good = X509_verify(x509, X509_get0_pubkey(issuer)) == 1;
    ERR_pop_to_mark();
    return good;
}

/* Configures verification to build the same chains as Go's TLS library, which etcd uses. */
static void set_trust(SSL_CTX *ssl)
{
    X509_STORE *store = SSL_CTX_get_cert_store(ssl);
    SSL_CTX_set_cert_verify_callback(ssl, verify_chain, NULL);
    X509_STORE_set_check_issued(store, has_issued);
    X509_STORE_set_flags(store, X509_V_FLAG_PARTIAL_CHAIN); /* an intermediate CA may be trusted without its root */
}

/* See SSL_CTX_set_security_level(3). The names give the shortest RSA key that a level accepts. */
#define SECURITY_LEVEL_RSA_1024 1
#define SECURITY_LEVEL_RSA_2048 2

/* Connections of clients keep the system's level. The peer port has a fixed one, because a higher level could rule
   out its fixed algorithms. */
static void set_security_level(SSL_CTX *ssl, const struct os_tls_settings *settings)
{
    if (settings->allows_weak_keys) {
        SSL_CTX_set_security_level(ssl, SECURITY_LEVEL_RSA_1024);
    } else if (settings->is_peer_port) {
        SSL_CTX_set_security_level(ssl, SECURITY_LEVEL_RSA_2048);
    }
}

static bool load_trusted_cas(SSL_CTX *ssl, const struct os_tls_settings *settings, char text[static ERROR_TEXT_BYTES])
{
    if (settings->ca_file == NULL) {
        /* Load the system's CAs only if they are needed, because that takes tens of milliseconds and a megabyte. */
        bool verifies = settings->requires_certificates || !settings->skips_verification;
        return !verifies || SSL_CTX_set_default_verify_paths(ssl) == 1;
    }
    struct certificate_file file;
    if (certificate_part_read(settings->reader, settings->ca_file, CERTIFICATE_PART_CA, &file, text) != ERR_OK)
        return false;
    if (file.certificate_count == 0) {
        snprintf(text, ERROR_TEXT_BYTES, "%s contains no certificate; specify the CA's certificate file",
                 settings->ca_file);
    }
    for (size_t i = 0; i < file.certificate_count; i++) {
        X509_STORE_add_cert(SSL_CTX_get_cert_store(ssl), file.certificates[i]->x509);
        SSL_CTX_add_client_CA(ssl, file.certificates[i]->x509);
    }
    bool good = file.certificate_count > 0;
    certificate_file_free(&file);
    return good;
}

static bool load_revocations(SSL_CTX *ssl, const struct os_tls_settings *settings, char text[static ERROR_TEXT_BYTES])
{
    if (settings->crl_file == NULL) return true;
    struct certificate_file file;
    if (certificate_file_read_revocations(settings->crl_file, &file, text) != ERR_OK) return false;

    bool good = true;
    for (size_t i = 0; good && i < file.revocation_list_count; i++)
        good = X509_STORE_add_crl(SSL_CTX_get_cert_store(ssl), file.revocation_lists[i]) == 1;
    if (!good)
        snprintf(text, ERROR_TEXT_BYTES, "OpenSSL rejected a list in %s: %s", settings->crl_file, openssl_reason());
    certificate_file_free(&file);
    return good;
}

/* ---- versions, cipher suites, protocols ---- */

static int openssl_version(enum os_tls_version version)
{
    return version == OS_TLS_1_2 ? TLS1_2_VERSION : version == OS_TLS_1_3 ? TLS1_3_VERSION : 0;
}

/* Sets the allowed cipher suites. Converts their IANA names to OpenSSL's names, and splits them into two lists, because
   OpenSSL configures TLS 1.3 separately from older versions. */
static bool set_ciphers(SSL_CTX *ssl, const struct os_tls_settings *settings, char text[static ERROR_TEXT_BYTES])
{
    const char *list = settings->cipher_suites;
    char name[128], lists[2][1024] = {"", ""};
    while (next_list_item(&list, name, sizeof name)) {
        const char *own = OPENSSL_cipher_name(name);
        char longer[sizeof name + 8];
        snprintf(longer, sizeof longer, "%s_SHA256", name); /* Go's names for two cipher suites lack this suffix */
        if (strcmp(own, "(NONE)") == 0) own = OPENSSL_cipher_name(longer);
        if (strcmp(own, "(NONE)") == 0) {
            snprintf(text, ERROR_TEXT_BYTES,
                     "unknown cipher suite %s; use IANA names such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", name);
            return false;
        }
        char *to = lists[strncmp(own, "TLS_", 4) == 0];
        size_t used = strlen(to);
        snprintf(to + used, sizeof lists[0] - used, "%s%s", used > 0 ? ":" : "", own);
    }
    bool good = (lists[0][0] == '\0' || SSL_CTX_set_cipher_list(ssl, lists[0]) == 1) &&
                (lists[1][0] == '\0' || SSL_CTX_set_ciphersuites(ssl, lists[1]) == 1);
    if (!good) {
        snprintf(text, ERROR_TEXT_BYTES, "the cipher suites can't be used (%s: %s); choose others",
                 settings->cipher_suites, openssl_reason());
    }
    return good;
}

/* Encodes the protocols in ALPN's length-prefixed format (RFC 7301 §3.1). */
static unsigned format_protocols(const char *list, unsigned char out[static 128])
{
    unsigned size = 0;
    char name[64];
    while (next_list_item(&list, name, sizeof name)) {
        size_t length = strlen(name);
        CHECK(size + 1 + length <= 128);
        out[size++] = (unsigned char)length;
        memcpy(out + size, name, length);
        size += (unsigned)length;
    }
    return size;
}

static int choose_protocol(SSL *ssl, const unsigned char **out, unsigned char *out_size, const unsigned char *offered,
                           unsigned offered_size, void *user)
{
    (void)ssl;
    const struct os_tls_settings *settings = user;
    unsigned char own[128], *chosen = NULL;
    /* The peer port accepts HTTP/1.1 for its fixed responses (tls.h), but never offers it when it dials. */
    unsigned own_size =
        format_protocols(settings->is_peer_port ? OS_TLS_PEER_PROTOCOL ",http/1.1" : settings->protocols, own);
    int outcome = SSL_select_next_proto(&chosen, out_size, own, own_size, offered, offered_size);
    if (outcome != OPENSSL_NPN_NEGOTIATED)
        return settings->is_peer_port ? SSL_TLSEXT_ERR_ALERT_FATAL : SSL_TLSEXT_ERR_NOACK;
    /* `chosen` points into a local array, so return the matching entry of `offered` instead. */
    for (unsigned i = 0; i < offered_size; i += 1u + offered[i]) {
        if (offered[i] != *out_size || memcmp(offered + i + 1, chosen, *out_size) != 0) continue;
        *out = offered + i + 1;
        return SSL_TLSEXT_ERR_OK;
    }
    return SSL_TLSEXT_ERR_NOACK;
}

static bool cpu_has_aes(void)
{
#if defined(__x86_64__) || defined(__i386__)
    return __builtin_cpu_supports("aes");
#elif defined(__aarch64__)
    return (getauxval(AT_HWCAP) & HWCAP_AES) != 0;
#else
    return false;
#endif
}

/* Sets fixed algorithms for connections between members. They override OpenSSL's configuration file, so that any two
   members can connect. */
static bool set_peer_algorithms(SSL_CTX *ssl, char text[static ERROR_TEXT_BYTES])
{
    static const char aes_first[] = "TLS_AES_128_GCM_SHA256:TLS_CHACHA20_POLY1305_SHA256",
                      chacha_first[] = "TLS_CHACHA20_POLY1305_SHA256:TLS_AES_128_GCM_SHA256",
                      signatures[] =
                          "ecdsa_secp256r1_sha256:ecdsa_secp384r1_sha384:ecdsa_secp521r1_sha512:ed25519:ed448:"
                          "rsa_pss_rsae_sha256:rsa_pss_rsae_sha384:rsa_pss_rsae_sha512:"
                          "rsa_pss_pss_sha256:rsa_pss_pss_sha384:rsa_pss_pss_sha512:"
                          "rsa_pkcs1_sha256:rsa_pkcs1_sha384:rsa_pkcs1_sha512";
    SSL_CTX_clear_options(ssl, SSL_CTX_get_options(ssl));
    SSL_CTX_set_options(ssl, SSL_OP_PRIORITIZE_CHACHA);
    SSL_CTX_set_block_padding(ssl, 0);
    SSL_CTX_set_default_read_buffer_len(ssl, PEER_READ_AHEAD_BYTES);

    /* The first list needs OpenSSL 3.5. A star sends a key share at once, which saves a round trip with an older member.
       P-256 alone remains if X25519 is unavailable, as with a FIPS provider. */
    bool has_groups = SSL_CTX_set1_groups_list(ssl, "*X25519MLKEM768/*X25519:P-256") == 1 ||
                      SSL_CTX_set1_groups_list(ssl, "X25519:P-256") == 1 || SSL_CTX_set1_groups_list(ssl, "P-256") == 1;
    bool good = has_groups && SSL_CTX_set_ciphersuites(ssl, cpu_has_aes() ? aes_first : chacha_first) == 1 &&
                SSL_CTX_set1_sigalgs_list(ssl, signatures) == 1 &&
                SSL_CTX_set1_client_sigalgs_list(ssl, signatures) == 1;
    if (!good) {
        snprintf(text, ERROR_TEXT_BYTES, "OpenSSL lacks the algorithms of TLS 1.3 (%s); check its providers",
                 openssl_reason());
    }
    return good;
}

/* Rules out the slow finite-field groups, whose IDs begin with 1 (RFC 7919 §2). Go lacks them, too. A fixed list of
   groups would instead override openssl.cnf, and hide newer ones. `user` is OpenSSL's own callback. */
static int allows_algorithm(const SSL *ssl, const SSL_CTX *context, int use, int bits, int nid, void *id, void *user)
{
    if ((use & SSL_SECOP_OTHER_TYPE) == SSL_SECOP_OTHER_CURVE && *(const uint8_t *)id == 1) return 0;
    return ((typeof(&allows_algorithm))user)(ssl, context, use, bits, nid, id, NULL);
}

static bool apply_tls_settings(SSL_CTX *ssl, const struct os_tls_settings *settings, char text[static ERROR_TEXT_BYTES])
{
    if (settings->is_peer_port && !set_peer_algorithms(ssl, text)) return false;
    SSL_CTX_set_options(ssl, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION | SSL_OP_NO_TICKET |
                                 SSL_OP_IGNORE_UNEXPECTED_EOF | SSL_OP_CIPHER_SERVER_PREFERENCE);
    SSL_CTX_set0_security_ex_data(ssl, (void *)SSL_CTX_get_security_callback(ssl));
    SSL_CTX_set_security_callback(ssl, allows_algorithm);
    SSL_CTX_set_num_tickets(ssl, 0);
    SSL_CTX_set_session_cache_mode(ssl, SSL_SESS_CACHE_OFF);
    /* SSL_MODE_NO_AUTO_CHAIN keeps OpenSSL from building and verifying this node's own certificate chain in each
       handshake. */
    SSL_CTX_set_mode(ssl, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER |
                              SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN);
    SSL_CTX_set_read_ahead(ssl, 1);
    SSL_CTX_set_max_cert_list(ssl, OS_TLS_CHAIN_BYTES_MAX);
    SSL_CTX_set_verify_depth(ssl, OS_TLS_CHAIN_DEPTH_MAX);
    enum os_tls_version lowest = settings->version_min != OS_TLS_ANY_VERSION ? settings->version_min : OS_TLS_1_2;
    if (SSL_CTX_set_min_proto_version(ssl, openssl_version(lowest)) != 1 ||
        SSL_CTX_set_max_proto_version(ssl, openssl_version(settings->version_max)) != 1) {
        snprintf(text, ERROR_TEXT_BYTES, "OpenSSL doesn't support these TLS versions (%s); use TLS1.2 or TLS1.3",
                 openssl_reason());
        return false;
    }
    if (settings->protocols != NULL) {
        unsigned char protocols[128];
        SSL_CTX_set_alpn_select_cb(ssl, choose_protocol, (void *)settings);
        SSL_CTX_set_alpn_protos(ssl, protocols, format_protocols(settings->protocols, protocols));
    }
    return set_ciphers(ssl, settings, text);
}

/* Creates an SSL_CTX that uses the given certificate. On failure, returns NULL and writes the reason to `text`. */
static SSL_CTX *create_ssl_context(struct tls_context *context, const struct os_tls_settings *settings,
                                   const char *certificate_file, const char *key_file,
                                   char text[static ERROR_TEXT_BYTES])
{
    SSL_CTX *ssl = SSL_CTX_new(TLS_method());
    if (ssl == NULL) {
        snprintf(text, ERROR_TEXT_BYTES,
                 "OpenSSL failed to initialize (%s); check its configuration file and OPENSSL_CONF", openssl_reason());
        ERR_clear_error();
        return NULL;
    }
    ERR_clear_error();
    snprintf(text, ERROR_TEXT_BYTES, "OpenSSL failed");
    set_trust(ssl);
    set_security_level(ssl, settings);
    bool good = apply_tls_settings(ssl, settings, text);
    if (certificate_file != NULL) {
        good = good && load_own_certificate(context, ssl, settings->reader, certificate_file, key_file, text);
    } else if (settings->is_peer_port) {
        good = good && use_ephemeral_certificate(ssl, text);
    }
    good = good && load_trusted_cas(ssl, settings, text) && load_revocations(ssl, settings, text);
    ERR_clear_error();
    if (good) return ssl;
    SSL_CTX_free(ssl);
    return NULL;
}

static int read_urandom(unsigned char *out, int size)
{
    os_random(out, (size_t)size);
    return 1;
}

/* OpenSSL has no entropy source if a sandbox blocks getrandom(2). Fall back to /dev/urandom. */
static void ensure_random_source(void)
{
    static const RAND_METHOD urandom = {.bytes = read_urandom};
    uint8_t byte;
    if (getrandom(&byte, 1, GRND_NONBLOCK) < 0 && errno != EAGAIN) RAND_set_rand_method(&urandom);
}

bool tls_context_load(const struct os_tls_settings *settings, struct tls_context *out,
                      char text[static ERROR_TEXT_BYTES])
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    CHECK(pthread_once(&once, ensure_random_source) == 0);

    *out = (struct tls_context){0};
    out->accepting = create_ssl_context(out, settings, settings->certificate_file, settings->key_file, text);
    if (out->accepting == NULL) return false;
    if (settings->client_certificate_file == NULL) {
        SSL_CTX_up_ref(out->accepting);
        out->dialing = out->accepting;
    } else {
        out->dialing =
            create_ssl_context(out, settings, settings->client_certificate_file, settings->client_key_file, text);
    }
    if (out->dialing != NULL) return true;
    SSL_CTX_free(out->accepting);
    out->accepting = NULL;
    return false;
}
