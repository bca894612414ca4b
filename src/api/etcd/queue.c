/*
 * queue.c - Lock and Campaign. A call enters a queue (etcd/place.h), and is answered when its place is the first.
 *
 *     (no lease given) GRANT ──▶ ENTER ──▶ WAIT ──▶ CONFIRM ──▶ DONE
 *                                  └── no place is before it ─────▶
 *
 * A waiting call watches two keys: the one before its own, and its own, so that the call ends with its lease. So the
 * end of a holder wakes only one call. After the wait, a read barrier confirms that the place still exists, because
 * this member may have learnt late that the holder was gone. A caller that has lost its permissions by then gets an
 * error.
 *
 * A call that ends before its answer deletes its key, unless another call has taken over the place. This happens when a
 * client loses its node and asks another one with the same lease, because the first node may notice late that the
 * client is gone. So a call that finds its key already there writes the key again, and a call deletes the key only at
 * the revision that it wrote.
 */
#include "api/etcd/place.h"
#include "api/etcd/stream.h"
#include "api/etcd/watch.h"
#include "codec/protobuf_message.h"
#include "proto/binary.h"
#include "proto/etcd/v3election.pb-c.h"
#include "proto/etcd/v3lock.pb-c.h"

/* The TTL of a lease that nobody renews, as in etcd. */
#define LEASE_TTL_S 60

enum step { GRANT, ENTER, WAIT, CONFIRM, DONE /* the call was answered */ };

struct place {
    struct etcd_stream stream;
    struct etcd_watch_owner owner;
    struct watcher *own, *before; /* NULL except in WAIT */
    enum step step;
    bool campaigns;  /* false for a Lock */
    bool owns_lease; /* no lease was given, so one was granted, or may have been */
    bool is_unsure;  /* it isn't known whether the key was created */
    uint64_t lease;
    store_revision asked;   /* the store's revision before the key was requested; the key's own is higher */
    store_revision entered; /* the revision at which this call wrote the key */
    store_revision created; /* the revision at which the key was created; 0 if not known yet */
    struct buffer prefix, key, value;
};

static void count_memory(struct place *place)
{
    etcd_stream_report_memory(&place->stream, place->prefix.capacity + place->key.capacity + place->value.capacity);
}

static void fail(struct place *place, enum error error)
{
    etcd_stream_finish(&place->stream, GRPC_UNKNOWN, etcd_error_text(etcd_error_of(error)));
}

/* Ends the call because the key is gone: its lease has ended, or somebody has deleted it. */
static void fail_without_place(struct place *place)
{
    place->created = 0;
    etcd_stream_finish(&place->stream, GRPC_UNKNOWN,
                       place->campaigns ? "election: not leader" : "mutex: session is expired");
}

/* ---- answers ---- */

static void append_leader(const struct place *place, struct buffer *out)
{
    V3electionpb__LeaderKey leader = V3ELECTIONPB__LEADER_KEY__INIT;
    leader.name = proto_binary(bytes_of(place->prefix.data, place->prefix.size - 1));
    leader.key = proto_binary(buffer_bytes(&place->key));
    leader.rev = place->created;
    leader.lease = (int64_t)place->lease;

    V3electionpb__CampaignResponse response = V3ELECTIONPB__CAMPAIGN_RESPONSE__INIT;
    response.leader = &leader;
    protobuf_pack(&response.base, out);
}

/* The revision in the header of a Lock's answer grows from holder to holder. For a leader, the revision in `leader`
   does. */
static void response(struct place *place, store_revision revision)
{
    place->step = DONE;
    struct buffer *out = etcd_stream_begin(&place->stream);
    struct etcd_header header = etcd_header_at(place->stream.api, place->campaigns ? place->entered : revision);
    etcd_append_header(out, &header);
    if (place->campaigns) {
        append_leader(place, out);
    } else {
        V3lockpb__LockResponse response = V3LOCKPB__LOCK_RESPONSE__INIT;
        response.key = proto_binary(buffer_bytes(&place->key));
        protobuf_pack(&response.base, out);
    }
    etcd_stream_sent(&place->stream);
    etcd_stream_finish(&place->stream, GRPC_OK, "");
}

/* ---- waiting ---- */

static const struct store *store_of(const struct place *place)
{
    return kv_store(place->stream.api->kv);
}

