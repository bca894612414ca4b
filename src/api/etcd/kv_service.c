/* kv_service.c - the KV service: Range, Put, DeleteRange, Txn and Compact. */
#include "api/audit/audit.h"
#include "api/etcd/etcd.h"
#include "api/etcd/kv_codec.h"
#include "api/etcd/stream.h"
#include "base/check.h"
#include "kv/quota.h"
#include "proto/etcd/rpc.pb-c.h"

/* A conditional write (one compare and one write) may have this many bytes in addition to its key and value. They cover
   the protobuf framing, and the position that `coracle mirror` compares and writes in the same transaction. */
#define CONDITIONAL_WRITE_BYTES_AROUND 1024u

/*
 * Returns true if the transaction is essentially one compare and one write of a permitted size. Such a transaction may
 * exceed the request size limit. Mirroring and restoring write each key that way, so without this exception they
 * couldn't copy a value of the maximum size.
 */
static bool is_conditional_write(const struct txn *txn, size_t message_bytes, uint64_t value_bytes_max)
{
    if (txn->compare_count == 0 || txn->compare_count > 2 || txn->success_count == 0) return false;

    const struct txn_op *op = &txn->success[0];
    if (op->kind != TXN_PUT && op->kind != TXN_DELETE) return false;
    struct bytes key = op->kind == TXN_PUT ? op->put.key : op->delete.key;
    size_t value_bytes = op->kind == TXN_PUT ? op->put.value.size : 0;
    size_t key_bytes = bytes_equal(txn->compares[0].key, key) ? 2 * key.size : key.size;
    return value_bytes <= value_bytes_max && message_bytes <= key_bytes + value_bytes + CONDITIONAL_WRITE_BYTES_AROUND;
}

static bool is_too_large(const struct etcd_call *call, const struct command *command)
{
    const struct api_host *host = call->api->host;
    if (command_bytes(command) > api_command_bytes_max(host)) return true;
    if (call->received.size <= host->value_bytes_max) return false;
    if (command->kind == COMMAND_PUT) return command->put.value.size > host->value_bytes_max; /* as over REST */
    return command->kind != COMMAND_TXN ||
           !is_conditional_write(&command->txn, call->received.size, host->value_bytes_max);
}

static enum api_wait reject_over_limits(struct etcd_call *call)
{
    api_count_rejection(call->api, call->awaited_request.caller.load, LIMIT_COST);
    return etcd_fail_with(call, GRPC_RESOURCE_EXHAUSTED,
                          "coracle: the request would read more than 200000 keys, copy or compare too much stored "
                          "data, or its response would exceed 16 MiB; "
                          "split it into smaller requests");
}

static enum api_wait reject_unfit_response(struct etcd_call *call)
{
    api_count_rejection(call->api, call->awaited_request.caller.load, LIMIT_COST);
    return etcd_fail_with(call, GRPC_RESOURCE_EXHAUSTED, "coracle: the " API_RESPONSE_UNFIT_TEXT);
}

/* Enforces the limits on a transaction's key visits and response size before proposing, because a committed transaction
   can't be rejected. The check uses the current store, so it misses keys that are added before the transaction is
   applied. */
static bool reject_if_over_limits(struct etcd_call *call, const struct txn *txn)
{
    enum error error = api_check_txn_limits(call->api, &call->awaited_request.caller, txn);
    if (error == ERR_TOO_LARGE) reject_over_limits(call);
    if (error == ERR_NO_MEMORY) reject_unfit_response(call);
    return error != ERR_OK;
}

/* Returns true if the transaction is expensive enough that it must yield to other clients first. */
static bool is_expensive_txn(const struct etcd_call *call, const struct txn *txn)
{
    const struct store *store = api_store_if_permitted(call->api, &call->awaited_request.caller, txn);
    return store != NULL && txn_visits(store, txn) > ETCD_INLINE_KEYS_MAX;
}

/* ---- range ---- */

static enum error collect_inline(const struct store *store, struct bytes message, const struct range_request *request,
                                 struct range_result *out)
{
    struct range_level level;
    if (request->keys_only && !request->count_only && request->range_end.size > 0 && range_is_plain(request) &&
        etcd_read_range_level(message, &level))
        return range_collect_level(store, request, &level, ETCD_INLINE_WORK_MAX, out);
    return range_collect_limited(store, request, ETCD_INLINE_WORK_MAX, out);
}

