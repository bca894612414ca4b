/*
 * peer_connections.h - connections to the other members. (RaftProtobufServer, RaftProtobufClient)
 *
 * There is one connection between two members, with the frames of replog/peers/peer_codec.h. The member with the
 * smaller id makes the connection. The other member tries too: at once when it restarts, so that its new incarnation is
 * known soon (replog/recovery/stale_disk.h), and less often after that, since perhaps only its own configuration has the
 * right address.
 *
 * Each connection begins with a handshake (handshake.h). If that fails, or a frame is malformed, the connection is closed
 * and no harm is done. Each reason is logged once, and there is at most one such message per PEERS_REJECTION_INTERVAL. If
 * nodes need certificates, a certificate must be for the host at which the member is expected (net_certificate_covers_host). The
 * certificate is checked once per connection, so that addresses and certificates may change in the meantime.
 *
 * Messages gather in the connection's buffer until peers_flush, so that a turn needs one write. Messages to a member
 * without a connection are dropped, since consensus repeats what matters. A connection is reset if nothing arrives for
 * rpc_timeout, or if the other end's Hello hasn't come by then. Status messages keep an idle connection alive.
 * Reconnecting never stops, with a backoff up to PEERS_BACKOFF_MAX. An attempt to connect ends by itself (port/net.h).
 * This module doesn't end it earlier, because otherwise a host name that takes long to look up would never be found.
 */
#ifndef CORACLE_REPLOG_PEERS_PEER_CONNECTIONS_H
#define CORACLE_REPLOG_PEERS_PEER_CONNECTIONS_H

#include "base/duration_histogram.h"
#include "replog/member_config.h"
#include "replog/peers/peer_identity.h"

#define PEERS_BACKOFF_MIN (10 * TIME_NS_PER_MS)
#define PEERS_BACKOFF_MAX (1000 * TIME_NS_PER_MS)
/* A connection that has more than this to send is reset. The limit is a few of the largest frames. */
#define PEERS_QUEUE_BYTES_MAX (4u * PEER_FRAME_BYTES_MAX)
/* The limit for accepted connections that aren't authenticated yet, or were rejected. One more closes the oldest of them, from the same
   address if there is one. A member sends its proofs right after the TLS handshake, without waiting for a round trip,
   so it spends almost no time among these. */
#define PEERS_UNAUTHENTICATED_MAX 128u
/* The time between two warnings of rejected connections from the same member, or from unknown peers. */
#define PEERS_REJECTION_INTERVAL (10 * TIME_NS_PER_S)
/* The time between two attempts to connect to one address that unauthenticated peers cause. */
#define PEERS_DIAL_BACK_INTERVAL (100 * TIME_NS_PER_MS)

struct peers;

/* All arguments are borrowed. Only `admit` is ever called for an unauthenticated peer. */
struct peers_handler {
    /* Works like admission_decide. */
    struct admission_decision (*admit)(void *user, const struct admission_evidence *evidence,
                                       const struct admission_claim *claim);

    /* These fill in what this node would say now. `hello` leaves out the peer URL. `members` and `history` are only
       called while the standing is PEER_IN_CLUSTER. The configuration is valid until the next call. */
    void (*hello)(void *user, struct peer_hello *out);
    const struct configuration *(*members)(void *user);
    void (*history)(void *user, member_id receiver, struct peer_history *out);
    void (*status)(void *user, struct peer_status *out);

    /* Returns the state of the connection with this peer, from HANDSHAKE_WAITING on. Or returns HANDSHAKE_CLOSED, and
       fills in `rejection`, which is all 0. */
    enum handshake_state (*evaluate)(void *user, const struct peer_identity *peer, struct peer_reject *rejection);
    /* The peer has rejected this node. Its Hello may not have come yet. */
    void (*rejected)(void *user, const struct peer_identity *peer, const struct peer_reject *rejection);

    /* Called when the state becomes HANDSHAKE_BOOTSTRAPPING or HANDSHAKE_ESTABLISHED, and again if the peer then says
       something new. */
    void (*connected)(void *user, const struct peer_identity *peer, enum handshake_state state);
    /* Called when a connection is closed for which `connected` was called. */
    void (*lost)(void *user, member_id member, bool crashed);
    void (*message)(void *user, const struct peer_message *message);
};

/* `key` is this node's own. No connection is made before peers_set_members. */
struct peers *peers_new(const struct member_config *config, const struct member_ports *ports,
                        const struct peers_handler *handler, void *user, const struct private_key *key);
void peers_free(struct peers *peers);

/*
 * Sets the other members. Connections to them are made and kept. A connected node that isn't in the list any more stays
 * as a guest until one end closes the connection. `assumed` is true if the ids are guesses because this node is in no
 * cluster yet. Don't call this within a callback of this
 * module's handler.
 */
void peers_set_members(struct peers *peers, member_id self, const struct configuration *members, bool assumed);

/* peers_address returns the address that a member has announced, or NULL if there is none. peers_restore_address sets the
   known address before the start. */
const struct member_url *peers_address(const struct peers *peers, member_id member);
void peers_restore_address(struct peers *peers, member_id member, const struct member_url *url);

/* Listens, and begins to connect. Errors: ERR_ADDRESS_IN_USE, …; the text is in ports->net->error_text. */
enum error peers_start(struct peers *peers);
/* Call this when the rules of admission have changed, or something that this node says about itself. All connections
   are judged again, and their peers are told what is new. */
void peers_refresh(struct peers *peers);

/* Encodes the message into the connection's buffer. Without a connection, the message is dropped. The message is
   borrowed. */
void peers_send(struct peers *peers, const struct peer_message *message);
void peers_flush(struct peers *peers);

/* Says goodbye on every connection, and closes them and the listener. */
void peers_stop(struct peers *peers);

void peers_tick(struct peers *peers, time_ns now);
time_ns peers_deadline(const struct peers *peers);

/* Returns the set of members that are connected at present. */
member_set peers_connected(const struct peers *peers, const struct configuration *members);

void peers_survey(const struct peers *peers, struct peer_survey *out);
/* Returns the key of the cluster secret that a connected member has proven; none if it has proven none. */
struct public_key peers_secret_key(const struct peers *peers, member_id member);
/* Returns the time at which this node last rejected a valid key that it doesn't know, or 0 if it never has. */
time_ns peers_unknown_key_seen_at(const struct peers *peers);

/* For metrics and status. */
struct peer_stats {
    member_id id;
    bool reachable;
    char version[PEER_VERSION_BYTES]; /* of the member's program; "" if not known yet */
    struct member_urls client_urls;   /* as the member announced them */
    struct bytes report;              /* what the member last said about itself; a view until the next event */
    time_ns round_trip;               /* of the last heartbeat; 0 if unknown */
    struct duration_histogram round_trips;
    uint64_t bytes_sent, bytes_received;
    uint64_t disconnected_s; /* time without a connection since this member started */
};
/* Fills in `out`, which must have room for MEMBERS_MAX. Returns the number of peers. */
uint32_t peers_get_stats(const struct peers *peers, struct peer_stats *out);

#endif
