/*
 * peers.c - dials and accepts peer connections, and sends and receives their messages.
 */
#include "base/mem.h"
#include "base/probe.h"
#include "replog/peers/handshake.h"
#include "replog/peers/peers_internal.h"

#include <stdio.h>

static const struct net_stream_handler stream_handler;

struct peers *peers_new(const struct member_config *config, const struct member_ports *ports,
                        const struct peers_handler *handler, void *user, const struct private_key *key)
{
    struct peers *peers = mem_alloc_zero(sizeof *peers);
    peers->config = config;
    peers->ports = ports;
    peers->handler = handler;
    peers->user = user;
    peers->stream_handler = &stream_handler;

    const struct private_key *private_keys[PROOF_PURPOSE_COUNT] = {
        [PROOF_OF_MEMBER_KEY] = key,
        [PROOF_OF_CLUSTER_SECRET] = config->secret,
        [PROOF_OF_JOIN_TOKEN] = config->token != NULL ? &config->token->key : NULL};
    for (uint32_t i = 0; i < PROOF_PURPOSE_COUNT; i++) {
        if (private_keys[i] == NULL) continue;
        peers->keys[i] =
            (struct key_pair){.private = *private_keys[i], .public = ports->keys->public_of(private_keys[i])};
    }

    uint64_t seed;
    loop_entropy(ports->loop, &seed, sizeof seed);
    random_seed(&peers->random, seed);
    return peers;
}

/* ---- incoming data ---- */

static void log_peer_message(struct peers *peers, const char *arrow, const struct peer *peer,
                             const struct peer_message *message)
{
    if (peers->ports->logger->level > LOGGER_LEVEL_DEBUG) return;
    if (message->type == PEER_PING || message->type == PEER_HEALTH) return; /* they would drown the rest */
    struct buffer text = {0};
    peer_message_describe(message, &text);
    logger_debug(peers->ports->logger, arrow, "%s %.*s", peer->member.node_id, (int)text.size, (const char *)text.data);
    buffer_free(&text);
}

static void peers_receive_message(struct peer_connection *connection, const struct peer_frame *frame)
{
    struct peers *peers = connection->peers;
    struct peer *peer = connection->peer;
    if (!peer_connection_is_identified(connection)) {
        peer_connection_drop(connection, ERR_BAD_PROTOCOL, "message received before the handshake");
        return;
    }
    /* Drop messages that arrive while the handshake is incomplete. That is no protocol error: it happens, for example,
       just after either side has switched to a new incarnation number. */
    if (connection->state != HANDSHAKE_ESTABLISHED) return;
    struct peer_message message;
    if (peer_message_decode(frame, &message) != ERR_OK) {
        peer_connection_drop(connection, ERR_BAD_FRAME, "malformed message");
        return;
    }
    log_peer_message(peers, "<-", peer, &message);
    if (message.from != peer->id || message.to != peers->self) {
        peer_connection_drop(connection, ERR_BAD_FRAME, "message with the wrong sender or recipient");
    } else if (message.type == PEER_GOODBYE) {
        connection->goodbye = true;
    } else {
        if (peer_message_round_trip(&message, connection->since, peers_now(peers), &peer->round_trip))
            duration_histogram_add(&peer->round_trips, peer->round_trip);
        peers->handler->message(peers->user, &message);
    }
    peer_message_release(&message);
}

/* Returns the maximum size of the next frame on this connection. Only a peer that was accepted as a member may send
   large frames, which carry entries. */
static size_t frame_bytes_max(const struct peer_connection *connection)
{
    if (connection->state <= HANDSHAKE_AUTHENTICATING) return HANDSHAKE_UNAUTHENTICATED_FRAME_BYTES_MAX;
    return PEER_FRAME_HEADER_BYTES + (connection->reported ? PEER_FRAME_BYTES_MAX : PEER_PROTOBUF_BYTES_MAX);
}

static void peers_receive_fragment(struct peer_connection *connection, struct bytes fragment)
{
    struct buffer *fragments = &connection->fragments;
    buffer_append(fragments, fragment.data, fragment.size);
    size_t taken = 0;
    while (connection->state != HANDSHAKE_CLOSED) {
        struct peer_frame frame;
        size_t frame_bytes;
        enum error error =
            peer_frame_next(bytes_of(fragments->data + taken, fragments->size - taken), &frame, &frame_bytes);
        if (error == ERR_NOT_READY) break;
        if (error != ERR_OK || frame.kind != PEER_FRAME_MESSAGE) {
            peer_connection_drop(connection, ERR_BAD_FRAME, "malformed fragment");
            return;
        }
        peers_receive_message(connection, &frame);
        taken += frame_bytes;
    }
    if (taken > 0) buffer_consume(fragments, taken);
    if (fragments->size == 0) buffer_free(fragments);
}

