#include "server/connections.h"

#include <sys/param.h>

#include "api/etcd/watch_service.h"
#include "base/check.h"
#include "base/mem.h"
#include "server/connection.h"

/* A buffer above this capacity is freed after use, because a connection may stay idle for a long time. */
#define SPARE_BYTES_MAX 4096u
/* Once this many bytes were sent on a connection in one loop iteration, its further output waits for the next
   iteration. */
#define ITERATION_BYTES_MAX (1024u * 1024)
/* The work budget for flushing in one loop iteration (base/work.h). Connections that have caused little work recently
   (light flows, scheduler.h) are flushed even when the budget is exhausted. */
#define FLUSH_WORK_MAX (4u * WORK_STEP_MAX)
#define SENDS_PER_ITERATION_MAX (FLUSH_WORK_MAX / WORK_SEND)
/* Once an iteration has freed this many streams, further closed connections wait for the next one. */
#define FREED_STREAMS_MAX 8192u
/* The work that a resumed connection may do before it yields again (scheduler.h). */
#define QUANTUM_WORK (WORK_STEP_MAX / 2)
/* Buffered responses are flushed before the end of the iteration once they exceed this size. */
#define GATHERED_BYTES_MAX (4u * 1024 * 1024)
/* The limit for the kernel's send buffer, which would otherwise take megabytes for a client that doesn't read. */
#define UNSENT_BYTES_MAX (32u * 1024)
/* The kernel is asked what it keeps for a socket each time this much was written to it. */
#define UNASKED_BYTES_MAX (UNSENT_BYTES_MAX / 2)
/* How long a request body, or a nonempty send queue, may make no progress. */
#define NO_PROGRESS_TIME_MAX (60 * TIME_NS_PER_S)
/* The time limit for receiving the request line and the headers, measured from their first byte. */
#define HEADER_TIME_MAX (10 * TIME_NS_PER_S)
/* The longest pause between two TCP retransmissions: Linux's TCP_RTO_MAX. */
#define RETRANSMISSION_TIMEOUT_MAX (120 * TIME_NS_PER_S)
#define SWEEP_INTERVAL (1 * TIME_NS_PER_S)
#define IMPAIRED_SWEEP_INTERVAL (250 * TIME_NS_PER_MS)

struct connections *connections_new(const struct server_config *config, const struct server_ports *ports,
                                    struct api *api, struct authenticator *authenticator,
                                    awaited_requests_handler submit, void *user)
{
    struct connections *clients = mem_alloc_zero(sizeof *clients);
    clients->config = config;
    clients->ports = ports;
    clients->api = api;
    clients->authenticator = authenticator;
    awaited_requests_init(&clients->awaited_requests, api, submit, user);
    TAILQ_INIT(&clients->with_events);
    clients->awaited_requests.passwords = ports->passwords;
    clients->awaited_requests.loop = ports->loop;
    api->load = load_new(loop_now(ports->loop), loop_wall_clock(ports->loop));
    TAILQ_INIT(&clients->guests);
    TAILQ_INIT(&clients->established);
    TAILQ_INIT(&clients->uploads.waiting_uploaders);
    connections_review_memory(clients);
    clients->flush_left = FLUSH_WORK_MAX;
    return clients;
}

/* Frees a connection whose socket is closed. */
static void free_connection(struct client_connection *client)
{
    struct connections *clients = client->clients;
    if (clients->unswept == client) clients->unswept = LIST_NEXT(client, in_all);
    LIST_REMOVE(client, in_all);
    connection_release(client);
    connection_forget_identity(client);
    mem_free(client->address);
    mem_free(client);
}

/* Call it after each piece of work that may have taken memory. Flushes if GATHERED_BYTES_MAX have accumulated (or less
   on a small node), and then lets the backstop act. Both free closed connections, so the caller must not keep a pointer
   to any. */
static void limit_memory(struct connections *clients)
{
    const struct client_memory *memory = &clients->api->memory;
    if (memory->buffered_bytes < clients->flushed_bytes) clients->flushed_bytes = memory->buffered_bytes;
    if (memory->buffered_bytes - clients->flushed_bytes > MIN(GATHERED_BYTES_MAX, memory->minimum_bytes / 4))
        connections_flush(clients);
    connections_enforce_memory(clients);
}

/* ---- received bytes ---- */

/* Detects HTTP/1.1 or HTTP/2 from the first bytes, which it collects in client->first. Returns false if it needs more
   bytes. */
