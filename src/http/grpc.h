/*
 * grpc.h - the calls of one client connection: gRPC over HTTP/2, and plain HTTP/2 requests beside it.
 *
 * This layer uses http/http2.h, whose functions for streams also work for calls. The server uses it for every connection whose first bytes are HTTP2_PREFACE. A request
 * whose content-type begins with "application/grpc" is a call. Any other request is a plain request, which is passed on
 * whole, as http1_parser_next does. (github.com/grpc/grpc: doc/PROTOCOL-HTTP2.md. Where that document leaves a choice,
 * this layer does what grpc-go's server does.)
 *
 * This layer itself answers a method other than POST (405), a content-type that only begins like gRPC's (415), a
 * timeout that can't be read (400), an encoding other than identity (UNIMPLEMENTED), a compressed or malformed frame
 * (INTERNAL), a message above the limit (RESOURCE_EXHAUSTED), and a body that ends within a message (INTERNAL). The
 * owner decides whether a path exists.
 *
 * Not done: compression, deadlines (the owner has the timeout and a clock), authentication.
 */
#ifndef CORACLE_HTTP_GRPC_H
#define CORACLE_HTTP_GRPC_H

#include "http/grpc_frame.h"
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
/* Returns the name that Go's library and metrics use, such as "PermissionDenied". */
const char *grpc_status_name(enum grpc_status status);

/* All views live until the callback returns. */
struct grpc_request {
    struct bytes path;  /* for example "/etcdserverpb.KV/Put" */
    struct bytes token; /* etcd's header "token", or else "authorization"; NULL data if there is none */
    time_ns timeout;    /* relative, may be 0; TIME_NS_NEVER if there is none */
    bool has_leader;    /* the client sent "hasleader: true" */
    const struct http2_request *http;
};

/* The rules of struct http2_handler apply; `message` and `half_closed` also run inside grpc_resume. Only http_head
   and `rejected` may be NULL. */
struct grpc_handler {
    /* A call has begun. Set its user pointer here. The call may also be answered here. */
    void (*call)(void *user, struct http2_stream *stream, const struct grpc_request *request);
    /* A whole message has arrived, which may be empty. The view lives until this callback returns. */
    void (*message)(void *user, struct http2_stream *stream, struct bytes message);
    /* The client sends nothing more. Not called for a call that is finished. A unary call can be answered as soon as
       its message arrives. */
    void (*half_closed)(void *user, struct http2_stream *stream);

    /* The head of a plain request has arrived, and its body follows. The views live until this callback returns. */
    void (*http_head)(void *user, const struct http1_request *request);
    /* A plain request has arrived with its whole body. Answer it with http2_respond, or with http2_begin and the
       functions that follow it. The owner can set the stream's mark at any time, and from here on owns its user
       pointer. The views live until this callback returns. `request->keep_alive` is true. */
    void (*http_request)(void *user, struct http2_stream *stream, const struct http1_request *request);

    /* These are for calls and plain requests. The number of bytes that wait to be sent has fallen to the mark: */
    void (*drained)(void *user, struct http2_stream *stream);
    /* The last callback of this stream. The whole response was sent (NO_ERROR), or the call was canceled, or
       the connection ended. */
    void (*closed)(void *user, struct http2_stream *stream, uint32_t error);

    /* A request was rejected before it reached `call` or `http_request`. */
    void (*rejected)(void *user, enum error error);
};

/* Returns a connection, which the caller drives with http2_feed, http2_out and http2_sweep, and frees with http2_free.
   `handler` and `user` are borrowed until then. */
struct http2 *grpc_new(const struct http2_limits *limits, const struct grpc_handler *handler, void *user, time_ns now);

/* ---- calls ---- */

/* Sends the response headers now instead of with the first message, since clients of a watch wait for them. */
void grpc_begin(struct http2_stream *stream);

/* Queues a message, after the headers if they weren't sent yet. Does nothing if the call is finished. */
void grpc_send(struct http2_stream *stream, struct bytes message);
/*
 * Does the same without a copy. Append the message to the buffer that grpc_message_begin returns, then call
 * grpc_message_end. No other function may be called for this stream in between.
 */
struct buffer *grpc_message_begin(struct http2_stream *stream);
void grpc_message_end(struct http2_stream *stream);

/*
 * Begins a message of `size` bytes that is too large to be held in memory. Until it is complete, each message that is
 * sent becomes the next part of it. If the call ends before that, the client gets an incomplete message, which most
 * clients report as an error of their own.
 */
void grpc_begin_large_message(struct http2_stream *stream, uint32_t size);

/* Ends the call. `text` is the error message in UTF-8, which is percent-encoded here. `text` may be "" or NULL. */
void grpc_finish(struct http2_stream *stream, enum grpc_status status, struct bytes text);
/* Returns ERR_TOO_LARGE or ERR_BAD_REQUEST if this layer has ended the call because of a message, else ERR_OK. */
enum error grpc_rejection(const struct http2_stream *stream);

/*
 * Back-pressure for requests: while a call is held, no message is delivered, and the client can send at most one
 * window. grpc_resume delivers the data that has arrived meanwhile, and then calls half_closed if it is due. If a
 * callback holds the call again, the rest waits.
 */
void grpc_pause(struct http2_stream *stream);
void grpc_resume(struct http2_stream *stream);

#endif
