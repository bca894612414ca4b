/*
 * watch.h - the method Watch: its streams, and the events that they send. The store's registry (store/watch_registry.h)
 * has their watchers.
 *
 * Requests are answered at once (etcd/watch.c, a method of etcd/stream.h). Events are sent at the end of the host's
 * turn, by the pump:
 *
 *     changes of the turn ──▶ kv_watch_registry ──▶ etcd_watch_pump ──▶ etcd_stream_begin, _sent ──▶ client
 *
 * Events for several watchers of the same key or range are encoded once; only the watch id differs. If more than
 * ETCD_STREAM_WAITING_BYTES_MAX wait for a client, its stream gets no events until the client has read. Nothing is
 * queued for it, because the registry remembers how far each watcher is. Requests from this client also wait.
 *
 * A watcher of a short key takes less than 300 bytes, including its part of the registry. Events that are still to be
 * sent take none. The host's watch_memory_max is divided among the owners of the streams (base/shares.h). New watchers
 * above an owner's share are refused.
 */
#ifndef CORACLE_API_ETCD_WATCH_H
#define CORACLE_API_ETCD_WATCH_H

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
 * Sends new events, and some of the events that slow watchers have missed, as far as watch_iteration_begin allows. Call this
 * after the replog was stepped, and before clients are flushed. Returns true if there is more to send after
 * ETCD_WATCH_PUMP_BYTES_MAX or WORK_STEP_MAX. Then flush, and call this again, now or in the next turn.
 */
bool etcd_watch_pump(struct api *api);
/* Call this before the API ends. */
void etcd_watch_pump_free(struct api *api);
#define ETCD_WATCH_PUMP_BYTES_MAX (4u * 1024 * 1024)

/* The message for all watchers of a group (store/watch_registry.h). The watch id is sent between its two parts. */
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
/* Returns true if the caller may have one more watcher, whose key and range_end have `key_bytes` together. Else counts
   a refusal. */
bool etcd_watch_is_allowed(const struct api *api, const struct caller *caller, size_t key_bytes);

#endif
