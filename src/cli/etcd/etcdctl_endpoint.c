/*
 * etcdctl_endpoint.c - the etcdctl commands that visit each endpoint: `endpoint health`, `endpoint status`, `endpoint
 * hashkv`, `defrag` and `move-leader`.
 */
#include "cli/call.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "cli/cli.h"
#include "cli/etcd/etcdctl_common.h"
#include "cli/keys/key_requests.h"
#include "client/response_text.h"
#include "codec/json.h"

static bool cluster;
static uint64_t revision;

/* ---- iterating over endpoints ---- */

/* Appends the endpoints to visit, each NUL-terminated. These are the given endpoints or, with --cluster, the members'
   client URLs that remote_may_query allows. On failure, prints the error and returns false. */
static bool find_endpoints(struct call_run *run, struct buffer *out)
{
    const struct remote_options *remote = &run->remote;
    if (!cluster) {
        struct bytes endpoint;
        for (const char *list = remote->endpoints; client_endpoints_split_next(&list, &endpoint);) {
            buffer_append(out, endpoint.data, endpoint.size);
            buffer_append_byte(out, '\0');
        }
        return true;
    }
    Etcdserverpb__MemberListRequest request = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    request.linearizable = true;
    const Etcdserverpb__MemberListResponse *list = call_request(run, ETCD_MEMBER_LIST, &request.base);
    for (size_t i = 0; list != NULL && i < list->n_members; i++) {
        for (size_t j = 0; j < list->members[i]->n_clienturls; j++) {
            const char *url = list->members[i]->clienturls[j];
            if (remote_may_query(remote, url)) {
                buffer_append(out, url, strlen(url) + 1);
            } else {
                run->exit_code = cli_fail(CTL_FAILED,
                                          "skipping %s of member %s: it has no TLS, but --endpoints uses TLS or a "
                                          "Unix socket; add this URL to --endpoints to query it anyway",
                                          url, list->members[i]->name);
            }
        }
    }
    return list != NULL;
}

/* Visits the endpoints one at a time, and collects the output. */
struct endpoint_iterator {
    struct call_run *run;
    /* The remaining endpoints, each NUL-terminated. They are allocated in run->arena, because the client session keeps
       a pointer to the current one after the iterator is gone. */
    const char *endpoints, *end;
    const char *endpoint; /* the current endpoint */
    struct buffer table;
    struct buffer text; /* output for -w json or -w fields */
};

/* Initializes the iterator. `heads` is the table's first row, or is NULL. On failure, prints the error and returns
   false. */
static bool endpoints_begin(struct endpoint_iterator *iterator, struct call_run *run, const char *heads)
{
    *iterator = (struct endpoint_iterator){.run = run};
    if (heads != NULL && run->format == CALL_PROTOBUF) {
        run->exit_code = cli_fail(CTL_BAD_FORMAT, "protobuf not supported as output format");
        return false;
    }
    struct buffer endpoints = {0};
    if (!find_endpoints(run, &endpoints)) return false;
    run->remote.secured = remote_is_secured(&run->remote); /* keep using TLS for addresses that have no scheme */
    iterator->endpoints = arena_copy(&run->arena, endpoints.data, endpoints.size);
    iterator->end = iterator->endpoints + endpoints.size;
    buffer_free(&endpoints);
    if (heads != NULL) buffer_append_string(&iterator->table, heads);
    return true;
}

static bool endpoints_next(struct endpoint_iterator *iterator)
{
    if (iterator->endpoints == iterator->end) return false;
    iterator->endpoint = iterator->endpoints;
    iterator->endpoints += strlen(iterator->endpoint) + 1;
    return ctl_use_endpoint(iterator->run, iterator->endpoint);
}

/* Returns the current endpoint's response, or prints the error and returns NULL. */
static void *endpoints_request(struct endpoint_iterator *iterator, enum client_method method,
                               const ProtobufCMessage *request, const char *what)
{
    void *response = call_try_request(iterator->run, method, request);
    if (response != NULL) return response;
    fprintf(stderr, "Failed to get the %s of endpoint %s (%s)\n", what, iterator->endpoint,
            call_ctl_error(iterator->run));
    iterator->run->exit_code = CTL_FAILED;
    return NULL;
}

