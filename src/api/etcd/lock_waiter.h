/*
 * lock_waiter.h - a call that waits for a lock or a leadership: etcd's Lock and Campaign, and POST /v1/locks/{name}. It
 * adds its key to the queue (wait_queue.h), and succeeds once that key is the first.
 *
 *      [GRANT] ──▶ ENTER ──▶ WAIT ──▶ CONFIRM ──▶ [RECLAIM] ──▶ DONE
 *                    │         └── out of time ──▶ LEAVE ──────────▶
 *                    └── no predecessor ────────▶ [RECLAIM] ───────▶
 *
 * A waiting call watches two keys. It watches its predecessor's key, so that releasing the lock wakes only one call. It
 * also watches its own key, so that it fails when its lease expires. After the wait, a read barrier confirms that the
 * call's key still exists, because this member may have applied the release late. A caller that has lost its
 * permissions by then gets an error.
 *
 * A call that is canceled or out of time deletes its key, unless another call has taken the key over. A takeover happens
 * when a client retries on another node with the same lease, before the first node notices the disconnect. To make it
 * detectable, a call that finds its key already present writes the key again, and a call deletes the key only if it is
 * unchanged since that call's own write.
 *
 * So only the last writer can delete the key, and that may be a call on a node that hasn't seen the release yet. If
 * another call reported the lock as held, its client would lose it unaware. That call therefore writes the key once more
 * before it succeeds (RECLAIM). Any later writer finds the key at the front, and never gives up.
 *
 * The key is deleted with the permissions that the call's user has then, even if its password has changed. If the user
 * is gone or may no longer write the key, the key stays. That user can't renew the lease either, so the key expires.
 *
 * A REST client can't keep a silent request open for as long as it likes: its proxy times out, and it asks again. So after
 * a disconnect, such a call deletes its key only API_PROPOSAL_DELAY later, and a new call can take the key over. That is
 * as safe as a node that notices the disconnect late. A call whose put is still unconfirmed has no position to keep.
 */
#ifndef CORACLE_API_ETCD_LOCK_WAITER_H
#define CORACLE_API_ETCD_LOCK_WAITER_H

#include "api/etcd/stream.h"
#include "api/etcd/watch_service.h"

struct lock_request {
    struct bytes name, value; /* copied */
    uint64_t lease;           /* if 0, the call grants one */
    time_ns wait;             /* how long it waits for other holders; TIME_NS_NEVER for no limit */
};

struct lock_waiter;

/* At most one of these is called. It must finish the stream. */
struct lock_waiter_handler {
    /* The call's key was the first at `revision`. */
    void (*acquired)(struct lock_waiter *waiter, store_revision revision);
    /* Beside the errors of a write, there are ERR_LOCK_HELD if the time is up, and ERR_NOT_FOUND if the call's key is
       gone, because its lease has expired or a client has deleted it. */
    void (*failed)(struct lock_waiter *waiter, const struct kv_result *result);
};

enum lock_waiter_step {
    WAITER_GRANT,
    WAITER_ENTER,
    WAITER_WAIT,
    WAITER_CONFIRM,
    WAITER_RECLAIM,
    WAITER_LEAVE,
    WAITER_FAILED, /* a request of one of these steps has failed */
    WAITER_DONE,   /* the key stays as it is */
};

/* A handler may read the fields up to `key`, and set `expects_retry`. */
struct lock_waiter {
    struct etcd_stream stream;
    uint64_t lease;
    store_revision entered; /* the revision at which this call wrote the key */
    store_revision created; /* the revision at which the key was created; 0 if not known yet */
    struct buffer prefix, key;
    bool expects_retry; /* if the call is closed now, its key keeps its position for a while */

    const struct lock_waiter_handler *handler;
    struct etcd_watch_owner owner;
    /* The watchers of this call's key and of its predecessor's key; NULL except in WAIT, and NULL once woken. */
    struct watcher *own, *before;
    enum lock_waiter_step step;
    bool owns_lease; /* the client gave no lease, so this call has proposed to grant one */
    bool is_unsure;  /* the put of this call's key is in flight, or its outcome is unknown */
    bool is_out_of_time;
    store_revision requested; /* the store's revision just before this call proposed the put of its key */
    struct buffer value;
    struct buffer user_name; /* the caller's; empty if it has no user */
};

/* The fields of the etcd_stream_kind of such a call. */
#define LOCK_WAITER_EVENTS                                                                                             \
    .bytes = sizeof(struct lock_waiter), .result = lock_waiter_on_result, .close = lock_waiter_on_close
void lock_waiter_on_result(struct etcd_stream *stream, uint64_t tag, const struct kv_result *result);
void lock_waiter_on_close(struct etcd_stream *stream);

/* Starts the call on a stream of such a kind. `handler` is borrowed until the stream is closed. */
void lock_waiter_begin(struct etcd_stream *stream, const struct lock_waiter_handler *handler,
                       const struct lock_request *request);

#endif
