/*
 * http2_internal.h - what the server's and the client's side of HTTP/2 share. Only for src/http and its tests.
 */
#ifndef CORACLE_HTTP_HTTP2_INTERNAL_H
#define CORACLE_HTTP_HTTP2_INTERNAL_H

#include <nghttp2/nghttp2.h>
#include <sys/queue.h>

#include "base/mem.h"
#include "http/http2.h"

#define FRAME_HEADER_BYTES 9u
#define HTTP2_POOL_CLASSES 8u

/* For the rare branch of a function that runs many times in each request. Inlined, the branch would make every call save
   and restore registers. */
#define NOT_INLINED __attribute__((noinline))

#define BYTES_ARE(bytes, literal) bytes_equal(bytes, bytes_of(literal, sizeof(literal) - 1))

TAILQ_HEAD(http2_queue, http2_stream);

/* A stream. It is the user data of nghttp2's own stream object, which may outlive it after a reset. */
struct http2_stream {
    struct http2 *http2;
    void *user;
    void *grpc_state;                        /* private to grpc.c or http2_client.c */
    TAILQ_ENTRY(http2_stream) in_connection; /* links it into http2.streams or http2.closed */
    int32_t id;
    uint32_t error; /* for the callback `closed` */
    bool hidden;    /* the handler was never notified of this stream */
    bool queued;    /* a request that nghttp2 hasn't sent yet */
    bool ended;     /* END_STREAM was received */
    bool begun;     /* our headers were submitted */
    bool finished;  /* the handler may send nothing more */
    bool sent;      /* END_STREAM was sent */
    bool lingers;   /* see http2_stream_linger */
    bool closed;

    /* Sending. The bytes of `out` from out_sent up to out_committed are waiting to be sent. */
    struct buffer out;
    size_t out_sent, out_committed;
    size_t out_counted; /* how much `out` currently adds to http2.response_bytes */
    const struct http2_field *trailers;
    uint8_t trailer_count;
    bool sending; /* nghttp2 has a DATA item for the stream, and will read from `out` */
    enum { MARK_NONE, MARK_SET, MARK_REACHED } mark_state;
    size_t low_water_mark;
    TAILQ_ENTRY(http2_stream) in_drained; /* linked while mark_state is MARK_REACHED */
    time_ns opened_at, progressed_at;
    uint32_t message_left; /* gRPC: bytes still to be sent of a large message (grpc_begin_large_message) */

    /* Receiving, on the server. */
    enum { GRANT_NONE, GRANT_AWAITED, GRANT_GIVEN } grant_state;
    size_t expected_bytes; /* what is left of the argument of http2_stream_expect, unless the state is GRANT_NONE */
    size_t *grant_counter; /* see http2_stream_grant */
    uint64_t body_left;    /* body bytes still expected, according to content-length */
    size_t unconsumed_bytes;
    size_t consumed_bytes; /* since the last WINDOW_UPDATE */
    size_t buffered_bytes;
    time_ns received_at; /* when the body last made progress, or waited for this side */
    bool paused;         /* by grpc_pause; suspends the request timeout */
};

/* Code compares these values, so keep the order: pseudo-headers, other fields that must be unique, the rest. */
enum http2_field_kind {
    FIELD_METHOD,
    FIELD_SCHEME,
    FIELD_PATH,
    FIELD_AUTHORITY,
    FIELD_HOST,
    FIELD_LENGTH,
    FIELD_OTHER,
    FIELD_INVALID
};

struct http2_received_field {
    nghttp2_rcbuf *name, *value; /* holds a reference to each */
    struct http1_header header;
    enum http2_field_kind kind;
};

struct http2 {
    nghttp2_session *session;
    struct http2_handler handler;
    const struct grpc_handler *grpc_handler; /* for grpc.c */
    void *user;
    struct http2_limits limits;
    time_ns now;
    const char *date; /* see http2_set_date; may be NULL */
    enum {
        HTTP2_OPEN,
        HTTP2_ABORTING, /* input is discarded, and a GOAWAY is queued */
        HTTP2_CLOSED,   /* no input or output */
    } state;

    size_t memory_bytes; /* allocated memory, excluding the send buffers */
    struct free_list pool[HTTP2_POOL_CLASSES];

    struct http2_queue streams;
    struct http2_queue closed;  /* waiting for the `closed` callback */
    struct http2_queue drained; /* waiting for the `drained` callback */
    uint32_t stream_count;      /* in `streams` and `closed` */
    uint32_t peak_stream_count;
    struct http2_stream *last; /* caches the last lookup */

    size_t response_bytes;
    size_t unread_bytes; /* the part of it that belonged to blocked streams at the last sweep */
    bool full;
    uint64_t full_count;

    uint32_t frame_head; /* length and type of the frame that is arriving */
    size_t frame_offset;
    struct buffer *out; /* the output buffer; set only during http2_out */
    size_t out_bytes_max;

    /* Server only. */
    size_t buffered_bytes;
    time_ns upload_received_at;          /* when data last arrived on any stream that has a grant */
    struct http2_received_field *fields; /* the current header block, then cached fields of earlier ones */
    uint32_t field_count, cached_count, field_capacity;
    size_t header_list_bytes;
    uint32_t continuations;
    time_ns deadline; /* by when the client's preface, or the current header block, must be complete */
    int64_t bucket_tokens;
    time_ns refilled_at;
    time_ns ping_allowed_at;
    uint32_t ping_strikes;
    uint32_t awaited_ping_count; /* sent by http2_ping, and not acknowledged yet */
    enum { SHUTDOWN_NONE, SHUTDOWN_NOTICE, SHUTDOWN_FINAL } shutdown;
};

/* Creates a connection, and submits its SETTINGS. `configure` sets the client's or server's callbacks and options. */
struct http2 *http2_new(bool is_server, void (*configure)(nghttp2_session_callbacks *, nghttp2_option *),
                        const struct http2_limits *limits, const struct http2_handler *handler, void *user);
/* Ends the connection with a GOAWAY whose debug data is `reason`. */
void http2_abort(struct http2 *http2, uint32_t error, const char *reason);
void http2_update_full(struct http2 *http2);
bool http2_wants_out(const struct http2 *http2);
void http2_report_rejected(const struct http2 *http2, enum error error);

/* The connection's allocator, which counts into memory_bytes. Never returns NULL. */
void *http2_alloc(struct http2 *http2, size_t size_bytes);
void http2_release(struct http2 *http2, void *memory);
void http2_trim_pool(struct http2 *http2);
/* Releases all cached header fields except the first `count`. */
void http2_trim_fields(struct http2 *http2, uint32_t count);

/* Creates a stream. The caller must set it as the user data of the corresponding nghttp2 stream. */
struct http2_stream *http2_stream_new(struct http2 *http2, int32_t id);
/* Returns NULL if the stream is closed. */
struct http2_stream *http2_lookup(struct http2 *http2, int32_t id);
/* Calls `closed` for the streams that were closed, and frees them. */
void http2_deliver_closed(struct http2 *http2);
/* Converts at most HTTP2_FIELDS_MAX fields. */
void http2_to_nv(const struct http2_field *fields, size_t count, nghttp2_nv *out);

/* nghttp2 callbacks for both client and server. A side that installs its own callback must call these from it. */
int http2_on_frame_send(nghttp2_session *session, const nghttp2_frame *frame, void *user);
int http2_on_stream_close(nghttp2_session *session, int32_t id, uint32_t error, void *user);

#endif
