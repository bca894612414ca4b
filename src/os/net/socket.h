/*
 * socket.h - the socket layer below net.h: connections, addresses and listeners.
 *
 * A connection is plain TCP or TLS (tls.h), behind a table of operations. It is a value type: passing it to another
 * thread transfers ownership.
 */
#ifndef CORACLE_OS_NET_SOCKET_H
#define CORACLE_OS_NET_SOCKET_H

#include <netdb.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/socket.h>
#include <sys/types.h>
#include <sys/un.h>

#include "base/bytes.h"
#include "base/error.h"
#include "base/logger.h"
#include "os/loop.h"
#include "port/net.h"

#define CONNECTION_PARTS_MAX 64u /* maximum number of buffers in one `send` */

struct os_connection {
    const struct connection_operations *operations;
    int fd;        /* -1 if there is none */
    void *session; /* private to the implementation */
};

/* The state of a handshake. */
enum connection_step {
    CONNECTION_READY,
    /* Only for accepted connections: the client's TLS ClientHello hasn't been processed yet. This state lasts until
       this side has sent its Finished message. */
    CONNECTION_WAITS_FOR_HELLO,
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
    /* Like sendmsg(2), for 1 to CONNECTION_PARTS_MAX buffers, not all empty. After a short write, the next `send` must
       start with the unsent bytes. */
    ssize_t (*send)(struct os_connection *connection, const struct bytes *parts, size_t part_count);
    /* Returns how much `send` has taken, but couldn't pass to the kernel yet. While there is any, `send` reports a
       short write. */
    size_t (*buffered_bytes)(const struct os_connection *connection);
    /* Returns true if `receive` might return data even though the socket isn't readable. */
    bool (*pending)(const struct os_connection *connection);
    /* Shuts down the sending direction. Returns false if the peer has disconnected. From then on, `receive` may return
       undecrypted bytes, which are only good for discarding. */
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

/* Begins to connect, without blocking. Returns a socket that the caller owns, or -1 with errno. Like an accepted
   socket, it has TCP_NODELAY, TCP_THIN_LINEAR_TIMEOUTS and TCP keep-alive enabled. */
int socket_connect(const struct sockaddr_storage *address);
/* Returns true once the attempt to connect has succeeded or failed. */
bool socket_connect_is_done(int fd);
/* Returns the result of a finished attempt: 0 if the socket is connected, or an errno value. */
int socket_connect_error(int fd);

/* Makes close(2) send a TCP reset. */
void connection_reset_when_closed(int fd);

/* Returns true if `errno`, after `receive` or `send`, only means that the call must be repeated later. */
bool connection_would_block(int number);

/* An interface that wraps sockets in TLS connections. os_net_secured_port uses it, and tls.c implements it. */
struct connection_security {
    /* Takes ownership of the socket. `host` is the dialed host name, which is copied, or NULL for an accepted
       socket. */
    struct os_connection (*secure)(struct connection_security *security, int fd, const char *host);
    bool is_peer_port;
    const char *failure_event; /* the event that is logged if an accepted connection fails the handshake */
    /* How many queued inbound handshakes the memory allows. The number of started ones follows from it
       (tls_handshakes.h). It may change at any time. HANDSHAKES_MAX may always be queued. */
    size_t handshakes_max;
    uint64_t closed_handshake_count; /* inbound handshakes that were evicted or timed out */
};

/* ---- parsing, resolving and formatting socket addresses ---- */

#define NET_ADDRESSES_MAX 16 /* maximum number of addresses tried per host name */

/* The buffer size for the longest address text: an IPv6 address with a zone, in brackets, and a port. */
#define NET_ADDRESS_TEXT_BYTES 80

struct os_addresses {
    size_t count;
    struct sockaddr_storage at[NET_ADDRESSES_MAX];
};

/*
 * Parses a host that needs no DNS lookup: an IPv4 or IPv6 address, optionally in brackets, or "localhost", which yields
 * both loopback addresses (RFC 6761 §6.3). A host that contains a slash is the path of a Unix socket. Returns false for
 * any other host.
 */
bool os_addresses_numeric(const char *host, uint16_t port, struct os_addresses *out);

/* Resolves the addresses to listen on. May block on DNS. Returns 0, or getaddrinfo's error code. */
int os_addresses_to_listen(const char *host, uint16_t port, struct os_addresses *out);

/* Copies the addresses that the resolver found, without duplicates, as many as fit. */
void os_addresses_resolved(const struct addrinfo *found, uint16_t port, struct os_addresses *out);

socklen_t os_address_size(const struct sockaddr_storage *address);
uint16_t os_address_port(const struct sockaddr_storage *address);

/* Formats an address as "127.0.0.1:80" or "[::1]:80". An IPv4-mapped address is written as IPv4, and a Unix socket as
   "unix". */
void os_address_format(const struct sockaddr_storage *address, char out[NET_ADDRESS_TEXT_BYTES]);
/* Returns true if the socket's own address has the same host as `address`, which is from os_address_format. */
bool os_socket_has_host(int fd, const char *address);

/*
 * ---- listening sockets ----
 *
 * If the process runs out of descriptors or memory, all listeners of a loop pause for LISTENER_PAUSE_MS. Otherwise a
 * pending connection would make the loop spin.
 */

#define LISTENER_BACKLOG 65535        /* net.core.somaxconn lowers it */
#define LISTENER_ACCEPTS_PER_EVENT 32 /* so that accepting can't starve established streams */
#define LISTENER_PAUSE_MS 100         /* after running out of descriptors or memory */

struct listeners;
struct listener;

/* Called for each accepted connection. `fd` is a non-blocking socket, which the callback now owns. `peer` is the remote
   address, and is valid until the callback returns. */
typedef void listener_accepted(void *user, int fd, const char *peer);

/* Moves a socket to the lowest free descriptor, if that is below `fd`. Returns the descriptor that it has now. */
int socket_lower_fd(int fd);

/* The loop and the logger are borrowed. `free_fd` is called before a connection is rejected for lack of descriptors. It
   closes one that can be spared, or returns false. */
struct listeners *listeners_new(struct os_loop *loop, struct logger *logger, bool (*free_fd)(void *user), void *user);
/* Close all listeners first. */
void listeners_free(struct listeners *listeners);

/* Opens a listening socket. May block on DNS resolution. port/net.h documents `port` and the errors (at net_listen),
   and `reserved_fds` (in net_listener_handler). */
enum error listener_open(struct listeners *listeners, const char *host, uint16_t port, uint32_t reserved_fds,
                         listener_accepted *accepted, void *user, struct listener **out,
                         char text[static ERROR_TEXT_BYTES]);
uint16_t listener_port(const struct listener *listener);
/* Returns the lowest descriptor number that the listener rejects. */
int listener_files_end(const struct listener *listener);
/* May be called from the listener's callback. With `drains_backlog`, accepts all pending connections first. */
void listener_close(struct listener *listener, bool drains_backlog);

#endif
