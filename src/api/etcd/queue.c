/*
 * Lock and Campaign. A call adds its key to the queue, and responds once that key is the first.
 *
 *      (no lease given) GRANT ──▶ ENTER ──▶ WAIT ──▶ CONFIRM ──▶ DONE
 *                                   └── no predecessor ───────────▶
 *
 * A waiting call watches two keys: its predecessor's, so that a release wakes only one call, and its own, so that it
 * fails when its lease expires. After the wait, a read barrier confirms that its key still exists, because this member
 * may have applied the release late. A caller that has lost its permissions by then gets an error.
 *
 * A canceled call deletes its key, unless another call has taken the key over. That happens when a client retries on
 * another node with the same lease, before the first node notices the disconnect. So a call that finds its key already
 * present writes it again, and a call deletes the key only at the revision that it wrote.
 */
#include "api/etcd/place.h"
#include "api/etcd/stream.h"
#include "api/etcd/watch.h"
#include "codec/protobuf_message.h"
#include "proto/binary.h"
#include "proto/etcd/v3election.pb-c.h"
#include "proto/etcd/v3lock.pb-c.h"

/* The TTL of the lease that is granted if the client supplies none, as in etcd. It is never renewed. */
#define LEASE_TTL_S 60

enum waiter_step { GRANT, ENTER, WAIT, CONFIRM, DONE /* the response was sent */ };

struct waiter {
    struct etcd_stream stream;
    struct etcd_watch_owner owner;
    struct watcher *own, *before; /* NULL except in WAIT */
    enum waiter_step step;
    bool campaigns;  /* false for a Lock */
    bool owns_lease; /* no lease was given, so one was granted, or may have been */
    bool is_unsure;  /* the put is in flight, or its outcome is unknown */
    uint64_t lease;
    store_revision requested; /* the store's revision before the put was proposed */
    store_revision entered;   /* the revision at which this call wrote the key */
    store_revision created;   /* the revision at which the key was created; 0 if not known yet */
    struct buffer prefix, key, value;
};

static void waiter_count_memory(struct waiter *waiter)
{
    etcd_stream_report_memory(&waiter->stream, waiter->prefix.capacity + waiter->key.capacity + waiter->value.capacity);
}

static void waiter_fail(struct waiter *waiter, enum error error)
{
    etcd_stream_finish(&waiter->stream, GRPC_UNKNOWN, etcd_error_text(etcd_error_of(error)));
}

/* Fails the call because its key is gone: the lease has expired, or a client has deleted the key. */
static void waiter_fail_key_gone(struct waiter *waiter)
{
    waiter->created = 0;
    etcd_stream_finish(&waiter->stream, GRPC_UNKNOWN,
                       waiter->campaigns ? "election: not leader" : "mutex: session is expired");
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

/* For a lock, the header's revision increases from holder to holder, so it can serve as a fencing token. For an
   election, leader.rev does. */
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

/* Returns true if the call's key still exists, and the caller is still authorized. Otherwise fails the call. */
static bool waiter_validate(struct waiter *waiter)
{
    const struct store_record *record;
    struct bytes key = buffer_bytes(&waiter->key);
    if (store_get(waiter_store_of(waiter), key, 0, &record) != ERR_OK ||
        store_record_create_revision(record) != waiter->created) {
        waiter_fail_key_gone(waiter);
        return false;
    }
    const struct api *api = waiter->stream.api;
    struct caller caller = waiter->stream.caller;
    caller.token_revision = 0; /* a token with an old auth revision can't start a call, but may continue one */
    enum error rejected = wait_queue_check(api, &caller, buffer_bytes(&waiter->prefix));
    if (rejected == ERR_OK) rejected = users_check_write(kv_users(api->kv), &caller, key, bytes_of(NULL, 0));
    if (rejected != ERR_OK) waiter_fail(waiter, rejected);
    return rejected == ERR_OK;
}

static void stop_watching(struct waiter *waiter, struct watcher **watcher)
{
    if (*watcher != NULL) watch_remove(kv_watch_registry(waiter->stream.api->kv), *watcher);
    *watcher = NULL;
}

/* Watches for the key's deletion after the current revision. */
static bool watch_for_delete(struct waiter *waiter, struct bytes key, struct watcher **watcher)
{
    stop_watching(waiter, watcher);
    struct watch_options options = {.key = key, .classes = WATCH_NO_PUT, .owner = &waiter->owner.registry};
    enum error error = watch_add(kv_watch_registry(waiter->stream.api->kv), &options, watcher);
    if (error != ERR_OK) waiter_fail(waiter, error);
    return error == ERR_OK;
}

/* Reads the queue, and then waits, confirms or responds. */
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
        stop_watching(waiter, &waiter->before);
        stop_watching(waiter, &waiter->own);
        waiter->step = CONFIRM;
        etcd_stream_submit(&waiter->stream, &(struct awaited_request){.wait = API_READ});
    } else {
        waiter_respond(waiter, store_current_revision(store));
    }
}

