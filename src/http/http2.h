/*
 * http2.h - one HTTP/2 connection (RFC 9113), on nghttp2.
 *
 * nghttp2 parses and writes frames and HPACK, tracks stream states and enforces flow control. This module adds what a
 * server needs around it: send buffers with backpressure, flow control of request bodies, timeouts, and rate limits. Most
 * callers use http/grpc.h or http/http2_client.h, which are built on it.
 *
 * There is no socket and no clock here. The caller feeds the bytes that it receives, with the time, collects the bytes
 * to send, and closes the socket when http2_done returns true.
 *
 *     bytes ──▶ http2_feed ──▶ handler: request, data, end, closed
 *                              http2_respond, _begin, _send, _finish, _reset ──▶ http2_out ──▶ bytes
 *
 * A stream lives from `request` until `closed` returns. `closed` is called exactly once for each request: after its
 * response was sent (unless it lingers), when either side resets it, or when the connection is freed.
 *
 * What a hostile client can use is bounded:
 *   - Headers: a request above HTTP2_HEADER_LIST_BYTES_MAX or HTTP2_HEADER_COUNT_MAX gets status 431. At twice the
 *     size, or after HTTP2_CONTINUATIONS_MAX frames, the connection is aborted.
 *   - Request bodies: a client may send one window on each stream, and more only with a grant (http2_stream_grant).
 *     A body that stalls is reset, and the owner can see their size (http2_buffered_bytes).
 *   - Responses: the owner must stop sending while http2_is_full. A response that stalls is reset.
 *   - Every frame counts as work (http2_feed). Control frames and resets are also rate limited; see http2_server.c.
 *
 * Not supported: server push, CONNECT, upgrade from HTTP/1.1, priorities.
 */
#ifndef CORACLE_HTTP_HTTP2_H
#define CORACLE_HTTP_HTTP2_H

#include "base/bytes.h"
#include "base/error.h"
#include "base/types.h"
#include "http/http1.h"

#define HTTP2_PREFACE "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
#define HTTP2_PREFACE_BYTES (sizeof(HTTP2_PREFACE) - 1)

/* The limit on a request's headers: the sizes of all names and values, plus 32 bytes per field (RFC 9113 §6.5.2). */
#define HTTP2_HEADER_LIST_BYTES_MAX HTTP1_HEADERS_BYTES_MAX
#define HTTP2_HEADER_COUNT_MAX 100u /* excluding the four pseudo-headers */
#define HTTP2_CONTINUATIONS_MAX 8u
/* A request up to this size needs no grant. */
#define HTTP2_STREAM_WINDOW_BYTES_DEFAULT (16u * 1024)
/* Clients wait silently at this limit, so a low one deadlocks those that queue for a lock. But a connection's streams
   are swept and freed in one step, which must take far less than an election timeout. */
#define HTTP2_STREAMS_MAX_DEFAULT 100000u

/* etcd allows a gRPC message this much overhead on top of the request size limit, which is 1.5 MiB by default. */
#define GRPC_MESSAGE_BYTES_AROUND (512u * 1024)
#define GRPC_MESSAGE_BYTES_MAX_DEFAULT (1536u * 1024 + GRPC_MESSAGE_BYTES_AROUND)

struct http2_limits {
    size_t message_bytes_max;     /* the largest gRPC request */
    size_t http_body_bytes_max;   /* the largest body of a plain request */
    uint32_t streams_max;         /* SETTINGS_MAX_CONCURRENT_STREAMS */
    uint32_t stream_window_bytes; /* a stream's flow-control window, unless extra window is granted */
    uint32_t connection_window_bytes;
    size_t response_bytes_max; /* limit on all send buffers together; see http2_is_full */
    time_ns ping_interval_min; /* minimum interval between client pings (grpc-go's keepalive MinTime) */
    time_ns header_time_max;   /* the time limit for receiving the preface or a header block */
    time_ns stall_time_max;    /* how long a request body or a response may make no progress, or a stream linger */
};
struct http2_limits http2_limits_default(void);

struct http2;
struct http2_stream;

