/*
 * handshake_codec.h - the messages of the peer handshake (handshake.h) as plain data, encoded by protobuf-c
 * (proto/peer.proto). A decoded message has been validated: its texts are printable and terminated, its addresses can
 * be dialed, and its numbers are in range.
 */
#ifndef CORACLE_REPLOG_PEERS_HANDSHAKE_CODEC_H
#define CORACLE_REPLOG_PEERS_HANDSHAKE_CODEC_H

#include "port/crypto.h"
#include "port/net.h"
#include "replog/cluster/configuration.h"
#include "replog/cluster/incarnation.h"
#include "replog/peers/peer_codec.h"

/* ---- proofs of possession (peer_proofs.c) ---- */

/*
 * handshake_codec.h - proves possession of a private key to the other end of one TLS connection. Pure, apart from the port
 * for signatures.
 *
 * This is the construction of RFC 9261 §5.2.2 and RFC 8446 §4.4.3: an Ed25519 signature over
 *
 *     64 spaces
 *     a context string with the signer's role and the key's purpose, such as "Coracle peer, client, member key"
 *     a zero byte
 *     the connection's TLS exporter (RFC 9266)
 *
 * The exporter differs for each TLS connection, and neither end can choose it. So a proof can't be replayed, nor relayed
 * to another connection. The role keeps it from being reflected on the same one.
 */

enum proof_purpose { PROOF_OF_MEMBER_KEY, PROOF_OF_CLUSTER_SECRET, PROOF_OF_JOIN_TOKEN, PROOF_PURPOSE_COUNT };

struct proof {
    struct public_key key; /* none if there is no proof */
    uint8_t signature[KEY_SIGNATURE_BYTES];
};

/* What a proof is bound to. */
struct proof_binding {
    uint8_t exporter[NET_EXPORTER_BYTES];
    bool signer_is_client; /* the signer dialed */
};

struct proof proof_sign(const struct keys *keys, const struct key_pair *pair, enum proof_purpose purpose,
                        const struct proof_binding *binding);
/* Returns false if the signature is wrong, or if there is no proof. */
bool proof_verify(const struct keys *keys, const struct proof *proof, enum proof_purpose purpose,
                  const struct proof_binding *binding);

/* ---- messages ---- */

#define PEER_PROTOCOL_VERSION 4u
#define PEER_REPORT_BYTES_MAX 768u
#define PEER_VERSION_BYTES 32u

/* Proves keys. This is the only message that is read from an unauthenticated peer. */
struct peer_authenticate {
    uint32_t version_min, version_max; /* of the protocol */
    struct proof proofs[PROOF_PURPOSE_COUNT];
};

enum peer_cluster_state {
    PEER_BOOTSTRAPPING, /* the sender is an initial member with an empty disk */
    PEER_JOINING,       /* the sender asks to be added */
    PEER_IN_CLUSTER,
};
enum peer_join_role { PEER_JOINS_AS_VOTER, PEER_JOINS_AS_LEARNER, PEER_JOINS_AS_WITNESS };

/* Says who the sender is. It is sent again when the incarnation or the standing changes. */
struct peer_hello {
    member_id member; /* never 0 */
    char node_id[NODE_ID_BYTES_MAX + 1];
    uint64_t incarnation;
    char version[PEER_VERSION_BYTES]; /* of the sender's binary, such as "0.5.0" */
    struct member_url peer_url;
    struct member_urls client_urls;
    enum peer_cluster_state cluster_state;
    union {
        struct {
            uint64_t nonce;         /* see bootstrap.h; 0 if the sender has lost its raft state */
            uint64_t cluster_token; /* hash of the setting; 0 if there is none */
            uint64_t settings_hash; /* of the initial members and the secret */
        } bootstrap;
        enum peer_join_role join_role;
        struct {
            uint64_t nonce, cluster_token; /* as at the bootstrap */
            uint64_t id;                   /* never 0 */
            raft_index members_index;      /* of the committed configuration when this was sent */
        } cluster;
    };
};

/* These return 0 if the standing has no such field. */
uint64_t peer_hello_cluster_id(const struct peer_hello *hello);
uint64_t peer_hello_nonce(const struct peer_hello *hello);

/* Lets the receiver find out whether its disk was rolled back (replog/recovery/stale_disk.h). All of it is durable. */
struct peer_history {
    raft_term term; /* the sender's */
    struct incarnation_record
        known;         /* the receiver's newest incarnation that the sender knows of; all 0 if there is none */
    uint64_t compared; /* the sender's incarnation that the receiver named, once the sender has checked its files */
};

/* An address that a member has announced. A later incarnation's announcement replaces it. */
struct peer_address {
    member_id member;
    uint64_t incarnation;
    struct member_url url;
};
struct peer_addresses {
    struct peer_address items[MEMBERS_MAX];
    uint32_t count;
};

/* What the sender says about itself (member_handler.report). It also keeps an idle connection alive. */
struct peer_status {
    uint8_t report[PEER_REPORT_BYTES_MAX];
    uint32_t report_bytes;
};

/* Says why the sender closes the connection. */
struct peer_reject {
    enum error reason;             /* never ERR_OK */
    member_id removed_member;      /* for ERR_REMOVED, as is the next */
    raft_index members_index;      /* of the sender's committed configuration */
    char detail[ERROR_TEXT_BYTES]; /* for an operator; may be empty */
};

enum handshake_kind {
    HANDSHAKE_AUTHENTICATE,
    HANDSHAKE_HELLO,
    HANDSHAKE_MEMBERS,
    HANDSHAKE_HISTORY,
    HANDSHAKE_ADDRESSES,
    HANDSHAKE_STATUS,
    HANDSHAKE_REJECT,
    HANDSHAKE_UNKNOWN, /* from a later release; can't be encoded */
};

struct handshake_message {
    enum handshake_kind kind;
    union {
        struct peer_authenticate authenticate;
        struct peer_hello hello;
        struct configuration members; /* the newest committed ones: at least one, each with a peer URL */
        struct peer_history history;
        struct peer_addresses addresses;
        struct peer_status status;
        struct peer_reject reject;
    };
};

/* Appends one frame to `out`. The message isn't validated. */
void handshake_encode(const struct handshake_message *message, struct buffer *out);
/* Returns ERR_BAD_FRAME if the frame isn't a valid handshake message. `out` doesn't refer to the frame. */
enum error handshake_decode(const struct peer_frame *frame, struct handshake_message *out);

#endif
