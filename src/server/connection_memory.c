/*
 * connection_memory.c - the backstop: closes connections while clients use too much memory.
 *
 * Whether they do is measured (api/client_memory.h). Which connection to close follows from estimates. The memory is
 * measured again after each one, so a wrong ranking costs a connection, and not the process. The order is:
 *
 *     1. guests, except for a few small ones, so that probes and logins get through;
 *     2. connections that are of no use now: their clients don't read, or they are idle, as leaked ones are;
 *     3. all others.
 *
 * In each group, the largest go first. Small ones are all alike, and the least recently used go first. Otherwise, in a crowd
 * of equal clients, the backstop would always hit the one that has a request in flight.
 *
 * Guests are closed at any excess, so they can't make a user's watch wait. Established connections get until the next sweep
 * to remove a small excess by themselves, as a burst of lists does. Meanwhile, new watches wait.
 */
#include <sys/param.h>

#include "base/check.h"
#include "server/connection.h"

/* What the kernel needs for a socket besides its buffers. */
#define SOCKET_BYTES (4u * 1024)
/* A client that sends small requests and keeps a few watches holds less than this. */
#define SMALL_CONNECTION_BYTES (128u * 1024)

/* A shorter pause doesn't make a connection idle, so a client that polls every second keeps its own. */
#define IDLE_TIME_MIN (2 * TIME_NS_PER_S)

/* A scrape of the metrics, with its copies in the send queues, holds less than this. */
#define LARGE_GUEST_BYTES (512u * 1024)

/* The margin is 1/MARGIN_SHARE of the clients' minimum: an amount of memory that is too small to matter. The backstop
   frees that much beyond the excess, so that it needn't scan all connections for each request. An excess of that size may
   wait for the next sweep. And guests may always keep that much. */
#define MARGIN_SHARE 8u

/* How much guests may hold for each byte that is still free. A crowd that logs in can thus use three quarters of what
   the store and the users leave. */
#define GUEST_BYTES_PER_FREE_BYTE 3u

/* The log, the writes that wait for it and the audit queue together stay below 1/OWN_MEMORY_SHARE of the limit. */
#define OWN_MEMORY_SHARE 2u

/* Memory returns to the system once clients have freed half of theirs, and at least RELEASE_BYTES_MIN. It also returns
   once they have freed 1/RELEASE_SHARE of their minimum, which is 4 MiB on a node with 128 MiB. Freed memory counts as
   used until then, so it could make the store overflow while guests are still being closed to make space for it. */
#define RELEASE_BYTES_MIN (16u * 1024 * 1024)
#define RELEASE_SHARE 2u

/* ---- measuring ---- */

static uint64_t store_bytes_of(const struct api *api)
{
    return api_has_store(api) ? store_memory_bytes(kv_store(api->kv)) + api->memory.backup_bytes : 0;
}

/* Updates the measured memory, and returns the excess. */
static int64_t measure_excess(struct connections *clients)
{
    const struct server_ports *ports = clients->ports;
    struct api *api = clients->api;
    if (ports->allocated_bytes == NULL || !api_has_store(api)) {
        /* While a snapshot is loading, the allocator's count has a store in it whose size isn't known. */
        api->memory.measured_bytes = api->memory.held_bytes;
    } else {
        api->memory.measured_bytes = saturating_excess(ports->allocated_bytes(ports->user), store_bytes_of(api)) +
                                     (uint64_t)clients->open_count * SOCKET_BYTES + clients->kernel_bytes;
    }
    return client_memory_excess_bytes(&api->memory);
}

static int64_t margin_of(const struct connections *clients)
{
    return (int64_t)(clients->api->memory.minimum_bytes / MARGIN_SHARE);
}

/* Returns how far the guests are above their own limit. Even where memory is plentiful, they get no more than a crowd needs
   to log in, plus the minimum. Socket buffers count only toward the budget of all clients: they fill while a busy node
   hasn't yet read the headers that would make a guest a user. */
static int64_t guest_excess_of(const struct connections *clients)
{
    uint64_t bytes_max = clients->api->memory.minimum_bytes + clients->guest_hosts.taken * SMALL_CONNECTION_BYTES;
    return (int64_t)(clients->guest_bytes - bytes_max - clients->kernel_bytes);
}

/* Returns how far the guests are in the way of the store. The budget doesn't fall below what clients already use, so a
   growing store would overflow to the disk while idle guests keep their memory. Above the clients' minimum, their
   limit therefore shrinks with the free memory. They must leave before the store needs their memory: once the heap is
   nearly full, new data overflows even if parts of the heap have been freed. */
