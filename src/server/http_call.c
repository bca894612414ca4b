/* http_call.c - runs a plain (non-gRPC) request: authenticates it, routes it, waits for the replog, and responds.
   Shared by HTTP/1.1 and HTTP/2. */
#include "api/etcd/etcd.h"
#include "api/routes.h"
#include "api/status/usage_report.h"
#include "base/check.h"
#include "base/mem.h"
#include "server/connection.h"

static void end_audit(struct http_call *call)
{
    audit_call_free(call->api.awaited_request.caller.audit);
    call->api.awaited_request.caller.audit = NULL;
}

/* Acts on the return value of api_begin or api_finish. */
static void http_call_dispatch(struct http_call *call, enum api_wait wait, struct buffer *out)
{
    if (wait == API_DONE) {
        audit_responded(call->api.awaited_request.caller.audit);
        end_audit(call);
        call_state_set(&call->state, CALL_FINISHED);
        call->functions->response(call, out);
    } else if (wait == API_STREAM) {
        call_state_set(&call->state, CALL_STREAMING);
        call->functions->open_stream(call);
    } else {
        call_state_set(&call->state, CALL_AWAITS_RESULT);
        struct awaited_request request = api_take_awaited_request(&call->api.awaited_request, wait);
        call->functions->submit(call, &request);
    }
}

/* Health checks, the console's files, and unauthenticated metrics are never audited. */
static bool is_audited(const struct http1_request *request)
{
    bool is_rest = request->path.size >= 4 && memcmp(request->path.data, "/v1/", 4) == 0;
    return is_rest || etcd_is_json_path(request->path) || api_wants_prefix_metrics(request);
}

/* Returns false if the request has to wait for its authentication. `result` is passed on to
   authenticator_identify_http. */
static bool authenticate_http_call(struct http_call *call, const struct http1_request *request,
                                   const struct kv_result *result)
{
    struct client_connection *client = call->client;
    struct connections *clients = client->clients;
    struct caller *caller = &call->api.awaited_request.caller;
    struct forwarded_client forwarded = connection_forwarded_client(client, request->headers, request->header_count);
    enum request_source source = remote_client_source(client, request->headers, request->header_count);
    bool is_remote = source != REQUEST_LOCAL;
    uint64_t origin = connection_origin(client, &forwarded);
    struct awaited_request awaited_request = {.wait = API_DONE, .caller = {.origin = origin, .load = &call->load}};
    struct load_step step = load_step_begin(clients->api->load);
    bool is_known =
        authenticator_identify_http(clients->authenticator, request, remote_client_common_name(client, source),
                                    is_remote, &client->flow, result, &call->login, caller, &awaited_request);
    load_step_end(&call->load, step);
    if (!is_known) {
        connection_identify_user(client, &call->load, 0);
        call->functions->hold(call, request);
        call->functions->submit(call, &awaited_request);
        return false;
    }

    caller->origin = origin;
    caller->is_remote = is_remote;
    caller->has_ignored_certificate =
        remote_client_ignores_certificate(client, source) && connection_common_name(client) != NULL;
    caller->needs_login = remote_client_needs_login(client, source);
    if (etcd_is_json_path(request->path) || bytes_equal(request->path, bytes_of_string("/v1/watch")))
        known_client_describe(known_client_traits(request->headers, request->header_count), caller);
    caller->load = &call->load;
    connection_identify_user(client, &call->load, caller->user);
    if (!api_is_check(request->path)) {
        authenticator_set_owner(clients->authenticator, caller, &client->flow);
        if (caller->needs_login) remote_client_log_if_closed(client, source);
    }
    if (clients->api->audit != NULL && is_audited(request)) {
        struct audit_client from =
            connection_for_audit(client, &forwarded, http1_request_header(request, "authorization"));
        audit_begin_http(clients->api->audit, &from, request, caller);
    }
    return true;
}

/* Starts the request, unless it has to wait for its authentication. */
static void authenticate_and_begin(struct http_call *call, const struct http1_request *request,
                                   const struct kv_result *result)
{
    struct api *api = call->client->clients->api;
    if (!authenticate_http_call(call, request, result)) return;

    struct buffer *out = call->functions->out(call);
    struct load_step step = load_step_begin(api->load);
    enum api_wait wait = host_check_allows(call->client, request) ? api_begin(api, &call->api, request, out)
                                                                  : api_reject_host(api, &call->api, request, out);
    load_step_end(&call->load, step);

    /* The time that a large body takes, even one that is discarded, doesn't belong in the log of slow requests. */
    if (request->pending_body_bytes > 0) call->load.is_open_ended = true;

    if (wait == API_RECEIVE_BODY) {
        /* The complete request is authenticated and audited again, since its credentials may expire meanwhile. */
        audit_call_discard(call->api.awaited_request.caller.audit);
        call->api.awaited_request.caller.audit = NULL;
        call_state_set(&call->state, CALL_AWAITS_REQUEST);
        call->functions->receive_body(call, request->pending_body_bytes);
    } else {
        CHECK(wait == API_DONE || request->pending_body_bytes == 0);
        http_call_dispatch(call, wait, out);
    }
}