/* Returns the member that was dialed, or else the one that has authenticated. NULL if there is none. */
static struct peer *peer_of(const struct peer_connection *connection)
{
    if (connection->peer != NULL) return connection->peer;
    return peers_find(connection->peers, connection->identity.admitted.member);
}

static void record_stall(const struct peer_connection *connection)
{
    /* Both sides are silent while one dials the other back. With longer timeouts, a member that has moved would be
       rejected less often than PEERS_RECONNECT_TIME, and would forget why it has no leader. */
    if (connection->state == HANDSHAKE_LOCATING) return;

    struct peer *peer = peer_of(connection);
    if (peer != NULL) timer_set(&peer->stall_memory, peers_now(connection->peers) + PEERS_STALL_MEMORY);
}

static void peers_on_received(void *user, struct bytes bytes)
{
    struct peer_connection *connection = user;
    struct peers *peers = connection->peers;
    if (connection->state == HANDSHAKE_CLOSING) return;
    if (peers_now(peers) >= connection->last_received + peers->config->rpc_timeout) record_stall(connection);
    connection->last_received = peers_now(peers);
    if (connection->peer != NULL) connection->peer->bytes_received += bytes.size;
    /* Complete frames are parsed in place. Only a partial frame is buffered. */
    bool buffered = connection->in.size > 0;
    if (buffered) buffer_append(&connection->in, bytes.data, bytes.size);
    struct bytes left = buffered ? buffer_bytes(&connection->in) : bytes;
    while (connection->state != HANDSHAKE_CLOSED && left.size > 0) {
        struct peer_frame frame;
        size_t frame_bytes = 0;
        enum error error = peer_frame_next(left, &frame, &frame_bytes);
        if (frame_bytes > frame_bytes_max(connection)) error = ERR_BAD_FRAME;
        if (error == ERR_NOT_READY) break;
        if (error != ERR_OK) {
            peer_connection_drop(connection, error, "malformed frame");
            break;
        }
        if (frame.kind == PEER_FRAME_HANDSHAKE) {
            handshake_receive(connection, &frame);
        } else if (frame.kind == PEER_FRAME_FRAGMENT && connection->reported && frame.trailer.size > 0) {
            peers_receive_fragment(connection, frame.trailer);
        } else {
            peers_receive_message(connection, &frame);
        }
        left = bytes_of(left.data + frame_bytes, left.size - frame_bytes);
    }
    if (connection->state != HANDSHAKE_CLOSED) {
        if (buffered) {
            buffer_consume(&connection->in, connection->in.size - left.size);
            if (connection->in.size == 0) buffer_free(&connection->in);
        } else {
            buffer_append(&connection->in, left.data, left.size);
        }
    }
}

static void peers_on_connected(void *user)
{
    struct peer_connection *connection = user;
    if (connection->outgoing) location_record_lookup(connection);
    net_limit_unsent(connection->peers->ports->net, connection->stream, PEER_FRAGMENT_BYTES);
    handshake_begin(connection);
}

static void peers_on_drained(void *user)
{
    peer_connection_flush(user);
}

static void peers_on_closed(void *user, enum net_close_reason reason)
{
    struct peer_connection *connection = user;
    const struct cached_address *cached =
        connection->state == HANDSHAKE_CONNECTING ? location_record_lookup(connection) : NULL;
    connection->stream = NULL;
    if (cached != NULL) {
        peer_connection_open(connection, &connection->url, cached);
        return;
    }
    /* A killed process's connections may close with or without a reset. Only PEER_GOODBYE distinguishes a graceful
       shutdown from a crash. */
    peer_connection_reset(connection, net_was_connected(reason));
}

static const struct net_stream_handler stream_handler = {.connected = peers_on_connected,
                                                         .received = peers_on_received,
                                                         .drained = peers_on_drained,
                                                         .closed = peers_on_closed};

/* If there are too many unauthenticated connections, closes the oldest one from the host `origin`. If that host has
   none, closes the oldest of all. */
