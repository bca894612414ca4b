/* connection_limits.c - enforces the limits on the number and memory of client connections by evicting connections
   (connections.h has the policy), and gives each connection its work budget (scheduler.h). */
#include <sys/param.h>

#include "api/routes.h"
#include "base/check.h"
#include "base/mem.h"
#include "server/connection.h"

/* Output up to this size isn't counted toward the memory limit until the next flush. */
#define COUNTED_LATER_BYTES_MAX (16u * 1024)

/* More events than this gain little by sharing a send. */
#define QUEUED_EVENTS_BYTES_MAX (4u * 1024)

/* Buffered input above this size counts as large. Parsing this much JSON costs about FLOW_LIGHT_WORK_MAX. */
#define LARGE_INPUT_BYTES (32u * 1024)

/* 1/GUESTS_SHARE of the slots and of the buffers is kept for guests, so that a new client can always authenticate. */
#define GUESTS_SHARE 16u
/* A crowd that logs in needs less than this for each guest. Beyond that, guests get only client_memory.floor_bytes. */
#define GUEST_BYTES (128u * 1024)

/* What an idle connection takes: in the kernel, for its protocol, and for each HTTP/2 stream. */
#define SOCKET_BYTES (4u * 1024)
#define HTTP1_BYTES (6u * 1024)
#define HTTP2_BYTES (32u * 1024)
#define STREAM_BYTES (2u * 1024)
/* No connection counts less. That keeps the kernel's part within what a full heap leaves free (os/overflow.h). */
#define CONNECTION_BYTES_MIN (24u * 1024)

/* Memory returns to the system once clients have freed half of theirs, and at least this much. */
#define RELEASE_BYTES_MIN (16u * 1024 * 1024)

/* An established connection that has had no request for this long may lose its slot to a new client. */
#define SILENCE_TIME (60 * TIME_NS_PER_S)
/* The maximum number of connections that are inspected to find one to evict. */
#define EVICTION_SCAN_MAX 256u

static struct client_queue *queue_of(struct client_connection *client)
{
    return client->owner != 0 ? &client->clients->established : &client->clients->guests;
}

void connection_mark_dirty(struct client_connection *client)
{
    struct connections *clients = client->clients;
    if (client->dirty) return;
    if (clients->is_pumping) work_add(WORK_SEND);
    if (client->has_events) TAILQ_REMOVE(&clients->with_events, client, in_events);
    client->has_events = false;
    client->dirty = true;
    MEM_GROW(clients->dirty, clients->dirty_count, clients->dirty_capacity);
    clients->dirty[clients->dirty_count++] = client;
}

void connection_touch(struct client_connection *client)
{
    client->used_at = connection_now(client);
    TAILQ_REMOVE(queue_of(client), client, in_queue);
    TAILQ_INSERT_TAIL(queue_of(client), client, in_queue);
}

static void set_buffer_bytes(struct client_connection *client, size_t bytes)
{
    client->clients->api->memory.buffer_bytes += bytes - client->buffer_bytes;
    if (client->owner == 0) client->clients->guest_bytes += bytes - client->buffer_bytes;
    client->buffer_bytes = bytes;
}

/* Moves the connection to another owner, or to the guests, and changes its reservation. */
static void assign_connection(struct client_connection *client, uint64_t owner, size_t reserved_bytes)
{
    struct connections *clients = client->clients;
    size_t bytes = client->reserved_bytes + client->buffer_bytes;
    set_buffer_bytes(client, 0);
    client_memory_reserve(&clients->api->memory, client->owner, client->reserved_bytes, 0);
    if (owner != client->owner) {
        TAILQ_REMOVE(queue_of(client), client, in_queue);
        if (client->owner != 0) shares_release(&clients->owners, client->owner, 1);
        if (client->owner == 0) shares_release(&clients->guest_hosts, client->flow.origin, 1);
        client->owner = owner;
        if (owner == 0) shares_charge(&clients->guest_hosts, client->flow.origin, 1);
        if (owner != 0) shares_charge(&clients->owners, owner, 1);
        TAILQ_INSERT_TAIL(queue_of(client), client, in_queue);
    }
    if (shares_of(&clients->owners, owner) > shares_of(&clients->owners, clients->largest_owner))
        clients->largest_owner = owner;

    client->reserved_bytes = reserved_bytes;
    client_memory_reserve(&clients->api->memory, owner, 0, reserved_bytes);
    set_buffer_bytes(client, bytes - MIN(reserved_bytes, bytes));
}

