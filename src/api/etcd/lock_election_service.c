/*
 * lock_election_service.c - the Lock and Election services. Both use a wait queue of keys, compatible with etcd's Go
 * package `concurrency`.
 *
 *      name/7f01   created at 5    the first waiter: holds the lock, or is the leader
 *      name/7f09   created at 8    waits until its predecessor is deleted
 *      name/6b22   created at 9    waits, too
 *
 * A waiter's key is the name, a slash, and the ID of its lease in hexadecimal. The Go package uses the same keys, so
 * its clients and the clients of these services share one queue.
 *
 * These services ignore other keys below the name, such as those of a lock "name/other", while the Go package waits for
 * those keys, too. Mutual exclusion still holds, because a waiter that is the oldest of all keys is also the oldest
 * waiter.
 *
 * Finding a call's place in the queue scans all keys below the name. That never happens while a watch event is delivered:
 * one event may wake thousands of calls, and the events of all other watchers would wait for their scans. A call that is
 * woken yields instead, so that the scan counts against its own client's share of the time (server/scheduler.h).
 */
#include "api/api.h"

#include <inttypes.h>

#include "api/etcd/etcd.h"
#include "api/etcd/stream.h"
#include "api/etcd/watch_service.h"
#include "base/hex.h"
#include "codec/protobuf_message.h"
#include "proto/binary.h"
#include "proto/etcd/v3election.pb-c.h"
#include "proto/etcd/v3lock.pb-c.h"

/* Appends "name/", the prefix of all keys in the queue. */
static void wait_queue_prefix(struct bytes name, struct buffer *out)
{
    if (name.size > 0) buffer_append(out, name.data, name.size);
    buffer_append_byte(out, '/');
}

/* Appends the key of the waiter with this lease. Like etcd, formats the lease as a signed number. */
static void wait_queue_key(struct bytes prefix, uint64_t lease, struct buffer *out)
{
    buffer_append(out, prefix.data, prefix.size);
    bool is_negative = (int64_t)lease < 0;
    buffer_append_format(out, "%s%" PRIx64, is_negative ? "-" : "", is_negative ? 0 - lease : lease);
}

/* Appends the end of the range of keys that begin with the prefix. */
static void wait_queue_end(struct bytes prefix, struct buffer *out)
{
    buffer_append(out, prefix.data, prefix.size);
    out->data[out->size - 1]++; /* '/' becomes '0' */
}

/* Returns ERR_OK if the caller may read the entire queue, which waiting requires. Otherwise returns an error from
   kv/users.h. */
static enum error wait_queue_check(const struct api *api, const struct caller *caller, struct bytes prefix)
{
    struct buffer end = {0};
    wait_queue_end(prefix, &end);
    enum error error = permissions_check_read(kv_users(api->kv), caller, prefix, buffer_bytes(&end));
    buffer_free(&end);
    return error;
}

/* Call it once a call is authorized. From then on, only its user's permissions count, and not whether other users or
   roles have changed since its JSON Web Token was issued. */
static void accept_auth_token(struct etcd_stream *stream)
{
    stream->caller.token_revision = 0;
}

/* Returns true if the prefix, with which the key must begin, is followed by a lease ID as wait_queue_key formats it. */
static bool is_waiter_key(struct bytes prefix, struct bytes key)
{
    struct bytes text = bytes_of(key.data + prefix.size, key.size - prefix.size);
    if (text.size > 0 && text.data[0] == '-') text = bytes_of(text.data + 1, text.size - 1);
    uint64_t lease;
    return hex_decode_number(text, &lease);
}

/* Returns the oldest waiter if `before` is 0. Otherwise returns the newest waiter that was created before revision
   `before`. Scans the entire queue. */
