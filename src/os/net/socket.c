#include "os/net/socket.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <net/if.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "os/limits.h"

/* ---- plain connections ---- */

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

static void connection_set_options(int fd)
{
    set_socket_option(fd, IPPROTO_TCP, TCP_NODELAY, 1);
    /* If few packets are in flight, the first six retransmissions come every 200 ms. With doubling pauses, three lost
       packets in a row would silence a peer for longer than its timeout. */
    set_socket_option(fd, IPPROTO_TCP, TCP_THIN_LINEAR_TIMEOUTS, 1);
    set_socket_option(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
    set_socket_option(fd, IPPROTO_TCP, TCP_KEEPIDLE, KEEPALIVE_IDLE_S);
    set_socket_option(fd, IPPROTO_TCP, TCP_KEEPINTVL, KEEPALIVE_INTERVAL_S);
    set_socket_option(fd, IPPROTO_TCP, TCP_KEEPCNT, KEEPALIVE_PROBES);
}

/* The number of SYN retransmissions. It limits a connect attempt to about 7 s, for callers without a timer. */
#define CONNECT_RETRIES 2

int socket_connect(const struct sockaddr_storage *address)
{
    int fd = socket(address->ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) return -1;
    connection_set_options(fd);
    set_socket_option(fd, IPPROTO_TCP, TCP_SYNCNT, CONNECT_RETRIES);

    int status = connect(fd, (const struct sockaddr *)address, os_address_size(address));
    if (status == 0 || errno == EINPROGRESS || errno == EINTR) return fd;

    int number = errno;
    close(fd);
    errno = number;
    return -1;
}

bool socket_connect_is_done(int fd)
{
    struct pollfd ready = {.fd = fd, .events = POLLOUT};
    return poll(&ready, 1, 0) > 0;
}

/* Returns true if the socket is connected to itself, which can happen when connecting to an unused local port (RFC 9293
   §3.5, simultaneous open). */
static bool is_self_connected(int fd)
{
    struct sockaddr_storage own = {0}, peer = {0};
    socklen_t own_size = sizeof own, peer_size = sizeof peer;
    if (getsockname(fd, (struct sockaddr *)&own, &own_size) != 0) return false;
    if (getpeername(fd, (struct sockaddr *)&peer, &peer_size) != 0) return false;
    return own_size == peer_size && memcmp(&own, &peer, own_size) == 0;
}

int socket_connect_error(int fd)
{
    int number = 0;
    socklen_t size = sizeof number;
    if (getsockopt(fd, SOL_SOCKET, SO_ERROR, &number, &size) != 0) return errno;
    return number == 0 && is_self_connected(fd) ? ECONNREFUSED : number;
}

void connection_reset_when_closed(int fd)
{
    struct linger at_once = {.l_onoff = 1, .l_linger = 0};
    setsockopt(fd, SOL_SOCKET, SO_LINGER, &at_once, sizeof at_once);
}

static ssize_t plain_receive(struct os_connection *connection, void *data, size_t size)
{
    return TEMP_FAILURE_RETRY(recv(connection->fd, data, size, 0));
}

static ssize_t plain_send(struct os_connection *connection, const struct bytes *parts, size_t part_count)
{
    struct iovec vectors[CONNECTION_PARTS_MAX];
    struct msghdr message = {.msg_iov = vectors, .msg_iovlen = part_count};
    for (size_t i = 0; part_count > 1 && i < part_count; i++) {
        vectors[i] = (struct iovec){.iov_base = (void *)parts[i].data, .iov_len = parts[i].size};
    }
    return TEMP_FAILURE_RETRY(part_count == 1 ? send(connection->fd, parts->data, parts->size, MSG_NOSIGNAL)
                                              : sendmsg(connection->fd, &message, MSG_NOSIGNAL));
}

static size_t plain_buffered_bytes(const struct os_connection *connection)
{
    (void)connection;
    return 0;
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
        .buffered_bytes = plain_buffered_bytes,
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

/* ---- addresses ---- */

static void add_socket_address(struct os_addresses *addresses, const void *address, size_t size, uint16_t port)
{
    if (addresses->count == NET_ADDRESSES_MAX) return;
    struct sockaddr_storage *next = &addresses->at[addresses->count];
    memset(next, 0, sizeof *next);
    memcpy(next, address, size);
    if (next->ss_family == AF_INET) {
        ((struct sockaddr_in *)next)->sin_port = htons(port);
    } else {
        ((struct sockaddr_in6 *)next)->sin6_port = htons(port);
    }
    for (size_t i = 0; i < addresses->count; i++) {
        if (memcmp(&addresses->at[i], next, sizeof *next) == 0) return;
    }
    addresses->count++;
}

void os_addresses_resolved(const struct addrinfo *found, uint16_t port, struct os_addresses *out)
{
    out->count = 0;
    for (; found != NULL; found = found->ai_next) {
        if (found->ai_family != AF_INET && found->ai_family != AF_INET6) continue;
        if (found->ai_addrlen > sizeof(struct sockaddr_storage)) continue;
        add_socket_address(out, found->ai_addr, found->ai_addrlen, port);
    }
}

bool os_addresses_numeric(const char *host, uint16_t port, struct os_addresses *out)
{
    out->count = 0;
    if (strchr(host, '/') != NULL) {
        struct sockaddr_un *address = (struct sockaddr_un *)&out->at[0];
        if (strlen(host) >= sizeof address->sun_path) return false;
        *address = (struct sockaddr_un){.sun_family = AF_UNIX};
        memcpy(address->sun_path, host, strlen(host));
        out->count = 1;
        return true;
    }
    if (strcasecmp(host, "localhost") == 0) {
        struct sockaddr_in v4 = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
        struct sockaddr_in6 v6 = {.sin6_family = AF_INET6, .sin6_addr = in6addr_loopback};
        add_socket_address(out, &v4, sizeof v4, port);
        add_socket_address(out, &v6, sizeof v6, port);
        return true;
    }

    char text[NET_ADDRESS_TEXT_BYTES];
    size_t size = strlen(host);
    bool brackets = size > 2 && host[0] == '[' && host[size - 1] == ']';
    if (brackets) {
        host++;
        size -= 2;
    }
    if (size == 0 || size >= sizeof text) return false;
    memcpy(text, host, size);
    text[size] = 0;
    struct addrinfo hints = {
        .ai_flags = AI_NUMERICHOST, .ai_family = brackets ? AF_INET6 : AF_UNSPEC, .ai_socktype = SOCK_STREAM};
    struct addrinfo *found = NULL;
    if (getaddrinfo(text, NULL, &hints, &found) != 0) return false;
    os_addresses_resolved(found, port, out);
    freeaddrinfo(found);
    return out->count > 0;
}

int os_addresses_to_listen(const char *host, uint16_t port, struct os_addresses *out)
{
    if (os_addresses_numeric(host, port, out)) return 0;
    struct addrinfo hints = {.ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM, .ai_flags = AI_PASSIVE};
    struct addrinfo *found = NULL;
    int status = getaddrinfo(host, NULL, &hints, &found);
    if (status != 0) return status;
    os_addresses_resolved(found, port, out);
    freeaddrinfo(found);
    return 0;
}

socklen_t os_address_size(const struct sockaddr_storage *address)
{
    if (address->ss_family == AF_UNIX) return sizeof(struct sockaddr_un);
    return address->ss_family == AF_INET ? sizeof(struct sockaddr_in) : sizeof(struct sockaddr_in6);
}

uint16_t os_address_port(const struct sockaddr_storage *address)
{
    if (address->ss_family == AF_UNIX) return 0;
    return address->ss_family == AF_INET ? ntohs(((const struct sockaddr_in *)address)->sin_port)
                                         : ntohs(((const struct sockaddr_in6 *)address)->sin6_port);
}

void os_address_format(const struct sockaddr_storage *address, char out[NET_ADDRESS_TEXT_BYTES])
{
    if (address->ss_family == AF_UNIX) {
        snprintf(out, NET_ADDRESS_TEXT_BYTES, "unix");
        return;
    }
    char host[INET6_ADDRSTRLEN] = "?";
    unsigned port = os_address_port(address);
    if (address->ss_family == AF_INET) {
        inet_ntop(AF_INET, &((const struct sockaddr_in *)address)->sin_addr, host, sizeof host);
        snprintf(out, NET_ADDRESS_TEXT_BYTES, "%s:%u", host, port);
        return;
    }
    const struct sockaddr_in6 *v6 = (const struct sockaddr_in6 *)address;
    if (IN6_IS_ADDR_V4MAPPED(&v6->sin6_addr)) {
        inet_ntop(AF_INET, v6->sin6_addr.s6_addr + 12, host, sizeof host);
        snprintf(out, NET_ADDRESS_TEXT_BYTES, "%s:%u", host, port);
        return;
    }
    inet_ntop(AF_INET6, &v6->sin6_addr, host, sizeof host);
    char zone[IF_NAMESIZE + 1] = "";
    if (v6->sin6_scope_id != 0 && if_indextoname(v6->sin6_scope_id, zone + 1) != NULL) zone[0] = '%';
    snprintf(out, NET_ADDRESS_TEXT_BYTES, "[%s%s]:%u", host, zone[0] == '%' ? zone : "", port);
}

bool os_socket_has_host(int fd, const char *address)
{
    struct sockaddr_storage own = {0};
    socklen_t size = sizeof own;
    if (getsockname(fd, (struct sockaddr *)&own, &size) != 0) return false;

    char text[NET_ADDRESS_TEXT_BYTES];
    os_address_format(&own, text);
    return bytes_equal(address_host(text), address_host(address));
}

/* ---- listeners ---- */

struct listener {
    struct listeners *all;
    listener_accepted *accepted;
    void *user;
    LIST_ENTRY(listener) in_all;
    int fd;
    int files_end; /* an accepted connection is rejected if its descriptor number is at least this */
    bool closed;
    uint16_t port;
    struct sockaddr_storage address;
    uv_poll_t poll;
};

struct listeners {
    struct os_loop *loop;
    struct logger *logger;
    bool (*free_fd)(void *user);
    void *user;
    LIST_HEAD(, listener) open;
    size_t references; /* held by the creator and by libuv's handles */
    bool paused;
    bool pause_logged; /* the pause in accepting has been logged; cleared when a connection is accepted */
    uv_timer_t timer;
};

static void listeners_unref(struct listeners *all)
{
    CHECK(all->references > 0);
    if (--all->references == 0) mem_free(all);
}

/* ---- accepting connections ---- */

static void listener_ready(uv_poll_t *poll, int status, int events);

static void poll_listener(struct listener *listener, bool watched)
{
    if (watched) {
        CHECK(uv_poll_start(&listener->poll, UV_READABLE, listener_ready) == 0);
    } else {
        uv_poll_stop(&listener->poll);
    }
}

static void resume_accepting(uv_timer_t *timer)
{
    struct listeners *all = timer->data;
    struct listener *listener;
    all->paused = false;
    LIST_FOREACH (listener, &all->open, in_all) poll_listener(listener, true);
}

/* Returns the number of files that the process may have open. */
static int open_files_max(void)
{
    struct rlimit limit;
    return getrlimit(RLIMIT_NOFILE, &limit) != 0 || limit.rlim_cur > INT_MAX ? INT_MAX : (int)limit.rlim_cur;
}

static void pause_accepting(struct listeners *all, int number)
{
    struct listener *listener;
    if (!all->pause_logged && number == EMFILE) {
        logger_warn(all->logger, "too many open files, paused accepting connections", "limit=%d remedy=\"%s\"",
                    open_files_max(), OS_OPEN_FILES_REMEDY);
    } else if (!all->pause_logged) {
        logger_warn(all->logger, "accepting connections failed", "error=\"%s\" retry_ms=%d", strerror(number),
                    LISTENER_PAUSE_MS);
    }
    all->pause_logged = true;
    if (all->paused) return;
    all->paused = true;
    LIST_FOREACH (listener, &all->open, in_all) poll_listener(listener, false);
    CHECK(uv_timer_start(&all->timer, resume_accepting, LISTENER_PAUSE_MS, 0) == 0);
}

/* Returns the descriptor number from which accepted connections are rejected, so that `reserved_fds` descriptors stay
   free. Comparing numbers suffices, because a new descriptor always gets the lowest free number (POSIX, 'File
   Descriptor Allocation'). */
static int files_end(uint32_t reserved_fds)
{
    uint32_t all = (uint32_t)open_files_max();
    return (int)(all - (reserved_fds < all / 2 ? reserved_fds : all / 2));
}

int socket_lower_fd(int fd)
{
    int moved = fcntl(fd, F_DUPFD_CLOEXEC, 0);
    if (moved < 0) return fd;
    close(moved < fd ? fd : moved);
    return moved < fd ? moved : fd;
}

static void reject_over_fd_limit(struct listener *listener, int fd)
{
    int limit = open_files_max();
    logger_warn(listener->all->logger, "too many open files, rejecting connections",
                "limit=%d reserved=%d remedy=\"%s\"", limit, limit - listener->files_end, OS_OPEN_FILES_REMEDY);
    connection_reset_when_closed(fd);
    close(fd);
}

static void handle_accepted_socket(struct listener *listener, int fd, const struct sockaddr_storage *peer)
{
    char text[NET_ADDRESS_TEXT_BYTES];
    while (fd >= listener->files_end && listener->all->free_fd(listener->all->user)) fd = socket_lower_fd(fd);
    if (fd >= listener->files_end) {
        reject_over_fd_limit(listener, fd);
        return;
    }
    os_address_format(peer, text);
    listener->all->pause_logged = false;
    os_loop_note_event(listener->all->loop);
    listener->accepted(listener->user, fd, text);
}

/* Accepts up to `max` pending connections. */
static void accept_backlog(struct listener *listener, int max)
{
    for (int i = 0; i < max && !listener->closed; i++) {
        struct sockaddr_storage peer = {0};
        socklen_t size = sizeof peer;
        int fd = accept4(listener->fd, (struct sockaddr *)&peer, &size, SOCK_NONBLOCK | SOCK_CLOEXEC);
        if (fd >= 0) {
            handle_accepted_socket(listener, fd, &peer);
        } else if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM) {
            pause_accepting(listener->all, errno);
            return;
        } else if (errno == EAGAIN || errno == EWOULDBLOCK) {
            return;
        }
        /* Any other error affects only one connection, which has already been dropped. */
    }
}

static void listener_ready(uv_poll_t *poll, int status, int events)
{
    struct listener *listener = poll->data;
    (void)events;
    if (status < 0) {
        pause_accepting(listener->all, EIO);
    } else {
        accept_backlog(listener, LISTENER_ACCEPTS_PER_EVENT);
    }
}

/* ---- opening and closing ---- */

static bool accepts_connections(const struct sockaddr_storage *address)
{
    int fd = socket(address->ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) return false;
    /* With EAGAIN, the listener's backlog is full. With EPROTOTYPE, a socket of another type is bound there. */
    bool accepts = connect(fd, (const struct sockaddr *)address, os_address_size(address)) == 0 || errno == EAGAIN ||
                   errno == EPROTOTYPE;
    close(fd);
    return accepts;
}

/* Unlinks a Unix socket's file, unless a process still listens on it. */
static void remove_socket(const struct sockaddr_storage *address)
{
    const char *path = ((const struct sockaddr_un *)address)->sun_path;
    struct stat status;
    bool is_socket = address->ss_family == AF_UNIX && lstat(path, &status) == 0 && S_ISSOCK(status.st_mode);
    if (is_socket && !accepts_connections(address)) unlink(path);
}

/* Returns a socket that listens on the address, or -1 with errno. */
static int listen_on(const struct sockaddr_storage *address)
{
    remove_socket(address);
    int fd = socket(address->ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) return -1;
    /* Allow binding right after a restart, when connections of the previous process may still be in TIME_WAIT. */
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    /* Make "::" accept IPv4 connections too, regardless of the system's default. */
    if (address->ss_family == AF_INET6) setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &(int){0}, sizeof(int));
    connection_set_options(fd); /* accepted connections inherit the options */
    if (bind(fd, (const struct sockaddr *)address, os_address_size(address)) == 0 &&
        listen(fd, LISTENER_BACKLOG) == 0) {
        return fd;
    }
    int number = errno;
    close(fd);
    errno = number;
    return -1;
}