/* Appends the response for -w json or -w fields. Returns false for other formats, for which the caller adds a row. */
static bool endpoints_append_response(struct endpoint_iterator *iterator, const char *name,
                                      const ProtobufCMessage *response)
{
    if (iterator->run->format == CALL_FIELDS) {
        response_text_fields(response, iterator->endpoint, iterator->run->hex, &iterator->text);
        return true;
    }
    if (iterator->run->format != CALL_JSON) return false;
    json_append_format(&iterator->text, iterator->text.size == 0 ? "[" : ",");
    json_append_format(&iterator->text, "{'Endpoint':%s,%s:", iterator->endpoint, name);
    response_text_json(response, false, &iterator->text);
    json_append_format(&iterator->text, "}");
    return true;
}

static int endpoints_finish(struct endpoint_iterator *iterator)
{
    if (iterator->run->format == CALL_JSON) {
        buffer_append_string(&iterator->text, iterator->text.size == 0 ? "null\n" : "]\n");
    }
    cli_print_and_free(&iterator->text);
    cli_print_table(&iterator->table, iterator->run->format == CALL_TABLE ? TABLE_BOXED : TABLE_COMMAS);
    return iterator->run->exit_code;
}

/* ---- endpoint ---- */

/* Formats a duration as Go does: 14.4ms, 1.2s. */
static void format_duration(time_ns duration, char out[static 32])
{
    static const struct {
        time_ns unit;
        const char *name;
    } units[] = {{TIME_NS_PER_S, "s"}, {TIME_NS_PER_MS, "ms"}, {1000, "µs"}, {1, "ns"}};
    size_t i = 0;
    while (duration < units[i].unit && i + 1 < ARRAY_COUNT(units)) i++;
    char number[32];
    snprintf(number, sizeof number, "%.9f", (double)duration / (double)units[i].unit);
    size_t size = strlen(number);
    while (number[size - 1] == '0') size--;
    if (number[size - 1] == '.') size--;
    snprintf(out, 32, "%.*s%s", (int)size, number, units[i].name);
}

/* Appends what is wrong with the node, or nothing if it is healthy. */
static void check_endpoint_health(struct call_run *run, struct buffer *out)
{
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    range.key = proto_binary(bytes_of_string("health"));
    /* "Permission denied" counts as healthy: like a successful read, that response shows that the node has a quorum. */
    if (call_try_request(run, ETCD_RANGE, &range.base) == NULL && session_error(run->session) != ERR_DENIED) {
        buffer_append_string(out, call_ctl_error(run));
        return;
    }
    Etcdserverpb__AlarmRequest request = ETCDSERVERPB__ALARM_REQUEST__INIT;
    const Etcdserverpb__AlarmResponse *alarms = call_try_request(run, ETCD_ALARM, &request.base);
    if (alarms == NULL) buffer_append_string(out, "Unable to fetch the alarm list");
    for (size_t i = 0; alarms != NULL && i < alarms->n_alarms; i++) {
        const char *name = alarms->alarms[i]->alarm == ETCDSERVERPB__ALARM_TYPE__NOSPACE ? "NOSPACE" : "CORRUPT";
        buffer_append_format(out, "%s%s ", i == 0 ? "Active Alarm(s): " : "", name);
    }
}

static void append_health(struct endpoint_iterator *iterator, const char *took, const char *why)
{
    bool healthy = why[0] == '\0';
    struct buffer *out = &iterator->text;
    if (iterator->run->format == CALL_JSON) {
        json_append_format(out, out->size == 0 ? "[" : ",");
        json_append_format(out, "{'endpoint':%s,'health':%hhd,'took':%s", iterator->endpoint, healthy, took);
        if (!healthy) json_append_format(out, ",'error':%s", why);
        json_append_format(out, "}");
    } else if (iterator->run->format == CALL_FIELDS) {
        buffer_append_format(out, "\"Endpoint\" : \"%s\"\n\"Health\" : %s\n\"Took\" : %s\n\"Error\" : %s\n\n",
                             iterator->endpoint, healthy ? "true" : "false", took, why);
    } else if (iterator->run->format == CALL_TABLE) {
        buffer_append_format(&iterator->table, "%s\t%s\t%s\t%s\n", iterator->endpoint, healthy ? "true" : "false", took,
                             why);
    } else if (healthy) {
        buffer_append_format(out, "%s is healthy: successfully committed proposal: took = %s\n", iterator->endpoint,
                             took);
    } else {
        fprintf(stderr, "%s is unhealthy: failed to commit proposal: %s\n", iterator->endpoint, why);
    }
}