static void limit_unauthenticated_peers(struct peers *peers, uint64_t origin)
{
    struct peer_connection *connection, *oldest = NULL, *oldest_from_host = NULL;
    uint32_t count = 0;
    LIST_FOREACH (connection, &peers->connections, in_peers) {
        bool is_accepted = !connection->outgoing &&
                           (connection->state == HANDSHAKE_AUTHENTICATING || connection->state == HANDSHAKE_LOCATING);
        if (!is_accepted && connection->state != HANDSHAKE_CLOSING) continue;
        count++;
        oldest = connection; /* the list is ordered newest first */
        if (connection->origin == origin) oldest_from_host = connection;
    }
    if (count >= PEERS_UNAUTHENTICATED_MAX)
        peer_connection_reset(oldest_from_host != NULL ? oldest_from_host : oldest, false);
}

static void peers_on_accepted(void *user, struct net_stream *stream, const char *address)
{
    struct peers *peers = user;
    uint64_t origin = address_origin(address);
    limit_unauthenticated_peers(peers, origin);
    struct peer_connection *connection = peer_connection_new(peers, HANDSHAKE_CONNECTING);
    connection->stream = stream;
    connection->origin = origin;
    snprintf(connection->url.host, sizeof connection->url.host, "%s", address);
    net_attach(peers->ports->net, stream, &stream_handler, connection);
    peers_on_connected(connection);
}

/* File descriptors that inbound connections must leave for the WAL and snapshots. The client port leaves more, so peers
   still get in when clients have taken their share. */
#define DISK_FILES_COUNT 32u

static const struct net_listener_handler listener_handler = {.accepted = peers_on_accepted,
                                                             .reserved_fds = DISK_FILES_COUNT};

/* The member's listed addresses take turns at being the first, since one of them may lead to something else. */
static void dial_peer(struct peers *peers, struct peer *peer)
{
    const struct member_urls *urls = &peer->member.peer_urls;
    peer->dialed_at = peers_now(peers);
    timer_stop(&peer->retry);
    peer->connection = peer_connection_dial(peers, &urls->items[peer->failures % urls->count]);
    peer->connection->peer = peer;
    if (urls->count > 1) timer_set_earliest(&peer->head_start, peer->dialed_at + PEERS_HEAD_START);
}

/* Dials all of a member's addresses side by side, since the first hasn't responded. The handshake adopts the connection
   that finds the member, and closes the others. */
static void dial_other_addresses(struct peers *peers, struct peer *peer)
{
    timer_stop(&peer->head_start);
    if (peer->connection != NULL && peer->connection->state > HANDSHAKE_CONNECTING) return;

    const struct member_urls *urls = &peer->member.peer_urls;
    for (uint32_t i = 0; i < urls->count; i++) {
        if (!location_is_being_dialed(peers, &urls->items[i])) peer_connection_dial(peers, &urls->items[i]);
    }
}

/* While a lookup hangs, keeps dialing the cached address on other connections. The lookup continues, because it may only
   be slow, and the address may have changed. */
static void dial_beside_lookup(struct peer_connection *waiting)
{
    struct peers *peers = waiting->peers;
    const struct cached_address *cached = location_record_lookup(waiting);
    timer_stop(&waiting->lookup_check);
    if (cached == NULL) return;

    timer_set(&waiting->lookup_check, peers_now(peers) + PEERS_LOOKUP_FALLBACK_DELAY(peers->config->rpc_timeout));
    const struct peer_connection *other;
    LIST_FOREACH (other, &peers->connections, in_peers) {
        const struct public_key *key = peer_connection_is_identified(other) ? &other->identity.key : &other->cached_key;
        if (other->state != HANDSHAKE_CLOSED && public_key_equal(key, &cached->key)) return;
    }
    peer_connection_open(peer_connection_new(peers, HANDSHAKE_CONNECTING), &waiting->url, cached);
}

/* Dials the nodes in member_config.expected_nodes that aren't members yet. This shows which public key is at each
   address, so that those nodes can be admitted by address. */
static void dial_expected_nodes(struct peers *peers)
{
    timer_stop(&peers->dial_expected);
    peers->dialed_expected_at = peers_now(peers);
    location_dial_unlisted(peers, peers->config->expected_nodes);
}

/* ---- the list of members ---- */

/* Dials a peer, or waits if the peer is responsible for dialing. A member that has just restarted always dials, so that
   the peer learns of it quickly. Because of backoff, the peer might not dial again for a long time. */
