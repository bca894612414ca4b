/* lease_service.c - the Lease service: grant, revoke, keep-alive, time to live, and the list of leases. */
#include "api/etcd/etcd.h"
#include "api/etcd/stream.h"
#include "base/mem.h"
#include "base/sort.h"
#include "base/work.h"
#include "codec/protobuf_message.h"
#include "kv/command.h"
#include "kv/lessor.h"
#include "proto/binary.h"
#include "proto/etcd/rpc.pb-c.h"

/* ---- grant ---- */

static enum api_wait lease_grant_begin(struct etcd_call *call)
{
    const Etcdserverpb__LeaseGrantRequest *request = call->request;
    if (request->ttl > LESSOR_TTL_MAX_S) {
        return etcd_fail_at_apply(call, COMMAND_LEASE_GRANT, ETCD_ERROR_LEASE_TTL_TOO_LARGE);
    }
    call->lease_grant = (struct api_lease){(uint64_t)request->id, request->ttl};
    return api_propose_grant(call->api, &call->awaited_request, &call->lease_grant, false);
}

static void lease_grant_finish(struct etcd_call *call, const struct kv_result *result)
{
    Etcdserverpb__LeaseGrantResponse response = ETCDSERVERPB__LEASE_GRANT_RESPONSE__INIT;
    response.id = (int64_t)call->lease_grant.id;
    response.ttl = call->lease_grant.ttl_s;
    etcd_append_header_at(call, result->revision);
    protobuf_pack(&response.base, call->out);
}

/* ---- revoke ---- */

static enum api_wait lease_revoke_begin(struct etcd_call *call)
{
    uint64_t id = (uint64_t)((const Etcdserverpb__LeaseRevokeRequest *)call->request)->id;
    if (id == 0) return etcd_fail_at_apply(call, COMMAND_LEASE_REVOKE, ETCD_ERROR_LEASE_NOT_FOUND);
    return api_propose(&call->awaited_request, &(struct command){COMMAND_LEASE_REVOKE, .revoke = id});
}

/* ---- time to live ---- */

static enum api_wait lease_time_to_live_begin(struct etcd_call *call)
{
    const Etcdserverpb__LeaseTimeToLiveRequest *request = call->request;
    call->lease_time_to_live.id = (uint64_t)request->id;
    call->lease_time_to_live.wants_keys = request->keys;
    if (request->keys) etcd_keep_message(call);
    call->awaited_request.lease_time.id = (uint64_t)request->id;
    return API_LEASE_TIME;
}

/* Adds the lease's keys to the response. Returns false if they are too many or too large to send without streaming. */
static bool add_keys(struct etcd_call *call, const struct lease *lease, Etcdserverpb__LeaseTimeToLiveResponse *response)
{
    if (lease->key_count > ETCD_INLINE_KEYS_MAX) return false;
    const struct store_record **records = arena_alloc(&call->arena, lease->key_count * sizeof records[0]);
    lease_first_keys(lease, lease->key_count, records);
    work_add_key_visits(lease->key_count);

    response->n_keys = lease->key_count;
    response->keys = arena_alloc(&call->arena, lease->key_count * sizeof response->keys[0]);
    for (uint32_t i = 0; i < lease->key_count; i++) response->keys[i] = proto_binary(store_record_key(records[i]));
    size_t bytes_max = call->small_only ? ETCD_SMALL_BYTES_MAX : ETCD_INLINE_BYTES_MAX;
    return protobuf_c_message_get_packed_size(&response->base) <= bytes_max;
}

/* An unknown lease isn't an error: the response has a TTL of -1. */
static void lease_time_to_live_finish(struct etcd_call *call, const struct kv_result *result)
{
    const struct lease *lease = store_lease_find(kv_store(call->api->kv), call->lease_time_to_live.id);
    enum error rejected = ERR_OK;
    if (call->lease_time_to_live.wants_keys)
        rejected = permissions_check_lease_read(kv_users(call->api->kv), &call->awaited_request.caller, lease);
    if (etcd_fail_if(call, rejected)) return;

    bool found = result->error == ERR_OK && lease != NULL;
    Etcdserverpb__LeaseTimeToLiveResponse response = ETCDSERVERPB__LEASE_TIME_TO_LIVE_RESPONSE__INIT;
    response.id = (int64_t)call->lease_time_to_live.id;
    response.ttl = found ? result->ttl_s : -1;
    response.grantedttl = found ? result->granted_ttl_s : 0;
    if (found && call->lease_time_to_live.wants_keys && !add_keys(call, lease, &response)) {
        call->too_large = true;
        arena_free(&call->arena); /* free the key list now, because the call struct stays allocated during streaming */
        return;
    }
    etcd_append_header_now(call);
    protobuf_pack(&response.base, call->out);
}

/* ---- leases ---- */

