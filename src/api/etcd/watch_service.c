#include "api/etcd/watch_service.h"

#include "api/audit/audit.h"
#include "api/etcd/kv_codec.h"
#include "api/etcd/stream.h"
#include "base/check.h"
#include "base/hash_table.h"
#include "base/mem.h"
#include "base/probe.h"
#include "base/random.h"
#include "base/work.h"
#include "codec/protobuf_message.h"
#include "proto/binary.h"
#include "proto/etcd/rpc.pb-c.h"

/* The watch ID of a response that isn't about one particular watch. */
#define ID_NONE (-1)
/* The cost of one delivery to a watcher, in the units of base/work.h, excluding the cost of copying the events. */
#define DELIVERY_WORK 600u
/* The rough size of a watch, here and in the registry, without its key. */
#define WATCH_BYTES 256
/* The most events in one message, in bytes. With its header, the message stays below CLIENT_MESSAGE_BYTES_MAX. Only
   fragments can carry a larger revision. */
#define MESSAGE_EVENTS_BYTES_MAX (1000u * 1024 * 1024)
/* If a stream has more watches, `coracle top` counts them under the prefix that they share. */
#define ITEMIZED_WATCHES_MAX 8u
/* How long a stream is eager: until Kubernetes may send its next progress request, and a little longer. */
#define EAGER_TIME (110 * TIME_NS_PER_MS)
/* After a round of notifications, the next round waits this long for each stream that was notified, but at most
   EAGER_TIME. So one stream is notified of up to 66 revisions a second, and four streams every 60 ms. */
#define EAGER_PAUSE_PER_STREAM (15 * TIME_NS_PER_MS)
/* A stream with more watches isn't eager, because each watch needs its own notification. Kubernetes' streams have one. */
#define EAGER_WATCHES_MAX 16u

/* A client's watcher. */
struct stream_watch {
    struct hash_link in_stream;
    struct watcher *watcher;
    int64_t id;
    store_revision start_revision;
    bool fragments;       /* large responses may be split into fragments */
    bool notifies;        /* the client requested periodic progress notifications */
    bool sent_since_tick; /* the watch got events since the last periodic progress notification was due */
};

/* A response that is being sent in parts. Until it is complete, the stream sends nothing else. */
struct large_response {
    struct watch_events *events; /* a reference; NULL if there is no such response */
    uint32_t sent_count;
    const struct stream_watch *watch;
    struct buffer header;
};

struct watch_stream {
    struct etcd_stream stream;
    struct etcd_watch_owner owner;
    struct hash_table watches; /* by id */
    uint32_t notifies_count;
    size_t shared_bytes; /* the keys of all watches have at least this common prefix */
    int64_t next_id;
    /* The highest start_revision of the stream's watches. Removing the watch that has it sets start_is_unsure; the
       value is then only an upper bound. */
    store_revision start_revision_max;
    bool start_is_unsure;
    store_revision sent_revision; /* the highest revision in a response header so far */
    uint64_t checked_users;       /* the value of auth_state_of when the watches were last authorized */
    time_ns notify_at;            /* when progress notifications are next due; 0 before the first tick */
    bool full;                    /* too much output is queued for the client */
    bool held;
    bool is_current; /* the request being handled has already waited for a read barrier */
    /* A create request that waits for memory, or to be authorized again after a read barrier; empty if there is none. */
    struct buffer late;
    bool late_is_due; /* it waits for no barrier, and is retried at the next tick or `drained` event */
    struct large_response large;

    bool is_eager;
    LIST_ENTRY(watch_stream) in_eager;
    time_ns eager_until;           /* 0 until the end of the loop iteration in which the request arrived */
    store_revision eager_revision; /* the live revision at its last request or round */
};

static struct watch_registry *watch_stream_hub_of(const struct watch_stream *stream)
{
    return kv_watch_registry(stream->stream.api->kv);
}

/* ---- a stream's watchers, by id ---- */

/* Clients choose the IDs, so the hash is seeded to prevent hash flooding. */
static uint64_t seed_of(const struct watch_stream *stream)
{
    return kv_hash_seed(stream->stream.api->kv);
}

static uint64_t hash_id(int64_t id, uint64_t seed)
{
    return random_mix((uint64_t)id ^ seed);
}

static uint64_t hash_watch(const struct hash_link *link, uint64_t seed)
{
    return hash_id(CONTAINER_OF(link, struct stream_watch, in_stream)->id, seed);
}

static struct stream_watch *watch_stream_find(const struct watch_stream *stream, int64_t id)
{
    struct hash_link *link = hash_table_chain(&stream->watches, hash_id(id, seed_of(stream)));
    for (; link != NULL; link = link->next) {
        struct stream_watch *watch = CONTAINER_OF(link, struct stream_watch, in_stream);
        if (watch->id == id) return watch;
    }
    return NULL;
}

/* Returns NULL after the last watch. The caller may remove the returned watch. */
static struct stream_watch *next_watch(const struct watch_stream *stream, struct hash_cursor *cursor)
{
    struct hash_link *link = hash_table_next(&stream->watches, cursor);
    return link != NULL ? CONTAINER_OF(link, struct stream_watch, in_stream) : NULL;
}

static int64_t watch_rough_bytes(const struct stream_watch *watch)
{
    struct bytes key, range_end;
    watcher_range(watch->watcher, &key, &range_end);
    return WATCH_BYTES + (int64_t)(key.size + range_end.size);
}

