/*
 * socket.h - the socket layer below net.h: connections, addresses and listeners.
 *
 * A connection is plain TCP or TLS (tls.h), behind a table of operations. It is a value type: passing it to another
 * thread transfers ownership.
 */
#ifndef CORACLE_OS_CONNECTION_H
#define CORACLE_OS_CONNECTION_H

#include <sys/types.h>

#include "base/bytes.h"
#include "base/error.h"
#include "port/net.h"

#define CONNECTION_PARTS_MAX 64u /* maximum number of parts per `send` */

struct os_connection {
    const struct connection_operations *operations;
    int fd;        /* -1 if there is none */
    void *session; /* private to the implementation */
};

/* The state of a handshake. */
enum connection_step {
    CONNECTION_READY,
    CONNECTION_WAITS_FOR_HELLO, /* accepted, waiting to read, and our Finished message isn't sent yet */
    CONNECTION_WAITS_TO_READ,
    CONNECTION_WAITS_TO_WRITE,
    CONNECTION_FAILED,         /* `failure` has the reason */
    CONNECTION_WRONG_PROTOCOL, /* failed because the peer doesn't speak this protocol */
};

struct connection_operations {
    /* Advances the handshake without blocking. Called on worker threads until the handshake completes or fails. NULL if
       the protocol has no handshake. */
    enum connection_step (*handshake)(struct os_connection *connection);
    /* Like recv(2): returns 0 at EOF, or -1 with errno. A short read means that no more data is available. */
    ssize_t (*receive)(struct os_connection *connection, void *data, size_t size);
    /* Like sendmsg(2), for 1 to CONNECTION_PARTS_MAX parts, not all empty. After a short write, the next call must
       start with the unsent bytes. */
    ssize_t (*send)(struct os_connection *connection, const struct bytes *parts, size_t part_count);
    /* Returns true if `receive` may return data even though the socket isn't readable. */
    bool (*pending)(const struct os_connection *connection);
    /* Shuts down the sending direction. Returns false if the peer has disconnected. */
    bool (*end)(struct os_connection *connection);
    /* Closes the socket and frees the session. */
    void (*close)(struct os_connection *connection);
    /* See net_common_name. The name lives as long as the connection. */
    const char *(*common_name)(const struct os_connection *connection);
    /* See net_certificate_covers_host. */
    bool (*covers)(const struct os_connection *connection, const char *host, char text[static ERROR_TEXT_BYTES]);
    /* See net_exporter. */
    bool (*exporter)(const struct os_connection *connection, uint8_t out[static NET_EXPORTER_BYTES]);
    /* Returns why the handshake failed, or why the peer rejected the connection afterward, or NULL. The string is valid
       as long as the connection. */
    const char *(*failure)(const struct os_connection *connection);
};

struct os_connection connection_plain(int fd);

/* Enables TCP_NODELAY and TCP keep-alive. */
void connection_set_options(int fd);
/* Makes close(2) send a TCP reset. */
void connection_reset_when_closed(int fd);

/* Returns true if `errno`, after `receive` or `send`, only means that the call must be repeated later. */
bool connection_would_block(int number);

/* Wraps sockets in TLS connections, for a secured port. */
struct connection_security {
    /* Takes ownership of the socket. `host` is the dialed host name, which is copied, or NULL for an accepted
       socket. */
    struct os_connection (*secure)(struct connection_security *security, int fd, const char *host);
    bool is_peer_port;
    const char *failure_event; /* the event that is logged if an accepted connection fails the handshake */
};

#endif
