/*
 * net.h - the port for TCP streams and name resolution.
 *
 * All calls and callbacks run on the core thread. A callback may call any function of this port, and may close its own
 * stream. No function invokes a callback synchronously. Once `closed` has been called, or net_close or net_abort has
 * returned, the stream must not be used and gets no more callbacks.
 *
 * Implementations: os/net/net.c (TCP_NODELAY; names are resolved off the core thread); test/sim/ports/sim_net.c
 * (simulated).
 */
#ifndef CORACLE_PORT_NET_H
#define CORACLE_PORT_NET_H

#include "base/bytes.h"
#include "base/error.h"
#include "base/types.h"

#define NET_EXPORTER_BYTES 32u
#define NET_IP_TEXT_BYTES 80u
#define NET_TRIED_TEXT_BYTES 1024u
/* The connect timeout per address. Linux sends SYNs at 0, 1 and 3 s, and this timeout leaves time for a response to the
   third. */
#define NET_CONNECT_MS 3500

struct net_stream; /* opaque, like net_listener; defined by the implementation */
struct net_listener;

enum net_close_reason {
    NET_CLOSED_BY_PEER, /* orderly shutdown by the peer */
    NET_RESET,          /* the peer's process has exited, or it aborted the stream */
    /* The stream was never connected: */
    NET_CONNECT_FAILED,     /* the host is unreachable, or the attempt timed out */
    NET_CONNECTION_REFUSED, /* the host can be reached, but nothing listens on the port */
    NET_NO_ADDRESS,         /* the name doesn't resolve, or no name server responded */
    /* The TLS handshake failed, and net.error_text has the reason: */
    NET_TLS_FAILED, /* the peer disconnected or doesn't speak TLS, or a thread couldn't be created */
    NET_UNTRUSTED,  /* one side rejected the other's certificate or TLS version */
};
static inline bool net_was_connected(enum net_close_reason reason)
{
    return reason < NET_CONNECT_FAILED;
}
/* Returns true if net.error_text says why the stream was closed. */
static inline bool net_close_has_error_text(enum net_close_reason reason)
{
    return reason >= NET_TLS_FAILED;
}

/* What has become of the host name of an outgoing stream, and of its addresses. */
struct net_lookup {
    enum net_lookup_state {
        NET_LOOKUP_NOT_NEEDED,
        NET_LOOKUP_FOUND,
        NET_LOOKUP_NO_RECORD, /* the resolver says that the name doesn't exist */
        NET_LOOKUP_FAILED,    /* the resolver can't tell */
        NET_LOOKUP_PENDING,
    } state;
    char address[NET_IP_TEXT_BYTES]; /* if FOUND and connected: the IP address that has responded */
    /* The rest is for a stream that isn't connected. */
    enum net_close_reason failure;    /* why it would be closed if it gave up now; sets net.error_text likewise */
    char tried[NET_TRIED_TEXT_BYTES]; /* if FOUND, such as "[fd00::1]: no response, 10.0.0.1: connection refused" */
};

struct net_stream_handler {
    /* The outgoing stream is connected. */
    void (*connected)(void *user);
    /* Bytes were received. `bytes` is valid until the callback returns. */
    void (*received)(void *user, struct bytes bytes);
    /* All queued bytes were passed to the operating system. */
    void (*drained)(void *user);
    /* The peer half-closed the stream, and may still be reading. The stream stays open until its owner closes it. If
       this callback is NULL, closed(NET_CLOSED_BY_PEER) is called instead. The simulator has no half-close, so it
       always calls `closed`. */
    void (*ended)(void *user);
    void (*closed)(void *user, enum net_close_reason reason);
};

struct net_listener_handler {
    /* The callee owns `stream`, and must attach or close it before returning. `peer` is the remote address as text, and
       is valid until the callback returns. */
    void (*accepted)(void *user, struct net_stream *stream, const char *peer);
    /* A TLS handshake has failed after it took this much CPU time. The callee must not stop listening. May be NULL. */
    void (*handshake_failed)(void *user, const char *peer, time_ns cpu_time);
    /*
     * The number of file descriptors that this listener must leave free for other uses. At most half of the process's
     * descriptor limit is reserved. While only reserved descriptors are left, new connections are reset without calling
     * `accepted`.
     *
     * A closed stream holds its descriptor until the peer has closed too, or until a new connection needs it. The
     * simulator has no descriptor limit.
     */
    uint32_t reserved_fds;
    /* If true, net_stop_listening first accepts the connections in the listen backlog. If false, they are reset. The
       simulator has no backlog. */
    bool drains_backlog;
};