static const struct store_record *find_waiter_key(const struct store *store, struct bytes prefix, store_revision before)
{
    struct buffer end = {0};
    wait_queue_end(prefix, &end);
    struct store_cursor cursor;
    store_cursor_open(&cursor, prefix, buffer_bytes(&end), 0);
    const struct store_record *best = NULL;
    while (!cursor.done) {
        const struct store_record *batch[64];
        size_t count = store_cursor_next(store, &cursor, batch, ARRAY_COUNT(batch));
        for (size_t i = 0; i < count; i++) {
            if (!is_waiter_key(prefix, store_record_key(batch[i]))) continue;
            store_revision created = store_record_create_revision(batch[i]);
            store_revision chosen = best != NULL ? store_record_create_revision(best) : 0;
            bool is_better = before == 0 ? created < chosen : created < before && created > chosen;
            if (is_better || (before == 0 && best == NULL)) best = batch[i];
        }
    }
    store_cursor_close(&cursor);
    buffer_free(&end);
    return best;
}

const struct store_record *wait_queue_first(const struct store *store, struct bytes prefix)
{
    return find_waiter_key(store, prefix, 0);
}

const struct store_record *wait_queue_before(const struct store *store, struct bytes prefix, store_revision created)
{
    return find_waiter_key(store, prefix, created);
}

/* Returns a command that executes `op` only if the key's create revision is still `created`. */
static struct entry *wait_queue_change(struct bytes key, store_revision created, struct txn_op *op)
{
    struct txn_compare same = {.result = COMPARE_EQUAL, .target = COMPARE_CREATE, .key = key, .number = created};
    struct txn txn = {.compares = &same, .compare_count = 1, .success = op, .success_count = 1};
    return command_encode(&(struct command){COMMAND_TXN, .txn = txn});
}

/*
 * Lock and Campaign. A call adds its key to the queue, and responds once that key is the first.
 *
 *      (no lease given) GRANT ──▶ ENTER ──▶ WAIT ──▶ CONFIRM ──▶ DONE
 *                                   └── no predecessor ───────────▶
 *
 * A waiting call watches two keys. It watches its predecessor's key, so that releasing the lock wakes only one call. It
 * also watches its own key, so that it fails when its lease expires. After the wait, a read barrier confirms that the
 * call's key still exists, because this member may have applied the release late. A caller that has lost its
 * permissions by then gets an error.
 *
 * A canceled call deletes its key, unless another call has taken the key over. A takeover happens when a client retries
 * on another node with the same lease, before the first node notices the disconnect. To make it detectable, a call that
 * finds its key already present writes the key again, and a call deletes the key only if it is unchanged since that
 * call's own write.
 */

/* The TTL of the lease that is granted if the client supplies none, as in etcd. It is never renewed. */
#define LEASE_TTL_S 60

enum waiter_step { GRANT, ENTER, WAIT, CONFIRM, DONE /* the response was sent */ };

struct waiter {
    struct etcd_stream stream;
    struct etcd_watch_owner owner;
    /* The watchers of this call's key and of its predecessor's key; NULL except in WAIT, and NULL once woken. */
    struct watcher *own, *before;
    enum waiter_step step;
    bool campaigns;  /* true for a Campaign call, false for a Lock call */
    bool owns_lease; /* the client gave no lease, so this call has proposed to grant one */
    bool is_unsure;  /* the put of this call's key is in flight, or its outcome is unknown */
    uint64_t lease;
    store_revision requested; /* the store's revision just before this call proposed the put of its key */
    store_revision entered;   /* the revision at which this call wrote the key */
    store_revision created;   /* the revision at which the key was created; 0 if not known yet */
    struct buffer prefix, key, value;
};

static void fail_as_unknown(struct etcd_stream *stream, enum error error)
{
    etcd_stream_finish(stream, GRPC_UNKNOWN, etcd_error_text(etcd_error_of(error)));
}

/* ---- responses ---- */

static void append_leader(const struct waiter *waiter, struct buffer *out)
{
    V3electionpb__LeaderKey leader = V3ELECTIONPB__LEADER_KEY__INIT;
    leader.name = proto_binary(bytes_of(waiter->prefix.data, waiter->prefix.size - 1));
    leader.key = proto_binary(buffer_bytes(&waiter->key));
    leader.rev = waiter->created;
    leader.lease = (int64_t)waiter->lease;

    V3electionpb__CampaignResponse response = V3ELECTIONPB__CAMPAIGN_RESPONSE__INIT;
    response.leader = &leader;
    protobuf_pack(&response.base, out);
}

