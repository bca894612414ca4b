/*
 * handshake.c - sends and receives the messages of the handshake. handshake.h has the overview and the states.
 */
#include "replog/peers/handshake.h"

#include "base/mem.h"
#include "base/probe.h"
#include "base/release.h"
#include "replog/peers/peers_internal.h"

#include <stdio.h>
#include <sys/param.h>

static bool handshake_is_closed(const struct peer_connection *connection)
{
    return connection->state == HANDSHAKE_CLOSED;
}

/* Sends the peer a Reject, and closes the connection. */
static void reject_peer(struct peer_connection *connection, const struct peer_reject *rejection,
                        const char *logged_detail)
{
    peer_connection_log_rejection(connection, "rejected a peer", rejection->reason, logged_detail);
    struct handshake_message message = {.kind = HANDSHAKE_REJECT, .reject = *rejection};
    if (rejection->reason == ERR_REMOVED) connection->peers->handler->removal(connection->peers->user, &message.reject);
    handshake_encode(&message, &connection->out);
    peer_connection_linger(connection);
}

/* Rejects a peer that has sent its Hello. The log gets the meaning of the reason, and the name that the peer claims. */
static void reject_named_peer(struct peer_connection *connection, const struct peer_reject *rejection)
{
    char detail[ERROR_TEXT_BYTES];
    text_format(detail, sizeof detail, "%s; it calls itself %s", error_text(rejection->reason),
                connection->identity.hello.node_id);
    reject_peer(connection, rejection, rejection->detail[0] != 0 ? rejection->detail : detail);
}

/* Schedules a dial to every listed address that this node has no connection with. Call it after rejecting an incoming
   peer with an unknown public key. If that same key is then found at a listed address, the peer may be admitted by
   address (node_scripts/wiped_disk_by_address.txt). */
static void schedule_dial_backs(struct peers *peers)
{
    time_ns soon = peers_now(peers) + PEERS_BACKOFF_MIN;
    for (uint32_t i = 0; i < peers->count; i++) {
        struct peer *peer = peers->peers[i];
        if (peer->retry.is_set) timer_set_earliest(&peer->retry, MAX(soon, peer->dialed_at + PEERS_DIAL_BACK_INTERVAL));
    }
    if (peers->config->expected_nodes != NULL)
        timer_set_earliest(&peers->dial_expected, MAX(soon, peers->dialed_expected_at + peers->config->rpc_timeout));
}

/* ---- sending updates ---- */

static void send_hello(struct peer_connection *connection, const struct peer_hello *hello)
{
    handshake_encode(&(struct handshake_message){.kind = HANDSHAKE_HELLO, .hello = *hello}, &connection->out);
    connection->sent.member = hello->member;
    connection->sent.incarnation = hello->incarnation;
    connection->sent.cluster_state = hello->cluster_state;
    connection->sent.fork_id = peer_hello_fork_id(hello);
    connection->sent.has_last_seen = false; /* a Hello makes the receiver discard the last LastSeen */
}

static struct peer_hello own_hello(const struct peers *peers)
{
    struct peer_hello hello;
    peers->handler->hello(peers->user, &hello);
    hello.peer_url = peers->claimed_url;
    hello.listed_index = peers->listed_index;
    return hello;
}

static void send_located_once(struct peer_connection *connection)
{
    if (connection->sent.has_located) return;
    handshake_encode(&(struct handshake_message){.kind = HANDSHAKE_LOCATED}, &connection->out);
    connection->sent.has_located = true;
}

/* Such a peer isn't rejected, because it is the configuration that makes it exit, and name the release. */
static void warn_of_old_release(const struct peer_connection *connection, uint32_t cluster_release)
{
    const struct peer_hello *hello = &connection->identity.hello;
    if (release_of(hello->version) >= cluster_release) return;
    char own[RELEASE_TEXT_BYTES], other[RELEASE_TEXT_BYTES], detail[ERROR_TEXT_BYTES];
    release_format(cluster_release, own);
    release_format(release_of(hello->version), other);
    text_format(detail, sizeof detail, "%s runs release %s, but the upgrade to %s is finished", hello->node_id, other,
                own);
    peer_connection_log_rejection(connection, "a peer is too old for this cluster", ERR_OLD_MEMBERS, detail);
}

static void send_members_if_new(struct peer_connection *connection)
{
    const struct configuration *members = connection->peers->handler->members(connection->peers->user);
    if (connection->sent.has_members && connection->sent.members_index == members->index) return;
    warn_of_old_release(connection, members->release);
    handshake_encode(&(struct handshake_message){.kind = HANDSHAKE_MEMBERS, .members = *members}, &connection->out);
    connection->sent.has_members = true;
    connection->sent.members_index = members->index;
}

/* Sends a LastSeen message if its incarnation numbers differ from those last sent. A changed term or log position alone
   doesn't trigger a new message, since those change constantly. */
