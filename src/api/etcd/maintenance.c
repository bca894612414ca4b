/* maintenance.c - the service Maintenance, except for Snapshot (etcd/snapshot.c), Hash and HashKV (etcd/hash.c). */
#include "api/etcd/etcd.h"
#include "api/etcd/stream.h"
#include "api/handlers.h"
#include "base/protobuf.h"
#include "proto/etcd/rpc.pb-c.h"

/* ---- alarms ---- */

_Static_assert((int)ALARM_NO_SPACE == (int)ETCDSERVERPB__ALARM_TYPE__NOSPACE &&
                   (int)ALARM_CORRUPT == (int)ETCDSERVERPB__ALARM_TYPE__CORRUPT,
               "the numbers are etcd's");

static void append_alarm(struct buffer *out, struct alarm alarm)
{
    protobuf_append_message_head(out, 2, protobuf_size_number(1, alarm.member) + protobuf_size_number(2, alarm.type));
    protobuf_append_number(out, 1, alarm.member);
    protobuf_append_number(out, 2, alarm.type);
}

static enum api_wait alarm_begin(struct etcd_call *call)
{
    const Etcdserverpb__AlarmRequest *request = call->request;
    bool raise = request->action == ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE;
    call->number = request->alarm;
    call->awaited_request.member = request->memberid;
    if (request->action == ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__GET) return API_READ;
    struct alarm alarm = {.member = request->memberid, .type = (uint64_t)request->alarm};
    return api_propose(&call->awaited_request, &(struct command){COMMAND_ALARM, .alarm_change = {alarm, raise}});
}

static void alarm_finish(struct etcd_call *call, const struct kv_result *result)
{
    etcd_append_header_now(call);
    if (call->awaited_request.wait == API_PROPOSE) {
        if (result->count > 0)
            append_alarm(call->out, (struct alarm){call->awaited_request.member, (uint64_t)call->number});
        return;
    }
    struct alarms alarms;
    api_alarms(call->api, &alarms);
    for (uint32_t i = 0; i < alarms.count; i++) {
        if (call->number == 0 || alarms.items[i].type == (uint64_t)call->number)
            append_alarm(call->out, alarms.items[i]);
    }
}

/* ---- status ---- */

static void append_errors(struct api *api, const struct replog_status *log, struct buffer *out)
{
    if (log->raft.leader == 0) protobuf_append_bytes(out, 8, bytes_of_string("etcdserver: no leader"));
    struct alarms alarms;
    api_alarms(api, &alarms);
    for (uint32_t i = 0; i < alarms.count; i++) {
        struct buffer text = {0};
        buffer_append_format(&text, "memberID:%llu alarm:%s", (unsigned long long)alarms.items[i].member,
                             alarms.items[i].type == ALARM_NO_SPACE ? "NOSPACE" : "CORRUPT");
        protobuf_append_bytes(out, 8, buffer_bytes(&text));
        buffer_free(&text);
    }
}

static enum api_wait status_begin(struct etcd_call *call)
{
    struct api *api = call->api;
    struct buffer *out = call->out;
    const struct replog_status *log = api_log(api);
    const struct store *store = kv_store(api->kv);
    bool has_data = !api->host->is_witness;
    etcd_append_header_at(call, has_data ? store_current_revision(store) : 0);
    protobuf_append_bytes(out, 2, bytes_of_string(ETCD_VERSION));
    protobuf_append_number(out, 3, has_data ? store_memory_bytes(store) : 0);
    protobuf_append_number(out, 4, log->raft.leader);
    protobuf_append_number(out, 5, log->raft.commit);
    protobuf_append_number(out, 6, log->raft.term);
    protobuf_append_number(out, 7, log->raft.applied);
    append_errors(api, log, out);
    protobuf_append_number(out, 9, has_data ? store_used_bytes(store) : 0);
    protobuf_append_number(out, 10, etcd_is_learner(api));
    protobuf_append_bytes(out, 11, bytes_of_string(API_ETCD_STORAGE_VERSION));
    protobuf_append_number(out, 12, api->host->quota_bytes);
    protobuf_append_bytes_present(out, 13, bytes_of(NULL, 0));
    return API_DONE;
}