/* Tells the client that it holds the lock, or is the leader. The response has a fencing token, a number that increases
   from holder to holder: the header's revision for a lock, and leader.rev for an election. */
static void waiter_respond(struct waiter *waiter, store_revision revision)
{
    waiter->step = DONE;
    struct buffer *out = etcd_stream_begin(&waiter->stream);
    struct etcd_header header = etcd_header_at(waiter->stream.api, waiter->campaigns ? waiter->entered : revision);
    etcd_append_header(out, &header);
    if (waiter->campaigns) {
        append_leader(waiter, out);
    } else {
        V3lockpb__LockResponse response = V3LOCKPB__LOCK_RESPONSE__INIT;
        response.key = proto_binary(buffer_bytes(&waiter->key));
        protobuf_pack(&response.base, out);
    }
    etcd_stream_sent(&waiter->stream);
    etcd_stream_finish(&waiter->stream, GRPC_OK, "");
}

/* ---- waiting ---- */

static const struct store *waiter_store_of(const struct waiter *waiter)
{
    return kv_store(waiter->stream.api->kv);
}

/* Returns true if the caller is still authorized, and the call's key still exists. Otherwise fails the call. */
static bool waiter_validate(struct waiter *waiter)
{
    const struct api *api = waiter->stream.api;
    const struct caller *caller = &waiter->stream.caller;
    struct bytes key = buffer_bytes(&waiter->key);
    enum error rejected = wait_queue_check(api, caller, buffer_bytes(&waiter->prefix));
    if (rejected == ERR_OK) rejected = permissions_check_write(kv_users(api->kv), caller, key, bytes_of(NULL, 0));
    if (rejected != ERR_OK) {
        fail_as_unknown(&waiter->stream, rejected);
        return false;
    }

    const struct store_record *record;
    if (store_get(waiter_store_of(waiter), key, 0, &record) != ERR_OK ||
        store_record_create_revision(record) != waiter->created) {
        /* The key is gone: the lease has expired, or a client has deleted the key. */
        waiter->created = 0;
        etcd_stream_finish(&waiter->stream, GRPC_UNKNOWN,
                           waiter->campaigns ? "election: not leader" : "mutex: session is expired");
        return false;
    }
    return true;
}

static void stop_watching(struct waiter *waiter, struct watcher **watcher)
{
    if (*watcher != NULL) watch_remove(kv_watch_registry(waiter->stream.api->kv), *watcher);
    *watcher = NULL;
}

/* Watches for the key's deletion after the current revision. */
static bool watch_for_delete(struct waiter *waiter, struct bytes key, struct watcher **watcher)
{
    struct watch_options options = {.key = key, .classes = WATCH_NO_PUT, .owner = &waiter->owner.registry};
    enum error error = watch_add(kv_watch_registry(waiter->stream.api->kv), &options, watcher);
    if (error != ERR_OK) fail_as_unknown(&waiter->stream, error);
    return error == ERR_OK;
}

/* Finds this call's position in the queue. If there is a predecessor, waits for it. If there is none, responds, but
   first confirms with a read barrier if the call had been waiting. */
static void waiter_advance(struct waiter *waiter)
{
    if (!waiter_validate(waiter)) return;
    const struct store *store = waiter_store_of(waiter);
    const struct store_record *before = wait_queue_before(store, buffer_bytes(&waiter->prefix), waiter->created);
    if (before != NULL) {
        waiter->step = WAIT;
        if (!watch_for_delete(waiter, store_record_key(before), &waiter->before)) return;
        watch_for_delete(waiter, buffer_bytes(&waiter->key), &waiter->own);
    } else if (waiter->step == WAIT) {
        waiter->step = CONFIRM;
        etcd_stream_submit(&waiter->stream, &(struct awaited_request){.wait = API_READ});
    } else {
        waiter_respond(waiter, store_current_revision(store));
    }
}

/* Called when the call's key or its predecessor's key was deleted, or when a watcher missed events because of a
   compaction. */
