/*
 * certificate.h - creates, reads and inspects X.509 certificates and private keys in PEM files.
 *
 * This module doesn't verify chains or peers; see tls_context.c. New keys are ECDSA P-256. Any key type that OpenSSL
 * supports can be read.
 *
 * - On failure, functions write a message to `text` that names the file and a remedy.
 * - All functions may be called on any thread, and leave OpenSSL's error queue empty.
 * - A `struct certificate` is immutable. Its strings contain no control characters, so they are safe to print.
 *
 * Sources: RFC 5280 (certificates), RFC 7468 (PEM), RFC 6125 (host name matching).
 */
#ifndef CORACLE_OS_CRYPTO_CERTIFICATE_H
#define CORACLE_OS_CRYPTO_CERTIFICATE_H

#include "base/bytes.h"
#include "base/error.h"

/* The maximum file size. For comparison, Debian's CA bundle is 220 KiB. */
#define CERTIFICATE_FILE_BYTES_MAX (1u << 20)
#define CERTIFICATE_REVOCATION_FILE_BYTES_MAX (256u << 20)
/* RFC 5280's limit for common names and organization names. */
#define CERTIFICATE_NAME_CHARACTERS_MAX 64u
#define CERTIFICATE_DAYS_MAX 36500u
/* New certificates are backdated by this much, so that hosts with slow clocks accept them. */
#define CERTIFICATE_CLOCK_SKEW_S 3600

/* OpenSSL's X509, X509_CRL and EVP_PKEY. */
struct x509_st;
struct X509_crl_st;
struct evp_pkey_st;

enum certificate_use {
    CERTIFICATE_SERVER = 1, /* valid for server authentication */
    CERTIFICATE_CLIENT = 2, /* valid for client authentication */
    CERTIFICATE_CA = 4,     /* may sign other certificates */
};

struct certificate {
    struct x509_st *x509;
    char *subject, *issuer; /* for example "CN=node-1,O=Example" */
    char *common_name;      /* the common name of the subject; "" if there is none, or if it has control characters */
    char **hosts;           /* the DNS names and IP addresses that the certificate is valid for */
    size_t host_count;
    unsigned uses;          /* a mask of enum certificate_use */
    int64_t begin_s, end_s; /* the validity period, in Unix time */
    bool is_self_signed;
    bool is_weak; /* the key or signature has less than 112 bits of security, which Debian's OpenSSL rejects */
};

/* ---- reading ---- */

/* The contents of a PEM file. */
struct certificate_file {
    struct certificate **certificates; /* in file order: the leaf first, then its issuers */
    size_t certificate_count;
    struct evp_pkey_st *key; /* the first private key; NULL if there is none */
    struct X509_crl_st **revocation_lists;
    size_t revocation_list_count;
    bool is_public; /* the file is world-readable */
};

/* Reads a PEM file. Errors: ERR_NO_FILE, ERR_NO_PERMISSION, ERR_IO, and ERR_CORRUPT_FILE if the file isn't PEM,
   contains no certificate, key or CRL, or contains an encrypted key. Text between the blocks is skipped, but binary
   data or the remains of a block are errors: whoever joined that to the file expects it to count. On error, `out`
   needn't be freed. */
enum error certificate_file_read(const char *path, struct certificate_file *out, char text[static ERROR_TEXT_BYTES]);
/* Like certificate_file_read, for contents in memory. `path` is only used in error messages. */
enum error certificate_file_parse(struct bytes pem, const char *path, struct certificate_file *out,
                                  char text[static ERROR_TEXT_BYTES]);
/* Like certificate_file_read, for a file with at least one CRL. It may also be a sequence of CRLs in DER. */
enum error certificate_file_read_revocations(const char *path, struct certificate_file *out,
                                             char text[static ERROR_TEXT_BYTES]);
void certificate_file_free(struct certificate_file *file);

/* Replaces certificate_file_read where one file may keep the CAs, a chain and its key apart. */
enum certificate_part { CERTIFICATE_PART_CA, CERTIFICATE_PART_CHAIN, CERTIFICATE_PART_KEY };
typedef enum error certificate_reader(const char *path, enum certificate_part part, struct certificate_file *out,
                                      char text[static ERROR_TEXT_BYTES]);
