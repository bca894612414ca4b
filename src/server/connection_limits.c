/* connection_limits.c - changes the state of a client connection, enforces the limit on their number by evicting
   connections (connections.h has the policy), and gives each connection its work budget (scheduler.h). */
#include "api/routes.h"
#include "base/check.h"
#include "base/mem.h"
#include "server/connection.h"

/* Output up to this size isn't counted in connection_usage until the next flush. */
#define COUNTED_LATER_BYTES_MAX (16u * 1024)

/* More events than this gain little by sharing a send. */
#define QUEUED_EVENTS_BYTES_MAX (4u * 1024)

/* Buffered input above this size counts as large. Parsing this much JSON costs about FLOW_LIGHT_WORK_MAX. */
#define LARGE_INPUT_BYTES (32u * 1024)

/* An established connection that has had no request for this long may lose its slot to a new client. */
#define SILENCE_TIME (60 * TIME_NS_PER_S)
/* The maximum number of connections that are inspected to find one to evict. */
#define EVICTION_SCAN_MAX 256u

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
    TAILQ_REMOVE(connection_queue(client), client, in_queue);
    TAILQ_INSERT_TAIL(connection_queue(client), client, in_queue);
}

/* ---- the life cycle ---- */

static void set_connection_state(struct client_connection *client, enum connection_state next)
{
    static const bool is_allowed[CONNECTION_DEAD + 1][CONNECTION_DEAD + 1] = {
        [CONNECTION_OPEN] = {[CONNECTION_HALF_CLOSED] = true, [CONNECTION_CLOSING] = true, [CONNECTION_DEAD] = true},
        [CONNECTION_HALF_CLOSED] = {[CONNECTION_CLOSING] = true, [CONNECTION_DEAD] = true},
        [CONNECTION_CLOSING] = {[CONNECTION_DEAD] = true},
    };
    CHECK(is_allowed[client->state][next]);
    client->state = next;
}

void connection_mark_half_closed(struct client_connection *client)
{
    if (client->state == CONNECTION_OPEN) set_connection_state(client, CONNECTION_HALF_CLOSED);
}

void connection_mark_closing(struct client_connection *client)
{
    if (connection_takes_requests(client)) set_connection_state(client, CONNECTION_CLOSING);
}

void connection_mark_dead(struct client_connection *client)
{
    struct connections *clients = client->clients;
    if (connection_is_dead(client)) return;
    set_connection_state(client, CONNECTION_DEAD);
    client->stream = NULL;
    connection_cancel_uploads(client);
    connection_update_usage(client);
    TAILQ_REMOVE(connection_queue(client), client, in_queue);
    if (!client->is_established) shares_release(&clients->guest_hosts, client->flow.origin, 1);
    CHECK(clients->open_count > 0);
    clients->open_count--;
    if (client->http2 != NULL) http2_abandon(client->http2->grpc);
    buffer_free(&client->out);
    connection_mark_dirty(client);
}

void connection_drop(struct client_connection *client)
{
    if (connection_is_dead(client)) return;
    net_abort(client->clients->ports->net, client->stream);
    connection_mark_dead(client);
}

/* ---- output ---- */

void connection_notify_output(struct client_connection *client)
{
    const struct client_http2 *http2 = client->http2;
    connection_mark_dirty(client);
    size_t bytes = client->out.size;
    if (http2 != NULL) bytes = http2_response_bytes(http2->grpc);
    if (bytes > COUNTED_LATER_BYTES_MAX) connection_update_usage(client);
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
    connection_update_usage(client);
}

/* ---- the number of connections ---- */

struct client_connection *connections_find_oldest_guest(const struct connections *clients)
{
    struct client_connection *oldest = NULL, *client = TAILQ_FIRST(&clients->guests);
    uint64_t weight_max = 0;
    for (uint32_t i = 0; i < EVICTION_SCAN_MAX && client != NULL; i++, client = TAILQ_NEXT(client, in_queue)) {
        uint64_t weight = shares_of(&clients->guest_hosts, client->flow.origin);
        if (weight <= weight_max) continue;
        weight_max = weight;
        oldest = client;
    }
    return oldest;
}

bool connection_is_idle(const struct client_connection *client)
{
    if (client->http2 != NULL) return http2_stream_count(client->http2->grpc) == 0;
    return client->http1 == NULL || !connection_http1_is_waiting(client);
}

/* Returns an established connection that is idle, and has had no request for this long, or NULL. */
static struct client_connection *find_silent(const struct connections *clients, time_ns silence)
{
    struct client_connection *client = TAILQ_FIRST(&clients->established);
    for (uint32_t i = 0; i < EVICTION_SCAN_MAX && client != NULL; i++, client = TAILQ_NEXT(client, in_queue)) {
        if (connection_is_idle(client) && connection_now(client) >= client->used_at + silence) return client;
    }
    return NULL;
}

bool connections_evict_one(struct connections *clients)
{
    struct client_connection *guest = connections_find_oldest_guest(clients), *victim = NULL;
    if (guest == NULL) {
        victim = find_silent(clients, 0); /* too few slots to keep any for guests */
    } else if (guest->flow.owner != 0) {
        victim = find_silent(clients, SILENCE_TIME);
    }
    if (victim == NULL) victim = guest;
    rejections_add(&clients->api->host->rejections, LIMIT_CONNECTIONS, victim != NULL ? victim->identity : NULL, 1);
    if (victim == NULL) return false;

    if (victim->flow.owner != 0 && connection_is_idle(victim)) {
        /* Close without a reset, because the last response might still be in transit. */
        net_close(clients->ports->net, victim->stream);
        connection_mark_dead(victim);
    } else {
        connection_drop(victim);
    }
    if (guest != NULL) connection_update_guest_status(guest);
    return true;
}

/* ---- work budget ---- */

void connection_pause(struct client_connection *client, bool paused)
{
    if (connection_is_dead(client) || client->is_reading_paused == paused) return;
    client->is_reading_paused = paused;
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
