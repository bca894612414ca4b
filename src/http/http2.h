/*
 * http2.h - one HTTP/2 connection: turns bytes into requests, and answers into bytes. (RFC 9113)
 *
 * This is the server's side. Clients use http/http2_client.h, which shares everything but the headers of requests and
 * answers with it.
 *
 * This module has no socket and no clock. The caller feeds the bytes that it receives, with the time, collects the
 * bytes to send, and closes the socket when http2_done returns true. The handler interprets the requests. Most callers
 * should use http/grpc.h instead, whose handler knows gRPC.
 *
 *     bytes ──▶ http2_feed ──▶ handler: request, data, end, closed
 *                              http2_respond, _begin, _send, _finish, _reset ──▶ http2_out ──▶ bytes
 *
 * A stream has a number, which is never used again on the connection, and a struct, which lives from `request` until
 * `closed` returns. `closed` is called exactly once for each request: after its answer was sent and the client's side
 * ended, when either side resets it, or when the connection ends.
 *
 * The memory and time that a hostile client can use are limited:
 *   - headers: a request above HTTP2_HEADER_LIST_BYTES_MAX or HTTP2_HEADER_COUNT_MAX is answered with 431. Far above
 *     these limits, or with more than HTTP2_CONTINUATIONS_MAX frames, the connection ends;
 *   - bodies: a client may send one window on each stream. More is allowed if the owner asks for it
 *     (http2_stream_expect). Such grants are made in the order in which they were asked for, up to granted_bytes_max
 *     for all streams together. kept_bytes_max limits the parts of incomplete bodies that owners keep
 *     (http2_stream_keep);
 *   - answers: the owner must limit the bytes that wait for the client's window. For that, each stream has a mark, and
 *     http2_is_full covers all streams together. An answer that waits too long is reset (http2_sweep), and a reset
 *     stream uses no memory for its answer;
 *   - frames without useful work (resets of unanswered requests, empty DATA, SETTINGS, PRIORITY, window updates of a
 *     few bytes, pings) use up an allowance, which time and answered requests refill (http/http2_calm.h). When the
 *     allowance is used up, the connection ends with ENHANCE_YOUR_CALM.
 *
 * Not done: server push, CONNECT, upgrade from HTTP/1.1, priorities (refused by SETTINGS_NO_RFC7540_PRIORITIES).
 */
#ifndef CORACLE_HTTP_HTTP2_H
#define CORACLE_HTTP_HTTP2_H

#include "base/bytes.h"
#include "base/error.h"
#include "base/types.h"
#include "http/http1.h"

#define HTTP2_PREFACE "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
#define HTTP2_PREFACE_BYTES (sizeof(HTTP2_PREFACE) - 1)

/* The limit counts names, values, and 32 bytes for each field (RFC 9113 §6.5.2). */
#define HTTP2_HEADER_LIST_BYTES_MAX HTTP1_HEADERS_BYTES_MAX
#define HTTP2_HEADER_COUNT_MAX 100u
#define HTTP2_CONTINUATIONS_MAX 8u

/* RFC 9113 §7 */
enum http2_error {
    HTTP2_NO_ERROR = 0,
    HTTP2_PROTOCOL_ERROR = 1,
    HTTP2_INTERNAL_ERROR = 2,
    HTTP2_FLOW_CONTROL_ERROR = 3,
    HTTP2_STREAM_CLOSED = 5,
    HTTP2_FRAME_SIZE_ERROR = 6,
    HTTP2_REFUSED_STREAM = 7,
    HTTP2_CANCEL = 8,
    HTTP2_COMPRESSION_ERROR = 9,
    HTTP2_ENHANCE_YOUR_CALM = 11,
    HTTP2_INADEQUATE_SECURITY = 12,
};

#define HTTP2_STREAMS_MAX_DEFAULT 1000u

struct http2_limits {
    uint32_t streams_max;         /* the most streams at a time, which the client is told */
    uint32_t stream_window_bytes; /* bytes that a client may send on a stream without a grant */
    uint32_t connection_window_bytes;
    size_t granted_bytes_max; /* all grants together; at least the size of the largest body */
    size_t kept_bytes_max;    /* all incomplete bodies together; at least granted_bytes_max */
    size_t answer_bytes_max;  /* waiting answers of all streams; above it, http2_is_full returns true */
    /* The connection ends with the third ping that comes sooner than this after the ping before it, if no answer was
       sent in between */
    time_ns ping_interval_min;
    /* For http2_sweep: the time from the first byte of a message or body to its last. One second is added for each
       HTTP_BYTES_PER_SECOND_MIN that arrived */
    time_ns request_time_max;
    time_ns stall_time_max; /* for http2_sweep: the time that an answer can wait while the client's window is closed */
};
struct http2_limits http2_limits_default(void);