/* As in etcd, listing leases requires read permission for the keys of every lease. */
static enum error check_read_all_leases(const struct api *api, const struct caller *caller)
{
    struct users *users = kv_users(api->kv);
    const struct store *store = kv_store(api->kv);
    struct caller quiet_caller = {
        .user = caller->user, .problem = caller->problem, .quiet = true, .unchecked = caller->unchecked};
    enum error error = permissions_check_admin(users, &quiet_caller);
    if (error != ERR_DENIED) return error;
    error = ERR_OK;
    for (size_t i = 0; error == ERR_OK && i < store_lease_count(store); i++) {
        error = permissions_check_lease_read(users, caller, store_lease_at(store, i));
    }
    return error;
}

static void lease_leases_finish(struct etcd_call *call, const struct kv_result *result)
{
    (void)result;
    const struct store *store = kv_store(call->api->kv);
    size_t count = store_lease_count(store);
    if (etcd_fail_if(call, check_read_all_leases(call->api, &call->awaited_request.caller))) return;
    int64_t *ids = mem_alloc(count * sizeof ids[0]);
    for (size_t i = 0; i < count; i++) ids[i] = (int64_t)store_lease_at(store, i)->id;
    sort_numbers(ids, count);

    Etcdserverpb__LeaseLeasesResponse response = ETCDSERVERPB__LEASE_LEASES_RESPONSE__INIT;
    Etcdserverpb__LeaseStatus *leases = arena_alloc(&call->arena, count * sizeof leases[0]);
    response.n_leases = count;
    response.leases = arena_alloc(&call->arena, count * sizeof response.leases[0]);
    for (size_t i = 0; i < count; i++) {
        etcdserverpb__lease_status__init(&leases[i]);
        leases[i].id = ids[i];
        response.leases[i] = &leases[i];
    }
    etcd_append_header_now(call);
    protobuf_pack(&response.base, call->out);
    work_add_key_visits(4 * count); /* most of this cost is for the sort */
    mem_free(ids);
}

/*
 * LeaseKeepAlive: each request renews a lease. The response has the new TTL, or 0 if the lease doesn't exist.
 *
 * Several renewals of a stream may be in flight, and share read barriers. Responses are sent in request order. The
 * stream pauses if too many renewals are in flight, or if the client reads too slowly.
 */

/* The maximum number of renewals in flight per stream, and so per round trip among the members. */
#define RENEWALS_MAX 4095u
/* About what a renewal in flight takes, here and in the server. */
#define RENEWAL_BYTES 256

struct renewal {
    uint64_t lease;
    /* The store's revision when the request arrived. The response header carries this revision rather than the current
       one. So if the lease is revoked after the renewal, the revocation has a higher revision than the response. */
    store_revision revision;
    int64_t ttl_s;
    bool done;
};

struct keep_alive {
    struct etcd_stream stream;
    /* A ring buffer of the renewals in flight, indexed by their sequence numbers. A renewal's sequence number is also
       the tag that comes back with its result. */
    struct renewal *renewals;
    uint64_t first, next, capacity;
    bool half_closed;
    bool full; /* too much output is queued for the client */
    bool held;
};

static struct renewal *renewal_of(struct keep_alive *keep_alive, uint64_t number)
{
    return &keep_alive->renewals[number % keep_alive->capacity];
}

static void keep_alive_resize(struct keep_alive *keep_alive, uint64_t capacity)
{
    struct renewal *renewals = mem_alloc(capacity * sizeof *renewals);
    for (uint64_t i = keep_alive->first; i < keep_alive->next; i++) renewals[i % capacity] = *renewal_of(keep_alive, i);
    mem_free(keep_alive->renewals);
    keep_alive->renewals = renewals;
    etcd_stream_count_memory(&keep_alive->stream, ((int64_t)capacity - (int64_t)keep_alive->capacity) * RENEWAL_BYTES);
    keep_alive->capacity = capacity;
}

static void keep_alive_hold_or_release(struct keep_alive *keep_alive)
{
    bool held = keep_alive->full || keep_alive->next - keep_alive->first == RENEWALS_MAX;
    if (held == keep_alive->held) return;
    keep_alive->held = held;
    /* Resuming may deliver buffered requests, which may pause the stream again. */
    etcd_stream_hold(&keep_alive->stream, held);
}

static void finish_if_done(struct keep_alive *keep_alive)
{
    if (keep_alive->half_closed && keep_alive->first == keep_alive->next) {
        etcd_stream_finish(&keep_alive->stream, GRPC_OK, "");
    }
}

static void keep_alive_on_request(struct etcd_stream *stream, const void *request)
{
    struct keep_alive *keep_alive = CONTAINER_OF(stream, struct keep_alive, stream);
    uint64_t lease = (uint64_t)((const Etcdserverpb__LeaseKeepAliveRequest *)request)->id;
    load_count_request(stream->caller.load);
    load_count(stream->caller.load, LOAD_LEASES, 1);

    /* The renewal would fail, too, but only after thousands more could be queued behind it. */
    enum error error = permissions_identify(kv_users(stream->api->kv), &stream->caller);
    if (error != ERR_OK) {
        etcd_stream_fail(stream, etcd_error_of(permissions_error_for(&stream->caller, error)));
        return;
    }

    if (keep_alive->next - keep_alive->first == keep_alive->capacity)
        keep_alive_resize(keep_alive, 2 * keep_alive->capacity + 1);

    uint64_t number = keep_alive->next++;
    *renewal_of(keep_alive, number) =
        (struct renewal){.lease = lease, .revision = store_current_revision(kv_store(stream->api->kv))};
    keep_alive_hold_or_release(keep_alive);
    struct awaited_request renew = {.wait = API_LEASE_RENEW, .tag = number, .lease_renew.id = lease};
    etcd_stream_submit(stream, &renew);
}