static bool detect_protocol(struct client_connection *client, struct bytes *bytes)
{
    while (bytes->size > 0 && client->first_bytes < HTTP2_PREFACE_BYTES) {
        client->first[client->first_bytes++] = bytes->data[0];
        *bytes = bytes_of(bytes->data + 1, bytes->size - 1);
        if (client->only_checks || memcmp(client->first, HTTP2_PREFACE, client->first_bytes) != 0) {
            connection_http1_open(client);
            http1_parser_feed(client->http1->parser, bytes_of(client->first, client->first_bytes));
            return true;
        }
    }
    if (client->first_bytes < HTTP2_PREFACE_BYTES) return false;
    connection_http2_open(client);
    connection_http2_receive(client, bytes_of(client->first, client->first_bytes), UINT64_MAX);
    return true;
}

/* Processes HTTP/2 input as far as the work budget allows, then buffers the rest and pauses reading. Bytes that the
   network layer has already read still arrive during the pause. */
static void receive_http2(struct client_connection *client, struct bytes bytes)
{
    uint64_t budget = connection_budget(client);
    size_t taken = budget > 0 ? connection_http2_receive(client, bytes, work_done() + budget) : 0;
    if (connection_is_dead(client) || taken == bytes.size) return;
    buffer_append(&client->held, bytes.data + taken, bytes.size - taken);
    connection_yield(client);
    connection_pause(client, true);
}

/* Returns true if reading from the socket must pause. That is the case if the parser's buffer is full. It is also the
   case while a large request waits for the scheduler and isn't admitted yet. If its body kept arriving, the request would
   bypass the check of its credentials, and admission. */
static bool has_enough_http1_input(const struct client_connection *client)
{
    if (http1_parser_full(client->http1->parser)) return true;
    bool is_admitted = client->http1->upload.phase != UPLOAD_NONE;
    return client->resume.number != 0 && !is_admitted && connection_has_large_input(client);
}

static void receive_http1(struct client_connection *client, struct bytes bytes)
{
    struct client_http1 *http1 = client->http1;
    if (bytes.size > 0) http1_parser_feed(http1->parser, bytes);
    if (http1->upload.phase == UPLOAD_ARRIVING || http1->upload.phase == UPLOAD_STALLED) {
        size_t *counter = upload_progress_counter(&http1->upload);
        if (counter != NULL) *counter += bytes.size;
        connection_touch(client);
    }

    connection_http1_process(client);
    if (connection_is_dead(client)) return;
    if (http1_parser_awaits_body(http1->parser)) client->active = connection_now(client);
    if (has_enough_http1_input(client)) connection_pause(client, true);
}

static void process_received_bytes(struct client_connection *client, struct bytes bytes)
{
    client->clients->bytes_received += bytes.size;
    if (!connection_takes_requests(client)) return; /* further requests are ignored */
    if (client->http1 == NULL && client->http2 == NULL && !detect_protocol(client, &bytes)) {
        if (!client->has_partial_request) client->active = connection_now(client);
        client->has_partial_request = true;
        return;
    }
    if (client->http2 != NULL) {
        if (bytes.size > 0) receive_http2(client, bytes);
    } else {
        receive_http1(client, bytes);
    }
    connection_update_usage(client);
}

static void connections_on_received(void *user, struct bytes bytes)
{
    struct client_connection *client = user;
    struct connections *clients = client->clients;
    uint64_t begun = scheduler_work(&clients->awaited_requests.scheduler);
    process_received_bytes(client, bytes);
    scheduler_charge(&clients->awaited_requests.scheduler, &client->flow, begun);
    limit_memory(clients);
}

static void resume_if_possible(struct client_connection *client)
{
    const struct client_http1 *http1 = client->http1;
    if (!client->is_reading_paused || connection_is_dead(client) || client->held.size > 0 || client->resume.number != 0)
        return;
    if (http1 != NULL && connection_http1_defers_body(client)) return;
    if (net_queued_bytes(client->clients->ports->net, client->stream) > connection_window_bytes(client)) return;
    if (http1 != NULL && connection_http1_is_waiting(client) && http1_parser_full(http1->parser)) return;
    connection_pause(client, false);
    if (client->http2 != NULL) connection_mark_dirty(client);
    if (http1 == NULL) return;
    if (client->usage.kernel_bytes > 0) connection_update_kernel_usage(client); /* its input no longer waits there */
    connection_http1_process(client);
    if (!connection_is_dead(client) && has_enough_http1_input(client)) connection_pause(client, true);
}