static size_t queue_on_event(struct etcd_watch_owner *owner, const struct watch_registry *registry,
                             const struct watch_delivery *delivery)
{
    (void)registry;
    (void)delivery;
    struct waiter *waiter = CONTAINER_OF(owner, struct waiter, owner);
    stop_watching(waiter, &waiter->before);
    stop_watching(waiter, &waiter->own);
    if (!waiter->stream.finished) etcd_stream_submit(&waiter->stream, &(struct awaited_request){.wait = API_YIELD});
    return 0;
}

/* ---- enqueueing ---- */

static void waiter_propose(struct waiter *waiter, const struct command *command)
{
    struct awaited_request awaited_request = {.wait = API_PROPOSE, .propose.command = command_encode(command)};
    etcd_stream_submit(&waiter->stream, &awaited_request);
}

/* Returns the text for a request with this key that exceeds a size limit. */
static const char *size_error_text(struct bytes key)
{
    return etcd_error_text(key.size > STORE_KEY_BYTES_MAX ? ETCD_ERROR_KEY_TOO_LARGE : ETCD_ERROR_REQUEST_TOO_LARGE);
}

static void waiter_enqueue(struct waiter *waiter)
{
    waiter->step = ENTER;
    wait_queue_key(buffer_bytes(&waiter->prefix), waiter->lease, &waiter->key);
    struct bytes key = buffer_bytes(&waiter->key);
    struct txn_compare is_new = {.result = COMPARE_EQUAL, .target = COMPARE_CREATE, .key = key};
    struct txn_op put = {.kind = TXN_PUT,
                         .put = {.key = key, .value = buffer_bytes(&waiter->value), .lease = waiter->lease}};
    struct txn_op put_again = put;
    put_again.put.want_previous = true;
    struct command command = {COMMAND_TXN, .txn = {.compares = &is_new,
                                                   .compare_count = 1,
                                                   .success = &put,
                                                   .success_count = 1,
                                                   .failure = &put_again,
                                                   .failure_count = 1}};
    if (key.size > STORE_KEY_BYTES_MAX || command_bytes(&command) > api_command_bytes_max(waiter->stream.api->host)) {
        api_count_rejection(waiter->stream.api, waiter->stream.caller.load, LIMIT_REQUEST_SIZE);
        etcd_stream_finish(&waiter->stream, GRPC_UNKNOWN, size_error_text(key));
        return;
    }
    waiter->requested = store_current_revision(waiter_store_of(waiter));
    waiter->is_unsure = true;
    waiter_propose(waiter, &command);
}

static void waiter_on_enqueued(struct waiter *waiter, const struct kv_result *result)
{
    const struct txn_response *txn = &result->outcome->response;
    accept_auth_token(&waiter->stream);
    waiter->is_unsure = false;
    waiter->entered = waiter->created = result->revision;
    /* If a key for this lease already existed, it keeps its position in the queue. */
    if (!txn->succeeded) waiter->created = store_record_create_revision(txn->responses[0].records[0]);
    buffer_free(&waiter->value); /* the value is no longer needed, and the call may now wait for days */
    waiter_advance(waiter);
}

static void queue_on_result(struct etcd_stream *stream, uint64_t tag, const struct kv_result *result)
{
    (void)tag;
    struct waiter *waiter = CONTAINER_OF(stream, struct waiter, stream);
    if (result->error != ERR_OK) {
        bool may_have_happened = result->error == ERR_TIMEOUT || result->error == ERR_LEADER_CHANGED;
        if (!may_have_happened && waiter->step == GRANT) waiter->owns_lease = false;
        if (!may_have_happened) waiter->is_unsure = false;
        struct buffer text = {0};
        etcd_stream_finish(&waiter->stream, GRPC_UNKNOWN, etcd_explain_result(result, &text));
        buffer_free(&text);
        return;
    }
    switch (waiter->step) {
    case GRANT:
        waiter_enqueue(waiter);
        break;
    case ENTER:
        waiter_on_enqueued(waiter, result);
        break;
    case WAIT:
        waiter_advance(waiter);
        break;
    case CONFIRM:
        if (waiter_validate(waiter)) waiter_respond(waiter, result->revision);
        break;
    case DONE:
        break;
    }
}