static void dial_or_await_peer(struct peers *peers, struct peer *peer)
{
    bool has_restarted = !peers->started && !peers->assumed && configured_member_has_started(&peer->member);
    if (peer_should_dial_us(peers, peer) && !has_restarted) {
        peer_schedule_retry(peers, peer);
    } else {
        dial_peer(peers, peer);
    }
}

static void remove_peer(struct peers *peers, uint32_t number)
{
    struct peer *peer = peers->peers[number];
    if (peer->connection != NULL) peer_connection_abort(peer->connection);
    peer_connections_free_closed(peers);
    mem_free(peer);
    peers->peers[number] = peers->peers[--peers->count];
}

void peers_set_former_member(struct peers *peers)
{
    peers->is_former_member = true;
}

void peers_set_members(struct peers *peers, member_id self, const struct configuration *members, bool assumed)
{
    peers->self = self;
    peers->assumed = assumed;
    peers->is_unconfirmed = configuration_awaits_fork_id(members);
    const struct configured_member *listed = configuration_find(members, self);
    peers->unnamed = listed != NULL && !configured_member_has_started(listed);
    peers->vouchers = members->vouchers;
    peers->is_unlisted = listed == NULL && !assumed;
    bool is_listed = listed != NULL && !assumed;
    peers->claimed_url = (is_listed ? listed : member_config_self(peers->config))->peer_urls.items[0];
    peers->listed_index = is_listed ? members->index : 0;

    for (uint32_t i = peers->count; i > 0; i--) {
        struct peer *peer = peers->peers[i - 1];
        /* A joining node takes its own entry for a peer's until it adopts that ID. */
        if (peer->id != self && configuration_find(members, peer->id) != NULL) continue;
        peer->is_non_member = true;
        timer_stop(&peer->retry);
        if (!peer_connection_is_identified(peer->connection)) remove_peer(peers, i - 1);
    }
    for (uint32_t i = 0; i < members->count; i++) {
        const struct configured_member *member = &members->items[i];
        struct peer *peer = peers_find(peers, member->id);
        if (member->id == self || (peer == NULL && peers->count == ARRAY_COUNT(peers->peers))) continue;
        bool is_new = peer == NULL || peer->is_non_member;
        if (peer == NULL) {
            peer = peers->peers[peers->count++] = mem_alloc_zero(sizeof *peer);
            *peer = (struct peer){.id = member->id, .lost_at = peers_now(peers)};
        }
        peer->member = *member;
        peer->is_non_member = false;
        if (is_new && peers->started && !peers->stopped && peer->connection == NULL) dial_or_await_peer(peers, peer);
    }
}

/* ---- public functions ---- */

static void peers_close_listeners(struct peers *peers)
{
    for (uint32_t i = 0; i < MEMBER_URLS_MAX; i++) {
        if (peers->listeners[i] != NULL) net_stop_listening(peers->ports->net, peers->listeners[i]);
        peers->listeners[i] = NULL;
    }
}

enum error peers_listen(struct peers *peers)
{
    const struct member_urls *listen = &peers->config->listen;
    for (uint32_t i = 0; i < listen->count; i++) {
        enum error error = net_listen(peers->ports->net, listen->items[i].host, listen->items[i].port,
                                      &listener_handler, peers, &peers->listeners[i]);
        if (error != ERR_OK) return error;
    }
    return ERR_OK;
}

void peers_start(struct peers *peers)
{
    if (peers->ports->disk != NULL)
        address_cache_load(&peers->addresses, peers->ports->disk, peers->config->raft_state_file);
    for (uint32_t i = 0; i < peers->count; i++) dial_or_await_peer(peers, peers->peers[i]);
    peers->started = true;
}

void peers_refresh(struct peers *peers)
{
    struct peer_connection *connection;
    LIST_FOREACH (connection, &peers->connections, in_peers) {
        handshake_refresh(connection);
    }
}

/* Returns true if the message would hold up later ones, or must stay behind other bulk messages. */
static bool must_queue_as_bulk(const struct peer *peer, const struct peer_message *message)
{
    const struct peer_connection *connection = peer->connection;
    if (!peer_message_is_bulk(message)) return false;
    if (connection->bulk.size > 0) return true;
    size_t ahead_bytes = connection->out.size + net_queued_bytes(connection->peers->ports->net, connection->stream);
    return ahead_bytes + peer_message_payload_bytes(message) > 2 * PEER_FRAGMENT_BYTES;
}