static void watch_stream_remove(struct watch_stream *stream, struct stream_watch *watch)
{
    hash_table_remove(&stream->watches, &watch->in_stream, hash_id(watch->id, seed_of(stream)));
    stream->notifies_count -= watch->notifies;
    if (watch->start_revision == stream->start_revision_max) stream->start_is_unsure = true;
    etcd_stream_count_memory(&stream->stream, -watch_rough_bytes(watch));
    watch_remove(watch_stream_hub_of(stream), watch->watcher);
    mem_free(watch);
}

/* ---- accounting ---- */

static void describe_watch(const struct watch_stream *stream, const struct stream_watch *watch, size_t key_bytes_max)
{
    struct bytes key, range_end;
    watcher_range(watch->watcher, &key, &range_end);
    load_describe(stream->stream.caller.load, LOAD_WATCH, bytes_of(key.data, min_u64(key.size, key_bytes_max)),
                  range_end);
}

static void count_open_watches(const struct watch_stream *stream)
{
    uint64_t seconds = load_watch_sample_s(stream->stream.caller.load), count = stream->watches.count;
    uint64_t batch = count > ITEMIZED_WATCHES_MAX ? count : 1;
    struct hash_cursor cursor = {0};
    for (; seconds > 0 && count > 0; count -= batch) {
        describe_watch(stream, next_watch(stream, &cursor), batch > 1 ? stream->shared_bytes : SIZE_MAX);
        load_count(stream->stream.caller.load, LOAD_WATCH_SECONDS, batch * seconds);
    }
}

static void count_watch_request(struct watch_stream *stream, const Etcdserverpb__WatchCreateRequest *request)
{
    struct load_call *load = stream->stream.caller.load;
    if (load == NULL) return;
    size_t shared = 0, max = min_u64(stream->shared_bytes, min_u64(request->key.len, load->key_bytes));
    while (shared < max && load->key[shared] == request->key.data[shared]) shared++;
    stream->shared_bytes = stream->watches.count > 0 ? shared : SIZE_MAX;
    load_describe(load, LOAD_WATCH, proto_bytes(request->key), proto_bytes(request->range_end));
    load_count_request(load);

    /* Watchers share their search of the history, so each is charged in advance, for at most one step. */
    int64_t behind =
        request->start_revision > 0 ? watch_live_revision(watch_stream_hub_of(stream)) - request->start_revision : 0;
    if (behind > 0)
        load_count(load, LOAD_WORK, min_u64((uint64_t)behind, WORK_STEP_MAX / WORK_KEY_VISIT) * WORK_KEY_VISIT);
}

/* ---- responses ---- */

static void watch_stream_hold_or_release(struct watch_stream *stream)
{
    bool held = stream->full || stream->late.size > 0;
    if (held == stream->held) return;
    stream->held = held;
    etcd_stream_hold(&stream->stream, held); /* resuming may deliver buffered requests before it returns */
}

/* Pauses a stream whose client reads too slowly, until its queued output has drained. */
static void watch_on_full(struct etcd_stream *base)
{
    struct watch_stream *stream = CONTAINER_OF(base, struct watch_stream, stream);
    if (stream->full) return;
    stream->full = true;
    watch_owner_pause(&stream->owner.registry);
    etcd_stream_await_drain(base);
    watch_stream_hold_or_release(stream);
}

static void stop_if_full(struct watch_stream *stream)
{
    if (etcd_stream_is_full(&stream->stream)) etcd_stream_full(&stream->stream);
}

struct watch_reply {
    int64_t id;
    store_revision revision; /* for the response header; 0 means the current revision */
    bool created;
    bool canceled;
    store_revision compact_revision;
    const char *reason; /* NULL if there is none */
};

static void track_sent_revision(struct watch_stream *stream, store_revision revision)
{
    if (revision > stream->sent_revision) stream->sent_revision = revision;
}

/* Sends a response without events. */
static void watch_stream_respond(struct watch_stream *stream, const struct watch_reply *response)
{
    if (stream->stream.finished) return;
    Etcdserverpb__WatchResponse message = ETCDSERVERPB__WATCH_RESPONSE__INIT;
    message.watch_id = response->id;
    message.created = response->created;
    message.canceled = response->canceled;
    message.compact_revision = response->compact_revision;
    if (response->reason != NULL) message.cancel_reason = (char *)response->reason;
    if (response->reason != NULL || response->compact_revision != 0)
        load_count(stream->stream.caller.load, LOAD_ERRORS, 1);

    struct buffer *out = etcd_stream_begin(&stream->stream);
    const struct api *api = stream->stream.api;
    struct etcd_header header = response->revision > 0 ? etcd_header_at(api, response->revision) : etcd_header_now(api);
    etcd_append_header(out, &header);
    protobuf_pack(&message.base, out);
    etcd_stream_sent(&stream->stream);
    work_add(DELIVERY_WORK);
    track_sent_revision(stream, header.revision);
    stop_if_full(stream);
}

/* Cancels a watch because of an auth error. Clients compare the cancel reason as a string, so it has the format of Go's
   gRPC errors. */
