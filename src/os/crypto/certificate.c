#include "os/crypto/certificate.h"

#include <arpa/inet.h>
#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>
#include <time.h>

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/x509v3.h>

#include "base/mem.h"
#include "os/file.h"

#define SERIAL_BYTES 16
#define HOST_BYTES_MAX 253u /* RFC 1035 §2.3.4 */
#define LABEL_BYTES_MAX 63u
#define SECURITY_BITS_MIN 112

__attribute__((format(printf, 3, 4))) static enum error certificate_error(char text[static ERROR_TEXT_BYTES],
                                                                          enum error error, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, ERROR_TEXT_BYTES, format, arguments);
    va_end(arguments);
    ERR_clear_error();
    return error;
}

static enum error certificate_errno_error(char text[static ERROR_TEXT_BYTES], const char *path, const char *what,
                                          int number)
{
    enum error error = number == ENOENT                       ? ERR_NO_FILE
                       : number == EEXIST                     ? ERR_EXISTS
                       : number == EACCES || number == EPERM  ? ERR_NO_PERMISSION
                       : number == ENOSPC || number == EDQUOT ? ERR_NO_SPACE
                                                              : ERR_IO;
    return certificate_error(text, error, "%s can't be %s: %s", path, what, strerror(number));
}

void certificate_format_date(int64_t unix_s, char out[static CERTIFICATE_DATE_BYTES])
{
    struct tm date;
    time_t time = unix_s;
    if (gmtime_r(&time, &date) == NULL || strftime(out, CERTIFICATE_DATE_BYTES, "%Y-%m-%d %H:%M UTC", &date) == 0) {
        strcpy(out, "?");
    }
}

/* ---- describing a certificate ---- */

/* Reads an IPv4 or IPv6 address. Returns its size, or 0 if `host` isn't an address. */
static size_t parse_ip_address(const char *host, uint8_t out[static 16])
{
    return inet_pton(AF_INET, host, out) == 1 ? 4 : inet_pton(AF_INET6, host, out) == 1 ? 16 : 0;
}

/* Returns the text that was written to `out`, and frees `out`. */
static char *bio_into_string(BIO *out)
{
    char *data;
    long size = BIO_get_mem_data(out, &data);
    char *text = mem_format("%.*s", (int)size, size > 0 ? data : "");
    BIO_free(out);
    return text;
}

static char *text_of_name(const X509_NAME *name)
{
    BIO *out = BIO_new(BIO_s_mem());
    X509_NAME_print_ex(out, name, 0, XN_FLAG_RFC2253 & ~(unsigned long)ASN1_STRFLGS_ESC_MSB);
    return bio_into_string(out);
}

/* Returns the subject's common name, or "" if it is absent or invalid. The name identifies a user, so it is never
   escaped or shortened. If the subject has several common names, the last one is used, as in etcd. */
static char *read_common_name(const X509_NAME *subject)
{
    int last = -1;
    for (int i = -1; (i = X509_NAME_get_index_by_NID(subject, NID_commonName, i)) >= 0;) last = i;
    if (last < 0) return mem_copy_string("");
    unsigned char *utf8 = NULL;
    int size = ASN1_STRING_to_UTF8(&utf8, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, last)));
    bool good = size > 0;
    for (int i = 0; good && i < size; i++) good = utf8[i] >= ' ' && utf8[i] != 0x7f;
    char *name = good ? mem_format("%.*s", size, (const char *)utf8) : mem_copy_string("");
    OPENSSL_free(utf8);
    return name;
}

static char *text_of_address(const ASN1_OCTET_STRING *address)
{
    char text[INET6_ADDRSTRLEN];
    int size = ASN1_STRING_length(address);
    if (size != 4 && size != 16) return NULL;
    inet_ntop(size == 4 ? AF_INET : AF_INET6, ASN1_STRING_get0_data(address), text, sizeof text);
    return mem_copy_string(text);
}

/* Returns a copy of a DNS subject alternative name, or NULL if its text is an IP address. Some certificates list
   addresses as DNS names, but TLS clients don't accept those entries. */
static char *text_of_host_name(const ASN1_IA5STRING *name)
{
    uint8_t address[16];
    BIO *out = BIO_new(BIO_s_mem());
    ASN1_STRING_print_ex(out, name, ASN1_STRFLGS_ESC_CTRL | ASN1_STRFLGS_UTF8_CONVERT);
    char *text = bio_into_string(out);
    if (parse_ip_address(text, address) == 0) return text;
    mem_free(text);
    return NULL;
}

