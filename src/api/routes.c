#include "api/routes.h"

#include "api/etcd/json_gateway.h"
#include "api/handlers.h"
#include "api/rest/rest.h"
#include "api/status/usage_report.h"
#include "base/check.h"
#include "base/mem.h"

/* The key buffer is reused for the connection's next request up to this capacity. */
#define KEY_CAPACITY_KEPT 4096u

#define REDIRECT_BYTES_MAX 2048u /* the longest path and query that is redirected */

#define PARAMETERS_MAX 9 /* the size of route.parameters, including the terminating NULL */

#define METHOD(method) (1u << (method))
#define READS (METHOD(HTTP1_GET) | METHOD(HTTP1_HEAD))
#define ANY_METHOD (~0u)

/* Properties of routes. A route without IS_STATUS, IS_CHECK or IS_STATIC is served only by a node that has caught up
   (api_check_state). */
enum {
    MAY_WAIT = 1,     /* defer requests, rather than reject them, even while the node has no replog (api_should_wait) */
    IS_STATUS = 2,    /* see api_is_status */
    IS_CHECK = 4,     /* see api_is_check */
    IS_STATIC = 8,    /* the response doesn't depend on the cluster */
    ON_WITNESS = 16,  /* a witness serves this route; IS_STATUS and IS_CHECK imply that */
    WITHOUT_LOG = 32, /* with IS_STATUS: a node that has no replog serves this route, too */
    SHOWS_KEYS = 64,  /* with IS_STATUS: the node must have caught up anyway, to know who may see them */
    TAKES_VALUE = 128, /* the request's body is stored as it is; see check_raw_value */
};

static const struct route {
    const char *path; /* a trailing slash matches all paths below it */
    unsigned methods;
    api_handler *handler;
    unsigned properties;
    const char *parameters[PARAMETERS_MAX];
} routes[] = {
    {"/v1/data/", READS, api_get_key, MAY_WAIT, {"revision", "at", "serializable"}},
    {"/v1/data/", METHOD(HTTP1_PUT), api_put_key, MAY_WAIT | TAKES_VALUE, {"ttl", "lease"}},
    {"/v1/data/", METHOD(HTTP1_DELETE), api_delete_key, MAY_WAIT, {NULL}},
    {"/v1/data", METHOD(HTTP1_POST), api_put, MAY_WAIT, {"ttl", "lease"}},
    {"/v1/data",
     READS,
     api_list,
     MAY_WAIT,
     {"prefix", "after", "limit", "keys_only", "separator", "revision", "at", "serializable"}},
    {"/v1/data", METHOD(HTTP1_DELETE), api_delete_prefix, MAY_WAIT, {"prefix"}},
    {"/v1/history", READS, api_history, MAY_WAIT, {"key", "prefix", "limit", "revision", "skip", "at"}},
    {"/v1/txn", METHOD(HTTP1_POST), api_txn, MAY_WAIT, {NULL}},
    {"/v1/watch", READS, api_watch, MAY_WAIT, {"prefix", "key", "from_revision"}},
    {"/v1/leases", METHOD(HTTP1_POST), api_lease_grant, MAY_WAIT, {"ttl"}},
    {"/v1/leases/", ANY_METHOD, api_lease_request, MAY_WAIT, {NULL}},
    {"/v1/locks/", READS, api_lock_show, MAY_WAIT, {NULL}},
    {"/v1/locks/", METHOD(HTTP1_POST), api_lock_acquire, MAY_WAIT | TAKES_VALUE, {"lease", "wait"}},
    {"/v1/locks/", METHOD(HTTP1_DELETE), api_lock_release, MAY_WAIT, {"lease"}},
    {"/v1/usage", READS, api_usage, MAY_WAIT, {"prefix", "separator", "limit"}},
    {"/v1/quotas", READS, api_quotas, MAY_WAIT, {NULL}},
    {"/v1/quotas", METHOD(HTTP1_PUT), api_quota_change, MAY_WAIT, {"prefix", "keys", "bytes"}},
    {"/v1/quotas", METHOD(HTTP1_DELETE), api_quota_change, MAY_WAIT, {"prefix"}},
    {"/v1/audit", READS, api_audit, 0, {"from_revision", "to_revision"}},
    {"/v1/snapshot", METHOD(HTTP1_POST), api_snapshot, MAY_WAIT, {NULL}},
    {"/v1/backups", READS, api_backups, MAY_WAIT, {NULL}},
    {"/v1/backups", METHOD(HTTP1_DELETE), api_backups_forget, MAY_WAIT, {"target", "last_backup"}},
    {"/v1/cluster", READS, api_cluster, IS_STATUS, {NULL}},
    {"/v1/findings", READS, api_diagnostics, IS_STATUS | WITHOUT_LOG, {"hide_prefixes"}},
    {"/v1/load", READS, api_load, IS_STATUS | SHOWS_KEYS, {"since", "until", "client", "limit", "hide_prefixes"}},
    {"/v1/cluster/upgrade", METHOD(HTTP1_POST), api_upgrade, 0, {NULL}},
    {"/v1/cluster/members", READS, api_members, 0, {NULL}},
    {"/v1/cluster/members", METHOD(HTTP1_POST), api_member_add, 0, {NULL}},
    {"/v1/cluster/members/", METHOD(HTTP1_DELETE), api_member_change, 0, {"force"}},
    {"/v1/cluster/members/", ANY_METHOD, api_member_change, 0, {NULL}},
    {"/health", READS, api_health, IS_CHECK, {"serializable", "exclude"}},
    {"/livez", READS, api_livez, IS_CHECK, {"verbose", "exclude"}},
    {"/livez/", READS, api_livez, IS_CHECK, {"verbose", "exclude"}},
    {"/readyz", READS, api_readyz, IS_CHECK, {"verbose", "exclude"}},
    {"/readyz/", READS, api_readyz, IS_CHECK, {"verbose", "exclude"}},
    {"/version", READS, api_version, IS_STATIC | ON_WITNESS, {NULL}},
    {"/openapi.yaml", READS, api_openapi, IS_STATIC, {NULL}},
    {"/console/", READS, api_console, IS_STATIC, {NULL}},
    {"/console", READS, api_root, IS_STATIC, {NULL}},
    {"/", READS, api_root, IS_STATIC, {NULL}},
    {"/metrics", READS, api_metrics, IS_CHECK, {"prefixes"}},
};