static void watch_stream_reject(struct watch_stream *stream, int64_t id, bool created, enum error error)
{
    enum etcd_error rejected = etcd_error_of(error);
    /* ERR_NOT_READY means that the stream's credentials were never verified, because authentication was still off on
       this node when the stream opened. Close the stream, so that the client reconnects and is authenticated. Do the
       same if the stream's user ID is gone, since no watch could ever be created on it again. */
    bool has_lost_user = error == ERR_BAD_AUTH_TOKEN && stream->stream.caller.user != 0;
    if (error == ERR_NOT_READY || (created && has_lost_user)) {
        etcd_stream_fail(&stream->stream, etcd_error_of(ERR_NOT_READY));
        return;
    }
    /* etcd never cancels a running watch, so no client depends on the text for that. */
    bool is_deleted =
        has_lost_user && permissions_lacks_certified_user(kv_users(stream->stream.api->kv), &stream->stream.caller);
    struct buffer reason = {0};
    buffer_append_format(&reason, "rpc error: code = %s desc = %s",
                         grpc_status_name(is_deleted ? GRPC_PERMISSION_DENIED : etcd_error_status(rejected)),
                         is_deleted ? ERROR_USER_DELETED_TEXT : etcd_error_text(rejected));
    watch_stream_respond(stream, &(struct watch_reply){
                                     .id = id, .created = created, .canceled = true, .reason = buffer_string(&reason)});
    buffer_free(&reason);
}

/* ---- requests ---- */

static unsigned classes_of(const Etcdserverpb__WatchCreateRequest *request)
{
    unsigned classes = request->prev_kv ? WATCH_PREVIOUS : 0;
    for (size_t i = 0; i < request->n_filters; i++) {
        if (request->filters[i] == ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NOPUT) classes |= WATCH_NO_PUT;
        if (request->filters[i] == ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NODELETE) {
            classes |= WATCH_NO_DELETE;
        }
    }
    return classes;
}

/* ---- permissions ---- */

/* Returns a number that changes whenever users or roles change, or authentication is switched on or off. The auth
   revision isn't enough for that, because `auth enable` doesn't increment it. */
static uint64_t auth_state_of(const struct users *users)
{
    return 2 * users->revision + users->enabled;
}

static enum error check_read(const struct watch_stream *stream, const struct caller *caller, struct bytes key,
                             struct bytes range_end)
{
    struct bytes first = bytes_of("", 1); /* the lowest possible key */
    return permissions_check_read(kv_users(stream->stream.api->kv), caller, key.size > 0 ? key : first, range_end);
}

/* Checks only the user's current permissions. An auth token with an outdated auth revision can't create a watch, but it
   doesn't end an existing one. */
static enum error reauthorize_watch(const struct watch_stream *stream, const struct stream_watch *watch)
{
    struct caller caller = stream->stream.caller;
    caller.token_revision = 0;
    struct bytes key, range_end;
    watcher_range(watch->watcher, &key, &range_end);
    return check_read(stream, &caller, key, range_end);
}

/* If users or roles have changed, cancels the watches that the caller may no longer read. */
static void reauthorize_watches(struct watch_stream *stream)
{
    uint64_t state = auth_state_of(kv_users(stream->stream.api->kv));
    if (state == stream->checked_users) return;
    stream->checked_users = state;
    work_add(stream->watches.count * (uint64_t)DELIVERY_WORK);
    struct hash_cursor cursor = {0};
    for (struct stream_watch *watch; (watch = next_watch(stream, &cursor)) != NULL;) {
        enum error rejected = reauthorize_watch(stream, watch);
        if (rejected == ERR_OK) continue;
        int64_t id = watch->id;
        watch_stream_remove(stream, watch);
        watch_stream_reject(stream, id, false, rejected);
    }
}

uint64_t etcd_watch_memory_bytes(const struct api *api)
{
    const struct watch_registry *registry = kv_watch_registry(api->kv);
    return watch_memory_bytes(registry) + watch_watcher_count(registry) * sizeof(struct stream_watch);
}

/* Creates a watcher and sets *out. Returns NULL, or the reason if the watcher can't be created. */
static const char *watch_stream_create(struct watch_stream *stream, const Etcdserverpb__WatchCreateRequest *request,
                                       struct stream_watch **out)
{
    if (request->start_revision < 0) return etcd_error_text(ETCD_ERROR_COMPACTED);

    struct stream_watch *watch = mem_alloc_zero(sizeof *watch);
    struct watch_options options = {
        .key = proto_bytes(request->key),
        .range_end = proto_bytes(request->range_end),
        .start_revision = request->start_revision,
        .classes = classes_of(request),
        .owner = &stream->owner.registry,
        .user = watch,
    };
    if (watch_add(watch_stream_hub_of(stream), &options, &watch->watcher) != ERR_OK) {
        mem_free(watch);
        return "mvcc: watcher range is empty";
    }
    watch->id = request->watch_id;
    if (watch->id == 0) {
        while (watch_stream_find(stream, stream->next_id) != NULL) stream->next_id++;
        watch->id = stream->next_id++;
    } else if (watch_stream_find(stream, watch->id) != NULL) {
        watch_remove(watch_stream_hub_of(stream), watch->watcher);
        mem_free(watch);
        return "mvcc: duplicate watch ID provided on the WatchStream";
    }
    etcd_stream_count_memory(&stream->stream, watch_rough_bytes(watch));
    watch->start_revision = request->start_revision;
    watch->fragments = request->fragment;
    watch->notifies = request->progress_notify;
    if (watch->start_revision > stream->start_revision_max) stream->start_revision_max = watch->start_revision;
    hash_table_insert(&stream->watches, &watch->in_stream, hash_watch, seed_of(stream));
    stream->notifies_count += watch->notifies;
    *out = watch;
    return NULL;
}

