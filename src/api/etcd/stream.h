/*
 * stream.h - methods that answer more than once, take more than one message, or need the replog more than once.
 *
 * Each method is a small state machine. Events tell it what happened, and it acts through its carrier (api.h): a gRPC
 * call (server/client_http2.c), or the body of an HTTP response (etcd/text_stream.h). So a method is written once for
 * both.
 *
 *     client  ── etcd_stream_message, _half_closed ──▶ ┌────────────┐ ──▶ etcd_stream_begin, _sent, _finish ──▶ client
 *             ── etcd_stream_drained ────────────────▶ │ the method │
 *     replog  ── etcd_stream_result ─────────────────▶ └────────────┘ ──▶ etcd_stream_submit ─────────────────▶ replog
 *
 * Each method has to limit what it sends. No more than ETCD_STREAM_WAITING_BYTES_MAX may wait for a slow client;
 * etcd_stream_await_drain brings an event when the client has read enough. If a client sends requests faster than it is
 * answered, it is held (etcd_stream_hold). Long work also starts with such an event. A connection has many calls, and
 * sends the event to one after the other, as long as the connection itself isn't full.
 */
#ifndef CORACLE_API_ETCD_STREAM_H
#define CORACLE_API_ETCD_STREAM_H

#include "api/etcd/etcd.h"

/* The most bytes that may wait for a method's client. A single larger message is allowed. */
#define ETCD_STREAM_WAITING_BYTES_MAX (256u * 1024)

struct etcd_stream;

/* A method's functions, one for each event. Either `request` or `message` is required, the others may be NULL. */
struct etcd_stream_kind {
    size_t bytes; /* size of the method's struct; its first field is a struct etcd_stream, the rest starts as zeros */
    bool ends;    /* the method ends by itself, as fast as the client reads; a node that stops waits for it */
    void (*open)(struct etcd_stream *stream);
    /* A message from the client, unpacked as method->request, or as it came. Borrowed until the function returns. */
    void (*request)(struct etcd_stream *stream, const void *request);
    void (*message)(struct etcd_stream *stream, struct bytes message);
    /* The client sends no more messages, but may still want answers. */
    void (*half_closed)(struct etcd_stream *stream);
    void (*result)(struct etcd_stream *stream, uint64_t tag, const struct kv_result *result);
    void (*drained)(struct etcd_stream *stream);
    /* All calls of the connection together hold as much as they may. A method that sends by itself must stop, call
       etcd_stream_await_drain, and continue with `drained`. */
    void (*full)(struct etcd_stream *stream);
    /* Called about once a second. */
    void (*tick)(struct etcd_stream *stream, time_ns now);
    /* The last event. Frees what the method holds, and may leave a command. The struct is freed afterwards. */
    void (*close)(struct etcd_stream *stream);
};

/* The first field of each method's own struct. */
struct etcd_stream {
    struct api *api;
    const struct etcd_method *method;
    const struct etcd_stream_kind *kind;
    const struct api_carrier *carrier;
    void *carrier_user;
    struct caller caller;  /* the user that called the method */
    bool has_request;      /* a message has arrived */
    bool awaits_recheck;   /* the method gets `message` after a read barrier */
    struct buffer message; /* the one that waits for the barrier */
    struct bytes received; /* within `request`: the message as it came */
    bool finished;         /* nothing more may be sent, and only `close` follows */
};

/* ---- for the carrier ---- */

/* Opens a call of a `method` that has a `stream`, or of one whose `large` has to make the answer. The carrier is
   borrowed until etcd_stream_free. An answer may reach the carrier before this function returns. *out is set before
   that. */
void etcd_stream_open(struct api *api, const struct etcd_method *method, const struct caller *caller,
                      const struct api_carrier *carrier, void *carrier_user, struct etcd_stream **out);
/* Called when the call is over, whoever ended it. The carrier must drop the results that are still to come, also those
   of awaited requests that are submitted now. `stream` may be NULL. */
void etcd_stream_free(struct etcd_stream *stream);

/* Returns true if the call will soon be finished, whatever happens. */
bool etcd_stream_ends(const struct etcd_stream *stream);

/* Events for the method, which are ignored after the method has finished. If the method takes one request, only the
   first message counts. A message, a result and `drained` are also the moments when the caller is checked again
   (etcd_check_caller). */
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
/* See `announce` of struct api_carrier. */
void etcd_stream_announce(struct etcd_stream *stream, uint64_t size_bytes);
/* Tells the connection's account how much memory the method holds, without its own struct. Call this when the memory
   has changed noticeably. */
void etcd_stream_report_memory(struct etcd_stream *stream, size_t bytes);
/* Ends the call. The event `close` comes later. */
void etcd_stream_finish(struct etcd_stream *stream, enum grpc_status status, const char *text);
void etcd_stream_fail(struct etcd_stream *stream, enum etcd_error error);
/* Submits an awaited request, which has exactly one result. Any number of them may be under way. */
void etcd_stream_submit(struct etcd_stream *stream, const struct awaited_request *awaited_request);
/* Only within `close`: proposes a command that remains to be done. There is no result. */
void etcd_stream_propose_on_close(struct etcd_stream *stream, struct entry *command);
/* Returns the bytes that were sent and wait for the client. */
size_t etcd_stream_waiting_bytes(const struct etcd_stream *stream);
/* Asks for one `drained` event once the waiting bytes have fallen to `bytes`. The event always comes later, even if
   they are that low already. */
void etcd_stream_await_drain(struct etcd_stream *stream, size_t bytes);
/* While held, the method gets no messages, and the client can send only a little more. When the call is released, the
   messages that waited arrive before this function returns. */
void etcd_stream_hold(struct etcd_stream *stream, bool held);

/* ---- the methods ---- */

extern const struct etcd_stream_kind etcd_keep_alive;
extern const struct etcd_stream_kind etcd_lock;
extern const struct etcd_stream_kind etcd_campaign;
extern const struct etcd_stream_kind etcd_observe;
extern const struct etcd_stream_kind etcd_health_watch;
extern const struct etcd_stream_kind etcd_snapshot;
extern const struct etcd_stream_kind etcd_hash;
extern const struct etcd_stream_kind etcd_hash_kv;
extern const struct etcd_stream_kind etcd_watch; /* etcd/watch.h */
extern const struct etcd_stream_kind etcd_range_stream;
extern const struct etcd_stream_kind etcd_large_range;
extern const struct etcd_stream_kind etcd_large_lease; /* LeaseTimeToLive for a lease with many keys */

#endif
