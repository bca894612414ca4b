#include "os/net/net.h"

#include <errno.h>
#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "os/net/dial.h"

#define READS_PER_EVENT 4            /* full buffers read per event before yielding to other streams */
#define READS_TO_END 256             /* maximum reads when draining a broken stream; enough for any socket buffer */
#define QUEUE_KEPT_BYTES (64 * 1024) /* a send queue larger than this is freed once it is empty */

/*
 * The states of a stream:
 *
 *   net_connect -> CONNECTING --> closed, if the dial fails (dial.h)
 *                    |
 *   accepted -----> OPEN --> net_close: flushes the queue --> ENDED: waits for the peer's EOF --> GONE
 *                    |
 *                    +-----> EOF, an error, or net_abort ---------------------------------------> GONE
 *
 * A GONE stream is freed once nothing refers to it; see free_stream_if_unused.
 */
enum stream_state { CONNECTING, OPEN, ENDED, GONE };

struct net_stream {
    struct os_net *net;
    struct net *port; /* the network interface (port/net.h) that dialed or accepted the stream */
    const struct net_stream_handler *handler; /* NULL before net_attach, and after the user has closed the stream */
    void *user;
    LIST_ENTRY(net_stream) in_net;      /* in net->streams, until GONE */
    TAILQ_ENTRY(net_stream) in_closing; /* in net->closing, from when `closing` is set until GONE */

    struct os_connection connection;
    time_ns handshake_cpu_time;
    enum stream_state state;
    int watched;      /* events that libuv watches for us */
    bool poll_exists; /* `poll` is in use: from uv_poll_init until its close callback */
    bool paused;
    bool partitioned; /* a simulated partition began; the stream's deferred task will reset it */
    bool closing;     /* the user has closed the stream; queued bytes are still sent */
    bool broken;      /* the socket has failed; data that is still unread is delivered before the `closed` callback */
    bool reset;       /* a send has reported a TCP reset; recv won't report it again, and returns EOF instead */
    bool peer_ended;  /* EOF was received */
    uint64_t deadline_ms; /* when closing times out; 0 if there is no deadline */
    size_t dropped_bytes; /* bytes that arrived after net_close */
    uint64_t ended_ms;    /* when we shut down the sending direction */

    struct buffer queue;
    size_t queue_sent; /* bytes at the front of `queue` that were already sent */

    uv_poll_t poll;
    struct os_task task;
    struct dial *dial; /* until the callback that ends the attempt has returned */
};

struct net_listener {
    struct os_port *port;
    struct listener *socket;
    const struct net_listener_handler *handler;
    void *user;
    LIST_ENTRY(net_listener) in_net;
};

struct os_port {
    struct net port;
    struct os_net *net;
    struct handshakes *dialed, *accepted; /* schedulers of outbound and inbound TLS handshakes; NULL for plaintext */
    bool partitioned;
    SLIST_ENTRY(os_port) in_secured;
};

struct os_net {
    struct os_port plain;
    SLIST_HEAD(, os_port) secured;
    struct os_loop *loop;
    struct logger *logger;
    LIST_HEAD(, net_stream) streams;
    TAILQ_HEAD(, net_stream) closing; /* oldest first */
    struct resolver resolver;
    struct listeners *sockets;
    LIST_HEAD(, net_listener) listeners;
    size_t stream_count, closing_count;
    size_t references;         /* held by the creator, by libuv's handles, and by each stream */
    uv_timer_t deadline_timer; /* fires at the earliest deadline of any stream */
    uint8_t received[NET_RECEIVE_BYTES];
};

static void stream_ready(uv_poll_t *poll, int status, int events);

static void net_unref(struct os_net *net)
{
    CHECK(net->references > 0);
    if (--net->references > 0) return;
    while (!SLIST_EMPTY(&net->secured)) {
        struct os_port *port = SLIST_FIRST(&net->secured);
        SLIST_REMOVE_HEAD(&net->secured, in_secured);
        mem_free(port);
    }
    mem_free(net);
}