struct http2;
struct http2_stream;

/* All views live until the callback returns. */
struct http2_request {
    struct bytes method, path; /* the path includes the query, and is never empty */
    /* Names are in lower case. There are no pseudo-fields, but `host` has the value of :authority if the client sent
       that */
    const struct http1_header *headers;
    uint32_t header_count;
    bool ended; /* no body follows; `end` is still called */
};

/*
 * `request`, `data` and `end` are called in http2_feed, and `drained` in http2_out. `closed` is called in either of
 * these, in http2_sweep and in http2_free. The callbacks may call every function here except these four. None may be
 * NULL.
 */
struct http2_handler {
    /* A request has arrived. Set the stream's user pointer here. */
    void (*request)(void *user, struct http2_stream *stream, const struct http2_request *request);
    /* A part of the body has arrived, which is never empty. The view points into the bytes that were fed. */
    void (*data)(void *user, struct http2_stream *stream, struct bytes data);
    /* The client has sent the whole request. Not called for a stream that was reset. */
    void (*end)(void *user, struct http2_stream *stream);
    /* The number of bytes that wait to be sent has fallen to the stream's mark (http2_stream_set_low_water_mark). */
    void (*drained)(void *user, struct http2_stream *stream);
    /* The last callback of this stream. `error` is HTTP2_NO_ERROR if the whole answer was sent. Otherwise it is the
       error of the reset, by the client or by us, or HTTP2_CANCEL if the connection is freed. */
    void (*closed)(void *user, struct http2_stream *stream, uint32_t error);
    /* A request was rejected, and gets no other callback. May be NULL. */
    void (*rejected)(void *user, enum error error);
};

/* `handler` and `user` are borrowed for the life of the connection. The first bytes to send (SETTINGS) are ready at
   once. */
struct http2 *http2_new(const struct http2_limits *limits, const struct http2_handler *handler, void *user,
                        time_ns now);
/* Closes all streams, with calls of `closed`. */
void http2_free(struct http2 *http2);

/*
 * Takes bytes, beginning with the preface, until work_done() (base/work.h) reaches `work_end`, but at least one frame.
 * UINT64_MAX means no limit. Returns the number of bytes that were taken. After an error in them, http2_out returns a
 * GOAWAY, and http2_done then returns true. Bytes that are fed after an error, or after http2_done returned true, are
 * dropped.
 */
size_t http2_feed(struct http2 *http2, struct bytes bytes, uint64_t work_end, time_ns now);

/*
 * Appends the bytes to send to `out`, until `out` holds about `bytes_max` bytes (one frame may exceed that). Call it
 * once in each turn in which the socket can take more. Returns true if more is left; call it again after the socket has
 * taken these bytes.
 */
bool http2_out(struct http2 *http2, struct buffer *out, size_t bytes_max, time_ns now);

/* Returns false if all further bytes would be dropped, because of an error, or because the client has said goodbye and
   no stream is left. */
bool http2_wants_in(const struct http2 *http2);

/* Returns true if http2_out would return any bytes. */
bool http2_wants_out(const struct http2 *http2);

/* Returns true if everything was sent, and nothing more will be received. The caller then closes the socket. */
bool http2_done(const struct http2 *http2);

/* Ends the connection gracefully: it takes no new streams, finishes the current ones, and is then done. The client is
   told the last stream's number only after a round trip, so streams that it began before it heard of the end are served
   too. The caller must close the connection if the client doesn't answer. */
void http2_shutdown(struct http2 *http2);

/* Call this if the other end is gone or was given up. Frees all data that waits for it, and stores nothing more for it.
   http2_free closes the streams. */
void http2_abandon(struct http2 *http2);

/* Sends a ping, which the peer answers. */
void http2_ping(struct http2 *http2);

/* Ends the connection at once. http2_out then returns the GOAWAY. `why` is for the client's log, at most 64 bytes. */
void http2_abort(struct http2 *http2, enum http2_error error, const char *why);

/*
 * Ends everything that takes longer than the limits allow. Slow bodies and answers are reset with HTTP2_CANCEL. The
 * connection ends if a header block isn't completed in time, or if the client never sent its preface. Takes O(streams),
 * so call it about once a second.
 */
void http2_sweep(struct http2 *http2, time_ns now);

uint32_t http2_stream_count(const struct http2 *http2);
/* Returns the memory of the connection and its streams, in bytes, except for what the owners hold
   (http2_stream_keep). */
size_t http2_memory_bytes(const struct http2 *http2);
/* Returns the number of bytes that the owners keep, as they reported it. For tests. */
size_t http2_kept_bytes(const struct http2 *http2);

/* ---- streams ---- */

