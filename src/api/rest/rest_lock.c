/*
 * rest_lock.c - /v1/locks/{name}: acquires, shows and releases a lock, or the leadership of an election.
 *
 *      POST   /v1/locks/jobs?lease=7587&wait=10   {"k":"jobs/1da3","lease":"7587","create_revision":12}
 *      GET    /v1/locks/jobs                      {"k":"jobs/1da3","v":"host-a","lease":"7587","create_revision":12}
 *      DELETE /v1/locks/jobs?lease=7587           {"deleted":true,"revision":15}
 *
 * These are etcd's Campaign, Leader and Unlock, on the same keys (etcd/wait_queue.h).
 */
#include <inttypes.h>

#include "api/etcd/json_gateway.h"
#include "api/etcd/lock_waiter.h"
#include "api/etcd/queue_index.h"
#include "api/etcd/wait_queue.h"
#include "api/rest/rest.h"
#include "base/duration.h"
#include "store/store_leases.h"

/* A waiter's key is the name, a slash, and up to 17 bytes for the lease. */
#define NAME_BYTES_MAX (STORE_KEY_BYTES_MAX - 18)
#define WAIT_MAX_S INT64_C(1000000000)

/* ---- requests and responses ---- */

/* Replaces call->key with the name in the path. If `lease` isn't NULL, the request must name one. */
static enum error lock_read_request(struct api_call *call, const struct http1_request *request, uint64_t *lease,
                                    struct buffer *why)
{
    buffer_clear(&call->key);
    if (!http1_percent_decode(api_path_below(request, "/v1/locks/"), &call->key))
        return rest_reject(why, ERR_BAD_REQUEST, "invalid percent-encoding in the name; write a literal '%%' as %%25");
    if (call->key.size == 0) return rest_reject(why, ERR_EMPTY_KEY, "the lock's name is missing");
    if (call->key.size > NAME_BYTES_MAX)
        return rest_reject(why, ERR_KEY_TOO_LARGE, "the lock's name is longer than %u bytes", NAME_BYTES_MAX);
    if (lease == NULL) return ERR_OK;

    *lease = 0;
    if (!rest_read_lease(request->query, lease, why)) return ERR_BAD_REQUEST;
    if (*lease != 0) return ERR_OK;
    return rest_reject(why, ERR_BAD_REQUEST,
                       "the parameter \"lease\" is missing; grant one with POST /v1/leases?ttl=SECONDS");
}

static enum error lock_read_wait(struct bytes query, time_ns *out, struct buffer *why)
{
    *out = TIME_NS_NEVER;
    if (http1_query_parameter(query, "wait").data == NULL) return ERR_OK;

    struct buffer text = {0};
    int64_t wait_s;
    uint64_t wait_ms;
    bool is_text = rest_read_text(query, "wait", &text, why) && strlen(buffer_string(&text)) == text.size;
    if (is_text && bytes_parse_decimal(buffer_bytes(&text), WAIT_MAX_S, &wait_s)) {
        *out = wait_s * TIME_NS_PER_S;
    } else if (is_text && duration_parse(buffer_string(&text), DURATION_MS, &wait_ms) && wait_ms / 1000 <= WAIT_MAX_S) {
        *out = (time_ns)wait_ms * TIME_NS_PER_MS;
    }
    buffer_free(&text);
    if (*out != TIME_NS_NEVER) return ERR_OK;

    buffer_clear(why);
    return rest_reject(why, ERR_BAD_REQUEST, "\"wait\" must be a number of seconds, or a duration such as 500ms");
}

/* `value` may be NULL. */
static void lock_append_holder(struct bytes key, const struct bytes *value, uint64_t lease, store_revision created,
                               struct buffer *body)
{
    json_append_format(body, "{");
    json_append_data(body, "k", key);
    if (value != NULL) json_append_data(body, "v", *value);
    if (lease != 0) json_append_format(body, ",'lease':'%" PRId64 "'", (int64_t)lease);
    json_append_format(body, ",'create_revision':%" PRId64 "}", created);
}

/* ---- POST ---- */

struct rest_waiter {
    struct lock_waiter waiter;
    /* The request, while it waits for the read barrier of rest_check_shareable_lease. */
    bool awaits_lease;
    struct lock_request request;
    struct buffer value;
};