/* Resumes processing input after connection_yield. */
static void connections_on_resume(struct pending *pending, const struct kv_result *result)
{
    (void)result;
    struct client_connection *client = CONTAINER_OF(pending, struct client_connection, resume);
    if (!connection_takes_requests(client)) return;
    client->quantum_end = scheduler_work(&client->clients->awaited_requests.scheduler) + QUANTUM_WORK;
    if (client->held.size > 0) {
        struct buffer held = client->held;
        client->held = (struct buffer){0};
        receive_http2(client, buffer_bytes(&held));
        buffer_free(&held);
        if (client->state == CONNECTION_HALF_CLOSED && client->held.size == 0) connection_mark_closing(client);
    }
    /* Unpause before processing, because a paused connection doesn't parse its buffered requests. */
    resume_if_possible(client);
    if (client->http1 != NULL) connection_http1_process(client);
    client->quantum_end = 0;
    connection_update_usage(client);
}

static void connections_on_drained(void *user)
{
    struct client_connection *client = user;
    bool has_more = client->http2 != NULL || (client->http1 != NULL && client->http1->body.in_progress);
    if ((has_more || client->state == CONNECTION_CLOSING) && !connection_is_dead(client)) connection_mark_dirty(client);
    resume_if_possible(client);
}

/* A client that still wants the response half-closes right behind its request. One that does so later has timed out. */
static bool has_given_up_waiting(const struct client_connection *client)
{
    const struct client_http1 *http1 = client->http1;
    bool awaits_login = call_state_is_pending(http1->call.state) && http1->pending.is_password;
    if (!awaits_login && !call_state_is_deferred(http1->call.state)) return false;
    return connection_now(client) > http1->call.began + TIME_NS_PER_S / 2;
}

/* The client has half-closed the connection, but might still wait for responses. */
static void connections_on_ended(void *user)
{
    struct client_connection *client = user;
    connection_mark_half_closed(client);
    if (client->http1 != NULL && (connection_http1_is_endless(client) || has_given_up_waiting(client))) {
        /* If the response is an unbounded stream, such as a watch, assume that the client is gone. The stream might
           never send again, and then no failed write would reveal that the client has disconnected. */
        connection_drop(client);
        return;
    }
    /* Close the connection if its protocol isn't known yet, or if it uses HTTP/2: an HTTP/2 client that half-closes
       reads no further responses. If HTTP/2 input is still buffered, connections_on_resume executes it first and then
       closes. */
    if (client->http1 == NULL && client->held.size == 0) connection_mark_closing(client);
    if (client->state == CONNECTION_CLOSING) connection_mark_dirty(client);
    /* Unpause the connection now. New input would normally trigger that, but no more input will arrive. */
    connection_pause(client, false);
    if (client->http1 != NULL) connection_http1_process(client);
}

static void connections_on_closed(void *user, enum net_close_reason reason)
{
    (void)reason;
    connection_mark_dead(user);
}

static const struct net_stream_handler stream_handler = {.received = connections_on_received,
                                                         .drained = connections_on_drained,
                                                         .ended = connections_on_ended,
                                                         .closed = connections_on_closed};

/* Returns the time between two sweeps (periodic checks of all connections). A sweep also sends the progress
   notifications of watches. So the usual time is shortened until watch_progress_interval is a multiple of it. */
static time_ns sweep_interval(const struct connections *clients)
{
    time_ns interval = clients->stopped       ? CLIENTS_STOP_INTERVAL
                       : clients->is_impaired ? IMPAIRED_SWEEP_INTERVAL
                                              : SWEEP_INTERVAL;
    time_ns progress = clients->config->watch_progress_interval;
    if (progress == 0) return interval;

    time_ns sweep_count = (progress - 1) / interval + 1;
    return (progress - 1) / sweep_count + 1; /* rounded up, so that the last sweep isn't too early */
}

