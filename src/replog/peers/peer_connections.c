/*
 * peer_connections.c - the lifecycle of a peer connection: creating, flushing, closing and reconnecting it, and logging
 * rejections.
 */
#include <stdio.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "replog/peers/peers_internal.h"

time_ns peers_now(const struct peers *peers)
{
    return loop_now(peers->ports->loop);
}

struct peer *peers_find(struct peers *peers, member_id id)
{
    for (uint32_t i = 0; i < peers->count; i++) {
        if (peers->peers[i]->id == id) return peers->peers[i];
    }
    return NULL;
}

struct peer_connection *peer_connection_new(struct peers *peers, enum handshake_state state)
{
    struct peer_connection *connection = mem_alloc_zero(sizeof *connection);
    connection->peers = peers;
    connection->state = state;
    LIST_INSERT_HEAD(&peers->connections, connection, in_peers);
    return connection;
}

void peer_connection_open(struct peer_connection *connection, const struct member_url *url,
                          const struct cached_address *cached)
{
    struct peers *peers = connection->peers;
    connection->outgoing = true;
    connection->url = *url;
    if (cached != NULL) connection->cached_key = cached->key;
    timer_set(&connection->lookup_check, peers_now(peers) + PEERS_LOOKUP_FALLBACK_DELAY(peers->config->rpc_timeout));
    connection->stream = net_connect_at(peers->ports->net, url->host, cached != NULL ? cached->address : NULL,
                                        url->port, peers->stream_handler, connection);
}

struct peer_connection *peer_connection_dial(struct peers *peers, const struct member_url *url)
{
    struct peer_connection *connection = peer_connection_new(peers, HANDSHAKE_CONNECTING);
    peer_connection_open(connection, url, NULL);
    return connection;
}

#define TO(state) (1u << HANDSHAKE_##state)
#define TO_IDENTIFIED (TO(WAITING) | TO(BOOTSTRAPPING) | TO(COMPARING) | TO(ESTABLISHED))

/* The states that may follow each state, besides HANDSHAKE_CLOSED. handshake.h has the diagram. */
static const unsigned handshake_transitions[] = {
    [HANDSHAKE_CLOSED] = 0,
    [HANDSHAKE_CLOSING] = 0,
    [HANDSHAKE_CONNECTING] = TO(AUTHENTICATING),
    [HANDSHAKE_AUTHENTICATING] = TO(AWAITING_HELLO),
    [HANDSHAKE_AWAITING_HELLO] = TO(LOCATING),
    [HANDSHAKE_LOCATING] = TO_IDENTIFIED,
    [HANDSHAKE_WAITING] = TO_IDENTIFIED,
    [HANDSHAKE_BOOTSTRAPPING] = TO_IDENTIFIED,
    [HANDSHAKE_COMPARING] = TO_IDENTIFIED,
    [HANDSHAKE_ESTABLISHED] = TO_IDENTIFIED,
};

void peer_connection_set_state(struct peer_connection *connection, enum handshake_state state)
{
    CHECK(state == HANDSHAKE_CLOSED || (handshake_transitions[connection->state] >> state & 1));
    connection->state = state;
}

void peer_connection_abort(struct peer_connection *connection)
{
    if (connection->stream != NULL) net_abort(connection->peers->ports->net, connection->stream);
    peer_connection_set_state(connection, HANDSHAKE_CLOSED);
    connection->stream = NULL;
}

void peer_connections_free_closed(struct peers *peers)
{
    for (struct peer_connection *connection = LIST_FIRST(&peers->connections), *next; connection != NULL;
         connection = next) {
        next = LIST_NEXT(connection, in_peers);
        if (connection->state != HANDSHAKE_CLOSED) continue;
        LIST_REMOVE(connection, in_peers);
        buffer_free(&connection->in);
        buffer_free(&connection->out);
        buffer_free(&connection->bulk);
        buffer_free(&connection->fragments);
        mem_free(connection->members);
        mem_free(connection);
    }
}

