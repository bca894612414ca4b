/*
 * watch_service.h - the Watch service: its streams and their events. The watchers are in the store's registry
 * (store/watch_registry.h).
 *
 * Create, cancel and progress requests get an immediate response. Events are sent at the end of each loop iteration, by
 * the pump:
 *
 *      the iteration's changes ──▶ kv_watch_registry ──▶ etcd_watch_pump ──▶ etcd_stream_begin, _sent ──▶ client
 *
 * Events for several watchers of the same key or range are encoded once; only the watch ID differs. While more than
 * ETCD_STREAM_WAITING_BYTES_MAX are queued for a client, its stream gets no events, and its requests wait. No events
 * are buffered for it, because the registry tracks each watcher's position.
 *
 * A watcher of a short key uses less than 300 bytes, including the registry's part, however far it lags.
 * watch_memory_max is divided among the owners of the streams (base/shares.h). New watchers above an owner's share are
 * rejected.
 */
#ifndef CORACLE_API_ETCD_WATCH_SERVICE_H
#define CORACLE_API_ETCD_WATCH_SERVICE_H

#include "api/api.h"

/* The default of etcd's --watch-progress-notify-interval. */
#define ETCD_WATCH_PROGRESS_INTERVAL_DEFAULT (600 * TIME_NS_PER_S)

/* The owner of watchers in the registry: a Watch stream, or another method that waits for changes of keys. */
struct etcd_watch_owner {
    struct watch_owner registry;
    /* NULL for a Watch stream. Else the pump calls this function for each delivery (store/watch_registry.h). The
       function may add and remove watchers. */
    void (*deliver)(struct etcd_watch_owner *owner, const struct watch_registry *registry,
                    const struct watch_delivery *delivery);
};

/*
 * Sends new events, and as many missed events to lagging watchers as the registry allows in this iteration. Call it
 * after stepping the replog and before flushing the connections. Returns true if it stopped at
 * ETCD_WATCH_PUMP_BYTES_MAX or WORK_STEP_MAX; then flush and call it again, now or in the next iteration.
 */
bool etcd_watch_pump(struct api *api);
/* Frees api->watch_message. */
void etcd_watch_pump_free(struct api *api);
#define ETCD_WATCH_PUMP_BYTES_MAX (4u * 1024 * 1024)

/* The encoded message that all watchers of a group share (store/watch_registry.h). Each watcher's ID is inserted
   between `header` and `events`. */
struct etcd_watch_message {
    uint64_t batch;
    uint32_t group;
    uint32_t event_count; /* events that are in `events` so far */
    struct buffer header, events;
    store_revision revision;      /* of the last event */
    store_revision sent_revision; /* in the header */
    bool is_too_large;            /* the events were dropped */
};

/* Returns the estimated memory of all watchers. */
uint64_t etcd_watch_memory_bytes(const struct api *api);
/* Returns true if the caller's memory share allows another watcher whose key and range_end total `key_bytes`. Otherwise
   counts a rejection. */
bool etcd_watch_is_allowed(const struct api *api, const struct caller *caller, size_t key_bytes);

#endif
