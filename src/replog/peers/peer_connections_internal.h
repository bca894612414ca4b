/*
 * peer_connections_internal.h - the state of the connections, shared by peers.c, handshake.c and peer_connections.c. Each of
 * them calls only those after it.
 */
#ifndef CORACLE_REPLOG_PEERS_PEER_CONNECTIONS_INTERNAL_H
#define CORACLE_REPLOG_PEERS_PEER_CONNECTIONS_INTERNAL_H

#include <sys/queue.h>

#include "base/duration_histogram.h"
#include "base/random.h"
#include "replog/peers/peer_connections.h"
#include "replog/peers/peer_message.h"

/* A member that should dial this one is dialled if it has been missing for two to four times rpc_timeout. */
#define PEER_MISSING_TIMEOUTS 2

/*
 * peer_connections_internal.h - how long a peer takes to answer, measured by the leader's heartbeats and their replies.
 *
 * An idle follower doesn't answer every heartbeat, so the time is measured from the newest one. But a heartbeat that
 * begins a round of reads is answered at once, and its time is kept until the reply arrives. Otherwise no measured
 * round trip could be longer than the time between two heartbeats.
 */

/* Set all fields to zero at first. */
struct round_trip {
    time_ns last; /* 0 if not measured yet */
    struct duration_histogram all;

    time_ns sent; /* when the heartbeat was sent; 0 if it was answered */
    raft_term term;
    uint64_t read_round;
    bool expects_reply;
};

/* Call this when a PEER_APPEND without entries is sent. */
void round_trip_sent(struct round_trip *trip, const struct peer_message *heartbeat, time_ns now);
/* Call this when a PEER_APPEND_REPLY has arrived. */
void round_trip_received(struct round_trip *trip, const struct peer_message *reply, time_ns now);
/* Call this when the connection, and so the reply, is lost. */
void round_trip_lost(struct round_trip *trip);

struct peer;

/* A stream, whether it is known or not yet known which member it belongs to. */
struct peer_connection {
    struct peers *peers;
    LIST_ENTRY(peer_connection) in_peers;
    struct net_stream *stream;
    /* The member whose connection this is: the one that was dialed, or else the sender of the Hello. May be NULL. */
    struct peer *peer;
    enum handshake_state state; /* once it is CLOSED, the struct is freed as soon as no callback uses it */
    bool outgoing;
    bool reported;         /* peers_handler.connected was called, so `lost` must follow */
    bool goodbye;          /* the other end closes on purpose */
    struct member_url url; /* that was dialed; if accepted, `host` is the other end's address as text */
    uint64_t origin;       /* of an accepted connection (address_origin) */
    struct admission_evidence evidence;
    struct peer_identity identity;
    struct configuration *members; /* owned; for identity.members */
    /* What this end has sent, so that it only sends what is new. The incarnation is 0 before the first Hello. */
    struct {
        member_id member;
        uint64_t incarnation;
        enum peer_cluster_state cluster_state;
        bool has_members, has_history;
        raft_index members_index;
        struct peer_history history;
    } sent;
    time_ns since; /* the end of the TLS handshake */
    time_ns last_received;
    time_ns status_sent_at;
    struct buffer in;
    struct buffer out;
};

/* The last rejection that was logged. */
struct logged_rejection {
    enum error reason;
    time_ns next_at; /* when the next one may be logged */
};

/* A rejection of an unknown key is the normal first step of admission by address. So it is only logged if no connection
   with this key comes up soon. */
struct deferred_rejection {
    time_ns log_at; /* TIME_NS_NEVER if there is none */
    struct public_key key;
    member_id member; /* 0 if unknown */
    const char *event;
    char host[ADDRESS_BYTES_MAX + 1];
    char detail[ERROR_TEXT_BYTES];
};

/* The key that this node found when it last connected to an address. */
struct found_key {
    struct member_url url;
    struct public_key key;
    time_ns found_at; /* 0 if the slot is free */
};
#define FOUND_KEYS_MAX (4 * MEMBERS_MAX)