static int endpoint_health(struct call_run *run)
{
    const char *heads = "ENDPOINT\tHEALTH\tTOOK\tERROR\n";
    struct endpoint_iterator iterator;
    if (!endpoints_begin(&iterator, run, heads)) return run->exit_code;
    while (endpoints_next(&iterator)) {
        struct buffer why = {0};
        char took[32];
        time_ns begin = session_now(run->session);
        check_endpoint_health(run, &why);
        format_duration(session_now(run->session) - begin, took);
        if (why.size > 0) run->exit_code = CTL_FAILED;
        append_health(&iterator, took, buffer_string(&why));
        buffer_free(&why);
    }
    return endpoints_finish(&iterator) == CTL_FAILED ? cli_fail(CTL_FAILED, "unhealthy cluster") : run->exit_code;
}

static const char *ctl_bool_text(bool value)
{
    return value ? "true" : "false";
}

static void add_status(struct buffer *table, const char *endpoint, const Etcdserverpb__StatusResponse *status)
{
    int64_t size = status->dbsize > 0 ? status->dbsize : 1;
    const Etcdserverpb__DowngradeInfo *downgrade = status->downgradeinfo;
    char total[CLI_SIZE_TEXT_BYTES], used[CLI_SIZE_TEXT_BYTES], quota[CLI_SIZE_TEXT_BYTES];
    buffer_append_format(table, "%s\t%" PRIx64 "\t%s\t%s\t", endpoint, status->header->member_id, status->version,
                         status->storageversion);
    buffer_append_format(table, "%s\t%s\t%" PRId64 "%%\t%s\t", cli_size(status->dbsize, total),
                         cli_size(status->dbsizeinuse, used), 100 - status->dbsizeinuse * 100 / size,
                         cli_size(status->dbsizequota, quota));
    buffer_append_format(table, "%s\t%s\t%" PRIu64 "\t%" PRIu64 "\t%" PRIu64 "\t",
                         ctl_bool_text(status->leader == status->header->member_id), ctl_bool_text(status->islearner),
                         status->raftterm, status->raftindex, status->raftappliedindex);
    for (size_t i = 0; i < status->n_errors; i++)
        buffer_append_format(table, "%s%s", i == 0 ? "" : ", ", status->errors[i]);
    buffer_append_format(table, "\t%s\t%s\n", downgrade != NULL ? downgrade->targetversion : "",
                         ctl_bool_text(downgrade != NULL && downgrade->enabled));
}

static int endpoint_status(struct call_run *run)
{
    const char *heads = "ENDPOINT\tID\tVERSION\tSTORAGE VERSION\tDB SIZE\tIN USE\tPERCENTAGE NOT IN USE\t"
                        "QUOTA\tIS LEADER\tIS LEARNER\tRAFT TERM\tRAFT INDEX\tRAFT APPLIED INDEX\tERRORS\t"
                        "DOWNGRADE TARGET VERSION\tDOWNGRADE ENABLED\n";
    struct endpoint_iterator iterator;
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    if (!endpoints_begin(&iterator, run, heads)) return run->exit_code;
    while (endpoints_next(&iterator)) {
        const Etcdserverpb__StatusResponse *status = endpoints_request(&iterator, ETCD_STATUS, &request.base, "status");
        if (status != NULL && !endpoints_append_response(&iterator, "Status", &status->base)) {
            add_status(&iterator.table, iterator.endpoint, status);
        }
    }
    return endpoints_finish(&iterator);
}

static int endpoint_hashkv(struct call_run *run)
{
    const char *heads = "ENDPOINT\tHASH\tHASH REVISION\n";
    struct endpoint_iterator iterator;
    Etcdserverpb__HashKVRequest request = ETCDSERVERPB__HASH_KVREQUEST__INIT;
    request.revision = (int64_t)revision;
    if (!endpoints_begin(&iterator, run, heads)) return run->exit_code;
    while (endpoints_next(&iterator)) {
        const Etcdserverpb__HashKVResponse *hash = endpoints_request(&iterator, ETCD_HASH_KV, &request.base, "hash");
        if (hash == NULL || endpoints_append_response(&iterator, "HashKV", &hash->base)) continue;
        buffer_append_format(&iterator.table, "%s\t%" PRIu32 "\t%" PRId64 "\n", iterator.endpoint, hash->hash,
                             hash->hash_revision);
    }
    return endpoints_finish(&iterator);
}