/* All views are valid until the callback returns. */
struct http2_request {
    struct bytes method, path; /* the path includes the query, and is never empty */
    /* Names are lowercase. Pseudo-headers are excluded; `host` has the value of :authority, if that was sent. */
    const struct http1_header *headers;
    uint32_t header_count;
    uint64_t content_length; /* HTTP2_LENGTH_UNKNOWN if there is none */
    bool ended;              /* no body follows; `end` is still called */
};
#define HTTP2_LENGTH_UNKNOWN UINT64_MAX

/*
 * Callbacks run inside http2_feed, http2_out, http2_sweep and http2_free, and must not call those four functions. Error
 * codes are those of RFC 9113 §7 (nghttp2_error_code).
 */
struct http2_handler {
    void (*request)(void *user, struct http2_stream *stream, const struct http2_request *request);
    /* A part of the body, never empty. The view points into the bytes that were fed. */
    void (*data)(void *user, struct http2_stream *stream, struct bytes data);
    /* The request is complete. Not called for a stream that was reset. */
    void (*end)(void *user, struct http2_stream *stream);
    /* See http2_stream_set_low_water_mark. */
    void (*drained)(void *user, struct http2_stream *stream);
    /* The stream's last callback. `error` is the code of a reset, CANCEL if the connection is freed, or NO_ERROR. */
    void (*closed)(void *user, struct http2_stream *stream, uint32_t error);
    /* A request was rejected, and gets no other callback. May be NULL. */
    void (*rejected)(void *user, enum error error);
};

/* Returns the server's side of a new connection. `handler` is copied, `user` is borrowed. */
struct http2 *http2_server_new(const struct http2_limits *limits, const struct http2_handler *handler, void *user,
                               time_ns now);
/* Calls `closed` for all streams. Accepts NULL. */
void http2_free(struct http2 *http2);

/*
 * Processes received bytes, and returns the number consumed. It stops between frames once work_done() (base/work.h)
 * reaches `work_end`, or once this call has produced response_bytes_max of responses, so that the caller can check its
 * memory. The caller feeds the rest later. If `work_end` is UINT64_MAX, it never stops.
 *
 * After a connection error, all input is discarded, http2_out produces a GOAWAY, and http2_done then returns true.
 */
size_t http2_feed(struct http2 *http2, struct bytes bytes, uint64_t work_end, time_ns now);
/* Appends frames until `out` holds `bytes_max` bytes; the last frame may exceed that. Returns true if more is ready to
   be sent. Call it once per loop iteration, so that all responses share one write. */
bool http2_out(struct http2 *http2, struct buffer *out, size_t bytes_max, time_ns now);

/* Returns false if further input would be discarded: after an error, or after a GOAWAY once no stream is left. */
bool http2_wants_in(const struct http2 *http2);
/* Returns true if there is nothing left to send or to receive. The caller then closes the socket. */
bool http2_done(const struct http2 *http2);

/* Starts a graceful shutdown (RFC 9113 §6.8). Streams that the client opens within one round trip are still served. The
   caller must close the connection if the client doesn't acknowledge the shutdown. */
void http2_shutdown(struct http2 *http2);
/* Sends a PING to the client. http2_awaits_ping returns true until it has acknowledged all of them. */
void http2_ping(struct http2 *http2);
bool http2_awaits_ping(const struct http2 *http2);
/* Call when the socket is closed. Frees all send buffers, and discards any later output. */
void http2_abandon(struct http2 *http2);
/* Enforces the timeouts, and frees pooled memory. Takes O(streams): call it about once a second. Returns true if
   http2_out must be called. */
bool http2_sweep(struct http2 *http2, time_ns now);

uint32_t http2_stream_count(const struct http2 *http2);
/* Returns the size of all incomplete request bodies. */
size_t http2_buffered_bytes(const struct http2 *http2);
/* Returns what the connection's own allocator has handed out, also to nghttp2, plus the send buffers and the
   incomplete request bodies. */
size_t http2_memory_bytes(const struct http2 *http2);

/* ---- streams ---- */

void *http2_stream_user(const struct http2_stream *stream);
void http2_stream_set_user(struct http2_stream *stream, void *user);

/* A header or trailer, with a lowercase name. A `constant` field isn't copied, so it must outlive the connection. */
struct http2_field {
    struct bytes name, value;
    bool constant;
};
#define HTTP2_FIELDS_MAX 16u  /* with the pseudo-headers */
#define HTTP2_TRAILERS_MAX 2u /* gRPC's status and message */

