/*
 * location.c - finds out by dialing which process is at an address: a peer, or this node itself. join/address_rule.h
 * says why, and decides where a peer may be.
 */
#include <stdio.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/probe.h"
#include "replog/peers/peers_internal.h"

/* After this node has dialed an address and found a peer with some public key there, it associates the key with that
   address for this many times rpc_timeout. Admission by address relies on this. */
#define FOUND_KEY_LIFETIME 10
/* If no peer has found this node at a cached address for this long, its listed name may be gone for good. */
#define ISOLATION_TIME (30 * TIME_NS_PER_S)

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
        record->member = connection->identity.hello.member;
        record->is_by_cache = !public_key_is_none(&connection->cached_key);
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

/* ---- addresses that aren't dialed ---- */

/* Returns a pod's host name without its first label, such as ".db-peers.shop.svc". */
static const char *pod_domain(const struct member_url *url)
{
    return url->host + strcspn(url->host, ".");
}

/* The name of a Service may be shortened from the right. */
static bool is_same_service(const char *a, const char *b)
{
    size_t size = MIN(strlen(a), strlen(b));
    return strncmp(a, b, size) == 0 && (a[size] == '\0' || a[size] == '.') && (b[size] == '\0' || b[size] == '.');
}

/* A pod can't leave its StatefulSet. So if it is listed behind another Service, its volume is a copy, and that Service
   leads to the originals. They would reject it, and warn of a clone. */
static bool leads_to_original_pods(const struct peers *peers, const struct member_url *url)
{
    const struct member_config *config = peers->config;
    if (config->expected_nodes == NULL || !config->members.joins || peers->listed.count == 0) return false;

    const char *listed = pod_domain(&peers->listed.items[0]);
    const char *own = pod_domain(&member_config_self(config)->peer_urls.items[0]);
    return strstr(listed, ".svc") != NULL && !is_same_service(listed, own) && is_same_service(listed, pod_domain(url));
}

bool location_may_dial(const struct peers *peers, const struct member_url *url)
{
    return !member_url_is_same_address(url, &member_url_unknown) && !leads_to_original_pods(peers, url);
}

/* ---- finding a peer ---- */

static bool is_being_dialed(const struct peers *peers, const struct member_url *url)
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
    if (!location_may_dial(peers, url)) return;
    struct dial_record *record = dial_record_of(peers, url);
    if (record->found_at > unless_found_since) return;
    if (timer_is_running(record->backoff, peers_now(peers)) || is_being_dialed(peers, url)) return;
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
    struct expected_addresses expected = peers->handler->expect(peers->user, &peers->own, peer, &peers->dialed);
    connection->address_row = expected.row;
    connection->is_in_settings = expected.is_in_settings;

    /* A cached address is the last resort. It may lead there under an old name, which introduces nobody. */
    peer->found_at = (struct member_url){0};
    for (uint32_t i = 0; i < expected.count; i++) {
        if (!was_found_at(peers, peer, &expected.items[i])) continue;
        peer->found_at = expected.items[i];
        peer->is_found_by_cache = dial_records_find(&peers->dialed, &peer->found_at)->is_by_cache;
        if (!peer->is_found_by_cache) break;
    }
    if (peer->found_at.host[0] != '\0') return true;

    for (uint32_t i = 0; i < expected.count; i++) dial_back(peers, &expected.items[i], connection->since);
    return false;
}

/* ---- copies ---- */

void location_record_copy(struct copy_sighting *sighting, const struct peer_connection *connection)
{
    *sighting = (struct copy_sighting){.seen_at = peers_now(connection->peers),
                                       .incarnation = connection->identity.hello.incarnation};
    snprintf(sighting->host, sizeof sighting->host, "%s", connection->url.host);
}

/* ---- this node's own address ---- */

static const struct member_urls *configured_addresses(const struct peers *peers)
{
    return &member_config_self(peers->config)->peer_urls;
}

static void set_location(struct peers *peers, enum location_state state)
{
    bool is_listed = state != LOCATION_MOVED && !peers->assumed && peers->listed.count > 0;
    peers->own.url = is_listed ? peers->listed.items[0] : configured_addresses(peers)->items[0];
    if (state == peers->own.state) return;

    CHECK(state != LOCATION_CHECKING || peers->own.state == LOCATION_LISTED);
    peers->own.state = state;
    peers->has_location_changed = true;
    if (state != LOCATION_MOVED) return;
    PROBE(NODE_MOVED);
    char address[ADDRESS_TEXT_BYTES];
    address_format(address, sizeof address, peers->listed.items[0].host, peers->listed.items[0].port);
    logger_info(peers->ports->logger, "this node isn't at its listed address: it has moved, or runs on a copy",
                "listed=%s", address);
}

void location_set_listed(struct peers *peers, const struct configuration *members)
{
    const struct configured_member *entry = configuration_find(members, peers->own.member);
    peers->listed = entry != NULL ? entry->peer_urls : (struct member_urls){0};
    peers->listed_index = members->index;
    bool is_unknown = entry != NULL && !configured_member_has_address(entry);
    set_location(peers, is_unknown && !peers->assumed ? LOCATION_MOVED : peers->own.state);
}

