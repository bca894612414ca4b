/*
 * peers_internal.h - the connection state shared by peers.c, handshake.c, location.c and peer_connections.c.
 * Each of these calls only the files listed after it.
 */
#ifndef CORACLE_REPLOG_PEERS_PEERS_INTERNAL_H
#define CORACLE_REPLOG_PEERS_PEERS_INTERNAL_H

#include <sys/queue.h>

#include "base/duration_histogram.h"
#include "base/random.h"
#include "replog/peers/address_cache.h"
#include "replog/peers/peers.h"
#include "replog/raft/peer_message.h"

/* How long to wait for a peer that is responsible for dialing, in multiples of rpc_timeout. If the peer doesn't
   connect, this node dials it instead, at a random time between one and two such waits. */
#define PEER_MISSING_TIMEOUTS 2

/* The size of a fragment of bulk data. At most three are ahead of an urgent message in this host. */
#define PEER_FRAGMENT_BYTES (32u * 1024)

struct peer;

/* A connection to another node, which may not be identified yet. */
struct peer_connection {
    struct peers *peers;
    LIST_ENTRY(peer_connection) in_peers;
    struct net_stream *stream;
    /* For an outgoing connection, the member that was dialed. Otherwise the peer that sent the Hello. May be NULL. */
    struct peer *peer;
    enum handshake_state state; /* once it is CLOSED, the struct is freed as soon as no callback uses it */
    bool outgoing;
    bool reported;            /* peers_handler.connected was called, so `lost` must follow */
    uint32_t address_changes; /* by later Hello messages */
    bool has_received_located;
    bool was_located_unlisted;    /* this node has a log, and found the peer before its configuration listed the peer */
    bool goodbye;                 /* the peer has announced a graceful shutdown */
    struct member_url url;        /* the dialed address; for an accepted connection, `host` is the remote address */
    uint64_t origin;              /* the remote host of an accepted connection (address_origin) */
    struct net_lookup lookup;     /* of the dialed host name */
    struct timer lookup_check;    /* runs while that may be pending */
    struct public_key cached_key; /* if a cached address was dialed: the only key that is accepted there */
    struct admission_evidence evidence;
    struct peer_identity identity;
    struct configuration *members; /* owns the storage of identity.members */
    /* The handshake content that this node last sent on the connection, so that only changes are sent. sent.incarnation
       is 0 until the first Hello is sent. */
    struct {
        member_id member;
        uint64_t incarnation;
        enum peer_cluster_state cluster_state;
        uint32_t fork_id;
        bool has_located, has_members, has_last_seen;
        raft_index members_index;
        struct peer_last_seen last_seen;
    } sent;
    time_ns since; /* when the TLS handshake completed, or the peer's first Hello arrived */
    time_ns last_received;
    time_ns status_sent_at;
    struct buffer in;
    struct buffer out;
    /* Bulk messages that wait for the network, of which `bulk_sent` bytes have gone out as fragments. */
    struct buffer bulk;
    size_t bulk_sent;
    struct buffer fragments; /* received ones, from the start of an incomplete frame */
};

/* The last rejection that was logged. */
struct logged_rejection {
    enum error reason;
    struct timer pause; /* no other rejection is logged while it runs */
};

/* A rejection whose log message is deferred. A peer that is admitted by its address is normally rejected once first,
   because its public key is unknown until this node has dialed that address. To avoid a false alarm, such a rejection
   is logged only if no connection with the same key succeeds soon afterward. */
struct deferred_rejection {
    struct timer delay; /* stopped if no rejection is deferred */
    struct public_key key;
    member_id member; /* 0 if unknown */
    const char *event;
    char host[ADDRESS_BYTES_MAX + 1];
    char detail[ERROR_TEXT_BYTES];
};

