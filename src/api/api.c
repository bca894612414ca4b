#include "api/api.h"

#include <sys/param.h>

#include "api/audit/audit.h"
#include "base/check.h"
#include "base/random.h"
#include "codec/base64.h"
#include "codec/json.h"

/* Headroom for the JSON syntax around the key and value. */
#define BODY_BYTES_AROUND 4096u

/* As in etcd, the server still reads a request body that exceeds the value size limit by up to this many bytes. That
   lets the error response say which part of the request is too large. The largest key must also fit into this
   margin. */
#define BYTES_READ_ABOVE (512u * 1024)

/* A response that is built in one step may have 1/RESPONSE_SHARE of the memory limit, or two of the largest values. */
#define RESPONSE_SHARE 32u

/* One request may take 1/PARSED_SHARE of the memory limit while it is parsed, but never so little that ordinary requests
   fail. The last two numbers are the most that one of its elements takes. */
#define PARSED_SHARE 16u
#define PARSED_BYTES_MIN (UINT64_C(4) << 20)
#define JSON_VALUE_BYTES 350u
#define TXN_OP_BYTES 512u
/* Without a memory limit, the time for decoding, validating and responding limits a transaction. */
#define TXN_TOTAL_OPS_MAX 65536u

void api_count_rejection(const struct api *api, const struct load_call *call, enum limit limit)
{
    rejections_add(&api->host->rejections, limit, call != NULL ? call->client : NULL, 1);
}

bool api_has_store(const struct api *api)
{
    return api->kv != NULL && !replog_current(api->replog)->released;
}

bool api_is_unavailable(const struct api *api)
{
    return api->replog != NULL && replog_current(api->replog)->unavailable;
}

bool api_awaits_auth(const struct api *api)
{
    return api->host->requires_auth && api->caught_up && api_has_store(api) && !kv_users(api->kv)->enabled;
}

bool api_rejects_all_remote_clients(const struct api *api)
{
    return api->host->login_need == API_LOGIN_NEEDED_BY_ALL_REMOTE && api->caught_up && api_has_store(api) &&
           !kv_users(api->kv)->enabled;
}

enum error api_check_state(const struct api *api, enum api_needs needs)
{
    if (needs == API_NEEDS_NOTHING) return ERR_OK;
    if (api->kv != NULL && needs == API_NEEDS_LOG) return ERR_OK;
    if (api->caught_up && api_has_store(api) && !api_awaits_auth(api)) return ERR_OK;

    if (api->host->shutting_down) return ERR_SHUTTING_DOWN;
    if (api->kv == NULL) return ERR_NOT_READY;
    const struct replog_current *state = replog_current(api->replog);
    if (state->diverged) return ERR_DIVERGED;
    return state->leader == 0 ? ERR_NO_LEADER : ERR_NOT_READY;
}

bool api_is_worth_waiting(const struct api *api, enum api_needs needs)
{
    /* Clients come to a removed node until its probes have failed. They should try another node at once. */
    if (api->host->is_out_of_service || api_is_unavailable(api)) return false;

    enum error error = api_check_state(api, needs);
    return error == ERR_NO_LEADER || error == ERR_NOT_READY;
}

const char *api_out_of_service_text(const struct api *api)
{
    return obstacle_sentence(api->host->is_disputed ? OBSTACLE_SECOND_CLUSTER : OBSTACLE_REMOVED);
}

size_t api_body_bytes_max(uint64_t value_bytes_max)
{
    _Static_assert(STORE_KEY_BYTES_MAX <= BYTES_READ_ABOVE, "the largest key fits beside the largest value");
    return base64_encoded_bytes(value_bytes_max) + base64_encoded_bytes(BYTES_READ_ABOVE) + BODY_BYTES_AROUND;
}

enum error api_check_request_size(const struct api *api, const struct caller *caller, size_t request_bytes)
{
    if (request_bytes <= API_ANONYMOUS_BYTES_MAX) return ERR_OK;
    if (api->host->is_witness || api->kv == NULL) return ERR_TOO_LARGE;
    return permissions_identify(kv_users(api->kv), caller);
}

/* Returns how many elements of `element_bytes` one request may have, at most `count_max`. */
static uint64_t parsed_count_max(const struct api *api, uint64_t element_bytes, uint64_t count_max)
{
    uint64_t limit_bytes = api->kv != NULL ? kv_status(api->kv).memory_limit_bytes : 0;
    if (limit_bytes == 0) return count_max;
    return min_u64(MAX(limit_bytes / PARSED_SHARE, PARSED_BYTES_MIN) / element_bytes, count_max);
}

bool api_json_fits(const struct api *api, const struct caller *caller, struct bytes text)
{
    uint64_t values_max = parsed_count_max(api, JSON_VALUE_BYTES, JSON_REQUEST_VALUES_MAX);
    if (text.size <= values_max || json_count_values(text) <= values_max) return true;
    api_count_rejection(api, caller->load, LIMIT_REQUEST_SIZE);
    return false;
}

uint32_t api_txn_total_ops_max(const struct api *api)
{
    uint32_t total = (uint32_t)parsed_count_max(api, TXN_OP_BYTES, TXN_TOTAL_OPS_MAX);
    uint32_t without_nesting = 3 * api->host->txn_ops_max;
    return total > without_nesting ? total : without_nesting;
}

enum api_wait api_propose(struct awaited_request *awaited_request, const struct command *command)
{
    awaited_request->propose.command = command_encode(command);
    return API_PROPOSE;
}