static void watch_stream_defer_request(struct watch_stream *stream)
{
    buffer_append(&stream->late, stream->stream.received.data, stream->stream.received.size);
    watch_stream_hold_or_release(stream);
}

static void watch_on_create(struct watch_stream *stream, const Etcdserverpb__WatchCreateRequest *request)
{
    enum error rejected =
        check_read(stream, &stream->stream.caller, proto_bytes(request->key), proto_bytes(request->range_end));
    /* This node's copy of the users and roles may be stale. So if the caller was denied, wait for a read barrier and
       check again. */
    if (rejected == ERR_DENIED && !stream->is_current) {
        watch_stream_defer_request(stream);
        etcd_stream_submit(&stream->stream, &(struct awaited_request){.wait = API_READ});
        return;
    }
    if (rejected == ERR_OK && client_memory_is_exceeded(&stream->stream.api->memory)) {
        if (!stream->is_current) api_count_rejection(stream->stream.api, stream->stream.caller.load, LIMIT_WATCHES);
        watch_stream_defer_request(stream);
        stream->late_is_due = true;
        return;
    }

    count_watch_request(stream, request);
    audit_watch(stream->stream.caller.audit, proto_bytes(request->key), proto_bytes(request->range_end), rejected);
    if (rejected != ERR_OK && request->start_revision >= 0) {
        watch_stream_reject(stream, ID_NONE, true, rejected);
        return;
    }
    struct stream_watch *watch = NULL;
    const char *reason = watch_stream_create(stream, request, &watch);
    if (watch != NULL && etcd_is_learner(stream->stream.api)) PROBE(LEARNER_WATCHED);
    int64_t id = watch == NULL ? ID_NONE : watch->id;
    watch_stream_respond(stream,
                         &(struct watch_reply){.id = id, .created = true, .canceled = watch == NULL, .reason = reason});
}

static void watch_on_cancel(struct watch_stream *stream, int64_t id)
{
    struct stream_watch *watch = watch_stream_find(stream, id);
    if (watch == NULL) return;
    watch_stream_remove(stream, watch);
    watch_stream_respond(stream, &(struct watch_reply){.id = id, .canceled = true});
}

/* Returns true if a progress notification would now have a lower revision than an earlier response on this stream. That
   happens while a batch of new events has been delivered to only some of its watchers, or only in part. */
static bool is_amid_batch(const struct watch_stream *stream)
{
    return stream->large.events != NULL || stream->sent_revision > watch_live_revision(watch_stream_hub_of(stream));
}

/* Returns true if the watcher has received all events so far, and its start revision isn't in the future. Only such a
   watcher gets progress notifications. */
static bool is_up_to_date(const struct watch_stream *stream, const struct stream_watch *watch)
{
    return watcher_is_synced(watch->watcher) && !is_amid_batch(stream) &&
           watch->start_revision <= watch_live_revision(watch_stream_hub_of(stream));
}

/* Returns true if every watch of the stream is up to date. Iterates over the watches only if start_is_unsure is set. */
static bool all_are_up_to_date(struct watch_stream *stream)
{
    if (!watch_owner_is_synced(&stream->owner.registry) || is_amid_batch(stream)) return false;
    store_revision revision = watch_live_revision(watch_stream_hub_of(stream));
    if (stream->start_revision_max <= revision) return true;
    if (!stream->start_is_unsure) return false;
    work_add_key_visits(stream->watches.count);
    stream->start_is_unsure = false;
    stream->start_revision_max = 0;
    struct hash_cursor cursor = {0};
    for (struct stream_watch *watch; (watch = next_watch(stream, &cursor)) != NULL;) {
        if (watch->start_revision > stream->start_revision_max) stream->start_revision_max = watch->start_revision;
    }
    return stream->start_revision_max <= revision;
}

/* Sends a progress notification, which guarantees that all events up to its revision were sent. That revision may be
   lower than the store's, because new events are sent only at the end of the loop iteration (etcd_watch_pump). */
static void respond_progress(struct watch_stream *stream, int64_t id)
{
    watch_stream_respond(stream,
                         &(struct watch_reply){.id = id, .revision = watch_live_revision(watch_stream_hub_of(stream))});
}

static bool may_be_eager(const struct watch_stream *stream)
{
    return stream->notifies_count > 0 && stream->watches.count <= EAGER_WATCHES_MAX;
}

static void stop_being_eager(struct watch_stream *stream)
{
    if (stream->is_eager) LIST_REMOVE(stream, in_eager);
    stream->is_eager = false;
}

static void become_eager(struct watch_stream *stream)
{
    stop_being_eager(stream);
    LIST_INSERT_HEAD(&stream->stream.api->eager_streams.list, stream, in_eager);
    stream->is_eager = true;
    stream->eager_until = 0;
    stream->eager_revision = watch_live_revision(watch_stream_hub_of(stream));
}

/* As in etcd, a progress request is ignored while any watcher of the stream lags, so the client must retry. */
static void watch_on_progress(struct watch_stream *stream)
{
    if (may_be_eager(stream)) become_eager(stream);
    if (stream->watches.count > 0 && all_are_up_to_date(stream)) respond_progress(stream, ID_NONE);
}

static void watch_on_request(struct etcd_stream *base, const void *unpacked)
{
    struct watch_stream *stream = CONTAINER_OF(base, struct watch_stream, stream);
    const Etcdserverpb__WatchRequest *request = unpacked;
    switch (request->request_union_case) {
    case ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST:
        watch_on_create(stream, request->create_request);
        break;
    case ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CANCEL_REQUEST:
        watch_on_cancel(stream, request->cancel_request->watch_id);
        break;
    case ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_PROGRESS_REQUEST:
        watch_on_progress(stream);
        break;
    default: /* ignore request types from later versions */
        break;
    }
}

