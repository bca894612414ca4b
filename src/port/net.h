/*
 * net.h - the port to byte streams and names.
 *
 * All calls and callbacks are on the core thread. A callback may call any function here, and may also close its own
 * stream. No function here calls a callback before it returns. After `closed` was called, or after net_close or
 * net_abort returned, the stream must not be used, and gets no callback.
 *
 * Real: os/net.c (TCP, no delay; names resolved off the core thread). Simulated: test/sim/ports/sim_net.c.
 */
#ifndef CORACLE_PORT_NET_H
#define CORACLE_PORT_NET_H

#include "base/bytes.h"
#include "base/error.h"
#include "base/types.h"

/* `drained` is certain to be called only if more than this number of bytes was queued. */
#define NET_DRAINED_BYTES_MIN (16u * 1024)

#define NET_EXPORTER_BYTES 32u

struct net_stream; /* defined by the implementation, as is the next */
struct net_listener;

enum net_close_reason {
    NET_CLOSED_BY_PEER, /* the peer ended the stream in order */
    NET_RESET,          /* the peer's process is gone, or it aborted the stream */
    /* The stream was never connected: */
    NET_CONNECT_FAILED,     /* the host can't be reached, or didn't answer in time */
    NET_CONNECTION_REFUSED, /* the host can be reached, but nothing listens on the port */
    NET_NO_ADDRESS,         /* the name has no address, or no name server answered */
    /* Likewise, and net.error_text has the reason: */
    NET_TLS_FAILED, /* the other end hung up during the handshake, or has no TLS; or a thread is missing */
    NET_UNTRUSTED,  /* one end refused the other's certificate, or its version of TLS */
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

struct net_stream_handler {
    /* The outgoing stream is connected. */
    void (*connected)(void *user);
    /* Bytes arrived. `bytes` is a view until the callback returns. */
    void (*received)(void *user, struct bytes bytes);
    /* All queued bytes were handed to the operating system. See NET_DRAINED_BYTES_MIN. */
    void (*drained)(void *user);
    /* The peer ended its direction in order, and may still read. The stream lives until the callee closes it.
       closed(NET_CLOSED_BY_PEER) is called instead if this is NULL, and in the simulator, where a peer always ends both
       directions. */
    void (*ended)(void *user);
    void (*closed)(void *user, enum net_close_reason reason);
};

struct net_listener_handler {
    /* The callee owns `stream`, and must net_attach or close it before it returns. `peer` is the peer's address as
       text, a view until the callback returns. */
    void (*accepted)(void *user, struct net_stream *stream, const char *peer);
    /* The number of files that accepted streams leave for other uses, out of all that the process may open. At most
       half of all files are left. If no more files can be used, a new connection is reset, and `accepted` isn't called.
       A closed stream counts until its peer is gone too. A simulated process has no such limit. */
    uint32_t reserved_fds;
    /* If true, net_stop_listening still accepts the connections that wait, before it returns. If false, they are reset.
       In a simulated process no connection waits. */
    bool drains_backlog;
};

struct net {
    const struct net_operations *operations;
    bool secured; /* all streams are encrypted */
    char error_text
        [ERROR_TEXT_BYTES]; /* of the last failed listen or net_certificate_covers_host, or stream without TLS */
};

struct net_operations {
    /* Listens on the port, or on any free one if it is 0. ERR_ADDRESS_IN_USE, ERR_NO_PERMISSION, ERR_NETWORK. */
    enum error (*listen)(struct net *net, const char *host, uint16_t port, const struct net_listener_handler *handler,
                         void *user, struct net_listener **out);
    uint16_t (*listener_port)(struct net_listener *listener);
    void (*stop_listening)(struct net_listener *listener);
    /* Always returns a stream. If connecting fails, `closed` is called later, after all addresses of the name were
       tried. Connecting takes as long as the look-up does, and a few seconds. */
    struct net_stream *(*connect)(struct net *net, const char *host, uint16_t port,
                                  const struct net_stream_handler *handler, void *user);
    void (*attach)(struct net_stream *stream, const struct net_stream_handler *handler, void *user);
    /* Sends as much as the operating system takes at once, and queues a copy of the rest. The caller keeps the bytes.
       Before `connected`, everything is queued. If sending fails, `closed` is called later. */
    void (*write)(struct net_stream *stream, const struct bytes *parts, size_t part_count);
    /* Returns the number of queued bytes that weren't handed to the operating system yet. */
    size_t (*queued_bytes)(const struct net_stream *stream);
    /* Stops or resumes `received`. While it is stopped, the sender is slowed down by back-pressure. */
    void (*pause)(struct net_stream *stream, bool paused);
    /* Sends the queued bytes, then ends the stream in order. */
    void (*close)(struct net_stream *stream);
    /* Drops the queued bytes and resets the stream. */
    void (*abort)(struct net_stream *stream);
    /* See net_common_name. NULL if peers never have a common name, as in the simulator. */
    const char *(*common_name)(const struct net_stream *stream);
    /* See net_certificate_covers_host. NULL if the result is always true, as in the simulator, and for clients, whose hosts aren't
       compared. */
    bool (*covers)(struct net *net, const struct net_stream *stream, const char *host);
    /* See net_exporter. NULL if streams never have one. */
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
    return net->operations->connect(net, host, port, handler, user);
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
/* Returns the common name of the peer's verified certificate, or NULL if no certificate was verified against a trusted
   CA. The name is known from `accepted` on, and lives as long as the stream. */
static inline const char *net_common_name(struct net *net, const struct net_stream *stream)
{
    return net->operations->common_name != NULL ? net->operations->common_name(stream) : NULL;
}
/* Returns true if the peer's certificate covers `host`, a name or an IP address. Also returns true if certificates
   aren't required or hosts aren't compared. If it returns false, net->error_text says which hosts the certificate
   covers, but not what to do. Call it after `accepted` or `connected`. */
static inline bool net_certificate_covers_host(struct net *net, const struct net_stream *stream, const char *host)
{
    return net->operations->covers == NULL || net->operations->covers(net, stream, host);
}
/* Writes the stream's tls-exporter channel binding (RFC 9266): a value that both ends share, and that no other connection
   has. The two halves of a relay that terminates TLS have different values. Call it after `accepted` or `connected`.
   Returns false unless the stream uses TLS 1.3. */
static inline bool net_exporter(struct net *net, const struct net_stream *stream,
                                uint8_t out[static NET_EXPORTER_BYTES])
{
    return net->operations->exporter != NULL && net->operations->exporter(stream, out);
}

#endif
