/*
 * rest_watch.c - GET /v1/watch: streams changes as server-sent events (WHATWG HTML, 'Server-sent events').
 *
 * This is an etcd watch (etcd/watch_service.h) with a different output format. Event IDs are revisions. A client
 * resumes by sending the last ID that it received as Last-Event-ID, as a browser's EventSource does. An ID follows the
 * last event of each revision. An ID is also sent without an event at the start, and after IDLE_INTERVAL without
 * events. If the missed events were compacted, the stream closes with the event `compacted`, which has an ID to resume
 * from. So does a stream whose Last-Event-ID is still in the future after a read barrier. That ID is from another
 * history, as after the cluster was wiped, and waiting for it would silently skip all changes until then.
 *
 * An EventSource reconnects when a stream closes, but never after a status other than 200. So transient errors also
 * have status 200.
 *
 * A member that is cut off ends its watches, and starts no new one, so that no client mistakes silence for "no changes".
 * A learner is the exception (etcd_ends_when_unavailable).
 */
#include <inttypes.h>

#include "api/etcd/json_gateway.h"
#include "api/etcd/watch_service.h"
#include "api/handlers.h"
#include "api/rest/rest.h"
#include "codec/json.h"
#include "codec/protobuf_message.h"
#include "proto/binary.h"
#include "proto/etcd/rpc.pb-c.h"
#include "store/store_request.h"

#define EVENT_STREAM "text/event-stream"
/* An idle stream gets some output this often. The interval is shorter than the usual idle timeouts of proxies. */
#define IDLE_INTERVAL (15 * TIME_NS_PER_S)

/* ---- responses ---- */

static void write_id(int64_t revision, struct buffer *out)
{
    buffer_append_format(out, "id: %" PRId64 "\n", revision);
}

static void sse_write_event(const Mvccpb__Event *event, struct buffer *out)
{
    const Mvccpb__KeyValue *kv = event->kv;
    bool is_put = event->type == MVCCPB__EVENT__EVENT_TYPE__PUT;
    json_append_format(out, is_put ? "event: put\ndata: {" : "event: delete\ndata: {");
    json_append_data(out, "k", proto_bytes(kv->key));
    if (is_put) json_append_data(out, "v", proto_bytes(kv->value));
    json_append_format(out, ",'revision':%" PRId64 "}\n", kv->mod_revision);
}

static void sse_write_compacted(store_revision oldest, store_revision current, struct buffer *out)
{
    json_append_format(out, "event: compacted\ndata: {'revision':%" PRId64 "}\n", oldest);
    /* A client that reconnects resumes after this revision, skipping the lost events. */
    write_id(current, out);
    buffer_append_byte(out, '\n');
}

static void write_response(const Etcdserverpb__WatchResponse *response, struct buffer *out)
{
    for (size_t i = 0; i < response->n_events; i++) {
        const Mvccpb__Event *event = response->events[i];
        sse_write_event(event, out);
        /* A client resumes at the revision after the last event ID that it received. So a revision's ID must follow
           that revision's last event. */
        bool ends = i + 1 == response->n_events ? !response->fragment
                                                : response->events[i + 1]->kv->mod_revision > event->kv->mod_revision;
        if (ends) write_id(event->kv->mod_revision, out);
        buffer_append_byte(out, '\n');
    }
    if (response->n_events > 0) return;
    if (response->compact_revision != 0) {
        sse_write_compacted(response->compact_revision, response->header->revision, out);
    } else if (response->cancel_reason[0] != 0) { /* the user has lost read permission */
        bool has_lost_user = strstr(response->cancel_reason, etcd_error_text(ETCD_ERROR_INVALID_TOKEN)) != NULL;
        buffer_append_format(out, ": %s%s\n\n", response->cancel_reason, has_lost_user ? "; " API_LOST_USER_TEXT : "");
    } else if (response->created) {
        buffer_append_string(out, ": watching\n\n");
    } else {
        write_id(response->header->revision, out);
        buffer_append_byte(out, '\n');
    }
}

static bool sse_write_message(const struct etcd_method *method, struct bytes message, struct buffer *out, bool *is_last,
                              struct buffer *problem)
{
    struct arena arena = {.chunks = NULL};
    ProtobufCMessage *response;
    bool good = protobuf_unpack(method->response, message, SIZE_MAX, &arena, &response, problem) == PROTOBUF_OK;
    if (good) {
        write_response((const Etcdserverpb__WatchResponse *)response, out);
        *is_last = ((const Etcdserverpb__WatchResponse *)response)->canceled;
    }
    arena_free(&arena);
    return good;
}

/* Writes an error as a comment line of the event stream. That happens at shutdown, and when the member is cut off.
   The client then reconnects, possibly to another node. */
