/*
 * handshakes.h - the TLS handshakes of one port, either those that it accepts or those that it dials. A connection
 * becomes a stream after its handshake.
 *
 * The cryptography of a handshake takes up to a few milliseconds. So libuv's threads do it, in one job for each flight
 * of the peer. A slow or silent peer takes up a socket and some memory, but no thread.
 *
 * - Each `struct handshakes` has its own limits and its own queue. The jobs for accepted connections of a client port
 *   and a peer port together use three of the four threads. So a flood at one port keeps no slot or thread from the
 *   other one, nor from dialed connections. Threads that have served a client port run at a lower priority.
 * - A handshake must end within HANDSHAKE_MS, even if data keeps arriving.
 * - A port accepts HANDSHAKES_MAX at once, or a quarter of the limit of open files if that is less. It also leaves the
 *   last HANDSHAKE_RESERVED_FDS file descriptors to others. Beyond these limits, a new connection evicts another one.
 * - Accepted handshakes are grouped by source (an IPv4 address or an IPv6 /64) and by how far they have come. The
 *   largest group loses one. So a flood evicts its own connections, unless it comes from an honest peer's address and
 *   takes the same steps. Even then each attempt has a chance, since the victim is a random one of the older half.
 * - The source with the fewest handshakes gets the next job.
 * - The socket of a rejected peer stays open until the peer ends it, the time is up, or its slot is needed. Closing it
 *   earlier would reset it if the peer is still sending, and then the peer might never read why it was rejected.
 */
#ifndef CORACLE_OS_HANDSHAKES_H
#define CORACLE_OS_HANDSHAKES_H

#include "base/logger.h"
#include "os/connection.h"
#include "os/loop.h"
#include "os/net_address.h"

#define HANDSHAKE_MS 10000
#define HANDSHAKES_MAX 512u
#define HANDSHAKE_RESERVED_FDS 64u /* at most a quarter of the limit */

enum handshakes_direction { HANDSHAKES_DIALED, HANDSHAKES_ACCEPTED };

struct handshakes;
struct tls_handshake;

struct handshake_outcome {
    struct os_connection connection; /* owned by the callee if the step is CONNECTION_READY */
    enum connection_step step;       /* CONNECTION_READY, _FAILED or _WRONG_PROTOCOL */
    const char *peer;                /* as it was given; a view until the callback returns, like `why` */
    const char *why;                 /* the reason of a failure */
};

/* Called on the loop when the handshake is over. The handshake must not be used after that. During handshakes_begin, it
   is only called for an evicted handshake. */
typedef void handshake_done(void *user, const struct handshake_outcome *outcome);

/* The loop, the logger and `security` are borrowed. Failures are logged. */
struct handshakes *handshakes_new(struct os_loop *loop, struct logger *logger, struct connection_security *security,
                                  enum handshakes_direction direction);
/* Ends all handshakes without calling `done`. */
void handshakes_free(struct handshakes *handshakes);

/* Takes over the connected socket. `host` is the name that was dialed, or NULL if the socket was accepted. `peer` is an
   address for log messages. Returns NULL if the socket was closed for lack of memory; `done` isn't called then. */
struct tls_handshake *handshakes_begin(struct handshakes *handshakes, int fd, const char *host, const char *peer,
                                       handshake_done *done, void *user);
/* Closes the connection. `done` isn't called. */
void handshake_cancel(struct tls_handshake *handshake);
/* Cancels all handshakes of this user. */
void handshakes_cancel_all(struct handshakes *handshakes, void *user);

#endif