static void connections_on_accepted(void *user, struct net_stream *stream, const char *address)
{
    const struct client_listener *listener = user;
    struct connections *clients = listener->clients;
    uint64_t origin = address_origin(address) | CALLER_ORIGIN_BIT;
    if (clients->open_count >= clients->config->connections_max && !connections_evict_one(clients)) {
        net_abort(clients->ports->net, stream);
        return;
    }
    struct client_connection *client = mem_alloc_zero(sizeof *client);
    client->clients = clients;
    client->stream = stream;
    flow_init(&client->flow);
    TAILQ_INIT(&client->waiting_uploads);
    TAILQ_INIT(&client->arriving_uploads);
    client->flow.origin = origin;
    client->address = mem_copy_string(address);
    connection_identify_host(client);
    client->resume = (struct pending){.flow = &client->flow, .on_result = connections_on_resume};
    client->listener = listener;
    client->is_on_loopback = host_check_is_loopback_listener(listener, address);
    client->is_on_this_host =
        address_is_loopback(address) || net_is_from_own_address(clients->ports->net, stream, address);
    client->is_trusted_proxy = trusted_proxies_contain(&clients->config->trusted_proxies, address);
    client->only_checks = listener->only_checks;
    TAILQ_INSERT_TAIL(&clients->guests, client, in_queue);
    shares_charge(&clients->guest_hosts, origin, 1);
    LIST_INSERT_HEAD(&clients->all, client, in_all);
    client->active = client->used_at = client->taken_at = loop_now(clients->ports->loop);
    clients->open_count++;
    net_attach(clients->ports->net, stream, &stream_handler, client);
    net_limit_unsent(clients->ports->net, stream, UNSENT_BYTES_MAX);
    connection_update_usage(client);
    if (!clients->sweep.is_set) {
        timer_set(&clients->sweep, client->active + sweep_interval(clients));
        clients->leader_seen = client->active;
        connections_review_memory(clients);
    }
    connections_enforce_memory(clients);
}

/* ---- listeners ---- */

static const struct net_listener_handler listener_handler = {.accepted = connections_on_accepted,
                                                             .handshake_failed = connections_count_failed_handshake,
                                                             .reserved_fds = OTHER_FILES_COUNT,
                                                             .drains_backlog = true};

enum error connections_start(struct connections *clients)
{
    const struct server_ports *ports = clients->ports;
    const struct member_urls *all[] = {&clients->config->listen, &clients->config->listen_checks};
    struct client_listener *listener = clients->listeners;
    for (size_t i = 0; i < ARRAY_COUNT(all); i++) {
        for (uint32_t j = 0; j < all[i]->count; j++) {
            const struct member_url *url = &all[i]->items[j];
            if (server_config_is_shared(all[i], url)) continue;
            struct net *net = url->https ? ports->secured_client_net : ports->net;
            *listener = (struct client_listener){.clients = clients, .net = net, .url = url, .only_checks = i == 1};
            enum error error =
                net_listen(net, url->host, url->port, &listener_handler, listener, &listener->net_listener);
            if (error != ERR_OK) {
                memmove(ports->net->error_text, net->error_text, sizeof net->error_text);
                return error;
            }
            listener++;
        }
    }
    return ERR_OK;
}

void connections_log_addresses(const struct connections *clients)
{
    for (size_t i = 0; i < ARRAY_COUNT(clients->listeners); i++) {
        const struct client_listener *listener = &clients->listeners[i];
        if (listener->net_listener == NULL || listener->only_checks) continue;
        char address[ADDRESS_TEXT_BYTES];
        uint16_t port = net_listener_port(listener->net, listener->net_listener);
        address_format(address, sizeof address, listener->url->host, port);
        logger_info(clients->ports->logger,
                    listener->url->https ? "serving client traffic securely" : "serving client traffic insecurely",
                    "address=%s", address);
    }
}

static void connection_listeners_close(struct connections *clients)
{
    for (size_t i = 0; i < ARRAY_COUNT(clients->listeners); i++) {
        struct client_listener *listener = &clients->listeners[i];
        if (listener->net_listener != NULL) net_stop_listening(listener->net, listener->net_listener);
        listener->net_listener = NULL;
    }
}

/* ---- sending ---- */

/* Closes the connection once its output is sent. The network layer could send the remainder, but the backstop couldn't
   free it anymore, and during shutdown the process would exit first. */
static void close_when_sent(struct client_connection *client)
{
    struct connections *clients = client->clients;
    if (net_queued_bytes(clients->ports->net, client->stream) > 0) {
        connection_pause(client, true);
        connection_update_usage(client);
        return;
    }
    if (client->flow.owner == 0 && !clients->stopped) {
        /* The kernel also keeps what it can't send, for minutes. A guest must not pile that up uncounted, so its
           connection stays until a sweep finds it sent. While it is paused, its unread input would count, too. */
        connection_pause(client, false);
        if (net_kernel_bytes(clients->ports->net, client->stream) > 0) {
            connection_update_kernel_usage(client);
            return;
        }
    }
    net_close(clients->ports->net, client->stream);
    connection_mark_dead(client);
}