static void send_last_seen_if_new(struct peer_connection *connection)
{
    struct peers *peers = connection->peers;
    struct peer_last_seen last_seen, *sent = &connection->sent.last_seen;
    peers->handler->last_seen(peers->user, connection->identity.hello.member, &last_seen);
    if (connection->sent.has_last_seen && last_seen.known.incarnation == sent->known.incarnation &&
        last_seen.compared == sent->compared)
        return;
    handshake_encode(&(struct handshake_message){.kind = HANDSHAKE_LAST_SEEN, .last_seen = last_seen},
                     &connection->out);
    connection->sent.has_last_seen = true;
    *sent = last_seen;
}

/* Sends the Hello, Located, Members and LastSeen messages whose content has changed, as far as the state allows. If
   this node's member ID has changed, closes the connection instead, because a connection is tied to one pair of IDs.
   That happens when a joining node adopts its final ID. */
static void send_handshake_updates(struct peer_connection *connection)
{
    struct peer_hello hello = own_hello(connection->peers);
    if (connection->sent.member != 0 && connection->sent.member != hello.member) {
        peer_connection_close(connection);
        return;
    }
    if (hello.incarnation != connection->sent.incarnation || hello.cluster_state != connection->sent.cluster_state ||
        peer_hello_fork_id(&hello) != connection->sent.fork_id)
        send_hello(connection, &hello);

    if (!peer_connection_is_identified(connection)) return;
    send_located_once(connection);
    if (hello.cluster_state != PEER_IN_CLUSTER) return;
    send_members_if_new(connection);
    send_last_seen_if_new(connection);
}

static void send_status(struct peer_connection *connection)
{
    struct peers *peers = connection->peers;
    struct handshake_message message = {.kind = HANDSHAKE_STATUS, .status = {.report_bytes = 0}};
    if (peer_connection_is_up(connection)) peers->handler->status(peers->user, &message.status);
    handshake_encode(&message, &connection->out);
    connection->status_sent_at = peers_now(peers);
}

/* ---- Authenticate ---- */

/* Stores the connection's channel binding in `out`: the value that both sides sign to tie their keys to this TLS
   connection. If the connection doesn't use TLS 1.3, drops it and returns false. */
static bool get_channel_binding(struct peer_connection *connection, bool signer_is_client, struct proof_binding *out)
{
    out->signer_is_client = signer_is_client;
    if (net_exporter(connection->peers->ports->net, connection->stream, out->exporter)) return true;
    peer_connection_drop(connection, ERR_BAD_PROTOCOL, "the connection isn't TLS 1.3");
    return false;
}

/* Returns the hash of the name of the member that is listed at this address, or 0 if there is no such name. */
static uint64_t listed_name_hash(const struct peers *peers, const struct member_url *url)
{
    struct member_urls urls = {.count = 1, .items = {*url}};
    for (uint32_t i = 0; i < peers->count; i++) {
        const struct configured_member *member = &peers->peers[i]->member;
        bool is_named = !peers->peers[i]->is_non_member && configured_member_has_started(member);
        if (is_named && member_urls_find_common(&member->peer_urls, &urls) != NULL) return name_hash(member->node_id);
    }
    return 0;
}

static void send_authenticate(struct peer_connection *connection, bool with_credentials)
{
    struct peers *peers = connection->peers;
    struct proof_binding binding;
    if (!get_channel_binding(connection, connection->outgoing, &binding)) return;
    if (connection->outgoing) location_record_own_dial(peers, binding.exporter);

    struct handshake_message message = {
        .kind = HANDSHAKE_AUTHENTICATE,
        .authenticate = {.version_min = PEER_PROTOCOL_VERSION, .version_max = PEER_PROTOCOL_VERSION}};
    for (enum proof_purpose purpose = 0; purpose < PROOF_PURPOSE_COUNT; purpose++) {
        const struct key_pair *pair = &peers->keys[purpose];
        if (public_key_is_none(&pair->public) || (purpose != PROOF_OF_MEMBER_KEY && !with_credentials)) continue;
        message.authenticate.proofs[purpose] = proof_sign(peers->ports->keys, pair, purpose, &binding);
    }
    if (with_credentials) message.authenticate.vouchers = peers->vouchers;
    message.authenticate.is_empty = peers->assumed;
    message.authenticate.is_former_member = peers->is_former_member || peers->is_unlisted;
    if (connection->outgoing && !peers->is_unconfirmed)
        message.authenticate.callee_name_hash = listed_name_hash(peers, &connection->url);
    handshake_encode(&message, &connection->out);
}

void handshake_begin(struct peer_connection *connection)
{
    peer_connection_set_state(connection, HANDSHAKE_AUTHENTICATING);
    connection->since = connection->last_received = peers_now(connection->peers);
    if (connection->outgoing) send_authenticate(connection, true);
}

/* Verifies the signatures in the peer's Authenticate message. The one for the member key is required, and the others
   are checked if present. If any check fails, drops the connection and returns false. */