/* `request` is decoded from `message`. */
static void respond_to_range(struct etcd_call *call, struct bytes message, const struct range_request *request)
{
    struct api *api = call->api;
    struct range_result found;
    uint32_t read_key_count = work_read_key_count;
    const struct store *store = kv_store(api->kv);
    enum error error =
        permissions_check_read(kv_users(api->kv), &call->awaited_request.caller, request->key, request->range_end);
    if (error == ERR_OK) error = collect_inline(store, message, request, &found);
    if (error == ERR_TOO_LARGE) {
        call->too_large = true;
        return;
    }
    if (etcd_fail_if(call, error)) return;
    struct txn_response response = txn_response_of_range(request, &found);
    struct etcd_header header = etcd_header_now(api);
    size_t bytes_max = found.record_count > 1 ? ETCD_INLINE_BYTES_MAX : SIZE_MAX;
    if (call->small_only || client_memory_is_short(&api->memory)) bytes_max = ETCD_SMALL_BYTES_MAX;
    call->too_large = !etcd_append_small_response(call->out, &header, &response, bytes_max);
    if (!call->too_large) load_count(call->awaited_request.caller.load, LOAD_KEYS_RETURNED, found.record_count);
    if (call->too_large) work_read_key_count = read_key_count; /* the stream reads them again */
    range_result_free(&found);
}

static enum api_wait range_begin(struct etcd_call *call)
{
    struct api *api = call->api;
    struct range_request request;
    enum etcd_error error = etcd_read_range(call->received, &request);
    if (error != ETCD_ERROR_NONE) return etcd_fail(call, error);
    load_describe_range(call->awaited_request.caller.load, &request);
    if (!request.serializable && etcd_rejects_as_learner(api)) return etcd_fail(call, ETCD_ERROR_LEARNER);
    if (request.serializable && etcd_may_read_locally(api, request.revision)) {
        respond_to_range(call, call->received, &request);
        return call->too_large ? API_STREAM : API_DONE;
    }
    etcd_keep_message(call);
    struct txn_op op = {.kind = TXN_RANGE, .range = request};
    struct txn as_txn = {.success = &op, .success_count = 1};
    if (api_store_if_permitted(api, &call->awaited_request.caller, &as_txn) != NULL) {
        call->awaited_request.read.prefetch_key =
            bytes_of(call->message.data + (request.key.data - call->received.data), request.key.size);
    }
    return API_READ;
}

static void range_finish(struct etcd_call *call, const struct kv_result *result)
{
    (void)result;
    struct range_request request;
    CHECK(etcd_read_range(buffer_bytes(&call->message), &request) == ETCD_ERROR_NONE);
    respond_to_range(call, buffer_bytes(&call->message), &request);
}

/* ---- put, delete ---- */

static enum api_wait put_begin(struct etcd_call *call)
{
    struct put_request put;
    enum etcd_error error = etcd_read_put(call->received, &put);
    if (error != ETCD_ERROR_NONE) return etcd_fail(call, error);
    load_describe(call->awaited_request.caller.load, LOAD_PUT, put.key, bytes_of(NULL, 0));
    struct command command = {COMMAND_PUT, .put = put};
    if (is_too_large(call, &command)) return etcd_fail(call, ETCD_ERROR_REQUEST_TOO_LARGE);
    return api_propose(&call->awaited_request, &command);
}

static void respond_with_outcome(struct etcd_call *call, enum txn_op_kind kind, const struct kv_result *result)
{
    if (result->outcome != NULL && result->outcome->response.too_large) {
        api_count_rejection(call->api, call->awaited_request.caller.load, LIMIT_COST);
        etcd_fail_with(call, GRPC_UNKNOWN, "coracle: the request was executed, but its response would exceed 16 MiB");
        return;
    }
    if (result->outcome != NULL && !api_response_fits(call->api, &result->outcome->response)) {
        api_count_rejection(call->api, call->awaited_request.caller.load, LIMIT_COST);
        etcd_fail_with(call, GRPC_UNKNOWN, "coracle: the request was executed, but its " API_RESPONSE_UNFIT_TEXT);
        return;
    }
    if (result->outcome != NULL) load_count_response(call->awaited_request.caller.load, &result->outcome->response);
    struct txn_response plain = {.kind = kind, .count = result->count};
    struct etcd_header header = etcd_header_at(call->api, result->revision);
    etcd_append_response(call->out, &header, result->outcome != NULL ? &result->outcome->response : &plain);
}

