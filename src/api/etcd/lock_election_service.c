/*
 * lock_election_service.c - the Lock and Election services. Both use a queue of keys (wait_queue.h), in which Lock and
 * Campaign wait (lock_waiter.h).
 */
#include "api/etcd/etcd.h"
#include "api/etcd/lock_waiter.h"
#include "api/etcd/queue_index.h"
#include "api/etcd/wait_queue.h"
#include "codec/protobuf_message.h"
#include "proto/binary.h"
#include "proto/etcd/v3election.pb-c.h"
#include "proto/etcd/v3lock.pb-c.h"

static void fail_as_unknown(struct etcd_stream *stream, enum error error)
{
    etcd_stream_finish(stream, GRPC_UNKNOWN, etcd_error_text(etcd_error_of(error)));
}

/* Returns the text for a request with this key that exceeds a size limit. */
static const char *size_error_text(struct bytes key)
{
    return etcd_error_text(key.size > STORE_KEY_BYTES_MAX ? ETCD_ERROR_KEY_TOO_LARGE : ETCD_ERROR_REQUEST_TOO_LARGE);
}

/* ---- Lock and Campaign ---- */

/* Tells the client that it holds the lock, or is the leader. The response has a fencing token, a number that increases
   from holder to holder: the header's revision for a lock, and leader.rev for an election. */
static void send_acquisition(struct lock_waiter *waiter, store_revision revision, const ProtobufCMessage *response)
{
    struct buffer *out = etcd_stream_begin(&waiter->stream);
    struct etcd_header header = etcd_header_at(waiter->stream.api, revision);
    etcd_append_header(out, &header);
    protobuf_pack(response, out);
    etcd_stream_sent(&waiter->stream);
    etcd_stream_finish(&waiter->stream, GRPC_OK, "");
}

static void lock_on_acquired(struct lock_waiter *waiter, store_revision revision)
{
    V3lockpb__LockResponse response = V3LOCKPB__LOCK_RESPONSE__INIT;
    response.key = proto_binary(buffer_bytes(&waiter->key));
    send_acquisition(waiter, revision, &response.base);
}

static void campaign_on_acquired(struct lock_waiter *waiter, store_revision revision)
{
    (void)revision;
    V3electionpb__LeaderKey leader = V3ELECTIONPB__LEADER_KEY__INIT;
    leader.name = proto_binary(bytes_of(waiter->prefix.data, waiter->prefix.size - 1));
    leader.key = proto_binary(buffer_bytes(&waiter->key));
    leader.rev = waiter->created;
    leader.lease = (int64_t)waiter->lease;

    V3electionpb__CampaignResponse response = V3ELECTIONPB__CAMPAIGN_RESPONSE__INIT;
    response.leader = &leader;
    send_acquisition(waiter, waiter->entered, &response.base);
}

static void fail_waiter(struct lock_waiter *waiter, const struct kv_result *result, const char *missing_key_text)
{
    struct buffer text = {0};
    etcd_stream_finish(&waiter->stream, GRPC_UNKNOWN,
                       result->error == ERR_NOT_FOUND ? missing_key_text : etcd_explain_result(result, &text));
    buffer_free(&text);
}

static void lock_on_failed(struct lock_waiter *waiter, const struct kv_result *result)
{
    fail_waiter(waiter, result, "mutex: session is expired");
}

static void campaign_on_failed(struct lock_waiter *waiter, const struct kv_result *result)
{
    fail_waiter(waiter, result, "election: not leader");
}

static void lock_on_request(struct etcd_stream *stream, const void *unpacked)
{
    static const struct lock_waiter_handler handler = {lock_on_acquired, lock_on_failed};
    const V3lockpb__LockRequest *request = unpacked;
    lock_waiter_begin(stream, &handler,
                      &(struct lock_request){.name = proto_bytes(request->name),
                                             .lease = (uint64_t)request->lease,
                                             .wait = TIME_NS_NEVER});
}

static void campaign_on_request(struct etcd_stream *stream, const void *unpacked)
{
    static const struct lock_waiter_handler handler = {campaign_on_acquired, campaign_on_failed};
    const V3electionpb__CampaignRequest *request = unpacked;
    lock_waiter_begin(stream, &handler,
                      &(struct lock_request){.name = proto_bytes(request->name),
                                             .value = proto_bytes(request->value),
                                             .lease = (uint64_t)request->lease,
                                             .wait = TIME_NS_NEVER});
}

static const struct etcd_stream_kind etcd_lock = {LOCK_WAITER_EVENTS, .request = lock_on_request};
static const struct etcd_stream_kind etcd_campaign = {LOCK_WAITER_EVENTS, .request = campaign_on_request};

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
    const struct store_record *leader = queue_index_first(observation->stream.api, prefix);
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
        } else if (wait_queue_is_waiter(buffer_bytes(&observation->prefix), store_record_key(record))) {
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
        etcd_stream_accept_auth_token(stream);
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
    const struct store_record *leader = queue_index_first(call->api, buffer_bytes(&call->message));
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