static int64_t guest_bytes_in_way_of_store(const struct connections *clients)
{
    const struct client_memory *memory = &clients->api->memory;
    uint64_t left_bytes = client_memory_left_bytes(memory->process_bytes, store_bytes_of(clients->api));
    uint64_t free_bytes = saturating_excess(left_bytes, memory->measured_bytes);
    uint64_t bytes_max = MAX(GUEST_BYTES_PER_FREE_BYTE * free_bytes, memory->minimum_bytes);
    return (int64_t)(clients->guest_bytes - bytes_max - clients->kernel_bytes);
}

/* ---- ranking ---- */

/* An admitted upload doesn't count: those are limited already, and some of them must finish. */
static size_t rank_of(const struct client_connection *client)
{
    return saturating_excess(client->usage.held_bytes, client->upload_bytes);
}

static bool any_connection(const struct client_connection *client)
{
    (void)client;
    return true;
}

static bool is_large_guest(const struct client_connection *client)
{
    return rank_of(client) >= LARGE_GUEST_BYTES;
}

static bool is_not_small(const struct client_connection *client)
{
    return rank_of(client) >= SMALL_CONNECTION_BYTES;
}

static bool is_unread_or_idle(const struct client_connection *client)
{
    if (client->is_stalled || (client->http2 != NULL && http2_has_unread_stream(client->http2->grpc))) return true;
    /* A connection also seems idle while a request arrives, or while its client reads the last response. */
    if (!connection_is_idle(client) || client->upload_bytes > 0 || is_not_small(client)) return false;
    return connection_now(client) >= client->used_at + IDLE_TIME_MIN;
}

/* Yields the connections of one group in the order in which they are closed. To set it up, fill in the first two fields. */
struct ranking {
    struct client_queue *queue;
    bool (*is_member)(const struct client_connection *client);
    size_t rank_min;                /* of those that the current pass yields; 0 once only small ones are left */
    struct client_connection *next; /* in the current pass; NULL between passes */
};

/* A pass over the queue yields all that are at least half as large as the largest, so there are few passes. */
static void ranking_begin_pass(struct ranking *ranking)
{
    size_t rank_max = 0;
    struct client_connection *client;
    TAILQ_FOREACH (client, ranking->queue, in_queue) {
        if (ranking->is_member(client)) rank_max = MAX(rank_max, rank_of(client));
    }
    ranking->rank_min = rank_max < SMALL_CONNECTION_BYTES ? 0 : MAX(rank_max / 2, SMALL_CONNECTION_BYTES);
    ranking->next = TAILQ_FIRST(ranking->queue);
}

static struct client_connection *ranking_continue_pass(struct ranking *ranking)
{
    for (struct client_connection *client; (client = ranking->next) != NULL;) {
        ranking->next = TAILQ_NEXT(client, in_queue);
        if (ranking->is_member(client) && rank_of(client) >= ranking->rank_min) return client;
    }
    return NULL;
}

/* Returns NULL if the group is empty. Between two calls, only the returned connection may leave the queue. */
static struct client_connection *ranking_next(struct ranking *ranking)
{
    struct client_connection *client = ranking_continue_pass(ranking);
    if (client != NULL) return client;
    ranking_begin_pass(ranking);
    return ranking_continue_pass(ranking);
}

/* ---- closing ---- */

void connection_release(struct client_connection *client)
{
    struct connections *clients = client->clients;
    CHECK(connection_is_dead(client));
    awaited_requests_cancel(&clients->awaited_requests, &client->resume);
    connection_http1_free(client);
    connection_http2_free(client);
    scheduler_remove(&clients->awaited_requests.scheduler, &client->flow);
    buffer_free(&client->held);
    buffer_free(&client->out);
}

/* Returns the excess that remains. */
static int64_t close_for_memory(struct client_connection *client)
{
    struct connections *clients = client->clients;
    connection_count_rejection(client, LIMIT_MEMORY);
    connection_drop(client);
    connection_release(client);
    http2_calls_free_spares(clients);
    return measure_excess(clients);
}

/* Frees what can go without closing anything, and returns the excess that remains. */
static int64_t free_unused_memory(struct connections *clients)
{
    for (uint32_t i = 0; i < clients->dirty_count; i++) {
        if (clients->dirty[i] != NULL && connection_is_dead(clients->dirty[i])) connection_release(clients->dirty[i]);
    }
    http2_calls_free_spares(clients);
    return measure_excess(clients);
}