static void put_finish(struct etcd_call *call, const struct kv_result *result)
{
    respond_with_outcome(call, TXN_PUT, result);
}

static enum api_wait delete_range(struct etcd_call *call, const struct delete_request *request)
{
    struct txn_op op = {.kind = TXN_DELETE, .delete = *request};
    if (reject_if_over_limits(call, &(struct txn){.success = &op, .success_count = 1})) return API_DONE;
    return api_propose(&call->awaited_request, &(struct command){COMMAND_DELETE, .delete = *request});
}

static enum api_wait delete_range_begin(struct etcd_call *call)
{
    struct delete_request request;
    enum etcd_error error = etcd_read_delete(call->received, &request);
    if (error != ETCD_ERROR_NONE) return etcd_fail(call, error);
    load_describe(call->awaited_request.caller.load, request.range_end.size > 0 ? LOAD_DELETE_RANGE : LOAD_DELETE,
                  request.key, request.range_end);
    if (is_too_large(call, &(struct command){COMMAND_DELETE, .delete = request})) {
        return etcd_fail(call, ETCD_ERROR_REQUEST_TOO_LARGE);
    }
    struct txn_op op = {.kind = TXN_DELETE, .delete = request};
    if (!request.want_previous || !is_expensive_txn(call, &(struct txn){.success = &op, .success_count = 1})) {
        return delete_range(call, &request);
    }
    etcd_keep_message(call);
    return API_YIELD;
}

static void delete_range_finish(struct etcd_call *call, const struct kv_result *result)
{
    if (call->awaited_request.wait == API_PROPOSE) {
        respond_with_outcome(call, TXN_DELETE, result);
        return;
    }
    struct delete_request request;
    CHECK(etcd_read_delete(buffer_bytes(&call->message), &request) == ETCD_ERROR_NONE);
    call->next = delete_range(call, &request);
}

/* ---- txn ---- */

static enum etcd_error decode_call_txn(struct etcd_call *call, struct bytes message, uint32_t total_max,
                                       struct txn *txn)
{
    arena_reset(&call->arena);
    return etcd_read_txn(message, call->api->host->txn_ops_max, total_max, &call->arena, txn);
}

static bool has_nested(const struct txn_op *ops, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        if (ops[i].kind == TXN_NESTED) return true;
    }
    return false;
}

/* Runs a read-only transaction on the local store. Returns API_READ if it needs a read barrier first. `confirmed` is
   true if the call has already waited for that barrier. */
static enum api_wait run_read_only_txn(struct etcd_call *call, const struct txn *txn, bool confirmed)
{
    struct api *api = call->api;
    audit_note_txn(call->awaited_request.caller.audit, txn);
    /* etcd proposes every transaction that has nested transactions, even a read-only one, so an active alarm may reject
       it. Coracle doesn't propose it, but checks the alarms to return the same error. */
    if (has_nested(txn->success, txn->success_count) || has_nested(txn->failure, txn->failure_count)) {
        enum error alarm = alarms_check(kv_alarms(api->kv), &(struct command){.kind = COMMAND_TXN});
        if (alarm != ERR_OK) return etcd_fail(call, etcd_error_of(alarm));
    }
    struct txn_response response;
    enum error error = api_read_txn(api, &call->awaited_request.caller, txn, &call->arena, &response);
    if (error == ERR_FUTURE_REVISION && !confirmed) return API_READ;
    if (error == ERR_TOO_LARGE) return reject_over_limits(call);
    if (error == ERR_NO_MEMORY) return reject_unfit_response(call);
    if (error != ERR_OK) return etcd_fail(call, etcd_error_of(error));
    struct etcd_header header = etcd_header_now(api);
    etcd_append_response(call->out, &header, &response);
    return API_DONE;
}

/* Executes or proposes the transaction without yielding. */
static enum api_wait run_txn(struct etcd_call *call, const struct txn *txn)
{
    bool confirmed = call->txn.is_confirmed;
    if (call->txn.only_reads) {
        bool is_local = etcd_txn_is_serializable(txn) && etcd_may_read_locally(call->api, 0);
        return confirmed || is_local ? run_read_only_txn(call, txn, confirmed) : API_READ;
    }
    if (reject_if_over_limits(call, txn)) return API_DONE;
    return api_propose(&call->awaited_request, &(struct command){COMMAND_TXN, .txn = *txn});
}

