/*
 * tls_reloader.h - holds a port's current certificates, and replaces them when their files change. Internal to tls.c,
 * which decides when to check.
 *
 * A reload has two steps, so that the slow one can run on a worker thread: tls_reloader_read, and then
 * tls_reloader_apply on the owner's thread. They must alternate, and never overlap.
 */
#ifndef CORACLE_OS_NET_TLS_RELOADER_H
#define CORACLE_OS_NET_TLS_RELOADER_H

#include <openssl/ssl.h>

#include "base/error.h"
#include "base/logger.h"
#include "os/net/tls_settings.h"

struct tls_reloader;

/* Loads the files. If they are invalid, returns NULL and writes the reason to `text`. `settings` and `logger` are borrowed. */
struct tls_reloader *tls_reloader_new(const struct os_tls_settings *settings, struct logger *logger,
                                      char text[static ERROR_TEXT_BYTES]);
void tls_reloader_free(struct tls_reloader *reloader);

/* Reads the files if they may have changed. It blocks. */
void tls_reloader_read(struct tls_reloader *reloader);
/* Switches to what was read if that is valid, and otherwise keeps the old certificates. Logs the outcome, and warns
   of a certificate that expires soon. */
void tls_reloader_apply(struct tls_reloader *reloader);

/* Returns SSL_new for the current certificates. The caller owns the result. Any thread can call it, also during a reload. */
SSL *tls_reloader_new_ssl(struct tls_reloader *reloader, bool dials);

/* Returns the fields about certificates. Call it on the owner's thread. */
struct os_tls_report tls_reloader_report(const struct tls_reloader *reloader);

#endif
