/*
 * stream.h - streaming methods: those with several requests, several responses, or several awaited requests.
 *
 * Each method is a small state machine. It receives events, and acts through a transport (struct
 * api_transport, api.h): a gRPC call (server/http2_call.c), or an HTTP response body (etcd/json_gateway.h). So
 * one implementation serves both protocols.
 *
 *      client ── etcd_stream_message, _half_closed ──▶ ┌────────┐ ──▶ etcd_stream_begin, _sent, _finish ──▶ client
 *             ── etcd_stream_drained ────────────────▶ │ method │
 *      replog ── etcd_stream_result ─────────────────▶ └────────┘ ──▶ etcd_stream_submit ─────────────────▶ replog
 *
 * Each method must apply backpressure. It stops sending once its window is full (etcd_stream_is_full),
 * and resumes on the `drained` event (etcd_stream_await_drain). If requests arrive faster than the method responds, it
 * pauses their delivery (etcd_stream_hold). A method also waits for a `drained` event before it starts expensive work,
 * because the connection delivers that event to one call at a time, and only while the connection isn't full.
 */
#ifndef CORACLE_API_ETCD_STREAM_H
#define CORACLE_API_ETCD_STREAM_H

#include "api/etcd/etcd.h"

struct etcd_stream;

/* A method's event handlers. A method that gets messages has either `request` or `message`; the others may be NULL. */
struct etcd_stream_kind {
    size_t bytes; /* size of the method's zero-initialized struct, which starts with a struct etcd_stream */
    bool ends;    /* the stream is finite, so a graceful shutdown waits for it */
    void (*open)(struct etcd_stream *stream);
    /* Called for each message from the client. `request` gets the message unpacked as method->request; `message` gets
       it still encoded. The message is borrowed until the function returns. */
    void (*request)(struct etcd_stream *stream, const void *request);
    void (*message)(struct etcd_stream *stream, struct bytes message);
    /* The client has finished sending, but may still read responses. */
    void (*half_closed)(struct etcd_stream *stream);
    void (*result)(struct etcd_stream *stream, uint64_t tag, const struct kv_result *result);
    void (*drained)(struct etcd_stream *stream);
    /* The connection has too much output queued. A method that sends without being asked, such as Watch, must pause,
       call etcd_stream_await_drain, and resume on `drained`. */
    void (*full)(struct etcd_stream *stream);
    /* Called about once a second. */
    void (*tick)(struct etcd_stream *stream, time_ns now);
    /* The stream is about to be sent away, or the node stops. Sends what the client needs to resume it. */
    void (*leave)(struct etcd_stream *stream);
    /* The last event. Frees the method's resources, and may call etcd_stream_propose_on_close. The struct is freed
       afterwards. */
    void (*close)(struct etcd_stream *stream);
};

/* The first field of each method's own struct. */
struct etcd_stream {
    struct api *api;
    const struct etcd_method *method;
    const struct etcd_stream_kind *kind;
    const struct api_transport *transport;
    void *transport_user;
    struct caller caller;  /* the user that called the method */
    bool has_request;      /* a message has arrived */
    bool awaits_recheck;   /* the caller was denied, and will be authorized again after a read barrier */
    struct buffer message; /* with awaits_recheck: the request, saved until the read barrier has passed */
    struct bytes received; /* the encoded message; valid only during the `request` handler */
    /* For Watch: the client needn't join fragments, so `fragment` is set only where a revision continues. */
    bool fragments_only_revisions;
    bool finished; /* nothing more may be sent; the only remaining event is `close` */
};

/* ---- for the transport (struct api_transport) ---- */

/* Opens a stream of the kind method->stream, or method->large if the method is unary. `transport` is
   borrowed until etcd_stream_free. This function may already call the transport's functions, but sets *out before it
   does. */
void etcd_stream_open(struct api *api, const struct etcd_method *method, const struct caller *caller,
                      const struct api_transport *transport, void *transport_user, struct etcd_stream **out);
/* Frees the stream after the call has finished or was canceled. The transport must then cancel all of the stream's
   awaited requests, including any that this function submits. `stream` may be NULL. */
void etcd_stream_free(struct etcd_stream *stream);

/* Returns true if the stream is finite or has already finished. */
bool etcd_stream_ends(const struct etcd_stream *stream);