static bool verify_proofs(struct peer_connection *connection, const struct peer_authenticate *message)
{
    struct proof_binding binding;
    if (!get_channel_binding(connection, !connection->outgoing, &binding)) return false;
    for (enum proof_purpose purpose = 0; purpose < PROOF_PURPOSE_COUNT; purpose++) {
        const struct proof *proof = &message->proofs[purpose];
        if (purpose != PROOF_OF_MEMBER_KEY && public_key_is_none(&proof->key)) continue;
        if (proof_verify(connection->peers->ports->keys, proof, purpose, &binding)) continue;
        peer_connection_drop(connection, ERR_BAD_PROTOCOL, "invalid signature; is a proxy terminating TLS?");
        return false;
    }
    return true;
}

static void collect_evidence(struct peer_connection *connection, const struct peer_authenticate *verified)
{
    struct peers *peers = connection->peers;
    struct admission_evidence *evidence = &connection->evidence;
    evidence->key = verified->proofs[PROOF_OF_MEMBER_KEY].key;
    evidence->secret_key = verified->proofs[PROOF_OF_CLUSTER_SECRET].key;
    evidence->join_token_key = verified->proofs[PROOF_OF_JOIN_TOKEN].key;

    const char *name = net_common_name(peers->ports->net, connection->stream);
    if (name != NULL && strlen(name) < sizeof evidence->common_name) memcpy(evidence->common_name, name, strlen(name));
    evidence->has_log = !verified->is_empty;
    uint64_t callee = verified->callee_name_hash;
    bool seeks_other_member = callee != 0 && callee != name_hash(peers->config->node_id);
    evidence->lists_this_node =
        !connection->outgoing && evidence->has_log && !verified->is_former_member && !seeks_other_member;
    evidence->names_this_node = evidence->lists_this_node && callee != 0;
    evidence->remote = &connection->url;
    evidence->has_node_certificate = peers->config->only_nodes_connect;

    if (connection->outgoing) location_record_found(connection);
    evidence->found_at = location_addresses_of_key(peers, &evidence->key);
}

static void collect_vouchers(struct peer_connection *connection, const struct vouchers *vouchers)
{
    struct admission_evidence *evidence = &connection->evidence;
    const struct keys *keys = connection->peers->ports->keys;
    for (uint32_t i = 0; i < vouchers->count; i++)
        evidence->voucher_count +=
            keys->verify_voucher(&vouchers->items[i], &evidence->vouchers[evidence->voucher_count]);
}

/* Explains why the peer wasn't admitted. The text is only logged locally, and never sent to the peer. */
static const char *explain_denial(const struct peer_connection *connection, enum error reason)
{
    const struct admission_evidence *evidence = &connection->evidence;
    const struct key_pair *own = connection->peers->keys;
    if (reason != ERR_PEER_UNAUTHENTICATED) return error_text(reason);
    if (connection->outgoing && !public_key_is_none(&own[PROOF_OF_JOIN_TOKEN].public) && connection->peers->assumed)
        return "its key isn't listed in this node's join token; is the join token for another cluster?";
    if (connection->outgoing && !public_key_is_none(&own[PROOF_OF_CLUSTER_SECRET].public))
        return "unknown key, and its cluster secret is different or missing";
    if (!public_key_is_none(&evidence->secret_key)) return "unknown key, and wrong cluster secret";
    if (!public_key_is_none(&evidence->join_token_key)) return "unknown key, and invalid join token";
    return "unknown key, and no join token or cluster secret";
}

/* Decides whether to admit the peer under the identity in `hello`, or under any identity if `hello` is NULL. */
static struct admission_decision decide_admission(const struct peer_connection *connection,
                                                  const struct peer_hello *hello)
{
    struct peers *peers = connection->peers;
    if (hello == NULL) return peers->handler->admit(peers->user, &connection->evidence, NULL);
    struct admission_claim claim = peer_claim_of(hello);
    return peers->handler->admit(peers->user, &connection->evidence, &claim);
}

/* Records the admission decision in the connection. If the peer isn't admitted, rejects it and returns false. */
static bool enforce_admission(struct peer_connection *connection, struct admission_decision decision)
{
    struct peers *peers = connection->peers;
    if (decision.error == ERR_OK) {
        connection->identity.admitted = decision;
        return true;
    }
    if (decision.error != ERR_REMOVED && !connection->outgoing) schedule_dial_backs(peers);

    struct peer_reject rejection = {.reason = decision.error, .removed_member = decision.member};
    reject_peer(connection, &rejection, explain_denial(connection, decision.error));
    return false;
}