void peers_check_location(struct peers *peers, const struct configuration *committed)
{
    const struct configured_member *entry = configuration_find(committed, peers->own.member);
    if (entry == NULL || member_urls_find_common(&entry->peer_urls, configured_addresses(peers)) != NULL) {
        set_location(peers, LOCATION_LISTED);
    } else if (!peers->started && peers->own.state == LOCATION_LISTED) {
        /* If the settings have the address of an uncommitted change, dialing it would prove nothing. */
        bool is_pending = member_urls_find_common(&peers->listed, configured_addresses(peers)) != NULL;
        set_location(peers, is_pending ? LOCATION_MOVED : LOCATION_CHECKING);
    }
}

struct own_location peers_own_location(const struct peers *peers)
{
    return peers->own;
}

void location_found_self(struct peers *peers, const struct member_url *url)
{
    const struct member_urls *configured = configured_addresses(peers);
    peers->own.was_found |= member_url_is_same_address(&configured->items[0], url);
    if (!member_urls_contain(&peers->listed, url) || member_urls_contain(configured, url)) return;
    set_location(peers, LOCATION_LISTED);
    address_cache_put_alias(&peers->addresses, &configured->items[0]);
}

void location_receive_own_key(struct peer_connection *accepted)
{
    struct peers *peers = accepted->peers;
    uint8_t exporter[NET_EXPORTER_BYTES], other[NET_EXPORTER_BYTES];
    struct peer_connection *connection;
    /* Only the two ends of one TLS connection have the same exporter. */
    bool has_exporter = net_exporter(peers->ports->net, accepted->stream, exporter);
    LIST_FOREACH (connection, &peers->connections, in_peers) {
        if (connection == accepted || !has_exporter || connection->state != HANDSHAKE_AUTHENTICATING) continue;
        if (!net_exporter(peers->ports->net, connection->stream, other) || memcmp(exporter, other, sizeof other) != 0)
            continue;
        location_found_self(peers, &connection->url);
        peer_connection_reset(accepted, false);
        return;
    }
    location_record_copy(&peers->own_copy, accepted);
    peer_connection_drop(accepted, ERR_WRONG_ADDRESS, "it has this node's own key, so it runs on a copy of its data");
}

/* Returns true if the configuration may not say where the other members are. */
static bool must_search(const struct peers *peers)
{
    for (uint32_t i = 0; i < peers->count; i++) {
        const struct peer *peer = peers->peers[i];
        if (!peer->guest && peer->connection == NULL && !configured_member_has_address(&peer->member)) return true;
    }
    return peers->own.state != LOCATION_LISTED;
}

void location_dial_unlisted(struct peers *peers, const struct configuration *nodes)
{
    for (uint32_t i = 0; i < nodes->count; i++) {
        const struct configured_member *node = &nodes->items[i];
        bool is_dialed = strcmp(node->node_id, peers->config->node_id) == 0;
        for (uint32_t j = 0; j < peers->count; j++) {
            const struct peer *peer = peers->peers[j];
            /* After a swap, a member that is connected has left its listed address to one that may not be. */
            if (peer->connection != NULL && peers->own.state == LOCATION_MOVED) continue;
            is_dialed |= !peer->guest && member_urls_find_common(&peer->member.peer_urls, &node->peer_urls) != NULL;
        }
        const struct peer_connection *connection;
        LIST_FOREACH (connection, &peers->connections, in_peers) {
            is_dialed |= connection->outgoing && connection->state != HANDSHAKE_CLOSED &&
                         member_url_is_same_address(&connection->url, &node->peer_urls.items[0]);
        }
        if (!is_dialed) peer_connection_dial(peers, &node->peer_urls.items[0]);
    }
}

/* Returns true if this node has dialed its listed address, and the attempt has ended without leading here. A failed
   lookup doesn't count if this node was found there with the same host in its settings, and peers still reach it. */
static bool has_missed_self(const struct peers *peers)
{
    const struct member_url *listed = &peers->listed.items[0];
    if (peers->own.state != LOCATION_CHECKING || !peers->search.is_set || is_being_dialed(peers, listed)) return false;
    return dial_records_find(&peers->dialed, listed)->name == NAME_RESOLVES ||
           !timer_is_running(peers->isolation, peers_now(peers)) ||
           !address_cache_has_alias(&peers->addresses, &configured_addresses(peers)->items[0]);
}

time_ns location_deadline(const struct peers *peers)
{
    if (!peers->started) return TIME_NS_NEVER;
    if (peers->has_location_changed || has_missed_self(peers)) return peers_now(peers);
    if (!must_search(peers)) return TIME_NS_NEVER;
    return peers->search.is_set ? timer_deadline(peers->search) : peers_now(peers);
}

void location_tick(struct peers *peers, time_ns now)
{
    if (has_missed_self(peers)) set_location(peers, LOCATION_MOVED);
    if (!peers->started || !must_search(peers) || timer_is_running(peers->search, now)) return;

    bool is_connected = false;
    for (uint32_t i = 0; i < peers->count; i++)
        is_connected |= peer_connection_is_identified(peers->peers[i]->connection);
    if (is_connected || !peers->search.is_set) timer_set(&peers->isolation, now + ISOLATION_TIME);

    timer_set(&peers->search, now + peers->config->rpc_timeout);
    const struct member_url *listed = &peers->listed.items[0];
    if (peers->own.state != LOCATION_LISTED && !member_urls_contain(configured_addresses(peers), listed))
        dial_back(peers, listed, now);
    location_dial_unlisted(peers, &peers->config->members);
}
