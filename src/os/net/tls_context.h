/*
 * tls_context.h - builds OpenSSL's SSL_CTX from an os_tls's settings, verifies peer certificates, and explains
 * verification failures. Internal to tls.c and tls_reloader.c.
 */
#ifndef CORACLE_OS_NET_TLS_CONTEXT_H
#define CORACLE_OS_NET_TLS_CONTEXT_H

#include <openssl/ssl.h>

#include "base/error.h"
#include "os/crypto/certificate.h"
#include "os/net/tls_settings.h"

#define TLS_WHY_BYTES 640u

/* The inputs and the result of verifying a peer's certificate. During the handshake, SSL_get_app_data returns this
   struct. */
struct tls_verdict {
    const struct os_tls_settings *settings;
    const char *host; /* the dialed host; NULL if the connection was accepted */
    bool is_verified; /* the peer's certificate passed all checks of the settings */
    unsigned tried_issuer_count;
    char why[TLS_WHY_BYTES]; /* "" if nothing is wrong */
};

struct tls_context {
    SSL_CTX *accepting, *dialing;   /* may be the same object, with two references */
    int64_t ends_at;                /* earliest certificate expiry, in Unix seconds; 0 if none */
    char warning[ERROR_TEXT_BYTES]; /* "" if there is none */
};

/* Reads the files. If it returns false, `text` has the reason. Any thread can call it. */
bool tls_context_load(const struct os_tls_settings *settings, struct tls_context *out,
                      char text[static ERROR_TEXT_BYTES]);

/* Configures verification of the peer's certificate for this handshake. Returns false if verdict->host isn't a valid
   host name. */
bool tls_context_verify(SSL *ssl, struct tls_verdict *verdict);

/* Writes a host name mismatch error that lists the certificate's hosts. */
void tls_context_explain_host(const struct certificate *certificate, const char *host,
                              char text[static ERROR_TEXT_BYTES]);

#endif