/* ---- opening and closing ---- */

static void waiter_begin(struct waiter *waiter, struct bytes name, int64_t lease, struct bytes value)
{
    struct api *api = waiter->stream.api;
    wait_queue_prefix(name, &waiter->prefix);
    load_describe(waiter->stream.caller.load, LOAD_OTHER, buffer_bytes(&waiter->prefix), bytes_of(NULL, 0));
    if (value.size > 0) buffer_append(&waiter->value, value.data, value.size);
    waiter->lease = (uint64_t)lease;
    if (lease != 0) {
        waiter_enqueue(waiter);
        return;
    }
    waiter->owns_lease = true;
    waiter->lease = kv_new_lease_id(api->kv, ++api->host->lease_ids);
    waiter_propose(waiter,
                   &(struct command){COMMAND_LEASE_GRANT, .grant = {waiter->lease, LEASE_TTL_S, .key_bound = false}});
}

static void queue_on_lock(struct etcd_stream *stream, const void *unpacked)
{
    const V3lockpb__LockRequest *request = unpacked;
    waiter_begin(CONTAINER_OF(stream, struct waiter, stream), proto_bytes(request->name), request->lease,
                 bytes_of(NULL, 0));
}

static void queue_on_campaign(struct etcd_stream *stream, const void *unpacked)
{
    const V3electionpb__CampaignRequest *request = unpacked;
    struct waiter *waiter = CONTAINER_OF(stream, struct waiter, stream);
    waiter->campaigns = true;
    waiter_begin(waiter, proto_bytes(request->name), request->lease, proto_bytes(request->value));
}

static void queue_on_open(struct etcd_stream *stream)
{
    struct waiter *waiter = CONTAINER_OF(stream, struct waiter, stream);
    watch_owner_init(&waiter->owner.registry);
    waiter->owner.deliver = queue_on_event;
}

/* Returns the command that removes this call's key from the queue, or NULL if none is needed. If the outcome of this
   call's put is unknown, the key might belong to another call with the same lease. The command then deletes the key
   only if the key was created after the put was proposed, and was written exactly once. */
static struct entry *command_to_leave(const struct waiter *waiter)
{
    if (waiter->step == DONE) return NULL;
    if (waiter->owns_lease) return command_encode(&(struct command){COMMAND_LEASE_REVOKE, .revoke = waiter->lease});
    if (waiter->created == 0 && !waiter->is_unsure) return NULL;
    struct bytes key = buffer_bytes(&waiter->key);
    struct txn_op delete = {.kind = TXN_DELETE, .delete = {.key = key}};
    struct txn_compare is_own[] = {
        {.result = COMPARE_EQUAL, .target = COMPARE_MOD, .key = key, .number = waiter->entered},
    };
    struct txn_compare may_be_own[] = {
        {.result = COMPARE_GREATER, .target = COMPARE_CREATE, .key = key, .number = waiter->requested},
        {.result = COMPARE_EQUAL, .target = COMPARE_VERSION, .key = key, .number = 1},
    };
    struct txn txn = {.compares = waiter->is_unsure ? may_be_own : is_own,
                      .compare_count = waiter->is_unsure ? ARRAY_COUNT(may_be_own) : ARRAY_COUNT(is_own),
                      .success = &delete,
                      .success_count = 1};
    return command_encode(&(struct command){COMMAND_TXN, .txn = txn});
}

static void queue_on_close(struct etcd_stream *stream)
{
    struct waiter *waiter = CONTAINER_OF(stream, struct waiter, stream);
    stop_watching(waiter, &waiter->before);
    stop_watching(waiter, &waiter->own);
    struct entry *command = command_to_leave(waiter);
    /* It isn't repeated if it fails. By then, the client may hold the lock with the same key. */
    if (command != NULL) etcd_stream_propose_on_close(stream, command);
    buffer_free(&waiter->prefix);
    buffer_free(&waiter->key);
    buffer_free(&waiter->value);
}

