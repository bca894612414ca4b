/*
 * net.h - the network port on non-blocking TCP sockets.
 *
 * This module uses uv_poll instead of uv_tcp, so that it needs only one recv per readable event and one send per write,
 * and controls how a stream closes. Beyond what port/net.h specifies:
 *
 * - When a process is killed, its kernel sends a FIN unless there is unread data. So NET_CLOSED_BY_PEER doesn't prove
 *   that the peer closed the stream deliberately.
 * - Data received before a stream broke is delivered before `closed`, even if a write detected the error.
 * - A half-close by the peer is also reported as NET_CLOSED_BY_PEER. Queued data is still sent to it.
 * - EOF on a paused stream is reported only after it is resumed. A reset may be delayed too.
 * - net_close does a lingering close: it flushes the queue, shuts down the sending direction, and discards input for a
 *   while. Closing a socket with unread data would reset it, and the peer could lose the end of a response. A peer that
 *   neither reads nor closes is reset after the limits below.
 * - A stream that is closed while connecting still connects to send its queued data.
 * - On a secured port, streams are `accepted` or `connected` after their TLS handshake (tls_handshakes.h). A stream may
 *   be used through any port of the same network.
 */
#ifndef CORACLE_OS_NET_NET_H
#define CORACLE_OS_NET_NET_H

#include "base/logger.h"
#include "os/net/socket.h"
#include "port/net.h"

#define NET_RECEIVE_BYTES 65536 /* size of the shared receive buffer: the most data in one `received` callback */
#define NET_CLOSE_SEND_MS 30000 /* time limit for flushing the queue after net_close */
/* After net_close, input is read and discarded until the peer closes too (a lingering close). The connection is reset
   as soon as any of these three limits is reached. */
#define NET_CLOSE_DROP_MS 2000            /* idle timeout */
#define NET_CLOSE_DROP_ALL_MS 30000       /* total duration */
#define NET_CLOSE_DROP_BYTES (256u << 20) /* total bytes discarded */
/* Each lingering stream takes kernel memory. Above this number, the oldest is closed at once. */
#define NET_CLOSING_MAX 1024u

struct os_net;

/* `loop` and `logger` are borrowed. Free the network with os_net_free, before the loop. */
struct os_net *os_net_new(struct os_loop *loop, struct logger *logger);

/* Returns the plaintext network interface (port/net.h), which is valid until os_net_free. */
struct net *os_net_port(struct os_net *net);

/* Returns an additional network interface whose listeners and streams are secured with `security`, such as that of
   os/net/tls.h. The interface is valid until os_net_free. `security` is borrowed until the loop is freed. */
struct net *os_net_secured_port(struct os_net *net, struct connection_security *security);

/* Starts or ends a simulated network partition of the network interface `port`. When the partition starts, the
   interface's open streams are reset, and their `closed` callbacks run later. While it lasts, outbound connections fail
   and inbound ones are reset. Other interfaces aren't affected. */
void os_net_set_partitioned(struct net *port, bool partitioned);

/* Returns the number of open streams, closing ones included. For tests. */
size_t os_net_stream_count(const struct os_net *net);

/* Closes all streams and listeners without further callbacks. Makes one non-blocking attempt to send queued data. */
void os_net_free(struct os_net *net);

#endif
