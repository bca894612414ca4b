#include "api/etcd/etcd.h"

#include "api/audit/audit.h"
#include "base/check.h"
#include "codec/protobuf_message.h"
#include "kv/quota.h"

/* The message buffer is kept for the next RPC if its capacity is at most this many bytes. */
#define KEPT_BYTES 16384u

struct etcd_header etcd_header_at(const struct api *api, store_revision revision)
{
    struct etcd_header header = {.revision = revision};
    replog_identity(api->replog, &header.cluster_id, &header.member, &header.term);
    return header;
}

struct etcd_header etcd_header_now(const struct api *api)
{
    return etcd_header_at(api, store_current_revision(kv_store(api->kv)));
}

void etcd_append_header_now(struct etcd_call *call)
{
    etcd_append_header_at(call, store_current_revision(kv_store(call->api->kv)));
}

void etcd_append_header_at(struct etcd_call *call, store_revision revision)
{
    struct etcd_header header = etcd_header_at(call->api, revision);
    etcd_append_header(call->out, &header);
}

bool etcd_may_read_locally(const struct api *api, store_revision revision)
{
    return revision <= store_current_revision(kv_store(api->kv)) && !replog_current(api->replog)->diverged;
}

bool etcd_is_learner(const struct api *api)
{
    const struct replog *log = api->replog; /* api_log would be too expensive to call for every request */
    return configuration_is_learner(replog_members(log), replog_settings(log)->raft.self);
}

bool etcd_rejects_as_learner(const struct api *api)
{
    return !api->host->serves_as_learner && etcd_is_learner(api);
}

bool etcd_ends_when_unavailable(const struct api *api, const struct etcd_method *method)
{
    return method->resumes && api_is_unavailable(api) && !etcd_is_learner(api);
}

bool etcd_rejects_for_state(const struct api *api, const struct etcd_method *method, bool waits_for_ready,
                            enum etcd_error *out)
{
    enum error error = api_check_state(api, method->needs);
    if (error == ERR_OK && etcd_ends_when_unavailable(api, method) && !waits_for_ready)
        error = replog_unavailable_error(api->replog);
    if (error == ERR_OK) return false;

    /* Prefer the error "no leader", because only that error tells a client that the request had no effect.
       Bidirectional streams get another UNAVAILABLE error instead: etcd's Go client permanently closes its watches on
       "no leader", but reconnects after the other errors. */
    if (error == ERR_DIVERGED) {
        *out = etcd_error_of(error);
    } else if (error == ERR_NOT_READY && api_awaits_auth(api)) {
        *out = ETCD_ERROR_AWAITS_AUTH;
    } else if (method->stream == NULL || method->one_request) {
        *out = ETCD_ERROR_NO_LEADER;
    } else {
        *out = error == ERR_SHUTTING_DOWN ? ETCD_ERROR_STOPPED : ETCD_ERROR_TIMEOUT;
    }
    return true;
}

enum error etcd_check_caller(const struct api *api, const struct etcd_method *method, const struct caller *caller)
{
    if (method->callers == ETCD_FOR_ANYBODY && !caller->needs_login) return ERR_OK;
    struct users *users = kv_users(api->kv);
    if (method->callers == ETCD_FOR_ANYBODY) return users->enabled ? ERR_OK : ERR_CLOSED;
    if (method->callers == ETCD_FOR_USERS) return permissions_identify(users, caller);
    return method->callers == ETCD_FOR_ROOT ? permissions_check_admin(users, caller)
                                            : permissions_check_read_all(users, caller);
}

enum api_wait etcd_fail_with(struct etcd_call *call, enum grpc_status status, const char *text)
{
    call->status = status;
    call->text = text;
    return API_DONE;
}

enum api_wait etcd_fail(struct etcd_call *call, enum etcd_error error)
{
    const struct load_call *load = call->awaited_request.caller.load;
    if (error == ETCD_ERROR_REQUEST_TOO_LARGE || error == ETCD_ERROR_KEY_TOO_LARGE ||
        error == ETCD_ERROR_NAME_TOO_LARGE)
        api_count_rejection(call->api, load, LIMIT_REQUEST_SIZE);
    if (error == ETCD_ERROR_TOO_MANY_OPS) api_count_rejection(call->api, load, LIMIT_TXN_OPS);
    return etcd_fail_with(call, etcd_error_status(error), etcd_error_text(error));
}

