#define _GNU_SOURCE 1
#include "os/connection.h"

#include <errno.h>
#include <limits.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <unistd.h>

#define KEEPALIVE_IDLE_S 60
#define KEEPALIVE_INTERVAL_S 15
#define KEEPALIVE_PROBES 4
_Static_assert(CONNECTION_PARTS_MAX <= IOV_MAX, "sendmsg takes no more");

bool connection_would_block(int number)
{
    /* ENOBUFS means a temporary lack of memory, not a broken stream. */
    return number == EAGAIN || number == EWOULDBLOCK || number == ENOBUFS;
}

static void set_socket_option(int fd, int level, int name, int value)
{
    /* Failures are ignored, since the connection works without these options. */
    setsockopt(fd, level, name, &value, sizeof value);
}

void connection_set_options(int fd)
{
    set_socket_option(fd, IPPROTO_TCP, TCP_NODELAY, 1);
    set_socket_option(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
    set_socket_option(fd, IPPROTO_TCP, TCP_KEEPIDLE, KEEPALIVE_IDLE_S);
    set_socket_option(fd, IPPROTO_TCP, TCP_KEEPINTVL, KEEPALIVE_INTERVAL_S);
    set_socket_option(fd, IPPROTO_TCP, TCP_KEEPCNT, KEEPALIVE_PROBES);
}

void connection_reset_when_closed(int fd)
{
    struct linger at_once = {.l_onoff = 1, .l_linger = 0};
    setsockopt(fd, SOL_SOCKET, SO_LINGER, &at_once, sizeof at_once);
}

static ssize_t plain_receive(struct os_connection *connection, void *data, size_t size)
{
    ssize_t received;
    do {
        received = recv(connection->fd, data, size, 0);
    } while (received < 0 && errno == EINTR);
    return received;
}

static ssize_t plain_send(struct os_connection *connection, const struct bytes *parts, size_t part_count)
{
    struct iovec vectors[CONNECTION_PARTS_MAX];
    struct msghdr message = {.msg_iov = vectors, .msg_iovlen = part_count};
    for (size_t i = 0; part_count > 1 && i < part_count; i++) {
        vectors[i] = (struct iovec){.iov_base = (void *)parts[i].data, .iov_len = parts[i].size};
    }
    ssize_t sent;
    do {
        sent = part_count == 1 ? send(connection->fd, parts->data, parts->size, MSG_NOSIGNAL)
                               : sendmsg(connection->fd, &message, MSG_NOSIGNAL);
    } while (sent < 0 && errno == EINTR);
    return sent;
}

static bool plain_pending(const struct os_connection *connection)
{
    (void)connection;
    return false;
}

static bool plain_end(struct os_connection *connection)
{
    return shutdown(connection->fd, SHUT_WR) == 0;
}

static void plain_close(struct os_connection *connection)
{
    close(connection->fd);
    connection->fd = -1;
}

static const char *plain_no_text(const struct os_connection *connection)
{
    (void)connection;
    return NULL;
}

static bool plain_covers(const struct os_connection *connection, const char *host, char text[static ERROR_TEXT_BYTES])
{
    (void)connection, (void)host, (void)text;
    return true;
}

static bool plain_exporter(const struct os_connection *connection, uint8_t out[static NET_EXPORTER_BYTES])
{
    (void)connection, (void)out;
    return false;
}

struct os_connection connection_plain(int fd)
{
    static const struct connection_operations operations = {
        .receive = plain_receive,
        .send = plain_send,
        .pending = plain_pending,
        .end = plain_end,
        .close = plain_close,
        .common_name = plain_no_text,
        .covers = plain_covers,
        .exporter = plain_exporter,
        .failure = plain_no_text,
    };
    return (struct os_connection){.operations = &operations, .fd = fd};
}