static void receive_authenticate(struct peer_connection *connection, const struct peer_authenticate *message)
{
    if (message->version_min > PEER_PROTOCOL_VERSION || message->version_max < PEER_PROTOCOL_VERSION) {
        peer_connection_drop(connection, ERR_BAD_PROTOCOL, "no peer protocol version in common");
        return;
    }
    if (!verify_proofs(connection, message)) return;
    const struct public_key *key = &message->proofs[PROOF_OF_MEMBER_KEY].key;
    if (!public_key_is_none(&connection->cached_key) && !public_key_equal(key, &connection->cached_key)) {
        peer_connection_reset(connection, false); /* the address is no longer that of the name */
        return;
    }
    if (public_key_equal(key, &connection->peers->keys[PROOF_OF_MEMBER_KEY].public)) {
        location_receive_own_key(connection);
        return;
    }

    collect_evidence(connection, message);
    struct admission_decision decision = decide_admission(connection, NULL);
    if (decision.wants_vouchers && decision.credential != ADMITTED_BY_KEY && message->vouchers.count > 0) {
        collect_vouchers(connection, &message->vouchers);
        decision = decide_admission(connection, NULL);
    }
    if (!connection->outgoing) send_authenticate(connection, decision.error == ERR_OK);
    if (handshake_is_closed(connection) || !enforce_admission(connection, decision)) return;

    connection->identity.key = connection->evidence.key;
    connection->identity.evidence = &connection->evidence;
    peer_connection_set_state(connection, HANDSHAKE_AWAITING_HELLO);
    if (!connection->outgoing) send_handshake_updates(connection);
}

/* ---- the state of an identified connection ---- */

static void mark_peer_reachable(struct peer_connection *connection)
{
    struct peers *peers = connection->peers;
    struct peer *peer = connection->peer;
    peer->failures = 0;
    timer_stop(&peer->dns_rejection);
    peer->rejection.reason = ERR_OK;
    if (public_key_equal(&peers->deferred.key, &connection->identity.key)) timer_stop(&peers->deferred.delay);
    if (connection->state == HANDSHAKE_ESTABLISHED) {
        timer_stop(&peer->duplicate_grace);
        peer->duplicate_logged = false;
    }
    if (peer->unreachable_logged)
        logger_info(peers->ports->logger, "a member is reachable again", "node=%s", peer->member.node_id);
    peer->unreachable_logged = false;
    if (!connection->reported) peer->disconnected_time += peers_now(peers) - peer->lost_at;
    connection->reported = true;
}

/* Calls peers_handler.evaluate, and returns the handshake state that it chose. If the result is HANDSHAKE_CLOSED, this
   function has already rejected the peer. */
static enum handshake_state evaluate_peer(struct peer_connection *connection)
{
    struct peers *peers = connection->peers;
    struct peer_reject rejection = {0};
    enum handshake_state state = peers->handler->evaluate(peers->user, &connection->identity, &rejection);
    if (handshake_is_closed(connection)) return HANDSHAKE_CLOSED;
    if (state == HANDSHAKE_CLOSED) reject_named_peer(connection, &rejection);
    return state;
}

/* Sets the connection's state, and notifies peers_handler.connected if needed. `has_update` is true if the peer has
   just sent something that the handler needs to see even if the state is unchanged. */
static void handshake_enter_state(struct peer_connection *connection, enum handshake_state state, bool has_update)
{
    struct peers *peers = connection->peers;
    bool has_changed = state != connection->state;
    peer_connection_set_state(connection, state);
    send_handshake_updates(connection); /* these updates must reach the peer before any Raft message */
    if (!peer_connection_is_up(connection) || !(has_changed || has_update)) return;

    mark_peer_reachable(connection);
    if (has_changed) send_status(connection);
    peers->handler->connected(peers->user, &connection->identity, state);
}

static void reevaluate_peer(struct peer_connection *connection, bool has_update)
{
    if (!enforce_admission(connection, decide_admission(connection, &connection->identity.hello))) return;

    /* A new node is found at whichever address it claims. If it was cloned before it joined, the cluster may meanwhile
       have added the original, at another address. This node would then take the clone for that member. */
    if (connection->was_located_unlisted && !connection->peer->is_non_member) {
        connection->was_located_unlisted = false;
        if (!location_find_peer(connection)) {
            peer_connection_reset(connection, false);
            return;
        }
    }

    enum handshake_state state = evaluate_peer(connection);
    if (state != HANDSHAKE_CLOSED) handshake_enter_state(connection, state, has_update);
}

/* ---- from the first Hello to an identified connection ---- */

/*
 * Returns true if the peer's certificate is valid for a host at which this node expects the peer:
 *
 * - for a member, one of its configured hosts, or the one at which a newer configuration lists it;
 * - for a node admitted only by its certificate's common name, one of the hosts of the member with that name;
 * - for any other node, the host in its Hello message.
 *
 * If the result is false, ports->net->error_text lists the certificate's hosts.
 */
static bool has_certificate_for_address(const struct peer_connection *connection, const struct peer *peer)
{
    struct net *net = connection->peers->ports->net;
    const struct admission_decision *admitted = &connection->identity.admitted;
    if (admitted->credential == ADMITTED_BY_CERTIFICATE && !connection->evidence.has_node_certificate)
        peer = peers_find(connection->peers, admitted->member);
    if (peer == NULL || peer->is_non_member)
        return net_certificate_covers_host(net, connection->stream, connection->identity.hello.peer_url.host);
    const struct peer_identity *identity = &connection->identity;
    struct member_urls found = {peer_is_known_member(identity) && identity->found_at.host[0] != 0,
                                {identity->found_at}};
    const struct member_urls *lists[] = {&found, &peer->member.peer_urls};
    for (size_t i = 0; i < ARRAY_COUNT(lists); i++) {
        for (uint32_t j = 0; j < lists[i]->count; j++) {
            if (net_certificate_covers_host(net, connection->stream, lists[i]->items[j].host)) return true;
        }
    }
    return false;
}

