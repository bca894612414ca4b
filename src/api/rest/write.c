/*
 * Conditional writes, and puts with a TTL. A TTL is implemented by a lease that is revoked when the key is deleted or
 * overwritten.
 *
 *      [grant a lease] ──▶ transaction with the condition ──▶ response
 *                            └── rejected, or the condition is false ──▶ [revoke the lease] ──▶ error
 */
#include "api/reply.h"
#include "api/rest/rest.h"
#include "base/mem.h"

enum write_step { GRANT, CHANGE, REVOKE };

struct rest_write {
    enum write_step step;
    bool deletes;
    struct buffer value; /* kept while the lease is being granted */
    uint64_t lease;      /* 0 if there is none */
    enum error rejected; /* the error to return after the lease is revoked */
    int64_t ttl_s;
};

size_t rest_write_memory_bytes(const struct rest_write *write)
{
    return write != NULL ? sizeof *write + write->value.capacity : 0;
}

void rest_write_free(struct rest_write *write)
{
    if (write == NULL) return;
    buffer_free(&write->value);
    mem_free(write);
}

static enum api_wait propose_write_step(struct api_call *call, enum write_step step, const struct command *command)
{
    call->write->step = step;
    return api_propose(&call->awaited_request, command);
}

static struct txn_compare rest_write_compare_with(const struct api_etag *tag, bool match, struct bytes key)
{
    struct txn_compare compare = {.key = key, .target = COMPARE_MOD, .number = tag->revision};
    compare.result = match ? COMPARE_EQUAL : COMPARE_NOT_EQUAL;
    if (!tag->any) return compare;
    compare.target = COMPARE_CREATE; /* 0 if there is no key */
    compare.result = match ? COMPARE_NOT_EQUAL : COMPARE_EQUAL;
    return compare;
}

static enum api_wait rest_write_propose_change(struct api_call *call, struct bytes value)
{
    const struct rest_write *write = call->write;
    struct bytes key = buffer_bytes(&call->key);
    struct txn_compare compares[2];
    uint32_t count = 0;
    if (call->condition.match.given) compares[count++] = rest_write_compare_with(&call->condition.match, true, key);
    if (call->condition.none_match.given)
        compares[count++] = rest_write_compare_with(&call->condition.none_match, false, key);
    struct txn_op op = {.kind = TXN_DELETE, .delete = {.key = key}};
    if (!write->deletes) {
        op = (struct txn_op){.kind = TXN_PUT, .put = {.key = key, .value = value, .lease = write->lease}};
    }
    struct txn txn = {.compares = compares, .compare_count = count, .success = &op, .success_count = 1};
    struct command command = {COMMAND_TXN, .txn = txn};
    if (command_bytes(&command) > ENTRY_PAYLOAD_BYTES_MAX) return api_fail(call, ERR_TOO_LARGE, NULL);
    return propose_write_step(call, CHANGE, &command);
}

static enum api_wait reply_changed(const struct api_call *call, const struct kv_result *result)
{
    const struct txn_response *change = &result->outcome->response.responses[0];
    if (change->kind == TXN_DELETE) return rest_reply_deleted(call, change->count > 0, result->revision);
    struct buffer body = {0};
    buffer_append_format(&body, "{\"revision\":%lld", (long long)result->revision);
    if (call->write->lease != 0) {
        buffer_append_format(&body, ",\"ttl\":%lld,\"lease\":\"%llu\"", (long long)call->write->ttl_s,
                             (unsigned long long)call->write->lease);
    }
    buffer_append_byte(&body, '}');
    return api_reply_json(call, &body);
}

/* Returns true if the error guarantees that the write wasn't and won't be applied. Other errors leave that unknown. */
static bool is_definite_failure(enum error error)
{
    return error == ERR_PRECONDITION || error == ERR_DENIED || error == ERR_QUOTA || error == ERR_TOO_LARGE;
}

static enum api_wait continue_write(struct api_call *call, const struct kv_result *result)
{
    struct rest_write *write = call->write;
    /* Ignore a failed revoke: the lease will expire anyway. */
    if (write->step == REVOKE) return api_fail(call, write->rejected, NULL);
    if (write->step == GRANT && result->error == ERR_OK)
        return rest_write_propose_change(call, buffer_bytes(&write->value));
    enum error error = result->error;
    if (error == ERR_OK && !result->outcome->response.succeeded) error = ERR_PRECONDITION;
    if (error == ERR_OK) return reply_changed(call, result);
    if (write->step == GRANT || write->lease == 0 || !is_definite_failure(error)) return api_fail(call, error, NULL);
    write->rejected = error;
    return propose_write_step(call, REVOKE, &(struct command){COMMAND_LEASE_REVOKE, .revoke = write->lease});
}

static struct rest_write *new_rest_write(struct api_call *call)
{
    call->finish = continue_write;
    rest_write_free(call->write);
    return call->write = mem_alloc_zero(sizeof *call->write);
}

enum api_wait rest_delete_begin(struct api_call *call)
{
    new_rest_write(call)->deletes = true;
    return rest_write_propose_change(call, bytes_of(NULL, 0));
}

enum api_wait rest_put_begin(struct api_call *call, struct bytes value, int64_t ttl_s)
{
    const struct api *api = call->api;
    struct rest_write *write = new_rest_write(call);
    if (ttl_s == 0) return rest_write_propose_change(call, value);
    if (value.size > 0) buffer_append(&write->value, value.data, value.size);
    write->ttl_s = ttl_s < api->host->lease_ttl_min_s ? api->host->lease_ttl_min_s : ttl_s;
    write->lease = kv_new_lease_id(api->kv, ++api->host->lease_ids);
    struct command grant = {COMMAND_LEASE_GRANT, .grant = {write->lease, write->ttl_s, .key_bound = true}};
    return propose_write_step(call, GRANT, &grant);
}