static enum api_wait txn_begin(struct etcd_call *call)
{
    struct api *api = call->api;
    struct txn txn;
    enum etcd_error error = decode_call_txn(call, call->received, api_txn_total_ops_max(api), &txn);
    if (error != ETCD_ERROR_NONE) return etcd_fail(call, error);
    load_describe_txn(call->awaited_request.caller.load, &txn);
    call->txn.only_reads = txn_is_read_only(&txn);
    call->txn.is_confirmed = false;
    if (!call->txn.only_reads && is_too_large(call, &(struct command){COMMAND_TXN, .txn = txn})) {
        return etcd_fail(call, ETCD_ERROR_REQUEST_TOO_LARGE);
    }
    bool reads_later = call->txn.only_reads && !etcd_txn_is_serializable(&txn);
    bool may_begin = reads_later || !is_expensive_txn(call, &txn);
    enum api_wait wait = may_begin ? run_txn(call, &txn) : API_YIELD;
    if (wait == API_READ || wait == API_YIELD) etcd_keep_message(call);
    return wait;
}

bool etcd_is_read_only_txn(const struct etcd_call *call)
{
    return call->method->begin == txn_begin && call->txn.only_reads;
}

static void txn_finish(struct etcd_call *call, const struct kv_result *result)
{
    if (call->awaited_request.wait == API_PROPOSE) {
        respond_with_outcome(call, TXN_NESTED, result);
        return;
    }
    struct txn txn;
    CHECK(decode_call_txn(call, buffer_bytes(&call->message), UINT32_MAX, &txn) == ETCD_ERROR_NONE);
    if (call->awaited_request.wait == API_READ) call->txn.is_confirmed = true;
    bool may_begin = call->awaited_request.wait == API_YIELD || !is_expensive_txn(call, &txn);
    call->next = may_begin ? run_txn(call, &txn) : API_YIELD;
}

/* ---- compact ---- */

static enum api_wait compact_begin(struct etcd_call *call)
{
    const Etcdserverpb__CompactionRequest *request = call->request;
    int64_t revision = request->revision;
    call->compact.physical = request->physical;
    /* A revision below 1 was never readable, so it counts as already compacted. */
    if (revision <= 0) return etcd_fail_at_apply(call, COMMAND_COMPACT, ETCD_ERROR_COMPACTED);
    return api_propose(&call->awaited_request, &(struct command){COMMAND_COMPACT, .compact = revision});
}

static void compact_finish(struct etcd_call *call, const struct kv_result *result)
{
    (void)result;
    if (call->compact.physical && kv_is_compacting(call->api->kv)) {
        call->next = API_YIELD;
        return;
    }
    etcd_append_header_now(call);
}

/* ---- the service ---- */

static const struct etcd_method methods[] = {
    {ETCD_METHOD(etcdserverpb, "KV/Range", "kv/range", range), .for_learners = true, .decodes_by_hand = true,
     .begin = range_begin, .finish = range_finish, .large = &etcd_large_range, .one_request = true},
    {ETCD_METHOD(etcdserverpb, "KV/Put", "kv/put", put), .decodes_by_hand = true, .begin = put_begin,
     .finish = put_finish},
    {ETCD_METHOD(etcdserverpb, "KV/DeleteRange", "kv/deleterange", delete_range), .decodes_by_hand = true,
     .begin = delete_range_begin, .finish = delete_range_finish},
    {ETCD_METHOD(etcdserverpb, "KV/Txn", "kv/txn", txn), .decodes_by_hand = true, .begin = txn_begin,
     .finish = txn_finish},
    {ETCD_METHOD(etcdserverpb, "KV/Compact", "kv/compaction", compaction), .callers = ETCD_FOR_ROOT,
     .begin = compact_begin, .finish = compact_finish},
    {.path = "/etcdserverpb.KV/RangeStream",
     .request = &etcdserverpb__range_request__descriptor,
     .response = &etcdserverpb__range_stream_response__descriptor,
     .stream = &etcd_range_stream,
     .one_request = true},
};
const struct etcd_service etcd_kv_service = {methods, ARRAY_COUNT(methods), .is_sheddable = true};
