/*
 * peer_codec.h - encodes peer messages as frames: a protobuf message followed by opaque entries. This is the format of
 * RaftProtobufServer and RaftProtobufClient.
 *
 * A frame:
 *
 *          0  4   frame bytes after this header, at most PEER_FRAME_BYTES_MAX
 *          4  4   crc32c of bytes 8 to the end of the frame
 *          8  4   bytes of the protobuf message
 *         12  4   kind: 1 handshake, 2 message
 *         16  …   the protobuf message (proto/peer.proto: Handshake or Message), then
 *                 the entries' records (replog/log/entry.h) or the snapshot chunk, unchanged
 *
 * Messages are the hot path, and are encoded here by hand. handshake_codec.h has the content of handshake frames.
 */
#ifndef CORACLE_REPLOG_PEERS_PEER_CODEC_H
#define CORACLE_REPLOG_PEERS_PEER_CODEC_H

#include "base/types.h"
#include "replog/peers/peer_message.h"

#define PEER_FRAME_HEADER_BYTES 16u
#define PEER_FRAME_BYTES_MAX (66u * 1024 * 1024)
#define PEER_PROTOBUF_BYTES_MAX (32u * 1024)

/* Both functions append one frame to `out`. `message` is an encoded Handshake of at most PEER_PROTOBUF_BYTES_MAX. */
void peer_handshake_frame_append(struct bytes message, struct buffer *out);
void peer_message_encode(const struct peer_message *from, struct buffer *out);

enum peer_frame_kind { PEER_FRAME_HANDSHAKE = 1, PEER_FRAME_MESSAGE = 2 };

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

/* Returns ERR_BAD_FRAME if the message is invalid. Each entry is a new allocation, which peer_message_release frees.
   `data` is a view into the frame. */
enum error peer_message_decode(const struct peer_frame *frame, struct peer_message *out);

#endif