/* Rejects a peer whose certificate doesn't cover its host. The details are sent to the peer, since the certificate has
   to be fixed on that side. */
static void reject_certificate(struct peer_connection *connection)
{
    struct peer_reject rejection = {.reason = ERR_UNTRUSTED};
    snprintf(rejection.detail, sizeof rejection.detail,
             "%.600s, where this cluster expects the member; if the node is meant to run there, issue a certificate "
             "that includes this host",
             connection->peers->ports->net->error_text);
    reject_peer(connection, &rejection, rejection.detail);
}

static bool is_same_process(const struct peer_identity *first, const struct peer_identity *second)
{
    return public_key_equal(&first->key, &second->key) && first->hello.incarnation == second->hello.incarnation;
}

/* Two processes claim to be the same member, for example because one runs on a copy of the other's files. Returns true
   if `second` must be rejected in favor of `first`, which is already connected. `first` is assumed to be alive: its
   connection would have closed if the process had been killed, and would soon time out if its host had failed. */
static bool is_second_process(const struct peer_identity *first, const struct peer_identity *second)
{
    if (is_same_process(first, second)) return false;
    bool first_is_pinned = first->admitted.credential == ADMITTED_BY_KEY;
    if (first_is_pinned != (second->admitted.credential == ADMITTED_BY_KEY)) return first_is_pinned;
    return first->hello.cluster_state == PEER_IN_CLUSTER || second->hello.cluster_state != PEER_IN_CLUSTER;
}

static void reject_second_process(struct peer_connection *connection, struct peer *peer)
{
    PROBE(SECOND_PROCESS);
    if (!peer->second_process_logged) {
        logger_warn(connection->peers->ports->logger,
                    "two processes claim to be the same member; rejecting the newer one",
                    "node=%s connected_from=%s rejected_from=%s", peer->member.node_id, peer->connection->url.host,
                    connection->url.host);
    }
    peer->second_process_logged = true;
    handshake_encode(&(struct handshake_message){.kind = HANDSHAKE_REJECT, .reject = {.reason = ERR_MEMBER_EXISTS}},
                     &connection->out);
    peer_connection_close(connection);
}

/* Decides between two connections to the same peer process. Returns true to keep peer->connection, and false to replace
   it with `connection`. If both sides dial simultaneously, both keep the connection dialed by the member with the
   smaller id (node_scripts/simultaneous_dials.txt). */
static bool keeps_current_connection(const struct peer_connection *connection, const struct peer *peer)
{
    const struct peers *peers = connection->peers;
    const struct peer_connection *current = peer->connection;
    bool is_recent = peers_now(peers) < current->since + peers->config->rpc_timeout;
    return connection->outgoing || (current->outgoing && is_recent && peers->self < peer->id);
}

/* Returns true if this node has dialed the same process, and sent Located. The peer may have adopted that connection. */
static bool has_offered(const struct peer_connection *accepted)
{
    const struct peer_connection *other;
    LIST_FOREACH (other, &accepted->peers->connections, in_peers) {
        bool is_offer = other->outgoing && other->state == HANDSHAKE_LOCATING && other->sent.has_located;
        if (is_offer && is_same_process(&other->identity, &accepted->identity)) return true;
    }
    return false;
}

/* Adds a peer that is authenticated, but isn't in the configuration. Returns NULL if there are too many of these. */
static struct peer *add_non_member(struct peers *peers, const struct peer_hello *hello)
{
    uint32_t non_member_count = 0;
    for (uint32_t i = 0; i < peers->count; i++) non_member_count += peers->peers[i]->is_non_member;
    if (non_member_count >= PEERS_NON_MEMBERS_MAX || peers->count == ARRAY_COUNT(peers->peers)) return NULL;

    struct peer *peer = mem_alloc_zero(sizeof *peer);
    peer->id = peer->member.id = hello->member;
    peer->is_non_member = true;
    peer->lost_at = peers_now(peers);
    memcpy(peer->member.node_id, hello->node_id, sizeof peer->member.node_id);
    peers->peers[peers->count++] = peer;
    return peer;
}

/* Returns false, and rejects the peer, if it claims this node's ID, or that of a member whose key and name it lacks. */
static bool has_valid_name(struct peer_connection *connection, const struct peer *peer)
{
    const struct peer_hello *hello = &connection->identity.hello;
    bool may_know_better = connection->peers->assumed && hello->cluster_state == PEER_IN_CLUSTER;
    bool is_named = peer != NULL && !peer->is_non_member && configured_member_has_started(&peer->member) &&
                    !may_know_better && !peer_is_known_member(&connection->identity);
    if (hello->member != connection->peers->self && !(is_named && strcmp(peer->member.node_id, hello->node_id) != 0))
        return true;
    reject_named_peer(connection, &(struct peer_reject){.reason = ERR_UNKNOWN_MEMBER});
    return false;
}