bool etcd_fail_if(struct etcd_call *call, enum error error)
{
    if (error != ERR_OK) etcd_fail(call, etcd_error_of(error));
    return error != ERR_OK;
}

enum api_wait etcd_fail_at_apply(struct etcd_call *call, enum command_kind kind, enum etcd_error error)
{
    enum error alarm = alarms_check(kv_alarms(call->api->kv), &(struct command){.kind = kind});
    return etcd_fail(call, alarm != ERR_OK ? etcd_error_of(alarm) : error);
}

const char *etcd_explain_result(const struct kv_result *result, struct buffer *text)
{
    if (result->error != ERR_PREFIX_QUOTA || result->outcome == NULL)
        return etcd_error_text(etcd_error_of(result->error));
    buffer_set(text, bytes_of_string("coracle: "));
    buffer_append(text, result->outcome->text.data, result->outcome->text.size);
    return buffer_string(text);
}

/* Fails a call whose message isn't valid protobuf of its type. call->problem says why. */
static void fail_malformed(struct etcd_call *call)
{
    struct buffer text = {0};
    if (call->problem.size == 0) buffer_append_string(&call->problem, "the message is malformed");
    buffer_append_string(&text, "grpc: error unmarshalling request: ");
    buffer_append(&text, call->problem.data, call->problem.size);
    buffer_append_byte(&text, 0);
    buffer_free(&call->problem);
    call->problem = text;
    etcd_fail_with(call, GRPC_INTERNAL, (const char *)call->problem.data);
}

bool etcd_unpack(struct etcd_call *call, struct bytes message, void **out)
{
    ProtobufCMessage *unpacked;
    arena_reset(&call->arena);
    enum protobuf_verdict verdict =
        protobuf_unpack(call->method->request, message, PROTOBUF_REQUEST_BYTES_MAX + message.size, &call->arena,
                        &unpacked, &call->problem);
    *out = unpacked;
    if (verdict == PROTOBUF_OK) return true;
    if (verdict == PROTOBUF_TOO_LARGE) {
        etcd_fail(call, ETCD_ERROR_REQUEST_TOO_LARGE);
    } else {
        fail_malformed(call);
    }
    return false;
}

void etcd_keep_message(struct etcd_call *call)
{
    buffer_set(&call->message, call->received);
}

enum api_wait etcd_begin_read(struct etcd_call *call)
{
    etcd_keep_message(call);
    return API_READ;
}

void etcd_finish_with_header(struct etcd_call *call, const struct kv_result *result)
{
    etcd_append_header_at(call, result->revision);
}

static void free_password(struct etcd_call *call)
{
    if (call->password.capacity == 0) return;
    buffer_free(&call->password);
    buffer_free(&call->password_hash);
}

static void trim_call_buffers(struct etcd_call *call)
{
    arena_reset(&call->arena);
    free_password(call);
    if (call->message.capacity > KEPT_BYTES) buffer_free(&call->message);
}

bool etcd_needs_auth_recheck(const struct api *api, const struct etcd_method *method, const struct caller *caller)
{
    /* Methods that any user may call need no permission, so stale permissions can't cause a denial. */
    if (method->callers < ETCD_FOR_READERS_OF_ALL) return false;
    struct caller quiet_caller = *caller;
    quiet_caller.quiet = true;
    return etcd_check_caller(api, method, &quiet_caller) == ERR_DENIED;
}

static enum api_wait begin_method(struct etcd_call *call)
{
    enum error rejected = etcd_check_caller(call->api, call->method, &call->awaited_request.caller);
    if (rejected != ERR_OK) return etcd_fail(call, etcd_error_of(rejected));
    bool good = call->method->decodes_by_hand || etcd_unpack(call, call->received, &call->request);
    enum api_wait wait = good ? call->method->begin(call) : API_DONE;
    call->awaited_request.wait = wait;
    if (wait == API_DONE) {
        trim_call_buffers(call);
    } else {
        /* Free the unpacked request while the call waits. Many calls may wait at once, and an unpacked request may be
           much larger than its encoding. */
        arena_free(&call->arena);
    }
    return wait;
}