enum api_wait api_propose_grant(struct api *api, struct awaited_request *awaited_request, struct api_lease *lease,
                                bool key_bound)
{
    if (lease->id == 0) lease->id = kv_new_lease_id(api->kv, ++api->host->lease_ids);
    lease->ttl_s = MAX(lease->ttl_s, api->host->lease_ttl_min_s);
    load_count(awaited_request->caller.load, LOAD_LEASES, 1);
    struct command grant = {COMMAND_LEASE_GRANT, .grant = {lease->id, lease->ttl_s, .key_bound = key_bound}};
    return api_propose(awaited_request, &grant);
}

enum api_wait api_propose_change(struct awaited_request *awaited_request, const struct member_change *change)
{
    awaited_request->propose.command = member_change_entry(change);
    return API_PROPOSE;
}

static bool response_bytes_fit(const struct api *api, uint64_t bytes)
{
    if (bytes <= 2 * (api->host->value_bytes_max + STORE_KEY_BYTES_MAX + STORE_RECORD_COST_BYTES)) return true;
    uint64_t limit_bytes = kv_status(api->kv).memory_limit_bytes;
    return limit_bytes == 0 || bytes <= limit_bytes / RESPONSE_SHARE;
}

const struct store *api_store_if_permitted(const struct api *api, const struct caller *caller, const struct txn *txn)
{
    const struct store *store = kv_store(api->kv);
    struct caller quiet_caller = *caller;
    quiet_caller.quiet = true;
    const struct command command = {COMMAND_TXN, .txn = *txn};
    return permissions_check_command(kv_users(api->kv), store, &quiet_caller, &command) == ERR_OK ? store : NULL;
}

enum error api_check_txn_limits(const struct api *api, const struct caller *caller, const struct txn *txn)
{
    const struct store *store = api_store_if_permitted(api, caller, txn);
    if (store == NULL) return ERR_OK;

    if (kv_txn_is_too_expensive(api->kv, txn)) return ERR_TOO_LARGE;
    uint64_t bytes = txn_estimate_response(store, txn);
    if (bytes == TXN_OVER_LIMITS) return ERR_TOO_LARGE;
    return response_bytes_fit(api, bytes) ? ERR_OK : ERR_NO_MEMORY;
}

static uint64_t response_bytes(const struct txn_response *response)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < response->record_count; i++) {
        const struct store_record *record = response->records[i];
        bytes += store_record_bytes(record) - (response->keys_only ? record->value_bytes : 0);
    }
    for (uint32_t i = 0; i < response->response_count; i++) bytes += response_bytes(&response->responses[i]);
    return bytes;
}

bool api_response_fits(const struct api *api, const struct txn_response *response)
{
    return response_bytes_fit(api, response_bytes(response));
}

enum error api_read_txn(const struct api *api, const struct caller *caller, const struct txn *txn, struct arena *arena,
                        struct txn_response *out)
{
    const struct store *store = kv_store(api->kv);
    const struct command command = {COMMAND_TXN, .txn = *txn};
    enum error error = permissions_check_command(kv_users(api->kv), store, caller, &command);
    if (error != ERR_OK) return error;
    if (kv_txn_is_too_expensive(api->kv, txn)) return ERR_TOO_LARGE;

    error = txn_read(store, txn, arena, out);
    if (error != ERR_OK) return error;
    if (out->too_large) return ERR_TOO_LARGE;
    if (!api_response_fits(api, out)) return ERR_NO_MEMORY;

    load_count_response(caller->load, out);
    audit_responded_txn(caller->audit, txn);
    return ERR_OK;
}

void api_append_peer_response(struct buffer *responses, member_id member, struct bytes response)
{
    buffer_append_u64(responses, member);
    buffer_append_u32(responses, (uint32_t)response.size);
    buffer_append(responses, response.data, response.size);
}

bool api_peer_response(const struct kv_result *result, member_id member, struct bytes *out)
{
    if (result->outcome == NULL) return false;
    struct reader reader = reader_of(result->outcome->text);
    while (reader_left(&reader) > 0) {
        member_id from = reader_u64(&reader);
        struct bytes response = reader_bytes(&reader, reader_u32(&reader));
        if (from != member) continue;
        *out = response;
        return true;
    }
    return false;
}

/* A call reuses its awaited request. Without this, a handler that just returns API_READ would pass on the remains of
   an earlier request as its key to prefetch. */
static void zero_request_union(struct awaited_request *awaited_request)
{
    size_t offset = offsetof(struct awaited_request, propose);
    memset((char *)awaited_request + offset, 0, sizeof *awaited_request - offset);
}

struct awaited_request api_take_awaited_request(struct awaited_request *from, enum api_wait wait)
{
    struct awaited_request awaited_request = *from;
    awaited_request.wait = wait;
    zero_request_union(from);
    return awaited_request;
}

void api_follow_revision(struct awaited_request *awaited_request, store_revision revision)
{
    struct entry *draft = awaited_request->propose.command;
    struct arena arena = {0};
    struct command command;
    enum error error = command_decode(draft, &arena, &command);
    CHECK(error == ERR_OK && command.kind == COMMAND_TXN && command.txn.compare_count > 0);

    command.txn.compares[0].number = revision;
    awaited_request->propose.command = command_encode(&command);
    arena_free(&arena);
    entry_unref(draft);
}

void api_drop_awaited_request(struct awaited_request *awaited_request)
{
    if (awaited_request->wait == API_PROPOSE && awaited_request->propose.command != NULL)
        entry_unref(awaited_request->propose.command);
    zero_request_union(awaited_request);
}

member_id api_new_member_id(struct api *api)
{
    member_id self = replog_settings(api->replog)->raft.self;
    uint64_t seed = random_mix(self ^ random_mix(replog_incarnation(api->replog)));
    return random_mix(seed ^ random_mix(++api->host->member_ids)) | 1;
}