/* Returns true if the connection may become the active connection of `peer`. Otherwise closes the connection and
   returns false. `peer` is NULL if this node has no struct peer for the sender yet. */
static bool may_adopt_connection(struct peer_connection *connection, struct peer *peer)
{
    if (!has_certificate_for_address(connection, peer)) {
        reject_certificate(connection);
    } else if (peer != NULL && peer_connection_is_identified(peer->connection)) {
        if (is_second_process(&peer->connection->identity, &connection->identity)) {
            reject_second_process(connection, peer);
        } else if (is_same_process(&peer->connection->identity, &connection->identity) &&
                   keeps_current_connection(connection, peer)) {
            peer_connection_close(connection);
        }
    } else if (!connection->outgoing && connection->peers->self < connection->identity.hello.member &&
               has_offered(connection)) {
        peer_connection_close(connection);
    }
    return !handshake_is_closed(connection);
}

/* Makes the connection the active one of `peer`, or of a new non-member if that is NULL. */
static void adopt_connection(struct peer_connection *connection, struct peer *peer)
{
    struct peers *peers = connection->peers;
    const struct peer_hello *hello = &connection->identity.hello;
    connection->identity.is_located = true;
    enum handshake_state state = evaluate_peer(connection);
    if (state == HANDSHAKE_CLOSED) return;
    if (peer == NULL) peer = add_non_member(peers, hello);
    if (peer == NULL) {
        reject_named_peer(connection, &(struct peer_reject){.reason = ERR_OVERLOADED});
        return;
    }

    if (peer->connection != NULL && peer->connection != connection) peer_connection_reset(peer->connection, false);
    connection->peer = peer;
    connection->was_located_unlisted = peer->is_non_member && !peers->assumed;
    peer->connection = connection;
    timer_stop(&peer->retry);
    if (peer->copy.incarnation == hello->incarnation) peer->copy.seen_at = 0;
    memcpy(peer->version, hello->version, sizeof peer->version);
    peer->client_urls = hello->client_urls;
    connection->status_sent_at = peers_now(peers);
    handshake_enter_state(connection, state, true);
}

/* Rejects a peer that wasn't found yet, if it would be rejected anyway. That reason is more useful than its address. A
   wrong certificate even is the cause, because it makes the dial fail. */
static void reject_for_other_reason(struct peer_connection *connection, const struct peer *peer)
{
    const char *claimed = connection->identity.hello.peer_url.host;
    if (!net_certificate_covers_host(connection->peers->ports->net, connection->stream, claimed) &&
        !has_certificate_for_address(connection, peer)) {
        reject_certificate(connection);
    } else {
        evaluate_peer(connection);
    }
}

/* Adopts the connection once each side has found the other. The client says so first, so the server alone decides
   whether the connection replaces another one. */
static void continue_locating(struct peer_connection *connection)
{
    if (connection->state != HANDSHAKE_LOCATING) return;
    const struct peer_hello *hello = &connection->identity.hello;
    if (!enforce_admission(connection, decide_admission(connection, hello))) return;
    struct peer *peer = peers_find(connection->peers, hello->member);
    if (!has_valid_name(connection, peer)) return;
    bool is_found = location_find_peer(connection);
    if (is_found && !may_adopt_connection(connection, peer)) return;
    if (is_found && connection->has_received_located) {
        adopt_connection(connection, peer);
        return;
    }
    send_handshake_updates(connection);
    if (handshake_is_closed(connection)) return;
    if (is_found && connection->outgoing) send_located_once(connection);
    if (!is_found) reject_for_other_reason(connection, peer);
}

/* Call it after a Hello. On an outgoing connection, it shows who is at the dialed address. The peer's own connection
   may be waiting for that, and takes precedence. */
static void locate_peer(struct peer_connection *connection)
{
    if (connection->outgoing) {
        location_record_found(connection);
        struct peer_connection *other;
        LIST_FOREACH (other, &connection->peers->connections, in_peers) {
            if (other != connection) continue_locating(other);
        }
    }
    continue_locating(connection);
}

static void receive_first_hello(struct peer_connection *connection, const struct peer_hello *hello)
{
    struct peers *peers = connection->peers;
    if (!enforce_admission(connection, decide_admission(connection, hello))) return;
    connection->identity.hello = *hello;
    if (connection->identity.admitted.credential == ADMITTED_BY_JOIN_TOKEN) PROBE(PEER_ADMITTED_BY_TOKEN);
    if (connection->identity.admitted.credential == ADMITTED_BY_VOUCHER) PROBE(PEER_ADMITTED_BY_VOUCHER);
    if (connection->identity.admitted.credential == ADMITTED_BY_SECRET) PROBE(PEER_ADMITTED_BY_SECRET);
    if (connection->identity.admitted.credential == ADMITTED_BY_ADDRESS) PROBE(PEER_ADMITTED_BY_ADDRESS);

    /* If this node dialed one member's address and a different node responded, count the dial as failed. Still continue
       the handshake with that node, since it may have a newer configuration. */
    struct peer *dialed = connection->peer;
    if (dialed != NULL && dialed->id != hello->member) {
        connection->peer = NULL;
        dialed->connection = NULL;
        dialed->last_dial = DIAL_FOUND_PEER;
        peer_record_failure(connection, dialed, true);
    }

    peer_connection_set_state(connection, HANDSHAKE_LOCATING);
    connection->since = connection->status_sent_at = peers_now(peers);
    locate_peer(connection);
}

