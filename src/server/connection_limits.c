/* connection_limits.c - enforces the limits on the number and memory of client connections by evicting connections
   (connections.h has the policy), and gives each connection its work budget (scheduler.h). */
#include "api/routes.h"
#include "base/check.h"
#include "base/mem.h"
#include "server/connection.h"

/* Output up to this size isn't counted toward the memory limit until the next flush. */
#define COUNTED_LATER_BYTES_MAX (16u * 1024)

/* Buffered input above this size counts as large. Parsing this much JSON costs about FLOW_LIGHT_WORK_MAX. */
#define LARGE_INPUT_BYTES (32u * 1024)

/* 1/GUESTS_SHARE of the connections and of their memory is reserved for guests (connections that aren't authenticated
   yet), so that a new client can always authenticate. */
#define GUESTS_SHARE 16u

/* The maximum number of connections that are inspected to find one to evict. */
#define EVICTION_SCAN_MAX 1000u

static struct client_queue *queue_of(struct client_connection *client)
{
    return client->owner != 0 ? &client->clients->owned : &client->clients->guests;
}

void connection_mark_dirty(struct client_connection *client)
{
    struct connections *clients = client->clients;
    if (client->dirty) return;
    client->dirty = true;
    MEM_GROW(clients->dirty, clients->dirty_count, clients->dirty_capacity);
    clients->dirty[clients->dirty_count++] = client;
}

void connection_touch(struct client_connection *client)
{
    TAILQ_REMOVE(queue_of(client), client, in_queue);
    TAILQ_INSERT_TAIL(queue_of(client), client, in_queue);
}

