#include "api/etcd/json.h"

#include "api/audit/audit.h"
#include "api/etcd/text_stream.h"
#include "api/handlers.h"
#include "api/reply.h"
#include "base/mem.h"
#include "codec/transcode.h"

/* Unlike REST responses, those of etcd's gateway have no trailing newline. */
static void reply_json(const struct api_call *call, int status, const struct buffer *body)
{
    api_reply(call, &(struct http_response){.status = status, .content_type = API_JSON}, buffer_bytes(body));
}

static void reply_error(struct api_call *call, enum grpc_status status, struct bytes text)
{
    struct buffer body = {0};
    audit_rejected_grpc(call->awaited_request.caller.audit, status, text);
    etcd_error_write_json(status, text, &body);
    reply_json(call, etcd_error_http_status(status), &body);
    buffer_free(&body);
}

void etcd_json_reject(struct api_call *call, enum error error)
{
    audit_rejected(call->awaited_request.caller.audit, error);
    reply_error(call, (enum grpc_status)error_grpc_code(error), bytes_of_string(error_text(error)));
}

/* Counts the call in the gRPC metrics, with one request and one response. The duration isn't known here. */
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

/* Streams the response to `message`, because it is too large to build in one step. */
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

enum api_wait etcd_json_begin(struct api_call *call, const struct http1_request *request)
{
    const struct etcd_method *method = etcd_method_of_json(request->path);
    if (method == NULL) {
        reply_error(call, GRPC_NOT_FOUND, bytes_of_string("Not Found"));
        return API_DONE;
    }
    if (request->method != HTTP1_POST) {
        reply_error(call, GRPC_UNIMPLEMENTED, bytes_of_string("Method Not Allowed"));
        return API_DONE;
    }
    enum etcd_error error = ETCD_ERROR_LEARNER;
    if (method->stream != NULL && (call->api->host->is_witness || etcd_rejects_for_state(call->api, method, &error))) {
        reply_error(call, etcd_error_status(error), bytes_of_string(etcd_error_text(error)));
        return API_DONE;
    }
    if (method->stream != NULL) {
        const struct etcd_text_format *format = method->one_response ? &etcd_json_object : &etcd_json_lines;
        return etcd_text_stream_begin(call, method, format, request->body);
    }
    if (call->etcd == NULL) call->etcd = mem_alloc_zero(sizeof *call->etcd);
    call->finish = gateway_finish;
    struct buffer message = {0}, problem = {0}, response = {0};
    size_t used;
    enum api_wait wait = API_DONE;
    call->etcd->awaited_request.caller = call->awaited_request.caller;
    if (request->body.size > 0 && !transcode_from_json(method->request, request->body, &used, &message, &problem)) {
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