enum api_wait etcd_begin(struct api *api, struct etcd_call *call, const struct etcd_method *method,
                         struct bytes message, struct buffer *out)
{
    CHECK(method->begin != NULL);
    CHECK(call->awaited_request.propose.command == NULL); /* the previous request was taken or dropped */
    call->api = api;
    call->out = out;
    call->method = method;
    call->received = message;
    call->status = GRPC_OK;
    call->text = "";
    call->too_large = false;
    call->ignores_error = false;
    buffer_clear(&call->problem);
    audit_note_message(call->awaited_request.caller.audit, method->request, message);
    if (api->host->is_witness && !method->for_witnesses) return etcd_fail(call, ETCD_ERROR_LEARNER);
    enum etcd_error rejection;
    if (etcd_rejects_for_state(api, method, false, &rejection)) return etcd_fail(call, rejection);
    if (!method->for_learners && etcd_rejects_as_learner(api)) return etcd_fail(call, ETCD_ERROR_LEARNER);
    if (etcd_fail_if(call, api_check_request_size(api, &call->awaited_request.caller, message.size))) return API_DONE;
    call->awaits_recheck = etcd_needs_auth_recheck(api, method, &call->awaited_request.caller);
    if (!call->awaits_recheck) return begin_method(call);
    etcd_keep_message(call);
    call->awaited_request.wait = API_READ;
    return API_READ;
}

/* Starts a call that was deferred to be authorized again after a read barrier. */
static enum api_wait begin_after_barrier(struct etcd_call *call)
{
    enum etcd_error rejection;
    call->awaits_recheck = false;
    if (etcd_rejects_for_state(call->api, call->method, false, &rejection)) return etcd_fail(call, rejection);

    struct buffer message = call->message;
    call->message = (struct buffer){0};
    call->received = buffer_bytes(&message);
    enum api_wait wait = begin_method(call);
    buffer_free(&message);
    return wait;
}

enum api_wait etcd_finish(struct etcd_call *call, const struct kv_result *result, struct buffer *out)
{
    const struct etcd_method *method = call->method;
    call->out = out;
    api_drop_awaited_request(&call->awaited_request); /* frees the log entry if the server never submitted it */
    if (call->awaits_recheck) return begin_after_barrier(call);
    call->next = API_DONE;
    bool good = result->error == ERR_OK || call->ignores_error ||
                (method->finish_missing_lease && result->error == ERR_LEASE_NOT_FOUND);
    /* Users and roles may have changed while a read was waiting. The read returns the store's current state, so
       authorize it again against the current users and roles. */
    bool reads = call->awaited_request.wait == API_READ || call->awaited_request.wait == API_LEASE_TIME;
    enum error rejected = good && reads ? etcd_check_caller(call->api, method, &call->awaited_request.caller) : ERR_OK;
    if (rejected != ERR_OK) {
        etcd_fail(call, etcd_error_of(rejected));
    } else if (good) {
        if (method->finish != NULL) method->finish(call, result);
    } else if (result->error == ERR_QUOTA &&
               bytes_has_prefix(bytes_of_string(method->path), bytes_of_string("/etcdserverpb.Auth/"))) {
        etcd_fail(call, ETCD_ERROR_USERS_FULL); /* the storage quota doesn't apply to users and roles */
    } else {
        etcd_fail(call, etcd_error_of(permissions_error_for(&call->awaited_request.caller, result->error)));
        if (result->error == ERR_PREFIX_QUOTA) call->text = etcd_explain_result(result, &call->problem);
        if (method->errors_unknown) call->status = GRPC_UNKNOWN;
    }
    if (call->next != API_DONE) {
        call->awaited_request.wait = call->next;
        arena_free(&call->arena);
        return call->next;
    }
    if (call->too_large) return API_STREAM;
    trim_call_buffers(call);
    return API_DONE;
}

void etcd_call_free(struct etcd_call *call)
{
    api_drop_awaited_request(&call->awaited_request);
    buffer_free(&call->message);
    free_password(call);
    buffer_free(&call->problem);
    arena_free(&call->arena);
    *call = (struct etcd_call){.method = NULL};
}