static enum error listen_failed(const char *host, uint16_t port, const char *cause, enum error error,
                                char text[static ERROR_TEXT_BYTES])
{
    return error_format(text, error, "listen on %s port %u: %s", host, port, cause);
}

/* Returns what the error of bind means to an operator, or NULL if strerror says it all. */
static const char *bind_error_meaning(int number)
{
    switch (number) {
    case EADDRNOTAVAIL:
        return "This host doesn't have that address: its network isn't up yet, or its address has changed";
    case EADDRINUSE:
        return "Another process has that port, which may be this node itself, if it is already running";
    case EACCES:
        return "This user isn't allowed to use that port";
    default:
        return NULL;
    }
}

enum error listener_open(struct listeners *listeners, const char *host, uint16_t port, uint32_t reserved_fds,
                         listener_accepted *accepted, void *user, struct listener **out,
                         char text[static ERROR_TEXT_BYTES])
{
    struct os_addresses addresses;
    int status = os_addresses_to_listen(host, port, &addresses);
    if (status != 0) return listen_failed(host, port, gai_strerror(status), ERR_NETWORK, text);

    int fd = -1, number = EADDRNOTAVAIL;
    for (size_t i = 0; i < addresses.count && fd < 0; i++) {
        fd = listen_on(&addresses.at[i]);
        /* If all addresses fail, report the first one's error. Later errors are less useful: "::1" always fails on a
           host without IPv6. */
        if (fd < 0 && i == 0) number = errno;
        if (fd < 0 && number == EADDRINUSE) break;
    }
    if (fd < 0) {
        enum error error = number == EADDRINUSE                  ? ERR_ADDRESS_IN_USE
                           : number == EACCES || number == EPERM ? ERR_NO_PERMISSION
                                                                 : ERR_NETWORK;
        const char *meaning = bind_error_meaning(number);
        if (meaning == NULL) return listen_failed(host, port, strerror(number), error, text);
        return error_format(text, error,
                            "listen on %s port %u: %s. %s. See 'A node can't listen' in docs/guides/troubleshooting.md",
                            host, port, strerror(number), meaning);
    }

    struct listener *listener = mem_alloc_zero(sizeof *listener);
    status = uv_poll_init(os_loop_uv(listeners->loop), &listener->poll, fd);
    if (status != 0) {
        close(fd);
        mem_free(listener);
        return listen_failed(host, port, uv_strerror(status), ERR_NETWORK, text);
    }
    struct sockaddr_storage own = {0};
    socklen_t own_size = sizeof own;
    CHECK(getsockname(fd, (struct sockaddr *)&own, &own_size) == 0);
    listener->all = listeners;
    listener->accepted = accepted;
    listener->user = user;
    listener->fd = fd;
    listener->files_end = files_end(reserved_fds);
    listener->port = os_address_port(&own);
    listener->address = own;
    listener->poll.data = listener;
    LIST_INSERT_HEAD(&listeners->open, listener, in_all);
    listeners->references++;
    if (!listeners->paused) poll_listener(listener, true);
    *out = listener;
    return ERR_OK;
}