static void send_responses(struct client_connection *client)
{
    struct connections *clients = client->clients;
    if (client->out.size == 0) return;
    struct bytes part = buffer_bytes(&client->out);
    clients->bytes_sent += part.size;
    if (client->iteration != clients->iteration) client->iteration_bytes = 0;
    client->iteration = clients->iteration;
    client->iteration_bytes += part.size;
    client->written_bytes += part.size;
    net_write(clients->ports->net, client->stream, &part, 1);
    work_add(WORK_REQUEST);
    work_add_bytes(part.size);
    buffer_clear(&client->out);
    if (client->out.capacity > SPARE_BYTES_MAX) buffer_free(&client->out);
    if (client->written_bytes - client->kernel_asked_at_bytes >= UNASKED_BYTES_MAX)
        connection_update_kernel_usage(client);
}

static void flush_client(struct client_connection *client)
{
    struct connections *clients = client->clients;
    const struct client_http1 *http1 = client->http1;
    if (http1 != NULL) connection_http1_flush(client);
    if (connection_is_dead(client)) return;
    size_t queued = net_queued_bytes(clients->ports->net, client->stream);
    if (client->http2 != NULL && queued <= connection_window_bytes(client)) connection_http2_flush(client);
    if (connection_is_dead(client)) return;
    send_responses(client);
    if (client->state == CONNECTION_CLOSING && (http1 == NULL || !connection_http1_is_waiting(client))) {
        close_when_sent(client);
        return;
    }
    /* If the kernel accepted all bytes immediately, the network layer sends no `drained` event. A streamed response
       might be waiting for that event, so mark the connection dirty to resume the response in this flush. */
    if (http1 != NULL && connection_http1_is_drained(client)) connection_mark_dirty(client);
    if (net_queued_bytes(clients->ports->net, client->stream) > connection_window_bytes(client))
        connection_pause(client, true);
    resume_if_possible(client);
    connection_update_usage(client);
    /* Process the buffered requests that had to wait because the output buffer was too large. */
    if (http1 != NULL && !connection_is_dead(client) && !client->is_reading_paused) connection_http1_process(client);
}

/* Returns true if flushing the connection must wait for the next iteration. There are two cases: it has already sent
   ITERATION_BYTES_MAX in this iteration, or it has caused much work recently and the flush budget is exhausted. */
static bool must_defer_flush(const struct client_connection *client)
{
    if (client->clients->flush_left == 0 && flow_is_busy(&client->flow)) return true;
    return client->iteration == client->clients->iteration && client->iteration_bytes > ITERATION_BYTES_MAX;
}

bool connections_pump_events(struct connections *clients)
{
    watch_hold_batches(kv_watch_registry(clients->api->kv), !TAILQ_EMPTY(&clients->with_events));
    clients->is_pumping = true;
    bool more = etcd_watch_pump(clients->api);
    clients->is_pumping = false;
    return more;
}

void connections_flush(struct connections *clients)
{
    connections_admit_uploads(clients);
    while (clients->event_send_count < SENDS_PER_ITERATION_MAX && !TAILQ_EMPTY(&clients->with_events)) {
        connection_mark_dirty(TAILQ_FIRST(&clients->with_events));
        clients->event_send_count++;
    }

    /* The list might grow during the loop, because a resumed connection might produce its next response immediately. */
    for (uint32_t i = 0; i < clients->dirty_count; i++) {
        struct client_connection *client = clients->dirty[i];
        if (connection_is_dead(client) || must_defer_flush(client)) continue;
        client->dirty = false;
        clients->dirty[i] = NULL;
        uint64_t begun = scheduler_work(&clients->awaited_requests.scheduler);
        flush_client(client);
        uint64_t work = scheduler_charge(&clients->awaited_requests.scheduler, &client->flow, begun);
        clients->flush_left -= work < clients->flush_left ? work : clients->flush_left;
        connections_enforce_memory(clients);
    }
    uint32_t count = clients->dirty_count;
    clients->dirty_count = 0;
    for (uint32_t i = 0; i < count; i++) {
        struct client_connection *client = clients->dirty[i];
        if (client == NULL) continue;
        if (connection_is_dead(client) && clients->freed_stream_count < FREED_STREAMS_MAX) {
            if (client->http2 != NULL) clients->freed_stream_count += http2_stream_count(client->http2->grpc);
            free_connection(client);
        } else {
            clients->dirty[clients->dirty_count++] = client;
        }
    }
    clients->flushed_bytes = clients->api->memory.buffered_bytes;
}

/* ---- functions for the server ---- */

