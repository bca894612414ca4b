/*
 * connection_shedding.c - sends the clients of a slow member to the others (replog_current.sheds), if they have others.
 *
 * Coracle's own client says so with each call, and leaves after one rejection. etcd's Go client is checked
 * (failover_check.h). It spreads its calls over all connections that are ready, so rejecting them isn't enough: a paused
 * process is slow to reject, too. Its connection gets a GOAWAY instead. The client reconnects at once, and that
 * connection is *parked*: it doesn't get the server's preface, so it never becomes ready.
 *
 * Only the address tells who is reconnecting, and clients may share one. So an address gets its GOAWAYs in short
 * *rounds*, and exactly as many connections must arrive from it in each. One more or one fewer means that the wrong
 * client may be parked. All connections from that address are then served, and it gets no more GOAWAYs: only the
 * checks continue, which reject each client's calls on its own connection. The same holds for unauthenticated clients.
 *
 * A member that can't serve parks a Go client, too, but only once, briefly, and if it has just ended that client's
 * keep-alive stream. The client reopens the stream every 500 ms, on its next ready connection. Each call that this member
 * rejects uses up the connection after this one, so every other attempt would return here, until a short lease is lost.
 * No check is needed for so short a time. A longer one would block serializable reads if no member can serve.
 */
#include "base/mem.h"
#include "base/probe.h"
#include "base/random.h"
#include "server/connection.h"

/* A round sends GOAWAYs only at its beginning. Otherwise a client could hide a mismatch behind ever new ones. */
#define ROUND_SENDING_TIME (1 * TIME_NS_PER_S)
#define ROUND_TIME (4 * TIME_NS_PER_S)
/* How long a mismatch is remembered, if the member stays slow. */
#define MISMATCH_TIME (600 * TIME_NS_PER_S)
/* grpc-go gives up after 20 s, and then backs off, so a parked connection is replaced before that. */
#define PARKED_TIME (15 * TIME_NS_PER_S)
/* Enough for two attempts to reopen a keep-alive stream. */
#define UNAVAILABLE_PARKED_TIME (1200 * TIME_NS_PER_MS)
/* After this time, the client is checked again. It may have lost its other endpoints. */
#define RECHECK_INTERVAL (120 * TIME_NS_PER_S)
/* The clients that stay are logged once the others have had time to leave, and then at an interval. */
#define LEAVING_TIME (7 * TIME_NS_PER_S)
#define STAYING_LOG_INTERVAL (300 * TIME_NS_PER_S)

struct shed_round {
    struct hash_link in_rounds;
    uint64_t origin;
    time_ns began;
    struct absence absence; /* the shortest of its clients, since any of them may be the one that connects */
    uint32_t awaited_count; /* GOAWAYs that no new connection has followed yet */
    bool has_surplus;
};

bool connections_shed(const struct connections *clients)
{
    const struct replog *replog = clients->api->replog;
    return replog != NULL && replog_current(replog)->sheds && !clients->stopped;
}

static bool takes_all_clients(const struct connections *clients)
{
    return clients->stopped || (!connections_shed(clients) && !api_is_unavailable(clients->api));
}

/* A client that wasn't checked may have no other endpoint, so it returns soon, whatever has become of this member. */
static bool should_stay_away(const struct connections *clients, struct absence absence, time_ns now)
{
    bool is_long = absence.is_checked && connections_shed(clients);
    return !takes_all_clients(clients) && now < absence.since + (is_long ? RECHECK_INTERVAL : UNAVAILABLE_PARKED_TIME);
}

static uint64_t hash_of_round(const struct hash_link *link, uint64_t seed)
{
    return random_mix(CONTAINER_OF(link, struct shed_round, in_rounds)->origin ^ seed);
}

/* Returns the last round of the client's address, or NULL. */
static struct shed_round *round_of(const struct client_connection *client)
{
    struct hash_link *link = hash_table_chain(&client->clients->shed_rounds, random_mix(client->flow.origin));
    for (; link != NULL; link = link->next) {
        struct shed_round *round = CONTAINER_OF(link, struct shed_round, in_rounds);
        if (round->origin == client->flow.origin) return round;
    }
    return NULL;
}

