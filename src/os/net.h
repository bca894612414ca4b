/*
 * net.h - the real network: TCP on non-blocking sockets, watched by the event loop.
 *
 * This module uses uv_poll instead of uv_tcp. So it needs one recv for each readable event and one send for each write,
 * and controls how a stream ends. The following isn't specified by port/net.h:
 *
 * - The kernel of a killed process sends an orderly end, unless the process had unread bytes. So NET_CLOSED_BY_PEER
 *   doesn't prove that the peer ended the stream on purpose.
 * - Bytes that arrived before a stream broke are delivered before `closed`, even if a write noticed the break.
 * - A peer that has ended only its own direction is also NET_CLOSED_BY_PEER. Queued bytes are still sent to it.
 * - While a stream is paused, its orderly end is reported only when it is resumed. A reset may wait as well.
 * - net_close sends the queued bytes, ends our direction, and then reads for a while, and drops what arrives. Closing a
 *   socket with unread bytes would reset it, and the peer could lose the end of an answer. A peer that neither reads
 *   nor ends is cut off: see the limits.
 * - A stream that was closed before it was connected still connects to send its queued bytes.
 * - A secured port is used in the same way. Its streams are `accepted` or `connected` after their handshake
 *   (handshakes.h). A stream of one port can be used through any port of the same network.
 */
#ifndef CORACLE_OS_NET_H
#define CORACLE_OS_NET_H

#include "base/logger.h"
#include "os/connection.h"
#include "os/loop.h"
#include "port/net.h"

#define NET_RECEIVE_BYTES 65536 /* size of the buffer that all streams share; the most bytes of one `received` */
/* The time in which an address must answer before the next address is tried. The first packet is sent at 0, 1 and 3 s,
   so the third one can still be answered. */
#define NET_CONNECT_MS 3500
#define NET_CONNECT_RETRIES 2   /* of the first packet, if the stream was closed meanwhile: about 7 s */
#define NET_CLOSE_SEND_MS 30000 /* for the peer to take the bytes that were queued when the stream was closed */
/* After net_close, a peer that is still sending only reads the end of our answer if none of its own bytes are refused.
   So they are received and dropped, within these limits. */
#define NET_CLOSE_DROP_MS 2000            /* for the peer to end, or to send more, after we ended */
#define NET_CLOSE_DROP_ALL_MS 30000       /* for everything that the peer still sends */
#define NET_CLOSE_DROP_BYTES (256u << 20) /* the most bytes that the peer can still send */

struct os_net;

/* `loop` and `logger` are borrowed. Free the network with os_net_free, before the loop. */
struct os_net *os_net_new(struct os_loop *loop, struct logger *logger);

/* Returns the port, which lives until os_net_free. */
struct net *os_net_port(struct os_net *net);

/* Returns another port, which lives until os_net_free. Its listeners and streams are secured with `security`, for
   example by os/tls.h. `security` is borrowed until the loop is freed. */
struct net *os_net_secured_port(struct os_net *net, struct connection_security *security);

/* Cuts a port off, or joins it again. Its streams are reset, and get `closed` later. While it is cut off, it dials
   nobody, and its listeners reset each new connection. Other ports aren't affected. */
void os_net_set_partitioned(struct net *port, bool partitioned);

/* Returns the number of open streams, closing ones included. For tests. */
size_t os_net_stream_count(const struct os_net *net);

/* Ends all streams and listeners without further callbacks. Queued bytes are offered to the system once. */
void os_net_free(struct os_net *net);

#endif
