/*
 * tls.h - encrypted connections, by OpenSSL: TLS 1.2 and 1.3.
 *
 * An os_tls has the rules of one port: a certificate and its key, the authorities that the port trusts, and what the
 * other end must show. The rules hold for connections that are accepted and for those that are dialled.
 * os_net_secured_port makes a port with these rules.
 *
 * - A server that is dialled must show a certificate for the host that was dialled. Only its subject alternative names
 *   count, not its common name (RFC 9525).
 * - A client may connect from any host. If the port wants certificates, net_certificate_covers_host tells whether the client's
 *   certificate covers a host.
 * - The files are checked every OS_TLS_WATCH_MS. If one has changed, a worker thread reads all of them again. New
 *   handshakes use them, and open connections stay. If the files don't fit each other, the old ones stay in use, and an
 *   error is logged. A symbolic link that points to another file counts as a change.
 * - Sessions aren't resumed, so every connection is checked against the current files. Connections are neither
 *   renegotiated nor compressed.
 * - The peer's certificates can have OS_TLS_CHAIN_BYTES_MAX in all, and OS_TLS_CHAIN_DEPTH_MAX authorities.
 * - After the handshake, the peer may send OS_TLS_CONTROL_MESSAGES_MAX key updates and session tickets, and one more for
 *   each 16 KiB of data. More break the connection.
 *
 * A peer port (os_tls_settings.is_peer_port) has fixed rules, which OpenSSL's configuration file doesn't change:
 *
 * - It uses only TLS 1.3, and both ends must agree on OS_TLS_PEER_PROTOCOL by ALPN (RFC 7301).
 * - Both ends present a certificate. Without a certificate file, it is a self-signed one that is the same for all nodes
 *   except for its serial number and its key, which exists only in memory. Such a port verifies nobody by default. The
 *   layer above authenticates the peer, and binds its proof to the connection with net_exporter.
 * - net_common_name returns a name only if the port requires certificates, and this one was verified.
 */
#ifndef CORACLE_OS_TLS_H
#define CORACLE_OS_TLS_H

#include "base/error.h"
#include "base/logger.h"
#include "os/connection.h"
#include "os/loop.h"
#include "os/tls_settings.h"

#define OS_TLS_WATCH_MS 1000
#define OS_TLS_CONTROL_MESSAGES_MAX 32u

struct os_tls;

/* Turns off OpenSSL's clean-up at exit, for a program that may end while a thread still reads certificates
   (os_loop_free). Call it before anything else uses OpenSSL. */
void os_tls_prepare(void);

/* Reads the files. If they can't be used or don't fit each other, returns NULL; `text` then names the file and says
   what to do. The logger is borrowed. */
struct os_tls *os_tls_new(const struct os_tls_settings *settings, struct logger *logger,
                          char text[static ERROR_TEXT_BYTES]);
/* Free the ports that use it first. */
void os_tls_free(struct os_tls *tls);

struct connection_security *os_tls_security(struct os_tls *tls);

/* These functions begin and end checking the files for changes on this loop. End it before the loop is freed. */
void os_tls_watch(struct os_tls *tls, struct os_loop *loop);
void os_tls_unwatch(struct os_tls *tls);
/* Checks the files once, on the calling thread. For a client, which calls it before it connects, and doesn't watch. */
void os_tls_reload(struct os_tls *tls);

struct os_tls_report {
    int64_t ends_at;           /* end of the certificate, in seconds since 1970; 0 if there is none */
    uint64_t rejected_reloads; /* number of times that changed files were rejected */
    bool has_rejected;         /* the current files were rejected */
};
/* Call it on the loop that checks the files. */
struct os_tls_report os_tls_report(const struct os_tls *tls);

#endif
