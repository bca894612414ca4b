/*
 * rest_lease.c - /v1/leases: grants, shows, renews and revokes leases. kv/lessor.h has the overview of leases.
 *
 *      POST   /v1/leases?ttl=10           {"lease":"7587","ttl":10}
 *      GET    /v1/leases/7587             {"lease":"7587","ttl":10,"remaining":8}
 *      POST   /v1/leases/7587/keepalive   {"lease":"7587","ttl":10}
 *      DELETE /v1/leases/7587             {"revision":12}
 *
 * The routes submit the same requests as etcd's Lease service. The server authorizes and limits these requests, so the
 * rules are the same for both.
 */
#include <inttypes.h>

#include "api/audit/audit.h"
#include "api/rest/rest.h"
#include "kv/lessor.h"
#include "store/store_leases.h"

/* ---- leases as parameters of other routes ---- */

enum error rest_check_shareable_lease(const struct api *api, uint64_t id, struct buffer *why)
{
    const struct lease *lease = store_lease_find(kv_store(api->kv), id);
    if (lease == NULL) return ERR_LEASE_NOT_FOUND;
    if (!lease->is_key_bound) return ERR_OK;
    return rest_reject(why, ERR_BAD_REQUEST,
                       "the lease %" PRId64 " was made by \"ttl\" for one key, and can't be shared; "
                       "grant a lease with POST /v1/leases?ttl=SECONDS",
                       (int64_t)id);
}

/* ---- responses ---- */

static enum api_wait lease_fail(const struct api_call *call, enum error error)
{
    /* The general advice for these errors is to read a key. Here it is harmless to repeat the request. */
    struct buffer why = {0};
    if (error == ERR_TIMEOUT || error == ERR_LEADER_CHANGED)
        buffer_append_format(&why, "%s; retry, or try another node", error_text(error));
    return api_fail(call, error, &why);
}

/* Leaves the object open. */
static void lease_begin_object(uint64_t id, int64_t ttl_s, struct buffer *body)
{
    json_append_format(body, "{'lease':'%" PRId64 "','ttl':%" PRId64, (int64_t)id, ttl_s);
}

static enum api_wait lease_reply_ttl(const struct api_call *call, int64_t ttl_s)
{
    struct buffer body = {0};
    lease_begin_object(call->lease.id, ttl_s, &body);
    json_append_format(&body, "}");
    return api_reply_json(call, &body);
}

static enum api_wait lease_finish_grant(struct api_call *call, const struct kv_result *result)
{
    return result->error == ERR_OK ? lease_reply_ttl(call, call->lease.ttl_s) : lease_fail(call, result->error);
}

static enum api_wait lease_finish_renewal(struct api_call *call, const struct kv_result *result)
{
    return result->error == ERR_OK ? lease_reply_ttl(call, result->ttl_s) : lease_fail(call, result->error);
}

static enum api_wait lease_finish_revoke(struct api_call *call, const struct kv_result *result)
{
    return result->error == ERR_OK ? rest_finish_put(call, result) : lease_fail(call, result->error);
}

static enum api_wait lease_finish_show(struct api_call *call, const struct kv_result *result)
{
    /* The user may have been deleted while the call waited. */
    enum error error = result->error;
    if (error == ERR_OK) error = permissions_identify(kv_users(call->api->kv), &call->awaited_request.caller);
    if (error != ERR_OK) return lease_fail(call, error);

    struct buffer body = {0};
    lease_begin_object(call->lease.id, result->granted_ttl_s, &body);
    json_append_format(&body, ",'remaining':%" PRId64 "}", result->ttl_s > 0 ? result->ttl_s : 0);
    return api_reply_json(call, &body);
}

/* ---- requests ---- */

enum api_wait api_lease_grant(struct api_call *call, const struct http1_request *request)
{
    struct buffer why = {0};
    call->lease = (struct api_lease){.id = 0};
    if (!rest_read_number(request->query, "ttl", LESSOR_TTL_MAX_S, &call->lease.ttl_s, &why))
        return api_fail(call, ERR_BAD_REQUEST, &why);
    if (call->lease.ttl_s == 0) {
        buffer_append_string(&why, "the parameter \"ttl\" is missing; use POST /v1/leases?ttl=SECONDS");
        return api_fail(call, ERR_BAD_REQUEST, &why);
    }

    call->finish = lease_finish_grant;
    return api_propose_grant(call->api, &call->awaited_request, &call->lease, false);
}

static enum api_wait lease_begin_renewal(struct api_call *call)
{
    struct load_call *load = call->awaited_request.caller.load;
    load_set_method(load, "/v1/leases/keepalive", false);
    load_count(load, LOAD_LEASES, 1);
    call->finish = lease_finish_renewal;
    call->awaited_request.lease_renew.id = call->lease.id;
    return API_LEASE_RENEW;
}

enum api_wait api_lease_request(struct api_call *call, const struct http1_request *request)
{
    struct bytes action = api_path_below(request, "/v1/leases/");
    struct bytes id = http_split(&action, '/');
    bool renews = action.data != NULL;
    bool shows = request->method == HTTP1_GET || request->method == HTTP1_HEAD;
    if (renews && !bytes_equal(action, bytes_of_string("keepalive"))) return api_fail(call, ERR_NO_ROUTE, NULL);
    if (renews && request->method != HTTP1_POST) return api_fail_method(call, "POST");
    if (!renews && !shows && request->method != HTTP1_DELETE) return api_fail_method(call, "GET, HEAD, DELETE");

    struct buffer why = {0};
    if (!rest_parse_lease_id(id, &call->lease.id, &why)) return api_fail(call, ERR_BAD_REQUEST, &why);
    audit_note_lease(call->awaited_request.caller.audit, call->lease.id);

    if (renews) return lease_begin_renewal(call);
    if (shows) {
        call->finish = lease_finish_show;
        call->awaited_request.lease_time.id = call->lease.id;
        return API_LEASE_TIME;
    }
    call->finish = lease_finish_revoke;
    return api_propose(&call->awaited_request, &(struct command){COMMAND_LEASE_REVOKE, .revoke = call->lease.id});
}
