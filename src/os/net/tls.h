/*
 * tls.h - TLS 1.2 and 1.3 connections, using OpenSSL.
 *
 * An os_tls is the TLS configuration of one port: a certificate and key, the trusted CAs, and the requirements on the
 * peer's certificate. It applies to both inbound and outbound connections. os_net_secured_port creates a port that uses
 * it.
 *
 * - A dialed server must present a certificate for the dialed host. Only subject alternative names are matched, not the
 *   common name (RFC 9525).
 * - A client may connect from any host. If the port requires client certificates, net_certificate_covers_host checks
 *   whether a client's certificate is valid for a given host.
 * - The files are polled every OS_TLS_WATCH_MS. If one has changed, a worker thread reloads all of them. New handshakes
 *   use the new files, and open connections are unaffected. If the new files are invalid or inconsistent, the old ones
 *   stay in use and an error is logged. Retargeting a symbolic link counts as a change.
 * - Session resumption is disabled, so every connection is verified against the current files. So are renegotiation and
 *   compression.
 * - The peer's chain is limited to OS_TLS_CHAIN_BYTES_MAX and to OS_TLS_CHAIN_DEPTH_MAX CAs.
 * - After the handshake, the peer may send OS_TLS_CONTROL_MESSAGES_MAX key updates and session tickets, plus one per 16
 *   KiB of data. Exceeding that fails the connection.
 *
 * A peer port (os_tls_settings.is_peer_port) has fixed rules, regardless of OpenSSL's configuration file:
 *
 * - It uses only TLS 1.3, and both sides must negotiate OS_TLS_PEER_PROTOCOL with ALPN (RFC 7301).
 * - An HTTP/1.1 client, with or without TLS, gets a fixed response: etcd's versions for GET /version, or else an error.
 *   With TLS, it needs a certificate like any peer. The owner of the port never sees that connection.
 * - Both sides present a certificate. Without a certificate file, a node generates a self-signed one in memory, which
 *   differs from other nodes' only in its serial number and key. Such a port doesn't verify certificates by default.
 *   The peer protocol authenticates the peer instead, and binds its proof to the connection with net_exporter.
 * - net_common_name returns a name only if the port requires certificates and the peer's was verified.
 */
#ifndef CORACLE_OS_NET_TLS_H
#define CORACLE_OS_NET_TLS_H

#include "base/error.h"
#include "base/logger.h"
#include "os/net/socket.h"
#include "os/net/tls_settings.h"

#define OS_TLS_WATCH_MS 1000
#define OS_TLS_CONTROL_MESSAGES_MAX 32u

struct os_tls;

/* Disables OpenSSL's atexit cleanup, since the process may exit while a thread is still reading certificates
   (os_loop_free). Call it before any other use of OpenSSL. */
void os_tls_prepare(void);

/* Loads the files. If they are invalid or inconsistent, returns NULL and writes the file and a remedy to `text`. The
   logger is borrowed. */
struct os_tls *os_tls_new(const struct os_tls_settings *given, struct logger *logger,
                          char text[static ERROR_TEXT_BYTES]);
/* First free the networks that use this TLS configuration. */
void os_tls_free(struct os_tls *tls);

struct connection_security *os_tls_security(struct os_tls *tls);

/* Start and stop polling the files for changes on this loop. Stop before the loop is freed. */
void os_tls_watch(struct os_tls *tls, struct os_loop *loop);
void os_tls_unwatch(struct os_tls *tls);
/* Reloads the certificate files if they have changed, on the calling thread. Clients don't use os_tls_watch; they call
   this function before each connection. */
void os_tls_reload(struct os_tls *tls);

/* Returns the common name of the certificate that is presented to servers, or NULL. The caller frees it. */
char *os_tls_client_name(struct os_tls *tls);

/* Call only on the loop that was passed to os_tls_watch. */
struct os_tls_report os_tls_report(const struct os_tls *tls);

#endif
