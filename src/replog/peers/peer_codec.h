/*
 * peer_codec.h - encodes peer messages as frames: a protobuf message followed by opaque entries. This is the format of
 * RaftProtobufServer and RaftProtobufClient.
 *
 * In each direction, a connection begins with a greeting frame. Message frames follow. A frame:
 *
 *          0  4   frame bytes after this header, at most PEER_FRAME_BYTES_MAX
 *          4  4   crc32c of bytes 8 to the end of the frame
 *          8  4   bytes of the protobuf message
 *         12  4   kind: 1 greeting, 2 message
 *         16  …   the protobuf message (proto/peer.proto: Greeting or Message), then
 *                 the entries' records (replog/log/entry.h) or the snapshot chunk, unchanged
 *
 * The greeting says who the sender is, its cluster, its protocol versions, its life, and what it knows of the
 * receiver's life (replog/recovery/old_disk.h). Both ends send the greeting as their first frame, and again if
 * something in it changes. If the first frame isn't a greeting, or isn't acceptable, the connection ends.
 */
#ifndef CORACLE_REPLOG_PEERS_PEER_CODEC_H
#define CORACLE_REPLOG_PEERS_PEER_CODEC_H

#include "base/types.h"
#include "replog/cluster/configuration.h"
#include "replog/cluster/incarnation.h"
#include "replog/peers/peer_message.h"
#include "replog/peers/peer_proofs.h"

#define PEER_PROTOCOL_VERSION 3u
#define PEER_FRAME_HEADER_BYTES 16u
#define PEER_FRAME_BYTES_MAX (66u * 1024 * 1024)
/* The longest report in a greeting. */
#define PEER_REPORT_BYTES_MAX 768u
#define PEER_PROTOBUF_BYTES_MAX (32u * 1024)
#define PEER_PRODUCT_BYTES 32u

struct peer_place {
    member_id member;
    uint64_t incarnation; /* of the life that announced this address; a later life replaces it */
    char host[ADDRESS_BYTES_MAX + 1];
    uint32_t port;
};

/* A newcomer's request to be added to the cluster, if it has one. */
enum peer_wish { PEER_WISH_NONE, PEER_WISH_JOIN, PEER_WISH_LEARN, PEER_WISH_WITNESS };

struct peer_greeting {
    uint32_t version_min, version_max;
    uint64_t cluster_id; /* 0 while the cluster is being founded, or if the disk was wiped */
    member_id member;
    char node_id[NODE_ID_BYTES_MAX + 1];
    uint64_t incarnation;
    uint64_t founding_nonce;
    uint64_t membership_hash; /* of the configured members' node ids, while there is no cluster */
    uint64_t token;           /* of the cluster's name; 0 if it has none */
    /* The newest members that the sender knows to be committed (configuration_append; a view), and the index of their
       entry. Empty if the sender is in no cluster. */
    struct bytes members;
    raft_index members_index;
    /* The member that the sender takes the receiver for, or 0 if it doesn't know yet. Everything that the greeting says
       about the receiver is about this member. */
    member_id receiver;
    bool removed;        /* the receiver isn't a member any more */
    enum peer_wish wish; /* of a sender that isn't a member yet */
    uint32_t refusal;    /* enum error: why the receiver can't be added */
    raft_term term;      /* the sender's durable term */
    /* The sender's durable knowledge of the receiver's newest life. The incarnation is 0 if the sender knows
       nothing. */
    struct life known;
    /* The sender's incarnation that the receiver had named. Set once the sender has compared its files with what the
       receiver knows. */
    uint64_t compared;
    /* If not 0, the sender refuses the receiver, because this other life of the same member is connected. */
    uint64_t rival;
    /* If not empty, the sender refuses the receiver's certificate and ends the connection. The text says why, for
       people; a view. */
    struct bytes objection;
    /* What the sender says about itself (member_handler.report); a view. */
    struct bytes report;
    /* Addresses that members have announced, including the sender's own. */
    struct peer_place places[MEMBERS_MAX];
    struct member_urls client_urls; /* the sender's own */
    uint32_t place_count;
    char product[PEER_PRODUCT_BYTES]; /* "coracle 0.4.0" */
    struct proofs proofs;
    /* These aren't sent. The receiver finds them out. */
    bool reached; /* it connected to the address of the member that the sender claims to be, and found the same key */
    bool named;   /* the sender has a certificate whose common name is its node id */
};

/* Returns the release of the sender's program (base/release.h), or 0 if it isn't known. */
uint32_t peer_greeting_release(const struct peer_greeting *greeting);

/* Both functions append one frame to `out`. */
void peer_greeting_encode(const struct peer_greeting *from, struct buffer *out);
void peer_message_encode(const struct peer_message *from, struct buffer *out);

enum peer_frame_kind { PEER_FRAME_GREETING = 1, PEER_FRAME_MESSAGE = 2 };

/*
 * Looks at the beginning of `bytes`. Returns ERR_OK, the size of the frame and its parts if the frame is complete.
 * Returns ERR_NOT_READY if more bytes are needed; then *frame_bytes is the size of the frame, or 0 if that is unknown.
 * Returns ERR_BAD_FRAME if the frame is invalid.
 */
struct peer_frame {
    enum peer_frame_kind kind;
    struct bytes message; /* protobuf */
    struct bytes trailer; /* entries or chunk */
};
enum error peer_frame_next(struct bytes bytes, struct peer_frame *out, size_t *frame_bytes);

/* Returns ERR_BAD_FRAME if the greeting is invalid, or if a string is too long. */
enum error peer_greeting_decode(const struct peer_frame *frame, struct peer_greeting *out);
/* Returns ERR_BAD_FRAME if the message is invalid. Each entry is a new allocation, which peer_message_release frees.
   `data` is a view into the frame. */
enum error peer_message_decode(const struct peer_frame *frame, struct peer_message *out);

#endif
