/*
 * Observe: sends an election's current leader, and then each proclamation and each new leader.
 *
 * While there is a leader, its key is watched until it is deleted. While there is none, the entire queue is watched.
 * The next leader is always read from the store, so a candidate that is only waiting is never reported.
 */
#include "api/etcd/place.h"
#include "api/etcd/stream.h"
#include "api/etcd/watch.h"
#include "proto/etcd/v3election.pb-c.h"

struct observation {
    struct etcd_stream stream;
    struct etcd_watch_owner owner;
    struct watcher *watcher;  /* NULL until the election was read */
    bool has_leader;          /* there is a leader, and the watcher is on its key */
    store_revision last_sent; /* the revision of this leader's last sent proclamation, or 0 */
    struct buffer prefix;
};

static struct watch_registry *observe_hub_of(const struct observation *observation)
{
    return kv_watch_registry(observation->stream.api->kv);
}

static void observe_watch_range(struct observation *observation, struct bytes key, struct bytes range_end,
                                unsigned classes)
{
    if (observation->watcher != NULL) watch_remove(observe_hub_of(observation), observation->watcher);
    observation->watcher = NULL;
    struct watch_options options = {
        .key = key, .range_end = range_end, .classes = classes, .owner = &observation->owner.registry};
    enum error error = watch_add(observe_hub_of(observation), &options, &observation->watcher);
    if (error != ERR_OK) {
        etcd_stream_finish(&observation->stream, GRPC_UNKNOWN, etcd_error_text(etcd_error_of(error)));
    }
}

static void observe_on_full(struct etcd_stream *stream)
{
    struct observation *observation = CONTAINER_OF(stream, struct observation, stream);
    if (observation->owner.registry.paused) return;
    watch_owner_pause(&observation->owner.registry);
    etcd_stream_await_drain(stream, ETCD_STREAM_WAITING_BYTES_MAX / 2);
}

static void send_leader(struct observation *observation, const struct store_record *record, store_revision revision)
{
    /* After a compaction, a record that was already sent may be read again. */
    if (record->mod_revision == observation->last_sent) return;
    observation->last_sent = record->mod_revision;
    struct buffer *out = etcd_stream_begin(&observation->stream);
    struct etcd_header header = etcd_header_at(observation->stream.api, revision);
    etcd_append_header(out, &header);
    etcd_append_kv(out, 2, record);
    etcd_stream_sent(&observation->stream);
    if (etcd_stream_waiting_bytes(&observation->stream) > ETCD_STREAM_WAITING_BYTES_MAX) {
        etcd_stream_full(&observation->stream);
    }
}

static void follow_leader(struct observation *observation, const struct store_record *leader, store_revision revision)
{
    observation->has_leader = true;
    observe_watch_range(observation, store_record_key(leader), bytes_of(NULL, 0), 0);
    if (!observation->stream.finished) send_leader(observation, leader, revision);
}

/* Reads the current leader, and watches for changes from the current revision. */
static void read_current_leader(struct observation *observation)
{
    const struct store *store = kv_store(observation->stream.api->kv);
    struct bytes prefix = buffer_bytes(&observation->prefix);
    const struct store_record *leader = wait_queue_first(store, prefix);
    if (leader != NULL) {
        follow_leader(observation, leader, store_current_revision(store));
        return;
    }
    observation->has_leader = false;
    struct buffer end = {0};
    wait_queue_end(prefix, &end);
    observe_watch_range(observation, prefix, buffer_bytes(&end), WATCH_NO_DELETE);
    buffer_free(&end);
}

static void observe_on_event(struct etcd_watch_owner *owner, const struct watch_registry *registry,
                             const struct watch_delivery *delivery)
{
    struct observation *observation = CONTAINER_OF(owner, struct observation, owner);
    const struct etcd_stream *stream = &observation->stream;
    if (stream->finished) return;
    enum error rejected = wait_queue_check(stream->api, &stream->caller, buffer_bytes(&observation->prefix));
    if (rejected != ERR_OK) {
        etcd_stream_finish(&observation->stream, GRPC_UNKNOWN, etcd_error_text(etcd_error_of(rejected)));
        return;
    }
    if (!observation->has_leader || delivery->compact_revision != 0) {
        read_current_leader(observation);
        return;
    }
    for (uint32_t i = 0; i < delivery->event_count; i++) {
        const struct store_record *record = watch_event(registry, delivery->events[i])->record;
        if (store_record_is_tombstone(record)) {
            observation->last_sent = 0;
            read_current_leader(observation); /* this reads the later changes, too */
            return;
        }
        send_leader(observation, record, record->mod_revision);
    }
}

static void observe_on_request(struct etcd_stream *stream, const void *request)
{
    struct observation *observation = CONTAINER_OF(stream, struct observation, stream);
    const ProtobufCBinaryData *name = &((const V3electionpb__LeaderRequest *)request)->name;
    wait_queue_prefix(bytes_of(name->data, name->len), &observation->prefix);
    etcd_stream_report_memory(stream, observation->prefix.capacity);
    etcd_stream_submit(stream, &(struct awaited_request){.wait = API_READ});
}

static void observe_on_result(struct etcd_stream *stream, uint64_t tag, const struct kv_result *result)
{
    (void)tag;
    struct observation *observation = CONTAINER_OF(stream, struct observation, stream);
    enum error error = result->error;
    if (error == ERR_OK) error = wait_queue_check(stream->api, &stream->caller, buffer_bytes(&observation->prefix));
    if (error == ERR_OK) {
        read_current_leader(observation);
    } else {
        etcd_stream_finish(stream, GRPC_UNKNOWN, etcd_error_text(etcd_error_of(error)));
    }
}

static void observe_on_drained(struct etcd_stream *stream)
{
    struct observation *observation = CONTAINER_OF(stream, struct observation, stream);
    watch_owner_resume(observe_hub_of(observation), &observation->owner.registry);
}

static void observe_on_open(struct etcd_stream *stream)
{
    struct observation *observation = CONTAINER_OF(stream, struct observation, stream);
    watch_owner_init(&observation->owner.registry);
    observation->owner.deliver = observe_on_event;
}

static void observe_on_close(struct etcd_stream *stream)
{
    struct observation *observation = CONTAINER_OF(stream, struct observation, stream);
    if (observation->watcher != NULL) watch_remove(observe_hub_of(observation), observation->watcher);
    buffer_free(&observation->prefix);
}

const struct etcd_stream_kind etcd_observe = {.bytes = sizeof(struct observation),
                                              .open = observe_on_open,
                                              .request = observe_on_request,
                                              .result = observe_on_result,
                                              .drained = observe_on_drained,
                                              .full = observe_on_full,
                                              .close = observe_on_close};