static void read_subject_alt_names(struct certificate *certificate)
{
    GENERAL_NAMES *names = X509_get_ext_d2i(certificate->x509, NID_subject_alt_name, NULL, NULL);
    int count = sk_GENERAL_NAME_num(names); /* -1 if there are none */
    certificate->hosts = mem_alloc((size_t)(count > 0 ? count : 1) * sizeof *certificate->hosts);
    for (int i = 0; i < count; i++) {
        int type;
        const ASN1_STRING *value = GENERAL_NAME_get0_value(sk_GENERAL_NAME_value(names, i), &type);
        char *host = type == GEN_DNS ? text_of_host_name(value) : type == GEN_IPADD ? text_of_address(value) : NULL;
        if (host != NULL) certificate->hosts[certificate->host_count++] = host;
    }
    GENERAL_NAMES_free(names);
}

static bool parse_asn1_time(const ASN1_TIME *time, int64_t *out)
{
    struct tm date;
    if (ASN1_TIME_to_tm(time, &date) != 1) return false;
    *out = timegm(&date);
    return true;
}

/* Returns true if the certificate's public key or signature is too weak. The signature of a self-signed certificate is
   ignored, since no trust derives from it. */
static bool is_weak(X509 *x509, bool is_self_signed)
{
    int signature_bits = 0;
    X509_get_signature_info(x509, NULL, NULL, &signature_bits, NULL);
    const EVP_PKEY *key = X509_get0_pubkey(x509);
    return key == NULL || EVP_PKEY_get_security_bits(key) < SECURITY_BITS_MIN ||
           (!is_self_signed && signature_bits < SECURITY_BITS_MIN);
}

struct certificate *certificate_of_x509(X509 *x509)
{
    struct certificate *certificate = mem_alloc_zero(sizeof *certificate);
    const X509_NAME *subject = X509_get_subject_name(x509);
    if (!parse_asn1_time(X509_get0_notBefore(x509), &certificate->begin_s) ||
        !parse_asn1_time(X509_get0_notAfter(x509), &certificate->end_s)) {
        mem_free(certificate);
        ERR_clear_error();
        return NULL;
    }
    X509_up_ref(x509);
    certificate->x509 = x509;
    certificate->subject = text_of_name(subject);
    certificate->issuer = text_of_name(X509_get_issuer_name(x509));
    certificate->common_name = read_common_name(subject);
    read_subject_alt_names(certificate);
    /* Determine the allowed uses with the same checks that OpenSSL applies when it verifies a peer. */
    if (X509_check_purpose(x509, X509_PURPOSE_SSL_SERVER, 0) == 1) certificate->uses |= CERTIFICATE_SERVER;
    if (X509_check_purpose(x509, X509_PURPOSE_SSL_CLIENT, 0) == 1) certificate->uses |= CERTIFICATE_CLIENT;
    if (X509_check_ca(x509) > 0) certificate->uses |= CERTIFICATE_CA;
    certificate->is_self_signed = X509_self_signed(x509, 1) == 1;
    certificate->is_weak = is_weak(x509, certificate->is_self_signed);
    ERR_clear_error();
    return certificate;
}

void certificate_free(struct certificate *certificate)
{
    if (certificate == NULL) return;
    for (size_t i = 0; i < certificate->host_count; i++) mem_free(certificate->hosts[i]);
    mem_free(certificate->hosts);
    mem_free(certificate->subject);
    mem_free(certificate->issuer);
    mem_free(certificate->common_name);
    X509_free(certificate->x509);
    mem_free(certificate);
}

/* Copies a host without IPv6 brackets, and without the trailing dot of a fully qualified name. */
static bool normalize_host(const char *host, char out[static HOST_BYTES_MAX + 1])
{
    size_t size = strlen(host);
    if (size > 2 && host[0] == '[' && host[size - 1] == ']') {
        host++;
        size -= 2;
    } else if (size > 1 && host[size - 1] == '.') {
        size--;
    }
    if (size == 0 || size > HOST_BYTES_MAX) return false;
    memcpy(out, host, size);
    out[size] = '\0';
    return true;
}

bool certificate_covers_host(const struct certificate *certificate, const char *host)
{
    char name[HOST_BYTES_MAX + 1];
    uint8_t address[16];
    if (!normalize_host(host, name)) return false;
    size_t address_size = parse_ip_address(name, address);
    unsigned flags = X509_CHECK_FLAG_NEVER_CHECK_SUBJECT | X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS;
    bool covered = address_size > 0 ? X509_check_ip(certificate->x509, address, address_size, 0) == 1
                                    : X509_check_host(certificate->x509, name, 0, flags, NULL) == 1;
    ERR_clear_error();
    return covered;
}