struct peer {
    struct configured_member member;
    member_id id;
    bool is_non_member;
    struct peer_connection *connection; /* the active connection, or the attempt in progress */
    struct copy_sighting copy;
    char version[PEER_VERSION_BYTES]; /* of the member's binary; "" if not known yet */
    struct member_urls client_urls;   /* as the member announced them */
    struct peer_status status;        /* the last status received from this member */
    uint32_t failures;                /* consecutive failed connection attempts */
    struct timer retry;               /* until the next dial; stopped while there is a connection */
    struct timer head_start;          /* until the member's other addresses are dialed, too */
    time_ns dialed_at;
    enum dial_result last_dial;
    struct timer dns_rejection;   /* runs after either side has rejected the other because its name doesn't resolve */
    struct timer duplicate_grace; /* starts when the peer first rejects this node as a duplicate process */
    time_ns round_trip;           /* as in struct peer_stats */
    struct duration_histogram round_trips;
    uint64_t bytes_sent, bytes_received;
    uint64_t disconnections, malformed_messages;
    time_ns lost_at; /* when the connection to the peer was last lost; initially, when this record was created */
    time_ns disconnected_time; /* total time without a connection before `lost_at` */
    struct timer stall_memory; /* runs after one of its connections was silent for too long */
    struct logged_rejection rejection;
    bool unreachable_logged;
    bool second_process_logged; /* a duplicate process of this peer was logged during the current connection */
    bool duplicate_logged;
};

/* The TLS exporters of this node's latest dials, by which it recognizes a dial that has led to itself. The dialing end
   may be closed by then, as when a joining node has learned the real members meanwhile. */
struct own_dials {
    uint8_t exporters[4 * MEMBERS_MAX][NET_EXPORTER_BYTES];
    size_t next; /* the index of the oldest one */
};

struct peers {
    const struct member_config *config;
    const struct member_ports *ports;
    const struct peers_handler *handler;
    void *user;
    /* This node's own key pair, and those of its cluster secret and join token. A pair is all zero if the node lacks
       that credential. */
    struct key_pair keys[PROOF_PURPOSE_COUNT];
    struct net_listener *listeners[MEMBER_URLS_MAX];
    struct peer *peers[MEMBERS_MAX + PEERS_NON_MEMBERS_MAX];
    uint32_t count;
    bool is_unconfirmed;      /* see configuration_awaits_fork_id */
    bool is_former_member;    /* it knows of its removal */
    bool is_unlisted;         /* its own log lists it no more */
    bool assumed;             /* the member ids are provisional, because this node isn't in a cluster yet */
    bool unnamed;             /* this node's name isn't in the configuration yet */
    struct vouchers vouchers; /* of the latest configuration */
    member_id self;
    struct member_url claimed_url; /* these two are sent as peer_hello.peer_url and listed_index */
    raft_index listed_index;
    struct copy_sighting own_copy;
    struct own_dials own_dials;
    bool started;
    LIST_HEAD(, peer_connection) connections;  /* newest first */
    struct logged_rejection unknown_rejection; /* for peers that aren't members */
    struct deferred_rejection deferred;
    struct dial_records dialed;
    struct address_cache addresses;
    struct timer dial_expected; /* until the expected nodes (member_config) are dialed */
    time_ns dialed_expected_at;
    const struct net_stream_handler *stream_handler; /* shared by all connections */
    struct random random;
    bool stopped;
};

/* ---- location.c ---- */
/* Records the key of the peer on an outgoing connection, and its incarnation once that is known. */
void location_record_found(const struct peer_connection *connection);
/* Records what has become of the host name of a connection that is CONNECTING. Returns the address to dial instead, or
   NULL if none is needed or known. */
const struct cached_address *location_record_lookup(struct peer_connection *connection);
/* Returns the addresses at which a peer with this key was found recently. */
struct member_urls location_addresses_of_key(const struct peers *peers, const struct public_key *key);
/* Updates identity.found_at, and dials back if the peer hasn't been found yet. Returns true if it has. */
bool location_find_peer(struct peer_connection *connection);
/* Returns true if the peer claims an address at which it is expected, but whose name doesn't resolve. */
bool location_is_hidden_by_dns(const struct peer_connection *connection);
/* Returns the result of the last dial, for the survey. If an admitted node has responded under another ID, the result
   is DIAL_FOUND_OTHER only while that node is connected. Until then, startup verification must wait for it, since it
   may be the member that contradicts an impostor. */