void connections_deliver_password_result(struct connections *clients, const struct password_result *result)
{
    awaited_requests_complete_password(&clients->awaited_requests, result);
    limit_memory(clients);
}

void connections_deliver_results(struct connections *clients, const struct kv_results *results)
{
    for (uint32_t i = 0; i < results->count; i++) {
        struct kv_result *result = &results->items[i];
        uint32_t left = results->count - i;
        if (i % STORE_PREFETCH_MAX == 0) {
            awaited_requests_prefetch(&clients->awaited_requests, result,
                                      left < STORE_PREFETCH_MAX ? left : STORE_PREFETCH_MAX);
        }
        awaited_requests_complete(&clients->awaited_requests, result);
        limit_memory(clients);
    }
}

void connections_resume_postponed(struct connections *clients)
{
    scheduler_begin_drain(&clients->awaited_requests.scheduler);
    while (awaited_requests_complete_postponed(&clients->awaited_requests)) limit_memory(clients);
}

void connections_charge_work(struct connections *clients, uint64_t work)
{
    scheduler_charge_common(&clients->awaited_requests.scheduler, work);
}

uint64_t connections_iteration_work(const struct connections *clients)
{
    return clients->awaited_requests.scheduler.client_work + (uint64_t)clients->event_send_count * WORK_SEND;
}

bool connections_iteration_end(struct connections *clients)
{
    connections_advance_load(clients, loop_now(clients->ports->loop));
    clients->iteration++;
    clients->event_send_count = clients->freed_stream_count = 0;
    clients->flush_left = FLUSH_WORK_MAX;
    bool more = scheduler_next_iteration(&clients->awaited_requests.scheduler);
    return more || clients->dirty_count > 0 || !TAILQ_EMPTY(&clients->with_events) ||
           connections_can_admit_upload(clients);
}

void connections_stop(struct connections *clients)
{
    clients->stopped = true;
    awaited_requests_end_delays(&clients->awaited_requests);
    connection_listeners_close(clients);
    time_ns now = loop_now(clients->ports->loop);
    timer_set(&clients->idle_grace, now + CLIENTS_STOP_IDLE_TIME);
    if (clients->open_count > 0) timer_set(&clients->sweep, now + CLIENTS_STOP_INTERVAL);
    struct client_connection *client;
    LIST_FOREACH (client, &clients->all, in_all) {
        if (connection_is_dead(client)) continue;
        if (client->http2 != NULL && !client->http2->preface_sent) connection_drop(client);
        if (client->http2 != NULL && !connection_is_dead(client)) connection_http2_stop(client);
        if (client->http1 != NULL) connection_http1_stop(client);
    }
}

void connections_drop_all(struct connections *clients)
{
    struct client_connection *client;
    LIST_FOREACH (client, &clients->all, in_all) {
        connection_drop(client);
    }
}

void connections_serve(struct connections *clients)
{
    struct client_connection *client;
    LIST_FOREACH (client, &clients->all, in_all) {
        if (connection_is_dead(client)) continue;
        if (client->http1 != NULL) http_call_resume_held(&client->http1->call);
        if (client->http2 != NULL) http2_calls_resume_held(client);
    }
}

bool connections_idle(const struct connections *clients)
{
    return clients->open_count == 0 && clients->dirty_count == 0;
}

void connections_free(struct connections *clients)
{
    if (clients == NULL) return;
    connection_listeners_close(clients);
    while (!LIST_EMPTY(&clients->all)) {
        struct client_connection *client = LIST_FIRST(&clients->all);
        connection_drop(client);
        free_connection(client);
    }
    awaited_requests_free(&clients->awaited_requests);
    http2_calls_free_spares(clients);
    shares_free(&clients->guest_hosts);
    mem_free(clients->dirty);
    connections_forget_shed_rounds(clients, TIME_NS_NEVER);
    load_free(clients->api->load);
    clients->api->load = NULL;
    mem_free(clients);
}

/* ---- timeouts ---- */

/* As in etcd, new calls that require a leader are rejected after one election timeout without a leader. Open streams
   that require one are aborted after three election timeouts. */
static void update_leader_absence(struct connections *clients, time_ns now)
{
    const struct replog *replog = clients->api->replog;
    if (replog == NULL || replog_current(replog)->leader != 0) clients->leader_seen = now;
    time_ns without = now - clients->leader_seen;
    clients->leader_is_away = without >= clients->config->member.election_timeout;
    clients->leader_is_lost = without >= 3 * clients->config->member.election_timeout;
}