bool certificate_has_key(const struct certificate *certificate, const EVP_PKEY *key)
{
    bool has = X509_check_private_key(certificate->x509, key) == 1;
    ERR_clear_error();
    return has;
}

bool certificate_is_signed_by(const struct certificate *certificate, const struct certificate *ca)
{
    bool is_signed = X509_check_issued(ca->x509, certificate->x509) == X509_V_OK &&
                     X509_verify(certificate->x509, X509_get0_pubkey(ca->x509)) == 1;
    ERR_clear_error();
    return is_signed;
}

EVP_PKEY *certificate_public_key(const struct certificate *certificate)
{
    return X509_get0_pubkey(certificate->x509);
}

/* ---- reading files ---- */

/* A block between "-----BEGIN name-----" and "-----END name-----". */
struct pem_block {
    char *name, *header;
    unsigned char *data;
    long size;
};

static enum error add_certificate(const struct pem_block *block, const char *path, struct certificate_file *file,
                                  size_t *capacity, char *text)
{
    const unsigned char *at = block->data;
    X509 *x509 = strcmp(block->name, PEM_STRING_X509_TRUSTED) == 0 ? d2i_X509_AUX(NULL, &at, block->size)
                                                                   : d2i_X509(NULL, &at, block->size);
    struct certificate *certificate =
        x509 != NULL && at == block->data + block->size ? certificate_of_x509(x509) : NULL;
    X509_free(x509);
    if (certificate == NULL) {
        return certificate_error(text, ERR_CORRUPT_FILE,
                                 "certificate %zu in %s is corrupt; copy or create the file again",
                                 file->certificate_count + 1, path);
    }
    MEM_APPEND(file->certificates, file->certificate_count, *capacity, certificate);
    return ERR_OK;
}

static enum error add_pem_key(const struct pem_block *block, const char *path, struct certificate_file *file,
                              char *text)
{
    if (strcmp(block->name, PEM_STRING_PKCS8) == 0 || strstr(block->header, "ENCRYPTED") != NULL) {
        return certificate_error(
            text, ERR_CORRUPT_FILE,
            "the key in %s is encrypted, which isn't supported; decrypt it with `openssl pkey -in %s -out NEW_FILE`",
            path, path);
    }
    const unsigned char *at = block->data;
    EVP_PKEY *key = d2i_AutoPrivateKey(NULL, &at, block->size);
    if (key == NULL) {
        return certificate_error(text, ERR_CORRUPT_FILE,
                                 "the key in %s is corrupt, or OpenSSL doesn't support its type", path);
    }
    if (file->key == NULL) {
        file->key = key;
    } else {
        EVP_PKEY_free(key);
    }
    return ERR_OK;
}

/* Adds every list in `der`. All of its bytes must belong to one, or a revoked certificate might be accepted. */
static enum error add_revocation_lists(struct bytes der, const char *path, struct certificate_file *file, char *text)
{
    const unsigned char *at = der.data, *end = der.data + der.size;
    do {
        X509_CRL *list = d2i_X509_CRL(NULL, &at, end - at);
        if (list == NULL) {
            return certificate_error(text, ERR_CORRUPT_FILE, "revocation list %zu in %s is corrupt; download it again",
                                     file->revocation_list_count + 1, path);
        }
        file->revocation_lists =
            mem_realloc(file->revocation_lists, (file->revocation_list_count + 1) * sizeof(X509_CRL *));
        file->revocation_lists[file->revocation_list_count++] = list;
    } while (at < end);
    return ERR_OK;
}

static bool pem_label_ends_with(const char *text, const char *end)
{
    size_t text_size = strlen(text), end_size = strlen(end);
    return text_size >= end_size && strcmp(text + text_size - end_size, end) == 0;
}

/* Blocks of other kinds, such as an elliptic curve's parameters, are skipped. */
static enum error add_pem_block(const struct pem_block *block, const char *path, struct certificate_file *file,
                                size_t *capacity, char *text)
{
    const char *name = block->name;
    if (strcmp(name, PEM_STRING_X509) == 0 || strcmp(name, PEM_STRING_X509_OLD) == 0 ||
        strcmp(name, PEM_STRING_X509_TRUSTED) == 0) {
        return add_certificate(block, path, file, capacity, text);
    }
    if (strcmp(name, PEM_STRING_X509_CRL) == 0)
        return add_revocation_lists(bytes_of(block->data, (size_t)block->size), path, file, text);
    if (pem_label_ends_with(name, "PRIVATE KEY")) return add_pem_key(block, path, file, text);
    return ERR_OK;
}

