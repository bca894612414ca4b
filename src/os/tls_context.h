/*
 * tls_context.h - makes OpenSSL's SSL_CTX from the files and rules of an os_tls, and explains why a peer's certificate
 * isn't accepted. For tls.c.
 */
#ifndef CORACLE_OS_TLS_CONTEXT_H
#define CORACLE_OS_TLS_CONTEXT_H

#include <openssl/ssl.h>

#include "base/error.h"
#include "os/certificate.h"
#include "os/tls_settings.h"

#define TLS_WHY_BYTES 640u

/* The result of OpenSSL's verification. The SSL's app data points to it during the handshake. */
struct tls_verdict {
    const struct os_tls_settings *settings;
    const char *host;        /* the host that was dialled; NULL if the connection was accepted */
    bool is_verified;        /* the peer's certificate passed all checks of the settings */
    char why[TLS_WHY_BYTES]; /* "" if nothing is wrong */
};

struct tls_context {
    SSL_CTX *accepting, *dialing;   /* for the two kinds of connections; may be the same, with two references */
    int64_t ends_at;                /* the earliest end of a certificate, in seconds since 1970; 0 if there is none */
    char warning[ERROR_TEXT_BYTES]; /* "" if there is none */
};

/* Reads the files. If it returns false, `text` has the reason. Any thread can call it. */
bool tls_context_load(const struct os_tls_settings *settings, struct tls_context *out,
                      char text[static ERROR_TEXT_BYTES]);

/* Makes this handshake verify the peer as the settings say. Returns false if `host` can't be verified. */
bool tls_context_verify(SSL *ssl, struct tls_verdict *verdict);

/* Writes which hosts the certificate covers, and that `host` isn't one of them. */
void tls_context_explain_host(const struct certificate *certificate, const char *host,
                              char text[static ERROR_TEXT_BYTES]);

#endif