static const struct etcd_stream_kind etcd_lock = {.bytes = sizeof(struct waiter),
                                                  .open = queue_on_open,
                                                  .request = queue_on_lock,
                                                  .result = queue_on_result,
                                                  .close = queue_on_close};

static const struct etcd_stream_kind etcd_campaign = {.bytes = sizeof(struct waiter),
                                                      .open = queue_on_open,
                                                      .request = queue_on_campaign,
                                                      .result = queue_on_result,
                                                      .close = queue_on_close};

/*
 * Observe: sends an election's current leader, and then each proclamation and each new leader.
 *
 * While there is a leader, its key is watched until it is deleted. While there is none, the entire queue is watched.
 * The next leader is always read from the store, so a candidate that is only waiting is never reported.
 */

struct observation {
    struct etcd_stream stream;
    struct etcd_watch_owner owner;
    struct watcher *watcher; /* NULL while the call waits to read the election's keys */
    bool has_leader;         /* the election has a leader, and `watcher` watches the leader's key */
    /* The modification revision of the leader's key when it was last sent to the client, or 0. */
    store_revision last_sent;
    struct buffer prefix;
};

static struct watch_registry *observe_hub_of(const struct observation *observation)
{
    return kv_watch_registry(observation->stream.api->kv);
}

static void observe_watch_range(struct observation *observation, struct bytes key, struct bytes range_end,
                                unsigned classes)
{
    struct watch_options options = {
        .key = key, .range_end = range_end, .classes = classes, .owner = &observation->owner.registry};
    enum error error = watch_add(observe_hub_of(observation), &options, &observation->watcher);
    if (error != ERR_OK) fail_as_unknown(&observation->stream, error);
}

static void observe_on_full(struct etcd_stream *stream)
{
    struct observation *observation = CONTAINER_OF(stream, struct observation, stream);
    if (observation->owner.registry.paused) return;
    watch_owner_pause(&observation->owner.registry);
    etcd_stream_await_drain(stream);
}

/* Returns the size of the response. */
static size_t send_leader(struct observation *observation, const struct store_record *record, store_revision revision)
{
    /* Don't send the same version twice. The leader's key is read again after a compaction, and may be unchanged. */
    if (record->mod_revision == observation->last_sent) return 0;
    observation->last_sent = record->mod_revision;
    struct buffer *out = etcd_stream_begin(&observation->stream);
    struct etcd_header header = etcd_header_at(observation->stream.api, revision);
    size_t offset = out->size;
    etcd_append_header(out, &header);
    etcd_append_kv(out, 2, record);
    size_t size_bytes = out->size - offset;
    work_add_bytes(size_bytes);

    etcd_stream_sent(&observation->stream);
    if (etcd_stream_is_full(&observation->stream)) etcd_stream_full(&observation->stream);
    return size_bytes;
}

/* Reads the current leader, and watches for changes from the current revision. */
static void read_current_leader(struct observation *observation)
{
    const struct store *store = kv_store(observation->stream.api->kv);
    struct bytes prefix = buffer_bytes(&observation->prefix);
    const struct store_record *leader = wait_queue_first(store, prefix);
    if (leader != NULL) {
        store_revision revision = store_current_revision(store);
        observation->has_leader = true;
        observe_watch_range(observation, store_record_key(leader), bytes_of(NULL, 0), 0);
        if (!observation->stream.finished) send_leader(observation, leader, revision);
        return;
    }
    observation->has_leader = false;
    struct buffer end = {0};
    wait_queue_end(prefix, &end);
    observe_watch_range(observation, prefix, buffer_bytes(&end), WATCH_NO_DELETE);
    buffer_free(&end);
}

/* Stops watching, and yields before read_current_leader. The store then reflects all events that the call has skipped. */
static void observe_await_new_leader(struct observation *observation)
{
    watch_remove(observe_hub_of(observation), observation->watcher);
    observation->watcher = NULL;
    etcd_stream_submit(&observation->stream, &(struct awaited_request){.wait = API_YIELD});
}