static void watch_stream_retry_late(struct watch_stream *stream)
{
    struct buffer message = stream->late;
    stream->late = (struct buffer){0};
    stream->late_is_due = false;
    stream->is_current = true;
    etcd_stream_message(&stream->stream, buffer_bytes(&message));
    stream->is_current = false;
    buffer_free(&message);
    if (!stream->stream.finished) watch_stream_hold_or_release(stream);
}

static void watch_on_result(struct etcd_stream *base, uint64_t tag, const struct kv_result *result)
{
    /* Ignore a failed read barrier: the request is then authorized against this node's copy of the users. */
    (void)tag, (void)result;
    struct watch_stream *stream = CONTAINER_OF(base, struct watch_stream, stream);
    stream->late_is_due = true;
    if (stream->large.events == NULL) watch_stream_retry_late(stream);
}

/* ---- lists of events ---- */

/*
 * The events of a watch response that is too large to encode at once.
 *
 * A revision can be far larger than the request that caused it: `del --prefix` has an event for each key. The list
 * holds references to the store's records instead of copies, 8 bytes for each, and is encoded part by part. Watchers
 * that get the same events share one list.
 */
struct watch_events {
    uint32_t refs;
    bool has_previous;
    struct store_record **records; /* with has_previous, each is followed by its previous version, or NULL */
    uint32_t record_count, record_capacity;
    uint64_t bytes; /* the encoded size of all events */
};

/* Returns an empty list with one reference. With `has_previous`, the events include the keys' previous versions. */
static struct watch_events *watch_events_new(bool has_previous)
{
    struct watch_events *events = mem_alloc(sizeof *events);
    *events = (struct watch_events){.refs = 1, .has_previous = has_previous};
    return events;
}

/* Drops a reference, and frees the list with the last one. `events` may be NULL. */
static void watch_events_unref(struct watch_events *events)
{
    if (events == NULL || --events->refs > 0) return;
    for (uint32_t i = 0; i < events->record_count; i++) {
        if (events->records[i] != NULL) store_record_unref(events->records[i]);
    }
    mem_free(events->records);
    mem_free(events);
}

static void watch_events_add_record(struct watch_events *events, struct store_record *record)
{
    MEM_APPEND(events->records, events->record_count, events->record_capacity,
               record != NULL ? store_record_ref(record) : NULL);
}

/* Appends an event, and takes references to its records. `is_last` releases the list's spare capacity. */
static void watch_events_add(struct watch_events *events, const struct watch_event *event, bool is_last)
{
    watch_events_add_record(events, event->record);
    if (events->has_previous) watch_events_add_record(events, event->previous);
    events->bytes += etcd_event_size(event->record, events->has_previous ? event->previous : NULL);
    if (!is_last) return;

    events->record_capacity = events->record_count;
    events->records = mem_realloc(events->records, events->record_count * sizeof events->records[0]);
}

static struct watch_event watch_events_at(const struct watch_events *events, uint32_t index)
{
    if (!events->has_previous) return (struct watch_event){.record = events->records[index]};
    return (struct watch_event){.record = events->records[2 * index], .previous = events->records[2 * index + 1]};
}

static uint32_t watch_events_count(const struct watch_events *events)
{
    return events->has_previous ? events->record_count / 2 : events->record_count;
}

static store_revision watch_events_revision(const struct watch_events *events, uint32_t index)
{
    return watch_events_at(events, index).record->mod_revision;
}

/* Returns the end of the longest run of events from `first` on that fits into `bytes_max`. The run has at least one
   event, even if that is larger. */
static uint32_t watch_events_part_end(const struct watch_events *events, uint32_t first, uint64_t bytes_max)
{
    uint32_t end = first;
    for (uint64_t bytes = 0; end < watch_events_count(events); end++) {
        struct watch_event event = watch_events_at(events, end);
        bytes += etcd_event_size(event.record, event.previous);
        if (end > first && bytes > bytes_max) break;
    }
    return end;
}

/* Appends the events in [first, end) as fields of a WatchResponse. */
static void watch_events_encode(const struct watch_events *events, uint32_t first, uint32_t end, struct buffer *out)
{
    size_t size_before = out->size;
    for (uint32_t i = first; i < end; i++) {
        struct watch_event event = watch_events_at(events, i);
        etcd_append_event(out, event.record, event.previous);
    }
    work_add_key_visits(end - first);
    work_add_bytes(out->size - size_before);
}

/* ---- large responses ---- */

/* Returns the size above which a response is sent in parts. That is where etcd begins to fragment, unless the memory of
   all connections is too small for it: the conversion to JSON can triple the size. */
static uint64_t small_events_bytes_max(const struct api *api)
{
    const struct client_memory *memory = &api->memory;
    return min_u64(api->host->value_bytes_max,
                   client_memory_is_short(memory) ? client_memory_window_bytes(memory) : memory->minimum_bytes / 4);
}

static void large_response_free(struct large_response *large)
{
    watch_events_unref(large->events);
    buffer_free(&large->header);
    *large = (struct large_response){.events = NULL};
}

