#include "server/patience.h"

#include "api/etcd/stream.h"

/* A client that retries without a pause sends one request in this time. */
#define UNKNOWN_CLIENT_HOLD TIME_NS_PER_S

static bool is_program(struct bytes user_agent, const char *name)
{
    return bytes_has_prefix(user_agent, bytes_of_string(name));
}

bool patience_never_resumes(const struct http1_header *headers, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (!http1_equals(headers[i].name, "user-agent")) continue;
        /* Python's etcd3 and aetcd, its etcd3gw, and Rust's etcd-client. */
        struct bytes agent = headers[i].value;
        return is_program(agent, "grpc-python") || is_program(agent, "python-requests/") || is_program(agent, "tonic/");
    }
    return false;
}

/* Returns true if the member can't serve now, but will once it is back in touch with the others. */
static bool awaits_cluster(const struct api *api)
{
    return api_is_unavailable(api) && !api->host->is_witness && !api->host->is_dormant && !api->host->shutting_down;
}

bool patience_holds_watches(const struct api *api)
{
    return awaits_cluster(api) && api_check_state(api, API_NEEDS_CATCH_UP) != ERR_OK;
}

static bool mentions_serializable(struct bytes body)
{
    static const char name[] = "\"serializable\"";
    return body.size > 0 && memmem(body.data, body.size, name, strlen(name)) != NULL;
}

time_ns patience_hold_time(const struct api *api, const struct http1_request *request, time_ns timeout)
{
    if (!awaits_cluster(api)) return 0;
    const struct etcd_method *method = etcd_is_json_path(request->path) ? etcd_method_of_json(request->path) : NULL;
    if (method == NULL || !(etcd_is_sheddable(method) || etcd_is_login(method))) return 0;

    if (etcd_is_watch(method) && patience_never_resumes(request->headers, request->header_count))
        return patience_holds_watches(api) ? TIME_NS_NEVER : 0;

    /* Patroni divides its time among the members, and demotes PostgreSQL early if one responds sooner. After its watch
       has ended, it lists serializably. If that were served, it would stay here until its next write. */
    struct bytes agent = http1_request_header(request, "user-agent");
    if (is_program(agent, "Patroni/")) return timeout;
    if (is_program(agent, "lua-resty-http/")) return 0; /* APISIX pauses by itself */
    return method->large == &etcd_large_range && mentions_serializable(request->body) ? 0 : UNKNOWN_CLIENT_HOLD;
}