/* One of the two watched keys was deleted, or its history was compacted. */
static void queue_on_event(struct etcd_watch_owner *owner, const struct watch_registry *registry,
                           const struct watch_delivery *delivery)
{
    (void)registry;
    (void)delivery;
    struct waiter *waiter = CONTAINER_OF(owner, struct waiter, owner);
    if (!waiter->stream.finished && waiter->step == WAIT) waiter_advance(waiter);
}

/* ---- enqueueing ---- */

static void waiter_propose(struct waiter *waiter, const struct command *command)
{
    struct awaited_request awaited_request = {.wait = API_PROPOSE, .command = command_encode(command)};
    etcd_stream_submit(&waiter->stream, &awaited_request);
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
        etcd_stream_finish(&waiter->stream, GRPC_UNKNOWN, etcd_error_text(ETCD_ERROR_REQUEST_TOO_LARGE));
        return;
    }
    waiter->requested = store_current_revision(waiter_store_of(waiter));
    waiter->is_unsure = true;
    waiter_propose(waiter, &command);
}

static void waiter_on_enqueued(struct waiter *waiter, const struct kv_result *result)
{
    const struct txn_response *txn = &result->outcome->response;
    waiter->is_unsure = false;
    waiter->entered = waiter->created = result->revision;
    /* If the session already had a key, it keeps its position in the queue. */
    if (!txn->succeeded) waiter->created = store_record_create_revision(txn->responses[0].records[0]);
    buffer_free(&waiter->value); /* the call may wait for days from here on */
    waiter_count_memory(waiter);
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
        waiter_fail(waiter, result->error);
        return;
    }
    switch (waiter->step) {
    case GRANT:
        waiter_enqueue(waiter);
        break;
    case ENTER:
        waiter_on_enqueued(waiter, result);
        break;
    case CONFIRM:
        if (waiter_validate(waiter)) waiter_respond(waiter, result->revision);
        break;
    case WAIT:
    case DONE:
        break;
    }
}

/* ---- opening and closing ---- */

static void waiter_begin(struct waiter *waiter, struct bytes name, int64_t lease, struct bytes value)
{
    struct api *api = waiter->stream.api;
    wait_queue_prefix(name, &waiter->prefix);
    if (value.size > 0) buffer_append(&waiter->value, value.data, value.size);
    waiter_count_memory(waiter);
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
    waiter_begin(CONTAINER_OF(stream, struct waiter, stream), bytes_of(request->name.data, request->name.len),
                 request->lease, bytes_of(NULL, 0));
}

static void queue_on_campaign(struct etcd_stream *stream, const void *unpacked)
{
    const V3electionpb__CampaignRequest *request = unpacked;
    struct waiter *waiter = CONTAINER_OF(stream, struct waiter, stream);
    waiter->campaigns = true;
    waiter_begin(waiter, bytes_of(request->name.data, request->name.len), request->lease,
                 bytes_of(request->value.data, request->value.len));
}

static void queue_on_open(struct etcd_stream *stream)
{
    struct waiter *waiter = CONTAINER_OF(stream, struct waiter, stream);
    watch_owner_init(&waiter->owner.registry);
    waiter->owner.deliver = queue_on_event;
}

/* Returns the command that deletes this call's key, or NULL if none is needed. If the outcome of the put is unknown,
   the command deletes the key only if it was created after the request and written exactly once. */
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
    if (command != NULL) etcd_stream_propose_on_close(stream, command);
    buffer_free(&waiter->prefix);
    buffer_free(&waiter->key);
    buffer_free(&waiter->value);
}

const struct etcd_stream_kind etcd_lock = {.bytes = sizeof(struct waiter),
                                           .open = queue_on_open,
                                           .request = queue_on_lock,
                                           .result = queue_on_result,
                                           .close = queue_on_close};

const struct etcd_stream_kind etcd_campaign = {.bytes = sizeof(struct waiter),
                                               .open = queue_on_open,
                                               .request = queue_on_campaign,
                                               .result = queue_on_result,
                                               .close = queue_on_close};