static size_t observe_on_event(struct etcd_watch_owner *owner, const struct watch_registry *registry,
                               const struct watch_delivery *delivery)
{
    struct observation *observation = CONTAINER_OF(owner, struct observation, owner);
    const struct etcd_stream *stream = &observation->stream;
    if (stream->finished) return 0;
    enum error rejected = wait_queue_check(stream->api, &stream->caller, buffer_bytes(&observation->prefix));
    if (rejected != ERR_OK) {
        fail_as_unknown(&observation->stream, rejected);
        return 0;
    }
    if (delivery->compact_revision != 0) {
        observe_await_new_leader(observation);
        return 0;
    }

    size_t sent_bytes = 0;
    for (uint32_t i = 0; i < delivery->event_count; i++) {
        const struct store_record *record = watch_event(registry, delivery->events[i])->record;
        if (observation->has_leader && !store_record_is_tombstone(record)) {
            sent_bytes += send_leader(observation, record, record->mod_revision);
        } else if (is_waiter_key(buffer_bytes(&observation->prefix), store_record_key(record))) {
            observation->last_sent = 0;
            observe_await_new_leader(observation);
            break;
        }
    }
    return sent_bytes;
}

static void observe_on_request(struct etcd_stream *stream, const void *request)
{
    struct observation *observation = CONTAINER_OF(stream, struct observation, stream);
    const ProtobufCBinaryData *name = &((const V3electionpb__LeaderRequest *)request)->name;
    wait_queue_prefix(proto_bytes(*name), &observation->prefix);
    etcd_stream_submit(stream, &(struct awaited_request){.wait = API_READ});
}