static void begin_held(struct http_call *call, const struct kv_result *result)
{
    struct http1_request *held = call->held;
    call->held = NULL;
    authenticate_and_begin(call, held, result);
    mem_free(held);
}

/* Returns for how long after its arrival the request is deferred, as things stand. */
static time_ns hold_time(const struct connections *clients, const struct http1_request *request)
{
    time_ns timeout = clients->config->api_timeout;
    bool should_wait = api_should_wait(clients->api, request);
    if (!should_wait && !wait_for_ready_applies(clients->api)) return 0;

    const struct etcd_method *method = etcd_method_of_json(request->path);
    client_traits traits = known_client_traits(request->headers, request->header_count);
    time_ns time = method != NULL ? wait_for_ready_hold_time(clients->api, method, traits, timeout) : 0;
    return should_wait && time < timeout ? timeout : time;
}

static void begin_or_defer(struct http_call *call, const struct http1_request *request)
{
    call->began = connection_now(call->client);
    if (hold_time(call->client->clients, request) > 0) {
        call_state_set(&call->state, CALL_DEFERRED);
        call->functions->hold(call, request);
    } else {
        call_state_set(&call->state, CALL_AUTHENTICATING);
        authenticate_and_begin(call, request, NULL);
    }
}

void http_call_begin(struct http_call *call, const struct http1_request *request)
{
    struct connections *clients = call->client->clients;
    if (call->state != CALL_NEW) call_state_set(&call->state, CALL_NEW);
    clients->requests_total++;
    end_audit(call); /* an earlier streamed response on this connection might have left its audit record open */

    struct forwarded_client forwarded =
        connection_forwarded_client(call->client, request->headers, request->header_count);
    load_call_begin(&call->load, clients->api->load,
                    connection_identify_program(call->client, &forwarded, request->headers, request->header_count),
                    connection_now(call->client));
    load_count(&call->load, LOAD_BYTES_RECEIVED, request->body.size);
    begin_or_defer(call, request);
}

void http_call_add_body(struct http_call *call, const struct http1_request *request)
{
    load_count(&call->load, LOAD_BYTES_RECEIVED, request->body.size);

    /* A new HTTP/2 connection may send 64 KiB without a grant, so the body can arrive while the head still waits. */
    if (call->state != CALL_AWAITS_REQUEST) {
        CHECK(call->held != NULL);
        mem_free(call->held);
        call->functions->hold(call, request);
        return;
    }

    call->load.phase_began = connection_now(call->client); /* a slow link doesn't make it a slow request */
    begin_or_defer(call, request);
}

/* For a deferred call. Returns true if the node is ready, the call has timed out, or the node is shutting down. */
static bool wait_is_over(const struct http_call *call)
{
    const struct connections *clients = call->client->clients;
    return clients->stopped || connection_now(call->client) - call->began >= hold_time(clients, call->held);
}

static void start_deferred_request(struct http_call *call)
{
    if (!wait_is_over(call)) {
        call_state_set(&call->state, CALL_DEFERRED);
        return;
    }
    call_state_set(&call->state, CALL_AUTHENTICATING);
    begin_held(call, NULL);
}

static void continue_http_authentication(struct http_call *call, const struct kv_result *result)
{
    struct connections *clients = call->client->clients;
    time_ns took = connection_now(call->client) - call->began;
    const struct kv_result *checked = authenticator_check_deadline(result, took, clients->config->api_timeout);
    if (checked != result) api_count_rejection(clients->api, &call->load, LIMIT_LOGINS);
    begin_held(call, checked);
}

static void deliver_http_result(struct http_call *call, const struct kv_result *result)
{
    struct connections *clients = call->client->clients;
    struct buffer *out = call->functions->out(call);
    struct load_step step = load_step_begin(clients->api->load);
    enum api_wait wait = api_finish(&call->api, result, out);
    load_step_end(&call->load, step);
    if (wait == API_DONE && result->error != ERR_OK) clients->failed++;
    http_call_dispatch(call, wait, out);
}

void http_call_continue(struct http_call *call, const struct kv_result *result)
{
    switch (call->state) {
    case CALL_AWAITS_SCHEDULER:
        start_deferred_request(call);
        break;
    case CALL_AUTHENTICATING:
        continue_http_authentication(call, result);
        break;
    case CALL_AWAITS_RESULT:
        deliver_http_result(call, result);
        break;
    default:
        CHECK(false);
    }
}

void http_call_resume_held(struct http_call *call)
{
    if (call->state != CALL_DEFERRED || !wait_is_over(call)) return;
    call_state_set(&call->state, CALL_AWAITS_SCHEDULER);
    call->functions->submit(call, &(struct awaited_request){.wait = API_YIELD});
}

void http_call_free(struct http_call *call)
{
    api_stream_close(&call->api);
    end_audit(call);
    connection_end_load(call->client, &call->load);
    api_call_free(&call->api);
    mem_free(call->held);
}