/* Returns the first route that has the path and one of the methods, or NULL. */
static const struct route *find_route(struct bytes path, unsigned methods)
{
    for (const struct route *route = routes; route < routes + ARRAY_COUNT(routes); route++) {
        size_t size = strlen(route->path);
        if ((route->methods & methods) == 0 || path.size < size) continue;
        bool is_below = size > 1 && route->path[size - 1] == '/';
        if ((is_below || path.size == size) && memcmp(path.data, route->path, size) == 0) return route;
    }
    return NULL;
}

const char *api_route_path_at(size_t number)
{
    return number < ARRAY_COUNT(routes) ? routes[number].path : NULL;
}

/* Responds to a request without a route: 404 for an unknown path, 405 for an unsupported method. */
static enum api_wait reject_route(struct api_call *call, struct bytes path)
{
    static const char *const names[] = {[HTTP1_GET] = "GET",
                                        [HTTP1_HEAD] = "HEAD",
                                        [HTTP1_POST] = "POST",
                                        [HTTP1_PUT] = "PUT",
                                        [HTTP1_DELETE] = "DELETE"};
    /* Build the Allow header in call->key rather than in a local buffer, because the header may be sent after this
       function returns. */
    struct buffer *allow = &call->key;
    buffer_clear(allow);
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) {
        if (find_route(path, METHOD(i)) == NULL) continue;
        if (allow->size > 0) buffer_append_string(allow, ", ");
        buffer_append_string(allow, names[i]);
    }
    if (allow->size == 0) return api_fail(call, ERR_NO_ROUTE, NULL);
    return api_fail_method(call, buffer_string(allow));
}