/* ---- stream lifecycle ---- */

static void net_run_stream_task(struct os_task *task);

static struct net_stream *net_stream_new(struct os_port *port, enum stream_state state)
{
    struct os_net *net = port->net;
    struct net_stream *stream = mem_alloc_zero(sizeof *stream);
    stream->net = net;
    stream->port = &port->port;
    stream->connection.fd = -1;
    stream->state = state;
    stream->task.run = net_run_stream_task;
    LIST_INSERT_HEAD(&net->streams, stream, in_net);
    net->stream_count++;
    net->references++;
    return stream;
}

static void free_stream_if_unused(struct net_stream *stream)
{
    if (stream->state != GONE || stream->poll_exists || stream->task.queued) return;
    dial_free(stream->dial);
    net_unref(stream->net);
    mem_free(stream);
}

static void stream_poll_closed(uv_handle_t *handle)
{
    struct net_stream *stream = handle->data;
    stream->poll_exists = false;
    free_stream_if_unused(stream);
}

static void close_socket(struct net_stream *stream)
{
    if (stream->connection.fd < 0) return;
    uv_close((uv_handle_t *)&stream->poll, stream_poll_closed);
    stream->connection.operations->close(&stream->connection);
    stream->watched = 0;
}

/*
 * Stops all activity on the stream. Its memory stays valid until the current libuv callback or task returns, so code
 * that invoked a handler can still inspect the stream's state.
 */
static void stream_teardown(struct net_stream *stream)
{
    CHECK(stream->state != GONE);
    stream->state = GONE;
    stream->handler = NULL;
    stream->deadline_ms = 0;
    LIST_REMOVE(stream, in_net);
    if (stream->closing) TAILQ_REMOVE(&stream->net->closing, stream, in_closing);
    stream->net->closing_count -= stream->closing;
    stream->net->stream_count--;
    buffer_free(&stream->queue);
    stream->queue_sent = 0;
    if (stream->dial != NULL) dial_cancel(stream->dial);
    close_socket(stream);
    /* Closing the poll handle normally frees the stream. If there is none yet, a deferred task frees it. */
    if (!stream->poll_exists) os_loop_defer(stream->net->loop, &stream->task);
}

/* Like stream_teardown, but sends a TCP reset. */
static void stream_reset(struct net_stream *stream)
{
    if (stream->connection.fd >= 0) connection_reset_when_closed(stream->connection.fd);
    stream_teardown(stream);
}

static void mark_closing(struct net_stream *stream)
{
    struct os_net *net = stream->net;
    if (stream->closing) return;
    if (net->closing_count == NET_CLOSING_MAX) stream_teardown(TAILQ_FIRST(&net->closing));
    TAILQ_INSERT_TAIL(&net->closing, stream, in_closing);
    net->closing_count++;
    stream->closing = true;
}

/* A closed stream waits for its peer, and no limit on connections counts it any more. If it kept its descriptor when
   they run out, a client that never closes its side could lock all others out. */
static bool drop_oldest_closing_stream(void *user)
{
    struct os_net *net = user;
    if (TAILQ_EMPTY(&net->closing)) return false;
    stream_teardown(TAILQ_FIRST(&net->closing));
    return true;
}

static void partition_stream(struct net_stream *stream)
{
    stream->partitioned = true;
    os_loop_defer(stream->net->loop, &stream->task);
}

static size_t queued_bytes(const struct net_stream *stream)
{
    return stream->queue.size - stream->queue_sent;
}