void connection_mark_dead(struct client_connection *client)
{
    struct connections *clients = client->clients;
    if (client->dead) return;
    client->dead = true;
    client->stream = NULL;
    assign_connection(client, 0, 0);
    set_buffer_bytes(client, 0);
    TAILQ_REMOVE(&clients->guests, client, in_queue);
    shares_release(&clients->guest_hosts, client->flow.origin, 1);
    CHECK(clients->open_count > 0);
    clients->open_count--;
    if (client->http2 != NULL) http2_abandon(client->http2->grpc);
    buffer_free(&client->out);
    connection_mark_dirty(client);
}

void connection_drop(struct client_connection *client)
{
    if (client->dead) return;
    net_abort(client->clients->ports->net, client->stream);
    connection_mark_dead(client);
}

/* ---- reservations ---- */

void connections_update_budget(struct connections *clients)
{
    struct api *api = clients->api;
    struct kv_status status = api->kv != NULL ? kv_status(api->kv) : (struct kv_status){0};
    if (status.memory_limit_bytes == 0) status.memory_limit_bytes = clients->config->memory_limit_bytes;
    client_memory_set_limit(&api->memory,
                            (struct client_memory_limit){.process_bytes = status.memory_limit_bytes,
                                                         .store_bytes = status.memory_used_bytes,
                                                         .configured_bytes = clients->config->connection_memory_max,
                                                         .request_bytes = clients->config->value_bytes_max});
    const struct user *root = api->kv != NULL ? users_find(kv_users(api->kv), bytes_of_string(USERS_ROOT)) : NULL;
    api->memory.root = root != NULL ? root->id : 0;
    clients->largest_owner = shares_largest_owner(&clients->owners);

    /* Otherwise the store would overflow to the disk long after a crowd has left. */
    size_t used_bytes = api->memory.reserved.taken + api->memory.buffer_bytes;
    if (clients->peak_bytes < used_bytes + MAX(used_bytes, RELEASE_BYTES_MIN)) return;
    clients->peak_bytes = used_bytes;
    if (clients->ports->memory.release != NULL) clients->ports->memory.release(clients->ports->memory.user);
}

static size_t transport_bytes(const struct client_connection *client)
{
    return SOCKET_BYTES + client->listener->net->stream_bytes;
}

static size_t idle_bytes(const struct client_connection *client)
{
    if (client->http2 == NULL) return MAX(transport_bytes(client) + HTTP1_BYTES, CONNECTION_BYTES_MIN);
    return transport_bytes(client) + HTTP2_BYTES + (size_t)http2_stream_count(client->http2->grpc) * STREAM_BYTES;
}

/* Connections stop short of the budget, so that the established ones can still create watches. */
static bool may_reserve(const struct client_connection *client, size_t bytes)
{
    const struct client_memory *memory = &client->clients->api->memory;
    return client_memory_allows(memory, client->flow.owner, bytes + memory->floor_bytes / 8);
}

void connection_update_owner(struct client_connection *client)
{
    const struct connections *clients = client->clients;
    uint64_t owner = client->flow.owner;
    if (client->dead || client->owner == owner) return;

    uint32_t max = clients->config->connections_max;
    if (client->owner != 0) assign_connection(client, 0, 0);
    if (owner != 0 && clients->owners.taken < max - max / GUESTS_SHARE && may_reserve(client, idle_bytes(client)))
        assign_connection(client, owner, idle_bytes(client));
}

void connection_update_reservation(struct client_connection *client)
{
    size_t bytes = idle_bytes(client);
    if (client->owner == 0 || bytes == client->reserved_bytes) return;
    if (bytes < client->reserved_bytes || may_reserve(client, bytes - client->reserved_bytes))
        assign_connection(client, client->owner, bytes);
}

/* ---- buffers ---- */

/* Returns true if the connection awaits a result that will arrive soon, such as that of a login. */
static bool awaits_response(const struct client_connection *client)
{
    if (client->http2 != NULL) return client->http2->waiting_bytes > 0;
    return client->http1 != NULL && client->http1->pending.number != 0;
}

/* Returns the least recently used guest of the host that has the most, or NULL if there are no guests. One that awaits a
   response is spared, unless its host has far more. */