static void write_error(enum grpc_status status, struct bytes text, struct buffer *out)
{
    (void)status;
    buffer_append_string(out, ": ");
    buffer_append(out, text.data, text.size);
    buffer_append_string(out, "\n\n");
}

static void sse_send_request(struct api_call *call, const Etcdserverpb__WatchRequest *message)
{
    struct buffer packed = {0};
    protobuf_pack(&message->base, &packed);
    etcd_text_stream_request(call, buffer_bytes(&packed));
    buffer_free(&packed);
}

/* Requests a progress notification, which the client receives as a new event ID. Without it, a client whose keys rarely
   change would resume from an old revision, which may have been compacted. A lagging watcher gets no notification. */
static void sse_request_progress(struct api_call *call)
{
    Etcdserverpb__WatchProgressRequest progress = ETCDSERVERPB__WATCH_PROGRESS_REQUEST__INIT;
    Etcdserverpb__WatchRequest message = ETCDSERVERPB__WATCH_REQUEST__INIT;
    message.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_PROGRESS_REQUEST;
    message.progress_request = &progress;
    sse_send_request(call, &message);
}

static const struct etcd_text_format server_sent_events = {.content_type = EVENT_STREAM,
                                                           .write = sse_write_message,
                                                           .write_error = write_error,
                                                           .idle = sse_request_progress,
                                                           .idle_text = ":\n\n",
                                                           .idle_interval = IDLE_INTERVAL,
                                                           .fragments_only_revisions = true};

/* ---- the request ---- */

/* api_call.flags */
enum { IS_PREFIX = 1, RESUMES = 2, RECONNECTS = 4 };

struct watch_request {
    struct buffer key;
    struct buffer range_end;
    store_revision from; /* the first revision to send; 0 means only new changes */
    bool is_prefix;
    bool resumes; /* the request has a Last-Event-ID header */
};

/* Returns false, with a message in `why`, if the request is invalid. */
static bool sse_read_request(const struct http1_request *http, struct watch_request *out, struct buffer *why)
{
    struct bytes key = http1_query_parameter(http->query, "key");
    struct bytes prefix = http1_query_parameter(http->query, "prefix");
    struct bytes from = http1_query_parameter(http->query, "from_revision");
    struct bytes last = http1_request_header(http, "last-event-id");
    if (key.data != NULL && prefix.data != NULL) {
        buffer_append_string(why, "\"key\" and \"prefix\" are mutually exclusive");
    } else if (last.size > 0 && !bytes_parse_decimal(last, INT64_MAX - 1, &out->from)) {
        buffer_append_string(why, "Last-Event-ID must be an event ID from /v1/watch");
    } else if (last.size == 0 && from.data != NULL && !bytes_parse_decimal(from, INT64_MAX - 1, &out->from)) {
        buffer_append_string(why, "\"from_revision\" must be a number");
    } else {
        rest_read_text(http->query, key.data != NULL ? "key" : "prefix", &out->key, why);
    }
    if (why->size > 0) return false;
    out->resumes = last.size > 0;
    if (out->resumes) out->from++;
    out->is_prefix = key.data == NULL;
    if (out->is_prefix) range_append_prefix_end(buffer_bytes(&out->key), &out->range_end);
    return true;
}

static const struct etcd_method *sse_watch_method(void)
{
    return etcd_method_of(bytes_of_string("/etcdserverpb.Watch/Watch"));
}

static enum error sse_validate_watch(const struct api_call *call, const struct watch_request *request)
{
    const struct api *api = call->api;
    if (request->key.size == 0 && !request->is_prefix) return ERR_EMPTY_KEY;
    if (api->host->shutting_down) return ERR_SHUTTING_DOWN;
    if (request->key.size == 0 && request->range_end.size == 0) return ERR_EMPTY_KEY;
    if (request->key.size > STORE_KEY_BYTES_MAX) return ERR_KEY_TOO_LARGE;

    struct bytes key = buffer_bytes(&request->key);
    enum error error = request->is_prefix ? rest_check_read_prefix(call, key)
                                          : permissions_check_read(kv_users(api->kv), &call->awaited_request.caller,
                                                                   key, bytes_of(NULL, 0));
    if (error != ERR_OK) return error;

    if (etcd_ends_when_unavailable(api, sse_watch_method())) return replog_unavailable_error(api->replog);
    if (request->from > 0 && !request->resumes && request->from < store_compacted_revision(kv_store(api->kv))) {
        return ERR_COMPACTED;
    }
    return ERR_OK;
}

/* Sends a stream that ends after `text`, and frees `text`. */
static enum api_wait sse_reply(const struct api_call *call, struct buffer *text)
{
    struct http_response response = {.status = 200, .content_type = EVENT_STREAM, .no_store = true};
    return api_reply_buffer(call, &response, text);
}

