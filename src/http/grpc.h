/*
 * grpc.h - gRPC over HTTP/2, and plain HTTP/2 requests on the same connection.
 *
 * This layer builds on http/http2.h, whose stream functions also work for calls. The server uses it for every
 * connection that starts with HTTP2_PREFACE. A request whose content-type begins with "application/grpc" is a call. Any
 * other request is a plain request, and is delivered once its body is complete. Source: github.com/grpc/grpc,
 * doc/PROTOCOL-HTTP2.md. Where that leaves a choice, this layer follows grpc-go's server.
 *
 * This layer rejects a method other than POST (405), an invalid gRPC content-type (415), a malformed timeout (400), an
 * encoding other than identity and gzip (UNIMPLEMENTED), a malformed frame (INTERNAL), a message that is too large
 * before or after decompression (RESOURCE_EXHAUSTED), and a body that ends mid-message (INTERNAL). The owner does the
 * routing. Responses are never compressed.
 *
 * Not handled here: deadlines (the owner has the clock), authentication.
 */
#ifndef CORACLE_HTTP_GRPC_H
#define CORACLE_HTTP_GRPC_H

#include "base/bytes.h"
#include "base/types.h"
#include "http/http2.h"

/* gRPC's status codes. base/error.h has the same codes as numbers. */
enum grpc_status {
    GRPC_OK = 0,
    GRPC_CANCELLED = 1,
    GRPC_UNKNOWN = 2,
    GRPC_INVALID_ARGUMENT = 3,
    GRPC_DEADLINE_EXCEEDED = 4,
    GRPC_NOT_FOUND = 5,
    GRPC_ALREADY_EXISTS = 6,
    GRPC_PERMISSION_DENIED = 7,
    GRPC_RESOURCE_EXHAUSTED = 8,
    GRPC_FAILED_PRECONDITION = 9,
    GRPC_ABORTED = 10,
    GRPC_OUT_OF_RANGE = 11,
    GRPC_UNIMPLEMENTED = 12,
    GRPC_INTERNAL = 13,
    GRPC_UNAVAILABLE = 14,
    GRPC_DATA_LOSS = 15,
    GRPC_UNAUTHENTICATED = 16,
};
/* Returns the name used by grpc-go and in metrics, such as "PermissionDenied". */
const char *grpc_status_name(enum grpc_status status);

/* Coracle's client sends this header if it has another endpoint to go to (server/connection_shedding.c). */
#define GRPC_FAILOVER_HEADER "coracle-failover"

/* All views are valid until the callback returns. */
struct grpc_request {
    struct bytes path;  /* for example "/etcdserverpb.KV/Put" */
    struct bytes token; /* auth token: header "token", else "authorization"; NULL data if absent */
    time_ns timeout;    /* relative, may be 0; TIME_NS_NEVER if there is none */
    bool has_leader;    /* the client sent "hasleader: true" */
    const struct http2_request *http;
};

/* The callback rules of struct http2_handler apply. In addition, `message` and `half_closed` may run inside
   grpc_resume. `rejected` may be NULL. So may `large_message` and `large_http_head`; the grant is then given at once. */
struct grpc_handler {
    /* An RPC has started. The callback sets the stream's user pointer, and may respond immediately. */
    void (*call)(void *user, struct http2_stream *stream, const struct grpc_request *request);
    /* A complete message, possibly empty, has arrived. The view is valid until the callback returns. */
    void (*message)(void *user, struct http2_stream *stream, struct bytes message);
    /* A message has begun that doesn't fit into the stream's window. `size_bytes` includes its prefix. The handler ends
       the call, or calls http2_stream_grant, now or later. A client whose window is still HTTP/2's default of 64 KiB may
       complete the message without that. */
    void (*large_message)(void *user, struct http2_stream *stream, size_t size_bytes);
    /* A compressed message has arrived, and will have `size_bytes`. Returns false to skip it, which costs nothing. If this
       is NULL, all are decompressed. */
    bool (*compressed_message)(void *user, struct http2_stream *stream, size_t size_bytes);
    /* The client has finished sending. Not called if the server has already finished the RPC. The server may respond to
       a unary RPC as soon as its message arrives, without waiting for this callback. */
    void (*half_closed)(void *user, struct http2_stream *stream);

