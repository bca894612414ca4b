#include "clients_fixture.h"

#include "api/etcd/watch_service.h"
#include "base/check.h"
#include "base/mem.h"
#include "http/http2.h"

/* ---- memory ---- */

static size_t peak_bytes;

#ifdef __SANITIZE_ADDRESS__
/* From the sanitizer's <sanitizer/allocator_interface.h>, which gcc doesn't install. */
size_t __sanitizer_get_current_allocated_bytes(void);
int __sanitizer_install_malloc_and_free_hooks(void (*malloc_hook)(const volatile void *, size_t),
                                              void (*free_hook)(const volatile void *));

size_t clients_memory(void)
{
    return __sanitizer_get_current_allocated_bytes();
}

static void on_allocated(const volatile void *memory, size_t size)
{
    (void)memory;
    if (size >= 4096 && clients_memory() > peak_bytes)
        peak_bytes = clients_memory(); /* small allocations are frequent and don't matter */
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
size_t clients_memory(void)
{
    return mem_used_bytes();
}

/* Without the sanitizer, only memory at the end of iterations is measured. */
static void watch_memory(void)
{
}
#endif

size_t clients_memory_peak(void)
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
    size_t size = socket->queue.size < socket->window_bytes ? socket->queue.size : socket->window_bytes;
    if (size == 0) return;
    socket->received_bytes += size;
    if (!socket->discards) buffer_append(&socket->received, socket->queue.data, size);
    buffer_consume(&socket->queue, size);
    if (socket->window_bytes != SIZE_MAX) socket->window_bytes -= size;
    if (socket->queue.size == 0) buffer_free(&socket->queue);
}

static enum error on_listen(struct net *net, const char *host, uint16_t port,
                            const struct net_listener_handler *handler, void *user, struct net_listener **out)
{
    (void)host, (void)port;
    struct clients_fixture *fixture = CONTAINER_OF(net, struct clients_fixture, net);
    fixture->listener = handler;
    fixture->listener_user = user;
    *out = (struct net_listener *)fixture;
    return ERR_OK;
}

static void on_stop_listening(struct net_listener *listener)
{
    ((struct clients_fixture *)listener)->listener = NULL;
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
    socket->fixture->send_count++;
    for (size_t i = 0; i < part_count; i++) buffer_append(&socket->queue, parts[i].data, parts[i].size);
    send_queued(socket);
}

static size_t on_queued_bytes(const struct net_stream *stream)
{
    return ((const struct client_socket *)stream)->queue.size;
}

static size_t on_kernel_bytes(const struct net_stream *stream)
{
    return ((const struct client_socket *)stream)->kernel_bytes;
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
                                                     .kernel_bytes = on_kernel_bytes,
                                                     .pause = on_pause,
                                                     .close = on_close,
                                                     .abort = on_abort,
                                                     .common_name = on_common_name};

static time_ns on_now(struct loop *loop)
{
    return CONTAINER_OF(loop, struct clients_fixture, loop)->now;
}

static void on_loop_entropy(struct loop *loop, void *data, size_t size)
{
    (void)loop;
    memset(data, 1, size);
}

static const struct loop_operations loop_operations = {.entropy = on_loop_entropy, .now = on_now, .wall_clock = on_now};

/* ---- the replog ---- */

static enum error on_submit(void *user, uint64_t number, const struct awaited_request *request)
{
    struct clients_fixture *fixture = user;
    CHECK(fixture->request_count < CLIENTS_REQUESTS_MAX);
    CHECK(request->caller.origin & CALLER_ORIGIN_BIT); /* or the request would escape its client's budgets */
    if (fixture->observe != NULL) fixture->observe(request);
    fixture->requests[fixture->request_count].request = number;
    fixture->requests[fixture->request_count].deadline = request->deadline;
    fixture->requests[fixture->request_count++].command =
        request->wait == API_PROPOSE ? request->propose.command : NULL;
    return ERR_OK;
}

/* Like the log (replog/core/apply_committed.c), applies only a limited amount in one loop iteration, and no command whose
   deadline has passed. Also completes the follow-up requests that this causes, as on a single node. */
static void complete_requests(struct clients_fixture *fixture)
{
    uint32_t count = 0;
    for (uint64_t begun = work_done(); count < fixture->request_count && work_done() - begun < TXN_WORK_MAX; count++) {
        uint32_t i = count;
        struct kv_result result = {.error = fixture->node.error};
        time_ns deadline = fixture->requests[i].deadline;
        struct entry *command = fixture->requests[i].command;
        if (command != NULL) {
            bool is_late = deadline != 0 && deadline <= fixture->now;
            result = is_late ? (struct kv_result){.error = ERR_NO_LEADER} : fixture_apply(&fixture->node, command);
            entry_unref(command);
            if (result.outcome != NULL) fixture_take_outcome(&fixture->node);
        }
        result.request = fixture->requests[i].request;
        connections_deliver_results(fixture->clients, &(struct kv_results){.items = &result, .count = 1});
        kv_outcome_free(result.outcome);
    }
    fixture->request_count -= count;
    memmove(fixture->requests, fixture->requests + count, fixture->request_count * sizeof fixture->requests[0]);
}