bool peer_should_dial_us(const struct peers *peers, const struct peer *peer)
{
    if (peers->unnamed || (peers->assumed && peers->config->members.joins)) return false;
    return peer->id < peers->self || !configured_member_has_started(&peer->member);
}

void peer_schedule_retry(struct peers *peers, struct peer *peer)
{
    if (peers->stopped || peer->is_non_member) return;
    time_ns backoff = PEERS_BACKOFF_MIN << (peer->failures < 7 ? peer->failures : 7);
    if (backoff > PEERS_BACKOFF_MAX) backoff = PEERS_BACKOFF_MAX;
    if (peer_should_dial_us(peers, peer))
        backoff = MIN(2 * PEER_MISSING_TIMEOUTS * peers->config->rpc_timeout, PEERS_REDIAL_MAX);
    time_ns jitter = (time_ns)random_below(&peers->random, (uint64_t)backoff / 2 + 1);
    timer_set(&peer->retry, peers_now(peers) + backoff / 2 + jitter);
}

void peer_record_failure(const struct peer_connection *failed, struct peer *peer, bool responded)
{
    struct peers *peers = failed->peers;
    peer->failures++;
    peer_schedule_retry(peers, peer);
    /* An address that drops packets may have used up the pause already. */
    if (peer->retry.is_set) timer_set_earliest(&peer->retry, MAX(peers_now(peers), peer->dialed_at + PEERS_REDIAL_MAX));

    /* Normally, warn after connect_attempts_max failures. If the peer is responsible for dialing, warn after the first
       failure: this node dials such a peer only after it has already waited for a while. */
    bool missed = peer->failures >= peers->config->connect_attempts_max || peer_should_dial_us(peers, peer);
    if (responded || !missed || peer->unreachable_logged || peer->is_non_member) return;
    peer->unreachable_logged = true;
    char address[ADDRESS_TEXT_BYTES];
    const struct member_url *url = &peer->member.peer_urls.items[0];
    address_format(address, sizeof address, url->host, url->port);
    char cause[sizeof "tried=\"\" " + NET_TRIED_TEXT_BYTES] = "";
    if (peer_name_state(peers, peer) != NAME_RESOLVES) {
        snprintf(cause, sizeof cause, " cause=\"DNS doesn't resolve its name\"");
    } else if (failed->lookup.tried[0] != '\0') {
        snprintf(cause, sizeof cause, " tried=\"%s\"", failed->lookup.tried);
    }
    logger_warn(peers->ports->logger, "a member is unreachable", "node=%s address=%s attempts=%u%s",
                peer->member.node_id, address, peer->failures, cause);
}

void peer_connection_reset(struct peer_connection *connection, bool crashed)
{
    struct peers *peers = connection->peers;
    struct peer *peer = connection->peer;
    bool responded = connection->state >= HANDSHAKE_AWAITING_HELLO;
    peer_connection_abort(connection);
    if (peer == NULL || peer->connection != connection) return;

    bool found_node = !public_key_is_none(&connection->evidence.key);
    peer->last_dial = responded ? DIAL_FOUND_PEER : found_node ? DIAL_FOUND_OTHER : DIAL_FOUND_NOTHING;
    peer->connection = NULL;
    peer->second_process_logged = false;
    if (!connection->reported) {
        peer_record_failure(connection, peer, responded);
        return;
    }
    peer_schedule_retry(peers, peer);
    peer->lost_at = peers_now(peers);
    peer->disconnections++;
    logger_info(peers->ports->logger, "lost the connection to a member", "node=%s crashed=%d", peer->member.node_id,
                crashed && !connection->goodbye);
    peers->handler->lost(peers->user, peer->id, crashed && !connection->goodbye);
}

void peer_connection_close(struct peer_connection *connection)
{
    peer_connection_flush(connection);
    if (connection->state == HANDSHAKE_CLOSED) return;
    net_close(connection->peers->ports->net, connection->stream);
    connection->stream = NULL;
    peer_connection_reset(connection, false);
}

