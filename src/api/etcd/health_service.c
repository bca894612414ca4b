/*
 * health_service.c - the gRPC health checking service. The only known service name is "", which means the entire
 * server.
 *
 * As in etcd, a node without a leader reports SERVING, because requests wait for the next leader. If it reported
 * NOT_SERVING, clients would stop using all nodes at each election, and requests would fail instead of waiting. It reports
 * NOT_SERVING once requests no longer wait.
 */
#include "api/etcd/stream.h"
#include "api/handlers.h"
#include "codec/protobuf_message.h"
#include "proto/etcd/health.pb-c.h"

#define SERVING GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__SERVING_STATUS__SERVING
#define NOT_SERVING GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__SERVING_STATUS__NOT_SERVING
#define SERVICE_UNKNOWN GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__SERVING_STATUS__SERVICE_UNKNOWN

typedef Grpc__Health__V1__HealthCheckResponse__ServingStatus serving_status;

static serving_status status_now(const struct api *api)
{
    bool is_down = api_log(api)->diverged || api->host->shutting_down || api_is_unavailable(api);
    return is_down || api_rejects_all_remote_clients(api) ? NOT_SERVING : SERVING;
}

static bool names_a_service(const ProtobufCMessage *request)
{
    return ((const Grpc__Health__V1__HealthCheckRequest *)request)->service[0] != 0;
}

static void append_status(struct buffer *out, serving_status status)
{
    Grpc__Health__V1__HealthCheckResponse response = GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__INIT;
    response.status = status;
    protobuf_pack(&response.base, out);
}

static enum api_wait health_check_begin(struct etcd_call *call)
{
    if (names_a_service(call->request)) return etcd_fail_with(call, GRPC_NOT_FOUND, "unknown service");
    append_status(call->out, status_now(call->api));
    return API_DONE;
}

static enum api_wait health_list_begin(struct etcd_call *call)
{
    Grpc__Health__V1__HealthCheckResponse check = GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__INIT;
    check.status = status_now(call->api);
    Grpc__Health__V1__HealthListResponse__StatusesEntry entry =
        GRPC__HEALTH__V1__HEALTH_LIST_RESPONSE__STATUSES_ENTRY__INIT;
    entry.value = &check;

    Grpc__Health__V1__HealthListResponse response = GRPC__HEALTH__V1__HEALTH_LIST_RESPONSE__INIT;
    response.n_statuses = 1;
    response.statuses = (Grpc__Health__V1__HealthListResponse__StatusesEntry *[]){&entry};
    protobuf_pack(&response.base, call->out);
    return API_DONE;
}

/* ---- Watch: sends the current status, and then every change ---- */

struct health_watch {
    struct etcd_stream stream;
    serving_status last_sent; /* the last status that was sent; 0 if there is none */
};

static void send_health_status(struct health_watch *watch, serving_status status)
{
    if (watch->last_sent == status) return;
    watch->last_sent = status;
    append_status(etcd_stream_begin(&watch->stream), status);
    etcd_stream_sent(&watch->stream);
}

static void health_on_request(struct etcd_stream *stream, const void *request)
{
    send_health_status(CONTAINER_OF(stream, struct health_watch, stream),
                       names_a_service(request) ? SERVICE_UNKNOWN : status_now(stream->api));
}

static void health_on_tick(struct etcd_stream *stream, time_ns now)
{
    (void)now;
    struct health_watch *watch = CONTAINER_OF(stream, struct health_watch, stream);
    if (watch->last_sent == 0 || watch->last_sent == SERVICE_UNKNOWN) return;
    if (!etcd_stream_is_full(stream)) send_health_status(watch, status_now(stream->api));
}

static const struct etcd_stream_kind etcd_health_watch = {
    .bytes = sizeof(struct health_watch), .request = health_on_request, .tick = health_on_tick};

/* ---- the service ---- */

static const struct etcd_method methods[] = {
    {.path = "/grpc.health.v1.Health/Check",
     ETCD_MESSAGES(grpc__health__v1, health_check),
     .for_learners = true,
     .for_witnesses = true,
     .needs = API_NEEDS_LOG,
     .begin = health_check_begin},
    {.path = "/grpc.health.v1.Health/List",
     ETCD_MESSAGES(grpc__health__v1, health_list),
     .needs = API_NEEDS_LOG,
     .begin = health_list_begin},
    {.path = "/grpc.health.v1.Health/Watch",
     ETCD_MESSAGES(grpc__health__v1, health_check),
     .for_learners = true,
     .for_witnesses = true,
     .needs = API_NEEDS_LOG,
     .stream = &etcd_health_watch,
     .one_request = true},
};
const struct etcd_service etcd_health_service = {methods, ARRAY_COUNT(methods), .is_sheddable = false};

bool etcd_is_check(const struct etcd_method *method)
{
    return method >= methods && method < methods + ARRAY_COUNT(methods);
}
