/* maintenance.c - the Maintenance service: alarms, status, hashes, snapshot downloads and leadership transfer. */
#include "api/etcd/etcd.h"
#include "api/etcd/stream.h"
#include "api/handlers.h"
#include "codec/protobuf_message.h"
#include "proto/etcd/rpc.pb-c.h"

/* ---- alarms ---- */

_Static_assert((int)ALARM_NO_SPACE == (int)ETCDSERVERPB__ALARM_TYPE__NOSPACE &&
                   (int)ALARM_CORRUPT == (int)ETCDSERVERPB__ALARM_TYPE__CORRUPT,
               "the numbers are etcd's");

static void append_alarm(struct buffer *out, struct alarm alarm)
{
    Etcdserverpb__AlarmMember member = ETCDSERVERPB__ALARM_MEMBER__INIT;
    member.memberid = alarm.member;
    member.alarm = (Etcdserverpb__AlarmType)alarm.type;

    /* Protobuf merges the repeated fields of concatenated messages. */
    Etcdserverpb__AlarmResponse response = ETCDSERVERPB__ALARM_RESPONSE__INIT;
    response.n_alarms = 1;
    response.alarms = (Etcdserverpb__AlarmMember *[]){&member};
    protobuf_pack(&response.base, out);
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

/* The texts are in the call's arena. */
static void add_errors(struct etcd_call *call, Etcdserverpb__StatusResponse *response)
{
    struct alarms alarms;
    api_alarms(call->api, &alarms);
    response->errors = arena_alloc(&call->arena, (1 + alarms.count) * sizeof response->errors[0]);
    if (response->leader == 0) response->errors[response->n_errors++] = (char *)"etcdserver: no leader";
    for (uint32_t i = 0; i < alarms.count; i++) {
        struct buffer text = {0};
        buffer_append_format(&text, "memberID:%llu alarm:%s", (unsigned long long)alarms.items[i].member,
                             alarms.items[i].type == ALARM_NO_SPACE ? "NOSPACE" : "CORRUPT");
        buffer_append_byte(&text, 0);
        response->errors[response->n_errors++] = memcpy(arena_alloc(&call->arena, text.size), text.data, text.size);
        buffer_free(&text);
    }
}

static enum api_wait status_begin(struct etcd_call *call)
{
    struct api *api = call->api;
    const struct replog_status *log = api_log(api);
    const struct store *store = kv_store(api->kv);
    bool has_data = !api->host->is_witness;

    Etcdserverpb__DowngradeInfo no_downgrade = ETCDSERVERPB__DOWNGRADE_INFO__INIT;
    Etcdserverpb__StatusResponse response = ETCDSERVERPB__STATUS_RESPONSE__INIT;
    response.version = (char *)ETCD_VERSION;
    response.dbsize = has_data ? (int64_t)store_memory_bytes(store) : 0;
    response.leader = log->raft.leader;
    response.raftindex = log->raft.commit;
    response.raftterm = log->raft.term;
    response.raftappliedindex = log->raft.applied;
    response.dbsizeinuse = has_data ? (int64_t)store_used_bytes(store) : 0;
    response.islearner = etcd_is_learner(api);
    response.storageversion = (char *)API_ETCD_STORAGE_VERSION;
    response.dbsizequota = (int64_t)api->host->quota_bytes;
    response.downgradeinfo = &no_downgrade;
    add_errors(call, &response);

    etcd_append_header_at(call, has_data ? store_current_revision(store) : 0);
    protobuf_pack(&response.base, call->out);
    return API_DONE;
}

/* A no-op: the store is in memory, and frees space continuously. */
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
    Etcdserverpb__DowngradeResponse response = ETCDSERVERPB__DOWNGRADE_RESPONSE__INIT;
    response.version = (char *)API_ETCD_CLUSTER_VERSION;
    etcd_append_header_now(call);
    protobuf_pack(&response.base, call->out);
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
     .stream = &etcd_hash, .one_request = true, .one_response = true},
    {.path = "/etcdserverpb.Maintenance/HashKV",
     .json_path = "/v3/maintenance/hashkv",
     .callers = ETCD_FOR_READERS_OF_ALL,
     .request = &etcdserverpb__hash_kvrequest__descriptor,
     .response = &etcdserverpb__hash_kvresponse__descriptor,
     .stream = &etcd_hash_kv,
     .one_request = true,
     .one_response = true},
    {ETCD_METHOD(etcdserverpb, "Maintenance/Snapshot", "maintenance/snapshot", snapshot),
     .callers = ETCD_FOR_READERS_OF_ALL, .stream = &etcd_snapshot, .for_learners = true, .one_request = true},
    {ETCD_METHOD(etcdserverpb, "Maintenance/MoveLeader", "maintenance/transfer-leadership", move_leader),
     .callers = ETCD_FOR_ROOT, .begin = move_leader_begin},
    {ETCD_METHOD(etcdserverpb, "Maintenance/Downgrade", "maintenance/downgrade", downgrade), .callers = ETCD_FOR_ROOT,
     .begin = downgrade_begin},
};
const struct etcd_service etcd_maintenance_service = {methods, ARRAY_COUNT(methods)};
