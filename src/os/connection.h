/*
 * connection.h - a connected socket, below the buffers of net.h: plain TCP, or TLS on top of it (tls.h).
 *
 * The network reads and writes through a table of operations, and doesn't need to know which of the two it uses. A
 * connection is a value. If a connection is handed to another thread, the new thread owns it.
 */
#ifndef CORACLE_OS_CONNECTION_H
#define CORACLE_OS_CONNECTION_H

#include <sys/types.h>

#include "base/bytes.h"
#include "base/error.h"
#include "port/net.h"

#define CONNECTION_PARTS_MAX 64u /* the most parts of one `send` */

struct os_connection {
    const struct connection_operations *operations;
    int fd;        /* -1 if there is none */
    void *session; /* data of the implementation */
};

/* The state of a handshake. */
enum connection_step {
    CONNECTION_READY,
    CONNECTION_WAITS_FOR_HELLO, /* an accepted connection waits to read, and hasn't sent its Finished message yet */
    CONNECTION_WAITS_TO_READ,
    CONNECTION_WAITS_TO_WRITE,
    CONNECTION_FAILED,         /* `failure` has the reason */
    CONNECTION_WRONG_PROTOCOL, /* the same, because the other end doesn't speak this protocol */
};

struct connection_operations {
    /* Does as much of the handshake as is possible without waiting. Called on worker threads until the handshake is
       over. NULL if there is no handshake. */
    enum connection_step (*handshake)(struct os_connection *connection);
    /* Works as recv. Returns 0 at the peer's end, or -1 and sets errno. If fewer than `size` bytes are returned, no
       more have arrived. */
    ssize_t (*receive)(struct os_connection *connection, void *data, size_t size);
    /* Works as sendmsg, for 1 to CONNECTION_PARTS_MAX parts, which must not all be empty. The caller must offer the
       bytes that weren't taken again, before any others. */
    ssize_t (*send)(struct os_connection *connection, const struct bytes *parts, size_t part_count);
    /* Returns true if `receive` may have a result even though nothing arrives on the socket. */
    bool (*pending)(const struct os_connection *connection);
    /* Tells the peer that nothing more will be sent. Returns false if the peer is gone. */
    bool (*end)(struct os_connection *connection);
    /* Closes the socket and frees the session. */
    void (*close)(struct os_connection *connection);
    /* See net_common_name. The name lives as long as the connection. */
    const char *(*common_name)(const struct os_connection *connection);
    /* See net_certificate_covers_host. */
    bool (*covers)(const struct os_connection *connection, const char *host, char text[static ERROR_TEXT_BYTES]);
    /* See net_exporter. */
    bool (*exporter)(const struct os_connection *connection, uint8_t out[static NET_EXPORTER_BYTES]);
    /* Returns the reason why the handshake failed, or why the peer refused the connection after it. Returns NULL if
       there is nothing to report. The text lives as long as the connection. */
    const char *(*failure)(const struct os_connection *connection);
};

struct os_connection connection_plain(int fd);

/* Sets the options that all sockets share: no delay, and probes that detect a vanished peer. */
void connection_set_options(int fd);
/* Makes the socket's close send a reset. */
void connection_reset_when_closed(int fd);

/* Returns true if `errno`, after `receive` or `send`, only means that the call must be repeated later. */
bool connection_would_block(int number);

/* Turns sockets into secured connections, for a secured port. */
struct connection_security {
    /* Takes over the socket. `host` is the name that was dialled, and is copied. NULL means that the socket was
       accepted. */
    struct os_connection (*secure)(struct connection_security *security, int fd, const char *host);
    bool is_peer_port;
    const char *failure_event; /* the event that is logged if an accepted connection fails the handshake */
};

#endif