static void large_response_send_part(struct watch_stream *stream)
{
    struct large_response *large = &stream->large;
    const struct stream_watch *watch = large->watch;
    bool fragments_like_etcd = watch->fragments && !stream->stream.fragments_only_revisions;
    uint64_t bytes_max =
        fragments_like_etcd ? small_events_bytes_max(stream->stream.api) : etcd_stream_part_bytes(&stream->stream);
    if (stream->stream.caller.needs_whole_chunks) /* each part is an HTTP chunk */
        bytes_max = stream->stream.api->host->value_bytes_max;
    uint32_t first = large->sent_count, end = watch_events_part_end(large->events, first, bytes_max);
    bool is_last = end == watch_events_count(large->events);

    struct buffer *out = etcd_stream_begin(&stream->stream);
    if (watch->fragments) {
        bool continues = !is_last && (fragments_like_etcd || watch_events_revision(large->events, end - 1) ==
                                                                 watch_events_revision(large->events, end));
        etcd_append_watch_response(out, buffer_bytes(&large->header), watch->id, continues, bytes_of(NULL, 0));
    } else if (first == 0) {
        buffer_append(out, large->header.data, large->header.size);
    }
    watch_events_encode(large->events, first, end, out);
    etcd_stream_sent(&stream->stream);

    large->sent_count = end;
    if (is_last) large_response_free(large);
}

static void large_response_begin(struct watch_stream *stream, const struct stream_watch *watch,
                                 const struct etcd_watch_message *message)
{
    struct large_response *large = &stream->large;
    CHECK(large->events == NULL);
    message->large->refs++;
    *large = (struct large_response){.events = message->large, .watch = watch};
    if (watch->fragments) {
        buffer_set(&large->header, buffer_bytes(&message->header));
    } else {
        etcd_append_watch_response(&large->header, buffer_bytes(&message->header), watch->id, false, bytes_of(NULL, 0));
        etcd_stream_announce(&stream->stream, large->header.size + large->events->bytes);
    }
    watch_on_full(&stream->stream);
    large_response_send_part(stream);
}

/* A message that has begun can't be canceled. So if the user has lost the permission, the whole stream fails, with an
   error after which clients create their watches again. */
static void large_response_continue(struct watch_stream *stream)
{
    if (reauthorize_watch(stream, stream->large.watch) != ERR_OK) {
        etcd_stream_fail(&stream->stream, ETCD_ERROR_TIMEOUT);
        return;
    }
    large_response_send_part(stream);
    etcd_stream_await_drain(&stream->stream);
}

static void watch_on_drained(struct etcd_stream *base)
{
    struct watch_stream *stream = CONTAINER_OF(base, struct watch_stream, stream);
    if (stream->large.events != NULL) {
        large_response_continue(stream);
        return;
    }
    if (!stream->full) return;

    stream->full = false;
    watch_owner_resume(watch_stream_hub_of(stream), &stream->owner.registry);
    if (stream->late_is_due) {
        watch_stream_retry_late(stream);
    } else {
        watch_stream_hold_or_release(stream);
    }
}

/* ---- opening, ticks, closing ---- */

static void watch_on_open(struct etcd_stream *base)
{
    struct watch_stream *stream = CONTAINER_OF(base, struct watch_stream, stream);
    watch_owner_init(&stream->owner.registry);
    base->api->host->watch_streams++;
}

static void notify_all(struct watch_stream *stream)
{
    struct hash_cursor cursor = {0};
    for (struct stream_watch *watch; (watch = next_watch(stream, &cursor)) != NULL;) {
        if (!watch->notifies) continue;
        bool is_due = !watch->sent_since_tick && is_up_to_date(stream, watch);
        watch->sent_since_tick = false;
        if (is_due) respond_progress(stream, watch->id);
    }
}

static void watch_on_tick(struct etcd_stream *base, time_ns now)
{
    struct watch_stream *stream = CONTAINER_OF(base, struct watch_stream, stream);
    struct api_host *host = base->api->host;
    count_open_watches(stream);
    if (stream->large.events != NULL) return;
    reauthorize_watches(stream);
    if (stream->late_is_due) watch_stream_retry_late(stream);
    if (now < stream->notify_at || host->watch_progress_interval == 0) return;
    if (stream->notify_at != 0 && stream->notifies_count > 0) notify_all(stream);

    /* Add up to 10% of jitter, so that streams opened together don't all notify in the same iteration. Ticks are about a
       second apart, so any fraction of a second would delay the notification by a whole tick. */
    uint64_t jitter_s =
        random_mix(host->watch_ticks++) % (uint64_t)(host->watch_progress_interval / 10 / TIME_NS_PER_S + 1);
    stream->notify_at = now + host->watch_progress_interval + (time_ns)jitter_s * TIME_NS_PER_S;
}

static void watch_on_close(struct etcd_stream *base)
{
    struct watch_stream *stream = CONTAINER_OF(base, struct watch_stream, stream);
    struct hash_cursor cursor = {0};
    for (struct stream_watch *watch; (watch = next_watch(stream, &cursor)) != NULL;) watch_stream_remove(stream, watch);
    hash_table_free(&stream->watches);
    stop_being_eager(stream);
    buffer_free(&stream->late);
    large_response_free(&stream->large);
    base->api->host->watch_streams--;
}

/* A client resumes after the last revision that it was told of. For a quiet key, that may have been compacted. Each
   watch is told separately, because npm's etcd3 crashes on a notification for the whole stream. etcd sends
   none that the client hasn't asked for, so only those get one that are known to take it. */
