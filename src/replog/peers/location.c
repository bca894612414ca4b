/*
 * location.c - finds out by dialing which process is at an address. join/address_rule.h says why, and decides
 * where a peer may be.
 */
#include <stdio.h>

#include "base/probe.h"
#include "replog/peers/peers_internal.h"

/* After this node has dialed an address and found a peer with some public key there, it associates the key with that
   address for this many times rpc_timeout. Admission by address relies on this. */
#define FOUND_KEY_LIFETIME 10

/* ---- what was found at dialed addresses ---- */

/* Returns the record of the address. If there is none, reuses the one that was dialed longest ago. */
static struct dial_record *dial_record_of(struct peers *peers, const struct member_url *url)
{
    struct dial_record *oldest = &peers->dialed.items[0];
    for (size_t i = 0; i < ARRAY_COUNT(peers->dialed.items); i++) {
        struct dial_record *record = &peers->dialed.items[i];
        if (member_url_is_same_address(&record->url, url)) return record;
        if (record->dialed_at < oldest->dialed_at) oldest = record;
    }
    *oldest = (struct dial_record){.url = *url};
    return oldest;
}

void location_record_found(const struct peer_connection *connection)
{
    struct dial_record *record = dial_record_of(connection->peers, &connection->url);
    /* Before the Hello, only the key is known. Another connection may rely on what the last dial has found. */
    if (connection->identity.hello.incarnation != 0 || !public_key_equal(&record->key, &connection->evidence.key)) {
        record->incarnation = connection->identity.hello.incarnation;
    }
    record->key = connection->evidence.key;
    record->found_at = record->dialed_at = peers_now(connection->peers);
    if (connection->identity.hello.incarnation != 0 && connection->lookup.state == NET_LOOKUP_FOUND)
        address_cache_put(&connection->peers->addresses, &connection->url, connection->lookup.address, &record->key);
}

const struct cached_address *location_record_lookup(struct peer_connection *connection)
{
    struct peers *peers = connection->peers;
    connection->lookup = net_lookup(peers->ports->net, connection->stream);
    enum net_lookup_state state = connection->lookup.state;
    if (state == NET_LOOKUP_NOT_NEEDED) return NULL;

    const struct cached_address *cached =
        state != NET_LOOKUP_FOUND ? address_cache_find(&peers->addresses, &connection->url) : NULL;
    struct dial_record *record = dial_record_of(peers, &connection->url);
    /* A resolver that is only slow would cause a warning at each retry. */
    bool is_slow_retry = state == NET_LOOKUP_PENDING && connection->peer != NULL && connection->peer->failures > 0;
    if (cached != NULL && record->name == NAME_RESOLVES && !is_slow_retry) {
        PROBE(CACHED_ADDRESS_DIALED);
        logger_warn(peers->ports->logger, "DNS doesn't resolve a member's name; dialing its last address",
                    "host=%s address=%s", connection->url.host, cached->address);
    }
    record->dialed_at = peers_now(peers);
    record->name = state == NET_LOOKUP_FOUND ? NAME_RESOLVES : NAME_UNRESOLVED;
    if (state == NET_LOOKUP_NO_RECORD && cached != NULL) record->name = NAME_DELETED;
    return cached;
}

struct member_urls location_addresses_of_key(const struct peers *peers, const struct public_key *key)
{
    struct member_urls urls = {0};
    time_ns oldest = peers_now(peers) - FOUND_KEY_LIFETIME * peers->config->rpc_timeout;
    for (size_t i = 0; i < ARRAY_COUNT(peers->dialed.items) && urls.count < MEMBER_URLS_MAX; i++) {
        const struct dial_record *record = &peers->dialed.items[i];
        if (public_key_equal(&record->key, key) && record->found_at >= oldest) urls.items[urls.count++] = record->url;
    }
    return urls;
}

/* ---- finding a peer ---- */

bool location_is_being_dialed(const struct peers *peers, const struct member_url *url)
{
    const struct peer_connection *connection;
    LIST_FOREACH (connection, &peers->connections, in_peers) {
        bool is_pending = connection->state >= HANDSHAKE_CONNECTING && connection->state <= HANDSHAKE_AWAITING_HELLO;
        if (connection->outgoing && is_pending && member_url_is_same_address(&connection->url, url)) return true;
    }
    return false;
}

/* Dials the address, unless that is in progress, was just done, or has found somebody since that time. */
static void dial_back(struct peers *peers, const struct member_url *url, time_ns unless_found_since)
{
    struct dial_record *record = dial_record_of(peers, url);
    if (record->found_at > unless_found_since) return;
    if (timer_is_running(record->backoff, peers_now(peers)) || location_is_being_dialed(peers, url)) return;
    record->dialed_at = peers_now(peers);
    timer_set(&record->backoff, record->dialed_at + PEERS_DIAL_BACK_INTERVAL);
    peer_connection_dial(peers, url);
}

/* Returns true if the last dial of the address found this very process. That stays true for as long as the process
   runs, so a slow lookup of the name delays only the first connection. */
