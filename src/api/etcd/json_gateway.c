#include "api/etcd/json_gateway.h"

#include "api/audit/audit.h"
#include "api/handlers.h"
#include "base/check.h"
#include "base/mem.h"
#include "codec/json.h"
#include "codec/transcode.h"

/* Unlike REST responses, those of etcd's gateway have no trailing newline. */
static void reply_json(const struct api_call *call, int status, const struct buffer *body)
{
    api_reply(call, &(struct http_response){.status = status, .content_type = API_JSON}, buffer_bytes(body));
}

static enum api_wait reply_error(struct api_call *call, enum grpc_status status, struct bytes text)
{
    struct buffer body = {0};
    audit_rejected_grpc(call->awaited_request.caller.audit, status, text);
    load_count_error(call->awaited_request.caller.load, grpc_status_name(status));
    etcd_error_write_json(status, text, &body);
    reply_json(call, etcd_error_http_status(status), &body);
    buffer_free(&body);
    return API_DONE;
}

void etcd_json_reject(struct api_call *call, enum error error)
{
    audit_rejected(call->awaited_request.caller.audit, error);
    reply_error(call, (enum grpc_status)error_grpc_code(error), bytes_of_string(error_text(error)));
}

/* Counts the call in the gRPC metrics, with one request and one response. The gateway doesn't measure the call's
   duration. */
static void gateway_count_call(struct api *api, const struct etcd_method *method, enum grpc_status status)
{
    struct api_method_calls *calls = &api->host->calls[etcd_method_number(method)];
    calls->started++;
    calls->messages_received++;
    calls->handled[status]++;
    if (status == GRPC_OK) calls->messages_sent++;
}

static void gateway_reply(struct api_call *call, const struct buffer *message)
{
    const struct etcd_call *etcd = call->etcd;
    gateway_count_call(call->api, etcd->method, etcd->status);
    if (etcd->status != GRPC_OK) {
        reply_error(call, etcd->status, bytes_of_string(etcd->text));
        return;
    }
    struct buffer body = {0}, problem = {0};
    if (transcode_to_json(etcd->method->response, buffer_bytes(message), &body, &problem)) {
        reply_json(call, 200, &body);
    } else {
        reply_error(call, GRPC_INTERNAL, buffer_bytes(&problem));
    }
    buffer_free(&body);
    buffer_free(&problem);
}

/* Streams the response to the request `message`, because the response is too large to build in one step. */
static void reply_in_parts(struct api_call *call, const struct etcd_method *method, struct bytes message)
{
    gateway_count_call(call->api, method, GRPC_OK);
    etcd_text_stream_open(call, method, &etcd_json_object);
    etcd_text_stream_request(call, message);
}

static enum api_wait gateway_finish(struct api_call *call, const struct kv_result *result)
{
    struct buffer response = {0};
    enum api_wait wait = etcd_finish(call->etcd, result, &response);
    if (wait == API_STREAM) {
        reply_in_parts(call, call->etcd->method, buffer_bytes(&call->etcd->message));
    } else if (wait == API_DONE) {
        gateway_reply(call, &response);
    }
    call->awaited_request = api_take_awaited_request(&call->etcd->awaited_request, wait);
    buffer_free(&response);
    return wait;
}

/* Returns true, and sets *out, if the request is rejected before its body is parsed. A small unary request is left to
   etcd_begin, which tells the audit log what it was about. */
static bool gateway_rejects_unparsed(const struct api_call *call, const struct etcd_method *method, size_t body_bytes,
                                     enum etcd_error *out)
{
    if (method->stream == NULL && body_bytes <= API_ANONYMOUS_BYTES_MAX) return false;
    *out = ETCD_ERROR_LEARNER;
    if (call->api->host->is_witness ||
        etcd_rejects_for_state(call->api, method, call->awaited_request.caller.waits_for_ready, out))
        return true;
    *out = etcd_error_of(api_check_request_size(call->api, &call->awaited_request.caller, body_bytes));
    if (*out == ETCD_ERROR_REQUEST_TOO_LARGE)
        api_count_rejection(call->api, call->awaited_request.caller.load, LIMIT_REQUEST_SIZE);
    return *out != ETCD_ERROR_NONE;
}

/* Converts the body of a method that takes one request. An empty body counts as {}. */
static bool gateway_read_request(const struct api_call *call, const struct etcd_method *method, struct bytes body,
                                 struct buffer *message, struct buffer *problem)
{
    size_t used;
    if (body.size == 0) return true;
    if (api_json_fits(call->api, &call->awaited_request.caller, body))
        return transcode_from_json(method->request, body, &used, message, problem);
    buffer_append_string(problem, API_JSON_UNFIT_TEXT);
    return false;
}