/* Does nothing, because the store frees memory by itself while it serves. */
static enum api_wait defragment_begin(struct etcd_call *call)
{
    (void)call;
    return API_DONE;
}

/* ---- leadership, versions ---- */

static enum api_wait move_leader_begin(struct etcd_call *call)
{
    uint64_t target = ((const Etcdserverpb__MoveLeaderRequest *)call->request)->targetid;
    const struct replog_status *log = api_log(call->api);
    if (log->raft.leader != log->self) return etcd_fail(call, ETCD_ERROR_NOT_LEADER);
    const struct configured_member *member = configuration_find(log->members, target);
    if (member == NULL || member->role == MEMBER_LEARNER || member->witness)
        return etcd_fail(call, ETCD_ERROR_BAD_TRANSFEREE);
    call->awaited_request.member = target;
    return API_MOVE_LEADER;
}

static bool skip_number(const char **at)
{
    const char *begin = *at;
    while (**at >= '0' && **at <= '9') ++*at;
    return *at > begin;
}

/* Returns true for "3.6", "3.6.1" and "3.6.1-alpha". */
static bool is_version(const char *text)
{
    if (!skip_number(&text) || *text++ != '.' || !skip_number(&text)) return false;
    if (*text == 0) return true;
    return *text++ == '.' && skip_number(&text) && (*text == 0 || *text == '-' || *text == '+');
}

/* Coracle's files have no etcd version, so no downgrade is possible. */
static enum api_wait downgrade_begin(struct etcd_call *call)
{
    const Etcdserverpb__DowngradeRequest *request = call->request;
    if (request->action != ETCDSERVERPB__DOWNGRADE_REQUEST__DOWNGRADE_ACTION__CANCEL) {
        return etcd_fail(call, is_version(request->version) ? ETCD_ERROR_BAD_DOWNGRADE_TARGET
                                                            : ETCD_ERROR_BAD_DOWNGRADE_FORMAT);
    }
    etcd_append_header_now(call);
    protobuf_append_bytes(call->out, 2, bytes_of_string(API_ETCD_CLUSTER_VERSION));
    return API_DONE;
}

/* ---- the service ---- */

static const struct etcd_method methods[] = {
    {ETCD_METHOD(etcdserverpb, "Maintenance/Alarm", "maintenance/alarm", alarm), .callers = ETCD_FOR_USERS,
     .begin = alarm_begin, .finish = alarm_finish},
    {ETCD_METHOD(etcdserverpb, "Maintenance/Status", "maintenance/status", status), .callers = ETCD_FOR_USERS,
     .for_learners = true, .for_witnesses = true, .needs = API_NEEDS_LOG, .begin = status_begin},
    {ETCD_METHOD(etcdserverpb, "Maintenance/Defragment", "maintenance/defragment", defragment),
     .callers = ETCD_FOR_ROOT, .begin = defragment_begin},
    {ETCD_METHOD(etcdserverpb, "Maintenance/Hash", "maintenance/hash", hash), .callers = ETCD_FOR_READERS_OF_ALL,
     .stream = &etcd_hash, .one_request = true, .one_answer = true},
    {.path = "/etcdserverpb.Maintenance/HashKV",
     .json_path = "/v3/maintenance/hashkv",
     .callers = ETCD_FOR_READERS_OF_ALL,
     .request = &etcdserverpb__hash_kvrequest__descriptor,
     .response = &etcdserverpb__hash_kvresponse__descriptor,
     .stream = &etcd_hash_kv,
     .one_request = true,
     .one_answer = true},
    {ETCD_METHOD(etcdserverpb, "Maintenance/Snapshot", "maintenance/snapshot", snapshot),
     .callers = ETCD_FOR_READERS_OF_ALL, .stream = &etcd_snapshot, .for_learners = true, .one_request = true},
    {ETCD_METHOD(etcdserverpb, "Maintenance/MoveLeader", "maintenance/transfer-leadership", move_leader),
     .callers = ETCD_FOR_ROOT, .begin = move_leader_begin},
    {ETCD_METHOD(etcdserverpb, "Maintenance/Downgrade", "maintenance/downgrade", downgrade), .callers = ETCD_FOR_ROOT,
     .begin = downgrade_begin},
};
const struct etcd_service etcd_maintenance_service = {methods, ARRAY_COUNT(methods)};
