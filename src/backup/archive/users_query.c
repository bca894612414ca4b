#include "backup/archive/users_query.h"

#include <stdlib.h>

#include "api/status/backup_status.h"
#include "backup/archive/change_file.h"
#include "base/arena.h"

#define REQUEST_TIMEOUT (10 * TIME_NS_PER_S)
/* The pause after a query that didn't get as far as AuthStatus, and so has cost etcd no write. */
#define VERSION_RETRY_MS 10000u

static void users_query_send(struct users_query *query, enum client_method method, const ProtobufCMessage *request);

static void request_users_version(struct users_query *query, enum client_method method)
{
    Etcdserverpb__AuthStatusRequest request = ETCDSERVERPB__AUTH_STATUS_REQUEST__INIT;
    query->asked_ms = query->read_clock_ms();
    if (method == ETCD_AUTH_STATUS) query->etcd_at_ms = query->asked_ms + USERS_QUERY_ETCD_INTERVAL / TIME_NS_PER_MS;
    users_query_send(query, method, &request.base);
}

static void request_member_version(struct users_query *query)
{
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    uint64_t now_ms = query->read_clock_ms();
    if (now_ms < query->etcd_at_ms) return;

    query->etcd_at_ms = now_ms + VERSION_RETRY_MS;
    query->etcd = ETCD_MAY_BE_3_4;
    users_query_send(query, ETCD_STATUS, &request.base);
}

/* etcd 3.5 tells the version of the cluster, which is that of its oldest member, only when it validates a downgrade. That
   changes nothing. It accepts the target 3.4 only if the cluster's version is 3.5, and no downgrade is in progress. */
static void request_cluster_version(struct users_query *query)
{
    Etcdserverpb__DowngradeRequest request = ETCDSERVERPB__DOWNGRADE_REQUEST__INIT;
    request.action = ETCDSERVERPB__DOWNGRADE_REQUEST__DOWNGRADE_ACTION__VALIDATE;
    request.version = (char *)"3.4";
    users_query_send(query, ETCD_DOWNGRADE, &request.base);
}

/* Returns true if `version`, such as "3.5.37", is at least 3.`minor`. */
static bool is_etcd_at_least(const char *version, unsigned long minor)
{
    char *rest;
    unsigned long major = strtoul(version, &rest, 10);
    return rest[0] == '.' && (major > 3 || (major == 3 && strtoul(rest + 1, NULL, 10) >= minor));
}

static void record_reading(struct users_query *query, const Etcdserverpb__AuthStatusResponse *response,
                           uint64_t quota_revision)
{
    if (response->header == NULL) return;
    query->reading = (struct users_reading){
        .cluster_id = response->header->cluster_id,
        .version = archive_users_version(response->enabled, response->authrevision, quota_revision),
        .asked_ms = query->asked_ms,
        .received_ms = query->read_clock_ms(),
    };
}

static void users_query_message(void *user, struct bytes message)
{
    struct users_query *query = user;
    struct arena arena = {0};
    const void *response = client_unpack(client_method_row(query->method)->response, message, &arena);
    if (response != NULL && query->method == ETCD_STATUS) {
        /* The members of a cluster differ by at most one minor version. */
        const char *version = ((const Etcdserverpb__StatusResponse *)response)->version;
        if (is_etcd_at_least(version, 5)) query->etcd = ETCD_MEMBER_IS_3_5;
        if (is_etcd_at_least(version, 6)) query->etcd = ETCD_CLUSTER_IS_3_5_OR_LATER;
    } else if (response != NULL && query->method == ETCD_DOWNGRADE) {
        const char *version = ((const Etcdserverpb__DowngradeResponse *)response)->version;
        if (is_etcd_at_least(version, 5)) query->etcd = ETCD_CLUSTER_IS_3_5_OR_LATER;
    } else if (response != NULL) {
        record_reading(query, response, backup_response_decode(message).quota_revision);
    }
    arena_free(&arena);
}

static void users_query_closed(void *user, const struct client_outcome *outcome)
{
    struct users_query *query = user;
    query->call = NULL;
    if (query->method == ETCD_BACKUP_REPORT) {
        if (outcome->error == ERR_UNSUPPORTED) request_member_version(query);
    } else if (query->method != ETCD_AUTH_STATUS && query->etcd == ETCD_CLUSTER_IS_3_5_OR_LATER) {
        request_users_version(query, ETCD_AUTH_STATUS);
    } else if (query->method == ETCD_STATUS && query->etcd == ETCD_MEMBER_IS_3_5) {
        request_cluster_version(query);
    }
}

static void users_query_send(struct users_query *query, enum client_method method, const ProtobufCMessage *request)
{
    static const struct client_handler handler = {.message = users_query_message, .closed = users_query_closed};
    query->method = method;
    query->call = client_open(query->client, &(struct client_request){
                                                 .path = client_method_row(method)->path,
                                                 .handler = &handler,
                                                 .user = query,
                                                 .timeout = REQUEST_TIMEOUT,
                                                 .idempotent = true,
                                                 .has_leader = true,
                                             });
    struct buffer packed = {0};
    protobuf_pack(request, &packed);
    client_send(query->call, buffer_bytes(&packed));
    client_end(query->call);
    buffer_free(&packed);
}

void users_query_start(struct users_query *query, bool is_etcd)
{
    if (query->method == ETCD_BACKUP_REPORT) users_query_cancel(query);
    if (query->call != NULL) return;

    if (is_etcd) {
        request_member_version(query);
    } else {
        request_users_version(query, ETCD_BACKUP_REPORT); /* without a report */
    }
}

void users_query_cancel(struct users_query *query)
{
    if (query->call != NULL) client_cancel(query->call);
    query->call = NULL;
}

void users_query_forget(struct users_query *query)
{
    query->reading = (struct users_reading){0};
    if (!users_query_is_running(query)) query->etcd_at_ms = 0;
}