enum api_wait etcd_json_begin(struct api_call *call, const struct http1_request *request)
{
    const struct etcd_method *method = etcd_method_of_json(request->path);
    if (method == NULL) return reply_error(call, GRPC_NOT_FOUND, bytes_of_string("Not Found"));
    load_set_method(call->awaited_request.caller.load, method->path, etcd_is_open_ended(method));
    if (request->method != HTTP1_POST)
        return reply_error(call, GRPC_UNIMPLEMENTED, bytes_of_string("Method Not Allowed"));
    enum etcd_error error;
    if (gateway_rejects_unparsed(call, method, http1_request_body_bytes(request), &error)) {
        if (method->stream == NULL) gateway_count_call(call->api, method, etcd_error_status(error));
        return reply_error(call, etcd_error_status(error), bytes_of_string(etcd_error_text(error)));
    }
    if (request->pending_body_bytes > 0) return API_RECEIVE_BODY;
    if (method->stream != NULL) {
        const struct etcd_text_format *format = method->one_response ? &etcd_json_object : &etcd_json_lines;
        return etcd_text_stream_begin(call, method, format, request->body);
    }
    if (call->etcd == NULL) call->etcd = mem_alloc_zero(sizeof *call->etcd);
    call->finish = gateway_finish;
    struct buffer message = {0}, problem = {0}, response = {0};
    enum api_wait wait = API_DONE;
    call->etcd->awaited_request.caller = call->awaited_request.caller;
    if (!gateway_read_request(call, method, request->body, &message, &problem)) {
        reply_error(call, GRPC_INVALID_ARGUMENT, buffer_bytes(&problem));
    } else {
        wait = etcd_begin(call->api, call->etcd, method, buffer_bytes(&message), &response);
        if (wait == API_DONE) gateway_reply(call, &response);
        if (wait == API_STREAM) reply_in_parts(call, method, buffer_bytes(&message));
    }
    call->awaited_request = api_take_awaited_request(&call->etcd->awaited_request, wait);
    buffer_free(&message);
    buffer_free(&problem);
    buffer_free(&response);
    return wait;
}

/* A stream keeps its response buffer between messages only up to this capacity. The limit is small, because many
   streams are idle for a long time. */
#define SPARE_BYTES_MAX 1024u
/* The maximum number of etcd requests in one HTTP body. Without a limit, one body could block other clients, because
   its requests are all parsed without yielding. */
#define REQUESTS_MAX 10000u

struct etcd_text_stream {
    struct api_call *call;
    const struct etcd_method *method;
    const struct etcd_text_format *format;
    struct etcd_stream *stream;
    struct buffer response; /* the next response message from the streaming method, as protobuf */
    struct buffer requests; /* the HTTP request body; the part from `at` on hasn't been parsed yet */
    size_t at;
    uint32_t request_count;
    bool held;
    bool reading; /* read_requests is running */
    bool begun;   /* part of the response was sent */
    bool wrote;   /* part of the response was sent since the last tick */
    time_ns quiet_since;
    uint64_t part_bytes_left; /* of a large message that is being sent in parts, as protobuf; otherwise 0 */
    struct transcode_parts parts;
};

/* ---- the transport that the streaming method writes to (struct api_transport) ---- */

static struct buffer *text_stream_on_begin(void *user)
{
    struct etcd_text_stream *text = user;
    buffer_clear(&text->response);
    return &text->response;
}

static struct buffer *begin_piece(struct etcd_text_stream *text, int status)
{
    struct api_call *call = text->call;
    text->wrote = true;
    if (!text->begun) {
        text->begun = true;
        call->status = status;
        call->content_type = text->format->content_type;
    }
    return call->transport->begin(call->transport_user);
}

static void text_stream_on_finish(void *user, int code, struct bytes problem)
{
    struct etcd_text_stream *text = user;
    enum grpc_status status = (enum grpc_status)code;
    struct api_call *call = text->call;
    if (status != GRPC_OK) load_count_error(call->awaited_request.caller.load, grpc_status_name(status));
    if (status != GRPC_OK || !text->begun) {
        struct buffer *out = begin_piece(text, etcd_error_http_status(status));
        if (status != GRPC_OK) text->format->write_error(status, problem, out);
        call->transport->sent(call->transport_user);
    }
    call->transport->finish(call->transport_user, code, problem);
}

static bool text_stream_write_part(struct etcd_text_stream *text, struct bytes part, struct buffer *out,
                                   struct buffer *problem)
{
    if (!text->parts.begun) buffer_append_string(out, text->format->before_parts);
    if (!transcode_part_to_json(text->method->response, &text->parts, part, out, problem)) return false;
    CHECK(part.size <= text->part_bytes_left);
    text->part_bytes_left -= part.size;
    if (text->part_bytes_left > 0) return true;