struct net {
    const struct net_operations *operations;
    bool secured;                      /* all streams are encrypted */
    char error_text[ERROR_TEXT_BYTES]; /* describes the last failed listen, host check or TLS handshake */
};

struct net_operations {
    /* Listens on the port, or on an ephemeral port if it is 0. ERR_ADDRESS_IN_USE, ERR_NO_PERMISSION, ERR_NETWORK. */
    enum error (*listen)(struct net *net, const char *host, uint16_t port, const struct net_listener_handler *handler,
                         void *user, struct net_listener **out);
    uint16_t (*listener_port)(struct net_listener *listener);
    void (*stop_listening)(struct net_listener *listener);
    /* Always returns a stream. The host's addresses are tried side by side. If all fail, `closed` is called later. An
       attempt times out a few seconds after name resolution has finished. If `address` isn't NULL, it is dialed
       instead, and `host` only serves to check the certificate. */
    struct net_stream *(*connect)(struct net *net, const char *host, const char *address, uint16_t port,
                                  const struct net_stream_handler *handler, void *user);
    /* Call it only until the callback that ends the attempt, `connected` or `closed`, has returned. */
    struct net_lookup (*lookup)(const struct net_stream *stream);
    void (*attach)(struct net_stream *stream, const struct net_stream_handler *handler, void *user);
    /* Sends as much as the operating system accepts immediately, and queues a copy of the rest. `parts` is borrowed.
       Before `connected`, everything is queued. If sending fails, `closed` is called later. */
    void (*write)(struct net_stream *stream, const struct bytes *parts, size_t part_count);
    /* Returns the number of bytes that are still queued in this process. */
    size_t (*queued_bytes)(const struct net_stream *stream);
    /* See net_limit_unsent, net_limit_unread and net_kernel_bytes. NULL if the implementation has no such buffers. */
    void (*limit_unsent)(struct net_stream *stream, uint32_t bytes);
    void (*limit_unread)(struct net_stream *stream, uint32_t bytes);
    size_t (*kernel_bytes)(const struct net_stream *stream);
    /* Pauses or resumes the `received` callbacks. While the stream is paused, backpressure slows the sender down. */
    void (*pause)(struct net_stream *stream, bool paused);
    /* Sends the queued bytes, then shuts the stream down gracefully. */
    void (*close)(struct net_stream *stream);
    /* Drops the queued bytes and resets the stream. */
    void (*abort)(struct net_stream *stream);
    /* Implements net_common_name. This pointer is NULL if peers never have a common name, as in the simulator. */
    const char *(*common_name)(const struct net_stream *stream);
    /* See net_is_from_own_address. NULL if the implementation has no such addresses. */
    bool (*is_from_own_address)(const struct net_stream *stream, const char *peer);
    /* Implements net_certificate_covers_host. If this pointer is NULL, a certificate counts as valid for every host. It
       is NULL in the simulator, and for connections from clients. */
    bool (*covers)(struct net *net, const struct net_stream *stream, const char *host);
    /* See net_handshake_cpu_time. NULL if the implementation has no TLS. */
    time_ns (*handshake_cpu_time)(const struct net_stream *stream);
    /* See net_exporter. NULL if the implementation has no TLS exporter. */
    bool (*exporter)(const struct net_stream *stream, uint8_t out[static NET_EXPORTER_BYTES]);
};