/* Writes the error for a file that has no usable PEM block, and says what the file seems to contain instead. */
static enum error explain_empty_pem(struct bytes pem, const char *path, char *text)
{
    if (pem.data[0] == 0x30) { /* the beginning of an ASN.1 sequence */
        return certificate_error(
            text, ERR_CORRUPT_FILE,
            "%s is binary (DER or PKCS #12), not PEM; convert it with `openssl x509 -inform DER -in %s -out "
            "NEW_FILE`, or with `openssl pkcs12`",
            path, path);
    }
    if (memmem(pem.data, pem.size, PEM_STRING_X509_REQ "-----", strlen(PEM_STRING_X509_REQ "-----")) != NULL) {
        return certificate_error(text, ERR_CORRUPT_FILE, "%s is a certificate signing request; have a CA sign it first",
                                 path);
    }
    return certificate_error(text, ERR_CORRUPT_FILE,
                             "%s has no certificate and no key in PEM form (\"-----BEGIN CERTIFICATE-----\")", path);
}

/* Returns true if the data has a byte that no text has. Every certificate and CRL in DER has such tags. */
static bool contains_der(struct bytes data)
{
    for (size_t i = 0; i < data.size; i++) {
        if (data.data[i] >= V_ASN1_BOOLEAN && data.data[i] <= V_ASN1_OBJECT) return true;
    }
    return false;
}

/* Counts the lines that begin with `marker`, also after an indentation. */
static size_t count_marked_lines(struct bytes pem, const char *marker)
{
    size_t count = 0;
    for (const uint8_t *line = pem.data, *end = pem.data + pem.size; line < end;) {
        const uint8_t *newline = memchr(line, '\n', (size_t)(end - line)), *next = newline != NULL ? newline + 1 : end;
        count += bytes_has_prefix(bytes_trim(bytes_of(line, (size_t)(next - line)), " \t"), bytes_of_string(marker));
        line = next;
    }
    return count;
}

/* OpenSSL takes whatever isn't a well-formed block for a comment. Returns an error if it has skipped more than that. */
static enum error check_skipped_input(struct bytes pem, size_t block_count, const char *path, char *text)
{
    if (contains_der(pem)) {
        return certificate_error(text, ERR_CORRUPT_FILE,
                                 "%s has both PEM and binary data; convert each part to PEM before you join them",
                                 path);
    }
    if (count_marked_lines(pem, "-----B") > block_count || count_marked_lines(pem, "-----E") > block_count) {
        return certificate_error(text, ERR_CORRUPT_FILE,
                                 "%s is corrupt: a PEM block is indented or incomplete; copy or create the file again",
                                 path);
    }
    return ERR_OK;
}

/* Fills in `out`, which must be zeroed. The caller frees it, also after an error. */
static enum error parse_pem(struct bytes pem, const char *path, struct certificate_file *out, char *text)
{
    if (pem.size == 0)
        return certificate_error(text, ERR_CORRUPT_FILE, "%s is empty; copy or create the file again", path);
    size_t capacity = 0, block_count = 0;
    enum error error = ERR_OK;
    struct pem_block block;
    BIO *in = BIO_new_mem_buf(pem.data, (int)pem.size);
    while (error == ERR_OK && PEM_read_bio(in, &block.name, &block.header, &block.data, &block.size) == 1) {
        error = add_pem_block(&block, path, out, &capacity, text);
        block_count++;
        OPENSSL_free(block.name);
        OPENSSL_free(block.header);
        OPENSSL_clear_free(block.data, (size_t)block.size); /* the block may contain a private key */
    }
    BIO_free(in);
    if (error == ERR_OK && ERR_GET_REASON(ERR_peek_last_error()) != PEM_R_NO_START_LINE) {
        error = certificate_error(text, ERR_CORRUPT_FILE,
                                  "%s is corrupt: a PEM block is incomplete; copy or create the file again", path);
    }
    if (error == ERR_OK && out->certificate_count == 0 && out->key == NULL && out->revocation_list_count == 0) {
        error = explain_empty_pem(pem, path, text);
    }
    return error == ERR_OK ? check_skipped_input(pem, block_count, path, text) : error;
}