void handshake_refresh(struct peer_connection *connection)
{
    if (peer_connection_is_identified(connection)) {
        reevaluate_peer(connection, false);
    } else if (connection->state == HANDSHAKE_LOCATING) {
        continue_locating(connection);
    } else if (connection->state == HANDSHAKE_AWAITING_HELLO) {
        if (enforce_admission(connection, decide_admission(connection, NULL)) && !connection->outgoing)
            send_handshake_updates(connection);
    }
}

void handshake_tick(struct peer_connection *connection)
{
    connection->status_sent_at = peers_now(connection->peers);
    continue_locating(connection);
    if (!peer_connection_is_identified(connection)) return;

    /* Reevaluate a peer that isn't admitted by its own key, or isn't fully connected. Its join token may have expired,
       or its join request may have to be proposed again. */
    if (connection->identity.admitted.credential != ADMITTED_BY_KEY || !peer_connection_is_up(connection))
        reevaluate_peer(connection, false);
    if (peer_connection_is_identified(connection)) send_status(connection);
}

static void record_dns_rejection(const struct peers *peers, struct peer *peer)
{
    if (peer == NULL) return;
    timer_set(&peer->dns_rejection, peers_now(peers) + PEERS_RECONNECT_TIME(peers->config->rpc_timeout));
}

void handshake_give_up(struct peer_connection *connection)
{
    if (connection->state != HANDSHAKE_LOCATING || location_find_peer(connection)) {
        peer_connection_reset(connection, false);
        return;
    }

    PROBE(PEER_NOT_FOUND);
    const struct peer_hello *hello = &connection->identity.hello;
    struct peer *peer = peers_find(connection->peers, hello->member);
    bool is_original_connected = peer != NULL && peer_connection_is_identified(peer->connection);
    if (!is_original_connected && location_is_hidden_by_dns(connection)) {
        record_dns_rejection(connection->peers, peer);
        struct peer_reject rejection = {.reason = ERR_NETWORK};
        text_format(rejection.detail, sizeof rejection.detail, "DNS doesn't resolve %s on %s, which must dial it back",
                    hello->peer_url.host, connection->peers->config->node_id);
        reject_peer(connection, &rejection, rejection.detail);
        return;
    }

    bool is_listed = peer != NULL && !peer->is_non_member;
    if (is_listed && peer_is_known_member(&connection->identity)) location_record_copy(&peer->copy, connection);
    bool has_log = !connection->peers->assumed;
    const struct member_url *url = is_listed && has_log ? &peer->member.peer_urls.items[0] : &hello->peer_url;
    char address[ADDRESS_TEXT_BYTES];
    address_format(address, sizeof address, url->host, url->port);
    struct peer_reject rejection = {.reason = ERR_WRONG_ADDRESS};
    snprintf(rejection.detail, sizeof rejection.detail,
             "dialing %s doesn't lead to this process; it is a copy of the member, has moved, or is unreachable there",
             address);
    reject_peer(connection, &rejection, rejection.detail);
}

/* ---- later messages ---- */

#define ADDRESS_CHANGES_MAX 8 /* per connection */

static void receive_later_hello(struct peer_connection *connection, const struct peer_hello *hello)
{
    struct peer_identity *identity = &connection->identity;
    uint64_t cluster_id = peer_hello_cluster_id(&identity->hello);
    bool leaves_cluster = cluster_id != 0 && peer_hello_cluster_id(hello) != cluster_id;
    if (leaves_cluster || hello->member != identity->hello.member ||
        strcmp(hello->node_id, identity->hello.node_id) != 0) {
        peer_connection_drop(connection, ERR_BAD_PROTOCOL, "it changed its identity during the connection");
        return;
    }
    /* Each new address is dialed, so a peer must not name any number of them. */
    connection->address_changes += !member_url_is_same_address(&hello->peer_url, &identity->hello.peer_url);
    if (connection->address_changes > ADDRESS_CHANGES_MAX) {
        peer_connection_drop(connection, ERR_BAD_PROTOCOL, "it keeps changing its address");
        return;
    }
    identity->hello = *hello;
    identity->has_last_seen = false;
    connection->sent.has_last_seen = false; /* the last LastSeen described the peer's previous incarnation */
    if (peer_connection_is_identified(connection)) reevaluate_peer(connection, true);
    if (!handshake_is_closed(connection)) locate_peer(connection);
}

/* Records that a peer rejected this node as a duplicate process. Either this process really is a duplicate, or the peer
   hasn't noticed yet that this node's previous process has exited. So log an error only if the rejection persists. */