void peer_connection_linger(struct peer_connection *connection)
{
    struct peers *peers = connection->peers;
    peer_connection_flush(connection);
    if (connection->state == HANDSHAKE_CLOSED) return;

    struct peer_connection *closing = peer_connection_new(peers, HANDSHAKE_CLOSING);
    closing->stream = connection->stream;
    closing->origin = connection->origin;
    closing->since = peers_now(peers);
    net_attach(peers->ports->net, closing->stream, peers->stream_handler, closing);
    connection->stream = NULL;
    peer_connection_reset(connection, false);
}

static void log_peer_rejection(struct peers *peers, member_id member, const char *host, const char *event,
                               enum error reason, const char *detail)
{
    struct peer *peer = peers_find(peers, member);
    struct logged_rejection *logged = peer != NULL ? &peer->rejection : &peers->unknown_rejection;
    if (logged->reason == reason || timer_is_running(logged->pause, peers_now(peers))) return;

    logged->reason = reason;
    timer_set(&logged->pause, peers_now(peers) + PEERS_REJECTION_INTERVAL);
    bool is_named = peer != NULL && configured_member_has_started(&peer->member);
    logger_warn(
        peers->ports->logger, event,
        "node=%s address=%s code=%s what=\"%s\" advice=\"See 'A peer is rejected' in docs/guides/troubleshooting.md.\"",
        is_named ? peer->member.node_id : "unknown", host, error_code(reason), detail);
}

void peer_connection_log_rejection(const struct peer_connection *connection, const char *event, enum error reason,
                                   const char *detail)
{
    struct peers *peers = connection->peers;
    if (reason == ERR_REMOVED) return; /* the removal itself was logged */

    /* Both sides dial, so a member may be rejected on either connection. Track rejections per member, so that each is
       logged only once. */
    member_id member = connection->peer != NULL ? connection->peer->id : connection->identity.admitted.member;
    struct deferred_rejection *deferred = &peers->deferred;
    if (reason != ERR_PEER_UNAUTHENTICATED) {
        log_peer_rejection(peers, member, connection->url.host, event, reason, detail);
    } else if (!deferred->delay.is_set) {
        *deferred = (struct deferred_rejection){.key = connection->evidence.key, .member = member, .event = event};
        timer_set(&deferred->delay, peers_now(peers) + PEER_MISSING_TIMEOUTS * peers->config->rpc_timeout);
        memcpy(deferred->host, connection->url.host, sizeof deferred->host);
        snprintf(deferred->detail, sizeof deferred->detail, "%s", detail);
    }
}

void peers_log_deferred_rejection(struct peers *peers)
{
    struct deferred_rejection *deferred = &peers->deferred;
    log_peer_rejection(peers, deferred->member, deferred->host, deferred->event, ERR_PEER_UNAUTHENTICATED,
                       deferred->detail);
    timer_stop(&deferred->delay);
}

void peer_connection_drop(struct peer_connection *connection, enum error reason, const char *detail)
{
    if (reason == ERR_BAD_FRAME && connection->reported && connection->peer != NULL)
        connection->peer->malformed_messages++;
    peer_connection_log_rejection(connection, "rejected a peer", reason, detail);
    peer_connection_reset(connection, false);
}

/* A buffer that has grown beyond this size is freed once it is empty. */
#define KEPT_BYTES_MAX (1024u * 1024)

static void write_buffered(struct peer_connection *connection)
{
    struct bytes part = buffer_bytes(&connection->out);
    if (connection->peer != NULL) connection->peer->bytes_sent += part.size;
    net_write(connection->peers->ports->net, connection->stream, &part, 1);
    buffer_clear(&connection->out);
    if (connection->out.capacity > KEPT_BYTES_MAX) buffer_free(&connection->out);
}