/* Appends the path without empty segments, "." and "..". A trailing slash stays. */
static void append_clean_path(struct bytes path, struct buffer *out)
{
    for (size_t at = 0, end; at < path.size; at = end + 1) {
        for (end = at; end < path.size && path.data[end] != '/';) end++;
        struct bytes segment = bytes_of(path.data + at, end - at);
        if (bytes_equal(segment, bytes_of_string(".."))) {
            while (out->size > 0 && out->data[--out->size] != '/') continue;
        } else if (segment.size > 0 && !bytes_equal(segment, bytes_of_string("."))) {
            buffer_append_byte(out, '/');
            buffer_append(out, segment.data, segment.size);
        }
    }
    if (path.data[path.size - 1] == '/') buffer_append_byte(out, '/');
}

/* Returns true, and sets `out` to the target of a redirect, if the path only becomes one of etcd's once it is cleaned. A
   base URL that ends with a slash gives such paths: //v3/kv/range. etcd redirects them, too. Serving them directly would
   bypass a proxy's rules for paths. The REST API's paths are never cleaned, since they contain keys. */
static bool find_clean_location(const struct http1_request *request, struct buffer *out)
{
    struct bytes path = request->path;
    if (path.data == NULL || path.size + request->query.size > REDIRECT_BYTES_MAX) return false;
    if (bytes_has_prefix(path, bytes_of_string("/v1/"))) return false;
    if (memmem(path.data, path.size, "//", 2) == NULL && memmem(path.data, path.size, "/.", 2) == NULL) return false;

    buffer_clear(out);
    append_clean_path(path, out);
    struct bytes clean = buffer_bytes(out);
    bool is_etcd = etcd_is_json_path(clean) || api_is_check(clean) || bytes_equal(clean, bytes_of_string("/version"));
    if (!is_etcd || bytes_equal(clean, path)) return false;

    if (request->query.size > 0) {
        buffer_append_byte(out, '?');
        buffer_append(out, request->query.data, request->query.size);
    }
    for (size_t i = 0; i < out->size; i++) {
        if (out->data[i] <= ' ' || out->data[i] >= 0x7f) return false; /* not allowed in a URI */
    }
    return true;
}

/* Returns true if the origin matches the Host: "http://db:7777" matches "db:7777". The origin "null" matches no
   host. */
static bool is_origin_of(struct bytes origin, struct bytes host)
{
    struct bytes separator = bytes_of_string("://");
    if (origin.size < separator.size + host.size) return false;
    const uint8_t *host_at = origin.data + origin.size - host.size;
    return bytes_equal(bytes_of(host_at, host.size), host) &&
           bytes_equal(bytes_of(host_at - separator.size, separator.size), separator);
}

/* Returns true for a browser's cross-origin request that may read or change data (Fetch Metadata §2.3, RFC 6454 §7). */
static bool is_cross_origin_access(const struct http1_request *request)
{
    bool is_rest = request->path.size >= 4 && memcmp(request->path.data, "/v1/", 4) == 0;
    if (request->method == HTTP1_OPTIONS || (METHOD(request->method) & READS && !is_rest)) return false;
    struct bytes site = http1_request_header(request, "sec-fetch-site");
    if (site.size > 0)
        return !bytes_equal(site, bytes_of_string("same-origin")) && !bytes_equal(site, bytes_of_string("none"));
    struct bytes origin = http1_request_header(request, "origin");
    return origin.size > 0 && !is_origin_of(origin, http1_request_header(request, "host"));
}

static enum api_needs needs_of_route(const struct route *route)
{
    if (route->properties & (IS_CHECK | IS_STATIC | WITHOUT_LOG)) return API_NEEDS_NOTHING;
    if (route->properties & SHOWS_KEYS) return API_NEEDS_CATCH_UP;
    return route->properties & IS_STATUS ? API_NEEDS_LOG : API_NEEDS_CATCH_UP;
}

enum api_needs api_needs_of(const struct http1_request *request)
{
    if (etcd_is_json_path(request->path)) {
        const struct etcd_method *method = etcd_method_of_json(request->path);
        return method != NULL ? method->needs : API_NEEDS_NOTHING;
    }
    const struct route *route = find_route(request->path, METHOD(request->method));
    return route != NULL ? needs_of_route(route) : API_NEEDS_NOTHING;
}

