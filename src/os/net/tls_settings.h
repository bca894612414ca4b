/*
 * tls_settings.h - the TLS settings of a port: its certificate files, and its requirements on peer certificates.
 */
#ifndef CORACLE_OS_NET_TLS_SETTINGS_H
#define CORACLE_OS_NET_TLS_SETTINGS_H

#include <stdbool.h>
#include <stdint.h>

#include "os/crypto/certificate.h"

#define OS_TLS_CHAIN_BYTES_MAX (64 * 1024)
#define OS_TLS_CHAIN_DEPTH_MAX 8
#define OS_TLS_WARNING_DAYS 30 /* warn this many days before a certificate expires */

#define OS_TLS_PEER_PROTOCOL "coracle-peer" /* for ALPN */

enum os_tls_version { OS_TLS_ANY_VERSION, OS_TLS_1_2, OS_TLS_1_3 };

/* Strings may be NULL. All are copied, except `failure_event`. */
struct os_tls_settings {
    /* True for connections between members, which have fixed rules (tls.h). `cipher_suites`, the versions, `protocols`,
       `allows_plaintext` and `failure_event` are then ignored. */
    bool is_peer_port;
    /* PEM, leaf certificate first; required for accepting connections, except on the peer port */
    const char *certificate_file;
    const char *key_file;
    /* These replace certificate_file and key_file for outbound connections, since some CAs issue separate client and
       server certificates. Set both or neither. */
    const char *client_certificate_file, *client_key_file;
    const char *ca_file;        /* PEM; NULL selects the system's trust store */
    const char *crl_file;       /* CRLs in PEM, or a single CRL in DER */
    certificate_reader *reader; /* reads the certificates, keys and CAs, also for a reload; NULL for PEM files */
    bool requires_certificates; /* require a client certificate on inbound connections */
    bool skips_verification;    /* don't verify the server on outbound connections */
    /* Accept a self-signed certificate that fails verification, but treat the peer as unverified. */
    bool allows_self_signed;
    /* Accept 1024-bit RSA keys, as etcd does, even if the system's security level for OpenSSL rules them out. */
    bool allows_weak_keys;
    bool ignores_hosts; /* skip host checks: net_certificate_covers_host then always returns true */
    /* Comma-separated allowlists; NULL allows all. The peer's certificate must have a common name in allowed_names, and
       must be valid for a host in allowed_hosts. */
    const char *allowed_names, *allowed_hosts;
    const char *cipher_suites; /* comma-separated IANA names; NULL selects OpenSSL's default */
    enum os_tls_version version_min, version_max;
    const char *protocols; /* ALPN, comma-separated, most preferred first; at most 64 bytes */
    bool allows_plaintext; /* also accept connections without TLS on the same port */
    /* Static log message for a failed inbound handshake; NULL selects "TLS handshake failed". */
    const char *failure_event;
};

/* The state of a port's certificates and handshakes, for metrics and diagnostics. */
struct os_tls_report {
    int64_t ends_at;            /* when the certificate expires, in Unix seconds; 0 if there is none */
    uint64_t rejected_reloads;  /* number of times that changed files were rejected */
    uint64_t closed_handshakes; /* see connection_security */
    bool has_rejected;          /* the files now on disk were rejected, so older ones are still in use */
};

#endif