    transcode_parts_end(&text->parts, out);
    text->parts = (struct transcode_parts){.begun = false};
    buffer_append_string(out, text->format->after_parts);
    return true;
}

static void text_stream_on_sent(void *user)
{
    struct etcd_text_stream *text = user;
    struct api_call *call = text->call;
    struct buffer problem = {0}, *out = begin_piece(text, 200);
    struct bytes response = buffer_bytes(&text->response);
    bool is_last = false;
    bool good = text->part_bytes_left > 0 ? text_stream_write_part(text, response, out, &problem)
                                          : text->format->write(text->method, response, out, &is_last, &problem);
    call->transport->sent(call->transport_user);
    CHECK(good); /* the conversion can't fail, because this node encoded the message itself */
    buffer_free(&problem);
    if (text->response.capacity > SPARE_BYTES_MAX) buffer_free(&text->response);
    if (is_last) etcd_stream_finish(text->stream, GRPC_OK, "");
}

static void text_stream_on_announce(void *user, uint64_t size_bytes)
{
    ((struct etcd_text_stream *)user)->part_bytes_left = size_bytes;
}

static void text_stream_on_submit(void *user, const struct awaited_request *awaited_request)
{
    struct api_call *call = ((struct etcd_text_stream *)user)->call;
    call->transport->submit(call->transport_user, awaited_request);
}

static size_t text_stream_on_waiting_bytes(const void *user)
{
    const struct api_call *call = ((const struct etcd_text_stream *)user)->call;
    return call->transport->waiting_bytes(call->transport_user);
}

static void text_stream_on_await_drain(void *user, size_t bytes)
{
    struct api_call *call = ((struct etcd_text_stream *)user)->call;
    call->transport->await_drain(call->transport_user, bytes);
}

static void text_stream_on_count_memory(void *user, int64_t change_bytes)
{
    struct api_call *call = ((struct etcd_text_stream *)user)->call;
    call->transport->count_memory(call->transport_user, change_bytes);
}

/* ---- the client's requests ---- */

/* Passes the JSON objects of the request body to the method, one after the other. As in etcd, malformed JSON is treated
   as the end of the body. */
static void read_requests(struct etcd_text_stream *text)
{
    if (text->reading || text->held) return;
    text->reading = true;
    struct buffer message = {0};
    while (!text->held && !text->stream->finished) {
        size_t left = text->requests.size - text->at, used;
        buffer_clear(&message);
        if (left == 0 || !transcode_from_json(text->method->request, bytes_of(text->requests.data + text->at, left),
                                              &used, &message, NULL)) {
            buffer_free(&text->requests);
            text->at = 0;
            etcd_stream_half_closed(text->stream);
            break;
        }
        text->at += used;
        if (text->request_count++ == REQUESTS_MAX) {
            api_count_rejection(text->call->api, text->stream->caller.load, LIMIT_REQUEST_SIZE);
            etcd_stream_finish(text->stream, GRPC_RESOURCE_EXHAUSTED, "coracle: more than 10000 requests in one body");
            break;
        }
        etcd_stream_message(text->stream, buffer_bytes(&message));
    }
    buffer_free(&message);
    text->reading = false;
}

/* Parses the single object of a method that takes one request. Malformed JSON is rejected as for unary methods. */
static void text_stream_read_request(struct etcd_text_stream *text, struct bytes body)
{
    struct buffer message = {0}, problem = {0};
    if (gateway_read_request(text->call, text->method, body, &message, &problem)) {
        etcd_stream_message(text->stream, buffer_bytes(&message));
    } else {
        text->format = &etcd_json_object; /* no stream has started, so use the unary error format */
        etcd_stream_finish(text->stream, GRPC_INVALID_ARGUMENT, buffer_string(&problem));
    }
    buffer_free(&message);
    buffer_free(&problem);
    etcd_stream_half_closed(text->stream);
}

static void text_stream_on_hold(void *user, bool held)
{
    struct etcd_text_stream *text = user;
    text->held = held;
    read_requests(text);
}

static const struct api_transport to_text = {.begin = text_stream_on_begin,
                                             .sent = text_stream_on_sent,
                                             .announce = text_stream_on_announce,
                                             .count_memory = text_stream_on_count_memory,
                                             .finish = text_stream_on_finish,
                                             .submit = text_stream_on_submit,
                                             .waiting_bytes = text_stream_on_waiting_bytes,
                                             .await_drain = text_stream_on_await_drain,
                                             .hold = text_stream_on_hold};

struct etcd_stream *etcd_text_stream_open(struct api_call *call, const struct etcd_method *method,
                                          const struct etcd_text_format *format)
{
    CHECK(call->stream == NULL);
    struct etcd_text_stream *text = mem_alloc_zero(sizeof *text);
    call->stream = text;
    call->has_one_piece = false;
    text->call = call;
    text->method = method;
    text->format = format;
    etcd_stream_open(call->api, method, &call->awaited_request.caller, &to_text, text, &text->stream);
    text->stream->fragments_only_revisions = format->fragments_only_revisions;
    return text->stream;
}

