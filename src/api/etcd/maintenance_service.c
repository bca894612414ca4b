/* maintenance_service.c - the Maintenance service: alarms, status, hashes, snapshot downloads and leadership
   transfer. */
#include "api/status/cluster_status.h"

#include <inttypes.h>
#include <sys/param.h>

#include "api/etcd/etcd.h"
#include "api/etcd/stream.h"
#include "api/handlers.h"
#include "base/crc32c.h"
#include "base/work.h"
#include "codec/protobuf_message.h"
#include "proto/binary.h"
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

    /* Each alarm is packed as a separate response. Protobuf merges the repeated fields of concatenated messages. */
    Etcdserverpb__AlarmResponse response = ETCDSERVERPB__ALARM_RESPONSE__INIT;
    response.n_alarms = 1;
    response.alarms = (Etcdserverpb__AlarmMember *[]){&member};
    protobuf_pack(&response.base, out);
}

static enum api_wait alarm_begin(struct etcd_call *call)
{
    const Etcdserverpb__AlarmRequest *request = call->request;
    bool raise = request->action == ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE;
    call->alarm = (struct alarm){.member = request->memberid, .type = (uint64_t)request->alarm};
    if (request->action == ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__GET) return API_READ;
    return api_propose(&call->awaited_request, &(struct command){COMMAND_ALARM, .alarm_change = {call->alarm, raise}});
}

static void alarm_finish(struct etcd_call *call, const struct kv_result *result)
{
    etcd_append_header_now(call);
    if (call->awaited_request.wait == API_PROPOSE) {
        if (result->count > 0) append_alarm(call->out, call->alarm);
        return;
    }
    struct alarms alarms = api_alarms(call->api);
    for (uint32_t i = 0; i < alarms.count; i++) {
        if (call->alarm.type == 0 || alarms.items[i].type == call->alarm.type) append_alarm(call->out, alarms.items[i]);
    }
}

/* ---- status ---- */