bool api_should_wait(const struct api *api, const struct http1_request *request)
{
    if (api->host->is_witness || !api_is_worth_waiting(api, API_NEEDS_CATCH_UP)) return false;
    const struct route *route = find_route(request->path, METHOD(request->method));
    if (api->kv == NULL && route != NULL && !(route->properties & MAY_WAIT)) return false;
    return api_is_worth_waiting(api, api_needs_of(request));
}

bool api_is_status(const struct http1_request *request)
{
    const struct route *route = find_route(request->path, METHOD(request->method));
    return route != NULL && route->properties & IS_STATUS;
}

/* Returns an error if the route needs a user, and the caller isn't one. So no handler of such a route runs for a client
   without valid credentials. A node without a replog has no users, and serves only what anybody may see. */
static enum error identify_caller(const struct api_call *call, const struct route *route)
{
    if (route->properties & (IS_CHECK | IS_STATIC) || call->api->kv == NULL) return ERR_OK;
    return permissions_identify(kv_users(call->api->kv), &call->awaited_request.caller);
}

/* Rejects a body that is only a part of the value (RFC 9110 §14.5), or an encoded form of it (§8.4). Storing such a body
   would replace the value with other bytes than the client meant. */
static enum error check_raw_value(const struct http1_request *request, struct buffer *why)
{
    for (size_t i = 0; i < request->header_count; i++) {
        struct bytes name = request->headers[i].name, value = request->headers[i].value;
        if (http1_equals(name, "content-range"))
            return rest_reject(why, ERR_BAD_REQUEST,
                               "a value can't be written in parts; send all of it, without Content-Range");
        if (http1_equals(name, "content-encoding") && value.size > 0 && !http1_equals(value, "identity"))
            return ERR_CONTENT_ENCODING;
    }
    return ERR_OK;
}

/* Responds to a request that api_check_state has rejected with `error`. */
static enum api_wait reject_for_state(struct api_call *call, enum error error)
{
    struct buffer why = {0};
    if (error == ERR_NOT_READY && api_awaits_auth(call->api)) {
        buffer_append_string(&why, API_AWAITS_AUTH_TEXT "; retry");
    } else if (call->api->kv != NULL && call->api->host->is_out_of_service) {
        buffer_append_format(&why, "%s; try another node, and run `coracle doctor`",
                             api_out_of_service_text(call->api));
    } else if (call->api->kv != NULL && (error == ERR_NO_LEADER || error == ERR_NOT_READY)) {
        const char *until = api_has_store(call->api) ? "caught up after starting" : "loaded the leader's snapshot";
        buffer_append_format(&why, "%s. This node serves no data until it has %s; retry, or try another node",
                             error == ERR_NO_LEADER ? "no leader is known" : error_text(error), until);
    }
    return api_fail(call, error, &why);
}

bool api_is_check(struct bytes path)
{
    const struct route *route = find_route(path, METHOD(HTTP1_GET));
    return route != NULL && route->properties & IS_CHECK;
}

static void init_call(struct api *api, struct api_call *call, const struct http1_request *request, struct buffer *out)
{
    CHECK(call->awaited_request.propose.command == NULL); /* the previous request was taken or dropped */
    call->api = api;
    call->out = out;
    call->finish = NULL;
    call->head = request->method == HTTP1_HEAD;
    call->keep_alive = request->keep_alive && !api->host->shutting_down;
    struct bytes mode = http1_request_header(request, "sec-fetch-mode"); /* Fetch Metadata §2.2 */
    call->is_from_script = mode.size > 0 && !bytes_equal(mode, bytes_of_string("navigate"));
}

enum api_wait api_reject_host(struct api *api, struct api_call *call, const struct http1_request *request,
                              struct buffer *out)
{
    struct buffer why = {0};
    init_call(api, call, request, out);
    buffer_append_string(&why, "the Host ");
    buffer_append_quoted(&why, http1_request_header(request, "host"));
    buffer_append_string(&why, " is not allowed, to prevent DNS rebinding; if this name is yours, list it without its "
                               "port: --host-whitelist=localhost,127.0.0.1,NAME");
    return api_fail(call, ERR_HOST_NOT_ALLOWED, &why);
}