static void watch_on_leave(struct etcd_stream *base)
{
    struct watch_stream *stream = CONTAINER_OF(base, struct watch_stream, stream);
    struct hash_cursor cursor = {0};
    for (struct stream_watch *watch; api_has_store(base->api) && (watch = next_watch(stream, &cursor)) != NULL;) {
        bool is_welcome = watch->notifies || base->caller.takes_progress;
        if (is_welcome && is_up_to_date(stream, watch)) respond_progress(stream, watch->id);
    }
}

/* There is no half_closed handler, because a client that has half-closed the stream still wants events. */
static const struct etcd_stream_kind etcd_watch = {.bytes = sizeof(struct watch_stream),
                                                   .open = watch_on_open,
                                                   .request = watch_on_request,
                                                   .result = watch_on_result,
                                                   .drained = watch_on_drained,
                                                   .full = watch_on_full,
                                                   .tick = watch_on_tick,
                                                   .leave = watch_on_leave,
                                                   .close = watch_on_close};

/* ---- events ---- */

/* Encodes the events of a delivery that has only one piece. Returns false if they are too large for that. */
static bool encode_small_delivery(const struct api *api, const struct watch_registry *registry,
                                  const struct watch_delivery *delivery, struct buffer *out)
{
    bool wants_previous = watcher_classes(delivery->watcher) & WATCH_PREVIOUS;
    uint64_t bytes_max = small_events_bytes_max(api);
    for (uint32_t i = 0; i < delivery->event_count; i++) {
        const struct watch_event *event = watch_event(registry, delivery->events[i]);
        etcd_append_event(out, event->record, wants_previous ? event->previous : NULL);
        if (out->size > bytes_max && delivery->event_count > 1) {
            work_add_bytes(out->size);
            buffer_clear(out);
            return false;
        }
    }
    return true;
}

/* Appends the delivery's events to `message`, which all watchers of the same group share (store/watch_registry.h).
   Skips events that were already encoded for another watcher. Returns true if the message is complete. */
static bool encode_delivery(const struct api *api, const struct watch_registry *registry,
                            const struct watch_delivery *delivery, struct etcd_watch_message *message)
{
    if (delivery->batch != message->batch || delivery->group != message->group) {
        message->batch = delivery->batch;
        message->group = delivery->group;
        message->event_count = 0;
        watch_events_unref(message->large);
        message->large = NULL;
        buffer_clear(&message->events);
        buffer_clear(&message->header);
    }
    if (message->event_count > delivery->events_before) return delivery->is_last;
    CHECK(message->event_count == delivery->events_before);
    if (message->large == NULL &&
        !(delivery->is_last && encode_small_delivery(api, registry, delivery, &message->events)))
        message->large = watch_events_new(watcher_classes(delivery->watcher) & WATCH_PREVIOUS);
    for (uint32_t i = 0; message->large != NULL && i < delivery->event_count; i++) {
        bool is_last = delivery->is_last && i + 1 == delivery->event_count;
        watch_events_add(message->large, watch_event(registry, delivery->events[i]), is_last);
    }
    message->event_count += delivery->event_count;
    work_add_key_visits(delivery->event_count);
    if (!delivery->is_last) return false;
    /* Choose the header's revision as etcd does: that of the last event for a watcher that is up to date, and the
       current revision for a watcher that catches up. But some clients take it for the revision up to which they have
       all events, so only the last part of a backlog may have it, and only as far as live watchers have got. */
    const struct watch_event *last = watch_event(registry, delivery->events[delivery->event_count - 1]);
    bool ends_backlog = !watcher_is_synced(delivery->watcher) && !delivery->is_behind;
    struct etcd_header header =
        etcd_header_at(api, ends_backlog ? watch_live_revision(registry) : last->record->mod_revision);
    etcd_append_header(&message->header, &header);
    message->revision = last->record->mod_revision;
    message->sent_revision = header.revision;
    return true;
}

static void send_events(struct watch_stream *stream, struct stream_watch *watch,
                        const struct etcd_watch_message *message)
{
    watch->sent_since_tick = true;
    track_sent_revision(stream, message->sent_revision);
    if (message->large != NULL) {
        large_response_begin(stream, watch, message);
        return;
    }
    struct buffer *out = etcd_stream_begin(&stream->stream);
    etcd_append_watch_response(out, buffer_bytes(&message->header), watch->id, false, buffer_bytes(&message->events));
    work_add_bytes(message->events.size);
    etcd_stream_sent(&stream->stream);
    stop_if_full(stream);
}

/* Cancels a watch whose next events were compacted, or are too large to send; `reason` is set in the second case.
   Either way, the client must read the keys again. */
static void cancel_compacted_watch(struct watch_stream *stream, struct stream_watch *watch,
                                   store_revision compact_revision, const char *reason)
{
    struct watch_reply response = {
        .id = watch->id, .canceled = true, .compact_revision = compact_revision, .reason = reason};
    watch_stream_remove(stream, watch);
    watch_stream_respond(stream, &response);
}

