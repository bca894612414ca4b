/*
 * handshake_codec.h - the messages of the peer handshake (handshake.h) as plain structs.
 *
 * Messages are encoded with protobuf-c (proto/peer.proto). Decoding validates them: strings are printable and
 * NUL-terminated, addresses are well-formed, and numbers are in range.
 */
#ifndef CORACLE_REPLOG_PEERS_HANDSHAKE_CODEC_H
#define CORACLE_REPLOG_PEERS_HANDSHAKE_CODEC_H

#include "replog/configuration/configuration.h"
#include "replog/configuration/incarnation.h"
#include "replog/peers/peer_codec.h"
#include "replog/peers/peer_proofs.h"

#define PEER_PROTOCOL_VERSION 4u
#define PEER_REPORT_BYTES_MAX 768u
#define PEER_VERSION_BYTES 32u

/* The Authenticate message, whose signatures show that the sender holds its private keys. It is the only message that
   is read from an unauthenticated peer. */
struct peer_authenticate {
    uint32_t version_min, version_max; /* the supported protocol versions */
    struct proof proofs[PROOF_PURPOSE_COUNT];
    struct vouchers vouchers; /* those of the sender's latest configuration (join/admission.h) */
    bool is_empty;            /* the sender has no log */
    /* From the side that dials: the name_hash of the member that it lists at the dialed address. 0 if that member has no
       name yet, or if a restore has written the list, which no leader has confirmed since. */
    uint64_t callee_name_hash;
    bool is_former_member; /* the sender has left its cluster, so its list of members may be long out of date */
};

enum peer_cluster_state {
    PEER_BOOTSTRAPPING, /* the sender is an initial member with an empty disk */
    PEER_JOINING,       /* the sender requests to be added */
    PEER_IN_CLUSTER,
};
enum peer_join_role { PEER_JOINS_AS_VOTER, PEER_JOINS_AS_LEARNER, PEER_JOINS_AS_WITNESS };

/* The Hello message, which identifies the sender. It is sent again whenever `incarnation`, the fork ID or
   `cluster_state` changes. */
struct peer_hello {
    member_id member; /* never 0 */
    char node_id[NODE_ID_BYTES_MAX + 1];
    uint64_t incarnation;
    char version[PEER_VERSION_BYTES]; /* of the sender's binary, such as "0.5.0" */
    struct member_url peer_url;       /* where the sender claims to be (join/address_rule.h) */
    raft_index listed_index; /* of the sender's latest configuration, if that lists it at peer_url; otherwise 0 */
    struct member_urls client_urls;
    enum peer_cluster_state cluster_state;
    union {
        struct {
            uint64_t nonce;         /* see join/bootstrap.h; 0 if the sender has lost its Raft state */
            uint64_t cluster_token; /* a hash of the configured cluster token; 0 if there is none */
            uint64_t settings_hash; /* a hash of the initial members and the cluster secret */
        } bootstrap;
        enum peer_join_role join_role;
        struct {
            uint64_t nonce, cluster_token; /* the values with which the cluster was bootstrapped */
            uint64_t id;                   /* never 0 */
            /* The log index of the sender's committed configuration when it sent this Hello. */
            raft_index members_index;
            uint32_t fork_id;    /* see recovery/fork.h */
            bool awaits_fork_id; /* see configuration_awaits_fork_id */
        } cluster;
    };
};

/* These return the cluster ID, the fork ID and the bootstrap nonce, or 0 if a Hello in this cluster state has no such field. */
uint64_t peer_hello_cluster_id(const struct peer_hello *hello);
uint32_t peer_hello_fork_id(const struct peer_hello *hello);
uint64_t peer_hello_nonce(const struct peer_hello *hello);

/* The LastSeen message. It reports what the sender knows about the receiver, so that the receiver can detect that its
   own disk was rolled back. It contains only state that the sender has saved to disk. */
struct peer_last_seen {
    raft_term term;                  /* the sender's current term */
    struct incarnation_record known; /* the sender's record of the receiver; all zero if none */
    /* Acknowledges the last LastSeen message that came in the opposite direction. That message named an incarnation
       of this message's sender. Once the sender has checked its disk against that message, it echoes the
       incarnation here. */
    uint64_t compared;
};

/* The end of the sender's log, from which a cluster without a leader finds its newest data (host/log_survey.c). */
struct peer_log {
    bool is_known; /* false if the sender has no log */
    raft_term last_term;
    raft_index last_index;
    bool is_recovering;
    bool is_corrupt; /* its files may hold more than it could read, or it has diverged */
    bool has_leader; /* one that has committed an entry of its term */
};

/* The sender's status report (member_handler.report). It also serves as a keep-alive. */
struct peer_status {
    struct peer_log log;
    uint8_t report[PEER_REPORT_BYTES_MAX];
    uint32_t report_bytes;
};

/* Says why the sender closes the connection. */
struct peer_reject {
    enum error reason;             /* never ERR_OK */
    char detail[ERROR_TEXT_BYTES]; /* for an operator; may be empty */

    /* Only with ERR_REMOVED (host/removal_notice.c): */
    member_id removed_member;
    raft_index members_index;     /* of the sender's committed configuration */
    uint32_t fork_id;             /* likewise */
    struct member_url sender_url; /* the sender's listed address; all zero if it has none */
};

enum handshake_kind {
    HANDSHAKE_AUTHENTICATE,
    HANDSHAKE_HELLO,
    HANDSHAKE_MEMBERS,
    HANDSHAKE_LAST_SEEN,
    HANDSHAKE_LOCATED, /* the sender has found the receiver's process (join/address_rule.h); it has no fields */
    HANDSHAKE_STATUS,
    HANDSHAKE_REJECT,
    HANDSHAKE_UNKNOWN, /* a message kind from a later release; it can be decoded, but not encoded */
};

struct handshake_message {
    enum handshake_kind kind;
    union {
        struct peer_authenticate authenticate;
        struct peer_hello hello;
        /* The sender's latest committed configuration. It has at least one member, and each member has a peer URL. */
        struct configuration members;
        struct peer_last_seen last_seen;
        struct peer_status status;
        struct peer_reject reject;
    };
};

/* Appends one frame to `out`. The message isn't validated. */
void handshake_encode(const struct handshake_message *message, struct buffer *out);
/* Returns ERR_BAD_FRAME if the frame isn't a valid handshake message. `out` holds no pointers into the frame. */
enum error handshake_decode(const struct peer_frame *frame, struct handshake_message *out);

#endif