enum api_wait api_begin(struct api *api, struct api_call *call, const struct http1_request *request, struct buffer *out)
{
    init_call(api, call, request, out);
    if (find_clean_location(request, &call->key)) {
        api_begin_link(call, request);
        buffer_append(&call->link, call->key.data, call->key.size);
        struct http_response response = {
            .status = 307, .content_type = API_TEXT, .location = buffer_string(&call->link)};
        return api_reply(call, &response, bytes_of(NULL, 0));
    }

    bool is_gateway = etcd_is_json_path(request->path);
    if (call->only_checks && !api_is_check(request->path)) return api_fail(call, ERR_NO_ROUTE, NULL);
    if (is_cross_origin_access(request)) {
        if (!is_gateway) return api_fail(call, ERR_CROSS_ORIGIN, NULL);
        etcd_json_reject(call, ERR_CROSS_ORIGIN);
        return API_DONE;
    }
    if (is_gateway) return etcd_json_begin(call, request);

    const struct route *route = find_route(request->path, METHOD(request->method));
    struct buffer why = {0};
    if (route == NULL) return reject_route(call, request->path);
    bool is_open_ended = route->handler == api_watch || route->handler == api_lock_acquire;
    load_set_method(call->awaited_request.caller.load, route->path, is_open_ended);
    if (request->query.size > 0 && !rest_check_parameters(request, route->parameters, &why)) {
        return api_fail(call, ERR_BAD_REQUEST, &why);
    }
    if (api->host->is_witness && !(route->properties & (IS_CHECK | IS_STATUS | ON_WITNESS)))
        return api_fail(call, ERR_WITNESS, NULL);
    /* This check still passes during shutdown: a node keeps serving until its replog starts to reject requests. */
    enum error state_error = api_check_state(api, needs_of_route(route));
    enum error error = state_error != ERR_OK ? state_error : identify_caller(call, route);
    if (error == ERR_OK)
        error = api_check_request_size(api, &call->awaited_request.caller, http1_request_body_bytes(request));
    if (error == ERR_OK && route->properties & TAKES_VALUE) error = check_raw_value(request, &why);
    if (error == ERR_OK) {
        if (request->pending_body_bytes > 0) return API_RECEIVE_BODY;
        call->awaited_request.wait = route->handler(call, request);
        return call->awaited_request.wait;
    }

    if (route->handler == api_watch && api_watch_ask_to_reconnect(call, request, error)) return API_DONE;
    return state_error != ERR_OK ? reject_for_state(call, error) : api_fail(call, error, &why);
}

enum api_wait api_finish(struct api_call *call, const struct kv_result *result, struct buffer *out)
{
    call->out = out;
    api_drop_awaited_request(&call->awaited_request); /* frees the log entry if the server never submitted it */
    struct kv_result adjusted = *result;
    adjusted.error = permissions_error_for(&call->awaited_request.caller, result->error);
    enum api_wait wait = call->finish(call, &adjusted);
    call->awaited_request.wait = wait;
    if (wait != API_DONE && wait != API_STREAM) return wait;
    call->finish = NULL;
    rest_write_free(call->write);
    call->write = NULL;
    api_usage_end(call);
    if (call->key.capacity > KEY_CAPACITY_KEPT) buffer_free(&call->key);
    return wait;
}

void api_reject(struct api_call *call, enum error error, struct buffer *out)
{
    call->out = out;
    call->keep_alive = false;
    call->head = false; /* an earlier HEAD request on this connection may have set the flag */
    api_fail_uncounted(call, error, NULL);
}

void api_call_free(struct api_call *call)
{
    api_drop_awaited_request(&call->awaited_request);
    rest_write_free(call->write);
    call->write = NULL;
    api_usage_end(call);
    if (call->etcd != NULL) etcd_call_free(call->etcd);
    mem_free(call->etcd);
    call->etcd = NULL;
    buffer_free(&call->key);
    buffer_free(&call->link);
}