/* Makes libuv watch for the events that the stream can handle now. */
static void update_stream_poll(struct net_stream *stream)
{
    if (stream->connection.fd < 0) return;
    int events = 0;
    bool reads = !stream->peer_ended && (stream->closing || (stream->handler != NULL && !stream->paused));
    switch (stream->state) {
    case OPEN:
        if (stream->broken) break;
        if (reads && !stream->closing && stream->connection.operations->pending(&stream->connection)) {
            /* Read from a deferred task: TLS has buffered input, which polling the socket wouldn't report. */
            os_loop_defer(stream->net->loop, &stream->task);
        }
        events = (reads ? UV_READABLE : 0) | (queued_bytes(stream) > 0 ? UV_WRITABLE : 0);
        break;
    case ENDED:
        events = UV_READABLE;
        break;
    case CONNECTING:
    case GONE:
        break;
    }
    if (events == stream->watched) return;
    stream->watched = events;
    if (events == 0) {
        uv_poll_stop(&stream->poll);
    } else {
        CHECK(uv_poll_start(&stream->poll, events, stream_ready) == 0);
    }
}

static void expire_stream_deadlines(uv_timer_t *timer)
{
    struct os_net *net = timer->data;
    uint64_t now_ms = uv_now(os_loop_uv(net->loop)), next_ms = 0;
    for (struct net_stream *stream = LIST_FIRST(&net->streams), *next; stream != NULL; stream = next) {
        next = LIST_NEXT(stream, in_net);
        if (stream->deadline_ms == 0) continue;
        if (stream->deadline_ms <= now_ms) {
            stream_reset(stream);
            free_stream_if_unused(stream);
        } else if (next_ms == 0 || stream->deadline_ms < next_ms) {
            next_ms = stream->deadline_ms;
        }
    }
    if (next_ms != 0) uv_timer_start(timer, expire_stream_deadlines, next_ms - now_ms, 0);
}

static void set_stream_deadline(struct net_stream *stream, uint64_t in_ms)
{
    uv_timer_t *timer = &stream->net->deadline_timer;
    stream->deadline_ms = uv_now(timer->loop) + in_ms;
    if (!uv_is_active((uv_handle_t *)timer) || uv_timer_get_due_in(timer) > in_ms) {
        uv_timer_start(timer, expire_stream_deadlines, in_ms, 0);
    }
}

/* Reports EOF or an error to the stream's handler. */
static void report_stream_closed(struct net_stream *stream, enum net_close_reason reason)
{
    const struct net_stream_handler *handler = stream->handler;
    void *user = stream->user;
    if (reason == NET_CLOSED_BY_PEER && !stream->broken && handler != NULL && handler->ended != NULL) {
        stream->peer_ended = true;
        update_stream_poll(stream);
        handler->ended(user);
        return;
    }
    if (reason == NET_CLOSED_BY_PEER && !stream->broken && queued_bytes(stream) > 0) {
        /* Keep sending the queued bytes: the peer may have only half-closed the connection, and still be waiting for
           the response. */
        stream->handler = NULL;
        mark_closing(stream);
        stream->peer_ended = true;
        set_stream_deadline(stream, NET_CLOSE_SEND_MS);
        update_stream_poll(stream);
    } else {
        stream_teardown(stream);
    }
    if (handler != NULL && handler->closed != NULL) handler->closed(user, reason);
}

/* Returns true if the stream is open, has no error, and hasn't been closed by its owner. */
static bool stream_is_live(const struct net_stream *stream)
{
    return stream->state == OPEN && !stream->closing && !stream->broken;
}

/* ---- receiving ---- */

static ssize_t stream_receive(struct net_stream *stream)
{
    struct os_connection *connection = &stream->connection;
    UNPOISON(stream->net->received, NET_RECEIVE_BYTES);
    return connection->operations->receive(connection, stream->net->received, NET_RECEIVE_BYTES);
}

/* Returns the close reason after a failed receive. With TLS 1.3, a server's rejection of our certificate arrives only
   after the handshake, so it shows up here. That case is reported as NET_UNTRUSTED. */
static enum net_close_reason stream_failure_reason(struct net_stream *stream)
{
    const char *why = stream->connection.operations->failure(&stream->connection);
    if (why == NULL) return NET_RESET;
    snprintf(stream->port->error_text, sizeof stream->port->error_text, "%s", why);
    return NET_UNTRUSTED;
}