static void record_rejected_as_duplicate(struct peers *peers, struct peer *peer)
{
    time_ns now = peers_now(peers);
    if (!peer->duplicate_grace.is_set)
        timer_set(&peer->duplicate_grace, now + PEER_MISSING_TIMEOUTS * peers->config->rpc_timeout);
    if (timer_is_running(peer->duplicate_grace, now) || peer->duplicate_logged) return;
    peer->duplicate_logged = true;
    logger_error(peers->ports->logger, "another process is already connected as this member",
                 "node=%s rejected_by=%s advice=\"See 'A peer is rejected' in docs/guides/troubleshooting.md.\"",
                 peers->config->node_id, peer->member.node_id);
}

static void receive_reject(struct peer_connection *connection, const struct peer_reject *rejection)
{
    struct peers *peers = connection->peers;
    struct peer *peer = connection->peer;
    if (rejection->reason == ERR_NETWORK) record_dns_rejection(peers, peer);
    if (rejection->reason != ERR_MEMBER_EXISTS) {
        peer_connection_log_rejection(connection, "rejected by a peer", rejection->reason,
                                      rejection->detail[0] != 0 ? rejection->detail : error_text(rejection->reason));
    } else if (peer != NULL) {
        record_rejected_as_duplicate(peers, peer);
    }
    /* Pass the peer's Reject message to the handler only if this node still admits that peer. Check again, because the
       configuration might have changed in this loop iteration. */
    const struct peer_hello *hello = connection->state >= HANDSHAKE_LOCATING ? &connection->identity.hello : NULL;
    if (!peer_connection_is_identified(connection))
        connection->identity.found_at = connection->outgoing ? connection->url : (struct member_url){0};
    if (decide_admission(connection, hello).error == ERR_OK)
        peers->handler->rejected(peers->user, &connection->identity, rejection);
    bool had_succeeded = connection->reported; /* if so, the backoff was reset, so the next dial is delayed below */
    peer_connection_reset(connection, false);
    if (peer != NULL && rejection->reason == ERR_PEER_UNAUTHENTICATED) peer->last_dial = DIAL_FOUND_PEER;

    time_ns earliest = peers_now(peers) + PEERS_BACKOFF_MAX / 2;
    if (peer != NULL && had_succeeded && timer_deadline(peer->retry) < earliest) timer_set(&peer->retry, earliest);
}

/* Handles a message from an identified peer. Returns false if the message isn't allowed in the current state. */
static bool receive_handshake_update(struct peer_connection *connection, const struct handshake_message *message)
{
    bool is_in_cluster = connection->identity.hello.cluster_state == PEER_IN_CLUSTER;
    switch (message->kind) {
    case HANDSHAKE_MEMBERS:
        if (!is_in_cluster) return false;
        if (connection->members == NULL) connection->members = mem_alloc(sizeof *connection->members);
        *connection->members = message->members;
        connection->identity.members = connection->members;
        reevaluate_peer(connection, connection->state == HANDSHAKE_BOOTSTRAPPING);
        return true;
    case HANDSHAKE_LAST_SEEN:
        if (!is_in_cluster) return false;
        connection->identity.last_seen = message->last_seen;
        connection->identity.has_last_seen = true;
        reevaluate_peer(connection, true);
        return true;
    case HANDSHAKE_STATUS:
        if (peer_connection_is_up(connection)) connection->peer->status = message->status;
        connection->identity.log = message->status.log;
        return true;
    default:
        return message->kind == HANDSHAKE_UNKNOWN;
    }
}

void handshake_receive(struct peer_connection *connection, const struct peer_frame *frame)
{
    struct handshake_message message;
    enum handshake_state state = connection->state;
    if (handshake_decode(frame, &message) != ERR_OK) {
        peer_connection_drop(connection, ERR_BAD_FRAME, "invalid handshake message");
    } else if (state == HANDSHAKE_AUTHENTICATING && message.kind == HANDSHAKE_AUTHENTICATE) {
        receive_authenticate(connection, &message.authenticate);
    } else if (state >= HANDSHAKE_AWAITING_HELLO && message.kind == HANDSHAKE_REJECT) {
        receive_reject(connection, &message.reject);
    } else if (state == HANDSHAKE_AWAITING_HELLO && message.kind == HANDSHAKE_HELLO) {
        receive_first_hello(connection, &message.hello);
    } else if (state >= HANDSHAKE_LOCATING && message.kind == HANDSHAKE_HELLO) {
        receive_later_hello(connection, &message.hello);
    } else if (state >= HANDSHAKE_LOCATING && message.kind == HANDSHAKE_LOCATED) {
        connection->has_received_located = true;
        continue_locating(connection);
    } else if (state == HANDSHAKE_LOCATING) {
        /* The peer goes on, but this node doesn't find it at its address. The evaluation may have a better reason. */
        if (message.kind != HANDSHAKE_UNKNOWN && evaluate_peer(connection) != HANDSHAKE_CLOSED)
            handshake_give_up(connection);
    } else if (!peer_connection_is_identified(connection) || !receive_handshake_update(connection, &message)) {
        peer_connection_drop(connection, ERR_BAD_PROTOCOL, "unexpected handshake message");
    }
}