static void send_renewal(struct etcd_stream *stream, const struct renewal *renewal)
{
    Etcdserverpb__LeaseKeepAliveResponse response = ETCDSERVERPB__LEASE_KEEP_ALIVE_RESPONSE__INIT;
    response.id = (int64_t)renewal->lease;
    response.ttl = renewal->ttl_s;

    struct buffer *out = etcd_stream_begin(stream);
    struct etcd_header header = etcd_header_at(stream->api, renewal->revision);
    etcd_append_header(out, &header);
    protobuf_pack(&response.base, out);
    etcd_stream_sent(stream);
    if (etcd_stream_is_full(stream)) etcd_stream_full(stream);
}

static void keep_alive_on_full(struct etcd_stream *stream)
{
    struct keep_alive *keep_alive = CONTAINER_OF(stream, struct keep_alive, stream);
    if (keep_alive->full) return;
    keep_alive->full = true;
    etcd_stream_await_drain(stream);
    keep_alive_hold_or_release(keep_alive);
}

static void keep_alive_on_drained(struct etcd_stream *stream)
{
    struct keep_alive *keep_alive = CONTAINER_OF(stream, struct keep_alive, stream);
    keep_alive->full = false;
    keep_alive_hold_or_release(keep_alive);
}

static void keep_alive_on_result(struct etcd_stream *stream, uint64_t number, const struct kv_result *result)
{
    struct keep_alive *keep_alive = CONTAINER_OF(stream, struct keep_alive, stream);
    if (result->error != ERR_OK && result->error != ERR_LEASE_NOT_FOUND) {
        etcd_stream_fail(stream, etcd_error_of(permissions_error_for(&stream->caller, result->error)));
        return;
    }
    struct renewal *renewal = renewal_of(keep_alive, number);
    renewal->ttl_s = result->error == ERR_OK ? result->ttl_s : 0;
    renewal->done = true;
    while (keep_alive->first < keep_alive->next && renewal_of(keep_alive, keep_alive->first)->done) {
        send_renewal(stream, renewal_of(keep_alive, keep_alive->first++));
    }
    if (keep_alive->first == keep_alive->next && keep_alive->capacity > 1) keep_alive_resize(keep_alive, 1);
    finish_if_done(keep_alive);
    keep_alive_hold_or_release(keep_alive);
}

static void keep_alive_on_half_closed(struct etcd_stream *stream)
{
    struct keep_alive *keep_alive = CONTAINER_OF(stream, struct keep_alive, stream);
    keep_alive->half_closed = true;
    finish_if_done(keep_alive);
}

static void keep_alive_on_close(struct etcd_stream *stream)
{
    struct keep_alive *keep_alive = CONTAINER_OF(stream, struct keep_alive, stream);
    etcd_stream_count_memory(stream, -(int64_t)keep_alive->capacity * RENEWAL_BYTES);
    mem_free(keep_alive->renewals);
}

static const struct etcd_stream_kind etcd_keep_alive = {.bytes = sizeof(struct keep_alive),
                                                        .request = keep_alive_on_request,
                                                        .half_closed = keep_alive_on_half_closed,
                                                        .result = keep_alive_on_result,
                                                        .drained = keep_alive_on_drained,
                                                        .full = keep_alive_on_full,
                                                        .close = keep_alive_on_close};

/* ---- the service ---- */

static const struct etcd_method methods[] = {
    {ETCD_METHOD(etcdserverpb, "Lease/LeaseGrant", "lease/grant", lease_grant), .callers = ETCD_FOR_USERS,
     .begin = lease_grant_begin, .finish = lease_grant_finish},
    {ETCD_METHOD(etcdserverpb, "Lease/LeaseRevoke", "lease/revoke", lease_revoke), .callers = ETCD_FOR_USERS,
     .begin = lease_revoke_begin, .finish = etcd_finish_with_header},
    {ETCD_METHOD(etcdserverpb, "Lease/LeaseKeepAlive", "lease/keepalive", lease_keep_alive), .stream = &etcd_keep_alive,
     .resumes = true, .lingers = true},
    {ETCD_METHOD(etcdserverpb, "Lease/LeaseTimeToLive", "lease/timetolive", lease_time_to_live),
     .callers = ETCD_FOR_USERS, .begin = lease_time_to_live_begin, .finish = lease_time_to_live_finish,
     .large = &etcd_large_lease, .one_request = true, .finish_missing_lease = true},
    {ETCD_METHOD(etcdserverpb, "Lease/LeaseLeases", "lease/leases", lease_leases), .callers = ETCD_FOR_USERS,
     .begin = etcd_begin_read, .finish = lease_leases_finish},
};
const struct etcd_service etcd_lease_service = {methods, ARRAY_COUNT(methods), .is_sheddable = true};