static void deliver_received(struct net_stream *stream, ssize_t size)
{
    if (stream->handler->received == NULL) return;
    uint8_t *received = stream->net->received;
    POISON(received + size, NET_RECEIVE_BYTES - (size_t)size);
    stream->handler->received(stream->user, bytes_of(received, (size_t)size));
    POISON(received, (size_t)size);
}

static void read_ready(struct net_stream *stream)
{
    for (int i = 0; i < READS_PER_EVENT; i++) {
        ssize_t size = stream_receive(stream);
        if (size < 0 && connection_would_block(errno)) return;
        if (size <= 0) {
            report_stream_closed(stream, size == 0 ? NET_CLOSED_BY_PEER : stream_failure_reason(stream));
            return;
        }
        deliver_received(stream, size);
        /* A short read has drained the socket, so skip the next recv. */
        if (size < NET_RECEIVE_BYTES || !stream_is_live(stream) || stream->paused) break;
    }
    update_stream_poll(stream);
}

/* Delivers the data that arrived before the stream broke, then reports the error. */
static void read_to_end(struct net_stream *stream)
{
    stream->broken = true;
    for (int i = 0; i < READS_TO_END && !stream->paused; i++) {
        ssize_t size = stream_receive(stream);
        if (size < 0 && connection_would_block(errno)) break;
        if (size <= 0) {
            report_stream_closed(stream,
                                 size == 0 && !stream->reset ? NET_CLOSED_BY_PEER : stream_failure_reason(stream));
            return;
        }
        deliver_received(stream, size);
        if (stream->state != OPEN || stream->closing) return;
    }
    report_stream_closed(stream, NET_RESET);
}

/* Reads and drops what the peer sends after net_close. */
static void discard_received(struct net_stream *stream)
{
    ssize_t size = stream_receive(stream);
    if (size < 0 && connection_would_block(errno)) return;
    if (size > 0) {
        stream->dropped_bytes += (size_t)size;
        uint64_t waited_ms = uv_now(stream->net->deadline_timer.loop) - stream->ended_ms;
        if (stream->dropped_bytes > NET_CLOSE_DROP_BYTES) {
            stream_reset(stream);
        } else if (stream->state == ENDED && waited_ms + NET_CLOSE_DROP_MS < NET_CLOSE_DROP_ALL_MS) {
            set_stream_deadline(stream, NET_CLOSE_DROP_MS);
        }
    } else if (size < 0 || stream->state == ENDED) {
        stream_teardown(stream);
    } else {
        stream->peer_ended = true;
        update_stream_poll(stream);
    }
}

/* ---- sending ---- */

/* Sends as much as the kernel accepts, and sets *sent to the number of bytes. Returns false if the stream is broken. */
static bool send_parts(struct net_stream *stream, const struct bytes *parts, size_t part_count, size_t *sent)
{
    *sent = 0;
    while (part_count > 0) {
        size_t count = 0, wanted = 0;
        for (; count < part_count && count < CONNECTION_PARTS_MAX; count++) wanted += parts[count].size;
        struct os_connection *connection = &stream->connection;
        ssize_t taken = wanted > 0 ? connection->operations->send(connection, parts, count) : 0;
        if (taken < 0) {
            if (connection_would_block(errno)) return true;
            stream->reset = errno != EPIPE; /* EPIPE means that the peer had already closed the connection cleanly */
            return false;
        }
        *sent += (size_t)taken;
        if ((size_t)taken < wanted) return true;
        parts += count;
        part_count -= count;
    }
    return true;
}

/* Sends as many queued bytes as the kernel accepts. Returns false if the stream is broken. */
static bool send_queued(struct net_stream *stream)
{
    struct bytes rest = bytes_of(stream->queue.data + stream->queue_sent, queued_bytes(stream));
    size_t sent;
    if (!send_parts(stream, &rest, 1, &sent)) return false;
    stream->queue_sent += sent;
    if (queued_bytes(stream) == 0) {
        buffer_clear(&stream->queue);
        stream->queue_sent = 0;
        if (stream->queue.capacity > QUEUE_KEPT_BYTES) buffer_free(&stream->queue);
    }
    update_stream_poll(stream);
    return true;
}

