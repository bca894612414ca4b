/*
 * peer_codec.h - the framing of the peer protocol, and the encoding of Raft messages.
 *
 * A frame is a protobuf message, followed by opaque data:
 *
 *      offset  size
 *           0     4  size of the frame after this header, at most PEER_FRAME_BYTES_MAX
 *           4     4  CRC-32C of the frame from offset 8 on
 *           8     4  size of the protobuf message
 *          12     4  kind: 1 handshake, 2 message, 3 fragment
 *          16     …  the protobuf message (Handshake or Message in proto/peer.proto), followed by the
 *                    raw entry records (replog/entry/entry.h) or the snapshot chunk
 *
 * A fragment has no protobuf message. The data of all fragments, in order, is another sequence of message frames. So
 * small frames can be sent in the middle of a large one.
 *
 * Messages are on the hot path, so they are encoded by hand. handshake_codec.h encodes the content of handshake frames.
 */
#ifndef CORACLE_REPLOG_PEERS_PEER_CODEC_H
#define CORACLE_REPLOG_PEERS_PEER_CODEC_H

#include "replog/raft/peer_message.h"

#define PEER_FRAME_HEADER_BYTES 16u
#define PEER_FRAME_BYTES_MAX (66u * 1024 * 1024)
#define PEER_PROTOBUF_BYTES_MAX (32u * 1024)

/* These functions append one frame to `out`. `message` is an encoded Handshake of at most PEER_PROTOBUF_BYTES_MAX. */
void peer_handshake_frame_append(struct bytes message, struct buffer *out);
void peer_fragment_frame_append(struct bytes fragment, struct buffer *out);
void peer_message_encode(const struct peer_message *message, struct buffer *out);

enum peer_frame_kind { PEER_FRAME_HANDSHAKE = 1, PEER_FRAME_MESSAGE = 2, PEER_FRAME_FRAGMENT = 3 };

/*
 * peer_frame_next parses the frame at the start of `bytes`, and verifies its checksum. It returns
 *
 * - ERR_OK if the frame is complete. *frame_bytes is its size, and `out` points into `bytes`.
 * - ERR_NOT_READY if more bytes are needed. *frame_bytes is the frame's size, or 0 if that isn't known yet.
 * - ERR_BAD_FRAME if the frame is invalid.
 */
struct peer_frame {
    enum peer_frame_kind kind;
    struct bytes message; /* protobuf */
    struct bytes trailer; /* a message's entries or data, or a fragment */
};
enum error peer_frame_next(struct bytes bytes, struct peer_frame *out, size_t *frame_bytes);

/* Decodes a message frame. Returns ERR_BAD_FRAME if the message is invalid. Each entry is a new allocation, which
   peer_message_release frees. Other data, such as a snapshot's chunk, points into the frame. Fields that the
   message's type doesn't have are ignored. */
enum error peer_message_decode(const struct peer_frame *frame, struct peer_message *message);

#endif