/* `excess_max` is 0 to ask whether closing must begin, and minus the margin to ask whether it must continue. */
static bool guests_must_give_way(const struct connections *clients, int64_t excess, int64_t excess_max)
{
    if ((int64_t)clients->guest_bytes <= margin_of(clients)) return false; /* they may always keep this much */
    if (excess > excess_max) return true;
    return guest_excess_of(clients) > excess_max || guest_bytes_in_way_of_store(clients) > excess_max;
}

/* Returns the excess that remains. */
static int64_t close_guests(struct connections *clients, int64_t excess)
{
    struct ranking ranking = {.queue = &clients->guests, .is_member = is_large_guest};
    struct client_connection *guest;
    while (guests_must_give_way(clients, excess, -margin_of(clients)) && (guest = ranking_next(&ranking)) != NULL)
        excess = close_for_memory(guest);

    /* Each guest adds SMALL_CONNECTION_BYTES to the guests' limit, so closing a smaller one raises that excess. */
    ranking = (struct ranking){.queue = &clients->guests, .is_member = is_not_small};
    while (guest_excess_of(clients) > -margin_of(clients) && (guest = ranking_next(&ranking)) != NULL)
        excess = close_for_memory(guest);

    /* Among the other guests, size says nothing: a silent socket is smaller than a login or a scrape. */
    while (guests_must_give_way(clients, excess, -margin_of(clients)))
        excess = close_for_memory(connections_find_oldest_guest(clients));
    return excess;
}

/* Returns false if the excess is probably no client's: the last connection, which ranked first, has freed little, and
   the others seem to have less than their minimum. The ranking may be wrong, so this is never assumed of more memory than
   the node itself can need. */
static bool closing_may_help(const struct connections *clients, uint64_t freed_bytes)
{
    const struct client_memory *memory = &clients->api->memory;
    if (freed_bytes >= SMALL_CONNECTION_BYTES) return true;
    if ((int64_t)memory->held_bytes > (int64_t)memory->minimum_bytes - margin_of(clients)) return true;
    return memory->measured_bytes > memory->process_bytes / OWN_MEMORY_SHARE;
}

static void close_established(struct connections *clients, int64_t excess)
{
    struct client_memory *memory = &clients->api->memory;
    struct ranking rankings[] = {{.queue = &clients->established, .is_member = is_unread_or_idle},
                                 {.queue = &clients->established, .is_member = any_connection}};
    for (size_t group = 0; group < ARRAY_COUNT(rankings) && excess > -margin_of(clients);) {
        struct client_connection *client = ranking_next(&rankings[group]);
        if (client == NULL) {
            group++;
            continue;
        }
        uint64_t before_bytes = memory->measured_bytes;
        excess = close_for_memory(client);

        if (!closing_may_help(clients, saturating_excess(before_bytes, memory->measured_bytes))) group++;
    }
    if (excess > 0) client_memory_write_off(memory);
}

/* Without this, the store would overflow to the disk long after a crowd has left. */
static void release_freed_memory(struct connections *clients)
{
    size_t held_bytes = clients->api->memory.held_bytes;
    uint64_t freed_bytes_min =
        MIN(MAX(held_bytes, RELEASE_BYTES_MIN), clients->api->memory.minimum_bytes / RELEASE_SHARE);
    if (clients->peak_bytes <= held_bytes + freed_bytes_min) return;
    clients->peak_bytes = held_bytes;
    if (clients->ports->memory.release != NULL) clients->ports->memory.release(clients->ports->memory.user);
}

/* Established connections are closed only if the excess is above `tolerated_bytes`. */
static void remove_excess(struct connections *clients, int64_t tolerated_bytes)
{
    int64_t excess = measure_excess(clients);
    if (excess <= tolerated_bytes && !guests_must_give_way(clients, excess, 0)) return;

    excess = free_unused_memory(clients);
    if (guests_must_give_way(clients, excess, 0)) excess = close_guests(clients, excess);
    if (excess > tolerated_bytes) close_established(clients, excess);
    release_freed_memory(clients);
}

void connections_enforce_memory(struct connections *clients)
{
    remove_excess(clients, margin_of(clients));
}

void connections_review_memory(struct connections *clients)
{
    struct api *api = clients->api;
    uint64_t limit_bytes = api->kv != NULL ? kv_status(api->kv).memory_limit_bytes : 0;
    measure_excess(clients);
    client_memory_set_limit(&api->memory,
                            (struct client_memory_limit){
                                .process_bytes = limit_bytes > 0 ? limit_bytes : clients->config->memory_limit_bytes,
                                .store_bytes = store_bytes_of(api),
                                .configured_bytes = clients->config->connection_memory_max,
                                .request_bytes = clients->config->value_bytes_max});
    remove_excess(clients, 0);
    release_freed_memory(clients);
}