static bool is_idle_too_long(const struct client_connection *client, time_ns now)
{
    const struct connections *clients = client->clients;
    if (!client->has_partial_request && timer_has_expired(clients->idle_grace, now)) return true;
    return now >= client->active + clients->config->idle_timeout;
}

/* Notes whether the send queue has made progress since the last sweep. */
static void update_stall(struct client_connection *client, time_ns now)
{
    size_t queued = net_queued_bytes(client->clients->ports->net, client->stream);
    uint64_t taken = client->written_bytes - queued;
    client->is_stalled = queued > 0 && taken == client->taken_bytes;
    if (client->is_stalled) return;
    client->taken_bytes = taken;
    client->taken_at = now;
}

/* Returns how long after client->active an incomplete request times out. A body has no minimum speed. */
static time_ns request_time_max(const struct client_connection *client)
{
    const struct client_http1 *http1 = client->http1;
    if (http1 == NULL || !http1_parser_awaits_body(http1->parser)) return HEADER_TIME_MAX;

    /* While an upload waits, the kernel may drop segments that don't fit into the socket's buffer. The client's TCP
       doubles its pause after each attempt (RFC 6298 §5.5), so it can stay silent for as long again as it has waited. */
    return NO_PROGRESS_TIME_MAX + MIN(http1->upload_wait, RETRANSMISSION_TIMEOUT_MAX);
}

/* Enforces the timeouts of a connection and its requests. */
static void sweep_client(struct client_connection *client, time_ns now)
{
    const struct connections *clients = client->clients;
    if (connection_is_dead(client)) return;
    client->flow.recent_work = 0;
    /* While authentication is off, a connection's owner is the client's host. Once authentication has been switched
       on, such a connection must count as unauthenticated again. */
    bool has_lost_owner = client->flow.owner & CALLER_ORIGIN_BIT && kv_users(clients->api->kv)->enabled;
    if (has_lost_owner) client->flow.owner = 0;
    update_stall(client, now);
    if (client->is_stalled && now >= client->taken_at + NO_PROGRESS_TIME_MAX) {
        connection_drop(client);
        return;
    }

    /* If input waits for the scheduler, then this node is slow, and not the client: the request may even be complete.
       So it isn't rejected as a slow client's. */
    bool waits_for_scheduler = client->resume.number != 0;

    connection_review_uploads(client, now);
    if (client->is_reading_paused || client->usage.kernel_bytes > 0) connection_update_kernel_usage(client);
    connection_update_usage(client);
    if (client->http1 != NULL) {
        connection_http1_sweep(client, now);
        if (connection_is_dead(client) || connection_http1_is_waiting(client)) return;
    }
    if (client->http2 != NULL && client->state != CONNECTION_CLOSING) {
        connection_http2_sweep(client, now);
    } else if (client->state == CONNECTION_CLOSING || client->is_reading_paused) {
        connection_mark_dirty(client); /* let the next flush check whether the send queue has drained */
        /* Reset the connection if the client has stopped reading its responses for idle_timeout. */
        if (now >= client->active + clients->config->idle_timeout) connection_drop(client);
    } else if (client->has_partial_request && !waits_for_scheduler &&
               now >= client->active + request_time_max(client)) {
        if (client->http1 == NULL)
            connection_http1_open(client); /* the client sent only part of the HTTP/2 preface; respond in HTTP/1.1 */
        connection_http1_reject(client, ERR_SLOW_CLIENT);
    } else if (is_idle_too_long(client, now)) {
        connection_mark_closing(client);
        connection_mark_dirty(client);
    }
}

void connections_tick(struct connections *clients, time_ns now)
{
    connections_advance_load(clients, now);
    awaited_requests_wake(&clients->awaited_requests, now);
    bool was_impaired = clients->is_impaired;
    clients->is_impaired = connections_shed(clients) || api_is_unavailable(clients->api);
    if (!timer_has_expired(clients->sweep, now) && clients->is_impaired == was_impaired) return;
    if (clients->unswept == NULL) {
        update_leader_absence(clients, now);
        connections_review_uploads(clients, now);
        connections_review_memory(clients);
        clients->unswept = LIST_FIRST(&clients->all);
    }

    for (uint64_t end = work_done() + 2 * WORK_STEP_MAX; clients->unswept != NULL && work_done() < end;) {
        struct client_connection *client = clients->unswept;
        clients->unswept = LIST_NEXT(client, in_all);
        uint64_t begun = scheduler_work(&clients->awaited_requests.scheduler);
        work_add(WORK_REQUEST);
        sweep_client(client, now);
        scheduler_charge(&clients->awaited_requests.scheduler, &client->flow, begun);
        connections_enforce_memory(clients);
    }
    timer_set(&clients->sweep, now);
    if (clients->unswept != NULL) return;

    connections_count_staying(clients, now);
    http2_calls_trim(clients);
    timer_stop(&clients->sweep);
    if (clients->open_count > 0) timer_set(&clients->sweep, now + sweep_interval(clients));
}