static bool was_found_at(const struct peers *peers, const struct peer_identity *peer, const struct member_url *url)
{
    return dial_record_shows(dial_records_find(&peers->dialed, url), peer);
}

bool location_find_peer(struct peer_connection *connection)
{
    struct peers *peers = connection->peers;
    struct peer_identity *peer = &connection->identity;
    struct expected_addresses expected = peers->handler->expect(peers->user, peer, &peers->dialed);
    for (uint32_t i = 0; i < expected.count; i++) {
        if (!was_found_at(peers, peer, &expected.items[i])) continue;
        peer->found_at = expected.items[i];
        return true;
    }

    peer->found_at = (struct member_url){0};
    for (uint32_t i = 0; i < expected.count; i++) dial_back(peers, &expected.items[i], connection->since);
    return false;
}

bool location_is_hidden_by_dns(const struct peer_connection *connection)
{
    const struct peers *peers = connection->peers;
    const struct member_url *claimed = &connection->identity.hello.peer_url;
    /* Only the expected addresses are dialed. The record of any other may be from an outage that is long over. */
    struct expected_addresses expected = peers->handler->expect(peers->user, &connection->identity, &peers->dialed);
    for (uint32_t i = 0; i < expected.count; i++) {
        if (member_url_is_same_address(&expected.items[i], claimed))
            return dial_records_find(&peers->dialed, claimed)->name != NAME_RESOLVES;
    }
    return false;
}

enum dial_result location_last_dial(const struct peers *peers, const struct peer *dialed)
{
    if (dialed->last_dial != DIAL_FOUND_PEER) return dialed->last_dial;

    const struct member_urls *urls = &dialed->member.peer_urls;
    for (uint32_t i = 0; i < peers->count; i++) {
        const struct peer *other = peers->peers[i];
        if (other == dialed || !peer_connection_is_identified(other->connection)) continue;
        const struct peer_identity *identity = &other->connection->identity;
        for (uint32_t j = 0; j < urls->count; j++) {
            if (was_found_at(peers, identity, &urls->items[j]) && !peer_is_known_member(identity))
                return DIAL_FOUND_OTHER;
        }
    }
    return DIAL_FOUND_PEER;
}

/* ---- copies ---- */

void location_record_copy(struct copy_sighting *sighting, const struct peer_connection *connection)
{
    *sighting = (struct copy_sighting){.seen_at = peers_now(connection->peers),
                                       .incarnation = connection->identity.hello.incarnation};
    snprintf(sighting->host, sizeof sighting->host, "%s", connection->url.host);

    /* The source port of an accepted connection means nothing, and an operator might take it for the peer port. */
    char *source_port = connection->outgoing ? NULL : strrchr(sighting->host, ':');
    if (source_port != NULL) *source_port = '\0';
}

void location_record_own_dial(struct peers *peers, const uint8_t exporter[static NET_EXPORTER_BYTES])
{
    struct own_dials *dials = &peers->own_dials;
    memcpy(dials->exporters[dials->next], exporter, NET_EXPORTER_BYTES);
    dials->next = (dials->next + 1) % ARRAY_COUNT(dials->exporters);
}

/* Only the two ends of one TLS connection have the same exporter. */
static bool is_own_dial(const struct peer_connection *accepted)
{
    const struct own_dials *dials = &accepted->peers->own_dials;
    uint8_t exporter[NET_EXPORTER_BYTES];
    if (!net_exporter(accepted->peers->ports->net, accepted->stream, exporter)) return false;
    for (size_t i = 0; i < ARRAY_COUNT(dials->exporters); i++) {
        if (memcmp(dials->exporters[i], exporter, sizeof exporter) == 0) return true;
    }
    return false;
}

void location_receive_own_key(struct peer_connection *accepted)
{
    struct peers *peers = accepted->peers;
    if (is_own_dial(accepted)) {
        peer_connection_reset(accepted, false);
        return;
    }
    location_record_copy(&peers->own_copy, accepted);
    peer_connection_drop(accepted, ERR_WRONG_ADDRESS, "it has this node's own key, so it runs on a copy of its data");
}

/* ---- nodes that may become members ---- */

void location_dial_unlisted(struct peers *peers, const struct configuration *nodes)
{
    for (uint32_t i = 0; i < nodes->count; i++) {
        const struct configured_member *node = &nodes->items[i];
        bool is_dialed = strcmp(node->node_id, peers->config->node_id) == 0;
        for (uint32_t j = 0; j < peers->count; j++) {
            const struct peer *peer = peers->peers[j];
            is_dialed |=
                !peer->is_non_member && member_urls_find_common(&peer->member.peer_urls, &node->peer_urls) != NULL;
        }
        const struct peer_connection *connection;
        LIST_FOREACH (connection, &peers->connections, in_peers) {
            is_dialed |= connection->outgoing && connection->state != HANDSHAKE_CLOSED &&
                         member_url_is_same_address(&connection->url, &node->peer_urls.items[0]);
        }
        if (!is_dialed) peer_connection_dial(peers, &node->peer_urls.items[0]);
    }
}