void peers_send(struct peers *peers, const struct peer_message *message)
{
    struct peer *peer = peers_find(peers, message->to);
    if (peer == NULL || peer->connection == NULL || peer->connection->state != HANDSHAKE_ESTABLISHED) return;
    log_peer_message(peers, "->", peer, message);
    bool is_queued = must_queue_as_bulk(peer, message);
    if (is_queued) PROBE(BULK_QUEUED);
    peer_message_encode(message, is_queued ? &peer->connection->bulk : &peer->connection->out);
}

bool peers_may_exchange_questions(struct peers *peers, member_id member)
{
    const struct peer *peer = peers_find(peers, member);
    if (peer == NULL || peer->is_non_member || peer->member.witness) return false;
    const struct peer_connection *connection = peer->connection;
    if (connection == NULL || connection->state != HANDSHAKE_ESTABLISHED) return false;

    size_t waiting_bytes = connection->out.size + connection->bulk.size - connection->bulk_sent;
    return waiting_bytes + net_queued_bytes(peers->ports->net, connection->stream) < PEERS_QUESTION_BACKLOG_BYTES;
}

void peers_flush(struct peers *peers)
{
    struct peer_connection *connection;
    LIST_FOREACH (connection, &peers->connections, in_peers) {
        peer_connection_flush(connection);
    }
    peer_connections_free_closed(peers);
    for (uint32_t i = peers->count; i > 0; i--) {
        if (peers->peers[i - 1]->is_non_member && peers->peers[i - 1]->connection == NULL) remove_peer(peers, i - 1);
    }
}

void peers_stop(struct peers *peers)
{
    peers->stopped = true;
    peers_close_listeners(peers);
    struct peer_connection *connection;
    LIST_FOREACH (connection, &peers->connections, in_peers) {
        if (peer_connection_is_identified(connection)) {
            struct peer_message goodbye = {.type = PEER_GOODBYE, .from = peers->self, .to = connection->peer->id};
            peer_message_encode(&goodbye, &connection->out);
            peer_connection_flush(connection);
        }
        if (connection->state == HANDSHAKE_CLOSED) continue;
        if (connection->peer != NULL) connection->peer->connection = NULL;
        net_close(peers->ports->net, connection->stream);
        connection->stream = NULL;
        peer_connection_abort(connection);
    }
    peer_connections_free_closed(peers);
}

void peers_free(struct peers *peers)
{
    if (peers == NULL) return;
    peers_close_listeners(peers);
    struct peer_connection *connection;
    LIST_FOREACH (connection, &peers->connections, in_peers) {
        peer_connection_abort(connection);
    }
    peer_connections_free_closed(peers);
    for (uint32_t i = 0; i < peers->count; i++) mem_free(peers->peers[i]);
    address_cache_free(&peers->addresses);
    mem_free(peers);
}

/* Returns the time at which the connection times out. Until its Hello is accepted, a peer can't extend the deadline by
   trickling bytes. */
static time_ns peer_connection_deadline(const struct peer_connection *connection)
{
    if (connection->state == HANDSHAKE_CLOSED || connection->state == HANDSHAKE_CONNECTING) return TIME_NS_NEVER;
    const struct peer *peer = peer_of(connection);
    bool has_stalled = peer != NULL && timer_is_running(peer->stall_memory, connection->last_received);
    time_ns rpc_timeout = connection->peers->config->rpc_timeout;
    time_ns timeout = rpc_timeout * (has_stalled ? PEERS_STALL_TIMEOUTS : 1);
    if (peer_connection_is_identified(connection)) return connection->last_received + timeout;
    /* If only the peer is still searching, wait for its rejection, which says why. It may remember a stall. */
    bool is_found = connection->state == HANDSHAKE_LOCATING && connection->identity.found_at.host[0] != 0;
    return connection->since + timeout + (is_found ? PEERS_STALL_TIMEOUTS * rpc_timeout : 0);
}

static time_ns next_tick_time(const struct peer_connection *connection)
{
    if (connection->state == HANDSHAKE_CONNECTING) return timer_deadline(connection->lookup_check);
    if (connection->state == HANDSHAKE_LOCATING) return connection->status_sent_at + PEERS_DIAL_BACK_INTERVAL;
    if (!peer_connection_is_identified(connection)) return TIME_NS_NEVER;
    return connection->status_sent_at + connection->peers->config->rpc_timeout / 2;
}