/* Returns true if the call's key is there, and the caller may still use the queue. Else ends the call. */
static bool has_place(struct place *place)
{
    const struct store_record *record;
    struct bytes key = buffer_bytes(&place->key);
    if (store_get(store_of(place), key, 0, &record) != ERR_OK ||
        store_record_create_revision(record) != place->created) {
        fail_without_place(place);
        return false;
    }
    const struct api *api = place->stream.api;
    struct caller caller = place->stream.caller;
    caller.token_revision = 0; /* an old token can't begin a call, but doesn't end one either */
    enum error rejected = etcd_place_check(api, &caller, buffer_bytes(&place->prefix));
    if (rejected == ERR_OK) rejected = users_check_write(kv_users(api->kv), &caller, key, bytes_of(NULL, 0));
    if (rejected != ERR_OK) fail(place, rejected);
    return rejected == ERR_OK;
}

static void stop_watching(struct place *place, struct watcher **watcher)
{
    if (*watcher != NULL) watch_remove(kv_watch_registry(place->stream.api->kv), *watcher);
    *watcher = NULL;
}

/* Watches for the key's end, from the next change on. Earlier changes were read already. */
static bool watch_for_end(struct place *place, struct bytes key, struct watcher **watcher)
{
    stop_watching(place, watcher);
    struct watch_options options = {.key = key, .classes = WATCH_NO_PUT, .owner = &place->owner.registry};
    enum error error = watch_add(kv_watch_registry(place->stream.api->kv), &options, watcher);
    if (error != ERR_OK) fail(place, error);
    return error == ERR_OK;
}

/* Reads the queue, and takes the next step: wait, confirm or answer. */
static void look(struct place *place)
{
    if (!has_place(place)) return;
    const struct store *store = store_of(place);
    const struct store_record *before = etcd_place_before(store, buffer_bytes(&place->prefix), place->created);
    if (before != NULL) {
        place->step = WAIT;
        if (!watch_for_end(place, store_record_key(before), &place->before)) return;
        watch_for_end(place, buffer_bytes(&place->key), &place->own);
    } else if (place->step == WAIT) {
        stop_watching(place, &place->before);
        stop_watching(place, &place->own);
        place->step = CONFIRM;
        etcd_stream_submit(&place->stream, &(struct awaited_request){.wait = API_READ});
    } else {
        response(place, store_current_revision(store));
    }
}

/* One of the two watched keys is gone, or its history was compacted. */
static void queue_on_event(struct etcd_watch_owner *owner, const struct watch_registry *registry,
                           const struct watch_delivery *delivery)
{
    (void)registry;
    (void)delivery;
    struct place *place = CONTAINER_OF(owner, struct place, owner);
    if (!place->stream.finished && place->step == WAIT) look(place);
}

/* ---- entering ---- */

static void propose(struct place *place, const struct command *command)
{
    struct awaited_request awaited_request = {.wait = API_PROPOSE, .command = command_encode(command)};
    etcd_stream_submit(&place->stream, &awaited_request);
}

static void enter(struct place *place)
{
    place->step = ENTER;
    etcd_place_key(buffer_bytes(&place->prefix), place->lease, &place->key);
    struct bytes key = buffer_bytes(&place->key);
    struct txn_compare is_new = {.result = COMPARE_EQUAL, .target = COMPARE_CREATE, .key = key};
    struct txn_op put = {.kind = TXN_PUT,
                         .put = {.key = key, .value = buffer_bytes(&place->value), .lease = place->lease}};
    struct txn_op put_again = put;
    put_again.put.want_previous = true;
    struct command command = {COMMAND_TXN, .txn = {.compares = &is_new,
                                                   .compare_count = 1,
                                                   .success = &put,
                                                   .success_count = 1,
                                                   .failure = &put_again,
                                                   .failure_count = 1}};
    if (key.size > STORE_KEY_BYTES_MAX || command_bytes(&command) > api_command_bytes_max(place->stream.api->host)) {
        etcd_stream_finish(&place->stream, GRPC_UNKNOWN, etcd_error_text(ETCD_ERROR_REQUEST_TOO_LARGE));
        return;
    }
    place->asked = store_current_revision(store_of(place));
    place->is_unsure = true;
    propose(place, &command);
}

static void on_entered(struct place *place, const struct kv_result *result)
{
    const struct txn_response *txn = &result->outcome->response;
    place->is_unsure = false;
    place->entered = place->created = result->revision;
    /* If the session has a place already, the place is kept. */
    if (!txn->succeeded) place->created = store_record_create_revision(txn->responses[0].records[0]);
    buffer_free(&place->value); /* the call may wait for days from here on */
    count_memory(place);
    look(place);
}

