/*
 * peers.h - the connections to the other members.
 *
 * Two members share one connection, which carries the frames of peer_codec.h. The member with the smaller id dials. The
 * other member dials too: immediately after a restart, so that its new incarnation becomes known quickly, and at long
 * intervals after that, in case only its own configuration has the right address. A node also dials back each new
 * process that connects to it, to see that it is at its address (location.c).
 *
 * Each connection begins with a handshake (handshake.h). If the handshake fails or a frame is malformed, the connection
 * is closed, with no other effect. Each rejection reason is logged once, and at most one per PEERS_REJECTION_INTERVAL.
 * If certificates are required, a member's certificate must be valid for the host at which it is expected. This is
 * checked once per connection, so addresses and certificates may change while it is open.
 *
 * Messages are buffered until peers_flush, so that each loop iteration needs one write per peer. Messages to a
 * disconnected member are dropped, since Raft retransmits what it needs. A connection is reset if it receives nothing
 * for rpc_timeout, or if no Hello has arrived by then. Status messages keep an idle connection alive. A link that loses
 * packets stalls again and again, and a new connection needs many round trips. So after one such silence, that member's
 * connections get PEERS_STALL_TIMEOUTS times as long, until there has been none for PEERS_STALL_MEMORY.
 *
 * Bulk messages (peer_message_is_bulk) that the network doesn't take at once wait in a queue of their own, and leave it
 * in fragments. So heartbeats, votes, read barriers and renewals overtake them, even on a saturated link.
 *
 * Reconnecting continues indefinitely, with exponential backoff up to PEERS_BACKOFF_MAX. This module has no connect
 * timeout of its own, and relies on that of port/net.h. Otherwise a host name that resolves slowly could never be
 * reached. While a lookup fails or hangs, the last address that worked is dialed (address_cache.h).
 */
#ifndef CORACLE_REPLOG_PEERS_PEERS_H
#define CORACLE_REPLOG_PEERS_PEERS_H

#include "base/duration_histogram.h"
#include "replog/configuration/member_config.h"
#include "replog/peers/peer_identity.h"

#define PEERS_BACKOFF_MIN (10 * TIME_NS_PER_MS)
#define PEERS_BACKOFF_MAX (1000 * TIME_NS_PER_MS)
/* The longest time between the beginnings of two dials of a peer to which a member has no connection, whichever side is
   responsible for dialing. A wiped first member relies on that (join/membership.h). */
#define PEERS_REDIAL_MAX (4 * PEERS_BACKOFF_MAX)
_Static_assert(NET_CONNECT_MS *TIME_NS_PER_MS < PEERS_REDIAL_MAX, "a dial ends before the next is due");
/* Within this time after a node has opened its port, each running member that lists it has dialed, and has had
   PEERS_BACKOFF_MAX to find an address that works, and to authenticate. */
#define PEERS_CALL_TIME (PEERS_REDIAL_MAX + PEERS_BACKOFF_MAX)
_Static_assert(PEERS_CALL_TIME <= 5 * TIME_NS_PER_S, "every first start on a network takes this long");
/* If a member has several addresses, how long the first may take before the others are dialed beside it. */
#define PEERS_HEAD_START (250 * TIME_NS_PER_MS)
/* Every running peer is heard from within this time, also one that keeps being rejected. So what a handshake has shown
   counts for this long, and a peer that is silent for longer is down or cut off. */
#define PEERS_RECONNECT_TIME(rpc_timeout)                                                                              \
    (3 * ((rpc_timeout) > PEERS_BACKOFF_MAX ? (rpc_timeout) : PEERS_BACKOFF_MAX) + 2 * (rpc_timeout))
#define PEERS_STALL_TIMEOUTS 4
#define PEERS_STALL_MEMORY (60 * TIME_NS_PER_S)
/* A connection is reset if its send queue exceeds this limit. */
#define PEERS_QUEUE_BYTES_MAX (4u * PEER_FRAME_BYTES_MAX)
/* The maximum number of accepted connections that are unauthenticated, or still open after a rejection. At the limit, a
   new connection evicts the oldest one, preferably from the same host. A real member is unlikely to be evicted, because
   it authenticates right after the TLS handshake, without another round trip. */
#define PEERS_UNAUTHENTICATED_MAX 128u
/* The minimum interval between warnings about rejected connections. It applies to each member separately, and to all
   unknown peers as one group. */
#define PEERS_REJECTION_INTERVAL (10 * TIME_NS_PER_S)
/* A peer can cause this node to dial an address (a dial-back, see handshake.h). This is the minimum interval between
   such dials to one address. */
#define PEERS_DIAL_BACK_INTERVAL (100 * TIME_NS_PER_MS)
/* How long a lookup may take before the cached address is dialed beside it. */
#define PEERS_LOOKUP_FALLBACK_DELAY(rpc_timeout) ((rpc_timeout) / 4)

struct peers;

/* All arguments are borrowed. Only `admit` is ever called for an unauthenticated peer. */
struct peers_handler {
    /* See admission_decide. */
    struct admission_decision (*admit)(void *user, const struct admission_evidence *evidence,
                                       const struct admission_claim *claim);
    /* See address_rule_expect. */
    struct expected_addresses (*expect)(void *user, const struct peer_identity *peer,
                                        const struct dial_records *dialed);