enum error certificate_file_parse(struct bytes pem, const char *path, struct certificate_file *out,
                                  char text[static ERROR_TEXT_BYTES])
{
    *out = (struct certificate_file){0};
    if (pem.size > CERTIFICATE_FILE_BYTES_MAX) {
        return certificate_error(text, ERR_CORRUPT_FILE,
                                 "%s is larger than %u bytes; check that it is a certificate file", path,
                                 CERTIFICATE_FILE_BYTES_MAX);
    }
    enum error error = parse_pem(pem, path, out, text);
    if (error != ERR_OK) certificate_file_free(out);
    ERR_clear_error();
    return error;
}

enum error certificate_file_read_revocations(const char *path, struct certificate_file *out,
                                             char text[static ERROR_TEXT_BYTES])
{
    *out = (struct certificate_file){0};
    struct buffer content = {0};
    enum error error;
    if (!os_file_read(path, 0, CERTIFICATE_REVOCATION_FILE_BYTES_MAX, &content)) {
        error = certificate_errno_error(text, path, "read", errno);
    } else if (contains_der(buffer_bytes(&content)) && content.data[0] == (V_ASN1_CONSTRUCTED | V_ASN1_SEQUENCE)) {
        error = add_revocation_lists(buffer_bytes(&content), path, out, text);
    } else {
        error = parse_pem(buffer_bytes(&content), path, out, text);
    }
    if (error == ERR_OK && out->revocation_list_count == 0)
        error = certificate_error(text, ERR_CORRUPT_FILE, "%s has no revocation list; provide one as PEM or DER", path);

    if (error != ERR_OK) certificate_file_free(out);
    ERR_clear_error();
    buffer_free(&content);
    return error;
}

enum error certificate_file_read(const char *path, struct certificate_file *out, char text[static ERROR_TEXT_BYTES])
{
    struct buffer pem = {0};
    struct stat status;
    bool is_public = stat(path, &status) == 0 && (status.st_mode & S_IROTH) != 0;
    /* Reserve the maximum size now. Growing the buffer later could leave copies of a private key in freed memory. */
    buffer_reserve(&pem, CERTIFICATE_FILE_BYTES_MAX + 1);
    /* Reads up to one byte more than the size limit, so that an oversized file is detected. */
    bool good = os_file_read(path, 0, CERTIFICATE_FILE_BYTES_MAX, &pem) || errno == EFBIG;
    enum error error = good ? ERR_OK : certificate_errno_error(text, path, "read", errno);
    if (error == ERR_OK) error = certificate_file_parse(buffer_bytes(&pem), path, out, text);
    if (error == ERR_OK) out->is_public = is_public;
    OPENSSL_cleanse(pem.data, pem.size);
    buffer_free(&pem);
    return error;
}

void certificate_file_free(struct certificate_file *file)
{
    for (size_t i = 0; i < file->certificate_count; i++) certificate_free(file->certificates[i]);
    mem_free(file->certificates);
    for (size_t i = 0; i < file->revocation_list_count; i++) X509_CRL_free(file->revocation_lists[i]);
    mem_free(file->revocation_lists);
    EVP_PKEY_free(file->key);
    *file = (struct certificate_file){0};
}

enum error certificate_part_read(certificate_reader *reader, const char *path, enum certificate_part part,
                                 struct certificate_file *out, char text[static ERROR_TEXT_BYTES])
{
    return reader != NULL ? reader(path, part, out, text) : certificate_file_read(path, out, text);
}

enum error certificate_chain_read(certificate_reader *reader, const char *certificate_path, const char *key_path,
                                  struct certificate_file *out, char text[static ERROR_TEXT_BYTES])
{
    struct certificate_file keys = {0};
    enum error error = certificate_part_read(reader, certificate_path, CERTIFICATE_PART_CHAIN, out, text);
    if (error != ERR_OK) return error;
    error = certificate_part_read(reader, key_path, CERTIFICATE_PART_KEY, &keys, text);
    if (error == ERR_OK && out->certificate_count == 0) {
        error = certificate_error(text, ERR_CONFIG, "%s has no certificate", certificate_path);
    } else if (error == ERR_OK && keys.key == NULL) {
        error = certificate_error(text, ERR_CONFIG, "%s has no private key", key_path);
    } else if (error == ERR_OK && !certificate_has_key(out->certificates[0], keys.key)) {
        error = certificate_error(text, ERR_CONFIG,
                                  "the key in %s doesn't match the certificate in %s; specify a matching pair",
                                  key_path, certificate_path);
    }

    EVP_PKEY_free(out->key);
    out->key = keys.key;
    keys.key = NULL;
    certificate_file_free(&keys);
    if (error != ERR_OK) certificate_file_free(out);
    return error;
}

