/*
 * certificate.h - X.509 certificates and private keys in PEM files: makes them, reads them, and tells what they can be
 * used for.
 *
 * This module verifies no chain and no peer; OpenSSL does that for each connection (tls_context.c). New keys are ECDSA
 * keys on P-256. Every kind of key that OpenSSL knows can be read.
 *
 * - A function that can fail writes one sentence to `text`. The sentence names the file, and says what to do.
 * - Every function can be called on any thread, and leaves OpenSSL's queue of errors empty.
 * - A `struct certificate` never changes. Its texts have no control characters, so they can be printed as they are.
 *
 * Sources: RFC 5280 (certificates), RFC 7468 (PEM), RFC 6125 (which hosts a certificate covers).
 */
#ifndef CORACLE_OS_CERTIFICATE_H
#define CORACLE_OS_CERTIFICATE_H

#include "base/bytes.h"
#include "base/error.h"

/* The largest file that is read. The authorities that Debian trusts take 220 KiB. */
#define CERTIFICATE_FILE_BYTES_MAX (1u << 20)
/* RFC 5280's limit for common names and organisations. */
#define CERTIFICATE_NAME_CHARACTERS_MAX 64u
#define CERTIFICATE_DAYS_MAX 36500u
/* A new certificate is valid from this long before it is made, so that machines whose clocks are behind accept it. */
#define CERTIFICATE_CLOCK_SKEW_S 3600

/* Types of OpenSSL: X509 and EVP_PKEY. */
struct x509_st;
struct evp_pkey_st;

enum certificate_use {
    CERTIFICATE_SERVER = 1, /* a server can show it to its clients */
    CERTIFICATE_CLIENT = 2, /* a client can show it to a server */
    CERTIFICATE_CA = 4,     /* it can sign other certificates */
};

struct certificate {
    struct x509_st *x509;
    char *subject, *issuer; /* for example "CN=node-1,O=Example" */
    char *common_name;      /* the common name of the subject; "" if there is none, or if it has control characters */
    char **hosts;           /* the DNS names and IP addresses that it covers */
    size_t host_count;
    unsigned uses;          /* of enum certificate_use */
    int64_t begin_s, end_s; /* Unix times between which it is valid */
    bool is_self_signed;
    bool is_weak; /* its key or its signature has less than 112 bits of security, and OpenSSL refuses it on Debian */
};

/* ---- reading ---- */

/* The contents of a PEM file. */
struct certificate_file {
    struct certificate **certificates; /* in the file's order: a node's own, then its authorities' */
    size_t certificate_count;
    struct evp_pkey_st *key; /* the first private key; NULL if there is none */
    size_t revocation_list_count;
    bool is_public; /* every user of the machine can read the file */
};

/* ERR_NO_FILE, ERR_NO_PERMISSION, ERR_IO. ERR_CORRUPT_FILE if the file isn't PEM, has neither a certificate, a key nor a
   revocation list, or has an encrypted key. After an error, `out` needs no certificate_file_free. */
enum error certificate_file_read(const char *path, struct certificate_file *out, char text[static ERROR_TEXT_BYTES]);
/* Does the same with the bytes of a file. `path` is only used in `text`. */
enum error certificate_file_parse(struct bytes pem, const char *path, struct certificate_file *out,
                                  char text[static ERROR_TEXT_BYTES]);
void certificate_file_free(struct certificate_file *file);

/* Describes a certificate of OpenSSL's, for instance a peer's, and takes a reference of its own. Returns NULL if the
   dates can't be read. */
struct certificate *certificate_of_x509(struct x509_st *x509);
void certificate_free(struct certificate *certificate);

/* Returns true if the certificate covers a DNS name or an IP address. `host` may be in brackets. "*.example.com" covers
   one label. The common name doesn't count. */
bool certificate_covers_host(const struct certificate *certificate, const char *host);
bool certificate_has_key(const struct certificate *certificate, const struct evp_pkey_st *key);
/* Returns true if the certificate was signed with this authority's key. Doesn't check dates. */
bool certificate_is_signed_by(const struct certificate *certificate, const struct certificate *ca);

/* Returns the key, which is borrowed from the certificate and has no private half. */
struct evp_pkey_st *certificate_public_key(const struct certificate *certificate);

/* ---- making ---- */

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
    unsigned uses;           /* either CERTIFICATE_CA alone, or one or both of the other two */
    int64_t now_s;           /* Unix time */
    uint64_t days;           /* how long the certificate is valid; it ends no later than its authority */
    struct evp_pkey_st *key; /* borrowed; needs a private half only to sign itself; NULL makes a new key */
};

/* Returns true if a request may contain this host. */
bool certificate_host_is_valid(const char *host);

/* Makes a certificate. `authority` signs it; if that is NULL, it is signed with its own key. ERR_CONFIG if the request
   or the authority can't be used. The caller frees `out`. */
enum error certificate_create(const struct certificate_request *request, const struct certificate_pair *ca,
                              struct certificate_pair *out, char text[static ERROR_TEXT_BYTES]);

/* Reads the first certificate and the first key from two files, which can be the same file. Errors are those of
   certificate_file_read, and ERR_CONFIG if the key doesn't belong to the certificate. */
enum error certificate_pair_read(const char *certificate_path, const char *key_path, struct certificate_pair *out,
                                 char text[static ERROR_TEXT_BYTES]);
void certificate_pair_free(struct certificate_pair *pair);

/* These functions write a new file atomically and durably. Everybody can read a certificate's file, but only the owner
   can read a key's. ERR_EXISTS if the file exists and `replace` is false. ERR_NO_FILE if there is no such directory.
   ERR_NO_PERMISSION, ERR_NO_SPACE, ERR_IO. */
enum error certificate_write(const struct certificate *certificate, const char *path, bool replace,
                             char text[static ERROR_TEXT_BYTES]);
enum error certificate_write_key(const struct evp_pkey_st *key, const char *path, bool replace,
                                 char text[static ERROR_TEXT_BYTES]);

#define CERTIFICATE_DATE_BYTES sizeof "-2147481748-12-31 23:59 UTC"
/* Formats a date as "2027-03-31 12:00 UTC". */
void certificate_format_date(int64_t unix_s, char out[static CERTIFICATE_DATE_BYTES]);

#endif