static inline enum error net_listen(struct net *net, const char *host, uint16_t port,
                                    const struct net_listener_handler *handler, void *user, struct net_listener **out)
{
    return net->operations->listen(net, host, port, handler, user, out);
}
static inline uint16_t net_listener_port(struct net *net, struct net_listener *listener)
{
    return net->operations->listener_port(listener);
}
static inline void net_stop_listening(struct net *net, struct net_listener *listener)
{
    net->operations->stop_listening(listener);
}
static inline struct net_stream *net_connect(struct net *net, const char *host, uint16_t port,
                                             const struct net_stream_handler *handler, void *user)
{
    return net->operations->connect(net, host, NULL, port, handler, user);
}
static inline struct net_stream *net_connect_at(struct net *net, const char *host, const char *address, uint16_t port,
                                                const struct net_stream_handler *handler, void *user)
{
    return net->operations->connect(net, host, address, port, handler, user);
}
static inline struct net_lookup net_lookup(struct net *net, const struct net_stream *stream)
{
    return net->operations->lookup(stream);
}
static inline void net_attach(struct net *net, struct net_stream *stream, const struct net_stream_handler *handler,
                              void *user)
{
    net->operations->attach(stream, handler, user);
}
static inline void net_write(struct net *net, struct net_stream *stream, const struct bytes *parts, size_t part_count)
{
    net->operations->write(stream, parts, part_count);
}
static inline size_t net_queued_bytes(struct net *net, const struct net_stream *stream)
{
    return net->operations->queued_bytes(stream);
}
/* Lets the operating system buffer only about this many bytes that it can't send yet (TCP_NOTSENT_LOWAT in tcp(7)). The
   caller then decides what is sent next. Call it after `accepted` or `connected`. */
static inline void net_limit_unsent(struct net *net, struct net_stream *stream, uint32_t bytes)
{
    if (net->operations->limit_unsent != NULL) net->operations->limit_unsent(stream, bytes);
}
/* Lets the operating system buffer only about this many received bytes, and keeps it from enlarging that buffer for a fast
   sender (SO_RCVBUF in socket(7)). This can't be undone, and limits the stream to that many bytes per round trip. */
static inline void net_limit_unread(struct net *net, struct net_stream *stream, uint32_t bytes)
{
    if (net->operations->limit_unread != NULL) net->operations->limit_unread(stream, bytes);
}
/* Returns the bytes that wait in the operating system: those that it can't send yet, and, while the stream is paused, those
   that it has received. This takes a system call. */
static inline size_t net_kernel_bytes(struct net *net, const struct net_stream *stream)
{
    return net->operations->kernel_bytes != NULL ? net->operations->kernel_bytes(stream) : 0;
}
static inline void net_pause(struct net *net, struct net_stream *stream, bool paused)
{
    net->operations->pause(stream, paused);
}
static inline void net_close(struct net *net, struct net_stream *stream)
{
    net->operations->close(stream);
}
static inline void net_abort(struct net *net, struct net_stream *stream)
{
    net->operations->abort(stream);
}
/* Returns the common name of the peer's certificate, or NULL if no certificate was verified against a trusted CA. The
   name is available once the `accepted` callback runs, and stays valid until the stream is closed. */
static inline const char *net_common_name(struct net *net, const struct net_stream *stream)
{
    return net->operations->common_name != NULL ? net->operations->common_name(stream) : NULL;
}
/* Returns true if an accepted stream's `peer` has the very address that it has connected to, and so is on this host. That
   includes all peers of a Unix socket. */
static inline bool net_is_from_own_address(struct net *net, const struct net_stream *stream, const char *peer)
{
    return net->operations->is_from_own_address != NULL && net->operations->is_from_own_address(stream, peer);
}
/* Returns true if the peer's certificate is valid for `host` (a DNS name or an IP address). Also returns true if
   certificates or host checks are disabled. After a result of false, net->error_text lists the certificate's hosts. The
   stream's `accepted` or `connected` callback must have run. */
static inline bool net_certificate_covers_host(struct net *net, const struct net_stream *stream, const char *host)
{
    return net->operations->covers == NULL || net->operations->covers(net, stream, host);
}
/* Returns the CPU time that the TLS handshake of an accepted stream took, or 0 if it had none. */
static inline time_ns net_handshake_cpu_time(struct net *net, const struct net_stream *stream)
{
    return net->operations->handshake_cpu_time != NULL ? net->operations->handshake_cpu_time(stream) : 0;
}
/* Writes the stream's tls-exporter channel binding (RFC 9266): a value that both sides share and that is unique to the
   connection. A proxy that terminates TLS has a different value on each side. Call it after `accepted` or `connected`.
   Returns false unless the stream uses TLS 1.3. */
static inline bool net_exporter(struct net *net, const struct net_stream *stream,
                                uint8_t out[static NET_EXPORTER_BYTES])
{
    return net->operations->exporter != NULL && net->operations->exporter(stream, out);
}

#endif