/* Sends fragments for as long as the network takes them. */
static void write_bulk(struct peer_connection *connection)
{
    struct buffer *bulk = &connection->bulk;
    while (connection->bulk_sent < bulk->size &&
           net_queued_bytes(connection->peers->ports->net, connection->stream) < PEER_FRAGMENT_BYTES) {
        size_t size = MIN(bulk->size - connection->bulk_sent, PEER_FRAGMENT_BYTES);
        peer_fragment_frame_append(bytes_of(bulk->data + connection->bulk_sent, size), &connection->out);
        connection->bulk_sent += size;
        write_buffered(connection);
    }
    if (connection->bulk_sent <= bulk->size / 2) return;
    buffer_consume(bulk, connection->bulk_sent);
    connection->bulk_sent = 0;
    if (bulk->size == 0 && bulk->capacity > KEPT_BYTES_MAX) buffer_free(bulk);
}

void peer_connection_flush(struct peer_connection *connection)
{
    if (connection->state <= HANDSHAKE_CONNECTING || connection->out.size + connection->bulk.size == 0) return;
    if (connection->out.size > 0) write_buffered(connection);
    if (connection->bulk.size > 0) write_bulk(connection);
    size_t queued_bytes = net_queued_bytes(connection->peers->ports->net, connection->stream);
    if (queued_bytes + connection->bulk.size - connection->bulk_sent > PEERS_QUEUE_BYTES_MAX)
        peer_connection_reset(connection, true);
}

/* ---- invariants ---- */

static void peer_connection_check_invariants(const struct peer_connection *connection)
{
    const struct peer_identity *identity = &connection->identity;
    enum handshake_state state = connection->state;
    CHECK((connection->stream == NULL) == (state == HANDSHAKE_CLOSED));
    if (state == HANDSHAKE_CLOSED) return;
    CHECK(!connection->peers->stopped);
    CHECK(connection->peer == NULL || connection->peer->connection == connection);

    /* Each step of the handshake adds one fact. A peer that isn't admitted doesn't even get a Hello. */
    CHECK((identity->admitted.credential != NOT_ADMITTED) == (state >= HANDSHAKE_AWAITING_HELLO));
    CHECK(connection->sent.incarnation == 0 || state >= HANDSHAKE_AWAITING_HELLO);
    CHECK((identity->hello.member != 0) == (state >= HANDSHAKE_LOCATING));
    CHECK(identity->is_located == peer_connection_is_identified(connection));
    if (identity->is_located) {
        CHECK(connection->peer != NULL && connection->peer->id == identity->hello.member);
        CHECK(identity->found_at.host[0] != 0 && connection->sent.has_located && connection->has_received_located);
    } else {
        /* It may be a clone, so no state has passed in either direction. */
        CHECK(!connection->sent.has_members && !connection->sent.has_last_seen);
        CHECK(identity->members == NULL && !identity->has_last_seen && !connection->reported);
    }

    /* Only a connection that the handler knows of carries messages. */
    CHECK(connection->reported || !peer_connection_is_up(connection));
    CHECK(connection->reported || connection->bulk.size + connection->fragments.size == 0);
    CHECK(connection->bulk_sent <= connection->bulk.size);
}

static void peer_check_invariants(const struct peers *peers, const struct peer *peer)
{
    const struct peer_connection *connection = peer->connection;
    CHECK(peer->id == peer->member.id);
    CHECK(connection == NULL || (connection->peer == peer && connection->state >= HANDSHAKE_CONNECTING));
    CHECK(!peer->duplicate_logged || peer->duplicate_grace.is_set);
    if (peer->is_non_member) {
        /* A non-member is never dialed. */
        CHECK(!peer->retry.is_set && (connection == NULL || peer_connection_is_identified(connection)));
    } else if (peers->started && !peers->stopped) {
        /* A member is never given up: it has either a connection, or a time for the next dial. */
        CHECK(peer->retry.is_set == (connection == NULL));
        CHECK(peer->id != peers->self);
    }
}

void peers_check_invariants(const struct peers *peers)
{
    for (uint32_t i = 0; i < peers->count; i++) {
        peer_check_invariants(peers, peers->peers[i]);
        for (uint32_t j = 0; j < i; j++) CHECK(peers->peers[j]->id != peers->peers[i]->id);
    }
    const struct peer_connection *connection;
    LIST_FOREACH (connection, &peers->connections, in_peers) {
        peer_connection_check_invariants(connection);
    }
}