struct api_call *etcd_text_stream_call(const struct etcd_stream *stream)
{
    CHECK(stream->transport == &to_text);
    return ((const struct etcd_text_stream *)stream->transport_user)->call;
}

void etcd_text_stream_reply(struct etcd_stream *stream, int status, struct bytes body)
{
    struct api_call *call = etcd_text_stream_call(stream);
    call->has_one_piece = true;
    buffer_append(begin_piece(call->stream, status), body.data, body.size);
    call->transport->sent(call->transport_user);
    etcd_stream_finish(stream, GRPC_OK, "");
}

void etcd_text_stream_request(struct api_call *call, struct bytes message)
{
    etcd_stream_message(call->stream->stream, message);
}

enum api_wait etcd_text_stream_begin(struct api_call *call, const struct etcd_method *method,
                                     const struct etcd_text_format *format, struct bytes body)
{
    etcd_text_stream_open(call, method, format);
    struct etcd_text_stream *text = call->stream;
    if (method->one_request) {
        text_stream_read_request(text, body);
        /* Limit the number of JSON values, because the entire body is parsed without yielding to other clients. */
    } else if (!api_json_fits(call->api, &call->awaited_request.caller, body)) {
        etcd_stream_finish(text->stream, GRPC_RESOURCE_EXHAUSTED, "coracle: " API_JSON_UNFIT_TEXT);
    } else {
        buffer_append(&text->requests, body.data, body.size);
        read_requests(text);
    }
    return API_STREAM;
}

/* ---- events from the server ---- */

void api_stream_result(struct api_call *call, uint64_t tag, const struct kv_result *result)
{
    etcd_stream_result(call->stream->stream, tag, result);
}

void api_stream_drained(struct api_call *call)
{
    etcd_stream_drained(call->stream->stream);
}

void api_stream_full(struct api_call *call)
{
    etcd_stream_full(call->stream->stream);
}

bool api_stream_ends(const struct api_call *call)
{
    return etcd_stream_ends(call->stream->stream);
}

void api_stream_stop(struct api_call *call)
{
    etcd_stream_stop(call->stream->stream);
}

void api_stream_tick(struct api_call *call, time_ns now)
{
    struct etcd_text_stream *text = call->stream;
    const struct etcd_text_format *format = text->format;
    etcd_stream_tick(text->stream, now);
    if (text->stream->finished || format->idle_text == NULL) return;
    if (!text->wrote && now >= text->quiet_since + format->idle_interval) {
        format->idle(call);
        if (!text->wrote) {
            buffer_append_string(begin_piece(text, 200), format->idle_text);
            call->transport->sent(call->transport_user);
        }
    }
    if (text->wrote) text->quiet_since = now;
    text->wrote = false;
}

void api_stream_close(struct api_call *call)
{
    struct etcd_text_stream *text = call->stream;
    if (text == NULL) return;
    call->stream = NULL;
    etcd_stream_free(text->stream);
    buffer_free(&text->response);
    buffer_free(&text->requests);
    mem_free(text);
}

/* ---- the gateway's formats ---- */

static bool text_stream_write_line(const struct etcd_method *method, struct bytes message, struct buffer *out,
                                   bool *is_last, struct buffer *problem)
{
    (void)is_last;
    json_append_format(out, "{'result':");
    if (!transcode_to_json(method->response, message, out, problem)) return false;
    json_append_format(out, "}\n");
    return true;
}

/* lua-resty-etcd throws without the two HTTP fields, which etcd sent up to 3.5. */
static void write_error_line(enum grpc_status status, struct bytes text, struct buffer *out)
{
    int http_code = etcd_error_http_status(status);
    json_append_format(out, "{'error':{'code':%d,'message':%.*s,'http_code':%d,'http_status':%s}}\n", (int)status,
                       JSON_BYTES(text), http_code, http1_reason(http_code));
}

const struct etcd_text_format etcd_json_lines = {.content_type = API_JSON,
                                                 .write = text_stream_write_line,
                                                 .write_error = write_error_line,
                                                 .before_parts = "{\"result\":",
                                                 .after_parts = "}\n"};

static bool write_object(const struct etcd_method *method, struct bytes message, struct buffer *out, bool *is_last,
                         struct buffer *problem)
{
    (void)is_last;
    return transcode_to_json(method->response, message, out, problem);
}

const struct etcd_text_format etcd_json_object = {.content_type = API_JSON,
                                                  .write = write_object,
                                                  .write_error = etcd_error_write_json,
                                                  .before_parts = "",
                                                  .after_parts = ""};