static void append_to_queue(struct net_stream *stream, const struct bytes *parts, size_t part_count, size_t sent)
{
    if (stream->queue_sent > stream->queue.size / 2) {
        buffer_consume(&stream->queue, stream->queue_sent);
        stream->queue_sent = 0;
    }
    for (size_t i = 0; i < part_count; i++) {
        size_t skip = sent < parts[i].size ? sent : parts[i].size;
        sent -= skip;
        if (parts[i].size > skip) buffer_append(&stream->queue, parts[i].data + skip, parts[i].size - skip);
    }
}

static void net_port_write(struct net_stream *stream, const struct bytes *parts, size_t part_count)
{
    CHECK(stream->state != GONE && !stream->closing);
    if (stream->broken) return;
    size_t sent = 0;
    if (stream->state == OPEN && queued_bytes(stream) == 0 && !send_parts(stream, parts, part_count, &sent)) {
        stream->broken = true;
        update_stream_poll(stream);
        os_loop_defer(stream->net->loop, &stream->task);
        return;
    }
    append_to_queue(stream, parts, part_count, sent);
    update_stream_poll(stream);
}

static void write_ready(struct net_stream *stream)
{
    if (!send_queued(stream)) {
        read_to_end(stream);
        return;
    }
    if (queued_bytes(stream) == 0 && stream->handler->drained != NULL) stream->handler->drained(stream->user);
}

/* ---- closing ---- */

/* Shuts down the sending direction. Call it only when the send queue is empty. */
static void shut_down_sending(struct net_stream *stream)
{
    if (!stream->connection.operations->end(&stream->connection) || stream->peer_ended) {
        stream_teardown(stream);
        return;
    }
    stream->state = ENDED;
    buffer_free(&stream->queue);
    stream->ended_ms = uv_now(stream->net->deadline_timer.loop);
    set_stream_deadline(stream, NET_CLOSE_DROP_MS);
    update_stream_poll(stream);
}

static void net_port_close(struct net_stream *stream)
{
    CHECK(stream->state != GONE && !stream->closing);
    stream->handler = NULL;
    mark_closing(stream);
    if (stream->broken || (stream->state == CONNECTING && queued_bytes(stream) == 0)) {
        stream_teardown(stream);
    } else if (stream->state == OPEN && queued_bytes(stream) == 0) {
        shut_down_sending(stream);
    } else {
        set_stream_deadline(stream, NET_CLOSE_SEND_MS);
        update_stream_poll(stream);
    }
}

static void net_port_abort(struct net_stream *stream)
{
    CHECK(stream->state != GONE && !stream->closing);
    stream_reset(stream);
}

static void closing_ready(struct net_stream *stream, int status, int events)
{
    if (status < 0) {
        stream_teardown(stream);
        return;
    }
    if (events & UV_READABLE) discard_received(stream);
    if (stream->state != OPEN || !(events & UV_WRITABLE)) return;
    if (!send_queued(stream)) {
        stream_teardown(stream);
    } else if (queued_bytes(stream) == 0) {
        shut_down_sending(stream);
    }
}

/* ---- connecting ---- */

/* Makes libuv watch the connection for the stream. If that fails, closes the connection and returns false. */
static bool adopt_connection(struct net_stream *stream, struct os_connection connection)
{
    if (uv_poll_init(os_loop_uv(stream->net->loop), &stream->poll, connection.fd) != 0) {
        connection.operations->close(&connection);
        return false;
    }
    stream->poll.data = stream;
    stream->poll_exists = true;
    stream->connection = connection;
    return true;
}

static struct net_lookup net_port_lookup(const struct net_stream *stream)
{
    if (stream->dial == NULL) return (struct net_lookup){.failure = NET_CONNECT_FAILED}; /* a simulated partition */
    return dial_report(stream->dial, stream->port->error_text);
}

