/*
 * tls_settings.h - what a secured port uses and requires: files of certificates, and rules for those of the peers.
 */
#ifndef CORACLE_OS_TLS_SETTINGS_H
#define CORACLE_OS_TLS_SETTINGS_H

#include <stdbool.h>

#define OS_TLS_CHAIN_BYTES_MAX (64 * 1024)
#define OS_TLS_CHAIN_DEPTH_MAX 8
#define OS_TLS_WARNING_DAYS 30 /* days before a certificate ends */

#define OS_TLS_PEER_PROTOCOL "coracle-peer" /* for ALPN */

enum os_tls_version { OS_TLS_ANY_VERSION, OS_TLS_1_2, OS_TLS_1_3 };

/* Texts may be NULL. All texts are copied, except `failure_event`. */
struct os_tls_settings {
    /* The port connects members (see tls.h). `cipher_suites`, the versions, `protocols`, `allows_plaintext` and
       `failure_event` are ignored. */
    bool is_peer_port;
    const char *certificate_file; /* PEM, followed by its issuers'; other ports need it to accept connections */
    const char *key_file;
    /* Used instead of these two when this end connects, since authorities may issue certificates for one purpose only.
       Set both or neither. */
    const char *client_certificate_file, *client_key_file;
    const char *ca_file;        /* PEM; NULL means those that the system trusts */
    const char *crl_file;       /* revoked certificates: PEM, or one list as DER */
    bool requires_certificates; /* accepted connections need a certificate */
    bool skips_verification;    /* a server that is dialled needs no valid certificate */
    bool allows_self_signed;    /* a self-signed certificate that fails verification is accepted as unverified */
    bool ignores_hosts;         /* net_certificate_covers_host always returns true */
    /* Lists with commas. The peer's certificate must have one of these common names, and must cover one of these
       hosts. */
    const char *allowed_names, *allowed_hosts;
    const char *cipher_suites; /* a list with commas, of IANA's names; NULL means OpenSSL's choice */
    enum os_tls_version version_min, version_max;
    const char *protocols;     /* for ALPN, with commas, the preferred one first; at most 64 bytes */
    bool allows_plaintext;     /* also accept connections without TLS, for an address that serves both */
    const char *failure_event; /* static; logged if an accepted connection fails; NULL: "TLS handshake failed" */
};

#endif