/* Ends a stream whose method `resumes` with the error, which should be UNAVAILABLE. Does nothing to other streams. */
void etcd_stream_send_away(struct etcd_stream *stream, enum etcd_error error);
/* Called at shutdown. Ends the stream unless it would end by itself. */
void etcd_stream_stop(struct etcd_stream *stream);

/* These functions deliver events to the method, unless it has finished. If the method has one_request set, it gets only
   the first message. The client's permissions are checked again (etcd_check_caller) before each message, result and
   `drained` event. While the member is unavailable, a tick sends the stream away, unless caller.waits_for_ready. */
void etcd_stream_message(struct etcd_stream *stream, struct bytes message);
void etcd_stream_half_closed(struct etcd_stream *stream);
void etcd_stream_result(struct etcd_stream *stream, uint64_t tag, const struct kv_result *result);
void etcd_stream_drained(struct etcd_stream *stream);
void etcd_stream_full(struct etcd_stream *stream);
void etcd_stream_tick(struct etcd_stream *stream, time_ns now);

/* ---- for the method ---- */

/* Sends a message to the client. Append it to the buffer that etcd_stream_begin returns, and call etcd_stream_sent
   before any other function. */
struct buffer *etcd_stream_begin(struct etcd_stream *stream);
void etcd_stream_sent(struct etcd_stream *stream);
/* Starts a message of `size_bytes` that is too large to buffer, and is sent in several pieces. See
   api_transport.announce. */
void etcd_stream_announce(struct etcd_stream *stream, uint64_t size_bytes);
/* See api_transport.count_memory. */
void etcd_stream_count_memory(struct etcd_stream *stream, int64_t change_bytes);
/* Completes the call with a status. The `close` event follows later. */
void etcd_stream_finish(struct etcd_stream *stream, enum grpc_status status, const char *text);
void etcd_stream_fail(struct etcd_stream *stream, enum etcd_error error);
/* Submits an asynchronous operation, such as a proposal or a read barrier. Each gets exactly one `result` event. Any
   number may be in flight. */
void etcd_stream_submit(struct etcd_stream *stream, const struct awaited_request *awaited_request);
/* When a cleanup command is proposed. The last two are `follows_previous` and `is_delayed` of struct awaited_request. */
enum cleanup_time { CLEANUP_NOW, CLEANUP_AFTER_PREVIOUS, CLEANUP_AFTER_DELAY };
/* Proposes a cleanup command, and takes ownership of it. Call it only from the `close` handler. No result is delivered.
   `user_name` is from permissions_note_user, so that the command works after a change of the password. */
void etcd_stream_propose_on_close(struct etcd_stream *stream, struct entry *command, enum cleanup_time when,
                                  struct bytes user_name);
/* Call it once a call is authorized. From then on, only its user's permissions count, and not whether other users or
   roles have changed since its JSON Web Token was issued. */
static inline void etcd_stream_accept_auth_token(struct etcd_stream *stream)
{
    stream->caller.token_revision = 0;
}
/* Returns the number of bytes queued for the client. */
size_t etcd_stream_waiting_bytes(const struct etcd_stream *stream);
/* Returns true if more than the stream's window is queued (client_memory_window_bytes). */
bool etcd_stream_is_full(const struct etcd_stream *stream);
/* Returns half of the window. If a large response is sent in such parts, the next is built while the client reads. */
size_t etcd_stream_part_bytes(const struct etcd_stream *stream);
/* Requests one `drained` event, to be delivered when at most one part is queued for the client. The event is always
   asynchronous, even if the queue is already that short. */
void etcd_stream_await_drain(struct etcd_stream *stream);
/* Pauses or resumes the delivery of the client's messages. During a pause, flow control stops the client from sending
   more. On resuming, buffered messages are delivered before this function returns. */
void etcd_stream_hold(struct etcd_stream *stream, bool held);

/* ---- the methods ---- */

extern const struct etcd_stream_kind etcd_hash_kv;
extern const struct etcd_stream_kind etcd_range_stream;
extern const struct etcd_stream_kind etcd_large_range;
extern const struct etcd_stream_kind etcd_large_lease; /* LeaseTimeToLive for a lease with many keys */

#endif
