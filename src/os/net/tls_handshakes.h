/*
 * tls_handshakes.h - schedules the inbound or outbound TLS handshakes of one port, so that a crowd waits, and a flood
 * evicts itself. A connection becomes a stream after its handshake.
 *
 * A handshake costs up to a few milliseconds of CPU, so each flight from the peer is processed in libuv's thread pool.
 * Until a worker *starts* it, a handshake has no TLS state, and it is dropped as soon as its client disconnects.
 *
 * - Each `struct handshakes` has its own limits and queue. Inbound jobs of the client and peer ports together use at
 *   most three of the four threads, so a flood on one port can't starve the other port or outbound connections. Threads
 *   that have served a client port run at a lower priority.
 * - At most HANDSHAKES_MAX inbound handshakes are started at a time. A source (an IPv4 address or an IPv6 /64) gets no
 *   more of these slots than are still free. The others queue.
 * - Every other start goes to the sources in turn, so that nobody starves. The rest go to the newest ClientHello. So a
 *   probe passes a crowd, and if the queue is longer than the clients' timeout, some clients are still served in time.
 * - The peer may take HANDSHAKE_MS in all. Time in our queues doesn't count. If others wait for its slot, it has half
 *   of that, and each eviction shortens this grace period for a while. On a client port, it is at least twice as long
 *   as a successful handshake has recently taken.
 * - A client port holds connection_security.handshakes_max handshakes, and a peer port HANDSHAKES_MAX. Both leave
 *   HANDSHAKE_RESERVED_FDS descriptors free. Beyond that, a new connection evicts one of the largest group with the
 *   same source and stage.
 * - A handshake that holds far more memory than an honest one is closed, unless the port is nearly idle.
 * - A rejected peer's socket stays open until the peer closes it, the deadline passes, or the slot is needed. Closing
 *   it while the peer is sending would cause a TCP reset, and the peer might never read the alert.
 */
#ifndef CORACLE_OS_NET_TLS_HANDSHAKES_H
#define CORACLE_OS_NET_TLS_HANDSHAKES_H

#include "base/logger.h"
#include "os/net/socket.h"

#define HANDSHAKE_MS 10000
#define HANDSHAKES_MAX 512u
#define HANDSHAKE_RESERVED_FDS 64u /* descriptors that handshakes leave free; at most a quarter of all */

enum handshakes_direction { HANDSHAKES_DIALED, HANDSHAKES_ACCEPTED };

struct handshakes;
struct tls_handshake;

struct handshake_outcome {
    struct os_connection connection; /* the callback owns it if `step` is CONNECTION_READY */
    enum connection_step step;       /* CONNECTION_READY, _FAILED or _WRONG_PROTOCOL */
    const char *peer; /* the address passed to handshakes_begin; valid only during the callback, as is `why` */
    const char *why;  /* the failure reason; may be NULL */
    time_ns cpu_time; /* what the workers have spent on it */
};

/* Called on the loop when the handshake completes or fails. The handshake is invalid afterward. If handshakes_begin
   evicts an older handshake, it calls that handshake's callback before returning. It never calls the new handshake's
   callback. */
typedef void handshake_done(void *user, const struct handshake_outcome *outcome);

/* The loop, the logger and `security` are borrowed. Failures are logged. */
struct handshakes *handshakes_new(struct os_loop *loop, struct logger *logger, struct connection_security *security,
                                  enum handshakes_direction direction);
/* Cancels all handshakes without calling `done`. */
void handshakes_free(struct handshakes *handshakes);

/* Takes ownership of a connected socket. `host` is the dialed host name, or NULL for an accepted socket. `peer` is the
   address to log. If memory runs out, closes the socket and returns NULL without calling `done`. */
struct tls_handshake *handshakes_begin(struct handshakes *handshakes, int fd, const char *host, const char *peer,
                                       handshake_done *done, void *user);
/* Leaves HANDSHAKE_RESERVED_FDS descriptors free below the number `files_end`, from which a listener rejects. */
void handshakes_limit_fds(struct handshakes *handshakes, int files_end);
/* Returns the memory that the handshakes of all ports have allocated. */
uint64_t handshakes_memory_bytes(void);
/* Closes the connection. `done` isn't called. */
void handshake_cancel(struct tls_handshake *handshake);
/* Cancels all handshakes that were started with this `user` pointer. */
void handshakes_cancel_all(struct handshakes *handshakes, void *user);

#endif
