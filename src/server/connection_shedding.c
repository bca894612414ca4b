/*
 * connection_shedding.c - sends the clients of a slow member to the others (replog_current.sheds), if they have others.
 *
 * Coracle's own client says so with each call, and leaves after one rejection. etcd's Go client is checked
 * (failover_check.h). It spreads its calls over all connections that are ready, so rejecting them isn't enough: a paused
 * process is slow to reject, too. Its connection gets a GOAWAY instead. The client reconnects at once, and that
 * connection is *parked*: it doesn't get the server's preface, so it never becomes ready.
 *
 * Only the address tells who is reconnecting. So each GOAWAY leaves one *ticket*, which parks one connection from that
 * address within three seconds. Other connections from there are served, as is one that sends a request anyway.
 */
#include "base/mem.h"
#include "base/probe.h"
#include "server/connection.h"

#define TICKET_LIFETIME (3 * TIME_NS_PER_S)
/* grpc-go gives up after 20 s, and then backs off, so a parked connection is replaced before that. */
#define PARKED_TIME (15 * TIME_NS_PER_S)
/* After this time, the client is checked again. It may have lost its other endpoints. */
#define RECHECK_INTERVAL (120 * TIME_NS_PER_S)
/* The clients that stay are logged once the others have had time to leave, and then at an interval. */
#define LEAVING_TIME (7 * TIME_NS_PER_S)
#define STAYING_LOG_INTERVAL (300 * TIME_NS_PER_S)

bool connections_shed(const struct connections *clients)
{
    const struct replog *replog = clients->api->replog;
    return replog != NULL && replog_current(replog)->sheds && !clients->stopped;
}

static void drop_expired_tickets(struct connections *clients, time_ns now)
{
    for (uint32_t i = clients->ticket_count; i-- > 0;) {
        if (now >= clients->tickets[i].expires_at) clients->tickets[i] = clients->tickets[--clients->ticket_count];
    }
}

void connection_park_if_shed(struct client_connection *client)
{
    struct connections *clients = client->clients;
    time_ns now = connection_now(client);
    drop_expired_tickets(clients, now);
    for (uint32_t i = 0; i < clients->ticket_count && connections_shed(clients); i++) {
        if (clients->tickets[i].origin != client->flow.origin) continue;
        PROBE(CONNECTION_PARKED);
        client->http2->shed_since = clients->tickets[i].shed_since;
        timer_set(&client->http2->parked, now + PARKED_TIME);
        clients->tickets[i] = clients->tickets[--clients->ticket_count];
        return;
    }
}

static void send_away(struct client_connection *client, time_ns shed_since)
{
    struct connections *clients = client->clients;
    time_ns now = connection_now(client);
    drop_expired_tickets(clients, now);
    MEM_GROW(clients->tickets, clients->ticket_count, clients->ticket_capacity);
    clients->tickets[clients->ticket_count++] =
        (struct ticket){.origin = client->flow.origin, .shed_since = shed_since, .expires_at = now + TICKET_LIFETIME};
    client->http2->is_sent_away = true;
    http2_shutdown(client->http2->grpc);
}

void connection_review_shedding(struct client_connection *client)
{
    struct client_http2 *http2 = client->http2;
    time_ns now = connection_now(client);
    bool sheds = connections_shed(client->clients);
    if (http2->parked.is_set) {
        bool stays_away = sheds && !http2->had_request && now < http2->shed_since + RECHECK_INTERVAL;
        if (stays_away && timer_is_running(http2->parked, now)) return;
        timer_stop(&http2->parked);
        if (stays_away) send_away(client, http2->shed_since);
        return;
    }

    if (failover_check_poll(&http2->failover, http2_awaits_ping(http2->grpc), now)) http2_ping(http2->grpc);
    time_ns due = failover_check_deadline(&http2->failover);
    if (due > now && due != TIME_NS_NEVER) timer_set_earliest(&client->clients->failover_timer, due);
    if (sheds && http2->failover.verdict == FAILOVER_OTHERS && !http2->is_sent_away) send_away(client, now);
}

void connections_continue_failover_checks(struct connections *clients, time_ns now)
{
    if (!timer_has_expired(clients->failover_timer, now)) return;
    timer_stop(&clients->failover_timer);
    struct client_connection *client;
    LIST_FOREACH (client, &clients->all, in_all) {
        if (client->dead || client->closing || client->http2 == NULL) continue;
        if (failover_check_deadline(&client->http2->failover) == TIME_NS_NEVER) continue;
        connection_review_shedding(client);
        connection_notify_output(client);
    }
}

void connections_count_staying(struct connections *clients, time_ns now)
{
    struct staying_clients *staying = &clients->staying;
    *staying = (struct staying_clients){0};
    if (!connections_shed(clients)) {
        timer_stop(&clients->staying_log);
        return;
    }

    const struct client_connection *client;
    LIST_FOREACH (client, &clients->all, in_all) {
        const struct client_http2 *http2 = client->http2;
        if (client->dead || client->only_checks || (http2 != NULL && !http2->had_request)) continue;
        bool is_go = http2 != NULL && http2->is_go_client;
        staying->returned_count += is_go && http2->failover.verdict == FAILOVER_NONE;
        staying->unchecked_count += is_go && http2->failover.verdict == FAILOVER_UNKNOWN;
        staying->other_count += !is_go;
    }

    if (!clients->staying_log.is_set) timer_set(&clients->staying_log, now + LEAVING_TIME);
    if (timer_is_running(clients->staying_log, now)) return;
    if (staying->returned_count + staying->unchecked_count + staying->other_count == 0) return;
    timer_set(&clients->staying_log, now + STAYING_LOG_INTERVAL);
    logger_info(clients->ports->logger, "some clients stay on this slow member",
                "go_that_return=%u go_with_few_calls=%u cannot_be_sent_away=%u", staying->returned_count,
                staying->unchecked_count, staying->other_count);
}
