/* http_call.c - the way of a plain request: find its user, begin it, wait for the replog, answer. It is the same over
   HTTP/1.1 and HTTP/2. */
#include "api/etcd/etcd.h"
#include "api/routes.h"
#include "api/usage.h"
#include "base/mem.h"
#include "server/client.h"

static void end_audit(struct http_call *call)
{
    audit_call_free(call->api.awaited_request.caller.audit);
    call->api.awaited_request.caller.audit = NULL;
}

/* Does what api_begin or api_finish returned. */
static void proceed(struct http_call *call, enum api_wait wait, struct buffer *out)
{
    if (wait == API_DONE) {
        audit_answered(call->api.awaited_request.caller.audit);
        end_audit(call);
        call->functions->response(call, out);
    } else if (wait == API_STREAM) {
        call->functions->open_stream(call);
    } else {
        struct awaited_request request = api_take_awaited_request(&call->api.awaited_request, wait);
        call->functions->submit(call, &request);
    }
}

/* Health checks, the console's files, and metrics that need no user are never in the audit log. */
static bool is_audited(const struct http1_request *request)
{
    bool is_rest = request->path.size >= 4 && memcmp(request->path.data, "/v1/", 4) == 0;
    return is_rest || etcd_is_json_path(request->path) || api_asks_for_folders(request);
}

/* `result` is for identities_find. */
static void begin(struct http_call *call, const struct http1_request *request, const struct kv_result *result)
{
    struct client_connection *client = call->client;
    struct clients *clients = client->clients;
    struct caller *caller = &call->api.awaited_request.caller;
    struct awaited_request awaited_request = {.wait = API_DONE};
    bool is_known = identities_find_by_http(clients->identities, request, client_common_name(client), result, caller,
                                            &awaited_request);
    if (!is_known) {
        if (call->functions->hold(call, request)) {
            call->functions->submit(call, &awaited_request);
            return;
        }
        *caller = (struct caller){.problem = ERR_OVERLOADED};
    }
    if (!api_is_check(request->path)) identities_note_owner(clients->identities, caller, &client->flow);
    caller->origin = client->flow.origin;
    if (clients->api->audit != NULL && is_audited(request)) {
        struct audit_client from = client_for_audit(client, http1_request_header(request, "authorization"));
        audit_begin_http(clients->api->audit, &from, request, caller);
    }
    struct buffer *out = call->functions->out(call);
    enum api_wait wait = client_allows_host(client, request) ? api_begin(clients->api, &call->api, request, out)
                                                             : api_reject_host(clients->api, &call->api, request, out);
    proceed(call, wait, out);
}

static void begin_held(struct http_call *call, const struct kv_result *result)
{
    struct http1_request *held = call->held;
    call->held = NULL;
    begin(call, held, result);
    mem_free(held);
}

void http_call_begin(struct http_call *call, const struct http1_request *request)
{
    struct clients *clients = call->client->clients;
    clients->requests_total++;
    end_audit(call); /* of an answer in pieces before this request */
    call->began = client_now(call->client);
    call->waits_for_node = api_should_wait(clients->api, request) && call->functions->hold(call, request);
    if (!call->waits_for_node) begin(call, request, NULL);
}

void http_call_go_on(struct http_call *call, const struct kv_result *result)
{
    struct clients *clients = call->client->clients;
    if (call->held != NULL) {
        time_ns took = client_now(call->client) - call->began;
        begin_held(call, identities_in_time(result, took, clients->config->api_timeout));
        return;
    }
    struct buffer *out = call->functions->out(call);
    enum api_wait wait = api_finish(&call->api, result, out);
    if (wait == API_DONE && result->error != ERR_OK) clients->failed++;
    proceed(call, wait, out);
}

bool http_call_wait_is_over(const struct http_call *call, time_ns now)
{
    const struct clients *clients = call->client->clients;
    if (!call->waits_for_node) return false;
    return clients->stopped || now >= call->began + clients->config->api_timeout ||
           !api_should_wait(clients->api, call->held);
}

void http_call_end_wait(struct http_call *call)
{
    if (!call->waits_for_node) return;
    call->waits_for_node = false;
    begin_held(call, NULL);
}

void http_call_free(struct http_call *call)
{
    api_stream_close(&call->api);
    end_audit(call);
    api_call_free(&call->api);
    mem_free(call->held);
}
