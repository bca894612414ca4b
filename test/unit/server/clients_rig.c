#include "clients_rig.h"

#include <malloc.h>

#include "api/etcd/watch_service.h"
#include "base/check.h"
#include "http/http2.h"

/* ---- memory ---- */

static size_t peak_bytes;

#ifdef __SANITIZE_ADDRESS__
/* From the sanitizer's <sanitizer/allocator_interface.h>, which gcc doesn't install. */
size_t __sanitizer_get_current_allocated_bytes(void);
int __sanitizer_install_malloc_and_free_hooks(void (*malloc_hook)(const volatile void *, size_t),
                                              void (*free_hook)(const volatile void *));

size_t rig_memory(void)
{
    return __sanitizer_get_current_allocated_bytes();
}

static void on_allocated(const volatile void *memory, size_t size)
{
    (void)memory;
    if (size >= 4096 && rig_memory() > peak_bytes)
        peak_bytes = rig_memory(); /* small allocations are frequent and don't matter */
}

static void on_freed(const volatile void *memory)
{
    (void)memory;
}

static void watch_memory(void)
{
    static bool watched;
    if (!watched) CHECK(__sanitizer_install_malloc_and_free_hooks(on_allocated, on_freed) != 0);
    watched = true;
}
#else
size_t rig_memory(void)
{
    struct mallinfo2 info = mallinfo2();
    return info.uordblks + info.hblkhd;
}

/* Without the sanitizer, only memory at the end of iterations is measured. */
static void watch_memory(void)
{
}
#endif

size_t rig_memory_peak(void)
{
    size_t peak = peak_bytes;
    peak_bytes = 0;
    return peak;
}

/* ---- the network ---- */

static struct client_socket *of(struct net_stream *stream)
{
    return (struct client_socket *)stream;
}

static void send_queued(struct client_socket *socket)
{
    size_t size = socket->queue.size < socket->room ? socket->queue.size : socket->room;
    if (size == 0) return;
    socket->received_bytes += size;
    if (!socket->forgets) buffer_append(&socket->received, socket->queue.data, size);
    buffer_consume(&socket->queue, size);
    if (socket->room != SIZE_MAX) socket->room -= size;
    if (socket->queue.size == 0) buffer_free(&socket->queue);
}

static enum error on_listen(struct net *net, const char *host, uint16_t port,
                            const struct net_listener_handler *handler, void *user, struct net_listener **out)
{
    (void)host, (void)port;
    struct clients_rig *rig = CONTAINER_OF(net, struct clients_rig, net);
    rig->listener = handler;
    rig->listener_user = user;
    *out = (struct net_listener *)rig;
    return ERR_OK;
}

static void on_stop_listening(struct net_listener *listener)
{
    ((struct clients_rig *)listener)->listener = NULL;
}

static void on_attach(struct net_stream *stream, const struct net_stream_handler *handler, void *user)
{
    of(stream)->handler = handler;
    of(stream)->user = user;
}

static void on_write(struct net_stream *stream, const struct bytes *parts, size_t part_count)
{
    struct client_socket *socket = of(stream);
    CHECK(socket->open);
    for (size_t i = 0; i < part_count; i++) buffer_append(&socket->queue, parts[i].data, parts[i].size);
    send_queued(socket);
}

static size_t on_queued_bytes(const struct net_stream *stream)
{
    return ((const struct client_socket *)stream)->queue.size;
}

static void on_pause(struct net_stream *stream, bool paused)
{
    CHECK(of(stream)->open);
    of(stream)->paused = paused;
}

static void on_close(struct net_stream *stream)
{
    struct client_socket *socket = of(stream);
    CHECK(socket->open);
    socket->open = false;
    socket->closing = true;
    socket->ended = socket->queue.size == 0;
}

static void on_abort(struct net_stream *stream)
{
    struct client_socket *socket = of(stream);
    CHECK(socket->open);
    socket->open = false;
    socket->reset = true;
    buffer_free(&socket->queue);
}

static const char *on_common_name(const struct net_stream *stream)
{
    return ((const struct client_socket *)stream)->common_name;
}

static const struct net_operations net_operations = {.listen = on_listen,
                                                     .stop_listening = on_stop_listening,
                                                     .attach = on_attach,
                                                     .write = on_write,
                                                     .queued_bytes = on_queued_bytes,
                                                     .pause = on_pause,
                                                     .close = on_close,
                                                     .abort = on_abort,
                                                     .common_name = on_common_name};

static time_ns on_now(struct loop *loop)
{
    return CONTAINER_OF(loop, struct clients_rig, loop)->now;
}

static const struct loop_operations loop_operations = {.now = on_now};

/* ---- the replog ---- */

static enum error on_submit(void *user, uint64_t number, const struct awaited_request *request)
{
    struct clients_rig *rig = user;
    CHECK(rig->request_count < RIG_REQUESTS_MAX);
    rig->requests[rig->request_count].request = number;
    rig->requests[rig->request_count].deadline = request->deadline;
    rig->requests[rig->request_count++].command = request->command;
    return ERR_OK;
}

/* Like the log (replog/apply_committed.c), applies only a limited amount in one loop iteration, and no command whose
   deadline has passed. Also completes the follow-up requests that this causes, as on a single node. */