static enum api_wait sse_ask_to_reconnect(const struct api_call *call, enum error error)
{
    struct buffer text = {0};
    buffer_append_format(&text, ": %s\n\n", error_text(error));
    return sse_reply(call, &text);
}

static bool is_event_source(const struct http1_request *request)
{
    return bytes_equal(http1_request_header(request, "accept"), bytes_of_string(EVENT_STREAM));
}

bool api_watch_ask_to_reconnect(const struct api_call *call, const struct http1_request *request, enum error error)
{
    if (!is_event_source(request) || !error_may_retry(error)) return false;
    sse_ask_to_reconnect(call, error);
    return true;
}

/* Returns true if this member hasn't applied the revision in Last-Event-ID. It may merely lag. */
static bool sse_resumes_in_future(const struct api *api, const struct watch_request *request)
{
    return request->resumes && (!api_has_store(api) || request->from - 1 > store_current_revision(kv_store(api->kv)));
}

/* Responds to a Last-Event-ID that is still in the future after the read barrier, whose result is `barrier_error`. */
static enum api_wait sse_reject_future(const struct api_call *call, enum error barrier_error)
{
    if (barrier_error != ERR_OK)
        return call->flags & RECONNECTS ? sse_ask_to_reconnect(call, barrier_error)
                                        : api_fail(call, barrier_error, NULL);

    struct buffer text = {0};
    store_revision current = store_current_revision(kv_store(call->api->kv));
    sse_write_compacted(current, current, &text);
    return sse_reply(call, &text);
}

static enum api_wait begin_watching(struct api_call *call, const struct watch_request *request)
{
    if (call->head) {
        return api_reply(call, &(struct http_response){.status = 200, .content_type = EVENT_STREAM}, bytes_of(NULL, 0));
    }
    call->awaited_request.caller.takes_progress = true;
    etcd_text_stream_open(call, sse_watch_method(), &server_sent_events);

    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    create.key = proto_binary(buffer_bytes(&request->key));
    create.range_end = proto_binary(buffer_bytes(&request->range_end));
    create.start_revision = request->from;
    create.fragment = true;

    Etcdserverpb__WatchRequest message = ETCDSERVERPB__WATCH_REQUEST__INIT;
    message.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    message.create_request = &create;
    sse_send_request(call, &message);
    sse_request_progress(call);
    return API_STREAM;
}

static enum api_wait sse_begin_after_barrier(struct api_call *call, const struct kv_result *result)
{
    /* If the read barrier has failed, the request is authorized against this node's copy of the users. */
    struct watch_request request = {.key = call->key,
                                    .from = call->past.revision,
                                    .is_prefix = call->flags & IS_PREFIX,
                                    .resumes = call->flags & RESUMES};
    if (request.is_prefix) range_append_prefix_end(buffer_bytes(&request.key), &request.range_end);
    enum error error = sse_validate_watch(call, &request);
    enum api_wait wait;
    if (call->flags & RECONNECTS && error_may_retry(error)) {
        wait = sse_ask_to_reconnect(call, error);
    } else if (error != ERR_OK) {
        wait = api_fail(call, error, NULL);
    } else if (sse_resumes_in_future(call->api, &request)) {
        wait = sse_reject_future(call, result->error);
    } else {
        wait = begin_watching(call, &request);
    }
    buffer_free(&request.range_end);
    return wait;
}

/* Saves the request, to check it again after a read barrier. */
static enum api_wait sse_await_barrier(struct api_call *call, const struct watch_request *request, bool reconnects)
{
    call->finish = sse_begin_after_barrier;
    call->flags =
        (request->is_prefix ? IS_PREFIX : 0) | (request->resumes ? RESUMES : 0) | (reconnects ? RECONNECTS : 0);
    call->past.revision = request->from;
    buffer_set(&call->key, buffer_bytes(&request->key));
    return API_READ;
}

enum api_wait api_watch(struct api_call *call, const struct http1_request *http)
{
    call->awaited_request.caller.waits_for_ready = false;

    struct watch_request request = {.from = 0};
    struct buffer why = {0};
    enum error error = sse_read_request(http, &request, &why) ? sse_validate_watch(call, &request) : ERR_BAD_REQUEST;
    enum api_wait wait;
    if (api_watch_ask_to_reconnect(call, http, error)) {
        wait = API_DONE;
    } else if (error == ERR_DENIED || (error == ERR_OK && sse_resumes_in_future(call->api, &request))) {
        wait = sse_await_barrier(call, &request, is_event_source(http));
    } else if (error != ERR_OK) {
        wait = api_fail(call, error, &why);
    } else {
        wait = begin_watching(call, &request);
    }
    buffer_free(&request.key);
    buffer_free(&request.range_end);
    return wait;
}