/* Returns NULL if the stream has ended. */
struct http2_stream *http2_find(struct http2 *http2, int32_t number);
int32_t http2_stream_number(const struct http2_stream *stream);
void *http2_stream_user(const struct http2_stream *stream);
void http2_stream_set_user(struct http2_stream *stream, void *user);

/* A field of headers or trailers. `name` is in lower case. The data of a constant field isn't copied, and must outlive
   the connection. */
struct http2_field {
    struct bytes name, value;
    bool constant;
};
#define HTTP2_FIELDS_MAX 16u
#define HTTP2_TRAILERS_MAX 2u

/*
 * These functions send an answer, in this order: http2_begin, any number of http2_send, http2_finish. Calls for a
 * stream that is finished or reset do nothing, so the owner needn't check that.
 */
void http2_begin(struct http2_stream *stream, int status, const struct http2_field *fields, size_t count);
bool http2_stream_begun(const struct http2_stream *stream);
bool http2_stream_finished(const struct http2_stream *stream);

/* Appends a copy of the data to the waiting bytes. */
void http2_send(struct http2_stream *stream, struct bytes data);
/*
 * Does the same without a copy. Append the data to the buffer that is returned, then call http2_send_commit. No other
 * function may be called for the stream in between, and the data that is already in the buffer must not be changed.
 * Never returns NULL. If the stream is finished, the data is dropped.
 */
struct buffer *http2_send_buffer(struct http2_stream *stream);
void http2_send_commit(struct http2_stream *stream);

/* Ends the answer, with trailers if `count` is above 0. If the client's side hasn't ended, the client is told that the
   rest of the request isn't needed (RST_STREAM, NO_ERROR). */
void http2_finish(struct http2_stream *stream, const struct http2_field *trailers, size_t count);

/* Sends an answer that consists only of headers. */
void http2_respond_headers(struct http2_stream *stream, int status, const struct http2_field *fields, size_t count);

/* Sends a whole answer. `body` is empty if it must not be sent. */
void http2_respond(struct http2_stream *stream, const struct http_answer *answer, struct bytes body);

/*
 * Sends a whole answer with status 200, one field, a body in two parts, and one trailer, in a fifth of the time that
 * http2_begin, http2_send and http2_finish take. Both fields must be constant. Returns false, and does nothing, if the
 * answer doesn't fit into the client's windows, if much else is waiting, or if the client doesn't know both fields yet.
 */
bool http2_respond_fast(struct http2_stream *stream, const struct http2_field *field, struct bytes first,
                        struct bytes second, const struct http2_field *trailer);

/* Ends the stream with an error. `closed` is called later, in http2_feed, http2_out or http2_sweep. */
void http2_reset(struct http2_stream *stream, enum http2_error error);

/* ---- back-pressure ---- */

/*
 * Returns true if the answers of all streams have too many waiting bytes. The owners should then send no more than a
 * few bytes until `drained`. Becomes true above answer_bytes_max, and false again below half of that. Meanwhile
 * `drained` isn't called.
 */
bool http2_is_full(const struct http2 *http2);
/* Returns how often http2_is_full has become true. */
uint64_t http2_full_count(const struct http2 *http2);
/* Returns the size of the buffers that hold the waiting answers of all streams. */
size_t http2_answer_bytes(const struct http2 *http2);
/* Returns the number of bytes of the answer that wait for the client's window or for http2_out. */
size_t http2_stream_waiting_bytes(const struct http2_stream *stream);
/*
 * Asks for one call of `drained` when at most `bytes` bytes are waiting. The call comes later, in http2_out, even if
 * that is already the case. Streams are called in the order in which they reached their marks. Set a mark only if there
 * is more to send: an owner that sets a mark in each `drained` without sending anything is called forever.
 */
void http2_stream_set_low_water_mark(struct http2_stream *stream, size_t bytes);

/*
 * Tells that the owner has used `bytes` bytes of the body, so that the client may send as many more. Without this call,
 * a client can only send one window.
 */
void http2_stream_consume(struct http2_stream *stream, size_t bytes);

/*
 * Tells that the owner can use the current part of the body only when it is complete, and that `more` bytes of it are
 * missing. The client may send them once granted_bytes_max has room. Streams are served in the order of their calls.
 * Call this once for each such part. Call it with 0 when the part is complete or was given up. The client then has only
 * its usual window again.
 */
void http2_stream_expect(struct http2_stream *stream, size_t more);

/* Sets the number of bytes that the owner keeps of this stream's incomplete body. Returns false, and changes nothing,
   if the connection would exceed kept_bytes_max. The owner must then fail the request. */
bool http2_stream_keep(struct http2_stream *stream, size_t bytes);

/* If true, the incomplete body waits for the owner, so http2_sweep doesn't count the time against the client. */
void http2_stream_pause_timeout(struct http2_stream *stream, bool timeout_paused);

#endif