enum error certificate_pair_read(const char *certificate_path, const char *key_path, struct certificate_pair *out,
                                 char text[static ERROR_TEXT_BYTES])
{
    struct certificate_file chain;
    *out = (struct certificate_pair){0};
    enum error error = certificate_chain_read(NULL, certificate_path, key_path, &chain, text);
    if (error != ERR_OK) return error;

    *out = (struct certificate_pair){certificate_of_x509(chain.certificates[0]->x509), chain.key};
    EVP_PKEY_up_ref(chain.key);
    certificate_file_free(&chain);
    return ERR_OK;
}

void certificate_pair_free(struct certificate_pair *pair)
{
    certificate_free(pair->certificate);
    EVP_PKEY_free(pair->key);
    *pair = (struct certificate_pair){0};
}

/* ---- creating certificates ---- */

/* Returns true for a valid DNS name, which may begin with "*.". A name whose last label has only digits is rejected as
   a mistyped IPv4 address. */
static bool is_dns_name(const char *name)
{
    const char *label = name;
    if (strncmp(name, "*.", 2) == 0) label = name += 2;
    for (;; name++) {
        if (*name != '.' && *name != '\0') {
            bool good = (*name >= 'a' && *name <= 'z') || (*name >= 'A' && *name <= 'Z') ||
                        (*name >= '0' && *name <= '9') || *name == '-' || *name == '_';
            if (!good) return false;
            continue;
        }
        size_t size = (size_t)(name - label);
        if (size == 0 || size > LABEL_BYTES_MAX) return false;
        if (*name == '\0') return strspn(label, "0123456789") != size;
        label = name + 1;
    }
}

bool certificate_host_is_valid(const char *host)
{
    char name[HOST_BYTES_MAX + 1];
    uint8_t address[16];
    return normalize_host(host, name) && (parse_ip_address(name, address) > 0 || is_dns_name(name));
}

static void add_subject_alt_name(GENERAL_NAMES *names, const char *host)
{
    char name[HOST_BYTES_MAX + 1];
    uint8_t address[16];
    normalize_host(host, name);
    size_t address_size = parse_ip_address(name, address);
    GENERAL_NAME *general = GENERAL_NAME_new();
    ASN1_STRING *value = address_size > 0 ? ASN1_OCTET_STRING_new() : ASN1_IA5STRING_new();
    ASN1_STRING_set(value, address_size > 0 ? (const void *)address : name,
                    address_size > 0 ? (int)address_size : (int)strlen(name));
    GENERAL_NAME_set0_value(general, address_size > 0 ? GEN_IPADD : GEN_DNS, value);
    sk_GENERAL_NAME_push(names, general);
}

static enum error set_hosts(X509 *x509, const struct certificate_request *request, char *text)
{
    for (size_t i = 0; i < request->host_count; i++) {
        if (certificate_host_is_valid(request->hosts[i])) continue;
        return certificate_error(
            text, ERR_CONFIG,
            "\"%.300s\" is neither a DNS name nor an IP address; specify a host without scheme or port",
            request->hosts[i]);
    }
    if (request->host_count == 0) return ERR_OK;
    GENERAL_NAMES *names = GENERAL_NAMES_new();
    for (size_t i = 0; i < request->host_count; i++) add_subject_alt_name(names, request->hosts[i]);
    X509_add1_ext_i2d(x509, NID_subject_alt_name, names, 0, X509V3_ADD_DEFAULT);
    GENERAL_NAMES_free(names);
    return ERR_OK;
}

static enum error set_subject(X509 *x509, const struct certificate_request *request, char *text)
{
    const struct {
        int id;
        const char *value, *what;
    } parts[] = {{NID_organizationName, request->organization, "the organization"},
                 {NID_commonName, request->common_name, "the common name"}};
    X509_NAME *name = X509_get_subject_name(x509);
    for (size_t i = 0; i < 2; i++) {
        if (parts[i].value == NULL) continue;
        if (X509_NAME_add_entry_by_NID(name, parts[i].id, MBSTRING_UTF8, (const unsigned char *)parts[i].value, -1, -1,
                                       0) == 1) {
            continue;
        }
        return certificate_error(text, ERR_CONFIG,
                                 "\"%.300s\" is invalid as %s of a certificate; use 1 to %u characters", parts[i].value,
                                 parts[i].what, CERTIFICATE_NAME_CHARACTERS_MAX);
    }
    return ERR_OK;
}