/* Frees `why`. */
static void rest_waiter_fail(struct etcd_stream *stream, enum error error, struct buffer *why)
{
    /* This isn't a disconnect: the client gets a response. */
    CONTAINER_OF(stream, struct lock_waiter, stream)->expects_retry = false;

    /* The general advice for these errors is to read a key. */
    if (why->size == 0 && error_http_status(error) >= 503 && error_http_status(error) <= 504) {
        buffer_append_format(why,
                             "%s. The lease may be in the queue, or hold the lock; repeat the request at another node, "
                             "or revoke the lease",
                             error_text(error));
    }
    struct buffer body = {0};
    api_describe_error(etcd_text_stream_call(stream), error, why, &body);
    etcd_text_stream_reply(stream, error_http_status(error), buffer_bytes(&body));
    buffer_free(&body);
}

static void rest_waiter_on_acquired(struct lock_waiter *waiter, store_revision revision)
{
    (void)revision;
    struct buffer body = {0};
    lock_append_holder(buffer_bytes(&waiter->key), NULL, waiter->lease, waiter->created, &body);
    buffer_append_byte(&body, '\n');
    etcd_text_stream_reply(&waiter->stream, 200, buffer_bytes(&body));
    buffer_free(&body);
}

/* Appends nothing if the lock has become free, or the caller may no longer read its queue. */
static void rest_waiter_name_holder(const struct lock_waiter *waiter, struct buffer *why)
{
    struct api *api = waiter->stream.api;
    struct bytes prefix = buffer_bytes(&waiter->prefix);
    if (wait_queue_check(api, &waiter->stream.caller, prefix) != ERR_OK) return;
    const struct store_record *holder = queue_index_first(api, prefix);
    if (holder == NULL || store_record_lease(holder) == waiter->lease) return;

    char lease[24];
    struct buffer scratch = {0};
    text_format(lease, sizeof lease, "%" PRId64, (int64_t)store_record_lease(holder));
    buffer_append_string(why, "the lock isn't free: ");
    wait_queue_describe_holder(store_record_key(holder), store_record_lease(holder) != 0 ? lease : NULL,
                               store_record_value(holder, &scratch), why);
    buffer_free(&scratch);
}

static void rest_waiter_on_failed(struct lock_waiter *waiter, const struct kv_result *result)
{
    struct etcd_stream *stream = &waiter->stream;
    struct buffer why = {0};
    enum error error = permissions_error_for(&stream->caller, result->error);
    if (error == ERR_PREFIX_QUOTA && result->outcome != NULL) buffer_set(&why, result->outcome->text);
    if (error == ERR_LOCK_HELD) rest_waiter_name_holder(waiter, &why);
    if (error == ERR_NOT_FOUND && store_lease_find(kv_store(stream->api->kv), waiter->lease) == NULL) {
        error = ERR_LEASE_NOT_FOUND;
    } else if (error == ERR_NOT_FOUND) {
        error = rest_reject(&why, ERR_LOCK_HELD, "another request has removed this lease from the lock's queue");
    }
    rest_waiter_fail(stream, error, &why);
}

static void rest_waiter_begin(struct rest_waiter *rest)
{
    static const struct lock_waiter_handler handler = {rest_waiter_on_acquired, rest_waiter_on_failed};
    lock_waiter_begin(&rest->waiter.stream, &handler, &rest->request);
    buffer_free(&rest->value);
}

/* A lease that is still missing after the barrier is left to the proposal, which checks the permissions first. */
static void rest_waiter_on_result(struct etcd_stream *stream, uint64_t tag, const struct kv_result *result)
{
    struct rest_waiter *rest = CONTAINER_OF(stream, struct rest_waiter, waiter.stream);
    if (!rest->awaits_lease) {
        lock_waiter_on_result(stream, tag, result);
        return;
    }

    struct buffer why = {0};
    enum error error = result->error;
    rest->awaits_lease = false;
    if (error == ERR_OK) error = rest_check_shareable_lease(stream->api, rest->request.lease, &why);
    if (error == ERR_OK || error == ERR_LEASE_NOT_FOUND) {
        rest_waiter_begin(rest);
    } else {
        rest_waiter_fail(stream, error, &why);
    }
}

/* A member that is cut off wouldn't see the lock's release, so its clients would wait while the lock is theirs. */
static void rest_waiter_on_tick(struct etcd_stream *stream, time_ns now)
{
    (void)now;
    if (api_is_unavailable(stream->api))
        rest_waiter_fail(stream, replog_unavailable_error(stream->api->replog), &(struct buffer){0});
}

static void rest_waiter_on_close(struct etcd_stream *stream)
{
    lock_waiter_on_close(stream);
    buffer_free(&CONTAINER_OF(stream, struct rest_waiter, waiter.stream)->value);
}

static void rest_waiter_on_leave(struct etcd_stream *stream)
{
    rest_waiter_fail(stream, ERR_SHUTTING_DOWN, &(struct buffer){0});
}