void connection_mark_dead(struct client_connection *client)
{
    struct connections *clients = client->clients;
    if (client->dead) return;
    client->dead = true;
    client->stream = NULL;
    TAILQ_REMOVE(queue_of(client), client, in_queue);
    if (client->owner != 0) shares_release(&clients->owners, client->owner, 1);
    CHECK(clients->open_count > 0 && clients->memory_bytes >= client->memory_bytes);
    clients->open_count--;
    clients->memory_bytes -= client->memory_bytes;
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

/* ---- memory ---- */

/* Returns the owner (user or client host) whose connections use the most memory. Returns 0, which stands for the
   unauthenticated connections, if those exceed their share of the memory. */
static uint64_t greediest_by_memory(const struct connections *clients)
{
    struct shares shares = {.taken = 0};
    size_t guests_bytes = 0;
    const struct client_connection *client;
    LIST_FOREACH (client, &clients->all, in_all) {
        if (client->dead) continue;
        if (client->flow.owner == 0) guests_bytes += client->memory_bytes;
        shares_charge(&shares, client->flow.owner, client->memory_bytes);
    }
    bool is_guests = guests_bytes > clients->config->connection_memory_max / GUESTS_SHARE;
    uint64_t greediest = is_guests ? 0 : shares_largest_owner(&shares);
    shares_free(&shares);
    return greediest;
}

/* Finds the owner (user or client host) that uses the most memory, and resets its largest connection, so that a greedy
   client doesn't affect others. */
static void drop_largest(struct connections *clients)
{
    uint64_t owner = greediest_by_memory(clients);
    struct client_connection *largest = NULL;
    struct client_connection *client;
    LIST_FOREACH (client, &clients->all, in_all) {
        if (client->dead || client->flow.owner != owner) continue;
        if (largest == NULL || client->memory_bytes > largest->memory_bytes) largest = client;
    }
    CHECK(largest != NULL);
    if (!clients->full_logged) {
        logger_warn(clients->ports->logger, "client connections exceed connection_memory_max; closing the largest",
                    "bytes=%zu its_bytes=%zu", clients->memory_bytes, largest->memory_bytes);
    }
    clients->full_logged = true;
    clients->api->host->over_budget[API_BUDGET_MEMORY]++;
    connection_drop(largest);
}

void connection_count_memory(struct client_connection *client)
{
    struct connections *clients = client->clients;
    if (client->dead) return;
    const struct client_http1 *http1 = client->http1;
    const struct client_http2 *http2 = client->http2;
    size_t bytes = sizeof *client + client->out.capacity + client->held.capacity;
    bytes += net_queued_bytes(clients->ports->net, client->stream);
    if (http1 != NULL) {
        bytes += sizeof *http1 + http1_parser_memory_bytes(http1->parser) + api_call_memory_bytes(&http1->call.api);
        bytes += http1->body.piece.capacity + http1->body.kept_bytes;
    }
    if (http2 != NULL) {
        bytes += sizeof *http2 + http2_memory_bytes(http2->grpc);
        bytes += http2->calls_bytes + http2->waiting_bytes + http2->kept_bytes;
    }
    clients->memory_bytes += bytes - client->memory_bytes;
    client->memory_bytes = bytes;
    while (clients->memory_bytes > clients->config->connection_memory_max) drop_largest(clients);
}

void connection_notify_output(struct client_connection *client)
{
    const struct client_http2 *http2 = client->http2;
    connection_mark_dirty(client);
    size_t bytes = client->out.size;
    if (http2 != NULL) bytes = http2_response_bytes(http2->grpc) + http2->waiting_bytes + http2->kept_bytes;
    if (bytes > COUNTED_LATER_BYTES_MAX) connection_count_memory(client);
}

/* ---- the number of connections ---- */

/* Returns true if the connection has no request in progress. A partially received request doesn't count. */
static bool is_idle(const struct client_connection *client)
{
    if (client->http2 != NULL) return http2_stream_count(client->http2->grpc) == 0;
    return client->http1 == NULL || !connection_http1_is_waiting(client);
}

/* Returns true if the connection awaits a result that will arrive soon, such as that of a login. */
static bool awaits_response(const struct client_connection *client)
{
    if (client->http2 != NULL) return client->http2->waiting_bytes > 0;
    return client->http1 != NULL && client->http1->pending.number != 0;
}

static void evict_connection(struct client_connection *client)
{
    struct connections *clients = client->clients;
    if (!clients->full_logged) {
        logger_warn(clients->ports->logger, "connections_max reached; closing old connections to accept new ones",
                    "max=%u", clients->config->connections_max);
    }
    clients->full_logged = true;
    clients->api->host->over_budget[API_BUDGET_CONNECTIONS]++;
    if (client->owner != 0 && is_idle(client)) {
        /* Close without a reset, because the last response might still be in transit. */
        net_close(clients->ports->net, client->stream);
        connection_mark_dead(client);
    } else {
        connection_drop(client);
    }
}

/* Evicts the least recently used guest (unauthenticated connection). Skips up to EVICTION_SCAN_MAX guests that await a
   response. */
static void evict_guest(struct connections *clients)
{
    struct client_connection *client = TAILQ_FIRST(&clients->guests);
    for (uint32_t i = 0; i < EVICTION_SCAN_MAX && client != NULL && awaits_response(client); i++) {
        client = TAILQ_NEXT(client, in_queue);
    }
    evict_connection(client != NULL ? client : TAILQ_FIRST(&clients->guests));
}

/* Evicts a connection of the owner (user or client host) that has the most connections. Prefers one that is idle and
   wasn't used recently. A busy connection is evicted only if that owner has at least two connections more than
   `new_owner`; the least recently used one is then chosen. Returns false if nothing was evicted. */
static bool evict_owned(struct connections *clients, uint64_t new_owner)
{
    uint64_t greediest = shares_largest_owner(&clients->owners);
    struct client_connection *oldest = NULL, *client;
    uint32_t scanned = 0;
    TAILQ_FOREACH (client, &clients->owned, in_queue) {
        if (oldest != NULL && scanned++ == EVICTION_SCAN_MAX) client = NULL;
        if (client == NULL) break;
        if (client->owner != greediest) continue;
        if (oldest == NULL) oldest = client;
        if (is_idle(client)) break;
    }
    bool has_more = shares_of(&clients->owners, greediest) > shares_of(&clients->owners, new_owner) + 1;
    if (client == NULL && has_more) client = oldest;
    if (client != NULL) evict_connection(client);
    return client != NULL;
}

void connection_update_owner(struct client_connection *client)
{
    struct connections *clients = client->clients;
    if (client->dead || client->owner == client->flow.owner) return;
    TAILQ_REMOVE(queue_of(client), client, in_queue);
    if (client->owner != 0) shares_release(&clients->owners, client->owner, 1);
    client->owner = client->flow.owner;
    if (client->owner != 0) shares_charge(&clients->owners, client->owner, 1);
    TAILQ_INSERT_TAIL(queue_of(client), client, in_queue);
    uint32_t max = clients->config->connections_max;
    if (clients->owners.taken > max - max / GUESTS_SHARE && !evict_owned(clients, client->owner))
        evict_connection(client);
}

bool connections_evict_one(struct connections *clients, uint64_t origin)
{
    if (TAILQ_EMPTY(&clients->guests)) return evict_owned(clients, origin);
    evict_guest(clients);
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