static bool has_mismatch(const struct shed_round *round, time_ns now)
{
    return round != NULL && (round->has_surplus || (round->awaited_count > 0 && now >= round->began + ROUND_TIME));
}

void connections_forget_shed_rounds(struct connections *clients, time_ns now)
{
    struct hash_cursor cursor = {0};
    for (struct hash_link *link; (link = hash_table_next(&clients->shed_rounds, &cursor)) != NULL;) {
        struct shed_round *round = CONTAINER_OF(link, struct shed_round, in_rounds);
        if (now < round->began + (has_mismatch(round, now) ? MISMATCH_TIME : ROUND_TIME)) continue;
        hash_table_remove(&clients->shed_rounds, link, random_mix(round->origin));
        mem_free(round);
    }
    hash_table_shrink(&clients->shed_rounds);
}

void connection_park_if_shed(struct client_connection *client)
{
    struct shed_round *round = round_of(client);
    time_ns now = connection_now(client);
    if (round == NULL || now >= round->began + ROUND_TIME || takes_all_clients(client->clients)) return;
    round->has_surplus |= round->awaited_count == 0;
    if (round->has_surplus) return;

    PROBE(CONNECTION_PARKED);
    round->awaited_count--;
    client->http2->absence = round->absence;
    timer_set(&client->http2->parked, now + PARKED_TIME);
}

/* Does nothing if the round of the client's address doesn't allow it now. */
static void send_away(struct client_connection *client, struct absence absence)
{
    struct shed_round *round = round_of(client);
    time_ns now = connection_now(client);
    if (round == NULL) {
        round = mem_alloc(sizeof *round);
        *round = (struct shed_round){.origin = client->flow.origin, .began = now, .absence = absence};
        hash_table_insert(&client->clients->shed_rounds, &round->in_rounds, hash_of_round, 0);
    }
    if (round->has_surplus || now >= round->began + ROUND_SENDING_TIME) return;

    round->awaited_count++;
    if (absence.since < round->absence.since) round->absence.since = absence.since;
    round->absence.is_checked &= absence.is_checked;
    timer_stop(&client->http2->parked);
    client->http2->is_sent_away = true;
    http2_shutdown(client->http2->grpc);
}

void connection_divert_renewals(struct client_connection *client)
{
    if (client->flow.owner == 0 || client->http2->is_sent_away) return;
    send_away(client, (struct absence){.since = connection_now(client), .is_checked = false});
}

void connection_review_shedding(struct client_connection *client)
{
    struct client_http2 *http2 = client->http2;
    time_ns now = connection_now(client);
    bool sheds = connections_shed(client->clients);
    if (http2->parked.is_set) {
        bool stays_away = !http2->had_request && should_stay_away(client->clients, http2->absence, now);
        if (!stays_away || has_mismatch(round_of(client), now)) timer_stop(&http2->parked);
        if (timer_has_expired(http2->parked, now)) send_away(client, http2->absence);
        return;
    }

    if (failover_check_poll(&http2->failover, http2_awaits_ping(http2->grpc), now)) http2_ping(http2->grpc);
    bool may_leave = http2->failover.verdict == FAILOVER_OTHERS && client->flow.owner != 0;
    if (sheds && may_leave && !http2->is_sent_away)
        send_away(client, (struct absence){.since = now, .is_checked = true});
}

void connections_count_staying(struct connections *clients, time_ns now)
{
    struct staying_clients *staying = &clients->staying;
    *staying = (struct staying_clients){0};
    connections_forget_shed_rounds(clients, takes_all_clients(clients) ? TIME_NS_NEVER : now);
    if (!connections_shed(clients)) {
        timer_stop(&clients->staying_log);
        return;
    }

    const struct client_connection *client;
    LIST_FOREACH (client, &clients->all, in_all) {
        const struct client_http2 *http2 = client->http2;
        if (connection_is_dead(client) || client->only_checks || (http2 != NULL && !http2->had_request)) continue;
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