enum dial_result location_last_dial(const struct peers *peers, const struct peer *dialed);
void location_record_copy(struct copy_sighting *sighting, const struct peer_connection *connection);
void location_record_own_dial(struct peers *peers, const uint8_t exporter[static NET_EXPORTER_BYTES]);
/* Closes a connection whose other end has this node's own key. That is this node, or a copy of it. */
void location_receive_own_key(struct peer_connection *accepted);
bool location_is_being_dialed(const struct peers *peers, const struct member_url *url);
/* Dials each of these nodes that isn't this one, isn't at a member's address, and isn't being dialed. */
void location_dial_unlisted(struct peers *peers, const struct configuration *nodes);

/* ---- peer_connections.c ---- */
time_ns peers_now(const struct peers *peers);
struct peer *peers_find(struct peers *peers, member_id id);
/* Adds a connection without a stream. */
struct peer_connection *peer_connection_new(struct peers *peers, enum handshake_state state);
/* Opens a connection that belongs to no peer yet. */
struct peer_connection *peer_connection_dial(struct peers *peers, const struct member_url *url);
/* Gives a connection that has no stream one to `url`, at the cached address unless that is NULL. */
void peer_connection_open(struct peer_connection *connection, const struct member_url *url,
                          const struct cached_address *cached);
/* The only function that changes connection->state. Asserts that the transition is legal. */
void peer_connection_set_state(struct peer_connection *connection, enum handshake_state state);
/* Aborts the stream, if there is one, and tells nobody. peer_connections_free_closed frees the connection later,
   because its callbacks may still be on the stack. */
void peer_connection_abort(struct peer_connection *connection);
void peer_connections_free_closed(struct peers *peers);
/* Returns true if the peer's Hello was accepted. */
static inline bool peer_connection_is_identified(const struct peer_connection *connection)
{
    return connection != NULL && connection->state >= HANDSHAKE_WAITING;
}
static inline enum name_state peer_name_state(const struct peers *peers, const struct peer *peer)
{
    return dial_records_find(&peers->dialed, &peer->member.peer_urls.items[0])->name;
}
/* Returns true if the peer counts as reachable. */
static inline bool peer_connection_is_up(const struct peer_connection *connection)
{
    return connection != NULL &&
           (connection->state == HANDSHAKE_BOOTSTRAPPING || connection->state == HANDSHAKE_ESTABLISHED);
}
/* Returns true if the peer, rather than this node, is responsible for dialing. Normally the member with the smaller ID
   dials. A joining node is the exception, and always dials, because at first no member knows its address. Even after it
   is added, the members wait for it to dial until it has registered its name. */
bool peer_should_dial_us(const struct peers *peers, const struct peer *peer);
/* Schedules the next attempt to connect to a member, with backoff and jitter. */
void peer_schedule_retry(struct peers *peers, struct peer *peer);
/* Counts a failed connection attempt, and schedules the next one. `responded` is true if some node responded at the
   peer's address and was admitted. */
void peer_record_failure(const struct peer_connection *failed, struct peer *peer, bool responded);
/* Aborts a connection. `crashed` is true if the peer is assumed to have crashed. */
void peer_connection_reset(struct peer_connection *connection, bool crashed);
/* Sends the buffered output, then closes the connection gracefully. */
void peer_connection_close(struct peer_connection *connection);
/* Closes the connection to a peer that might never close its own side. After a plain net_close, such a stream would
   hold a socket and a TLS session for a long time. Instead, the stream is moved to a new struct peer_connection in the
   state HANDSHAKE_CLOSING. Connections in that state time out, and their number is limited. */
void peer_connection_linger(struct peer_connection *connection);
/* Logs a rejection, subject to the rate limit. `event` must be a static string. `detail` explains this particular
   case. */
void peer_connection_log_rejection(const struct peer_connection *connection, const char *event, enum error reason,
                                   const char *detail);
void peers_log_deferred_rejection(struct peers *peers);
/* Logs a protocol violation, and resets the connection. */
void peer_connection_drop(struct peer_connection *connection, enum error reason, const char *detail);
void peer_connection_flush(struct peer_connection *connection);

#endif