    /* These four callbacks provide the current content of this node's handshake messages. `hello` need not fill in
       the address. `members` and `last_seen` are called only while this node is PEER_IN_CLUSTER. The configuration that
       `members` returns is valid until `members` is called again. */
    void (*hello)(void *user, struct peer_hello *out);
    const struct configuration *(*members)(void *user);
    void (*last_seen)(void *user, member_id receiver, struct peer_last_seen *out);
    void (*status)(void *user, struct peer_status *out);
    /* Completes a rejection that has ERR_REMOVED and removed_member. */
    void (*removal)(void *user, struct peer_reject *rejection);

    /* Returns the connection's new state: HANDSHAKE_WAITING or a later one. To reject the peer, fills in the
       zero-initialized `rejection` and returns HANDSHAKE_CLOSED. Until peer->is_located, it must do nothing else; a peer
       that is rejected anyway then learns the real reason. */
    enum handshake_state (*evaluate)(void *user, const struct peer_identity *peer, struct peer_reject *rejection);
    /* The peer has rejected this node. Its Hello may not have been received yet. peer->found_at is then the address
       that this node has dialed, if it did. */
    void (*rejected)(void *user, const struct peer_identity *peer, const struct peer_reject *rejection);

    /* Called when the connection's state becomes HANDSHAKE_BOOTSTRAPPING or HANDSHAKE_ESTABLISHED, and again after each
       handshake update from the peer. */
    void (*connected)(void *user, const struct peer_identity *peer, enum handshake_state state);
    /* Called when a connection closes, if `connected` was called for it. */
    void (*lost)(void *user, member_id member, bool crashed);
    void (*message)(void *user, const struct peer_message *message);
};

/* `key` is this node's private key, and is copied. The other arguments must outlive the result. No connection is opened
   before peers_set_members. */
struct peers *peers_new(const struct member_config *config, const struct member_ports *ports,
                        const struct peers_handler *handler, void *user, const struct private_key *key);
void peers_free(struct peers *peers);

/*
 * Sets the members to keep connections with. If a connected node is no longer listed, its connection stays open, as
 * that of a non-member, until either side closes it. `assumed` is true if the member IDs are provisional,
 * because this node isn't in a cluster yet. Don't call this from a peers_handler callback.
 */
void peers_set_members(struct peers *peers, member_id self, const struct configuration *members, bool assumed);
/* From now on, a node that this one dials doesn't take that for the call of a running cluster. */
void peers_set_former_member(struct peers *peers);

/* Returns when a process with this node's own key last connected. */
struct copy_sighting peers_own_copy(const struct peers *peers);

/* Opens the peer port. Returns the errors of net_listen, described in ports->net->error_text. */
enum error peers_listen(struct peers *peers);
/* Starts dialing. */
void peers_start(struct peers *peers);
/* Reevaluates all connections, and sends updates to their peers. Call this when the admission rules or the content of
   this node's handshake messages have changed. */
void peers_refresh(struct peers *peers);

/* Encodes the message into the connection's buffer. Without a connection, the message is dropped. The message is
   borrowed. */
void peers_send(struct peers *peers, const struct peer_message *message);
void peers_flush(struct peers *peers);
/* Returns true if a question, or the reply to one, may be sent to this peer. It must be a connected data member,
   and less than PEERS_QUESTION_BACKLOG_BYTES may be waiting for it. */
#define PEERS_QUESTION_BACKLOG_BYTES (4u * PEER_QUESTION_REPLY_BYTES_MAX)
bool peers_may_exchange_questions(struct peers *peers, member_id member);

/* Sends PEER_GOODBYE on every connection, then closes the connections and the listeners. */
void peers_stop(struct peers *peers);

void peers_tick(struct peers *peers, time_ns now);
time_ns peers_deadline(const struct peers *peers);

/* Returns the set of members that are currently connected. */
member_set peers_connected(const struct peers *peers, const struct configuration *members);

struct peer_survey peers_survey(const struct peers *peers);

/* Connection statistics of one peer, for metrics and status responses. */
struct peer_stats {
    member_id id;
    bool reachable;
    bool is_unresolved;               /* it isn't reachable, and the last dial found no address for its name */
    char version[PEER_VERSION_BYTES]; /* of the member's binary; "" if not known yet */
    struct member_urls client_urls;   /* as the member announced them */
    struct bytes report;              /* the member's last status report; valid until the next event */
    time_ns round_trip;               /* of the last ping, which only voters exchange; 0 if unknown */
    struct duration_histogram round_trips;
    uint64_t bytes_sent, bytes_received;
    uint64_t disconnections;     /* how often an established connection was lost */
    uint64_t malformed_messages; /* each has closed an established connection */
    struct copy_sighting copy;
    time_ns unreachable_for; /* 0 if it is reachable */
    uint64_t disconnected_s; /* the total time without a connection to this peer since this node started */
};
/* Fills in `out`, which must have MEMBERS_MAX elements. Returns the number of peers. */
uint32_t peers_get_stats(const struct peers *peers, struct peer_stats *out);

/* Aborts unless each peer and each connection is in a legal state. For tests; not from a peers_handler callback. */
void peers_check_invariants(const struct peers *peers);

#endif
