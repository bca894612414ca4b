/* ---- GET /v1/audit: who wrote the latest revisions through this member; root only ---- */
#include "api/audit/audit.h"
#include "api/etcd/etcd.h"
#include "api/handlers.h"
#include "api/reply.h"
#include "api/rest/rest.h"
#include "base/work.h"
#include "codec/json.h"

static enum api_wait finish_audit(struct api_call *call, const struct kv_result *result)
{
    const struct api *api = call->api;
    enum error error = result->error;
    if (error == ERR_OK) error = users_check_admin(kv_users(api->kv), &call->awaited_request.caller);
    if (error != ERR_OK) return api_fail(call, error, NULL);
    struct buffer body = {0};
    json_append_format(&body, "{'node':%s,'enabled':%hhd", api->host->node_id, (bool)(api->audit != NULL));
    buffer_append_format(&body, ",\"cluster_id\":\"%016llx\"", (unsigned long long)etcd_header_now(api).cluster_id);
    if (api->audit != NULL) {
        const uint8_t *range = call->key.data;
        audit_append_writers(api->audit, (store_revision)get_u64(range), (store_revision)get_u64(range + 8), &body);
        work_add(body.size);
    } else {
        buffer_append_string(&body, ",\"changes\":[]");
    }
    buffer_append_byte(&body, '}');
    return api_reply_json(call, &body);
}

enum api_wait api_audit(struct api_call *call, const struct http1_request *request)
{
    struct buffer why = {0};
    int64_t from = 1, to = INT64_MAX;
    if (!rest_read_number(request->query, "from_revision", INT64_MAX, &from, &why) ||
        !rest_read_number(request->query, "to_revision", INT64_MAX, &to, &why)) {
        return api_fail(call, ERR_BAD_REQUEST, &why);
    }
    buffer_clear(&call->key);
    buffer_append_u64(&call->key, (uint64_t)from); /* call->key doubles as scratch space */
    buffer_append_u64(&call->key, (uint64_t)to);
    call->finish = finish_audit;
    return API_READ;
}