/*
 * To send a response, call http2_begin, then http2_send any number of times, then http2_finish. Alternatively, call one
 * of the http2_respond functions. All of them do nothing on a stream that is finished or reset.
 */
void http2_begin(struct http2_stream *stream, int status, const struct http2_field *fields, size_t count);
bool http2_stream_begun(const struct http2_stream *stream);
bool http2_stream_finished(const struct http2_stream *stream);

/* Copies `data` to the send buffer. */
void http2_send(struct http2_stream *stream, struct bytes data);
/* Returns the send buffer itself. Append to it, and call http2_send_commit before any other function of the stream. */
struct buffer *http2_send_buffer(struct http2_stream *stream);
void http2_send_commit(struct http2_stream *stream);

/* Ends the response. `trailers` is borrowed until the stream is closed. If the request is still incomplete when the
   response has been sent, the stream is reset with NO_ERROR (RFC 9113 §8.1). */
void http2_finish(struct http2_stream *stream, const struct http2_field *trailers, size_t count);
/* Call it just before http2_finish, to keep receiving the request after the response has ended. The stream then stays
   open until the client ends or resets it, or for stall_time_max. */
void http2_stream_linger(struct http2_stream *stream);
/* Stops receiving, and resets the stream once its response is sent. Does nothing if the stream doesn't linger. */
void http2_stream_stop_lingering(struct http2_stream *stream);
/* Returns true if the handler still gets the request's data: the stream isn't finished, or it lingers. */
bool http2_stream_receives(const struct http2_stream *stream);

/* Sets the header `date` of http2_respond, and of this layer's own rejections. The text is borrowed until http2_free, and
   its owner keeps it up to date. */
void http2_set_date(struct http2 *http2, const char *date);
/* Sends a response without a body. */
void http2_respond_headers(struct http2_stream *stream, int status, const struct http2_field *fields, size_t count);
/* Sends a complete response. `body` is empty for HEAD. */
void http2_respond(struct http2_stream *stream, const struct http_response *response, struct bytes body);
/* Resets the stream, and frees its send buffer at once. `closed` is called later. */
void http2_reset(struct http2_stream *stream, uint32_t error);

/* ---- backpressure on responses ---- */

/* Becomes true when the send buffers exceed response_bytes_max, and false again at half of that. While it is true,
   handlers should send as little as possible, and `drained` isn't called. Streams that the client has stopped reading
   don't count, so that they don't hold up the others. */
bool http2_is_full(const struct http2 *http2);
/* Returns how often http2_is_full has become true. */
uint64_t http2_full_count(const struct http2 *http2);
/* Returns true if the last sweep found a stream that the client has stopped reading. */
bool http2_has_unread_stream(const struct http2 *http2);
/* Returns the capacity of all send buffers. */
size_t http2_response_bytes(const struct http2 *http2);
/* Returns the bytes in the send buffer, which wait for the peer's window or for http2_out. */
size_t http2_stream_waiting_bytes(const struct http2_stream *stream);
/* Requests one `drained` callback, from http2_out, once at most `bytes` remain unsent. Streams are notified in the
   order in which they reach their low-water marks. Call this only if there is more to send. */
void http2_stream_set_low_water_mark(struct http2_stream *stream, size_t bytes);

/* ---- flow control of request bodies ---- */

/* Reports that the handler has processed `bytes` of the body. The client gets that much flow-control credit back. */
void http2_stream_consume(struct http2_stream *stream, size_t bytes);
/* Reports that the handler needs `missing_bytes` more of the body before it can consume anything. Returns true if the
   stream's flow-control window is too small for that. The client then waits, without a timeout, until http2_stream_grant is
   called. The stream's previous grant always ends, even if `missing_bytes` is 0. */
bool http2_stream_expect(struct http2_stream *stream, size_t missing_bytes);
/* Gives the stream the extra window that it waits for. Does nothing if it doesn't wait. Unless `received_bytes` is NULL,
   whatever arrives during the grant is added to it. It is borrowed for that long. */
void http2_stream_grant(struct http2_stream *stream, size_t *received_bytes);
/* Reports how much of an incomplete body the handler has buffered, which starts the request's timeout. */
void http2_stream_set_buffered(struct http2_stream *stream, size_t bytes);

#endif