static void observe_on_result(struct etcd_stream *stream, uint64_t tag, const struct kv_result *result)
{
    (void)tag;
    struct observation *observation = CONTAINER_OF(stream, struct observation, stream);
    enum error error = result->error;
    if (error == ERR_OK) error = wait_queue_check(stream->api, &stream->caller, buffer_bytes(&observation->prefix));
    if (error == ERR_OK) {
        accept_auth_token(stream);
        read_current_leader(observation);
    } else {
        fail_as_unknown(stream, error);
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

static enum api_wait reject_large_request(struct etcd_call *call, struct bytes key)
{
    api_count_rejection(call->api, call->awaited_request.caller.load, LIMIT_REQUEST_SIZE);
    return etcd_fail_with(call, GRPC_UNKNOWN, size_error_text(key));
}

static const struct etcd_stream_kind etcd_observe = {.bytes = sizeof(struct observation),
                                                     .open = observe_on_open,
                                                     .request = observe_on_request,
                                                     .result = observe_on_result,
                                                     .drained = observe_on_drained,
                                                     .full = observe_on_full,
                                                     .close = observe_on_close};

/* ---- the unary methods: Unlock, Proclaim, Leader, Resign ---- */

static enum api_wait unlock_begin(struct etcd_call *call)
{
    const ProtobufCBinaryData *key = &((const V3lockpb__UnlockRequest *)call->request)->key;
    if (key->len == 0) return etcd_fail_with(call, GRPC_UNKNOWN, etcd_error_text(ETCD_ERROR_EMPTY_KEY));
    if (key->len > STORE_KEY_BYTES_MAX) {
        return reject_large_request(call, proto_bytes(*key));
    }
    struct delete_request delete = {.key = proto_bytes(*key)};
    return api_propose(&call->awaited_request, &(struct command){COMMAND_DELETE, .delete = delete});
}

/* Proposes an operation that has no effect if the caller is no longer the election's leader. */

static enum api_wait propose_if_leader(struct etcd_call *call, const V3electionpb__LeaderKey *leader, struct txn_op *op)
{
    struct bytes key = proto_bytes(leader->key);
    if (key.size == 0) return etcd_fail_with(call, GRPC_UNKNOWN, etcd_error_text(ETCD_ERROR_EMPTY_KEY));
    size_t value_bytes = op->kind == TXN_PUT ? op->put.value.size : 0;
    if (key.size > STORE_KEY_BYTES_MAX || value_bytes > call->api->host->value_bytes_max) {
        return reject_large_request(call, key);
    }
    call->awaited_request.propose.command = wait_queue_change(key, leader->rev, op);
    return API_PROPOSE;
}

static enum api_wait fail_without_leader(struct etcd_call *call)
{
    return etcd_fail_with(call, GRPC_UNKNOWN, "\"leader\" field must be provided");
}

static enum api_wait proclaim_begin(struct etcd_call *call)
{
    const V3electionpb__ProclaimRequest *request = call->request;
    const V3electionpb__LeaderKey *leader = request->leader;
    if (leader == NULL) return fail_without_leader(call);
    struct txn_op put = {.kind = TXN_PUT,
                         .put = {.key = proto_bytes(leader->key),
                                 .value = proto_bytes(request->value),
                                 .lease = (uint64_t)leader->lease,
                                 .keep_lease = leader->lease == 0}};
    return propose_if_leader(call, leader, &put);
}

static void proclaim_finish(struct etcd_call *call, const struct kv_result *result)
{
    if (!result->outcome->response.succeeded) {
        etcd_fail_with(call, GRPC_UNKNOWN, "election: not leader");
        return;
    }
    etcd_append_header_at(call, result->revision);
}

static enum api_wait resign_begin(struct etcd_call *call)
{
    const V3electionpb__LeaderKey *leader = ((const V3electionpb__ResignRequest *)call->request)->leader;
    if (leader == NULL) return fail_without_leader(call);
    struct txn_op delete = {.kind = TXN_DELETE, .delete = {.key = proto_bytes(leader->key)}};
    return propose_if_leader(call, leader, &delete);
}

static enum api_wait leader_begin(struct etcd_call *call)
{
    const ProtobufCBinaryData *name = &((const V3electionpb__LeaderRequest *)call->request)->name;
    buffer_clear(&call->message);
    wait_queue_prefix(proto_bytes(*name), &call->message);
    return API_READ;
}

static void leader_finish(struct etcd_call *call, const struct kv_result *result)
{
    (void)result;
    enum error rejected = wait_queue_check(call->api, &call->awaited_request.caller, buffer_bytes(&call->message));
    if (rejected != ERR_OK) {
        etcd_fail_with(call, GRPC_UNKNOWN, etcd_error_text(etcd_error_of(rejected)));
        return;
    }
    const struct store_record *leader = wait_queue_first(kv_store(call->api->kv), buffer_bytes(&call->message));
    if (leader == NULL) {
        etcd_fail_with(call, GRPC_UNKNOWN, "election: no leader");
        return;
    }
    etcd_append_header_now(call);
    etcd_append_kv(call->out, 2, leader);
}

/* ---- the services ---- */

static const struct etcd_method methods[] = {
    {ETCD_METHOD(v3lockpb, "Lock/Lock", "lock/lock", lock), .stream = &etcd_lock, .one_request = true,
     .one_response = true, .errors_unknown = true},
    {ETCD_METHOD(v3lockpb, "Lock/Unlock", "lock/unlock", unlock), .begin = unlock_begin,
     .finish = etcd_finish_with_header, .errors_unknown = true},
    {ETCD_METHOD(v3electionpb, "Election/Campaign", "election/campaign", campaign), .stream = &etcd_campaign,
     .one_request = true, .one_response = true, .errors_unknown = true},
    {ETCD_METHOD(v3electionpb, "Election/Proclaim", "election/proclaim", proclaim), .begin = proclaim_begin,
     .finish = proclaim_finish, .errors_unknown = true},
    {ETCD_METHOD(v3electionpb, "Election/Leader", "election/leader", leader), .begin = leader_begin,
     .finish = leader_finish, .errors_unknown = true},
    {ETCD_METHOD(v3electionpb, "Election/Observe", "election/observe", leader), .stream = &etcd_observe,
     .one_request = true, .resumes = true, .errors_unknown = true},
    {ETCD_METHOD(v3electionpb, "Election/Resign", "election/resign", resign), .begin = resign_begin,
     .finish = etcd_finish_with_header, .errors_unknown = true},
};
const struct etcd_service etcd_lock_service = {methods, ARRAY_COUNT(methods), .is_sheddable = false};