uint16_t listener_port(const struct listener *listener)
{
    return listener->port;
}

int listener_files_end(const struct listener *listener)
{
    return listener->files_end;
}

static void listener_closed(uv_handle_t *handle)
{
    struct listener *listener = handle->data;
    listeners_unref(listener->all);
    mem_free(listener);
}

void listener_close(struct listener *listener, bool drains_backlog)
{
    CHECK(!listener->closed);
    if (drains_backlog) accept_backlog(listener, SOMAXCONN);
    listener->closed = true;
    LIST_REMOVE(listener, in_all);
    uv_close((uv_handle_t *)&listener->poll, listener_closed);
    close(listener->fd);
    remove_socket(&listener->address);
}

/* ---- all listeners of a loop ---- */

struct listeners *listeners_new(struct os_loop *loop, struct logger *logger, bool (*free_fd)(void *user), void *user)
{
    struct listeners *all = mem_alloc_zero(sizeof *all);
    all->loop = loop;
    all->logger = logger;
    all->free_fd = free_fd;
    all->user = user;
    all->references = 2; /* held by the caller and by the timer */
    CHECK(uv_timer_init(os_loop_uv(loop), &all->timer) == 0);
    all->timer.data = all;
    return all;
}

static void listeners_timer_closed(uv_handle_t *handle)
{
    listeners_unref(handle->data);
}

void listeners_free(struct listeners *listeners)
{
    CHECK(LIST_EMPTY(&listeners->open));
    uv_close((uv_handle_t *)&listeners->timer, listeners_timer_closed);
    listeners_unref(listeners);
}