/* The stream itself fails only if authentication is disabled, and the node closes itself to remote clients. */
static void rest_waiter_write_error(enum grpc_status status, struct bytes text, struct buffer *out)
{
    (void)status, (void)text;
    api_append_error(ERR_CLOSED, bytes_of_string(error_text(ERR_CLOSED)), out);
}

enum api_wait api_lock_acquire(struct api_call *call, const struct http1_request *request)
{
    static const struct etcd_stream_kind kind = {.bytes = sizeof(struct rest_waiter),
                                                 .result = rest_waiter_on_result,
                                                 .tick = rest_waiter_on_tick,
                                                 .leave = rest_waiter_on_leave,
                                                 .close = rest_waiter_on_close};
    static const struct etcd_method method = {.stream = &kind, .for_learners = true};
    static const struct etcd_text_format format = {.content_type = API_JSON, .write_error = rest_waiter_write_error};

    struct buffer why = {0};
    struct lock_request wanted = {.value = request->body};
    enum error error = lock_read_request(call, request, &wanted.lease, &why);
    if (error == ERR_OK) error = lock_read_wait(request->query, &wanted.wait, &why);
    if (error == ERR_OK) error = rest_check_value(call->api, request->body.size, &why);
    if (error == ERR_OK) error = rest_check_shareable_lease(call->api, wanted.lease, &why);
    if (error != ERR_OK && error != ERR_LEASE_NOT_FOUND) return api_fail(call, error, &why);

    struct etcd_stream *stream = etcd_text_stream_open(call, &method, &format);
    struct rest_waiter *rest = CONTAINER_OF(stream, struct rest_waiter, waiter.stream);
    rest->waiter.expects_retry = true;
    rest->request = wanted;
    rest->request.name = buffer_bytes(&call->key);
    if (error == ERR_OK) {
        rest_waiter_begin(rest);
        return API_STREAM;
    }

    buffer_set(&rest->value, request->body);
    rest->request.value = buffer_bytes(&rest->value);
    rest->awaits_lease = true;
    etcd_stream_submit(stream, &(struct awaited_request){.wait = API_READ});
    return API_STREAM;
}

/* ---- GET and DELETE ---- */

/* Turns the name in call->key into the prefix of its queue. */
static struct bytes lock_describe_queue(struct api_call *call)
{
    wait_queue_prefix(bytes_of(NULL, 0), &call->key);
    load_describe(call->awaited_request.caller.load, LOAD_OTHER, buffer_bytes(&call->key), bytes_of(NULL, 0));
    return buffer_bytes(&call->key);
}

static enum api_wait lock_finish_show(struct api_call *call, const struct kv_result *result)
{
    enum error error = result->error;
    if (error == ERR_OK) error = wait_queue_check(call->api, &call->awaited_request.caller, buffer_bytes(&call->key));
    if (error != ERR_OK) return api_fail(call, error, NULL);

    struct buffer body = {0}, scratch = {0};
    const struct store_record *holder = queue_index_first(call->api, buffer_bytes(&call->key));
    if (holder == NULL) return api_fail(call, rest_reject(&body, ERR_NOT_FOUND, "nobody holds the lock"), &body);

    struct bytes value = store_record_value(holder, &scratch);
    work_add(value.size * WORK_JSON_BYTE);
    lock_append_holder(store_record_key(holder), &value, store_record_lease(holder),
                       store_record_create_revision(holder), &body);
    buffer_free(&scratch);
    buffer_append_byte(&body, '\n');
    struct http_response response = {.status = 200, .content_type = API_JSON, .no_store = true};
    return api_reply_buffer(call, &response, &body);
}

enum api_wait api_lock_show(struct api_call *call, const struct http1_request *request)
{
    struct buffer why = {0};
    enum error error = lock_read_request(call, request, NULL, &why);
    if (error != ERR_OK) return api_fail(call, error, &why);

    lock_describe_queue(call);
    call->finish = lock_finish_show;
    return API_READ;
}

enum api_wait api_lock_release(struct api_call *call, const struct http1_request *request)
{
    struct buffer why = {0}, key = {0};
    uint64_t lease;
    enum error error = lock_read_request(call, request, &lease, &why);
    if (error != ERR_OK) return api_fail(call, error, &why);

    wait_queue_key(lock_describe_queue(call), lease, &key);
    call->finish = rest_finish_delete;
    api_propose(&call->awaited_request, &(struct command){COMMAND_DELETE, .delete = {.key = buffer_bytes(&key)}});
    buffer_free(&key);
    return API_PROPOSE;
}