static void stream_dialed(void *user, struct os_connection connection)
{
    struct net_stream *stream = user;
    if (connection.fd < 0 || !adopt_connection(stream, connection)) {
        report_stream_closed(stream, net_port_lookup(stream).failure);
        return;
    }

    /* Bytes queued while connecting needn't be sent here: the socket is writable, so libuv reports that at once, and
       write_ready sends them. */
    stream->state = OPEN;
    update_stream_poll(stream);
    if (!stream->closing && stream->handler->connected != NULL) stream->handler->connected(stream->user);
    dial_free(stream->dial);
    stream->dial = NULL;
}

static struct net_stream *net_port_connect(struct net *port, const char *host, const char *address, uint16_t tcp_port,
                                           const struct net_stream_handler *handler, void *user)
{
    struct os_port *own = CONTAINER_OF(port, struct os_port, port);
    struct net_stream *stream = net_stream_new(own, CONNECTING);
    stream->handler = handler;
    stream->user = user;
    if (own->partitioned) {
        partition_stream(stream);
        return stream;
    }

    stream->dial = dial_start(&(struct dial_request){.loop = own->net->loop,
                                                     .resolver = &own->net->resolver,
                                                     .handshakes = own->dialed,
                                                     .host = host,
                                                     .address = address,
                                                     .port = tcp_port,
                                                     .done = stream_dialed,
                                                     .user = stream});
    return stream;
}

/* The stream's deferred task. Reports failures and buffered input that couldn't be reported when they were detected,
   because that would have called the handler reentrantly. */
static void net_run_stream_task(struct os_task *task)
{
    struct net_stream *stream = CONTAINER_OF(task, struct net_stream, task);
    if (stream->partitioned && stream->state != GONE) {
        if (stream->connection.fd >= 0) connection_reset_when_closed(stream->connection.fd);
        report_stream_closed(stream, stream->state == CONNECTING ? NET_CONNECT_FAILED : NET_RESET);
    } else if (stream->state == OPEN && stream->broken) {
        read_to_end(stream);
    } else if (stream_is_live(stream) && stream->handler != NULL && !stream->paused && !stream->peer_ended) {
        read_ready(stream);
    }
    free_stream_if_unused(stream);
}

static void stream_ready(uv_poll_t *poll, int status, int events)
{
    struct net_stream *stream = poll->data;
    os_loop_note_event(stream->net->loop);
    /* After a poll error, libuv stops watching the socket. The next recv or send returns the actual error. */
    if (status < 0) stream->watched = 0;
    if (stream->closing) {
        closing_ready(stream, status, events);
    } else if (status < 0) {
        read_to_end(stream);
    } else {
        if (events & UV_READABLE) read_ready(stream);
        if ((events & UV_WRITABLE) && stream_is_live(stream) && queued_bytes(stream) > 0) write_ready(stream);
    }
}

static void net_port_attach(struct net_stream *stream, const struct net_stream_handler *handler, void *user)
{
    CHECK(stream->state != GONE && !stream->closing);
    stream->handler = handler;
    stream->user = user;
    update_stream_poll(stream);
}

static time_ns net_port_handshake_cpu_time(const struct net_stream *stream)
{
    return stream->handshake_cpu_time;
}

static const char *net_port_common_name(const struct net_stream *stream)
{
    return stream->connection.fd >= 0 ? stream->connection.operations->common_name(&stream->connection) : NULL;
}

static bool net_port_is_from_own_address(const struct net_stream *stream, const char *peer)
{
    return os_socket_has_host(stream->connection.fd, peer);
}

static bool net_port_covers(struct net *net, const struct net_stream *stream, const char *host)
{
    CHECK(stream->connection.fd >= 0);
    return stream->connection.operations->covers(&stream->connection, host, net->error_text);
}

static bool net_port_exporter(const struct net_stream *stream, uint8_t out[static NET_EXPORTER_BYTES])
{
    return stream->connection.fd >= 0 && stream->connection.operations->exporter(&stream->connection, out);
}

static void net_port_pause(struct net_stream *stream, bool paused)
{
    CHECK(stream->state != GONE && !stream->closing);
    stream->paused = paused;
    update_stream_poll(stream);
}

