/*
 * watch_service.h - the Watch service: its streams and their events. The watchers are in the store's registry
 * (store/watch_registry.h).
 *
 * Create, cancel and progress requests get an immediate response. Events are sent at the end of each loop iteration, by
 * etcd_watch_pump:
 *
 *      the iteration's changes ──▶ kv_watch_registry ──▶ etcd_watch_pump ──▶ etcd_stream_begin, _sent ──▶ client
 *
 * Events for several watchers of the same key or range are encoded once; only the watch ID differs. While a
 * stream is full (etcd_stream_is_full), it gets no events, and its requests wait. No events
 * are buffered for such a stream, because the registry tracks each watcher's position in the history.
 *
 * A response above --max-request-bytes isn't encoded at once. Its stream is paused, keeps references to the events
 * (watch_events), and sends the next part whenever the client has read the previous one. The parts are fragments if
 * the watcher accepts them, and otherwise pieces of one message, as etcd would send it.
 *
 * A progress notification says that all events up to its revision were sent, so a watcher that lags gets none. It is
 * sent on request, for the whole stream; to a watcher with progress_notify, after an interval without events; and to
 * each watcher before its client is sent to another member.
 *
 * A progress request also makes its stream *eager* for a short time: its watchers with progress_notify are then notified
 * when the revision rises. That is for Kubernetes. To serve a consistent read from its cache, the API server reads the
 * store's revision, and waits until its watch has reached it. For a quiet kind of object, only a notification gets the
 * watch there, and the API server requests one at most every 100 ms. So a read that closely follows another would wait
 * for the rest of those 100 ms. Each notification costs the API server CPU time, so all eager streams of a member share
 * one rate limit.
 *
 * A watcher of a short key uses less than 300 bytes, including its memory in the registry, however far it lags.
 * While clients use too much memory (api/client_memory.h), a request for a new watcher waits, and so do the requests
 * behind it. The server then closes connections, and the request is retried at the next tick.
 */
#ifndef CORACLE_API_ETCD_WATCH_SERVICE_H
#define CORACLE_API_ETCD_WATCH_SERVICE_H

#include "api/api.h"

/* The default of etcd's --watch-progress-notify-interval. */
#define ETCD_WATCH_PROGRESS_INTERVAL_DEFAULT (600 * TIME_NS_PER_S)

/* The owner of watchers in the registry: a Watch stream, or another method that waits for changes of keys. */
struct etcd_watch_owner {
    struct watch_owner registry;
    /* etcd_watch_pump calls this function for each delivery of events (store/watch_registry.h). The function may add
       and remove watchers. It returns about how many bytes it has sent, which limits the work of one step. It is NULL for a
       Watch stream, whose events etcd_watch_pump sends itself. */
    size_t (*deliver)(struct etcd_watch_owner *owner, const struct watch_registry *registry,
                      const struct watch_delivery *delivery);
};

/*
 * Sends new events to watchers. Also sends missed events to lagging watchers, as many as the registry allows in this
 * loop iteration. Call this function after stepping the replog and before flushing the connections. Returns true if it
 * stopped at ETCD_WATCH_PUMP_BYTES_MAX or WORK_STEP_MAX; then flush and call it again, now or in the next iteration.
 */
bool etcd_watch_pump(struct api *api);
/* Sends a round of progress notifications to the eager streams, if one is due. Call it at the end of each loop iteration,
   after etcd_watch_pump. Returns true if the connections must be flushed. */
bool etcd_watch_notify_eager(struct api *api, time_ns now);
/* Returns when the next such round is due, or TIME_NS_NEVER if the revision must rise first. */
time_ns etcd_watch_eager_deadline(const struct api *api);
/* Frees api->watch_message. */
void etcd_watch_pump_free(struct api *api);
#define ETCD_WATCH_PUMP_BYTES_MAX (4u * 1024 * 1024)

/* An encoded watch response. It is shared by a group of watchers that get the same events (store/watch_registry.h).
   Each watcher's ID is inserted between `header` and `events`. */
struct etcd_watch_message {
    uint64_t batch;
    uint32_t group;
    uint32_t event_count; /* events that were added so far */
    struct buffer header, events;
    struct watch_events *large;   /* for a large response, this replaces `events`; otherwise NULL */
    store_revision revision;      /* the revision of the last event */
    store_revision sent_revision; /* the revision in the response header */
};

/* Returns the estimated memory of all watchers. */
uint64_t etcd_watch_memory_bytes(const struct api *api);

#endif