static enum error set_times(X509 *x509, const struct certificate_request *request, const struct certificate *ca,
                            char *text)
{
    time_t now = request->now_s;
    if (request->days == 0 || request->days > CERTIFICATE_DAYS_MAX) {
        return certificate_error(text, ERR_CONFIG, "a certificate's validity must be 1 to %u days",
                                 CERTIFICATE_DAYS_MAX);
    }
    if (ca != NULL && ca->end_s <= request->now_s) {
        char date[CERTIFICATE_DATE_BYTES];
        certificate_format_date(ca->end_s, date);
        return certificate_error(text, ERR_CONFIG, "the CA %.300s expired on %s; renew its certificate first",
                                 ca->subject, date);
    }
    X509_time_adj_ex(X509_getm_notBefore(x509), 0, -CERTIFICATE_CLOCK_SKEW_S, &now);
    X509_time_adj_ex(X509_getm_notAfter(x509), (int)request->days, 0, &now);
    if (ca != NULL && ASN1_TIME_compare(X509_get0_notAfter(x509), X509_get0_notAfter(ca->x509)) > 0) {
        X509_set1_notAfter(x509, X509_get0_notAfter(ca->x509));
    }
    return ERR_OK;
}

static bool set_extension(X509 *x509, X509 *issuer, int id, const char *value)
{
    X509V3_CTX context;
    X509V3_set_ctx(&context, issuer, x509, NULL, NULL, 0);
    X509_EXTENSION *extension = X509V3_EXT_conf_nid(NULL, &context, id, value);
    bool good = extension != NULL && X509_add_ext(x509, extension, -1) == 1;
    X509_EXTENSION_free(extension);
    return good;
}

static bool set_uses(X509 *x509, X509 *issuer, unsigned uses)
{
    bool good = set_extension(x509, issuer, NID_subject_key_identifier, "hash");
    if (issuer != x509 && X509_get0_subject_key_id(issuer) != NULL) {
        good = good && set_extension(x509, issuer, NID_authority_key_identifier, "keyid");
    }
    if ((uses & CERTIFICATE_CA) != 0) {
        return good && set_extension(x509, issuer, NID_basic_constraints, "critical,CA:TRUE") &&
               set_extension(x509, issuer, NID_key_usage, "critical,keyCertSign,cRLSign");
    }
    const char *extended = uses == CERTIFICATE_SERVER   ? "serverAuth"
                           : uses == CERTIFICATE_CLIENT ? "clientAuth"
                                                        : "serverAuth,clientAuth";
    return good && set_extension(x509, issuer, NID_basic_constraints, "critical,CA:FALSE") &&
           set_extension(x509, issuer, NID_key_usage, "critical,digitalSignature") &&
           set_extension(x509, issuer, NID_ext_key_usage, extended);
}

static bool set_serial(X509 *x509)
{
    uint8_t bytes[SERIAL_BYTES];
    if (RAND_bytes(bytes, sizeof bytes) != 1) return false;
    bytes[0] = (bytes[0] & 0x7f) | 0x40; /* makes the number positive, and its length constant */
    BIGNUM *number = BN_bin2bn(bytes, sizeof bytes, NULL);
    bool good = BN_to_ASN1_INTEGER(number, X509_get_serialNumber(x509)) != NULL;
    BN_free(number);
    return good;
}

static bool sign_certificate(X509 *x509, EVP_PKEY *key)
{
    /* `has_digest` means that the key's algorithm has its own built-in digest, as Ed25519 and Ed448 do. OpenSSL then
       requires NULL as the digest argument. */
    bool has_digest = EVP_PKEY_is_a(key, "ED25519") || EVP_PKEY_is_a(key, "ED448");
    return X509_sign(x509, key, has_digest ? NULL : EVP_sha256()) > 0;
}

static enum error check_ca_can_sign(const struct certificate_pair *ca, char *text)
{
    const struct certificate *certificate = ca->certificate;
    if ((certificate->uses & CERTIFICATE_CA) == 0) {
        return certificate_error(text, ERR_CONFIG, "%.300s is not a CA, so it can't sign certificates",
                                 certificate->subject);
    }
    if (!certificate_has_key(certificate, ca->key)) {
        return certificate_error(text, ERR_CONFIG, "the key doesn't match the CA certificate %.300s",
                                 certificate->subject);
    }
    return ERR_OK;
}