/* ---- listening ---- */

/* Creates a stream for the connection, and passes it to the `accepted` callback. That callback may close and free the
   listener. */
static void accept_connection(struct net_listener *listener, struct os_connection connection, const char *peer,
                              time_ns handshake_cpu_time)
{
    struct net_stream *stream = net_stream_new(listener->port, OPEN);
    stream->handshake_cpu_time = handshake_cpu_time;
    if (!adopt_connection(stream, connection)) {
        stream_teardown(stream);
        free_stream_if_unused(stream);
        return;
    }
    listener->handler->accepted(listener->user, stream, peer);
    CHECK(stream->handler != NULL || stream->closing || stream->state == GONE);
}

static void accepted_handshake_done(void *user, const struct handshake_outcome *outcome)
{
    struct net_listener *listener = user;
    if (outcome->step == CONNECTION_READY) {
        accept_connection(listener, outcome->connection, outcome->peer, outcome->cpu_time);
    } else if (listener->handler->handshake_failed != NULL && outcome->cpu_time > 0) {
        listener->handler->handshake_failed(listener->user, outcome->peer, outcome->cpu_time);
    }
}

static void socket_accepted(void *user, int fd, const char *peer)
{
    struct net_listener *listener = user;
    if (listener->port->partitioned) {
        connection_reset_when_closed(fd);
        close(fd);
    } else if (listener->port->accepted == NULL) {
        accept_connection(listener, connection_plain(fd), peer, 0);
    } else {
        handshakes_begin(listener->port->accepted, fd, NULL, peer, accepted_handshake_done, listener);
    }
}

static void net_port_stop_listening(struct net_listener *listener)
{
    listener_close(listener->socket, listener->handler->drains_backlog);
    if (listener->port->accepted != NULL) handshakes_cancel_all(listener->port->accepted, listener);
    LIST_REMOVE(listener, in_net);
    mem_free(listener);
}

static enum error net_port_listen(struct net *port, const char *host, uint16_t tcp_port,
                                  const struct net_listener_handler *handler, void *user, struct net_listener **out)
{
    struct os_port *own = CONTAINER_OF(port, struct os_port, port);
    struct net_listener *listener = mem_alloc_zero(sizeof *listener);
    enum error error = listener_open(own->net->sockets, host, tcp_port, handler->reserved_fds, socket_accepted,
                                     listener, &listener->socket, port->error_text);
    if (error != ERR_OK) {
        mem_free(listener);
        return error;
    }
    if (own->accepted != NULL) handshakes_limit_fds(own->accepted, listener_files_end(listener->socket));
    listener->port = own;
    listener->handler = handler;
    listener->user = user;
    LIST_INSERT_HEAD(&own->net->listeners, listener, in_net);
    *out = listener;
    return ERR_OK;
}

static uint16_t net_port_listener_port(struct net_listener *listener)
{
    return listener_port(listener->socket);
}

/* ---- the port ---- */

static size_t net_port_queued_bytes(const struct net_stream *stream)
{
    size_t bytes = queued_bytes(stream);
    if (bytes == 0 || stream->state != OPEN) return bytes;
    return bytes + stream->connection.operations->buffered_bytes(&stream->connection);
}

static void net_port_limit_unsent(struct net_stream *stream, uint32_t bytes)
{
    setsockopt(stream->connection.fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &(int){(int)bytes}, sizeof(int));
}

static void net_port_limit_unread(struct net_stream *stream, uint32_t bytes)
{
    setsockopt(stream->connection.fd, SOL_SOCKET, SO_RCVBUF, &(int){(int)bytes}, sizeof(int));
}

/* Bytes in flight don't count. The peer's kernel acknowledges them within a round trip, whatever its process does. */
static size_t net_port_kernel_bytes(const struct net_stream *stream)
{
    int unsent_bytes = 0, unread_bytes = 0;
    ioctl(stream->connection.fd, SIOCOUTQNSD, &unsent_bytes);
    if (stream->paused) ioctl(stream->connection.fd, SIOCINQ, &unread_bytes);
    return (size_t)unsent_bytes + (size_t)unread_bytes;
}

