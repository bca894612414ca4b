/* ---- POST /v1/snapshot: creates a snapshot on this node ---- */
#include "api/handlers.h"
#include "api/reply.h"

static enum api_wait finish_snapshot_request(struct api_call *call, const struct kv_result *result)
{
    struct buffer why = {0}, body = {0};
    if (result->error == ERR_NOT_READY) {
        buffer_append_string(&why, "the snapshot could not be completed; try again in a moment");
    }
    if (result->error != ERR_OK) return api_fail(call, result->error, &why);
    buffer_append_format(&body, "{\"index\":%llu,\"revision\":%lld}", (unsigned long long)result->index,
                         (long long)result->revision);
    return api_reply_json(call, &body);
}

enum api_wait api_snapshot(struct api_call *call, const struct http1_request *request)
{
    (void)request;
    call->finish = finish_snapshot_request;
    return API_SNAPSHOT;
}