static struct client_connection *find_oldest_guest(const struct connections *clients)
{
    struct client_connection *oldest = NULL, *client = TAILQ_FIRST(&clients->guests);
    uint64_t weight_max = 0;
    for (uint32_t i = 0; i < EVICTION_SCAN_MAX && client != NULL; i++, client = TAILQ_NEXT(client, in_queue)) {
        uint64_t weight = shares_of(&clients->guest_hosts, client->flow.origin) * (awaits_response(client) ? 1 : 16);
        if (weight <= weight_max) continue;
        weight_max = weight;
        oldest = client;
    }
    return oldest;
}

static bool buffers_are_full(const struct connections *clients, size_t margin_bytes)
{
    const struct client_memory *memory = &clients->api->memory;
    size_t guest_count = clients->open_count - clients->owners.taken;
    return memory->buffer_bytes + margin_bytes > client_memory_buffer_bytes_max(memory) ||
           clients->guest_bytes + margin_bytes > memory->floor_bytes + guest_count * GUEST_BYTES;
}

/* Resets the largest connections of the greediest owners, and at least one. Among those of about the same size, the
   least recently used go first. It takes O(connections), so it frees a little more than necessary. */
static void drop_greediest(struct connections *clients)
{
    const struct client_memory *memory = &clients->api->memory;
    bool is_guests =
        clients->guest_bytes > MIN(client_memory_buffer_bytes_max(memory) / GUESTS_SHARE, memory->floor_bytes);
    struct client_queue *queue = is_guests ? &clients->guests : &clients->established;
    struct shares buffers = {.taken = 0};
    struct client_connection *client, *next;
    TAILQ_FOREACH (client, queue, in_queue) shares_charge(&buffers, client->owner, client->buffer_bytes);

    size_t greedy_bytes = shares_of(&buffers, shares_largest_owner(&buffers)) / 4 * 3, large_bytes = 0,
           surplus_bytes = 0;
    TAILQ_FOREACH (client, queue, in_queue) {
        surplus_bytes += client->buffer_bytes - MIN(GUEST_BYTES, client->buffer_bytes);
        if (shares_of(&buffers, client->owner) >= greedy_bytes)
            large_bytes = MAX(large_bytes, client->buffer_bytes / 4 * 3);
    }

    /* Unless large guests are the cause, size says nothing: a silent socket is smaller than a login or a scrape. */
    bool goes_by_age = is_guests && surplus_bytes < memory->floor_bytes / 8;
    for (next = TAILQ_FIRST(queue); buffers_are_full(clients, memory->floor_bytes / 32);) {
        client = goes_by_age ? find_oldest_guest(clients) : next;
        if (client == NULL) break;
        next = TAILQ_NEXT(client, in_queue);
        bool is_greedy = shares_of(&buffers, client->owner) >= greedy_bytes && client->buffer_bytes >= large_bytes;
        if (!goes_by_age && !is_greedy) continue;
        connection_count_rejection(client, LIMIT_MEMORY);
        connection_drop(client);
    }
    shares_free(&buffers);
}

void connection_count_memory(struct client_connection *client)
{
    struct connections *clients = client->clients;
    if (client->dead) return;
    connection_update_owner(client);

    const struct client_http1 *http1 = client->http1;
    const struct client_http2 *http2 = client->http2;
    size_t bytes = transport_bytes(client) + sizeof *client + client->out.capacity + client->held.capacity;
    bytes += net_queued_bytes(clients->ports->net, client->stream);
    if (http1 != NULL) {
        bytes += sizeof *http1 + http1_parser_memory_bytes(http1->parser) + api_call_memory_bytes(&http1->call.api);
        bytes += http1->body.piece.capacity + http1->body.kept_bytes;
    }
    if (http2 != NULL) {
        bytes += sizeof *http2 + http2_memory_bytes(http2->grpc);
        bytes += http2->calls_bytes + http2->waiting_bytes + http2->kept_bytes;
    }
    bytes = MAX(bytes, CONNECTION_BYTES_MIN);
    set_buffer_bytes(client, bytes - MIN(client->reserved_bytes, bytes));

    const struct client_memory *memory = &clients->api->memory;
    clients->peak_bytes = MAX(clients->peak_bytes, memory->reserved.taken + memory->buffer_bytes);
    while (buffers_are_full(clients, 0)) drop_greediest(clients);
}

void connection_notify_output(struct client_connection *client)
{
    const struct client_http2 *http2 = client->http2;
    connection_mark_dirty(client);
    size_t bytes = client->out.size;
    if (http2 != NULL) bytes = http2_response_bytes(http2->grpc) + http2->waiting_bytes + http2->kept_bytes;
    if (bytes > COUNTED_LATER_BYTES_MAX) connection_count_memory(client);
}