struct peer {
    struct configured_member member;
    struct member_urls hints; /* further addresses, which are only in this node's settings */
    member_id id;
    bool guest;
    struct peer_connection *connection; /* the one in use, or being made */
    struct peer_address announced;      /* the incarnation is 0 if there is none */
    char version[PEER_VERSION_BYTES];   /* of the member's binary; "" if not known yet */
    struct member_urls client_urls;     /* as the member announced them */
    struct peer_status status;          /* the last one that came on a connection of this member */
    uint32_t failures;                  /* since it was reachable last */
    time_ns retry_at;                   /* TIME_NS_NEVER while there is a connection */
    time_ns dialed_at;
    enum dial_result last_dial;
    time_ns duplicate_since; /* since when the member rejects this node as a second process; 0 if it doesn't */
    struct round_trip round_trip;
    uint64_t bytes_sent, bytes_received;
    time_ns lost_at;           /* when the member was reachable last, or when this member started */
    time_ns disconnected_time; /* total time without a connection before `lost_at` */
    struct logged_rejection rejection;
    bool unreachable_logged;
    bool second_process_logged; /* for the present connection */
    bool duplicate_logged;
};

struct peers {
    const struct member_config *config;
    const struct member_ports *ports;
    const struct peers_handler *handler;
    void *user;
    struct key_pair keys[PROOF_PURPOSE_COUNT]; /* none for a credential that this node doesn't have */
    member_id self;
    struct net_listener *listeners[MEMBER_URLS_MAX];
    struct peer *peers[MEMBERS_MAX + PEERS_GUESTS_MAX];
    uint32_t count;
    bool assumed;              /* the ids are guesses */
    bool unnamed;              /* the members don't know this node's name yet */
    struct member_url own_url; /* this node's address for the others: from its settings, or else from its files */
    bool started;
    LIST_HEAD(, peer_connection) connections;  /* the newest first */
    struct logged_rejection unknown_rejection; /* of peers that aren't members */
    struct deferred_rejection deferred;
    struct found_key found[FOUND_KEYS_MAX];
    time_ns unknown_key_seen_at;
    time_ns probe_at; /* when to look for expected nodes (member_config); TIME_NS_NEVER if there is no reason to */
    time_ns probed_at;
    const struct net_stream_handler *stream_handler; /* of all connections */
    struct random random;
    bool stopped;
};

/* ---- peer_connections.c ---- */
time_ns peers_now(const struct peers *peers);
struct peer *peers_find(struct peers *peers, member_id id);
/* Adds a connection without a stream. */
struct peer_connection *peer_connection_new(struct peers *peers, enum handshake_state state);
/* Marks the connection for peer_connections_free_closed, since its callbacks may still be on the stack. */
void peer_connection_mark_closed(struct peer_connection *connection);
void peer_connections_free_closed(struct peers *peers);
/* Returns true if the peer's Hello was accepted. */
static inline bool peer_connection_is_identified(const struct peer_connection *connection)
{
    return connection != NULL && connection->state >= HANDSHAKE_WAITING;
}
/* Returns true if the peer counts as reachable. */
static inline bool peer_connection_is_up(const struct peer_connection *connection)
{
    return connection != NULL &&
           (connection->state == HANDSHAKE_BOOTSTRAPPING || connection->state == HANDSHAKE_ESTABLISHED);
}
/* Returns true if the other member should make the connection. The member with the smaller id does that. A node that
   joins has to connect itself: first no member knows its address, and then the others wait until they know its name. */
bool peer_should_dial_us(const struct peers *peers, const struct peer *peer);
/* Sets the time of the next attempt for a member without a connection. */
void peer_schedule_retry(struct peers *peers, struct peer *peer);
/* Counts a failed attempt, and plans the next one. `responded` is true if a node was at the member's address. */
void peer_record_failure(struct peers *peers, struct peer *peer, bool responded);
/* Resets a connection. `crashed` says whether the other end is assumed to have crashed. */
void peer_connection_reset(struct peer_connection *connection, bool crashed);
/* Like peer_connection_reset, but sends the output first. */
void peer_connection_close(struct peer_connection *connection);
/* Like peer_connection_close, for a peer that may never close its end. Such a stream would hold a socket and a TLS session for
   long after net_close. So it moves to a new connection in HANDSHAKE_CLOSING, which is limited in time and number. */
void peer_connection_linger(struct peer_connection *connection);
/* Logs a rejection, within the rate limit. `event` is static. `detail` distinguishes it from others for the same reason. */
void peer_connection_log_rejection(const struct peer_connection *connection, const char *event, enum error reason,
                                   const char *detail);
void peers_log_deferred_rejection(struct peers *peers);
/* Logs a violation of the protocol, and resets the connection. */
void peer_connection_drop(struct peer_connection *connection, enum error reason, const char *detail);
void peer_connection_flush(struct peer_connection *connection);

#endif