static void queue_on_result(struct etcd_stream *stream, uint64_t tag, const struct kv_result *result)
{
    (void)tag;
    struct place *place = CONTAINER_OF(stream, struct place, stream);
    if (result->error != ERR_OK) {
        bool may_have_happened = result->error == ERR_TIMEOUT || result->error == ERR_LEADER_CHANGED;
        if (!may_have_happened && place->step == GRANT) place->owns_lease = false;
        if (!may_have_happened) place->is_unsure = false;
        fail(place, result->error);
        return;
    }
    switch (place->step) {
    case GRANT:
        enter(place);
        break;
    case ENTER:
        on_entered(place, result);
        break;
    case CONFIRM:
        if (has_place(place)) response(place, result->revision);
        break;
    case WAIT:
    case DONE:
        break;
    }
}

/* ---- begin and end ---- */

static void begin(struct place *place, struct bytes name, int64_t lease, struct bytes value)
{
    struct api *api = place->stream.api;
    etcd_place_prefix(name, &place->prefix);
    if (value.size > 0) buffer_append(&place->value, value.data, value.size);
    count_memory(place);
    place->lease = (uint64_t)lease;
    if (lease != 0) {
        enter(place);
        return;
    }
    place->owns_lease = true;
    place->lease = kv_new_lease_id(api->kv, ++api->host->lease_ids);
    propose(place, &(struct command){COMMAND_LEASE_GRANT, .grant = {place->lease, LEASE_TTL_S, .key_bound = false}});
}

static void queue_on_lock(struct etcd_stream *stream, const void *unpacked)
{
    const V3lockpb__LockRequest *request = unpacked;
    begin(CONTAINER_OF(stream, struct place, stream), bytes_of(request->name.data, request->name.len), request->lease,
          bytes_of(NULL, 0));
}

static void queue_on_campaign(struct etcd_stream *stream, const void *unpacked)
{
    const V3electionpb__CampaignRequest *request = unpacked;
    struct place *place = CONTAINER_OF(stream, struct place, stream);
    place->campaigns = true;
    begin(place, bytes_of(request->name.data, request->name.len), request->lease,
          bytes_of(request->value.data, request->value.len));
}

static void queue_on_open(struct etcd_stream *stream)
{
    struct place *place = CONTAINER_OF(stream, struct place, stream);
    watch_owner_init(&place->owner.registry);
    place->owner.deliver = queue_on_event;
}

/* Returns the command that deletes this call's key, or NULL if there is none. If it isn't known whether the key was
   created, the command deletes the key only if it is newer than the request and was written once. */
static struct entry *command_to_leave(const struct place *place)
{
    if (place->step == DONE) return NULL;
    if (place->owns_lease) return command_encode(&(struct command){COMMAND_LEASE_REVOKE, .revoke = place->lease});
    if (place->created == 0 && !place->is_unsure) return NULL;
    struct bytes key = buffer_bytes(&place->key);
    struct txn_op delete = {.kind = TXN_DELETE, .delete = {.key = key}};
    struct txn_compare is_own[] = {
        {.result = COMPARE_EQUAL, .target = COMPARE_MOD, .key = key, .number = place->entered},
    };
    struct txn_compare may_be_own[] = {
        {.result = COMPARE_GREATER, .target = COMPARE_CREATE, .key = key, .number = place->asked},
        {.result = COMPARE_EQUAL, .target = COMPARE_VERSION, .key = key, .number = 1},
    };
    struct txn txn = {.compares = place->is_unsure ? may_be_own : is_own,
                      .compare_count = place->is_unsure ? ARRAY_COUNT(may_be_own) : ARRAY_COUNT(is_own),
                      .success = &delete,
                      .success_count = 1};
    return command_encode(&(struct command){COMMAND_TXN, .txn = txn});
}

static void queue_on_close(struct etcd_stream *stream)
{
    struct place *place = CONTAINER_OF(stream, struct place, stream);
    stop_watching(place, &place->before);
    stop_watching(place, &place->own);
    struct entry *command = command_to_leave(place);
    if (command != NULL) etcd_stream_propose_on_close(stream, command);
    buffer_free(&place->prefix);
    buffer_free(&place->key);
    buffer_free(&place->value);
}

const struct etcd_stream_kind etcd_lock = {.bytes = sizeof(struct place),
                                           .open = queue_on_open,
                                           .request = queue_on_lock,
                                           .result = queue_on_result,
                                           .close = queue_on_close};

const struct etcd_stream_kind etcd_campaign = {.bytes = sizeof(struct place),
                                               .open = queue_on_open,
                                               .request = queue_on_campaign,
                                               .result = queue_on_result,
                                               .close = queue_on_close};