static void answer_requests(struct clients_rig *rig)
{
    uint32_t count = 0;
    for (uint64_t begun = work_done(); count < rig->request_count && work_done() - begun < TXN_WORK_MAX; count++) {
        uint32_t i = count;
        struct kv_result result = {.error = rig->fixture.error};
        time_ns deadline = rig->requests[i].deadline;
        struct entry *command = rig->requests[i].command;
        if (command != NULL) {
            bool is_late = deadline != 0 && deadline <= rig->now;
            result = is_late ? (struct kv_result){.error = ERR_NO_LEADER} : fixture_apply(&rig->fixture, command);
            entry_unref(command);
            if (result.outcome != NULL) fixture_take_outcome(&rig->fixture);
        }
        result.request = rig->requests[i].request;
        connections_deliver_results(rig->clients, &(struct kv_results){.items = &result, .count = 1});
        kv_outcome_free(result.outcome);
    }
    rig->request_count -= count;
    memmove(rig->requests, rig->requests + count, rig->request_count * sizeof rig->requests[0]);
}

/* ---- the interface for tests ---- */

void rig_open(struct clients_rig *rig, uint64_t memory_max)
{
    *rig = (struct clients_rig){.net.operations = &net_operations, .loop.operations = &loop_operations};
    watch_memory();
    fixture_open(&rig->fixture);
    rig->now = 1000 * TIME_NS_PER_S;
    rig->config = (struct server_config){.listen = member_urls_of("host", 1),
                                         .member.election_timeout = TIME_NS_PER_S,
                                         .api_timeout = 7 * TIME_NS_PER_S,
                                         .value_bytes_max = API_VALUE_BYTES_MAX_DEFAULT,
                                         .streams_max = HTTP2_STREAMS_MAX_DEFAULT,
                                         .connections_max = RIG_SOCKETS_MAX,
                                         .connection_memory_max = memory_max,
                                         .idle_timeout = 300 * TIME_NS_PER_S};
    rig->ports = (struct server_ports){.net = &rig->net, .loop = &rig->loop, .logger = &logger_none};
    rig->authenticator = authenticator_new(&rig->fixture.api, &rig->loop, NULL, AUTH_TOKEN_TTL_DEFAULT);
    rig->clients = connections_new(&rig->config, &rig->ports, &rig->fixture.api, rig->authenticator, on_submit, rig);
    CHECK(connections_start(rig->clients) == ERR_OK);
}

void rig_close(struct clients_rig *rig)
{
    connections_free(rig->clients);
    authenticator_free(rig->authenticator);
    for (uint32_t i = 0; i < rig->request_count; i++) {
        if (rig->requests[i].command != NULL) entry_unref(rig->requests[i].command);
    }
    for (uint32_t i = 0; i < rig->socket_count; i++) {
        buffer_free(&rig->sockets[i].queue);
        buffer_free(&rig->sockets[i].received);
    }
    fixture_close(&rig->fixture);
}

struct client_socket *rig_connect(struct clients_rig *rig)
{
    CHECK(rig->socket_count < RIG_SOCKETS_MAX && rig->listener != NULL);
    struct client_socket *socket = &rig->sockets[rig->socket_count++];
    *socket = (struct client_socket){.rig = rig, .room = SIZE_MAX, .open = true};
    rig->listener->accepted(rig->listener_user, (struct net_stream *)socket, "client");
    return socket;
}

void socket_say(struct client_socket *socket, struct bytes bytes)
{
    CHECK(socket->open && !socket->paused);
    socket->handler->received(socket->user, bytes);
}

void socket_say_text(struct client_socket *socket, const char *text)
{
    socket_say(socket, bytes_of_string(text));
}

void socket_read(struct client_socket *socket, size_t bytes)
{
    bool queued = socket->queue.size > 0;
    socket->room = bytes;
    send_queued(socket);
    if (!queued || socket->queue.size > 0) return;
    socket->ended = socket->closing;
    if (socket->open) socket->handler->drained(socket->user);
}

const char *socket_take(struct client_socket *socket)
{
    buffer_append_byte(&socket->received, 0);
    buffer_clear(&socket->received);
    return (const char *)socket->received.data;
}

void socket_leave(struct client_socket *socket)
{
    struct clients_rig *rig = socket->rig;
    CHECK(socket == &rig->sockets[rig->socket_count - 1]);
    if (socket->open) socket->handler->closed(socket->user, NET_CLOSED_BY_PEER);
    socket->open = false;
    connections_flush(rig->clients);
    buffer_free(&socket->queue);
    buffer_free(&socket->received);
    rig->socket_count--;
}

bool rig_one_turn(struct clients_rig *rig)
{
    bool had_requests = rig->request_count > 0;
    connections_resume_postponed(rig->clients);
    answer_requests(rig);
    bool pumps = rig->fixture.api.kv != NULL && etcd_watch_pump(&rig->fixture.api);
    connections_flush(rig->clients);
    watch_iteration_begin(kv_watch_registry(rig->fixture.kv));
    bool more = connections_iteration_end(rig->clients);
    if (rig_memory() > peak_bytes) peak_bytes = rig_memory();
    return more || pumps || had_requests || rig->request_count > 0 ||
           watch_has_work(kv_watch_registry(rig->fixture.kv));
}

void rig_settle(struct clients_rig *rig)
{
    while (rig_one_turn(rig)) continue;
}

void rig_wait(struct clients_rig *rig, unsigned seconds)
{
    for (unsigned i = 0; i < seconds; i++) {
        rig->now += TIME_NS_PER_S;
        connections_tick(rig->clients, rig->now);
        rig_settle(rig);
    }
}