/* Calls `reader`, or certificate_file_read if that is NULL. */
enum error certificate_part_read(certificate_reader *reader, const char *path, enum certificate_part part,
                                 struct certificate_file *out, char text[static ERROR_TEXT_BYTES]);

/* Wraps an X509, such as a peer's, and increments its reference count. Returns NULL if its dates can't be parsed. */
struct certificate *certificate_of_x509(struct x509_st *x509);
void certificate_free(struct certificate *certificate);

/* Returns true if a subject alternative name matches `host`, which is a DNS name or an IP address with optional
   brackets. The wildcard in "*.example.com" matches exactly one DNS label. The common name is ignored. */
bool certificate_covers_host(const struct certificate *certificate, const char *host);
bool certificate_has_key(const struct certificate *certificate, const struct evp_pkey_st *key);
/* Returns true if the certificate was signed with this CA's key. Doesn't check validity dates. */
bool certificate_is_signed_by(const struct certificate *certificate, const struct certificate *ca);

/* Returns the public key, borrowed from the certificate. */
struct evp_pkey_st *certificate_public_key(const struct certificate *certificate);

/* ---- creating ---- */

/* A certificate and its private key. */
struct certificate_pair {
    struct certificate *certificate;
    struct evp_pkey_st *key;
};

struct certificate_request {
    const char *common_name;
    const char *organization; /* NULL if there is none */
    const char *const *hosts; /* DNS names, also "*.example.com", and IP addresses */
    size_t host_count;
    unsigned uses; /* CERTIFICATE_CA alone, or CERTIFICATE_SERVER, CERTIFICATE_CLIENT or both */
    int64_t now_s; /* Unix time */
    uint64_t days; /* validity period; capped at the CA's expiry */
    /* The key pair whose public key goes into the certificate; borrowed. If it is NULL, a new key pair is generated.
       Its private key is needed only for a self-signed certificate. */
    struct evp_pkey_st *key;
};

/* Returns true if the host is a valid DNS name or IP address for a certificate. */
bool certificate_host_is_valid(const char *host);

/* Creates a certificate signed by `ca`, or a self-signed one if that is NULL. Returns ERR_CONFIG if the request or the
   CA is invalid. The caller frees `out`. */
enum error certificate_create(const struct certificate_request *request, const struct certificate_pair *ca,
                              struct certificate_pair *out, char text[static ERROR_TEXT_BYTES]);

/* Reads the first certificate and the first key from two files, which can be the same file. Errors are those of
   certificate_file_read, and ERR_CONFIG if the key doesn't belong to the certificate. */
enum error certificate_pair_read(const char *certificate_path, const char *key_path, struct certificate_pair *out,
                                 char text[static ERROR_TEXT_BYTES]);
/* Like certificate_pair_read, but `out` also gets the other certificates of the first file, which are the issuers. The
   caller frees it after a success. `reader` may be NULL. */
enum error certificate_chain_read(certificate_reader *reader, const char *certificate_path, const char *key_path,
                                  struct certificate_file *out, char text[static ERROR_TEXT_BYTES]);
void certificate_pair_free(struct certificate_pair *pair);

/* These functions write a file atomically and durably, with mode 0644 for a certificate and 0600 for a key. Errors:
   ERR_EXISTS if the file exists and `replace` is false, ERR_NO_FILE if the directory doesn't exist, ERR_NO_PERMISSION,
   ERR_NO_SPACE, ERR_IO. */
enum error certificate_write(const struct certificate *certificate, const char *path, bool replace,
                             char text[static ERROR_TEXT_BYTES]);
enum error certificate_write_key(const struct evp_pkey_st *key, const char *path, bool replace,
                                 char text[static ERROR_TEXT_BYTES]);

/* These append what the functions above write. The second fails if OpenSSL can't encode the key. */
void certificate_append_pem(const struct certificate *certificate, struct buffer *out);
bool certificate_append_key_pem(const struct evp_pkey_st *key, struct buffer *out);

#define CERTIFICATE_DATE_BYTES sizeof "-2147481748-12-31 23:59 UTC"
/* Formats a date as "2027-03-31 12:00 UTC". */
void certificate_format_date(int64_t unix_s, char out[static CERTIFICATE_DATE_BYTES]);

#endif