static const struct net_operations operations = {
    .listen = net_port_listen,
    .listener_port = net_port_listener_port,
    .stop_listening = net_port_stop_listening,
    .connect = net_port_connect,
    .lookup = net_port_lookup,
    .attach = net_port_attach,
    .write = net_port_write,
    .queued_bytes = net_port_queued_bytes,
    .limit_unsent = net_port_limit_unsent,
    .limit_unread = net_port_limit_unread,
    .kernel_bytes = net_port_kernel_bytes,
    .pause = net_port_pause,
    .close = net_port_close,
    .abort = net_port_abort,
    .common_name = net_port_common_name,
    .is_from_own_address = net_port_is_from_own_address,
    .covers = net_port_covers,
    .handshake_cpu_time = net_port_handshake_cpu_time,
    .exporter = net_port_exporter,
};

struct os_net *os_net_new(struct os_loop *loop, struct logger *logger)
{
    struct os_net *net = mem_alloc_zero(sizeof *net);
    net->plain = (struct os_port){.port.operations = &operations, .net = net};
    net->loop = loop;
    net->logger = logger;
    net->references = 2; /* held by the caller and by the timer */
    TAILQ_INIT(&net->closing);
    net->sockets = listeners_new(loop, logger, drop_oldest_closing_stream, net);
    CHECK(uv_timer_init(os_loop_uv(loop), &net->deadline_timer) == 0);
    net->deadline_timer.data = net;
    return net;
}

struct net *os_net_port(struct os_net *net)
{
    return &net->plain.port;
}

struct net *os_net_secured_port(struct os_net *net, struct connection_security *security)
{
    struct os_port *port = mem_alloc(sizeof *port);
    *port = (struct os_port){.port.operations = &operations,
                             .port.secured = true,
                             .net = net,
                             .dialed = handshakes_new(net->loop, net->logger, security, HANDSHAKES_DIALED),
                             .accepted = handshakes_new(net->loop, net->logger, security, HANDSHAKES_ACCEPTED)};
    SLIST_INSERT_HEAD(&net->secured, port, in_secured);
    return &port->port;
}

void os_net_set_partitioned(struct net *port, bool partitioned)
{
    struct os_port *own = CONTAINER_OF(port, struct os_port, port);
    struct os_net *net = own->net;
    own->partitioned = partitioned;
    if (!partitioned) return;
    struct net_stream *stream;
    LIST_FOREACH (stream, &net->streams, in_net) {
        if (stream->port == port) partition_stream(stream);
    }
    struct net_listener *listener;
    LIST_FOREACH (listener, &net->listeners, in_net) {
        if (listener->port == own && own->accepted != NULL) handshakes_cancel_all(own->accepted, listener);
    }
}

size_t os_net_stream_count(const struct os_net *net)
{
    return net->stream_count;
}

static void net_timer_closed(uv_handle_t *handle)
{
    net_unref(handle->data);
}

void os_net_free(struct os_net *net)
{
    while (!LIST_EMPTY(&net->listeners)) net_port_stop_listening(LIST_FIRST(&net->listeners));
    listeners_free(net->sockets);
    while (!LIST_EMPTY(&net->streams)) {
        struct net_stream *stream = LIST_FIRST(&net->streams);
        if (stream->state == OPEN && !stream->broken && queued_bytes(stream) > 0) {
            struct bytes rest = bytes_of(stream->queue.data + stream->queue_sent, queued_bytes(stream));
            size_t sent;
            send_parts(stream, &rest, 1, &sent);
        }
        stream_teardown(stream);
        free_stream_if_unused(stream);
    }
    struct os_port *port;
    SLIST_FOREACH (port, &net->secured, in_secured) {
        handshakes_free(port->dialed);
        handshakes_free(port->accepted);
    }
    resolver_free(&net->resolver);
    uv_close((uv_handle_t *)&net->deadline_timer, net_timer_closed);
    net_unref(net);
}
