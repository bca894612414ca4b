/*
 * dial.h - connects to a host through whichever of its addresses responds first (Happy Eyeballs, RFC 8305).
 *
 * A name often has an address that drops packets, such as an IPv6 address behind a firewall that was set up for IPv4.
 * So the addresses are tried side by side: each gets a head start of DIAL_DELAY_MS, or less if it fails, and the
 * families alternate. The first connection that is ready wins, and the others are closed. Nothing but the TLS handshake
 * is ever sent over a connection that loses.
 *
 * While a TLS handshake runs, no further address is tried. That address has responded, and a second handshake would
 * only add load to a busy server. If the handshake fails, the race continues.
 */
#ifndef CORACLE_OS_NET_DIAL_H
#define CORACLE_OS_NET_DIAL_H

#include "os/net/resolver.h"
#include "os/net/tls_handshakes.h"

/* The least that RFC 8305 §5 recommends. A cluster's round trips are far shorter. */
#define DIAL_DELAY_MS 100

struct dial;

/* The strings are copied. The other pointers are borrowed until the dial is done or canceled. */
struct dial_request {
    struct os_loop *loop;
    struct resolver *resolver;
    struct handshakes *handshakes; /* NULL for a plaintext connection */
    const char *host;
    const char *address; /* see net_operations.connect; may be NULL */
    uint16_t port;
    /* Called once, from the loop. The callee owns the connection, whose `fd` is -1 if every address has failed. It may
       call dial_free. */
    void (*done)(void *user, struct os_connection connection);
    void *user;
};

struct dial *dial_start(const struct dial_request *request);
/* Says how far the dial has come, or how it has ended. If the failure is one of TLS, `error_text` gets its reason. */
struct net_lookup dial_report(const struct dial *dial, char error_text[static ERROR_TEXT_BYTES]);
/* Closes whatever is still connecting. `done` isn't called afterward, but the report stays. */
void dial_cancel(struct dial *dial);
/* Call it after `done` was called, or after dial_cancel. `dial` may be NULL. */
void dial_free(struct dial *dial);

#endif