/* Adds the error texts of a Status response. They are allocated in the call's arena. */
static void add_errors(struct etcd_call *call, Etcdserverpb__StatusResponse *response)
{
    struct alarms alarms = api_alarms(call->api);
    response->errors = arena_alloc(&call->arena, (1 + alarms.count) * sizeof response->errors[0]);

    /* kubeadm counts a member as healthy if its status has no errors. */
    if (response->leader == 0)
        response->errors[response->n_errors++] = (char *)"etcdserver: no leader";
    else if (!call->api->host->is_witness && (!call->api->caught_up || !api_has_store(call->api)))
        response->errors[response->n_errors++] = (char *)"the member is catching up";

    for (uint32_t i = 0; i < alarms.count; i++) {
        struct buffer text = {0};
        buffer_append_format(&text, "memberID:%" PRIu64 " alarm:%s", alarms.items[i].member,
                             alarms.items[i].type == ALARM_NO_SPACE ? "NOSPACE" : "CORRUPT");
        response->errors[response->n_errors++] = arena_copy(&call->arena, text.data, text.size);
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
    response.dbsize = has_data ? (int64_t)store_logical_bytes(store) : 0;
    response.leader = log->raft.leader;
    response.raftindex = log->raft.commit;
    response.raftterm = log->raft.term;
    response.raftappliedindex = log->raft.applied;
    response.dbsizeinuse = has_data ? (int64_t)store_used_bytes(store) : 0;
    response.islearner = etcd_is_learner(api);
    response.storageversion = (char *)ETCD_STORAGE_VERSION;
    response.dbsizequota = (int64_t)kv_capacity_bytes(api->kv, api->host->quota_bytes);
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
    call->awaited_request.move_leader.target = target;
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
    response.version = (char *)ETCD_CLUSTER_VERSION;
    etcd_append_header_now(call);
    protobuf_pack(&response.base, call->out);
    return API_DONE;
}

/*
 * Hash and HashKV: a CRC-32C of all keys at one revision, which is the same on all members. The hash of an empty store
 * isn't 0, because clients treat 0 as a missing hash.
 *
 * A view (kv/kv.h) keeps the revision readable. The keys are hashed in steps, so that other clients aren't delayed.
 */

/* A step hashes at most HASH_BATCHES_PER_STEP batches of HASH_BATCH_RECORDS keys, and stops once it has reached
   HASH_STEP_BYTES. */
#define HASH_BATCHES_PER_STEP 16u
#define HASH_BATCH_RECORDS 256u
#define HASH_STEP_BYTES (1024u * 1024)
/* The initial value of the hash. */
#define HASH_OF_NOTHING 0x6b6579u

struct hash_call {
    struct etcd_stream stream;
    struct etcd_header header;
    /* The Hash method uses this struct, too: with compact_revision and hash_revision left at 0, it encodes as a
       HashResponse. */
    Etcdserverpb__HashKVResponse response;
    struct kv_view view;
    struct store_cursor cursor;
    bool is_open;                                           /* the view and the cursor are open */
    const struct store_record *records[HASH_BATCH_RECORDS]; /* the next records from the cursor */
    size_t at, record_count;
    uint32_t hash;
};

static size_t hash_record(struct hash_call *call, const struct store_record *record)
{
    uint64_t numbers[] = {(uint64_t)store_record_create_revision(record), (uint64_t)record->mod_revision,
                          (uint64_t)store_record_version(record), store_record_lease(record), record->key_bytes};
    size_t bytes = record->key_bytes + record->value_bytes;
    call->hash = crc32c(call->hash, numbers, sizeof numbers);
    call->hash = store_record_checksum(record, call->hash);
    work_add_key_visits(1);
    work_add_bytes(2 * bytes);
    return bytes;
}

/* Runs one step. Returns true once all records are hashed. */
static bool hash_next_batch(struct hash_call *call, const struct store *store)
{
    size_t bytes = 0;
    for (unsigned i = 0; i < HASH_BATCHES_PER_STEP && bytes < HASH_STEP_BYTES; i++) {
        if (call->at == call->record_count) {
            if (call->cursor.done) return true;
            call->record_count = store_cursor_next(store, &call->cursor, call->records, HASH_BATCH_RECORDS);
            call->at = 0;
        }
        while (call->at < call->record_count && bytes < HASH_STEP_BYTES)
            bytes += hash_record(call, call->records[call->at++]);
    }
    return call->cursor.done && call->at == call->record_count;
}

/* Closes the cursor and the view that protects the revision from compaction. Called before responding, so that a slow
   client doesn't block compaction. */
static void close_view(struct hash_call *call)
{
    if (!call->is_open) return;
    call->is_open = false;
    store_cursor_close(&call->cursor);
    kv_view_close(call->stream.api->kv, &call->view);
}

static void continue_hash(struct hash_call *call)
{
    struct etcd_stream *stream = &call->stream;
    const struct store *store = kv_view_store(stream->api->kv, &call->view);
    if (store == NULL) {
        close_view(call);
        etcd_stream_fail(stream, ETCD_ERROR_COMPACTED);
    } else if (!hash_next_batch(call, store)) {
        etcd_stream_submit(stream, &(struct awaited_request){.wait = API_YIELD});
    } else {
        close_view(call);
        struct buffer *out = etcd_stream_begin(stream);
        etcd_append_header(out, &call->header);
        call->response.hash = call->hash;
        protobuf_pack(&call->response.base, out);
        etcd_stream_sent(stream);
        etcd_stream_finish(stream, GRPC_OK, "");
    }
}

static void begin_hash(struct hash_call *call, store_revision requested)
{
    struct etcd_stream *stream = &call->stream;
    struct kv *kv = stream->api->kv;
    const struct store *store = kv_store(kv);
    store_revision compacted = store_compacted_revision(store), current = store_current_revision(store);
    if (requested > 0 && requested < compacted) {
        etcd_stream_fail(stream, ETCD_ERROR_COMPACTED);
        return;
    }
    if (requested > current) {
        etcd_stream_fail(stream, ETCD_ERROR_FUTURE_REVISION);
        return;
    }
    call->header = etcd_header_now(stream->api);
    call->hash = HASH_OF_NOTHING;
    etcdserverpb__hash_kvresponse__init(&call->response);
    if (stream->kind == &etcd_hash_kv) {
        call->response.compact_revision = compacted > 0 ? compacted : -1;
        /* As in etcd, a negative revision in the request is echoed in the response. */
        call->response.hash_revision = requested == 0 ? current : requested;
    }
    store_revision revision = requested > 0 ? requested : current;
    kv_view_open(kv, revision, &call->view);
    store_cursor_open(&call->cursor, bytes_of(NULL, 0), bytes_of(NULL, 0), revision);
    call->is_open = true;
    continue_hash(call);
}

static void hash_on_request(struct etcd_stream *stream, const void *request)
{
    bool names_one = stream->kind == &etcd_hash_kv;
    begin_hash(CONTAINER_OF(stream, struct hash_call, stream),
               names_one ? ((const Etcdserverpb__HashKVRequest *)request)->revision : 0);
}

static void hash_on_result(struct etcd_stream *stream, uint64_t tag, const struct kv_result *result)
{
    (void)tag;
    (void)result; /* API_YIELD fails only if the store was released, which also invalidates the view */
    continue_hash(CONTAINER_OF(stream, struct hash_call, stream));
}

static void hash_on_close(struct etcd_stream *stream)
{
    close_view(CONTAINER_OF(stream, struct hash_call, stream));
}

static const struct etcd_stream_kind etcd_hash = {.bytes = sizeof(struct hash_call),
                                                  .ends = true,
                                                  .request = hash_on_request,
                                                  .result = hash_on_result,
                                                  .close = hash_on_close};

const struct etcd_stream_kind etcd_hash_kv = {.bytes = sizeof(struct hash_call),
                                              .ends = true,
                                              .request = hash_on_request,
                                              .result = hash_on_result,
                                              .close = hash_on_close};

/*
 * Snapshot: streams this node's state from its memory, followed by its SHA-256. A caller who may read all keys,
 * but isn't root, gets one without users, and only in Coracle's format. etcd's can't say that users are missing, so
 * its restore would be open to every client.
 *
 * The snapshot has all acknowledged writes. But a member that finds no leader within the request timeout sends what it
 * has, as etcd does, because that is how operators rescue the data. Our own backups and archives fail instead.
 *
 * Each download buffers two chunks: one queued for the client, and one being read. A chunk is about 256 KiB, or one
 * larger value. The download retains compacted history, so it is aborted if the client averages less than
 * TAKEN_BYTES_PER_SECOND_MIN.
 */

/* The snapshot bytes per gRPC message, the same as in etcd. */
#define PIECE_BYTES (32u * 1024)

#define TAKEN_BYTES_PER_SECOND_MIN (128u * 1024)
/* The grace period before a download must reach TAKEN_BYTES_PER_SECOND_MIN. */
#define SLOW_TIME_MAX (10 * TIME_NS_PER_S)

struct snapshot_call {
    struct etcd_stream stream;
    struct snapshot_download *download;
    struct api_snapshot_kind kind;
    bool client_reports; /* the client sends a backup report itself, once its file is durable (backup_status.h) */
    bool accepts_stale, is_stale;
    uint64_t sent_bytes;
    int64_t memory_bytes; /* of the download */
    time_ns began;        /* when measuring the download speed started; 0 before that */
};

static void snapshot_on_request(struct etcd_stream *stream, const void *unpacked)
{
    struct snapshot_call *call = CONTAINER_OF(stream, struct snapshot_call, stream);
    const Etcdserverpb__SnapshotRequest *request = unpacked;
    call->kind.own_format = request->own_format;
    call->client_reports = request->client_reports;
    call->accepts_stale = !request->client_reports || request->accepts_stale;
    /* Wait for a leader only for the default timeout, so that time is left to do without one. */
    etcd_stream_submit(stream, &(struct awaited_request){.wait = API_READ, .ignores_deadline = true});
}

static void send_piece(struct snapshot_call *call, const struct api_snapshot_chunk *chunk, size_t at)
{
    struct bytes piece = bytes_of(chunk->data.data + at, min_u64(chunk->data.size - at, PIECE_BYTES));
    Etcdserverpb__SnapshotResponse response = ETCDSERVERPB__SNAPSHOT_RESPONSE__INIT;
    response.remaining_bytes = chunk->left_bytes + (chunk->data.size - at - piece.size);
    response.blob = proto_binary(piece);
    response.version = (char *)ETCD_STORAGE_VERSION;
    if (call->client_reports) response.omitted_quota_count = chunk->omitted_quota_count;
    response.is_stale = call->client_reports && call->is_stale;
    protobuf_pack(&response.base, etcd_stream_begin(&call->stream));
    etcd_stream_sent(&call->stream);
}

/* Proposes a command that records this download as a backup in the backup registry. That is needed for etcd's tools,
   which send no backup report. The download doesn't wait for the proposal's result, because a backup must succeed even
   if the cluster can't accept writes. */
static void record_backup(struct etcd_stream *stream)
{
    struct backup_event event = {.kind = BACKUP_EVENT_BACKUP_MADE, .time_s = api_backup_time_s(stream->api)};
    struct entry *command = command_encode(&(struct command){COMMAND_BACKUP_EVENT, .backup_event = event});
    etcd_stream_submit(stream, &(struct awaited_request){.wait = API_PROPOSE, .propose.command = command});
}

static bool may_see_users(const struct etcd_stream *stream)
{
    struct caller caller = stream->caller;
    caller.quiet = true;
    return permissions_check_admin(kv_users(stream->api->kv), &caller) == ERR_OK;
}

/* Also called as soon as the download is over, because the call stays open until the client has read its output. */
static void snapshot_on_close(struct etcd_stream *stream)
{
    struct snapshot_call *call = CONTAINER_OF(stream, struct snapshot_call, stream);
    if (call->download != NULL) stream->api->snapshots->close(call->download);
    call->download = NULL;
    etcd_stream_count_memory(stream, -call->memory_bytes);
    call->memory_bytes = 0;
}

static void snapshot_on_drained(struct etcd_stream *stream)
{
    etcd_stream_submit(stream, &(struct awaited_request){.wait = API_YIELD});
}

/* `error` is the result of the read barrier. */
static enum error snapshot_begin_download(struct snapshot_call *call, enum error error)
{
    const struct api *api = call->stream.api;
    const struct replog_current *state = replog_current(api->replog);
    bool lacks_quorum = (error == ERR_NO_LEADER || error == ERR_NOT_READY || error == ERR_TIMEOUT) &&
                        (state->leader == 0 || api_is_unavailable(api));
    call->is_stale = lacks_quorum && call->accepts_stale;
    if (error != ERR_OK && !call->is_stale) return error;
    if (state->diverged) return ERR_DIVERGED;
    if (!api_has_store(api)) return ERR_NOT_READY;

    call->kind.has_users = may_see_users(&call->stream);
    if (!call->kind.has_users && !call->kind.own_format) return ERR_DENIED;
    call->download = api->snapshots->open(api->snapshots_host, call->kind);
    return ERR_OK;
}

static void snapshot_fail_download(struct snapshot_call *call, enum error error)
{
    struct etcd_stream *stream = &call->stream;
    snapshot_on_close(stream);
    if (error == ERR_NO_SPACE) {
        /* After UNAVAILABLE, our client tries the next endpoint, but etcd's would retry this one forever. */
        etcd_stream_finish(stream, call->accepts_stale ? GRPC_FAILED_PRECONDITION : GRPC_UNAVAILABLE,
                           "coracle: this member lacks the newest writes because its disk is out of space or inodes; "
                           "use another member");
    } else if (error == ERR_NO_MEMORY) {
        api_count_rejection(stream->api, stream->caller.load, LIMIT_SNAPSHOTS);
        etcd_stream_finish(stream, GRPC_RESOURCE_EXHAUSTED,
                           "coracle: the writes during the download have filled the memory; read the snapshot faster");
    } else if (error == ERR_NOT_READY && call->sent_bytes > 0) {
        etcd_stream_finish(stream, GRPC_ABORTED, "coracle: this member fell behind, and is replacing its data; retry");
    } else {
        etcd_stream_fail(stream, etcd_error_of(error));
    }
}

static void snapshot_on_result(struct etcd_stream *stream, uint64_t tag, const struct kv_result *result)
{
    (void)tag;
    struct snapshot_call *call = CONTAINER_OF(stream, struct snapshot_call, stream);
    struct api_snapshot_chunk chunk;
    enum error error = call->download == NULL ? snapshot_begin_download(call, result->error) : ERR_OK;
    if (call->kind.has_users && !may_see_users(stream)) error = ERR_DENIED;
    if (error == ERR_OK) error = stream->api->snapshots->next(call->download, &chunk);
    if (error != ERR_OK) {
        snapshot_fail_download(call, error);
        return;
    }

    call->memory_bytes += chunk.grown_bytes;
    etcd_stream_count_memory(stream, chunk.grown_bytes);
    for (size_t at = 0; at < chunk.data.size; at += PIECE_BYTES) send_piece(call, &chunk, at);
    call->sent_bytes += chunk.data.size;
    if (chunk.data.size == 0) {
        snapshot_on_drained(stream);
    } else if (!chunk.is_digest) {
        etcd_stream_await_drain(stream);
    } else {
        snapshot_on_close(stream);
        if (!call->client_reports && !call->is_stale) record_backup(stream);
        etcd_stream_finish(stream, GRPC_OK, "");
    }
}

static void snapshot_on_tick(struct etcd_stream *stream, time_ns now)
{
    struct snapshot_call *call = CONTAINER_OF(stream, struct snapshot_call, stream);
    size_t waiting = etcd_stream_waiting_bytes(stream);
    if (call->download == NULL || waiting == 0) return; /* the download isn't waiting for the client */
    if (call->began == 0) call->began = now;
    uint64_t taken = call->sent_bytes > waiting ? call->sent_bytes - waiting : 0;
    time_ns time_max = SLOW_TIME_MAX + (time_ns)(taken / TAKEN_BYTES_PER_SECOND_MIN) * TIME_NS_PER_S;
    if (now - call->began < time_max) return;
    api_count_rejection(stream->api, stream->caller.load, LIMIT_SNAPSHOTS);
    snapshot_on_close(stream);
    etcd_stream_finish(stream, GRPC_RESOURCE_EXHAUSTED,
                       "coracle: the snapshot was read too slowly; read at least 128 KiB per second");
}

static const struct etcd_stream_kind etcd_snapshot = {.bytes = sizeof(struct snapshot_call),
                                                      .request = snapshot_on_request,
                                                      .result = snapshot_on_result,
                                                      .drained = snapshot_on_drained,
                                                      .tick = snapshot_on_tick,
                                                      .close = snapshot_on_close};

/* ---- the service ---- */

static const struct etcd_method methods[] = {
    {ETCD_METHOD(etcdserverpb, "Maintenance/Alarm", "maintenance/alarm", alarm), .callers = ETCD_FOR_USERS,
     .begin = alarm_begin, .finish = alarm_finish},
    {ETCD_METHOD(etcdserverpb, "Maintenance/Status", "maintenance/status", status), .callers = ETCD_FOR_USERS,
     .for_learners = true, .for_witnesses = true, .needs = API_NEEDS_LOG, .begin = status_begin},
    {ETCD_METHOD(etcdserverpb, "Maintenance/Defragment", "maintenance/defragment", defragment),
     .callers = ETCD_FOR_ROOT, .for_learners = true, .begin = defragment_begin},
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
const struct etcd_service etcd_maintenance_service = {methods, ARRAY_COUNT(methods), .is_sheddable = false};