time_ns connections_deadline(const struct connections *clients)
{
    return time_earlier(timer_deadline(clients->sweep), awaited_requests_deadline(&clients->awaited_requests));
}

void connections_report(const struct connections *clients, struct api_host *host)
{
    host->staying = clients->staying;
    host->open_connections = clients->open_count;
    host->client_bytes_sent = clients->bytes_sent;
    host->client_bytes_received = clients->bytes_received;
    host->requests_total = clients->requests_total;
    host->requests_failed = clients->failed;
}

/* ---- invariants ---- */

static void connection_check_invariants(const struct client_connection *client)
{
    const struct client_http1 *http1 = client->http1;
    const struct client_http2 *http2 = client->http2;
    CHECK(http1 == NULL || http2 == NULL);
    CHECK(client->quantum_end == 0); /* only set inside connections_on_resume */
    CHECK(connection_is_dead(client) == (client->stream == NULL));
    if (connection_is_dead(client)) CHECK(client->dirty); /* or no flush would free it */
    if (client->out.size > 0) CHECK(client->dirty != client->has_events);
    if (connection_is_dead(client)) return;

    /* Input that had to wait will be resumed, and reading pauses until then. */
    if (client->held.size > 0 && client->state != CONNECTION_CLOSING) {
        CHECK(http2 != NULL && client->resume.number != 0);
        CHECK(client->is_reading_paused || client->state == CONNECTION_HALF_CLOSED);
    }
    if (http1 != NULL) {
        /* Its one call holds what its state needs, and nothing else. */
        enum call_state state = http1->call.state;
        CHECK((http1->call.held != NULL) == (call_state_is_deferred(state) || state == CALL_AUTHENTICATING));
        CHECK((http1->pending.number != 0) == call_state_is_pending(state));
        CHECK(http1->body.in_progress == (state == CALL_STREAMING));
        if (http1->body.begun || http1->body.wants_drain) CHECK(http1->body.in_progress);
        if (http1->body.finished) CHECK(client->dirty); /* the flush closes the stream */
        if (http1->large_body == LARGE_BODY_UNDECIDED) CHECK(http1->call.held != NULL);
    }
    if (http2 != NULL) {
        CHECK(!client->only_checks);
        CHECK(http2->preface_sent || client->written_bytes == 0);
        /* Calls end with their streams, and give back all that they were charged. */
        if (http2_stream_count(http2->grpc) == 0) {
            CHECK(http2->request_bytes == 0 && client->upload_bytes == 0 && client->stream_bytes == 0);
            CHECK(LIST_EMPTY(&http2->listed));
        }
    }
}

void connections_check_invariants(const struct connections *clients)
{
    size_t dirty_count = 0, open_count = 0, guest_count = 0, guest_bytes = 0, upload_bytes = 0;
    struct connection_usage sum = {0};
    const struct client_connection *client;
    LIST_FOREACH (client, &clients->all, in_all) {
        connection_check_invariants(client);
        dirty_count += client->dirty;
        upload_bytes += client->upload_bytes;
        if (connection_is_dead(client)) continue;
        open_count++;
        guest_count += !client->is_established;
        guest_bytes += client->is_established ? 0 : client->usage.held_bytes;
        sum.held_bytes += client->usage.held_bytes;
        sum.buffered_bytes += client->usage.buffered_bytes;
        sum.kernel_bytes += client->usage.kernel_bytes;
    }
    CHECK(dirty_count == clients->dirty_count);
    CHECK(open_count == clients->open_count && open_count <= clients->config->connections_max);
    CHECK(guest_count == clients->guest_hosts.taken && guest_bytes == clients->guest_bytes);
    CHECK(open_count == 0 || clients->sweep.is_set); /* or no timeout would fire */

    const struct client_memory *memory = &clients->api->memory;
    CHECK(sum.held_bytes == memory->held_bytes && sum.buffered_bytes == memory->buffered_bytes);
    CHECK(upload_bytes == clients->uploads.counted_bytes && sum.kernel_bytes == clients->kernel_bytes);
}