void connection_notify_message(struct client_connection *client)
{
    size_t bytes = client->http2 != NULL ? http2_response_bytes(client->http2->grpc) : client->out.size;
    if (!client->clients->is_pumping || client->dirty || bytes > QUEUED_EVENTS_BYTES_MAX) {
        connection_notify_output(client);
        return;
    }
    if (!client->has_events) TAILQ_INSERT_TAIL(&client->clients->with_events, client, in_events);
    client->has_events = true;
    connection_count_memory(client);
}

/* ---- the number of connections ---- */

/* Returns true if the connection has no request in progress. A partially received request doesn't count. */
static bool is_idle(const struct client_connection *client)
{
    if (client->http2 != NULL) return http2_stream_count(client->http2->grpc) == 0;
    return client->http1 == NULL || !connection_http1_is_waiting(client);
}

/* Returns an established connection that must give way to one of `owner`, or NULL. That is a silent one, or one of an
   owner that has far more: preferably idle, and not used recently. */
static struct client_connection *find_silent_or_greedy(const struct connections *clients, uint64_t owner,
                                                       time_ns silence)
{
    bool has_greedy =
        shares_of(&clients->owners, clients->largest_owner) > 2 * (shares_of(&clients->owners, owner) + 1);
    struct client_connection *greedy = NULL, *client;
    uint32_t scanned = 0;
    TAILQ_FOREACH (client, &clients->established, in_queue) {
        bool is_greedy = has_greedy && client->owner == clients->largest_owner;
        if (is_idle(client) && (is_greedy || connection_now(client) >= client->used_at + silence)) return client;
        if (is_greedy && greedy == NULL) greedy = client;
        if (++scanned >= EVICTION_SCAN_MAX && (greedy != NULL || !has_greedy)) break;
    }
    return greedy;
}

bool connections_evict_one(struct connections *clients, uint64_t origin)
{
    struct client_connection *guest = find_oldest_guest(clients), *victim = NULL;
    if (guest == NULL) {
        victim = find_silent_or_greedy(clients, origin, 0); /* too few slots to keep any for guests */
    } else if (guest->flow.owner != 0 && may_reserve(guest, idle_bytes(guest))) {
        victim = find_silent_or_greedy(clients, guest->flow.owner, SILENCE_TIME);
    }
    if (victim == NULL) victim = guest;
    rejections_add(&clients->api->host->rejections, LIMIT_CONNECTIONS, victim != NULL ? victim->identity : NULL, 1);
    if (victim == NULL) return false;

    if (victim->flow.owner != 0 && is_idle(victim)) {
        /* Close without a reset, because the last response might still be in transit. */
        net_close(clients->ports->net, victim->stream);
        connection_mark_dead(victim);
    } else {
        connection_drop(victim);
    }
    if (guest != NULL) connection_update_owner(guest);
    return true;
}

/* ---- work budget ---- */

void connection_pause(struct client_connection *client, bool paused)
{
    if (client->dead || client->paused == paused) return;
    client->paused = paused;
    net_pause(client->clients->ports->net, client->stream, paused);
}

void connection_yield(struct client_connection *client)
{
    if (client->resume.number != 0) return;
    awaited_requests_submit(&client->clients->awaited_requests, &client->resume,
                            &(struct awaited_request){.wait = API_YIELD});
}

bool connection_has_large_input(const struct client_connection *client)
{
    if (client->http2 != NULL) return http2_buffered_bytes(client->http2->grpc) > LARGE_INPUT_BYTES;
    return client->http1 != NULL && http1_parser_memory_bytes(client->http1->parser) > LARGE_INPUT_BYTES;
}

uint64_t connection_budget(struct client_connection *client)
{
    /* If the connection has buffered a large request, mark the connection as busy now. The scheduler normally counts
       work only after the work is done. Without this mark, a new connection would get the priority of a light one until
       its large request had been parsed. */
    if (!flow_is_busy(&client->flow) && connection_has_large_input(client))
        client->flow.recent_work += FLOW_LIGHT_WORK_MAX + 1;

    const struct scheduler *scheduler = &client->clients->awaited_requests.scheduler;
    uint64_t budget = scheduler_budget(scheduler, &client->flow);
    if (client->quantum_end > 0) { /* the scheduler has just resumed the connection, with a fixed amount of work */
        uint64_t now = scheduler_work(scheduler);
        budget = now < client->quantum_end ? client->quantum_end - now : 0;
    }
    if (client->resume.number != 0) return 0;
    if (budget == 0) connection_yield(client);
    return budget;
}