    /* Like `large_message`, for the body of a non-gRPC request; see pending_body_bytes in `head`. The callback sets the
       stream's user pointer. The views are valid until it returns. */
    void (*large_http_head)(void *user, struct http2_stream *stream, const struct http1_request *head);
    /* A non-gRPC request has arrived with its complete body. Respond with http2_respond, or with http2_begin,
       http2_send and http2_finish. The handler may now set the stream's user pointer, unless `large_http_head` has. The views are valid until the
       callback returns. `request->keep_alive` is true. */
    void (*http_request)(void *user, struct http2_stream *stream, const struct http1_request *request);

    /* The stream's send buffer has drained to its low-water mark. */
    void (*drained)(void *user, struct http2_stream *stream);
    /* The stream's last callback: the response was sent (NO_ERROR), the call was canceled, or the connection closed. For
       a stream that lingers, it comes only when the lingering ends (http2_stream_linger). */
    void (*closed)(void *user, struct http2_stream *stream, uint32_t error);

    /* A request was rejected before it reached `call` or `http_request`. */
    void (*rejected)(void *user, enum error error);
};

/* Returns a connection, which the caller drives with http2_feed, http2_out and http2_sweep, and frees with http2_free.
   `handler` and `user` are borrowed until then. */
struct http2 *grpc_new(const struct http2_limits *limits, const struct grpc_handler *handler, void *user, time_ns now);

/* ---- calls ---- */

/* Sends the response headers now, rather than with the first message. Watch clients wait for the headers. */
void grpc_begin(struct http2_stream *stream);

/* Queues a message, after the headers if they weren't sent yet. Does nothing if the call is finished. */
void grpc_send(struct http2_stream *stream, struct bytes message);
/*
 * Like grpc_send, without a copy. Append the message to the buffer that grpc_message_begin returns, then call
 * grpc_message_end, which returns false if more parts of a large message must follow. Don't call any other function on
 * this stream in between.
 */
struct buffer *grpc_message_begin(struct http2_stream *stream);
bool grpc_message_end(struct http2_stream *stream);

/*
 * Starts a message of `size` bytes that is too large to buffer. Until all these bytes are sent, grpc_send appends to
 * this message instead of starting a new one. If the call finishes early, the client receives a truncated message,
 * which most clients report as a local error.
 */
void grpc_begin_large_message(struct http2_stream *stream, uint32_t size);

/* Ends the call. `text` is the error message in UTF-8, which is percent-encoded here. `text` may be "" or NULL.
   Does nothing if the call is finished. After http2_stream_linger, `message` is still called for the messages that fit
   into the stream's window, until http2_stream_stop_lingering. */
void grpc_finish(struct http2_stream *stream, enum grpc_status status, struct bytes text);
/* Returns ERR_TOO_LARGE or ERR_BAD_REQUEST if the RPC failed because of an invalid message frame, and otherwise ERR_OK. */
enum error grpc_rejection(const struct http2_stream *stream);

/*
 * Backpressure on requests. While a call is paused, no message is delivered, and the client can send at most one
 * flow-control window of data. grpc_resume delivers the buffered messages, and then half_closed if it is pending. If a
 * callback pauses the call again, the remaining messages stay buffered.
 */
void grpc_pause(struct http2_stream *stream);
void grpc_resume(struct http2_stream *stream);

/* Frees the body that `large_http_head` has announced, and skips its rest, which needs no grant. `http_request` will get
   the request with an empty body. */
void grpc_discard_body(struct http2_stream *stream);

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

#define GRPC_PREFIX_BYTES 5u
#define GRPC_TEXT_BYTES_MAX 4096u /* longer error messages are truncated */

enum grpc_frame_result {
    GRPC_FRAME_MORE,       /* all input was consumed, and more is needed */
    GRPC_FRAME_MESSAGE,    /* *message is complete */
    GRPC_FRAME_TOO_LARGE,  /* the message's size is in grpc_frame.length */
    GRPC_FRAME_COMPRESSED, /* *message is complete, but compressed */
    GRPC_FRAME_MALFORMED,  /* the first byte (grpc_frame.flag) is neither 0 nor 1 */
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
 * Consumes bytes from the front of *input. *message is valid until grpc_frame_next is called again, or until the input
 * is freed. After an error, `frame` can only be freed.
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