void peers_tick(struct peers *peers, time_ns now)
{
    if (peers->stopped) return;
    struct peer_connection *connection;
    LIST_FOREACH (connection, &peers->connections, in_peers) {
        if (now >= peer_connection_deadline(connection)) {
            if (now >= connection->last_received + peers->config->rpc_timeout) record_stall(connection);
            handshake_give_up(connection);
        } else if (now >= next_tick_time(connection) && connection->state == HANDSHAKE_CONNECTING) {
            dial_beside_lookup(connection);
        } else if (now >= next_tick_time(connection)) {
            handshake_tick(connection);
        }
    }
    address_cache_save(&peers->addresses, peers->ports->disk_queue);
    for (uint32_t i = 0; i < peers->count; i++) {
        struct peer *peer = peers->peers[i];
        if (timer_has_expired(peer->retry, now)) dial_peer(peers, peer);
        if (timer_has_expired(peer->head_start, now)) dial_other_addresses(peers, peer);
    }
    if (timer_has_expired(peers->dial_expected, now)) dial_expected_nodes(peers);
    if (timer_has_expired(peers->deferred.delay, now)) peers_log_deferred_rejection(peers);
}

time_ns peers_deadline(const struct peers *peers)
{
    if (peers->stopped) return TIME_NS_NEVER;
    time_ns next = time_earlier(timer_deadline(peers->dial_expected), timer_deadline(peers->deferred.delay));
    const struct peer_connection *connection;
    LIST_FOREACH (connection, &peers->connections, in_peers) {
        next = time_earlier(next, time_earlier(peer_connection_deadline(connection), next_tick_time(connection)));
    }
    for (uint32_t i = 0; i < peers->count; i++) {
        const struct peer *peer = peers->peers[i];
        next = time_earlier(next, time_earlier(timer_deadline(peer->retry), timer_deadline(peer->head_start)));
    }
    return next;
}

struct peer_survey peers_survey(const struct peers *peers)
{
    struct peer_survey survey = {0};
    for (uint32_t i = 0; i < peers->count; i++) {
        const struct peer *peer = peers->peers[i];
        const struct peer_identity *identity =
            peer_connection_is_identified(peer->connection) ? &peer->connection->identity : NULL;
        if (peer->is_non_member && identity == NULL) continue;
        bool is_kept_out_by_dns = timer_is_running(peer->dns_rejection, peers_now(peers));
        survey.items[survey.count++] = (struct surveyed_peer){.id = peer->id,
                                                              .identity = identity,
                                                              .last_dial = location_last_dial(peers, peer),
                                                              .name = peer_name_state(peers, peer),
                                                              .is_kept_out_by_dns = is_kept_out_by_dns};
    }
    return survey;
}

struct copy_sighting peers_own_copy(const struct peers *peers)
{
    return peers->own_copy;
}

member_set peers_connected(const struct peers *peers, const struct configuration *members)
{
    member_set set = 0;
    for (uint32_t i = 0; i < peers->count; i++) {
        const struct peer_connection *connection = peers->peers[i]->connection;
        bool connected = peer_connection_is_up(connection) && !connection->goodbye;
        if (connected) set |= configuration_set_of(members, peers->peers[i]->id);
    }
    return set;
}

uint32_t peers_get_stats(const struct peers *peers, struct peer_stats *out)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < peers->count; i++) {
        const struct peer *peer = peers->peers[i];
        if (peer->is_non_member) continue;
        bool reachable = peer_connection_is_up(peer->connection);
        time_ns unreachable_for = reachable ? 0 : peers_now(peers) - peer->lost_at;
        time_ns disconnected_time = peer->disconnected_time + unreachable_for;
        out[count] = (struct peer_stats){.id = peer->id,
                                         .reachable = reachable,
                                         .is_unresolved = !reachable && peer_name_state(peers, peer) != NAME_RESOLVES,
                                         .unreachable_for = unreachable_for,
                                         .round_trip = peer->round_trip,
                                         .round_trips = peer->round_trips,
                                         .report = bytes_of(peer->status.report, peer->status.report_bytes),
                                         .copy = peer->copy,
                                         .bytes_sent = peer->bytes_sent,
                                         .bytes_received = peer->bytes_received,
                                         .disconnections = peer->disconnections,
                                         .malformed_messages = peer->malformed_messages,
                                         .disconnected_s = (uint64_t)(disconnected_time / TIME_NS_PER_S)};
        memcpy(out[count].version, peer->version, sizeof out[count].version);
        out[count++].client_urls = peer->client_urls;
    }
    return count;
}
