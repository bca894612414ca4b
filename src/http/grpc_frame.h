/*
 * ---- message framing ----
 *
 *     offset  size
 *     0       1     compressed: 0 or 1
 *     1       4     length of the message, big-endian
 *     5       n     the message
 *
 * `struct grpc_frame` reassembles the messages of one direction of a call. A message that arrives in one piece is
 * returned as a view into the input. Only fragmented messages are buffered.
 */
#ifndef CORACLE_HTTP_GRPC_FRAME_H
#define CORACLE_HTTP_GRPC_FRAME_H

#include "base/bytes.h"
#include "base/types.h"

#define GRPC_PREFIX_BYTES 5u
#define GRPC_TEXT_BYTES_MAX 4096u /* longer error messages are truncated */

enum grpc_frame_result {
    GRPC_FRAME_MORE,       /* all input was consumed, and more is needed */
    GRPC_FRAME_MESSAGE,    /* *message is complete */
    GRPC_FRAME_TOO_LARGE,  /* its size is in `length` */
    GRPC_FRAME_COMPRESSED, /* compressed messages aren't supported */
    GRPC_FRAME_MALFORMED,  /* the first byte is neither 0 nor 1; it is in `flag` */
};

/* A zeroed struct is a valid initial state. */
struct grpc_frame {
    struct buffer partial; /* includes the prefix */
    bool delivered;        /* `partial` holds the message that was returned last */
    uint8_t flag;
    uint32_t length; /* of the current message; valid once its prefix has arrived */
};

void grpc_frame_free(struct grpc_frame *frame);

/*
 * Consumes bytes from the front of *input. The returned message is valid until the next call, or until the input is
 * freed. After an error, the struct can only be freed.
 */
enum grpc_frame_result grpc_frame_next(struct grpc_frame *frame, struct bytes *input, size_t message_bytes_max,
                                       struct bytes *message);

/* Returns how many bytes an incomplete message, or its incomplete prefix, still needs. Returns 0 between messages. */
size_t grpc_frame_missing_bytes(const struct grpc_frame *frame);

/* Writes the prefix of an uncompressed message. */
void grpc_frame_prefix(uint8_t prefix[GRPC_PREFIX_BYTES], uint32_t length);

/* Reads a timeout such as "100m": 1 to 8 digits and one of the units H M S m u n. A timeout above TIME_NS_NEVER becomes
   TIME_NS_NEVER. Returns false if it is malformed. */
bool grpc_timeout_parse(struct bytes text, time_ns *out);
/* Writes a timeout in the most precise unit in which it fits, rounded up. For clients. */
void grpc_timeout_write(time_ns timeout, struct buffer *out);

/* Encodes text for grpc-message: percent-encodes '%' and everything except printable ASCII. Bytes that aren't UTF-8
   become U+FFFD. */
void grpc_text_encode(struct bytes text, struct buffer *out);

#endif