/* ---- the interface for tests ---- */

void clients_open(struct clients_fixture *fixture, uint64_t memory_max)
{
    *fixture = (struct clients_fixture){.net.operations = &net_operations, .loop.operations = &loop_operations};
    watch_memory();
    fixture_open(&fixture->node);
    fixture->now = 1000 * TIME_NS_PER_S;
    fixture->peer_address = "client";
    fixture->config = (struct server_config){.listen = member_urls_of("host", 1),
                                             .member.election_timeout = TIME_NS_PER_S,
                                             .api_timeout = 7 * TIME_NS_PER_S,
                                             .value_bytes_max = API_VALUE_BYTES_MAX_DEFAULT,
                                             .streams_max = HTTP2_STREAMS_MAX_DEFAULT,
                                             .connections_max = CLIENTS_SOCKETS_MAX,
                                             .connection_memory_max = memory_max,
                                             .idle_timeout = 300 * TIME_NS_PER_S};
    fixture->ports = (struct server_ports){.net = &fixture->net, .loop = &fixture->loop, .logger = &logger_none};
    fixture->authenticator = authenticator_new(&fixture->node.api, &fixture->loop, NULL, AUTH_TOKEN_TTL_DEFAULT);
    fixture->clients = connections_new(&fixture->config, &fixture->ports, &fixture->node.api, fixture->authenticator,
                                       on_submit, fixture);
    CHECK(connections_start(fixture->clients) == ERR_OK);
}

void clients_close(struct clients_fixture *fixture)
{
    connections_free(fixture->clients);
    authenticator_free(fixture->authenticator);
    for (uint32_t i = 0; i < fixture->request_count; i++) {
        if (fixture->requests[i].command != NULL) entry_unref(fixture->requests[i].command);
    }
    for (uint32_t i = 0; i < fixture->socket_count; i++) {
        buffer_free(&fixture->sockets[i].queue);
        buffer_free(&fixture->sockets[i].received);
        buffer_free(&fixture->sockets[i].taken);
    }
    fixture_close(&fixture->node);
}

struct client_socket *clients_connect(struct clients_fixture *fixture)
{
    CHECK(fixture->socket_count < CLIENTS_SOCKETS_MAX && fixture->listener != NULL);
    struct client_socket *socket = &fixture->sockets[fixture->socket_count++];
    *socket = (struct client_socket){.fixture = fixture, .window_bytes = SIZE_MAX, .open = true};
    fixture->listener->accepted(fixture->listener_user, (struct net_stream *)socket, fixture->peer_address);
    return socket;
}

void socket_send(struct client_socket *socket, struct bytes bytes)
{
    CHECK(socket->open && !socket->paused);
    socket->handler->received(socket->user, bytes);
}

void socket_say_text(struct client_socket *socket, const char *text)
{
    socket_send(socket, bytes_of_string(text));
}

void socket_read(struct client_socket *socket, size_t bytes)
{
    bool queued = socket->queue.size > 0;
    socket->window_bytes = bytes;
    send_queued(socket);
    if (!queued || socket->queue.size > 0) return;
    socket->ended = socket->closing;
    if (socket->open) socket->handler->drained(socket->user);
}

const char *socket_take(struct client_socket *socket)
{
    buffer_set(&socket->taken, buffer_bytes(&socket->received));
    buffer_clear(&socket->received);
    return buffer_string(&socket->taken);
}

void socket_leave(struct client_socket *socket)
{
    struct clients_fixture *fixture = socket->fixture;
    CHECK(socket == &fixture->sockets[fixture->socket_count - 1]);
    if (socket->open) socket->handler->closed(socket->user, NET_CLOSED_BY_PEER);
    socket->open = false;
    connections_flush(fixture->clients);
    buffer_free(&socket->queue);
    buffer_free(&socket->received);
    buffer_free(&socket->taken);
    fixture->socket_count--;
}

bool clients_run_iteration(struct clients_fixture *fixture)
{
    bool had_requests = fixture->request_count > 0;
    connections_resume_postponed(fixture->clients);
    complete_requests(fixture);
    bool pumps = fixture->node.api.kv != NULL && connections_pump_events(fixture->clients);
    connections_flush(fixture->clients);
    watch_iteration_begin(kv_watch_registry(fixture->node.kv));
    bool more = connections_iteration_end(fixture->clients);
    if (clients_memory() > peak_bytes) peak_bytes = clients_memory();
    return more || pumps || had_requests || fixture->request_count > 0 ||
           watch_has_work(kv_watch_registry(fixture->node.kv));
}

void clients_settle(struct clients_fixture *fixture)
{
    while (clients_run_iteration(fixture)) continue;
}

void clients_wait(struct clients_fixture *fixture, unsigned seconds)
{
    for (unsigned i = 0; i < seconds; i++) {
        fixture->now += TIME_NS_PER_S;
        connections_tick(fixture->clients, fixture->now);
        clients_settle(fixture);
    }
}