/* Fills in the certificate from the request, and signs it. */
static enum error fill_and_sign_certificate(X509 *x509, EVP_PKEY *key, const struct certificate_request *request,
                                            const struct certificate_pair *ca, char *text)
{
    const struct certificate *issuer = ca != NULL ? ca->certificate : NULL;
    enum error error = ca != NULL ? check_ca_can_sign(ca, text) : ERR_OK;
    if (error == ERR_OK) error = set_subject(x509, request, text);
    if (error == ERR_OK) error = set_times(x509, request, issuer, text);
    if (error == ERR_OK) error = set_hosts(x509, request, text);
    if (error != ERR_OK) return error;
    X509 *issuer_x509 = issuer != NULL ? issuer->x509 : x509;
    bool good = X509_set_version(x509, X509_VERSION_3) == 1 && set_serial(x509) && X509_set_pubkey(x509, key) == 1 &&
                X509_set_issuer_name(x509, X509_get_subject_name(issuer_x509)) == 1 &&
                set_uses(x509, issuer_x509, request->uses) && sign_certificate(x509, ca != NULL ? ca->key : key);
    if (good) return ERR_OK;
    const char *reason = ERR_reason_error_string(ERR_peek_last_error());
    return certificate_error(text, ERR_INTERNAL, "OpenSSL failed to create the certificate for %.300s: %s",
                             request->common_name, reason != NULL ? reason : "unknown reason");
}

enum error certificate_create(const struct certificate_request *request, const struct certificate_pair *ca,
                              struct certificate_pair *out, char text[static ERROR_TEXT_BYTES])
{
    *out = (struct certificate_pair){0};
    EVP_PKEY *key = request->key != NULL ? request->key : EVP_EC_gen("P-256");
    if (key == NULL)
        return certificate_error(text, ERR_INTERNAL, "OpenSSL failed to generate a P-256 key; check its configuration");
    if (request->key != NULL) EVP_PKEY_up_ref(key);
    X509 *x509 = X509_new();
    enum error error = fill_and_sign_certificate(x509, key, request, ca, text);
    if (error == ERR_OK) {
        *out = (struct certificate_pair){certificate_of_x509(x509), key};
    } else {
        EVP_PKEY_free(key);
    }
    X509_free(x509);
    ERR_clear_error();
    return error;
}

/* ---- writing files ---- */

/* Appends what was written to `pem`, and frees `pem`. */
static void bio_into_buffer(BIO *pem, struct buffer *out)
{
    char *data;
    long size = BIO_get_mem_data(pem, &data);
    if (size > 0) buffer_append(out, data, (size_t)size);
    BIO_free(pem);
}

void certificate_append_pem(const struct certificate *certificate, struct buffer *out)
{
    BIO *pem = BIO_new(BIO_s_mem());
    PEM_write_bio_X509(pem, certificate->x509);
    bio_into_buffer(pem, out);
}

bool certificate_append_key_pem(const EVP_PKEY *key, struct buffer *out)
{
    BIO *pem = BIO_new(BIO_s_secmem()); /* wipes its memory when it is freed */
    bool good = PEM_write_bio_PKCS8PrivateKey(pem, key, NULL, NULL, 0, NULL, NULL) == 1;
    bio_into_buffer(pem, out);
    ERR_clear_error();
    return good;
}

static enum error write_pem_file(struct bytes pem, const char *path, mode_t mode, bool replace, char *text)
{
    unsigned flags = OS_FILE_DURABLE | OS_FILE_EXACT_MODE | (replace ? 0 : OS_FILE_EXCLUSIVE);
    if (os_file_write(path, pem, mode, flags)) return ERR_OK;
    if (errno == EEXIST) return certificate_error(text, ERR_EXISTS, "%s already exists, and was not overwritten", path);
    return certificate_errno_error(text, path, "written", errno);
}

enum error certificate_write(const struct certificate *certificate, const char *path, bool replace,
                             char text[static ERROR_TEXT_BYTES])
{
    struct buffer pem = {0};
    certificate_append_pem(certificate, &pem);
    enum error error = write_pem_file(buffer_bytes(&pem), path, 0644, replace, text);
    buffer_free(&pem);
    return error;
}

enum error certificate_write_key(const EVP_PKEY *key, const char *path, bool replace,
                                 char text[static ERROR_TEXT_BYTES])
{
    struct buffer pem = {0};
    enum error error = certificate_append_key_pem(key, &pem)
                           ? write_pem_file(buffer_bytes(&pem), path, 0600, replace, text)
                           : certificate_error(text, ERR_INTERNAL, "OpenSSL can't write the key for %s", path);
    OPENSSL_cleanse(pem.data, pem.size);
    buffer_free(&pem);
    return error;
}