static int ctl_defrag(struct call_run *run)
{
    Etcdserverpb__DefragmentRequest request = ETCDSERVERPB__DEFRAGMENT_REQUEST__INIT;
    struct endpoint_iterator iterator;
    if (!endpoints_begin(&iterator, run, NULL)) return run->exit_code;
    while (endpoints_next(&iterator)) {
        char took[32];
        time_ns begin = session_now(run->session);
        bool done = call_try_request(run, ETCD_DEFRAGMENT, &request.base) != NULL;
        format_duration(session_now(run->session) - begin, took);
        if (done) {
            printf("Finished defragmenting etcd member[%s]. took %s\n", iterator.endpoint, took);
        } else {
            fprintf(stderr, "Failed to defragment etcd member[%s]. took %s. (%s)\n", iterator.endpoint, took,
                    call_ctl_error(run));
            run->exit_code = CTL_FAILED;
        }
    }
    run->format = CALL_SIMPLE; /* defrag ignores --write-out */
    return endpoints_finish(&iterator);
}

/* ---- the leader ---- */

/* Only the leader can transfer leadership, so it must be among the endpoints. */
static int ctl_move_leader(struct call_run *run)
{
    Etcdserverpb__MoveLeaderRequest request = ETCDSERVERPB__MOVE_LEADER_REQUEST__INIT;
    Etcdserverpb__StatusRequest status_request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    struct endpoint_iterator iterator;
    uint64_t leader = 0;
    char *end;
    request.targetid = strtoull(run->arguments[0], &end, 16);
    if (*end != '\0') return cli_fail(CTL_BAD_ARGUMENTS, "invalid member ID \"%s\"", run->arguments[0]);
    if (!endpoints_begin(&iterator, run, NULL)) return run->exit_code;
    while (leader == 0 && endpoints_next(&iterator)) {
        const Etcdserverpb__StatusResponse *status = call_request(run, ETCD_STATUS, &status_request.base);
        if (status == NULL) return run->exit_code;
        if (status->header != NULL && status->leader == status->header->member_id) leader = status->leader;
    }
    if (leader == 0) {
        return cli_fail(CTL_BAD_ARGUMENTS, "no leader endpoint given; --endpoints must include the leader");
    }
    if (call_request_text(run, ETCD_MOVE_LEADER, &request.base) != NULL)
        printf("Leadership transferred from %" PRIx64 " to %" PRIx64 "\n", leader, request.targetid);
    return run->exit_code;
}

/* ---- flags and help ---- */

#define CLUSTER_ROW OPT_SWITCH("cluster", &cluster, "Query all members, not only the endpoints.")

static const struct option_row cluster_flags[] = {CLUSTER_ROW};
static const struct option_row hashkv_flags[] = {
    CLUSTER_ROW,
    REVISION_ROW("rev", &revision, "Hash the contents up to this revision. 0 means the latest."),
};

const struct call ctl_node_calls[] = {
    {.usage = "endpoint health",
     .summary = "check whether the nodes can serve requests",
     .run = endpoint_health,
     .ignores_more = true,
     .ctl_flags = CALL_FLAGS(cluster_flags)},
    {.usage = "endpoint status",
     .summary = "print the leader, sizes and indexes",
     .run = endpoint_status,
     .ignores_more = true,
     .ctl_flags = CALL_FLAGS(cluster_flags)},
    {.usage = "endpoint hashkv",
     .summary = "print a hash of each node's key-value data",
     .run = endpoint_hashkv,
     .ignores_more = true,
     .ctl_flags = CALL_FLAGS(hashkv_flags)},
    {.usage = "defrag",
     .summary = "defragment etcd members; Coracle doesn't need it",
     .run = ctl_defrag,
     .ignores_more = true,
     .ctl_flags = CALL_FLAGS(cluster_flags)},
    {.usage = "move-leader ID", .summary = "transfer leadership to another member", .run = ctl_move_leader},
    {0},
};