/* Passes one delivery of events to the watcher's owner. Returns the number of bytes that were sent. */
static size_t watch_stream_deliver(struct api *api, const struct watch_registry *registry,
                                   const struct watch_delivery *delivery)
{
    struct etcd_watch_owner *owner = CONTAINER_OF(watcher_owner(delivery->watcher), struct etcd_watch_owner, registry);
    if (owner->deliver != NULL) return owner->deliver(owner, registry, delivery);

    struct stream_watch *watch = watcher_user(delivery->watcher);
    struct watch_stream *stream = CONTAINER_OF(owner, struct watch_stream, owner);
    int64_t watch_id = watch->id;
    reauthorize_watches(stream);
    if (watch_stream_find(stream, watch_id) != watch) return 0;
    describe_watch(stream, watch, SIZE_MAX);
    struct load_step step = load_step_begin(api->load);
    if (stream->stream.finished) {
        watch_owner_pause(&owner->registry); /* the stream has finished, so deliver nothing more to it */
    } else if (delivery->compact_revision != 0) {
        cancel_compacted_watch(stream, watch, delivery->compact_revision, NULL);
    } else if (encode_delivery(api, registry, delivery, api->watch_message)) {
        const struct watch_events *large = api->watch_message->large;
        if (large != NULL && !watch->fragments && large->bytes > MESSAGE_EVENTS_BYTES_MAX) {
            api_count_rejection(api, stream->stream.caller.load, LIMIT_COST);
            cancel_compacted_watch(stream, watch, api->watch_message->revision + 1,
                                   "coracle: the events of one revision exceed 1000 MiB; watch with `fragment`");
            return 0;
        }
        api->host->watch_events += api->watch_message->event_count;
        send_events(stream, watch, api->watch_message);
        load_count(stream->stream.caller.load, LOAD_EVENTS, api->watch_message->event_count);
        load_step_end(stream->stream.caller.load, step);
        return large != NULL ? etcd_stream_waiting_bytes(&stream->stream) : api->watch_message->events.size;
    }
    return 0;
}

void etcd_watch_pump_free(struct api *api)
{
    if (api->watch_message == NULL) return;
    buffer_free(&api->watch_message->header);
    buffer_free(&api->watch_message->events);
    watch_events_unref(api->watch_message->large);
    mem_free(api->watch_message);
    api->watch_message = NULL;
}

bool etcd_watch_pump(struct api *api)
{
    struct watch_registry *registry = kv_watch_registry(api->kv);
    struct watch_delivery delivery;
    bool more = false;
    size_t sent_bytes = 0;
    uint64_t begun = work_done();
    while (!more && watch_next(registry, &delivery)) {
        if (api->watch_message == NULL) api->watch_message = mem_alloc_zero(sizeof *api->watch_message);
        work_add(DELIVERY_WORK);
        sent_bytes += watch_stream_deliver(api, registry, &delivery);
        more = sent_bytes >= ETCD_WATCH_PUMP_BYTES_MAX || work_done() - begun >= WORK_STEP_MAX;
    }
    if (!more) etcd_watch_pump_free(api);
    return more;
}

/* ---- eager streams ---- */

/* Returns true if a notification was sent. A slow reader gets none, so that none are queued for it. */
static bool notify_eager_stream(struct watch_stream *stream, store_revision revision)
{
    if (stream->eager_revision == revision || etcd_stream_waiting_bytes(&stream->stream) > 0) return false;
    stream->eager_revision = revision;

    bool has_sent = false;
    struct hash_cursor cursor = {0};
    work_add_key_visits(stream->watches.count);
    for (struct stream_watch *watch; (watch = next_watch(stream, &cursor)) != NULL;) {
        if (!watch->notifies || !is_up_to_date(stream, watch)) continue;
        PROBE(EAGER_PROGRESS);
        respond_progress(stream, watch->id);
        has_sent = true;
    }
    return has_sent;
}

time_ns etcd_watch_eager_deadline(const struct api *api)
{
    const struct eager_watch_streams *eager = &api->eager_streams;
    if (LIST_EMPTY(&eager->list) || !api_has_store(api)) return TIME_NS_NEVER;
    bool has_risen = watch_live_revision(kv_watch_registry(api->kv)) != eager->round_revision;
    return has_risen ? eager->next_round_at : TIME_NS_NEVER;
}

bool etcd_watch_notify_eager(struct api *api, time_ns now)
{
    struct eager_watch_streams *eager = &api->eager_streams;
    struct watch_stream *stream = LIST_FIRST(&eager->list), *next;
    for (; stream != NULL && stream->eager_until == 0; stream = LIST_NEXT(stream, in_eager))
        stream->eager_until = now + EAGER_TIME;
    if (now < etcd_watch_eager_deadline(api)) return false;

    /* In a crowd, the round ends early. The other clients still get a response to their next request. */
    uint64_t notified_count = 0, work_end = work_done() + WORK_STEP_MAX;
    eager->round_revision = watch_live_revision(kv_watch_registry(api->kv));
    for (stream = LIST_FIRST(&eager->list); stream != NULL && work_done() < work_end; stream = next) {
        next = LIST_NEXT(stream, in_eager);
        if (now < stream->eager_until && may_be_eager(stream)) {
            notified_count += notify_eager_stream(stream, eager->round_revision);
        } else {
            stop_being_eager(stream);
        }
    }

    bool has_ended_early = stream != NULL;
    time_ns pause = has_ended_early ? EAGER_TIME : (time_ns)notified_count * EAGER_PAUSE_PER_STREAM;
    eager->next_round_at = now + time_earlier(pause, EAGER_TIME);
    return notified_count > 0;
}

/* ---- the service ---- */

static const struct etcd_method methods[] = {
    {ETCD_METHOD(etcdserverpb, "Watch/Watch", "watch", watch), .stream = &etcd_watch, .resumes = true},
};
const struct etcd_service etcd_watch_service = {methods, ARRAY_COUNT(methods), .is_sheddable = true};
