/* ---- the unary methods: Unlock, Proclaim, Leader, Resign ---- */
#include "api/etcd/etcd.h"
#include "api/etcd/place.h"
#include "api/etcd/stream.h"
#include "proto/etcd/v3election.pb-c.h"
#include "proto/etcd/v3lock.pb-c.h"

static enum api_wait unlock_begin(struct etcd_call *call)
{
    const ProtobufCBinaryData *key = &((const V3lockpb__UnlockRequest *)call->request)->key;
    if (key->len == 0) return etcd_fail_with(call, GRPC_UNKNOWN, etcd_error_text(ETCD_ERROR_EMPTY_KEY));
    if (key->len > STORE_KEY_BYTES_MAX) {
        return etcd_fail_with(call, GRPC_UNKNOWN, etcd_error_text(ETCD_ERROR_REQUEST_TOO_LARGE));
    }
    struct delete_request delete = {.key = bytes_of(key->data, key->len)};
    return api_propose(&call->awaited_request, &(struct command){COMMAND_DELETE, .delete = delete});
}

/* Proposes an operation that has no effect if the caller is no longer the election's leader. */

static enum api_wait propose_if_leader(struct etcd_call *call, const V3electionpb__LeaderKey *leader, struct txn_op *op)
{
    struct bytes key = bytes_of(leader->key.data, leader->key.len);
    if (key.size == 0) return etcd_fail_with(call, GRPC_UNKNOWN, etcd_error_text(ETCD_ERROR_EMPTY_KEY));
    size_t value_bytes = op->kind == TXN_PUT ? op->put.value.size : 0;
    if (key.size > STORE_KEY_BYTES_MAX || value_bytes > call->api->host->value_bytes_max) {
        return etcd_fail_with(call, GRPC_UNKNOWN, etcd_error_text(ETCD_ERROR_REQUEST_TOO_LARGE));
    }
    call->awaited_request.command = wait_queue_change(key, leader->rev, op);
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
                         .put = {.key = bytes_of(leader->key.data, leader->key.len),
                                 .value = bytes_of(request->value.data, request->value.len),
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
    struct txn_op delete = {.kind = TXN_DELETE, .delete = {.key = bytes_of(leader->key.data, leader->key.len)}};
    return propose_if_leader(call, leader, &delete);
}

static enum api_wait leader_begin(struct etcd_call *call)
{
    const ProtobufCBinaryData *name = &((const V3electionpb__LeaderRequest *)call->request)->name;
    buffer_clear(&call->message);
    wait_queue_prefix(bytes_of(name->data, name->len), &call->message);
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
     .one_request = true, .errors_unknown = true},
    {ETCD_METHOD(v3electionpb, "Election/Resign", "election/resign", resign), .begin = resign_begin,
     .finish = etcd_finish_with_header, .errors_unknown = true},
};
const struct etcd_service etcd_lock_service = {methods, ARRAY_COUNT(methods)};
